/* Helpers that limit the memory of large replies. */
#ifndef WEFT_RESP_REPLY_MOVE_H
#define WEFT_RESP_REPLY_MOVE_H

#include <stdlib.h>

#include "io/heap.h"
#include "resp/reply.h"

/* Moves malloc'ed bytes into the reply without holding them twice. Afterwards they may only be freed. */
static inline void reply_bulk_moved(struct reply *reply, const char *bytes, size_t len)
{
    reply_header(reply, '$', len);
    if (!reply_room(reply, len + 2)) return;
    io_heap_move(reply->at, bytes, len);
    reply->at += len;
    REPLY_RAW_LITERAL(reply, "\r\n");
}

/* Like reply_truncate(), but also frees large spare capacity, which would otherwise cause evictions. */
static inline void reply_take_back(struct reply *reply, size_t len)
{
    reply_truncate(reply, len);
    char *begin = reply->end - reply->at > 1 << 20 ? realloc(reply->begin, len + 1) : nullptr;
    if (!begin) return;
    reply->begin = begin;
    reply->at = reply->end = begin + len;
}

#endif
