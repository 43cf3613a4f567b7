/* See metadata.h. */
#include "cluster/stream/metadata.h"

#include "cluster/internal.h"

#define FULL_LEAST_BYTES (4 << 20)

void metadata_observe(struct metadata_state *state, int64_t now_us, uint64_t bytes, uint64_t full_bytes,
                      bool is_short)
{
    if (state->phase != METADATA_STOPS_WRITES || bytes < state->last_bytes) state->progress_us = now_us;
    state->last_bytes = bytes;
    if (state->phase == METADATA_GAVE_UP && bytes > full_bytes / 2) return;
    if (!is_short || bytes <= full_bytes || bytes <= FULL_LEAST_BYTES)
        state->phase = METADATA_HAS_ROOM;
    else if (now_us - state->progress_us <= METADATA_GIVE_UP_US)
        state->phase = METADATA_STOPS_WRITES;
    else
        state->phase = METADATA_GAVE_UP;
}

static void tick(struct cluster_thread *t)
{
    const uint64_t bytes = atomic_load(&t->shared->side_bytes);
    cluster_tell(t, (struct membership_event){.kind = ON_SIDE_BYTES,
                                              .bytes = bytes,
                                              .backlog_bytes = cluster_allowance(t, ALLOWANCE_METADATA)});
    const enum metadata_phase before = t->metadata->phase;
    metadata_observe(t->metadata, t->now_us, bytes, cluster_allowance(t, ALLOWANCE_METADATA_FULL),
                     t->host.room_bytes(t->host.context) < 0);
    atomic_store(&t->shared->has_full_metadata, t->metadata->phase == METADATA_STOPS_WRITES);
    if (t->metadata->phase == METADATA_GAVE_UP && before != METADATA_GAVE_UP)
        cluster_notify(t, 0, CONFIG_LOG_WARNING,
                       "Writes have waited %d seconds for CRDT metadata to be compacted. They go on, so this "
                       "node may exceed its bound on memory. Raise cluster-backlog-size",
                       METADATA_GIVE_UP_US / 1000000);
}

const struct cluster_protocol metadata_protocol = {PROTOCOL_STATE(metadata), .tick = tick};
