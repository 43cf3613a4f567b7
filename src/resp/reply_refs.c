/* References from a reply to large stored values and to messages; see reply.h. Tests:
 * test/unit/resp/reply_refs_test.c. */
#include "resp/reply.h"

#include <stdlib.h>

#define REFS_MIN 16

/* The index of the first reference behind this length. None stands at the border between two replies. */
static uint32_t first_after(const struct reply_refs *refs, size_t len)
{
    uint32_t low = 0, high = refs->count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        if (refs->items[middle].offset > len)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

static void retain(const struct reply_ref *ref)
{
    if (ref->shared)
        atomic_fetch_add_explicit(&ref->shared->references, 1, memory_order_relaxed);
    else
        slab_pin_again(ref->pin);
}

bool reply_ref_release(const struct reply_ref *ref)
{
    if (!ref->shared) return slab_unpin(ref->pin);
    reply_shared_release(ref->shared);
    return false;
}

/* Takes over the pin or the reference. */
static void add_ref(struct reply *r, struct reply_ref ref)
{
    struct reply_refs *refs = &r->refs;
    if (refs->count == refs->capacity && !r->failed) {
        const uint32_t capacity = refs->capacity ? 2 * refs->capacity : REFS_MIN; /* 0 if it overflows */
        struct reply_ref *items = capacity ? realloc(refs->items, capacity * sizeof *items) : NULL;
        if (items) *refs = (struct reply_refs){refs->bytes, items, refs->count, capacity};
        r->failed = !items;
    }
    if (r->failed) {
        reply_ref_release(&ref); /* the caller's source still has the value */
        return;
    }
    refs->items[refs->count++] = ref;
    refs->bytes += ref.bytes.len;
}

void reply_bulk_pinned(struct reply *r, struct slice s, struct slab *slab, const void *start)
{
    struct slab_pin pin;
    if (!r->needs_collection || !slab_pin(slab, start, &pin)) {
        reply_bulk_slice(r, s);
        return;
    }
    if (r->limit && reply_size(r) + s.len > r->limit) r->failed = true;
    if (!r->failed) reply_header(r, '$', s.len);
    add_ref(r, (struct reply_ref){.offset = reply_len(r), .bytes = s, .pin = pin});
    if (!r->failed) REPLY_RAW_LITERAL(r, "\r\n");
}

/* The line end stays in the buffer, so that no reference stands at the border between two replies. */
void reply_raw_shared(struct reply *r, struct slice bytes, struct reply_shared *shared)
{
    if (!r->needs_collection) {
        reply_raw(r, bytes.ptr, bytes.len);
        return;
    }
    const struct reply_ref ref = {
        .offset = reply_len(r), .bytes = {bytes.ptr, bytes.len - 2}, .shared = shared};
    if (r->limit && reply_size(r) + bytes.len > r->limit) r->failed = true;
    retain(&ref);
    add_ref(r, ref);
    if (!r->failed) REPLY_RAW_LITERAL(r, "\r\n");
}

void reply_drop_refs(struct reply *r, size_t len)
{
    struct reply_refs *refs = &r->refs;
    for (; refs->count && refs->items[refs->count - 1].offset > len; refs->count--) {
        const struct reply_ref *ref = &refs->items[refs->count - 1];
        refs->bytes -= ref->bytes.len;
        if (reply_ref_release(ref) && r->needs_collection) *r->needs_collection = true;
    }
    if (refs->count) return;
    free(refs->items);
    *refs = (struct reply_refs){0};
}

size_t reply_referenced_since(const struct reply *r, size_t len)
{
    size_t bytes = 0;
    for (uint32_t i = r->refs.count; i > 0 && r->refs.items[i - 1].offset > len; i--)
        bytes += r->refs.items[i - 1].bytes.len;
    return bytes;
}

void reply_append(struct reply *r, const struct reply *from, size_t start, size_t end)
{
    if (start == end) return;
    const size_t base = reply_len(r);
    reply_raw(r, from->begin + start, end - start);
    for (uint32_t i = first_after(&from->refs, start); i < from->refs.count; i++) {
        struct reply_ref ref = from->refs.items[i];
        if (ref.offset > end) break;
        ref.offset = base + (ref.offset - start);
        retain(&ref);
        add_ref(r, ref);
    }
}

void reply_flatten(const struct reply *r, size_t len, char *out)
{
    for (uint32_t i = first_after(&r->refs, len); i < r->refs.count; i++) {
        const struct reply_ref *ref = &r->refs.items[i];
        memcpy(out, r->begin + len, ref->offset - len);
        out += ref->offset - len;
        memcpy(out, ref->bytes.ptr, ref->bytes.len);
        out += ref->bytes.len;
        len = ref->offset;
    }
    if (len < reply_len(r)) memcpy(out, r->begin + len, reply_len(r) - len);
}
