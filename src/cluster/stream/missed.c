/* See missed.h. */
#include "cluster/internal.h"

#define PATIENCE_US 5000000 /* for a relay to bring the last messages of an origin that is out of reach */
#define DRIFT_SHARE 16      /* of an age: two machines' clocks do not run at quite the same rate */

struct missed_state {
    uint64_t version; /* rises with each origin of whose messages the peers have to be told */
};

/* ---- what is known of an origin's messages ---- */

static void note_published(struct origin_messages *messages, uint64_t position, int64_t at_us)
{
    if (position < messages->newest || (position == messages->newest && at_us >= messages->newest_us)) return;
    messages->newest = position;
    messages->newest_us = at_us;
}

void missed_note_message(const struct cluster_thread *t, struct replog *log, uint64_t position)
{
    note_published(&log->messages, position, t->now_us);
}

void missed_note_absent(const struct cluster_thread *t, struct replog *log, uint64_t position)
{
    missed_note_message(t, log, position);
    if (position > log->messages.absent) log->messages.absent = position;
}

uint64_t missed_last_message(const struct replog *log, uint64_t position)
{
    CHECK(position <= log->received);
    const uint64_t absent = log->messages.absent < position ? log->messages.absent : position;
    for (size_t i = replog_find(log, position); i > 0 && replog_at(log, i - 1)->position > absent; i--)
        if (replog_at(log, i - 1)->has_messages) return replog_at(log, i - 1)->position;
    return absent;
}

/* ---- closing the subscribers ---- */

void missed_messages(struct cluster_thread *t, struct replog *log, uint64_t position)
{
    struct origin_messages *messages = &log->messages;
    CHECK(log != t->own);
    if (position <= messages->settled) return;
    missed_note_message(t, log, position);
    messages->settled = position;
    if (MUTANT(subscriber_outlives_gap)) return;
    if (messages->newest_us < t->started_us || !t->host.close_subscribers(t->host.context)) return;
    atomic_fetch_add(&t->shared->message_losses, 1);
    cluster_notify(t, log->node, CONFIG_LOG_WARNING,
                   "This node has missed messages that were published on node %u, and disconnects its "
                   "subscribers. If that follows a burst or a lost link, raise cluster-backlog-size",
                   log->node);
}

void missed_frames(struct cluster_thread *t, struct replog *log, uint64_t last_message)
{
    if (last_message <= log->received) return;
    missed_note_absent(t, log, last_message);
    missed_messages(t, log, last_message);
}

void missed_history(struct cluster_thread *t, struct replog *log, uint64_t position)
{
    missed_messages(t, log, log->messages.newest < position ? log->messages.newest : position);
}

/* ---- LINK_PUBLISHED ---- */

void missed_send_newest(struct cluster_link *link, const struct replog *log)
{
    if (!log->messages.newest) return;
    const size_t begun = peer_message_begin(link, LINK_PUBLISHED);
    write_alias(&link->out, log->alias);
    write_varint(&link->out, log->messages.newest);
    write_varint(&link->out, (uint64_t)(link->thread->now_us - log->messages.newest_us));
    link_message_end(&link->out, begun);
}

static void take_newest(struct cluster_link *link, struct reader *reader)
{
    const struct cluster_thread *t = link->thread;
    struct replog *log = peer_read_log(link, reader);
    const uint64_t position = read_varint(reader);
    const uint64_t age_us = read_varint(reader);
    reader_require(reader, position && age_us <= INT64_MAX / 4);
    if (!log || reader->failed || log == t->own) return;
    if (position > log->messages.newest) log->messages.active_us = t->now_us;
    note_published(&log->messages, position, t->now_us - (int64_t)(age_us - age_us / DRIFT_SHARE));
}

/* ---- origins that are out of reach ---- */

/* A peer that has forgotten an origin would take its messages for missed. */
static bool may_name(const struct replog *log)
{
    return log->received && !log->is_unlisted;
}

/* A node names its own messages too, since it may end before its frames have left. */
static void tick(struct cluster_thread *t)
{
    for (struct replog *log = t->all_logs; log; log = log->next) {
        struct origin_messages *messages = &log->messages;
        if (!messages->newest) continue;
        if (log != t->own && (cluster_has_link(t, log) || replog_is_heard(t, log))) {
            messages->active_us = t->now_us;
            continue;
        }
        if (messages->told != messages->newest) messages->version = ++t->missed->version;
        messages->told = messages->newest;
        if (messages->newest > log->received && t->now_us > messages->active_us + PATIENCE_US)
            missed_messages(t, log, messages->newest);
    }
}

static void fill(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    if (link->told_published == t->missed->version) return;
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log->messages.version > link->told_published && may_name(log)) missed_send_newest(link, log);
    link->told_published = t->missed->version;
}

const struct cluster_protocol missed_protocol = {
    PROTOCOL_STATE(missed), .messages = {{LINK_PUBLISHED, .read = take_newest}}, .tick = tick, .fill = fill};
