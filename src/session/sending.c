/* See sending.h. */
#include "session/sending.h"

#include <stdlib.h>

/* Where the buffer's bytes before this reference end. */
static size_t end_before(const struct session *s, uint32_t ref)
{
    return ref < s->sending_refs.count ? s->sending_refs.items[ref].offset : s->sending_len;
}

static int describe(const struct session *s, size_t most, struct io_slice *slices, int room)
{
    size_t at = s->sending_at, left = most < s->sending_left ? most : s->sending_left;
    uint32_t ref = s->sending_ref_at;
    int count = 0;
    while (left && count < room) {
        struct slice part = {s->sending + at, end_before(s, ref) - at};
        at += part.len;
        if (!part.len) part = s->sending_refs.items[ref++].bytes;
        if (part.len > left) part.len = left;
        slices[count++] = (struct io_slice){part.ptr, part.len};
        left -= part.len;
    }
    return count;
}

/* With sixteen short messages in a piece, a subscriber would fall behind its publishers. */
int sending_next(struct session *s, size_t most, struct io_slice few[IO_SEND_SLICES_MAX],
                 struct io_slice **slices)
{
    const size_t needed = 2 * (size_t)s->sending_refs.count + 1;
    const int room = needed < IO_LENT_SLICES_MAX ? (int)needed : IO_LENT_SLICES_MAX;
    if (room > IO_SEND_SLICES_MAX && !s->sending_slices)
        s->sending_slices = malloc((size_t)room * sizeof *few);
    *slices = s->sending_slices ? s->sending_slices : few;
    return describe(s, most, *slices, s->sending_slices ? room : IO_SEND_SLICES_MAX);
}

static void unpin_next(struct session *s)
{
    if (reply_ref_release(&s->sending_refs.items[s->sending_ref_at++])) *s->out.needs_collection = true;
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
    free(s->sending_slices);
    s->sending_slices = NULL;
    s->sending_refs = (struct reply_refs){0};
    s->sending_ref_at = 0;
}
