/* Sessions of the sentinel-port: the commands that they have, and their subscriptions. See sentinel.h.
 *
 * They stay on shard 0. Their subscriptions are no topics of shard/pubsub/, so that they neither get nor
 * count for the messages of applications. */
#include "cluster/sentinel/sentinel.h"

#include "base/glob.h"
#include "session/sentinel_access.h"
#include "session/sentinel_topics.h"
#include "shard/execute.h"

#define TOPICS_BYTES_MAX 65536

const char *sentinel_refuse(const struct shard *shard, const struct session *session,
                            const struct command *command)
{
    const bool is_refused = sentinel_access_of(session, shard_config(shard), command) == SENTINEL_REFUSED;
    return is_refused ? SENTINEL_UNKNOWN_COMMAND : NULL;
}

/* ---- subscribing ---- */

static void confirm(struct session *session, const struct command *command, const struct slice *name)
{
    const uint32_t *counts = session->subscribed.counts;
    const int64_t count = (int64_t)counts[TOPIC_CHANNEL] + counts[TOPIC_PATTERN];
    session->flags = count ? session->flags | SESSION_LISTENS : session->flags & ~SESSION_LISTENS;
    session_recount(session);
    reply_push(&session->out, 3);
    reply_bulk_text(&session->out, command->full_name);
    if (name)
        reply_bulk_slice(&session->out, *name);
    else
        reply_null(&session->out);
    reply_integer(&session->out, count);
}

/* The item of this topic, or with `name` NULL of the first of its kind. Empty: there is none. */
static struct slice find_topic(const struct session *session, enum topic_kind kind, const struct slice *name)
{
    for (struct reader topics = session_read_sentinel_topics(session); reader_has_more(&topics);) {
        const char *item = (const char *)topics.at;
        const bool is_of_kind = read_byte(&topics) == kind;
        const struct slice known = read_string(&topics);
        if (is_of_kind && (!name || slice_equal(known, *name)))
            return (struct slice){item, (size_t)((const char *)topics.at - item)};
    }
    return SLICE("");
}

static void join(struct session *session, const struct command *command, enum topic_kind kind,
                 struct slice name)
{
    struct buffer *topics = &session->sentinel_topics;
    if (!find_topic(session, kind, &name).len) {
        if (buffer_len(topics) + name.len > TOPICS_BYTES_MAX || !buffer_room(topics, name.len + 16)) {
            topics->failed = false;
            reply_error(&session->out, "ERR too many subscriptions for a Sentinel");
            return;
        }
        write_byte(topics, kind);
        write_string(topics, name);
        session->subscribed.counts[kind]++;
    }
    confirm(session, command, &name);
}

/* With `name` NULL, the first topic of this kind. */
static void leave(struct session *session, const struct command *command, enum topic_kind kind,
                  const struct slice *name)
{
    struct buffer *topics = &session->sentinel_topics;
    const struct slice item = find_topic(session, kind, name);
    if (!item.len) {
        confirm(session, command, name);
        return;
    }
    struct reader reader = reader_of((struct slice){item.ptr + 1, item.len - 1});
    const struct slice known = read_string(&reader);
    const size_t at = (size_t)(item.ptr - topics->begin);
    session->subscribed.counts[kind]--;
    confirm(session, command, &known);
    memmove(topics->begin + at, item.ptr + item.len, buffer_len(topics) - at - item.len);
    buffer_truncate(topics, buffer_len(topics) - item.len);
}

static void change_topics(struct shard *shard, struct session *session, const struct command *command,
                          const struct slice *argv, int argc)
{
    const enum topic_kind kind = command->full_name[0] == 'p' ? TOPIC_PATTERN : TOPIC_CHANNEL;
    const bool leaves = strstr(command->full_name, "unsubscribe") != NULL;
    if (!leaves && !scene_take(shard).offered) sentinel_owe_master(shard);
    for (int i = 1; i < argc; i++) {
        if (leaves)
            leave(session, command, kind, &argv[i]);
        else
            join(session, command, kind, argv[i]);
    }
    if (argc > 1) return;
    do leave(session, command, kind, NULL);
    while (session->subscribed.counts[kind]);
}

/* Some clients turn tracking on for every connection. A Sentinel has no keys, so it has nothing to report,
 * whereas real tracking would show the names of the node's keys, or reach another client by REDIRECT. */
static void track_nothing(struct session *session, struct slice mode)
{
    if (slice_is_word(mode, "ON") || slice_is_word(mode, "OFF"))
        reply_ok(&session->out);
    else
        reply_error(&session->out, "ERR syntax error");
}

enum service_forward sentinel_run(struct shard *shard, struct session *session, const struct command *command,
                                  const struct slice *argv, int argc)
{
    if (LIKELY(session->role != SESSION_OF_SENTINEL)) return SERVICE_RUNS_HERE;
    session->out.resp = session->resp;
    if (strstr(command->full_name, "subscribe"))
        change_topics(shard, session, command, argv, argc);
    else if (command->handler == cmd_client_tracking && !shard_config(shard)->sentinel_auth)
        track_nothing(session, argv[2]);
    else
        return SERVICE_RUNS_HERE;
    return SERVICE_FORWARD_DONE;
}

/* ---- publishing ---- */

static void deliver(struct shard *shard, struct session *session, struct slice channel, struct slice message)
{
    for (struct reader topics = session_read_sentinel_topics(session); reader_has_more(&topics);) {
        const bool is_pattern = read_byte(&topics) == TOPIC_PATTERN;
        const struct slice name = read_string(&topics);
        if (is_pattern ? !glob_match(name, channel, false) : !slice_equal(name, channel)) continue;
        reply_push(&session->out, is_pattern ? 4 : 3);
        reply_bulk_text(&session->out, is_pattern ? "pmessage" : "message");
        if (is_pattern) reply_bulk_slice(&session->out, name);
        reply_bulk_slice(&session->out, channel);
        reply_bulk_slice(&session->out, message);
        shard_want_output(shard, session);
    }
}

void sentinel_publish(struct shard *shard, struct slice channel, struct slice message)
{
    CHECK(shard_index(shard) == 0);
    for (struct session *session = shard_sessions(shard); session; session = session->all_next)
        if (!(session->flags & SESSION_CLOSING)) deliver(shard, session, channel, message);
}
