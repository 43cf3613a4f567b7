/* unsettled: what a node remembers of changes that some peer may not have seen yet, and what merges by it.
 *
 * A *cell* is what merges by itself: a string, a field, a member. A key's cells have one type. Of a cell
 * only this is kept, for as long as its newest change is unsettled:
 *
 *     stamp          of the newest write, or up to where all that was written is removed
 *     notes          increments on top of that, by stamp; the written value before them, unless the partition
 *                    has it: increments are on top of it there, or the key is hidden
 *
 * There are no losers: a removal reaches the newest write that it saw, and all older ones, which would have
 * lost anyway. What is settled has no entry here, only its plain value in the partition. A key that was only
 * SET is *brief*: it stands for its cell, too, and takes ~50 bytes for a name of 14. At first it is
 * not even that, but *recent* (recent.h): it gets its entry when somebody asks for it, or there are too many.
 *
 * After "Making operation-based CRDTs pure" (Baquero, Almeida, Shoker 2017): metadata goes when it is
 * causally stable.
 *
 * Invariants
 *  U1  `notes` are in the order of their stamps, and none was seen by a write or removal that was put in.
 *  U2  A cell with notes has its written value there, or none was written.
 *  U3  A brief key is a string whose newest change is a SET; the partition has its value.
 *  U4  Sums say what a cell held behind some of its notes, so that many are not added up each time. They go
 *      with whatever they stand on.
 *  U5  No key is recent and has an entry, too. Beside a cursor none is recent.
 *  U6  A cell is *rough* when an increment has come so late that it was only added to what the partition had:
 *      the last digits of fractions may differ from those that the order of stamps gives. It is not dropped
 *      so. Its sums hold no values: for each replica, where its last note stands.
 *
 * Memory: a slab of its own, made when it is needed and given back when nothing is left. unsettled_reserve()
 * before a change that must not fail half way: then all that follows finds room. Pointers stay good until
 * what they point to is dropped, but unsettled_widen() moves a brief key.
 * Threading: the partition's holder. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_UNSETTLED_H
#define WEFT_CRDT_UNSETTLED_H

#include "crdt/recent.h"
#include "crdt/stamp.h"
#include "base/check.h"
#include "base/prefetch.h"
#include "base/slab.h"

typedef slab_handle crdt_ref; /* 0: none */

struct crdt_link {
    crdt_ref next, previous;
};
struct crdt_list {
    crdt_ref first, last;
};

/* Entries by hash, chained: as many buckets as there ever were entries, split one by one (linear hashing), so
 * that no change takes long. */
struct crdt_bucket {
    crdt_ref first;
    uint32_t tags; /* a bit for each entry there: most that are looked for in vain cost no look at another */
};
struct crdt_map {
    crdt_ref table; /* of buckets */
    uint32_t buckets, room, count;
};

/* How an entry begins. */
struct crdt_entry {
    struct crdt_link age; /* the longest unchanged first, but for those that have changed at their places */
    crdt_ref chain;
    uint32_t name_len : 31, has_changed : 1;
};

enum crdt_kind {
    NOTE_VALUE,
    NOTE_INTEGER,
    NOTE_REAL,
    NOTE_SCORE,
    NOTE_APPEND,   /* edits of text count only if they are newer than what was written */
    NOTE_WRITE,    /* offset, bytes */
    NOTE_BITS,     /* offset, bytes, mask */
    NOTE_JOIN,     /* a HyperLogLog; counts as they do */
    NOTE_DEADLINE, /* of a field: counts if it is not older than what was written */
    NOTE_MISSING,
    NOTE_FLUSH,
    NOTE_DONE, /* of consumer groups (crdt/merge_group.h); counts as increments do */
    NOTE_OWN,  /* a byte for what was done, and two names */
    NOTE_PAST  /* an edit that is in the written value already (merge_remember); counts as increments do */
};

/* One of a ring, which is referred to by its last one. A written value has the stamp 0: it comes first. */
struct crdt_note {
    uint64_t stamp;
    crdt_ref next;
    crdt_ref sums; /* of the last one of a cell: its newest struct crdt_sum */
    uint32_t len;
    uint8_t kind;
    char bytes[];
};

struct crdt_cell {
    struct crdt_entry entry;
    uint64_t stamp;
    struct crdt_link of_key;
    crdt_ref key, notes;
    bool written;   /* `stamp` is a write's: there is a value */
    bool is_stored; /* ... which is in the partition, not in a note */
    bool was_used;  /* it was written, and no clearing of its key has seen that, though a removal may have */
    bool is_rough;  /* U6 */
    char name[];
};

#define CRDT_SUM_MAX 40
struct crdt_sum {
    uint64_t stamp; /* of the last note that counts, */
    crdt_ref upto;  /* ... and itself */
    crdt_ref older;
    int64_t deadline_ms;
    uint8_t count, len; /* count: of notes behind the older sum */
    char value[CRDT_SUM_MAX];
};

#define CRDT_NO_TYPE 0xff

enum crdt_shape { KEY_BRIEF, KEY_TIMED, KEY_WIDE }; /* timed: brief, with a deadline */

struct crdt_key {
    struct crdt_entry entry;
    uint64_t newest; /* write of `type` */
    uint8_t db, type, shape;
    /* The name of a brief key stands here, */
    struct __attribute__((packed)) {
        int64_t ms;
    } deadline;
    /* that of a timed one here. */
    uint8_t timed_name[0];
    uint64_t last;
    uint64_t clash;         /* newest write of another type: what is older is gone */
    uint64_t deleted;       /* newest DEL: a string's older writes are gone, seen or not */
    uint64_t deadline_from; /* who has set the deadline */
    struct crdt_list cells;
    crdt_ref own;      /* changes of this node that leave no other trace, should they have to return */
    crdt_ref sequence; /* of a list: crdt/sequence.h */
    crdt_ref missing;  /* newest stamps, by replica, of what was evicted here: while there are any, the key is
                         hidden, and its cells have their values themselves */
    char name[];
};

/* How far a copy of the index has been written, by somebody who lets changes happen in between: the last key
 * and cell, by age. What changes goes to the end, so it is written again; nothing is dropped meanwhile. */
struct crdt_cursor {
    struct crdt_cursor *next;
    crdt_ref key, cell;
    bool is_open;
};

struct unsettled {
    struct slab slab;
    uint64_t enough; /* while less is used, there is room for a command */
    uint64_t last;   /* the newest stamp that was noted */
    size_t largest;
    struct crdt_cursor *cursors;
    struct crdt_map keys, cells;
    struct recent recent;
    /* A plain SET needs only what is above. */
    const struct slab *model; /* where the slab's memory comes from */
    uint64_t seed;            /* of hashes */
    uint64_t settles_from;    /* until the horizon is there, no entry is settled */
    struct crdt_list keys_by_age, cells_by_age;
    bool had_rough; /* cells, since there were none */
};

/* `seed`: that of the keys' hashes. */
void unsettled_init(struct unsettled *u, const struct slab *model, uint64_t seed);
void unsettled_free(struct unsettled *u);
/* Room for all that one command may change. False: there is none; nothing has changed. */
bool unsettled_reserve(struct unsettled *u);
/* So much can be put in at once then. */
static inline size_t unsettled_largest(const struct unsettled *u)
{
    return u->largest;
}
/* A key will be looked for soon, and added if it is not there. Two steps, by anybody who may read what its
 * holder changes; a third one only by the holder. */
static inline void unsettled_prefetch_filter(const struct unsettled *u, uint64_t hash)
{
    prefetch_to_write(u->recent.filters[hash % RECENT_WORDS]);
}
void unsettled_prefetch_bucket(const struct unsettled *u, uint64_t hash);
void unsettled_prefetch_key(const struct unsettled *u, uint64_t hash);
/* Drops what has not changed since this time; what is recent, a little later. Stops at a rough cell, and
 * returns it; else NULL. */
struct crdt_cell *unsettled_settle(struct unsettled *u, uint64_t horizon);
/* When nothing is left, and nothing has come for a second (`time` as in stamps), or it was much, all memory
 * is given back. */
void unsettled_rest(struct unsettled *u, uint64_t time);
/* These two also for who does not hold the partition: then they are hints. A key that is recent counts as
 * often as it was SET. */
RACES static inline size_t unsettled_bytes(const struct unsettled *u)
{
    return __atomic_load_n(&u->slab.used_bytes, __ATOMIC_RELAXED) + recent_bytes(&u->recent);
}
RACES static inline uint32_t unsettled_key_count(const struct unsettled *u)
{
    return __atomic_load_n(&u->keys.count, __ATOMIC_RELAXED) + recent_count(&u->recent);
}
static inline bool unsettled_is_empty(const struct unsettled *u)
{
    return unsettled_key_count(u) + u->cells.count == 0;
}

static inline void *crdt_at(const struct unsettled *u, crdt_ref ref)
{
    return ref ? slab_ptr(&u->slab, ref) : NULL;
}
/* Memory in the index, to be freed by slab_free(). unsettled_reserve() has asked before. */
crdt_ref crdt_get(struct unsettled *u, size_t size);

/* ---- keys ---- */
static inline bool key_is_brief(const struct crdt_key *key)
{
    return key->shape != KEY_WIDE;
}
static inline size_t key_head(enum crdt_shape shape)
{
    return shape == KEY_WIDE    ? offsetof(struct crdt_key, name)
           : shape == KEY_TIMED ? offsetof(struct crdt_key, timed_name)
                                : offsetof(struct crdt_key, deadline);
}
static inline struct slice key_name(const struct crdt_key *key)
{
    return (struct slice){(const char *)key + key_head(key->shape), key->entry.name_len};
}
/* All that is recent gets its entry. Nothing moves, and what unsettled_reserve() keeps free is enough. */
void unsettled_enter(struct unsettled *u);
/* NULL: it is settled. If it is recent, it gets its entry now. */
struct crdt_key *unsettled_key(struct unsettled *u, uint8_t db, struct slice name, uint64_t hash);
/* NULL: it is settled, or recent. */
struct crdt_key *unsettled_entered_key(const struct unsettled *u, uint8_t db, struct slice name,
                                       uint64_t hash);
struct crdt_key *unsettled_add_key(struct unsettled *u, uint8_t db, struct slice name, uint64_t hash,
                                   enum crdt_shape shape);
/* The newest change of a string of which nothing else is known is this SET. `key`: its entry, or NULL. */
void unsettled_set_brief(struct unsettled *u, struct crdt_key *key, const struct recent_set *set,
                         uint64_t hash);
/* A brief key gets its cell, and room for more. */
struct crdt_key *unsettled_widen(struct unsettled *u, struct crdt_key *key);
/* The next one of a database, which may then be changed, not dropped. Begins with a walk of zeros. */
struct crdt_walk {
    crdt_ref next;
    uint64_t passed;
};
struct crdt_key *unsettled_next_key(struct unsettled *u, uint8_t db, struct crdt_walk *walk);
void unsettled_drop_key(struct unsettled *u, struct crdt_key *key); /* with its cells; not beside a cursor */
/* The stamp of a change that the entry has to remember. */
void unsettled_note_key(struct unsettled *u, struct crdt_key *key, uint64_t stamp);
static inline uint64_t key_last(const struct crdt_key *key)
{
    return key_is_brief(key) ? key->newest : key->last;
}
static inline bool key_is_hidden(const struct crdt_key *key)
{
    return key->missing != 0;
}
/* Those up to the horizon go. */
void key_note_own(struct unsettled *u, struct crdt_key *key, uint64_t stamp, uint8_t what,
                  const struct slice names[2], uint64_t horizon);
uint8_t key_read_own(const struct crdt_note *note, struct slice names[2]); /* returns `what` */
void key_miss(struct unsettled *u, struct crdt_key *key, uint64_t stamp);
/* A change has cleared the key: what it had seen is missed no longer. */
void key_find_again(struct unsettled *u, struct crdt_key *key, const struct stamp_seen *seen);

/* ---- cells ---- */
static inline struct slice cell_name(const struct crdt_cell *cell)
{
    return (struct slice){cell->name, cell->entry.name_len};
}
/* Nothing is left of it, and nothing to remember. */
static inline bool cell_is_blank(const struct crdt_cell *cell)
{
    return !cell->written && !cell->notes && cell->stamp <= STAMP_SETTLED;
}
/* Those of a key, but for blank ones. */
static inline struct crdt_cell *cell_from(const struct unsettled *u, crdt_ref ref)
{
    struct crdt_cell *cell = crdt_at(u, ref);
    while (cell && cell_is_blank(cell)) cell = crdt_at(u, cell->of_key.next);
    return cell;
}
static inline struct crdt_cell *cell_first(const struct unsettled *u, const struct crdt_key *key)
{
    return cell_from(u, key->cells.first);
}
static inline struct crdt_cell *cell_next(const struct unsettled *u, const struct crdt_cell *cell)
{
    return cell_from(u, cell->of_key.next);
}
struct crdt_cell *unsettled_cell(const struct unsettled *u, const struct crdt_key *key, struct slice name);
struct crdt_cell *unsettled_add_cell(struct unsettled *u, struct crdt_key *key, struct slice name);
/* Beside a cursor it stays, and is blank: that has to be written, too. */
void unsettled_drop_cell(struct unsettled *u, struct crdt_cell *cell);
uint64_t cell_last(const struct unsettled *u, const struct crdt_cell *cell);

/* ---- notes ---- */
void note_add(struct unsettled *u, crdt_ref *ring, uint64_t stamp, enum crdt_kind kind, struct slice bytes);
/* Returns its bytes, to be filled. */
char *note_make(struct unsettled *u, crdt_ref *ring, uint64_t stamp, enum crdt_kind kind, size_t len);
/* The first one, or the one behind; NULL at the end. */
const struct crdt_note *note_first(const struct unsettled *u, crdt_ref ring);
const struct crdt_note *note_next(const struct unsettled *u, crdt_ref ring, const struct crdt_note *note);
/* Drops those for which `is_over` says so. */
typedef bool note_is_over(const struct crdt_note *note, const void *context);
void note_drop(struct unsettled *u, crdt_ref *ring, note_is_over *is_over, const void *context);
void note_drop_all(struct unsettled *u, crdt_ref *ring);

/* ---- cursors ---- */
void cursor_open(struct unsettled *u, struct crdt_cursor *cursor);
/* Does nothing when it is not open: unsettled_free() closes them all. */
void cursor_close(struct unsettled *u, struct crdt_cursor *cursor);
/* The one that comes next, or NULL: all are behind the cursor. It moves. */
struct crdt_key *cursor_next_key(struct unsettled *u, struct crdt_cursor *cursor);
struct crdt_cell *cursor_next_cell(const struct unsettled *u, struct crdt_cursor *cursor);

/* ---- rules ---- */
/* A write or a removal takes the increments and edits that it has seen. */
void cell_take_edits(struct unsettled *u, struct crdt_cell *cell, const struct stamp_seen *seen);
/* A write. True: it is the newest one; nobody has its value yet: cell_own() or is_stored. */
bool old_cell_write(struct unsettled *u, struct crdt_cell *cell, const struct stamp_seen *seen);
void cell_own(struct unsettled *u, struct crdt_cell *cell, struct slice value);
/* The written value is in the partition, or (false) nowhere. */
void cell_disown(struct unsettled *u, struct crdt_cell *cell, bool is_stored);
/* Returns the note's bytes, to be filled. */
char *old_cell_add(struct unsettled *u, struct crdt_cell *cell, uint64_t stamp, enum crdt_kind kind,
                   size_t len);
/* An integer is added to the last note, if that is one of the same replica, later than `after`. */
bool cell_add_more(struct unsettled *u, struct crdt_cell *cell, uint64_t after, uint64_t stamp,
                   struct slice amount);
/* Behind the newest sum come `count` notes, the last of them `upto`, and then it holds `value`. Nothing
 * happens if that is long, or without memory. */
void cell_keep_sum(struct unsettled *u, struct crdt_cell *cell, const struct crdt_note *upto, uint8_t count,
                   struct slice value, int64_t deadline_ms);
static inline const struct crdt_sum *cell_sum(const struct unsettled *u, const struct crdt_cell *cell)
{
    const struct crdt_note *last = crdt_at(u, cell->notes);
    return last && !cell->is_rough ? crdt_at(u, last->sums) : NULL;
}
void cell_set_rough(struct unsettled *u, struct crdt_cell *cell, bool is_rough);
/* What was written is settled, and all edits up to this time, which go. The caller gives it the value that
 * they have made, if there is one. */
void cell_settle(struct unsettled *u, struct crdt_cell *cell, uint64_t horizon, bool has_value);
/* `all_older`: a deletion, which also beats older writes that it has not seen. */
void old_cell_remove(struct unsettled *u, struct crdt_cell *cell, const struct stamp_seen *seen,
                     bool all_older);
/* All that is older goes, seen or not: a newer write was of another type. */
void cell_cut(struct unsettled *u, struct crdt_cell *cell, uint64_t stamp);
/* Are increments on top of what was written? */
bool cell_has_edits(const struct unsettled *u, const struct crdt_cell *cell);

#endif
