/* Shard 0 locks siblings while it holds HOME_PARTITION. That is against the order of the locks, so it only
 * tries. See service.h. */
#include "cluster/home/shard/service.h"

#include "shard/take.h"

static bool try_lock(struct shard *shard, struct partition *partition)
{
    return take_try(shard, partition) || take_insist(shard, partition);
}

bool home_lock(struct home_shard *own)
{
    return try_lock(own->shard, &own->store->partitions[HOME_PARTITION]);
}

static void end_effects(const struct home_shard *own, struct bitmap256 held)
{
    bitmap_add(&held, HOME_PARTITION);
    if (shard_env(own->shard)->has_effects) wait_unit_ends(own->shard, &held);
}

void home_unlock(struct home_shard *own)
{
    end_effects(own, (struct bitmap256){0});
    memory_note_arrival(own->shard);
    take_leave(own->shard, &own->store->partitions[HOME_PARTITION]);
}

struct partition *home_lock_sibling(struct home_shard *own, unsigned id)
{
    struct partition *sibling = &own->store->partitions[id];
    return id == HOME_PARTITION || try_lock(own->shard, sibling) ? sibling : NULL;
}

void home_unlock_sibling(struct home_shard *own, unsigned id)
{
    struct bitmap256 held = {0};
    bitmap_add(&held, id);
    home_unlock_siblings(own, held);
}

bool home_lock_siblings(struct home_shard *own, struct bitmap256 wanted)
{
    struct bitmap256 held = {0};
    for (int p = bitmap_next(&wanted, 0); p >= 0; p = bitmap_next(&wanted, (unsigned)p + 1)) {
        if (!home_lock_sibling(own, (unsigned)p)) {
            home_unlock_siblings(own, held);
            return false;
        }
        bitmap_add(&held, (unsigned)p);
    }
    return true;
}

void home_unlock_siblings(struct home_shard *own, struct bitmap256 held)
{
    end_effects(own, held);
    bitmap_drop(&held, HOME_PARTITION);
    for (int p = bitmap_next(&held, 0); p >= 0; p = bitmap_next(&held, (unsigned)p + 1))
        take_leave(own->shard, &own->store->partitions[p]);
}
