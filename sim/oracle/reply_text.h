/* A command's reply in one piece, as the checkers read it. */
#ifndef WEFT_SIM_ORACLE_REPLY_TEXT_H
#define WEFT_SIM_ORACLE_REPLY_TEXT_H

#include "resp/reply.h"

#include <stdlib.h>

/* What was written from `start` on. The caller frees *copy, which is NULL unless that has references. */
static inline struct slice reply_text(const struct reply *reply, size_t start, char **copy)
{
    const size_t size = reply_size_since(reply, start);
    *copy = NULL;
    if (size == reply_len(reply) - start) return (struct slice){reply->begin + start, size};
    *copy = malloc(size);
    CHECK(*copy != NULL);
    reply_flatten(reply, start, *copy);
    return (struct slice){*copy, size};
}

#endif
