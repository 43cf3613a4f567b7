/* hotkeys: which keys the commands of a shard use most: by calls, time and bytes.
 *
 *   commands ──samples──▶ tally of these 5 s ──its 32 heaviest──▶ 12 slices of 5 s, 16 of a minute
 *                     └─▶ tally since HOTKEYS START
 *
 * A command that takes long or moves much is always counted. Of the others one is *sampled* now and then, and
 * stands for all since the sample before. The span's count says when (stats.h), so the others pay nothing.
 * How often follows the load: every command while the shard has little to do; when it is busy, one for four
 * reads of a socket, but at least one in 64. Slices begin at the same monotonic times on all shards.
 *
 * It reads no clock, and draws from a generator of its own. Memory is fixed: 245 KB a shard, and 90 KB more
 * after HOTKEYS START. Owned by the shard's thread.
 * Tests: test/blackbox/telemetry/top_test.py, bench/truth.py. */
#ifndef WEFT_SHARD_METER_HOTKEYS_H
#define WEFT_SHARD_METER_HOTKEYS_H

#include <stdbool.h>

#include "base/prng.h"
#include "shard/meter/tally.h"

struct command_context;
struct shard;

enum { HOT_CALLS, HOT_CPU_NS, HOT_BYTES }; /* an item's sums; bytes of requests and replies */

#define HOTKEYS_MAX    64
#define HOTKEYS_PAST_S 900

/* Any key may be sampled once or twice, and then seems to have had many calls. So an item is believed if it
 * has so many samples, or one heavy command; or if none of its samples has stood for other calls. */
#define HOTKEYS_SURE 4
static inline bool hotkeys_is_sure(const struct tally_item *item)
{
    return item->evidence >= HOTKEYS_SURE || item->sums[HOT_CALLS] <= item->evidence;
}

/* The heaviest keys of some time, in no order. */
struct hotkeys_list {
    int64_t since_us, until_us;      /* monotonic */
    uint64_t totals[TALLY_MEASURES]; /* of all keys */
    size_t count;
    struct tally_item items[HOTKEYS_MAX];
};

/* What HOTKEYS START has asked for. Shard 0 decides, and the others follow. */
struct hotkeys_order {
    uint64_t version; /* grows with each change */
    uint64_t started; /* the version that START made; 0: there is none, or it was RESET */
    bool is_stopped, by_cpu, by_net;
    uint32_t count, ratio;
    int64_t since_us, until_us; /* monotonic; INT64_MAX: until STOP */
    int64_t since_unix_ms;
    int64_t user_us, system_us; /* of the process: then; once it `is_stopped`, since then */
};

struct hotkeys {
    struct hotkeys_past *past; /* NULL: `track-hot-keys no`, or there was no memory */
    struct hotkeys_order order;
    struct tally *ordered; /* since START; NULL: as above */
    struct prng prng;
    uint32_t affordable; /* commands to a sample, on average: by the load, */
    uint32_t interval;   /* and as it is; 0: none is taken */
    uint32_t gap;        /* ... from the last one to the next */
    uint32_t samples;    /* since the interval was set, when the shard's counters were these: */
    int64_t paced_us;
    uint64_t commands, reads, busy_us;
};

void hotkeys_configure(struct shard *shard); /* at first, and when the config has changed */
void hotkeys_cron(struct shard *shard);
void hotkeys_absorb(struct shard *shard, struct shard *ended);
size_t hotkeys_bytes(const struct shard *shard); /* of the heap */
void hotkeys_free(struct shard *shard);

/* A sample is due: sets when the next one is, and returns for how many commands this one stands. */
uint32_t hotkeys_draw(struct shard *shard);
/* ctx's command has run, and is a sample that counts `times` times; 0: it counts once, for being heavy. */
void hotkeys_count(struct shard *shard, const struct command_context *ctx, uint32_t times, uint64_t ns,
                   uint64_t reply_bytes);

/* Of the slices that reach into this time, which may end in the future. False: there is no past. */
bool hotkeys_between(const struct shard *shard, int64_t from_us, int64_t to_us, struct hotkeys_list *out);
/* Adds another shard's list to one that was all zeros at first. */
void hotkeys_add_list(struct hotkeys_list *into, const struct hotkeys_list *from);

/* Takes it, unless it has a newer one. False: no memory, and this shard counts nothing for it. */
bool hotkeys_obey(struct shard *shard, const struct hotkeys_order *order);
/* Shard 0: ends its own now, or with its duration. The others hear of it with the next HOTKEYS. */
void hotkeys_stop(struct shard *shard);
static inline bool hotkeys_order_is_active(const struct hotkeys_order *order, int64_t now_us)
{
    return order->started && !order->is_stopped && now_us < order->until_us;
}
void hotkeys_ordered(const struct shard *shard, struct hotkeys_list *out); /* since START */

#endif
