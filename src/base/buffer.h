/* A growable run of bytes, for text and encoded messages. RESP replies have a writer of their own.
 *
 *   begin        at          end
 *   |  contents  |   room    |
 *
 * All zeros is an empty buffer. If it cannot grow, the write is dropped whole and `failed` is set, so a
 * caller may write many pieces and check once. One thread at a time. Tests: test/unit/base/buffer_test.c. */
#ifndef WEFT_BASE_BUFFER_H
#define WEFT_BASE_BUFFER_H

#include <stddef.h>
#include <string.h>

#include "base/check.h"

struct buffer {
    char *at, *end, *begin; /* `begin` is malloc'ed, or NULL */
    size_t limit;           /* it does not grow beyond this many bytes; 0: no limit */
    bool failed;            /* out of memory, or over the limit: the contents lack something */
};

static inline void buffer_init(struct buffer *buffer)
{
    *buffer = (struct buffer){0};
}

void buffer_free(struct buffer *buffer);              /* keeps `limit` and `failed`; it can be used again */
bool buffer_grow(struct buffer *buffer, size_t room); /* the slow path of buffer_room() */

static inline size_t buffer_len(const struct buffer *buffer)
{
    return (size_t)(buffer->at - buffer->begin);
}

/* Empties it, clears `failed`, and keeps the memory. */
static inline void buffer_clear(struct buffer *buffer)
{
    buffer->at = buffer->begin;
    buffer->failed = false;
}

static inline void buffer_truncate(struct buffer *buffer, size_t len)
{
    DCHECK(len <= buffer_len(buffer));
    buffer->at = buffer->begin + len;
}

/* True if `room` bytes can be written at `at`. The contents may have moved. */
static inline bool buffer_room(struct buffer *buffer, size_t room)
{
    return LIKELY((size_t)(buffer->end - buffer->at) >= room) || buffer_grow(buffer, room);
}

/* `bytes` must not point into the buffer. */
static inline void buffer_append(struct buffer *buffer, const void *bytes, size_t len)
{
    if (len == 0 || !buffer_room(buffer, len)) return;
    memcpy(buffer->at, bytes, len);
    buffer->at += len;
}

#define BUFFER_APPEND_LITERAL(buffer, literal) buffer_append(buffer, literal, sizeof(literal) - 1)

#endif
