/* What other clients can do about a script or function that has paused. None of it needs a partition. Tests:
 * test/scripts/eval_busy.script, function_busy.script. */
#include "shard/script/run.h"

#include "base/mutant.h"

static const char *busy_error(uint32_t state)
{
    return state & NODE_SCRIPT_FUNCTION
               ? "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
               : "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
}

const char *eval_busy_error(const struct shard *shard)
{
    const uint32_t state = atomic_load_explicit(&shard->node->script, memory_order_relaxed);
    return state & NODE_SCRIPT_BUSY ? busy_error(state) : NULL;
}

/* ---- SCRIPT KILL, FUNCTION KILL ---- */

/* `kind`: NODE_SCRIPT_FUNCTION or 0. */
static void kill_script(struct command_context *ctx, uint32_t kind)
{
    _Atomic uint32_t *state = &ctx->shard->node->script;
    uint32_t seen = atomic_load(state);
    while (seen && (!(seen & NODE_SCRIPT_WROTE) || MUTANT(kills_writers)) &&
           (seen & NODE_SCRIPT_FUNCTION) == kind)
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
        reply_error(ctx->reply, busy_error(seen));
}

void cmd_script_kill(struct command_context *ctx)
{
    kill_script(ctx, 0);
}

void cmd_function_kill(struct command_context *ctx)
{
    kill_script(ctx, NODE_SCRIPT_FUNCTION);
}

/* ---- FUNCTION STATS ---- */

/* Only the shard that runs the announced function writes something. */
static void describe_function(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct eval *eval = shard->eval;
    struct reply *out = &part->bytes;
    if (!eval || !eval->is_announced || !eval->function_engine) return;
    reply_map(out, 3);
    reply_bulk_text(out, "name");
    reply_bulk_text(out, eval->name);
    reply_bulk_text(out, "command");
    const int count = eval->arguments ? eval->argument_count : 0;
    reply_array(out, (uint64_t)count);
    for (int i = 0; i < count; i++) reply_bulk_slice(out, eval->arguments[i]);
    reply_bulk_text(out, "duration_ms");
    reply_integer(out, (io_monotonic_us(shard->io) - eval->began_us) / 1000);
}

static void reply_stats(struct command_context *ctx, const struct reply *running)
{
    const struct node_functions *functions = &ctx->shard->node->functions;
    struct reply *out = ctx->reply;
    reply_map(out, 2);
    reply_bulk_text(out, "running_script");
    if (running)
        reply_raw(out, running->begin, reply_len(running));
    else
        reply_null(out);
    reply_bulk_text(out, "engines");
    reply_map(out, 1);
    reply_bulk_text(out, "LUA");
    reply_map(out, 2);
    reply_bulk_text(out, "libraries_count");
    reply_integer(out, (int64_t)atomic_load(&functions->library_count));
    reply_bulk_text(out, "functions_count");
    reply_integer(out, (int64_t)atomic_load(&functions->function_count));
}

void cmd_function_stats(struct command_context *ctx)
{
    const uint32_t state = atomic_load(&ctx->shard->node->script);
    const struct reply *running = NULL;
    uint16_t count = 0;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (!parts && state & NODE_SCRIPT_FUNCTION) {
        scatter_ask(ctx, describe_function, NULL);
        return;
    }
    if (!parts && state & NODE_SCRIPT_BUSY) {
        reply_error(ctx->reply, busy_error(state));
        return;
    }
    for (uint16_t i = 0; parts && i < count; i++)
        if (reply_len(&parts[i].bytes) || parts[i].bytes.failed) running = &parts[i].bytes;
    if (running && running->failed) {
        command_out_of_memory(ctx);
        return;
    }
    functions_refresh(ctx->shard);
    reply_stats(ctx, running);
}
