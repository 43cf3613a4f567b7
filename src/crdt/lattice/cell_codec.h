/* The encoding of cells: items one after the other, each a tag and its fields. Appending an entry's item to
 * an encoded cell adds the entry.
 *
 *     VALUE, ELEMENT, EDIT   dot | payload
 *     GROUP                  dot | payload
 *     TOMBSTONE              dot
 *     SUM                    dot | run | amount | [ basis | payload ]
 *     TAKEN                  dot | run | amount | the dot of the SUM that it saw
 *     an expiry time         dot | its time minus its rank | at_ms
 *
 * Flags in the tag leave out a dot that repeats the one before it, and, in metadata, a payload or an expiry
 * time that the element beside it shows. */
#ifndef WEFT_CRDT_LATTICE_CELL_CODEC_H
#define WEFT_CRDT_LATTICE_CELL_CODEC_H

#include "crdt/lattice/cell.h"

/* What the store holds of a cell, and its metadata therefore need not. */
struct cell_shown {
    struct slice value;
    int64_t expires_at_ms;
};

/* `shown` is NULL for an encoding that stands alone. */
void cell_write(const struct cell *cell, const struct cell_shown *shown, struct buffer *out);
void cell_write_string(const struct cell *cell, struct buffer *out); /* alone, with its length in front */
void cell_write_entry(const struct cell_entry *entry, struct buffer *out);
/* As cell_write(), but leaves out the *base*: the payload of the first of several entries, a VALUE. */
void cell_write_without_base(const struct cell *cell, struct buffer *out);
#define CELL_BASE_HEAD_MAX 19
size_t cell_base_head_len(size_t base_len); /* what comes before it */
/* Adds all items up to the reader's end. */
void cell_read(struct cell *cell, struct reader *reader, const struct cell_shown *shown);

/* One item, if there is an expiry time, or else a zero byte. */
void expiry_write(struct expiry expiry, const struct cell_shown *shown, struct buffer *out);
struct expiry expiry_read(struct reader *reader, const struct cell_shown *shown);

/* For code that works on the bytes. The first two are about an expiry time that was written with `shown`. */
static inline size_t expiry_shown_len(const uint8_t *item)
{
    size_t len = item[0] ? 1 + sizeof(uint64_t) : 0;
    while (len && item[len] & 0x80) len++;
    return len + 1;
}
bool cell_bytes_have_entries(struct slice bytes); /* as cell_write() leaves them */
void expiry_check_shown(struct reader *reader);
/* Reads a SUM of integers, or with `run` 0 a VALUE that is an integer. False: the item is anything else. */
bool cell_read_integer(struct reader *reader, uint64_t *dot, uint64_t *run, uint64_t *total);
uint8_t *cell_put_sum(uint8_t *at, uint64_t dot, uint64_t run, uint64_t total); /* 27 bytes at most */

/* The same on all nodes, whatever their aliases are. */
uint64_t cell_digest(const struct cell *cell, uint64_t seed);
uint64_t expiry_digest(const struct origins *origins, struct expiry expiry, uint64_t seed);

#endif
