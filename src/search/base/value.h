/* A value that a query has loaded from a document, or has computed. It owns nothing. Pure. */
#ifndef WEFT_SEARCH_BASE_VALUE_H
#define WEFT_SEARCH_BASE_VALUE_H

#include "base/slice.h"
#include "resp/reply.h"

enum search_value_kind { SEARCH_NULL, SEARCH_NUMBER, SEARCH_STRING, SEARCH_LIST };

struct search_value {
    uint8_t kind;
    union {
        double number;
        struct slice string;
        struct {
            const struct search_value *items;
            size_t count;
        } list; /* only reducers and functions make these */
    };
};

static inline struct search_value value_of_number(double number)
{
    return (struct search_value){.kind = SEARCH_NUMBER, .number = number};
}

static inline struct search_value value_of_string(struct slice string)
{
    return (struct search_value){.kind = SEARCH_STRING, .string = string};
}

#define SEARCH_NUMBER_MAX 32U

/* As Redis's search shows it: integers in full, others with 12 digits. Returns the length. */
size_t search_format_number(double number, char text[SEARCH_NUMBER_MAX]);
/* A total order, in which null comes last. Strings compare by bytes. */
int search_value_compare(const struct search_value *a, const struct search_value *b);
void search_value_reply(struct reply *reply, const struct search_value *value); /* a number as a string */

#endif
