/* The service: replies wait until the entries that they show are committed. See service.h. */
#include "cluster/home/shard/service.h"

#include "base/mutant.h"
#include "persist/shard/persist.h"
#include "shard/backpressure.h"
#include "shard/home_access.h"
#include "shard/take.h"

#define HANDOVER_US    500000 /* a node that stops waits so long for the next home */
#define LINGER_US      200000 /* ... and then for commands of nodes that have not heard of it yet */
#define POLL_US        1000
#define FLUSH_RETRY_US 100

/* ---- life ---- */

static void flush_for(struct store_env *env)
{
    home_log_flush(home_state(shard_of_env(env)));
}

bool home_open(struct node *node, const struct config *config)
{
    struct home_shared *shared = &node->cluster->home;
    const struct partition *model = node->partitions[0];
    shared->store = home_store_create(model->databases, node->memory, model->limit_bytes, 0, PARTITION_COUNT);
    shared->work = calloc(1, sizeof *shared->work);
    home_report_start(node, config);
    if (!shared->store) return false;
    shared->store->flush = flush_for;
    atomic_init(&shared->store->replica.generation, 1);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        node->partitions[p]->sibling = &shared->store->partitions[p];
    return shared->work && home_settings_open(shared, config);
}

void home_close(struct node *node)
{
    struct home_work *work = node->cluster->home.work;
    if (!work) return;
    home_copy_cancel(work, UINT64_MAX);
    home_image_end(&work->relogged);
    home_log_free(&work->log);
    buffer_free(&work->head);
    home_settings_close(work);
    free(work);
}

static void free_node(struct node *node)
{
    if (node->partitions[0] && node->partitions[0]->sibling)
        home_store_destroy(home_store_in(node->partitions));
}

/* ---- the WAL ---- */

void home_log_change(struct home_shard *own, enum dotted_op op, struct slice payload)
{
    if (!atomic_load_explicit(&shard_node(own->shard)->units_are_void, memory_order_relaxed))
        persist_write_dotted(own->shard, HOME_PARTITION, op, payload);
    if (op == DOTTED_HOME_ENTRY && own->store->mark.term) {
        own->logged.mark = own->store->mark;
        own->logged.serial = ++own->shared->work->states;
    }
}

void home_break(struct home_shard *own)
{
    struct home_work *work = own->shared->work;
    if (work->is_broken) return;
    work->is_broken = true;
    atomic_store(&own->store->is_open, false);
    atomic_store(&own->store->replica.patterns_digest, 0);
    home_log_break(own);
    home_copy_cancel(work, UINT64_MAX);
    own->store->mark = (struct home_mark){0};
    if (own->store->is_switching) own->store->is_switching = false; /* shard 0 reads it without the lock */
    home_log_change(own, DOTTED_HOME_RECORDS, (struct slice){0});
    atomic_fetch_add(&own->shared->breaks, 1);
    own->wakes_cluster = true;
}

/* Another shard's flush ends with the lock, so having got that says that it is over. */
bool home_is_logged(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    return !atomic_load(&own->store->writer_term) || home_log_try_flush(own);
}

static void flush_own_operations(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    if (LIKELY(!own->owes_flush)) return;
    own->owes_flush = atomic_load(&own->shared->work->log.is_pending) && !home_log_try_flush(own);
    own->flush_us = own->owes_flush ? shard_monotonic_us(shard) + FLUSH_RETRY_US : 0;
}

/* ---- replies ---- */

/* The guard of linearizability (E3). A reply needs its entry committed, or a failover could undo what it
 * shows, and the lease must still hold, or another home could have newer data. `commit_term` is read last,
 * because a new term resets the other values. A reply can outlast its term, as behind a slow reader's earlier
 * replies or a command that was forwarded to the next home. */
static enum hold_verdict judge(const struct home_shard *own, struct watermark shown)
{
    const struct home_shared *shared = own->shared;
    if (MUTANT(home_answers_uncommitted)) shown.index = 0;
    if (MUTANT(home_ignores_lease) && atomic_load(&shared->committed) >= shown.index) return HOLD_PASSES;
    const bool may_come = atomic_load(&shared->leading_term) == shown.term && shown.index != UINT64_MAX;
    const bool is_safe = atomic_load(&shared->committed) >= shown.index &&
                         io_monotonic_us(shard_io(own->shard)) < atomic_load(&shared->serves_until_us);
    DCHECK(home_of_term(shown.term) == shard_node(own->shard)->cluster->node); /* it has run here */
    if (UNLIKELY(atomic_load(&shared->commit_term) != shown.term))
        return home_past_term_holds(own->store, shown) ? HOLD_PASSES : HOLD_FAILS;
    if (is_safe) return HOLD_PASSES;
    const uint64_t stuck_index = atomic_load(&own->store->stuck_index);
    if (UNLIKELY(stuck_index != 0) && shown.index > stuck_index) return HOLD_FAILS;
    return may_come ? HOLD_WAITS : HOLD_FAILS;
}

/* Before it looks at the commits. The cluster thread takes the request back when it wakes the shard, which
 * may have seen that commit already. So a shard that still waits asks again in each iteration. */
static void ask_for_wake(const struct home_shard *own)
{
    const uint64_t bit = UINT64_C(1) << shard_index(own->shard);
    if (!(atomic_load(&own->shared->reply_waiters) & bit)) atomic_fetch_or(&own->shared->reply_waiters, bit);
}

void home_await_commit(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    if (own->holds_replies) return;
    own->holds_replies = true;
    ask_for_wake(own);
}

/* An entry reaches the WAL later than its operation ends, perhaps on another shard, which then reports its
 * epoch. The commit rarely overtakes that report. */
static enum hold_verdict hold_for_wal(struct home_shard *own, struct session *session, struct watermark shown)
{
    struct home_logged_pair pair;
    notice_read(own->shared->logged, &pair, sizeof pair);
    holds_raise(&session->holds, HOLD_FLUSH, pair.newest.epoch);
    if (pair.newest.mark.term != shown.term || pair.newest.mark.index >= shown.index) return HOLD_PASSES;
    own->holds_replies = own->awaits_report = true;
    return HOLD_WAITS;
}

static enum hold_verdict judge_commit(struct shard *shard, struct session *session, struct watermark shown)
{
    struct home_shard *own = home_state(shard);
    if (!shown.term) return HOLD_PASSES;
    enum hold_verdict verdict = judge(own, shown);
    if (verdict == HOLD_WAITS && !own->holds_replies) {
        home_await_commit(shard);
        verdict = judge(own, shown); /* it may have missed the news */
    }
    const bool has_written = holds_have(&session->holds, HOLD_FLUSH);
    return verdict == HOLD_PASSES && has_written ? hold_for_wal(own, session, shown) : verdict;
}

struct watermark home_newest_commit(const struct shard *shard)
{
    const struct home_shard *own = home_state(shard);
    const uint64_t term = atomic_load(&own->shared->leading_term);
    const struct watermark commit = {term, atomic_load(&own->shared->committed)};
    /* A home that has handed over may still answer what it has run, but knows nothing of later writes. */
    const bool holds_lease = term && judge(own, commit) == HOLD_PASSES &&
                             atomic_load(&own->shared->serves_until_us) != INT64_MAX &&
                             atomic_load(&own->shared->serving_term) == term;
    return holds_lease ? commit : (struct watermark){0};
}

uint64_t home_nodes_with(const struct shard *shard, uint64_t index)
{
    const struct home_shared *shared = home_state(shard)->shared;
    uint64_t nodes = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (atomic_load(&shared->indexes[node]) >= index) nodes |= UINT64_C(1) << node;
    return atomic_load(&shared->leading_term) ? nodes : 0;
}

/* ---- the stop ---- */

static bool has_time_to_stop(const struct home_shard *own)
{
    return !atomic_load(&shard_node(own->shard)->stops_now) &&
           (shard_monotonic_us(own->shard) - own->stop_us) / 1000000 <
               shard_config(own->shard)->shutdown_timeout_s;
}

static void log_stop(struct home_shard *own, const char *sentence)
{
    const struct node *node = shard_node(own->shard);
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_WARNING, sentence);
}

static bool waits_for_copy(struct home_shard *own)
{
    const bool is_last = atomic_load(&own->shared->is_last_copy);
    const bool waits = is_last && has_time_to_stop(own);
    if (shard_index(own->shard) != 0 || waits == own->has_logged_stop) return waits;
    own->has_logged_stop = waits;
    if (waits)
        log_stop(own, "No other node has all home keys yet. The stop waits for their copy, for at most "
                      "shutdown-timeout");
    else if (is_last)
        log_stop(own,
                 "Stopping although no other node has all home keys: shutdown-timeout has passed. They are "
                 "lost unless this node persists them");
    return waits;
}

bool home_delays_stop(const struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    if (!own->shared || !atomic_load(&shard_node(shard)->stop)) return false;
    const int64_t now_us = shard_monotonic_us(shard);
    const bool is_first = !own->stop_us;
    if (is_first) own->stop_us = now_us;
    if (waits_for_copy(own) || is_first) own->handover_ends_us = now_us + HANDOVER_US;
    const bool hands_over = atomic_load(&own->shared->delays_stop) && now_us < own->handover_ends_us;
    if (hands_over) atomic_store(&own->shared->lingers_until_us, now_us + LINGER_US);
    return now_us < atomic_load(&own->shared->lingers_until_us);
}

/* Shard 0 also applies all that this node has acknowledged, so that it starts again with a whole log. */
static bool delays_stop(const struct shard *shard)
{
    const struct home_shard *own = home_state(shard);
    if (home_delays_stop(shard) || own->owes_flush) return true;
    if (!own->stop_us || shard_index(shard) != 0 || !atomic_load(&own->shared->may_vote)) return false;
    const uint64_t letters = atomic_load(&own->shared->stop_letters);
    return (!letters || atomic_load(&own->shared->letters_done) + 1 < letters) && has_time_to_stop(own) &&
           !atomic_load(&shard_node(shard)->units_are_void);
}

static bool session_outlives_stop(const struct session *session)
{
    if (!(session->flags & SESSION_PROXY)) return false; /* clients_dismiss() answers a client */
    return session->holds.of[HOLD_COMMIT].term && reply_len(&session->out) &&
           home_delays_stop(session->shard);
}

/* ---- the event loop ---- */

static void take_keys(struct home_shard *own)
{
    own->keys_version = atomic_load(&own->shared->keys_version);
    home_keys_release(own->keys);
    own->keys = home_current_keys(own->shared);
    shard_context(own->shard)->home_keys = own->keys;
    atomic_store(&own->shared->shard_keys_versions[shard_index(own->shard)], own->keys_version);
}

static void configure(struct shard *shard)
{
    if (home_state(shard)->shared && shard_index(shard) == 0) home_report_settings(home_state(shard));
}

static void tick(struct shard *shard)
{
    if (shard_index(shard) == 0) home_report_memory(home_state(shard));
}

static void start(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    struct node *node = shard_node(shard);
    if (!node->cluster) return;
    *own = (struct home_shard){.shard = shard,
                               .shared = &node->cluster->home,
                               .store = node->cluster->home.store,
                               .due_us = INT64_MAX};
    shard_env(shard)->notify_home = home_events_record;
    configure(shard);
    take_keys(own);
    service_set_active(shard, &home_service, true);
}

static void stop(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    shard_context(shard)->home_keys = NULL;
    home_keys_release(own->keys);
    home_letters_release(own->first);
    home_operation_free(&own->operation);
    for (struct home_suspended *next; own->suspended; own->suspended = next) {
        next = own->suspended->next;
        home_operation_free(&own->suspended->operation);
        free(own->suspended);
    }
}

static void begin(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    const struct home_shared *shared = own->shared;
    const uint64_t term = atomic_load(&shared->serving_term); /* first: its patterns are there by then */
    /* An operation that goes on has locked its partitions by the old patterns. */
    if (UNLIKELY(own->keys_version != atomic_load(&shared->keys_version)) && !take_has_held(shard))
        take_keys(own);
    if (UNLIKELY(term != own->term)) {
        own->term = term;
        shard_set_mode(shard, SHARD_IS_HOME, home_of_term(term) == shard_node(shard)->cluster->node);
    }
    backpressure_set(shard, QUEUE_HOME_LOG, home_log_is_full(own) ? QUEUE_STOPS_CLIENTS : QUEUE_HAS_ROOM);
    if (LIKELY(!term && !own->holds_replies)) return;
    if (own->holds_replies && atomic_load(&shared->commit_round) == own->commit_round) ask_for_wake(own);
    const uint32_t round = atomic_load(&shared->commit_round);
    if (own->holds_replies && (round != own->commit_round || own->stop_us || own->awaits_report)) {
        own->holds_replies = own->awaits_report = false;
        service_retry_replies(shard);
    }
    own->commit_round = round;
}

static void background(struct shard *shard)
{
    if (shard_index(shard) == 0) {
        home_apply_some(home_state(shard));
        home_move_some(home_state(shard));
    }
    flush_own_operations(shard);
}

static void end(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    struct node *node = shard_node(shard);
    if (shard_index(shard) == 0) home_report_stop(own);
    if (own->logged.serial) home_report_logged(own);
    if (UNLIKELY(own->wakes_cluster)) cluster_ask(node->cluster, shard_io(shard));
    if (own->has_log_news) io_loop_ask(shard_io(shard), node->cluster->io);
    if (UNLIKELY(own->wakes_shards)) node_knock(node, UINT64_MAX >> (64 - shard_count_serving(shard)));
    own->wakes_cluster = own->wakes_shards = own->has_log_news = false;
}

static int64_t due_us(const struct shard *shard)
{
    const struct home_shard *own = home_state(shard);
    const bool polls = own->stop_us || own->awaits_report ||
                       own->keys_version != atomic_load(&own->shared->keys_version) ||
                       (own->holds_replies && shard_index(shard) >= shard_count_serving(shard));
    const int64_t poll_us = polls ? shard_monotonic_us(shard) + POLL_US : INT64_MAX;
    if (own->owes_flush && own->flush_us < own->due_us)
        return own->flush_us ? own->flush_us : SERVICE_AT_ONCE;
    return poll_us < own->due_us ? poll_us : own->due_us;
}

const struct service home_service = {
    .state_bytes = sizeof(struct home_shard),
    .sink = &home_sink,
    .judges[HOLD_COMMIT] = judge_commit,
    .start = start,
    .stop = stop,
    .free_node = free_node,
    .configure = configure,
    .delays_stop = delays_stop,
    .session_outlives_stop = session_outlives_stop,
    .due_us = due_us,
    .begin = begin,
    .after_commands = flush_own_operations,
    .background = background,
    .tick = tick,
    .end = end,
    .defer_message = home_events_defer_message,
};
