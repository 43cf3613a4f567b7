/* Closing a client although nothing has failed, as at a stop or a handover: see clients_dismiss().
 *
 *     SESSION_DISMISSED ── its running command has ended ──▶ SESSION_CLOSE_AFTER_REPLY ── all is sent ──▶
 *     closed
 *
 * Invariant: a dismissed client that reads its replies gets one for each command that has had an effect,
 * unless the server log says otherwise, or a failure would have closed it anyway.
 *
 * Tests: test/blackbox/cluster/handover_test.py. */
#include "session/relay.h"
#include "shard/internal.h"

#define ANSWER_US       5000000 /* for its commands to end: longer than an election */
#define READ_US         1000000 /* for it to read what has been sent */
#define WARNED_EVERY_US 60000000

static bool is_overdue(const struct shard *shard, const struct session *session)
{
    const int64_t now_us = shard->now_monotonic_us;
    const bool is_unread = session->sending && now_us > session->sending_since_us + READ_US;
    return now_us > session->dismissed_us + (is_unread ? READ_US : ANSWER_US);
}

static void give_up(struct shard *shard, struct session *session)
{
    const struct node_host *host = &shard->node->host;
    const int64_t now_us = shard->now_monotonic_us;
    clients_close(shard, session);
    if (!host->log || (shard->dismissal_warned_us && now_us < shard->dismissal_warned_us + WARNED_EVERY_US))
        return;
    shard->dismissal_warned_us = now_us;
    host->log(host->context, CONFIG_LOG_NOTICE,
              "Closing a client that does not have all its replies: it does not read them, or its command "
              "takes too long");
}

void dismissal_step(struct shard *shard, struct session *session)
{
    DCHECK(session->flags & SESSION_DISMISSED);
    if (session->flags & SESSION_CLOSING || session == shard->executing) return;
    if (session->flags & SESSION_MUTE) {
        clients_close(shard, session);
        return;
    }
    if (is_overdue(shard, session)) {
        give_up(shard, session);
        return;
    }
    if (session->flags & SESSION_CLOSE_AFTER_REPLY) return;
    wait_restart(shard, session);
    if (session_has_begun(session)) return;
    const bool has_replies = holds_have(&session->holds, HOLD_FORWARDED) || session_output_bytes(session);
    if (session->detaching || !has_replies) {
        clients_close(shard, session);
        return;
    }
    clients_stop_waiting(shard, session);
    session->flags |= SESSION_CLOSE_AFTER_REPLY;
    shard_want_output(shard, session);
}

void clients_dismiss(struct shard *shard, struct session *session)
{
    /* Other servers are not answered by replies, and notice what they lack. */
    if (session->flags & (SESSION_PROXY | SESSION_FOLLOWER)) clients_close(shard, session);
    if (session->flags & SESSION_CLOSING) return;
    if (!(session->flags & SESSION_DISMISSED)) {
        session->flags |= SESSION_DISMISSED;
        session->dismissed_us = shard->now_monotonic_us;
        if (session->flags & SESSION_PARKED) session->relay->calls->interrupt(session);
    }
    dismissal_step(shard, session);
}
