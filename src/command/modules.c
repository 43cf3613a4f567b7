/* MODULE LIST. weft loads no modules, but names those that it has built in: clients look for them.
 * Tests: test/scripts/absent.script. */
#include "command/command.h"
#include "store/type/type.h"

static void reply_module(struct reply *reply, const char *name, unsigned version)
{
    reply_map(reply, 4);
    reply_bulk_text(reply, "name");
    reply_bulk_text(reply, name);
    reply_bulk_text(reply, "ver");
    reply_integer(reply, version);
    reply_bulk_text(reply, "path");
    reply_bulk_text(reply, "");
    reply_bulk_text(reply, "args");
    reply_empty_array(reply);
}

void cmd_module_list(struct command_context *ctx)
{
    const size_t head = reply_defer(ctx->reply, 1);
    uint64_t count = 1;
    for (int code = 0; code < ITEM_TYPE_COUNT; code++) {
        const struct value_type *type = value_type_of(code);
        if (!type->module_name) continue;
        reply_module(ctx->reply, type->module_name, type->module_version);
        count++;
    }
    reply_module(ctx->reply, "search", COMMAND_SEARCH_VERSION);
    reply_close_array(ctx->reply, head, count);
}
