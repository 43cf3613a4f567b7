/* See codec.h. */
#include "crdt/lattice/codec.h"

/* Leaves a year of ticks, so that no clock overflows by following a dot. */
#define DOT_TIME_MAX (((UINT64_C(1) << 41) - (UINT64_C(1) << 35)) << DOT_TICK_BITS)

uint64_t reader_localize_dot(struct reader *reader, uint64_t dot)
{
    uint16_t alias = dot_alias(dot);
    reader_require(reader, alias && alias <= reader->last_alias && reader->aliases[alias]);
    reader_require(reader, dot_time(dot) && dot_time(dot) <= DOT_TIME_MAX);
    if (reader->failed) return 0;
    dot = dot_make(dot_time(dot), reader->aliases[alias]);
    memcpy((uint8_t *)reader->at - sizeof dot, &dot, sizeof dot);
    return dot;
}

void write_string_close(struct buffer *out, size_t mark)
{
    if (out->failed) return;
    size_t len = buffer_len(out) - mark;
    size_t more = varint_size(len) - 1;
    if (more) {
        if (!buffer_room(out, more)) return;
        memmove(out->begin + mark + more, out->begin + mark, len);
        out->at += more;
    }
    varint_put((uint8_t *)out->begin + mark - 1, len);
}
