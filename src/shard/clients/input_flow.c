/* See input_flow.h. */
#include "shard/clients/input_flow.h"

#include "base/mark.h"
#include "session/relay.h"
#include "shard/internal.h"

/* While other nodes have its commands: they may have to learn that the client has left. */
#define FORWARDED_AHEAD_BYTES (2U << 20)

/* The input buffer is at most about twice what has arrived, so an announced length alone evicts nothing. */
static void wait_for_room(struct shard *shard, struct session *session)
{
    const int64_t uncounted = (int64_t)session->tail_capacity - (int64_t)session->weight;
    if (session->tail_capacity <= session->tail_granted || !claim_is_bounded(shard)) return;
    session->tail_granted = session->tail_capacity;
    if (uncounted <= claim_exempt_bytes(shard)) return;
    const int64_t needed = shard->input_claim.needed_bytes + uncounted;
    claim_drop(shard, &shard->input_claim);
    shard->input_claim = claim_for((uint64_t)needed);
    shard_wait_in(&shard->input_waiters, session, SESSION_WAITS_EVICTION);
}

static bool is_read(const struct session *session)
{
    return session->conn && !session->detaching && !(session->flags & (SESSION_CLOSING | SESSION_MUTE));
}

static bool has_enough_input(const struct session *session)
{
    const bool is_forwarded = session->flags & (SESSION_OWED | SESSION_PARKED);
    return session->block && session_wait_has(session, WAIT_PAUSES_INPUT) &&
           session->tail_len > (is_forwarded ? FORWARDED_AHEAD_BYTES : INPUT_AHEAD_BYTES) &&
           !(session->relay && session->relay->awaits_reader);
}

void input_flow_regulate(struct session *session)
{
    const bool pauses = has_enough_input(session);
    if (pauses == session->is_input_paused || !is_read(session)) return;
    if (pauses) MARK("clients.input_paused");
    session->is_input_paused = pauses;
    (pauses ? io_recv_pause : io_recv_resume)(session->conn);
}

void input_flow_review(struct shard *shard, struct session *session)
{
    const bool is_incomplete = !session->block && session->parser.need > session->tail_len;
    if (is_incomplete && is_read(session) && !(session->flags & SESSION_IGNORES_INPUT))
        wait_for_room(shard, session);
    input_flow_regulate(session);
}

void input_flow_step(struct shard *shard)
{
    struct memory_claim *claim = &shard->input_claim;
    if (shard->input_waiters && !claim_advance(shard, &(struct bitmap256){0}, claim)) return;
    /* The buffers count in place of the claim, unless that could cause OOM errors. */
    const bool keeps_room = claim->fits && config_policy_evicts_any_key(shard->config.maxmemory_policy);
    claim_drop(shard, claim);
    for (struct session *s = shard->input_waiters; s && keeps_room; s = s->wait_next) clients_weigh(shard, s);
    shard_wake_list(shard, &shard->input_waiters);
}
