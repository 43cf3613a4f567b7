/* Short changes, and the metadata that shortcuts read. See shortcut.h. */
#include "crdt/partition/shortcut/shortcut.h"

#include "types/hash.h"

#define SHORT_HAS_TIME 0x40U
#define FORM_BITS      3
#define FIELD_MASK     7U
#define ON_STACK_MAX   2048                                                /* bytes of a change */
#define FIXED_MAX      (3 + 2 * sizeof(uint64_t) + 5 * (size_t)VARINT_MAX) /* all but the slices */

/* ---- the encoding ---- */

static uint8_t *put_bytes(uint8_t *at, const void *bytes, size_t len)
{
    return len ? (uint8_t *)memcpy(at, bytes, len) + len : at;
}

static uint8_t *put_signed(uint8_t *at, int64_t value)
{
    return varint_put(at, fold_signed(value));
}

static size_t size_max(const struct short_change *change)
{
    return FIXED_MAX + change->key.len + change->expiry.len + change->name.len + change->value.len;
}

/* Returns the end. */
static uint8_t *encode(const struct short_change *change, uint8_t *at)
{
    const unsigned form = change->form;
    const bool has_time = change->at_ms != EXPIRY_NONE;
    *at++ = (uint8_t)(SHORT_FLAG | (has_time ? SHORT_HAS_TIME : 0) | change->type << FORM_BITS | form);
    *at++ = change->db;
    *at++ = change->end;
    at = put_bytes(at, &change->dot, sizeof change->dot);
    at = put_bytes(varint_put(at, change->key.len), change->key.ptr, change->key.len);
    at = put_bytes(at, change->expiry.ptr, change->expiry.len);
    if (has_time) at = put_signed(at, change->at_ms);
    if (form == SHORT_WRITE || form == SHORT_EXPIRING || form == SHORT_POP)
        at = put_bytes(varint_put(at, change->name.len), change->name.ptr, change->name.len);
    if (form == SHORT_EXPIRING) at = put_signed(at, change->field_at_ms);
    if (form == SHORT_ADD)
        at = put_signed(put_bytes(at, &change->run, sizeof change->run), (int64_t)change->total);
    return put_bytes(at, change->value.ptr, change->value.len);
}

void short_write(const struct short_change *change, struct buffer *out)
{
    if (buffer_room(out, size_max(change))) out->at = (char *)encode(change, (uint8_t *)out->at);
}

/* The stack is in the CPU's cache, and the partition's buffer seldom is. */
void short_emit(struct crdt *crdt, const struct short_change *change)
{
    uint8_t bytes[ON_STACK_MAX];
    if (LIKELY(size_max(change) <= sizeof bytes)) {
        const size_t len = (size_t)(encode(change, bytes) - bytes);
        change_emit_bytes(crdt, change->dot, (struct slice){(const char *)bytes, len});
        return;
    }
    buffer_clear(&crdt->change);
    short_write(change, &crdt->change);
    change_emit(crdt, change->dot);
}

static bool is_valid(const struct short_change *change)
{
    const unsigned type = change->type;
    switch (change->form) {
    case SHORT_SET: return type == ITEM_STRING;
    case SHORT_ADD: return type == ITEM_STRING && change->value.len == 0;
    case SHORT_EXPIRING: return type == ITEM_HASH && hash_is_deadline(change->field_at_ms);
    case SHORT_PUSH: return type == ITEM_LIST && change->end <= POSITION_TAIL;
    case SHORT_POP: return type == ITEM_LIST && change->value.len == 0;
    case SHORT_WRITE:
        return type == ITEM_HASH || (type == ITEM_SET && change->value.len == 0) ||
               (type == ITEM_ZSET && check_is_score(change->value));
    default: return false;
    }
}

static struct slice read_key_expiry(struct reader *reader)
{
    const uint8_t *start = reader->at;
    if (reader->aliases)
        expiry_check_shown(reader);
    else
        reader->at += expiry_shown_len(start);
    return (struct slice){(const char *)start, (size_t)(reader->at - start)};
}

__attribute__((flatten)) void short_read(struct reader *reader, struct short_change *change)
{
    struct slice fixed = read_bytes(reader, 3);
    if (reader->failed) return;
    const uint8_t head = (uint8_t)fixed.ptr[0];
    const unsigned form = change->form = head & FIELD_MASK;
    change->type = head >> FORM_BITS & FIELD_MASK;
    change->db = (uint8_t)fixed.ptr[1];
    change->end = (uint8_t)fixed.ptr[2];
    change->dot = read_dot(reader);
    change->key = read_string(reader);
    change->expiry = form == SHORT_SET ? SLICE("") : read_key_expiry(reader);
    change->at_ms = head & SHORT_HAS_TIME ? read_signed(reader) : EXPIRY_NONE;
    change->name = form == SHORT_PUSH ? (struct slice){fixed.ptr + 2, POSITION_MIN} : SLICE("");
    if (form == SHORT_WRITE || form == SHORT_EXPIRING || form == SHORT_POP)
        change->name = read_string(reader);
    change->field_at_ms = form == SHORT_EXPIRING ? read_signed(reader) : EXPIRY_NONE;
    change->run = form == SHORT_ADD ? read_dot(reader) : 0;
    change->total = form == SHORT_ADD ? (uint64_t)read_signed(reader) : 0;
    change->value = read_rest(reader);
    if (!reader->aliases || reader->failed) return;
    if (form == SHORT_POP) position_check(reader, change->name);
    reader_require(reader, is_valid(change));
}

/* Inlined here, the reader stays in registers and all validation falls away. */
__attribute__((flatten)) void short_read_own(struct slice bytes, struct short_change *change)
{
    struct reader reader = reader_of(bytes);
    short_read(&reader, change);
    CHECK(!reader.failed);
}

enum item_type short_type(struct slice bytes)
{
    return (uint8_t)bytes.ptr[0] >> FORM_BITS & FIELD_MASK;
}

void short_expand(const struct short_change *from, struct change *change, struct cell *cell)
{
    static const uint8_t scopes[] = {[SHORT_SET] = CHANGE_KEY,        [SHORT_WRITE] = CHANGE_CELLS,
                                     [SHORT_EXPIRING] = CHANGE_CELLS, [SHORT_PUSH] = CHANGE_ADDS,
                                     [SHORT_POP] = CHANGE_RANGE,      [SHORT_ADD] = CHANGE_RUNS};
    struct reader expiry = reader_of(from->expiry);
    struct cell_entry entry = {.kind = CELL_VALUE, .dot = from->dot, .value = from->value};
    *change = (struct change){.dot = from->dot,
                              .scope = scopes[from->form],
                              .type = from->type,
                              .db = from->db,
                              .key = from->key,
                              .expiry = {dot_time(from->dot), from->dot, from->at_ms},
                              .name = from->name,
                              .last = from->name,
                              .cell = from->form == SHORT_POP ? NULL : cell,
                              .more = SLICE("")};
    if (from->form != SHORT_SET)
        change->expiry = expiry_read(&expiry, &(struct cell_shown){.expires_at_ms = from->at_ms});
    if (from->form == SHORT_PUSH) entry.kind = CELL_ELEMENT;
    if (from->form == SHORT_ADD) {
        entry.kind = CELL_SUM;
        entry.run = from->run;
        entry.amount = amount_of_integer((int64_t)from->total);
    }
    if (from->type == ITEM_HASH)
        cell->expiry = (struct expiry){dot_time(from->dot), from->dot, from->field_at_ms};
    cell_add(cell, &entry);
}

/* ---- metadata ---- */

bool short_plain_key(const struct item *item, struct plain_key *key)
{
    const struct slice meta = key->meta = item_meta(item);
    if (meta.len == META_FRESH || meta.ptr[0] & META_HAS_NOTE) return false;
    key->expiry = (struct slice){meta.ptr + 1, expiry_shown_len((const uint8_t *)meta.ptr + 1)};
    key->own = (struct slice){key->expiry.ptr + key->expiry.len, meta.len - 1 - key->expiry.len};
    return true;
}

bool short_find_sum(const struct plain_key *key, uint64_t run, uint16_t alias, struct plain_sum *sum)
{
    bool is_found = false;
    for (struct reader reader = reader_of(key->own); reader_has_more(&reader);) {
        const uint8_t *start = reader.at;
        uint64_t dot, its_run, total;
        if (!cell_read_integer(&reader, &dot, &its_run, &total)) return false;
        if (!its_run || (run ? its_run != run : dot_alias(dot) != alias)) continue;
        if (is_found) return false;
        *sum = (struct plain_sum){{(const char *)start, (size_t)(reader.at - start)}, dot, its_run, total};
        is_found = true;
    }
    return is_found;
}

/* The new SUM is the newest entry but for concurrent ones, and reading a cell sorts its entries anyway. */
struct slice short_replace_sum(const struct plain_key *key, const struct plain_sum *sum,
                               const struct short_change *change, char meta[META_MAX + 32])
{
    const size_t before = (size_t)(sum->item.ptr - key->meta.ptr);
    uint8_t *at = put_bytes((uint8_t *)meta, key->meta.ptr, before);
    at = put_bytes(at, sum->item.ptr + sum->item.len, key->meta.len - before - sum->item.len);
    const size_t len = (size_t)(cell_put_sum(at, change->dot, change->run, change->total) - (uint8_t *)meta);
    return (struct slice){meta, len - 1 - key->expiry.len <= OWN_CELL_MAX ? len : 0};
}

void short_name_cell(struct crdt *crdt, const struct entry *entry, const struct short_change *change)
{
    struct position position;
    struct cell_name cell = {change->type, change->name};
    const bool is_large = change->type != ITEM_STRING && entry_count(entry) > crdt->node->large_cells;
    if (change->form == SHORT_PUSH) {
        position_at_end(&position, change->end, change->dot);
        cell.name = position_name(&position);
    }
    crdt_tell_watch_of(crdt, change->db, change->key, is_large ? &cell : NULL);
}
