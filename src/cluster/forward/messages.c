/* Pub/sub beside home keys: which way a message takes, and when a subscription changes.
 *
 * A message is either *logged*, as an event of the home log (home/shard/events.c), or *streamed* in its
 * node's frames. It is logged if its transaction or script uses a home key. If all keys are home keys, any
 * message is, unless no home can commit. Then the following holds, and otherwise P1 as far as the members
 * answer in time:
 *
 *  P1 The two ways do not keep order with each other. So a connection that changes its way waits until all
 *     members have delivered its earlier messages. For those that may not have, the node sets a fence
 *     (stream/fences.h). Where that cannot help, the connection is closed, and its command does not run.
 *  P2 A subscription changes only when this node has delivered all that the home had committed by then. So
 *     does CLIENT TRACKING, since the node's own copy of the keys causes invalidations too.
 *  P3 The change is confirmed when the other members count it, so any of them can answer PUBSUB, or be the
 *     next home. Until then the connection publishes nothing.
 *
 *     SUBSCRIBE ─▶ sync with the home ─▶ deliver up to its commit ─▶ run ─▶ sync with all ─▶ reply
 *
 * P2 and P3 give way if no home is elected or the node is far behind, so that a subscriber never hangs.
 *
 * Tests: test/blackbox/home/home_messages_test.py, test/blackbox/home/home_listeners_test.py,
 * sim/apps/messages.c. */
#include "cluster/forward/internal.h"

#include "shard/pubsub/counts.h"
#include "shard/pubsub/loss.h"

#define ELECTION_US (2 * (int64_t)LEASE_US) /* so long pub/sub waits for the next home */
#define BEHIND_US   3000000                 /* ... and a command for a node that has to catch up */
#define POLL_US     20000

/* ---- the two ways ---- */

/* Followers lose their home at slightly different times, and hear from each other only then. */
void messages_follow_home(struct forward_shard *own)
{
    const int64_t now_us = shard_monotonic_us(own->shard);
    own->reaches_home =
        own->home && forward_link(own, own->home) && !atomic_load(&own->cluster->home.cannot_commit);
    if (LIKELY(!own->home_keys) || own->reaches_home ||
        (!atomic_load(&own->cluster->home.hears_majority) && now_us > own->home_since_us + FORWARD_ANSWER_US))
        own->election_since_us = 0;
    else if (!own->election_since_us)
        own->election_since_us = now_us;
}

/* Also while keys move to the home, as they do after the first election: messages need no keys. */
static bool logs_all_messages(const struct forward_shard *own)
{
    return own->home_keys && own->home_keys->has_all;
}

/* A Redis Cluster client expects each node to count its own subscribers, and a Sentinel's messages are
 * local. */
static bool shares_everything(const struct forward_shard *own, const struct session *session)
{
    return logs_all_messages(own) && !peers_redirects(session) && session->role != SESSION_OF_SENTINEL;
}

/* Only the client's own node knows enough to change the way. */
bool messages_need_home(const struct forward_shard *own, const struct session *session)
{
    return shares_everything(own, session) && (own->reaches_home || session->flags & SESSION_PROXY);
}

static bool expects_home(const struct forward_shard *own)
{
    return own->election_since_us && shard_monotonic_us(own->shard) < own->election_since_us + ELECTION_US;
}

static bool is_other_member(const struct forward_shard *own, unsigned node)
{
    return node != own->self && atomic_load(&own->cluster->nodes[node].state) != CLUSTER_NO_MEMBER;
}

/* The members that are not known to have delivered this entry's messages. It asks those that it can. */
static uint64_t find_undelivered(struct forward_shard *own, uint64_t index)
{
    uint64_t nodes = home_delivered_index(&own->cluster->home) < index ? forward_bit(own->self) : 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!is_other_member(own, node) || atomic_load(&own->cluster->nodes[node].delivered) >= index)
            continue;
        nodes |= forward_bit(node);
        if (forward_can_ask(own, node)) syncs_ask_again(own, node);
    }
    return nodes;
}

/* The same for this node's frames up to a position. */
static uint64_t find_unacknowledged(struct forward_shard *own, uint64_t position)
{
    uint64_t nodes = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (is_other_member(own, node) && atomic_load(&own->cluster->nodes[node].acked) < position)
            nodes |= forward_bit(node);
    if (!nodes) return 0;
    atomic_fetch_or(&own->cluster->ack_waiters, UINT64_C(1) << own->lane);
    cluster_ask(own->cluster, shard_io(own->shard));
    return nodes;
}

/* Once a node is cut off it can ask nobody, so it learns in advance that its idle publishers may stream. */
void messages_poll(struct forward_shard *own)
{
    struct forward_poll *poll = &own->poll;
    const uint64_t last_message =
        atomic_load_explicit(&own->cluster->home.last_message, memory_order_relaxed);
    if (LIKELY(last_message == poll->last_message && !poll->is_due)) return;
    for (unsigned node = 1; last_message < poll->last_message && node < ORIGIN_NODES; node++)
        atomic_store(&own->cluster->nodes[node].delivered, 0); /* its indexes may be used again */
    poll->last_message = last_message;
    poll->is_due = own->reaches_home && logs_all_messages(own);
    if (!poll->is_due || shard_monotonic_us(own->shard) < poll->next_us) return;
    poll->next_us = shard_monotonic_us(own->shard) + POLL_US;
    poll->is_due = false;
    for (uint64_t left = find_undelivered(own, last_message); left; left &= left - 1)
        poll->is_due |= forward_can_ask(own, forward_first(left));
}

/* ---- waiting ---- */

static int64_t waited_us(const struct forward_shard *own, struct forward_client *client)
{
    if (!client->messages_wait_us) client->messages_wait_us = shard_monotonic_us(own->shard);
    return shard_monotonic_us(own->shard) - client->messages_wait_us;
}

static bool may_answer_yet(const struct forward_shard *own, uint64_t nodes, int64_t after_us)
{
    for (; nodes; nodes &= nodes - 1)
        if (forward_link(own, forward_first(nodes)) &&
            after_us < forward_answer_us(own, forward_first(nodes)))
            return true;
    return false;
}

/* A node that has just found the home again may be about to link to the others. */
static bool may_catch_up_yet(const struct forward_shard *own, uint64_t nodes, int64_t after_us)
{
    bool may_answer = shard_monotonic_us(own->shard) < own->home_since_us + BEHIND_US;
    for (; nodes; nodes &= nodes - 1) may_answer |= forward_can_ask(own, forward_first(nodes));
    return may_answer && after_us < BEHIND_US;
}

static enum service_forward close_client(struct forward_shard *own, struct session *session)
{
    own->failed++;
    session_end(session);
    return SERVICE_FORWARD_DONE;
}

/* False: this node itself lacks the client's messages. */
static bool set_fence(const struct forward_shard *own, const struct session *session, uint64_t lacking_nodes)
{
    struct cluster *cluster = own->cluster;
    if (lacking_nodes & forward_bit(own->self)) return false;
    _Atomic uint64_t *fence = session->messages.need_log ? &cluster->fence_position : &cluster->fence_index;
    const uint64_t wanted = session->messages.need_log ? session->told : session->messages.entry;
    for (uint64_t known = 0; known < wanted;)
        if (atomic_compare_exchange_weak(fence, &known, wanted)) break;
    return true;
}

/* P1, for a client with messages on the other way than its next one. */
static enum service_forward change_way(struct forward_shard *own, struct forward_client *client)
{
    struct session *session = client->session;
    struct session_messages *messages = &session->messages;
    const bool is_strict = shares_everything(own, session);
    const uint64_t nodes =
        messages->need_log ? find_unacknowledged(own, session->told) : find_undelivered(own, messages->entry);
    const int64_t after_us = waited_us(own, client);
    const bool waits = is_strict && messages->need_log ? may_catch_up_yet(own, nodes, after_us)
                                                       : may_answer_yet(own, nodes, after_us);
    if (nodes && waits) return forward_retry(own, session, SESSION_WAITS_PEERS);
    /* A member may acknowledge frames that it lacks, if they have nothing but messages. */
    const bool is_fenced = is_strict && (nodes || messages->need_log) && set_fence(own, session, nodes);
    if (nodes && is_strict && !is_fenced) {
        listeners_log(own, LISTENERS_UNORDERED);
        return close_client(own, session);
    }
    if (messages->need_log)
        messages->has_streamed = false;
    else
        messages->entry = 0;
    return SERVICE_RUNS_HERE;
}

/* ---- subscriptions ---- */

static bool has_shown_commit(const struct forward_shard *own, struct watermark commit)
{
    const struct home_shared *home = &own->cluster->home;
    return home_delivered_index(home) >= commit.index &&
           (own->home == own->self || listing_has_applied(home, commit));
}

/* P2. One round trip covers all commands that had been received before it. */
static bool has_caught_up(struct forward_shard *own, struct forward_client *client)
{
    const struct session *session = client->session;
    struct forward_subscriptions *subscriptions = &client->subscriptions;
    if (client->window) return false;
    if (!own->reaches_home) return true;
    if (!client->messages_wait_us) subscriptions->asked_bytes = session->bytes_in;
    if (waited_us(own, client) < BEHIND_US) {
        /* A client that keeps subscribing must not hold up its confirmations for ever. */
        if (subscriptions->covered_bytes != session->bytes_in &&
            (!listing_find_commit(own, client) || !messages_subscriptions_are_known(own, client)))
            return false;
        if (home_delivered_index(&own->cluster->home) < session->messages.entry ||
            (client->listed_commit.term && !has_shown_commit(own, client->listed_commit)))
            return false;
    }
    client->listing.number = client->listed_commit.term = 0;
    subscriptions->covered_bytes = subscriptions->asked_bytes;
    return true;
}

void messages_subscriptions_changed(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    if (!own->cluster || !shares_everything(own, session)) return;
    struct forward_client *client = forward_attach(own, session);
    if (!client) {
        session->out.failed = true; /* it must not be answered early */
        return;
    }
    client->subscriptions.version = counts_version(own->cluster->subscribers);
    client->subscriptions.changed_us = shard_monotonic_us(own->shard);
    holds_add(&session->holds, HOLD_PEERS);
}

/* P3. */
bool messages_subscriptions_are_known(struct forward_shard *own, struct forward_client *client)
{
    struct forward_subscriptions *subscriptions = &client->subscriptions;
    const int64_t after_us = shard_monotonic_us(own->shard) - subscriptions->changed_us;
    bool waits = false;
    for (unsigned node = 1; node < ORIGIN_NODES && subscriptions->version; node++) {
        if (!forward_can_ask(own, node) || own->syncs[node].subscribers_version >= subscriptions->version ||
            after_us >= (node == own->home ? BEHIND_US : forward_answer_us(own, node)))
            continue;
        syncs_ask_again(own, node);
        waits = true;
    }
    if (waits)
        forward_retry_in(own, FORWARD_SOON_US);
    else
        subscriptions->version = 0;
    return !waits;
}

/* ---- commands ---- */

static bool may_concern_messages(const struct command *command)
{
    return command->flags & (COMMAND_PUBSUB | COMMAND_RUNS_QUEUE) || command->route == COMMAND_ROUTE_SCRIPT ||
           command->handler == cmd_client_tracking;
}

static bool has_script(const struct session *session, const struct command *command)
{
    for (uint32_t i = 0; session->in_multi && i < session->multi.count; i++)
        if (session->multi.items[i].command->route == COMMAND_ROUTE_SCRIPT) return true;
    return command->route == COMMAND_ROUTE_SCRIPT;
}

/* With some home keys, the scripts of locks and the like should not wait for messages that were streamed. */
static bool may_publish(const struct forward_shard *own, const struct session *session,
                        const struct command *command, unsigned use)
{
    if (use & HOME_PUBLISHES) return true;
    return (session->messages.has_logged || shares_everything(own, session)) && has_script(session, command);
}

/* A window may have messages of which the session does not know yet. */
static bool changes_way(const struct forward_shard *own, const struct session *session, unsigned use)
{
    if (session->flags & SESSION_PROXY) return false;
    if (session->messages.need_log) return session->messages.has_streamed && own->reaches_home;
    const struct forward_client *client = forward_client_of(session);
    const bool asks_home = client && client->window && client->window->home_node;
    return !(use & HOME_NEEDED) && (session->messages.entry || asks_home);
}

static enum service_forward prepare_message(struct forward_shard *own, struct forward_client *client,
                                            unsigned use)
{
    struct session *session = client->session;
    if (!messages_subscriptions_are_known(own, client))
        return forward_retry(own, session, SESSION_WAITS_PEERS);
    if (!changes_way(own, session, use)) return SERVICE_RUNS_HERE;
    if (client->window && !session->messages.need_log)
        return forward_retry(own, session, SESSION_WAITS_FORWARD);
    return change_way(own, client);
}

/* Routing itself waits for the home of keys. A Sentinel client subscribes to learn the election's result. */
static bool needs_election(const struct forward_call *call, unsigned use)
{
    if (use & HOME_NEEDED || (call->argc == 2 && slice_equal(call->argv[1], PUBSUB_SWITCH_CHANNEL)))
        return false;
    return use & (HOME_PUBLISHES | HOME_SUBSCRIBES);
}

/* Any other wait of the command begins anew with the next home. */
static enum service_forward await_election(struct forward_shard *own, struct session *session)
{
    struct forward_client *client = forward_attach(own, session);
    if (!client) return close_client(own, session);
    client->messages_wait_us = 0;
    client->listing.number = client->listed_commit.term = 0;
    return forward_retry(own, session, SESSION_WAITS_HOME);
}

static enum service_forward prepare(struct forward_shard *own, struct session *session,
                                    const struct forward_call *call)
{
    const unsigned use = home_routes_use(own, session, call);
    const bool subscribes = (use & HOME_SUBSCRIBES || call->command->handler == cmd_client_tracking) &&
                            shares_everything(own, session);
    const bool publishes = may_publish(own, session, call->command, use);
    session->messages.need_log = use & HOME_NEEDED;
    if (UNLIKELY(expects_home(own)) && shares_everything(own, session) && needs_election(call, use))
        return await_election(own, session);
    if (!subscribes && !(publishes && (session->relay || changes_way(own, session, use))))
        return SERVICE_RUNS_HERE;
    struct forward_client *client = forward_attach(own, session);
    if (!client) return close_client(own, session);
    const enum service_forward result = publishes ? prepare_message(own, client, use) : SERVICE_RUNS_HERE;
    if (result != SERVICE_RUNS_HERE) return result;
    if (subscribes && !has_caught_up(own, client)) return forward_retry(own, session, SESSION_WAITS_PEERS);
    return SERVICE_RUNS_HERE;
}

enum service_forward messages_prepare(struct forward_shard *own, struct session *session,
                                      const struct forward_call *call)
{
    session->messages.need_log = false;
    if (LIKELY(!own->home_keys || !may_concern_messages(call->command))) return SERVICE_RUNS_HERE;
    const enum service_forward result = prepare(own, session, call);
    if (result != SERVICE_FORWARD_WAITS && session->relay) forward_client_of(session)->messages_wait_us = 0;
    return result;
}
