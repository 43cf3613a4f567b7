/* LOAD. Each subcommand runs on shard 0, with a copy of its arguments. See loader.h. */
#include "load/loader.h"

#include "base/number.h"
#include "load/primary/primary.h"
#include "shard/disk_wait.h"

#define ARGS_MAX      12
#define PIECE_MAX     (16U << 20)
#define STATUS_FIELDS 16
#define SYNTAX_ERROR  "syntax error"
#define NO_NUMBER     "value is not an integer or out of range"

struct load_call;

/* Returns why it is refused, or NULL. If it writes no reply, that is OK. */
typedef const char *load_handler(struct loader *loader, const struct load_call *call, struct reply *reply);

struct load_call {
    load_handler *handler;
    int64_t asked_us; /* monotonic */
    int argc;
    struct slice argv[ARGS_MAX];
    char bytes[];
};

/* ---- to shard 0 and back ---- */

static load_handler stage, start;

static void run(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct load_call *call = argument;
    if (shard_index(shard) != 0) return;
    struct loader *loader = loader_of(shard);
    const bool checks_room = call->handler == stage || call->handler == start;
    const bool waits = loader && checks_room && !loader_measure_disk(loader, call->asked_us);
    const char *why = loader && !waits ? call->handler(loader, call, &part->bytes) : "out of memory";
    if (waits || why == loader_upload_waits) {
        disk_wait(part, run);
        return;
    }
    part->numbers[0] = why != NULL;
    if (why)
        reply_raw(&part->bytes, why, strlen(why) + 1);
    else if (!reply_len(&part->bytes))
        reply_ok(&part->bytes);
}

static void answer(struct command_context *ctx, const struct scatter_part *part)
{
    const char *bytes = part->bytes.begin;
    if (part->bytes.failed)
        command_out_of_memory(ctx);
    else if (part->numbers[0])
        reply_errorf(ctx->reply, "%s%s", loader_is_temporary(bytes) ? "" : "ERR ", bytes);
    else
        reply_raw(ctx->reply, bytes, reply_len(&part->bytes));
}

static void ask(struct command_context *ctx, load_handler *handler)
{
    size_t bytes = 0;
    for (int i = 0; i < ctx->argc; i++) {
        bytes += ctx->argv[i].len;
        if (i < ARGS_MAX && ctx->argv[i].len <= PIECE_MAX) continue;
        reply_error(ctx->reply,
                    i < ARGS_MAX ? "ERR an argument of LOAD has at most 16 MiB" : "ERR " SYNTAX_ERROR);
        return;
    }
    struct load_call *call = scatter_argument(ctx, sizeof *call + bytes);
    if (!call) return;
    call->handler = handler;
    call->asked_us = shard_monotonic_us(ctx->shard);
    for (char *at = call->bytes; call->argc < ctx->argc; at += call->argv[call->argc++].len) {
        const struct slice word = ctx->argv[call->argc];
        call->argv[call->argc] = (struct slice){memcpy(at, word.ptr, word.len), word.len};
    }
    scatter_ask(ctx, run, call);
}

static void serve(struct command_context *ctx, load_handler *handler)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (parts)
        answer(ctx, &parts[0]);
    else
        ask(ctx, handler);
}

/* ---- the subcommands ---- */

static bool parse_count(struct slice word, uint64_t *count)
{
    int64_t number;
    if (!number_parse_i64(word.ptr, word.len, &number) || number < 0) return false;
    *count = (uint64_t)number;
    return true;
}

static const char *stage_source(struct loader *loader, const struct load_call *call)
{
    uint64_t bytes;
    if (slice_is_word(call->argv[2], "primary"))
        return loader_stage_primary(loader, call->argv + 3, call->argc - 3);
    if (slice_is_word(call->argv[2], "archive") && call->argc == 4)
        return loader_stage_archive(loader, call->argv[3]);
    if (slice_is_word(call->argv[2], "upload") && call->argc == 4)
        return parse_count(call->argv[3], &bytes) && bytes ? loader_stage_upload(loader, bytes) : NO_NUMBER;
    return SYNTAX_ERROR;
}

static const char *stage(struct loader *loader, const struct load_call *call, struct reply *reply)
{
    const char *why = stage_source(loader, call);
    if (!why) reply_integer(reply, (int64_t)loader->id);
    return why;
}

static const char *data(struct loader *loader, const struct load_call *call, struct reply *reply)
{
    uint64_t id;
    uint64_t offset;
    if (!parse_count(call->argv[2], &id) || !parse_count(call->argv[3], &offset)) return NO_NUMBER;
    const char *why = loader_upload(loader, id, offset, call->argv[4]);
    if (!why) reply_integer(reply, (int64_t)loader->file.bytes);
    return why;
}

static const char *start(struct loader *loader, const struct load_call *call, struct reply *reply)
{
    uint64_t id;
    return parse_count(call->argv[2], &id) ? loader_start(loader, id) : NO_NUMBER;
}

static const char *abort_load(struct loader *loader, const struct load_call *call, struct reply *reply)
{
    return loader_abort(loader);
}

static const char *finish(struct loader *loader, const struct load_call *call, struct reply *reply)
{
    return loader_finish_primary(loader, call->argv + 2, call->argc - 2);
}

static const char *resume(struct loader *loader, const struct load_call *call, struct reply *reply)
{
    return loader_resume_primary(loader, call->argv + 2, call->argc - 2);
}

static const char *report(struct loader *loader, const struct load_call *call, struct reply *reply)
{
    static const char *const accesses[LOAD_ACCESSES] = {"all", "reads", "none"};
    const struct loader_target *target = loader_find_target(loader->shard);
    struct loader_status status;
    if (shard_has_mode(loader->shard, SHARD_LOADING)) return LOADER_IS_STARTING;
    loader_describe(loader, &status);
    reply_map(reply, STATUS_FIELDS);
    reply_field_text(reply, "state", status.state);
    reply_field_integer(reply, "id", (int64_t)status.id);
    reply_field_integer(reply, "number", (int64_t)status.number);
    reply_field_integer(reply, "node", (int64_t)status.node);
    reply_field_text(reply, "source", status.source);
    reply_field_integer(reply, "bytes", (int64_t)status.bytes);
    reply_field_integer(reply, "total_bytes", (int64_t)status.total_bytes);
    reply_field_integer(reply, "keys", (int64_t)status.keys);
    reply_field_integer(reply, "total_keys", (int64_t)status.total_keys);
    reply_field_text(reply, "replid", status.replid);
    reply_field_integer(reply, "offset", status.offset);
    reply_field_integer(reply, "durable_offset", status.durable_offset);
    reply_field_integer(reply, "can_follow", target->can_follow);
    reply_field_text(reply, "access", accesses[load_state_access(shard_node(loader->shard))]);
    reply_field_text(reply, "waits_for", status.waits_for);
    reply_field_text(reply, "error", status.error);
    return NULL;
}

void cmd_load_stage(struct command_context *ctx)
{
    serve(ctx, stage);
}

void cmd_load_data(struct command_context *ctx)
{
    serve(ctx, data);
}

void cmd_load_start(struct command_context *ctx)
{
    serve(ctx, start);
}

void cmd_load_abort(struct command_context *ctx)
{
    serve(ctx, abort_load);
}

void cmd_load_status(struct command_context *ctx)
{
    serve(ctx, report);
}

void cmd_load_finish(struct command_context *ctx)
{
    serve(ctx, finish);
}

void cmd_load_resume(struct command_context *ctx)
{
    serve(ctx, resume);
}
