/* partition: 64 consecutive hash slots with everything that belongs to their keys: tables (one per keyspace),
 * slab, timing wheel, record sequence, followed keys, memory count. 256 of them on every node, for ever
 * (design: keys -> slots -> partitions -> shards). The unit of ownership: exactly one actor, the holder, may
 * touch it at any time.
 *
 * Reading goes through entry_find() and item.h; every change goes through the mutators of
 * store/mutate/mutate.h, which emit change records. Nothing else edits a value.
 *
 * Invariants
 *  P1  Only the holder touches a partition: every mutator and entry_find checks `partition->env == the
 *      caller's`.
 *  P2  A key whose deadline has passed is never returned: entry_find deletes it (and emits the record) or
 *      hides it.
 *  P3  An empty collection does not exist: entry_close deletes a collection that became empty; but a stream
 *      may be empty.
 *  P4  keyspaces[k].expires == number of its items with a deadline, and deadline_sum_ms is their sum. Hidden
 *      ones (hidden.h) count in keyspaces[k].hidden instead.
 *  P5  keyspaces[k].timed_hashes == number of its hashes with a field that has a deadline.
 *
 * An empty partition costs less than 4 KiB. Tests: test/unit/store/store_*_test.c.
 */
#ifndef WEFT_STORE_PARTITION_H
#define WEFT_STORE_PARTITION_H

#include <stdatomic.h>

#include "base/prefetch.h"
#include "base/prng.h"
#include "config/config.h"
#include "record/record.h"
#include "store/follow.h"
#include "store/item.h"
#include "store/wheel.h"
#include "types/table.h"
#include "types/value.h"

#define PARTITION_COUNT         256
#define PARTITION_SLOTS         64
#define PARTITION_DATABASES_MAX 256
#define PARTITION_OF_SLOT(slot) ((uint16_t)((slot) / PARTITION_SLOTS))

struct partition;

/* Counters that store code keeps and INFO shows; one set per actor. */
struct store_stats {
    uint64_t keyspace_hits, keyspace_misses, expired_keys, expired_fields, evicted_keys, dirty;
    uint64_t lazyfreed; /* large values that were freed in slices */
};

struct entry;
struct key;

/* What has to be known before it happens where other nodes take writes, too (crdt/partition/crdt.h). */
struct reply;
struct store_peers {
    /* An increment is about to change the value of the key, or of this element. */
    void (*adds)(void *context, const struct entry *entry, struct slice element);
    /* An entry of a stream, named by its ID, is so new that others may still come before it. Those who wait
     * in this partition look again soon. */
    bool (*holds_back)(void *context, const struct entry *entry, struct slice id);
    /* The key, or a field of it, is due: hides or frees it. The entry is no longer valid afterwards. */
    void (*frees_due)(void *context, const struct entry *entry);
    void *context;
    /* A write has found its key absent, and done nothing. True: other nodes may have it, and should remove
     * it. */
    bool (*invalidates)(void *context, struct entry *absent);
    /* The rest may be NULL. These three come before something goes whose metadata is needed: a field or a
     * member of a sorted set; `count` elements of a list; a whole value, which another replaces. */
    void (*removes)(void *context, const struct entry *entry, struct slice element);
    void (*removes_range)(void *context, const struct entry *entry, uint32_t index, uint32_t count);
    void (*replaces)(void *context, const struct entry *entry);
    /* A collection is about to be freed. True: it has been kept instead (kept.h). */
    bool (*keeps)(void *context, const struct entry *entry);
    void (*flushes)(void *context, struct partition *partition,
                    uint8_t db); /* before a database is emptied */
    /* An edit in the type's own form is about to happen. True: the merge has carried it out. */
    bool (*edits)(void *context, struct entry *entry, const void *edit);
    /* True: this hidden key (hidden.h) must not be freed early. */
    bool (*needs_expired)(void *context, struct entry *hidden);
    /* The next record is of a write that would not have replaced the key. */
    void (*creates)(void *context, const struct entry *entry);
};

/* A command of Redis that does to the same data what many records tell, or a long one. */
struct store_likeness {
    struct slice argv[6];
    const struct slice *rest; /* words that follow these */
    int argc, rest_count;
    uint8_t db;
    bool is_told; /* for who takes it in place of the records */
};

/* The node's decay clock for access counters (store/usage.h). */
struct usage_decay {
    _Atomic uint32_t clock;
    _Atomic int64_t counted_until_ms; /* uptime at which a counter was last written */
    _Atomic int64_t victim_used_ms;   /* about when the last evicted keys had been used; 0: unknown */
    int64_t period_began_ms;          /* of lfu-decay-time; 0: none has */
};

struct keyspace_event {
    uint32_t class; /* one of CONFIG_EVENT_* */
    uint8_t db;
    struct slice name, key; /* neither `ptr` is NULL */
};

/* What a holder brings along. One per actor; changes only between commands. */
struct store_env {
    int64_t now_ms;     /* wall clock of this turn */
    int64_t floor_ms;   /* stamps, and now_ms, are not older: cluster/cluster.h */
    uint64_t hash_seed; /* the node's; equal in all its envs */
    const struct config *config;
    struct prng *prng;
    struct store_stats stats;
    /* For store/usage.h. */
    int64_t uptime_ms;
    uint16_t usage_tick;
    uint8_t period_shift;                         /* a period of shared use has 2^this ticks */
    void (*share_use)(const struct entry *entry); /* takes the accesses that are news to peers; or NULL */
    struct usage_decay *decay;                    /* NULL: counters do not decay */
    uint64_t first_reuses, decay_credit;
    /* When to look for due items: per partition (PARTITION_COUNT of them, of the whole node, written by
     * holders and read by others; may be NULL), and the least that was filed through this environment and
     * was news; who uses it sets it back to INT64_MAX. */
    int64_t *expiry_ms, next_expiry_ms;
    bool expiry_paused; /* deadlines do not pass (an import, a replica): nothing expires */
    bool pending;       /* a partition has values that wait to be freed; the holder looks and clears it */
    bool no_touch;      /* keys that are looked up now do not count as used (CLIENT NO-TOUCH, TTL, OBJECT) */
    bool expired_stay;  /* they pass, but what is dead is only hidden (a read during CLIENT PAUSE): no changes
                         */
    bool is_muted;      /* a hidden key is being changed: no record is emitted, and no client is woken */
    /* Consumers of change records (log, archive, links, notifications). NULL when there are none: then
     * records are counted but not encoded. `encoded` is valid during the call only. */
    void (*record_sink)(void *context, const struct record *record);
    void *record_sink_context;
    /* While the sink runs: the key that the record speaks of. It has changed already, unless it is told of
     * something that goes (a key, a group, a consumer, a field that expires). */
    const struct entry *changed;
    bool is_late; /* ... and its stream had given out this entry's ID or a higher one, or goes back */
    struct store_likeness *like; /* of all records that are made now; NULL: there is none */
    /* Units (record.h): with this, records of a unit that is open carry RECORD_MORE, and when it ends this is
     * called if it had any: the last one that the sink got closes the unit and loses its flag. NULL: no
     * record carries it. */
    void (*record_unit_end)(void *context);
    const struct store_peers *peers; /* NULL: there are none */
    uint16_t replica;                /* that changes of this turn are made by */
    /* Keyspace events (event.h): the classes that are told, as in notify-keyspace-events; none while neither
     * K nor E is on. */
    uint32_t event_classes;
    void (*notify)(struct store_env *env, const struct keyspace_event *event);
    uint32_t home_only_event_classes; /* those of `event_classes` that are on only for home keys */
    void (*notify_home)(const struct entry *entry, uint32_t event_class, const char *event); /* or NULL */
    /* For client-side caching: a key of a partition that `is_tracked` has changed, or with NULL any of them.
     * The last argument says that it has expired or was evicted. */
    void (*tracked_change)(struct partition *partition, const struct key *key, bool is_removal_by_server);
    /* Of the unit that is under way: has it effects beyond its data, which follow when it ends? And of these:
     * keys that it has changed and clients wait for. */
    bool has_effects;
    struct follow_ready ready;
    uint16_t unit_depth; /* commands that are under way: one, or one in EXEC */
    bool unit_has_records;
    const struct record *applied; /* the one that is being applied (apply.h), or NULL */
    struct partition *reserved;   /* whose slab has promised memory: mutate_reserve */
    struct carry *carry;          /* copied for the command that runs now, or NULL: store/mutate/carry.h */
};

struct keyspace {
    struct table table;
    uint32_t expires;
    uint32_t timed_hashes;
    uint32_t hidden;
    uint64_t deadline_sum_ms; /* for the average TTL: keyspace_count_deadline */
};

/* compact.c: where a pass over all keys has come to. */
struct compaction {
    uint64_t hand, cursor; /* in the keyspace's table; in the collection there */
    uint64_t sequence;     /* the partition's when it began */
    uint16_t keyspace;
    bool running;
};

/* cut.c: a span of ranks that is leaving a sorted set. */
struct cut {
    slab_handle *slot; /* the key's; NULL: there is none */
    uint32_t from, to;
};

/* hidden.c: what is due apart from the wheel. INT64_MAX: nothing. */
struct partition_timers {
    int64_t next_ms; /* not later than the next three */
    int64_t recent_ms, kept_ms, readers_ms;
    int64_t kept_looked_ms;
};

/* A look-up reads the first two cache lines, which all cores may keep. What each holder writes is in one line
 * of its own, the only one that has to travel with the partition. */
struct partition {
    struct slab slab;
    struct keyspace first;        /* keyspace 0: the only one most nodes use */
    struct follow_table *follows; /* NULL when nobody follows a key */
    struct keyspace *others;      /* keyspaces 1 … databases - 1 */
    uint64_t kept_bytes;          /* kept.h */
    uint16_t id, index;           /* keyspace.h */
    uint16_t databases;
    bool has_one_writer;                             /* its keys have no dots, even on a cluster member */
    _Atomic bool is_tracked;                         /* clients may cache its keys; set by any shard */
    bool is_observed;                                /* `derived` has to learn of changes */
    uint8_t keyspace_of_db[PARTITION_DATABASES_MAX]; /* SWAPDB exchanges two of these */
    _Alignas(64) _Atomic uint64_t holder; /* who has it now, and who waits (shard/take.h); 0: free */
    struct store_env *env;                /* the holder's; NULL while nobody holds it */
    uint64_t counted_bytes;               /* of partition_memory: what holders have told */
    uint64_t sequence;                    /* of the last change record */
    uint64_t epoch;                       /* of the last change that was logged: record/lane.h */
    uint64_t creation;                    /* sequence of the change that makes the newest key; 0: none */
    struct partition *reserved_next;      /* of env->reserved */
    uint32_t reserved_keys;               /* that mutate_reserve_string() has counted since, */
    uint8_t reserved_db;                  /* ... in this database */
    int64_t refreshed_ms;                 /* how far partition_refresh_usage has come */
    struct wheel wheel;
    size_t limit_bytes;       /* of address space that the slab has */
    slab_handle pending;      /* pending.c */
    uint32_t pending_objects; /* keys whose values wait to be freed */
    struct compaction compaction;
    struct cut cut;
    struct partition_timers timers;
    struct partition *sibling; /* shares this one's ID and lock (keyspace.h); or NULL */
    _Atomic bool is_replica;   /* only another node's records change it, so expired keys are merely hidden */
    _Atomic bool may_evict;    /* read without the lock, it is a hint */

    struct last_changes *last_changes; /* last_changes.h; or NULL */
    struct derived *derived;           /* derived.h; or NULL */
} __attribute__((aligned(64)));

static inline struct keyspace *partition_keyspace_at(struct partition *partition, unsigned keyspace)
{
    return LIKELY(keyspace == 0) ? &partition->first : &partition->others[keyspace - 1];
}

/* NULL: nobody else writes its keys. */
static inline const struct store_peers *partition_peers(const struct partition *partition)
{
    const struct store_peers *peers = partition->env->peers;
    return peers && UNLIKELY(partition->has_one_writer) ? NULL : peers;
}

/* ---- life ---- */
/* In memory of the caller's. False when there is none for the rest. */
bool partition_init(struct partition *partition, uint16_t id, uint16_t databases,
                    const struct slab_memory *memory, size_t limit_bytes);
void partition_destroy(struct partition *partition); /* frees what it owns, not the struct */
/* The caller becomes holder (P1). */
static inline void partition_hold(struct partition *partition, struct store_env *env)
{
    partition->env = env;
}
static inline uint64_t partition_memory(const struct partition *partition) /* bytes in use, accounted */
{
    return partition->slab.used_bytes - partition->kept_bytes;
}
uint64_t partition_keys(const struct partition *partition, uint8_t db); /* without hidden ones */
uint64_t partition_expires(const struct partition *partition, uint8_t db);
uint64_t partition_timed_hashes(const struct partition *partition, uint8_t db);
/* Of partition_memory: what the table of a database takes to find its keys. */
uint64_t partition_table_bytes(const struct partition *partition, uint8_t db);

/* ---- keys ---- */
struct key {
    struct slice name;
    uint64_t hash;
    uint8_t db;
};
uint64_t key_hash(const struct store_env *env, struct slice name);

/* So many keys are about to come to a database that is empty here: its table gets room for them at once. 0:
 * no more come. */
void partition_reserve_keys(struct partition *partition, uint8_t db, uint32_t count);

/* ---- an opened key: valid until the partition is changed through another entry ---- */
struct entry {
    struct value value; /* first: the inline area; types' functions take &entry->value */
    struct item *item;  /* NULL: no such key */
    slab_handle *slot;  /* its place in the table; NULL like item */
    struct partition *partition;
    struct key key;
};

/* Warm the caches for a look-up that follows soon, each a stage after the one before: first the partition's
 * own lines, then the directory, the bucket, the item. Somebody else may hold the partition and change it at
 * this very moment: what is read may be nonsense, so it is kept inside the slab's address space, and only
 * caches notice. */
static inline void partition_prefetch(const struct partition *partition)
{
    __builtin_prefetch(partition);
    __builtin_prefetch(partition->keyspace_of_db);
}

/* All stages after the first for several keys, so that their cache misses overlap. */
struct key_lookup {
    struct partition *partition;
    uint64_t hash;
    const void *next; /* what its next stage reads */
    uint8_t db;
};
void partition_prefetch_keys(struct key_lookup *lookups, size_t count);

/* Opens a key; deletes it first if its deadline has passed (P2). True when it exists. */
bool entry_find(struct entry *entry, struct partition *partition, const struct key *key);
/* The same for a client's command: it counts as an access, unless env->no_touch is set. */
bool entry_access(struct entry *entry, struct partition *partition, const struct key *key);

/* The bytes of a string entry. Integers are formatted into `scratch` (at least 21 bytes). */
struct slice entry_string(const struct entry *entry, char *scratch);
/* True and the value when a string entry is an integer in Redis's strict sense. */
bool entry_integer(const struct entry *entry, int64_t *out);
size_t entry_string_len(const struct entry *entry);
/* Redis's name for the encoding ("embstr", "listpack", …). */
const char *entry_encoding(const struct entry *entry);
/* Bytes that this key costs (MEMORY USAGE). */
size_t entry_memory(const struct entry *entry);
/* Elements of a collection (0 happens for streams only, P3), 1 for a string. */
uint64_t entry_count(const struct entry *entry);

/* ---- iteration ---- */
/* Calls back for the keys of some buckets, at least one bucket; returns the cursor of the next call, 0 at the
 * end. Keys that stay from the first call to the last are seen exactly once. Expired keys are not shown. The
 * callback must not change the partition. */
typedef void partition_visit(void *context, struct entry *entry);
uint64_t partition_scan(struct partition *partition, uint8_t db, uint64_t cursor, partition_visit *visit,
                        void *context);
/* A random key; false when there is none. It may be dead, where dead ones stay and there are few others. */
bool partition_random(struct partition *partition, uint8_t db, struct entry *entry, bool *dead);

/* ---- expiry and eviction, in bounded slices ---- */
/* Deletes what is due, at most about `steps` items; true when more is due. */
bool partition_expire(struct partition *partition, int steps);
/* If the timing wheel is well ahead of this time, turns it back and files all keys again. */
void partition_refile_by(struct partition *partition, int64_t time_ms);
/* For a replay, whose time is behind the clock: visits the keys that had expired at this time. They stay, and
 * the callback must not change the partition. */
void partition_find_expired(struct partition *partition, int64_t time_ms, partition_visit *visit,
                            void *context);
static inline int64_t partition_next_expiry_ms(const struct partition *partition)
{
    int64_t next_ms = wheel_next_ms(&partition->wheel);
    return next_ms < partition->timers.next_ms ? next_ms : partition->timers.next_ms;
}
/* Counters of a partition and one of its databases, also for those who do not hold it: then they are of about
 * now, each for itself. */
struct partition_tally {
    uint64_t keys, expires, deadline_sum_ms, timed_hashes, table_bytes;
    uint64_t used_bytes, retired_bytes, held_bytes, pending_objects;
};
void partition_read_tally(const struct partition *partition, uint8_t db, struct partition_tally *out);
/* Keys of a database, also for those who do not hold the partition: then it is a hint. */
uint64_t partition_seems_to_have(const struct partition *partition, uint8_t db);
/* The same for all databases together: their keys, or only those with a TTL. */
uint64_t partition_count_hint(const struct partition *partition, bool only_volatile);
/* Does something wait to be freed? Also for those who do not hold it: then it is a hint. */
bool partition_has_pending(const struct partition *partition);
/* Frees about `work` allocations of what waits to be freed (pending.c: large values); true when more waits.
 */
bool partition_free_some(struct partition *partition, uint32_t work);
/* A command has left a large sorted set to be cut: until that is done nobody else may have the partition. */
static inline bool partition_is_cut(const struct partition *partition)
{
    return partition->cut.slot != NULL;
}
/* Goes on with it, about as long as freeing `work` allocations takes; true when there is more to do. */
bool partition_cut_some(struct partition *partition, uint32_t work);
/* Gives back memory that is held but not used, if it is worth it: moves what lies in sparse pages, about
 * `*work` objects (written off). True when there is more to do. Between commands only: pointers to slots and
 * values end. */
bool partition_compact_some(struct partition *partition, uint32_t *work);
/* Evicts one key by the configured policy, or frees a part of what waits; false when the policy finds none
 * here. It compares this partition's keys only: store/evict.h compares those of all. */
bool partition_evict(struct partition *partition);

#endif
