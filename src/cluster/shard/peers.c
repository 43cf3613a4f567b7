/* The service, and its sink: this node's own writes become changes for the others. See peers.h. */
#include "cluster/shard/peers.h"

#include "base/crc.h"
#include "base/mutant.h"
#include "base/shares.h"
#include "cluster/home/shard/service.h"
#include "command/string/msetex.h"
#include "crdt/partition/shortcut/prefetch.h"
#include "session/relay.h"
#include "shard/backpressure.h"
#include "shard/pubsub/counts.h"
#include "shard/pool.h"

#define UNFRAMED_LEAST (256U << 10) /* so much in a lane is never too much */

#define STREAM_ID_STARTS 8 /* a node's share of the low bits that make generated stream IDs unique */

/* ---- changes ---- */

static void set_dirty(struct peers_shard *own)
{
    if (!own->is_dirty) sink_set_dirty(own->shard, &peers_service);
    own->is_dirty = true;
}

void peers_add_entry(struct peers_shard *own, unsigned partition, const struct frame_entry *entry,
                     bool has_seen_more)
{
    struct cluster *cluster = own->cluster;
    frame_add(&cluster->epochs, own->lane, (uint16_t)partition, ++cluster->partitions[partition].sequence,
              entry, has_seen_more);
    own->added_bytes += entry->bytes.len + FRAME_ENTRY_OVERHEAD;
    set_dirty(own);
}

static void lose_entry(struct peers_shard *own)
{
    own->lane->is_open = true;
    own->lane->lost = true;
    set_dirty(own);
}

void peers_emit(void *context, struct crdt *crdt, struct slice change, struct slice seen, bool has_seen_more)
{
    struct partition *partition = crdt_partition(crdt);
    struct peers_shard *own = peers_state(shard_of_env(partition->env));
    const uint64_t bytes = change.len + FRAME_ENTRY_OVERHEAD;
    bitmap_add(&own->changed, partition->id);
    own->cluster->partitions[partition->id].last_dot = change.ptr ? crdt_change_dot(change) : 0;
    own->change_bytes += bytes;
    if (UNLIKELY(own->change_bytes > PEERS_BULK_LEAST) && peers_bulk_takes(own, partition, bytes))
        set_dirty(own);
    else if (LIKELY(change.ptr != NULL))
        peers_add_entry(own, partition->id, &(struct frame_entry){FRAME_CHANGE, seen, change}, has_seen_more);
    else
        lose_entry(own);
}

void peers_notify(void *context, struct crdt *crdt, struct slice dots, struct slice notice)
{
    const struct partition *partition = crdt_partition(crdt);
    peers_add_entry(peers_state(shard_of_env(partition->env)), partition->id,
                    &(struct frame_entry){FRAME_BARRIER, dots, notice}, true);
}

void peers_add_barrier(struct peers_shard *own, unsigned partition)
{
    buffer_clear(&own->scratch);
    crdt_export_seen(own->cluster->partitions[partition].crdt, &own->scratch);
    shared_add(&own->cluster->changed, partition);
    if (own->scratch.failed)
        lose_entry(own);
    else if (buffer_len(&own->scratch))
        peers_add_entry(own, partition,
                        &(struct frame_entry){FRAME_BARRIER, buffer_contents(&own->scratch), SLICE("")},
                        true);
}

/* The channel's partition is held. */
static void published(struct command_context *ctx, enum topic_kind kind)
{
    struct peers_shard *own = peers_state(ctx->shard);
    const struct slice channel = ctx->argv[1];
    struct buffer bytes = {0};
    const unsigned partition = PARTITION_OF_SLOT(key_slot(channel.ptr, channel.len));
    if (!own->has_served) atomic_fetch_add(&own->cluster->early_messages, 1);
    if (ctx->session) ctx->session->messages.has_streamed = true;
    write_string(&bytes, channel);
    buffer_append(&bytes, ctx->argv[2].ptr, ctx->argv[2].len);
    const struct frame_entry entry = {kind == TOPIC_SHARD_CHANNEL ? FRAME_SHARD_MESSAGE : FRAME_MESSAGE,
                                      SLICE(""), buffer_contents(&bytes)};
    if (bytes.failed)
        lose_entry(own);
    else
        peers_add_entry(own, partition, &entry, false);
    buffer_free(&bytes);
}

/* ---- the sink ---- */

/* Not item_is_expired(), which is false during a join. */
static bool is_past_expiry(const struct item *item, const struct store_env *env)
{
    return item && item_deadline(item) != ITEM_NO_DEADLINE && item_deadline(item) < env->now_ms;
}

/* A collection that becomes empty has been counted by its elements. */
static bool is_difference(const struct record *record, const struct store_env *env)
{
    if (record->op != RECORD_KEY_DELETE && record->op != RECORD_HASH_REMOVE) return true;
    if (env->changed && is_past_expiry(env->changed->item, env)) return false;
    return record->op == RECORD_KEY_DELETE ? record_arg_int(record, 0) != RECORD_EMPTIED
                                           : record_arg_int(record, 1) != RECORD_EXPIRED;
}

static void count_joined_key(struct peers_shard *own, const struct record *record)
{
    const uint64_t hash = key_hash(shard_env(own->shard), record->key);
    if (!is_difference(record, shard_env(own->shard))) return;
    if (!own->joined_keys) peers_note_joined_key(own, record);
    own->joined_keys += hash != own->joined_hash;
    own->joined_hash = hash;
}

static bool take_record(struct shard *shard, void *state, struct record *record)
{
    struct peers_shard *own = state;
    const struct cluster_partition *part = &own->cluster->partitions[record->partition];
    if (UNLIKELY(record->partition_index != record->partition)) {
        home_take_record(shard, record);
        return false;
    }
    for (struct followed_image *followed = part->images; UNLIKELY(followed != NULL);
         followed = followed->next)
        image_follow(&followed->image, record);
    home_note_stray(shard, own->cluster, record);
    if (UNLIKELY(!part->is_active)) return false;
    if (UNLIKELY(own->is_visiting && part->receiver)) count_joined_key(own, record);
    if (UNLIKELY(part->hot_table != NULL))
        own->lane->wakes |= hot_note_change(own->cluster, record, shard_monotonic_us(shard));
    bitmap_add(&own->changed, record->partition);
    own->is_dirty = true;
    crdt_capture(part->crdt, record);
    return true;
}

/* The cluster thread may get too little CPU time to make frames of it. */
static bool is_lane_full(const struct peers_shard *own)
{
    if (LIKELY(own->unframed_bytes <= UNFRAMED_LEAST)) return false;
    const uint64_t share = pool_share_bytes(own->shard, SHARE_LANES);
    return own->unframed_bytes > share / atomic_load(&shard_node(own->shard)->shard_count) &&
           atomic_load(&own->cluster->epochs.now) == own->unframed_position;
}

/* A peer has granted no further byte (stream/credit.c). */
static bool lacks_credit(struct cluster *cluster, uint64_t spent_bytes)
{
    const uint64_t limit = atomic_load_explicit(&cluster->credit_limit, memory_order_relaxed);
    return UNLIKELY(limit != 0) &&
           atomic_fetch_add(&cluster->spent_bytes, spent_bytes) + spent_bytes + 1 >= limit;
}

static void end_lane(struct peers_shard *own)
{
    struct cluster *cluster = own->cluster;
    struct cluster_shard *shared = &cluster->shards[shard_index(own->shard)];
    struct session *session = dispatch_current_session(own->shard);
    if (UNLIKELY(atomic_load_explicit(&shard_node(own->shard)->units_are_void, memory_order_relaxed))) {
        log_chunks_free(&cluster->epochs, &own->lane->open); /* half a script, as the node stops */
        own->lane->is_open = false;
        return;
    }
    const uint64_t position = log_lane_end(&cluster->epochs, own->lane);
    if (UNLIKELY(atomic_load_explicit(&own->lane->lost, memory_order_relaxed))) {
        atomic_store(&shared->lost_position, position);
        atomic_store(&own->lane->lost, false);
    }
    atomic_store_explicit(&shared->position, position, memory_order_release);
    if (session) session->told = position;
    own->unframed_bytes = own->added_bytes + (position == own->unframed_position ? own->unframed_bytes : 0);
    own->unframed_position = position;
    if (lacks_credit(cluster, own->added_bytes)) backpressure_raise(own->shard, QUEUE_FRAMES);
    own->added_bytes = 0;
    if (LIKELY(!is_lane_full(own))) return;
    backpressure_raise(own->shard, QUEUE_FRAMES);
    if (!atomic_exchange(&cluster->has_full_lane, true)) own->lane->wakes = true;
}

/* For the client of a proxy (cluster/forward/survivors.c). */
static void note_dot(const struct peers_shard *own, struct session_relay *relay, unsigned partition)
{
    const struct relay_dot made = {own->cluster->partitions[partition].last_dot, (uint8_t)partition};
    if (made.dot) buffer_append(&relay->dots, &made, sizeof made);
    relay->dots.failed |= own->lane->lost;
}

/* Its write is among all that the node has done in those partitions. */
static void client_was_served(struct shard *shard, struct session *session)
{
    struct peers_shard *own = peers_state(shard);
    if (!own->cluster) return;
    const struct bitmap256 written = bitmap_and(session->held, own->map->served);
    for (int p = bitmap_next(&written, 0); p >= 0; p = bitmap_next(&written, (unsigned)p + 1))
        if (session->flags & SESSION_PROXY && session->relay) note_dot(own, session->relay, (unsigned)p);
    session->written = bitmap_or(session->written, written);
    session->told = peers_own_position(own->cluster);
}

/* After an operation on several partitions has ended in the lane: see repair/pass.c. */
static void tie_partitions(struct peers_shard *own)
{
    const uint64_t position = atomic_load(&own->cluster->shards[shard_index(own->shard)].position);
    if (MUTANT(move_is_untied)) return;
    for (int p = bitmap_next(&own->changed, 0); p >= 0; p = bitmap_next(&own->changed, (unsigned)p + 1)) {
        own->cluster->partitions[p].tie = position;
        if (own->is_bulk) own->cluster->partitions[p].large_tie = position;
    }
}

static void commit(struct shard *shard, void *state)
{
    struct peers_shard *own = state;
    unsigned count = 0, last = 0;
    struct session *session = dispatch_current_session(shard);
    for (unsigned word = 0; word < 4; word++) {
        for (uint64_t bits = own->changed.words[word]; bits; bits &= bits - 1) {
            const unsigned p = word * 64 + (unsigned)__builtin_ctzll(bits);
            count++;
            last = p;
            if (session) bitmap_add(&session->written, p);
            crdt_commit(own->cluster->partitions[p].crdt);
            shared_add(&own->cluster->changed, p);
            if (session && session->flags & SESSION_PROXY && session->relay) note_dot(own, session->relay, p);
        }
    }
    const bool ties = count > 1 && own->change_bytes;
    if (UNLIKELY(own->is_bulk))
        peers_bulk_seal(own);
    else if (ties)
        peers_add_entry(own, last, &(struct frame_entry){FRAME_BARRIER, SLICE(""), SLICE("")}, true);
    if (own->lane->is_open) end_lane(own);
    if (ties) tie_partitions(own);
    if (UNLIKELY(own->is_bulk)) peers_bulk_end(own);
    own->changed = (struct bitmap256){0};
    own->change_bytes = 0;
    own->is_dirty = false;
    own->since_ms = shard_env(shard)->floor_ms;
}

/* The operation stands still while others run, and other nodes get it whole. */
static void suspend(struct shard *shard, void *state, struct session_unit *whole)
{
    struct peers_shard *own = state;
    if (MUTANT(unit_told_in_parts) && own->lane->is_open) end_lane(own);
    whole->untold = (struct session_untold){.next = own->suspended,
                                            .first = own->lane->open.first,
                                            .last = own->lane->open.last,
                                            .changed = own->changed,
                                            .change_bytes = own->change_bytes,
                                            .is_bulk = own->is_bulk,
                                            .since_ms = own->since_ms,
                                            .is_suspended = true,
                                            .is_open = own->lane->is_open,
                                            .is_lost = own->lane->lost};
    own->suspended = &whole->untold;
    own->lane->open = (struct log_chunks){0};
    own->lane->is_open = own->is_dirty = own->is_bulk = false;
    own->change_bytes = 0;
    own->changed = (struct bitmap256){0};
    own->since_ms = shard_env(shard)->floor_ms;
}

static bool resume(struct shard *shard, void *state, struct session_unit *whole)
{
    struct peers_shard *own = state;
    struct session_untold *untold = &whole->untold;
    if (!untold->is_suspended) return false;
    struct session_untold **at = &own->suspended;
    while (*at != untold) at = &(*at)->next;
    *at = untold->next;
    CHECK(!own->is_dirty);
    log_chunks_free(&own->cluster->epochs, &own->lane->open); /* empty: kept for the next operation */
    own->lane->open = (struct log_chunks){untold->first, untold->last};
    own->lane->is_open = untold->is_open;
    if (untold->is_lost) own->lane->lost = true;
    own->changed = untold->changed;
    own->change_bytes = untold->change_bytes;
    own->is_bulk = untold->is_bulk;
    own->since_ms = untold->since_ms;
    own->is_dirty = true;
    *untold = (struct session_untold){0};
    return true;
}

static int64_t suspended_since_ms(const struct peers_shard *own)
{
    int64_t since_ms = INT64_MAX;
    for (const struct session_untold *untold = own->suspended; untold; untold = untold->next)
        if (untold->since_ms < since_ms) since_ms = untold->since_ms;
    return since_ms;
}

/* ---- commands ---- */

static bool is_claim(const struct command_context *ctx)
{
    if (ctx->in_script || (ctx->command->handler != cmd_set && ctx->command->handler != cmd_msetex))
        return true;
    const int options_at = ctx->command->handler == cmd_set ? 3 : msetex_options_at(ctx->argv, ctx->argc);
    for (int i = options_at; options_at && i < ctx->argc; i++)
        if (command_arg_is(ctx, i, "NX") || command_arg_is(ctx, i, "IFEQ") || command_arg_is(ctx, i, "IFDEQ"))
            return true;
    return false;
}

static __attribute__((noinline)) void note_claims(const struct shard *shard,
                                                  const struct command_context *ctx)
{
    struct command_keys keys;
    command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++) {
        for (uint32_t k = 0; k < range->count; k++) {
            const struct slice name = ctx->argv[range->first + k * range->step];
            if (home_keys_classify(ctx->home_keys, name) == KEY_ORDINARY)
                claims_note(&shard_node(shard)->cluster->claims, ctx->db, name, shard_monotonic_us(shard));
        }
    }
}

static bool reserve(const struct shard *shard, const struct session *session,
                    const struct command_context *ctx)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct bitmap256 partitions = {0};
    if (UNLIKELY(ctx->served != NULL) &&
        !(ctx->partition && partition_is_served(ctx->partition, ctx->served)) &&
        !dispatch_is_served(shard, ctx->command, ctx->argv, ctx->argc))
        return false;                                              /* M1 of map.h */
    if (UNLIKELY(ctx->uses_home) && !ctx->env->peers) return true; /* it has only home keys */
    if ((ctx->command->flags & COMMAND_CLAIMS || ctx->in_script) && is_claim(ctx)) note_claims(shard, ctx);
    if (ctx->partition) return crdt_reserve(cluster->partitions[ctx->partition->id].crdt);
    dispatch_partitions(shard, session, ctx->command, ctx->argv, ctx->argc, &partitions);
    for (int p = bitmap_next(&partitions, 0); p >= 0; p = bitmap_next(&partitions, (unsigned)p + 1))
        if (!crdt_reserve(cluster->partitions[p].crdt)) return false;
    return true;
}

/* Before the partition's first visit an eviction would leave no note, and look like a removal.
 * Data without dots may go: it waits for that visit until its cluster is founded. */
static bool may_evict(const struct shard *shard, const struct partition *partition)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster || LIKELY(cluster->partitions[partition->id].is_active) || partition->has_one_writer)
        return true;
    struct buffer seen = {0};
    crdt_export_seen(cluster->partitions[partition->id].crdt, &seen);
    const bool has_dots = seen.failed || buffer_len(&seen);
    buffer_free(&seen);
    if (!has_dots) atomic_store(&cluster->adoption.has_evicted, true);
    return !has_dots;
}

static void prefetch(const struct shard *shard, const struct request *batch, uint32_t count)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    const struct crdt *written[BATCH_MAX];
    unsigned writes = 0;
    for (const struct request *request = batch; request < batch + count; request++) {
        if (!request->staged || !(request->command->flags & COMMAND_WRITE)) continue;
        __builtin_prefetch(&cluster->partitions[request->partition].crdt);
        prefetch_to_write(&cluster->partitions[request->partition].sequence);
        written[writes] = cluster->crdt.partitions[request->partition];
        crdt_prefetch_capture(written[writes++]);
    }
    for (unsigned i = 0; i < writes; i++) crdt_prefetch_indirect(written[i], false);
}

static const char *refuse(const struct shard *shard, const struct session *session,
                          const struct command *command)
{
    if (!service_needs_data(session, command)) return NULL;
    if (command->handler == cmd_cluster_meet || command->handler == cmd_cluster_create ||
        command->handler == cmd_cluster_merge || command->handler == cmd_cluster_forget)
        return NULL; /* they may end its wait */
    const struct identity_shared *identity = &peers_state(shard)->cluster->identity;
    const enum founding_stage stage = atomic_load(&identity->stage);
    if (stage != FOUNDING_LOADING && stage != FOUNDING_MEMBER)
        return "LOADING This node is not a member of a cluster yet. See cluster_waits_for in INFO cluster";
    if (peers_state(shard)->has_served && !peers_state(shard)->serves)
        return "LOADING This node is catching up with its cluster in causal order";
    if (atomic_load(&peers_state(shard)->cluster->wholeness.is_stranded))
        return "LOADING This node lacks data of unreachable members. Start one, or CLUSTER FORGET those that "
               "are lost";
    return "LOADING This node is joining its cluster, and has not got all data yet";
}

/* ---- the event loop ---- */

static void start(struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return;
    own->shard = shard;
    own->cluster = cluster;
    own->lane = &cluster->lanes[shard_index(shard)];
    peers_take_map(own);
    atomic_fetch_or(&cluster->lanes_used, UINT64_C(1) << shard_index(shard));
    shard_env(shard)->peers = &cluster->crdt.hooks;
    shard_env(shard)->replica = (uint16_t)(cluster->node * STREAM_ID_STARTS +
                                           cluster_origin(cluster) / ORIGIN_NODES % STREAM_ID_STARTS);
    service_set_active(shard, &peers_service, true);
    service_set_gate(shard, &peers_service, true);
    sink_set_open(shard, &peers_service, true);
    shard_set_mode(shard, SHARD_INCOMPLETE, true);
    shard_set_mode(shard, SHARD_IS_WOKEN, true);
}

static void stop(struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    if (own->serves && shard_node(shard)->cluster) peers_causal_follow_gate(own, false);
    if (own->map) peers_return_map(own);
    peers_free_fibers(own);
    buffer_free(&own->scratch);
    buffer_free(&own->used);
}

static void configure(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    if (cluster && shard_index(shard) == 0) peers_configure(shard_node(shard), shard_config(shard));
}

static bool delays_stop(const struct shard *shard)
{
    return !bitmap_is_empty(&peers_state(shard)->pinned) || peers_state(shard)->paused_job ||
           peers_bulk_delays_stop(shard);
}

static void begin(struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    struct cluster *cluster = own->cluster;
    if (UNLIKELY(!own->has_reported_thread)) peers_report_thread(own);
    if (UNLIKELY(own->awaits_acks || own->awaits_positions)) peers_answer_waiters(own);
    own->since_ms = cluster_iteration_begins(cluster, shard_index(shard), suspended_since_ms(own));
    shard_env(shard)->floor_ms = own->since_ms;
    bool serves = atomic_load(&cluster->serves); /* first: the map with which it serves is there by then */
    if (UNLIKELY(atomic_load(&cluster->shards[shard_index(shard)].map) != NULL)) peers_take_map(own);
    if (UNLIKELY(serves != own->serves)) {
        if (cluster->is_causal) serves = peers_causal_follow_gate(own, serves);
        own->serves = serves;
        if (serves && !own->has_served) shared_merge(&cluster->work, bitmap_all()); /* for their wheels */
        if (serves && !own->has_served && shard_index(shard) == 0) peers_want_counters(own);
        own->has_served |= serves;
        service_set_gate(shard, &peers_service, !serves);
        shard_set_mode(shard, SHARD_INCOMPLETE, !serves);
    }
    peers_defer_eviction(own);
    const bool has_no_room = is_lane_full(own) || lacks_credit(cluster, 0);
    backpressure_set(shard, QUEUE_FRAMES, has_no_room ? QUEUE_STOPS_CLIENTS : QUEUE_HAS_ROOM);
    /* Until then its clock may be far off, and nothing must expire by that: see expire_now_ms(). */
    if (UNLIKELY(!own->has_served)) {
        shard_env(shard)->floor_ms = INT64_MIN;
        shard_skip_expiry(shard);
    }
    /* Last: a shard that sees the node serve also sees the time that it has taken from its cluster. */
    shard_set_time(shard, cluster_time_us(cluster, shard_now_us(shard), shard_monotonic_us(shard)));
}

static void background(struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    peers_share_use(own);
    peers_visit_some(shard);
    if (shard_index(shard) == 0) peers_make_room(own);
    if (shard_index(shard) == 0) peers_sources_run(shard);
    if (UNLIKELY(own->cluster->is_causal) && shard_index(shard) == 0) peers_causal_run(own);
}

static void end(struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    struct cluster *cluster = own->cluster;
    cluster_iteration_ends(cluster, shard_index(shard), suspended_since_ms(own));
    if (shard_index(shard) == 0) peers_report_vitals(own);
    own->lane->wakes |= counts_take_news(cluster->subscribers);
    if (LIKELY(!own->lane->wakes)) return;
    own->lane->wakes = false;
    cluster_ask(cluster, shard_io(shard));
}

static int64_t due_us(const struct shard *shard)
{
    const struct peers_shard *own = peers_state(shard);
    if (own->has_new_waiter) return SERVICE_AT_ONCE;
    return buffer_len(&own->used) && own->used_due_us < own->due_us ? own->used_due_us : own->due_us;
}

/* ---- any thread ---- */

static int64_t adjust_clock_us(const struct node *node, struct io *io, int64_t wall_us)
{
    return node->cluster ? cluster_time_us(node->cluster, wall_us, io_monotonic_us(io)) : wall_us;
}

static int64_t buffered_bytes(const struct node *node)
{
    if (!node->cluster) return 0;
    return (int64_t)cluster_memory_bytes(node->cluster) - atomic_load(&node->pool.metadata_bytes);
}

static int64_t count_good_replicas(const struct node *node)
{
    return node->cluster ? atomic_load(&node->cluster->good_replicas) : 0;
}

static bool lacks_data(const struct node *node)
{
    return node->cluster && wholeness_is_first_copy(node->cluster);
}

static const struct change_sink sink = {
    .annotate = take_record, .commit = commit, .suspend = suspend, .resume = resume};

const struct service peers_service = {
    .state_bytes = sizeof(struct peers_shard),
    .sink = &sink,
    .start = start,
    .stop = stop,
    .configure = configure,
    .delays_stop = delays_stop,
    .client_waits = peers_client_waits,
    .client_was_served = client_was_served,
    .count_copies = peers_count_copies,
    .count_good_replicas = count_good_replicas,
    .sources_changed = peers_sources_changed,
    .buffered_bytes = buffered_bytes,
    .lacks_data = lacks_data,
    .adjust_clock_us = adjust_clock_us,
    .due_us = due_us,
    .begin = begin,
    .background = background,
    .end = end,
    .prefetch = prefetch,
    .reserve = reserve,
    .may_evict = may_evict,
    .published = published,
    .refuse = refuse,
};
