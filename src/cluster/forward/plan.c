/* Plans: on which nodes a command runs, by the map of this iteration. Nothing here changes anything. */
#include "cluster/forward/internal.h"

#include "command/string/msetex.h"
#include "command/exec_conditions.h"
#include "json/command/mset.h"

static bool spans_keyspace(const struct forward_call *call)
{
    return command_spans_keyspace(call->command, call->argv, call->argc);
}

static bool names_keys(const struct command *command)
{
    return command->route == COMMAND_ROUTE_KEY || command->route == COMMAND_ROUTE_KEYS ||
           command->route == COMMAND_ROUTE_SCRIPT;
}

static bool may_write(const struct command *command)
{
    return command->flags & COMMAND_WRITE ||
           (command->route == COMMAND_ROUTE_SCRIPT && !(command->flags & COMMAND_READONLY));
}

bool plan_has_keys(const struct forward_call *call)
{
    return names_keys(call->command) || spans_keyspace(call);
}

bool plan_uses_keys(const struct session *session, const struct forward_call *call)
{
    const struct command *command = call->command;
    if (session->in_multi) return command->flags & COMMAND_RUNS_QUEUE && !session->multi.dirty;
    return plan_has_keys(call) || (command->route == COMMAND_ROUTE_CHANNEL && session->messages.need_log) ||
           home_changes_definitions(shard_context(session->shard)->home_keys, command);
}

/* Watched keys are read where they are watched: a lagging replica would hide a change from both. */
unsigned plan_holder(const struct forward_shard *own, const struct forward_client *client, unsigned partition)
{
    if (UNLIKELY(client->watch.node != 0) && bitmap_has(&client->watched, partition))
        return client->watch.node;
    if (UNLIKELY(bitmap_has(&client->kept_writers, partition)) &&
        writes_usable_writer(own, client, partition))
        return client->writers[partition];
    const unsigned nearest = own->map->partitions[partition].nearest;
    if (nearest == own->self || !bitmap_has(&own->map->served, partition)) return nearest;
    if (client->writers[partition] == own->self && client->lacking_nodes & forward_bit(nearest))
        return own->self;
    return peers_redirects(client->session) ? own->self : nearest; /* it was not redirected */
}

static void add_keys(const struct forward_shard *own, const struct forward_call *call, struct bitmap256 *out)
{
    struct command_keys keys;
    command_keys(call->command, call->argv, (size_t)call->argc, &keys);
    for (uint32_t r = 0; r < keys.range_count; r++)
        for (uint32_t k = 0; k < keys.range[r].count; k++) {
            const struct slice name = call->argv[keys.range[r].first + k * keys.range[r].step];
            if (!home_keys_classify(own->home_keys, name)) bitmap_add(out, partition_of_key(name));
        }
}

/* The holders of the plan's partitions. Bit 0: one has none. */
static uint64_t find_holders(const struct forward_shard *own, const struct forward_client *client,
                             struct forward_plan *plan)
{
    const struct bitmap256 *wanted = &plan->partitions;
    uint64_t nodes = 0;
    for (int p = bitmap_next(wanted, 0); p >= 0; p = bitmap_next(wanted, (unsigned)p + 1))
        nodes |= forward_bit(plan_holder(own, client, (unsigned)p));
    if (nodes & 1) plan->problem = PLAN_NO_HOLDER;
    return nodes;
}

/* `allowed`: the nodes on which it may run. */
static void plan_whole(const struct forward_shard *own, const struct forward_client *client, uint64_t allowed,
                       struct forward_plan *plan)
{
    const struct bitmap256 *wanted = &plan->partitions;
    const uint64_t usual = find_holders(own, client, plan);
    if (plan->problem) return;
    for (int p = bitmap_next(wanted, 0); p >= 0; p = bitmap_next(wanted, (unsigned)p + 1))
        allowed &= forward_holders(own, (unsigned)p);
    if (plan->home_use & HOME_NEEDED) allowed &= forward_bit(own->home);
    if (!allowed) {
        plan->problem = plan->home_use & HOME_NEEDED ? PLAN_NOT_AT_HOME : PLAN_NO_COMMON_HOLDER;
        return;
    }
    if (allowed & usual) allowed &= usual;
    if (client->watch.node && allowed & forward_bit(client->watch.node))
        plan->node = client->watch.node;
    else
        plan->node = allowed & forward_bit(own->self) ? own->self : forward_first(allowed);
    plan->kind = PLAN_WHOLE;
    plan->nodes = forward_bit(plan->node);
    plan->is_alone |= (usual & ~plan->nodes) != 0; /* F2 */
}

/* ---- transactions ---- */

/* All watched keys and the transaction have to be on one node. */
static uint64_t watching_nodes(const struct forward_shard *own, const struct forward_client *client)
{
    if (client->watch.node) return forward_bit(client->watch.node);
    return client->session->watch_count > client->session->watch_void ? forward_bit(own->self) : UINT64_MAX;
}

/* With all its keys at home, a listing or a search needs no partition. */
static bool needs_all_partitions(const struct forward_plan *plan, const struct forward_shard *own,
                                 const struct forward_call *call)
{
    return spans_keyspace(call) && !(plan->home_use & HOME_NEEDED &&
                                     home_has_all_of(own->shard, own->home_keys, call->command, call->argv));
}

static void plan_transaction(const struct forward_shard *own, const struct forward_client *client,
                             const struct forward_call *exec, struct forward_plan *plan)
{
    const struct session_multi *multi = &client->session->multi;
    const uint64_t allowed = watching_nodes(own, client);
    bool stays = false;
    bool spans = false;
    plan->hole = (struct forward_hole){.kind = HOLE_EXEC, .number = 1};
    for (const struct session_queued *q = multi->items; q < multi->items + multi->count; q++) {
        const struct forward_call queued = {q->command, q->argv, q->argc};
        if (names_keys(q->command)) add_keys(own, &queued, &plan->partitions);
        spans |= needs_all_partitions(plan, own, &queued);
        stays |= transaction_needs_entry_node(client->session, q);
        plan->hole.number += transaction_is_sent(client->session, q);
        plan->hole.writes |= may_write(q->command) || q->command->route == COMMAND_ROUTE_CHANNEL;
        plan->selects |= q->command->handler == cmd_select;
    }
    EXEC_EACH_CONDITION(each, exec->argv, exec->argc)
        add_keys(own, &(struct forward_call){each.read, each.argv, EXEC_READ_ARGC}, &plan->partitions);
    if (spans) plan->partitions = bitmap_all();
    const bool has_no_keys = bitmap_is_empty(&plan->partitions) && !(plan->home_use & HOME_NEEDED);
    plan->is_alone =
        stays || plan->home_use & HOME_LISTED || plan->selects || allowed != UINT64_MAX || has_no_keys;
    plan_whole(own, client, allowed, plan);
    if (spans && plan->problem == PLAN_NO_COMMON_HOLDER) plan->problem = PLAN_NEEDS_ALL;
    if (plan->problem || !stays || plan->node == own->self) return;
    /* It stays in one piece if this node can run it, even if another holder would be better. */
    struct forward_plan here = *plan;
    plan_whole(own, client, allowed & forward_bit(own->self), &here);
    if (here.problem)
        plan->is_split = plan->parks = true;
    else
        *plan = here;
}

/* ---- commands on the whole keyspace ---- */

/* One call covers consecutive partitions with the same holder. */
static void plan_scan(const struct forward_shard *own, const struct forward_client *client,
                      const struct forward_call *call, struct forward_plan *plan)
{
    const struct bitmap256 all = plan->partitions;
    uint64_t cursor;
    int next =
        command_parse_cursor(call->argv[1], &cursor) ? bitmap_next(&all, cursor % PARTITION_COUNT) : -1;
    plan->partitions = (struct bitmap256){0};
    if (next < 0) {
        plan->kind = PLAN_ANY;
        return;
    }
    const unsigned node = plan_holder(own, client, (unsigned)next);
    for (; next >= 0 && plan_holder(own, client, (unsigned)next) == node;
         next = bitmap_next(&all, (unsigned)next + 1))
        bitmap_add(&plan->partitions, (unsigned)next);
    plan->hole.kind = HOLE_SCAN;
    plan->hole.number = next < 0 ? 0 : (uint32_t)next;
    plan->needs_proxy = next >= 0;
}

static void plan_span(const struct forward_shard *own, const struct forward_client *client,
                      const struct forward_call *call, struct forward_plan *plan)
{
    command_handler *const handler = call->command->handler;
    plan->kind = PLAN_SPAN;
    plan->is_alone = true;
    plan->partitions = client->proxy.flags & REQUEST_SPANS ? client->proxy.partitions : bitmap_all();
    if (searches_use_parts(call->command))
        plan->hole.kind = HOLE_PARTS;
    else if (peers_redirects(client->session) && own->map->has_unserved)
        plan->problem = PLAN_NO_HOLDER; /* such a client adds up the replies of all nodes */
    else if (peers_redirects(client->session))
        plan->partitions = own->map->served;
    if (strcmp(call->command->full_name, "dbsize") == 0) plan->hole.kind = HOLE_SUM;
    if (handler == cmd_keys) plan->hole.kind = HOLE_CONCATENATION;
    if (handler == cmd_randomkey) plan->hole.kind = HOLE_RANDOM;
    if (handler == cmd_scan) plan_scan(own, client, call, plan);
    plan->nodes =
        find_holders(own, client, plan) | (plan->home_use & HOME_NEEDED ? forward_bit(own->home) : 0);
    if (!plan->nodes) plan->kind = PLAN_ANY; /* a Redis Cluster client, on a node that serves nothing */
}

/* ---- commands with keys ---- */

/* NX and XX look at all keys before any is written, so they need one node. */
static bool is_unconditional_msetex(const struct forward_call *call)
{
    if (call->command->handler != cmd_msetex) return false;
    for (int i = msetex_options_at(call->argv, call->argc); i < call->argc; i++)
        if (slice_is_word(call->argv[i], "NX") || slice_is_word(call->argv[i], "XX")) return false;
    return true;
}

static bool can_split(const struct forward_call *call, struct forward_hole *hole)
{
    command_handler *const handler = call->command->handler;
    if (handler == cmd_mget || handler == cmd_json_mget) {
        hole->kind = HOLE_MGET;
        hole->number = (uint32_t)(call->argc + call->command->key_last);
    }
    if (handler == cmd_json_mset) hole->kind = HOLE_ALL_OK;
    if (handler == cmd_del || handler == cmd_unlink || handler == cmd_exists || handler == cmd_touch)
        hole->kind = HOLE_SUM;
    return hole->kind != HOLE_ONE || handler == cmd_mset || is_unconditional_msetex(call);
}

static void plan_keys(const struct forward_shard *own, const struct forward_client *client,
                      const struct forward_call *call, struct forward_plan *plan)
{
    struct forward_hole hole = plan->hole;
    const bool watches = call->command->handler == cmd_watch;
    if (call->command->handler == cmd_mset && call->argc % 2 == 0) {
        plan->problem = PLAN_ODD_MSET;
        return;
    }
    if (call->command->handler == cmd_msetex && !msetex_options_at(call->argv, call->argc)) {
        plan->problem = PLAN_BAD_MSETEX;
        return;
    }
    add_keys(own, call, &plan->partitions);
    const bool needs_home = plan->home_use & HOME_NEEDED;
    if (bitmap_is_empty(&plan->partitions) && !needs_home) return;
    plan->is_alone |= watches;
    plan->nodes = find_holders(own, client, plan);
    if (plan->nodes & (plan->nodes - 1) && !needs_home && can_split(call, &hole)) {
        plan->kind = PLAN_SPLIT;
        plan->hole = hole;
        char error[JSON_ERROR_MAX];
        if (call->command->handler == cmd_json_mset && !json_mset_is_valid(call->argv, call->argc, error))
            plan->problem = PLAN_BAD_JSON_MSET; /* only one holder would notice */
    } else {
        plan_whole(own, client, watches ? watching_nodes(own, client) : UINT64_MAX, plan);
    }
}

/* A cursor has to be on the client's node, so the home sends all matches in place of the result. */
static bool may_open_cursor(const struct forward_call *call)
{
    for (int i = 3; call->command->handler == cmd_ft_aggregate && i < call->argc; i++)
        if (slice_is_word(call->argv[i], "WITHCURSOR")) return true;
    return false;
}

void plan_make(const struct forward_shard *own, const struct forward_client *client,
               const struct forward_call *call, struct forward_plan *plan)
{
    const struct command *command = call->command;
    *plan = (struct forward_plan){.hole.writes = may_write(command),
                                  .is_alone = command->flags & COMMAND_BLOCKING,
                                  .needs_proxy = buffer_len(&client->positions) != 0,
                                  .parks = command->flags & COMMAND_BLOCKING};
    plan->home_use = home_routes_use(own, client->session, call);
    if (UNLIKELY(plan->home_use & HOME_NEEDED) && (!own->home || plan->home_use & HOME_MOVING)) {
        plan->problem = own->home ? PLAN_MOVING : PLAN_NO_HOME;
    } else if (plan->home_use & HOME_NAMED &&
               (command->route == COMMAND_ROUTE_KEY || command->route == COMMAND_ROUTE_CHANNEL ||
                command_lists_keys(command) || home_changes_definitions(own->home_keys, command))) {
        plan->kind = PLAN_WHOLE;
        plan->node = own->home;
        plan->nodes = forward_bit(own->home);
        plan->is_alone |=
            may_open_cursor(call) || (client->relay.is_part && command->flags & COMMAND_SEARCHES);
        if (plan->is_alone && command->flags & COMMAND_SEARCHES) plan->hole.kind = HOLE_PARTS;
    } else if (LIKELY(command->route == COMMAND_ROUTE_KEY && command->key_first < call->argc)) {
        const unsigned partition = partition_of_key(call->argv[command->key_first]);
        bitmap_add(&plan->partitions, partition);
        plan->kind = PLAN_WHOLE;
        plan->node = plan_holder(own, client, partition);
        plan->nodes = forward_bit(plan->node);
        if (!plan->node) plan->problem = PLAN_NO_HOLDER;
    } else if (command->flags & COMMAND_RUNS_QUEUE) {
        plan_transaction(own, client, call, plan);
    } else if (spans_keyspace(call)) {
        plan_span(own, client, call, plan);
    } else {
        plan_keys(own, client, call, plan);
    }
}
