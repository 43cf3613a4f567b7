/* Gives the master's commands to the player (player.h), in slices beside the shard's clients. See replica.h.
 * A command that has to wait for a partition stays in the input, and is parsed again. */
#include "replication/replica/replica_internal.h"

#include "shard/backpressure.h"
#include "shard/take.h"

#define LOOK_EVERY 32 /* commands between two looks at the clock */

static enum replica_pace play_next(struct replica *r)
{
    struct player *player = &r->player;
    uint64_t played_before = player->played_offset;
    size_t consumed;
    enum player_result result = player_step(player, replica_input(r), &consumed);
    primary_link_consume(&r->link, consumed);
    r->place.offset += (int64_t)(player->played_offset - played_before);
    if (UNLIKELY(player->wants_ack || player->functions_left_out)) {
        r->link.owes_ack |= player->wants_ack;
        replica_leave_out(r, player->functions_left_out);
        player->wants_ack = false;
        player->functions_left_out = 0;
    }
    if (UNLIKELY(result == PLAYER_FAILED)) replica_halt(r, "%s", player->error);
    return result == PLAYER_GOES_ON       ? REPLICA_GOES_ON
           : result == PLAYER_NEEDS_INPUT ? REPLICA_HUNGERS
                                          : REPLICA_WAITS;
}

/* As a client's write would. */
static bool has_to_wait(struct shard *shard, struct session *session)
{
    if (session->block) return true;
    if (session->gathers_since_us) return false; /* it may hold some partitions already */
    return dispatch_delay_write(shard, session);
}

enum replica_pace replica_stream_step(struct replica *r)
{
    struct shard *shard = r->shard;
    enum replica_pace pace = REPLICA_GOES_ON;
    if (replica_input(r).len == 0) return REPLICA_HUNGERS;
    r->link.stream_awaited_us = 0;
    if (has_to_wait(shard, r->session)) return REPLICA_WAITS;
    /* A command that has some of its locks goes on, so that readers are not held up. */
    if (backpressure_stops_replication(shard) && !r->session->gathers_since_us) return REPLICA_POLLS;
    int64_t until_us = io_monotonic_us(shard_io(shard)) + REPLICA_SLICE_US;
    for (int i = 1;
         pace == REPLICA_GOES_ON && (i % LOOK_EVERY || io_monotonic_us(shard_io(shard)) < until_us); i++)
        pace = play_next(r);
    meter_round_end(shard);
    atomic_store_explicit(&shard_node(shard)->master_offset, r->place.offset, memory_order_relaxed);
    return pace;
}

void replica_stream_cut(struct replica *r)
{
    struct session *session = r->session;
    player_discard(&r->player);
    if (!session) return;
    shard_wait_end(session);
    session->block = SESSION_RUNNING;
    session->also = (struct bitmap256){0};
    if (session->gathers_since_us) take_give_up(r->shard, session);
}
