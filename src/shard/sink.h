/* Change sinks: the consumers of change records. A service (service.h) may have one.
 *
 * An atomic operation is everything that changes while its partitions are locked: a command with the blocked
 * clients that it serves, an EXEC, or a script. A sink that has buffered a part of it is dirty. The shard
 * commits the dirty sinks just before it unlocks the first partition.
 *
 *   record ... record ─▶ commit
 *   record ... ─▶ suspend ─▶ (other operations) ─▶ resume ─▶ record ... ─▶ commit
 *
 * Records pass the sinks from the last registered to the first, so a sink sees what later services have added
 * to a record. A sink that annotates is committed first, and may make others dirty then. All calls are on the
 * shard's thread, and `state` is the service's. */
#ifndef WEFT_SHARD_SINK_H
#define WEFT_SHARD_SINK_H

#include "shard/service.h"

struct change_sink {
    /* A sink has one of these two. They return true if the sink is dirty now. */
    bool (*record)(struct shard *shard, void *state, const struct record *record);
    bool (*annotate)(struct shard *shard, void *state, struct record *record);
    /* These two are called on a dirty sink, and leave it clean. */
    void (*commit)(struct shard *shard, void *state);
    void (*suspend)(struct shard *shard, void *state, struct session_unit *unit);
    /* Takes back what `suspend` has put into `unit`, if anything, even if closed. True: it is dirty again. */
    bool (*resume)(struct shard *shard, void *state, struct session_unit *unit);
    /* Optional, on a dirty sink: has the operation added more than the sink could put away so far? */
    bool (*is_behind)(void *state);
};

/* A closed sink gets no records, but still a commit if it is dirty. If all are closed, none are built. */
void sink_set_open(struct shard *shard, const struct service *service, bool is_open);
/* The sink has buffered something that did not come as a record. */
void sink_set_dirty(struct shard *shard, const struct service *service);
bool sink_is_dirty(const struct shard *shard, const struct service *service);

#endif
