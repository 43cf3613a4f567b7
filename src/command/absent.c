/* What weft answers for features that it does not have (yet): what a Redis answers that does not use them.
 * Clients and tools ask by routine (SCRIPT EXISTS, CLIENT TRACKING OFF, MODULE LIST) and shall not fail
 * over it. Each answer is true here: nobody can load a library. What
 * would begin to use a feature is refused. Whoever brings a feature takes its handlers from this file.
 * Tests: test/scripts/absent.script. */
#include "command/command.h"

static void empty(struct command_context *ctx)
{
    reply_empty_array(ctx->reply);
}

static void zero(struct command_context *ctx)
{
    reply_integer(ctx->reply, 0);
}

/* ---- functions ---- */

static void flush(struct command_context *ctx, const char *error)
{
    bool known = ctx->argc == 2 ||
                 (ctx->argc == 3 && (command_arg_is(ctx, 2, "SYNC") || command_arg_is(ctx, 2, "ASYNC")));
    if (known)
        reply_ok(ctx->reply);
    else
        reply_error(ctx->reply, error);
}
void cmd_function_flush(struct command_context *ctx)
{
    flush(ctx, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
}

/* FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE] */
void cmd_function_list(struct command_context *ctx)
{
    bool named = false, code = false;
    for (int i = 2; i < ctx->argc; i++) {
        if (!code && command_arg_is(ctx, i, "WITHCODE")) {
            code = true;
        } else if (!named && command_arg_is(ctx, i, "LIBRARYNAME")) {
            named = true;
            if (++i < ctx->argc) continue;
            reply_error(ctx->reply, "ERR library name argument was not given");
            return;
        } else {
            reply_errorf(ctx->reply, "ERR Unknown argument %.*s", (int)ctx->argv[i].len, ctx->argv[i].ptr);
            return;
        }
    }
    empty(ctx);
}

void cmd_function_stats(struct command_context *ctx)
{
    struct reply *r = ctx->reply;
    reply_map(r, 2);
    reply_bulk_text(r, "running_script");
    reply_null(r);
    reply_bulk_text(r, "engines");
    reply_map(r, 1);
    reply_bulk_text(r, "LUA");
    reply_map(r, 2);
    reply_bulk_text(r, "libraries_count");
    zero(ctx);
    reply_bulk_text(r, "functions_count");
    zero(ctx);
}

void cmd_module_list(struct command_context *ctx)
{
    empty(ctx);
}
