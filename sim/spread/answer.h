/* A reply, reduced to the numbers in it. The parser's header cannot be included beside the server's. */
#ifndef WEFT_SIM_SPREAD_ANSWER_H
#define WEFT_SIM_SPREAD_ANSWER_H

#include "base/slice.h"

struct answer {
    size_t bytes;      /* 0: it is not complete yet */
    bool is_error;     /* also if it is invalid, or an array with an error in it */
    size_t count;      /* an array's elements; 1 for anything else */
    uint64_t *numbers; /* malloc'ed; 0 for what is no number */
};

struct answer answer_parse(struct slice bytes); /* the first one */
uint64_t answer_number(struct slice text);      /* 0: it is none */

#endif
