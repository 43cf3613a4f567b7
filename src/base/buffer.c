/* See buffer.h. */
#include "base/buffer.h"

#include <stdlib.h>

#define CAPACITY_MIN 1024

void buffer_free(struct buffer *buffer)
{
    free(buffer->begin);
    buffer->at = buffer->end = buffer->begin = NULL;
}

/* 0: there is no such capacity. */
static size_t next_capacity(const struct buffer *buffer, size_t room)
{
    size_t needed = buffer_len(buffer) + room;
    size_t capacity = (size_t)(buffer->end - buffer->begin);
    if (needed < room || (buffer->limit && needed > buffer->limit)) return 0;
    capacity += capacity / 2;
    if (capacity < CAPACITY_MIN) capacity = CAPACITY_MIN;
    if (buffer->limit && capacity > buffer->limit) capacity = buffer->limit;
    return capacity < needed ? needed : capacity;
}

bool buffer_grow(struct buffer *buffer, size_t room)
{
    size_t len = buffer_len(buffer);
    size_t capacity = buffer->failed ? 0 : next_capacity(buffer, room);
    char *begin = capacity ? realloc(buffer->begin, capacity) : NULL;
    if (!begin) {
        buffer->failed = true;
        return false;
    }
    buffer->begin = begin;
    buffer->at = begin + len;
    buffer->end = begin + capacity;
    return true;
}
