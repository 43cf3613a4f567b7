/* See digests.h. */
#include "sim/oracle/digests.h"

#include <stdio.h>
#include <string.h>

#include "base/crc.h"
#include "cluster/cluster.h"
#include "shard/inspect.h"
#include "sim/oracle/peers.h"

#define TAG "{rot}"
#define FAR "9999999999999" /* ms */

static const struct {
    const char *make[3], *damage;
} keys[] = {
    {{"SET " TAG "lost 1"}, "DEL " TAG "lost"},
    {{"DEL " TAG "new"}, "SET " TAG "new 1"},
    {{"SET " TAG "moved 1"}, "MOVE " TAG "moved 1"},
    {{"SET " TAG "text abc"}, "SET " TAG "text abd"},
    {{"SET " TAG "timed 1 PXAT " FAR}, "PEXPIREAT " TAG "timed " FAR "0"},
    {{"HSET " TAG "fields a 1 b 2"}, "HSET " TAG "fields a 2 b 1"},
    {{"HSETEX " TAG "field PXAT " FAR " FIELDS 1 a 1"}, "HEXPIREAT " TAG "field 9999999999 FIELDS 1 a"},
    {{"SADD " TAG "set a", "SADD " TAG "other b"}, "SUNIONSTORE " TAG "set " TAG "other"},
    {{"ZADD " TAG "scores 1 a"}, "ZINCRBY " TAG "scores 0.001 a"},
    {{"RPUSH " TAG "list a b"}, "LMOVE " TAG "list " TAG "list LEFT RIGHT"},
    {{"XADD " TAG "read 1-1 f v", "XGROUP CREATE " TAG "read g 0"}, "XREADGROUP GROUP g a NOACK STREAMS " TAG "read >"},
    {{"XADD " TAG "done 1-1 f v", "XGROUP CREATE " TAG "done g 0", "XREADGROUP GROUP g a STREAMS " TAG "done >"},
     "XACK " TAG "done g 1-1"},
};

static uint16_t rotten(void)
{
    return PARTITION_OF_SLOT(key_slot(TAG, strlen(TAG)));
}

void digests_prepare(struct process *process)
{
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        for (size_t k = 0; k < ARRAY_LEN(keys[i].make) && keys[i].make[k]; k++)
            CHECK(client_say(process_operator(process), keys[i].make[k]));
}

void digests_damage(struct process *process)
{
    crdt_set_passive(process->node->cluster->partitions[rotten()].crdt, true);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) CHECK(client_say(process_operator(process), keys[i].damage));
}

void digests_end_damage(struct process *process)
{
    crdt_set_passive(process->node->cluster->partitions[rotten()].crdt, false);
    if (process->run->plan.nodes > 1 && peers_agree(process->run, rotten()))
        run_fail(process->run, ORACLE_PEERS, NULL, "node %d could not be made to differ", process->index);
}

bool digests_have_mended(struct run *run, char *what, size_t size)
{
    snprintf(what, size, "nodes still differ in partition %d", rotten());
    return peers_are_settled(run, what, size) && peers_agree(run, rotten());
}
