/* One event-loop iteration of any thread of a node, for harnesses that schedule these themselves. */
#ifndef WEFT_SIM_HOST_ACTOR_H
#define WEFT_SIM_HOST_ACTOR_H

#include <stdbool.h>
#include <stdint.h>

enum actor_kind { ACTOR_SHARD, ACTOR_LOG, ACTOR_CLUSTER, ACTOR_ARCHIVE, ACTOR_TELEMETRY };

/* `self` is the struct shard, log, cluster, archive or telemetry. A thread begins with actor_rest(). */
bool actor_work(enum actor_kind kind, void *self);    /* false: it has ended */
int64_t actor_rest(enum actor_kind kind, void *self); /* returns until when it sleeps */

#endif
