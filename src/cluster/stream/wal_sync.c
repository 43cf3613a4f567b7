/* See wal_sync.h. */
#include "cluster/internal.h"

#define POLLING_US 50000

struct wal_sync {
    enum { WAL_SYNC_IDLE, WAL_SYNC_COMMITTING, WAL_SYNC_SYNCING } stage;
    uint32_t iterations[LOG_LANES_MAX]; /* COMMITTING: of each shard, when that stage began */
    uint64_t epoch;                     /* SYNCING */
};

/* ---- asking ---- */

/* An answer is not repeated, and counts only if the member table names this start of the peer. */
static void ask(struct cluster_link *link)
{
    if (link->thread->origins[link->log->node] != link->log->origin) return;
    if (link->sync.has_asked) return;
    link_message_end(&link->out, link_message_begin(&link->out, LINK_ASK_SYNC));
    link->sync.has_asked = true;
}

static void wal_sync_take_answer(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct cluster_member *member = &t->shared->nodes[link->log->node];
    const uint64_t position = read_varint(reader);
    const uint64_t home_term = read_word(reader);
    const uint64_t home_index = read_varint(reader);
    reader_require(reader, link->sync.has_asked && position <= t->own->received);
    link->sync.has_asked = false;
    if (reader->failed || t->origins[link->log->node] != link->log->origin) return;
    atomic_store(&member->synced, position + 1);
    /* In this order, so that a reader never pairs a new term with an index of an older one. */
    atomic_store(&member->synced_home_index, home_index);
    atomic_store(&member->synced_home_term, home_term);
    t->host.wake_shards(t->host.context, atomic_load(&t->shared->sync_waiters));
}

/* ---- answering ---- */

static void wal_sync_take_question(struct cluster_link *link, struct reader *reader)
{
    if (link->sync.question == WAL_SYNC_NOT_ASKED) link->sync.question = WAL_SYNC_ASKED;
    link->thread->polls_until_us = link->thread->now_us + POLLING_US; /* for the next steps */
}

/* Includes the link's question in the next sync, unless the answer would only repeat the last one. */
static bool cover(struct cluster_link *link)
{
    struct wal_sync_link *sync = &link->sync;
    if (link->state != LINK_OPEN || sync->question != WAL_SYNC_ASKED) return false;
    const struct home_mark mark = home_applied_mark(link->thread);
    const struct wal_sync_point point = {link->log->complete, mark.term, mark.index};
    if (sync->has_answered && !memcmp(&point, &sync->point, sizeof point)) return false;
    sync->point = point;
    sync->question = WAL_SYNC_COVERED;
    return true;
}

static void begin(struct cluster_thread *t)
{
    bool is_wanted = false;
    if (!atomic_load(&t->shared->is_logged)) return;
    for (struct cluster_link *link = t->links; link; link = link->next) is_wanted |= cover(link);
    if (!is_wanted) return;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++)
        t->sync->iterations[i] = atomic_load(&t->shared->shards[i].iterations);
    t->sync->stage = WAL_SYNC_COMMITTING;
}

static bool have_shards_committed(const struct cluster_thread *t)
{
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        const struct cluster_shard *shard = &t->shared->shards[i];
        const bool is_between_iterations = atomic_load(&shard->since_ms) == INT64_MAX;
        if (!is_between_iterations && atomic_load(&shard->iterations) == t->sync->iterations[i]) return false;
    }
    return true;
}

static void answer(struct cluster_link *link)
{
    const struct wal_sync_point *point = &link->sync.point;
    const size_t begun = link_message_begin(&link->out, LINK_SYNCED);
    write_varint(&link->out, point->position);
    write_word(&link->out, point->home_term);
    write_varint(&link->out, point->home_index);
    link_message_end(&link->out, begun);
}

/* After a failure the questions stay open, in case the node gets a WAL again. */
static void finish(struct cluster_thread *t, bool is_durable)
{
    for (struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN || link->sync.question != WAL_SYNC_COVERED) continue;
        if (is_durable) answer(link);
        link->sync.has_answered = is_durable;
        link->sync.question = is_durable ? WAL_SYNC_NOT_ASKED : WAL_SYNC_ASKED;
    }
    t->sync->stage = WAL_SYNC_IDLE;
}

static void wal_sync_step(struct cluster_thread *t)
{
    struct wal_sync *sync = t->sync;
    if (atomic_load(&t->shared->sync_waiters))
        for (struct cluster_link *link = t->links; link; link = link->next)
            if (link->state == LINK_OPEN) ask(link);
    if (sync->stage == WAL_SYNC_IDLE) begin(t);
    if (sync->stage == WAL_SYNC_COMMITTING && have_shards_committed(t)) {
        sync->epoch = t->host.sync_wal(t->host.context);
        sync->stage = WAL_SYNC_SYNCING;
    }
    if (sync->stage != WAL_SYNC_SYNCING) return;
    const enum cluster_storing storing = t->host.look_at_wal(t->host.context, sync->epoch);
    if (storing != CLUSTER_STORES) finish(t, storing == CLUSTER_HAS_STORED);
}

static int64_t due_us(const struct cluster_thread *t)
{
    return cluster_poll_if(t, t->sync->stage != WAL_SYNC_IDLE);
}

const struct cluster_protocol wal_sync_protocol = {
    PROTOCOL_STATE(sync),
    .messages = {{LINK_ASK_SYNC, .read = wal_sync_take_question},
                 {LINK_SYNCED, .read = wal_sync_take_answer}},
    .step = wal_sync_step, .due_us = due_us};
