/* See promises.h. */
#include "sim/oracle/promises.h"

#include <inttypes.h>

#include "cluster/internal.h"
#include "shard/node.h"
#include "sim/run/run.h"

#define REFUSED_US 1000000

_Static_assert(PROMISES_REPLICAS == MEMBER_REPLICAS, "a number for each");

void promises_changed(struct process *process, const struct record *record)
{
    const struct cluster *c = process->node->cluster;
    const struct cluster_place *place = &c->places[record->partition];
    if (record->op == RECORD_HEARD || place->merge.puts) return;
    if (record->flags & RECORD_STAMPED && stamp_time(record->stamp) <= c->time)
        run_fail(process->run, ORACLE_PEERS, NULL,
                 "node %d gives a stamp %" PRId64 " ms before the time up to which it has promised to give none",
                 process->index, stamp_ms((c->time + 1) << STAMP_REPLICA_BITS) - stamp_ms(record->stamp));
    if (place->is_new && place_mode(place) == PLACE_HOLDS)
        run_fail(process->run, ORACLE_PEERS, NULL, "node %d changes the key %.*s in the middle of its partition's copy",
                 process->index, (int)record->key.len, record->key.ptr);
}

/* The cluster's actor of the process that is this replica; NULL: none is. */
static const struct cluster *who_is(const struct run *run, uint16_t replica)
{
    const struct process *process = &run->processes[member_node(replica) - 1];
    const struct cluster *c = process->up ? process->node->cluster : NULL;
    return c && atomic_load(&c->replica) == replica ? c : NULL;
}

static void check_sender(struct process *process, uint16_t replica)
{
    const struct cluster *c = process->node->cluster, *sender = who_is(process->run, replica);
    uint16_t self = atomic_load(&c->replica);
    if (!sender || c->peers[replica].is_reported || !member_lives(&c->members, replica)) return; /* by others */
    if (sender->members.of[self].state == MEMBER_NONE)
        run_fail(process->run, ORACLE_PEERS, NULL, "node %d, as replica %d, takes frames of replica %d, which has not heard of it",
                 process->index, self, replica);
}

/* The partition in which this node has a change of that frame; -1: there is none. */
static int find_change(const struct cluster *c, uint16_t maker, const struct cluster_kept *kept)
{
    const uint8_t *at = (const uint8_t *)kept->message + sizeof(struct message_head);
    size_t len = kept->len - sizeof(struct message_head);
    struct cluster_frame causes;
    struct frame_head head;
    struct frame_batch batch;
    struct frame_reader reader;
    struct record first;
    CHECK(order_read(&causes, &at, &len));
    for (int count = frame_read_head(&at, &len, &head); count > 0; count--) {
        CHECK(frame_read_batch(&at, &len, &batch));
        frame_open_batch(&reader, &batch, maker, head.time);
        CHECK(frame_next(&reader, &first));
        if (first.stamp <= merge_heard(&c->places[batch.partition].merge, maker)) return batch.partition;
    }
    return -1;
}

static void check_newcomer(struct process *process)
{
    const struct cluster *c = process->node->cluster;
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;) {
        const struct cluster *maker = who_is(process->run, r);
        if (!maker || maker == c) continue;
        for (const struct cluster_kept *kept = cluster_kept_after(maker, c->peers[r].received); kept;
             kept = cluster_kept_after(maker, kept->number)) {
            int partition = find_change(c, r, kept);
            if (partition < 0) continue;
            run_fail(process->run, ORACLE_PEERS, NULL,
                     "node %d serves with changes of frame %" PRIu64 " of replica %d in partition %d, and has got only %" PRIu64,
                     process->index, kept->number, r, partition, c->peers[r].received);
            return;
        }
    }
}

static void check_founder(struct process *process)
{
    const struct cluster *c = process->node->cluster;
    if (c->taken_us && c->now_us < c->taken_us + REFUSED_US)
        run_fail(process->run, ORACLE_PEERS, NULL, "node %d begins a cluster, though a member of one has just refused it",
                 process->index);
}

void promises_look_at(struct process *process)
{
    const struct cluster *c = process->node->cluster;
    struct promises *seen = &process->promises;
    uint16_t serves_as = atomic_load(&c->serves) ? atomic_load(&c->replica) : 0;
    for (uint16_t r = 1; r < c->members.end; r++) {
        if (c->peers[r].received > seen->received[r] && c->peers[r].has_begun) check_sender(process, r);
        seen->received[r] = c->peers[r].received;
    }
    if (serves_as && serves_as != seen->serves_as) (c->born_us == c->now_us ? check_founder : check_newcomer)(process);
    seen->serves_as = serves_as;
}
