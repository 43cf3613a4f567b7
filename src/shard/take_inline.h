/* Locking and unlocking one partition, inline for the path of a command. Private to shard/; see take.h. */
#ifndef WEFT_SHARD_TAKE_INLINE_H
#define WEFT_SHARD_TAKE_INLINE_H

#include "shard/hooks.h"
#include "shard/take.h"

/* Unlocks a partition that was just locked, because a script turns out to have all of them. */
void take_back_out(struct shard *shard, struct partition *partition);
/* Unlocks a partition that is marked as held. Returns the shards that wait for it. */
uint64_t take_release(struct shard *shard, struct partition *partition);

static inline bool take_is_free(struct partition *partition)
{
    return atomic_load_explicit(&partition->holder, memory_order_relaxed) == 0;
}

static inline bool take_try_inline(struct shard *shard, struct partition *partition)
{
    if (LIKELY(shard->alone)) return take_is_free(partition);
    uint64_t nobody = 0;
    if (UNLIKELY(!atomic_compare_exchange_strong(&partition->holder, &nobody, shard->index + 1U)))
        return false;
    NODE_POINT(shard, NODE_MARKS);
    if (UNLIKELY(atomic_load(&shard->node->exclusive) != 0) && !MUTANT(script_unseen)) {
        take_back_out(shard, partition);
        return false;
    }
    partition->env = &shard->env;
    NODE_POINT(shard, NODE_TAKEN);
    return true;
}

/* For one operation of the session. False: the session waits for the partition. */
static inline bool take_one(struct shard *shard, struct session *session, struct partition *partition)
{
    return LIKELY(take_try_inline(shard, partition)) || take_or_wait(shard, session, partition);
}

/* Adds the partition's growth since it was last counted to the memory budget. */
static inline void take_count_growth(struct shard *shard, struct partition *partition)
{
    int64_t change = (int64_t)(partition_memory(partition) - partition->counted_bytes);
    if (!MUTANT(change_counts_again)) partition->counted_bytes += (uint64_t)change;
    memory_change(shard, change);
}

/* The same at the end of an atomic operation. */
static inline void take_account(struct shard *shard, struct partition *partition)
{
    DCHECK(!shard->unsent); /* subscribers are looked up while the partition is locked: pubsub.h */
    take_count_growth(shard, partition);
}

/* Ends the atomic operation, just before the partition is unlocked. */
static inline void take_settle(struct shard *shard, const struct partition *partition)
{
    bool has_changed = shard->dirty_sinks;
    if (UNLIKELY(has_changed)) sinks_commit(shard);
    if (LIKELY(!(shard->modes & SHARD_HOLDS_REPLIES))) return;
    if (MUTANT(reads_answer_at_once) && !has_changed) return;
    if (partition->epoch > shard->shown) shard->shown = partition->epoch;
}

static inline void take_leave_inline(struct shard *shard, struct partition *partition)
{
    if (LIKELY(shard->alone)) {
        take_settle(shard, partition);
        take_account(shard, partition);
        return;
    }
    uint64_t waiters = take_release(shard, partition);
    if (UNLIKELY(waiters)) node_knock(shard->node, waiters);
}

#endif
