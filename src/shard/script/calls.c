/* redis.call: checks and runs one command of a script, on the script's stack. */
#include "shard/home_access.h"
#include "shard/pubsub/pubsub.h"
#include "shard/script/run.h"
#include "shard/take_inline.h"

#include <stdio.h>

#include "base/mutant.h"
#include "command/missing.h"

/* With cluster-enabled, commands on the whole keyspace cover this node's part, as in Redis Cluster. */
static bool is_served(const struct shard *shard, const struct command *command, const struct slice *argv,
                      int argc)
{
    if (home_has_all_of(shard, shard->ctx.home_keys, command, argv)) return true;
    if (command_spans_keyspace(command, argv, argc))
        return shard->config.cluster_enabled || bitmap_covers(*shard->ctx.served, bitmap_all());
    return dispatch_is_served(shard, command, argv, argc);
}

/* Redis Cluster's rule for scripts that have flags, but not allow-cross-slot-keys. */
static const char *reason_by_slot(struct eval *eval, const struct command *command, const struct slice *argv,
                                  int argc, char text[USERS_REASON_MAX])
{
    struct command_keys keys;
    int slot = EVAL_FIRST_SLOT;
    command_keys(command, argv, (size_t)argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t k = 0; k < range->count; k++) {
            const struct slice name = argv[range->first + k * range->step];
            const int previous = slot;
            slot = key_slot(name.ptr, name.len);
            if (previous == EVAL_FIRST_SLOT || previous == slot) continue;
            snprintf(text, USERS_REASON_MAX,
                     "ERR Command '%s' in script attempted to access keys that don't hash to the same slot",
                     command->full_name);
            return text;
        }
    if (eval->slot == EVAL_FIRST_SLOT) eval->slot = slot;
    if (slot == EVAL_FIRST_SLOT || slot == eval->slot) return NULL;
    return "ERR Script attempted to access keys that do not hash to the same slot";
}

/* A fault in the proof of a confined script must not become a data race. */
static bool holds_keys(const struct shard *shard, const struct command *command, const struct slice *argv,
                       int argc)
{
    const struct eval *eval = shard->eval;
    struct bitmap256 used = {0};
    if (command->route == COMMAND_ROUTE_KEY && eval->request &&
        slice_equal(argv[command->key_first], eval->request->key.name))
        return true;
    dispatch_partitions(shard, eval->session, command, argv, argc, &used);
    return command->route != COMMAND_ROUTE_SCATTER && bitmap_covers(eval->session->held, used);
}

static const char *reason_if_unknown(struct slice name, char text[USERS_REASON_MAX])
{
    static const char unknown[] = "ERR Unknown Redis command called from script";
    const char *feature = command_missing_feature(name);
    if (!feature) return unknown;
    snprintf(text, USERS_REASON_MAX, "%s " COMMAND_MISSING_FORMAT, unknown, feature);
    return text;
}

static const char *reason_to_refuse(struct shard *shard, const struct command *command,
                                    const struct slice *argv, int argc, char text[USERS_REASON_MAX])
{
    struct eval *eval = shard->eval;
    if (!command) return reason_if_unknown(argv[0], text);
    if (!command_accepts(command, argv, (size_t)argc))
        return "ERR Wrong number of args calling Redis command from script";
    bool may_debug = command->flags & COMMAND_PROTECTED && atomic_load(&shard->node->scripts_may_debug);
    if (command->flags & COMMAND_NOSCRIPT && !may_debug)
        return "ERR This Redis command is not allowed from script";
    if (!command->handler) return "ERR This command is not supported by weft";
    if (UNLIKELY(shard->gates) && !eval->wrote && hooks_refuse_flags(shard, command->flags & COMMAND_STALE))
        return "ERR Can not execute the command on a stale replica";
    if (UNLIKELY(eval->session->flags & SESSION_RESTRICTED) && !MUTANT(script_unchecked)) {
        const char *reason = users_refuse(shard, eval->session, command, argv, argc, USERS_IN_SCRIPT, text);
        if (reason) return reason;
    }
    if (command->flags & eval->forbidden) return "ERR Write commands are not allowed from read-only scripts.";
    if (UNLIKELY(command->flags & COMMAND_UNMERGED) && !command_needs_no_merge(&shard->ctx))
        return command_unmerged;
    if (UNLIKELY(shard->ctx.served != NULL) && !is_served(shard, command, argv, argc))
        return command_not_served;
    const bool is_full = eval->memory_is_full && (!eval->wrote || MUTANT(script_refused_midway));
    if ((is_full || eval->overflows) && command->flags & COMMAND_DENYOOM) return EVAL_OOM;
    if (UNLIKELY(shard->misconf != NULL) && !eval->wrote && command->flags & COMMAND_WRITE)
        return shard->misconf;
    if (UNLIKELY(shard->gates) && !eval->wrote && command->flags & COMMAND_WRITE) {
        const char *reason = hooks_refuse_flags(shard, command->flags);
        if (reason) return reason;
    }
    if (eval_is_confined(eval) && !holds_keys(shard, command, argv, argc))
        return "ERR Script attempted to access a key that is not in KEYS, although it was found not to";
    return LIKELY(eval->slot == EVAL_ANY_SLOTS) ? NULL : reason_by_slot(eval, command, argv, argc, text);
}

static void fill_context(struct shard *shard, const struct command *command, const struct slice *argv,
                         int argc, struct reply *reply)
{
    struct session *session = shard->eval->session;
    struct command_context *ctx = &shard->ctx;
    ctx->command = command;
    ctx->argv = argv;
    ctx->argc = argc;
    ctx->db = session->db;
    ctx->in_multi = ctx->in_script = true;
    ctx->reply = reply;
    ctx->session = session;
    ctx->partition = NULL;
}

static void find_key(const struct eval *eval, struct command_context *ctx)
{
    const struct request *request = eval->request;
    struct slice name = ctx->argv[ctx->command->key_first];
    if (LIKELY(request && slice_equal(name, request->key.name))) {
        ctx->key = (struct key){.name = name, .hash = request->key.hash, .db = ctx->db};
        ctx->partition = ctx->partitions[request->partition];
    } else {
        ctx->key = command_key(ctx, name);
        ctx->partition = command_find_partition(ctx, name);
    }
}

/* The partitions of its keys; all are the script's. */
static void find_keys(struct shard *shard, struct command_context *ctx)
{
    struct eval *eval = shard->eval;
    const struct command *command = ctx->command;
    if (LIKELY(command->route == COMMAND_ROUTE_KEY)) {
        find_key(eval, ctx);
        bitmap_add(&eval->touched, ctx->partition->id);
        ctx->partitions[ctx->partition->id]->env = &shard->env; /* it may have them all, marking none */
        keyspace_open(ctx->partitions, ctx->partition);
        return;
    }
    ctx->visible = home_visible(ctx);
    if (command->route == COMMAND_ROUTE_SCAN) {
        eval->touched = bitmap_all(); /* it may walk further than dispatch_partitions estimates */
        ctx->scan_partitions = dispatch_scannable(&eval->touched, ctx->argv);
    }
    dispatch_partitions(shard, ctx->session, command, ctx->argv, ctx->argc, &eval->touched);
    if (shard->excludes) take_use(shard, &eval->touched);
}

/* Asks the other shards; the script stands still until they have answered. False: answered at once. */
static bool ask(struct shard *shard, const struct command *command, const struct slice *argv, int argc,
                struct reply *reply)
{
    struct session *session = shard->eval->session;
    if (UNLIKELY(shard->unsent != NULL)) pubsub_send(shard); /* others may run meanwhile */
    if (!dispatch_ask(shard, session)) return false;
    while (!scatter_is_answered(session->scatter)) eval_stand_still(shard, SESSION_WAITS_SCATTER);
    fill_context(shard, command, argv, argc, reply);
    return true;
}

void eval_call(void *context, const struct slice *argv, int argc, struct reply *reply)
{
    struct shard *shard = context;
    struct eval *eval = shard->eval;
    const struct command *container,
        *command = command_resolve_renamed(&shard->config, argv, (size_t)argc, &container);
    char text[USERS_REASON_MAX];
    const char *reason = reason_to_refuse(shard, command, argv, argc, text);
    if (UNLIKELY(reason != NULL)) {
        reply_error(reply, reason);
        meter_error(shard, reply);
        if (command) shard->command_stats[command->id].rejected++;
        return;
    }
    if (command->flags & COMMAND_WRITE && !eval->wrote) eval_note_first_write(shard);
    fill_context(shard, command, argv, argc, reply);
    if (UNLIKELY(command->route == COMMAND_ROUTE_SCATTER)) {
        if (!ask(shard, command, argv, argc, reply)) return;
    } else if (command->route != COMMAND_ROUTE_SESSION) {
        find_keys(shard, &shard->ctx);
    }
    shard->no_touch = dispatch_no_touch(eval->session, command);
    dispatch_call(shard, eval->session, &shard->ctx);
    if (UNLIKELY(shard->monitor_shards)) monitor_command(shard, eval->session, &shard->ctx);
    scatter_free(eval->session);
    if (UNLIKELY(shard->span.start_us - eval->slice_us > EVAL_SLICE_US)) eval_look(shard);
}

enum script_may eval_may_call(void *context, const struct slice *argv, int argc)
{
    const struct shard *shard = context;
    const struct session *session = shard->eval->session;
    const struct command *container,
        *command = command_resolve_renamed(&shard->config, argv, (size_t)argc, &container);
    size_t at;
    if (!command) return SCRIPT_NO_COMMAND;
    if (!command_accepts(command, argv, (size_t)argc)) return SCRIPT_WRONG_ARITY;
    if (!(session->flags & SESSION_RESTRICTED)) return SCRIPT_MAY;
    const struct acl_scope scope = users_scope(shard, session->db);
    return acl_check(session->user, scope, command, argv, (size_t)argc, &at) == ACL_ALLOWED ? SCRIPT_MAY
                                                                                            : SCRIPT_MAY_NOT;
}
