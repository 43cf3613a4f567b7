/* Subscriber counts on links (shard/pubsub/counts.h). They take the route of an origin's frames: a peer that
 * follows an origin gets its whole table, and then what changes. So they cover exactly the nodes that PUBLISH
 * reaches, also through a relay.
 *
 *     LINK_SUBSCRIBERS   alias | entry ...        entry:  kind u8 | count | name;  or RESTART
 *
 * A message ends with VERSION | version if the peer then has all counts of an origin that has not ended.
 * The peer names that in its answers to syncs, by which a subscription is confirmed (forward/messages.c).
 *
 * A copy is dropped when its route ends, and hidden while a relay brings no news of its origin. */
#include "cluster/internal.h"

#include "shard/pubsub/counts.h"

#define RESTART       0xff
#define VERSION       0xfe
#define MESSAGE_BYTES (64U << 10)

static uint64_t limit_bytes(const struct cluster_thread *t)
{
    return cluster_full_allowance(t->shared, ALLOWANCE_SUBSCRIBERS);
}

/* ---- sending ---- */

struct writer {
    struct buffer *out;
    size_t begun;
};

static void write_restart(void *context)
{
    write_byte(((struct writer *)context)->out, RESTART);
}

static bool write_entry(void *context, enum topic_kind kind, struct slice name, uint64_t count)
{
    const struct writer *writer = context;
    write_byte(writer->out, kind);
    write_varint(writer->out, count);
    write_string(writer->out, name);
    return !writer->out->failed && buffer_len(writer->out) < writer->begun + MESSAGE_BYTES;
}

void subscribers_send(struct cluster_link *link, struct link_follow *follow)
{
    if (!follow->subscribers)
        follow->subscribers = counts_follow(link->thread->shared->subscribers, follow->log->origin);
    if (!follow->subscribers || !counts_are_due(follow->subscribers)) return;
    struct writer writer = {&link->out, link_message_begin(&link->out, LINK_SUBSCRIBERS)};
    write_alias(&link->out, follow->log->alias);
    const uint64_t version =
        counts_read(follow->subscribers, &(struct counts_reader){&writer, write_restart, write_entry});
    if (version && cluster_is_current(link->thread, follow->log)) {
        write_byte(&link->out, VERSION);
        write_varint(&link->out, version);
    }
    link_message_end(&link->out, writer.begun);
}

void subscribers_end_follow(struct link_follow *follow)
{
    counts_unfollow(follow->subscribers);
    follow->subscribers = NULL;
}

/* ---- receiving ---- */

static void drop_copy(struct cluster_thread *t, struct replog *log)
{
    counts_clear(t->shared->subscribers, log->origin);
    log->subscribers = (struct subscriber_copy){0};
}

static void subscribers_take(struct cluster_link *link, struct reader *reader)
{
    struct replog *log = peer_read_log(link, reader);
    struct cluster_thread *t = link->thread;
    struct subscriber_counts *counts = t->shared->subscribers;
    reader_require(reader, log != t->own);
    if (!log || reader->failed || membership_route(t->membership, log->origin) != link->id) read_rest(reader);
    while (log && reader_has_more(reader)) {
        const unsigned kind = read_byte(reader);
        if (kind == RESTART) {
            drop_copy(t, log);
            log->subscribers.is_whole = true;
            continue;
        }
        if (kind == VERSION) {
            const uint64_t version = read_varint(reader);
            if (cluster_is_current(t, log))
                atomic_store(&t->shared->nodes[log->node].subscribers_version, version);
            if (log->subscribers.is_whole) counts_set_version(counts, log->origin, version);
            continue;
        }
        const uint64_t count = read_varint(reader);
        const struct slice name = read_string(reader);
        reader_require(reader, kind < TOPIC_KINDS && count <= UINT32_MAX);
        if (reader->failed) return;
        log->subscribers.exists = true;
        if (counts_put(counts, log->origin, kind, name, count, limit_bytes(t))) continue;
        log->subscribers.is_partial = true;
        log->subscribers.is_whole = false;
        log->subscribers.refused_at_bytes = counts_copied_bytes(counts);
        log->subscribers.refused_at_limit = limit_bytes(t);
    }
}

/* It asks for the whole table again once there is clearly more room than when a name was left out. */
static void complete_copy(struct cluster_thread *t, struct replog *log, struct cluster_link *link)
{
    struct subscriber_copy *copy = &log->subscribers;
    if (counts_copied_bytes(t->shared->subscribers) >= copy->refused_at_bytes / 2 &&
        limit_bytes(t) <= copy->refused_at_limit) {
        cluster_complain(t,
                         "Node %u has more pub/sub channels than this node has room to count, so PUBSUB "
                         "leaves some out. Messages still arrive. Raise cluster-backlog-size",
                         log->node);
        return;
    }
    copy->is_partial = false;
    peer_follow(link, log->origin, false);
    peer_follow(link, log->origin, true);
}

static void subscribers_tick(struct cluster_thread *t)
{
    struct subscriber_counts *counts = t->shared->subscribers;
    counts_sweep(counts);
    for (struct replog *log = t->all_logs; log; log = log->next) {
        if (!log->subscribers.exists) continue;
        struct cluster_link *link = link_find(t, membership_route(t->membership, log->origin));
        if (!link || link->state != LINK_OPEN) {
            drop_copy(t, log);
            continue;
        }
        counts_hide(counts, log->origin, link->log != log && !replog_is_heard(t, log));
        if (log->subscribers.is_partial) complete_copy(t, log, link);
    }
}

/* The peer may have restarted, and then counts its versions anew. */
static void subscribers_forget_version(struct cluster_link *link)
{
    atomic_store(&link->thread->shared->nodes[link->log->node].subscribers_version, 0);
}

const struct cluster_protocol subscribers_protocol = {
    .messages = {{LINK_SUBSCRIBERS, .read = subscribers_take}},
    .tick = subscribers_tick,
    .link_opened = subscribers_forget_version};
