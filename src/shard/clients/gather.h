/* `gather-clients`: connections stay on the first few shards, and spread as the load grows.
 *
 * Each shard reports its load with every periodic run. Shard 0 decides how many shards are used
 * (gather_policy.h), and each shard gives away the connections that it has too many, as in a change of
 * `shards`. All shards go on with their share of the background work.
 *
 * Tests: test/blackbox/shards/gather_test.py. The simulator sets the number of used shards at random. */
#ifndef WEFT_SHARD_CLIENTS_GATHER_H
#define WEFT_SHARD_CLIENTS_GATHER_H

#include "shard/clients/gather_policy.h"

struct shard;

struct gather {
    struct gather_policy policy;                     /* shard 0's */
    int64_t measured_us, cpu_us, waited_us, busy_us; /* as of its last report */
    uint32_t surplus;                                /* connections that it still has to give away */
    bool has_begun;                                  /* with that, in an earlier iteration */
    uint32_t cursor;                                 /* over the shards that get them */
    uint16_t seen;                                   /* node->gathered_shards, when it last looked */
};

/* So many shards, from the first on, get new connections. */
uint16_t gather_used_shards(const struct shard *shard);
void gather_start(struct shard *shard);
void gather_cron(struct shard *shard);
void gather_step(struct shard *shard); /* in each iteration while there is a surplus */

#endif
