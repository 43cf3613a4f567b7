/* The replicated state of one partition: any two such states, from any time, can be joined.
 *
 * The values that clients see stay in the partition, and each key and element has its dots beside it
 * (types/meta.h). Whatever does not show, or waits for compaction, is in a side table. State travels in two
 * ways, which give the same result:
 *
 *     a command ─▶ crdt_capture ─▶ change ─────────────────────────────▶ crdt_apply        on another node
 *     crdt_export_summary, crdt_export_key ─▶ crdt_repair_begin, crdt_repair_key ..., crdt_repair_end
 *
 * Changes, keys, summaries and vectors are encoded with the aliases of the node that made them. The receiver
 * passes them through crdt_localize() first, which also validates them.
 *
 * Threading: whoever holds the partition. Tests: test/unit/crdt/crdt_*_test.c. */
#ifndef WEFT_CRDT_PARTITION_CRDT_H
#define WEFT_CRDT_PARTITION_CRDT_H

#include "base/buffer.h"
#include "crdt/lattice/dot.h"
#include "store/partition.h"

struct crdt;
struct io;
struct vector;

/* A roster is a digest of the origins that the members run as. An ended origin's last changes may be in a
 * socket or a queue of any member, and in no vector. A node therefore states a roster only while it has
 * nothing left to receive from ended origins. If all members state the same roster, their vectors name every
 * change that an ended origin can still contribute. */
#define CRDT_NO_ROSTER  0
#define CRDT_ANY_ROSTER 1 /* of this node: reports count whatever their roster is */

/* What the partitions of a node have in common. It outlives them. */
struct crdt_node {
    struct origins origins;
    uint16_t self;           /* the alias of this start */
    _Atomic uint64_t roster; /* compaction counts only the reports that have this one */
    /* A bit for each member of which all partitions have a report with the present roster. That includes
     * whatever this node's earlier starts had sent to that member alone. */
    _Atomic uint64_t caught_up_with;
    /* It names no earlier start of this node, as after a restore, so it may lack their peers too. */
    _Atomic bool has_new_member_table;
    /* By node ID: the ended origin that the member reuses, or 0. Set after a `roster` that includes it. */
    _Atomic uint16_t reused[ORIGIN_NODES];
    /* Takes a change that was made here. `seen` is its context (lattice/context.h); that differs
     * from that of the partition's previous change, apart from that change itself, only if `has_seen_more`.
     * The slices are valid during the call. `change.ptr` is NULL if there was no memory to encode it. */
    void (*emit)(void *context, struct crdt *crdt, struct slice change, struct slice seen,
                 bool has_seen_more);
    /* Takes an eviction notice and its vector (notices.h), valid during the call. May be NULL. */
    void (*notify)(void *context, struct crdt *crdt, struct slice dots, struct slice notice);
    _Atomic bool shares_evictions, all_members_evict;
    _Atomic bool is_short_of_room; /* for metadata, so compaction postpones nothing */
    /* Of all partitions' queues (queue/queue.h). With a limit of 0 they stay in memory. */
    _Atomic int64_t queue_limit, queue_bytes, queue_file_bytes;
    _Atomic uint64_t queue_losses; /* how often a partition has given up its files */
    /* For those files; `directory` has PATH_MAX bytes. NULL: there is none. */
    struct io *(*find_directory)(struct partition *partition, char *directory);
    uint32_t large_cells; /* a key with more is large; set by crdt_node_init() */
    uint32_t span_bytes;  /* of a partition's WAL between two passes that it records; the same */
    bool sends_parts;     /* it uses parts.h and removed.h. Constant; a merge of archives keeps keys whole */
    void *context;
    /* Takes a record for the WAL (durable.h), valid during the call. `body.ptr` is NULL if there was no
     * memory to encode it. NULL: nothing is kept. */
    void (*journal)(void *context, struct partition *partition, unsigned op, struct slice head,
                    struct slice body);
    void *journal_context;
    struct crdt *partitions[PARTITION_COUNT]; /* set by crdt_create() */
    struct store_peers hooks;                 /* for store_env.peers; set by crdt_node_init() */
};

/* `node` is all zeros but for `emit` and `context`. `origin`: from origin_id(). */
void crdt_node_init(struct crdt_node *node, uint64_t origin);
/* The partition is empty, and keeps metadata from now on. NULL: no memory. */
struct crdt *crdt_create(struct crdt_node *node, struct partition *partition,
                         const struct slab_memory *memory);
void crdt_destroy(struct crdt *crdt);
/* While it is passive, mutators make no changes and leave no metadata. For loading data that has none. */
void crdt_set_passive(struct crdt *crdt, bool is_passive);
struct partition *crdt_partition(const struct crdt *crdt);
bool crdt_has_missing(const struct crdt *crdt);  /* may keys be absent because of eviction? */
uint64_t crdt_own_time(const struct crdt *crdt); /* of its newest dot with this start's origin; 0: none */
/* Makes its dots as this ended origin of its node, until it is dropped. It must have all that origin's
 * changes, apart from those that it has made itself and dropped: without these the call does nothing. Call
 * crdt_reserve() first. */
void crdt_reuse_origin(struct crdt *crdt, uint16_t alias);
/* Forgets all keys and the vector, which is no removal for other nodes. No repair may be under way. False: a
 * snapshot is reading the partition, so try again later. */
bool crdt_drop(struct crdt *crdt);
uint64_t crdt_side_bytes(const struct crdt *crdt);
uint64_t crdt_side_entries(const struct crdt *crdt); /* a few for a key */
/* The keys that compaction has still to look at: 0 in an idle, healthy cluster. Any thread. */
uint64_t crdt_side_records(const struct crdt *crdt);
uint64_t crdt_queued_records(const struct crdt *crdt); /* likewise; a file counts as one */

/* While it goes through a large key or many keys, it calls `pause` after every few hundred cells. That may
 * let the thread do other things, but the partition has to stay locked. NULL: no more. */
void crdt_allow_pauses(struct crdt *crdt, void (*pause)(void *context), void *context);
void crdt_offer_pause(struct crdt *crdt); /* calls it now */
/* The cells that it has visited since then. The count begins anew, so that small changes do not pause. */
unsigned crdt_take_cell_count(struct crdt *crdt);

/* ---- commands on this node ---- */

/* Before a write. False: no memory, and the command must not run. */
bool crdt_reserve(struct crdt *crdt);
/* From the record sink, for every record of the partition. May move the key, and then corrects the record. */
void crdt_capture(struct crdt *crdt, struct record *record);
/* At the end of each atomic operation that has changed the partition, before it is unlocked. */
void crdt_commit(struct crdt *crdt);

/* ---- what other nodes send ---- */

enum crdt_message { CRDT_VECTOR, CRDT_CHANGE, CRDT_KEY, CRDT_SUMMARY, CRDT_CONTEXT };

/* Validates a message, and rewrites its aliases in place: the sender's alias a is aliases[a] here, for a up
 * to `last_alias`. False: it is malformed, or names a database beyond `databases`. Any thread. */
bool crdt_localize(const struct origins *origins, const uint16_t *aliases, uint32_t last_alias,
                   unsigned databases, enum crdt_message kind, uint8_t *bytes, size_t len);

enum crdt_result {
    CRDT_DONE,
    CRDT_KNOWN,     /* it has the change already */
    CRDT_WAITS,     /* it lacks what the change had seen, or cannot read it: wait, or repair */
    CRDT_NO_MEMORY, /* nothing has changed */
};

enum crdt_result crdt_apply(struct crdt *crdt, struct slice change, struct slice seen); /* a CRDT_CONTEXT */
/* Around a run of changes, during which nobody may read the partition. A string whose edits have to be
 * replayed is then replayed once, at the end. */
void crdt_begin_run(struct crdt *crdt);
void crdt_end_run(struct crdt *crdt);
uint64_t crdt_change_dot(struct slice change);
bool crdt_has_seen(const struct crdt *crdt, struct slice seen); /* does its vector cover this one? */
/* Of a context, crdt_has_seen() checks only the listed dots. This checks its fold. `gained`: what the
 * partition will also have seen by then, or NULL. */
bool crdt_can_unfold(const struct crdt *crdt, const struct vector *gained, struct slice context);

/* The short removal of a large key may need a repair although nothing that it had seen is lacking. */
bool crdt_is_short_removal(struct slice change);
/* Of one whose context it can unfold, before or after its origin's earlier changes. */
bool crdt_can_apply_removal(struct crdt *crdt, struct slice change, struct slice seen);

/* ---- repair ---- */

/* A key that has any state, whether clients see it or not. The callback must not change the partition. */
typedef void crdt_visit(void *context, uint8_t db, struct slice key);
/* Visits some keys; `cursor` is all zeros at first. False: that was all. Keys may be visited twice. */
struct crdt_cursor {
    uint64_t at;
    uint16_t db;
    bool is_in_side;
};
bool crdt_scan(struct crdt *crdt, struct crdt_cursor *cursor, crdt_visit *visit, void *context);

/* The same on all nodes whose state of the key is the same, and 0 for a key without any. Without memory
 * it is a value that no other node has. */
uint64_t crdt_digest(struct crdt *crdt, uint8_t db, struct slice key);

/* The type ITEM_STRING stands for a key's head and its own cells. */
struct cell_name {
    uint8_t type;
    struct slice name;
};

/* `cell` NULL: any cell. A key whose `ptr` is NULL: any key of the database. Must not use the partition. */
typedef void crdt_watcher(void *context, uint8_t db, struct slice key, const struct cell_name *cell);
/* Has `watch` called for each key whose exported state may have changed. NULL: nobody watches. */
void crdt_watch(struct crdt *crdt, crdt_watcher *watch, void *context);
/* While more calls have begun than ended, watchers get the changed cells of large keys where they can. */
void crdt_follow_cells(struct crdt *crdt, bool begins);

/* These append one message to `out`. A key without state can be exported too. */
void crdt_export_seen(const struct crdt *crdt, struct buffer *out); /* CRDT_VECTOR */
void crdt_export_summary(const struct crdt *crdt, struct buffer *out);
void crdt_export_key(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out);

/* Joins another node's state: its summary, and, as of that moment, each key once whose digests differ, and
 * the records of its queue that this node has not seen. Nothing else may change the partition from begin
 * to end. Loading a snapshot is a repair of an empty partition. False: no memory, and nothing has begun. */
bool crdt_repair_begin(struct crdt *crdt, struct slice bytes); /* a CRDT_SUMMARY */
void crdt_repair_key(struct crdt *crdt, struct slice bytes);   /* a CRDT_KEY */
void crdt_repair_end(struct crdt *crdt);
/* Before the first key: this one was equal on both sides, and has changed here since the source's summary. */
void crdt_repair_late_key(struct crdt *crdt, uint8_t db, struct slice key);
/* For anti-entropy, before the first key: if the source has no new changes, what this node's policy has
 * evicted stays away. Otherwise caches would refill each other for ever. */
void crdt_repair_keep_evicted(struct crdt *crdt);
bool crdt_repair_source_has_missing(const struct crdt *crdt); /* of the last repair that has begun */

/* ---- compaction ---- */

/* A bit for each node ID. Compaction waits for all `members` but the `silent`, and never for this node. */
void crdt_set_members(struct crdt *crdt, uint64_t members, uint64_t silent);
/* The members that cannot be reached. Expired keys wait for them only if they were made before the last
 * contact, but then also for silent ones. */
void crdt_set_away(struct crdt *crdt, uint64_t away);
/* A member reports its vector and its clock. False: the report does not count, because this node lacks
 * changes that it names, or for lack of memory. `alias` is of the member's present origin. */
bool crdt_hear(struct crdt *crdt, uint16_t alias, struct slice seen, int64_t clock_ms, uint64_t roster);
/* Drops what the reports allow, in about `work` keys or cells. True: the pass goes on with the next call. No
 * pass begins while nothing has changed since the last one. partition_expire() frees expired keys. */
bool crdt_compact(struct crdt *crdt, unsigned work);
/* Of crdt_side_records(), those that the members have confirmed since the last pass began. An estimate: it
 * includes any that have gone already. */
uint64_t crdt_newly_stable_records(const struct crdt *crdt);
uint64_t crdt_cells_in_vain(const struct crdt *crdt); /* of large keys, that the last pass left unchanged */
/* Has expiry or compaction changed a large key in the last seconds? Members do that at different moments, so
 * their digests differ meanwhile. */
bool crdt_is_shrinking(const struct crdt *crdt);
bool crdt_has_removed_value(const struct crdt *crdt);  /* large/removed.h */
uint32_t crdt_large_removals(const struct crdt *crdt); /* by commands here, while a repair was under way */

/* ---- for operators ---- */

/* By what the other node's change does. */
enum crdt_conflict {
    CRDT_CONFLICT_WRITE,
    CRDT_CONFLICT_EDIT,
    CRDT_CONFLICT_REMOVAL,
    CRDT_CONFLICT_EXPIRY,
    CRDT_CONFLICT_TYPE,
    CRDT_CONFLICT_KINDS
};
uint64_t crdt_conflicts(const struct crdt *crdt, enum crdt_conflict kind); /* since the start; any thread */
/* Appends the text of DEBUG WHY. It ends with "settled" if all members have all of the key. */
void crdt_why(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out);

#endif
