/* See input_flow.h. */
#include "shard/clients/input_flow.h"

#include "base/mark.h"
#include "session/relay.h"
#include "shard/internal.h"

#define FAR_AHEAD_BYTES (2U << 20) /* so that the end of a usual pipeline is seen, if its client leaves */
#define CLAIMED_DIVISOR 4 /* of maxmemory: no eviction would make the copies of a larger request fit */

/* ---- pausing ---- */

static bool is_read(const struct session *session)
{
    return session->conn && !session->detaching && !(session->flags & (SESSION_CLOSING | SESSION_MUTE));
}

/* A blocked client, also on another node, must be seen to leave, or it would pop an element for nobody. */
static bool has_enough_input(const struct session *session)
{
    if (!session->block || session_wait(session) == SESSION_WAITS_KEYS) return false;
    if (session_wait_has(session, WAIT_IS_FOR_CLIENT) || (session->relay && session->relay->awaits_reader))
        return false;
    return session->tail_len >
           (session_wait_has(session, WAIT_READS_LITTLE) ? INPUT_AHEAD_BYTES : FAR_AHEAD_BYTES);
}

void input_flow_regulate(struct session *session)
{
    const bool pauses = has_enough_input(session);
    if (pauses == session->is_input_paused || !is_read(session)) return;
    if (pauses) MARK("clients.input_paused");
    session->is_input_paused = pauses;
    (pauses ? io_recv_pause : io_recv_resume)(session->conn);
}

/* ---- room for a large request ---- */

/* The input buffer is at most about twice what has arrived, so an announced length alone evicts nothing.
 * Where the policy may run out of keys, a claim could cause OOM errors. */
static void wait_for_room(struct shard *shard, struct session *session)
{
    const int64_t uncounted = (int64_t)session->tail_capacity - (int64_t)session->weight;
    const int64_t needed = shard->input_claim.needed_bytes + uncounted;
    const uint64_t most = shard->config.maxmemory_bytes / CLAIMED_DIVISOR;
    if (session->tail_capacity <= session->tail_granted || !claim_is_bounded(shard)) return;
    session->tail_granted = session->tail_capacity;
    if (uncounted <= claim_exempt_bytes(shard) || (uint64_t)needed > most || session->parser.need > most ||
        !config_policy_evicts_any_key(shard->config.maxmemory_policy))
        return;
    claim_drop(shard, &shard->input_claim);
    shard->input_claim = claim_for((uint64_t)needed);
    shard_wait_in(&shard->input_waiters, session, SESSION_WAITS_EVICTION);
}

void input_flow_review(struct shard *shard, struct session *session)
{
    const bool is_incomplete = !session->block && session->parser.need > session->tail_len;
    if (is_incomplete && is_read(session) && !(session->flags & SESSION_IGNORES_INPUT))
        wait_for_room(shard, session);
    input_flow_regulate(session);
}

/* The buffers count as used from the next periodic count on, or when their commands run. */
void input_flow_step(struct shard *shard)
{
    if (shard->input_waiters && !claim_advance(shard, &(struct bitmap256){0}, &shard->input_claim)) return;
    claim_drop(shard, &shard->input_claim);
    shard_wake_list(shard, &shard->input_waiters);
}
