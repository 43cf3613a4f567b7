/* What one cluster member has added to a number. The number shows its own value plus all its sums.
 *
 *     | 'i' or 'r' | a binary128 float, big endian, without trailing zero bytes |
 *
 * 113 bits hold any 64-bit integer, and the exact difference of two doubles within a factor of 2^60. So a
 * number that one node increments rounds as on a single server. Pure. Tests: test/unit/json/. */
#ifndef WEFT_JSON_DOCUMENT_SUM_H
#define WEFT_JSON_DOCUMENT_SUM_H

#include <float.h>

#include "json/document/node.h"
#include "json/text/number.h"

#if LDBL_MANT_DIG == 113
typedef long double json_wide;
#else
typedef __float128 json_wide;
#endif

#define JSON_SUM_MAX (1 + sizeof(json_wide))

struct json_sum {
    json_wide amount;
    bool is_real;
};

bool json_sum_is_valid(struct slice bytes);
struct json_sum json_sum_read(struct slice bytes);
struct slice json_sum_write(struct json_sum sum, char bytes[JSON_SUM_MAX]);

struct json_sum json_sum_total(struct json_node number);
/* An integer beyond 64 bits shows as a double, and anything beyond the doubles as the largest. */
struct slice json_sum_format(struct json_sum total, char text[JSON_NUMBER_MAX]);

#endif
