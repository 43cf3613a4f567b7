/* The replies of WAIT and WAITAOF. The services say how many copies they know of (service.h). */
#include <stdio.h>

#include "session/waiter.h"
#include "shard/internal.h"

#define REPLY_MAX 40

struct copies {
    int64_t others;  /* replicas and members */
    bool is_durable; /* in this node's WAL */
};

static struct copies count(struct shard *shard, const struct session *session,
                           const struct command_wait *wants)
{
    struct copies copies = {0};
    for (const struct service *const *at = shard->node->services; *at; at++) {
        const struct service *service = *at;
        if (service->count_copies) copies.others += service->count_copies(shard->node, session, wants);
        if (service->is_durable && wants->counts_wals)
            copies.is_durable |= service->is_durable(shard, wants->epoch);
    }
    return copies;
}

static bool are_enough(struct copies copies, const struct command_wait *wants)
{
    return copies.others >= wants->peers && (copies.is_durable || !wants->needs_wal);
}

static size_t format(struct copies copies, const struct command_wait *wants, char text[REPLY_MAX])
{
    const long long others = copies.others;
    if (!wants->counts_wals) return (size_t)snprintf(text, REPLY_MAX, ":%lld\r\n", others);
    return (size_t)snprintf(text, REPLY_MAX, "*2\r\n:%d\r\n:%lld\r\n", copies.is_durable, others);
}

void copies_reply(struct shard *shard, const struct session *session, const struct command_wait *wants,
                  struct reply *reply)
{
    char text[REPLY_MAX];
    reply_raw(reply, text, format(count(shard, session, wants), wants, text));
}

void copies_wait(struct command_context *ctx, struct command_wait *wants, bool is_uncommitted)
{
    char text[REPLY_MAX];
    const struct copies copies = is_uncommitted ? (struct copies){0} : count(ctx->shard, ctx->session, wants);
    if (are_enough(copies, wants) || !command_wait(ctx, wants))
        reply_raw(ctx->reply, text, format(copies, wants, text));
}

bool copies_answer_if_enough(struct shard *shard, struct session *session)
{
    char text[REPLY_MAX];
    const struct command_wait *wants = &session->waiter->wants;
    const struct copies copies = count(shard, session, wants);
    if (!are_enough(copies, wants)) return false;
    format(copies, wants, text);
    wait_answer_now(shard, session->waiter, text);
    return true;
}
