/* JSON.DEL, JSON.FORGET and JSON.CLEAR. Tests: test/blackbox/commands/json_test.py. */
#include "json/command/call.h"

/* As in Redis 8, a document goes with its last member or element. Not so in valkey-json, nor where other
 * nodes write too: that would discard what they are adding. */
static bool removes_key(const struct json_call *call)
{
    uint32_t removed = 0;
    for (size_t i = 0; i < call->settled; i++) {
        const uint32_t depth = json_plan_at(call, i)->edit.location.depth;
        if (depth == 0) return true;
        removed += depth == 1;
    }
    return removed && !call->ctx->obeys_valkey && !partition_peers(call->entry.partition) &&
           removed == json_node_count(call->root.node);
}

static size_t delete_matches(struct json_call *call)
{
    if (!call->entry.item) {
        if (call->path.is_root) mutate_key_invalidate(&call->entry);
        return 0;
    }
    json_find(call);
    JSON_EACH_MATCH(match, call) {
        /* Only in valkey-json can a filter match the root, which then stays. */
        if (!match->location.depth && !call->path.is_root) continue;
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

/* Its text is empty if the value stays. */
static struct slice find_cleared(struct json_call *call, struct json_node scalar)
{
    const bool is_valkey = call->ctx->obeys_valkey;
    const enum json_kind kind = json_node_kind(scalar);
    if (kind == JSON_NUMBER) {
        const struct json_number number = json_number_read(json_text_of(call, scalar));
        return number.real == 0 ? SLICE("") : is_valkey && !number.is_integer ? SLICE("0.0") : SLICE("0");
    }
    if (!is_valkey || kind == JSON_NULL) return SLICE("");
    return kind == JSON_STRING ? SLICE("\"\"") : SLICE("false");
}

void cmd_json_clear(struct command_context *ctx)
{
    struct json_call call;
    json_call_begin(&call, ctx, 3);
    json_find_targets(&call, 2);
    JSON_EACH_MATCH(match, &call) {
        if (json_kind_is_container(json_node_kind(match->node))) {
            if (json_charge(&call, match->node.text.len))
                json_plan_removal(&call, match->location, 0, json_node_count(match->node));
            continue;
        }
        const struct slice text = find_cleared(&call, match->node);
        if (text.len)
            json_plan(&call, (struct json_planned){.edit = {JSON_SET, match->location, .text = text}});
    }
    reply_integer(ctx->reply, (int64_t)json_plan_settle(&call));
    json_call_end(&call);
}
