/* What is cut out of a large sorted set, by ZREMRANGEBYRANK and the like. Each member costs up to 1 us, as it
 * has a place in the table, too. So a command only notes the span of ranks, tells its changes and answers;
 * then its shard goes on in slices, and holds on to the partition until that is done: for everybody else the
 * members are gone.
 *
 * Invariant: nobody looks at the partition meanwhile, so neither the set's slot nor its ranks change. So all
 * is done at once where something follows in the same unit: other commands of an EXEC or a script, clients
 * that wait for the key. Threading: the partition's holder. Tests: test/unit/store/store_cut_test.c. */
#include "store/internal.h"

#include "types/zset.h"

#define CUT_WORK 8u /* of a member */

bool cut_later(struct entry *entry, uint32_t from, uint32_t to)
{
    struct partition *partition = entry->partition;
    struct store_env *env = partition->env;
    if (LIKELY(to - from < LIMIT(cut_count)) || env->ready.first) return false;
    if (partition->slab.has_meta) return false;        /* replication may read the set when the unit ends */
    if (partition_is_sibling(partition)) return false; /* it has no lock of its own to keep */
    CHECK(!partition_is_cut(partition));
    partition->cut = (struct cut){.slot = entry->slot, .from = from, .to = to};
    env->pending = env->has_effects = true;
    return true;
}

bool partition_cut_some(struct partition *partition, uint32_t work)
{
    struct cut *cut = &partition->cut;
    struct entry entry;
    CHECK(partition->env && partition_is_cut(partition)); /* P1 */
    uint32_t count = work / CUT_WORK + 1, left = cut->to - cut->from;
    if (count > left) count = left;
    entry_at(&entry, partition, cut->slot);
    zset_remove_span(&entry.value, cut->to - count, cut->to);
    cut->to -= count;
    if (count < left) return true;
    *cut = (struct cut){0};
    return false;
}
