/* The CLIENT subcommands of client-side caching, which cannot be switched on yet. */
#include "command/command.h"

void cmd_client_caching(struct command_context *ctx)
{
    reply_error(ctx->reply,
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN "
                "or OPTOUT mode enabled");
}

/* An option of CLIENT TRACKING and its value, if it takes one. False: the error was replied. */
static bool skip_tracking_option(struct command_context *ctx, int *at)
{
    static const char *const flags[] = {"BCAST", "OPTIN", "OPTOUT", "NOLOOP"};
    for (size_t f = 0; f < sizeof flags / sizeof flags[0]; f++)
        if (command_arg_is(ctx, *at, flags[f])) return true;
    bool has_value = *at + 1 < ctx->argc;
    if (has_value && command_arg_is(ctx, *at, "PREFIX")) {
        ++*at;
        return true;
    }
    if (has_value && command_arg_is(ctx, *at, "REDIRECT")) {
        int64_t id;
        if (command_arg_int(ctx, ++*at, &id))
            reply_error(ctx->reply, "ERR client-side caching is not supported by weft yet");
        return false;
    }
    command_error_syntax(ctx);
    return false;
}

/* CLIENT TRACKING ON | OFF [options]: it is off. */
void cmd_client_tracking(struct command_context *ctx)
{
    for (int i = 3; i < ctx->argc; i++)
        if (!skip_tracking_option(ctx, &i)) return;
    if (command_arg_is(ctx, 2, "OFF"))
        reply_ok(ctx->reply);
    else if (command_arg_is(ctx, 2, "ON"))
        reply_error(ctx->reply, "ERR client-side caching is not supported by weft yet");
    else
        command_error_syntax(ctx);
}

void cmd_client_getredir(struct command_context *ctx)
{
    reply_integer(ctx->reply, -1);
}

void cmd_client_trackinginfo(struct command_context *ctx)
{
    struct reply *r = ctx->reply;
    reply_map(r, 3);
    reply_bulk_text(r, "flags");
    reply_set(r, 1);
    reply_bulk_text(r, "off");
    reply_bulk_text(r, "redirect");
    reply_integer(r, -1);
    reply_bulk_text(r, "prefixes");
    reply_empty_array(r);
}
