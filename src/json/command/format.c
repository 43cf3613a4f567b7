/* The FORMAT option of JSON.GET and JSON.ARRPOP, by which a client of RESP3 gets values in place of text.
 * See call.h. */
#include "json/command/call.h"

enum json_format json_arg_format(struct json_call *call, int at, const char *text_name)
{
    if (command_arg_is(call->ctx, at, "EXPAND")) return JSON_EXPAND;
    if (command_arg_is(call->ctx, at, "EXPAND1")) return JSON_EXPAND_SCALARS;
    if (!command_arg_is(call->ctx, at, text_name)) json_fail(call, "ERR wrong reply format");
    return JSON_AS_TEXT;
}

static void reply_children(struct json_call *call, struct json_node node, bool is_object)
{
    struct reply *reply = call->ctx->reply;
    struct json_iter iter;
    struct json_child child;
    (is_object ? reply_map : reply_array)(reply, json_node_count(node));
    for (json_iter_begin(&iter, node, 0);
         json_charge(call, JSON_ITEM_WORK_BYTES) && json_iter_next(&iter, &child);) {
        if (is_object) reply_bulk_slice(reply, json_bytes_of(call, json_node_of_text(child.name)));
        json_reply_expanded(call, child.node, JSON_EXPAND);
    }
}

bool json_reply_expanded(struct json_call *call, struct json_node node, enum json_format format)
{
    struct reply *reply = call->ctx->reply;
    const enum json_kind kind = json_node_kind(node);
    const bool is_text = kind == JSON_STRING || json_kind_is_container(kind);
    if (format == JSON_AS_TEXT || (format == JSON_EXPAND_SCALARS && is_text)) return false;
    switch (kind) {
    case JSON_NULL: reply_null(reply); break;
    case JSON_BOOLEAN: reply_bool(reply, *json_text_of(call, node).ptr == 't'); break;
    case JSON_NUMBER: json_reply_number(reply, json_number_read(json_text_of(call, node))); break;
    case JSON_STRING: reply_bulk_slice(reply, json_bytes_of(call, node)); break;
    case JSON_ARRAY:
    case JSON_OBJECT: reply_children(call, node, kind == JSON_OBJECT); break;
    }
    return true;
}
