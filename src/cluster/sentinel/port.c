/* Sessions of the sentinel-port: the commands that they have, and their subscriptions. See sentinel.h.
 *
 * They stay on shard 0. Their subscriptions are no topics of shard/pubsub/, so that they neither get nor
 * count for the messages of applications. */
#include "cluster/sentinel/sentinel.h"

#include "base/glob.h"
#include "session/sentinel_topics.h"
#include "shard/execute.h"

#define TOPICS_BYTES_MAX 65536

static bool is_named(const struct command *command, const char *name)
{
    const size_t len = strlen(name);
    return strncmp(command->full_name, name, len) == 0 &&
           (!command->full_name[len] || command->full_name[len] == '|');
}

const char *sentinel_refuse(const struct shard *shard, const struct session *session,
                            const struct command *command)
{
    static const char *const names[] = {"sentinel", "subscribe", "psubscribe", "unsubscribe", "punsubscribe",
                                        "ping",     "echo",      "info",       "role",        "hello",
                                        "auth",     "quit",      "command",    "client",      "acl|whoami"};
    if (LIKELY(session->role != SESSION_OF_SENTINEL)) return NULL;
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (is_named(command, names[i])) return NULL;
    return "ERR unknown command for a Sentinel. Ask it for the master's address, and connect there";
}

/* ---- subscribing ---- */

static void confirm(struct session *session, const struct command *command, const struct slice *name)
{
    const uint32_t *counts = session->subscribed.counts;
    const int64_t count = (int64_t)counts[TOPIC_CHANNEL] + counts[TOPIC_PATTERN];
    session->flags = count ? session->flags | SESSION_LISTENS : session->flags & ~(uint32_t)SESSION_LISTENS;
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

enum service_forward sentinel_subscribe(struct shard *shard, struct session *session,
                                        const struct command *command, const struct slice *argv, int argc)
{
    if (LIKELY(session->role != SESSION_OF_SENTINEL) || !strstr(command->full_name, "subscribe"))
        return SERVICE_RUNS_HERE;
    const enum topic_kind kind = command->full_name[0] == 'p' ? TOPIC_PATTERN : TOPIC_CHANNEL;
    const bool leaves = strstr(command->full_name, "unsubscribe") != NULL;
    session->out.resp = session->resp;
    for (int i = 1; i < argc; i++) {
        if (leaves)
            leave(session, command, kind, &argv[i]);
        else
            join(session, command, kind, argv[i]);
    }
    if (argc > 1) return SERVICE_FORWARD_DONE;
    do leave(session, command, kind, NULL);
    while (session->subscribed.counts[kind]);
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
