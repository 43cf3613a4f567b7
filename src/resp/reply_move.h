/* A bulk reply from a temporary buffer, which is never in memory twice. */
#ifndef WEFT_RESP_REPLY_MOVE_H
#define WEFT_RESP_REPLY_MOVE_H

#include "io/heap.h"
#include "resp/reply.h"

/* The bytes are malloc'ed, and afterwards good only for free(). */
static inline void reply_bulk_moved(struct reply *reply, const char *bytes, size_t len)
{
    reply_header(reply, '$', len);
    if (!reply_room(reply, len + 2)) return;
    io_heap_move(reply->at, bytes, len);
    reply->at += len;
    REPLY_RAW_LITERAL(reply, "\r\n");
}

#endif
