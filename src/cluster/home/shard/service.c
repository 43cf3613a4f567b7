/* The service: operations become entries, and replies wait until those are committed. See service.h. */
#include "cluster/home/shard/service.h"

#include "base/mutant.h"
#include "persist/shard/persist.h"
#include "shard/take.h"

#define ENTRY_BYTES_MAX  (1U << 31)
#define EVENTS_BYTES_MAX (1U << 30)
#define RECORDS_KEPT     (256U << 10) /* bytes of the buffer */
#define HANDOVER_US      500000       /* a node that stops waits so long for the next home */
#define LINGER_US        200000       /* ... and then for commands of nodes that have not heard of it yet */
#define POLL_US          1000

/* ---- life ---- */

bool home_open(struct node *node, const struct config *config)
{
    struct home_shared *shared = &node->cluster->home;
    struct partition *locked = node->partitions[HOME_PARTITION];
    shared->store = home_store_create(locked->databases, node->memory, locked->limit_bytes);
    shared->work = calloc(1, sizeof *shared->work);
    home_report_start(node, config);
    if (shared->store) locked->sibling = &shared->store->partition;
    return shared->store && shared->work && home_settings_open(shared, config);
}

void home_close(struct node *node)
{
    struct home_work *work = node->cluster->home.work;
    if (!work) return;
    home_copy_cancel(work, UINT64_MAX);
    buffer_free(&work->records);
    buffer_free(&work->events);
    buffer_free(&work->head);
    home_settings_close(work);
    free(work);
}

static void free_node(struct node *node)
{
    const struct partition *locked = node->partitions[HOME_PARTITION];
    if (locked && locked->sibling) home_store_destroy(home_store_of(locked->sibling));
}

/* ---- entries ---- */

void home_log_change(struct home_shard *own, enum dotted_op op, struct slice payload)
{
    if (!atomic_load_explicit(&shard_node(own->shard)->units_are_void, memory_order_relaxed))
        persist_write_dotted(own->shard, HOME_PARTITION, op, payload);
    if (op == DOTTED_HOME_ENTRY && own->store->mark.term) {
        own->logged.mark = own->store->mark;
        own->logged.serial = ++own->shared->work->states;
    }
    memory_account(own->shard, &own->store->partition);
}

void home_break(struct home_shard *own)
{
    struct home_work *work = own->shared->work;
    if (work->is_broken) return;
    work->is_broken = true;
    home_store_set_writer(own->store, 0);
    home_copy_cancel(work, UINT64_MAX);
    own->store->mark = (struct home_mark){0};
    if (own->store->is_switching) own->store->is_switching = false; /* shard 0 reads it without the lock */
    home_log_change(own, DOTTED_HOME_RECORDS, (struct slice){0});
    atomic_fetch_add(&own->shared->breaks, 1);
    own->wakes_cluster = true;
}

void home_begin_entry(struct home_shard *own)
{
    if (!own->store->is_changed) sink_set_dirty(own->shard, &home_service);
    own->store->is_changed = true;
}

void home_take_record(struct shard *shard, const struct record *record)
{
    struct home_shard *own = home_state(shard);
    struct home_work *work = own->shared->work;
    if (UNLIKELY(work->copies != NULL)) home_copy_follow(work, record);
    if (!MUTANT(home_snapshot_misses_changes)) persist_follow(shard, record);
    if (!own->store->writer_term) return;
    if (buffer_room(&work->records, record_size_max(record)))
        work->records.at += record_encode(record, (uint8_t *)work->records.at);
    home_begin_entry(own);
}

/* NULL: no memory. */
static struct home_letter *make_entry(const struct home_shard *own, const struct home_mark *mark)
{
    struct home_work *work = own->shared->work;
    struct home_entry entry = {.mark = *mark};
    if (work->has_new_settings) entry.settings = home_entry_of_state(own->store).settings;
    buffer_clear(&work->head);
    home_entry_write_head(&work->head, &entry);
    if (work->head.failed || work->records.failed || own->store->settings.failed ||
        buffer_len(&work->records) >= ENTRY_BYTES_MAX)
        return NULL;
    const bool has_events = !work->events.failed && buffer_len(&work->events) < EVENTS_BYTES_MAX;
    return home_letter_create_entry(buffer_contents(&work->head), buffer_contents(&work->records),
                                    has_events ? buffer_contents(&work->events) : HOME_EVENTS_LOST);
}

static void end_entry(struct shard *shard, void *state)
{
    struct home_shard *own = state;
    struct home_work *work = own->shared->work;
    struct home_mark mark = own->store->mark;
    mark.index++;
    const bool is_void = atomic_load_explicit(&shard_node(shard)->units_are_void, memory_order_relaxed);
    struct home_letter *letter = own->store->writer_term && !is_void ? make_entry(own, &mark) : NULL;
    const bool has_settings = work->has_new_settings;
    if (buffer_len(&work->records) > RECORDS_KEPT) buffer_free(&work->records);
    buffer_clear(&work->records);
    if (buffer_len(&work->events) > RECORDS_KEPT) buffer_free(&work->events);
    buffer_clear(&work->events);
    own->store->is_changed = work->has_new_settings = false;
    if (!letter) {
        home_break(own);
        return;
    }
    DCHECK(mark.term == own->store->writer_term && !work->is_broken);
    letter->mark = own->store->mark = mark;
    home_log_change(own, DOTTED_HOME_ENTRY, home_letter_bytes(letter));
    inbox_push(&own->shared->to_thread, &letter->letter);
    own->wakes_cluster = true;
    struct session *session = dispatch_current_session(shard);
    if (session) session->home_written = mark.index;
    if (has_settings) home_settings_changed(own);
}

/* The operation keeps the lock, and with it the entry. */
static void suspend(struct shard *shard, void *state, struct session_unit *unit)
{
    ((struct home_shard *)state)->suspended = unit;
}

static bool resume(struct shard *shard, void *state, struct session_unit *unit)
{
    struct home_shard *own = state;
    if (own->suspended != unit) return false;
    own->suspended = NULL;
    return true;
}

static bool annotate(struct shard *shard, void *state, struct record *record)
{
    CHECK(!"the sink is never open");
    return false;
}

/* ---- replies ---- */

/* The guard of linearizability (E3). A reply needs its entry committed, or a failover could undo what it
 * shows, and the lease must still hold, or another home could have newer data. `commit_term` is read twice
 * because a new term resets the two values in between. */
static enum service_reply judge(const struct home_shard *own, struct home_shown shown)
{
    const struct home_shared *shared = own->shared;
    if (MUTANT(home_answers_uncommitted)) shown.index = 0;
    if (MUTANT(home_ignores_lease) && atomic_load(&shared->committed) >= shown.index)
        return SERVICE_REPLY_GOES;
    const bool may_come = atomic_load(&shared->leading_term) == shown.term && shown.index != UINT64_MAX;
    const bool is_safe = atomic_load(&shared->commit_term) == shown.term &&
                         atomic_load(&shared->committed) >= shown.index &&
                         io_monotonic_us(shard_io(own->shard)) < atomic_load(&shared->serves_until_us) &&
                         atomic_load(&shared->commit_term) == shown.term;
    if (is_safe) return SERVICE_REPLY_GOES;
    return may_come ? SERVICE_REPLY_WAITS : SERVICE_REPLY_IS_LOST;
}

static enum service_reply check_reply(struct shard *shard, struct session *session)
{
    struct home_shard *own = home_state(shard);
    if (!session->home_shown.term) return SERVICE_REPLY_GOES;
    enum service_reply verdict = judge(own, session->home_shown);
    if (verdict == SERVICE_REPLY_WAITS && !own->holds_replies) {
        own->holds_replies = true;
        atomic_fetch_or(&own->shared->reply_waiters, UINT64_C(1) << shard_index(shard));
        verdict = judge(own, session->home_shown); /* it may have missed the news */
    }
    if (verdict == SERVICE_REPLY_GOES) session->home_shown = (struct home_shown){0};
    return verdict;
}

struct home_shown home_newest_commit(const struct shard *shard)
{
    const struct home_shard *own = home_state(shard);
    const uint64_t term = atomic_load(&own->shared->leading_term);
    const struct home_shown commit = {term, atomic_load(&own->shared->committed)};
    /* A home that has handed over may still answer what it has run, but knows nothing of later writes. */
    const bool holds_lease = term && judge(own, commit) == SERVICE_REPLY_GOES &&
                             atomic_load(&own->shared->serves_until_us) != INT64_MAX &&
                             atomic_load(&own->shared->serving_term) == term;
    return holds_lease ? commit : (struct home_shown){0};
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
    if (home_delays_stop(shard)) return true;
    if (!own->stop_us || shard_index(shard) != 0 || !atomic_load(&own->shared->may_vote)) return false;
    const uint64_t letters = atomic_load(&own->shared->stop_letters);
    return (!letters || atomic_load(&own->shared->letters_done) + 1 < letters) && has_time_to_stop(own) &&
           !atomic_load(&shard_node(shard)->units_are_void);
}

static bool session_outlives_stop(const struct session *session)
{
    return session->home_shown.term && reply_len(&session->out) && home_delays_stop(session->shard);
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
    if (LIKELY(!term && !own->holds_replies)) return;
    const uint32_t round = atomic_load(&shared->commit_round);
    if (own->holds_replies && (round != own->commit_round || own->stop_us)) {
        own->holds_replies = false;
        service_retry_replies(shard, false);
    }
    own->commit_round = round;
}

static void background(struct shard *shard)
{
    if (shard_index(shard) != 0) return;
    home_apply_some(home_state(shard));
    home_move_some(home_state(shard));
}

static void end(struct shard *shard)
{
    struct home_shard *own = home_state(shard);
    struct node *node = shard_node(shard);
    if (shard_index(shard) == 0) home_report_stop(own);
    if (own->logged.serial) home_report_logged(own);
    if (own->wakes_cluster) cluster_wake(node->cluster);
    if (UNLIKELY(own->wakes_shards)) node_knock(node, UINT64_MAX >> (64 - shard_count_serving(shard)));
    own->wakes_cluster = own->wakes_shards = false;
}

static int64_t due_us(const struct shard *shard)
{
    const struct home_shard *own = home_state(shard);
    const bool polls = own->stop_us || own->keys_version != atomic_load(&own->shared->keys_version) ||
                       (own->holds_replies && shard_index(shard) >= shard_count_serving(shard));
    const int64_t poll_us = polls ? shard_monotonic_us(shard) + POLL_US : INT64_MAX;
    return poll_us < own->due_us ? poll_us : own->due_us;
}

/* With `annotate` it is committed before the WAL's sink, which then has the mark in the same operation. */
static const struct change_sink sink = {
    .annotate = annotate, .commit = end_entry, .suspend = suspend, .resume = resume};

const struct service home_service = {
    .state_bytes = sizeof(struct home_shard),
    .sink = &sink,
    .start = start,
    .stop = stop,
    .free_node = free_node,
    .configure = configure,
    .delays_stop = delays_stop,
    .session_outlives_stop = session_outlives_stop,
    .due_us = due_us,
    .begin = begin,
    .background = background,
    .tick = tick,
    .end = end,
    .check_reply = check_reply,
};
