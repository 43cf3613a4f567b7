/* See cell_codec.h. */
#include "crdt/lattice/cell_codec.h"

#include "base/hash.h"
#include "base/number.h"
#include "crdt/lattice/edit.h"

enum tag {
    TAG_KIND = 7,          /* the low bits: enum cell_kind, or none of them in an expiry time */
    TAG_SHOWN = 1 << 3,    /* the payload, or at_ms, is the shown one */
    TAG_SAME_DOT = 1 << 4, /* the run is the entry's dot; an expiry time's dot is the last one before it */
    TAG_REAL = 1 << 5,     /* the amount has a real part */
    TAG_RESULT = 1 << 6,   /* a SUM has a basis and a payload */
    TAG_NO_TIME = 1 << 5,  /* of an expiry time: EXPIRY_NONE */
    TAG_EXPIRY = 1 << 7,
};

static bool is_counted(unsigned kind)
{
    return kind == CELL_SUM || kind == CELL_TAKEN;
}

static bool has_payload(unsigned tag)
{
    unsigned kind = tag & TAG_KIND;
    return kind <= CELL_EDIT || kind == CELL_GROUP || (kind == CELL_SUM && tag & TAG_RESULT);
}

/* Of an EDIT_UNION that is all of a HyperLogLog, the shown value is the payload without its first byte. */
static bool is_shown(const struct cell_entry *entry, const struct cell_shown *shown)
{
    struct slice value = entry->value;
    if (!shown || (entry->kind == CELL_EDIT && !edit_is_union(value))) return false;
    if (entry->kind == CELL_EDIT) value = (struct slice){value.ptr + 1, value.len - 1};
    return value.len == shown->value.len &&
           (value.ptr == shown->value.ptr || slice_equal(value, shown->value));
}

static void write_entry(const struct cell_entry *entry, const struct cell_shown *shown, struct buffer *out)
{
    unsigned tag = entry->kind;
    if (is_counted(entry->kind)) {
        if (entry->run == entry->dot) tag |= TAG_SAME_DOT;
        if (entry->amount.has_real) tag |= TAG_REAL;
        if (entry->kind == CELL_SUM && entry->value.len) tag |= TAG_RESULT;
    }
    if (has_payload(tag) && is_shown(entry, shown)) tag |= TAG_SHOWN;
    write_byte(out, tag);
    write_word(out, entry->dot);
    if (is_counted(entry->kind)) {
        if (!(tag & TAG_SAME_DOT)) write_word(out, entry->run);
        amount_write(entry->amount, out);
        if (entry->kind == CELL_TAKEN || tag & TAG_RESULT) write_word(out, entry->basis);
    }
    if (has_payload(tag) && !(tag & TAG_SHOWN)) write_string(out, entry->value);
}

static void write_expiry(struct expiry expiry, uint64_t last_dot, const struct cell_shown *shown,
                         struct buffer *out)
{
    unsigned tag = TAG_EXPIRY | (expiry.dot == last_dot ? TAG_SAME_DOT : 0) | (shown ? TAG_SHOWN : 0);
    if (!shown && expiry.at_ms == EXPIRY_NONE) tag |= TAG_NO_TIME;
    write_byte(out, tag);
    if (!(tag & TAG_SAME_DOT)) write_word(out, expiry.dot);
    write_varint(out, expiry.rank ? dot_time(expiry.dot) - expiry.rank + 1 : 0);
    if (!(tag & (TAG_SHOWN | TAG_NO_TIME))) write_signed(out, expiry.at_ms);
}

static uint64_t last_dot_of(const struct cell_entry *entry)
{
    return is_counted(entry->kind) ? entry->run : entry->dot;
}

void cell_write(const struct cell *cell, const struct cell_shown *shown, struct buffer *out)
{
    for (uint32_t i = 0; i < cell->count; i++) write_entry(&cell->entries[i], shown, out);
    if (!cell->expiry.dot) return;
    write_expiry(cell->expiry, cell->count ? last_dot_of(&cell->entries[cell->count - 1]) : 0, shown, out);
}

size_t cell_base_head_len(size_t base_len)
{
    return 1 + sizeof(uint64_t) + varint_size(base_len);
}

void cell_write_without_base(const struct cell *cell, struct buffer *out)
{
    struct cell rest = *cell;
    DCHECK(cell->count > 1 && cell->entries[0].kind == CELL_VALUE);
    write_byte(out, CELL_VALUE);
    write_word(out, cell->entries[0].dot);
    write_varint(out, cell->entries[0].value.len);
    rest.entries++;
    rest.count--;
    cell_write(&rest, NULL, out);
}

void cell_write_string(const struct cell *cell, struct buffer *out)
{
    size_t mark = write_string_open(out);
    cell_write(cell, NULL, out);
    write_string_close(out, mark);
}

void cell_write_entry(const struct cell_entry *entry, struct buffer *out)
{
    write_entry(entry, NULL, out);
}

void expiry_write(struct expiry expiry, const struct cell_shown *shown, struct buffer *out)
{
    if (expiry.dot)
        write_expiry(expiry, 0, shown, out);
    else
        write_byte(out, 0);
}

/* ---- reading ---- */

static struct expiry read_expiry(struct reader *reader, unsigned tag, uint64_t last_dot,
                                 const struct cell_shown *shown)
{
    struct expiry expiry = {.dot = tag & TAG_SAME_DOT ? last_dot : read_dot(reader), .at_ms = EXPIRY_NONE};
    uint64_t distance = read_varint(reader);
    reader_require(reader, expiry.dot && distance <= dot_time(expiry.dot) && (shown || !(tag & TAG_SHOWN)));
    if (reader->failed) return EXPIRY_UNSET;
    expiry.rank = distance ? dot_time(expiry.dot) - distance + 1 : 0;
    if (shown && tag & TAG_SHOWN)
        expiry.at_ms = shown->expires_at_ms;
    else if (!(tag & TAG_NO_TIME))
        expiry.at_ms = read_signed(reader);
    return expiry;
}

static struct slice shown_payload(struct cell *cell, unsigned kind, struct slice value)
{
    if (kind != CELL_EDIT) return value;
    struct buffer payload = {0};
    edit_write(&(struct edit){.kind = EDIT_UNION, .bytes = value}, &payload);
    struct slice kept = cell_keep(cell, buffer_contents(&payload));
    cell->failed |= payload.failed;
    buffer_free(&payload);
    return kept;
}

static uint64_t read_entry(struct cell *cell, struct reader *reader, unsigned tag,
                           const struct cell_shown *shown)
{
    struct cell_entry entry = {.kind = tag & TAG_KIND, .dot = read_dot(reader), .value = SLICE("")};
    if (is_counted(entry.kind)) {
        entry.run = tag & TAG_SAME_DOT ? entry.dot : read_dot(reader);
        entry.amount = amount_read(reader, tag & TAG_REAL);
        if (entry.kind == CELL_TAKEN)
            entry.basis = read_dot(reader);
        else if (tag & TAG_RESULT)
            entry.basis = read_word(reader);
    }
    reader_require(reader, entry.kind && (shown || !(tag & TAG_SHOWN)));
    if (reader->failed) return 0;
    if (has_payload(tag))
        entry.value =
            shown && tag & TAG_SHOWN ? shown_payload(cell, entry.kind, shown->value) : read_string(reader);
    cell_add_unsorted(cell, &entry);
    return last_dot_of(&entry);
}

void cell_read(struct cell *cell, struct reader *reader, const struct cell_shown *shown)
{
    uint64_t last_dot = 0;
    while (reader_has_more(reader)) {
        unsigned tag = read_byte(reader);
        reader_require(reader, !(tag & TAG_EXPIRY) || !(tag & TAG_KIND));
        if (tag & TAG_EXPIRY)
            cell->expiry = read_expiry(reader, tag, last_dot, shown);
        else
            last_dot = read_entry(cell, reader, tag, shown);
    }
    if (cell->count > 1) cell_sort(cell);
}

struct expiry expiry_read(struct reader *reader, const struct cell_shown *shown)
{
    unsigned tag = read_byte(reader);
    reader_require(reader, tag == 0 || (tag & (TAG_EXPIRY | TAG_KIND)) == TAG_EXPIRY);
    return tag ? read_expiry(reader, tag, 0, shown) : EXPIRY_UNSET;
}

/* ---- on the bytes ---- */

bool cell_bytes_have_entries(struct slice bytes)
{
    return bytes.len > 0 && !((uint8_t)bytes.ptr[0] & TAG_EXPIRY);
}

void expiry_check_shown(struct reader *reader)
{
    unsigned tag = read_byte(reader);
    if (tag == 0) return;
    uint64_t dot = read_dot(reader);
    reader_require(reader, tag == (TAG_EXPIRY | TAG_SHOWN) && read_varint(reader) <= dot_time(dot));
}

bool cell_read_integer(struct reader *reader, uint64_t *dot, uint64_t *run, uint64_t *total)
{
    unsigned tag = read_byte(reader);
    int64_t integer;
    *dot = read_word(reader);
    *run = 0;
    if (tag == CELL_VALUE) {
        struct slice value = read_string(reader);
        return number_parse_i64(value.ptr, value.len, &integer);
    }
    if ((tag & ~(unsigned)TAG_SAME_DOT) != CELL_SUM) return false;
    *run = tag & TAG_SAME_DOT ? *dot : read_word(reader);
    *total = (uint64_t)read_signed(reader);
    return true;
}

uint8_t *cell_put_sum(uint8_t *at, uint64_t dot, uint64_t run, uint64_t total)
{
    const uint64_t dots[] = {dot, run};
    *at++ = CELL_SUM;
    memcpy(at, dots, sizeof dots);
    return varint_put(at + sizeof dots, fold_signed((int64_t)total));
}

/* ---- digests ---- */

static uint64_t mix_dot(const struct origins *origins, uint64_t dot, uint64_t seed)
{
    const uint64_t words[] = {dot_time(dot), dot_origin(origins, dot)};
    return hash_bytes(words, sizeof words, seed);
}

uint64_t expiry_digest(const struct origins *origins, struct expiry expiry, uint64_t seed)
{
    const uint64_t words[] = {expiry.rank, (uint64_t)expiry.at_ms};
    return expiry.dot ? hash_bytes(words, sizeof words, mix_dot(origins, expiry.dot, seed)) : 0;
}

/* A SUM's or TAKEN's amount never changes, so its dot stands for it. */
uint64_t cell_digest(const struct cell *cell, uint64_t seed)
{
    uint64_t sum = expiry_digest(cell->origins, cell->expiry, seed);
    for (uint32_t i = 0; i < cell->count; i++) {
        const struct cell_entry *entry = &cell->entries[i];
        uint64_t name = mix_dot(cell->origins, entry->dot, seed + entry->kind);
        if (is_counted(entry->kind)) name = mix_dot(cell->origins, entry->run, name);
        sum += hash_bytes(entry->value.ptr, entry->value.len, name);
    }
    return sum;
}
