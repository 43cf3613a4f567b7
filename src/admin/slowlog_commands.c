/* SLOWLOG and COMMANDLOG: GET, LEN, RESET. Each shard keeps what its own sessions sent
 * (shard/meter/slowlog.h); here the newest of all. With several shards their lists may hold more in all than
 * a log may have; the oldest beyond it are not shown. Tests: test/blackbox/commands/server_commands_test.py,
 * top_test.py. */
#include "shard/control.h"
#include "shard/rows.h"

#define DEFAULT_COUNT 10

struct question {
    enum slowlog_kind kind;
    uint64_t count;
    bool with_times;
};

static uint64_t at_most(const struct command_context *ctx, enum slowlog_kind kind, uint64_t count)
{
    uint64_t max = shard_slowlog(ctx->shard, kind)->max;
    return count < max ? count : max;
}

static bool parse_count(struct command_context *ctx, struct question *question)
{
    int64_t given = DEFAULT_COUNT;
    static const char error[] = "ERR count should be greater than or equal to -1";
    if (ctx->argc > 2 && !command_arg_range(ctx, 2, -1, INT64_MAX, &given, error)) return false;
    question->count = given < 0 ? UINT64_MAX : (uint64_t)given;
    return true;
}

static bool parse_kind(struct command_context *ctx, int index, struct question *question)
{
    static const char *const names[SLOWLOG_KINDS] = {"slow", "large-request", "large-reply", "delayed"};
    for (question->kind = 0; question->kind < SLOWLOG_KINDS; question->kind++)
        if (command_arg_is(ctx, index, names[question->kind])) return true;
    reply_error(ctx->reply,
                "ERR type should be one of the following: slow, large-request, large-reply, delayed");
    return false;
}

/* It may be the last word, at `index`. */
static bool parse_with_times(struct command_context *ctx, int index, struct question *question)
{
    question->with_times = ctx->argc == index + 1 && command_arg_is(ctx, index, "WITHTIMES");
    if (ctx->argc <= index || question->with_times) return true;
    command_error_subcommand(ctx);
    return false;
}

/* ---- GET ---- */

static void write_newest(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct question *question = argument;
    slowlog_write(shard_slowlog(shard, question->kind), question->count, question->with_times, &part->bytes);
}

static void get(struct command_context *ctx, const struct question *question)
{
    uint16_t count;
    const struct scatter_part *parts = rows_ask(ctx, write_newest, question, sizeof *question, &count);
    if (parts) rows_reply_last(ctx, parts, count, at_most(ctx, question->kind, question->count));
}

void cmd_slowlog_get(struct command_context *ctx)
{
    struct question question = {.kind = SLOWLOG_SLOW};
    if (parse_with_times(ctx, 3, &question) && parse_count(ctx, &question)) get(ctx, &question);
}

void cmd_commandlog_get(struct command_context *ctx)
{
    struct question question;
    if (parse_with_times(ctx, 4, &question) && parse_count(ctx, &question) && parse_kind(ctx, 3, &question))
        get(ctx, &question);
}

/* ---- LEN and RESET, of both: SLOWLOG's name no log ---- */

static void count_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct question *question = argument;
    part->numbers[0] = (int64_t)shard_slowlog(shard, question->kind)->count;
}

void cmd_slowlog_len(struct command_context *ctx)
{
    uint16_t count;
    struct question question = {.kind = SLOWLOG_SLOW};
    if (ctx->argc > 2 && !parse_kind(ctx, 2, &question)) return;
    const struct scatter_part *parts = rows_ask(ctx, count_here, &question, sizeof question, &count);
    if (!parts) return;
    uint64_t entries = 0;
    for (uint16_t i = 0; i < count; i++) entries += (uint64_t)parts[i].numbers[0];
    reply_integer(ctx->reply, (int64_t)at_most(ctx, question.kind, entries));
}

static void clear_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct question *question = argument;
    slowlog_clear(shard_slowlog(shard, question->kind));
}

void cmd_slowlog_reset(struct command_context *ctx)
{
    uint16_t count;
    struct question question = {.kind = SLOWLOG_SLOW};
    if (ctx->argc > 2 && !parse_kind(ctx, 2, &question)) return;
    if (rows_ask(ctx, clear_here, &question, sizeof question, &count)) reply_ok(ctx->reply);
}
