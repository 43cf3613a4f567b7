/* The JSON commands that reply one fact about each match, or with a legacy path about the first.
 * Tests: test/blackbox/commands/json_test.py. */
#include "json/command/call.h"

/* RedisJSON's commands differ in what is an error. NULL stands for a null reply. */
struct query {
    json_action *action;
    enum json_kind kind;
    const char *wrong_kind; /* with a legacy path; NULL if the action takes any kind */
    const char *no_match;   /* with a legacy path */
    const char *no_key, *no_key_legacy;
};

static void refuse(struct json_call *call, const char *error)
{
    if (error)
        json_fail(call, error);
    else
        reply_null(call->ctx->reply);
}

static void answer(struct json_call *call, const struct query *query, const void *arguments)
{
    const bool is_legacy = call->path.is_legacy;
    if (!call->entry.item) {
        refuse(call, is_legacy ? query->no_key_legacy : query->no_key);
        return;
    }
    if (!json_find(call)) return;
    if (!is_legacy) reply_array(call->ctx->reply, call->match_count);
    if (is_legacy && !call->match_count) refuse(call, query->no_match);
    JSON_EACH_MATCH(match, call) {
        if (query->wrong_kind && json_node_kind(match->node) != query->kind)
            refuse(call, is_legacy ? query->wrong_kind : NULL);
        else
            query->action(call, match, arguments);
        if (is_legacy) break;
    }
}

/* COMMAND key [path] */
static void run(struct command_context *ctx, struct query query)
{
    struct json_call call;
    json_call_begin(&call, ctx, 3);
    if (ctx->command->handler == cmd_json_type && ctx->reply->resp == 3) reply_array(ctx->reply, 1);
    if (json_arg_path(&call, 2) && json_open(&call, 1)) answer(&call, &query, NULL);
    json_call_end(&call);
}

/* ---- types and lengths ---- */

static void reply_type(struct json_call *call, const struct json_match *match, const void *arguments)
{
    static const char *const names[] = {[JSON_NULL] = "null",     [JSON_BOOLEAN] = "boolean",
                                        [JSON_NUMBER] = "number", [JSON_STRING] = "string",
                                        [JSON_ARRAY] = "array",   [JSON_OBJECT] = "object"};
    const enum json_kind kind = json_node_kind(match->node);
    const bool is_integer =
        kind == JSON_NUMBER && json_number_read(json_text_of(call, match->node)).is_integer;
    reply_bulk_text(call->ctx->reply, is_integer ? "integer" : names[kind]);
}

static void reply_length(struct json_call *call, const struct json_match *match, const void *arguments)
{
    if (!json_charge(call, match->node.text.len)) return;
    if (json_node_kind(match->node) == JSON_STRING)
        reply_integer(call->ctx->reply, (int64_t)json_node_string_len(match->node));
    else
        reply_integer(call->ctx->reply, json_node_count(match->node));
}

static void reply_names(struct json_call *call, const struct json_match *match, const void *arguments)
{
    struct json_iter iter;
    struct json_child child;
    json_charge(call, match->node.text.len);
    reply_array(call->ctx->reply, json_node_count(match->node));
    for (json_iter_begin(&iter, match->node, 0); json_iter_next(&iter, &child);)
        reply_bulk_slice(call->ctx->reply, json_bytes_of(call, json_node_of_text(child.name)));
}

void cmd_json_type(struct command_context *ctx)
{
    run(ctx, (struct query){.action = reply_type});
}

void cmd_json_strlen(struct command_context *ctx)
{
    run(ctx, (struct query){reply_length, JSON_STRING, JSON_EXPECTED("string"), .no_match = JSON_NO_PATH,
                            .no_key = JSON_NO_KEY});
}

void cmd_json_arrlen(struct command_context *ctx)
{
    run(ctx, (struct query){reply_length, JSON_ARRAY, JSON_NO_PATH " or not an array",
                            .no_match = JSON_NO_PATH, .no_key = JSON_NO_KEY});
}

void cmd_json_objlen(struct command_context *ctx)
{
    run(ctx, (struct query){reply_length, JSON_OBJECT, JSON_EXPECTED("object"),
                            .no_key = JSON_NO_PATH " or not an object"});
}

void cmd_json_objkeys(struct command_context *ctx)
{
    run(ctx,
        (struct query){reply_names, JSON_OBJECT, JSON_NO_PATH " or not an object", .no_key = JSON_NO_KEY});
}

/* ---- JSON.RESP ---- */

static void reply_tree(struct json_call *call, const struct json_match *match, const void *arguments)
{
    struct reply *reply = call->ctx->reply;
    const struct json_node node = match->node;
    const enum json_kind kind = json_node_kind(node);
    switch (kind) {
    case JSON_NULL: reply_null(reply); return;
    case JSON_BOOLEAN: reply_status(reply, *json_text_of(call, node).ptr == 't' ? "true" : "false"); return;
    case JSON_NUMBER: json_reply_number(reply, json_number_read(json_text_of(call, node))); return;
    case JSON_STRING: reply_bulk_slice(reply, json_bytes_of(call, node)); return;
    case JSON_ARRAY:
    case JSON_OBJECT: break;
    }
    struct json_iter iter;
    struct json_child child;
    reply_array(reply, 1 + (uint64_t)json_node_count(node) * (kind == JSON_OBJECT ? 2 : 1));
    reply_status(reply, kind == JSON_OBJECT ? "{" : "[");
    for (json_iter_begin(&iter, node, 0);
         json_charge(call, JSON_ITEM_WORK_BYTES) && json_iter_next(&iter, &child);) {
        if (kind == JSON_OBJECT) reply_bulk_slice(reply, json_bytes_of(call, json_node_of_text(child.name)));
        reply_tree(call, &(struct json_match){.node = child.node}, NULL);
    }
}

void cmd_json_resp(struct command_context *ctx)
{
    run(ctx, (struct query){reply_tree, .no_match = JSON_NO_PATH});
}

/* ---- JSON.ARRINDEX ---- */

struct search {
    struct json_parsed value;
    int64_t start, stop;
};

/* The order of members does not matter, but 1 is not 1.0. */
static bool is_equal(struct json_call *call, struct json_node stored, struct json_node wanted)
{
    const enum json_kind kind = json_node_kind(wanted);
    if (!json_charge(call, JSON_ITEM_WORK_BYTES) || json_node_kind(stored) != kind) return false;
    if (!json_kind_is_container(kind)) return slice_equal(json_text_of(call, stored), wanted.text);
    if (!stored.group && stored.text.len != wanted.text.len) return false;
    struct json_iter ours, theirs;
    struct json_child found, child;
    json_iter_begin(&ours, stored, 0);
    for (json_iter_begin(&theirs, wanted, 0); json_iter_next(&theirs, &child);) {
        if (!json_charge(call, child.node.text.len) || !json_iter_next(&ours, &found)) return false;
        const bool is_elsewhere = kind == JSON_OBJECT && !slice_equal(found.name, child.name);
        if (is_elsewhere && !json_node_member(stored, child.name, &found)) return false;
        if (!is_equal(call, found.node, child.node)) return false;
    }
    return !json_iter_next(&ours, &found);
}

static void reply_index(struct json_call *call, const struct json_match *match, const void *arguments)
{
    const struct search *search = arguments;
    const uint32_t count = json_node_count(match->node);
    const int64_t stop = search->stop > 0 ? search->stop : count + search->stop;
    struct json_iter iter;
    struct json_child child;
    int64_t index = -1;
    json_iter_begin(&iter, match->node, json_nearest_index(search->start, count));
    while (index < 0 && json_iter_next(&iter, &child) && child.index < stop &&
           json_charge(call, child.node.text.len))
        if (is_equal(call, child.node, json_node_of_text(search->value.text))) index = child.index;
    reply_integer(call->ctx->reply, index);
}

void cmd_json_arrindex(struct command_context *ctx)
{
    const struct query query = {reply_index,
                                JSON_ARRAY,
                                JSON_EXPECTED("array"),
                                .no_match = JSON_NO_PATH,
                                .no_key = JSON_NO_PATH,
                                .no_key_legacy = JSON_NO_PATH};
    struct json_call call;
    struct search search = {0};
    json_call_begin(&call, ctx, 6);
    if (json_arg_path(&call, 2) && json_arg_value(&call, 3, &search.value) &&
        json_arg_int(&call, 4, &search.start) && json_arg_int(&call, 5, &search.stop) && json_open(&call, 1))
        answer(&call, &query, &search);
    json_call_end(&call);
}

/* ---- JSON.DEBUG ---- */

static void add_length(void *sum, struct slice piece)
{
    *(size_t *)sum += piece.len;
}

static void reply_memory(struct json_call *call, const struct json_match *match, const void *arguments)
{
    size_t bytes = 0;
    if (call->path.is_root)
        bytes = entry_memory(&call->entry);
    else
        json_node_stream(match->node, add_length, &bytes);
    json_charge(call, bytes);
    reply_integer(call->ctx->reply, (int64_t)bytes);
}

void cmd_json_debug_memory(struct command_context *ctx)
{
    struct json_call call;
    json_call_begin(&call, ctx, 4);
    if (json_arg_path(&call, 3) && json_open(&call, 2)) {
        if (call.entry.item)
            answer(&call, &(struct query){reply_memory, .no_match = JSON_NO_PATH}, NULL);
        else if (call.path.is_legacy)
            reply_integer(ctx->reply, 0);
        else
            reply_empty_array(ctx->reply);
    }
    json_call_end(&call);
}

void cmd_json_debug_help(struct command_context *ctx)
{
    static const char *const help[] = {
        "MEMORY <key> [<path>]", "    Return the bytes of the document, or of the text of each match.", NULL};
    command_reply_help(ctx, help);
}
