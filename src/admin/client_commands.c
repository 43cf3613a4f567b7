/* CLIENT subcommands that look at sessions of every shard: LIST, INFO, KILL, PAUSE, UNPAUSE. Each shard
 * answers for the sessions it serves; a session that is on its way between two shards is answered for by
 * neither. Other nodes may have answered already (relay_answers()). Tests:
 * test/blackbox/commands/server_commands_test.py. */
#include "admin/client_filter.h"
#include "shard/control.h"
#include "replication/replica/promotion.h"
#include "replication/replica/replica.h"
#include "session/relay.h"
#include "shard/rows.h"

#include <stdlib.h>

/* ---- CLIENT INFO, CLIENT LIST ---- */

static uint64_t bytes_of_arguments(const struct command_context *ctx)
{
    uint64_t bytes = 0;
    for (int i = 0; i < ctx->argc; i++) bytes += ctx->argv[i].len;
    return bytes;
}

void cmd_client_info(struct command_context *ctx)
{
    struct reply line;
    reply_init(&line, 2);
    client_describe(&line, ctx->session, ctx->command, bytes_of_arguments(ctx),
                    shard_monotonic_us(ctx->shard), shard_index(ctx->shard));
    command_reply_text(ctx, &line);
}

/* The question of CLIENT LIST and CLIENT KILL. */
struct client_query {
    const struct command *command;
    uint64_t argv_bytes;
    struct client_filter filter;
    int64_t storage[]; /* of the filter */
};

static void ask_about_clients(struct command_context *ctx, scatter_run *run)
{
    struct client_query *query = scatter_argument(ctx, sizeof *query + client_filter_bytes(ctx));
    if (!query) return;
    query->command = ctx->command;
    query->argv_bytes = bytes_of_arguments(ctx);
    if (client_filter_parse(ctx, &query->filter, query->storage))
        scatter_ask(ctx, run, query);
    else
        free(query);
}

static bool is_chosen(const struct client_query *query, const struct session *s)
{
    return s->id != 0 && !(s->flags & SESSION_CLOSING) &&
           client_filter_matches(&query->filter, s, shard_monotonic_us(s->shard));
}

static void list_one(const struct client_query *query, const struct session *s, struct reply *out)
{
    if (s->flags & SESSION_CLOSED || !is_chosen(query, s)) return;
    size_t mark = row_begin(out, s->id);
    bool self = s == query->filter.self;
    client_describe_in_list(out, s, self ? query->command : NULL, self ? query->argv_bytes : 0,
                            shard_monotonic_us(s->shard), shard_index(s->shard));
    row_end(out, mark);
}

static void list_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct session *master = replica_session(shard);
    client_eviction_settle(shard);
    const struct client_query *query = argument;
    const struct client_condition *named = &query->filter.required[CLIENT_BY_ID];
    if (!named->is_set)
        for (const struct session *s = shard_sessions(shard); s; s = s->all_next)
            list_one(query, s, &part->bytes);
    for (size_t i = 0; i < named->id_count; i++) {
        const struct session *s = clients_find(shard, (uint64_t)named->ids[i]);
        if (s && (i == 0 || named->ids[i] != named->ids[i - 1])) list_one(query, s, &part->bytes);
    }
    if (master) list_one(argument, master, &part->bytes);
}

static void reply_lines(struct command_context *ctx, const struct scatter_part *parts, uint16_t count)
{
    size_t rows;
    struct row *sorted = rows_collect(ctx, parts, count, &rows);
    if (!sorted) return;
    struct reply text;
    reply_init(&text, 2);
    for (size_t i = 0; i < rows; i++) reply_raw(&text, sorted[i].body.ptr, sorted[i].body.len);
    const struct buffer *others = &relay_answers(ctx->session)->lines;
    if (buffer_len(others)) reply_raw(&text, others->begin, buffer_len(others));
    text.failed |= others->failed;
    command_reply_text(ctx, &text);
    free(sorted);
}

void cmd_client_list(struct command_context *ctx)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (parts)
        reply_lines(ctx, parts, count);
    else
        ask_about_clients(ctx, list_here);
}

/* ---- CLIENT KILL ---- */

enum { KILL_PART_COUNT, KILL_PART_SELF };

static void kill_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct client_query *query = argument;
    for (struct session *s = shard_sessions(shard); s; s = s->all_next) {
        if (!is_chosen(query, s)) continue;
        part->numbers[KILL_PART_COUNT]++;
        if (s == query->filter.self)
            part->numbers[KILL_PART_SELF] = 1; /* it is answered first */
        else
            clients_close(shard, s);
    }
    const struct session *master = replica_session(shard);
    if (!master || !is_chosen(query, master)) return;
    part->numbers[KILL_PART_COUNT]++;
    replica_hang_up(shard);
}

void cmd_client_kill(struct command_context *ctx)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (!parts) {
        if (!promotion_refuses(ctx)) ask_about_clients(ctx, kill_here);
        return;
    }
    int64_t killed = relay_answers(ctx->session)->count;
    for (uint16_t i = 0; i < count; i++) {
        killed += parts[i].numbers[KILL_PART_COUNT];
        if (parts[i].numbers[KILL_PART_SELF]) session_end(ctx->session);
    }
    if (ctx->argc > 3)
        reply_integer(ctx->reply, killed);
    else if (killed)
        reply_ok(ctx->reply);
    else
        reply_error(ctx->reply, "ERR No such client");
}

/* ---- CLIENT UNBLOCK ---- */

struct unblock_query {
    int64_t id;
    bool with_error;
};

static void unblock_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct unblock_query *query = argument;
    struct session *s = clients_find(shard, (uint64_t)query->id);
    part->numbers[0] = s && wait_unblock(shard, s, query->with_error);
}

static void unblock_ask(struct command_context *ctx)
{
    struct unblock_query query = {0};
    if (ctx->argc > 4) {
        command_error_subcommand(ctx);
        return;
    }
    if (ctx->argc == 4 && !command_arg_is(ctx, 3, "TIMEOUT")) {
        query.with_error = command_arg_is(ctx, 3, "ERROR");
        if (!query.with_error) {
            reply_error(ctx->reply, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
            return;
        }
    }
    if (!command_arg_int(ctx, 2, &query.id)) return;
    scatter_ask_copy(ctx, unblock_here, &query, sizeof query);
}

void cmd_client_unblock(struct command_context *ctx)
{
    uint16_t count;
    int64_t unblocked = relay_answers(ctx->session)->count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    for (uint16_t i = 0; parts && i < count; i++) unblocked += parts[i].numbers[0];
    if (parts)
        reply_integer(ctx->reply, unblocked);
    else
        unblock_ask(ctx);
}

/* ---- CLIENT PAUSE, CLIENT UNPAUSE ---- */

struct pause {
    int64_t until_us;
    bool writes_only;
};

static void hear_here(struct shard *shard, void *argument, struct scatter_part *part)
{
    shard_read_pause(shard);
}

/* A pause is not shortened by a later one, and one of everything is not weakened by one of writes. */
static void pause_node(struct shard *shard, const struct pause *pause)
{
    int64_t was = atomic_load(&shard_node(shard)->pause), next;
    do {
        bool was_paused = was >> 1 > shard_monotonic_us(shard);
        next = NODE_PAUSE(was >> 1 > pause->until_us ? was >> 1 : pause->until_us,
                          pause->writes_only && (!was_paused || was & 1));
    } while (!atomic_compare_exchange_weak(&shard_node(shard)->pause, &was, next));
}

static bool parse_pause(struct command_context *ctx, struct pause *pause)
{
    int64_t ms;
    if (ctx->argc > 4) {
        command_error_subcommand(ctx);
        return false;
    }
    pause->writes_only = ctx->argc == 4 && command_arg_is(ctx, 3, "WRITE");
    if (ctx->argc == 4 && !pause->writes_only && !command_arg_is(ctx, 3, "ALL")) {
        reply_error(ctx->reply, "ERR CLIENT PAUSE mode must be WRITE or ALL");
        return false;
    }
    if (!command_arg_int_error(ctx, 2, &ms, "ERR timeout is not an integer or out of range")) return false;
    if (ms < 0) {
        reply_error(ctx->reply, "ERR timeout is negative");
        return false;
    }
    if (ms > INT64_MAX / 1000 - shard_monotonic_us(ctx->shard) / 1000) {
        reply_error(ctx->reply, "ERR timeout is out of range");
        return false;
    }
    pause->until_us = shard_monotonic_us(ctx->shard) + ms * 1000;
    if (pause->until_us > INT64_MAX >> 1) pause->until_us = INT64_MAX >> 1; /* node->pause has no more bits */
    return true;
}

void cmd_client_pause(struct command_context *ctx)
{
    uint16_t count;
    if (scatter_parts(ctx, &count)) {
        reply_ok(ctx->reply);
        return;
    }
    struct pause pause;
    if (parse_pause(ctx, &pause) && scatter_ask(ctx, hear_here, NULL)) pause_node(ctx->shard, &pause);
}

void cmd_client_unpause(struct command_context *ctx)
{
    uint16_t count;
    if (scatter_parts(ctx, &count))
        reply_ok(ctx->reply);
    else if (scatter_ask(ctx, hear_here, NULL))
        atomic_store(&shard_node(ctx->shard)->pause, 0);
}
