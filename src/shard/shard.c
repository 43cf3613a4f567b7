/* The shard actor's life and its turn. */
#include "shard/backpressure.h"
#include "shard/pool.h"
#include "shard/clients/console.h"
#include "shard/clients/input_flow.h"
#include "shard/disk_wait.h"
#include "shard/headroom.h"
#include "shard/hooks.h"
#include "shard/pubsub/pubsub.h"
#include "shard/take.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "io/loop.h"
#include "store/usage.h"
#include <stdio.h>

#include <stdlib.h>

#define CRON_US        100000
#define CRON_IDLE_US   1000000 /* when nothing has happened for CRON_IDLE runs: all rates show 0 by then */
#define CRON_IDLE      STATS_RATE_SAMPLES
#define BATCH_USUAL    64
#define INTAKE_LEAST   4
#define DAY_MS         INT64_C(86400000)
#define EXPIRE_LOOK_US 1000

/* ---- life ---- */

/* Without the room for larger batches than usual, which is hardly ever touched. */
static int64_t fixed_bytes(const struct shard *shard)
{
    size_t untouched = (BATCH_MAX - BATCH_USUAL) * sizeof *shard->requests;
    return (int64_t)(sizeof *shard - untouched + hooks_state_bytes(shard->node) +
                     COMMAND_COUNT_MAX * sizeof *shard->command_stats);
}

static void configure_core(struct shard *shard)
{
    CHECK(shard->config.batch_commands <= BATCH_MAX);
    io_set_receive_bytes(shard->io, (size_t)shard->config.receive_buffer_bytes);
    clients_configure(shard);
    notify_configure(shard);
    meter_configure(shard);
}

void shard_update_config(struct shard *shard, const struct config_update *update)
{
    config_follow(&shard->config, update);
}

void shard_configure(struct shard *shard)
{
    configure_core(shard);
    tracking_configure(shard);
    HOOKS_CALL_ALL(shard->node, configure, shard);
}

struct shard *shard_create(struct node *node, uint16_t index, struct io *io, const struct config *config)
{
    struct shard *shard = calloc(1, sizeof *shard + hooks_state_bytes(node));
    if (!shard) return NULL;
    shard->command_stats = command_stats_create();
    if (!shard->command_stats) {
        free(shard);
        return NULL;
    }
    shard->node = node;
    shard->index = index;
    shard->io = io;
    shard->intake = INTAKE_LEAST;
    shard->losses_seen = atomic_load(&node->doors[index].losses);
    shard->shard_count = shard->actors = atomic_load(&node->shard_count);
    config_copy(&shard->config, config);
    uint64_t seed = node->random_seed ^ (index * 0x9e3779b97f4a7c15ULL);
    prng_seed(&shard->prng, seed);
    shard->env = (struct store_env){.hash_seed = node->hash_seed,
                                    .config = &shard->config,
                                    .prng = &shard->prng,
                                    .decay = &node->usage_decay,
                                    .expiry_ms = node->expiry_ms,
                                    .next_expiry_ms = INT64_MAX};
    for (int i = 0; i < SHARDS_MAX; i++) reply_init(&shard->feed[i], 2);
    shard->ctx = (struct command_context){
        .env = &shard->env, .config = &shard->config, .partitions = node->partitions, .shard = shard};
    shard->ctx.free_bytes = headroom_free_for_command;
    memory_tell_changes(shard); /* replaces the count of an earlier shard with this index */
    configure_core(shard);
    users_begin(shard);
    tracking_start(shard);
    gather_start(shard);
    hooks_start(shard);
    node_count_memory(node, fixed_bytes(shard));
    take_set_alone(shard, index == 0 && shard->actors == 1);
    HOOKS_CALL_ALL(node, start, shard);
    return shard;
}

void shard_destroy(struct shard *shard)
{
    if (!shard) return;
    CHECK(!shard->sessions && !shard->scatters && !shard->answering && !shard->disk_waiters &&
          !shard->letters);
    DCHECK(!shard->dirty_sinks);
    HOOKS_CALL_ALL(shard->node, stop, shard);
    eval_free(shard);
    tracking_stop(shard);
    while (shard->reply_pool_count) free(shard->reply_pool[--shard->reply_pool_count]);
    claim_drop(shard, &shard->input_claim);
    memory_count_clients(shard, 0);
    if (!MUTANT(leaver_bytes_untold)) memory_count(shard);
    node_count_memory(shard->node, -fixed_bytes(shard));
    resp_args_free(&shard->args);
    meter_free(shard);
    users_end(shard);
    monitor_free(shard);
    config_free(&shard->config);
    command_stats_destroy(shard->command_stats);
    free(shard);
}

void shard_share(const struct shard *shard, unsigned *first, unsigned *end)
{
    unsigned count = shard->shard_count, index = shard->index;
    bool keeps = index < count && !shard->is_new;
    *first = keeps ? (index * PARTITION_COUNT + count - 1) / count : 0;
    *end = keeps ? ((index + 1) * PARTITION_COUNT + count - 1) / count : 0;
}

/* ---- lists ---- */

void shard_set_ready(struct shard *shard, struct session *session)
{
    if (session->flags & SESSION_READY) return;
    session->flags |= SESSION_READY;
    session->ready_next = NULL;
    if (shard->ready_last)
        shard->ready_last->ready_next = session;
    else
        shard->ready = session;
    shard->ready_last = session;
}

void shard_want_output(struct shard *shard, struct session *session)
{
    if (session->flags & SESSION_OUTPUT) return;
    session->flags |= SESSION_OUTPUT;
    session->output_next = shard->output;
    shard->output = session;
}

/* A session that waits is not in the ready list for long: the dispatcher takes it out when it blocks; the
 * link is its own (wait_next), so both may overlap for the rest of a round. */
void shard_wait_in(struct session **list, struct session *session, enum session_block why)
{
    session->block = (uint8_t)why;
    if (wait_kinds[why].properties & WAIT_IS_BLOCKED) session_recount(session);
    session->wait_next = *list;
    session->wait_link = list;
    if (*list) (*list)->wait_link = &session->wait_next;
    *list = session;
}

void shard_wait_end(struct session *session)
{
    if (!session->wait_link) return;
    *session->wait_link = session->wait_next;
    if (session->wait_next) session->wait_next->wait_link = session->wait_link;
    session->wait_next = NULL;
    session->wait_link = NULL;
}

struct session *shard_take_list(struct session **list)
{
    struct session *oldest_first = NULL;
    for (struct session *s = *list, *next; s; s = next) {
        next = s->wait_next;
        s->wait_next = oldest_first;
        s->wait_link = NULL;
        oldest_first = s;
    }
    *list = NULL;
    return oldest_first;
}

void shard_wake(struct shard *shard, struct session *session)
{
    session->wait_next = NULL;
    session->block = SESSION_RUNNING;
    if (session->counted_states & 1u << SESSION_STATE_BLOCKED) session_recount(session);
    shard_set_ready(shard, session);
}

void shard_wake_list(struct shard *shard, struct session **list)
{
    for (struct session *s = shard_take_list(list), *next; s; s = next) {
        next = s->wait_next;
        shard_wake(shard, s);
    }
}

/* ---- the turn ---- */

static void take_completion(struct shard *shard, const struct io_completion *completion)
{
    struct session *session = completion->user;
    for (unsigned left = shard->hooked.complete; UNLIKELY(left); left &= left - 1)
        if (hooks_first(shard, left)->complete(shard, completion)) return;
    switch ((enum io_op)completion->op) {
    case IO_ACCEPT:
        clients_accepted(shard, completion->socket, listen_door_kind(shard, completion->user),
                         completion->result);
        break;
    case IO_RECV: clients_received(shard, session, completion); break;
    case IO_SENT: clients_sent(shard, session, completion->result); break;
    case IO_SECURED: secure_let_in(session); break;
    case IO_CLOSED: clients_closed(shard, session); break;
    case IO_FILE:
        ((struct file_wait *)completion->user)->done(shard, completion->user, completion->result);
        break;
    case IO_DETACHED: clients_detached(shard, session, completion->socket); break;
    default: CHECK(!"a completion that a shard asked for");
    }
}

/* Has nothing happened but this for a while, and is nothing under way that another shard's flag ends? */
static bool rests(struct shard *shard)
{
    bool quiet = shard->stats.turns - shard->turns_at_cron <= 1 && !shard->reshard_waiters &&
                 !atomic_load_explicit(&shard->node->resharding, memory_order_relaxed) &&
                 !atomic_load_explicit(&shard->node->stop, memory_order_relaxed);
    shard->turns_at_cron = shard->stats.turns;
    shard->quiet_crons = quiet ? shard->quiet_crons + 1 : 0;
    return shard->quiet_crons > CRON_IDLE;
}

static void cron(struct shard *shard)
{
    if (shard->now_monotonic_us < shard->next_cron_us) {
        int64_t soon_us = shard->now_monotonic_us + CRON_US; /* something happens: it rests no longer */
        if (UNLIKELY(soon_us < shard->next_cron_us)) shard->next_cron_us = soon_us;
        return;
    }
    shard->stalled = shard->now_monotonic_us - shard->next_cron_us > CRON_IDLE_US;
    int64_t period_us = rests(shard) ? CRON_IDLE_US : CRON_US;
    shard->next_cron_us = shard->now_monotonic_us + period_us;
    if (shard->node->samples) shard->next_cron_us -= shard->next_cron_us % period_us; /* all sample at once */
    shard->crons++;
    if (UNLIKELY(atomic_load_explicit(&shard->node->cron_paused, memory_order_relaxed))) return;
    /* A change of their number that had to be refused is not kept. */
    if (!atomic_load(&shard->node->resharding)) shard->config.shards = atomic_load(&shard->node->shard_count);
    int64_t start_us = io_monotonic_us(shard->io);
    clients_cron(shard);
    gather_cron(shard);
    memory_count(shard);
    memory_decay(shard);
    meter_cron(shard);
    eval_forget(shard);
    functions_refresh(shard);
    HOOKS_CALL(shard, tick, shard);
    if (shard->tls_warn_at_us && shard->now_monotonic_us >= shard->tls_warn_at_us) secure_warn(shard);
    shard->span.start_us = io_monotonic_us(shard->io); /* what is read last counts as the turn's end */
    shard->stats.cron_us += (uint64_t)(shard->span.start_us - start_us);
}

void shard_read_pause(struct shard *shard)
{
    int64_t pause = atomic_load_explicit(&shard->node->pause, memory_order_relaxed), until_us = pause >> 1;
    if (LIKELY(until_us <= shard->now_monotonic_us && !shard->pause_until_us)) return;
    bool held_all = shard->pause_until_us && !shard->pause_writes_only;
    shard->pause_writes_only = (pause & 1) && !(MUTANT(pause_holds_reads) && shard->index > 0);
    shard->pause_until_us = until_us > shard->now_monotonic_us ? until_us : 0;
    /* One of all has ended, and one of writes begun, before this shard looked: who reads goes on. */
    bool lets_reads_go = held_all && shard->pause_writes_only;
    if (shard->pause_until_us && !lets_reads_go) return;
    shard->env.expired_stay = shard->modes & SHARD_MIRRORS;
    shard_wake_list(shard, &shard->pause_waiters);
}

/* Who has no limit waits at UNREAD_MAX; who has one meets it first, as in Redis. */
static void read_limits(struct shard *shard)
{
    const struct config_output_limit *limit = &shard->config.output_limit[CONFIG_CLIENT_NORMAL];
    size_t hard = (size_t)limit->hard_bytes, soft = (size_t)limit->soft_bytes,
           most = hard > soft ? hard : soft;
    shard->reply_limit = hard ? hard + 2 * REPLY_FREE_BYTES : 0;
    shard->unread_max = (most > UNREAD_MAX ? most : UNREAD_MAX) + REPLY_FREE_BYTES;
}

void shard_set_time(struct shard *shard, int64_t now_us)
{
    int64_t now_ms = now_us / 1000;
    if (UNLIKELY(now_ms < shard->env.floor_ms)) now_ms = shard->env.floor_ms;
    shard->now_us = now_us;
    shard->env.now_ms = shard->ctx.now_ms = now_ms;
}

static void read_time(struct shard *shard)
{
    hooks_notice_activations(shard);
    shard_set_time(shard, hooks_wall_clock_us(shard));
    shard->now_monotonic_us = shard->turn_start_us = io_monotonic_us(shard->io);
    usage_set_time(&shard->env, shard->now_monotonic_us / 1000);
    shard->active_expire_off = atomic_load_explicit(&shard->node->active_expire_off, memory_order_relaxed);
    shard_read_pause(shard);
    users_look(shard);
    HOOKS_CALL(shard, begin, shard);
    read_limits(shard);
    meter_turn_begin(shard);
}

/* Monotonic: when the first deadline comes in the partitions that it keeps house for. */
static int64_t next_expiry_us(const struct shard *shard)
{
    int64_t at_ms =
        atomic_load_explicit(&shard->node->doors[shard->index].next_expiry_ms, memory_order_relaxed);
    if (at_ms == INT64_MAX || shard->active_expire_off || shard->pause_until_us) return INT64_MAX;
    int64_t wait_ms = at_ms - shard->env.now_ms, wait_us = EXPIRE_LOOK_US;
    if (wait_ms > DAY_MS && !MUTANT(far_deadline_spins))
        wait_ms = DAY_MS; /* it may come in thousands of years */
    if (wait_ms * 1000 > wait_us) wait_us = wait_ms * 1000;
    return shard->now_monotonic_us + wait_us;
}

/* When to look again although nothing happens. */
static int64_t deadline(const struct shard *shard, int64_t max_wait_us)
{
    int64_t now = shard->now_monotonic_us;
    if (shard->ready || shard->output || shard->turn_waiters || shard->more_to_expire || shard->env.pending ||
        shard->evicts_more || shard->script_waits || now < shard->spins_until_us || shard->answering ||
        shard->tracking.is_due || shard->decays_left || shard->input_waiters)
        return now;
    int64_t at = min_i64(min_i64(shard->next_cron_us, shard->census_at_us), next_expiry_us(shard));
    if (shard->pause_until_us) at = min_i64(at, shard->pause_until_us);
    if (UNLIKELY(shard->disk_waiters || eval_awaits_disk(shard))) at = min_i64(at, now + DISK_WAIT_POLL_US);
    if (UNLIKELY(shard->queue_waiters != NULL)) at = min_i64(at, backpressure_poll_us(shard));
    for (unsigned left = shard->hooked.due_us; left; left &= left - 1)
        at = min_i64(at, hooks_first(shard, left)->due_us(shard));
    if (at == SERVICE_AT_ONCE) return now;
    if (shard->wait_deadlines) at = min_i64(at, shard->wait_deadlines->key);
    return min_i64(at, now + max_wait_us);
}

int64_t shard_lie_down(struct shard *shard, int64_t max_wait_us)
{
    int64_t until = deadline(shard, max_wait_us);
    if (until <= shard->now_monotonic_us) return until;
    struct node_door *door = &shard->node->doors[shard->index];
    if (!shard->alone || shard->modes & SHARD_IS_WOKEN) {
        /* Release: who wakes it finds its io, also if it has not heard of this shard (take.h: shared bits).
         * */
        atomic_store_explicit(&door->sleeping, true, memory_order_release);
        atomic_thread_fence(memory_order_seq_cst);
        NODE_POINT(shard, NODE_SLEEPS);
    }
    bool knocked = atomic_load_explicit(&door->knocked, memory_order_relaxed) && !MUTANT(sleeps_on_knock);
    if ((!knocked && mail_is_empty(shard)) || MUTANT(sleeps_on_mail))
        return min_i64(until, next_expiry_us(shard));
    MARK("shard.mail_before_sleep");
    atomic_store_explicit(&door->sleeping, false, memory_order_relaxed);
    return shard->now_monotonic_us;
}

/* Something that a session or a change of the number of shards waits for has perhaps come. */
static void look_around(struct shard *shard)
{
    shard->spares_clients = false;
    if (shard->partition_waiters) take_wake(shard);
    if (shard->index == 0) console_take_in(shard);
}

/* Not before shard 0 knows that it is not alone any more. Nothing goes while data is loaded. */
static void keep_house(struct shard *shard)
{
    bool loads = UNLIKELY(shard->modes & SHARD_LOADING);
    if (!loads) memory_expire(shard, shard->config.background_slice_us);
    memory_free(shard, shard->config.background_slice_us);
    if (UNLIKELY(shard->now_monotonic_us >= shard->census_at_us)) census_step(shard);
    for (unsigned left = shard->hooked.background; left; left ^= 1u << hooks_last_place(left))
        shard->node->services[hooks_last_place(left)]->background(shard);
    if (UNLIKELY(shard->input_claim.needed_bytes)) input_flow_step(shard);
    if (loads)
        backpressure_set(shard, QUEUE_EVICTION, QUEUE_HAS_ROOM);
    else
        memory_turn(shard); /* late: it tells what has changed */
    memory_tell_deadlines(shard);
}

static void set_intake(struct shard *shard, int taken)
{
    int64_t busy_us = shard->span.start_us - shard->turn_start_us;
    int64_t enough_us = shard->config.turn_target_us / (shard->modes & SHARD_SHARES_TIME ? 2 : 1);
    int intake = shard->intake;
    if (busy_us > enough_us)
        intake = (int)(taken * enough_us / busy_us);
    else if (taken == intake)
        intake += intake / 4;
    shard->intake = intake < INTAKE_LEAST      ? INTAKE_LEAST
                    : intake > COMPLETIONS_MAX ? COMPLETIONS_MAX
                                               : intake;
}

bool shard_get_up(struct shard *shard, int64_t until_us)
{
    struct io_completion completions[COMPLETIONS_MAX];
    int count = io_wait(shard->io, until_us, completions, shard->intake);
    struct node_door *door = &shard->node->doors[shard->index];
    if (atomic_load_explicit(&door->sleeping, memory_order_relaxed))
        atomic_store_explicit(&door->sleeping, false, memory_order_relaxed);
    /* Before the services begin: a knock that comes after they have looked must cause another iteration. */
    const bool was_knocked = UNLIKELY(atomic_load_explicit(&door->knocked, memory_order_relaxed)) &&
                             atomic_exchange(&door->knocked, false);
    read_time(shard);
    for (int i = 0; i < count; i++) take_completion(shard, &completions[i]);
    if (UNLIKELY(was_knocked)) look_around(shard);
    if (UNLIKELY(mail_has_letters(shard))) pubsub_take_in(shard);
    if (!shard->alone) mail_receive(shard);
    HOOKS_CALL(shard, before_commands, shard);
    if (shard->scatters || shard->answering || shard->disk_waiters) scatter_step(shard);
    if (UNLIKELY(shard->reshard_waiters != NULL) && !atomic_load(&shard->node->resharding))
        shard_wake_list(shard, &shard->reshard_waiters);
    if (UNLIKELY(shard->wait_deadlines != NULL)) wait_step(shard);
    if (UNLIKELY(shard->eval != NULL)) eval_step(shard);
    if (UNLIKELY(shard->turn_waiters != NULL)) shard_wake_list(shard, &shard->turn_waiters);
    if (UNLIKELY(tracking_has_work(&shard->tracking))) tracking_step(shard);
    if (shard->ready) round_run_all(shard);
    HOOKS_CALL(shard, after_commands, shard);
    if (UNLIKELY(shard->posted)) mail_wake_readers(shard);
    if (UNLIKELY(mail_has_letters(shard))) pubsub_take_in(shard);
    if (UNLIKELY(shard->monitor_shards | shard->fed_by) || UNLIKELY(shard->monitors != NULL))
        monitor_step(shard);
    if (UNLIKELY(tracking_has_work(&shard->tracking))) tracking_step(shard);
    HOOKS_CALL(shard, before_replies, shard);
    clients_flush_output(shard);
    if (!shard->is_new || MUTANT(newcomer_keeps_house)) keep_house(shard);
    if (UNLIKELY(shard->tracking.is_due)) tracking_step(shard);
    if (UNLIKELY(shard->posted)) mail_wake_readers(shard); /* who keeps house may have served somebody */
    if (UNLIKELY(shard->decays_left)) memory_decay_step(shard);
    pool_step(shard);
    if (!shard->is_new) defrag_step(shard);
    cron(shard);
    meter_turn_end(shard);
    set_intake(shard, count);
    if (UNLIKELY(shard->config.spin_us) && count)
        shard->spins_until_us = shard->span.start_us + shard->config.spin_us;
    if (UNLIKELY(shard->reshard || shard->settles || shard->moving_asked)) reshard_step(shard);
    if (UNLIKELY(shard->gather.surplus)) gather_step(shard);
    if (UNLIKELY(shard->offer_waiters || shard->has_urgent_command)) offer_waits_step(shard);
    if (!shard->alone) mail_publish(shard);
    HOOKS_CALL(shard, end, shard);
    if (LIKELY(!stop_step(shard))) return true;
    io_loop_leave(shard->io);
    return false;
}

bool shard_turn(struct shard *shard, int64_t max_wait_us)
{
    return shard_get_up(shard, shard_lie_down(shard, max_wait_us));
}

void shard_run(void *argument)
{
    struct shard *shard = argument;
    read_time(shard);
    while (shard_turn(shard, CRON_IDLE_US)) {
    }
}
