/* A client that has closed its side of the connection while it still has commands here.
 *
 * It may have timed out and left, or may only have finished sending, as `echo PING | nc` does. TCP does not
 * tell which, so the kind of wait decides (session/waits.def). Its commands go on until one meets a wait that
 * ends with its client. That one and all later ones never run.
 *
 * A proxy follows the same rule, once the client's own node has told it.
 *
 * Tests: test/blackbox/clients/departure_test.py, sim/apps/leavers.c. */
#include <stdio.h>

#include "base/mark.h"
#include "base/mutant.h"
#include "session/relay.h"
#include "shard/internal.h"

/* The client may still be reading, so it gets the replies to its earlier commands. */
static void abandon_command(struct shard *shard, struct session *session, const struct wait_kind *wait)
{
    char error[128];
    MARK("departure.abandons");
    DCHECK(bitmap_is_empty(&session->held));
    clients_stop_waiting(shard, session);
    if (wait->error) {
        snprintf(error, sizeof error,
                 "%s The client closed its connection during a wait for the %s. The command was not run",
                 wait->error, wait->name);
        dispatch_reply_error(shard, session, error);
    }
    shard->stats.abandoned_commands++;
    session->flags |= SESSION_CLOSE_AFTER_REPLY;
    shard_want_output(shard, session);
}

void departure_check(struct shard *shard, struct session *session)
{
    DCHECK(session->flags & SESSION_PEER_END && session != shard->executing);
    const enum wait_fate fate = session_wait_fate(session);
    if (fate == WAIT_FATE_CLOSES) clients_close(shard, session);
    if (session->flags & (SESSION_CLOSING | SESSION_CLOSE_AFTER_REPLY)) return;
    if (MUTANT(departed_command_runs)) return;
    if (fate == WAIT_FATE_ABANDONS) abandon_command(shard, session, &wait_kinds[session_wait(session)]);
}

void clients_note_departure(struct shard *shard, struct session *session)
{
    if (session->relay && !(session->flags & SESSION_PEER_END)) session->relay->calls->depart(session);
    session->flags |= SESSION_PEER_END;
    departure_check(shard, session);
}
