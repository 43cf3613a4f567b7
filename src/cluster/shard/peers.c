/* See peers.h. */
#include "cluster/shard/peers.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/crc.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "config/config_text.h"
#include "session/waiter.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "cluster/shard/peers_warm.h"
#include "shard/take.h"
#include "store/replay/apply.h"
#include "store/follow.h"
#include "store/internal.h"

#define STEP_US       500          /* of a turn, for what others have changed */
#define CHANGES_AHEAD 16           /* are read before the first of them is put in */
#define SETTLE_US     10000        /* between two sweeps over partitions that have something unsettled */
#define RETRY_US      1000         /* until a partition that was busy is tried again */
#define SETTLE_BYTES  (256u << 10) /* of the index: then a sweep goes on in the next turn */
#define COPY_LEAST    4096         /* bytes of a copy in a turn, some 25 us; */
#define COPY_PER_US   48           /* ... more, for each that the turn has taken so far */
#define COPY_SHARE    4            /* of a shard's time, */
#define COPY_SAVED_US 2000         /* ... which it may have saved for so long */
#define TURN_US       2            /* without anything to do */
#define BEHIND_MS     3000         /* the horizon of an idle cluster is not as old */
#define PIECES_MAX    (16u << 20)  /* bytes on their way out: copies wait above that */

/* ---- what is changed here ---- */

static bool is_eviction(const struct record *record)
{
    return record->op == RECORD_KEY_DELETE && record_arg_int(record, 0) == RECORD_EVICTED;
}

/* A transaction may still run when the others have given this node up: what it changes returns later. */
static struct merge *merge_of(const struct shard *shard, uint16_t partition)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct merge *merge = &cluster->places[partition].merge;
    bool ends = !merge->clock.replica && !merge->puts && atomic_load(&cluster->has_served) &&
                !shard_has_mode(shard, SHARD_LOADING);
    if (peers_state(shard)->tells || ends) merge_set_replica(merge, shard_env(shard)->replica);
    return merge;
}

/* The log would take it for what another node has done. */
static void note_effect(const struct shard *shard, struct cluster_place *place, struct record *record)
{
    const struct record *cause = shard_env(shard)->applied;
    if (!cause || cause->op == record->op || cause->op == RECORD_STRING_SET ||
        place_mode(place) != PLACE_SERVES)
        return;
    record->flags |= RECORD_EFFECT;
    place->has_effects = true;
}

/* A change of a partition that is held. Stamps it, and tells the others if it was made here. */
static bool peers_tell(struct shard *shard, void *state, struct record *record)
{
    const struct peers_shard *own = state;
    struct cluster *cluster = shard_node(shard)->cluster;
    struct cluster_place *place = &cluster->places[record->partition];
    if (UNLIKELY(record->op == RECORD_HEARD)) {
        if (!record->args_count) peers_add_heard(&place->merge, record);
        return false;
    }
    for (struct cluster_copy *copy = place->copies; copy; copy = copy->next)
        if (copy->has_begun && !MUTANT(copy_misses_changes)) image_follow(&copy->image, record);
    uint8_t db;
    if (UNLIKELY(shard_has_mode(shard, SHARD_LOADING))) peers_recall(shard, place);
    place->lacks_keys |= is_eviction(record);
    struct merge *merge = merge_of(shard, record->partition);
    merge_set_apart(merge, own->is_apart && !place->copies && !place->was_copied);
    if (merge->puts && persist_follows(shard)) note_effect(shard, place, record);
    if (!merge_note(merge, record) || !own->tells) return false;
    uint8_t keyspace = record->keyspace, flags = record->flags;
    CHECK(partition_database_of(shard_node(shard)->partitions[record->partition], record->keyspace, &db));
    record->keyspace = db; /* keyspaces are numbered as each node likes */
    if (UNLIKELY(place->was_copied) && !MUTANT(sums_over_copies)) record->flags |= RECORD_APART;
    place->was_copied = false;
    record->is_no_return = !place->returns.known.ptr;
    frame_tell(&cluster->epochs, &cluster->lanes[shard_index(shard)], record);
    record->keyspace = keyspace;
    record->flags = flags;
    return true;
}

/* So is a message: the channel's partition is held. */
static void peers_publish(struct command_context *ctx, enum topic_kind kind)
{
    struct shard *shard = ctx->shard;
    struct slice channel = ctx->argv[1], message = ctx->argv[2];
    if (!peers_state(shard)->tells) return;
    struct cluster *cluster = shard_node(shard)->cluster;
    struct record record = {.op = RECORD_MESSAGE,
                            .partition = PARTITION_OF_SLOT(key_slot(channel.ptr, channel.len)),
                            .key = channel,
                            .args = {message},
                            .args_count = kind == TOPIC_SHARD_CHANNEL ? 2 : 1};
    struct merge *merge = &cluster->places[record.partition].merge;
    merge_set_replica(merge, shard_env(shard)->replica);
    merge_stamp(merge, &record);
    record.is_no_return = true;
    frame_tell(&cluster->epochs, &cluster->lanes[shard_index(shard)], &record);
    sink_set_dirty(shard, &peers_service);
}

static void note_claim(struct cluster *cluster, const struct command_context *ctx)
{
    if (atomic_load_explicit(&cluster->claim, memory_order_relaxed)) return;
    bool claims = ctx->command->handler != cmd_set;
    for (size_t i = 3; !claims && i < (size_t)ctx->argc; i++) claims = slice_is_word(ctx->argv[i], "nx");
    if (claims) atomic_store(&cluster->claim, ctx->command->full_name);
}

/* Is there room to remember what this command, a write, will change? */
static bool peers_reserve(const struct shard *shard, const struct session *session,
                          const struct command_context *ctx)
{
    struct cluster_place *places = shard_node(shard)->cluster->places;
    if (!ctx->env->replica) return true;
    if (ctx->command->flags & COMMAND_CLAIMS) note_claim(shard_node(shard)->cluster, ctx);
    if (ctx->partition) return merge_reserve(&places[ctx->partition->id].merge);
    struct bitmap256 partitions = {0};
    bool has_room = true;
    dispatch_partitions(shard, session, ctx->command, ctx->argv, ctx->argc, &partitions);
    for (int p = bitmap_next(&partitions, 0); p >= 0 && has_room;
         p = bitmap_next(&partitions, (unsigned)p + 1))
        has_room = merge_reserve(&places[p].merge);
    return has_room;
}

static void peers_unit_ends(struct shard *shard, void *state)
{
    struct peers_shard *own = state;
    struct session *executing = dispatch_current_session(shard);
    struct cluster *cluster = shard_node(shard)->cluster;
    uint64_t epoch = log_lane_end(&cluster->epochs, &cluster->lanes[shard_index(shard)]);
    atomic_store_explicit(&cluster->turns[shard_index(shard)].changed, epoch, memory_order_relaxed);
    if (executing) {
        executing->told = epoch;
        executing->told_as = shard_env(shard)->replica;
    }
    own->untold_since_ms = shard_env(shard)->floor_ms;
}

/* It stands still while others have their turns, and goes on: other nodes get it as a whole. */
static void peers_suspend(struct shard *shard, void *state, struct session_unit *whole)
{
    struct session_untold *unit = &whole->untold;
    struct cluster *cluster = shard_node(shard)->cluster;
    struct log_lane *lane = &cluster->lanes[shard_index(shard)];
    if (!lane->open.first || MUTANT(unit_told_in_parts)) {
        peers_unit_ends(shard, state);
        return;
    }
    *unit = (struct session_untold){peers_state(shard)->suspended, lane->open.first, lane->open.last,
                                    peers_state(shard)->untold_since_ms, shard_env(shard)->replica};
    peers_state(shard)->suspended = unit;
    lane->open = (struct log_chunks){0};
    lane->is_open = false;
    peers_state(shard)->untold_since_ms = shard_env(shard)->floor_ms;
}

static bool peers_resume(struct shard *shard, void *state, struct session_unit *whole)
{
    struct session_untold *unit = &whole->untold;
    if (!unit->first) return false;
    struct cluster *cluster = shard_node(shard)->cluster;
    struct log_lane *lane = &cluster->lanes[shard_index(shard)];
    struct session_untold **at = &peers_state(shard)->suspended;
    while (*at != unit) at = &(*at)->next;
    *at = unit->next;
    CHECK(!sink_is_dirty(shard, &peers_service));
    log_chunks_free(&cluster->epochs, &lane->open); /* empty: kept for the next unit */
    lane->open = (struct log_chunks){unit->first, unit->last};
    lane->is_open = unit->replica == shard_env(shard)->replica;
    if (lane->is_open)
        peers_state(shard)->untold_since_ms = unit->since_ms;
    else
        log_chunks_free(&cluster->epochs, &lane->open); /* of a life that has ended: it returns */
    *unit = (struct session_untold){0};
    return lane->is_open;
}

/* Stamps of units that stand still are not older. */
static int64_t suspended_since_ms(const struct shard *shard)
{
    int64_t since_ms = INT64_MAX;
    for (const struct session_untold *unit = peers_state(shard)->suspended; unit; unit = unit->next)
        if (unit->since_ms < since_ms) since_ms = unit->since_ms;
    return since_ms;
}

static void adds(void *context, const struct entry *entry, struct slice element)
{
    (void)context;
    const struct shard *shard = shard_of_env(entry->partition->env);
    merge_keep(merge_of(shard, entry->partition->id), entry, element);
}

static bool outlives(void *context, const struct entry *entry)
{
    const struct node *node = context;
    const struct cluster_place *place = &node->cluster->places[entry->partition->id];
    uint64_t horizon = atomic_load_explicit(&node->cluster->horizon, memory_order_relaxed);
    return (place_mode(place) == PLACE_HOLDS && !MUTANT(copy_expires)) ||
           merge_outlives(&place->merge, entry, horizon);
}

/* Not while a copy of the partition is on its way here: it would be one of nothing whole. */
static bool peers_let_evict(const struct node *node, const struct partition *partition)
{
    return place_mode(&node->cluster->places[partition->id]) != PLACE_HOLDS;
}

static bool crowds(void *context, const struct partition *partition)
{
    const struct node *node = context;
    const struct store_env *env = partition->env;
    int64_t limit = (int64_t)env->config->maxmemory_bytes;
    uint64_t horizon = atomic_load_explicit(&node->cluster->horizon, memory_order_relaxed);
    return limit &&
           atomic_load_explicit(&node->budget.used_bytes, memory_order_relaxed) > PEERS_CROWDED(limit) &&
           stamp_ms(horizon << STAMP_REPLICA_BITS) < env->now_ms - BEHIND_MS &&
           peers_let_evict(node, partition);
}

static int64_t settled_ms(void *context, const struct partition *partition)
{
    const struct node *node = context;
    const struct cluster_place *place = &node->cluster->places[partition->id];
    if (place_mode(place) == PLACE_HOLDS) return INT64_MIN;
    return merge_settled_ms(atomic_load_explicit(&node->cluster->horizon, memory_order_relaxed));
}

static bool holds_back(void *context, const struct entry *entry, struct slice id)
{
    const struct node *node = context;
    struct store_env *env = entry->partition->env;
    struct cluster_place *place = &node->cluster->places[entry->partition->id];
    int64_t since_ms = env->now_ms - env->config->stream_holdback_ms;
    if (!env->config->stream_holdback_ms || !merge_is_new(&place->merge, &entry->key, id, since_ms))
        return false;
    atomic_store(&place->holds_back, true);
    peers_state(shard_of_env(env))->unsettled = true;
    return true;
}

struct followers {
    struct partition *partition;
    struct store_env *env;
    uint8_t db;
};

static bool wake_follower(void *context, struct slice key, uint64_t hash)
{
    const struct followers *all = context;
    follow_wake(all->partition->follows, &all->env->ready, key, hash, all->db);
    return false;
}

/* Who waits here looks whether what was held back may be given now. */
static void look_again(struct shard *shard, struct cluster_place *place, struct partition *partition)
{
    struct followers all = {partition, shard_env(shard), 0};
    atomic_store(&place->holds_back, false);
    for (unsigned db = 0; db < partition->databases; db++) {
        all.db = (uint8_t)db;
        follow_each(partition->follows, &shard_env(shard)->ready, all.db, wake_follower, &all);
    }
    shard_env(shard)->has_effects |= shard_env(shard)->ready.first != NULL;
}

/* ---- what others have changed ---- */

static void count(_Atomic uint64_t *counter, uint64_t more)
{
    if (more) atomic_fetch_add_explicit(counter, more, memory_order_relaxed);
}

struct letter **place_take_letters(struct cluster_place *place)
{
    struct letter **end = &place->held;
    while (*end) end = &(*end)->next;
    if (!inbox_is_empty(&place->inbox)) *end = inbox_take(&place->inbox);
    return end;
}

bool place_has_all(const struct cluster_place *place, uint16_t replica)
{
    if (!inbox_is_empty(&place->inbox)) return false;
    for (const struct letter *letter = place->held; letter; letter = letter->next)
        if (letter->kind == PLACE_CHANGES &&
            OWNER_OF(letter, struct cluster_batch, letter)->frame->replica == replica)
            return false;
    return true;
}

/* The maker had seen changes of replicas that are gone, and so are these changes: all that is here has to
 * be enough. Those of its own earlier lives come with this one, if it is a return (cluster/rejoin/returns.h).
 * False: there are none. `seen`: room for what the record refers to then. */
static bool expect_less(const struct cluster *cluster, struct cluster_place *place, struct record *record,
                        char seen[MERGE_SEEN_MAX])
{
    struct merge *merge = &place->merge;
    bool any = false;
    if (MUTANT(lost_is_awaited)) return false;
    if (record->seen.len) memcpy(seen, record->seen.ptr, record->seen.len);
    for (size_t at = 0; at + sizeof(uint64_t) <= record->seen.len; at += sizeof(uint64_t)) {
        uint64_t stamp, has;
        memcpy(&stamp, seen + at, sizeof stamp);
        has = merge_heard(merge, stamp_replica(stamp));
        if (stamp <= has ||
            !atomic_load_explicit(&cluster->reports[stamp_replica(stamp)].is_closed, memory_order_acquire) ||
            !place_has_all(place, stamp_replica(stamp)))
            continue;
        if (!record->is_no_return &&
            member_node(stamp_replica(stamp)) == member_node(stamp_replica(record->stamp)))
            merge_hear(merge, stamp);
        else
            memcpy(seen + at, &has, sizeof has);
        any = true;
    }
    record->seen.ptr = seen;
    return any;
}

static enum merge_result put_change(struct shard *shard, struct cluster_place *place, struct record *record)
{
    const struct partition *partition = place->merge.partition;
    char seen[MERGE_SEEN_MAX];
    const uint64_t sequence = partition->sequence;
    uint8_t db = record->keyspace;
    if (db >= partition->databases) return MERGE_REFUSED;
    record->keyspace = partition->keyspace_of_db[db];
    enum merge_result result = merge_put(&place->merge, record);
    bool is_orphan =
        UNLIKELY(result == MERGE_WAITS) && expect_less(shard_node(shard)->cluster, place, record, seen);
    if (is_orphan) {
        place->merge.puts_orphan = !place->lacks_keys;
        result = merge_put(&place->merge, record);
        place->merge.puts_orphan = false;
    }
    if (UNLIKELY(result == MERGE_REFUSED) && stamp_replica(record->stamp) != place->merge.clock.replica) {
        /* It is passed over, or all changes that have seen it would wait for ever. One that needs what was
         * lost with a node, as the removal of a list's element does, is lost with that, and on all nodes
         * alike. */
        if (!merge_hear(&place->merge, record->stamp)) return MERGE_NO_MEMORY;
        if (is_orphan) return MERGE_COVERED;
    }
    if (result != MERGE_DONE) return result;
    /* Of one that has changed nothing the log would not know: after a start it would come again, as news. */
    bool is_unlogged =
        persist_follows(shard) && partition->sequence == sequence && record->op != RECORD_MESSAGE;
    if (place->has_effects || is_unlogged) peers_log_cause(shard, place, db, record);
    if (UNLIKELY(record->op == RECORD_MESSAGE || shard_env(shard)->event_classes))
        peers_show(shard, place->merge.partition, db, record);
    return MERGE_DONE;
}

/* True: it is in. False: a change in it was made by somebody who had seen what is not here yet, or there is
 * no memory for it. */
static bool put_in(struct shard *shard, struct cluster_place *place, struct cluster_batch *batch)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct frame_reader reader;
    struct record records[CHANGES_AHEAD];
    uint64_t done = 0, refused = 0;
    bool stands = false;
    if (!batch->is_warm) peers_warm_bytes(batch);
    frame_open_batch(&reader, &batch->changes, batch->frame->replica, batch->frame->head.time);
    for (int n; !stands && (n = frame_next_some(&reader, records, CHANGES_AHEAD)) > 0;) {
        if (!batch->is_warm) peers_warm_changes(&place->merge, records, n);
        for (int i = 0; i < n && !stands; i++) {
            enum merge_result result = put_change(shard, place, &records[i]);
            done += result == MERGE_DONE;
            refused += result == MERGE_REFUSED;
            stands = result == MERGE_WAITS || result == MERGE_NO_MEMORY;
        }
    }
    count(&cluster->merged_changes, done);
    count(&cluster->refused_changes, refused + reader.is_bad);
    if (stands) return false; /* what was in before it is covered the next time */
    cluster_batch_done(cluster, shard_index(shard), batch);
    return true;
}

/* ---- a copy that comes ---- */

static bool take_records(struct cluster *cluster, struct partition *partition,
                         const struct cluster_piece *piece)
{
    struct record record;
    for (size_t at = 0; at < piece->len;) {
        int64_t used = record_decode(piece->bytes + at, piece->len - at, &record);
        if (used > 0) record.partition = partition->id;
        if (used <= 0 || record_apply(&cluster->copied, partition, &record) != APPLY_DONE) return false;
        at += (size_t)used;
    }
    return true;
}

/* Its conflicts stay counted: a counter that falls looks like a restart to whoever monitors it. */
static void begin_anew(struct merge *merge, uint64_t hash_seed)
{
    struct merge old = *merge;
    merge_free(merge);
    merge_init(merge, old.partition, 0, hash_seed);
    memcpy(merge->conflicts, old.conflicts, sizeof old.conflicts);
}

static void take_piece(struct shard *shard, struct cluster_place *place, struct partition *partition,
                       struct cluster_piece *piece)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct merge *merge = &place->merge;
    bool is_last = false;
    uint32_t holds = PLACE_STATE(PLACE_HOLDS, piece->ticket);
    if (atomic_load(&place->state) != holds) {
        cluster_free_piece(cluster, piece);
        return;
    }
    if (piece->is_first) {
        place->lacks_keys = false;
        place->awaits_closing = false;
        merge->puts = true; /* nobody has to be told */
        if (!peers_keep_own(cluster, place))
            cluster->host.say(cluster->host.context, CONFIG_LOG_WARNING,
                              "No memory to keep what only this node had changed: it is lost");
        place->is_new = place->has_heard = true;
        begin_anew(merge, cluster->host.hash_seed);
        peers_log_own(shard, place);
        merge->puts = true;
        for (unsigned db = 0; db < partition->databases; db++)
            CHECK(mutate_flush(partition, (uint8_t)db) == VALUE_OK);
        applier_start(&cluster->copied, partition->id, 0);
        place->has_failed = false;
    }
    place->lacks_keys |= piece->lacks_keys;
    merge->puts = true;
    if (!place->has_failed &&
        !(piece->is_index
              ? merge_read(merge, (struct slice){(const char *)piece->bytes, piece->len}, &is_last)
              : take_records(cluster, partition, piece))) {
        count(&cluster->refused_changes, 1);
        place->has_failed = true;
        atomic_compare_exchange_strong(&place->state, &holds, PLACE_STATE(PLACE_DROPS, piece->ticket));
    }
    merge->puts = false;
    if (is_last) peers_log_own(shard, place);
    if (is_last && !place->has_failed)
        atomic_compare_exchange_strong(&place->state, &holds, PLACE_STATE(PLACE_SERVES, piece->ticket));
    cluster_free_piece(cluster, piece);
}

/* ---- a copy that goes ---- */

static bool open_piece(struct cluster *cluster, struct cluster_copy *copy, size_t room, bool is_index)
{
    struct cluster_piece *piece = copy->piece;
    if (piece && !is_index && !piece->is_index && piece->capacity - piece->len >= room) return true;
    size_t capacity = room > PIECE_BYTES ? room : PIECE_BYTES;
    struct cluster_piece *next = malloc(sizeof *next + capacity);
    if (!next) return false;
    *next = (struct cluster_piece){.ticket = copy->ticket,
                                   .partition = copy->partition,
                                   .replica = copy->replica,
                                   .capacity = capacity,
                                   .is_first = !piece,
                                   .is_index = is_index,
                                   .lacks_keys = cluster->places[copy->partition].lacks_keys};
    copy->piece = next;
    if (piece) cluster_send_piece(cluster, piece);
    return true;
}

static void take_told(void *context, const struct record *record)
{
    struct cluster_copy *copy = context;
    size_t most = record_size_max(record);
    if (copy->has_failed || !open_piece(copy->cluster, copy, most, false)) {
        copy->has_failed = true;
        return;
    }
    copy->piece->len += record_encode(record, copy->piece->bytes + copy->piece->len);
}

/* Behind the values. True: there is more. */
static bool tell_index(struct cluster *cluster, struct cluster_place *place, struct cluster_copy *copy)
{
    struct reply out;
    reply_init(&out, 2);
    bool more = merge_write(&copy->index, &place->merge, &out, 4 * LIMIT(image_bytes));
    if (out.failed || !open_piece(cluster, copy, reply_len(&out), true)) {
        copy->has_failed = true;
    } else {
        memcpy(copy->piece->bytes, out.begin, reply_len(&out));
        copy->piece->len = reply_len(&out);
    }
    reply_free(&out);
    return more;
}

static void end_copy(struct cluster *cluster, struct cluster_place *place, struct cluster_copy *copy)
{
    merge_write_end(&copy->index, &place->merge);
    place->was_copied = true;
    image_end(&copy->image);
    if (copy->has_failed)
        free(copy->piece);
    else
        cluster_send_piece(cluster, copy->piece);
    copy->piece = NULL;
}

/* True: there is more to do. */
static bool copy_some(struct cluster *cluster, struct cluster_place *place, struct partition *partition,
                      uint64_t bytes)
{
    for (struct cluster_copy **at = &place->copies, *copy; (copy = *at);) {
        if (!copy->has_begun) image_begin(&copy->image, partition, take_told, copy);
        copy->has_begun = true;
        bool more = image_some(&copy->image, bytes) || tell_index(cluster, place, copy);
        if (more && !copy->has_failed) return true;
        end_copy(cluster, place, copy);
        if (copy->has_failed) { /* there was no memory: it begins anew */
            copy->has_begun = copy->has_failed = false;
            copy->index = (struct merge_writer){0};
            return true;
        }
        *at = copy->next;
        free(copy);
    }
    return false;
}

/* ---- places ---- */

/* Replicas of whom a change waits, a bit for each life: what they have changed after that waits, too. An
 * earlier life of the same node does not: what waits may have seen its changes. */
struct late {
    uint8_t lives[MEMBER_NODES];
};

static bool take_letter(struct shard *shard, struct cluster_place *place, struct partition *partition,
                        struct letter *letter, struct late *late)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct cluster_batch *batch;
    struct cluster_piece *piece;
    struct cluster_copy *copy;
    switch ((enum place_letter)letter->kind) {
    case PLACE_PIECE:
        piece = OWNER_OF(letter, struct cluster_piece, letter);
        if (piece->check) {
            peers_check(shard, place, partition, piece);
            cluster_free_piece(cluster, piece);
        } else {
            take_piece(shard, place, partition, piece);
        }
        break;
    case PLACE_COPY:
        copy = OWNER_OF(letter, struct cluster_copy, letter);
        copy->cluster = cluster;
        copy->next = place->copies;
        place->copies = copy;
        break;
    case PLACE_CHANGES:
        batch = OWNER_OF(letter, struct cluster_batch, letter);
        unsigned node = member_node(batch->frame->replica);
        uint8_t life =
            MUTANT(lives_wait_together) ? 1 : (uint8_t)(1u << batch->frame->replica % MEMBER_LIVES);
        enum place_mode mode = place_mode(place);
        if (mode == PLACE_DROPS || (MUTANT(held_is_dropped) && mode == PLACE_HOLDS)) {
            cluster_batch_done(cluster, shard_index(shard), batch);
        } else if (mode == PLACE_HOLDS || late->lives[node] & life || !put_in(shard, place, batch)) {
            if (!MUTANT(later_overtakes)) late->lives[node] |= life;
            batch->is_warm = false;
            return false;
        }
    }
    return true;
}

/* What was changed when is needed until all that this node had changed alone is kept, and has returned. */
static void settle_place(const struct cluster *cluster, struct cluster_place *place)
{
    uint64_t horizon = atomic_load(&cluster->horizon); /* first: that of a new life comes behind the mode */
    bool serves = place_mode(place) == PLACE_SERVES || MUTANT(joiner_forgets_own);
    if (UNLIKELY(!serves || returns_any(&place->returns))) return;
    if (UNLIKELY(place->returns.is_remembered) && horizon) returns_free(&place->returns);
    merge_settle(&place->merge, horizon);
}

/* Clients come first: a shard gives newcomers a share of its time, in steps that are short beside what its
 * clients wait for anyway. */
static bool copy_in_time(struct shard *shard, struct cluster_place *place, struct partition *partition)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    if (peers_state(shard)->has_copied || partition_is_cut(partition) ||
        atomic_load_explicit(&cluster->piece_bytes, memory_order_relaxed) > PIECES_MAX)
        return true;
    int64_t began_us = io_monotonic_us(shard_io(shard));
    if (began_us < peers_state(shard)->copies_at_us) return true;
    uint64_t bytes = COPY_LEAST + COPY_PER_US * (uint64_t)(began_us - shard_iteration_start_us(shard));
    if (bytes > 4 * LIMIT(image_bytes)) bytes = 4 * LIMIT(image_bytes);
    bool more = copy_some(cluster, place, partition, bytes);
    if (peers_state(shard)->copies_at_us < began_us - COPY_SAVED_US)
        peers_state(shard)->copies_at_us = began_us - COPY_SAVED_US;
    peers_state(shard)->copies_at_us +=
        COPY_SHARE * (peers_worked_us(io_monotonic_us(shard_io(shard)) - began_us) + TURN_US);
    peers_state(shard)->has_copied = true;
    cluster->lanes[shard_index(shard)].wakes |=
        !inbox_is_empty(&cluster->inbox); /* it has something to send */
    return more;
}

/* The copy is whole, perhaps: its keys are there for who waits for them, and what this node had changed
 * returns. True: there is more to do. */
static bool begin_to_serve(struct shard *shard, struct cluster_place *place)
{
    if (!peers_state(shard)->tells)
        return atomic_load(&shard_node(shard)->cluster->serves); /* since this turn began */
    if (place->is_new) {
        place->is_new = false;
        mutate_touch_all(place->merge.partition);
        peers_log_own(shard, place);
    }
    return reply_len(&place->returns.kept) && peers_return(shard, place);
}

static void log_standing(struct shard *shard, struct cluster_place *place)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    struct cluster_standing now = {atomic_load(&cluster->aside_ms), atomic_load(&cluster->nodes),
                                   atomic_load(&cluster->lineage), 0};
    if (!memcmp(&now, &place->standing, offsetof(struct cluster_standing, since_ms))) return;
    now.since_ms = now.aside_ms ? place->standing.since_ms : atomic_load(&cluster->floor_ms);
    place->standing = now;
    if (place->has_heard || atomic_load(&cluster->has_served)) peers_log_own(shard, place);
}

static bool is_warm(const struct letter *letter)
{
    return letter->kind == PLACE_CHANGES && OWNER_OF(letter, struct cluster_batch, letter)->is_warm;
}

/* The partition is held. True: there is more to do. */
static bool look_into(struct shard *shard, struct cluster_place *place, struct partition *partition,
                      int64_t until_us)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct late late = {0};
    place_take_letters(place);
    if (UNLIKELY(reply_len(&place->returns.recalled)) && !place->returns.is_remembered &&
        place_mode(place) == PLACE_SERVES)
        peers_remember_past(cluster, place);
    if (!place->held || !is_warm(place->held)) settle_place(cluster, place); /* else by the next sweep */
    if (UNLIKELY(atomic_load(&place->holds_back))) look_again(shard, place, partition);
    for (struct letter **at = &place->held, *letter; (letter = *at);) {
        struct letter *next = letter->next; /* it is gone when it is done */
        bool held = place_mode(place) == PLACE_HOLDS, is_short = is_warm(letter);
        if (!take_letter(shard, place, partition, letter, &late)) {
            at = &letter->next;
            continue;
        }
        *at = next;
        if (held && place_mode(place) != PLACE_HOLDS) { /* the copy is here: what was held goes in */
            at = &place->held;
            late = (struct late){0};
            cluster->lanes[shard_index(shard)].wakes =
                true; /* it asks for the next one, or for this one again */
        }
        if (!is_short && io_monotonic_us(shard_io(shard)) >= until_us) return true;
    }
    if (partition->id == 0) log_standing(shard, place);
    bool more = place->copies && copy_in_time(shard, place, partition);
    if (UNLIKELY(place->is_new || returns_any(&place->returns))) more |= begin_to_serve(shard, place);
    return more || place->held;
}

static void leave(struct shard *shard, const struct bitmap256 *held)
{
    for (int p = bitmap_next(held, 0); p >= 0; p = bitmap_next(held, (unsigned)p + 1))
        take_leave(shard, shard_node(shard)->partitions[p]);
}

/* With those to which clients that wait there may move what arrives (BLMOVE), and so on. False: one is busy,
 * and none is held. */
static bool take_with_targets(struct shard *shard, unsigned partition, struct bitmap256 *held)
{
    struct bitmap256 wanted = {0};
    *held = wanted;
    bitmap_add(&wanted, partition);
    for (struct bitmap256 left = wanted; !bitmap_is_empty(&left); left = bitmap_without(wanted, *held)) {
        unsigned p = (unsigned)bitmap_next(&left, 0);
        struct partition *next = shard_node(shard)->partitions[p];
        if (!take_try(shard, next)) {
            leave(shard, held);
            return false;
        }
        bitmap_add(held, p);
        const struct bitmap256 *targets = follow_targets(next->follows);
        if (UNLIKELY(targets != NULL)) wanted = bitmap_or(wanted, *targets);
    }
    return true;
}

/* False: somebody else has it, or there is more to do. */
static bool take_in_one(struct shard *shard, unsigned p, int64_t until_us)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    uint64_t bit = UINT64_C(1) << (p & 63);
    struct bitmap256 held;
    if (!take_with_targets(shard, p, &held)) return false;
    atomic_fetch_and(&cluster->arrived[p / 64], ~bit); /* what comes now is news */
    bool more = look_into(shard, &cluster->places[p], shard_node(shard)->partitions[p], until_us);
    if (more) atomic_fetch_or(&cluster->arrived[p / 64], bit);
    if (UNLIKELY(shard_env(shard)->has_effects)) wait_unit_ends(shard, &held);
    memory_note_arrival(shard);
    leave(shard, &held);
    return !more;
}

/* The partitions of its share for which something waits; returns how many. */
static int list_arrived(const struct shard *shard, uint16_t ids[PARTITION_COUNT])
{
    unsigned first, end;
    int count = 0;
    shard_share(shard, &first, &end);
    for (unsigned word = first / 64; word * 64 < end; word++) {
        uint64_t bits =
            atomic_load_explicit(&shard_node(shard)->cluster->arrived[word], memory_order_relaxed);
        for (; bits; bits &= bits - 1) {
            unsigned p = word * 64 + (unsigned)__builtin_ctzll(bits);
            if (p >= first && p < end) ids[count++] = (uint16_t)p;
        }
    }
    return count;
}

/* Puts in what waits there. When the time is over, the next turn goes on from there, at once. */
static void take_in(struct shard *shard)
{
    uint16_t ids[2 * PARTITION_COUNT];
    int at = 0, count = list_arrived(shard, ids);
    for (; at < count && ids[at] < peers_state(shard)->merge_cursor; at++) ids[count + at] = ids[at];
    peers_state(shard)->merge_cursor = 0;
    if (!count) return;
    int64_t until_us = io_monotonic_us(shard_io(shard)) + STEP_US;
    unsigned light = 0;
    for (int end = count + at, warm = 0; at < end; at++, light >>= 1) {
        if (!warm)
            warm = peers_warm_places(shard, ids + at,
                                     end - at < PEERS_WARM_PLACES ? end - at : PEERS_WARM_PLACES, &light);
        bool is_done = take_in_one(shard, ids[at], until_us);
        peers_state(shard)->merges_soon |= !is_done;
        if (--warm && is_done && light & 1) continue;
        if (at + 1 < end && io_monotonic_us(shard_io(shard)) >= until_us) {
            peers_state(shard)->merge_cursor = ids[at] + 1u;
            return;
        }
    }
}

/* ---- whole frames (consistency causal) ---- */

/* False: it goes on later. */
static bool put_frame(struct shard *shard, struct cluster_frame *frame)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    uint32_t count = frame->count; /* with its last batch the frame is the actor's again */
    for (uint32_t i = frame->done; i < count; i++) {
        struct cluster_batch *batch = &frame->batches[i];
        unsigned p = batch->changes.partition;
        struct cluster_place *place = &cluster->places[p];
        frame->done = i;
        if (place_mode(place) != PLACE_SERVES) /* the node joins anew: the copy will have it */
            cluster_batch_done(cluster, shard_index(shard), batch);
        else if ((MUTANT(whole_in_parts) && i > 0 && io_monotonic_us(shard_io(shard)) % 65536 > 4096) ||
                 !put_in(shard, place, batch))
            return false;
    }
    return true;
}

static void use_frame(struct shard *shard, const struct cluster_frame *frame, struct bitmap256 *used)
{
    for (uint32_t i = 0; i < frame->count; i++) bitmap_add(used, frame->batches[i].changes.partition);
    take_use(shard, used);
}

/* Holds all partitions meanwhile, as a script does: others see all of a frame, or nothing. */
static void take_whole(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct bitmap256 used = {0};
    if (!cluster->coming) cluster->coming = inbox_take(&cluster->whole);
    if (LIKELY(!cluster->coming)) return;
    peers_state(shard)->merges_soon = true;
    bool is_busy = !take_everything(shard);
    atomic_store_explicit(&cluster->awaits_all, is_busy, memory_order_relaxed);
    if (is_busy) return;
    int64_t until_us = io_monotonic_us(shard_io(shard)) + STEP_US;
    do {
        struct letter *next = cluster->coming->next;
        struct cluster_frame *frame = OWNER_OF(cluster->coming, struct cluster_frame, letter);
        use_frame(shard, frame, &used);
        if (!put_frame(shard, frame)) break;
        cluster->coming = next;
    } while (cluster->coming && io_monotonic_us(shard_io(shard)) < until_us);
    if (UNLIKELY(shard_env(shard)->has_effects)) {
        used = bitmap_all();
        take_use(shard, &used);
        wait_unit_ends(shard, &used);
    }
    memory_note_arrival(shard);
    take_leave_everything(shard, &used);
}

static void settle(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    unsigned first, end;
    peers_state(shard)->settles_at_us = shard_monotonic_us(shard) + SETTLE_US;
    if (UNLIKELY(atomic_load_explicit(&cluster->awaits_all, memory_order_relaxed))) return;
    shard_share(shard, &first, &end);
    bool goes_on = peers_state(shard)->settle_cursor > first && peers_state(shard)->settle_cursor < end;
    uint64_t dropped = 0;
    peers_state(shard)->unsettled = goes_on;
    if (goes_on) first = peers_state(shard)->settle_cursor;
    peers_state(shard)->settle_cursor = 0;
    for (unsigned p = first; p < end; p++) {
        if (dropped > SETTLE_BYTES) {
            peers_state(shard)->settle_cursor = p;
            peers_state(shard)->settles_at_us = shard_monotonic_us(shard);
            peers_state(shard)->unsettled = true;
            return;
        }
        struct merge *merge = &cluster->places[p].merge;
        if (UNLIKELY(atomic_load_explicit(&cluster->places[p].holds_back, memory_order_relaxed))) {
            atomic_fetch_or(&cluster->arrived[p / 64], UINT64_C(1) << (p & 63)); /* for the next turn */
            peers_state(shard)->merges_soon = peers_state(shard)->unsettled = true;
        }
        if (!merge_bytes(merge)) continue; /* an index that is empty keeps its tables for a second */
        struct bitmap256 held;
        if (take_with_targets(shard, p, &held)) {
            dropped += merge_bytes(merge);
            settle_place(cluster, &cluster->places[p]);
            dropped -= merge_bytes(merge);
            if (UNLIKELY(shard_env(shard)->has_effects)) wait_unit_ends(shard, &held);
            leave(shard, &held);
        }
        peers_state(shard)->unsettled |= !merge_seems_settled(merge);
    }
}

static void peers_step(struct shard *shard)
{
    peers_state(shard)->merges_soon = peers_state(shard)->has_copied = false;
    take_in(shard);
    if (shard_index(shard) == 0) take_whole(shard);
    if (shard_monotonic_us(shard) >= peers_state(shard)->settles_at_us) settle(shard);
    peers_verify(shard);
}

/* ---- turns ---- */

static void peers_begin(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster) return;
    atomic_fetch_or(&cluster->lanes_used, UINT64_C(1) << shard_index(shard));
    shard_env(shard)->peers = &shard_node(shard)->peers;
    service_set_active(shard, &peers_service, true);
    sink_set_open(shard, &peers_service, true);
    shard_set_mode(shard, SHARD_IS_WOKEN, true);
}

bool peers_lost_track(const struct node *node, const struct session *session)
{
    return session->told && session->told_as != atomic_load(&node->cluster->replica);
}

int64_t peers_with(const struct node *node, const struct session *session)
{
    const struct cluster *cluster = node->cluster;
    int64_t count = 0;
    if (!cluster) return 0;
    uint16_t self = atomic_load_explicit(&cluster->replica, memory_order_relaxed);
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++) {
        const struct cluster_report *report = &cluster->reports[r];
        if (r != self && atomic_load_explicit(&report->state, memory_order_relaxed) == MEMBER_SERVES)
            count += atomic_load(&report->epoch) >= session->told;
    }
    return peers_lost_track(node, session) ? 0 : count; /* last: what was read may be of a new life */
}

void peers_token(const struct node *node, const struct session *session, struct token *token)
{
    const struct cluster *cluster = node->cluster;
    uint16_t self = atomic_load(&cluster->replica);
    uint64_t own = 0;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        uint64_t changed = atomic_load(&cluster->turns[i].changed);
        if (changed > own) own = changed;
    }
    token->count = 0;
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++) {
        const struct cluster_report *report = &cluster->reports[r];
        uint64_t epoch = r == self ? own : atomic_load(&report->arrived);
        if (r == session->told_as && session->told > epoch) epoch = session->told; /* of an earlier life */
        if (epoch)
            token->entries[token->count++] = (struct token_entry){epoch, atomic_load(&report->round), r};
    }
}

enum peers_seen peers_see(const struct node *node, const struct token_entry *entries, size_t count)
{
    const struct cluster *cluster = node->cluster;
    enum peers_seen seen = PEERS_SEEN;
    for (size_t i = 0; i < count; i++) {
        const struct cluster_report *report = &cluster->reports[entries[i].replica];
        bool is_closed = atomic_load(&report->is_closed); /* first: what it has does not change any more */
        uint64_t arrived = atomic_load(&report->arrived), has = atomic_load(&report->has);
        uint32_t round = atomic_load(&report->round);
        bool is_self = entries[i].replica == atomic_load(&cluster->replica);
        if (round > entries[i].round || (is_closed && has >= arrived && has < entries[i].epoch))
            return PEERS_GONE;
        if (round != entries[i].round || (!is_self && has < entries[i].epoch)) seen = PEERS_AWAITED;
    }
    return seen;
}

/* What a client that waits for other nodes is answered; NULL: it waits on. */
static const char *answer_of(const struct shard *shard, const struct session *session, char text[24])
{
    const struct command_wait *wants = &session->waiter->wants;
    if (wants->seen) {
        enum peers_seen seen = peers_see(shard_node(shard), wants->state, wants->seen);
        return seen == PEERS_AWAITED ? NULL : seen == PEERS_SEEN ? ":1\r\n" : "-" PEERS_GONE_ERROR "\r\n";
    }
    int64_t count = wait_count_copies(shard_node(shard), session, wants->offset);
    snprintf(text, 24, ":%lld\r\n", (long long)count);
    return count >= wants->peers || peers_lost_track(shard_node(shard), session) ? text : NULL;
}

/* Who waits with WAIT or SESSION WAIT. */
static void answer_waiters(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    uint64_t own = UINT64_C(1) << shard_index(shard);
    char text[24];
    if (peers_state(shard)->awaits_peers) atomic_fetch_or(&cluster->waiters, own); /* before it looks */
    if (peers_state(shard)->awaits_news) atomic_fetch_or(&cluster->seekers, own);
    cluster->lanes[shard_index(shard)].wakes |= peers_state(shard)->awaits_peers_anew;
    peers_state(shard)->awaits_peers = peers_state(shard)->awaits_peers_anew =
        peers_state(shard)->awaits_news = false;
    for (struct session *s = shard_sessions(shard); s; s = s->all_next) {
        if (s->block != SESSION_WAITS_KEYS || !(s->waiter->wants.peers || s->waiter->wants.seen)) continue;
        const char *answer = answer_of(shard, s, text);
        if (answer)
            wait_answer_now(shard, s->waiter, answer);
        else
            *(s->waiter->wants.seen ? &peers_state(shard)->awaits_news : &peers_state(shard)->awaits_peers) =
                true;
    }
}

static void peers_look(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    if (UNLIKELY(peers_state(shard)->awaits_peers || peers_state(shard)->awaits_news)) answer_waiters(shard);
    peers_state(shard)->untold_since_ms = shard_env(shard)->floor_ms =
        cluster_turn_begins(cluster, shard_index(shard), suspended_since_ms(shard));
    shard_env(shard)->replica =
        atomic_load(&cluster->replica); /* first: a new life begins when the old one serves no more */
    peers_state(shard)->tells = atomic_load(&cluster->serves) && !shard_has_mode(shard, SHARD_LOADING);
    service_set_gate(shard, &peers_service, !peers_state(shard)->tells);
    shard_set_mode(shard, SHARD_INCOMPLETE, !peers_state(shard)->tells);
    peers_state(shard)->is_apart =
        peers_state(shard)->tells && atomic_load(&cluster->apart) == shard_env(shard)->replica;
    /* Last: who sees that the node serves sees the time that it has taken from its cluster. */
    shard_set_time(shard, cluster_time_us(cluster, shard_now_us(shard), shard_monotonic_us(shard)));
    if (UNLIKELY(!shard_env(shard)->replica))
        shard_env(shard)->now_ms = STAMP_EPOCH_MS; /* its clock may be wrong: nothing dies */
    if (UNLIKELY(!atomic_load_explicit(&cluster->loaded, memory_order_relaxed)) && shard_index(shard) == 0 &&
        !load_is_under_way(shard_node(shard)))
        peers_loaded(shard);
}

static void peers_rest(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct log_lane *lane = &cluster->lanes[shard_index(shard)];
    cluster_turn_ends(cluster, shard_index(shard), suspended_since_ms(shard));
    if (LIKELY(!lane->wakes)) return;
    lane->wakes = false;
    cluster_wake(cluster);
}

/* ---- the service ---- */

static int64_t due_us(const struct shard *shard)
{
    const struct peers_shard *own = peers_state(shard);
    if (own->awaits_peers_anew || own->merge_cursor || own->has_copied) return SERVICE_AT_ONCE;
    int64_t at_us = peers_verify_at_us(shard), soon_us = shard_monotonic_us(shard) + RETRY_US;
    if (own->unsettled && own->settles_at_us < at_us) at_us = own->settles_at_us;
    return own->merges_soon && soon_us < at_us ? soon_us : at_us;
}

/* The wall clock, or the cluster's time if that is wrong. */
static int64_t adjust_clock_us(const struct node *node, struct io *io, int64_t wall_us)
{
    return node->cluster ? cluster_time_us(node->cluster, wall_us, io_monotonic_us(io)) : wall_us;
}

static void client_waits(struct shard *shard, const struct command_wait *wants)
{
    struct peers_shard *own = peers_state(shard);
    if (wants->peers && shard_node(shard)->cluster) own->awaits_peers = own->awaits_peers_anew = true;
    if (wants->seen) own->awaits_news = own->awaits_peers_anew = true;
}

static int64_t count_copies(const struct node *node, const struct session *session, uint64_t offset)
{
    return peers_with(node, session);
}

static bool may_evict(const struct shard *shard, const struct partition *partition)
{
    return peers_let_evict(shard_node(shard), partition);
}

static const char *refuse(const struct shard *shard, const struct session *session,
                          const struct command *command)
{
    if (!service_needs_data(session, command)) return NULL;
    return "LOADING This node is joining its cluster, and has not got all data yet";
}

static const struct change_sink sink = {
    .annotate = peers_tell, .commit = peers_unit_ends, .suspend = peers_suspend, .resume = peers_resume};

const struct service peers_service = {
    .state_bytes = sizeof(struct peers_shard),
    .sink = &sink,
    .start = peers_begin,
    .client_waits = client_waits,
    .count_copies = count_copies,
    .due_us = due_us,
    .begin = peers_look,
    .background = peers_step,
    .end = peers_rest,
    .adjust_clock_us = adjust_clock_us,
    .prefetch = peers_prefetch,
    .reserve = peers_reserve,
    .may_evict = may_evict,
    .published = peers_publish,
    .refuse = refuse,
};

/* ---- the node ---- */

struct archive_standing peers_standing(void *context)
{
    const struct node *node = context;
    const struct cluster *cluster = node->cluster;
    bool serves = atomic_load(&cluster->serves); /* first: a new life has its replica before it serves */
    bool has_founded = serves && !atomic_load(&cluster->copies_taken);
    return (struct archive_standing){.life = serves ? atomic_load(&cluster->replica) : 0,
                                     .is_aside = atomic_load(&cluster->aside_ms) != 0,
                                     .lineage = cluster_lineage(atomic_load(&cluster->id)),
                                     .founded_ms = has_founded ? atomic_load(&node->loading.newest_ms) : 0};
}

static void arrived(void *context, const struct bitmap256 *partitions)
{
    struct node *node = context;
    uint16_t shards = atomic_load(&node->shard_count);
    uint64_t keepers = 0;
    for (int p = bitmap_next(partitions, 0); p >= 0; p = bitmap_next(partitions, (unsigned)p + 1))
        keepers |= UINT64_C(1) << node_keeper((uint16_t)p, shards);
    node_knock(node, keepers);
}

static void confirmed(void *context, uint64_t shards)
{
    node_knock(context, shards);
}

static void changed(void *context)
{
    struct node *node = context;
    node_knock(node, (UINT64_C(2) << (atomic_load(&node->shard_count) - 1)) - 1);
}

static void say(void *context, enum config_log level, const char *sentence)
{
    const struct node *node = context;
    if (node->host.log) node->host.log(node->host.context, level, sentence);
}

bool peers_open(struct node *node, const struct config *config, char *error, size_t error_len)
{
    struct cluster_host host = {.context = node,
                                .spans = node->spans,
                                .hash_seed = node->hash_seed,
                                .arrived = arrived,
                                .confirmed = confirmed,
                                .changed = changed,
                                .say = say};
    int code = 0;
    if (!config->cluster_node_id) return true;
    if (config->master_host[0]) {
        snprintf(error, error_len, "replicaof directive not allowed in cluster mode");
        return false;
    }
    struct io *io = node->host.io_create(node->host.context, &code);
    bool good = io && secure_links(io, config, &host.tls_in, &host.tls_out, error, error_len);
    if (good) node->cluster = cluster_create(&host, io, config, node->partitions, error, error_len);
    node->peers = (struct store_peers){.adds = adds,
                                       .outlives = outlives,
                                       .crowds = crowds,
                                       .tell_heard = peers_tell_heard,
                                       .hear = peers_hear,
                                       .settled_ms = settled_ms,
                                       .holds_back = holds_back,
                                       .context = node};
    if (node->cluster) return true;
    if (io)
        node->host.io_destroy(node->host.context, io);
    else
        snprintf(error, error_len, "no descriptors for the cluster");
    return false;
}

const char *peers_find_fixed(const struct node *node, const struct config *old, const struct config *next)
{
    struct slice ip = config_text_slice(&old->cluster_announce_ip);
    if (!node->cluster) return NULL;
    if (!slice_equal(ip, config_text_slice(&next->cluster_announce_ip))) return "cluster-announce-ip";
    if (old->cluster_announce_port != next->cluster_announce_port) return "cluster-announce-port";
    return old->cluster_announce_bus_port != next->cluster_announce_bus_port ? "cluster-announce-bus-port"
                                                                             : NULL;
}

void peers_stop(struct node *node)
{
    if (!node->cluster) return;
    atomic_store(&node->cluster->stop, true);
    cluster_wake(node->cluster);
    node->host.cluster_join(node->host.context, node->cluster);
}

void peers_close(struct node *node)
{
    struct cluster *cluster = node->cluster;
    if (!cluster) return;
    struct io *io = cluster->io;
    cluster_destroy(cluster);
    node->cluster = NULL;
    node->host.io_destroy(node->host.context, io);
}
