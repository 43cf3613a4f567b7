/* What every shard does for followers: commands of its changes, WAIT, reports. See followers.h. */
#include <stdlib.h>

#include "session/waiter.h"
#include "replication/primary/followers_internal.h"
#include "replication/primary/definitions.h"
#include "shard/backpressure.h"
#include "shard/script/libraries.h"
#include "shard/sink.h"

static struct feed_lane *lane_of(const struct shard *shard)
{
    return &followers_of(shard_node(shard))->lanes[shard_index(shard)].lane;
}

/* ---- changes ---- */

/* NULL: there is no history. */
static struct feed_unit *open_unit(struct shard *shard, struct followers *all)
{
    if (!atomic_load_explicit(&all->streams, memory_order_relaxed)) return NULL;
    return feed_lane_unit(lane_of(shard));
}

/* A key that moves to or from the home keys is first stored there and then deleted here. A Redis replica has
 * one key for both, and must not get that deletion. */
static bool is_in_wrong_place(struct shard *shard, const struct record *record)
{
    const struct home_keys *keys = shard_context(shard)->home_keys;
    const bool is_home = record->partition_index != record->partition;
    if (LIKELY(!keys && !is_home) || record->op == RECORD_FLUSH || record->op == RECORD_SWAP) return false;
    const enum key_class class = home_keys_classify(keys, record->key);
    if (is_home == ((class & KEY_ENTERS_HOME) != 0)) return false;
    return class == KEY_AT_HOME ||
           (record->op == RECORD_KEY_DELETE && record_arg_int(record, 0) == RECORD_DELETED);
}

/* So it still has the key when that is created in its new place. */
static void clear_new_place(struct shard *shard, struct feed_unit *unit, const struct record *record)
{
    const struct store_env *env = shard_env(shard);
    if (LIKELY((record->flags & (RECORD_CREATES | RECORD_PART)) != RECORD_CREATES) || env->like ||
        !env->changed)
        return;
    if (record->partition_index != record->partition
            ? record->op == RECORD_KEY_STORE
            : home_keys_classify(shard_context(shard)->home_keys, record->key) == KEY_LEAVES_HOME)
        feed_unit_say(unit, env->changed->key.db, (struct slice[]){SLICE("DEL"), record->key}, 2);
}

static bool take_record(struct shard *shard, void *state, const struct record *record)
{
    const struct followers_shard *own = state;
    struct followers *all = followers_of(shard_node(shard));
    struct snapshot_image *image = all->images[record->partition_index];
    if (UNLIKELY(image != NULL)) image_follow(&image->image, record);
    if (UNLIKELY(own->changes_all) && (record->op == RECORD_FLUSH || record->op == RECORD_SWAP)) return false;
    if (is_in_wrong_place(shard, record)) return false;
    struct feed_unit *unit = open_unit(shard, all);
    if (unit) clear_new_place(shard, unit, record);
    enum feed_loss loss = unit ? feed_unit_add(unit, shard_env(shard), record) : FEED_WHOLE;
    if (LIKELY(loss == FEED_WHOLE)) return unit != NULL;
    atomic_store(&all->order.loss, loss);
    lane_of(shard)->has_sent = true;
    return true;
}

void followers_begin_all(struct shard *shard)
{
    if (shard) followers_state(shard)->changes_all = true;
}

static void say(struct shard *shard, uint8_t db, const struct slice *argv, int argc)
{
    struct feed_unit *unit =
        followers_state(shard)->feeds ? open_unit(shard, followers_of(shard_node(shard))) : NULL;
    if (!unit) return;
    feed_unit_say(unit, db, argv, argc);
    sink_set_dirty(shard, &followers_service);
}

/* FLUSH and SWAPDB: behind the keys that were found dead on the way, which had not been moved yet. */
void followers_repeat(const struct command_context *ctx, const struct slice *argv, int argc)
{
    struct shard *shard = ctx->shard;
    if (!shard) return;
    followers_state(shard)->changes_all = false;
    say(shard, ctx->db, argv, argc);
}

void followers_repeat_message(struct shard *shard, uint8_t db, enum topic_kind kind, struct slice channel,
                              struct slice message)
{
    const struct slice name = kind == TOPIC_CHANNEL ? SLICE("PUBLISH") : SLICE("SPUBLISH");
    say(shard, db, (const struct slice[]){name, channel, message}, 3);
}

static void published(struct command_context *ctx, enum topic_kind kind)
{
    followers_repeat_message(ctx->shard, ctx->db, kind, ctx->argv[1], ctx->argv[2]);
}

/* Several libraries are replaced in one step, since a function's name may move from one to another. */
static void say_all_libraries(struct feed_unit *unit, const struct script_sources *sources)
{
    struct rdb_writer payload;
    libraries_dump(sources, &payload);
    const struct slice dump = {(const char *)payload.begin, rdb_writer_len(&payload)};
    feed_unit_say(unit, 0, (const struct slice[]){SLICE("FUNCTION"), SLICE("RESTORE"), dump, SLICE("FLUSH")},
                  4);
    unit->out.failed |= payload.failed;
    rdb_writer_free(&payload);
}

static void say_library(struct feed_unit *unit, const struct script_source *source)
{
    if (source->is_tombstone)
        feed_unit_say(unit, 0, (const struct slice[]){SLICE("FUNCTION"), SLICE("DELETE"), source->name}, 3);
    else
        feed_unit_say(
            unit, 0, (const struct slice[]){SLICE("FUNCTION"), SLICE("LOAD"), SLICE("REPLACE"), source->code},
            4);
}

static void take_sources(struct shard *shard, enum source_kind kind, uint64_t id)
{
    if (kind != SOURCE_LIBRARY || !followers_state(shard)->feeds) return;
    const struct script_sources *sources = libraries_sources(shard_node(shard), kind);
    const struct script_source *library = NULL;
    size_t libraries = 0;
    bool shows = false;
    for (const struct script_source *at = script_sources_after(sources, id); at; at = at->newer) {
        shows |= !at->is_tombstone || at->has_replaced;
        if (source_names_definition(at->name)) continue;
        library = at;
        libraries++;
    }
    struct feed_unit *unit =
        shows || libraries > 1 ? open_unit(shard, followers_of(shard_node(shard))) : NULL;
    if (!unit) return;
    if (libraries > 1)
        say_all_libraries(unit, sources);
    else if (library && (!library->is_tombstone || library->has_replaced))
        say_library(unit, library);
    feed_definitions(unit, sources, id);
    sink_set_dirty(shard, &followers_service);
}

/* Under a maxmemory, writes wait for this node's disk and for shard 0. They never wait for a replica. */
static bool is_queue_full(const struct shard *shard)
{
    const struct followers *all = followers_of(shard_node(shard));
    const uint64_t queued = atomic_load(&all->unwritten_bytes) + (uint64_t)atomic_load(&all->order.bytes);
    return queued > followers_room(shard_config(shard));
}

static void commit(struct shard *shard, void *state)
{
    struct feed_lane *lane = lane_of(shard);
    if (UNLIKELY(atomic_load_explicit(&shard_node(shard)->units_are_void, memory_order_relaxed)))
        lane->unit.out.failed = true;
    feed_lane_end(&followers_of(shard_node(shard))->order, lane, shard_index(shard), false);
    if (lane->has_sent && is_queue_full(shard)) backpressure_raise(shard, QUEUE_REPLICAS);
}

static void suspend(struct shard *shard, void *state, struct session_unit *unit)
{
    struct feed_lane *lane = lane_of(shard);
    unit->unfed = malloc(sizeof *unit->unfed);
    if (unit->unfed) {
        *unit->unfed = lane->unit;
        lane->unit = (struct feed_unit){0};
    } else {
        lane->unit.out.failed = true;
        commit(shard, state);
    }
}

static bool resume(struct shard *shard, void *state, struct session_unit *unit)
{
    if (!unit->unfed) return false;
    struct feed_lane *lane = lane_of(shard);
    reply_free(&lane->unit.out);
    lane->unit = *unit->unfed;
    free(unit->unfed);
    unit->unfed = NULL;
    return true;
}

/* ---- WAIT ---- */

uint64_t followers_offset(const struct node *node)
{
    const struct followers *all = followers_of(node);
    return all ? feed_order_offset(&all->order) : 0;
}

/* Nothing tells in which site a replica is. */
static bool are_counted(const struct node *node, const struct config *config)
{
    return !node->cluster || config->cluster_count_replicas == CONFIG_COUNTED_ALL;
}

int64_t followers_count_good(const struct node *node, const struct config *config, int64_t now_monotonic_us)
{
    const struct followers *all = followers_of(node);
    int64_t count = 0;
    for (int i = 0; all && are_counted(node, config) && i < FOLLOWERS_MAX; i++) {
        int64_t lag_s = (now_monotonic_us - atomic_load(&all->of[i].heard_us)) / 1000000;
        count += follower_is(&all->of[i], FOLLOWER_ONLINE) && atomic_load(&all->of[i].counts) &&
                 lag_s <= config->min_replicas_max_lag_s;
    }
    for (const struct service *const *at = node->services; *at; at++)
        if ((*at)->count_good_replicas) count += (*at)->count_good_replicas(node);
    return count;
}

static int64_t count_copies(const struct node *node, const struct session *session,
                            const struct command_wait *wants)
{
    const struct followers *all = followers_of(node);
    int64_t count = 0;
    if (!all || atomic_load(&all->order.loss) != FEED_WHOLE) return 0; /* what is lost has no offset */
    if (!are_counted(node, shard_config(session->shard))) return 0;
    for (const struct follower *f = all->of; f < all->of + FOLLOWERS_MAX; f++)
        count += atomic_load(wants->counts_wals ? &f->synced : &f->confirmed) >= (int64_t)wants->offset;
    return count;
}

static void client_waits(struct shard *shard, const struct command_wait *wants)
{
    if (wants->peers)
        followers_state(shard)->awaits_followers = followers_state(shard)->awaits_followers_anew = true;
}

static void answer_waiters(struct shard *shard, struct followers *all)
{
    struct followers_lane *own = &all->lanes[shard_index(shard)];
    atomic_fetch_or(&all->waiters, UINT64_C(1) << shard_index(shard)); /* before it looks */
    uint32_t news = atomic_load(&all->news);
    if (!followers_state(shard)->awaits_followers_anew && news == own->answered) return;
    if (followers_state(shard)->awaits_followers_anew) {
        atomic_store(&all->asks, true);
        own->lane.has_sent = true;
    }
    own->answered = news;
    followers_state(shard)->awaits_followers = followers_state(shard)->awaits_followers_anew = false;
    for (struct session *s = shard_sessions(shard); s; s = s->all_next) {
        if (s->block != SESSION_WAITS_KEYS || !s->waiter->wants.peers) continue;
        if (!copies_answer_if_enough(shard, s)) followers_state(shard)->awaits_followers = true;
    }
}

/* ---- the turn ---- */

const char *followers_write_error(const struct shard *shard)
{
    return followers_state(shard)->lacks_followers ? "NOREPLICAS Not enough good replicas to write." : NULL;
}

static void enforce_minimum(struct shard *shard)
{
    const struct config *config = shard_config(shard);
    bool lacks = config->min_replicas_to_write && config->min_replicas_max_lag_s && !replica_role(shard) &&
                 followers_count_good(shard_node(shard), config, shard_monotonic_us(shard)) <
                     config->min_replicas_to_write;
    if (LIKELY(lacks == followers_state(shard)->lacks_followers)) return;
    followers_state(shard)->lacks_followers = lacks;
    service_review_writes(shard);
}

static void configure(struct shard *shard)
{
    const struct config *config = shard_config(shard);
    const bool gets_save_jobs = shard_index(shard) == 0 && shard_node(shard)->cluster && config->save_rdb;
    if (config->min_replicas_to_write || gets_save_jobs) service_set_active(shard, &followers_service, true);
    enforce_minimum(shard);
}

static void followers_look(struct shard *shard)
{
    struct followers *all = followers_of(shard_node(shard));
    enforce_minimum(shard);
    if (shard_index(shard) == 0 && !(all && all->copy) && followers_has_save_job(shard_node(shard)))
        followers_expect(shard);
    if (LIKELY(!all)) return;
    backpressure_set(shard, QUEUE_REPLICAS, is_queue_full(shard) ? QUEUE_STOPS_CLIENTS : QUEUE_HAS_ROOM);
    struct followers_lane *own = &all->lanes[shard_index(shard)];
    uint32_t round = atomic_load(&all->round);
    if (shard_index(shard) == 0 && !inbox_is_empty(&all->order.inbox)) followers_state(shard)->leads = true;
    if (LIKELY(round == atomic_load_explicit(&own->heard, memory_order_relaxed) &&
               followers_state(shard)->feeds == round % 2))
        return;
    followers_state(shard)->feeds = round % 2;
    sink_set_open(shard, &followers_service, followers_state(shard)->feeds);
    if (!followers_state(shard)->feeds) feed_lane_free(&own->lane);
    atomic_store(&own->heard, round);
}

static void followers_rest(struct shard *shard)
{
    struct followers *all = followers_of(shard_node(shard));
    if (LIKELY(!all)) return;
    struct feed_lane *lane = lane_of(shard);
    DCHECK(!sink_is_dirty(shard, &followers_service));
    if (UNLIKELY(followers_state(shard)->awaits_followers)) answer_waiters(shard, all);
    feed_lane_send(&all->order, lane, shard_index(shard));
    if (!lane->has_sent) return;
    lane->has_sent = false;
    node_knock_at(shard_node(shard), 0);
}

/* ---- reports ---- */

static void report(const struct follower *follower, enum follower_state state, struct follower_report *out)
{
    uint64_t words[FOLLOWER_HOST_MAX / 8];
    for (size_t i = 0; i < FOLLOWER_HOST_MAX / 8; i++) words[i] = atomic_load(&follower->host[i]);
    memcpy(out->host, words, sizeof words);
    out->host[FOLLOWER_HOST_MAX - 1] = 0;
    out->is_online = state == FOLLOWER_ONLINE;
    out->state = out->is_online ? "online" : state == FOLLOWER_COPIES ? "send_bulk" : "wait_bgsave";
    out->port = atomic_load(&follower->port);
    out->offset = atomic_load(&follower->confirmed) < 0 ? 0 : atomic_load(&follower->acked);
    out->heard_us = atomic_load(&follower->heard_us);
}

static uint64_t between(uint64_t from, uint64_t to)
{
    return from < to ? to - from : 0;
}

uint64_t followers_memory(const struct node *node)
{
    const struct followers *all = followers_of(node);
    return all ? between(atomic_load(&all->in_memory), atomic_load(&all->end)) : 0;
}

void followers_report(const struct node *node, struct followers_report *out)
{
    const struct followers *all = followers_of(node);
    memset(out, 0, offsetof(struct followers_report, of));
    if (!all) return;
    out->has_history = atomic_load(&all->streams);
    out->first = atomic_load(&all->first);
    out->disk_bytes = between(out->first, atomic_load(&all->in_memory));
    out->memory_bytes = followers_memory(node);
    for (int i = 0; i < FOLLOWERS_MAX; i++) {
        enum follower_state state = (enum follower_state)atomic_load(&all->of[i].state);
        if (state != FOLLOWER_NONE && state != FOLLOWER_AWAY)
            report(&all->of[i], state, &out->of[out->count++]);
    }
}

static void followers_free(struct node *node)
{
    struct followers *all = followers_of(node);
    if (!all) return;
    feed_order_clear(&all->order);
    for (int i = 0; i < SHARDS_MAX; i++) feed_lane_free(&all->lanes[i].lane);
    free(all);
}

/* ---- the service ---- */

void followers_expect(struct shard *shard)
{
    followers_state(shard)->leads = followers_state(shard)->follower_comes = true;
    service_set_active(shard, &followers_service, true);
}

/* It stays the user who was allowed to follow, and nothing gets into its stream. */
static const char *session_refuse(struct session *session, const struct command *command)
{
    if (command->handler == cmd_replconf || command->handler == cmd_ping) return NULL;
    session_end(session);
    return "ERR A replica connection may only send REPLCONF and PING";
}

static bool leads(const struct shard *shard)
{
    return followers_state(shard)->leads;
}

static void before_replies(struct shard *shard)
{
    if (leads(shard)) followers_lead(shard);
}

static int64_t due_us(const struct shard *shard)
{
    const struct followers_shard *own = followers_state(shard);
    return own->leads ? own->leads_at_us : INT64_MAX;
}

static int64_t buffered_bytes(const struct node *node)
{
    return (int64_t)followers_memory(node);
}

static const struct change_sink sink = {
    .record = take_record, .commit = commit, .suspend = suspend, .resume = resume};

const struct service followers_service = {
    .state_bytes = sizeof(struct followers_shard),
    .sink = &sink,
    .start = configure,
    .configure = configure,
    .delays_stop = leads,
    .client_waits = client_waits,
    .sources_changed = take_sources,
    .count_copies = count_copies,
    .buffered_bytes = buffered_bytes,
    .free_node = followers_free,
    .session_refuse = session_refuse,
    .session_arrived = followers_expect,
    .session_ends = followers_forget,
    .session_outlives_stop = followers_keep,
    .due_us = due_us,
    .begin = followers_look,
    .before_replies = before_replies,
    .end = followers_rest,
    .published = published,
    .write_error = followers_write_error,
};
