/* JSON.DEL, JSON.FORGET and JSON.CLEAR. Tests: test/blackbox/commands/json_test.py. */
#include "json/command/call.h"

/* As in Redis 8, a document goes with its last member or element. But where other nodes write too, that would
 * discard what they are adding. */
static bool removes_key(const struct json_call *call)
{
    uint32_t removed = 0;
    for (size_t i = 0; i < call->settled; i++) {
        const uint32_t depth = json_plan_at(call, i)->edit.location.depth;
        if (depth == 0) return true;
        removed += depth == 1;
    }
    return removed && !partition_peers(call->entry.partition) && removed == json_node_count(call->root.node);
}

static size_t delete_matches(struct json_call *call)
{
    if (!call->entry.item) {
        if (call->path.is_root) mutate_key_invalidate(&call->entry);
        return 0;
    }
    json_find(call);
    JSON_EACH_MATCH(match, call) {
        json_plan(call, (struct json_planned){.edit = {JSON_REMOVE, match->location, .count = 1}});
    }
    const size_t count = json_plan_settle(call);
    if (!call->error && removes_key(call)) {
        json_plan_discard(call, 0);
        CHECK(mutate_key_delete(&call->entry, RECORD_DELETED) == VALUE_OK);
        json_announce(call);
    }
    return count;
}

void cmd_json_del(struct command_context *ctx)
{
    struct json_call call;
    json_call_begin(&call, ctx, 3);
    if (json_arg_path(&call, 2) && json_open(&call, 1))
        reply_integer(ctx->reply, (int64_t)delete_matches(&call));
    json_call_end(&call);
}

void cmd_json_clear(struct command_context *ctx)
{
    struct json_call call;
    json_call_begin(&call, ctx, 3);
    json_find_targets(&call, 2);
    JSON_EACH_MATCH(match, &call) {
        const enum json_kind kind = json_node_kind(match->node);
        if (json_kind_is_container(kind) && json_charge(&call, match->node.text.len))
            json_plan_removal(&call, match->location, 0, json_node_count(match->node));
        else if (kind == JSON_NUMBER && json_number_read(json_text_of(&call, match->node)).real != 0)
            json_plan(&call, (struct json_planned){.edit = {JSON_SET, match->location, .text = SLICE("0")}});
    }
    reply_integer(ctx->reply, (int64_t)json_plan_settle(&call));
    json_call_end(&call);
}
