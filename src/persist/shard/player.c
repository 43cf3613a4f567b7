/* Plays an append-only file's or a master's commands (contract in player.h). Replies are read only for
 * errors. */
#include "persist/shard/player.h"

#include "shard/execute.h"
#include "shard/take.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define QUEUE_KEPT 64 /* commands for which room stays after a transaction */

/* ---- errors ---- */

static __attribute__((format(printf, 3, 4))) enum player_result fail(struct player *p, uint64_t offset,
                                                                     const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(p->error, sizeof p->error, format, args);
    va_end(args);
    for (char *c = p->error; *c; c++)
        if (*c < ' ' || *c > '~') *c = '?';
    p->error_offset = offset;
    return PLAYER_FAILED;
}

static enum player_result refuse(struct player *p, struct slice name, const char *detail)
{
    char shown[COMMAND_WORD_SHOWN + 1];
    command_upper_word(name, shown);
    return fail(p, p->offset, "weft cannot replay this command: %.32s%s", shown, detail);
}

/* The command's error reply is in the session's output. */
static enum player_result fail_with_reply(struct player *p, const struct player_command *c)
{
    const struct reply *reply = &p->session->out;
    char shown[COMMAND_WORD_SHOWN + 1];
    size_t len = reply_len(reply) > 3 ? reply_len(reply) - 3 : 0; /* without '-' and CR LF */
    command_upper_word(c->argv[0], shown);
    return fail(p, c->offset, "%.32s%s failed: %.*s", shown, p->in_multi ? " inside a transaction" : "",
                (int)(len < sizeof p->error ? len : sizeof p->error), len ? reply->begin + 1 : "");
}

/* ---- the queue ---- */

/* Appends a copy. False: no memory. */
static bool enqueue(struct player *p, struct player_command command)
{
    uint64_t bytes = 0;
    if (p->queue_count == p->queue_capacity) {
        size_t capacity = p->queue_capacity ? 2 * p->queue_capacity : 8;
        struct player_command *grown = realloc(p->queue, capacity * sizeof *grown);
        if (!grown) return false;
        p->queue = grown;
        p->queue_capacity = capacity;
    }
    command.argv = session_copy_arguments(command.argv, command.argc, &bytes);
    if (!command.argv) return false;
    p->queue[p->queue_count++] = command;
    p->queue_bytes += bytes + sizeof command;
    return true;
}

static void clear_queue(struct player *p)
{
    for (size_t i = 0; i < p->queue_count; i++) free(p->queue[i].argv);
    p->queue_count = p->queue_bytes = 0;
    p->in_multi = false;
    if (p->queue_capacity <= QUEUE_KEPT) return;
    free(p->queue);
    p->queue = NULL;
    p->queue_capacity = 0;
}

/* ---- running ---- */

/* A single server wrote the file, so its commands keep their single-node meaning in a cluster member, too.
 * Peers hear of no change while the node loads. */
static void call_for_file(struct shard *shard)
{
    const struct store_peers *peers = shard_env(shard)->peers;
    bool is_logged = shard_env(shard)->record_unit_end != NULL;
    shard_env(shard)->peers = NULL;
    if (is_logged) mutate_unit_begin(shard_env(shard));
    shard_context(shard)->command->handler(shard_context(shard));
    if (is_logged) mutate_unit_end(shard_env(shard));
    shard_env(shard)->peers = peers;
}

static void call_for_master(struct shard *shard, struct session *session)
{
    dispatch_replay(shard, session);
    shard_env(shard)->expired_stay = true;
}

/* Its partitions are locked. False: it has failed. */
static bool run(struct player *p, const struct player_command *c)
{
    struct shard *shard = p->shard;
    struct command_context *ctx = shard_context(shard);
    reply_clear(&p->session->out);
    dispatch_context(shard, p->session, c->command, c->argv, c->argc);
    uint32_t errors = ctx->reply->errors;
    if (UNLIKELY(p->lacks_db) && c->command->flags & COMMAND_WRITE) {
        reply_error(ctx->reply, "ERR DB index is out of range");
        return false;
    }
    p->writes += (c->command->flags & COMMAND_WRITE) != 0;
    p->lacks_db &= c->command->handler != cmd_select;
    /* As inside EXEC, such a command neither blocks nor leaves work for after its reply. */
    ctx->in_multi = p->source != PLAYER_MASTER || p->queue_count > 0 || c->command->flags & COMMAND_BLOCKING;
    bool was_paused = shard_env(shard)->expiry_paused;
    ctx->obeys = shard_env(shard)->expiry_paused = true;
    ctx->obeys_valkey = p->is_of_valkey;
    if (p->source == PLAYER_FILE)
        call_for_file(shard);
    else
        call_for_master(shard, p->session);
    ctx->obeys = ctx->obeys_valkey = false;
    shard_env(shard)->expiry_paused = was_paused;
    ctx->command = p->session->last_command = c->command;
    return ctx->reply->errors == errors;
}

static bool lock_partitions(struct player *p, const struct player_command *commands, size_t count)
{
    struct bitmap256 wanted = {0};
    for (const struct player_command *c = commands; count > 0; c++, count--)
        dispatch_partitions(p->shard, p->session, c->command, c->argv, c->argc, &wanted);
    if (!wait_take(p->shard, p->session, &wanted)) return false;
    meter_refresh_time(p->shard);
    return true;
}

static void unlock_partitions(struct player *p)
{
    if (UNLIKELY(shard_env(p->shard)->has_effects)) wait_unit_ends(p->shard, &p->session->held);
    take_end(p->shard, p->session);
}

static enum player_result run_atomically(struct player *p, const struct player_command *commands,
                                         size_t count)
{
    size_t done = 0;
    if (p->source == PLAYER_MASTER && !lock_partitions(p, commands, count)) return PLAYER_WAITS;
    while (done < count && run(p, &commands[done])) done++;
    if (p->source == PLAYER_MASTER) unlock_partitions(p);
    return LIKELY(done == count) ? PLAYER_GOES_ON : fail_with_reply(p, &commands[done]);
}

/* ---- one command ---- */

/* The source may have had the same names by rename-command, or the usual ones. NULL: weft has no such
 * command. */
static const struct command *find(const struct config *config, const struct slice *argv, int argc)
{
    const struct command *container = NULL;
    const struct command *command = command_resolve_renamed(config, argv, (size_t)argc, &container);
    if (UNLIKELY(!command)) command = command_resolve(argv, (size_t)argc, &container);
    return command && command->handler ? command : NULL;
}

static bool is_about_data(const struct command *command)
{
    bool has_keys = command->route == COMMAND_ROUTE_KEY || command->route == COMMAND_ROUTE_KEYS ||
                    command->route == COMMAND_ROUTE_ALL || command->route == COMMAND_ROUTE_CHANNEL;
    return (has_keys && command->flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE | COMMAND_READONLY)) ||
           command->handler == cmd_select;
}

static enum player_result play_control(struct player *p, const struct command *command,
                                       const struct slice *argv, int argc)
{
    command_handler *handler = command ? command->handler : NULL;
    if (handler == cmd_multi) {
        if (p->in_multi) return refuse(p, argv[0], " inside a transaction");
        p->in_multi = true;
    } else if (handler == cmd_exec) {
        if (!p->in_multi) return refuse(p, argv[0], " without MULTI");
        if (argc > 1) return refuse(p, argv[0], " with conditions");
        enum player_result result = run_atomically(p, p->queue, p->queue_count);
        if (result == PLAYER_GOES_ON) clear_queue(p);
        return result;
    } else if (argc > 1 && slice_is_word(argv[0], "REPLCONF") && slice_is_word(argv[1], "GETACK")) {
        p->wants_ack = true;
    } else if (slice_is_word(argv[0], "SCRIPT")) {
        p->functions_left_out++;
    } else if (handler != cmd_ping) {
        return refuse(p, argv[0], "");
    }
    return PLAYER_GOES_ON;
}

static enum player_result play(struct player *p, struct slice *argv, int argc)
{
    const struct command *command = find(shard_config(p->shard), argv, argc);
    if (UNLIKELY(command && !command_accepts(command, argv, (size_t)argc)))
        return refuse(p, argv[0], " with this number of arguments");
    if (UNLIKELY(!command || !is_about_data(command))) return play_control(p, command, argv, argc);
    struct player_command one = {.command = command, .argv = argv, .argc = argc, .offset = p->offset};
    if (!p->in_multi) return run_atomically(p, &one, 1);
    return enqueue(p, one) ? PLAYER_GOES_ON : refuse(p, argv[0], " (out of memory)");
}

/* ---- the bytes ---- */

/* A master sends empty lines to show that it is alive; a file has annotations such as "#TS:1700000000". */
static enum player_result skip_line(struct player *p, struct slice input, size_t *consumed)
{
    if (input.ptr[0] != (p->source == PLAYER_FILE ? '#' : '\n'))
        return fail(p, p->offset, "expected a command in RESP format");
    const char *end = memchr(input.ptr, '\n', input.len);
    if (!end)
        return input.len > RESP_LINE_MAX ? fail(p, p->offset, "expected a command in RESP format")
                                         : PLAYER_NEEDS_INPUT;
    *consumed = (size_t)(end - input.ptr) + 1;
    return PLAYER_GOES_ON;
}

static enum player_result parse_and_play(struct player *p, struct slice input, size_t *consumed)
{
    bool is_master = p->source != PLAYER_FILE;
    struct resp_limits limits = {.bulk_len_max = is_master ? INT64_MAX / 2 : RDB_STRING_MAX};
    size_t len = 0;
    resp_args_clear(&p->args);
    int status = resp_parse(&p->parser, &limits, input.ptr, input.len, &p->args, &len);
    if (UNLIKELY(status < 0))
        return fail(p, p->offset,
                    status == RESP_ERROR ? "expected a command in RESP format"
                                         : "out of memory for a command");
    uint64_t bytes = p->queue_bytes + (status == RESP_MORE ? p->parser.need : len);
    if (UNLIKELY(is_master && bytes > (uint64_t)shard_config(p->shard)->client_query_buffer_limit_bytes))
        return fail(p, p->offset, "a command or transaction is longer than client-query-buffer-limit");
    enum player_result result =
        status == RESP_MORE ? PLAYER_NEEDS_INPUT : play(p, p->args.items, (int)p->args.count);
    if (result == PLAYER_GOES_ON || result == PLAYER_NEEDS_INPUT) *consumed = len;
    return result;
}

enum player_result player_step(struct player *p, struct slice input, size_t *consumed)
{
    *consumed = 0;
    if (input.len == 0 || input.len < p->parser.need) return PLAYER_NEEDS_INPUT;
    enum player_result result =
        LIKELY(input.ptr[0] == '*') ? parse_and_play(p, input, consumed) : skip_line(p, input, consumed);
    p->offset += *consumed;
    if (!p->in_multi) p->played_offset = p->offset;
    return result;
}

void player_discard(struct player *p)
{
    resp_parser_reset(&p->parser);
    clear_queue(p);
    p->offset = p->played_offset;
}

void player_free(struct player *p)
{
    player_discard(p);
    resp_args_free(&p->args);
    free(p->queue);
}
