/* See digests.h. */
#include "sim/oracle/digests.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/crc.h"
#include "cluster/cluster.h"
#include "shard/inspect.h"
#include "sim/oracle/peers.h"

#define TAG "{rot}"
#define FAR "9999999999999" /* ms */

static const struct {
    const char *name, *make[3];
} keys[] = {
    {"text", {"SET " TAG "text abc"}},
    {"timed", {"SET " TAG "timed 1 PXAT " FAR}},
    {"count", {"INCR " TAG "count"}},
    {"fields", {"HSET " TAG "fields a 1", "HSETEX " TAG "fields PXAT " FAR " FIELDS 1 b 1"}},
    {"set", {"SADD " TAG "set a"}},
    {"scores", {"ZADD " TAG "scores 1 a"}},
    {"list", {"RPUSH " TAG "list a b"}},
    {"jobs",
     {"XADD " TAG "jobs 1-1 f v", "XGROUP CREATE " TAG "jobs g 0",
      "XREADGROUP GROUP g a STREAMS " TAG "jobs >"}},
};

void digests_prepare(struct process *process)
{
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        for (size_t k = 0; k < ARRAY_LEN(keys[i].make) && keys[i].make[k]; k++)
            CHECK(client_say(process_operator(process), keys[i].make[k]));
}

void digests_damage(struct process *process)
{
    char line[64];
    process->run->rotten = process;
    process->differing_keys = atomic_load(&process->node->cluster->differing_keys);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        (void)snprintf(line, sizeof line, "DEBUG LOSE " TAG "%s", keys[i].name);
        CHECK(client_say(process_operator(process), line));
    }
}

bool digests_are_repaired(struct run *run, char *what, size_t size)
{
    const struct process *process = run->rotten;
    const struct cluster *cluster = process->node->cluster;
    const uint64_t found = atomic_load(&cluster->differing_keys) - process->differing_keys;
    const unsigned partition = PARTITION_OF_SLOT(key_slot(TAG, strlen(TAG)));
    (void)snprintf(what, size, "node %d has found %" PRIu64 " of the keys that it has lost", process->index,
                   found);
    return found >= ARRAY_LEN(keys) && !crdt_has_missing(cluster->partitions[partition].crdt) &&
           peers_agree(run, what, size);
}
