/* MODULE LIST. weft loads no modules, but names those whose types it has built in: clients look for them.
 * Tests: test/scripts/absent.script. */
#include "command/command.h"
#include "store/type/type.h"

void cmd_module_list(struct command_context *ctx)
{
    const size_t head = reply_defer(ctx->reply, 1);
    uint64_t count = 0;
    for (int code = 0; code < ITEM_TYPE_COUNT; code++) {
        const struct value_type *type = value_type_of(code);
        if (!type->module_name) continue;
        reply_map(ctx->reply, 4);
        reply_bulk_text(ctx->reply, "name");
        reply_bulk_text(ctx->reply, type->module_name);
        reply_bulk_text(ctx->reply, "ver");
        reply_integer(ctx->reply, type->module_version);
        reply_bulk_text(ctx->reply, "path");
        reply_bulk_text(ctx->reply, "");
        reply_bulk_text(ctx->reply, "args");
        reply_empty_array(ctx->reply);
        count++;
    }
    reply_close_array(ctx->reply, head, count);
}
