/* census: what takes the memory: the biggest keys, and the keys by the prefixes of their names.
 *
 * A shard walks its share of the partitions in slices of 50 us, and holds one for some 40 keys at a time. A
 * *pass* begins when something has changed, at most once a second; and once more, if the node's memory comes
 * to rest at another size. A shard gives the walk a thousandth of its time. While all shards are quiet it
 * gives a twentieth, as long as that stays below a five-hundredth in the long run; but not while writes go on
 * that leave the memory in use about the same.
 * Between, it looks again at the biggest keys each second, and at those that were hot (hotkeys.h): so a big
 * key that is used is found without a pass, and one that is deleted is not told of any more.
 *
 * A key counts for up to three prefixes: "app:", "app:user:" of "app:user:17:cart"; a part that begins with a
 * digit ends them. Of a name without a colon the prefix ends with its first one of . _ - / | #, or is empty.
 *
 * Nothing here changes a partition, or counts as a use of a key. Memory is fixed: 125 KB a shard. Owned by
 * the shard's thread. Tests: test/blackbox/telemetry/top_test.py, bench/truth.py. */
#ifndef WEFT_SHARD_METER_CENSUS_H
#define WEFT_SHARD_METER_CENSUS_H

#include <stdbool.h>

#include "shard/meter/tally.h"

struct shard;

#define CENSUS_SLICE_MAX_US 200 /* of CPU time: a slice that takes more without being preempted is a fault */
#define CENSUS_DEPTH        3
#define CENSUS_KEYS         32
#define CENSUS_MANY_PENDING 10000
#define CENSUS_PREFIXES     TALLY_FOLD_MAX

enum {
    BIG_BYTES,
    BIG_ELEMENTS,
    BIG_TYPE
}; /* a key's sums: as MEMORY USAGE; 1 for a string; enum item_type */
enum {
    PREFIX_KEYS,
    PREFIX_BYTES,
    PREFIX_RARE_BYTES
}; /* a prefix's; the last: of keys of a megabyte or more */

struct census_key {
    struct tally_item item;
    int64_t since_us;         /* monotonic: it has been seen at least half as big since then */
    uint64_t pending;         /* a stream's entries that were delivered and not acknowledged */
    int64_t pending_since_us; /* monotonic: at least CENSUS_MANY_PENDING since then; 0: there are fewer */
    uint16_t partition;       /* its index */
};

/* The filters that err at several times the intended rate. */
struct census_overfull {
    uint64_t count;
    struct tally_item worst; /* its name and database */
    double actual, intended;
    int64_t since_us; /* monotonic: every pass has found one since then */
};

struct census_state {
    uint64_t passes;                        /* that have come to their end */
    int64_t began_us;                       /* monotonic: the last of these */
    int percent;                            /* of the one under way; 100: there is none */
    uint64_t slices, long_slices, spent_us; /* by the CPU time of its thread */
};

struct census_prefixes {
    bool is_estimated;               /* from a part of a pass, as the last whole one is out of date */
    uint64_t totals[TALLY_MEASURES]; /* of all keys */
    size_t count;
    struct tally_item items[CENSUS_PREFIXES]; /* in no order */
};

void census_configure(struct shard *shard); /* at first, and when the config has changed */
void census_cron(struct shard *shard);
void census_step(struct shard *shard); /* a slice, when shard->census_at_us has come */
/* These keys will be looked at soon. */
void census_suspect(struct shard *shard, const struct tally_item *items, size_t count);
size_t census_bytes(const struct shard *shard); /* of the heap */
void census_free(struct shard *shard);

/* How long the prefixes of a name are, the shortest first; returns how many it has: one at least. */
size_t census_prefix_lengths(struct slice name, size_t lengths[CENSUS_DEPTH]);

/* Biggest first; none without shard->key_census. Several shards may know of one key. Good until the next
 * turn. */
const struct census_key *census_biggest(const struct shard *shard, size_t *count);
struct census_overfull census_overfull(const struct shard *shard); /* as of the last whole pass */
/* These two need shard->key_census: it is NULL with `track-big-keys no`, or when there was no memory. */
struct census_state census_state(const struct shard *shard);
void census_prefixes(const struct shard *shard, struct census_prefixes *out);

#endif
