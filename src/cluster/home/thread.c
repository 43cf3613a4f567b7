/* Home keys on the cluster thread: runs the lease, and tells the shards what it has decided. See home.h. */
#include "cluster/home/internal.h"

#define RETRY_US     1000
#define QUIET_TICKS  (LEASE_US / 2000 / MEMBERSHIP_TICK_MS) /* half a lease */
#define VOTE_WAIT_US (INT64_C(2) * LEASE_US)                /* the wait after a start, and an election */

static bool home_create(struct cluster_thread *t, const struct config *config)
{
    io_mutex_init(&t->shared->home.keys_lock);
    return true;
}

static void home_destroy(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    home_letters_release(inbox_take(&home->to_thread));
    home_letters_release(inbox_take(&home->to_shard));
    home_keys_release(home->keys);
    streams_free(t->home);
    home_ring_reset(&t->home->ring, (struct home_mark){0});
    if (t->home->lease) lease_destroy(t->home->lease);
}

/* ---- letters ---- */

void home_post(struct cluster_thread *t, struct home_letter *letter)
{
    struct home_shared *home = &t->shared->home;
    atomic_fetch_add(&home->unapplied_bytes, (int64_t)(sizeof *letter + letter->len));
    atomic_fetch_add(&home->letters_sent, 1);
    inbox_push(&home->to_shard, &letter->letter);
    t->home->wakes_shard = true;
}

bool home_order(struct cluster_thread *t, enum home_letter_kind kind, struct home_letter fields)
{
    struct home_letter *letter = home_letter_create(kind, SLICE(""), SLICE(""));
    if (!letter) return false;
    letter->node = fields.node;
    letter->copy = fields.copy;
    letter->mark = fields.mark;
    home_post(t, letter);
    return true;
}

static void take_letters(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    if (inbox_is_empty(&home->to_thread)) return;
    for (struct letter *at = inbox_take(&home->to_thread), *next; at; at = next) {
        struct home_letter *letter = home_letter_of(at);
        next = at->next;
        if (at->kind != HOME_ENTRY) {
            streams_take_part(t, letter);
            continue;
        }
        DCHECK(letter->mark.term == t->home->writer_term); /* the shards write only in an open term */
        /* Without memory the followers find a gap, and get a copy. */
        if (!home_ring_append(&t->home->ring, letter)) home_ring_reset(&t->home->ring, letter->mark);
        home_letter_release(letter);
    }
}

/* ---- the lease ---- */

static bool is_leading(const struct lease_status *status)
{
    return status->role == LEASE_HOME || status->role == LEASE_RESIGNING;
}

bool home_leads(const struct home_thread *own, uint64_t term)
{
    return is_leading(own->status) && own->status->term == term && own->ring.newest.term == term;
}

struct home_mark home_applied_mark(const struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    if (own->lease && home_leads(own, own->ring.newest.term)) return own->ring.newest;
    const uint64_t term = atomic_load(&home->applied_term); /* first: the index is then no older */
    return (struct home_mark){.term = term, .index = atomic_load(&home->applied)};
}

/* A node whose keys are void is like one that has just started. False: no memory. */
static bool begin_lease(struct cluster_thread *t, struct home_mark mark)
{
    struct home_thread *own = t->home;
    if (own->lease)
        lease_restart(own->lease, t->now_us);
    else
        own->lease = lease_create(cluster_origin(t->shared), t->now_us);
    if (!own->lease) return false;
    own->status = lease_status(own->lease);
    own->everywhere = 0;
    home_ring_reset(&own->ring, mark);
    return true;
}

static uint64_t new_group(const struct cluster_thread *t)
{
    const uint64_t old = t->home->ring.newest.group;
    const uint64_t now_ms = (uint64_t)(t->now_us + atomic_load(&t->shared->zero_us)) / 1000;
    const uint64_t fresh = now_ms << 22 | cluster_origin(t->shared) % (1U << 22);
    const uint64_t own_bits = (1U << HOME_GROUP_RANDOM_BITS) - 1;
    const uint64_t group = old ? (old & ~own_bits) | (fresh & own_bits) : fresh;
    return group == old ? group ^ ORIGIN_NODES : group;
}

static struct lease_facts facts_of(const struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    const struct membership_status *status = t->status;
    const uint64_t self = node_id_bit(t->shared->node);
    struct home_mark log = t->home->ring.newest;
    const bool is_detached = log.term && !log.voters;
    if (is_detached) log.group = 0;
    return (struct lease_facts){.now_us = t->now_us,
                                .new_group = new_group(t),
                                .members = status->nodes | self,
                                .forgotten = status->forgotten,
                                .linked = status->linked & ~self,
                                .log = log,
                                .writer_term = t->home->writer_term,
                                .has_all_seeds = status->has_all_seeds && status->state == MEMBERSHIP_SERVING,
                                .wants_home = is_detached || atomic_load(&home->wants_home),
                                .is_witness =
                                    atomic_load(&home->is_witness) || !atomic_load(&t->shared->serves),
                                .is_stopping = t->stop_us || atomic_load(&home->is_stopping)};
}

/* A loaded log may name voters that neither this node nor any seed has heard of: it was restored into a
 * cluster with other node IDs, or with fewer. They would be waited for in vain. */
static bool is_of_other_cluster(const struct home_thread *own, const struct lease_facts *facts)
{
    return !own->has_had_term && facts->has_all_seeds &&
           facts->log.voters & ~(facts->members | facts->forgotten);
}

/* So many voters have left or are forgotten that the others can never be a majority. */
static bool is_abandoned(const struct home_thread *own, const struct lease_facts *facts)
{
    const uint64_t voters = facts->log.voters;
    return voters && !own->status->term && !own->writer_term &&
           2 * __builtin_popcountll(voters & ~facts->forgotten) <= __builtin_popcountll(voters);
}

static void detach(struct cluster_thread *t)
{
    struct home_mark mark = t->home->ring.newest;
    mark.voters = mark.voters_index = 0;
    if (!home_order(t, HOME_DETACH, (struct home_letter){0}) || !begin_lease(t, mark)) return;
    cluster_notify(t, 0, CONFIG_LOG_WARNING,
                   "Voters that this node's home keys name are not members. Unless there is a home, all "
                   "members now elect one, and go on from the newest home keys that any of them has");
}

/* ---- the shards' writing ---- */

static void open_writer(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const struct home_mark *newest = &own->ring.newest;
    const struct home_mark mark = {status->group, status->term, newest->index + 1, status->voters,
                                   status->voters == newest->voters ? newest->voters_index
                                                                    : newest->index + 1};
    DCHECK(!own->writer_term && !own->is_closing && home_of_term(status->term) == t->shared->node);
    if (atomic_load(&home->commit_term) != status->term) {
        atomic_store(&home->commit_term, 0);
        atomic_store(&home->committed, 0);
    }
    own->has_closed_in_time = false;
    atomic_store(&home->serves_until_us, status->serves_until_us);
    atomic_store(&home->commit_term, status->term);
    atomic_store(&home->leading_term, status->term);
    if (!home_order(t, HOME_OPEN, (struct home_letter){.mark = mark})) return;
    own->writer_term = status->term;
    own->asked_voters = status->voters;
}

static void steer_writer(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const uint64_t wanted = is_leading(status) && status->wants_writer && !t->stop_us ? status->term : 0;
    if (own->is_closing) return;
    if (own->writer_term && own->writer_term != wanted) {
        own->is_closing = home_order(t, HOME_CLOSE, (struct home_letter){0});
    } else if (wanted && !own->writer_term) {
        open_writer(t);
    } else if (wanted && status->voters != own->asked_voters) {
        const struct home_mark mark = {.term = wanted, .voters = status->voters};
        if (home_order(t, HOME_VOTERS, (struct home_letter){.mark = mark}))
            own->asked_voters = status->voters;
    }
}

static void note_closed(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    DCHECK(own->is_closing && own->writer_term);
    own->has_closed_in_time =
        home_leads(own, own->writer_term) && io_monotonic_us(t->io) < own->status->serves_until_us;
    own->writer_term = 0;
    own->is_closing = false;
}

/* ---- what other threads see ---- */

/* E3. After each step of the lease, since a later one may end the term. */
static void publish_commit(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const uint64_t term = atomic_load(&home->leading_term);
    if (!term) return;
    const bool leads = is_leading(status) && status->term == term;
    const uint64_t committed = leads ? status->committed : 0;
    DCHECK(committed <= own->ring.newest.index && atomic_load(&home->commit_term) == term);
    int64_t until_us = leads ? status->serves_until_us : atomic_load(&home->serves_until_us);
    if (own->has_closed_in_time) until_us = INT64_MAX;
    if (leads && committed <= atomic_load(&home->committed) &&
        until_us == atomic_load(&home->serves_until_us))
        return;
    if (committed > atomic_load(&home->committed)) atomic_store(&home->committed, committed);
    atomic_store(&home->serves_until_us, until_us);
    if (!leads) atomic_store(&home->leading_term, 0);
    atomic_fetch_add(&home->commit_round, 1);
}

/* Commands that wait for a home which hangs would wait until its link times out. */
static void note_new_home(struct cluster_thread *t, uint64_t term)
{
    struct home_thread *own = t->home;
    const unsigned old = home_of_term(own->last_home_term);
    struct cluster_link *link = old && old != t->shared->node ? link_find(t, home_link_to(t, old)) : NULL;
    if (link && link->quiet_ticks > QUIET_TICKS && !link->is_paused) link_fail(link, CAUSE_TIMEOUT);
    if (old) atomic_fetch_add(&t->shared->home.changes, 1);
    own->last_home_term = term;
    if (home_of_term(term) == t->shared->node)
        cluster_notify(t, 0, CONFIG_LOG_NOTICE, "This node is the home");
    else
        cluster_notify(t, 0, CONFIG_LOG_NOTICE, "Node %u is the home", home_of_term(term));
}

static void publish_route(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const uint64_t term = status->serving_term;
    const bool has_not_left = home_of_term(term ? term : own->last_home_term) == t->shared->node;
    const bool is_congested =
        is_leading(status) && home_ring_bytes_after(&own->ring, status->committed) > HOME_WINDOW_BYTES;
    const bool delays_stop =
        (is_leading(status) || has_not_left) && t->status->linked & own->ring.newest.voters;
    if (is_congested != atomic_load(&home->is_congested)) atomic_store(&home->is_congested, is_congested);
    if (delays_stop != atomic_load(&home->delays_stop)) atomic_store(&home->delays_stop, delays_stop);
    if (term == atomic_load(&home->serving_term)) return;
    atomic_store(&home->serving_term, term);
    if (term && term != own->last_home_term) note_new_home(t, term);
    if (!t->stop_us) t->host.wake_shards(t->host.context, UINT64_MAX);
}

/* Also finds the index that all members have. */
static void publish_followers(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    bool is_news = false;
    own->everywhere = own->ring.newest.index;
    for (uint64_t left = t->status->nodes & ~node_id_bit(t->shared->node); left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        const struct home_mark *log = &own->status->peers[node].log;
        const uint64_t index = log->term == own->status->term ? log->index : 0;
        if (index < own->everywhere) own->everywhere = index;
        if (index == atomic_load_explicit(&home->indexes[node], memory_order_relaxed)) continue;
        atomic_store(&home->indexes[node], index); /* before it looks who is in WAIT */
        is_news = true;
    }
    if (is_news && !t->stop_us && atomic_load(&t->shared->ack_waiters))
        t->host.wake_shards(t->host.context, atomic_exchange(&t->shared->ack_waiters, 0));
}

/* For /health/ready. The wait is bounded, since a node without a majority still serves all other keys. */
static void publish_readiness(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    if (atomic_load(&home->has_waited_for_vote) || !atomic_load(&t->shared->serves)) return;
    if (!own->serves_since_us) own->serves_since_us = t->now_us;
    const bool votes = own->status->may_vote && own->ring.newest.voters & node_id_bit(t->shared->node);
    const bool is_late = t->now_us > own->serves_since_us + VOTE_WAIT_US + t->spread.patience_us;
    if (votes || is_late) atomic_store(&home->has_waited_for_vote, true);
}

static void publish_status(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    const bool is_used = own->ring.newest.term || own->status->term || atomic_load(&home->wants_home);
    atomic_store_explicit(&home->voters, own->ring.newest.voters, memory_order_relaxed);
    atomic_store_explicit(&home->index, own->ring.newest.index, memory_order_relaxed);
    atomic_store_explicit(&home->ring_bytes, home_ring_bytes_after(&own->ring, 0), memory_order_relaxed);
    atomic_store_explicit(&home->may_vote, own->status->may_vote, memory_order_relaxed);
    atomic_store_explicit(&home->is_used, is_used, memory_order_relaxed);
}

/* ---- one iteration ---- */

/* False: it has no lease. */
static bool follow_shards(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    if (!own->lease && (!atomic_load(&home->is_loaded) || !begin_lease(t, home->loaded))) return false;
    const uint32_t closings = atomic_load(&home->closings); /* first: entries come before these */
    const uint32_t breaks = atomic_load(&home->breaks);
    take_letters(t);
    if (closings != own->closings) note_closed(t);
    own->closings = closings;
    if (breaks == own->breaks || !begin_lease(t, (struct home_mark){0})) return true;
    own->breaks = breaks;
    cluster_complain(t, "This node's home keys are incomplete, as there was no memory for a change or it was "
                        "malformed. It takes a new copy");
    return true;
}

static void home_step(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    if (!follow_shards(t)) return;
    struct lease_facts facts = facts_of(t);
    own->has_had_term |= own->status->term != 0;
    if (is_of_other_cluster(own, &facts) || is_abandoned(own, &facts)) {
        detach(t);
        facts = facts_of(t);
    }
    facts.hands_over = atomic_load(&home->hands_over) && atomic_exchange(&home->hands_over, false);
    if (facts.hands_over && !is_leading(own->status)) own->hand_over_term = own->status->serving_term;
    lease_step(own->lease, &facts);
    publish_commit(t);
    steer_writer(t);
    streams_step(t);
    source_step(t);
    const bool leads = is_leading(own->status);
    if (leads) publish_followers(t);
    events_step(t);
    home_ring_trim(&own->ring, own->everywhere < own->ring.announced ? own->everywhere : own->ring.announced,
                   leads ? own->status->committed : UINT64_MAX,
                   (uint64_t)atomic_load(&t->shared->backlog_limit) / 4);
    publish_route(t);
    publish_status(t);
    publish_readiness(t);
    uint64_t shards = own->wakes_shard;
    if (own->told_round != atomic_load_explicit(&home->commit_round, memory_order_relaxed))
        shards |= atomic_exchange(&home->reply_waiters, 0);
    own->told_round = atomic_load_explicit(&home->commit_round, memory_order_relaxed);
    own->wakes_shard = false;
    if (shards && !t->stop_us) t->host.wake_shards(t->host.context, shards);
}

static int64_t home_due_us(const struct cluster_thread *t)
{
    const struct home_thread *own = t->home;
    if (!own->lease) return INT64_MAX;
    const bool awaits_room = atomic_load(&t->shared->home.unapplied_bytes) > HOME_WINDOW_BYTES;
    return awaits_room ? t->now_us + RETRY_US : own->status->due_us;
}

/* ---- links ---- */

static void home_fill(struct cluster_link *link)
{
    struct home_thread *own = link->thread->home;
    const unsigned node = link->log->node;
    if (!own->lease || home_link_to(link->thread, node) != link->id) return;
    source_fill(link);
    streams_fill(link);
    if (home_of_term(own->hand_over_term) == node) {
        link_message_end(&link->out, home_message_begin(link, MESSAGE_HAND_OVER, own->hand_over_term));
        own->hand_over_term = 0;
    }
    if (!(own->status->send_to & node_id_bit(node))) return;
    uint8_t message[LEASE_MESSAGE_MAX];
    const size_t begun = link_message_begin(&link->out, LINK_LEASE);
    buffer_append(&link->out, message, lease_write(own->lease, node, message));
    link_message_end(&link->out, begun);
}

static void home_take_lease(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    const struct slice message = read_rest(reader);
    if (!follow_shards(t) || home_link_to(t, link->log->node) != link->id) return;
    const struct lease_facts facts = facts_of(t);
    reader_require(reader, lease_receive(t->home->lease, &facts, link->log->origin, message));
    publish_commit(t);
}

static void take_hand_over(struct cluster_thread *t, uint64_t term)
{
    if (!home_leads(t->home, term)) return;
    atomic_store(&t->shared->home.hands_over, true);
    cluster_wake(t->shared);
}

static void home_take_message(struct cluster_link *link, struct reader *reader)
{
    const enum home_message kind = read_byte(reader);
    const uint64_t request = read_varint(reader);
    reader_require(reader, kind <= MESSAGE_HAND_OVER);
    if (reader->failed || !link->thread->home->lease)
        read_rest(reader);
    else if (kind == MESSAGE_HAND_OVER)
        take_hand_over(link->thread, request);
    else if (kind <= MESSAGE_CREDIT)
        streams_take_message(link, kind, request, reader);
    else
        source_take_message(link, kind, request, reader);
}

const struct cluster_protocol home_protocol = {
    PROTOCOL_STATE(home),
    .messages = {{LINK_LEASE, .read = home_take_lease}, {LINK_HOME, .read = home_take_message}},
    .start = home_create,
    .destroy = home_destroy,
    .step = home_step,
    .due_us = home_due_us,
    .fill = home_fill};
