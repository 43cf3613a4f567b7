/* SUBSCRIBE, PUBLISH, PUBSUB and their like. A handler holds the partitions of the channels that it names;
 * those of patterns hold all. Every topic that is entered or left is confirmed by a message of its own, so
 * one command may have several replies: EXEC counts them (session_multi.more). Tests:
 * test/scripts/pubsub.script, test/blackbox/clients/pubsub_test.py. */
#include "base/glob.h"
#include "shard/hooks.h"
#include "shard/pubsub/counts.h"
#include "shard/pubsub/pubsub.h"
#include "shard/pubsub/topic.h"

/* ---- publishing ---- */

static void publish(struct command_context *ctx, enum topic_kind kind)
{
    if (hooks_defer_message(ctx, kind)) return;
    int64_t receivers = pubsub_publish(ctx->shard, kind, ctx->argv[1], ctx->argv[2]);
    if (receivers >= 0) HOOKS_CALL(ctx->shard, published, ctx, kind);
    if (receivers < 0)
        command_out_of_memory(ctx);
    else
        reply_integer(ctx->reply, receivers);
}

void cmd_publish(struct command_context *ctx)
{
    publish(ctx, TOPIC_CHANNEL);
}
void cmd_spublish(struct command_context *ctx)
{
    publish(ctx, TOPIC_SHARD_CHANNEL);
}

/* ---- subscribing ---- */

/* Shard channels are counted for themselves. */
static int64_t count(const struct session *session, enum topic_kind kind)
{
    const uint32_t *counts = session->subscribed.counts;
    return kind == TOPIC_SHARD_CHANNEL ? counts[kind]
                                       : (int64_t)counts[TOPIC_CHANNEL] + counts[TOPIC_PATTERN];
}

static void note_change(struct command_context *ctx, uint64_t count_before)
{
    if (ctx->session->subscribed.all.count != count_before)
        HOOKS_CALL_ALL(ctx->shard->node, subscriptions_changed, ctx->session);
}

static void confirm(struct command_context *ctx, const char *what, const struct slice *name, int64_t topics)
{
    reply_push(ctx->reply, 3);
    reply_bulk_text(ctx->reply, what);
    if (name)
        reply_bulk_slice(ctx->reply, *name);
    else
        reply_null(ctx->reply);
    reply_integer(ctx->reply, topics);
}

/* All or none: those that were added are left again when memory runs out. */
static bool join_all(struct command_context *ctx, enum topic_kind kind)
{
    for (int i = 1; i < ctx->argc; i++) {
        if (topic_subscription(ctx->session, kind, ctx->argv[i])) continue;
        struct subscription *added = topic_join(ctx->shard, ctx->session, kind, ctx->argv[i]);
        if (added) {
            added->is_new = true;
            continue;
        }
        while (--i > 0) {
            added = topic_subscription(ctx->session, kind, ctx->argv[i]);
            if (added && added->is_new) topic_leave(ctx->shard, added);
        }
        return false;
    }
    return true;
}

static void subscribe(struct command_context *ctx, enum topic_kind kind, const char *what)
{
    const uint64_t count_before = ctx->session->subscribed.all.count;
    int64_t topics = count(ctx->session, kind);
    char text[USERS_REASON_MAX];
    const char *why = NULL;
    if (!MUTANT(subscriber_hears_the_past)) pubsub_take_in(ctx->shard);
    /* Among what has come may be that it has lost the right. */
    if (UNLIKELY(ctx->session->flags & SESSION_RESTRICTED))
        why = users_refuse(ctx->shard, ctx->session, ctx->command, ctx->argv, ctx->argc,
                           ctx->in_multi ? USERS_IN_EXEC : USERS_AT_TOP, text);
    if (why) {
        reply_error(ctx->reply, why);
        return;
    }
    if (!join_all(ctx, kind)) {
        command_out_of_memory(ctx);
        return;
    }
    for (int i = 1; i < ctx->argc; i++) {
        struct subscription *subscription = topic_subscription(ctx->session, kind, ctx->argv[i]);
        topics += subscription->is_new;
        subscription->is_new = false;
        confirm(ctx, what, &ctx->argv[i], topics);
    }
    ctx->session->multi.more += (uint32_t)ctx->argc - 2;
    note_change(ctx, count_before);
}

void cmd_subscribe(struct command_context *ctx)
{
    subscribe(ctx, TOPIC_CHANNEL, "subscribe");
}
void cmd_psubscribe(struct command_context *ctx)
{
    subscribe(ctx, TOPIC_PATTERN, "psubscribe");
}
void cmd_ssubscribe(struct command_context *ctx)
{
    if (ctx->in_multi)
        reply_error(ctx->reply, "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
    else
        subscribe(ctx, TOPIC_SHARD_CHANNEL, "ssubscribe");
}

/* ---- unsubscribing ---- */

/* Returns how many there were. */
static uint32_t leave_all(struct command_context *ctx, enum topic_kind kind, const char *what)
{
    const struct chain *all = &ctx->session->subscribed.all;
    uint32_t left = ctx->session->subscribed.counts[kind];
    for (struct chain_node *node = chain_walk(all, NULL), *next; node; node = next) {
        struct subscription *subscription = OWNER_OF(node, struct subscription, node);
        const struct topic *topic = subscription->audience->topic;
        next = chain_walk(all, node);
        if (topic->kind != kind) continue;
        confirm(ctx, what, &topic->name, count(ctx->session, kind) - 1);
        topic_leave(ctx->shard, subscription);
    }
    return left;
}

static void unsubscribe(struct command_context *ctx, enum topic_kind kind, const char *what)
{
    const uint64_t count_before = ctx->session->subscribed.all.count;
    uint32_t confirmed = (uint32_t)ctx->argc - 1;
    pubsub_take_in(ctx->shard);
    for (int i = 1; i < ctx->argc; i++) {
        struct subscription *subscription = topic_subscription(ctx->session, kind, ctx->argv[i]);
        if (subscription) topic_leave(ctx->shard, subscription);
        confirm(ctx, what, &ctx->argv[i], count(ctx->session, kind));
    }
    if (ctx->argc == 1) confirmed = leave_all(ctx, kind, what);
    if (!confirmed) {
        confirm(ctx, what, NULL, count(ctx->session, kind));
        confirmed = 1;
    }
    ctx->session->multi.more += confirmed - 1;
    note_change(ctx, count_before);
}

void cmd_unsubscribe(struct command_context *ctx)
{
    unsubscribe(ctx, TOPIC_CHANNEL, "unsubscribe");
}
void cmd_punsubscribe(struct command_context *ctx)
{
    unsubscribe(ctx, TOPIC_PATTERN, "punsubscribe");
}
void cmd_sunsubscribe(struct command_context *ctx)
{
    unsubscribe(ctx, TOPIC_SHARD_CHANNEL, "sunsubscribe");
}

void cmd_reset(struct command_context *ctx)
{
    const uint64_t count_before = ctx->session->subscribed.all.count;
    pubsub_leave_all(ctx->shard, ctx->session);
    note_change(ctx, count_before);
    tracking_turn_off(ctx->shard, ctx->session);
    session_reset(ctx);
    reply_status(ctx->reply, "RESET");
}

/* ---- PUBSUB ---- */

/* NULL: only this node's subscribers count. Redis Cluster's clients add up those of all nodes themselves. */
static struct subscriber_counts *counts_of_cluster(const struct command_context *ctx)
{
    const bool adds_up = ctx->config->cluster_enabled && !(ctx->session->flags & SESSION_CONSOLE);
    return adds_up ? NULL : shard_node(ctx->shard)->subscribers;
}

struct listing {
    struct command_context *ctx;
    uint64_t listed;
};

static void list_name(void *context, struct slice name)
{
    struct listing *listing = context;
    if (listing->ctx->argc == 3 && !glob_match(listing->ctx->argv[2], name, false)) return;
    reply_bulk_slice(listing->ctx->reply, name);
    listing->listed++;
}

static void list_chain(struct listing *listing, const struct chain *chain, enum topic_kind kind)
{
    for (struct chain_node *node = chain_walk(chain, NULL); node; node = chain_walk(chain, node)) {
        const struct topic *topic = OWNER_OF(node, struct topic, node);
        if (topic->kind == kind) list_name(listing, topic->name);
    }
}

static void list_channels(struct command_context *ctx, enum topic_kind kind)
{
    if (ctx->argc > 3) {
        command_error_subcommand(ctx);
        return;
    }
    const struct node *node = shard_node(ctx->shard);
    size_t mark = reply_defer(ctx->reply, 0);
    struct listing listing = {.ctx = ctx};
    if (counts_of_cluster(ctx))
        counts_each_name(node->subscribers, kind, list_name, &listing);
    else
        for (int place = 0; place <= TOPIC_EVERYWHERE; place++)
            list_chain(&listing, &node->topics[place], kind);
    reply_close_array(ctx->reply, mark, listing.listed);
}

void cmd_pubsub_channels(struct command_context *ctx)
{
    list_channels(ctx, TOPIC_CHANNEL);
}
void cmd_pubsub_shardchannels(struct command_context *ctx)
{
    list_channels(ctx, TOPIC_SHARD_CHANNEL);
}

static void count_subscribers(struct command_context *ctx, enum topic_kind kind)
{
    struct subscriber_counts *counts = counts_of_cluster(ctx);
    reply_array(ctx->reply, 2 * (uint64_t)(ctx->argc - 2));
    for (int i = 2; i < ctx->argc; i++) {
        reply_bulk_slice(ctx->reply, ctx->argv[i]);
        const uint64_t subscribers = counts ? counts_subscribers(counts, kind, ctx->argv[i])
                                            : topic_subscribers(topic_find(ctx->shard, kind, ctx->argv[i]));
        reply_integer(ctx->reply, (int64_t)subscribers);
    }
}

void cmd_pubsub_numsub(struct command_context *ctx)
{
    count_subscribers(ctx, TOPIC_CHANNEL);
}
void cmd_pubsub_shardnumsub(struct command_context *ctx)
{
    count_subscribers(ctx, TOPIC_SHARD_CHANNEL);
}

void cmd_pubsub_numpat(struct command_context *ctx)
{
    const struct node *node = shard_node(ctx->shard);
    const uint64_t patterns = counts_of_cluster(ctx)
                                  ? counts_each_name(node->subscribers, TOPIC_PATTERN, NULL, NULL)
                                  : atomic_load(&node->topic_counts[TOPIC_PATTERN]);
    reply_integer(ctx->reply, (int64_t)patterns);
}
