/* What the files of crdt/partition/ share.
 *
 * Where a cell's entries are:
 *
 *     it shows, and compaction is done with it   in its element's metadata; a string's and a stream's own
 *                                                cell in the key's
 *     its type is nested, and shows              in the value (types/nested.h)
 *     it is a tombstone                          in the queue (queue/queue.h)
 *     a large key was removed a moment ago       in the removed value (removed.h)
 *     otherwise                                  in the side table; if it shows, its metadata is all zeros
 *
 * So the side table is also the list of all that compaction has still to look at.
 *
 * Invariants, between atomic operations (crdt_verify):
 *  C1 `seen` covers every entry and every expiry time.
 *  C2 The partition holds exactly what the cells show: those of the type with the newest entry, but for
 *     expired hash fields (expire.c).
 *  C3 A key has a note in the side table if it has cells there, or anything else to remember. */
#ifndef WEFT_CRDT_PARTITION_INTERNAL_H
#define WEFT_CRDT_PARTITION_INTERNAL_H

#include "base/bitmap.h"
#include "base/number.h"
#include "crdt/lattice/cell_codec.h"
#include "crdt/lattice/context.h"
#include "crdt/lattice/forget.h"
#include "crdt/lattice/position.h"
#include "crdt/lattice/show.h"
#include "crdt/partition/cell_type.h"
#include "crdt/partition/durable.h"
#include "crdt/partition/flush_index.h"
#include "crdt/partition/large/parts.h"
#include "crdt/partition/queue/state.h"
#include "types/meta.h"
#include "types/stream.h"

#define SCRATCH_KEPT_BYTES (32U << 10)

/* What a partition lacks through the eviction of any node. See evicted.c. */
struct missing {
    struct vector all;     /* covers every entry that is missing */
    struct vector settled; /* likewise, except for entries whose records are in memory */
    struct bitmap256 dbs;  /* in which anything is missing */
    bool is_any_key;       /* else only keys with a TTL, under a volatile-* policy, */
    bool has_persisted;    /* ... and with this, keys whose TTL was removed after their eviction */
};

/* See doubt.h. */
struct doubt {
    uint64_t agreeing;                 /* node IDs, */
    int policy;                        /* ... under this maxmemory-policy */
    bool has_grown, has_met_freed_key; /* in the last repair */
    bool has_met_late_source;          /* ... whose source had not seen the last change of a freed key */
    bool wants_keys;                   /* a freed key has been renewed (freed.h) */
    uint64_t asked_in_vain;            /* node IDs that have none of the renewed keys */
    int64_t asked_ms, gap_ms;          /* for repairs, by the uptime */
};

/* What a mutator is about to destroy, kept for the record that follows. */
struct stash {
    /* STASH_EDITED: the hook has made the record's change already. */
    enum { STASH_NONE, STASH_CELL, STASH_RANGE, STASH_CELLS, STASH_VALUE, STASH_EDITED, STASH_CREATION } kind;
    struct buffer bytes; /* the cell's value, or named cells */
    uint64_t key_hash, name_hash;
    size_t base_len;
    uint8_t db;
    bool has_base; /* the value is not in `bytes`: see side_stash_base() */
    uint8_t meta_len;
    uint8_t meta[META_MAX];
    int64_t expires_at_ms;
    struct position first, last;
};

/* The SUMs of large keys that increments have replaced lately (removal.c). */
struct sum_log {
    struct buffer newer, older;
    struct vector checkpoint; /* covers the increments of `older` */
};

/* The large keys that a pass of compaction has come to, and has still to go through. */
struct large_sweep {
    struct buffer keys; /* each with its database in front */
    size_t taken;
    struct key_cursor cursor; /* in the next one */
    uint64_t cells_in_vain;
    int64_t shrunk_ms; /* for crdt_is_shrinking() */
    uint32_t removals; /* for crdt_large_removals() */
};

/* What the WAL has been told of passes of compaction (compaction/passes.h). */
struct logged_passes {
    uint64_t logged_bytes; /* of this start's records, and of the metadata that they made and passes freed */
    uint64_t span_start;   /* that number at the last record of a pass */
    struct buffer record;  /* of the pass under way; empty: it gets none */
    uint64_t side_bytes;   /* when that pass began */
    int64_t stable_ms;     /* the clock of `stability` when that pass began */
    int64_t expired_ms;    /* of the last record, also in a replay */
    int64_t everywhere_ms; /* when that was determined */
};

/* The last conflicts of a partition, for DEBUG WHY. */
#define CONFLICT_HISTORY 8
struct conflict_history {
    struct conflict {
        uint64_t key_hash, older, newer;
        uint8_t db, kind;
    } of[CONFLICT_HISTORY];
    uint64_t count; /* ever */
};

/* What has happened since the last pass of compaction began. */
struct sweep_causes {
    uint64_t stability_digest; /* as of then */
    int64_t next_expiry_ms;    /* in the side table */
    uint64_t hints;            /* writes and reports, which by themselves rarely free anything */
    bool is_forced;
};

/* What the usual change needs comes first, for prefetch.c. */
struct crdt {
    struct crdt_node *node;
    const struct origins *origins;
    struct partition *partition;
    struct vector seen;
    uint64_t clock;          /* the time of the newest dot that it has made or seen */
    uint32_t reserved_alias; /* all vectors have room up to it */
    uint16_t self;           /* the alias of its dots: the node's own, or one that is reused */
    bool is_self_kept;       /* see struct origins */
    bool has_seen_more;
    bool is_applying;  /* the mutators that run are its own */
    bool has_lost_key; /* since the last repair ended: for lack of memory, or dropped in a repair */
    bool has_failed;   /* for lack of memory, in the operation under way */
    bool is_replaying, has_replay_failed; /* durable.c */
    bool has_context;                     /* `context` is `seen` */
    bool is_paused;
    bool is_compacting; /* one key (compaction/outcome.h) */
    bool is_in_run;     /* edits.c */
    uint16_t cell_followers;
    struct derivation *derivation; /* derived.c: it makes the dots, and no change is emitted; or NULL */
    uint32_t cells_counted;        /* since the last offer to pause */
    uint32_t edits_read;           /* for late appends, in this run */
    void (*pause)(void *context);
    void *pause_context;
    crdt_watcher *watch;
    void *watch_context;
    crdt_watcher *snapshot_watch;
    struct buffer context;          /* for this node's next change */
    struct buffer change;           /* the one that is being made */
    struct buffer deferred;         /* keys for crdt_commit() */
    uint64_t incoming;              /* the dot of the last change that came in */
    struct removed_value *expected; /* removed.h */
    struct stash stash;
    /* Other nodes' changes also need these. */
    alignas(64) struct slice unlogged; /* the change that is being applied, until it is in the WAL */
    struct buffer logged_vector;
    struct vector their_seen;
    struct context_cache their_context; /* of `their_seen` */
    void *snapshot_context;
    struct partition side;
    struct store_env side_env;
    uint64_t forgotten;   /* the highest rank among the expiry times that it no longer holds */
    uint64_t dropped_dot; /* its newest with a reused origin, when it was last dropped */
    /* compaction */
    uint64_t members;
    struct stability stability;
    struct vector checkpoint; /* for `unsettlings`; in a replay, what the last pass could rely on */
    struct crdt_cursor sweep;
    struct large_sweep large;
    struct sweep_causes causes;
    struct logged_passes passes;
    struct vector confirmed;  /* compaction/confirmed.h */
    uint64_t confirmed_bytes; /* passes.logged_bytes, when the WAL was last told that it covers all */
    uint64_t non_holders;     /* node IDs that have been outside `members` since they last reported data */
    _Atomic uint64_t unsettled_keys;
    struct {
        uint64_t total;         /* how often a key has become unsettled */
        uint64_t at_checkpoint; /* `total` when `checkpoint` was taken */
        uint64_t ripe;          /* `total` at the last checkpoint that has become stable */
        uint64_t ripe_at_pass;  /* `ripe` when the last pass began */
    } unsettlings;
    int64_t stability_updated_ms;
    /* expire.c */
    uint64_t away;
    int64_t away_since_ms;        /* when the last of them went; 0: before this node served */
    struct member_report present; /* the least of the members that are neither away nor silent */
    int64_t everywhere_ms;        /* the least clock of all members */
    int64_t started_ms, expired_before_ms;
    int64_t kept_waits_ms; /* for present.clock_ms: the earliest expiry time of such a kept key */
    bool holds_back;       /* XREAD has not been given an entry, because it was not stable */
    /* removed.h */
    struct removed_value *removed;
    uint64_t removals_made;
    uint64_t unknown_removal; /* the dot of one that has to wait for a repair */
    struct sum_log sums;
    /* observe.h */
    _Atomic uint64_t conflicts[CRDT_CONFLICT_KINDS];
    struct conflict_history *history;
    uint64_t stored_key_hash; /* of the key whose last event was "restore" */
    /* eviction */
    struct missing missing;
    struct doubt doubt;
    struct queue queue;
    struct bitmap256 lost_dbs; /* have keys with void metadata that `deferred` had no memory for */
    /* the operation under way */
    struct vector key_behind, key_missing, known, their_known, their_behind;
    struct missing their_missing;
    uint64_t their_forgotten;
    bool has_counted_slice;  /* as a conflict, of the key that a repair joins in slices */
    bool source_has_queue;   /* it does not run 0.5.0 */
    bool keeps_evicted;      /* crdt_repair_keep_evicted() */
    bool shares_with_source; /* crdt_repair_share_evictions() */
    bool keeps_unused;       /* ... and its `are_needless` */
    bool follows_notice;
    struct buffer changed_cells; /* names, for stream_refresh() */
    struct buffer side_name, text, encoded, copy;
    struct buffer deferred_keys; /* that may owe a replay: { db | name, with its length }* */
    struct vector flush_stable;  /* the expiry times that the flush under way forgets (flush.c) */
    struct flush_index flush_index;
};

/* ---- a key that is being changed ---- */

enum { META_HAS_NOTE = 1, META_HAS_COUNTER = 2 }; /* the flags of a key's metadata (key.c) */

#define OWN_CELL_MAX 104U /* bytes: the rest of a key's metadata is its flags and its expiry time */

/* The side table keeps a key's cells apart by what is left to do with them. The first two are live. */
enum side_tier { TIER_FINISHED, TIER_UNFINISHED, TIER_REMAINS, SIDE_TIERS };

/* The side table's note on a key. */
struct key_note {
    uint32_t cells[SIDE_TIERS];        /* in the side table, apart from the string's */
    uint32_t taken;                    /* of the remains: those with a TAKEN */
    uint32_t removed;                  /* values (removed.h) */
    uint32_t entries[ITEM_TYPE_COUNT]; /* live cells there, and the string's */
    uint64_t text_tip; /* the string's newest entry, if it is there, shows, and has no sums; else 0 */
    /* A digest of the stability under which compaction left that cell as it is; or 0. */
    uint32_t text_stability;
    bool is_behind;     /* it has a gap: it is whole only up to crdt->key_behind */
    bool has_text_work; /* compaction has work in the string's cell */
    bool has_edit_index;
    bool owes_replay; /* until the run ends, the string lacks edits of its cell (edits.c) */
    bool is_due;      /* it is large and has expired, so compaction frees it */
    bool is_stale;    /* its metadata is void until crdt_commit() writes it anew */
};

/* Concurrent entries that a join has found in one cell. `dot` 0: none. */
struct meeting {
    struct unseen {
        uint64_t dot;
        uint8_t kind, type;
    } mine, theirs;
};

/* One at a time. The name must not point into the partition, unless the store leads. */
struct open_key {
    struct crdt *crdt;
    struct key key;
    struct entry *entry; /* its item may be NULL, or expired */
    struct entry found;
    struct expiry expiry;
    struct key_note note;
    struct queued_key queued;
    bool has_note;      /* in the side table, as it is stored */
    bool store_leads;   /* a mutator has changed the value, or is about to: only metadata is written */
    bool failed;        /* for lack of memory */
    bool is_new;        /* the mutator has made the item, and no change has begun the key yet */
    bool skips_cell;    /* the caller of change_join() stores the cell that the change names */
    bool is_revealing;  /* all hidden cells of a type are being shown */
    bool was_hidden;    /* its item had expired, and clients had been told so */
    bool hides_fields;  /* those that have expired leave the hash */
    bool is_unsettled;  /* as its stored note says: it counts in crdt->unsettled_keys */
    bool arrives;       /* a repair is joined into a key that has no item */
    bool had_item;      /* when it was opened */
    bool has_counter;   /* its item may hold a SUM or a TAKEN */
    bool is_counted;    /* as its stored metadata says: it is among the counters of crdt->flush_index */
    bool names_cells;   /* the watchers have been told of each cell that has changed */
    bool has_expected;  /* its value goes to crdt->expected */
    bool keeps_type;    /* the change that was joined cannot have made another type the newest */
    bool is_incomplete; /* more parts of it are to be loaded */
    bool keeps_expiry;  /* even without entries, since a further slice of a repair may bring some */
    const struct removal *removal; /* of the change that is being joined, or NULL */
    struct meeting meeting;
    uint32_t changed_types;           /* a bit for each, until cells_refresh() */
    bool checks_all_groups;           /* and not only crdt->changed_cells */
    bool is_unchanged;                /* compaction has opened it, and found nothing to do so far */
    bool gets_only_old;               /* the message that is joined adds nothing to crdt->flush_index */
    enum record_delete_reason reason; /* for what it removes from the store */
    uint8_t own_len;                  /* 0: the own cell is empty, or in the side table */
    uint8_t own[OWN_CELL_MAX];
    char digits[NUMBER_I64_MAX + 1]; /* backs a string that is an integer */
};

static inline bool key_shows(const struct open_key *k, enum item_type type)
{
    return k->entry->item && item_type(k->entry->item) == type;
}

static inline uint64_t key_hidden_cells(const struct open_key *k) /* that are live */
{
    return (uint64_t)k->note.cells[TIER_FINISHED] + k->note.cells[TIER_UNFINISHED];
}

static inline bool key_has_side_cells(const struct open_key *k)
{
    return key_hidden_cells(k) || k->note.cells[TIER_REMAINS] || k->note.removed;
}

static inline uint64_t key_live_cells(const struct open_key *k) /* one that shows may count twice */
{
    return key_hidden_cells(k) + (k->entry->item ? entry_count(k->entry) : 0);
}

static inline bool key_is_large(const struct open_key *k)
{
    return k->note.removed || key_live_cells(k) + k->note.cells[TIER_REMAINS] > k->crdt->node->large_cells;
}

#define WHOLE_KEY_BYTES (1U << 20)

/* In repairs and snapshots. */
static inline bool key_goes_in_parts(const struct open_key *k)
{
    return key_is_large(k) ||
           (k->entry->item && entry_count(k->entry) > 1 && entry_memory(k->entry) > WHOLE_KEY_BYTES);
}

/* A stream's cells have a tag in front of their names. Its own cell, named "", has the last ID. */
#define STREAM_TAG_ENTRY 'e'

static inline bool is_own_cell(enum item_type type, struct slice name)
{
    return name.len == 0 && cell_type_of(type)->has_own_cell;
}

static inline bool cell_has_element(enum item_type type, struct slice name)
{
    const struct cell_type *cells = cell_type_of(type);
    return cells->has_element ? cells->has_element(name) : type != ITEM_STRING;
}

static inline bool cell_keeps_losers(enum item_type type, struct slice name)
{
    return cell_type_of(type)->keeps_losers && cell_type_of(type)->keeps_losers(name);
}

static inline bool key_value_leaves_remains(const struct open_key *k)
{
    return k->entry->item && cell_type_leaves_remains(item_type(k->entry->item));
}

/* A run of named cells: | type | name, with its length | cell, with its length | ... */
struct named_cell {
    enum item_type type;
    struct slice name, bytes;
};
void named_cell_write(enum item_type type, struct slice name, const struct cell *cell, struct buffer *out);
bool named_cell_next(struct reader *reader, struct named_cell *named);
void cell_decode(struct cell *cell, struct slice bytes, const struct cell_shown *shown);

/* Decodes each named cell into `at.cell` while the condition holds. The body must not leave the loop. */
#define FOR_NAMED_CELLS(at, crdt, bytes, condition)                                                          \
    for (struct named_walk at = {.reader = reader_of(bytes)}; (condition) && named_walk_next(crdt, &(at));   \
         cell_free(&(at).cell))
struct named_walk {
    struct reader reader;
    struct named_cell named;
    struct cell cell;
};
bool named_walk_next(const struct crdt *crdt, struct named_walk *at);

/* ---- crdt.c ---- */
/* Between these two, expired keys are found, and the records of mutators are not captured. */
struct applying {
    bool was_applying, was_paused, did_stay;
};
struct applying crdt_enter(struct crdt *crdt);
void crdt_leave(struct crdt *crdt, struct applying before);
uint64_t crdt_next_dot(struct crdt *crdt);
void crdt_end_reuse(struct crdt *crdt);     /* before its vector is cleared */
bool crdt_write_context(struct crdt *crdt); /* false: no memory */
static inline bool crdt_need_context(struct crdt *crdt)
{
    return LIKELY(crdt->has_context) || crdt_write_context(crdt);
}
static inline void crdt_see(struct crdt *crdt, uint64_t dot) /* a change that it had not seen */
{
    vector_add(&crdt->seen, dot);
    crdt->has_context = crdt->has_context && context_update(&crdt->context, dot);
}
static inline void crdt_tell_watch_of(const struct crdt *crdt, uint8_t db, struct slice key,
                                      const struct cell_name *cell)
{
    if (crdt->watch) crdt->watch(crdt->watch_context, db, key, cell);
    if (UNLIKELY(crdt->snapshot_watch != NULL)) crdt->snapshot_watch(crdt->snapshot_context, db, key, cell);
}
static inline void crdt_tell_watch(const struct crdt *crdt, uint8_t db, struct slice key)
{
    crdt_tell_watch_of(crdt, db, key, NULL);
}
static inline void crdt_note_changed(struct crdt *crdt, const struct key *key)
{
    flush_index_note_key(&crdt->flush_index, key->hash);
}
/* In each loop over the cells of a key. The hooks and the sink of a mutator never pause. */
static inline void crdt_count_cell(struct crdt *crdt)
{
    if (UNLIKELY(++crdt->cells_counted >= LIMIT(pause_cells)) && crdt->is_applying) crdt_offer_pause(crdt);
}
void crdt_trim(struct crdt *crdt);                                 /* gives back large scratch buffers */
void crdt_forget_expiry(struct crdt *crdt, struct expiry *expiry); /* if all members have seen it */

/* ---- durable.c: what goes to the WAL ---- */
void durable_log(struct crdt *crdt, enum dotted_op op, struct slice head, struct slice body);
void durable_log_peer_change(struct crdt *crdt); /* crdt->unlogged, before `seen` covers it */
void durable_log_eviction(const struct open_key *k);
bool durable_is_small(const struct open_key *k);       /* it shows a short string, or nothing */
void durable_log_compaction(const struct open_key *k); /* after key_close(); only for small keys */
bool durable_replay_compaction(struct crdt *crdt, struct slice key);
const struct vector *durable_replayed_vector(struct crdt *crdt); /* with the repair under way; crdt->known */
struct replaying {
    const struct store_peers *peers;
    struct applying applying;
};
struct replaying durable_begin_replay(struct crdt *crdt); /* until its end, changes are not logged */
void durable_end_replay(struct crdt *crdt, struct replaying before);
enum remark {
    REMARK_OUTCOME = 1,
    REMARK_PASS,
    REMARK_FOLD,
    REMARK_PLACEHOLDER,
    REMARK_FLUSH,
    REMARK_CONFIRMED,
    REMARK_QUEUED
};
void durable_log_remark(struct crdt *crdt, enum remark remark, uint8_t db, struct slice body);
/* False: no memory. */
bool durable_log_vector(struct crdt *crdt, enum remark remark, const struct vector *vector);
void durable_log_lost_db(struct crdt *crdt, uint8_t db);
void durable_log_miss(const struct open_key *k);    /* a missed write that has no dot */
void durable_log_failure(const struct open_key *k); /* it is given up for lack of memory */

/* ---- side.c ---- */
enum side_record {
    SIDE_NOTE = 'N',
    SIDE_STRING = 'S',
    SIDE_CELLS = '0', /* plus the tier */
    SIDE_EDITS = 'E',
    SIDE_GROUPS = 'G',
    SIDE_EXPOSED = 'X',
    SIDE_BASE = 'B'
};

/* Slices live until the side table changes. What allocates returns false without memory. */
bool side_get(struct crdt *crdt, enum side_record record, const struct key *key, struct slice *bytes);
bool side_set(struct crdt *crdt, enum side_record record, const struct key *key, struct slice bytes);
bool side_append(struct crdt *crdt, enum side_record record, const struct key *key, struct slice bytes);
void side_remove(struct crdt *crdt, enum side_record record, const struct key *key);
void side_remove_key(struct crdt *crdt, const struct key *key); /* all its records but the note */
void side_remove_group_indexes(struct crdt *crdt, const struct key *key);
/* The text of a long string before its first edit, which the string's hidden cell will begin with. It is
 * copied once, to where that cell will be, and stays until the cell takes it or it is dropped. */
bool side_stash_base(struct crdt *crdt, struct slice text);
struct slice side_get_base(struct crdt *crdt);
void side_drop_base(struct crdt *crdt);
/* Stores a string's cell. It takes the stashed base if its first entry has borrowed that. */
bool side_set_string(struct crdt *crdt, const struct key *key, const struct cell *cell);
/* The fields of an index. An empty `value` removes one. */
bool side_get_field(struct crdt *crdt, enum side_record record, const struct key *key, struct slice field,
                    struct slice *value);
bool side_put_field(struct crdt *crdt, enum side_record record, const struct key *key, struct slice field,
                    struct slice value);
typedef void side_field_visit(void *context, struct slice field, struct slice value);
void side_each_field(struct crdt *crdt, enum side_record record, const struct key *key,
                     side_field_visit *visit, void *context);
/* The cells other than the string's. */
bool side_get_cell(struct crdt *crdt, const struct key *key, enum side_tier tier, enum item_type type,
                   struct slice name, struct slice *bytes);
enum side_before { SIDE_NO_MEMORY, SIDE_WAS_ABSENT, SIDE_HAD_NO_ENTRIES, SIDE_HAD_ENTRIES };
/* Empty `bytes` remove the cell. */
enum side_before side_put_cell(struct crdt *crdt, const struct key *key, enum side_tier tier,
                               enum item_type type, struct slice name, struct slice bytes);
typedef void side_cell_visit(void *context, const struct named_cell *cell, unsigned tier);
void side_each_cell(struct crdt *crdt, const struct key *key, side_cell_visit *visit,
                    void *context); /* live */
uint64_t side_scan_cells(struct crdt *crdt, const struct key *key, enum side_tier tier, uint64_t cursor,
                         side_cell_visit *visit, void *context);
/* A tier can leave the table whole. These work on its hash then. */
struct kept_value;
bool side_take_cells(struct crdt *crdt, const struct key *key, enum side_tier tier, struct kept_value *kept);
struct slice side_field_of(struct crdt *crdt, enum item_type type, struct slice name);
bool side_find_in(struct crdt *crdt, const struct value *cells, enum item_type type, struct slice name,
                  struct slice *bytes);
uint64_t side_scan_in(const struct value *cells, enum side_tier tier, uint64_t cursor, side_cell_visit *visit,
                      void *context);
uint64_t side_scan_notes(struct crdt *crdt, uint8_t db, uint64_t cursor, crdt_visit *visit, void *context);

void side_drop_db(struct crdt *crdt, uint8_t db);

/* ---- key.c ---- */
void key_open(struct open_key *k, struct crdt *crdt, uint8_t db, struct slice name);
void key_open_entry(struct open_key *k, struct crdt *crdt, struct entry *entry); /* the store leads */
/* Before a change: until key_close(), the record sinks hear nothing of a key that they have deleted. */
void key_mute_if_hidden(const struct open_key *k);
/* Brings the value, the key's metadata and its note in line with the cells. Needed after any change. */
void key_close(struct open_key *k);
bool key_is_fresh(const struct item *item);        /* it has no metadata yet */
bool key_has_own_cell(const struct item *item);    /* in its metadata */
uint64_t key_only_write(const struct open_key *k); /* the dot of a string of one write; otherwise 0 */
bool key_has_entries(const struct open_key *k);    /* a removed value is taken to have some */
bool key_is_gone(const struct open_key *k); /* at most remains are left, so the queue has its expiry time */
static inline void key_name_cell(const struct open_key *k, enum item_type type, struct slice name)
{
    if (UNLIKELY(k->names_cells) && !is_own_cell(type, name))
        crdt_tell_watch_of(k->crdt, k->key.db, k->key.name, &(struct cell_name){(uint8_t)type, name});
}
bool key_is_absent(const struct open_key *k); /* nothing at all is known of it */
/* The item is about to go, or holds another value: its metadata is void. */
void key_detach(struct open_key *k);
void key_drop(struct open_key *k); /* the value and all cells, without a trace */

/* ---- shown.c: the partition's side of a cell, for each type ---- */
struct shown {
    struct cell_shown cell;
    struct slice meta;
    double score;   /* backs the value of a sorted set's member */
    uint32_t index; /* in a list: where it is, or would be */
};
static inline void shown_fill(struct shown *shown, struct slice value, struct slice stored,
                              int64_t expires_at_ms)
{
    shown->cell = (struct cell_shown){value, expires_at_ms};
    shown->meta = meta_after(stored);
}
/* Of a key that shows this type; not for an own cell. */
static inline bool shown_find(struct open_key *k, enum item_type type, struct slice name, struct shown *shown)
{
    return cell_type_of(type)->find(&k->entry->value, k->crdt->origins, name, shown);
}
/* The same for any collection but a list, and setting an element without its metadata. */
static inline bool shown_find_in(const struct value *value, enum item_type type, struct slice name,
                                 struct shown *shown)
{
    return cell_type_of(type)->find(value, NULL, name, shown);
}
static inline int shown_set_in(struct entry *entry, enum item_type type, struct slice name,
                               struct slice value, int64_t expires_at_ms)
{
    return cell_type_of(type)->set(entry, name, value, expires_at_ms);
}
void shown_read(struct cell *cell, enum item_type type, const struct shown *shown);
typedef void shown_visit(void *context, struct slice name, const struct shown *shown);
struct showing {
    shown_visit *visit;
    void *context;
    uint64_t left; /* elements that may still be visited */
};
static inline void shown_visit_one(struct showing *showing, struct slice name, const struct shown *shown)
{
    showing->left -= showing->left > 0;
    showing->visit(showing->context, name, shown);
}
bool shown_some_scanned(struct open_key *k, struct key_cursor *cursor, struct showing *showing);
/* Goes on from the cursor, for about `most` elements. True: there are more. */
bool shown_some(struct open_key *k, struct key_cursor *cursor, uint64_t most, shown_visit *visit,
                void *context);
void shown_each(struct open_key *k, shown_visit *visit, void *context);
/* A few elements of a hash, set or sorted set. Returns the next cursor, or 0 at the end. */
uint64_t shown_scan(const struct value *value, enum item_type type, uint64_t cursor, shown_visit *visit,
                    void *context);
/* These set k->failed without memory. Their slices must not point into the partition. */
void shown_set(struct open_key *k, enum item_type type, struct slice name, struct slice value,
               const struct cell *cell);
/* Not for lists. False: the metadata cannot hold the cell, and says that the side table has it. `cell` NULL:
 * the same. */
bool shown_annotate(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell);
void shown_annotate_list(struct open_key *k, uint32_t index, struct slice name, const struct cell *cell);
struct slice shown_list_position(struct slice stored, struct position *position);

/* ---- cells.c ---- */
/* Payloads are borrowed from the partition and the side table. `shown` keeps what backs them. */
void cells_get(struct open_key *k, enum item_type type, struct slice name, struct cell *cell,
               struct shown *shown);
void cells_get_own(struct open_key *k, struct cell *cell); /* from the key's metadata */
void cells_get_hidden(struct open_key *k, enum item_type type, struct slice name, struct cell *cell);
/* Stores a cell and shows it. The name must not point into the partition or the side table. */
void cells_put(struct open_key *k, enum item_type type, struct slice name, struct cell *cell);
/* `cell` NULL: it is in the side table no more. The second is for a cell that only moves. */
void cells_put_hidden(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell);
void cells_store_hidden(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell);
/* If all edits of a string that shows are stable, folds them without copying it. False: nothing has
 * changed. */
bool cells_fold_to_shown(struct open_key *k);
void cells_put_each(struct open_key *k, struct slice named_cells);
enum cells_which {
    CELLS_NONE,
    CELLS_INLINE = 1,
    CELLS_STRING = 2,   /* in the side table */
    CELLS_FINISHED = 4, /* a bit for each tier */
    CELLS_UNFINISHED = 8,
    CELLS_REMAINS = 16,
    CELLS_REMOVED = 32,
    CELLS_HIDDEN = CELLS_STRING | CELLS_FINISHED | CELLS_UNFINISHED,
    CELLS_LIVE = CELLS_INLINE | CELLS_HIDDEN,
    CELLS_ALL = CELLS_LIVE | CELLS_REMAINS | CELLS_REMOVED,
};
bool cells_has_other_types(const struct open_key *k, enum item_type type);
/* The cells to go through for a change that concerns more than those that it names. */
enum cells_which cells_concerned(const struct open_key *k, bool is_whole, enum item_type type);
void cells_choose_type(struct open_key *k);
/* After a join: what follows from several cells together. The second is for a state, or a part of one. */
void cells_refresh(struct open_key *k);
void cells_refresh_state(struct open_key *k, bool is_last_part);

/* ---- walk.c ---- */
/* Returns true if it has changed the cell, which counts only in an edit. It must not change the key. */
typedef bool cells_visit(void *context, enum item_type type, struct slice name, struct cell *cell);
/* These two may pause. The second may visit a cell twice, with the same contents. */
void cells_each(struct open_key *k, enum cells_which which, cells_visit *visit, void *context);
void cells_edit(struct open_key *k, enum cells_which which, cells_visit *visit, void *context);
/* The same in slices, each of which uses up `*work`. True: there are more. A cell that changes between two
 * slices may be missed or repeated. */
bool cells_some(struct open_key *k, enum cells_which which, struct key_cursor *cursor, unsigned *work,
                cells_visit *visit, void *context);
bool cells_edit_some(struct open_key *k, enum cells_which which, struct key_cursor *cursor, unsigned *work,
                     cells_visit *visit, void *context);

/* ---- change.c ---- */
/* Each also speaks for all types but its own. */
enum change_scope {
    CHANGE_ADDS,   /* removes nothing of its type */
    CHANGE_CELLS,  /* replaces the cells that it names */
    CHANGE_RUNS,   /* replaces the runs of its SUMs */
    CHANGE_RANGE,  /* removes the list elements from `name` to `last` */
    CHANGE_KEY,    /* replaces the key */
    CHANGE_DB,     /* FLUSHDB */
    CHANGE_NESTED, /* the operation `last`, at the cell `name` (types/nested.h) */
};

/* A small state: "in this scope, of all that I had seen, these entries are left". */
struct change {
    uint64_t dot;
    enum change_scope scope;
    enum item_type type;
    uint8_t db;
    struct slice key;
    struct expiry expiry;    /* the key's */
    struct slice name, last; /* `last`: CHANGE_RANGE and CHANGE_NESTED only */
    const struct cell *cell; /* the one of that name, or NULL */
    struct slice more;       /* further named cells */
    bool takes_sums;         /* a CHANGE_KEY that does not list the TAKENs of elements (removed.h) */
};
void change_read(struct reader *reader, struct change *change, struct cell *cell);
bool change_find_key(struct slice change, struct slice *key); /* of a valid one; false: it is a flush */
/* `mine`: the cell that it names, if the caller has it. */
void change_join(struct open_key *k, const struct vector *known, const struct change *change,
                 const struct vector *their_seen, struct cell *mine);
/* Joins named cells into all of the key. */
void change_join_key(struct open_key *k, const struct vector *known, struct slice cells,
                     const struct vector *their_seen, enum cell_scope scope);
/* Joins the state of each named cell, and leaves the others. */
void change_join_cells(struct open_key *k, struct slice cells, const struct vector *their_seen);
/* A change that is made here is encoded before it is joined. Then it is handed to the node, and counts as
 * seen. */
void change_prepare(struct crdt *crdt, const struct change *change);
void change_emit(struct crdt *crdt, uint64_t dot);
/* The same for a change that is not in crdt->change. `bytes.ptr` NULL: there was no memory for it. */
void change_emit_bytes(struct crdt *crdt, uint64_t dot, struct slice bytes);

/* ---- edits.c ---- */
/* Costs what the edit does, however long the string is. False: the change needs a join. */
bool edits_apply_in_place(struct open_key *k, const struct change *change);
/* An EDIT that is newer than note.text_tip. The store has its result. */
void edits_add_newest(struct open_key *k, const struct cell_entry *entry);
bool edits_cost_more_than_folding(struct open_key *k); /* of a string that shows */
void edits_drop_index(struct open_key *k);

/* ---- receive.c ---- */
/* For MIGRATE, which must not delete a write that it has not sent. */
static inline void key_note_merge(const struct open_key *k)
{
    struct follow_table *follows = k->entry->partition->follows;
    if (UNLIKELY(follows != NULL)) follow_note_merge(follows, k->key.name, k->key.hash, k->key.db);
}

void receive_key(struct open_key *k, const struct change *change, const struct vector *their_seen);

/* ---- capture.c ---- */
void capture_set_hooks(struct crdt_node *node);
/* A change of this node's to the open key, of which the store has the result or is about to. Sets the
 * change's key, database and expiry time, and adds what it leaves of other types and cells. */
void capture_change(struct open_key *k, struct change *change, struct cell *mine);
/* The same for all of the key, without a write that follows in the change. */
void capture_removal(struct open_key *k, bool leaves_tombstone);
void capture_spill(struct open_key *k);
void capture_begin(struct open_key *k, struct change *change);
bool capture_has_stash(const struct crdt *crdt, const struct key *key, int kind, struct slice name);
/* The expiry time for a write that begins a key or a field. */
struct expiry capture_cleared_expiry(struct crdt *crdt, struct expiry old, uint64_t dot);

/* ---- capture_value.c, capture_list.c ---- */
void capture_value(struct open_key *k, const struct record *record);
/* May this node add to the run of increments whose first and last have these dots? */
bool capture_may_continue(const struct open_key *k, uint64_t run, uint64_t dot);
void capture_list(struct open_key *k, const struct record *record);
void capture_list_element(struct open_key *k, uint32_t index,
                          const struct position *position); /* a new one */

/* ---- derived.c; while crdt->derivation ---- */
uint64_t derived_next_dot(const struct crdt *crdt);
void derived_see(struct crdt *crdt, uint64_t dot); /* in place of change_emit() */
void derived_share_dot(struct crdt *crdt);         /* the key's remaining changes all have the next dot */

/* ---- rewrite.c ---- */
void rewrite_key(struct open_key *k);        /* the store leads, and the key's metadata is void */
void rewrite_elements(struct open_key *k);   /* one change for each */
void capture_defer(struct open_key *k);      /* crdt_commit() writes all of the key anew */
void rewrite_drop_failed(struct crdt *crdt); /* evicts the keys for whose metadata there was no memory */

/* ---- flush.c ---- */
void flush_capture(struct crdt *crdt, uint8_t db);
void flush_receive(struct crdt *crdt, const struct change *change, const struct vector *their_seen);

/* ---- evicted.c ---- */
static inline bool evicted_any(const struct missing *missing, uint8_t db)
{
    return bitmap_has(&missing->dbs, db);
}
static inline bool evicted_lacks_persistent_keys(const struct missing *missing)
{
    return missing->is_any_key || missing->has_persisted;
}
/* The next two take what the side lacks on which a key is absent, and the later of both sides' expiry times.
 * Could the key have been evicted there with entries that the other side has not seen? */
static inline bool evicted_may_be_unseen(const struct missing *missing, struct expiry expiry)
{
    return missing->is_any_key || expiry.at_ms != EXPIRY_NONE;
}
/* Could it have been evicted there at all? `seen` is of that side. */
bool evicted_is_possible(const struct missing *missing, const struct vector *seen, struct expiry expiry);
static inline struct expiry key_later_expiry(const struct open_key *k, struct expiry theirs)
{
    struct expiry later = k->expiry;
    expiry_join(k->crdt->origins, &later, theirs);
    return later;
}
bool evicted_is_allowed(const struct open_key *k); /* by this node's policy, also in a replay */
void evicted_note_cell(struct open_key *k, const struct cell *cell);
void evicted_note_miss(struct open_key *k, struct expiry expiry);        /* of a change that is dropped */
void evicted_note_vector(struct open_key *k, const struct vector *seen); /* anything that it covers */
void evicted_drop_key(struct open_key *k);                /* evicts it: it falls back to "nothing seen" */
void evicted_drop(struct open_key *k, bool may_estimate); /* the same, without a record in the WAL */
void evicted_forget(struct crdt *crdt);                   /* nothing is missing any more */
void evicted_lose_db(struct crdt *crdt, uint8_t db);      /* without memory: all its keys count as evicted */
void evicted_note_all(struct crdt *crdt,
                      uint8_t db); /* anything that was seen or is coming in may be missing */
/* The vector up to which the key is known here. */
const struct vector *evicted_key_vector(const struct open_key *k);
/* Call it after joining a key that was not whole, and now has all changes up to `known`. A cache evicts it if
 * a gap remains. `keeps_gap` means that it had a gap, and the other side was not whole either. */
void evicted_settle(struct open_key *k, const struct vector *known, bool keeps_gap);
bool evicted_covers_any(struct crdt *crdt, const struct vector *vector, struct slice named_cells);
bool evicted_covers_any_held(struct open_key *k, const struct vector *vector);
/* Was a key with this expiry time last written whole and without a TTL, as by SET? Then PERSIST was not. */
bool evicted_is_plain_write(struct crdt *crdt, struct expiry expiry, struct slice named_cells);
bool evicted_is_plain_write_held(struct open_key *k, struct expiry expiry);

/* ---- doubt.c ---- */
void doubt_grows(struct crdt *crdt, bool concerns_persistent_key); /* more is missing than before */

/* ---- repair.c: its messages, for check.c ---- */
struct summary {
    struct slice seen, all_missing, settled_missing; /* vectors */
    struct bitmap256 dbs;
    bool is_any_key_missing, has_persisted_missing;
    uint64_t forgotten;
    struct slice floor, records; /* of the queue; only a snapshot has records here */
    struct slice for_old[2];     /* vectors that only 0.5.0 uses */
    bool has_queue;              /* otherwise it is from 0.5.0 */
};
void summary_write(const struct vector *seen, const struct missing *missing, uint64_t forgotten,
                   struct buffer *out);
/* `records` are strings. With them, 0.5.0 is told that any missing write may be of any absent key. */
void summary_export(const struct crdt *crdt, const struct slice *records, struct buffer *out);
void summary_read(struct reader *reader, struct summary *summary);

enum { KEY_HAS_ENTRIES = 1, KEY_EMPTIED = 2, KEY_BEHIND = 4, KEY_MISSING = 8 };
enum { KEY_PART = 16, KEY_FIRST = 32, KEY_LAST = 64 }; /* parts.h */
/* The slices of a repair's join (repair/large_key.h) are parts with this flag, up to one with KEY_LAST. */
enum { KEY_UNFINISHED = KEY_FIRST };
/* KEY_QUEUED marks a record of the queue, and KEY_EVICTED one with evicted or missed writes. */
enum { KEY_QUEUED = 128, KEY_EVICTED = KEY_FIRST };
struct key_message {
    uint8_t db, flags;
    struct slice key, behind, missing, cells;
    struct expiry expiry;
};
void key_message_read(struct reader *reader, struct key_message *message);
struct key_message key_message_of(struct slice bytes); /* which are valid */
uint8_t *key_message_flags(char *bytes, size_t len);
uint64_t key_message_deletion(const struct key_message *record); /* or 0 */
void key_message_write_head(struct open_key *k, unsigned flags, struct buffer *out);
/* Corrects the flags of the message from `start` on, once its cells are known. */
void key_message_finish(struct buffer *out, size_t start, bool is_whole, bool has_entries);
bool repair_may_log_compaction(const struct open_key *k);
void repair_lose_key(struct crdt *crdt, uint8_t db, struct slice key); /* for lack of memory */

/* ---- notices.c ---- */
uint64_t notices_before_eviction(const struct open_key *k); /* returns the key's rank, or NOTICE_NONE */
#define NOTICE_NONE UINT64_MAX
void notices_after_eviction(struct open_key *k, uint64_t rank);
bool notices_invalidate(struct crdt *crdt, struct entry *absent); /* store_peers.invalidates */
/* In a repair. True: a partner has evicted the key, and so has this node now. */
bool notices_follow_source(struct crdt *crdt, const struct key_message *theirs);

/* ---- check.c ---- */
bool check_is_score(struct slice value);
void check_cell_name(struct reader *reader, enum item_type type, struct slice name);
/* Does its sender's vector cover all of the key? If not, the sender is faulty. */
bool key_message_is_covered(struct crdt *crdt, const struct key_message *message, const struct vector *seen);
/* Does the base of the flush index cover it as well? False without memory to find out. */
bool key_message_is_old(struct crdt *crdt, const struct key_message *message, const struct vector *seen);
/* Does the change name only what its sender had seen, and itself? */
bool change_is_covered(struct crdt *crdt, const struct change *change, const struct vector *their_seen);

/* ---- compaction/compact.c ---- */
void compact_update_stability(struct crdt *crdt);
void compact_all(struct crdt *crdt); /* one whole pass, with `stability` as it is */
void compact_behind(struct open_key *k);
/* The side table holds this expiry time: a pass is due when it has passed everywhere. */
void compact_note_expiry(struct crdt *crdt, struct expiry expiry);

/* ---- expire.c ---- */
int64_t expire_now_ms(struct crdt *crdt);
static inline bool expire_has_passed(struct crdt *crdt, struct expiry expiry)
{
    return expiry.at_ms != EXPIRY_NONE && expiry.at_ms < expire_now_ms(crdt);
}
bool expire_may_drop_fields(const struct open_key *k); /* not if that could let a hidden type show */
/* Does the cell stay out of its hash, because it has expired? */
bool expire_hides_field(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell);
void expire_hide_or_revive(struct open_key *k); /* after a join, for a key that clients did not see */
bool expire_is_final(struct open_key *k);       /* it has expired, and no member can have extended that */
bool expire_free_field(struct open_key *k, struct cell *cell); /* likewise; true: the cell has changed */
bool expire_free_key(struct open_key *k);    /* false: it has not expired, or may have been extended */
void expire_free_fields(struct open_key *k); /* the same for a replay, which leaves fields in their hash */
void expire_due(struct crdt *crdt, const struct entry *entry); /* store_peers.frees_due */

/* ---- stream/stream.c ---- */
#define STREAM_HEAD_BYTES 24U /* the last ID, and the number of entries ever added */
#define STREAM_HEAD_MAX   40U /* ... and the highest ID deleted, if it came with imported data */
#define STREAM_ENTRY_NAME 17U
struct slice stream_entry_name(struct stream_id id, uint8_t name[STREAM_ENTRY_NAME]);
void stream_write_head(struct open_key *k, uint64_t dot, struct buffer *named_cells);
void capture_stream(struct open_key *k, const struct record *record);
void capture_stream_head(struct open_key *k);
bool stream_holds_back(struct crdt *crdt, const struct entry *entry, struct stream_id id);
void stream_create(struct open_key *k);  /* an empty one, for an absent key */
void stream_refresh(struct open_key *k); /* its counters and groups, and whether it exists */

#endif
