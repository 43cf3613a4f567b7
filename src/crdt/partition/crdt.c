/* A partition's replicated state: its life, its clock and its vectors. See crdt.h. */
#include "crdt/partition/large/removed.h"
#include "crdt/partition/queue/queue.h"

#include <stdlib.h>

#define VECTOR_COUNT  25
#define SCRATCH_COUNT 8

static void list_vectors(struct crdt *crdt, struct vector *all[VECTOR_COUNT])
{
    struct vector *const vectors[VECTOR_COUNT] = {&crdt->seen,
                                                  &crdt->stability.stable,
                                                  &crdt->stability.everywhere,
                                                  &crdt->checkpoint,
                                                  &crdt->missing.all,
                                                  &crdt->missing.settled,
                                                  &crdt->their_seen,
                                                  &crdt->key_behind,
                                                  &crdt->key_missing,
                                                  &crdt->known,
                                                  &crdt->their_known,
                                                  &crdt->their_missing.all,
                                                  &crdt->their_behind,
                                                  &crdt->their_missing.settled,
                                                  &crdt->queue.floor,
                                                  &crdt->queue.others,
                                                  &crdt->queue.common,
                                                  &crdt->queue.files[0].dots,
                                                  &crdt->queue.files[1].dots,
                                                  &crdt->sums.checkpoint,
                                                  &crdt->flush_index.checkpoint,
                                                  &crdt->flush_index.base,
                                                  &crdt->flush_stable,
                                                  &crdt->confirmed,
                                                  &crdt->present.seen};
    memcpy(all, vectors, sizeof vectors);
}

static void free_scratch(struct crdt *crdt, size_t above_bytes)
{
    struct buffer *const all[SCRATCH_COUNT] = {&crdt->stash.bytes,   &crdt->deferred,     &crdt->text,
                                               &crdt->encoded,       &crdt->copy,         &crdt->change,
                                               &crdt->logged_vector, &crdt->changed_cells};
    for (size_t i = 0; i < SCRATCH_COUNT; i++)
        if ((size_t)(all[i]->end - all[i]->begin) > above_bytes) buffer_free(all[i]);
}

void crdt_node_init(struct crdt_node *node, uint64_t origin)
{
    node->self = origins_meet(&node->origins, origin);
    CHECK(node->self);
    node->large_cells = LIMIT(large_cells);
    node->span_bytes = LIMIT(span_bytes);
    capture_set_hooks(node);
}

struct crdt *crdt_create(struct crdt_node *node, struct partition *partition,
                         const struct slab_memory *memory)
{
    CHECK(partition_count_hint(partition, false) == 0);
    struct crdt *crdt = aligned_alloc(alignof(struct crdt), sizeof *crdt);
    if (!crdt) return NULL;
    memset(crdt, 0, sizeof *crdt);
    if (!partition_init(&crdt->side, partition->id, partition->databases, memory, partition->limit_bytes)) {
        free(crdt);
        return NULL;
    }
    crdt->side.slab.is_tight = true; /* nothing else returns its free pages to the kernel */
    crdt->side_env = (struct store_env){.expiry_paused = true, .no_touch = true};
    partition_hold(&crdt->side, &crdt->side_env);
    crdt->node = node;
    crdt->origins = &node->origins;
    crdt->partition = partition;
    crdt->self = node->self;
    crdt->has_seen_more = true;
    crdt->causes.next_expiry_ms = crdt->kept_waits_ms = INT64_MAX;
    crdt->present.clock_ms = crdt->everywhere_ms = INT64_MIN;
    crdt->passes.everywhere_ms = crdt->passes.expired_ms = INT64_MIN;
    crdt->stability = (struct stability){.clock_ms = INT64_MIN, .own_seen = &crdt->seen, .self = node->self};
    crdt->members = UINT64_MAX; /* until it is told: nothing is stable */
    partition->slab.has_meta = true;
    node->partitions[partition->id] = crdt;
    if (crdt_reserve(crdt)) return crdt;
    crdt_destroy(crdt);
    return NULL;
}

void crdt_destroy(struct crdt *crdt)
{
    struct vector *vectors[VECTOR_COUNT];
    if (!crdt) return;
    flush_index_clear(&crdt->flush_index);
    queue_clear(crdt);
    list_vectors(crdt, vectors);
    for (size_t i = 0; i < VECTOR_COUNT; i++) vector_free(vectors[i]);
    for (size_t node = 0; node < ORIGIN_NODES; node++) {
        if (crdt->stability.reports[node]) vector_free(&crdt->stability.reports[node]->seen);
        free(crdt->stability.reports[node]);
    }
    free_scratch(crdt, 0);
    buffer_free(&crdt->side_name);
    buffer_free(&crdt->context);
    buffer_free(&crdt->deferred_keys);
    buffer_free(&crdt->sums.newer);
    buffer_free(&crdt->sums.older);
    buffer_free(&crdt->large.keys);
    buffer_free(&crdt->passes.record);
    removed_free_all(crdt);
    free(crdt->history);
    partition_destroy(&crdt->side);
    crdt->node->partitions[crdt->partition->id] = NULL;
    free(crdt);
}

static __attribute__((noinline)) bool reserve_vectors(struct crdt *crdt, uint32_t last_alias)
{
    struct vector *vectors[VECTOR_COUNT];
    list_vectors(crdt, vectors);
    for (size_t i = 0; i < VECTOR_COUNT; i++)
        if (!vector_reserve(vectors[i], last_alias)) return false;
    crdt->reserved_alias = last_alias;
    return true;
}

bool crdt_reserve(struct crdt *crdt)
{
    const uint32_t last_alias = origins_last_alias(crdt->origins);
    return LIKELY(last_alias == crdt->reserved_alias) || reserve_vectors(crdt, last_alias);
}

void crdt_watch(struct crdt *crdt, crdt_watcher *watch, void *context)
{
    crdt->watch = watch;
    crdt->watch_context = context;
}

void crdt_follow_cells(struct crdt *crdt, bool begins)
{
    crdt->cell_followers += begins ? 1 : -1;
}

void crdt_allow_pauses(struct crdt *crdt, void (*pause)(void *context), void *context)
{
    crdt->pause = pause;
    crdt->pause_context = context;
    crdt->cells_counted = 0;
}

unsigned crdt_take_cell_count(struct crdt *crdt)
{
    const unsigned count = crdt->cells_counted;
    crdt->cells_counted = 0;
    return count;
}

void crdt_offer_pause(struct crdt *crdt)
{
    crdt->cells_counted = 0;
    if (!crdt->pause || crdt->is_paused) return;
    crdt->is_paused = true;
    crdt->pause(crdt->pause_context);
    crdt->is_paused = false;
}

void crdt_trim(struct crdt *crdt)
{
    free_scratch(crdt, SCRATCH_KEPT_BYTES);
    /* It keeps room for the longest name in the side table: see side.c. */
    if ((size_t)(crdt->side_name.end - crdt->side_name.begin) > SCRATCH_KEPT_BYTES &&
        partition_count_hint(&crdt->side, false) == 0)
        buffer_free(&crdt->side_name);
}

void crdt_set_passive(struct crdt *crdt, bool is_passive)
{
    crdt->is_applying = is_passive;
}

struct partition *crdt_partition(const struct crdt *crdt)
{
    return crdt->partition;
}

bool crdt_has_missing(const struct crdt *crdt)
{
    return !bitmap_is_empty(&crdt->missing.dbs);
}

uint64_t crdt_own_time(const struct crdt *crdt)
{
    return vector_time(&crdt->seen, crdt->node->self);
}

static void set_self(struct crdt *crdt, uint16_t alias)
{
    crdt->self = crdt->stability.self = alias;
    crdt->is_self_kept = crdt->has_context = false;
    crdt->has_seen_more = true;
}

void crdt_reuse_origin(struct crdt *crdt, uint16_t alias)
{
    CHECK(dot_node(crdt->origins, alias) == dot_node(crdt->origins, crdt->node->self));
    const bool lacks_dropped =
        dot_alias(crdt->dropped_dot) == alias && !vector_covers(&crdt->seen, crdt->dropped_dot);
    if (!lacks_dropped) set_self(crdt, alias);
}

void crdt_end_reuse(struct crdt *crdt)
{
    if (crdt->self == crdt->node->self) return;
    crdt->dropped_dot = dot_make(vector_time(&crdt->seen, crdt->self), crdt->self);
    set_self(crdt, crdt->node->self);
}

bool crdt_has_seen(const struct crdt *crdt, struct slice seen)
{
    return vector_covers_all(&crdt->seen, seen);
}

bool crdt_can_unfold(const struct crdt *crdt, const struct vector *gained, struct slice context)
{
    struct context_fold fold;
    context_split(context, &fold);
    if (!gained && crdt->their_context.is_valid && context_fold_equal(crdt->their_context.fold, fold))
        return true;
    return context_fold_matches(crdt->origins, &crdt->seen, gained ? gained : &(struct vector){0}, context);
}

/* The origin has ended, and all members in reach have reported the same entry for it. */
static bool may_fold(const void *user, uint16_t alias)
{
    const struct crdt *crdt = user;
    const unsigned node = dot_node(crdt->origins, alias);
    const struct member_report *report = crdt->stability.reports[node];
    if (vector_time(&crdt->present.seen, alias) != crdt->seen.times[alias]) return false;
    if (alias == crdt->self || alias == atomic_load(&crdt->node->reused[node])) return false;
    if (node == dot_node(crdt->origins, crdt->node->self)) return alias != crdt->node->self;
    return !(crdt->members >> node & 1) || (report && report->alias && report->alias != alias);
}

bool crdt_write_context(struct crdt *crdt)
{
    buffer_clear(&crdt->context);
    context_write(crdt->origins, &crdt->seen, may_fold, crdt, &crdt->context);
    crdt->has_context = !crdt->context.failed;
    return crdt->has_context;
}

uint64_t crdt_side_bytes(const struct crdt *crdt)
{
    return partition_memory(&crdt->side);
}

uint64_t crdt_side_entries(const struct crdt *crdt)
{
    return partition_count_hint(&crdt->side, false);
}

uint64_t crdt_side_records(const struct crdt *crdt)
{
    return atomic_load_explicit(&crdt->unsettled_keys, memory_order_relaxed);
}

uint64_t crdt_queued_records(const struct crdt *crdt)
{
    return atomic_load_explicit(&crdt->queue.pending, memory_order_relaxed);
}

struct applying crdt_enter(struct crdt *crdt)
{
    struct store_env *env = crdt->partition->env;
    struct applying before = {crdt->is_applying, env->expiry_paused, env->expired_stay};
    crdt->is_applying = env->expiry_paused = true;
    env->expired_stay = false;
    crdt->stash.kind = STASH_NONE;
    return before;
}

void crdt_leave(struct crdt *crdt, struct applying before)
{
    struct store_env *env = crdt->partition->env;
    crdt->is_applying = before.was_applying;
    env->expiry_paused = before.was_paused;
    env->expired_stay = before.did_stay;
    env->is_muted = false;
}

uint64_t crdt_next_dot(struct crdt *crdt)
{
    if (UNLIKELY(crdt->derivation != NULL)) return derived_next_dot(crdt);
    uint64_t wall = dot_time_of_ms(crdt->partition->env->now_ms);
    crdt->clock = wall > crdt->clock ? wall : crdt->clock + 1;
    if (UNLIKELY(!crdt->is_self_kept))
        crdt->is_self_kept = origins_intern(&crdt->node->origins, crdt->origins->ids[crdt->self]);
    return dot_make(crdt->clock, crdt->self);
}

void crdt_forget_expiry(struct crdt *crdt, struct expiry *expiry)
{
    if (!expiry->dot || !vector_covers(&crdt->stability.everywhere, expiry->dot)) return;
    if (expiry->rank > crdt->forgotten) crdt->forgotten = expiry->rank;
    *expiry = EXPIRY_UNSET;
}

/* ---- named cells ---- */

void named_cell_write(enum item_type type, struct slice name, const struct cell *cell, struct buffer *out)
{
    write_byte(out, type);
    write_string(out, name);
    cell_write_string(cell, out);
    out->failed |= cell->failed;
}

bool named_walk_next(const struct crdt *crdt, struct named_walk *at)
{
    if (!named_cell_next(&at->reader, &at->named)) return false;
    cell_init(&at->cell, crdt->origins);
    cell_decode(&at->cell, at->named.bytes, nullptr);
    return true;
}

bool named_cell_next(struct reader *reader, struct named_cell *named)
{
    if (!reader_has_more(reader)) return false;
    named->type = read_byte(reader);
    named->name = read_string(reader);
    named->bytes = read_string(reader);
    return !reader->failed;
}

void cell_decode(struct cell *cell, struct slice bytes, const struct cell_shown *shown)
{
    struct reader reader = reader_of(bytes);
    cell_read(cell, &reader, shown);
    CHECK(!reader.failed);
}
