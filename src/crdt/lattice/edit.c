/* See edit.h. */
#include "crdt/lattice/edit.h"

#include "base/mutant.h"
#include "types/hyperloglog.h"

void edit_write(const struct edit *edit, struct buffer *out)
{
    write_byte(out, edit->kind);
    if (edit->kind == EDIT_WRITE || edit->kind == EDIT_BITS) write_varint(out, edit->offset);
    buffer_append(out, edit->bytes.ptr, edit->bytes.len);
    if (edit->kind == EDIT_BITS) buffer_append(out, edit->mask.ptr, edit->mask.len);
}

bool edit_read(struct slice payload, struct edit *edit)
{
    struct reader reader = reader_of(payload);
    uint8_t kind = read_byte(&reader);
    reader_require(&reader, kind >= EDIT_APPEND && kind <= EDIT_UNION);
    *edit = (struct edit){.kind = kind};
    if (kind == EDIT_WRITE || kind == EDIT_BITS) edit->offset = read_varint(&reader);
    edit->bytes = read_rest(&reader);
    reader_require(&reader, edit->offset <= EDIT_TEXT_MAX && edit->bytes.len <= EDIT_TEXT_MAX);
    if (kind == EDIT_UNION) reader_require(&reader, hll_is(edit->bytes));
    if (kind == EDIT_BITS) {
        reader_require(&reader, edit->bytes.len % 2 == 0);
        edit->bytes.len /= 2;
        edit->mask = (struct slice){edit->bytes.ptr + edit->bytes.len, edit->bytes.len};
    }
    return !reader.failed;
}

/* On a string that is no HyperLogLog it does nothing, as PFADD would fail there. */
static void apply_union(struct slice registers, struct buffer *text, bool exists)
{
    struct hll hll;
    if (MUTANT(pfadd_replaces)) exists = false;
    if (exists && hll_joins_in_place(buffer_contents(text), registers)) {
        hll_join_in_place((uint8_t *)text->begin, registers);
        return;
    }
    hll_init(&hll);
    if (exists && (!hll_is(buffer_contents(text)) || !hll_load(&hll, buffer_contents(text)))) return;
    if (hll_join(&hll, registers) == HLL_CORRUPT) return;
    buffer_truncate(text, 0);
    buffer_append(text, hll.bytes, hll.len);
}

void edit_apply(const struct edit *edit, struct buffer *text, bool exists)
{
    if (edit->kind == EDIT_UNION) {
        apply_union(edit->bytes, text, exists);
        return;
    }
    size_t len = buffer_len(text);
    uint64_t offset = edit->kind == EDIT_APPEND ? len : edit->offset;
    uint64_t end = offset + edit->bytes.len;
    if (end > EDIT_TEXT_MAX || end == 0) return;
    if (end > len) {
        if (!buffer_room(text, end - len)) return;
        memset(text->at, 0, end - len);
        text->at += end - len;
    }
    char *target = text->begin + offset;
    if (edit->kind != EDIT_BITS) {
        memcpy(target, edit->bytes.ptr, edit->bytes.len);
        return;
    }
    for (size_t i = 0; i < edit->bytes.len; i++)
        target[i] = (char)((target[i] & ~edit->mask.ptr[i]) | (edit->bytes.ptr[i] & edit->mask.ptr[i]));
}

struct slice edit_unite(struct cell *cell, struct slice payload, struct slice other)
{
    struct buffer text = {0};
    struct buffer united = {0};
    apply_union((struct slice){payload.ptr + 1, payload.len - 1}, &text, false);
    apply_union((struct slice){other.ptr + 1, other.len - 1}, &text, buffer_len(&text) > 0);
    edit_write(&(struct edit){.kind = EDIT_UNION, .bytes = buffer_contents(&text)}, &united);
    cell->failed |= text.failed || united.failed;
    struct slice kept = buffer_len(&text) ? cell_keep(cell, buffer_contents(&united)) : payload;
    buffer_free(&text);
    buffer_free(&united);
    return kept;
}
