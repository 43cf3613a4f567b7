/* The dispatcher's question for each command: does it run here, go elsewhere, or wait? See forward.h. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"
#include "command/string/msetex.h"
#include "json/command/mset.h"
#include <stdio.h>

#include "replication/primary/followers.h"
#include "shard/tracking/tracking.h"

#define HOPS_MAX 8
#define HOP_US   50000 /* while maps disagree, each further hop waits so much longer */

static enum service_forward await_window(struct session *session)
{
    session->block = SESSION_WAITS_FORWARD;
    return SERVICE_FORWARD_WAITS;
}

/* May it run before earlier commands have been answered? */
static bool joins_window(const struct forward_client *client, const struct forward_call *call)
{
    const struct command *command = call->command;
    if (window_is_full(client)) return false;
    if (plan_uses_keys(client->session, call))
        return client->window->tracks == tracking_notes_reads(client->session);
    return command->handler == cmd_ping || command->handler == cmd_echo || command->handler == cmd_multi ||
           command->handler == cmd_client_caching;
}

static enum service_forward hand_back(struct forward_client *client)
{
    client->proxy.is_handed_back = true;
    return SERVICE_FORWARD_DONE;
}

static enum service_forward reject(struct forward_shard *own, struct session *session,
                                   const struct forward_call *call, const char *error)
{
    dispatch_reject(own->shard, session, call->command, error);
    return SERVICE_FORWARD_DONE;
}

static enum service_forward give_up(struct forward_shard *own, struct session *session,
                                    const struct forward_call *call, enum session_block why,
                                    const char *cause)
{
    char error[200];
    snprintf(error, sizeof error, "%s Node %u %s. The command was not run", wait_kinds[why].error, own->self,
             cause);
    own->failed++;
    return reject(own, session, call, error);
}

static enum service_forward wait_until_limit(struct forward_shard *own, struct forward_client *client,
                                             const struct forward_call *call, enum session_block why,
                                             const char *cause)
{
    return forward_is_stuck(own, client, why) ? give_up(own, client->session, call, why, cause)
                                              : forward_retry(own, client->session, why);
}

static enum session_block home_or_holder(const struct forward_shard *own, const struct session *session,
                                         const struct forward_call *call)
{
    return home_routes_use(own, session, call) & HOME_NEEDED ? SESSION_WAITS_HOME : SESSION_WAITS_HOLDER;
}

static enum service_forward lack_holder(struct forward_shard *own, struct forward_client *client,
                                        const struct forward_call *call, const char *cause)
{
    return wait_until_limit(own, client, call, home_or_holder(own, client->session, call), cause);
}

static enum service_forward lack_writes(struct forward_shard *own, struct forward_client *client,
                                        const struct forward_call *call)
{
    return wait_until_limit(own, client, call, SESSION_WAITS_CATCH_UP,
                            "has not received this connection's writes from the home");
}

/* ---- watched keys ---- */

static bool keeps_watch(const struct forward_shard *own, const struct forward_client *client)
{
    const struct forward_source *watch = &client->watch;
    for (int p = bitmap_next(&client->watched, 0); p >= 0; p = bitmap_next(&client->watched, (unsigned)p + 1))
        if (!(forward_holders(own, (unsigned)p) & forward_bit(watch->node))) return false;
    return watch->lane == own->lane && watch->link == forward_link(own, watch->node);
}

static void check_watches(struct forward_shard *own, struct forward_client *client,
                          const struct command *command)
{
    struct session *session = client->session;
    if (client->relay.ends_watch) {
        forward_end_watch(own, client);
        client->relay.ends_watch = client->has_lost_watch = false;
    }
    if (client->watch.node && !client->window &&
        (!keeps_watch(own, client) || home_routes_has_lost_watch(own, client))) {
        forward_end_watch(own, client);
        client->has_lost_watch = true;
    }
    if (!(command->flags & COMMAND_RUNS_QUEUE) && command->handler != cmd_watch) return;
    for (uint32_t i = session->watch_void; i < session->watch_count; i++)
        client->has_lost_watch |= session->watches[i].partition->has_one_writer
                                      ? own->home != own->self
                                      : !bitmap_has(&own->map->served, session->watches[i].partition->id);
    if (client->has_lost_watch) session->watch_void = session->watch_count;
    session_recount(session);
}

static void note_watch(const struct forward_shard *own, struct forward_client *client,
                       const struct forward_plan *plan)
{
    const uint64_t link = client->window->streams[plan->node]->link;
    client->watch = (struct forward_source){plan->node, own->lane, link, client->id, false};
    client->watched = bitmap_or(client->watched, plan->partitions);
    client->watches_home |= (plan->home_use & HOME_NEEDED) != 0;
}

/* ---- commands with keys ---- */

/* Once the grace is over, a holder is not about to return, and waiting would only tie up the client. */
static enum service_forward lack_partition(struct forward_shard *own, struct forward_client *client,
                                           const struct forward_call *call)
{
    const char *cause =
        "cannot reach any holder of the keys: start one, or CLUSTER FORGET those that are lost";
    const int64_t since_us = atomic_load(&own->cluster->holderless_since_us);
    if (own->map->absent && since_us &&
        shard_monotonic_us(own->shard) > since_us + wait_kinds[SESSION_WAITS_HOLDER].limit_us)
        return client->window ? await_window(client->session)
                              : give_up(own, client->session, call, SESSION_WAITS_HOLDER, cause);
    return lack_holder(own, client, call, cause);
}

static enum service_forward refuse_plan(struct forward_shard *own, struct forward_client *client,
                                        const struct forward_call *call, enum plan_problem problem)
{
    if (problem == PLAN_NO_HOLDER) return lack_partition(own, client, call);
    if (problem == PLAN_NO_HOME)
        return lack_holder(own, client, call,
                           "knows no home for the keys: that needs a majority of the voters");
    if (problem == PLAN_MOVING)
        return lack_holder(own, client, call, "is still moving the keys, as cluster-home-keys has changed");
    if (problem == PLAN_NOT_AT_HOME)
        return reject(
            own, client->session, call,
            "CROSSSLOT The request has home keys, and other keys that the home does not hold or that "
            "were watched first. Add those to cluster-home-keys");
    if (problem == PLAN_ODD_MSET)
        return reject(own, client->session, call, "ERR wrong number of arguments for 'mset' command");
    if (problem == PLAN_BAD_MSETEX)
        return reject(own, client->session, call, msetex_layout_error(call->argv));
    if (problem == PLAN_BAD_JSON_MSET) {
        char error[JSON_ERROR_MAX] = "ERR out of memory"; /* if it passes the check this time */
        json_mset_is_valid(call->argv, call->argc, error);
        return reject(own, client->session, call, error);
    }
    if (problem == PLAN_NEEDS_ALL)
        return reject(
            own, client->session, call,
            "CROSSSLOT The transaction has a command on all keys, such as DBSIZE, SCAN or FLUSHDB, but "
            "they are on several nodes. Send it outside MULTI");
    return reject(
        own, client->session, call,
        "CROSSSLOT No node serves all keys of the request, watched ones included. Give them the same {tag}");
}

static bool is_large(const struct forward_call *call)
{
    size_t bytes = 0;
    for (int i = 0; i < call->argc; i++) bytes += call->argv[i].len;
    return bytes >= FORWARD_LARGE_MIN;
}

/* SERVICE_RUNS_HERE: nothing stands in the way. */
static enum service_forward check_way(struct forward_shard *own, struct forward_client *client,
                                      const struct forward_call *call, uint64_t nodes)
{
    struct session *session = client->session;
    const struct forward_proxy *proxy = &client->proxy;
    /* The requests of this iteration reach their links only at its end. */
    const bool has_enough = own->unsealed && own->unsealed_bytes > TRANSIT_CONGESTED_BYTES;
    if (client->window) nodes &= ~client->window->nodes;
    if (!client->window && (session->flags & (SESSION_MOVING | SESSION_MUTE)) == SESSION_MOVING)
        return forward_retry(own, session, SESSION_WAITS_RESHARD); /* a session with a window cannot move */
    for (nodes &= ~forward_bit(own->self); nodes; nodes &= nodes - 1) {
        if (!forward_link(own, forward_first(nodes)))
            return lack_holder(own, client, call, "has no link to the holder of the keys");
        if (proxy->hops >= HOPS_MAX)
            return lack_holder(own, client, call, "and its peers disagree on who holds the keys");
        if (proxy->hops > 1 &&
            shard_monotonic_us(own->shard) < proxy->began_us + (int64_t)proxy->hops * HOP_US)
            return forward_retry(own, session, home_or_holder(own, session, call));
        if (batch_is_congested(own, forward_first(nodes), false) || has_enough ||
            (batch_is_congested(own, forward_first(nodes), true) && is_large(call)))
            return forward_retry(own, session, SESSION_WAITS_LINK);
    }
    return SERVICE_RUNS_HERE;
}

static void write_span(const struct forward_shard *own, struct forward_client *client,
                       const struct forward_call *call, const struct forward_plan *plan)
{
    struct forward_window *window = client->window;
    window->flags = REQUEST_SPANS;
    for (int p = bitmap_next(&plan->partitions, 0); p >= 0;
         p = bitmap_next(&plan->partitions, (unsigned)p + 1))
        bitmap_add(&window->streams[plan_holder(own, client, (unsigned)p)]->partitions, (unsigned)p);
    for (uint64_t left = plan->nodes; left; left &= left - 1)
        request_write(&window->streams[forward_first(left)]->bytes, call);
}

static void write_prepared(struct forward_shard *own, struct forward_client *client,
                           const struct forward_plan *plan)
{
    struct reply *out = &client->window->streams[plan->node]->bytes;
    reply_raw(out, own->scratch.begin, reply_len(&own->scratch));
    out->failed |= own->scratch.failed;
    if (!client->session->in_multi) return;
    if (!plan->is_split) session_multi_reset(client->session);
    client->window->is_split = plan->is_split;
    client->window->selects = plan->selects;
    client->watch.node = 0; /* the holder's EXEC ends it */
    client->watches_home = false;
    client->watched = (struct bitmap256){0};
}

/* After a loss both nodes may dial at once, and one of those links is closed again. A pop that is sent on it
 * would count as lost, so a round trip goes first. */
static bool awaits_probe(struct forward_shard *own, struct forward_client *client, unsigned node)
{
    if (LIKELY(!client->probe.number)) return false;
    if (forward_can_ask(own, node) && !syncs_has_answered(own, node, client->probe)) return true;
    client->probe.number = 0;
    return false;
}

/* Every node stores the functions and indexes that the home defines. */
static bool writes_here_too(const struct forward_shard *own, const struct forward_plan *plan)
{
    if (!plan->hole.writes) return false;
    return plan->kind == PLAN_WHOLE ? plan->home_use & HOME_CODE : plan->nodes & forward_bit(own->self);
}

static enum service_forward send_away(struct forward_shard *own, struct forward_client *client,
                                      const struct forward_call *call, struct forward_plan *plan)
{
    struct session *session = client->session;
    const bool is_prepared = session->in_multi || call->command->route == COMMAND_ROUTE_SCRIPT ||
                             call->command->handler == cmd_himport_set;
    /* No node is to run its part of a write if this one will refuse its own. */
    const char *error =
        writes_here_too(own, plan) ? dispatch_admission_error(own->shard, call->command) : NULL;
    if (error) return reject(own, session, call, error);
    session_end_job(session); /* of slices that have run here */
    const enum service_forward obstacle = check_way(own, client, call, plan->nodes);
    if (obstacle != SERVICE_RUNS_HERE) return obstacle;
    if (plan->parks && awaits_probe(own, client, plan->node))
        return forward_retry(own, session, SESSION_WAITS_PEERS);
    if (is_prepared && !request_prepare(own, session, call, plan->node))
        return forward_retry(own, session, SESSION_WAITS_TURN);
    if (!window_open(own, client, plan->nodes)) return SERVICE_FORWARD_DONE;
    if (plan->hole.writes) writes_note(own, client, plan);
    if (plan->home_use & HOME_NEEDED) client->window->home_node = (uint8_t)own->home;
    if (plan->home_use & HOME_LISTED && !(plan->home_use & HOME_NEEDED))
        client->window->lists = session->home_written && !plan->hole.writes;
    if (is_prepared)
        write_prepared(own, client, plan);
    else if (plan->kind == PLAN_WHOLE && buffer_len(&client->positions))
        positions_write_request(client, &client->window->streams[plan->node]->bytes, call);
    else if (plan->kind == PLAN_WHOLE)
        request_write(&client->window->streams[plan->node]->bytes, call);
    else if (plan->kind == PLAN_SPLIT)
        request_split(own, client, call);
    else
        write_span(own, client, call, plan);
    if (UNLIKELY(session->tracking_mode)) tracked_reads_note(own, client, call->command, plan);
    if (call->command->handler == cmd_watch) note_watch(own, client, plan);
    if (plan->hole.fetch.number) write_string(&client->window->streams[plan->node]->hot, call->argv[1]);
    client->window->partitions = bitmap_or(client->window->partitions, plan->partitions);
    own->sent += plan->nodes != forward_bit(own->self);
    client->window->is_closed = plan->is_alone;
    client->relay.may_be_served = plan->hole.writes && call->command->flags & COMMAND_BLOCKING;
    plan->hole.nodes = plan->nodes;
    plan->hole.needs_home = plan->home_use & HOME_NEEDED;
    if (plan->hole.kind == HOLE_PARTS) return searches_ask(client, plan);
    if (MUTANT(forward_repeats_write) && !is_prepared && !buffer_len(&client->window->holes))
        return window_add(client, plan->hole, true);
    return window_add(client, plan->hole, plan->parks);
}

static enum service_forward run_here(const struct forward_shard *own, struct forward_client *client,
                                     const struct forward_plan *plan)
{
    /* A Redis replica is told to flush everything, so its primary has to do the same. */
    const bool flushes_all = plan->hole.writes && forward_serves_all(own);
    if (plan->hole.writes) writes_note(own, client, plan);
    if (client->proxy.flags & REQUEST_SPANS)
        client->session->visible = flushes_all ? NULL : &client->proxy.partitions;
    return SERVICE_RUNS_HERE;
}

static enum service_forward fail_transaction(struct forward_shard *own, struct forward_client *client)
{
    reply_null_array(&client->session->out);
    session_multi_reset(client->session);
    forward_end_watch(own, client);
    client->has_lost_watch = false;
    return SERVICE_FORWARD_DONE;
}

/* Its entry node may take the command for idle, so it must not begin again here and pop at once. */
static bool has_blocked(const struct forward_proxy *proxy)
{
    return proxy->has_said_blocked || proxy->offer != PROXY_NO_OFFER;
}

static enum service_forward check_listing(struct forward_shard *own, struct forward_client *client,
                                          const struct forward_call *call)
{
    if (shard_context(own->shard)->hides_home)
        return wait_until_limit(
            own, client, call, SESSION_WAITS_HOME,
            "cannot list the home keys without a home: that needs a majority of the voters");
    const enum listing_state state = listing_prepare(own, client);
    if (state == LISTING_WAITS) return forward_retry(own, client->session, SESSION_WAITS_CATCH_UP);
    if (state == LISTING_IS_BEHIND)
        return give_up(own, client->session, call, SESSION_WAITS_CATCH_UP,
                       "has not received the latest writes from the home");
    return home_routes_lacks_write(own, client->session) ? lack_writes(own, client, call) : SERVICE_RUNS_HERE;
}

/* For a command that has to do with home keys. SERVICE_RUNS_HERE: nothing stands in the way. */
static enum service_forward check_home(struct forward_shard *own, struct forward_client *client,
                                       const struct forward_call *call, unsigned use, bool is_here)
{
    if (!(use & HOME_NEEDED))
        return use & HOME_LISTED && is_here ? check_listing(own, client, call) : SERVICE_RUNS_HERE;
    /* The request has outlasted both its home and its client, so it ends like any wait for a home. */
    if (client->session->flags & SESSION_PROXY && client->session->flags & SESSION_PEER_END &&
        own->home != own->self)
        return forward_retry(own, client->session, SESSION_WAITS_HOME);
    const char *refusal = UNLIKELY(home_routes_cannot_commit(own)) ? home_routes_refusal(own, call) : NULL;
    if (refusal)
        return client->window ? await_window(client->session) : reject(own, client->session, call, refusal);
    const bool inherits =
        own->inheritance.number || (use & HOME_USES_DEFINITIONS && code_lacks_definitions(own));
    if (!home_routes_is_congested(own) && !inherits) return SERVICE_RUNS_HERE;
    if (client->window) return await_window(client->session);
    if (inherits)
        return lack_holder(own, client, call, "is the new home, but may lack writes of the other voters");
    return forward_retry(own, client->session, SESSION_WAITS_LINK);
}

static enum service_forward route_keyed(struct forward_shard *own, struct forward_client *client,
                                        const struct forward_call *call)
{
    struct session *session = client->session;
    const struct forward_window *window = client->window;
    struct forward_plan plan;
    if (UNLIKELY(client->has_lost_watch) && session->in_multi)
        return window ? await_window(session) : fail_transaction(own, client);
    client->lacking_nodes = writes_find_lacking(own, session);
    plan_make(own, client, call, &plan);
    if (window && (plan.is_alone || (plan.kind == PLAN_ANY && !plan.problem))) return await_window(session);
    if (plan.kind == PLAN_ANY && !plan.problem) return run_here(own, client, &plan);
    /* Once a proxy on this node has a part of the window, later commands must not overtake it. */
    const bool is_here = !plan.problem && plan.nodes == forward_bit(own->self) && !plan.needs_proxy &&
                         !(window && window->nodes & plan.nodes);
    if (session->flags & SESSION_PROXY && call->command->flags & COMMAND_BLOCKING &&
        (!is_here || client->proxy.is_interrupted || has_blocked(&client->proxy)))
        return hand_back(client);
    /* Where Redis would be a primary that is cut off, waiting for a home would only end in another error. */
    if (UNLIKELY(plan.problem == PLAN_NO_HOME) && plan.hole.writes && followers_write_error(own->shard))
        return reject(own, session, call, followers_write_error(own->shard));
    if (plan.problem) return refuse_plan(own, client, call, plan.problem);
    const enum service_forward obstacle = UNLIKELY(plan.home_use != 0)
                                              ? check_home(own, client, call, plan.home_use, is_here)
                                              : SERVICE_RUNS_HERE;
    if (obstacle != SERVICE_RUNS_HERE) return obstacle;
    if (session->flags & SESSION_PROXY && !is_here) writes_assume_earlier(own, client);
    const struct bitmap256 unsettled = writes_unsettled(own, client, &plan);
    if (!bitmap_is_empty(&unsettled) && (window || writes_settle(own, client, &unsettled)))
        return session->flags & SESSION_CLOSING ? SERVICE_FORWARD_DONE : await_window(session);
    if (is_here) return run_here(own, client, &plan);
    const bool reads_elsewhere = plan.kind == PLAN_WHOLE && plan.node != own->self && !plan.hole.writes &&
                                 !(plan.home_use & HOME_NEEDED);
    client->used_nodes |= plan.nodes;
    if (reads_elsewhere && hot_reads_answer(own, client, call, &plan)) return SERVICE_FORWARD_DONE;
    return send_away(own, client, call, &plan);
}

/* ---- commands without keys ---- */

/* SCRIPT and FUNCTION are parked, so that those which may be repeated survive the loss of the home. */
static enum service_forward send_home(struct forward_shard *own, struct forward_client *client,
                                      const struct forward_call *call, unsigned use)
{
    struct forward_plan plan = {.kind = PLAN_WHOLE,
                                .home_use = use,
                                .node = own->home,
                                .nodes = forward_bit(own->home),
                                .hole.writes = call->command->flags & COMMAND_WRITE,
                                .is_alone = true,
                                .parks = use & HOME_CODE};
    return client->session->flags & SESSION_PROXY ? SERVICE_RUNS_HERE : send_away(own, client, call, &plan);
}

static bool uses_token(const struct forward_shard *own, const struct session *session,
                       const struct command *command)
{
    return own->is_partial &&
           (command->handler == cmd_session_token || command->handler == cmd_session_wait) &&
           !(session->flags & SESSION_PROXY) && !peers_redirects(session);
}

static enum service_forward route_keyless(struct forward_shard *own, struct forward_client *client,
                                          const struct forward_call *call)
{
    command_handler *const handler = call->command->handler;
    const bool needs_multi = handler == cmd_exec || handler == cmd_discard;
    const bool asks_home = handler == cmd_wait && home_routes_has_far_write(own, client->session);
    const bool blocks = handler == cmd_wait || handler == cmd_waitaof || handler == cmd_session_wait;
    const unsigned use = home_routes_use(own, client->session, call);
    if (home_routes_sends_keyless(own, use)) return send_home(own, client, call, use);
    if (blocks && client->proxy.is_interrupted) return hand_back(client);
    if (uses_token(own, client->session, call->command)) return session_tokens_route(own, client, call);
    if (asks_home && client->session->flags & SESSION_PROXY) return hand_back(client);
    if (asks_home || (handler == cmd_wait && client->write_count)) return writes_wait(own, client, call);
    if (handler == cmd_waitaof && !home_is_logged(own->shard))
        return forward_retry(own, client->session, SESSION_WAITS_BACKLOG);
    if (handler == cmd_waitaof && home_routes_lacks_write(own, client->session))
        return lack_writes(own, client, call);
    if (handler == cmd_waitaof && client->write_count) return writes_wait(own, client, call);
    /* INFO, SAVE and DEBUG see the connection's own writes. */
    const bool sees_keys =
        (call->command->route == COMMAND_ROUTE_ALL && !searches_use_parts(call->command)) ||
        call->command->route == COMMAND_ROUTE_SCATTER;
    if (sees_keys && home_routes_lacks_write(own, client->session) &&
        !forward_is_stuck(own, client, SESSION_WAITS_CATCH_UP))
        return forward_retry(own, client->session, SESSION_WAITS_CATCH_UP);
    if (call->command->flags & COMMAND_ENDS_WATCH && (client->session->in_multi || !needs_multi)) {
        forward_end_watch(own, client);
        client->has_lost_watch = false;
    }
    return SERVICE_RUNS_HERE;
}

/* ---- any command ---- */

bool route_runs_here(struct session_relay *relay, const struct command *command, unsigned partition)
{
    struct forward_client *client = OWNER_OF(relay, struct forward_client, relay);
    uint8_t *writer = &client->writers[partition];
    if (command->route != COMMAND_ROUTE_KEY || client->window || client->watch.node ||
        client->has_reported_orphans || client->proxy.doubt.number)
        return false;
    if (*writer != client->self) {
        if (*writer) return false;
        if (command->flags & COMMAND_WRITE) *writer = client->self;
    }
    DCHECK(!(command->flags & COMMAND_BLOCKING));
    relay->is_restarted = false;
    return true;
}

/* The usual case, without a plan: one key that is served here, and nothing under way elsewhere. */
static bool runs_at_once(const struct forward_shard *own, struct forward_client *client,
                         const struct forward_call *call)
{
    const struct command *command = call->command;
    if (command->route != COMMAND_ROUTE_KEY || command->key_first >= call->argc ||
        home_keys_classify(own->home_keys, call->argv[command->key_first]))
        return false;
    const unsigned partition = partition_of_key(call->argv[command->key_first]);
    return bitmap_has(&own->map->local, partition) && route_runs_here(&client->relay, command, partition);
}

/* WAIT, KEYS and the like concern the connection's writes at the home, however long ago they were. */
static bool needs_far_write(const struct forward_shard *own, const struct session *session,
                            const struct forward_call *call)
{
    if (call->command->handler == cmd_waitaof && session->home_written) return true;
    if (LIKELY(!home_routes_has_far_write(own, session))) return false;
    return call->command->handler == cmd_wait || home_routes_lacks_write(own, session);
}

enum service_forward route_command(struct shard *shard, struct session *session,
                                   const struct command *command, const struct slice *argv, int argc)
{
    struct forward_shard *own = forward_state(shard);
    const struct forward_call call = {command, argv, argc};
    const enum service_forward obstacle = messages_prepare(own, session, &call);
    if (UNLIKELY(obstacle != SERVICE_RUNS_HERE)) return obstacle;
    const bool uses_keys = plan_uses_keys(session, &call);
    const uint64_t asked_nodes =
        UNLIKELY(command->container != NULL) ? other_clients_nodes(own, session, &call) : 0;
    if (!session->relay && !asked_nodes &&
        (!own->is_partial || !uses_keys ||
         (peers_redirects(session) && !searches_use_parts(command) && !own->map->has_unserved)) &&
        !uses_token(own, session, command) && !needs_far_write(own, session, &call) &&
        (!own->home_keys || home_routes_is_local(own, home_routes_use(own, session, &call))))
        return SERVICE_RUNS_HERE;
    struct forward_client *client = forward_attach(own, session);
    session->out.resp = session->resp;
    if (!client) return reject(own, session, &call, "OOM There is no memory to route the command");
    const bool is_abandoned = UNLIKELY(client->proxy.is_late) && session->flags & SESSION_PEER_END;
    /* Its client may have left, or have got an error. Its node reports that before it answers a round. */
    if (uses_keys &&
        (is_abandoned || (UNLIKELY(client->proxy.doubt.number != 0) &&
                          !syncs_has_answered(own, client->proxy.source.node, client->proxy.doubt))))
        return lack_holder(own, client, &call, "gets no answer from the client's node");
    client->relay.replica_generation =
        UNLIKELY(session_asks_for_replica(session)) ? replica_reads_find_copy(own, client, &call) : 0;
    if (client->relay.replica_generation || runs_at_once(own, client, &call)) return SERVICE_RUNS_HERE;
    if (client->window && !joins_window(client, &call)) return await_window(session);
    if (UNLIKELY(client->relay.answers.were_asked) && searches_use_parts(command))
        return searches_have_parts(client)
                   ? SERVICE_RUNS_HERE
                   : reject(own, session, &call,
                            "UNCERTAIN The client has left, so the holders' replies were dropped");
    if (!client->relay.is_restarted) {
        client->relay.timeout_us = 0;
        buffer_clear(&client->positions);
    }
    check_watches(own, client, command);
    if (UNLIKELY(asked_nodes != 0)) return other_clients_ask(own, client, &call, asked_nodes);
    const enum service_forward result =
        uses_keys ? route_keyed(own, client, &call) : route_keyless(own, client, &call);
    if (result == SERVICE_FORWARD_WAITS) return result;
    client->probe.number = client->listing.number = client->listed_commit.term = 0;
    return result;
}
