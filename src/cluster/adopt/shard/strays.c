/* Waits until the home has adopted the keys that this node has added. A holder deletes its ordinary key only
 * after the home has committed it (cluster/home/shard/move.h), so its absence is the proof. See service.h.
 *
 * Tests: test/blackbox/cluster/wholeness_test.py. */
#include "cluster/adopt/shard/service.h"

#include "shard/execute.h"
#include "shard/take.h"

#define SCAN_STEPS 64 /* under one lock */

struct search {
    const struct home_keys *keys;
    bool is_found;
};

static void check_key(void *context, struct entry *entry)
{
    struct search *search = context;
    search->is_found |= home_keys_classify(search->keys, item_key(entry->item)) >= KEY_ENTERS_HOME;
}

/* False: it stands at a stray. */
static bool pass_keys(struct shard *shard, struct partition *partition, struct stray_watch *watch)
{
    struct search search = {.keys = shard_context(shard)->home_keys};
    for (int steps = 0; steps < SCAN_STEPS && watch->db < partition->databases; steps++) {
        const uint64_t next =
            partition_scan(partition, (uint8_t)watch->db, watch->cursor, check_key, &search);
        if (search.is_found) return false;
        watch->cursor = next;
        watch->db += next == 0;
    }
    if (watch->db == partition->databases) *watch = (struct stray_watch){.partition = watch->partition + 1};
    return true;
}

bool strays_watch_some(struct shard *shard, struct stray_watch *watch, int64_t until_us)
{
    const struct node *node = shard_node(shard);
    while (watch->partition < PARTITION_COUNT) {
        struct partition *partition = node->partitions[watch->partition];
        if (!take_try(shard, partition)) return false;
        const bool has_passed = pass_keys(shard, partition, watch);
        take_leave(shard, partition);
        if (!has_passed) {
            atomic_store(&node->cluster->home.view.has_strays, true); /* asks the home for a round */
            return false;
        }
        if (io_monotonic_us(shard_io(shard)) >= until_us) return true;
    }
    atomic_store(&node->cluster->adoption->has_strays, false);
    cluster_wake(node->cluster);
    return false;
}
