/* Moving keys between the ordinary partitions and the home keys, on shard 0 of each member.
 *
 * The home begins a change of patterns with an entry whose settings (cluster/home/settings.h) name the next
 * ones. Commands on keys that only one of the two match then wait. The home leads a *round* (round.c),
 * in which the members in reach carry out tasks (task.c):
 *
 *     SYNC ─────────────▶ COPY ─────────────▶ PURGE ─────────────▶ the next patterns are in force
 *                         ▲  ▼
 *                         FREE
 *
 *  SYNC   Each member waits until its shards use the new settings, and the others have its writes so far.
 *  COPY   One holder of each partition offers the home its ordinary keys with home names, a batch at a time.
 *         The home stores those that it lacks, and once that is committed the holder deletes the batch. The
 *         holder also writes the keys that leave into its partitions, from its own replica of the home keys.
 *         Their dots are derived from the move, so every holder and every round writes the same entries.
 *  FREE   Keys that leave exist twice until the home deletes them. If maxmemory has no room for that, COPY
 *         takes the partitions in *waves*, and the home deletes a wave's keys before the next. It does so for
 *         a whole partition in one atomic operation, so a later COPY finds all of these keys or none. The
 *         last wave has all partitions.
 *  PURGE  The home logs that all keys are copied, and deletes those that have left. No COPY follows that,
 *         since the keys that it would lack would count as removed.
 *
 * Each step begins when all before it is committed, and is safe to repeat. So a round just starts again when
 * the home, a link or a holder changes. A round without a change of patterns adopts *strays*: ordinary keys
 * with home names, from a node that has joined with data or has missed a change.
 *
 * Bounds: a member has one batch under way, of MOVE_BATCH_BYTES and one more bucket or slot of keys, and the
 * names of the keys that leave.
 *
 * Tests: test/blackbox/home/home_moves_test.py, test/blackbox/cluster/repeats_test.py, sim/apps/repeats.c. */
#ifndef WEFT_CLUSTER_HOME_SHARD_MOVE_H
#define WEFT_CLUSTER_HOME_SHARD_MOVE_H

#include "cluster/home/shard/service.h"
#include "crdt/partition/derived.h"

#define MOVE_BATCH_BYTES (256U << 10)
#define MOVE_SLICE_US    1000

/* LINK_MOVE: kind u8 | term u64 | number of the order | the rest. */
enum move_message {
    /* To the home. */
    MOVE_STATUS, /* has strays u8 | has a request u8 | request | configured value */
    MOVE_KEYS,   /* is the batch's last part u8 | bytes of the batch */
    MOVE_DONE,
    MOVE_FAILED,
    /* From the home. */
    MOVE_SYNC,   /* index of the log that it needs | partitions, 32 bytes */
    MOVE_COPY,   /* the same */
    MOVE_STORED, /* the batch is committed */
};

struct move_order {
    uint64_t term, number;
};

/* ---- batches: runs of dumped keys (crdt/partition/derived.h) ---- */

struct move_key {
    struct key key;
    int64_t expiry_ms;
    struct slice payload;
};

/* A pass over all databases of a partition. All zeros: its start. */
struct move_scan {
    unsigned sibling; /* in a scan of the home keys */
    unsigned db;
    uint64_t cursor;
};

/* Which keys a scan collects. */
struct move_filter {
    const struct home_keys *keys;
    bool leaves; /* those that the next patterns do not match; otherwise the others */
    bool omits_values;
};

/* ---- a member's task ---- */

enum move_task_state {
    TASK_NONE,
    TASK_AWAITS_LOG,
    TASK_AWAITS_SHARDS,
    TASK_COLLECTS, /* keys for the home */
    TASK_SENDS,
    TASK_AWAITS_HOME,
    TASK_DELETES,
    TASK_LISTS, /* keys that leave the home */
    TASK_READS,
    TASK_WRITES,
    TASK_AWAITS_PEERS,
};

struct move_task {
    enum move_task_state state;
    struct move_order order;
    bool copies;
    uint64_t link, index;
    struct bitmap256 partitions, unscanned;
    struct move_scan scan;
    uint64_t origin; /* of the keys that leave; 0: none do */
    struct move_leaving {
        struct buffer names[PARTITION_COUNT]; /* dumped keys without values */
        unsigned partition;                   /* whose turn it is */
        size_t done_bytes;                    /* of its names, which are sorted unless this is 0 */
    } leaving;
    struct buffer batch;
    size_t done_bytes; /* of the batch, in this state */
    uint32_t keys_version;
    uint64_t position; /* of this node's writes, which the others must have */
};

/* ---- the home's round ---- */

enum move_round_state { ROUND_NONE, ROUND_SYNCS, ROUND_COPIES, ROUND_FREES, ROUND_PURGES, ROUND_ENDS };

struct move_member {
    /* Its last MOVE_STATUS. */
    uint64_t term, link;
    struct buffer request, configured;
    bool has_request;
    /* Its batch. */
    struct buffer batch;
    size_t stored_bytes;
    bool is_whole;
    uint64_t stored_index; /* the entry after which all of it is stored; 0: not yet */
};

struct move_round {
    enum move_round_state state;
    struct move_order order;
    bool is_ordered;
    uint64_t index; /* must be committed before this state's work begins */
    uint64_t nodes, awaited;
    uint32_t link_changes;
    uint8_t holders[PARTITION_COUNT];
    struct move_scan scan;
    struct move_wave {
        unsigned first, end;   /* partitions */
        uint64_t bytes;        /* of the keys that leave them */
        struct move_scan scan; /* of partition `end`, while it is measured */
    } wave;
    bool is_wanted; /* for strays */
    int64_t rests_until_us;
    uint64_t entered, dropped, left; /* keys, since they were last logged */
    struct move_member members[ORIGIN_NODES];
};

/* A batch of all home keys of a group that has lost to another. */
struct move_orphans {
    struct buffer keys;
    size_t done_bytes;
    uint64_t kept, lost;
};

struct home_moves {
    struct home_settings settings; /* of this node's log */
    struct home_keys *keys;        /* theirs; a reference, or NULL */
    struct move_task task;
    struct move_round round;
    struct move_orphans orphans;
    uint64_t term, told_term, told_link; /* of the last step; of the last MOVE_STATUS */
    bool has_news;                       /* for the next one */
    bool has_warned;                     /* that the configured value is not in force */
    bool is_busy;
    int64_t next_us, repeats_us; /* of the next step; of the next MOVE_STATUS about strays */
};

static inline struct home_moves *moves_of(const struct home_shard *own)
{
    return own->shared->work->moves;
}

static inline struct cluster *move_cluster(const struct home_shard *own)
{
    return shard_node(own->shard)->cluster;
}

/* Frees it, and forgets a failure. */
static inline void move_empty(struct buffer *buffer)
{
    buffer_free(buffer);
    buffer_clear(buffer);
}

/* ---- move.c ---- */
void move_say(const struct home_shard *own, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
uint64_t move_link_to(const struct home_shard *own, unsigned node); /* 0: it has none, or is this node */
uint64_t move_nodes_in_reach(const struct home_shard *own); /* that serve and do not hang; with this node */
void move_message_begin(struct buffer *message, enum move_message kind, struct move_order order);
/* Takes the message. Without memory the link closes, which starts the round again. */
void move_send(struct home_shard *own, unsigned node, struct buffer *message);
void move_signal(struct home_shard *own, unsigned node, enum move_message kind, struct move_order order);

/* ---- batch.c ---- */
/* NULL: it is busy. */
struct partition *move_lock(struct home_shard *own, unsigned partition);
void move_unlock(struct home_shard *own, unsigned partition);
bool move_has_time(const struct home_shard *own);
/* Adds keys until the batch is full or the time is up. False: the scan is over. */
bool move_collect(struct home_shard *own, struct partition *partition, struct move_scan *scan,
                  const struct move_filter *filter, struct buffer *batch);
/* The same for the home keys, of which `sibling` has the scan's next. */
bool move_collect_sibling(struct home_shard *own, struct partition *sibling, struct move_scan *scan,
                          const struct move_filter *filter, struct buffer *batch);
/* Deletes the batch's keys from the partition, and returns their number. */
uint64_t move_delete(struct home_shard *own, struct partition *partition, const struct buffer *batch);
/* Reads the key at `offset`, and returns the offset of the next. 0: it is malformed. */
size_t move_key_read(struct home_shard *own, const struct buffer *batch, size_t offset, struct move_key *key);

/* ---- task.c, round.c. The steps return true if they could go on at once ---- */
void move_task_take(struct home_shard *own, enum move_message kind, struct move_order order, uint64_t link,
                    struct reader *reader);
bool move_task_step(struct home_shard *own);
void move_task_end(struct home_shard *own);
void move_task_free(struct move_task *task);
void move_round_take(struct home_shard *own, enum move_message kind, struct move_order order,
                     const struct transit_batch *from, struct reader *reader);
bool move_round_step(struct home_shard *own);
void move_round_end(struct move_round *round);

/* ---- wave.c: at the home, with its lock ---- */
/* Extends the wave as far as memory allows. False: a partition is busy, or the time is up. */
bool move_wave_extend(struct home_shard *own, struct move_wave *wave);
/* Deletes the keys that have left its first partition, adds them to *count, and drops that partition from the
 * wave. False: it is busy. */
bool move_wave_free_first(struct home_shard *own, struct move_wave *wave, uint64_t *count);
static inline bool move_wave_is_last(const struct move_wave *wave)
{
    return wave->end == PARTITION_COUNT;
}
static inline bool move_wave_has(const struct move_wave *wave, unsigned partition)
{
    return move_wave_is_last(wave) || (partition >= wave->first && partition < wave->end);
}

/* ---- orphans.c ---- */
void move_orphans_step(struct home_shard *own);

/* ---- settings.c ---- */
void home_settings_put(struct home_shard *own, struct home_settings *settings); /* at the home, locked */
void home_settings_put_copied(struct home_shard *own);                          /* the same */
struct slice home_settings_proposal(const struct home_shard *own); /* the configured value of MOVE_STATUS */
/* At the home: the settings that the members' requests and configured values call for. False: no others. */
bool home_settings_choose(struct home_shard *own, struct home_settings *settings);

#endif
