/* Scripts on a shard: EVAL and its sisters run on a stack of their own, so that a long one can stand still.
 *
 *     dispatch, exec ──▶ eval_run ──▶ fiber: cmd_eval ──▶ script_run ──▶ redis.call ──▶ run_command
 *                           ▲            │ stands still: it has taken SLICE_US, or asks other shards
 *                           └────────────┘ the session goes on with it in a later turn (eval_step)
 *
 * A script holds every partition from its first command to its last; in between others are served who need
 * none, on this shard, too. When it has taken longer than busy-reply-threshold, who needs one is refused
 * with BUSY and SCRIPT KILL ends it, whatever it is doing: its stack is dropped and its Lua state given up.
 *
 * No partition is marked for a script that ends within its slice, if nobody keeps one (take.h): nobody
 * else runs meanwhile. It does before the script stands still.
 *
 * What other shards know of the one script that may stand still on a node is in node->script. Time stands
 * still for a script's commands, as in EXEC. Tests: test/scripts/eval*.script, test/blackbox/eval_test.py.
 * */
#include "shard/pubsub/pubsub.h"
#include "shard/take_inline.h"
#include "shard/meter/trace.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/mark.h"
#include "base/mutant.h"
#include "io/fiber.h"
#include "script/script.h"

#define SLICE_US   1000
#define MEMORY_MAX (1ll << 30) /* of a Lua state; never more than half of the machine's */

struct eval {
    struct script_engine *engine;
    struct fibers *fibers;
    uint64_t flushes;     /* of the node's cache when the engine began */
    size_t counted_bytes; /* of the engine, in the shard's memory */
    /* of the script that runs; session NULL: none does */
    struct session *session;
    struct fiber *fiber;
    const struct script *script;   /* NULL: not found yet */
    struct command_context ctx;    /* of EVAL itself */
    const struct request *request; /* ... with its first key's hash and slot; NULL: not known */
    struct bitmap256 touched;      /* partitions, while none is marked */
    uint32_t forbidden;            /* flags of commands that it may not call */
    struct follow_ready ready;     /* keys that it has changed, while it stands still */
    struct session_unit unit;      /* ... and what the log has to hear of it */
    bool memory_is_full;           /* was, before it began */
    bool wrote;
    uint8_t db, block; /* the session's, before it; why it stands still */
    uint32_t looks;
    int64_t now_us, began_us, slice_us; /* its time; monotonic: its begin, that of its slice */
};

/* ---- standing still ---- */

static void stand_still(struct shard *shard, enum session_block why)
{
    struct eval *eval = shard->eval;
    struct bitmap256 all = bitmap_all();
    if (shard->excludes) take_mark_all(shard, eval->session);
    bool has_all =
        MUTANT(script_marks_none) || take_several(shard, eval->session, &all); /* the unmarked ones */
    CHECK(has_all);
    if (!atomic_load(&shard->node->script))
        atomic_store(&shard->node->script, NODE_SCRIPT_RUNS | (eval->wrote ? NODE_SCRIPT_WROTE : 0));
    eval->block = (uint8_t)why;
    fiber_stop(eval->fiber);
    eval->looks = 0;
}

static void look(void *context)
{
    struct shard *shard = context;
    struct eval *eval = shard->eval;
    int64_t took_us = io_monotonic_us(shard->io) - eval->slice_us;
    if (++eval->looks < LIMIT(script_looks) && took_us < SLICE_US) return;
    MARK("eval.gives_way");
    stand_still(shard, SESSION_WAITS_SCRIPT);
}

/* Before its first write a script can be killed; after it, never. */
static void note_write(struct shard *shard)
{
    struct eval *eval = shard->eval;
    if (LIKELY(eval->wrote)) return;
    _Atomic uint32_t *state = &shard->node->script;
    for (uint32_t seen = atomic_load(state); seen;) {
        if (seen & NODE_SCRIPT_KILLED) {
            stand_still(shard, SESSION_WAITS_SCRIPT); /* and never goes on */
        } else if (atomic_compare_exchange_weak(state, &seen, seen | NODE_SCRIPT_WROTE)) {
            break;
        }
    }
    eval->wrote = true;
}

/* ---- commands of a script ---- */

static const char out_of_memory[] = "OOM command not allowed when used memory > 'maxmemory'.";

/* With cluster-enabled, commands on the whole keyspace cover this node's part, as in Redis Cluster. */
static bool is_served(const struct shard *shard, const struct command *command, const struct slice *argv,
                      int argc)
{
    const struct command_context ctx = {
        .command = command, .argv = argv, .argc = argc, .served = shard->ctx.served};
    const bool spans = (command->route == COMMAND_ROUTE_ALL || command->route == COMMAND_ROUTE_SCAN) &&
                       command->categories & COMMAND_CATEGORY_KEYSPACE;
    if (spans) return shard->config.cluster_enabled || bitmap_covers(*ctx.served, bitmap_all());
    return dispatch_is_served(&ctx);
}

static const char *reason_to_refuse(struct shard *shard, const struct command *command,
                                    const struct slice *argv, int argc, char text[USERS_REASON_MAX])
{
    const struct eval *eval = shard->eval;
    if (!command) return "ERR Unknown Redis command called from script";
    if (!command_arity_fits(command, (size_t)argc))
        return "ERR Wrong number of args calling Redis command from script";
    bool may_debug = command->flags & COMMAND_PROTECTED && atomic_load(&shard->node->scripts_may_debug);
    if (command->flags & COMMAND_NOSCRIPT && !may_debug)
        return "ERR This Redis command is not allowed from script";
    if (!command->handler) return "ERR This command is not supported by weft";
    if (UNLIKELY(eval->session->flags & SESSION_RESTRICTED) && !MUTANT(script_unchecked)) {
        const char *reason = users_refuse(shard, eval->session, command, argv, argc, USERS_IN_SCRIPT, text);
        if (reason) return reason;
    }
    if (command->flags & eval->forbidden) return "ERR Write commands are not allowed from read-only scripts.";
    if (UNLIKELY(command->flags & COMMAND_UNMERGED) && shard->env.peers) return command_unmerged;
    if (UNLIKELY(shard->ctx.served != NULL) && !is_served(shard, command, argv, argc))
        return command_not_served;
    if (eval->memory_is_full && (!eval->wrote || MUTANT(script_refused_midway)) &&
        command->flags & COMMAND_DENYOOM)
        return out_of_memory;
    if (UNLIKELY(shard->misconf != NULL) && !eval->wrote && command->flags & COMMAND_WRITE)
        return shard->misconf;
    if (UNLIKELY(shard->gates) && !eval->wrote) {
        const char *reason = hooks_refuse_flags(shard, command->flags);
        return reason && reason[0] == 'M' ? "ERR Can not execute the command on a stale replica" : reason;
    }
    return NULL;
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
        ctx->partition = command_partition(ctx, &ctx->key);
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
        ctx->partition->env = &shard->env; /* it may have them all, marking none */
        return;
    }
    ctx->visible = ctx->served;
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
    while (!scatter_is_answered(session->scatter)) stand_still(shard, SESSION_WAITS_SCATTER);
    fill_context(shard, command, argv, argc, reply);
    return true;
}

static void run_command(void *context, const struct slice *argv, int argc, struct reply *reply)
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
    if (command->flags & COMMAND_WRITE) note_write(shard);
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
    if (UNLIKELY(shard->span.start_us - eval->slice_us > SLICE_US)) look(shard); /* its commands take long */
}

static void write_log(void *context, int level, const char *text)
{
    struct shard *shard = context;
    const struct node_host *host = &shard->node->host;
    if (host->log) host->log(host->context, (enum config_log)level, text);
}

static enum script_may may_run(void *context, const struct slice *argv, int argc)
{
    const struct shard *shard = context;
    const struct session *session = shard->eval->session;
    const struct command *container,
        *command = command_resolve_renamed(&shard->config, argv, (size_t)argc, &container);
    size_t at;
    if (!command) return SCRIPT_NO_COMMAND;
    if (!command_arity_fits(command, (size_t)argc)) return SCRIPT_WRONG_ARITY;
    if (!(session->flags & SESSION_RESTRICTED)) return SCRIPT_MAY;
    return acl_check(session->user, command, argv, (size_t)argc, &at) == ACL_ALLOWED ? SCRIPT_MAY
                                                                                     : SCRIPT_MAY_NOT;
}

static int64_t clock_us(void *context)
{
    return io_monotonic_us(((struct shard *)context)->io);
}

/* ---- memory ---- */

/* The cache had `bytes` before. */
static void count_cache(struct shard *shard, size_t bytes)
{
    struct node *node = shard->node;
    struct script_cache *cache = &node->scripts;
    memory_change(shard, (int64_t)(cache->bytes - bytes));
    atomic_store(&node->script_bytes, cache->bytes);
    atomic_store(&node->script_count, cache->count);
    atomic_fetch_add(&node->evicted_scripts, cache->evicted);
    cache->evicted = 0;
}

static void count_engine(struct shard *shard)
{
    struct eval *eval = shard->eval;
    size_t bytes = script_engine_bytes(eval->engine);
    memory_change(shard, (int64_t)(bytes - eval->counted_bytes));
    eval->counted_bytes = bytes;
}

size_t eval_bytes(const struct shard *shard)
{
    return shard->eval ? shard->eval->counted_bytes : 0;
}

/* ---- EVAL, EVALSHA, EVAL_RO, EVALSHA_RO: on the script's stack ---- */

static const char no_script[] = "NOSCRIPT No matching script. Please use EVAL.";

/* Compiles a script that is new, and keeps it. NULL: replied why not. */
static const struct script *add_script(struct command_context *ctx, struct slice text,
                                       const char name[SCRIPT_NAME_LEN], bool is_loaded)
{
    struct script_cache *cache = &ctx->shard->node->scripts;
    char error[SCRIPT_ERROR_MAX];
    uint32_t flags;
    size_t code_at;
    if (!script_read_flags(text, &flags, &code_at, error)) {
        reply_error(ctx->reply, error);
        return NULL;
    }
    size_t bytes = cache->bytes;
    struct script *script = script_create(cache, text, name, flags, code_at);
    if (!script) {
        command_out_of_memory(ctx);
        return NULL;
    }
    if (script_compile(ctx->shard->eval->engine, script, ctx->reply)) {
        if (script_cache_add(cache, script, is_loaded)) {
            count_cache(ctx->shard, bytes);
            return script;
        }
        command_out_of_memory(ctx);
    }
    script_discard(cache, script);
    return NULL;
}

static const struct script *find_script(struct command_context *ctx, bool by_name)
{
    struct script_cache *cache = &ctx->shard->node->scripts;
    struct slice text = ctx->argv[1];
    char name[SCRIPT_NAME_LEN];
    if (!by_name) script_name(text, name);
    struct script *script = script_cache_find(cache, by_name ? text : (struct slice){name, SCRIPT_NAME_LEN});
    if (LIKELY(script != NULL)) {
        script_cache_use(cache, script, false);
        return script;
    }
    if (!by_name) return add_script(ctx, text, name, false);
    reply_error(ctx->reply, no_script);
    return NULL;
}

/* What the flags of its first line, or the command's, forbid. False: replied that it may not run. */
static bool is_allowed(struct command_context *ctx, struct eval *eval, uint32_t flags)
{
    bool reads_only = ctx->command->flags & COMMAND_READONLY;
    bool writes = !reads_only && (flags & (SCRIPT_HAS_FLAGS | SCRIPT_NO_WRITES)) == SCRIPT_HAS_FLAGS;
    uint32_t like = (writes ? COMMAND_WRITE : 0) | (flags & SCRIPT_ALLOW_STALE ? COMMAND_STALE : 0);
    const char *reason = UNLIKELY(ctx->shard->gates) ? hooks_refuse_flags(ctx->shard, like) : NULL;
    if (!reason && writes) reason = ctx->shard->misconf;
    if (reason) {
        reply_error(ctx->reply, reason);
        return false;
    }
    if (flags & SCRIPT_HAS_FLAGS) {
        if (reads_only && !(flags & SCRIPT_NO_WRITES)) {
            reply_error(ctx->reply, "ERR Can not execute a script with write flag using *_ro command.");
            return false;
        }
        reads_only |= (flags & SCRIPT_NO_WRITES) != 0;
        if (eval->memory_is_full && !(flags & (SCRIPT_ALLOW_OOM | SCRIPT_NO_WRITES))) {
            reply_error(ctx->reply, out_of_memory);
            return false;
        }
        if (flags & SCRIPT_ALLOW_OOM) eval->memory_is_full = false;
    }
    if (reads_only || !MUTANT(read_only_for_good))
        eval->forbidden = reads_only ? COMMAND_WRITE | COMMAND_MAY_REPLICATE : 0;
    return true;
}

static void run_script(struct command_context *ctx, bool by_name)
{
    struct eval *eval = ctx->shard->eval;
    int64_t keys;
    if (by_name && ctx->argv[1].len != SCRIPT_NAME_LEN) { /* before what else may be wrong */
        reply_error(ctx->reply, no_script);
        return;
    }
    if (!command_arg_int(ctx, 2, &keys)) return;
    if (keys > ctx->argc - 3) {
        reply_error(ctx->reply, "ERR Number of keys can't be greater than number of args");
        return;
    }
    if (keys < 0) {
        reply_error(ctx->reply, "ERR Number of keys can't be negative");
        return;
    }
    eval->script = find_script(ctx, by_name);
    if (eval->script && is_allowed(ctx, eval, eval->script->flags))
        script_run(eval->engine, eval->script, ctx->argv + 3, (int)keys, ctx->argc - 3, ctx->reply);
}

void cmd_eval(struct command_context *ctx)
{
    run_script(ctx, false);
}
void cmd_evalsha(struct command_context *ctx)
{
    run_script(ctx, true);
}

static void run_on_fiber(void *argument)
{
    struct eval *eval = argument;
    eval->ctx.command->handler(&eval->ctx);
}

/* ---- a run ---- */

/* False: no memory. */
static bool make_ready(struct shard *shard)
{
    struct eval *eval = shard->eval;
    if (!eval) eval = shard->eval = calloc(1, sizeof *eval);
    if (!eval) return false;
    if (!eval->fibers) eval->fibers = fibers_create(SCRIPT_STACK_BYTES);
    if (!eval->engine) {
        struct script_host host = {.context = shard,
                                   .call = run_command,
                                   .may = may_run,
                                   .look = look,
                                   .log = write_log,
                                   .clock_us = clock_us,
                                   .random = &shard->node->script_random};
        int64_t most = shard->node->memory_total / 2;
        eval->engine = script_engine_create(&host, (size_t)(most && most < MEMORY_MAX ? most : MEMORY_MAX));
    }
    eval_forget(shard);
    return eval->fibers && eval->engine;
}

/* False: no memory, which is replied. */
static bool begin(struct shard *shard, struct session *session, const struct command *command,
                  const struct slice *argv, int argc)
{
    bool is_ready = make_ready(shard);
    struct eval *eval = shard->eval;
    struct fiber *fiber = is_ready ? fiber_begin(eval->fibers, run_on_fiber, eval) : NULL;
    if (!fiber) {
        dispatch_context(shard, session, command, argv, argc);
        command_out_of_memory(&shard->ctx);
        return false;
    }
    DCHECK(!eval->session);
    eval->session = session;
    eval->fiber = fiber;
    eval->script = NULL;
    eval->ctx = shard->ctx;
    eval->ctx.command = command;
    eval->ctx.argv = argv;
    eval->ctx.argc = argc;
    eval->ctx.db = eval->db = session->db;
    eval->ctx.in_multi = session->multi.running;
    eval->ctx.session = session;
    eval->ctx.reply = &session->out;
    eval->touched = (struct bitmap256){0};
    eval->memory_is_full = shard->config.maxmemory_bytes && shard->memory_is_full;
    eval->wrote = false;
    eval->looks = 0;
    eval->now_us = shard->now_us;
    shard->script_told_us = 0;
    eval->began_us = shard->span.start_us;
    if (UNLIKELY(shard->monitor_shards)) monitor_any_command(shard, session, &eval->ctx);
    return true;
}

/* It has replied. */
static void end(struct shard *shard, size_t reply_start, uint32_t errors)
{
    struct eval *eval = shard->eval;
    struct session *session = eval->session;
    struct command_context *ctx = &eval->ctx;
    if (!MUTANT(script_selects_on)) session->db = eval->db;
    eval->session = NULL;
    pubsub_send(shard); /* what has been published weighs nothing on the partitions */
    if (bitmap_is_empty(&session->held))
        for (int p = bitmap_next(&eval->touched, 0); p >= 0; p = bitmap_next(&eval->touched, (unsigned)p + 1))
            take_account(shard, shard->node->partitions[p]);
    else if (!MUTANT(busy_for_good))
        atomic_store(&shard->node->script, 0);
    count_engine(shard);
    meter_script(shard, ctx, reply_start, eval->began_us,
                 eval->looks > 0 || !bitmap_is_empty(&session->held));
    /* What a command of it has said counts as its error only once. */
    if (reply_len(ctx->reply) > reply_start && ctx->reply->begin[reply_start] == '-')
        shard->command_stats[ctx->command->id].failed++;
    if (ctx->reply->errors != errors) meter_error(shard, ctx->reply);
    const struct node_host *host = &shard->node->host;
    if (UNLIKELY(host->executed != NULL)) host->executed(host->context, shard, session, ctx, reply_start);
    users_unit_ends(shard, session);
}

/* Its stack never goes on. */
static void drop(struct shard *shard)
{
    struct eval *eval = shard->eval;
    MARK("eval.killed");
    fiber_drop(eval->fiber);
    scatter_free(eval->session);
    script_reply_killed(eval->engine, eval->script, eval->ctx.reply);
    script_engine_reset(eval->engine);
    if (atomic_load(&shard->node->stop)) sinks_abandon(shard); /* it has written, and is not done */
}

/* Others learn that there is nothing to wait for. */
static void tell_busy(struct shard *shard)
{
    int64_t threshold_ms = shard->config.busy_reply_threshold_ms,
            took_us = shard->span.start_us - shard->eval->began_us;
    uint32_t state = atomic_load(&shard->node->script);
    if (state & NODE_SCRIPT_BUSY || threshold_ms <= 0 || took_us / 1000 < threshold_ms) return;
    char line[200];
    snprintf(
        line, sizeof line,
        "Slow script detected: still in execution after %lld milliseconds. You can try killing the script "
        "using the SCRIPT KILL command. Script name is: %s.",
        (long long)(took_us / 1000), shard->eval->script->name);
    write_log(shard, CONFIG_LOG_WARNING, line);
    atomic_fetch_or(&shard->node->script, NODE_SCRIPT_BUSY);
    node_knock(shard->node, shard->actors < 64 ? (UINT64_C(1) << shard->actors) - 1 : UINT64_MAX);
}

/* Who waits for what it has changed is served when its unit ends. */
static void suspend(struct shard *shard, struct session *session)
{
    struct eval *eval = shard->eval;
    if (!MUTANT(script_wakes_nobody)) eval->ready = shard->env.ready;
    sinks_suspend(shard, &eval->unit);
    shard->env.ready = (struct follow_ready){0};
    shard->env.has_effects = false;
    if (UNLIKELY(shard->unsent != NULL)) pubsub_send(shard);
    session->block = eval->block;
    session->gathers_since_us = shard->now_monotonic_us; /* it is not let in again */
    shard->script_waits = eval->block == SESSION_WAITS_SCRIPT;
}

static void resume(struct shard *shard)
{
    shard->env.ready = shard->eval->ready;
    shard->env.has_effects = shard->env.ready.first != NULL;
    sinks_resume(shard, &shard->eval->unit);
}

bool eval_run(struct shard *shard, struct session *session, const struct command *command,
              const struct slice *argv, int argc, const struct request *request)
{
    bool goes_on = eval_is_under_way(shard, session), is_unit = shard->env.record_unit_end != NULL;
    clients_provide_buffer(shard, session);
    session->out.resp = session->resp;
    session->out.limit = 0;
    size_t reply_start = reply_len(&session->out);
    uint32_t errors = session->out.errors;
    if (!goes_on && !begin(shard, session, command, argv, argc)) return true;
    struct eval *eval = shard->eval;
    int64_t turn_us = shard->now_us;
    shard->script_waits = false;
    if (goes_on) resume(shard);
    eval->ctx.argv = argv; /* as it was parsed now */
    eval->ctx.argc = argc;
    eval->request = request && request->staged ? request : NULL;
    eval->slice_us = shard->span.start_us;
    if (!MUTANT(script_time_goes_on)) shard_set_time(shard, eval->now_us);
    if (UNLIKELY(is_unit)) mutate_unit_begin(&shard->env);
    bool is_over = true;
    if (UNLIKELY(goes_on &&
                 (atomic_load(&shard->node->script) & NODE_SCRIPT_KILLED || atomic_load(&shard->node->stop))))
        drop(shard);
    else
        is_over = fiber_go_on(eval->fiber);
    shard->ctx.in_script = false;
    if (UNLIKELY(is_unit)) mutate_unit_end(&shard->env);
    shard_set_time(shard, turn_us);
    if (LIKELY(is_over)) {
        end(shard, reply_start, errors);
        return true;
    }
    suspend(shard, session);
    return false;
}

struct bitmap256 eval_touched(const struct shard *shard)
{
    return shard->eval ? shard->eval->touched : (struct bitmap256){0};
}

const struct command *eval_command(const struct shard *shard)
{
    return shard->eval->ctx.command;
}

int64_t eval_began_us(const struct shard *shard)
{
    return shard->eval && shard->eval->session ? shard->eval->began_us : 0;
}

bool eval_is_under_way(const struct shard *shard, const struct session *session)
{
    return shard->eval && shard->eval->session == session;
}

bool eval_finish(struct shard *shard, struct session *session)
{
    const struct slice argv = {shard->eval->ctx.command->name, shard->eval->ctx.command->name_len};
    MARK("eval.client_gone");
    shard->executing = session; /* not released while it runs */
    bool is_done = eval_run(shard, session, shard->eval->ctx.command, &argv, 1, NULL);
    shard->executing = NULL;
    if (is_done && shard->env.has_effects) wait_unit_ends(shard, &session->held);
    if (is_done) take_end(shard, session);
    return is_done;
}

void eval_step(struct shard *shard)
{
    struct session *session = shard->eval->session;
    if (!session) return;
    tell_busy(shard);
    if (session->flags & SESSION_CLOSING) {
        if (session->block == SESSION_WAITS_SCRIPT) session->block = SESSION_RUNNING;
        clients_release_if_done(shard, session);
    } else if (session->block == SESSION_WAITS_SCRIPT) {
        shard_wake(shard, session);
    }
}

void eval_forget(struct shard *shard)
{
    struct eval *eval = shard->eval;
    uint64_t flushes = atomic_load_explicit(&shard->node->script_flushes, memory_order_relaxed);
    if (LIKELY(!eval || eval->flushes == flushes || eval->session)) return;
    script_engine_reset(eval->engine);
    eval->flushes = flushes;
    count_engine(shard);
}

void eval_free(struct shard *shard)
{
    if (!shard->eval) return;
    memory_change(shard, -(int64_t)shard->eval->counted_bytes);
    script_engine_destroy(shard->eval->engine);
    fibers_destroy(shard->eval->fibers);
    free(shard->eval);
    shard->eval = NULL;
}

/* ---- scripts that run on another node ---- */

enum eval_lookup eval_copy_text(struct shard *shard, struct slice name, struct buffer *out)
{
    if (!take_everything(shard)) return EVAL_LOCKED;
    struct script *script = script_cache_find(&shard->node->scripts, name);
    if (script) {
        script_cache_use(&shard->node->scripts, script, false);
        buffer_append(out, script->text, script->len);
    }
    take_leave_everything(shard, &(struct bitmap256){0});
    return script ? EVAL_KNOWN : EVAL_UNKNOWN;
}

enum eval_lookup eval_remember(struct shard *shard, struct slice text)
{
    const struct slice argv[] = {SLICE("EVAL"), text};
    struct reply ignored;
    struct command_context ctx = {.argv = argv, .argc = 2, .reply = &ignored, .shard = shard};
    if (!take_everything(shard)) return EVAL_LOCKED;
    reply_init(&ignored, 2);
    const bool is_ready = make_ready(shard);
    const bool is_known = is_ready && find_script(&ctx, false);
    if (is_ready) count_engine(shard);
    reply_free(&ignored);
    take_leave_everything(shard, &(struct bitmap256){0});
    return is_known ? EVAL_KNOWN : EVAL_UNKNOWN;
}

/* ---- SCRIPT: every partition is held, and with them the cache ---- */

/* SCRIPT LOAD script */
void cmd_script_load(struct command_context *ctx)
{
    struct script_cache *cache = &ctx->shard->node->scripts;
    struct slice text = ctx->argv[2];
    char name[SCRIPT_NAME_LEN];
    script_name(text, name);
    struct script *known = script_cache_find(cache, (struct slice){name, SCRIPT_NAME_LEN});
    if (known) script_cache_use(cache, known, true);
    const struct script *script = known;
    if (!script && !make_ready(ctx->shard)) {
        command_out_of_memory(ctx);
        return;
    }
    if (!script) {
        script = add_script(ctx, text, name, true);
        count_engine(ctx->shard);
    }
    if (script) reply_bulk(ctx->reply, script->name, SCRIPT_NAME_LEN);
}

/* SCRIPT EXISTS sha1 [sha1 …] */
void cmd_script_exists(struct command_context *ctx)
{
    reply_array(ctx->reply, (uint64_t)ctx->argc - 2);
    for (int i = 2; i < ctx->argc; i++)
        reply_integer(ctx->reply, script_cache_find(&ctx->shard->node->scripts, ctx->argv[i]) != NULL);
}

/* SCRIPT FLUSH [ASYNC | SYNC]: the others' Lua states follow with their next script, or cron. */
void cmd_script_flush(struct command_context *ctx)
{
    struct script_cache *cache = &ctx->shard->node->scripts;
    if (ctx->argc > 3 ||
        (ctx->argc == 3 && !command_arg_is(ctx, 2, "SYNC") && !command_arg_is(ctx, 2, "ASYNC"))) {
        reply_error(ctx->reply, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    size_t bytes = cache->bytes;
    script_cache_flush(cache);
    count_cache(ctx->shard, bytes);
    atomic_fetch_add(&ctx->shard->node->script_flushes, 1);
    eval_forget(ctx->shard);
    reply_ok(ctx->reply);
}

static void kill_script(struct command_context *ctx, bool by_name)
{
    _Atomic uint32_t *state = &ctx->shard->node->script;
    uint32_t seen = atomic_load(state);
    while (seen && (!(seen & NODE_SCRIPT_WROTE) || MUTANT(kills_writers)) && by_name)
        if (atomic_compare_exchange_weak(state, &seen, seen | NODE_SCRIPT_KILLED)) {
            reply_ok(ctx->reply);
            return;
        }
    if (!seen)
        reply_error(ctx->reply, "NOTBUSY No scripts in execution right now.");
    else if (seen & NODE_SCRIPT_WROTE)
        reply_error(ctx->reply,
                    "UNKILLABLE Sorry the script already executed write commands against the dataset. "
                    "You can either wait the script termination or kill the server in a hard way using "
                    "the SHUTDOWN NOSAVE command.");
    else
        reply_error(ctx->reply, EVAL_BUSY);
}

void cmd_script_kill(struct command_context *ctx)
{
    kill_script(ctx, true);
}
void cmd_function_kill(struct command_context *ctx)
{
    kill_script(ctx, false);
}
