/* CONFIG SET shards N: actors come or go, sessions and housekeeping are spread anew. No data moves, and
 * nobody stops: any shard runs any key (take.h).
 *
 *   MEET    all learn the new number, and answer when no question (scatter.c) is open that was not put to
 *           all actors. New ones run already, but hear nobody but shard 0
 *   MOVE    new actors get shard 0's configuration: what was asked without them is in it. Sessions spread
 *           evenly; each actor looks for deadlines in its new share of the partitions; those that are left
 *           over give their sessions away, and are asked on
 *   FORGET  the others ask those no more, and answer when no question to them is open
 *   DISMISS those end, and are taken apart
 *
 * Shard 0 leads. A phase is a message to every actor; who answers last knocks at shard 0
 * (docs/internals/design.md).
 */
#include "shard/hooks.h"
#include "shard/meter/sample.h"
#include "shard/take.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "base/relax.h"
#include "types/limits.h"
#include <stdio.h>
#include <stdlib.h>

enum phase { PHASE_MEET, PHASE_MOVE, PHASE_FORGET, PHASE_DISMISS };

struct reshard {
    enum phase phase;
    uint16_t from, to;
    uint64_t unsent;  /* actors that have not heard of the phase yet, one bit each */
    int64_t began_us; /* monotonic */
};

/* ---- every actor ---- */

/* Who hears of it finds what was sent before: an actor that leaves ends when there is no mail for it. */
static void answer(struct shard *shard)
{
    if (!MUTANT(answers_before_mail)) mail_publish(shard);
    if (atomic_fetch_sub(&shard->node->reshard_waiting, 1) == 1) node_knock_at(shard->node, 0);
}

/* A question to another number of actors than the present one may be on its way to one that leaves, and
 * misses one that comes. */
static bool asks_old_actors(const struct shard *shard)
{
    for (const struct scatter *s = shard->scatters; s; s = s->next) {
        if (scatter_is_answered(s)) continue;
        if (s->count < shard->actors && !MUTANT(reshard_misses_config)) return true;
        if (s->count > shard->actors && !MUTANT(asks_the_leaving)) return true;
    }
    return false;
}

static void meet(struct shard *shard, uint16_t count, uint16_t actors)
{
    shard->shard_count = count;
    shard->actors = actors;
    if (shard->index == 0) take_set_alone(shard, (MUTANT(alone_among_leavers) ? count : actors) == 1);
    monitor_limit(shard, count);
    shard->settles = true; /* answers in reshard_step */
}

/* What shard 0 knew when nobody asked without this one. */
static void join(struct shard *shard, struct config *config)
{
    config_free(&shard->config);
    shard->config = *config;
    shard_configure(shard);
    shard->is_new = false;
    free(config);
}

void reshard_follow(struct shard *shard, uint16_t phase, const uint64_t *words)
{
    switch ((enum phase)phase) {
    case PHASE_MEET: meet(shard, (uint16_t)words[0], (uint16_t)words[1]); return;
    case PHASE_MOVE:
        if (shard->is_new) join(shard, (struct config *)(uintptr_t)words[1]);
        if (!MUTANT(reshard_forgets_expiry))
            atomic_store(&shard->node->doors[shard->index].next_expiry_ms, 0);
        shard->moving_asked = true; /* answers in reshard_step when done */
        shard->leaving = shard->index >= shard->shard_count;
        shard->move_left = (uint32_t)words[0];
        return;
    case PHASE_FORGET:
        shard->actors = (uint16_t)words[0];
        /* It is a sum over the shards, and a sum over fewer may equal it despite new keys. */
        if (!MUTANT(spent_outlives_shards)) shard->spent_at = 0;
        shard->settles = true;
        return;
    case PHASE_DISMISS: shard->dismissed = shard->leaving = shard->moving_asked = true; return;
    }
    CHECK(!"a phase");
}

static uint16_t next_target(struct shard *shard)
{
    uint16_t to;
    do {
        to = (uint16_t)(shard->move_cursor++ % shard->shard_count);
    } while (to == shard->index);
    return to;
}

/* Gives sessions away, to the shards in turn and few at a time, so that nobody is on the way for long. False:
 * the next ones go when some of these have arrived. */
static bool give_away(struct shard *shard)
{
    uint32_t on_the_way = 0;
    if (!shard->leaving && shard->shard_count == 1) return true;
    for (struct session *s = shard->sessions; s && shard->move_left; s = s->all_next) {
        const uint64_t stays = SESSION_CLOSING | SESSION_FOLLOWER | SESSION_PROXY | SESSION_PINNED;
        if (!(s->flags & (SESSION_MOVING | stays))) {
            clients_move(shard, s, next_target(shard));
            shard->move_left--;
        }
        if (s->detaching && ++on_the_way == LIMIT(moving_clients)) return false;
    }
    return true;
}

static void move_sessions(struct shard *shard)
{
    bool all = give_away(shard);
    if (!shard->leaving) {
        if (!all) return;
    } else {
        bool empty = !shard->session_count && !shard->scatters && !shard->fed_by &&
                     bitmap_is_empty(&shard->cuts) && mail_has_arrived(shard) && mail_is_empty(shard);
        if (!empty) return; /* a session may be on its way here, too */
        shard->stopping = shard->dismissed;
    }
    shard->moving_asked = false;
    answer(shard);
}

/* ---- shard 0 ---- */

/* For the actors from `first` to before `end`. */
static void begin_phase(struct shard *shard, enum phase phase, uint16_t first, uint16_t end)
{
    struct reshard *reshard = shard->reshard;
    uint16_t actors = end - first;
    reshard->phase = phase;
    reshard->unsent = UINT64_MAX >> (64 - actors) << first;
    atomic_store(&shard->node->reshard_waiting, actors);
}

/* False: no memory. */
static bool phase_words(const struct shard *shard, uint16_t to, uint64_t *words)
{
    const struct reshard *reshard = shard->reshard;
    words[0] = reshard->to;
    words[1] = (uint16_t)max_i64(reshard->from, reshard->to);
    if (reshard->phase != PHASE_MOVE) return true;
    /* Those who leave give all; the others what they have above the mean. */
    uint64_t mean = (atomic_load(&shard->node->client_count) + reshard->to - 1) / reshard->to;
    uint64_t clients = atomic_load(&shard->node->doors[to].clients);
    words[0] = to >= reshard->to ? UINT32_MAX : clients > mean ? clients - mean : 0;
    if (to < reshard->from) return true;
    struct config *config = malloc(sizeof *config);
    if (!config) return false;
    config_copy(config, &shard->config);
    words[1] = (uintptr_t)config;
    return true;
}

static void send(struct shard *shard, uint16_t to, enum phase phase, const uint64_t words[6])
{
    struct message *message = mail_reserve(shard, to);
    CHECK(message);
    message->kind = MESSAGE_RESHARD;
    message->small = (uint16_t)phase;
    memcpy(message->words, words, sizeof message->words);
}

/* Tells those who have not heard of the phase yet, as there is room in their rings. This shard is the last: a
 * session that it sends to a new one has to come behind the configuration. */
static void tell_phase(struct shard *shard)
{
    struct reshard *reshard = shard->reshard;
    uint64_t words[6] = {0};
    for (uint64_t left = reshard->unsent & ~UINT64_C(1); left; left &= left - 1) {
        uint16_t to = (uint16_t)__builtin_ctzll(left);
        if (!mail_has_room(shard, to) || !phase_words(shard, to, words)) continue;
        reshard->unsent &= ~(UINT64_C(1) << to);
        send(shard, to, reshard->phase, words);
    }
    if (reshard->unsent != 1 || !phase_words(shard, 0, words)) return;
    reshard->unsent = 0;
    reshard_follow(shard, (uint16_t)reshard->phase, words);
}

static void destroy_actor(struct node *node, uint16_t index)
{
    struct io *io = shard_io(node->shards[index]);
    while (atomic_load(&node->outsider_knocks)) cpu_relax(); /* it may be about to wake this one */
    while (node->samples && atomic_load(&node->samples->wakes)) cpu_relax();
    shard_destroy(node->shards[index]);
    node->host.io_destroy(node->host.context, io);
    node->shards[index] = NULL;
}

static bool create_actor(struct shard *shard, uint16_t index, uint16_t count)
{
    struct node *node = shard->node;
    int error = 0;
    struct io *io = node_add_rings(node, index) ? node->host.io_create(node->host.context, &error) : NULL;
    struct shard *created = io ? shard_create(node, index, io, &shard->config) : NULL;
    if (!created) {
        if (io) node->host.io_destroy(node->host.context, io);
        return false;
    }
    created->shard_count = created->actors = count;
    created->is_new = true;
    hotkeys_obey(created, &shard->hot.order);
    node->shards[index] = created;
    return true;
}

/* All or none: each looks into the mailboxes of all others from its first turn on. */
static bool start_actors(struct shard *shard, uint16_t from, uint16_t to)
{
    static const uint64_t nothing[6];
    struct node *node = shard->node;
    uint16_t created = from, started = from;
    while (created < to && create_actor(shard, created, to)) created++;
    while (created == to && started < to && node->host.actor_start(node->host.context, node->shards[started]))
        started++;
    if (started == to) return true;
    atomic_store(&node->reshard_waiting, started - from);
    for (uint16_t i = from; i < started; i++) send(shard, i, PHASE_DISMISS, nothing);
    mail_publish(shard);
    for (uint16_t i = from; i < created; i++) {
        if (i < started) node->host.actor_join(node->host.context, node->shards[i]);
        destroy_actor(node, i);
    }
    return false;
}

static void end_actors(struct shard *shard, uint16_t from, uint16_t to)
{
    struct node *node = shard->node;
    for (uint16_t i = to; i < from; i++) {
        MARK("reshard.actor_ended");
        node->host.actor_join(node->host.context, node->shards[i]);
        if (!MUTANT(leaver_counts_lost)) meter_absorb(shard, node->shards[i]);
        destroy_actor(node, i);
    }
    if (node->samples) sample_post(shard, COMMAND_COUNT_MAX);
    take_set_alone(shard, to == 1);
}

/* Others may change it again; somebody waits for this, on any shard. */
static void let_in(struct shard *shard)
{
    atomic_store(&shard->node->resharding, false);
    for (uint16_t i = 0; i < shard->shard_count; i++) io_wake(shard->node->shards[i]->io);
}

void reshard_overruled(struct shard *shard)
{
    MARK("reshard.overruled");
    if (!shard->reshard) let_in(shard);
}

static void finish(struct shard *shard)
{
    struct reshard *reshard = shard->reshard;
    const struct node_host *host = &shard->node->host;
    uint16_t count = reshard->to;
    char line[128];
    snprintf(line, sizeof line, "Changed the number of shards to %u in %lld ms", count,
             (long long)(io_monotonic_us(shard->io) - reshard->began_us) / 1000);
    if (host->log) host->log(host->context, CONFIG_LOG_NOTICE, line);
    shard->reshard = NULL;
    free(reshard);
    /* A change that was ordered meanwhile? */
    if (shard->config.shards != count && reshard_begin(shard, (uint16_t)shard->config.shards)) return;
    CHECK(shard->shard_count == count);
    let_in(shard);
}

/* All have answered the phase. */
static void advance(struct shard *shard)
{
    struct reshard *reshard = shard->reshard;
    uint16_t from = reshard->from, to = reshard->to;
    switch (reshard->phase) {
    case PHASE_MEET: begin_phase(shard, PHASE_MOVE, 0, (uint16_t)max_i64(from, to)); break;
    case PHASE_MOVE:
        if (to < from)
            begin_phase(shard, PHASE_FORGET, 0, to);
        else
            finish(shard);
        break;
    case PHASE_FORGET: begin_phase(shard, PHASE_DISMISS, to, from); break;
    case PHASE_DISMISS:
        end_actors(shard, from, to);
        finish(shard);
        break;
    }
}

static void do_own_part(struct shard *shard)
{
    if (shard->moving_asked) move_sessions(shard);
    if (!shard->settles || asks_old_actors(shard)) return;
    shard->settles = false;
    answer(shard);
}

void reshard_step(struct shard *shard)
{
    do_own_part(shard);
    while (shard->reshard) {
        if (shard->reshard->unsent) {
            tell_phase(shard);
            if (shard->reshard->unsent) return;
            do_own_part(shard);
        }
        if (atomic_load(&shard->node->reshard_waiting)) return;
        advance(shard);
    }
}

uint16_t reshard_reachable(const struct shard *shard)
{
    const struct reshard *reshard = shard->reshard;
    bool is_told = !reshard || (reshard->phase != PHASE_MEET && !reshard->unsent);
    return is_told || reshard->from > shard->shard_count ? shard->shard_count : reshard->from;
}

uint16_t reshard_serving(const struct shard *shard)
{
    const struct reshard *reshard = shard->reshard;
    return reshard && reshard->from < shard->shard_count ? reshard->from : shard->shard_count;
}

/* Begins; shard 0 only. While one is under way it goes on: its end looks at the config again. False: no
 * memory or threads for new actors. */
bool reshard_begin(struct shard *shard, uint16_t count)
{
    CHECK(shard->index == 0);
    if (shard->reshard) return true;
    if (count == shard->shard_count) {
        atomic_store(&shard->node->resharding, false);
        return true;
    }
    atomic_store(&shard->node->resharding, true);
    struct reshard *reshard = calloc(1, sizeof *reshard);
    uint16_t from = shard->shard_count;
    if (!reshard || (count > from && !start_actors(shard, from, count))) {
        atomic_store(&shard->node->resharding, false);
        free(reshard);
        return false;
    }
    atomic_store(&shard->node->shard_count, count);
    *reshard = (struct reshard){.from = from, .to = count, .began_us = io_monotonic_us(shard->io)};
    shard->reshard = reshard;
    begin_phase(shard, PHASE_MEET, 0, from);
    return true;
}

/* ---- stop: sessions are closed, a reshard under way is brought to its end (it need not wait for sessions
 * that CLIENT PAUSE holds: they have gone), and actors end when all of them have nothing left to do. One that
 * gets a session after it had nothing left takes its word back (stop_not_yet) before the sender hears that
 * the session has arrived, and so before the sender can have nothing left. ---- */

void stop_not_yet(struct shard *shard)
{
    if (!shard->stopped) return;
    MARK("stop.session_comes");
    shard->stopped = false;
    atomic_fetch_sub(&shard->node->stopped, 1);
}

static void wake_others(struct shard *shard)
{
    for (uint16_t i = 0; i < shard->actors; i++)
        if (i != shard->index) io_wake(shard->node->shards[i]->io);
}

bool stop_step(struct shard *shard)
{
    struct node *node = shard->node;
    if (shard->stopping && shard->leaving) return true; /* left over after a reshard, and empty */
    if (LIKELY(!atomic_load_explicit(&node->stop, memory_order_relaxed))) return false;
    bool reshards = !shard->stopping && atomic_load(&node->resharding) && !MUTANT(stop_cuts_reshard);
    if (reshards && MUTANT(stop_waits_for_paused)) return false;
    listen_end(shard);
    if (shard->index == 0) wake_others(shard); /* it alone knows at any time who is there */
    for (struct session *s = shard->sessions, *next; s; s = next) {
        next = s->all_next;
        if (!hooks_keep_own_session(s)) clients_dismiss(shard, s);
    }
    atomic_fetch_or(&node->closed_shards, UINT64_C(1) << shard->index);
    if (reshards) return false;
    shard->stopping = true;
    /* The services begin their part of the stop while the last clients are being answered. */
    if (!shard->stopped && !hooks_delay_stop(shard) && !shard->sessions &&
        (mail_has_arrived(shard) || MUTANT(stop_leaves_sessions_behind))) {
        shard->stopped = true;
        if (node->samples) sample_post(shard, COMMAND_COUNT_MAX); /* for what exporters send last */
        atomic_fetch_add(&node->stopped, 1);
        wake_others(shard);
    }
    return shard->stopped && atomic_load(&node->stopped) >= shard->actors;
}
