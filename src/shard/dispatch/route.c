/* The stage "route": the services decide whether a command runs on this node. See stages.h. */
#include "shard/dispatch/stages.h"

#include "session/relay.h"
#include "shard/home_access.h"
#include "shard/migrate/migrate.h"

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

enum stage route_request(struct shard *shard, struct session *session, const struct request *request,
                         const struct slice *argv)
{
    if (!is_routed(shard, session, request, argv)) return STAGE_PASSED;
    const size_t before = reply_len(&session->out);
    const enum service_forward result =
        hooks_forward(shard, session, request->command, argv, (int)request->argc);
    if (result == SERVICE_RUNS_HERE) return STAGE_PASSED;
    if (UNLIKELY(session->migration != NULL)) migrate_end(session);
    if (result == SERVICE_FORWARD_WAITS) return STAGE_WAITS;
    answer_end(session, request->command, before, false);
    return STAGE_DONE;
}

bool route_may_leave(const struct shard *shard, const struct request *request, const struct slice *argv)
{
    if (shard->ctx.local) return true; /* all its keys together decide on the holder */
    const unsigned use = home_use_of_call(shard->ctx.home_keys, request->command, argv, (int)request->argc);
    return use & HOME_MOVING || (use & HOME_NAMED && !(shard->modes & SHARD_IS_HOME));
}

/* An EXEC stays parked while this node runs its part, so that it is neither admitted nor routed again. */
enum stage route_resume(struct shard *shard, struct session *session, const struct request *request,
                        const struct slice *argv)
{
    const size_t before = reply_len(&session->out);
    if (!session->multi.is_decided && session->relay->calls->resume(session)) {
        answer_end(session, request->command, before, false);
        return STAGE_DONE;
    }
    if (!session->multi.is_decided) return STAGE_WAITS;
    session->flags |= SESSION_PARKED;
    if (lock_for_session(shard, session, request, argv) == STAGE_WAITS) return STAGE_WAITS;
    session->flags &= ~SESSION_PARKED;
    return STAGE_DONE;
}
