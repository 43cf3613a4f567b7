/* Scripts on a shard: EVAL and FCALL run on a stack of their own, so that a long one can stand still.
 *
 *     dispatch, exec ──▶ eval_run ──▶ fiber: cmd_eval ──▶ script_run ──▶ redis.call ──▶ eval_call
 *                           ▲            │ stands still: it has taken EVAL_SLICE_US, or asks other shards
 *                           └────────────┘ the session goes on with it in a later turn (eval_step)
 *
 * A script holds every partition from its first command to its last; in between others are served who need
 * none, on this shard, too. When it has taken longer than busy-reply-threshold, who needs one is refused
 * with BUSY and SCRIPT KILL ends it, whatever it is doing: its stack is dropped and its Lua state given up.
 *
 * A confined script (confined_runs.c) holds only its keys' partitions, also while it pauses, so each shard
 * may have one that has paused. One of them at a time is *announced* in node->script: BUSY and SCRIPT KILL
 * refer to it. Once it is busy it locks every partition that is free, so that clients get BUSY whatever their
 * keys.
 *
 * No partition is marked for another script that ends within its slice, if nobody keeps one (take.h): nobody
 * else runs meanwhile. It does before the script stands still.
 *
 * What other shards know of the announced script is in node->script. Time stands
 * still for a script's commands, as in EXEC.
 * Tests: test/scripts/eval*.script, test/blackbox/scripting/eval_test.py.
 * */
#include "shard/pubsub/pubsub.h"
#include "shard/script/run.h"
#include "shard/take_inline.h"
#include "shard/meter/trace.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/mark.h"
#include "base/mutant.h"
#include "command/room.h"
#include "io/fiber.h"

#define MEMORY_MAX (1ll << 30) /* of a Lua state; never more than half of the machine's */

/* ---- standing still ---- */

/* Does nothing while another script is announced. */
static void announce(struct shard *shard)
{
    struct eval *eval = shard->eval;
    const uint32_t state = NODE_SCRIPT_RUNS | (eval->wrote ? NODE_SCRIPT_WROTE : 0) |
                           (eval->function_engine ? NODE_SCRIPT_FUNCTION : 0);
    uint32_t none = 0;
    eval->is_announced = atomic_compare_exchange_strong(&shard->node->script, &none, state);
    if (!eval->is_announced) MARK("eval.pauses_beside_another");
}

static void mark_all(struct shard *shard, struct session *session)
{
    struct bitmap256 all = bitmap_all();
    if (shard->excludes) take_mark_all(shard, session);
    bool has_all = MUTANT(script_marks_none) || take_several(shard, session, &all); /* the unmarked ones */
    CHECK(has_all);
}

void eval_stand_still(struct shard *shard, enum session_block why)
{
    struct eval *eval = shard->eval;
    if (!eval_is_confined(eval)) mark_all(shard, eval->session);
    if (!eval->has_paused && eval->function_engine) { /* its arguments are about to go */
        uint64_t bytes;
        eval->arguments = session_copy_arguments(eval->ctx.argv, eval->ctx.argc, &bytes);
        eval->argument_count = eval->arguments ? eval->ctx.argc : 0;
    }
    eval->has_paused = true;
    if (!eval->is_announced) announce(shard);
    eval->block = (uint8_t)why;
    fiber_stop(eval->fiber);
    eval->looks = 0;
}

/* Programs rely on a script not failing halfway when memory is full. So it is stopped only once no eviction
 * could keep what it has added. Its partitions are counted when it ends. */
static bool has_added_too_much(const struct shard *shard)
{
    const struct eval *eval = shard->eval;
    int64_t bytes = 0;
    KEYSPACE_EACH(partition, shard->node->partitions)
        if (bitmap_has(&eval->touched, partition->id))
            bytes += (int64_t)(partition_memory(partition) - partition->counted_bytes);
    return bytes > 0 && (uint64_t)bytes > shard->config.maxmemory_bytes &&
           !command_has_room(&eval->ctx, (uint64_t)bytes);
}

void eval_look(void *context)
{
    struct shard *shard = context;
    struct eval *eval = shard->eval;
    int64_t took_us = io_monotonic_us(shard->io) - eval->slice_us;
    if (++eval->looks < LIMIT(script_looks) && took_us < EVAL_SLICE_US) return;
    MARK("eval.gives_way");
    eval->overflows = eval->wrote && has_added_too_much(shard);
    do {
        eval->awaits_disk = sinks_are_behind(shard);
        eval_stand_still(shard, SESSION_WAITS_SCRIPT);
    } while (eval->awaits_disk);
}

/* Before its first write a script can be killed; after it, never. */
void eval_note_first_write(struct shard *shard)
{
    struct eval *eval = shard->eval;
    _Atomic uint32_t *state = &shard->node->script;
    for (uint32_t seen = eval->is_announced ? atomic_load(state) : 0; seen;) {
        if (seen & NODE_SCRIPT_KILLED) {
            eval_stand_still(shard, SESSION_WAITS_SCRIPT); /* and never goes on */
        } else if (atomic_compare_exchange_weak(state, &seen, seen | NODE_SCRIPT_WROTE)) {
            break;
        }
    }
    eval->wrote = true;
}

void eval_log(void *context, int level, const char *text)
{
    struct shard *shard = context;
    const struct node_host *host = &shard->node->host;
    if (host->log) host->log(host->context, (enum config_log)level, text);
}

static int64_t clock_us(void *context)
{
    return io_monotonic_us(((struct shard *)context)->io);
}

/* ---- memory ---- */

/* Twice the share for copies at least, since Lua holds garbage too. */
static size_t room_bytes(void *context)
{
    const struct shard *shard = context;
    const uint64_t room = command_room_bytes(&shard->eval->ctx);
    return room == INT64_MAX ? room : room + share_bytes(SHARE_COPIES, shard->config.maxmemory_bytes);
}

void eval_count_engine(struct shard *shard)
{
    struct eval *eval = shard->eval;
    size_t bytes = sizeof *eval + script_engine_bytes(eval->engine);
    memory_change(shard, (int64_t)(bytes - eval->counted_bytes));
    eval->counted_bytes = bytes;
}

size_t eval_bytes(const struct shard *shard)
{
    return shard->eval ? shard->eval->counted_bytes : 0;
}

static void run_on_fiber(void *argument)
{
    struct eval *eval = argument;
    eval->ctx.command->handler(&eval->ctx);
}

/* ---- a run ---- */

struct script_engine *eval_create_engine(struct shard *shard, bool is_for_functions)
{
    const struct script_host host = {.context = shard,
                                     .call = eval_call,
                                     .may = eval_may_call,
                                     .look = eval_look,
                                     .log = eval_log,
                                     .clock_us = clock_us,
                                     .room_bytes = room_bytes,
                                     .random = &shard->node->script_random};
    const int64_t most = shard->node->memory_total / 2;
    const size_t limit_bytes = (size_t)(most && most < MEMORY_MAX ? most : MEMORY_MAX);
    return is_for_functions ? script_engine_create_for_functions(&host, limit_bytes)
                            : script_engine_create(&host, limit_bytes);
}

bool eval_make_ready(struct shard *shard)
{
    struct eval *eval = shard->eval;
    if (!eval) eval = shard->eval = calloc(1, sizeof *eval);
    if (!eval) return false;
    if (!eval->fibers) eval->fibers = fibers_create(SCRIPT_STACK_BYTES);
    if (!eval->engine) eval->engine = eval_create_engine(shard, false);
    eval_forget(shard);
    return eval->fibers && eval->engine;
}

bool eval_on_stack(struct shard *shard, void (*work)(void *argument), void *argument)
{
    struct fiber *fiber = eval_make_ready(shard) ? fiber_begin(shard->eval->fibers, work, argument) : NULL;
    if (shard->eval) eval_count_engine(shard);
    if (!fiber) return false;
    DCHECK(!shard->eval->session);
    const bool has_returned = fiber_go_on(fiber);
    CHECK(has_returned);
    return true;
}

/* False: no memory, which is replied. */
static bool begin(struct shard *shard, struct session *session, const struct command *command,
                  const struct slice *argv, int argc)
{
    bool is_ready = eval_make_ready(shard);
    struct eval *eval = shard->eval;
    struct fiber *fiber = is_ready ? fiber_begin(eval->fibers, run_on_fiber, eval) : NULL;
    if (!fiber) {
        if (eval) eval->confined = (struct eval_confined){0};
        dispatch_context(shard, session, command, argv, argc);
        command_out_of_memory(&shard->ctx);
        return false;
    }
    DCHECK(!eval->session);
    eval->session = session;
    eval->fiber = fiber;
    eval->name = NULL;
    eval->function_engine = NULL;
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
    eval->wrote = eval->overflows = eval->has_paused = eval->awaits_disk = false;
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
    const bool was_confined = eval_is_confined(eval);
    const bool has_stood_still = was_confined ? eval->has_paused : !bitmap_is_empty(&session->held);
    if (eval->confined.script) script_cache_touch(&shard->node->scripts, eval->confined.script);
    eval->confined = (struct eval_confined){0};
    if (!MUTANT(script_selects_on)) session->db = eval->db;
    if (UNLIKELY(session->script_fieldsets.bytes != 0)) fieldsets_clear(&session->script_fieldsets);
    eval->session = NULL;
    pubsub_send(shard); /* what has been published weighs nothing on the partitions */
    if (bitmap_is_empty(&session->held))
        for (int p = bitmap_next(&eval->touched, 0); p >= 0; p = bitmap_next(&eval->touched, (unsigned)p + 1))
            take_account(shard, shard->node->partitions[p]);
    else if (eval->is_announced && !MUTANT(busy_for_good))
        atomic_store(&shard->node->script, 0);
    eval->is_announced = false;
    eval_count_engine(shard);
    if (eval->function_engine) {
        if (!was_confined) functions_count_engine(shard);
        free(eval->arguments);
        eval->arguments = NULL;
    }
    meter_script(shard, ctx, reply_start, eval->began_us, eval->looks > 0 || has_stood_still);
    /* What a command of it has said counts as its error only once. */
    if (reply_len(ctx->reply) > reply_start && ctx->reply->begin[reply_start] == '-')
        shard->command_stats[ctx->command->id].failed++;
    if (ctx->reply->errors != errors) meter_error(shard, ctx->reply);
    const struct node_host *host = &shard->node->host;
    if (UNLIKELY(host->executed != NULL)) host->executed(host->context, shard, session, ctx, reply_start);
    users_unit_ends(shard, session);
}

static uint64_t all_shards(const struct shard *shard)
{
    return shard->actors < 64 ? (UINT64_C(1) << shard->actors) - 1 : UINT64_MAX;
}

/* Dropping a script as the node stops ends all logging. Beside a confined script, other shards may still
 * acknowledge writes until they have dismissed their clients. */
static bool must_drop(const struct shard *shard)
{
    const struct node *node = shard->node;
    if (shard->eval->is_announced && atomic_load(&node->script) & NODE_SCRIPT_KILLED) return true;
    return atomic_load(&node->stop) &&
           (!eval_is_confined(shard->eval) || !(all_shards(shard) & ~atomic_load(&node->closed_shards)));
}

/* Its stack never goes on. */
static void drop(struct shard *shard)
{
    struct eval *eval = shard->eval;
    MARK("eval.killed");
    fiber_drop(eval->fiber);
    scatter_free(eval->session);
    struct script_engine *engine = eval->function_engine ? eval->function_engine : eval->engine;
    script_reply_killed(engine, eval->name, eval->ctx.reply);
    script_engine_reset(engine);
    if (!atomic_load(&shard->node->stop)) return;
    sinks_abandon(shard);                /* it has written, and is not done */
    clients_close(shard, eval->session); /* nobody has killed it: the client must reconnect, not give up */
}

/* Others learn that there is nothing to wait for. */
static void tell_busy(struct shard *shard)
{
    int64_t threshold_ms = shard->config.busy_reply_threshold_ms,
            took_us = shard->span.start_us - shard->eval->began_us;
    uint32_t state = atomic_load(&shard->node->script);
    if (!shard->eval->is_announced || threshold_ms <= 0 || took_us / 1000 < threshold_ms) return;
    if (eval_is_confined(shard->eval)) take_all_free(shard, shard->eval->session);
    if (state & NODE_SCRIPT_BUSY) return;
    char line[300];
    snprintf(
        line, sizeof line,
        "Slow script detected: still in execution after %lld milliseconds. You can try killing the script "
        "using the %s KILL command. Script name is: %.128s.",
        (long long)(took_us / 1000), state & NODE_SCRIPT_FUNCTION ? "FUNCTION" : "SCRIPT", shard->eval->name);
    eval_log(shard, CONFIG_LOG_WARNING, line);
    atomic_fetch_or(&shard->node->script, NODE_SCRIPT_BUSY);
    node_knock(shard->node, all_shards(shard));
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
    shard->script_waits = eval->block == SESSION_WAITS_SCRIPT && !eval->awaits_disk;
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
    if (UNLIKELY(goes_on && must_drop(shard)))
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

bool eval_awaits_disk(const struct shard *shard)
{
    return shard->eval && shard->eval->session && shard->eval->awaits_disk;
}

bool eval_is_under_way(const struct shard *shard, const struct session *session)
{
    return shard->eval && shard->eval->session == session;
}

const struct session *eval_announced(const struct shard *shard)
{
    return shard->eval && shard->eval->is_announced ? shard->eval->session : NULL;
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
    eval_count_engine(shard);
}

void eval_free(struct shard *shard)
{
    if (!shard->eval) return;
    memory_change(shard, -(int64_t)shard->eval->counted_bytes);
    script_engine_destroy(shard->eval->engine);
    fibers_destroy(shard->eval->fibers);
    free(shard->eval->arguments);
    free(shard->eval);
    shard->eval = NULL;
}
