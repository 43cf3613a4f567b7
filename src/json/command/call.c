/* The arguments, matches, memory and errors of a JSON command. See call.h. */
#include "json/command/call.h"
#include "command/room.h"

#include <stdio.h>
#include <stdlib.h>

#define BLOCK_BYTES 992

struct json_block {
    struct json_block *next;
    size_t spare;
    char bytes[];
};

/* Errors that command.h words. */
static const char no_memory[] = "memory", wrong_arity[] = "arity";

void json_call_begin(struct json_call *call, struct command_context *ctx, int argc_max)
{
    memset(call, 0, offsetof(struct json_call, root));
    call->ctx = ctx;
    call->reply_start = reply_len(ctx->reply);
    for (int i = 0; i < ctx->argc; i++) call->request_bytes += ctx->argv[i].len + sizeof(struct slice);
    call->input_bytes = call->request_bytes;
    /* RedisJSON ignores surplus arguments, and passes them to its replicas. */
    if (argc_max && ctx->argc > argc_max && !ctx->obeys) json_fail_arity(call);
}

void json_call_end(struct json_call *call)
{
    if (json_plan_count(call)) json_plan_apply(call);
    if (call->error) {
        reply_take_back(call->ctx->reply, call->reply_start);
        if (call->error == no_memory)
            command_out_of_memory(call->ctx);
        else if (call->error == wrong_arity)
            command_error_arity(call->ctx);
        else
            reply_error(call->ctx->reply, call->error);
    }
    if (call->has_path) json_path_free(&call->path);
    struct buffer *const buffers[] = {&call->found, &call->edits, &call->scratch, &call->unquoted};
    for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
        if (buffers[i]->begin) buffer_free(buffers[i]);
    for (struct json_block *next; call->blocks; call->blocks = next) {
        next = call->blocks->next;
        free(call->blocks);
    }
}

/* ---- errors and limits ---- */

bool json_fail(struct json_call *call, const char *error)
{
    if (!call->error) call->error = error;
    return false;
}

bool json_fail_arity(struct json_call *call)
{
    return json_fail(call, wrong_arity);
}

bool json_fail_memory(struct json_call *call)
{
    return json_fail(call, no_memory);
}

bool json_fail_absent(struct json_call *call, const char *error)
{
    /* If this node has evicted the key, its peers must not keep a version without the write. */
    const struct command_context *ctx = call->ctx;
    if (ctx->env->peers && ctx->config->maxmemory_bytes && !ctx->obeys) mutate_key_miss(&call->entry);
    return json_fail(call, error);
}

static bool fail_because(struct json_call *call, const char *cause)
{
    if (!call->error) snprintf(call->error_text, sizeof call->error_text, "ERR %s", cause);
    return json_fail(call, call->error_text);
}

static bool fail_path(struct json_call *call)
{
    return call->path.is_out_of_memory ? json_fail_memory(call) : fail_because(call, call->path.error);
}

bool json_has_room(struct json_call *call, uint64_t more_bytes)
{
    const uint64_t held = buffer_len(&call->found) + buffer_len(&call->edits) + call->block_bytes +
                          reply_len(call->ctx->reply) - call->reply_start + more_bytes;
    const uint64_t granted = call->request_bytes + call->largest_bytes;
    return held <= granted || command_has_room(call->ctx, held - granted) || json_fail_memory(call);
}

bool json_charge(struct json_call *call, uint64_t work_bytes)
{
    call->work_bytes += work_bytes;
    if (call->work_bytes > JSON_ALLOWANCE_BYTES + JSON_WORK_FACTOR * call->input_bytes && !call->ctx->obeys)
        json_fail(call, "ERR the matches or the reply are too large: over 64 MB plus 16 times the document");
    return !call->error && (call->work_bytes <= ROOM_UNCHECKED_BYTES || json_has_room(call, 0));
}

void *json_allocate(struct json_call *call, size_t bytes)
{
    bytes = (bytes + 7) & ~(size_t)7;
    call->block_bytes += bytes;
    if (!json_charge(call, bytes)) return NULL;
    if (!call->blocks || call->blocks->spare < bytes) {
        const size_t capacity = bytes > BLOCK_BYTES ? bytes : BLOCK_BYTES;
        struct json_block *block = malloc(sizeof *block + capacity);
        if (!block) {
            json_fail_memory(call);
            return NULL;
        }
        *block = (struct json_block){call->blocks, capacity};
        call->blocks = block;
    }
    call->blocks->spare -= bytes;
    return call->blocks->bytes + call->blocks->spare;
}

struct slice json_keep(struct json_call *call, const void *bytes, size_t len)
{
    char *copy = len ? json_allocate(call, len) : NULL;
    return copy ? (struct slice){memcpy(copy, bytes, len), len} : (struct slice){0};
}

/* ---- arguments ---- */

bool json_arg_path(struct json_call *call, int at)
{
    if (call->error) return false;
    if (call->has_path) json_path_free(&call->path);
    call->has_path = true;
    const struct slice text = at < call->ctx->argc ? call->ctx->argv[at] : SLICE(".");
    return (json_path_compile(&call->path, text) &&
            (!call->ctx->obeys_valkey || json_path_adapt_to_valkey(&call->path, text))) ||
           fail_path(call);
}

bool json_arg_value(struct json_call *call, int at, struct json_parsed *value)
{
    if (call->error) return false;
    const struct slice input = call->ctx->argv[at];
    buffer_clear(&call->scratch);
    if (!json_parse(input, &call->scratch, value))
        return call->scratch.failed ? json_fail_memory(call) : fail_because(call, value->error);
    const bool is_in_request = (uintptr_t)value->text.ptr - (uintptr_t)input.ptr < input.len;
    if (!is_in_request) value->text = json_keep(call, value->text.ptr, value->text.len);
    return !call->error;
}

bool json_arg_int(struct json_call *call, int at, int64_t *number)
{
    const struct slice *argv = call->ctx->argv;
    if (at < call->ctx->argc && !number_parse_i64(argv[at].ptr, argv[at].len, number))
        json_fail(call, "ERR Couldn't parse as integer");
    return !call->error;
}

/* ---- the document ---- */

bool json_open(struct json_call *call, int key_at)
{
    const struct command_context *ctx = call->ctx;
    if (call->error) return false;
    call->key_at = key_at;
    const bool writes = ctx->command->flags & COMMAND_WRITE;
    if (!(writes ? command_open : command_open_read)(ctx, key_at, &call->entry)) return true;
    if (item_type(call->entry.item) != ITEM_JSON)
        return json_fail(call, "WRONGTYPE Existing key has wrong Redis type");
    call->root = (struct json_match){.node = json_node_root(&call->entry.value)};
    const uint64_t bytes = call->root.node.group ? entry_memory(&call->entry) : call->root.node.text.len;
    call->input_bytes += bytes;
    if (bytes > call->largest_bytes) call->largest_bytes = bytes;
    return true;
}

static bool add_match(void *context, struct json_node node, struct json_location location)
{
    struct json_call *call = context;
    struct json_match match = {.node = node};
    if (call->ctx->command->flags & COMMAND_WRITE) {
        const void *indexes = json_keep(call, location.indexes, location.depth * sizeof(uint32_t)).ptr;
        match.location = (struct json_location){indexes, location.depth};
    }
    buffer_append(&call->found, &match, sizeof match);
    return call->found.failed ? json_fail_memory(call) : json_charge(call, sizeof match);
}

static bool list_matches(struct json_call *call, typeof(json_path_evaluate) *evaluate)
{
    buffer_clear(&call->found);
    if (!call->error && !evaluate(&call->path, call->root.node, add_match, call)) fail_path(call);
    call->matches = (const void *)call->found.begin;
    call->match_count = buffer_len(&call->found) / sizeof *call->matches;
    return !call->error;
}

bool json_find(struct json_call *call)
{
    if (call->error || !call->path.is_root)
        return list_matches(call, json_path_evaluate) &&
               (!json_obeys_redis(call) || !(call->ctx->command->flags & COMMAND_WRITE) ||
                json_refuse_overlap(call, JSON_REPEATED));
    call->matches = &call->root;
    call->match_count = 1;
    return true;
}

bool json_find_missing(struct json_call *call)
{
    return list_matches(call, json_path_evaluate_missing);
}

bool json_find_targets(struct json_call *call, int path_at)
{
    if (!json_arg_path(call, path_at) || !json_open(call, 1)) return false;
    return call->entry.item ? json_find(call) : json_fail_absent(call, JSON_NO_KEY);
}

struct slice json_text_of(struct json_call *call, struct json_node node)
{
    const struct slice text = json_node_text(node, &call->scratch);
    if (call->scratch.failed) json_fail_memory(call);
    json_charge(call, text.len);
    return text;
}

struct slice json_bytes_of(struct json_call *call, struct json_node string)
{
    const struct slice bytes = json_unquote(json_text_of(call, string), &call->unquoted);
    if (call->unquoted.failed) json_fail_memory(call);
    return bytes;
}

/* ---- replies ---- */

void json_close_bulk(struct reply *reply, size_t header_at, size_t text_at)
{
    reply_close_header(reply, header_at, '$', reply_len(reply) - text_at);
    REPLY_RAW_LITERAL(reply, "\r\n");
}

void json_reply_number(struct reply *reply, struct json_number number)
{
    if (number.is_integer && number.integer <= INT64_MAX)
        reply_integer(reply, (int64_t)number.integer);
    else
        reply_double(reply, number.real);
}
