/* The waves in which keys leave the home when memory is short. See move.h. */
#include "cluster/home/shard/move.h"

#include "base/shares.h"

static uint64_t used_bytes(const struct home_shard *own)
{
    const int64_t bytes = atomic_load(&shard_node(own->shard)->budget.used_bytes);
    return bytes > 0 ? (uint64_t)bytes : 0;
}

/* Half of the free memory, because ordinary keys also have dots. */
static uint64_t room_bytes(const struct home_shard *own)
{
    const uint64_t maxmemory = shard_config(own->shard)->maxmemory_bytes;
    const uint64_t used = used_bytes(own);
    const uint64_t spare = used < maxmemory ? (maxmemory - used) / 2 : 0;
    const uint64_t least = share_bytes(SHARE_HOME_WAVE, maxmemory);
    if (!maxmemory) return UINT64_MAX;
    return spare > least ? spare : least;
}

static bool collect_leaving(struct home_shard *own, struct partition *sibling, struct move_scan *scan,
                            struct buffer *names)
{
    const struct move_filter filter = {.keys = moves_of(own)->keys, .leaves = true, .omits_values = true};
    return move_collect(own, sibling, scan, &filter, names);
}

/* False: the partition has no more keys. */
static bool measure_some(struct home_shard *own, struct partition *sibling, struct move_wave *wave)
{
    struct buffer names = {0};
    const bool has_more = collect_leaving(own, sibling, &wave->scan, &names);
    for (size_t at = 0; !names.failed && at < buffer_len(&names);) {
        struct move_key key;
        struct entry entry;
        at = move_key_read(own, &names, at, &key);
        CHECK(at);
        if (entry_find(&entry, sibling, &key.key)) wave->bytes += entry_memory(&entry);
    }
    buffer_free(&names);
    return has_more;
}

bool move_wave_extend(struct home_shard *own, struct move_wave *wave)
{
    const struct home_settings *settings = &moves_of(own)->settings;
    const uint64_t room = room_bytes(own);
    const bool may_keys_leave = home_settings_are_moving(settings) && settings->patterns.len;
    if (!may_keys_leave || used_bytes(own) <= room) wave->end = PARTITION_COUNT;
    while (wave->end < PARTITION_COUNT && wave->bytes < room) {
        struct partition *sibling = home_lock_sibling(own, wave->end);
        if (!sibling) return false;
        const bool has_more = measure_some(own, sibling, wave);
        home_unlock_sibling(own, wave->end);
        if (!has_more || wave->bytes >= room) {
            wave->scan = (struct move_scan){0};
            wave->end++;
        }
        if (!move_has_time(own)) return false;
    }
    if (wave->end == wave->first) wave->end++; /* the room has shrunk meanwhile */
    wave->scan = (struct move_scan){0};
    return true;
}

/* False: they take more than `most_bytes`, or there is no memory. */
static bool list_leaving(struct home_shard *own, struct partition *sibling, uint64_t most_bytes,
                         struct buffer *names)
{
    struct move_scan scan = {0};
    bool has_more = true;
    while (has_more && !names->failed && buffer_len(names) <= most_bytes) {
        struct buffer batch = {0};
        has_more = collect_leaving(own, sibling, &scan, &batch);
        if (buffer_len(&batch)) buffer_append(names, batch.begin, buffer_len(&batch));
        names->failed |= batch.failed;
        buffer_free(&batch);
    }
    return !has_more && !names->failed;
}

/* Keys that are too many for one operation are left to PURGE. */
bool move_wave_free_first(struct home_shard *own, struct move_wave *wave, uint64_t *count)
{
    CHECK(wave->first < wave->end && !move_wave_is_last(wave));
    struct partition *sibling = home_lock_sibling(own, wave->first);
    if (!sibling) return false;
    struct buffer names = {0};
    struct store_env *env = shard_env(own->shard);
    const bool was_paused = env->expiry_paused;
    env->expiry_paused = true; /* expired keys must go in this operation too */
    if (list_leaving(own, sibling, room_bytes(own) / 4, &names)) *count += move_delete(own, sibling, &names);
    env->expiry_paused = was_paused;
    buffer_free(&names);
    home_unlock_sibling(own, wave->first++);
    return true;
}
