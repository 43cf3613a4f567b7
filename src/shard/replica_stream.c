/* The master's commands. See replica.h.
 *
 * They run as a client's do, but past everything that refuses a client: they have run already. One that has
 * to wait for a partition stays in the input, and is parsed again. Answers are looked at only for errors
 * (R2). Memory: a command or transaction is at most client-query-buffer-limit long. */
#include "shard/replica_internal.h"

#include "shard/take.h"

#define LOOK_EVERY 32 /* commands between two looks at the clock */

enum outcome { DONE, WAIT, HALT };

/* ---- one unit ---- */

static enum outcome halt_at(struct replica *r, struct slice name, const char *why, size_t why_len)
{
    char shown[COMMAND_WORD_SHOWN + 1];
    command_upper_word(name, shown);
    replica_halt(r, "its command %.32s %.*s", shown, (int)why_len, why);
    return HALT;
}

static enum outcome halt_unknown(struct replica *r, struct slice name)
{
    static const char why[] = "is none that weft can take from a master";
    return halt_at(r, name, why, sizeof why - 1);
}

/* Its partitions are held. False: it has failed, and its error is in the session's output. */
static bool run(struct replica *r, const struct session_queued *q)
{
    struct shard *shard = r->shard;
    struct session *session = r->session;
    struct command_context *ctx = &shard->ctx;
    reply_clear(&session->out);
    dispatch_context(shard, session, q->command, q->argv, q->argc);
    uint32_t errors = ctx->reply->errors;
    if (UNLIKELY(r->lacks_db) && q->command->flags & COMMAND_WRITE) {
        reply_error(ctx->reply, "ERR DB index is out of range");
        return false;
    }
    r->lacks_db &= q->command->handler != cmd_select;
    ctx->in_multi = session->in_multi || q->command->flags & COMMAND_BLOCKING;
    ctx->obeys = shard->env.expiry_paused = true;
    shard->no_touch = false;
    dispatch_call(shard, session, ctx);
    ctx->obeys = shard->env.expiry_paused = false;
    shard->env.expired_stay = true;
    if (UNLIKELY(shard->monitor_shards)) monitor_command(shard, session, ctx);
    session->last_command = q->command;
    return ctx->reply->errors == errors;
}

static enum outcome run_unit(struct replica *r, const struct session_queued *items, uint32_t count)
{
    struct shard *shard = r->shard;
    struct session *session = r->session;
    struct bitmap256 wanted = {0};
    uint32_t done = 0;
    for (uint32_t i = 0; i < count; i++)
        dispatch_partitions(shard, session, items[i].command, items[i].argv, items[i].argc, &wanted);
    if (!wait_take(shard, session, &wanted)) return WAIT;
    meter_check_time(shard);
    while (done < count && run(r, &items[done])) done++;
    if (UNLIKELY(shard->env.has_effects)) wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    if (LIKELY(done == count)) return DONE;
    char why[REPLICA_WHY_MAX] = "fails here: ";
    size_t at = strlen(why), len = reply_len(&session->out);
    for (size_t i = 1; i + 2 < len && at < sizeof why; i++) why[at++] = session->out.begin[i];
    return halt_at(r, items[done].argv[0], why, at);
}

static enum outcome queue(struct replica *r, const struct command *command, const struct slice *argv,
                          int argc)
{
    if (session_queue(r->session, command, argv, argc)) return DONE;
    replica_halt(r, "no memory for its transaction");
    return HALT;
}

/* ---- Valkey's own. It hands a command on only if its condition has held. ---- */

/* SET key value IFEQ old ...: returns how many arguments are left. */
static int drop_ifeq(struct slice *argv, int argc)
{
    for (int i = 3; i + 1 < argc; i++) {
        if (!slice_is_word(argv[i], "IFEQ")) continue;
        memmove(argv + i, argv + i + 2, (size_t)(argc - i - 2) * sizeof *argv);
        return argc - 2;
    }
    return argc;
}

/* MSETEX count key value ... [NX | XX] [PXAT ms | KEEPTTL] is a transaction of SETs. */
static enum outcome play_msetex(struct replica *r, const struct slice *argv, int argc)
{
    struct session *session = r->session;
    struct slice set[5] = {SLICE("SET")};
    enum outcome outcome = DONE;
    int64_t count;
    int words = 3;
    if (!number_parse_i64(argv[1].ptr, argv[1].len, &count) || count < 1 || count > (argc - 2) / 2)
        return halt_unknown(r, argv[0]);
    for (int i = 2 + 2 * (int)count; i < argc; i++) {
        if (slice_is_word(argv[i], "NX") || slice_is_word(argv[i], "XX")) continue;
        if (words == ARRAY_LEN(set)) return halt_unknown(r, argv[0]);
        set[words++] = argv[i];
    }
    for (int i = 0; i < count && outcome == DONE; i++) {
        memcpy(set + 1, argv + 2 + 2 * i, 2 * sizeof *set);
        outcome = queue(r, command_lookup("set", 3), set, words);
    }
    if (outcome != DONE || session->in_multi) return outcome;
    outcome = run_unit(r, session->multi.items, session->multi.count);
    session_multi_reset(session);
    return outcome;
}

/* ---- one command ---- */

static bool changes_data(const struct command *command)
{
    bool has_keys = command->route == COMMAND_ROUTE_KEY || command->route == COMMAND_ROUTE_KEYS ||
                    command->route == COMMAND_ROUTE_ALL || command->route == COMMAND_ROUTE_CHANNEL;
    return has_keys && command->flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE);
}

/* A master may have the same names by rename-command, or the usual ones. NULL: weft cannot run it. */
static const struct command *find(const struct config *config, const struct slice *argv, size_t argc)
{
    const struct command *container, *command = command_resolve_renamed(config, argv, argc, &container);
    if (UNLIKELY(!command)) command = command_resolve(argv, argc, &container);
    return command && command->handler && command_arity_fits(command, argc) ? command : NULL;
}

/* What is not one command for the data. */
static enum outcome play_other(struct replica *r, const struct command *command, const struct slice *argv,
                               int argc)
{
    struct session *session = r->session;
    command_handler *handler = command ? command->handler : NULL;
    if (handler == cmd_multi && !session->in_multi) {
        session->in_multi = true;
    } else if (handler == cmd_exec && session->in_multi) {
        enum outcome outcome = run_unit(r, session->multi.items, session->multi.count);
        if (outcome == DONE) session_multi_reset(session);
        return outcome;
    } else if (argc > 1 && slice_is_word(argv[0], "REPLCONF") && slice_is_word(argv[1], "GETACK")) {
        r->owes_word = true;
    } else if (argc > 1 && slice_is_word(argv[0], "MSETEX")) {
        return play_msetex(r, argv, argc);
    } else if (slice_is_word(argv[0], "FUNCTION") || slice_is_word(argv[0], "SCRIPT")) {
        replica_leave_out(r, 1);
    } else if (handler != cmd_ping) {
        return halt_unknown(r, argv[0]);
    }
    return DONE;
}

static enum outcome play(struct replica *r, struct slice *argv, int argc)
{
    const struct command *command = find(&r->shard->config, argv, (size_t)argc);
    if (UNLIKELY(!command || !(changes_data(command) || command->handler == cmd_select)))
        return play_other(r, command, argv, argc);
    if (argc > 4 && command->handler == cmd_set) argc = drop_ifeq(argv, argc);
    if (r->session->in_multi) return queue(r, command, argv, argc);
    return run_unit(r, &(struct session_queued){command, argv, argc}, 1);
}

/* ---- the bytes ---- */

static void pass(struct replica *r, size_t bytes)
{
    r->in.at += bytes;
    r->queued_bytes += (int64_t)bytes;
    if (r->session->in_multi) return;
    r->place.offset += r->queued_bytes;
    r->queued_bytes = 0;
}

static enum replica_pace play_next(struct replica *r)
{
    static const struct resp_limits limits = {.bulk_len_max = INT64_MAX / 2};
    struct slice in = replica_input(r);
    size_t consumed = 0, most = (size_t)r->shard->config.client_query_buffer_limit_bytes;
    if (in.len == 0 || in.len < r->parser.need) return REPLICA_HUNGERS;
    if (UNLIKELY(in.ptr[0] == '\n')) {
        pass(r, 1);
        return REPLICA_GOES_ON;
    }
    resp_args_clear(&r->args);
    int status =
        in.ptr[0] == '*' ? resp_parse(&r->parser, &limits, in.ptr, in.len, &r->args, &consumed) : RESP_ERROR;
    if (UNLIKELY(status < 0)) {
        replica_halt(r, status == RESP_ERROR ? "it sends what is no command" : "no memory for its command");
        return REPLICA_WAITS;
    }
    if (UNLIKELY(r->session->multi.bytes + (status == RESP_MORE ? r->parser.need : consumed) > most)) {
        replica_halt(r, "its command or transaction is longer than client-query-buffer-limit");
        return REPLICA_WAITS;
    }
    if (status == RESP_COMMAND && play(r, r->args.items, (int)r->args.count) != DONE) return REPLICA_WAITS;
    pass(r, consumed);
    return status == RESP_COMMAND ? REPLICA_GOES_ON : REPLICA_HUNGERS;
}

/* As a client's write would. */
static bool has_to_wait(struct shard *shard, struct session *session)
{
    if (session->block) return true;
    if (session->gathers_since_us) return false; /* it may hold some partitions already */
    if (shard->pause_until_us)
        shard_wait_in(&shard->pause_waiters, session, SESSION_WAITS_PAUSE);
    else if (shard->log_is_full && !shard->misconf)
        shard_wait_in(&shard->log_waiters, session, SESSION_WAITS_LOG);
    return session->block != SESSION_RUNNING;
}

enum replica_pace replica_stream_step(struct replica *r)
{
    struct shard *shard = r->shard;
    enum replica_pace pace = REPLICA_GOES_ON;
    if (replica_input(r).len == 0) return REPLICA_HUNGERS;
    if (has_to_wait(shard, r->session)) return REPLICA_WAITS;
    int64_t until_us = io_monotonic_us(shard->io) + REPLICA_SLICE_US;
    for (int i = 1; pace == REPLICA_GOES_ON && (i % LOOK_EVERY || io_monotonic_us(shard->io) < until_us); i++)
        pace = play_next(r);
    meter_round_end(shard);
    atomic_store_explicit(&shard->node->master_offset, r->place.offset, memory_order_relaxed);
    return pace;
}

void replica_stream_cut(struct replica *r)
{
    struct session *session = r->session;
    resp_parser_reset(&r->parser);
    r->queued_bytes = 0;
    if (!session) return;
    session_multi_reset(session);
    shard_wait_end(session);
    session->block = SESSION_RUNNING;
    session->also = (struct bitmap256){0};
    if (session->gathers_since_us) take_give_up(r->shard, session);
}
