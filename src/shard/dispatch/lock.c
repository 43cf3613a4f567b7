/* The stage "lock": takes a command's partitions, has it run, and releases them. See stages.h. */
#include "shard/dispatch/lock_inline.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "command/key_window.h"
#include "session/relay.h"
#include "shard/home_access.h"
#include "shard/migrate/migrate.h"

enum stage lock_end_with_effects(struct shard *shard, struct partition *taken)
{
    bool waits = wait_one_ends(shard, taken);
    if (partition_is_cut(taken) && !MUTANT(cut_not_kept))
        take_keep(shard, taken);
    else
        take_leave(shard, taken);
    return waits ? STAGE_WAITS : STAGE_DONE;
}

bool lock_needs_targets(struct shard *shard, struct session *session, const struct command *command,
                        struct partition *taken)
{
    const struct bitmap256 *targets = command->flags & COMMAND_WRITE ? follow_targets(taken->follows) : NULL;
    if (!targets) return false;
    session->also = *targets;
    bitmap_add(&session->also, taken->id);
    take_leave(shard, taken);
    return true;
}

static __attribute__((noinline)) enum stage lock_partition(struct shard *shard, struct session *session,
                                                           const struct request *request,
                                                           const struct slice *argv, uint16_t partition)
{
    return lock_one(shard, session, request, argv, partition, false);
}

/* False: it waits for a partition or for its job. */
static bool take_wanted(struct shard *shard, struct session *session, struct bitmap256 *wanted, bool changes)
{
    if (session_is_preparing(session)) return true;
    if (UNLIKELY(session->job && !session->job->step(shard, session->job))) {
        shard_wait_in(&shard->turn_waiters, session, SESSION_WAITS_TURN);
        return false;
    }
    return changes ? wait_take(shard, session, wanted) : take_several(shard, session, wanted);
}

static enum stage wait_for_job(struct shard *shard, struct session *session)
{
    if (!session_is_preparing(session)) take_set_aside(shard, session);
    return stage_wait(session, &shard->turn_waiters, SESSION_WAITS_TURN);
}

/* With its partitions locked. Routing knows the home as of the iteration's start, and it may have resigned
 * since. */
static inline bool has_missed_home(const struct shard *shard, const struct session *session,
                                   const struct request *request, const struct slice *argv)
{
    if (LIKELY(!(shard->modes & SHARD_IS_HOME))) return false;
    if (atomic_load(&home_store_in(shard->node->partitions)->is_open) || session->phase == SESSION_BEGUN)
        return false;
    if (session->messages.need_log) return true;
    const struct home_keys *keys = shard->ctx.home_keys;
    return home_use_of_request(keys, session, request->command, argv, (int)request->argc) &
           (HOME_NEEDED | HOME_LISTED);
}

/* Likewise, a copy or patch may have begun. It cannot change a partition that is locked. */
static inline bool has_missed_replica(const struct shard *shard, const struct session *session)
{
    const uint64_t generation = session->relay ? session->relay->replica_generation : 0;
    return UNLIKELY(generation != 0) && session->phase != SESSION_BEGUN &&
           generation != home_readable_generation(&shard->ctx);
}

static enum stage route_again(struct shard *shard, struct session *session)
{
    if (shard->excludes) take_end_exclusive(shard, &(struct bitmap256){0});
    take_give_up(shard, session);
    return stage_wait(session, &shard->turn_waiters, SESSION_WAITS_TURN);
}

enum stage lock_several(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv)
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
    const bool may_need_room = headroom_concerns(request->command, argv, (int)request->argc);
    const bool may_be_home =
        shard->ctx.home_keys &&
        home_use_of_call(shard->ctx.home_keys, request->command, argv, (int)request->argc) & HOME_NEEDED;
    if (only >= 0 && has_names && !session->gathers_since_us && !may_need_room && !may_be_home) {
        shard->ctx.window = has_window ? &window : NULL;
        const enum stage result = lock_partition(shard, session, request, argv, (uint16_t)only);
        shard->ctx.window = NULL;
        return result;
    }
    if (!take_wanted(shard, session, &wanted, request->command->flags & COMMAND_WRITE)) return STAGE_WAITS;
    if (may_be_home && has_missed_replica(shard, session)) return route_again(shard, session);
    if (has_missed_home(shard, session, request, argv)) return route_again(shard, session);
    if (offer_waits_delay(shard, request)) return STAGE_WAITS;
    dispatch_context(shard, session, request->command, argv, (int)request->argc);
    if (UNLIKELY(request->command->flags & COMMAND_SEARCHES)
            ? !hooks_prepare(&shard->ctx)
            : may_need_room && !headroom_prepare(&shard->ctx))
        return wait_for_job(shard, session);
    shard->ctx.window = has_window ? &window : NULL;
    run_command(shard, session);
    shard->ctx.window = NULL;
    session_end_job(session);
    bool waits = UNLIKELY(shard->env.has_effects) && wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    return waits ? STAGE_WAITS : STAGE_DONE;
}

/* MIGRATE locks its keys twice, and is admitted again in between (migrate/migrate.h). */
static __attribute__((noinline)) enum stage lock_for_migrate(struct shard *shard, struct session *session,
                                                             const struct request *request,
                                                             const struct slice *argv)
{
    if (!session->migration) {
        struct bitmap256 wanted = {0};
        dispatch_partitions(shard, session, request->command, argv, (int)request->argc, &wanted);
        if (!take_wanted(shard, session, &wanted, true)) return STAGE_WAITS;
        if (offer_waits_delay(shard, request)) return STAGE_WAITS;
        dispatch_context(shard, session, request->command, argv, (int)request->argc);
        if (!headroom_prepare(&shard->ctx)) return wait_for_job(shard, session);
        shard->env.no_touch = dispatch_no_touch(session, request->command);
        migrate_begin(&shard->ctx);
        session_end_job(session);
        if (UNLIKELY(shard->env.has_effects)) wait_unit_ends(shard, &session->held);
        take_end(shard, session);
        session->gathers_since_us = 0;
    }
    if (migrate_is_sending(session)) {
        session->block = SESSION_WAITS_MIGRATE;
        return STAGE_WAITS;
    }
    if (lock_several(shard, session, request, argv) == STAGE_WAITS) return STAGE_WAITS;
    migrate_end(session);
    return STAGE_DONE;
}

/* Commands of the session itself. Some touch watched keys or run a transaction. */
enum stage lock_for_session(struct shard *shard, struct session *session, const struct request *request,
                            const struct slice *argv)
{
    bool runs_queue = stage_is_exec(request->command),
         ends_watch = request->command->flags & COMMAND_ENDS_WATCH;
    struct bitmap256 wanted = {0};
    if (ends_watch && !(runs_queue && MUTANT(exec_watch_untaken))) session_watch_partitions(session, &wanted);
    if (runs_queue && session->in_multi && !session->multi.dirty)
        exec_partitions(shard, session, argv, (int)request->argc, &wanted);
    /* An EXEC that goes on has them all; what its commands would need by now may be more (SELECT, SCAN). */
    if (ends_watch && !session->multi.running && !take_wanted(shard, session, &wanted, true))
        return STAGE_WAITS;
    if (has_missed_home(shard, session, request, argv)) return route_again(shard, session);
    if (offer_waits_delay(shard, request)) return STAGE_WAITS;
    dispatch_context(shard, session, request->command, argv, (int)request->argc);
    if (runs_queue && session->in_multi) {
        const bool may_need_room = session->multi.bytes > FOOTPRINT_LARGE_REQUEST &&
                                   !session->multi.running && !session->multi.dirty;
        if (UNLIKELY(may_need_room) && !headroom_prepare(&shard->ctx)) return wait_for_job(shard, session);
        session_end_job(session); /* its commands must not count the claim as used */
        if (!exec_run(shard, session, argv, (int)request->argc)) return STAGE_WAITS;
    } else {
        run_command(shard, session);
    }
    bool waits = UNLIKELY(shard->env.has_effects) && wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    return waits ? STAGE_WAITS : STAGE_DONE;
}

/* The search commands other than queries begin with partition 0, which is enough to read the definitions.
 * Their service may do a slice of work, and name other partitions in session.also. The command then passes
 * all stages again, so a pause, a full backlog or a new home applies to each slice. Its job stays. */
static __attribute__((noinline)) enum stage lock_for_index(struct shard *shard, struct session *session,
                                                           const struct request *request,
                                                           const struct slice *argv)
{
    struct bitmap256 wanted = {0};
    if (!session->job) bitmap_add(&wanted, 0);
    if (!wait_take(shard, session, &wanted)) return STAGE_WAITS;
    if (has_missed_home(shard, session, request, argv)) return route_again(shard, session);
    if (offer_waits_delay(shard, request)) return STAGE_WAITS;
    dispatch_context(shard, session, request->command, argv, (int)request->argc);
    shard->ctx.held = &session->held;
    const enum stage result = run_prepare(shard, session);
    if (result == STAGE_PASSED) run_command(shard, session);
    shard->ctx.held = NULL;
    if (UNLIKELY(shard->env.has_effects)) wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    return result == STAGE_WAITS ? stage_wait(session, &shard->turn_waiters, SESSION_WAITS_TURN) : STAGE_DONE;
}

static enum stage run_confined(struct shard *shard, struct session *session, const struct request *request,
                               const struct slice *argv)
{
    const size_t before = reply_len(&session->out);
    if (!eval_run(shard, session, request->command, argv, (int)request->argc, request)) return STAGE_WAITS;
    answer_end(session, request->command, before, false);
    if (UNLIKELY(shard->env.has_effects)) wait_unit_ends(shard, &session->held);
    take_end(shard, session);
    return STAGE_DONE;
}

static __attribute__((noinline)) enum stage lock_for_script(struct shard *shard, struct session *session,
                                                            const struct request *request,
                                                            const struct slice *argv)
{
    struct bitmap256 all = bitmap_all();
    if (session->phase == SESSION_NEW) session->gathers_all = false;
    const enum eval_locks locks = eval_lock_keys(shard, session, request, argv);
    if (locks != EVAL_NEEDS_ALL)
        return locks == EVAL_WAITS ? STAGE_WAITS : run_confined(shard, session, request, argv);
    if (!session->gathers_all) take_give_up(shard, session);
    session->gathers_all = true;
    /* Then it marks them when it has to stand still. */
    bool is_free = shard->alone ? !shard->holders && bitmap_is_empty(&shard->cuts)
                                : bitmap_is_empty(&session->held) && take_all(shard);
    if (!is_free && !take_several(shard, session, &all)) return STAGE_WAITS;
    session->gathers_since_us = 0;
    if (has_missed_home(shard, session, request, argv)) return route_again(shard, session);
    if (offer_waits_delay(shard, request)) return STAGE_WAITS;
    clients_provide_buffer(shard, session);
    size_t before = reply_len(&session->out);
    if (!eval_run(shard, session, request->command, argv, (int)request->argc, request)) return STAGE_WAITS;
    answer_end(session, request->command, before, false); /* before what its client hears of itself */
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
    return STAGE_DONE;
}

enum stage lock_request(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv)
{
    const struct command *command = request->command;
    switch ((enum command_route)command->route) {
    case COMMAND_ROUTE_KEY:
        if (UNLIKELY(!request->staged)) return lock_several(shard, session, request, argv);
        return lock_partition(shard, session, request, argv, request->partition);
    case COMMAND_ROUTE_CHANNEL:
        if (UNLIKELY(session->messages.need_log)) return lock_several(shard, session, request, argv);
        return lock_partition(shard, session, request, argv, partition_of_key(argv[1]));
    case COMMAND_ROUTE_KEYS:
        if (UNLIKELY(command->handler == cmd_migrate)) return lock_for_migrate(shard, session, request, argv);
        return lock_several(shard, session, request, argv);
    case COMMAND_ROUTE_SCAN:
    case COMMAND_ROUTE_CHANNELS: return lock_several(shard, session, request, argv);
    case COMMAND_ROUTE_ALL:
        if (command->categories & COMMAND_CATEGORY_SEARCH && !(command->flags & COMMAND_SEARCHES))
            return lock_for_index(shard, session, request, argv);
        return lock_several(shard, session, request, argv);
    case COMMAND_ROUTE_SCATTER: return run_scatter(shard, session, request, argv);
    case COMMAND_ROUTE_SCRIPT: {
        const enum stage result = lock_for_script(shard, session, request, argv);
        hooks_show_all(shard, session); /* it may have read partitions without marking their locks */
        return result;
    }
    case COMMAND_ROUTE_SESSION: break;
    }
    return lock_for_session(shard, session, request, argv);
}
