/* Bounds the metadata that waits for compaction.
 *
 * Beyond its limit, compaction stops waiting for members that confirm nothing (membership/membership.c). But
 * a member counts as silent only after some seconds, and compaction takes time too, in which fast writers
 * could add a multiple of the limit. So on a node that is short of room (shard/resident.h) their writes wait.
 * A failed dial must not shorten that: the member may be alive, and its writes could outlive later deletions.
 * Some metadata cannot be compacted. If it stops falling, writes go on until most of it has gone.
 *
 * Tests: test/unit/cluster/metadata_test.c, test/blackbox/memory/resident_test.py. */
#ifndef WEFT_CLUSTER_STREAM_METADATA_H
#define WEFT_CLUSTER_STREAM_METADATA_H

#include <stdint.h>

#define METADATA_GIVE_UP_US 8000000 /* longer than a member takes to count as silent */

struct metadata_state {
    enum metadata_phase { METADATA_HAS_ROOM, METADATA_STOPS_WRITES, METADATA_GAVE_UP } phase;
    uint64_t last_bytes;
    int64_t progress_us; /* when it last fell, or writes began to wait */
};

/* Pure. `full_bytes` is the size above which writes wait if the node is short of room. */
void metadata_observe(struct metadata_state *state, int64_t now_us, uint64_t bytes, uint64_t full_bytes,
                      bool is_short);

#endif
