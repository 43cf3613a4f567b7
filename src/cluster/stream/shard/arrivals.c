/* Shard 0's part of cluster/stream/arrivals.h. */
#include "cluster/shard/peers.h"

#include "shard/headroom.h"

void peers_make_room(struct peers_shard *own)
{
    struct arrivals *arrivals = &own->cluster->arrivals;
    const uint32_t round = atomic_load(&arrivals->round);
    if (LIKELY(round == atomic_load(&arrivals->ended_round))) return;
    if (round != own->arrival_round)
        headroom_expect_frames(own->shard, &own->arrival_claim, atomic_load(&arrivals->bytes));
    own->arrival_round = round;
    if (!headroom_prepare_frames(own->shard, &own->arrival_claim)) {
        own->due_us = SERVICE_AT_ONCE;
        return;
    }
    atomic_store(&arrivals->ended_round, round);
    own->lane->wakes = true;
}
