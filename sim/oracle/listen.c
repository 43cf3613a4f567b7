/* Who has to hear what; see listen.h. */
#include "sim/oracle/listen.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/glob.h"
#include "base/hash.h"
#include "sim/model/value.h"
#include "sim/run/run.h"

struct link_topic {
    struct link_topic *next;
    struct slice name; /* behind the struct */
    bool is_pattern;
};

struct awaited_message {
    struct awaited_message *next;
    uint64_t number;      /* of its PUBLISH among all */
    uint64_t topic, text; /* hashes; the topic's with the channel */
};

static bool is_called(const struct op *op, const char *name)
{
    return op->argv[0].len == strlen(name) && strncasecmp(op->argv[0].ptr, name, op->argv[0].len) == 0;
}

static bool is_end(const struct op *op)
{
    return is_called(op, "UNSUBSCRIBE") || is_called(op, "PUNSUBSCRIBE");
}

bool listen_is_about(const struct op *op)
{
    return is_end(op) || is_called(op, "SUBSCRIBE") || is_called(op, "PSUBSCRIBE") || is_called(op, "PUBLISH");
}

static bool is_about_pattern(const struct op *op)
{
    return strchr("pP", op->argv[0].ptr[0]) && !is_called(op, "PUBLISH");
}

static uint64_t hash_of(bool is_pattern, struct slice topic, struct slice channel)
{
    return hash_bytes(channel.ptr, channel.len, hash_bytes(topic.ptr, topic.len, is_pattern));
}

/* ---- what runs ---- */

static struct link_topic **find(struct link *link, bool is_pattern, struct slice name)
{
    struct link_topic **at = &link->topics;
    while (*at && ((*at)->is_pattern != is_pattern || !slice_equal((*at)->name, name))) at = &(*at)->next;
    return at;
}

static void join(struct link *link, bool is_pattern, struct slice name)
{
    if (*find(link, is_pattern, name)) return;
    struct link_topic *topic = malloc(sizeof *topic + name.len);
    CHECK(topic);
    memcpy(topic + 1, name.ptr, name.len);
    *topic = (struct link_topic){link->topics, {(char *)(topic + 1), name.len}, is_pattern};
    link->topics = topic;
    link->has_listened = true;
}

static void leave(struct link *link, bool is_pattern, struct slice name)
{
    struct link_topic **at = find(link, is_pattern, name), *topic = *at;
    if (!topic) return;
    *at = topic->next;
    free(topic);
}

static void expect(struct run *run, struct link *link, const struct link_topic *topic, const struct op *op)
{
    struct awaited_message *message = malloc(sizeof *message), **end = &link->messages;
    CHECK(message);
    *message = (struct awaited_message){.number = run->published,
                                     .topic = hash_of(topic->is_pattern, topic->name, op->argv[1]),
                                     .text = hash_bytes(op->argv[2].ptr, op->argv[2].len, 0)};
    while (*end) end = &(*end)->next;
    *end = message;
}

/* Nothing has ended its connection, or is about to. */
static bool is_there(const struct run *run, const struct link *link)
{
    const struct client *client = &run->clients[link->client];
    return client->link == link && client->conn && !client->is_cut && !link->quits && !link->is_guarded &&
           !client_may_be_broken(client) && !limits_may_close(client);
}

static const char *published(struct run *run, const struct process *process, const struct op *op,
                             const struct value *reply)
{
    int64_t least = 0, most = 0;
    run->published++;
    for (struct link *link = run->links; link; link = link->next) {
        if (!link->topics || link->process != process || link->life != process->life) continue;
        bool stays = is_there(run, link);
        for (const struct link_topic *topic = link->topics; topic; topic = topic->next) {
            if (topic->is_pattern ? !glob_match(topic->name, op->argv[1], false)
                                  : !slice_equal(topic->name, op->argv[1]))
                continue;
            most++;
            if (link->is_deaf) continue; /* until it has been closed it is counted, as in Redis */
            expect(run, link, topic, op);
            least += stays;
        }
    }
    if (reply && (reply->kind != VALUE_INTEGER || reply->integer < least || reply->integer > most))
        return "it counts others than those who listen";
    return NULL;
}

const char *listen_executed(struct run *run, struct link *link, struct op *op, const struct value *reply)
{
    op->published = run->published;
    if (value_is_error(reply)) return NULL;
    if (is_called(op, "PUBLISH")) return published(run, link->process, op, reply);
    int64_t topics = 0;
    if (is_end(op))
        leave(link, is_about_pattern(op), op->argv[1]);
    else
        join(link, is_about_pattern(op), op->argv[1]);
    for (const struct link_topic *topic = link->topics; topic; topic = topic->next) topics++;
    bool is_right = reply->count == 3 && slice_equal(reply->items[1].text, op->argv[1]) &&
                    reply->items[2].integer == topics;
    return is_right ? NULL : "the confirmation names another topic, or another number of them";
}

void listen_unanswered(struct run *run, struct link *link, const struct op *op)
{
    if (is_called(op, "PUBLISH")) published(run, link->process, op, NULL);
}

/* ---- what is heard ---- */

struct slice listen_skip_messages(struct run *run, struct slice written)
{
    for (;;) {
        value_arena_reset(run->arena);
        struct value_parsed first = value_parse(run->arena, written.ptr, written.len);
        if (first.status != VALUE_COMPLETE || first.value->kind != VALUE_PUSH || first.consumed == written.len)
            return written;
        written.ptr += first.consumed;
        written.len -= first.consumed;
    }
}

const char *listen_heard(struct link *link, const struct value *push, bool *is_message)
{
    link->process->run->result.counts.checked[ORACLE_LISTEN]++;
    struct slice kind = push->count ? push->items[0].text : SLICE("");
    bool is_pattern = slice_equal(kind, SLICE("pmessage"));
    *is_message = is_pattern || slice_equal(kind, SLICE("message"));
    if (!*is_message) return NULL;
    if (push->count != (is_pattern ? 4 : 3)) return "a message has another number of parts";
    const struct value *channel = &push->items[push->count - 2], *text = channel + 1;
    uint64_t topic = hash_of(is_pattern, push->items[1].text, channel->text);
    struct awaited_message **at = &link->messages, *message;
    while (*at && (*at)->topic != topic) at = &(*at)->next;
    if (!(message = *at)) return "a message came twice, or to who does not listen";
    if (message->text != hash_bytes(text->text.ptr, text->text.len, 0))
        return "a message was lost, or came before an earlier one of its channel";
    *at = message->next;
    free(message);
    return NULL;
}

const char *listen_answered(const struct link *link, const struct op *op)
{
    if (!op->executed || op->kind == OP_QUEUED || !is_end(op)) return NULL;
    /* Of a pattern the channel is not known: then all that came before it has to be there. */
    uint64_t topic = is_about_pattern(op) ? 0 : hash_of(false, op->argv[1], op->argv[1]);
    for (const struct awaited_message *m = link->messages; m && m->number <= op->published; m = m->next)
        if (!topic || m->topic == topic) return "its end is confirmed, and a message from before has not come";
    return NULL;
}

/* ---- ends ---- */

void listen_forbid(struct process *process)
{
    for (struct link *link = process->run->links; link; link = link->next)
        if (link->process == process && link->life == process->life)
            link->is_deaf |= link->is_guarded && link->topics;
}

void listen_ended(struct process *process, uint64_t session_id)
{
    for (struct link *link = process->run->links; link; link = link->next) {
        if (link->process != process || link->life != process->life || link->session_id != session_id) continue;
        while (link->topics) leave(link, link->topics->is_pattern, link->topics->name);
    }
}

void listen_forget(struct link *link)
{
    while (link->topics) leave(link, link->topics->is_pattern, link->topics->name);
    for (struct awaited_message *message; (message = link->messages) != NULL; free(message))
        link->messages = message->next;
}

void listen_check(struct run *run)
{
    for (const struct link *link = run->links; link; link = link->next) {
        if (!link->messages || !is_there(run, link)) continue;
        struct trace_place place = {.client = link->client, .node = link->process->index, .shard = -1};
        run_fail(run, ORACLE_LISTEN, &place, "client %d has never got a message that was published for it",
                 link->client);
        return;
    }
}
