/* See sending.h. */
#include "session/sending.h"

#include <stdlib.h>

/* Where the buffer's bytes before this reference end. */
static size_t end_before(const struct session *s, uint32_t ref)
{
    return ref < s->sending_refs.count ? s->sending_refs.items[ref].offset : s->sending_len;
}

int sending_next(const struct session *s, size_t most, struct io_slice slices[IO_SEND_SLICES_MAX])
{
    size_t at = s->sending_at, left = most < s->sending_left ? most : s->sending_left;
    uint32_t ref = s->sending_ref_at;
    int count = 0;
    while (left && count < IO_SEND_SLICES_MAX) {
        struct slice part = {s->sending + at, end_before(s, ref) - at};
        at += part.len;
        if (!part.len) part = s->sending_refs.items[ref++].bytes;
        if (part.len > left) part.len = left;
        slices[count++] = (struct io_slice){part.ptr, part.len};
        left -= part.len;
    }
    return count;
}

static void unpin_next(struct session *s)
{
    if (slab_unpin(s->sending_refs.items[s->sending_ref_at++].pin)) *s->out.needs_collection = true;
}

void sending_advance(struct session *s, size_t len)
{
    CHECK(len <= s->sending_left);
    s->sending_left -= len;
    while (len) {
        size_t step = end_before(s, s->sending_ref_at) - s->sending_at;
        if (step) {
            if (step > len) step = len;
            s->sending_at += step;
        } else {
            struct slice *bytes = &s->sending_refs.items[s->sending_ref_at].bytes;
            step = bytes->len < len ? bytes->len : len;
            *bytes = (struct slice){bytes->ptr + step, bytes->len - step};
            if (!bytes->len) unpin_next(s);
        }
        len -= step;
    }
}

void sending_drop_refs(struct session *s)
{
    while (s->sending_ref_at < s->sending_refs.count) unpin_next(s);
    free(s->sending_refs.items);
    s->sending_refs = (struct reply_refs){0};
    s->sending_ref_at = 0;
}
