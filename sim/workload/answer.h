/* A reply as numbers, for files that include the server's headers and so cannot use sim/model/value.h. */
#ifndef WEFT_SIM_WORKLOAD_ANSWER_H
#define WEFT_SIM_WORKLOAD_ANSWER_H

#include <stdint.h>

#include "base/slice.h"

struct answer {
    struct slice text; /* as it came; empty if it is incomplete */
    bool is_error;     /* or it is an array with one */
    bool is_push;      /* also a pub/sub message in RESP2 */
    size_t count;
    uint64_t *numbers; /* its own or its elements', or 0s. The caller frees it. NULL: the reply is invalid */
};

struct answer answer_parse(struct slice bytes); /* the first reply */
uint64_t answer_number(struct slice text);      /* 0: it is none */

static inline bool slice_begins(struct slice text, const char *prefix)
{
    return text.len >= strlen(prefix) && !memcmp(text.ptr, prefix, strlen(prefix));
}

static inline bool answer_is(const struct answer *answer, const char *prefix)
{
    return slice_begins(answer->text, prefix);
}

/* Appends a blank and the start of `bytes` in printable form, if there is room. Returns `text`. */
char *answer_append_text(char *text, size_t size, struct slice bytes);
#define ANSWER_TEXT(answer) answer_append_text((char[200]){0}, 200, (answer)->text)

#endif
