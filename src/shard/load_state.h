/* What the rest of a node has to know of loads (load/loader.h): its records, and whether its keys may be
 * served. Only shard 0 changes this.
 *
 * A shard notices a change at the start of an iteration, and acknowledges it at the end. No key may be
 * removed for a load before all shards have done so. */
#ifndef WEFT_SHARD_LOAD_STATE_H
#define WEFT_SHARD_LOAD_STATE_H

#include "shard/shard.h"

enum load_access { LOAD_ACCESS_ALL, LOAD_ACCESS_READS, LOAD_ACCESS_NONE, LOAD_ACCESSES };

#define LOAD_INCOMPLETE "a LOAD has begun and has not ended, so the data is incomplete"

/* Any thread. */
static inline enum load_access load_state_access(const struct node *node)
{
    return (enum load_access)(atomic_load(&node->load.access) % LOAD_ACCESSES);
}

static inline bool load_state_is_closed(const struct node *node)
{
    return load_state_access(node) == LOAD_ACCESS_NONE;
}

/* ---- shard 0 ---- */

static inline const struct load_record *load_state_record(const struct node *node)
{
    return load_record_choose(&node->load.own, &node->load.home);
}

void load_state_publish(struct shard *shard); /* after a change of node->load */
bool load_state_is_acknowledged(const struct shard *shard);

#endif
