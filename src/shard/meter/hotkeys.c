/* Hot keys of a shard; see hotkeys.h. */
#include "shard/internal.h"

#include <stdlib.h>

#define SLICE_KEYS     32
#define INTERVAL_MAX   64
#define READS_A_SAMPLE 4
#define READ_US        4   /* what the system takes for a read and its answer, at least */
#define PACE_SAMPLES   512 /* after so many the load is looked at, also between two crons */
/* Of a command with more keys than this, as many stand for all. */
#define KEYS_SAMPLED 4
#define KEYS_QUIET   64

enum { FINE, COARSE, SCALES };
#define FINE_US       INT64_C(5000000)
#define FINE_SLICES   12
#define COARSE_US     INT64_C(60000000)
#define COARSE_SLICES (HOTKEYS_PAST_S / 60 + 1)

struct hotkeys_slice {
    int64_t number; /* its begin, in lengths of a slice */
    uint64_t totals[TALLY_MEASURES];
    size_t count;
    struct tally_item items[SLICE_KEYS];
};

struct hotkeys_past {
    int64_t since_us; /* nothing was counted before */
    int64_t number;   /* of the fine slice that `open` will become */
    struct tally open;
    struct hotkeys_slice fine[FINE_SLICES], coarse[COARSE_SLICES];
};

/* ---- how often ---- */

static void draw(struct shard *shard)
{
    struct hotkeys *hot = &shard->hot;
    uint32_t half = hot->interval / 2; /* by chance, or a client's rhythm would hide keys */
    hot->gap = hot->interval - half + (uint32_t)((prng_next(&hot->prng) >> 32) * (2 * half + 1) >> 32);
    shard->span.sample_at = hot->interval ? (int64_t)shard->span.count + hot->gap : INT64_MAX;
    stats_span_aim(&shard->span);
}

static uint64_t grown(uint64_t now, uint64_t *then)
{
    uint64_t by = now > *then ? now - *then : 0; /* CONFIG RESETSTAT goes back */
    *then = now;
    return by;
}

static void choose_interval(struct shard *shard)
{
    struct hotkeys *hot = &shard->hot;
    bool obeys = hot->ordered && hotkeys_order_is_active(&hot->order, shard->now_monotonic_us);
    hot->interval = hot->past ? hot->affordable : 0;
    if (obeys && (!hot->interval || hot->order.ratio < hot->interval)) hot->interval = hot->order.ratio;
    if (!hot->gap || hot->gap > hot->interval + hot->interval / 2) draw(shard);
}

/* A shard that works half of its time, or more, samples as seldom as it may. */
static void pace(struct shard *shard)
{
    struct hotkeys *hot = &shard->hot;
    uint64_t commands = grown(shard->stats.commands, &hot->commands);
    uint64_t reads = grown(shard->stats.reads, &hot->reads);
    uint64_t work_us = grown(shard->stats.busy_us, &hot->busy_us) + reads * READ_US;
    uint64_t passed_us = (uint64_t)(shard->now_monotonic_us - hot->paced_us);
    uint64_t interval = commands * READS_A_SAMPLE / (reads ? reads : 1);
    if (interval > INTERVAL_MAX) interval = INTERVAL_MAX;
    if (2 * work_us < passed_us) interval = interval * 2 * work_us / passed_us;
    hot->affordable = interval ? (uint32_t)interval : 1;
    atomic_store_explicit(&shard->node->doors[shard->index].is_loaded, 10 * work_us >= passed_us,
                          memory_order_relaxed);
    hot->paced_us = shard->now_monotonic_us;
    hot->samples = 0;
    choose_interval(shard);
}

uint32_t hotkeys_draw(struct shard *shard)
{
    uint32_t gap = shard->hot.gap;
    if (UNLIKELY(++shard->hot.samples == PACE_SAMPLES)) pace(shard);
    draw(shard);
    return gap;
}

/* ---- counting ---- */

static inline void count_in(struct tally *tally, const struct key *key,
                            const uint64_t amounts[TALLY_MEASURES], uint32_t evidence)
{
    struct tally_item *item = tally_add(tally, key->hash, key->db, amounts, evidence);
    if (item) tally_set_name(item, key->name);
}

static inline void count_key(struct shard *shard, const struct key *key,
                             const uint64_t amounts[TALLY_MEASURES], uint32_t evidence)
{
    struct hotkeys *hot = &shard->hot;
    if (LIKELY(hot->past != NULL)) count_in(&hot->past->open, key, amounts, evidence);
    if (UNLIKELY(hot->ordered != NULL) && hotkeys_order_is_active(&hot->order, shard->now_monotonic_us))
        count_in(hot->ordered, key, amounts, evidence);
}

/* Time and bytes are shared out evenly. */
static __attribute__((noinline)) void count_keys(struct shard *shard, const struct command_context *ctx,
                                                 const uint64_t whole[TALLY_MEASURES], uint32_t evidence)
{
    struct command_keys keys;
    command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    uint32_t most = shard->hot.interval == 1 ? KEYS_QUIET : KEYS_SAMPLED;
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++) {
        if (!range->count || range->flags & COMMAND_KEY_NOT_KEY) continue;
        uint32_t stride = (range->count + most - 1) / most;
        uint64_t amounts[TALLY_MEASURES] = {whole[HOT_CALLS] * stride,
                                            whole[HOT_CPU_NS] * stride / keys.key_count,
                                            whole[HOT_BYTES] * stride / keys.key_count};
        for (uint64_t k = prng_below(&shard->hot.prng, stride); k < range->count; k += stride) {
            struct key key = command_key(ctx, ctx->argv[range->first + k * range->step]);
            count_key(shard, &key, amounts, stride == 1 ? evidence : 1);
        }
    }
}

void hotkeys_count(struct shard *shard, const struct command_context *ctx, uint32_t times, uint64_t ns,
                   uint64_t reply_bytes)
{
    const struct command *command = ctx->command;
    if (!shard->hot.interval || !command->key_spec_count) return;
    uint64_t bytes = meter_request_bytes(ctx) + reply_bytes;
    uint32_t evidence = times ? 1 : HOTKEYS_SURE;
    times += !times;
    uint64_t amounts[TALLY_MEASURES] = {times, ns * times, bytes * times};
    if (LIKELY(command->route == COMMAND_ROUTE_KEY && ctx->partition))
        count_key(shard, &ctx->key, amounts, evidence);
    else if (command->route != COMMAND_ROUTE_SCRIPT) /* its commands were counted */
        count_keys(shard, ctx, amounts, evidence);
}

/* ---- the past ---- */

/* A ring's slice with a lower number gives way. */
static void add_to_ring(struct hotkeys_slice *ring, int64_t length, int64_t number,
                        const uint64_t totals[TALLY_MEASURES], const struct tally_item *items, size_t count)
{
    struct hotkeys_slice *slice = &ring[number % length];
    if (!totals[HOT_CALLS] || number < slice->number) return;
    if (number > slice->number) *slice = (struct hotkeys_slice){.number = number};
    tally_add_sums(slice->totals, totals);
    slice->count = tally_fold(slice->items, slice->count, SLICE_KEYS, items, count, slice->totals);
}

static void close_slice(struct shard *shard)
{
    struct hotkeys_past *past = shard->hot.past;
    struct tally_item items[SLICE_KEYS];
    const uint64_t *totals = past->open.totals;
    if (!totals[HOT_CALLS]) return;
    size_t count = tally_fold(items, 0, SLICE_KEYS, past->open.items, TALLY_ITEMS, totals);
    add_to_ring(past->fine, FINE_SLICES, past->number, totals, items, count);
    add_to_ring(past->coarse, COARSE_SLICES, past->number * FINE_US / COARSE_US, totals, items, count);
    tally_clear(&past->open);
    census_suspect(shard, items, count);
}

void hotkeys_cron(struct shard *shard)
{
    struct hotkeys_past *past = shard->hot.past;
    if (shard->index == 0 && shard->now_monotonic_us >= shard->hot.order.until_us) hotkeys_stop(shard);
    pace(shard);
    if (!past || past->number == shard->now_monotonic_us / FINE_US) return;
    close_slice(shard);
    past->number = shard->now_monotonic_us / FINE_US;
}

static void add_items(struct hotkeys_list *list, const uint64_t totals[TALLY_MEASURES],
                      const struct tally_item *items, size_t count)
{
    tally_add_sums(list->totals, totals);
    list->count = tally_fold(list->items, list->count, HOTKEYS_MAX, items, count, list->totals);
}

void hotkeys_add_list(struct hotkeys_list *into, const struct hotkeys_list *from)
{
    if (!into->until_us) into->since_us = from->since_us; /* a shard that came later has missed nothing */
    if (from->until_us > into->until_us) into->until_us = from->until_us;
    add_items(into, from->totals, from->items, from->count);
}

bool hotkeys_between(const struct shard *shard, int64_t from_us, int64_t to_us, struct hotkeys_list *out)
{
    const struct hotkeys_past *past = shard->hot.past;
    int64_t now_us = shard->now_monotonic_us;
    *out = (struct hotkeys_list){0};
    if (!past) return false;
    if (from_us < 0) from_us = 0;
    bool is_fine = from_us / FINE_US >= past->number - FINE_SLICES;
    int64_t length_us = is_fine ? FINE_US : COARSE_US;
    int64_t first = from_us / length_us, last = (to_us < now_us ? to_us - 1 : now_us) / length_us;
    if (!is_fine && first <= now_us / COARSE_US - COARSE_SLICES)
        first = now_us / COARSE_US - COARSE_SLICES + 1;
    out->since_us = first * length_us > past->since_us ? first * length_us : past->since_us;
    out->until_us = (last + 1) * length_us < now_us ? (last + 1) * length_us : now_us;
    if (out->since_us > out->until_us) out->since_us = out->until_us;
    int64_t open = past->number * FINE_US / length_us;
    if (open >= first && open <= last) add_items(out, past->open.totals, past->open.items, TALLY_ITEMS);
    const struct hotkeys_slice *ring = is_fine ? past->fine : past->coarse;
    for (int i = 0; i < (is_fine ? FINE_SLICES : COARSE_SLICES); i++)
        if (ring[i].number >= first && ring[i].number <= last)
            add_items(out, ring[i].totals, ring[i].items, ring[i].count);
    return true;
}

/* ---- HOTKEYS START ---- */

bool hotkeys_obey(struct shard *shard, const struct hotkeys_order *order)
{
    struct hotkeys *hot = &shard->hot;
    if (order->version > hot->order.version) {
        if (order->started != hot->order.started) {
            free(hot->ordered);
            hot->ordered = order->started ? calloc(1, sizeof *hot->ordered) : NULL;
        }
        hot->order = *order;
        choose_interval(shard);
    }
    return hot->ordered || !hot->order.started;
}

void hotkeys_stop(struct shard *shard)
{
    struct hotkeys_order *order = &shard->hot.order;
    struct io_usage usage;
    if (!order->started || order->is_stopped) return;
    io_usage(shard->io, &usage);
    order->version++;
    order->is_stopped = true;
    order->user_us = usage.user_us - order->user_us;
    order->system_us = usage.system_us - order->system_us;
    if (shard->now_monotonic_us < order->until_us) order->until_us = shard->now_monotonic_us;
    choose_interval(shard);
}

void hotkeys_ordered(const struct shard *shard, struct hotkeys_list *out)
{
    const struct hotkeys *hot = &shard->hot;
    int64_t now_us = shard->now_monotonic_us;
    *out = (struct hotkeys_list){.since_us = hot->order.since_us,
                                 .until_us = now_us < hot->order.until_us ? now_us : hot->order.until_us};
    if (hot->ordered) add_items(out, hot->ordered->totals, hot->ordered->items, TALLY_ITEMS);
}

/* ---- life ---- */

void hotkeys_configure(struct shard *shard)
{
    struct hotkeys *hot = &shard->hot;
    int64_t now_us = shard->now_monotonic_us ? shard->now_monotonic_us : shard->node->started_monotonic_us;
    if (!hot->affordable) {
        prng_seed(&hot->prng, ~shard->node->random_seed - shard->index);
        hot->affordable = 1;
    }
    if (!shard->config.track_hot_keys) {
        free(hot->past);
        hot->past = NULL;
    } else if (!hot->past && (hot->past = calloc(1, sizeof *hot->past))) {
        hot->past->since_us = now_us;
        hot->past->number = now_us / FINE_US;
    }
    choose_interval(shard);
}

static void absorb_ring(struct hotkeys_slice *into, const struct hotkeys_slice *from, int64_t length)
{
    for (const struct hotkeys_slice *slice = from; slice < from + length; slice++)
        add_to_ring(into, length, slice->number, slice->totals, slice->items, slice->count);
}

static void absorb_tally(struct tally *into, const struct tally *from)
{
    uint64_t totals[TALLY_MEASURES];
    memcpy(totals, into->totals, sizeof totals);
    tally_add_sums(totals, from->totals);
    for (const struct tally_item *item = from->items; item < from->items + TALLY_ITEMS; item++) {
        struct tally_item *added =
            item->sums[0] ? tally_add(into, item->hash, item->db, item->sums, item->evidence) : NULL;
        if (added) *added = *item;
    }
    memcpy(into->totals, totals, sizeof totals); /* with what had no place there */
}

void hotkeys_absorb(struct shard *shard, struct shard *ended)
{
    struct hotkeys *hot = &shard->hot, *other = &ended->hot;
    if (hot->ordered && other->ordered && hot->order.started == other->order.started)
        absorb_tally(hot->ordered, other->ordered);
    if (!hot->past || !other->past) return;
    absorb_tally(&hot->past->open, &other->past->open);
    absorb_ring(hot->past->fine, other->past->fine, FINE_SLICES);
    absorb_ring(hot->past->coarse, other->past->coarse, COARSE_SLICES);
}

size_t hotkeys_bytes(const struct shard *shard)
{
    return (shard->hot.past ? sizeof *shard->hot.past : 0) + (shard->hot.ordered ? sizeof(struct tally) : 0);
}

void hotkeys_free(struct shard *shard)
{
    free(shard->hot.past);
    free(shard->hot.ordered);
}
