/* Big keys and prefixes of a shard's share; see census.h. */
#include "shard/internal.h"
#include "shard/take.h"

#include <stdlib.h>
#include "base/hash.h"
#include "store/type/type.h"
#include "types/stream_group.h"

#define SLICE_US       50
#define SLICE_STEPS    256  /* whatever the clock says */
#define PREEMPTED_US   50   /* of a slice, in which its thread did not run */
#define STEP_BUCKETS   4    /* while a partition is held */
#define REST_BUSY      1000 /* times as long as the slice took */
#define REST_QUIET     20
#define REST_MAX_US    200000
#define CREDIT_SHARE   500 /* of the time */
#define CREDIT_MAX_US  10000000
#define LOOK_EVERY_US  1000000
#define PREFIX_LEN_MAX 64
#define OVERFULL_TIMES 5
#define RARE_BYTES     (1u << 20) /* a key as big as this tells nothing of those that were not seen yet */
#define SUSPECTS_MAX   (2 * CENSUS_KEYS)

/* Where a key is found again. */
struct census_place {
    uint64_t hash;
    uint8_t db;
    uint16_t partition; /* its index */
};

struct census {
    /* the pass */
    bool walks;
    unsigned first, end, partition, db; /* the share, and where it goes on */
    bool is_in_sibling;
    uint64_t cursor;
    int64_t began_us;
    uint64_t changes;   /* of the node, then; 0: another pass is needed anyway */
    int64_t used_bytes; /* the same; 0: it has begun a second time, and goes to its end */
    uint64_t totals[TALLY_MEASURES];
    struct tally prefixes;
    struct census_overfull overfull;
    int64_t credit_us, credited_us; /* that it may spend fast; when that was added to */
    int64_t began_bytes;            /* the node's memory when the pass began */
    bool is_routine;                /* writes go on, but memory is about as it was for the last pass */
    /* what it has come to */
    int64_t done_bytes; /* began_bytes of the last whole pass */
    struct census_state state;
    bool knows_share; /* `done` is of the present one */
    struct census_prefixes done;
    struct census_overfull done_overfull;
    size_t key_count;
    struct census_key keys[CENSUS_KEYS];
    /* keys to be looked at, before the pass goes on */
    int64_t looked_us, looked_bytes;
    uint64_t looked_changes;
    size_t suspect_count;
    struct census_place suspects[SUSPECTS_MAX];
};

/* ---- the biggest ---- */

/* Returns since when it was known, if it was at least half as big as `bytes`; else 0. */
static int64_t forget(struct census *census, uint64_t hash, uint8_t db, uint64_t bytes)
{
    struct census_key *key = census->keys, *end = key + census->key_count;
    while (key < end && (key->item.hash != hash || key->item.db != db)) key++;
    if (key == end) return 0;
    if (bytes < key->item.sums[BIG_BYTES])
        census->changes = 0; /* it may have kept out one that is bigger now */
    int64_t since_us = 2 * key->item.sums[BIG_BYTES] >= bytes ? key->since_us : 0;
    memmove(key, key + 1, (size_t)(end - key - 1) * sizeof *key);
    census->key_count--;
    return since_us;
}

static bool is_among_biggest(const struct census *census, uint64_t bytes)
{
    return census->key_count < CENSUS_KEYS || bytes > census->keys[CENSUS_KEYS - 1].item.sums[BIG_BYTES];
}

/* Before the key is forgotten. */
static int64_t many_pending_since_us(const struct shard *shard, uint64_t hash, uint8_t db)
{
    const struct census *census = shard->key_census;
    for (const struct census_key *key = census->keys; key < census->keys + census->key_count; key++)
        if (key->item.hash == hash && key->item.db == db && key->pending_since_us)
            return key->pending_since_us;
    return shard->now_monotonic_us;
}

static uint64_t count_elements(const struct entry *entry)
{
    const struct value_type *type = entry_type(entry);
    return type->elements ? type->elements(&entry->value) : entry_count(entry);
}

static void note_size(struct shard *shard, const struct entry *entry, uint64_t hash, uint64_t bytes)
{
    struct census *census = shard->key_census;
    uint64_t pending = item_type(entry->item) == ITEM_STREAM ? stream_pending_count(&entry->value) : 0;
    int64_t pending_since_us =
        pending >= CENSUS_MANY_PENDING ? many_pending_since_us(shard, hash, entry->key.db) : 0;
    int64_t since_us = forget(census, hash, entry->key.db, bytes);
    if (!is_among_biggest(census, bytes)) return;
    if (census->key_count < CENSUS_KEYS) census->key_count++;
    struct census_key *key = &census->keys[census->key_count - 1];
    for (; key > census->keys && key[-1].item.sums[BIG_BYTES] < bytes; key--) *key = key[-1];
    *key = (struct census_key){.item = {.hash = hash,
                                        .sums = {bytes, count_elements(entry), item_type(entry->item)},
                                        .db = entry->key.db},
                               .since_us = since_us ? since_us : shard->now_monotonic_us,
                               .pending = pending,
                               .pending_since_us = pending_since_us};
    key->partition = entry->partition->index;
    tally_set_name(&key->item, entry->key.name);
}

struct look {
    struct shard *shard;
    uint64_t hash;
    bool is_there;
};

static void look_at(void *context, struct entry *entry)
{
    struct look *look = context;
    if (key_hash(&look->shard->env, entry->key.name) != look->hash) return;
    look->is_there = true;
    note_size(look->shard, entry, look->hash, entry_memory(entry));
}

/* Through its bucket: a look-up would count as a use, and might expire it. One that is held is left out. */
static void look_at_suspect(struct shard *shard)
{
    struct census *census = shard->key_census;
    struct census_place place = census->suspects[--census->suspect_count];
    struct partition *partition = keyspace_at(shard->node->partitions, place.partition);
    struct look look = {.shard = shard, .hash = place.hash};
    if (!take_try(shard, partition)) {
        census->looked_changes = 0; /* again in a second */
        return;
    }
    partition_scan(partition, place.db, place.hash, look_at, &look);
    take_leave(shard, partition);
    if (!look.is_there) forget(census, place.hash, place.db, 0);
}

static void suspect(struct shard *shard, const struct tally_item *item, unsigned partition)
{
    struct census *census = shard->key_census;
    if (census->suspect_count == SUSPECTS_MAX) return;
    census->suspects[census->suspect_count++] =
        (struct census_place){item->hash, item->db, (uint16_t)partition};
    if (shard->census_at_us == INT64_MAX) shard->census_at_us = shard->now_monotonic_us;
}

void census_suspect(struct shard *shard, const struct tally_item *items, size_t count)
{
    for (const struct tally_item *item = items; shard->key_census && item < items + count; item++)
        if (item->name_len <= TALLY_NAME_MAX) /* else its partition is not known */
            suspect(shard, item,
                    command_find_partition(&shard->ctx, (struct slice){item->name, item->name_len})->index);
}

const struct census_key *census_biggest(const struct shard *shard, size_t *count)
{
    *count = shard->key_census ? shard->key_census->key_count : 0;
    return shard->key_census ? shard->key_census->keys : NULL;
}

/* ---- filters ---- */

static void note_error_rate(struct census_overfull *overfull, const struct entry *entry)
{
    const struct error_rate rate = entry_type(entry)->error_rate(&entry->value);
    if (rate.actual < OVERFULL_TIMES * rate.intended ||
        (overfull->count++ && rate.actual <= overfull->actual))
        return;
    overfull->actual = rate.actual;
    overfull->intended = rate.intended;
    overfull->worst.db = entry->key.db;
    tally_set_name(&overfull->worst, entry->key.name);
}

struct census_overfull census_overfull(const struct shard *shard)
{
    return shard->key_census ? shard->key_census->done_overfull : (struct census_overfull){0};
}

/* ---- prefixes ---- */

size_t census_prefix_lengths(struct slice name, size_t lengths[CENSUS_DEPTH])
{
    static const bool separates[256] = {['.'] = 1, ['_'] = 1, ['-'] = 1, ['/'] = 1, ['|'] = 1, ['#'] = 1};
    size_t len = name.len < PREFIX_LEN_MAX ? name.len : PREFIX_LEN_MAX, count = 0, at = 0;
    for (const char *colon;
         count < CENSUS_DEPTH && at < len && (colon = memchr(name.ptr + at, ':', len - at));) {
        lengths[count++] = at = (size_t)(colon - name.ptr) + 1;
        if (at < len && name.ptr[at] >= '0' && name.ptr[at] <= '9') break;
    }
    if (count) return count;
    while (at < len && !separates[(uint8_t)name.ptr[at]]) at++;
    lengths[0] = at < len ? at + 1 : 0;
    return 1;
}

static void count_entry(void *context, struct entry *entry)
{
    struct shard *shard = context;
    struct census *census = shard->key_census;
    struct slice name = entry->key.name;
    uint64_t bytes = entry_memory(entry),
             amounts[TALLY_MEASURES] = {1, bytes, bytes >= RARE_BYTES ? bytes : 0};
    size_t lengths[CENSUS_DEPTH], depth = census_prefix_lengths(name, lengths);
    tally_add_sums(census->totals, amounts);
    for (size_t i = 0; i < depth; i++) {
        uint64_t hash = hash_bytes(name.ptr, lengths[i], shard->env.hash_seed);
        struct tally_item *item = tally_add(&census->prefixes, hash, entry->key.db, amounts, 1);
        if (item) tally_set_name(item, (struct slice){name.ptr, lengths[i]});
    }
    if (UNLIKELY(entry_type(entry)->error_rate != NULL)) note_error_rate(&census->overfull, entry);
    if (UNLIKELY(is_among_biggest(census, bytes)))
        note_size(shard, entry, key_hash(&shard->env, name), bytes);
}

static void sum_up(const struct census *census, struct census_prefixes *out)
{
    out->is_estimated = false;
    memcpy(out->totals, census->totals, sizeof out->totals);
    out->count = tally_fold(out->items, 0, CENSUS_PREFIXES, census->prefixes.items, TALLY_ITEMS, out->totals);
}

static void scale(uint64_t sums[TALLY_MEASURES], double by)
{
    uint64_t rare = sums[PREFIX_RARE_BYTES];
    sums[PREFIX_KEYS] = (uint64_t)((double)sums[PREFIX_KEYS] * by + 0.5);
    sums[PREFIX_BYTES] = (uint64_t)((double)(sums[PREFIX_BYTES] - rare) * by) + rare;
}

static uint64_t keys_of_share(const struct shard *shard)
{
    uint64_t keys = 0;
    KEYSPACE_EACH_IN(partition, shard->node->partitions, shard->key_census->first, shard->key_census->end)
        keys += partition_count_hint(partition, false);
    return keys;
}

void census_prefixes(const struct shard *shard, struct census_prefixes *out)
{
    const struct census *census = shard->key_census;
    uint64_t keys = keys_of_share(shard), counted = census->done.totals[PREFIX_KEYS];
    uint64_t seen = census->walks ? census->totals[PREFIX_KEYS] : 0;
    bool is_near = (keys > counted ? keys - counted : counted - keys) <= keys / 32;
    if ((census->knows_share && is_near) || !seen) {
        *out = census->done;
        return;
    }
    sum_up(census, out);
    double by = (double)keys / (double)seen;
    scale(out->totals, by);
    for (size_t i = 0; i < out->count; i++) scale(out->items[i].sums, by);
    out->is_estimated = true;
}

/* ---- the pass ---- */

static void end_pass(struct census *census)
{
    sum_up(census, &census->done);
    census->overfull.since_us =
        census->done_overfull.count ? census->done_overfull.since_us : census->began_us;
    census->done_overfull = census->overfull;
    census->walks = false;
    census->knows_share = true;
    census->done_bytes = census->began_bytes;
    census->state.passes++;
    census->state.began_us = census->began_us;
}

/* False: the partition is held. */
static bool walk(struct shard *shard)
{
    struct census *census = shard->key_census;
    struct partition *partition = shard->node->partitions[census->partition];
    if (census->is_in_sibling) partition = partition->sibling;
    unsigned databases = (unsigned)shard->config.databases;
    while (!census->cursor && census->db < databases &&
           !partition_seems_to_have(partition, (uint8_t)census->db))
        census->db++;
    if (census->db == databases) {
        census->db = 0;
        census->is_in_sibling = partition->sibling != NULL;
        census->partition += !census->is_in_sibling;
        return true;
    }
    if (!take_try(shard, partition)) return false;
    int buckets = STEP_BUCKETS;
    do census->cursor = partition_scan(partition, (uint8_t)census->db, census->cursor, count_entry, shard);
    while (census->cursor && --buckets);
    take_leave(shard, partition);
    if (!census->cursor) census->db++;
    return true;
}

static bool may_hurry(const struct shard *shard)
{
    const struct census *census = shard->key_census;
    if (census->credit_us <= 0 || (census->is_routine && !census->suspect_count)) return false;
    for (uint16_t i = 0; i < shard->shard_count; i++)
        if (atomic_load_explicit(&shard->node->doors[i].is_loaded, memory_order_relaxed)) return false;
    return true;
}

void census_step(struct shard *shard)
{
    struct census *census = shard->key_census;
    shard->census_at_us = INT64_MAX;
    if (!census || shard->modes & SHARD_LOADING) return; /* cron begins anew */
    int64_t cpu_before_us = io_thread_cpu_us(shard->io);
    int64_t start_us = io_monotonic_us(shard->io), now_us = start_us;
    bool goes_on = true;
    for (int steps = 0; goes_on && steps < SLICE_STEPS && now_us - start_us < SLICE_US; steps++) {
        if (census->suspect_count) {
            look_at_suspect(shard);
        } else if (census->walks && census->partition < census->end) {
            goes_on = walk(shard);
        } else {
            if (census->walks && steps == 0) end_pass(census); /* a slice of its own */
            goes_on = false;
        }
        now_us = io_monotonic_us(shard->io);
    }
    /* If the thread has lost its CPU, it is charged for the switch and for cold caches, too. */
    int64_t cpu_us = io_thread_cpu_us(shard->io) - cpu_before_us, passed_us = now_us - start_us;
    bool was_preempted = passed_us - cpu_us > PREEMPTED_US;
    int64_t took_us = cpu_us < passed_us ? cpu_us : passed_us;
    int64_t paid_us = took_us > SLICE_US ? took_us : SLICE_US;
    census->state.slices++;
    census->state.long_slices += took_us > CENSUS_SLICE_MAX_US && !was_preempted;
    census->state.spent_us += (uint64_t)took_us;
    census->credit_us -= took_us;
    int64_t rest_us = paid_us * (may_hurry(shard) ? REST_QUIET : REST_BUSY);
    if (census->walks || census->suspect_count)
        shard->census_at_us = now_us + (rest_us < REST_MAX_US ? rest_us : REST_MAX_US);
}

/* Grows with each change of a key, also by expiry. Read without holding anything: a hint. Never 0. */
RACES static uint64_t changes_of(const struct node *node)
{
    uint64_t changes = 1;
    KEYSPACE_EACH(partition, node->partitions) changes += *(const volatile uint64_t *)&partition->sequence;
    return changes;
}

static void begin_pass(struct shard *shard, uint64_t changes)
{
    struct census *census = shard->key_census;
    census->walks = true;
    census->partition = census->first;
    census->is_in_sibling = false;
    census->db = 0;
    census->cursor = 0;
    census->began_us = shard->now_monotonic_us;
    census->began_bytes = census->looked_bytes;
    census->changes = changes;
    memset(census->totals, 0, sizeof census->totals);
    tally_clear(&census->prefixes);
    census->overfull = (struct census_overfull){0};
    shard->census_at_us = shard->now_monotonic_us;
}

/* What it has counted was of other keys. */
static void begin_anew(struct census *census, unsigned first, unsigned end)
{
    census->first = first;
    census->end = end;
    census->walks = census->knows_share = false;
    census->done.count = census->done_overfull.count = 0;
    memset(census->done.totals, 0, sizeof census->done.totals);
    census->state.passes = 0;
    census->changes = census->looked_changes = 0;
}

void census_cron(struct shard *shard)
{
    struct census *census = shard->key_census;
    if (!census) return;
    int64_t now_us = shard->now_monotonic_us;
    unsigned first, end;
    shard_share(shard, &first, &end);
    if (shard->modes & SHARD_LOADING || first != census->first || end != census->end)
        begin_anew(census, first, end);
    if (shard->modes & SHARD_LOADING || first == end) return;
    census->credit_us += (now_us - census->credited_us) / CREDIT_SHARE;
    if (census->credit_us > CREDIT_MAX_US) census->credit_us = CREDIT_MAX_US;
    census->credited_us = now_us;
    if (now_us - census->looked_us < LOOK_EVERY_US && (census->walks || census->knows_share)) return;
    census->looked_us = now_us;
    uint64_t changes = changes_of(shard->node);
    int64_t used_bytes = atomic_load_explicit(&shard->node->budget.used_bytes, memory_order_relaxed);
    bool flood_is_over = census->used_bytes && llabs(used_bytes - census->used_bytes) > used_bytes / 16 &&
                         llabs(used_bytes - census->looked_bytes) <= used_bytes / 1024;
    census->looked_bytes = used_bytes;
    census->is_routine = census->knows_share && changes != census->looked_changes &&
                         llabs(used_bytes - census->done_bytes) <= used_bytes / 32;
    if (census->walks ? flood_is_over : changes != census->changes) {
        census->used_bytes = census->walks ? 0 : used_bytes;
        begin_pass(shard, changes);
    }
    if (changes == census->looked_changes) return;
    census->looked_changes = changes;
    for (size_t i = 0; i < census->key_count; i++)
        suspect(shard, &census->keys[i].item, census->keys[i].partition);
}

struct census_state census_state(const struct shard *shard)
{
    const struct census *census = shard->key_census;
    struct census_state state = census->state;
    unsigned count = census->end - census->first;
    state.percent = !census->walks ? 100 : (int)((census->partition - census->first) * 99 / count);
    return state;
}

/* ---- life ---- */

void census_configure(struct shard *shard)
{
    if (!shard->config.track_big_keys) census_free(shard);
    if (!shard->key_census) shard->census_at_us = INT64_MAX;
    if (!shard->config.track_big_keys || shard->key_census) return;
    shard->key_census = calloc(1, sizeof *shard->key_census);
    if (shard->key_census) shard->key_census->credit_us = CREDIT_MAX_US;
}

size_t census_bytes(const struct shard *shard)
{
    return shard->key_census ? sizeof *shard->key_census : 0;
}

void census_free(struct shard *shard)
{
    free(shard->key_census);
    shard->key_census = NULL;
}
