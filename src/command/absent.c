/* What weft answers for features that it does not have (yet): what a Redis answers that does not use them.
 * Clients and tools ask by routine (SCRIPT EXISTS, CLIENT TRACKING OFF, MODULE LIST) and shall not fail
 * over it. Each answer is true here: nobody can load a module. What
 * would begin to use a feature is refused. Whoever brings a feature takes its handlers from this file.
 * Tests: test/scripts/absent.script. */
#include "command/command.h"

static void empty(struct command_context *ctx)
{
    reply_empty_array(ctx->reply);
}

void cmd_module_list(struct command_context *ctx)
{
    empty(ctx);
}
