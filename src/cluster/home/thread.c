/* Home keys on the cluster thread: runs the lease, and tells the shards what it has decided. See home.h. */
#include "cluster/home/internal.h"

#define RETRY_US 1000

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
    source_free(t);
    stage_drop_letters(t, &t->home->outbox);
    buffer_free(&t->home->disk.entries);
    buffer_free(&t->home->disk.last.file);
    home_ring_reset(&t->home->ring, (struct home_mark){0});
    if (t->home->lease) lease_destroy(t->home->lease);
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
        atomic_fetch_sub(&home->queued_bytes, letter->len + letter->events_len);
        /* Without memory the followers find a gap, and get a copy. */
        if (!home_ring_append(&t->home->ring, letter)) {
            home_ring_reset(&t->home->ring, letter->mark);
            events_lose(t, true);
        }
        home_letter_release(letter);
    }
}

/* ---- the lease ---- */

bool home_leads(const struct home_thread *own, uint64_t term)
{
    return home_is_leading(own->status) && own->status->term == term && own->ring.newest.term == term;
}

struct home_mark home_applied_mark(const struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    const struct home_thread *own = t->home;
    if (own->lease && home_leads(own, own->ring.newest.term)) return own->ring.newest;
    const uint64_t term = atomic_load(&home->applied_term); /* first: the index is then no older */
    return (struct home_mark){.term = term, .index = atomic_load(&home->applied)};
}

/* The ring begins with the entries of a clean stop, or else with those of the WAL. */
static void load_ring(struct cluster_thread *t)
{
    const struct home_mark *loaded = &t->shared->home.loaded;
    struct home_ring *ring = &t->home->ring;
    struct buffer *recent = t->shared->home.store->recent;
    home_ring_read(ring, &t->home->disk.entries, loaded);
    home_ring_read(ring, &recent[0], loaded);
    home_ring_read(ring, &recent[1], loaded);
    if (memcmp(&ring->newest, loaded, sizeof *loaded) != 0) home_ring_reset(ring, *loaded);
    ring->loaded = loaded->index;
    buffer_free(&t->home->disk.entries);
    buffer_free(&recent[0]);
    buffer_free(&recent[1]);
}

/* False: something is not loaded yet, or there is no memory. */
static bool begin_lease(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    if (own->disk.state == DISK_UNREAD || !atomic_load(&t->shared->home.is_loaded)) return false;
    const bool is_whole = disk_is_whole(t);
    own->lease = lease_create(cluster_origin(t->shared), t->now_us, &own->disk.claim.record, is_whole);
    if (!own->lease) return false;
    own->status = lease_status(own->lease);
    if (is_whole) own->disk.held = own->disk.claim.floor;
    load_ring(t);
    return true;
}

/* A node whose keys are void is like one that has started without a disk. */
static void restart_lease(struct cluster_thread *t, struct home_mark mark)
{
    const struct home_ring *ring = &t->home->ring;
    if (ring->last_event > ring->announced && ring->last_event > ring->loaded)
        events_lose(t, ring->last_message > ring->announced && ring->last_message > ring->loaded);
    lease_restart(t->home->lease, t->now_us);
    readable_begin_switch(t);
    t->home->everywhere = 0;
    home_ring_reset(&t->home->ring, mark);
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

static struct lease_facts facts_of(struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    const struct membership_status *status = t->status;
    const uint64_t self = node_id_bit(t->shared->node);
    struct home_mark log = t->home->ring.newest;
    const bool is_detached = log.term && !log.voters;
    if (is_detached) log.group = 0;
    struct lease_facts facts = {.now_us = t->now_us,
                                .new_group = new_group(t),
                                .members = status->nodes | self,
                                .forgotten = status->forgotten,
                                .linked = status->linked & ~self,
                                .log = log,
                                .writer_term = t->home->writer_term,
                                .priorities = condition_priorities(t),
                                .has_all_seeds = status->has_all_seeds && status->state == MEMBERSHIP_SERVING,
                                .wants_home = is_detached || atomic_load(&home->wants_home),
                                .is_witness =
                                    atomic_load(&home->is_witness) || !cluster_takes_clients(t->shared),
                                .is_stopping = t->stop_us || atomic_load(&home->is_stopping)};
    /* Seeds that all lead back to this node cannot show that there is no home yet. */
    if (t->needs_other_seed && !status->has_other_seed) facts.has_all_seeds = false;
    acks_add_facts(t, &facts);
    if (facts.held == log.index) disk_test(t); /* a disk that owes a sync may hang */
    health_add_facts(t, &facts);
    return facts;
}

static void detach(struct cluster_thread *t)
{
    struct home_mark mark = t->home->ring.newest;
    mark.voters = mark.voters_index = 0;
    if (!home_order(t, HOME_DETACH, (struct home_letter){0})) return;
    restart_lease(t, mark);
    cluster_notify(t, 0, CONFIG_LOG_WARNING,
                   "Voters that this node's home keys name are not members. Unless there is a home, all "
                   "members now elect one, and go on from the newest home keys that any of them has");
}

/* ---- the shards' writing ---- */

/* Replies of this node's previous term may still be unsent. They stay valid if it ended with a handover. */
static void retire_commit_term(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    const uint64_t term = atomic_load(&home->commit_term);
    const bool holds = t->home->writer == WRITER_CLOSED_IN_TIME &&
                       atomic_load(&home->committed) >= atomic_load(&home->store->newest_index) &&
                       term < t->home->status->term; /* another group's terms may be lower */
    if (!holds && term > atomic_load(&home->store->failed_term))
        atomic_store(&home->store->failed_term, term);
    atomic_store(&home->commit_term, 0);
    atomic_store(&home->committed, 0);
}

static void open_writer(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const struct home_mark *newest = &own->ring.newest;
    const struct home_mark mark = {status->group, status->term, newest->index + 1, status->voters,
                                   status->voters == newest->voters ? newest->voters_index
                                                                    : newest->index + 1};
    DCHECK(!own->writer_term && home_of_term(status->term) == t->shared->node);
    DCHECK(disk_lets_speak(t));                      /* E5 */
    DCHECK(!atomic_load(&home->store->writer_term)); /* E2 */
    if (atomic_load(&home->commit_term) != status->term) retire_commit_term(t);
    own->writer = WRITER_CLOSED;
    atomic_store(&home->serves_until_us, status->serves_until_us);
    atomic_store(&home->commit_term, status->term);
    atomic_store(&home->leading_term, status->term);
    atomic_store(&home->may_lack_entries, status->may_lack_entries);
    if (!home_order(t, HOME_OPEN, (struct home_letter){.mark = mark})) return;
    own->has_joined = true;
    own->writer = WRITER_OPEN;
    own->writer_term = status->term;
    own->asked_voters = status->voters;
}

static void steer_writer(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const uint64_t wanted = home_is_leading(status) && status->wants_writer && !t->stop_us ? status->term : 0;
    if (own->writer == WRITER_CLOSING) return;
    if (own->writer_term && own->writer_term != wanted) {
        if (home_order(t, HOME_CLOSE, (struct home_letter){0})) own->writer = WRITER_CLOSING;
    } else if (wanted && !own->writer_term) {
        if (disk_lets_speak(t)) open_writer(t);
    } else if (wanted && status->voters != own->asked_voters) {
        const struct home_mark mark = {.term = wanted, .voters = status->voters};
        if (home_order(t, HOME_VOTERS, (struct home_letter){.mark = mark}))
            own->asked_voters = status->voters;
    }
}

static void note_closed(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    DCHECK(own->writer == WRITER_CLOSING && own->writer_term);
    const bool has_lease =
        home_leads(own, own->writer_term) && io_monotonic_us(t->io) < own->status->serves_until_us;
    own->writer = has_lease ? WRITER_CLOSED_IN_TIME : WRITER_CLOSED;
    own->writer_term = 0;
}

/* ---- one iteration ---- */

/* False: it has no lease. */
static bool follow_shards(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    if (!own->lease && !begin_lease(t)) return false;
    const uint32_t closings = atomic_load(&home->closings); /* first: entries come before these */
    const uint32_t breaks = atomic_load(&home->breaks);
    take_letters(t);
    if (closings != own->closings) note_closed(t);
    own->closings = closings;
    if (breaks == own->breaks) return true;
    restart_lease(t, (struct home_mark){0});
    own->breaks = breaks;
    cluster_complain(t, "This node's home keys are incomplete, as there was no memory for a change or it was "
                        "malformed. It takes a new copy");
    return true;
}

/* Beyond its share of the backlog, the ring keeps the entries that may be uncommitted, which a patch needs,
 * and those that a follower is about to get, or a slow one would need one copy after another. The first of
 * them does not count towards their bound, as it may be of any size. */
static void trim_ring(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    struct home_ring *ring = &own->ring;
    const uint64_t limit = (uint64_t)atomic_load(&t->shared->backlog_limit);
    const uint64_t bound = limit + 2 * (uint64_t)HOME_WINDOW_BYTES;
    uint64_t most = streams_need(t, bound);
    if (home_is_leading(own->status) && own->status->committed < most) most = own->status->committed;
    if (ring->announced < most && home_ring_bytes_after(ring, ring->announced + 1) <= bound)
        most = ring->announced;
    home_ring_trim(ring, own->everywhere < ring->announced ? own->everywhere : ring->announced, most,
                   cluster_full_allowance(t->shared, ALLOWANCE_HOME_LOG));
}

/* Other protocols act on the node's role, but need no step for each entry. */
static void note_role(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    const struct lease_status *status = own->status;
    const uint64_t role[ARRAY_LEN(own->role)] = {status->role,
                                                 status->term,
                                                 status->serving_term,
                                                 status->may_vote,
                                                 status->is_current,
                                                 own->source.state,
                                                 own->ring.newest.voters,
                                                 atomic_load(&t->shared->home.is_stopping)};
    if (!memcmp(role, own->role, sizeof role)) return;
    memcpy(own->role, role, sizeof role);
    t->needs_steps = true;
}

/* Forwarded reads cause short iterations too, and change nothing here. */
static bool has_nothing_due(const struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    return t->is_short && t->home->is_at_rest && t->now_us < t->home->status->due_us &&
           inbox_is_empty(&home->to_thread);
}

static void home_step(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    if (has_nothing_due(t) || !follow_shards(t)) return;
    struct lease_facts facts = facts_of(t);
    facts.hands_over = atomic_load(&home->hands_over) && atomic_exchange(&home->hands_over, false);
    if (facts.hands_over && !home_is_leading(own->status)) own->hand_over_term = own->status->serving_term;
    lease_step(own->lease, &facts);
    home_publish_commit(t);
    commits_step(t, &facts);
    if (own->status->wants_detach) detach(t);
    disk_step(t);
    readable_step(t);
    steer_writer(t);
    streams_step(t);
    source_step(t);
    if (home_is_leading(own->status)) home_publish_followers(t, facts.stored);
    events_step(t);
    outbox_step(t);
    trim_ring(t);
    home_publish_status(t);
    note_role(t);
    own->is_at_rest = facts.held == facts.log.index && !own->outbox.first &&
                      !atomic_load(&home->is_congested) && own->replica.state == REPLICA_IS_WHOLE;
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
    const int64_t due_us = outbox_has_room(t) ? own->status->due_us : t->now_us + RETRY_US;
    const int64_t commit_us = streams_due_us(t);
    return commit_us < due_us ? commit_us : due_us;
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
    if (!(own->status->send_to & node_id_bit(node)) || !disk_lets_speak(link->thread)) return;
    uint8_t message[LEASE_MESSAGE_MAX];
    const size_t begun = link_message_begin(&link->out, LINK_LEASE);
    buffer_append(&link->out, message, lease_write(own->lease, node, message));
    link_message_end(&link->out, begun);
}

static void home_take_lease(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    const struct slice message = read_rest(reader);
    t->home->is_at_rest = false;
    if (!follow_shards(t) || home_link_to(t, link->log->node) != link->id) return;
    const struct lease_facts facts = facts_of(t);
    reader_require(reader, lease_receive(t->home->lease, &facts, link->log->origin, message));
    home_view_follow_members(t);
    home_publish_commit(t);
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
    reader_require(reader, kind <= MESSAGE_CANNOT_RESUME);
    link->thread->home->is_at_rest = false;
    /* A late request of the node's previous process must not replace the stream to its current one. */
    bool is_late = !transit_uses(link);
    if (MUTANT(home_hears_old_process)) is_late = false;
    if (reader->failed || !link->thread->home->lease || is_late)
        read_rest(reader);
    else if (kind == MESSAGE_HAND_OVER)
        take_hand_over(link->thread, request);
    else if (kind <= MESSAGE_CREDIT || kind == MESSAGE_RESUME)
        streams_take_message(link, kind, request, reader);
    else
        source_take_message(link, kind, request, reader);
}

const struct cluster_protocol home_protocol = {
    PROTOCOL_STATE(home),
    .messages = {{LINK_LEASE, .read = home_take_lease}, {LINK_HOME, .read = home_take_message}},
    .carries_requests = true,
    .start = home_create,
    .destroy = home_destroy,
    .tick = health_tick,
    .step = home_step,
    .due_us = home_due_us,
    .fill = home_fill};
