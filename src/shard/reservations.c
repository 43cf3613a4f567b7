/* See reservations.h. */
#include "shard/reservations.h"

#include <stdlib.h>

#include "shard/internal.h"

static struct reservation_table *open_table(struct node *node)
{
    struct reservation_table *table = atomic_load(&node->reservations);
    if (table) return table;
    struct reservation_table *fresh = calloc(1, sizeof *fresh);
    if (atomic_compare_exchange_strong(&node->reservations, &table, fresh)) return fresh;
    free(fresh);
    return table;
}

struct reservation *reservation_create(struct shard *shard, struct followed *key)
{
    struct reservation_table *table = open_table(shard->node);
    struct reservation *reservation = table ? calloc(1, sizeof *reservation) : NULL;
    if (!reservation) return NULL;
    reservation->key = key;
    reservation->serial = atomic_fetch_add(&table->last_serial, 1);
    atomic_fetch_add(&table->slots[RESERVATION_SLOT_ANY].count, 1);
    return reservation;
}

static void cover_hash(const struct shard *shard, struct reservation *reservation, uint64_t hash)
{
    const unsigned slot = hash % RESERVATION_KEY_SLOTS;
    const uint64_t bit = UINT64_C(1) << slot % 64;
    if (reservation->slots[slot / 64] & bit) return;
    reservation->slots[slot / 64] |= bit;
    struct reservation_table *table = atomic_load(&shard->node->reservations);
    atomic_fetch_add(&table->slots[slot].count, 1);
}

/* Returns its target, if that has waiters which the reservation has yet to cover. */
static const struct followed *cover_waiter(struct shard *shard, struct reservation *reservation,
                                           const struct waiter *waiter, const struct bitmap256 *held)
{
    for (int i = 0; i < waiter->wants.count; i++)
        cover_hash(shard, reservation, key_hash(&shard->env, waiter->argv[waiter->wants.first + i]));
    if (!waiter->wants.target || reservation->chain_len == RESERVATION_CHAIN_MAX) return NULL;
    const struct slice name = waiter->argv[waiter->wants.target];
    const uint64_t hash = key_hash(&shard->env, name);
    const struct partition *partition = command_find_partition(&shard->ctx, name);
    cover_hash(shard, reservation, hash);
    const struct followed *target =
        bitmap_has(held, partition->id) ? follow_find_awaited(partition->follows, hash, waiter->db) : NULL;
    if (!target) return NULL;
    for (unsigned i = 0; i < reservation->chain_len; i++)
        if (reservation->chain[i] == hash) return NULL;
    reservation->chain[reservation->chain_len++] = hash;
    if (reservation->chain_len < RESERVATION_CHAIN_MAX) return target;
    for (unsigned slot = 0; slot < RESERVATION_KEY_SLOTS; slot++) cover_hash(shard, reservation, slot);
    return NULL;
}

void reservation_cover(struct shard *shard, struct reservation *reservation, const struct waiter *waiter,
                       const struct bitmap256 *held)
{
    const struct followed *targets[RESERVATION_CHAIN_MAX];
    targets[0] = cover_waiter(shard, reservation, waiter, held);
    for (unsigned count = targets[0] != NULL; count;)
        for (const struct follow_place *place = follow_places(targets[--count]); place; place = place->next) {
            DCHECK(count < RESERVATION_CHAIN_MAX);
            targets[count] = cover_waiter(shard, reservation, place->owner, held);
            count += targets[count] != NULL;
        }
}

/* ---- the order of keys (R3) ---- */

static struct follow_table *table_at(const struct shard *shard, uint16_t partition_index)
{
    return keyspace_at(shard->node->partitions, partition_index)->follows;
}

/* For follow_add_target(): none if the two share a lock. */
static int target_of(const struct reservation *leader, const struct reservation_follower *name)
{
    const int target = name->partition_index % PARTITION_COUNT;
    return target == follow_partition_index(leader->key) % PARTITION_COUNT ? -1 : target;
}

void reservation_follow(struct shard *shard, struct reservation *leader, struct followed *key,
                        struct reservation **own)
{
    struct reservation_follower name = {.partition_index = follow_partition_index(key)};
    follow_name(key, &name.hash, &name.db);
    const unsigned slot = name.hash % RESERVATION_KEY_SLOTS;
    if (!(leader->slots[slot / 64] >> slot % 64 & 1) || leader->follower_count == RESERVATION_ORDER_MAX)
        return;
    if (!*own) *own = reservation_create(shard, key);
    if (!*own || (*own)->serial <= leader->serial) return;
    name.serial = (*own)->serial;
    for (unsigned i = 0; i < leader->follower_count; i++)
        if (leader->followers[i].serial == name.serial) return;
    if (!follow_add_target(table_at(shard, follow_partition_index(leader->key)), target_of(leader, &name)))
        return;
    leader->followers[leader->follower_count++] = name;
    (*own)->leader_count++;
}

/* NULL: it has ended. */
static struct reservation *find_follower(const struct shard *shard, const struct reservation_follower *name)
{
    struct followed *key = follow_find_awaited(table_at(shard, name->partition_index), name->hash, name->db);
    struct reservation *reservation = key ? *follow_reservation(key) : NULL;
    return reservation && reservation->serial == name->serial ? reservation : NULL;
}

static void drop_target(const struct shard *shard, const struct reservation *leader,
                        const struct reservation_follower *name)
{
    follow_drop_target(table_at(shard, follow_partition_index(leader->key)), target_of(leader, name));
}

bool reservation_wake_followers(struct shard *shard, struct reservation *leader, const struct bitmap256 *held)
{
    const unsigned count = leader->follower_count;
    for (unsigned i = 0; i < count; i++)
        if (!bitmap_has(held, leader->followers[i].partition_index % PARTITION_COUNT)) return false;
    leader->follower_count = 0;
    for (unsigned i = 0; i < count; i++) {
        const struct reservation *follower = find_follower(shard, &leader->followers[i]);
        if (follower) {
            follow_wake_key(&shard->env.ready, follower->key);
            leader->followers[leader->follower_count++] = leader->followers[i];
        } else {
            drop_target(shard, leader, &leader->followers[i]);
        }
    }
    return true;
}

void reservation_release_followers(struct shard *shard, struct reservation *leader)
{
    while (leader->follower_count) {
        const struct reservation_follower *name = &leader->followers[--leader->follower_count];
        find_follower(shard, name)->leader_count--;
        drop_target(shard, leader, name);
    }
}

void reservations_release_slot(struct shard *shard, unsigned slot)
{
    struct reservation_table *table = atomic_load(&shard->node->reservations);
    const uint32_t count = atomic_fetch_sub(&table->slots[slot].count, 1);
    DCHECK(count > 0);
    /* Overlapping reservations may never leave a slot empty. Its commands become urgent by trying again. */
    if (count > 1 && slot == RESERVATION_SLOT_URGENT) return;
    atomic_fetch_add(&table->slots[slot].version, 1);
    const uint64_t shards = atomic_exchange(&table->waiting_shards, 0);
    for (uint64_t left = shards; left; left &= left - 1)
        atomic_exchange(&shard->node->doors[__builtin_ctzll(left)].knocked, true);
    shard->posted |= shards; /* they are woken when no lock is held (T2) */
}

void reservations_end(struct shard *shard, struct reservation *first)
{
    for (struct reservation *reservation = first, *next; reservation; reservation = next) {
        next = reservation->next_ended;
        for (unsigned word = 0; word < ARRAY_LEN(reservation->slots); word++)
            for (uint64_t left = reservation->slots[word]; left; left &= left - 1)
                reservations_release_slot(shard, word * 64 + (unsigned)__builtin_ctzll(left));
        reservations_release_slot(shard, RESERVATION_SLOT_ANY);
        free(reservation);
    }
}
