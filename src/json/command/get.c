/* JSON.GET and JSON.MGET, which write JSON text straight into the reply.
 * Tests: test/blackbox/commands/json_test.py. */
#include "json/command/call.h"

struct printer {
    struct json_call *call;
    struct slice indent, newline, space;
    unsigned depth;
    enum json_format format;
    bool has_path; /* so far among the arguments */
};

static void put(void *context, struct slice piece)
{
    struct json_call *call = ((struct printer *)context)->call;
    if (json_charge(call, piece.len)) reply_raw(call->ctx->reply, piece.ptr, piece.len);
}

static void break_line(struct printer *printer)
{
    if (printer->newline.len) put(printer, printer->newline);
    for (unsigned i = 0; printer->indent.len && i < printer->depth; i++) put(printer, printer->indent);
}

static void open_container(struct printer *printer, enum json_kind kind)
{
    put(printer, kind == JSON_ARRAY ? SLICE("[") : SLICE("{"));
    printer->depth++;
}

static void begin_item(struct printer *printer, size_t index, struct slice name)
{
    if (index) put(printer, SLICE(","));
    break_line(printer);
    if (!name.len) return;
    put(printer, name);
    put(printer, SLICE(":"));
    put(printer, printer->space);
}

static void close_container(struct printer *printer, enum json_kind kind, size_t count)
{
    printer->depth--;
    if (count) break_line(printer);
    put(printer, kind == JSON_ARRAY ? SLICE("]") : SLICE("}"));
}

static void print_value(struct printer *printer, struct json_node node)
{
    const enum json_kind kind = json_node_kind(node);
    const bool is_compact = !printer->indent.len && !printer->newline.len && !printer->space.len;
    if (is_compact || !json_kind_is_container(kind)) {
        json_node_stream(node, put, printer);
        return;
    }
    struct json_iter iter;
    struct json_child child;
    size_t count = 0;
    open_container(printer, kind);
    for (json_iter_begin(&iter, node, 0); !printer->call->error && json_iter_next(&iter, &child);) {
        begin_item(printer, count++, child.name);
        print_value(printer, child.node);
    }
    close_container(printer, kind, count);
}

static void print_matches(struct printer *printer, bool is_legacy)
{
    struct json_call *call = printer->call;
    if (!is_legacy) {
        open_container(printer, JSON_ARRAY);
        JSON_EACH_MATCH(match, call) {
            begin_item(printer, (size_t)(match - call->matches), SLICE(""));
            print_value(printer, match->node);
        }
        close_container(printer, JSON_ARRAY, call->match_count);
    } else if (call->match_count) {
        print_value(printer, call->matches->node);
    } else {
        json_fail(call, JSON_NO_PATH);
    }
}

static void reply_matches(struct printer *printer)
{
    const struct json_call *call = printer->call;
    struct reply *reply = call->ctx->reply;
    /* If the guess has as many digits as the length, the text need not be moved. */
    size_t guess = call->path.is_legacy ? 0 : 2;
    if (call->match_count)
        guess += call->matches->node.group ? call->input_bytes : call->matches->node.text.len;
    const size_t header_at = reply_defer(reply, guess), text_at = reply_len(reply);
    print_matches(printer, call->path.is_legacy);
    json_close_bulk(reply, header_at, text_at);
}

/* Options may stand anywhere. Takes those from `at` on, and returns the index of the next path, or argc. */
static int next_path(struct printer *printer, int at)
{
    const struct command_context *ctx = printer->call->ctx;
    for (; at < ctx->argc; at++) {
        if (command_arg_is(ctx, at, "NOESCAPE")) continue;
        if (command_arg_is(ctx, at, "FORMAT") && at + 1 < ctx->argc) {
            /* In RESP2, RedisJSON ignores one that follows a path. */
            if (ctx->reply->resp != 3 && !printer->has_path)
                json_fail(printer->call, JSON_FORMAT_NEEDS_RESP3);
            printer->format = json_arg_format(printer->call, ++at, "STRING");
            continue;
        }
        struct slice *option = command_arg_is(ctx, at, "INDENT")    ? &printer->indent
                               : command_arg_is(ctx, at, "NEWLINE") ? &printer->newline
                               : command_arg_is(ctx, at, "SPACE")   ? &printer->space
                                                                    : NULL;
        if (!option) break;
        if (at + 1 < ctx->argc)
            *option = ctx->argv[++at];
        else
            json_fail_arity(printer->call);
    }
    printer->has_path = true;
    return at;
}

static void reply_expanded_matches(struct printer *printer)
{
    struct json_call *call = printer->call;
    struct reply *reply = call->ctx->reply;
    if (!json_find(call)) return;
    reply_array(reply, call->match_count);
    JSON_EACH_MATCH(match, call) {
        if (json_reply_expanded(call, match->node, printer->format)) continue;
        const size_t header_at = reply_defer(reply, match->node.text.len), text_at = reply_len(reply);
        print_value(printer, match->node);
        json_close_bulk(reply, header_at, text_at);
    }
}

/* Each path has its own budget, so many searches of a large document are limited here. */
static void charge_search(struct json_call *call)
{
    if (!call->path.is_static) json_charge(call, call->input_bytes / JSON_WORK_FACTOR);
}

/* An array with the matches of each path. */
static void reply_expanded_paths(struct printer *printer, size_t path_count)
{
    struct json_call *call = printer->call;
    struct printer skipper = {.call = call};
    reply_array(call->ctx->reply, path_count ? path_count : 1);
    if (!path_count) reply_expanded_matches(printer);
    for (int at = next_path(&skipper, 2); at < call->ctx->argc && json_arg_path(call, at);
         at = next_path(&skipper, at + 1)) {
        charge_search(call);
        reply_expanded_matches(printer);
    }
}

/* An object with a member for each distinct path. */
static void reply_paths(struct printer *printer, size_t path_count, bool is_legacy)
{
    struct json_call *call = printer->call;
    const struct command_context *ctx = call->ctx;
    struct printer skipper = {.call = call};
    struct slice *printed = json_allocate(call, path_count * sizeof *printed);
    size_t count = 0;
    if (!printed) return;
    const size_t header_at = reply_defer(ctx->reply, 0), text_at = reply_len(ctx->reply);
    open_container(printer, JSON_OBJECT);
    for (int at = next_path(&skipper, 2); at < ctx->argc && !call->error; at = next_path(&skipper, at + 1)) {
        size_t same = 0;
        while (same < count && !slice_equal(printed[same], ctx->argv[at])) same++;
        if (!json_charge(call, same) || same < count || !json_arg_path(call, at)) continue;
        charge_search(call);
        buffer_clear(&call->scratch);
        if (!json_quote(ctx->argv[at], &call->scratch)) json_fail(call, "ERR the path is not UTF-8");
        if (call->scratch.failed) json_fail_memory(call);
        begin_item(printer, count, (struct slice){call->scratch.begin, buffer_len(&call->scratch)});
        printed[count++] = ctx->argv[at];
        if (json_find(call)) print_matches(printer, is_legacy);
    }
    close_container(printer, JSON_OBJECT, count);
    json_close_bulk(ctx->reply, header_at, text_at);
}

void cmd_json_get(struct command_context *ctx)
{
    struct json_call call;
    struct printer printer = {.call = &call};
    size_t path_count = 0;
    bool is_legacy = true;
    json_call_begin(&call, ctx, 0);
    for (int at = next_path(&printer, 2); at < ctx->argc; at = next_path(&printer, at + 1), path_count++)
        is_legacy &= json_arg_path(&call, at) && call.path.is_legacy;
    if (!path_count) json_arg_path(&call, ctx->argc);
    if (!json_open(&call, 1) || !call.entry.item)
        reply_null(ctx->reply);
    else if (printer.format != JSON_AS_TEXT && ctx->reply->resp == 3)
        reply_expanded_paths(&printer, path_count);
    else if (path_count > 1)
        reply_paths(&printer, path_count, is_legacy);
    else if (json_find(&call))
        reply_matches(&printer);
    json_call_end(&call);
}

void cmd_json_mget(struct command_context *ctx)
{
    struct json_call call;
    struct printer printer = {.call = &call};
    json_call_begin(&call, ctx, 0);
    json_arg_path(&call, ctx->argc - 1);
    reply_array(ctx->reply, (uint64_t)ctx->argc - 2);
    for (int at = 1; at < ctx->argc - 1 && !call.error; at++) {
        const bool is_document = json_open(&call, at) && call.entry.item;
        call.error = NULL; /* a key of another type counts as absent */
        if (is_document && json_find(&call) && (call.match_count || !call.path.is_legacy))
            reply_matches(&printer);
        else
            reply_null(ctx->reply);
    }
    json_call_end(&call);
}
