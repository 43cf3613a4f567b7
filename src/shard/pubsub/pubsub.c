/* Messages on their way; see pubsub.h. */
#include "shard/hooks.h"
#include "shard/pubsub/pubsub.h"

#include <stdlib.h>
#include "base/glob.h"
#include "base/mark.h"
#include "shard/pubsub/loss.h"
#include "shard/pubsub/notify.h"
#include "shard/pubsub/topic.h"
#include "types/limits.h"

#define SHARED_MIN_BYTES 512 /* a reference costs about 100 bytes, and more time than a short copy */

/* ---- publishing ---- */

/* Who gets a message. Without a publication the deliveries are only counted. */
struct mailing {
    struct publication *publication;
    uint32_t deliveries;
    int64_t receivers;
};

static void address(struct mailing *mailing, const struct topic *topic)
{
    for (struct audience *a = topic ? topic->audiences : NULL; a; a = a->next) {
        struct publication *publication = mailing->publication;
        if (publication)
            publication->deliveries[mailing->deliveries] =
                (struct delivery){.publication = publication, .audience = a};
        mailing->deliveries++;
        mailing->receivers += MUTANT(publish_counts_shards) ? 1 : (int64_t)a->subscribers;
    }
}

static void address_all(const struct shard *shard, enum topic_kind kind, struct slice channel,
                        struct mailing *mailing)
{
    const struct chain *patterns = &shard->node->patterns;
    address(mailing, topic_find(shard, kind, channel));
    if (kind != TOPIC_CHANNEL) return;
    for (struct chain_node *node = chain_walk(patterns, NULL); node; node = chain_walk(patterns, node)) {
        const struct topic *pattern = OWNER_OF(node, struct topic, node);
        if (glob_match(pattern->name, channel, false)) address(mailing, pattern);
    }
}

#define BULK_MAX(slice) ((slice).len + NUMBER_I64_MAX + 5)

static char *put_bulk(char *at, struct slice s)
{
    *at++ = '$';
    at += number_format_i64(at, (int64_t)s.len);
    memcpy(at, "\r\n", 2);
    if (s.len) memcpy(at + 2, s.ptr, s.len);
    memcpy(at + 2 + s.len, "\r\n", 2);
    return at + s.len + 4;
}

/* Any shard may drop the last reference. */
static void destroy(struct reply_shared *shared)
{
    struct publication *publication = OWNER_OF(shared, struct publication, shared);
    struct node *node = publication->node;
    atomic_fetch_sub_explicit(&node->listening_bytes, (int64_t)publication->size, memory_order_relaxed);
    atomic_fetch_sub_explicit(&node->budget.used_bytes, (int64_t)publication->size, memory_order_relaxed);
    free(publication);
}

static struct publication *create(uint32_t deliveries, struct slice channel, struct slice message)
{
    size_t head = sizeof(struct publication) + deliveries * sizeof(struct delivery);
    size_t size = head + BULK_MAX(channel) + BULK_MAX(message);
    struct publication *publication = malloc(size);
    if (!publication) return NULL;
    char *text = (char *)publication + head;
    *publication = (struct publication){.size = size, .delivery_count = deliveries, .text = text};
    publication->text_len = (size_t)(put_bulk(put_bulk(text, channel), message) - text);
    return publication;
}

static void send_later(struct shard *shard, struct publication *publication)
{
    publication->node = shard->node;
    publication->shared.destroy = destroy;
    topic_count_memory(shard, (int64_t)publication->size);
    if (!shard->unsent) shard->unsent_last = &shard->unsent;
    *shard->unsent_last = publication;
    shard->unsent_last = &publication->next;
    shard->env.has_effects = true;
}

int64_t pubsub_publish(struct shard *shard, enum topic_kind kind, struct slice channel, struct slice message)
{
    struct mailing mailing = {0};
    address_all(shard, kind, channel, &mailing);
    if (!mailing.deliveries) return 0;
    struct publication *publication = create(mailing.deliveries, channel, message);
    if (!publication) return -1;
    publication->is_shared = mailing.receivers > 1 && publication->text_len >= SHARED_MIN_BYTES;
    mailing = (struct mailing){.publication = publication};
    address_all(shard, kind, channel, &mailing);
    send_later(shard, publication);
    return mailing.receivers;
}

/* ---- losses ---- */

#define PEER_LOSS                                                                                            \
    (UINT64_C(1) << 32) /* the unit in which a door counts the losses of other nodes' messages */

void pubsub_lose(struct shard *shard)
{
    for (uint16_t i = 0; i < shard->actors; i++) {
        atomic_fetch_add(&shard->node->doors[i].losses, 1);
        shard->posted |= UINT64_C(1) << i;
    }
}

bool pubsub_lose_everywhere(struct node *node)
{
    for (unsigned i = 0; i < SHARDS_MAX; i++) atomic_fetch_add(&node->doors[i].losses, PEER_LOSS);
    return atomic_load(&node->listening_bytes) > 0;
}

static void address_events(const struct node *node, struct mailing *mailing)
{
    const struct chain *chains[] = {&node->topics[TOPIC_EVERYWHERE], &node->patterns};
    for (size_t i = 0; i < ARRAY_LEN(chains); i++) {
        for (struct chain_node *at = chain_walk(chains[i], NULL); at; at = chain_walk(chains[i], at)) {
            const struct topic *topic = OWNER_OF(at, struct topic, node);
            if (notify_may_reach(topic->kind, topic->name)) address(mailing, topic);
        }
    }
}

bool pubsub_lose_events(struct shard *shard)
{
    struct mailing mailing = {0};
    address_events(shard->node, &mailing);
    if (!mailing.deliveries) return false;
    mailing = (struct mailing){.publication = create(mailing.deliveries, SLICE(""), SLICE(""))};
    if (!mailing.publication) {
        pubsub_lose(shard);
        return true;
    }
    mailing.publication->is_loss = true;
    address_events(shard->node, &mailing);
    send_later(shard, mailing.publication);
    return true;
}

/* ---- posting ---- */

/* Like reply_shared_release(), but it spares the node's budget a write for each short message. */
static void put_away(struct shard *shard, struct publication *publication)
{
    if (atomic_fetch_sub_explicit(&publication->shared.references, 1, memory_order_acq_rel) > 1) return;
    topic_count_memory(shard, -(int64_t)publication->size);
    free(publication);
}

/* False: there is no room for it. An empty inbox takes any message: its readers' own limits decide. */
static bool reserve(struct shard *shard, uint16_t to, uint64_t size)
{
    struct node_door *door = &shard->node->doors[to];
    uint64_t before = atomic_fetch_add(&door->published_bytes, size);
    if (!before || before + size <= LIMIT(inbox_bytes)) return true;
    if (!MUTANT(refused_stays_counted)) atomic_fetch_sub(&door->published_bytes, size);
    atomic_fetch_add(&door->losses, 1);
    return false;
}

static void send(struct shard *shard, struct publication *publication)
{
    uint32_t posted = 0;
    uint64_t asked = 0, refused = 0; /* shards: each has room for it once, however many patterns match */
    for (uint32_t i = 0; i < publication->delivery_count; i++) {
        struct delivery *delivery = &publication->deliveries[i];
        uint16_t to = delivery->audience->shard;
        uint64_t bit = UINT64_C(1) << to;
        if (!(asked & bit)) {
            asked |= bit;
            if (reserve(shard, to, publication->size))
                delivery->reserved = publication->size;
            else
                refused |= bit;
        }
        if (refused & bit) continue;
        posted++;
        mail_post(shard, to, LETTER_MESSAGE, &delivery->letter);
    }
    atomic_store_explicit(&publication->shared.references, posted + 1, memory_order_relaxed);
    atomic_store_explicit(&publication->is_sent, true, memory_order_release);
    put_away(shard, publication);
}

void pubsub_send(struct shard *shard)
{
    for (struct publication *publication = shard->unsent, *next; publication; publication = next) {
        next = publication->next;
        send(shard, publication);
    }
    shard->unsent = NULL;
}

void pubsub_unit_ends(struct shard *shard)
{
    pubsub_send(shard);
    if (shard->executing && shard->executing->flags & SESSION_LISTENS) pubsub_take_in(shard);
}

/* ---- showing ---- */

/* One that is closed is perhaps being released at this moment: it must get into no list any more. */
static bool may_hear(const struct session *session)
{
    return !(session->flags & (SESSION_CLOSING | SESSION_CLOSED | SESSION_CLOSE_AFTER_REPLY | SESSION_MUTE));
}

static void push(struct shard *shard, struct session *session, const struct topic *topic,
                 struct publication *publication)
{
    static const char *const kinds[TOPIC_KINDS] = {"message", "pmessage", "smessage"};
    if (!may_hear(session)) return;
    uint64_t hard = shard->config.output_limit[CONFIG_CLIENT_PUBSUB].hard_bytes;
    bool waits = session->multi.running && !MUTANT(message_inside_exec);
    struct reply *out = waits ? &session->multi.later : &session->out;
    if (!waits) clients_provide_buffer(shard, session);
    out->limit = hard ? hard + 2 * REPLY_FREE_BYTES : 0;
    out->resp = session->resp;
    reply_push(out, topic->kind == TOPIC_PATTERN ? 4 : 3);
    reply_bulk_text(out, kinds[topic->kind]);
    if (topic->kind == TOPIC_PATTERN) reply_bulk_slice(out, topic->name);
    if (publication->is_shared)
        reply_raw_shared(out, (struct slice){publication->text, publication->text_len}, &publication->shared);
    else
        reply_raw(out, publication->text, publication->text_len);
    hooks_show_all(shard, session);
    if (!session->detaching) shard_want_output(shard, session);
}

/* It gets the messages from before the loss, but no confirmation that is still held back. */
static void close_after_loss(struct shard *shard, struct session *session)
{
    const bool waits = session->block || holds_have(&session->holds, HOLD_PEERS);
    (waits ? clients_close : clients_dismiss)(shard, session);
}

void pubsub_show(struct shard *shard, struct letter *letter)
{
    const struct delivery *delivery = OWNER_OF(letter, struct delivery, letter);
    struct publication *publication = delivery->publication;
    for (struct subscription *s = delivery->audience->first; s; s = s->next) {
        if (UNLIKELY(publication->is_loss))
            close_after_loss(shard, s->session);
        else
            push(shard, s->session, delivery->audience->topic, publication);
    }
    atomic_fetch_sub(&shard->node->doors[shard->index].published_bytes, delivery->reserved);
    put_away(shard, publication);
}

static bool is_sentinel_client(const struct session *session)
{
    return session->role == SESSION_OF_SENTINEL ||
           (session->subscribed.all.count == 1 &&
            topic_subscription(session, TOPIC_CHANNEL, PUBSUB_SWITCH_CHANNEL));
}

/* Messages are lost to it: no client may go on as if they were not. */
static void close_listener(struct shard *shard, struct session *session, uint64_t losses)
{
    if (!(session->flags & SESSION_LISTENS) || session->flags & SESSION_CLOSING) return;
    const bool is_local = losses % PEER_LOSS != 0;
    if (!is_local && is_sentinel_client(session)) return;
    if (is_local) shard->stats.output_limit_closed++;
    clients_close(shard, session);
}

void pubsub_take_in(struct shard *shard)
{
    struct node_door *door = &shard->node->doors[shard->index];
    pubsub_send(shard);
    mail_read(shard);
    uint64_t losses = atomic_load_explicit(&door->losses, memory_order_relaxed);
    if (LIKELY(losses == shard->losses_seen)) return;
    MARK("pubsub.inbox_overflows");
    const uint64_t fresh = losses - shard->losses_seen;
    shard->losses_seen = losses;
    for (struct session *s = shard->sessions; s; s = s->all_next) close_listener(shard, s, fresh);
}

void pubsub_catch_up(struct shard *shard, struct session *session)
{
    struct reply *later = &session->multi.later;
    if (!reply_len(later) && !later->failed) return;
    if (may_hear(session)) {
        reply_raw(&session->out, later->begin, reply_len(later));
        session->out.failed |= later->failed;
        shard_want_output(shard, session);
    }
    reply_free(later);
    reply_init(later, 2);
}

/* ---- sessions that go ---- */

void pubsub_leave_all(struct shard *shard, struct session *session)
{
    const struct chain *all = &session->subscribed.all;
    if (!all->count) return;
    pubsub_take_in(shard);
    for (struct chain_node *node = chain_walk(all, NULL), *next; node; node = next) {
        next = chain_walk(all, node);
        topic_leave(shard, OWNER_OF(node, struct subscription, node));
    }
}

bool pubsub_depart(struct shard *shard, struct session *session, uint16_t to)
{
    if (!MUTANT(mover_leaves_messages)) pubsub_take_in(shard);
    if (session->flags & SESSION_CLOSING) return false; /* it has lost messages */
    if (!topic_depart(shard, session, to)) return false;
    MARK("pubsub.listener_moves");
    return true;
}

void pubsub_follow(struct shard *shard, struct session *session, uint16_t to)
{
    mail_post(shard, to, LETTER_LISTENER, &session->subscribed.arrival);
}

void pubsub_meet(struct shard *shard, struct session *session)
{
    const uint64_t fresh = atomic_load(&shard->node->doors[shard->index].losses) - session->subscribed.losses;
    if (!fresh || MUTANT(mover_misses_loss)) return;
    if (session->flags & SESSION_LISTENS) MARK("pubsub.lost_in_move");
    close_listener(shard, session, fresh);
}

void pubsub_arrive(struct letter *letter)
{
    topic_arrive(OWNER_OF(letter, struct session, subscribed.arrival));
}
