/* Who listens to what; see topic.h. */
#include "shard/internal.h"
#include "shard/pubsub/topic.h"

#include <stdlib.h>

#include "shard/pubsub/counts.h"

/* With its share of the buckets that it hangs in. */
static int64_t bytes_of(const struct topic *topic)
{
    return (int64_t)(sizeof *topic + topic->name.len + 2 * sizeof(void *));
}

void topic_count_memory(struct shard *shard, int64_t bytes)
{
    atomic_fetch_add_explicit(&shard->node->listening_bytes, bytes, memory_order_relaxed);
    memory_change(shard, bytes);
}

#define SUBSCRIPTION_BYTES (sizeof(struct subscription) + 2 * sizeof(void *))

/* ---- where topics are ---- */

static unsigned place_of(enum topic_kind kind, struct slice name)
{
    static const char events[] = "__key";
    size_t len = sizeof events - 1;
    bool is_event = kind == TOPIC_CHANNEL && name.len >= len && memcmp(name.ptr, events, len) == 0;
    if (kind == TOPIC_PATTERN || is_event) return TOPIC_EVERYWHERE;
    return partition_of_key(name);
}

static struct chain *chain_of(struct node *node, enum topic_kind kind, unsigned place)
{
    return kind == TOPIC_PATTERN ? &node->patterns : &node->topics[place];
}

static void add_place(unsigned place, struct bitmap256 *out)
{
    if (place == TOPIC_EVERYWHERE)
        *out = bitmap_all();
    else
        bitmap_add(out, place);
}

void topic_add_partitions(enum topic_kind kind, struct slice name, struct bitmap256 *out)
{
    add_place(place_of(kind, name), out);
}

static struct subscription *next_of(const struct session *session, const struct subscription *after)
{
    struct chain_node *node = chain_walk(&session->subscribed.all, after ? &after->node : NULL);
    return node ? OWNER_OF(node, struct subscription, node) : NULL;
}

void topic_add_session(const struct session *session, struct bitmap256 *out)
{
    for (const struct subscription *s = next_of(session, NULL); s; s = next_of(session, s))
        add_place(s->audience->topic->place, out);
}

/* ---- topics ---- */

static bool is_held(const struct shard *shard, unsigned place)
{
    unsigned first = place == TOPIC_EVERYWHERE ? 0 : place,
             end = place == TOPIC_EVERYWHERE ? PARTITION_COUNT : place + 1;
    for (unsigned p = first; p < end; p++)
        if (shard->node->partitions[p]->env != &shard->env) return false;
    return true;
}

static bool is_called(const struct topic *topic, enum topic_kind kind, struct slice name)
{
    return topic->kind == kind && slice_equal(topic->name, name);
}

static struct topic *find(const struct chain *chain, uint64_t hash, enum topic_kind kind, struct slice name)
{
    for (struct chain_node *node = chain_find(chain, hash); node; node = chain_find_next(node)) {
        struct topic *topic = OWNER_OF(node, struct topic, node);
        if (is_called(topic, kind, name)) return topic;
    }
    return NULL;
}

const struct topic *topic_find(const struct shard *shard, enum topic_kind kind, struct slice name)
{
    const struct chain *chain = chain_of(shard->node, kind, place_of(kind, name));
    return chain->count ? find(chain, key_hash(&shard->env, name), kind, name) : NULL;
}

uint64_t topic_subscribers(const struct topic *topic)
{
    uint64_t count = 0;
    for (const struct audience *a = topic ? topic->audiences : NULL; a; a = a->next) count += a->subscribers;
    return count;
}

static struct topic *create(struct shard *shard, uint64_t hash, enum topic_kind kind, struct slice name)
{
    struct chain *chain = chain_of(shard->node, kind, place_of(kind, name));
    struct topic *topic = chain_reserve(chain) ? malloc(sizeof *topic + name.len) : NULL;
    if (!topic) {
        chain_trim(chain);
        return NULL;
    }
    *topic = (struct topic){.node.hash = hash, .kind = (uint8_t)kind, .name = {topic->bytes, name.len}};
    topic->place = (uint16_t)place_of(kind, name);
    memcpy(topic->bytes, name.ptr, name.len);
    chain_add(chain, &topic->node);
    atomic_fetch_add_explicit(&shard->node->topic_counts[kind], 1, memory_order_relaxed);
    topic_count_memory(shard, bytes_of(topic));
    return topic;
}

static void end_if_empty(struct shard *shard, struct topic *topic)
{
    if (topic->audiences) return;
    chain_remove(chain_of(shard->node, topic->kind, topic->place), &topic->node);
    atomic_fetch_sub_explicit(&shard->node->topic_counts[topic->kind], 1, memory_order_relaxed);
    topic_count_memory(shard, -bytes_of(topic));
    free(topic);
}

/* ---- audiences ---- */

/* One more will listen on shard `on`. NULL: no memory. */
static struct audience *enter(struct shard *shard, struct topic *topic, uint16_t on)
{
    struct audience *audience = topic->audiences;
    while (audience && audience->shard != on) audience = audience->next;
    if (!audience) {
        audience = malloc(sizeof *audience);
        if (!audience) return NULL;
        *audience = (struct audience){.next = topic->audiences, .topic = topic, .shard = on};
        topic->audiences = audience;
        topic_count_memory(shard, sizeof *audience);
    }
    audience->subscribers++;
    return audience;
}

static void leave(struct shard *shard, struct audience *audience)
{
    if (--audience->subscribers) return;
    struct audience **link = &audience->topic->audiences;
    while (*link != audience) link = &(*link)->next;
    *link = audience->next;
    topic_count_memory(shard, -(int64_t)sizeof *audience);
    free(audience);
}

static void show_in(struct audience *audience, struct subscription *subscription)
{
    subscription->next = audience->first;
    subscription->link = &audience->first;
    if (audience->first) audience->first->link = &subscription->next;
    audience->first = subscription;
}

static void hide(struct subscription *subscription)
{
    *subscription->link = subscription->next;
    if (subscription->next) subscription->next->link = subscription->link;
    subscription->next = NULL;
    subscription->link = NULL;
}

/* ---- subscriptions ---- */

struct subscription *topic_subscription(const struct session *session, enum topic_kind kind,
                                        struct slice name)
{
    const struct chain *all = &session->subscribed.all;
    if (!all->count) return NULL;
    uint64_t hash = key_hash(&session->shard->env, name);
    for (struct chain_node *node = chain_find(all, hash); node; node = chain_find_next(node)) {
        struct subscription *subscription = OWNER_OF(node, struct subscription, node);
        if (is_called(subscription->audience->topic, kind, name)) return subscription;
    }
    return NULL;
}

struct subscription *topic_join(struct shard *shard, struct session *session, enum topic_kind kind,
                                struct slice name)
{
    uint64_t hash = key_hash(&shard->env, name);
    unsigned place = place_of(kind, name);
    CHECK(is_held(shard, place));
    struct session_subscribed *subscribed = &session->subscribed;
    struct subscription *subscription = chain_reserve(&subscribed->all) ? malloc(sizeof *subscription) : NULL;
    struct topic *topic = subscription ? find(chain_of(shard->node, kind, place), hash, kind, name) : NULL;
    if (subscription && !topic) topic = create(shard, hash, kind, name);
    struct audience *audience = topic ? enter(shard, topic, shard->index) : NULL;
    if (audience && shard->node->subscribers && !counts_add(shard->node->subscribers, kind, name, 1)) {
        leave(shard, audience);
        audience = NULL;
    }
    if (!audience) {
        if (topic) end_if_empty(shard, topic);
        free(subscription);
        chain_trim(&subscribed->all);
        return NULL;
    }
    *subscription = (struct subscription){.node.hash = hash, .session = session, .audience = audience};
    chain_add(&subscribed->all, &subscription->node);
    subscribed->counts[kind]++;
    subscribed->bytes += SUBSCRIPTION_BYTES;
    session->flags |= SESSION_LISTENS;
    session_recount(session);
    show_in(audience, subscription);
    return subscription;
}

void topic_leave(struct shard *shard, struct subscription *subscription)
{
    struct session *session = subscription->session;
    struct audience *audience = subscription->audience;
    struct topic *topic = audience->topic;
    CHECK(is_held(shard, topic->place));
    if (shard->node->subscribers) counts_add(shard->node->subscribers, topic->kind, topic->name, -1);
    hide(subscription);
    chain_remove(&session->subscribed.all, &subscription->node);
    session->subscribed.counts[topic->kind]--;
    session->subscribed.bytes -= SUBSCRIPTION_BYTES;
    if (!session->subscribed.all.count) session->flags &= ~SESSION_LISTENS;
    session_recount(session);
    free(subscription);
    leave(shard, audience);
    end_if_empty(shard, topic);
}

/* ---- to another shard ---- */

bool topic_depart(struct shard *shard, struct session *session, uint16_t to)
{
    struct subscription *s = next_of(session, NULL);
    for (; s; s = next_of(session, s)) {
        CHECK(is_held(shard, s->audience->topic->place));
        s->next_audience = enter(shard, s->audience->topic, to);
        if (!s->next_audience) break;
    }
    bool has_room = !s;
    for (s = next_of(session, NULL); s; s = next_of(session, s)) {
        if (!has_room && !s->next_audience) continue;
        if (has_room) hide(s);
        leave(shard, has_room ? s->audience : s->next_audience);
        if (has_room) s->audience = s->next_audience;
        s->next_audience = NULL;
    }
    return has_room;
}

void topic_arrive(struct session *session)
{
    for (struct subscription *s = next_of(session, NULL); s; s = next_of(session, s)) show_in(s->audience, s);
}
