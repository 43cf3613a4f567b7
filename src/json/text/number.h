/* JSON numbers: integers from -2^63 to 2^64 - 1, and finite doubles. Pure. Tests: test/unit/json/. */
#ifndef WEFT_JSON_TEXT_NUMBER_H
#define WEFT_JSON_TEXT_NUMBER_H

#include "base/slice.h"

#define JSON_NUMBER_MAX 32U /* bytes of canonical text */

struct json_number {
    __int128 integer; /* if `is_integer` */
    double real;      /* in either case */
    bool is_integer;
};

/* Reads any well-formed number, correctly rounded. `real` is infinite if it is out of range. */
struct json_number json_number_read(struct slice text);
/* Returns the length. A double has its shortest digits, and always a point or an exponent. */
size_t json_number_write(struct json_number number, char text[JSON_NUMBER_MAX]);

#endif
