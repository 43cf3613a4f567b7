/* Shortcuts for the usual case: SET, INCR, HSET, SADD, ZADD, a push or a pop that meets no concurrent write.
 *
 * Such a change has a short encoding, and is captured and applied in the metadata itself, without opening the
 * key. A shortcut leaves exactly the state that the general join would. Whenever that is not obvious it
 * declines, and the general way is taken; a short change is then expanded.
 *
 *     | SHORT_FLAG + flags + 8 * type + form | db | end | dot | key | [ key's expiry time ] | ... |
 *
 *     SHORT_SET       [ at_ms ] | value
 *     SHORT_WRITE     name | value
 *     SHORT_EXPIRING  name | the field's at_ms | value
 *     SHORT_PUSH      value; `end` and the dot are its position
 *     SHORT_POP       position
 *     SHORT_ADD       run | total
 *
 * The key's expiry time is its item as it stands in the key's metadata, and at_ms if SHORT_HAS_TIME is
 * set. */
#ifndef WEFT_CRDT_PARTITION_SHORTCUT_SHORTCUT_H
#define WEFT_CRDT_PARTITION_SHORTCUT_SHORTCUT_H

#include "crdt/partition/internal.h"

#define SHORT_FLAG 0x80U

enum short_form { SHORT_SET, SHORT_WRITE, SHORT_EXPIRING, SHORT_PUSH, SHORT_POP, SHORT_ADD };

struct short_change {
    uint8_t form, type, db, end;
    uint64_t dot;
    struct slice key, expiry;
    int64_t at_ms, field_at_ms;
    struct slice name, value;
    uint64_t run, total;
};

static inline bool short_is(struct slice change)
{
    return change.len > 0 && (uint8_t)change.ptr[0] & SHORT_FLAG;
}

void short_write(const struct short_change *change, struct buffer *out);
void short_emit(struct crdt *crdt, const struct short_change *change); /* encodes it for change_emit() */
/* A reader with aliases also validates it. */
void short_read(struct reader *reader, struct short_change *change);
/* These two take bytes that are known to be valid. */
void short_read_own(struct slice bytes, struct short_change *change);
enum item_type short_type(struct slice bytes);
void short_expand(const struct short_change *from, struct change *change, struct cell *cell);

/* ---- metadata as shortcuts read it ---- */

/* The dot of a string or an element of one write. 0: a mutator has just made it. False: anything else. */
static inline bool short_plain_dot(struct slice meta, uint64_t *dot)
{
    if (meta.len != sizeof *dot) return false;
    memcpy(dot, meta.ptr, sizeof *dot);
    return true;
}

static inline bool short_has_note(struct crdt *crdt, const struct key *key)
{
    struct slice note;
    return side_get(crdt, SIDE_NOTE, key, &note);
}

/* A key with nothing in the side table. */
struct plain_key {
    struct slice meta, expiry, own; /* the last two are parts of the first */
};
bool short_plain_key(const struct item *item, struct plain_key *key);

/* The SUM of a counter that has only integers: of this run, or with `run` 0, of this alias. */
struct plain_sum {
    struct slice item; /* in the key's metadata */
    uint64_t dot, run, total;
};
bool short_find_sum(const struct plain_key *key, uint64_t run, uint16_t alias, struct plain_sum *sum);
/* The key's metadata with the change's SUM in place of `sum`. Empty: it would be too long. */
struct slice short_replace_sum(const struct plain_key *key, const struct plain_sum *sum,
                               const struct short_change *change, char meta[META_MAX + 32]);

/* True if short_replace_sum() would move no bytes, so that short_overwrite_sum() can be used instead. */
static inline bool short_sum_fits(const struct plain_key *key, const struct plain_sum *sum, uint64_t total)
{
    const size_t len = 1 + 2 * sizeof(uint64_t) + varint_size(fold_signed((int64_t)total));
    return sum->item.len == len && sum->item.ptr + len == key->meta.ptr + key->meta.len &&
           key->own.len <= OWN_CELL_MAX;
}

/* `meta` is the key's metadata, which may have moved since `sum` was found. */
static inline void short_overwrite_sum(struct slice meta, const struct plain_sum *sum,
                                       const struct short_change *change)
{
    uint8_t *end = (uint8_t *)meta.ptr + meta.len;
    CHECK(meta.len > sum->item.len);
    CHECK(cell_put_sum(end - sum->item.len, change->dot, change->run, change->total) == end);
}

void short_name_cell(struct crdt *crdt, const struct entry *entry, const struct short_change *change);
static inline void short_tell_watch(struct crdt *crdt, const struct entry *entry,
                                    const struct short_change *change)
{
    crdt_note_changed(crdt, &entry->key);
    if (UNLIKELY(crdt->cell_followers))
        short_name_cell(crdt, entry, change);
    else
        crdt_tell_watch(crdt, change->db, change->key);
}

/* ---- the two ways. False: they decline, and have changed nothing ---- */

bool short_capture(struct crdt *crdt, struct entry *entry, const struct record *record);
/* Gives the element a new dot in place of its one dot, and completes the change. */
void short_capture_element(struct crdt *crdt, struct short_change *change, struct slice name,
                           const struct shown *shown);
bool short_counts(const struct crdt *crdt, const struct item *item); /* would it capture an INCR? */
/* Between crdt_enter() and crdt_leave(). The partition has seen all that crdt->their_seen covers. */
bool short_apply(struct crdt *crdt, const struct short_change *change);

#endif
