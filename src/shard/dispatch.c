/* Dispatch: runs the requests of a round (round.c) in order: admits or refuses each, locks its partitions,
 * and calls its handler.
 *
 * A command that has to wait blocks its session: its input is rewound to that command and parsed again when
 * the session is woken. So nothing but raw bytes is kept for waiting sessions, and a command handler never
 * suspends.
 *
 * Order: a session's commands run on its own shard, one after the other, wherever their keys are (take.h).
 *
 * Functions with the parameter `is_fast` are compiled twice: see detours.h.
 */
#include "command/key_window.h"
#include "shard/detours.h"
#include "shard/home_access.h"
#include "shard/migrate/migrate.h"
#include "shard/take_inline.h"
#include "shard/pubsub/topic.h"
#include "shard/meter/trace.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "session/relay.h"
#include "session/sentinel_access.h"
#include <stdio.h>
#include "shard/headroom.h"
#include "store/mutate/carry.h"
#include "command/exec_conditions.h"
#include "command/missing.h"

enum verdict { DONE, WAIT };

/* ---- what a command touches ---- */

/* SCAN takes as many partitions, from its cursor's on, as seem to have the keys that it wants to see. */
static void scan_partitions(const struct shard *shard, uint8_t db, const struct slice *argv, int argc,
                            struct bitmap256 *out)
{
    uint64_t cursor = 0;
    int64_t count = COMMAND_SCAN_COUNT;
    command_parse_cursor(argv[1], &cursor); /* the handler refuses what is wrong here */
    for (int i = 2; i + 1 < argc; i += 2)
        if (slice_is_word(argv[i], "COUNT")) number_parse_i64(argv[i + 1].ptr, argv[i + 1].len, &count);
    for (unsigned p = cursor & (PARTITION_COUNT - 1); p < PARTITION_COUNT; p++) {
        bitmap_add(out, p);
        count -= (int64_t)partition_seems_to_have(shard->node->partitions[p], db);
        if (count <= 0 && p != HOME_PARTITION) return;
    }
    /* The home keys follow, and are under all locks. */
    struct partition *const *partitions = shard->node->partitions;
    if (partitions[0]->sibling && home_store_has_keys(home_store_in(partitions), false)) *out = bitmap_all();
}

uint16_t dispatch_scannable(const struct bitmap256 *held, const struct slice *argv)
{
    uint64_t cursor = 0;
    command_parse_cursor(argv[1], &cursor);
    unsigned first = cursor & (PARTITION_COUNT - 1), end = first;
    while (end < PARTITION_COUNT && bitmap_has(held, end)) end++;
    return (uint16_t)((bitmap_covers(*held, bitmap_all()) ? KEYSPACE_PARTITIONS_MAX : end) - first);
}

/* Of the channels that a command names: a subcommand's name comes first. Without any: of all that its session
 * listens to. */
static void channel_partitions(const struct session *session, const struct command *command,
                               const struct slice *argv, int argc, struct bitmap256 *out)
{
    if (argc == 1) topic_add_session(session, out);
    for (int i = strchr(command->full_name, '|') ? 2 : 1; i < argc; i++)
        topic_add_partitions(TOPIC_CHANNEL, argv[i], out);
}

void dispatch_partitions(const struct shard *shard, const struct session *session,
                         const struct command *command, const struct slice *argv, int argc,
                         struct bitmap256 *out)
{
    struct command_keys keys;
    switch ((enum command_route)command->route) {
    case COMMAND_ROUTE_KEY:
        if (command->key_first < argc)
            bitmap_add(out, command_find_partition(&shard->ctx, argv[command->key_first])->id);
        break;
    case COMMAND_ROUTE_KEYS:
        command_keys(command, argv, (size_t)argc, &keys);
        if (keys.unnamed) *out = bitmap_all();
        for (uint32_t r = 0; r < keys.range_count; r++)
            for (uint32_t k = 0; k < keys.range[r].count; k++)
                bitmap_add(out, command_find_partition(&shard->ctx,
                                                       argv[keys.range[r].first + k * keys.range[r].step])
                                    ->id);
        break;
    case COMMAND_ROUTE_CHANNEL: bitmap_add(out, partition_of_key(argv[1])); break;
    case COMMAND_ROUTE_CHANNELS: channel_partitions(session, command, argv, argc, out); break;
    case COMMAND_ROUTE_SCRIPT:
    case COMMAND_ROUTE_ALL: *out = bitmap_all(); break;
    case COMMAND_ROUTE_SCAN: scan_partitions(shard, session->db, argv, argc, out); break;
    default: break;
    }
}

bool dispatch_is_served(const struct shard *shard, const struct command *command, const struct slice *argv,
                        int argc)
{
    const struct command_context *ctx = &shard->ctx;
    struct command_keys keys;
    if (!ctx->served || ctx->obeys) return true;
    if (command->route != COMMAND_ROUTE_KEY && command->route != COMMAND_ROUTE_KEYS) return true;
    command_keys(command, argv, (size_t)argc, &keys);
    for (uint32_t r = 0; r < keys.range_count; r++)
        for (uint32_t k = 0; k < keys.range[r].count; k++) {
            const struct slice name = argv[keys.range[r].first + k * keys.range[r].step];
            if (command_goes_by_slot(ctx, name) && !command_serves(ctx, name)) return false;
        }
    return true;
}

/* ---- running one command here ---- */

static __attribute__((noinline)) void note_idle_write(const struct command_context *ctx)
{
    const enum command_route route = ctx->command->route;
    const bool is_plain_getex = ctx->command->handler == cmd_getex && ctx->argc < 4; /* it sets no deadline */
    if (is_plain_getex || ctx->command->handler == cmd_persist) return;
    if (!ctx->waits && !ctx->obeys && (route == COMMAND_ROUTE_KEY || route == COMMAND_ROUTE_KEYS) &&
        ctx->command->handler != cmd_migrate)
        command_miss_keys(ctx);
}

static inline void fill_context(struct shard *shard, struct session *session, const struct command *command,
                                const struct slice *argv, int argc)
{
    struct command_context *ctx = &shard->ctx;
    ctx->argv = argv;
    ctx->argc = argc;
    ctx->db = session->db;
    ctx->in_multi = false;
    ctx->command = command;
    if (UNLIKELY(!session->out.begin)) clients_provide_buffer(shard, session);
    ctx->reply = &session->out;
    session->out.resp = session->resp;
    /* What a write answers is no longer in the data: it is not cut. */
    session->out.limit = command->flags & COMMAND_WRITE ? 0 : shard->reply_limit;
    ctx->session = session;
}

void dispatch_context(struct shard *shard, struct session *session, const struct command *command,
                      const struct slice *argv, int argc)
{
    struct command_context *ctx = &shard->ctx;
    fill_context(shard, session, command, argv, argc);
    ctx->partition = NULL;
    if (LIKELY(command->route != COMMAND_ROUTE_ALL && command->route != COMMAND_ROUTE_SCAN)) return;
    ctx->visible = session->visible ? session->visible : home_visible(ctx);
    if (command->route == COMMAND_ROUTE_SCAN) ctx->scan_partitions = dispatch_scannable(&session->held, argv);
}

static inline bool moved_much(const struct command_context *ctx, size_t reply_before, uint64_t memory_before)
{
    if (reply_size_since(ctx->reply, reply_before) > METER_MUCH_BYTES ||
        ctx->argv[ctx->argc - 1].len > METER_MUCH_BYTES)
        return true;
    return ctx->partition &&
           partition_memory(ctx->partition) + METER_MUCH_BYTES - memory_before > 2 * METER_MUCH_BYTES;
}

__attribute__((always_inline)) static inline void
call_inline(struct shard *shard, const struct session *session, struct command_context *ctx, bool is_fast)
{
    const struct command *command = ctx->command;
    struct command_stats *stats = &shard->command_stats[command->id];
    struct stats_span *span = &shard->span;
    uint32_t errors = ctx->reply->errors;
    size_t reply_start = reply_len(ctx->reply);
    const uint64_t dirty = shard->env.stats.dirty;
    if (!is_fast && UNLIKELY(command->flags & COMMAND_COPIES) && !headroom_admit(ctx)) {
        stats->rejected++;
        meter_error(shard, ctx->reply);
        return;
    }
    if (UNLIKELY(shard->hooked.reserve) && command->flags & COMMAND_WRITE &&
        !hooks_reserve(shard, session, ctx)) {
        if (dispatch_is_served(shard, ctx->command, ctx->argv, ctx->argc))
            command_out_of_memory(ctx);
        else
            reply_error(ctx->reply, "TRYAGAIN The key has just moved to another node. Nothing was written");
        stats->rejected++;
        meter_error(shard, ctx->reply);
        return;
    }
    bool is_unit = shard->env.record_unit_end != NULL;
    if (UNLIKELY(is_unit)) mutate_unit_begin(&shard->env);
    shard->stats.commands++;
    stats->calls++;
    shard->env.no_touch = stats->no_touch | shard->no_touch;
    /* On a replica and during CLIENT PAUSE reads change nothing; a write that has been let in does. */
    if (DETOUR(is_paused) || DETOUR(keeps_expired))
        shard->env.expired_stay = !(command->flags & COMMAND_WRITE) || shard->modes & SHARD_LOADING;
    if (LIKELY(stats->is_fast)) {
        uint64_t memory_before = ctx->partition ? partition_memory(ctx->partition) : 0;
        command->handler(ctx);
        NODE_RAN(shard, ctx);
        span->commands[span->count++] = command->id;
        bool is_big = moved_much(ctx, reply_start, memory_before);
        if (UNLIKELY(is_big || span->count >= span->look_at)) meter_look(shard, ctx, reply_start, is_big);
    } else {
        meter_call_alone(shard, ctx);
    }
    if (UNLIKELY(shard->config.maxmemory_bytes != 0) && command->flags & COMMAND_WRITE) {
        if (shard->env.peers && shard->env.stats.dirty == dirty && ctx->reply->errors == errors)
            note_idle_write(ctx);
        memory_tell_changes(shard);
    }
    if (UNLIKELY(is_unit)) mutate_unit_end(&shard->env);
    if (UNLIKELY(ctx->reply->errors != errors)) {
        stats->failed++;
        meter_error(shard, ctx->reply);
    }
    if (UNLIKELY(shard->node->host.executed != NULL) && !ctx->waits)
        shard->node->host.executed(shard->node->host.context, shard, session, ctx, reply_start);
}

static __attribute__((noinline)) void call_handler(struct shard *shard, const struct session *session,
                                                   struct command_context *ctx)
{
    call_inline(shard, session, ctx, false);
}

static __attribute__((noinline)) void call_tracked(struct shard *shard, const struct session *session,
                                                   struct command_context *ctx)
{
    tracking_before_handler(shard, session);
    call_handler(shard, session, ctx);
    tracking_after_handler(shard, session, ctx);
}

static inline void call(struct shard *shard, const struct session *session, struct command_context *ctx)
{
    if (UNLIKELY(detour_is_tracking(shard, session)))
        call_tracked(shard, session, ctx);
    else
        call_handler(shard, session, ctx);
}

static __attribute__((noinline)) void call_beside_home(struct shard *shard, const struct session *session,
                                                       struct command_context *ctx)
{
    struct home_access access;
    const char *error = home_access_begin(ctx, session, &access);
    if (error) {
        reply_error(ctx->reply, error);
        shard->command_stats[ctx->command->id].rejected++;
        meter_error(shard, ctx->reply);
        return;
    }
    call(shard, session, ctx);
    home_access_end(ctx, &access, &ctx->session->home_shown);
}

/* A script's key may be in its ordinary partition although it is moving. */
void dispatch_call(struct shard *shard, const struct session *session, struct command_context *ctx)
{
    if (UNLIKELY(ctx->home_keys != NULL) && (!ctx->partition || ctx->in_script))
        call_beside_home(shard, session, ctx);
    else
        call(shard, session, ctx);
}

void dispatch_replay(struct shard *shard, const struct session *session)
{
    shard->no_touch = false;
    dispatch_call(shard, session, &shard->ctx);
    if (UNLIKELY(shard->monitor_shards)) monitor_command(shard, session, &shard->ctx);
}

bool dispatch_delay_write(struct shard *shard, struct session *session)
{
    if (shard->pause_until_us)
        shard_wait_in(&shard->pause_waiters, session, SESSION_WAITS_PAUSE);
    else if (shard->modes & SHARD_STALLS_WRITES && !shard->misconf)
        shard_wait_in(&shard->stalled_writers, session, SESSION_WAITS_LOG);
    return session->block != SESSION_RUNNING;
}

static bool is_quiet_reply(const struct session *session)
{
    return session->flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP);
}

/* SUBSCRIBE and its like are answered by messages, which CLIENT REPLY does not silence. */
static bool is_answered_by_push(const struct command *command)
{
    return command->flags & COMMAND_SUBSCRIBER && command->flags & COMMAND_PUBSUB;
}

/* What CLIENT REPLY silences. */
static __attribute__((noinline)) void silence(struct session *session, const struct command *command,
                                              size_t before, bool waits)
{
    if (is_quiet_reply(session) && !waits) {
        /* A change of shards is answered later, or not (await_reshard). */
        if (!(session->flags & SESSION_RESHARDS)) session->flags &= ~(uint32_t)SESSION_REPLY_SKIP;
        if (!is_answered_by_push(command)) reply_truncate(&session->out, before);
    }
    if (session->flags & SESSION_REPLY_SKIP_NEXT) {
        session->flags &= ~(uint32_t)SESSION_REPLY_SKIP_NEXT;
        session->flags |= SESSION_REPLY_SKIP;
    }
}

static inline void count_command(struct session *session, const struct command *command)
{
    session->commands++;
    session->last_command = command;
}

/* It has replied, from `before` on, or waits for keys. */
static inline void end_command(struct session *session, const struct command *command, size_t before,
                               bool waits)
{
    if (UNLIKELY(session->flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP | SESSION_REPLY_SKIP_NEXT)))
        silence(session, command, before, waits);
    count_command(session, command);
}

__attribute__((always_inline)) static inline void call_here_as(struct shard *shard, struct session *session,
                                                               bool is_fast)
{
    struct command_context *ctx = &shard->ctx;
    size_t before = reply_len(ctx->reply);
    shard->no_touch = DETOUR(has_flags) && dispatch_no_touch(session, ctx->command);
    if (is_fast)
        call_inline(shard, session, ctx, true);
    else
        dispatch_call(shard, session, ctx);
    if (DETOUR(is_monitored)) monitor_command(shard, session, ctx);
    if (DETOUR(has_flags))
        end_command(session, ctx->command, before, ctx->waits);
    else
        count_command(session, ctx->command);
}

static void call_here(struct shard *shard, struct session *session)
{
    call_here_as(shard, session, false);
}

/* ---- refusals before a command runs ---- */

static void refuse(struct shard *shard, struct session *session, const char *error)
{
    struct reply *reply = &session->out;
    size_t before = reply_len(reply);
    reply->resp = session->resp;
    reply_error(reply, error);
    meter_error(shard, reply);
    if (is_quiet_reply(session)) reply_truncate(reply, before);
    session->flags &= ~(uint32_t)SESSION_REPLY_SKIP;
    if (session->in_multi && !MUTANT(multi_error_runs)) session->multi.dirty = true;
    migrate_end(session);
}

static void end_transaction(struct session *session)
{
    session_multi_reset(session);
    session->watch_void = session->watch_count;
    session_recount(session);
    if (session->relay) session->relay->ends_watch = true;
}

/* A refused EXEC ends its transaction and its watches. They are given up at the next EXEC, DISCARD or
 * UNWATCH, since that needs their partitions; until then they are void. */
static void refuse_exec(struct shard *shard, struct session *session, const char *reason)
{
    char text[USERS_REASON_MAX + 64];
    const char *without_code = strncmp(reason, "ERR ", 4) == 0 ? reason + 4 : reason;
    snprintf(text, sizeof text, "EXECABORT Transaction discarded because of: %s", without_code);
    refuse(shard, session, text);
    end_transaction(session);
}

#define ATTACKS_LOGGED_EVERY_US 60000000

/* Closes at once: nothing that follows in the same input may run. */
static void refuse_http(struct shard *shard, struct session *session)
{
    const struct node *node = shard->node;
    clients_close(shard, session);
    if (!node->host.log || (shard->attack_us && shard->now_us - shard->attack_us < ATTACKS_LOGGED_EVERY_US))
        return;
    char line[320];
    shard->attack_us = shard->now_us;
    snprintf(line, sizeof line,
             "Possible SECURITY ATTACK detected: %s sent an HTTP request. A web page may be trying to send "
             "commands through a browser. Connection closed.",
             session->address);
    node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}

static void refuse_unknown(struct shard *shard, struct session *session, const struct request *request,
                           const struct slice *argv)
{
    char text[512];
    size_t n = 0;
    if (UNLIKELY(command_is_http(argv, request->argc))) {
        refuse_http(shard, session);
        return;
    }
    if (request->container) {
        int shown = argv[1].len < COMMAND_WORD_SHOWN ? (int)argv[1].len : COMMAND_WORD_SHOWN;
        char upper[COMMAND_WORD_SHOWN + 1];
        command_upper_word(argv[0], upper);
        snprintf(text, sizeof text, "ERR unknown subcommand '%.*s'. Try %s HELP.", shown, argv[1].ptr, upper);
        refuse(shard, session, text);
        return;
    }
    int shown = argv[0].len < 128 ? (int)argv[0].len : 128;
    n = (size_t)snprintf(text, sizeof text, "ERR unknown command '%.*s', with args beginning with: ", shown,
                         argv[0].ptr);
    size_t args_start = n;
    for (uint32_t i = 1; i < request->argc && n - args_start < 128; i++) {
        int left = 128 - (int)(n - args_start);
        int len = argv[i].len < (size_t)left ? (int)argv[i].len : left;
        n += (size_t)snprintf(text + n, sizeof text - n, "'%.*s' ", len, argv[i].ptr);
    }
    const char *feature = command_missing_feature(argv[0]);
    if (feature) snprintf(text + n, sizeof text - n, COMMAND_MISSING_FORMAT, feature);
    refuse(shard, session, text);
}

static bool is_exec(const struct command *command)
{
    return command->flags & COMMAND_RUNS_QUEUE;
}

void dispatch_reject(struct shard *shard, struct session *session, const struct command *command,
                     const char *error)
{
    reply_error(&session->out, error);
    meter_error(shard, &session->out);
    shard->command_stats[command->id].rejected++;
    if (is_exec(command)) end_transaction(session);
}

void dispatch_count_read(struct shard *shard, const struct command *command, bool has_found_key)
{
    shard->stats.commands++;
    shard->command_stats[command->id].calls++;
    shard->env.stats.keyspace_hits += has_found_key;
    shard->env.stats.keyspace_misses += !has_found_key;
}

/* DEBUG is the one protected command that there is. */
static bool may_debug(const struct shard *shard, const struct session *session)
{
    enum config_allow allow = shard->config.enable_debug_command;
    return allow == CONFIG_ALLOW_YES || (allow == CONFIG_ALLOW_LOCAL && session_is_local(session));
}

/* Whoever asks. */
static inline const char *reason_by_command(const struct shard *shard, const struct session *session,
                                            const struct command *command)
{
    if (UNLIKELY(command->flags & COMMAND_PROTECTED) && !may_debug(shard, session))
        return "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", "
               "you can run it from a local connection, otherwise you need to set this option in the "
               "configuration file, and then restart the server.";
    if (session->in_multi && command->flags & COMMAND_NO_MULTI)
        return "ERR Command not allowed inside a transaction";
    const char *reason = UNLIKELY(shard->gates) ? hooks_refuse(shard, session, command) : NULL;
    if (UNLIKELY(command->flags & COMMAND_UNMERGED) && !reason && !command_needs_no_merge(&shard->ctx))
        return command_unmerged;
    return reason;
}

/* The session has not logged in, its user has not all rights, it listens, or it is a follower. */
static const char *reason_by_session(struct shard *shard, struct session *session,
                                     const struct request *request, char buf[USERS_REASON_MAX])
{
    const struct command *command = request->command;
    const enum sentinel_access access = sentinel_access_of(session, &shard->config, command);
    const bool goes_by_user = access == SENTINEL_BY_USER;
    /* Not NOAUTH: clients that probe a Sentinel would take that for a demand for a password. */
    if (access == SENTINEL_REFUSED) return SENTINEL_UNKNOWN_COMMAND;
    if (goes_by_user && !(session->flags & SESSION_AUTHENTICATED) && !(command->flags & COMMAND_NO_AUTH))
        return "NOAUTH Authentication required.";
    const char *reason =
        session->flags & SESSION_FOLLOWER ? hooks_refuse_own_session(session, command) : NULL;
    if (!reason) reason = reason_by_command(shard, session, command);
    if (!reason && goes_by_user && session->flags & SESSION_RESTRICTED)
        reason = users_refuse(shard, session, command, shard->args.items + request->args_at,
                              (int)request->argc, USERS_AT_TOP, buf);
    if (reason || !session_only_listens(session) || command->flags & COMMAND_SUBSCRIBER) return reason;
    snprintf(buf, USERS_REASON_MAX,
             "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
             "allowed in this context",
             command->full_name);
    return buf;
}

/* NULL when the command may run. */
static const char *reason_to_refuse(struct shard *shard, struct session *session,
                                    const struct request *request, char buf[USERS_REASON_MAX])
{
    const struct command *command = request->command;
    bool is_supported =
        command->status == COMMAND_SUPPORTED && (command->handler || command->subcommand_count);
    const struct slice *argv = shard->args.items + request->args_at;
    if (!command_accepts(command, argv, request->argc) || (is_supported && !command->handler)) {
        snprintf(buf, USERS_REASON_MAX, "ERR wrong number of arguments for '%s' command", command->full_name);
        return buf;
    }
    if (UNLIKELY(is_exec(command)) && !exec_note_conditions(session, argv, (int)request->argc))
        return "ERR invalid check condition syntax";
    uint32_t who =
        session->flags & (SESSION_AUTHENTICATED | SESSION_LISTENS | SESSION_RESTRICTED | SESSION_FOLLOWER);
    const char *reason = LIKELY(who == SESSION_AUTHENTICATED)
                             ? reason_by_command(shard, session, command)
                             : reason_by_session(shard, session, request, buf);
    if (LIKELY(is_supported) || reason) return reason;
    snprintf(buf, USERS_REASON_MAX, "ERR command '%s' is not supported by weft", command->full_name);
    return buf;
}

static const char *const out_of_memory = "OOM command not allowed when used memory > 'maxmemory'.";

static enum verdict wait_for(struct session *session, struct session **list, enum session_block why)
{
    shard_wait_in(list, session, why);
    return WAIT;
}

/* Makes room before any command. WAIT: for eviction, or for a partition that may have something to evict.
 * Else *refuse says whether this command needs room and there is none. */
static enum verdict make_room(struct shard *shard, struct session *session, const struct command *command,
                              uint32_t flags, bool *refuse)
{
    if (LIKELY(!shard->config.maxmemory_bytes) || shard->modes & SHARD_LOADING) return DONE;
    if (is_exec(command) && !MUTANT(exec_ignores_oom)) flags |= session->multi.any_flags;
    if (is_exec(command) && MUTANT(exec_read_only_oom)) flags |= COMMAND_DENYOOM;
    for (;;) {
        uint16_t busy;
        enum memory_room room = memory_make_room(shard, &busy);
        shard->memory_is_full = room == MEMORY_FULL;
        if (UNLIKELY(session->tracking_mode)) tracking_deliver(shard, session); /* of evicted keys */
        if (room == MEMORY_ROOM && flags & (COMMAND_DENYOOM | COMMAND_MAY_REPLICATE) &&
            shard->memory_is_behind)
            return wait_for(session, &shard->stalled_writers, SESSION_WAITS_LOG);
        if (!(flags & COMMAND_DENYOOM)) return DONE;
        *refuse = room == MEMORY_FULL;
        if (room != MEMORY_BUSY) return DONE;
        MARK("dispatch.memory_waits");
        if (take_wait(shard, session, busy)) return WAIT;
    }
}

/* ---- routes ---- */

static enum verdict run_on_several(struct shard *shard, struct session *session,
                                   const struct request *request, const struct slice *argv);

/* A command on one partition has effects beyond its data. */
static __attribute__((noinline)) enum verdict follow_up(struct shard *shard, struct partition *taken)
{
    bool waits = wait_one_ends(shard, taken);
    if (partition_is_cut(taken) && !MUTANT(cut_not_kept))
        take_keep(shard, taken);
    else
        take_leave(shard, taken);
    return waits ? WAIT : DONE;
}

/* Who waits for a key of the partition will change others when it is served (BLMOVE): then it is given back,
 * to be taken together with theirs. */
static __attribute__((noinline)) bool needs_targets(struct shard *shard, struct session *session,
                                                    const struct command *command, struct partition *taken)
{
    const struct bitmap256 *targets = command->flags & COMMAND_WRITE ? follow_targets(taken->follows) : NULL;
    if (!targets) return false;
    session->also = *targets;
    bitmap_add(&session->also, taken->id);
    take_leave(shard, taken);
    return true;
}

__attribute__((always_inline)) static inline enum verdict
run_on_partition(struct shard *shard, struct session *session, const struct request *request,
                 const struct slice *argv, uint16_t partition, bool is_fast)
{
    struct partition *taken = shard->node->partitions[partition];
    if (DETOUR(goes_on) && (session->gathers_since_us || session->carry))
        return run_on_several(shard, session, request, argv);
    if (UNLIKELY(!take_one(shard, session, taken))) return WAIT;
    if (UNLIKELY(taken->follows != NULL) && needs_targets(shard, session, request->command, taken))
        return run_on_several(shard, session, request, argv);
    fill_context(shard, session, request->command, argv, (int)request->argc);
    struct command_context *ctx = &shard->ctx;
    ctx->partition = NULL;
    if (is_fast || LIKELY(request->staged)) {
        ctx->key = request->key;
        ctx->key.db = session->db;
        ctx->partition = taken;
    }
    if (UNLIKELY(request->command->flags & COMMAND_COPIES) && headroom_needed_bytes(ctx)) {
        take_leave(shard, taken);
        return run_on_several(shard, session, request, argv); /* which can wait with the lock */
    }
    call_here_as(shard, session, is_fast);
    if (UNLIKELY(shard->env.has_effects)) return follow_up(shard, taken);
    take_leave_inline(shard, taken);
    return DONE;
}

/* A large value that is to be copied comes to its new place in steps, and others are served in between; but
 * the partitions stay held. */
static enum verdict carry(struct shard *shard, struct session *session)
{
    struct command_context *ctx = &shard->ctx;
    if (ctx->command->flags & COMMAND_COPIES && !headroom_prepare(ctx))
        return wait_for(session, &shard->turn_waiters, SESSION_WAITS_TURN);
    if (!session->carry) return DONE;
    meter_start(shard);
    bool done = carry_some(session->carry, LIMIT(carry_work));
    meter_stop(shard, &shard->command_stats[ctx->command->id]);
    if (done) return DONE;
    MARK("dispatch.carries");
    if (UNLIKELY(shard->dirty_sinks)) sinks_commit(shard);
    if (UNLIKELY(shard->env.has_effects))
        wait_unit_ends(shard, &session->held); /* a target that had expired */
    return wait_for(session, &shard->turn_waiters, SESSION_WAITS_TURN);
}

/* With its partitions locked. Routing knows the home as of the iteration's start, and it may have resigned
 * since. */
static inline bool has_missed_home(const struct shard *shard, const struct session *session,
                                   const struct request *request, const struct slice *argv)
{
    if (LIKELY(!(shard->modes & SHARD_IS_HOME))) return false;
    if (atomic_load(&home_store_in(shard->node->partitions)->is_open) || session->carry ||
        session->multi.running || eval_is_under_way(shard, session))
        return false;
    if (session->messages.need_log) return true;
    const struct home_keys *keys = shard->ctx.home_keys;
    return home_use_of_request(keys, session, request->command, argv, (int)request->argc) &
           (HOME_NEEDED | HOME_LISTED);
}

static enum verdict route_again(struct shard *shard, struct session *session)
{
    if (shard->excludes) take_end_exclusive(shard, &(struct bitmap256){0});
    take_give_up(shard, session);
    return wait_for(session, &shard->turn_waiters, SESSION_WAITS_TURN);
}

static enum verdict run_on_several(struct shard *shard, struct session *session,
                                   const struct request *request, const struct slice *argv)
{
    struct bitmap256 wanted = {0};
    struct key_window window;
    bool has_names =
        request->command->route == COMMAND_ROUTE_KEYS || request->command->route == COMMAND_ROUTE_CHANNELS;
    const bool has_window =
        request->command->route == COMMAND_ROUTE_KEYS &&
        key_window_open(&window, &shard->ctx, request->command, argv, request->argc, session->db);
    if (!has_window || !key_window_partitions(&window, &wanted))
        dispatch_partitions(shard, session, request->command, argv, (int)request->argc, &wanted);
    wanted = bitmap_or(wanted, session->also);
    if (request->command->flags & COMMAND_ENDS_WATCH) session_watch_partitions(session, &wanted);
    int only = bitmap_only(&wanted);
    bool copies = request->command->flags & COMMAND_COPIES;
    const bool may_be_home =
        shard->ctx.home_keys &&
        home_use_of_call(shard->ctx.home_keys, request->command, argv, (int)request->argc) & HOME_NEEDED;
    if (only >= 0 && has_names && !session->gathers_since_us && !copies && !may_be_home) {
        shard->ctx.window = has_window ? &window : NULL;
        const enum verdict verdict = run_on_partition(shard, session, request, argv, (uint16_t)only, false);
        shard->ctx.window = NULL;
        return verdict;
    }
    bool changes = request->command->flags & COMMAND_WRITE;
    if (!session->carry && /* which has them all */
        !(changes ? wait_take(shard, session, &wanted) : take_several(shard, session, &wanted)))
        return WAIT;
    if (has_missed_home(shard, session, request, argv)) return route_again(shard, session);
    dispatch_context(shard, session, request->command, argv, (int)request->argc);
    if (carry(shard, session) == WAIT) return WAIT;
    shard->env.carry = session->carry;
    shard->ctx.window = has_window ? &window : NULL;
    call_here(shard, session);
    shard->ctx.window = NULL;
    shard->env.carry = NULL;
    headroom_release(shard, session);
    bool waits = UNLIKELY(shard->env.has_effects) && wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    return waits ? WAIT : DONE;
}

/* MIGRATE locks its keys twice, and is admitted again in between (migrate/migrate.h). */
static __attribute__((noinline)) enum verdict run_migrate(struct shard *shard, struct session *session,
                                                          const struct request *request,
                                                          const struct slice *argv)
{
    if (!session->migration) {
        struct bitmap256 wanted = {0};
        dispatch_partitions(shard, session, request->command, argv, (int)request->argc, &wanted);
        if (!session->carry && !wait_take(shard, session, &wanted)) return WAIT;
        dispatch_context(shard, session, request->command, argv, (int)request->argc);
        if (!headroom_prepare(&shard->ctx))
            return wait_for(session, &shard->turn_waiters, SESSION_WAITS_TURN);
        shard->env.no_touch = dispatch_no_touch(session, request->command);
        shard->env.carry = session->carry;
        migrate_begin(&shard->ctx);
        shard->env.carry = NULL;
        headroom_release(shard, session);
        if (UNLIKELY(shard->env.has_effects)) wait_unit_ends(shard, &session->held);
        take_end(shard, session);
        session->gathers_since_us = 0;
    }
    if (migrate_is_sending(session)) {
        session->block = SESSION_WAITS_MIGRATE;
        return WAIT;
    }
    if (run_on_several(shard, session, request, argv) == WAIT) return WAIT;
    migrate_end(session);
    return DONE;
}

/* Commands of the session itself. Some touch watched keys or run a transaction. */
static enum verdict run_on_session(struct shard *shard, struct session *session,
                                   const struct request *request, const struct slice *argv)
{
    bool runs_queue = is_exec(request->command), ends_watch = request->command->flags & COMMAND_ENDS_WATCH;
    struct bitmap256 wanted = {0};
    if (ends_watch && !(runs_queue && MUTANT(exec_watch_untaken))) session_watch_partitions(session, &wanted);
    if (runs_queue && session->in_multi && !session->multi.dirty)
        exec_partitions(shard, session, argv, (int)request->argc, &wanted);
    /* An EXEC that goes on has them all; what its commands would need by now may be more (SELECT, SCAN). */
    if (ends_watch && !session->multi.running && !wait_take(shard, session, &wanted)) return WAIT;
    if (has_missed_home(shard, session, request, argv)) return route_again(shard, session);
    dispatch_context(shard, session, request->command, argv, (int)request->argc);
    if (runs_queue && session->in_multi) {
        if (!exec_run(shard, session, argv, (int)request->argc)) return WAIT;
    } else {
        call_here(shard, session);
    }
    bool waits = UNLIKELY(shard->env.has_effects) && wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    return waits ? WAIT : DONE;
}

bool dispatch_ask(struct shard *shard, struct session *session)
{
    struct command_context *ctx = &shard->ctx;
    struct command_stats *stats = &shard->command_stats[ctx->command->id];
    uint32_t errors = ctx->reply->errors;
    size_t reply_start = reply_len(ctx->reply);
    ctx->command->handler(ctx);
    if (session->scatter) {
        scatter_send(shard, session->scatter);
        return true;
    }
    shard->stats.commands++; /* answered at once: a bad argument */
    stats->calls++;
    meter_notable(shard, ctx, reply_start, 0);
    if (ctx->reply->errors != errors && !MUTANT(asked_failures_uncounted)) {
        stats->failed++;
        meter_error(shard, ctx->reply);
    }
    if (UNLIKELY(shard->monitor_shards)) monitor_command(shard, session, ctx);
    if (UNLIKELY(shard->node->host.executed != NULL))
        shard->node->host.executed(shard->node->host.context, shard, session, ctx, reply_start);
    return false;
}

/* CONFIG SET shards is answered when all is done; until then the session may itself move to another shard.
 * One whose client has gone cannot, and is not answered. */
static enum verdict await_reshard(struct shard *shard, struct session *session)
{
    if (atomic_load(&shard->node->resharding) && !(session->flags & SESSION_MUTE))
        return wait_for(session, &shard->reshard_waiters, SESSION_WAITS_RESHARD);
    session->flags &= ~(uint32_t)SESSION_RESHARDS;
    struct reply *reply = &session->out;
    if (!is_quiet_reply(session)) reply_ok(reply);
    session->flags &= ~(uint32_t)SESSION_REPLY_SKIP;
    return DONE;
}

static enum verdict run_scatter(struct shard *shard, struct session *session, const struct request *request,
                                const struct slice *argv)
{
    dispatch_context(shard, session, request->command, argv, (int)request->argc);
    if (!session->scatter) {
        size_t before = reply_len(shard->ctx.reply);
        if (!dispatch_ask(shard, session)) {
            if (is_quiet_reply(session)) reply_truncate(shard->ctx.reply, before);
            session->flags &= ~(uint32_t)SESSION_REPLY_SKIP;
            return DONE;
        }
    }
    if (!scatter_is_answered(session->scatter)) {
        session->block = SESSION_WAITS_SCATTER;
        return WAIT;
    }
    call_here(shard, session);
    scatter_free(session);
    if (UNLIKELY(session->flags & SESSION_RESHARDS)) return await_reshard(shard, session);
    return DONE;
}

static enum verdict run_confined(struct shard *shard, struct session *session, const struct request *request,
                                 const struct slice *argv)
{
    const size_t before = reply_len(&session->out);
    if (!eval_run(shard, session, request->command, argv, (int)request->argc, request)) return WAIT;
    end_command(session, request->command, before, false);
    if (UNLIKELY(shard->env.has_effects)) wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    session->gathers_since_us = 0; /* a pause has set it */
    return DONE;
}

static enum verdict run_script(struct shard *shard, struct session *session, const struct request *request,
                               const struct slice *argv)
{
    struct bitmap256 all = bitmap_all();
    if (!session->gathers_since_us) session->gathers_all = false;
    const enum eval_locks locks = eval_lock_keys(shard, session, request, argv);
    if (locks != EVAL_NEEDS_ALL)
        return locks == EVAL_WAITS ? WAIT : run_confined(shard, session, request, argv);
    if (!session->gathers_all) take_give_up(shard, session);
    session->gathers_all = true;
    /* Then it marks them when it has to stand still. */
    bool is_free = shard->alone ? !shard->holders && bitmap_is_empty(&shard->cuts)
                                : bitmap_is_empty(&session->held) && take_all(shard);
    if (!is_free && !take_several(shard, session, &all)) return WAIT;
    if (has_missed_home(shard, session, request, argv)) return route_again(shard, session);
    clients_provide_buffer(shard, session);
    size_t before = reply_len(&session->out);
    if (!eval_run(shard, session, request->command, argv, (int)request->argc, request)) return WAIT;
    end_command(session, request->command, before, false); /* before what its client hears of itself */
    struct bitmap256 used = eval_touched(shard);
    if (UNLIKELY(shard->env.has_effects)) {
        used = all;
        if (shard->excludes) take_use(shard, &used);
        wait_unit_ends(shard, &all);
        for (int p = 0; p < PARTITION_COUNT && bitmap_is_empty(&session->held);
             p++) /* who waited has changed some */
            take_account(shard, shard->node->partitions[p]);
    }
    if (UNLIKELY(shard->dirty_sinks)) sinks_commit(shard); /* a shard that is alone gives nothing back */
    if (shard->excludes) take_end_exclusive(shard, &used);
    take_end(shard, session);
    return DONE;
}

static bool is_paused(struct shard *shard, const struct session *session, const struct command *command,
                      uint32_t flags)
{
    if (command->flags & COMMAND_UNPAUSED) return false; /* Redis lets this wait, too */
    if (session->flags & SESSION_FOLLOWER) return false;
    if (shard->pause_until_us <= shard->now_monotonic_us) return false;
    if (is_exec(command)) flags |= session->multi.any_flags;
    return !shard->pause_writes_only || flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE);
}

static bool writes(const struct session *session, const struct command *command, uint32_t flags)
{
    return (is_exec(command) ? session->multi.any_flags : flags) & COMMAND_WRITE;
}

/* A write to home keys depends on the home's memory and disk, not on this node's. Nobody evicts keys that are
 * moving: a command on them waits, and is admitted again after the move. */
static bool is_admitted_later(const struct shard *shard, const struct session *session,
                              const struct request *request, const struct slice *argv)
{
    const struct home_keys *keys = shard->ctx.home_keys;
    const unsigned use = session->in_multi && !is_exec(request->command)
                             ? home_use_of_call(keys, request->command, argv, (int)request->argc)
                             : home_use_of_request(keys, session, request->command, argv, (int)request->argc);
    return use & HOME_MOVING || (use & HOME_NAMED && !shard_has_mode(shard, SHARD_IS_HOME));
}

/* Do the services have to be asked where it runs? Home keys are never staged. */
static inline bool is_routed(const struct shard *shard, const struct session *session,
                             const struct request *request, const struct slice *argv)
{
    const struct home_keys *keys = shard->ctx.home_keys;
    if (UNLIKELY(shard->gates || session->relay)) return true;
    if (UNLIKELY(request->command->container != NULL) && shard->env.peers) return true; /* CLIENT KILL */
    if (LIKELY(!keys) || (request->staged && request->command->route == COMMAND_ROUTE_KEY)) return false;
    if (session->home_written) return true; /* WAIT and INFO depend on where that write is */
    return home_use_of_request(keys, session, request->command, argv, (int)request->argc) & ~HOME_ORDINARY;
}

/* False: the command runs here. */
static __attribute__((noinline)) bool forward(struct shard *shard, struct session *session,
                                              const struct request *request, const struct slice *argv,
                                              enum verdict *verdict)
{
    const size_t before = reply_len(&session->out);
    const enum service_forward result =
        hooks_forward(shard, session, request->command, argv, (int)request->argc);
    *verdict = result == SERVICE_FORWARD_WAITS ? WAIT : DONE;
    if (UNLIKELY(session->migration != NULL) && result != SERVICE_RUNS_HERE) migrate_end(session);
    if (result == SERVICE_FORWARD_DONE) end_command(session, request->command, before, false);
    return result != SERVICE_RUNS_HERE;
}

/* This node's disk is no reason to refuse a write that another holder runs. These two find such writes. */

static bool is_queued_for_others(const struct shard *shard, const struct session *session,
                                 const struct request *request)
{
    return shard->ctx.local && session->in_multi && !is_exec(request->command); /* EXEC decides */
}

static bool writes_elsewhere(struct shard *shard, struct session *session, const struct request *request,
                             const struct slice *argv, enum verdict *verdict)
{
    const bool is_queued = session->in_multi && !is_exec(request->command);
    return (shard->ctx.local || shard->config.cluster_enabled) && !is_queued && !shard->pause_until_us &&
           forward(shard, session, request, argv, verdict);
}

/* An EXEC stays parked while this node runs its part, so that it is neither admitted nor routed again. */
static enum verdict resume_parked(struct shard *shard, struct session *session, const struct request *request,
                                  const struct slice *argv)
{
    const size_t before = reply_len(&session->out);
    if (!session->multi.is_decided && session->relay->calls->resume(session)) {
        end_command(session, request->command, before, false);
        return DONE;
    }
    if (!session->multi.is_decided) return WAIT;
    session->flags |= SESSION_PARKED;
    if (run_on_session(shard, session, request, argv) == WAIT) return WAIT;
    session->flags &= ~(uint32_t)SESSION_PARKED;
    return DONE;
}

static enum verdict reject(struct shard *shard, struct session *session, const struct command *command,
                           const char *reason)
{
    shard->command_stats[command->id].rejected++;
    if (is_exec(command))
        refuse_exec(shard, session, reason);
    else
        refuse(shard, session, reason);
    return DONE;
}

/* busy-reply-to-all, for a command that will not wait for a partition. True: it has been refused. */
static bool refuse_keyless(struct shard *shard, struct session *session, const struct command *command)
{
    if (LIKELY(!shard->config.busy_reply_to_all) || command->flags & COMMAND_ALLOW_BUSY) return false;
    const char *busy =
        session->multi.running ? NULL : eval_busy_error(shard); /* else the script is its own */
    if (busy) reject(shard, session, command, busy);
    return busy != NULL;
}

__attribute__((always_inline)) static inline enum verdict run(struct shard *shard, struct session *session,
                                                              const struct request *request,
                                                              const struct slice *argv, bool is_fast)
{
    const struct command *command = request->command;
    char buf[USERS_REASON_MAX];
    enum verdict verdict;
    const bool is_plain = is_fast || request->is_plain;
    if (DETOUR(has_flags) && session->flags & (SESSION_RESHARDS | SESSION_WAITED | SESSION_PARKED)) {
        if (session->flags & SESSION_PARKED) return resume_parked(shard, session, request, argv);
        if (session->flags & SESSION_RESHARDS) return await_reshard(shard, session);
        return wait_answer(shard, session) ? DONE : WAIT;
    }
    if (!is_plain && UNLIKELY(!command)) {
        refuse_unknown(shard, session, request, argv);
        return DONE;
    }
    bool goes_on = DETOUR(goes_on) && !MUTANT(let_in_twice); /* it was let in before it waited */
    const bool may_refuse = !is_plain || DETOUR(has_flags) || DETOUR(in_multi) || DETOUR(is_gated);
    const char *reason = goes_on || !may_refuse ? NULL : reason_to_refuse(shard, session, request, buf);
    uint32_t flags = command->flags;
    if (!goes_on && !reason) {
        bool is_full = false;
        if (DETOUR(is_gated) && hooks_delay(shard, session, command))
            return wait_for(session, &shard->gate_waiters, SESSION_WAITS_GATE);
        if (UNLIKELY(command->route == COMMAND_ROUTE_SCRIPT) && (DETOUR(in_multi) || DETOUR(is_paused))) {
            if (!eval_command_flags(shard, session, command, argv, &flags)) return WAIT;
            reason = hooks_refuse_flags(shard, flags);
        }
        if ((DETOUR(lacks_memory) || DETOUR(is_tracking)) &&
            make_room(shard, session, command, flags, &is_full) == WAIT)
            return WAIT;
        if (UNLIKELY(is_full) && !is_admitted_later(shard, session, request, argv)) reason = out_of_memory;
        if ((DETOUR(fails_writes) || DETOUR(stalls_writes)) && writes(session, command, flags) &&
            !is_admitted_later(shard, session, request, argv) &&
            !is_queued_for_others(shard, session, request)) {
            if (writes_elsewhere(shard, session, request, argv, &verdict)) return verdict;
            if (!shard->misconf) return wait_for(session, &shard->stalled_writers, SESSION_WAITS_LOG);
            reason = shard->misconf;
        }
    }
    if (UNLIKELY(reason != NULL)) return reject(shard, session, command, reason);
    if (DETOUR(is_paused) && !goes_on && is_paused(shard, session, command, flags))
        return wait_for(session, &shard->pause_waiters, SESSION_WAITS_PAUSE);
    if (DETOUR(in_multi) && !(command->flags & COMMAND_UNQUEUED)) {
        if (refuse_keyless(shard, session, command)) return DONE;
        uint64_t limit = (uint64_t)shard->config.client_query_buffer_limit_bytes;
        if (!session_queue(session, command, flags, argv, (int)request->argc) ||
            session->multi.bytes > limit) {
            clients_close(shard, session);
            return DONE;
        }
        if (command->handler == cmd_select)
            session_note_queued_select(session, argv[1], shard->config.databases);
        struct reply *reply = &session->out;
        if (!is_quiet_reply(session)) reply_queued(reply);
        session->flags &= ~(uint32_t)SESSION_REPLY_SKIP;
        return DONE;
    }
    if (!is_fast && is_routed(shard, session, request, argv) && !goes_on &&
        forward(shard, session, request, argv, &verdict))
        return verdict;
    switch (is_fast ? COMMAND_ROUTE_KEY : (enum command_route)command->route) {
    case COMMAND_ROUTE_KEY:
        if (!is_fast && UNLIKELY(!request->staged)) return run_on_several(shard, session, request, argv);
        return run_on_partition(shard, session, request, argv, request->partition, is_fast);
    case COMMAND_ROUTE_CHANNEL:
        if (UNLIKELY(session->messages.need_log)) return run_on_several(shard, session, request, argv);
        return run_on_partition(shard, session, request, argv, partition_of_key(argv[1]), false);
    case COMMAND_ROUTE_KEYS:
        if (UNLIKELY(command->handler == cmd_migrate)) return run_migrate(shard, session, request, argv);
        return run_on_several(shard, session, request, argv);
    case COMMAND_ROUTE_SCAN:
    case COMMAND_ROUTE_CHANNELS:
    case COMMAND_ROUTE_ALL: return run_on_several(shard, session, request, argv);
    case COMMAND_ROUTE_SCATTER:
        if (!goes_on && refuse_keyless(shard, session, command)) return DONE;
        return run_scatter(shard, session, request, argv);
    case COMMAND_ROUTE_SCRIPT: return run_script(shard, session, request, argv);
    case COMMAND_ROUTE_SESSION: break;
    }
    if (!goes_on && refuse_keyless(shard, session, command)) return DONE;
    return run_on_session(shard, session, request, argv);
}

/* A script keeps everything for too long: who waits for a partition is told so. True: it was, and waits no
 * more. Only who gives up what it watches is served later, since that cannot fail. */
static bool refuse_busy(struct shard *shard, struct session *session, const struct command *command)
{
    const char *busy = session->block == SESSION_WAITS_PARTITION ? eval_busy_error(shard) : NULL;
    if (!busy) return false;
    bool cannot_fail = command->flags & COMMAND_ALLOW_BUSY && command->flags & COMMAND_ENDS_WATCH;
    if (cannot_fail || session->flags & (SESSION_WAITED | SESSION_PARKED)) return false;
    shard_wait_end(session);
    session->block = SESSION_RUNNING;
    session->also = (struct bitmap256){0};
    session->messages.need_log = false;
    take_give_up(shard, session);
    reject(shard, session, command, busy);
    return true;
}

/* What it has answered may show, while answers wait for the log. Who was served by others or has run a
 * script has perhaps seen everything. */
static void note_shown(struct shard *shard, struct session *session, const struct command *command,
                       bool waited)
{
    if (waited || (command && command->route == COMMAND_ROUTE_SCRIPT))
        hooks_show_all(shard, session);
    else if (shard->shown > session->shown)
        session->shown = shard->shown;
    shard->shown = 0;
}

/* ---- one request ---- */

static void refuse_stream(struct shard *shard, struct session *session)
{
    char text[RESP_ERROR_MAX];
    struct reply *reply = &session->out;
    size_t before = reply_len(reply);
    reply->resp = session->resp;
    reply_error_bytes(reply, text, resp_parser_error(&session->parser, text));
    session->flags |= SESSION_CLOSE_AFTER_REPLY;
    meter_error(shard, reply);
    if (is_quiet_reply(session)) reply_truncate(reply, before);
}

/* May an invalidation have overtaken its reply? Those for a parked EXEC are held back instead. */
static bool is_late(const struct request *request, uint32_t flags_before)
{
    return flags_before & SESSION_WAITED || (flags_before & SESSION_PARKED && !is_exec(request->command));
}

__attribute__((always_inline)) static inline void execute(struct shard *shard, struct request *request,
                                                          bool is_fast)
{
    struct session *session = request->session;
    const uint32_t closes = SESSION_CLOSING | SESSION_CLOSE_AFTER_REPLY;
    if (DETOUR(is_blocked) ||
        (DETOUR(has_flags) && session->flags & (closes | SESSION_DISMISSED | SESSION_TRACED))) {
        if ((session->block && !MUTANT(overtakes_waiting)) || session->flags & closes) return;
        if (session->flags & SESSION_DISMISSED && !dismissal_awaits_command(shard, session)) return;
        if (request->sampled || trace_has_parent(session)) trace_before(shard, request);
    }
    const struct slice *argv = shard->args.items + request->args_at;
    meter_check_time(shard);
    if (!is_fast && UNLIKELY(request->argc == 0)) {
        refuse_stream(shard, session);
    } else {
        enum verdict verdict = WAIT;
        const uint32_t flags_before = session->flags;
        if (DETOUR(goes_on) && shard->gates && take_gathers(shard, session) &&
            (shard->modes & SHARD_INCOMPLETE || hooks_refuse(shard, session, request->command)))
            take_give_up(shard, session);
        if (DETOUR(has_flags) && session->flags & SESSION_MUTE)
            reply_clear(&session->out); /* nobody hears it */
        shard->executing = session;
        /* What holds partitions goes on: an EXEC that has waited for answers. */
        if (DETOUR(has_to_read) && bitmap_is_empty(&session->held) && !MUTANT(serves_the_deaf))
            session->block = SESSION_WAITS_OUTPUT;
        else
            verdict = run(shard, session, request, argv, is_fast);
        shard->executing = NULL;
        if (DETOUR(is_traced)) trace_after(shard, request, verdict == DONE);
        if (DETOUR(holds_replies))
            note_shown(shard, session, request->command, flags_before & SESSION_WAITED);
        if (DETOUR(is_tracking) && verdict == DONE)
            tracking_after_command(shard, session, request->command, argv, (int)request->argc,
                                   is_late(request, flags_before));
        if (!is_fast && verdict == DONE && UNLIKELY(relay_answers(session)->were_asked))
            relay_forget_answers(session->relay);
        if (!is_fast && verdict == DONE) session->messages.need_log = false;
        if (DETOUR(goes_on) && verdict == DONE)
            session->gathers_since_us = 0; /* the next one has not been let in */
        if (UNLIKELY(session->out.failed)) clients_cut(shard, session);
        if (UNLIKELY(verdict == WAIT && !refuse_busy(shard, session, request->command))) {
            MARK("dispatch.rewound");
            DCHECK(session->block);
            session->input_at = request->start; /* parsed again from here when it is woken */
            if (!MUTANT(rewind_keeps_parser)) resp_parser_reset(&session->parser);
        }
    }
    if (!(session->flags & SESSION_OUTPUT)) shard_want_output(shard, session);
}

static __attribute__((noinline)) void execute_general(struct shard *shard, struct request *request)
{
    execute(shard, request, false);
}

/* Would routing let a plain request run here? Unless clients are redirected, the first write on a node that
 * serves only some partitions attaches a relay, which remembers where the session has written. */
static inline bool is_local(const struct shard *shard, const struct request *request)
{
    const struct bitmap256 *local = shard->ctx.unrouted;
    struct session_relay *relay = request->session->relay;
    if (LIKELY(!((uintptr_t)local | (uintptr_t)relay))) return true;
    if (local && !bitmap_has(local, request->partition)) return false;
    if (relay) return relay->calls->runs_here(relay, request->command, request->partition);
    return request->command->flags & COMMAND_READONLY || shard->config.cluster_enabled;
}

/* Late: what is fetched for a whole round, another shard has taken away again by the time it is needed. */
#define HOLDERS_AHEAD 3
static inline void prefetch_holder(const struct shard *shard, uint32_t at)
{
    if (at < shard->request_count)
        prefetch_to_write(&shard->node->partitions[shard->requests[at].partition]->holder);
}

void dispatch_requests(struct shard *shard)
{
    for (uint32_t i = 0; i < HOLDERS_AHEAD; i++) prefetch_holder(shard, i);
    for (uint32_t i = 0; i < shard->request_count; i++) {
        struct request *request = &shard->requests[i];
        prefetch_holder(shard, i + HOLDERS_AHEAD);
        if (LIKELY(request->is_plain && !detours_apply(shard, request->session) && is_local(shard, request)))
            execute(shard, request, true);
        else
            execute_general(shard, request);
    }
}
