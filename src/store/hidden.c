/* See hidden.h. */
#include "store/hidden.h"

#include "store/event.h"
#include "store/internal.h"

#define KEPT_LOOK_MS  60000
#define KEPT_PAUSE_MS 500 /* between two passes over the kept keys, however often they are woken */

/* ---- timers ---- */

static void set_timer(struct partition *partition, int64_t *timer_ms, int64_t time_ms)
{
    if (time_ms >= *timer_ms) return;
    *timer_ms = time_ms;
    if (time_ms < partition->timers.next_ms) partition->timers.next_ms = time_ms;
    partition_look_at(partition, time_ms);
}

void partition_wake_readers_at(struct partition *partition, int64_t time_ms)
{
    set_timer(partition, &partition->timers.readers_ms, time_ms);
}

void partition_wake_hidden(struct partition *partition)
{
    struct partition_timers *timers = &partition->timers;
    const int64_t now_ms = partition->env->now_ms;
    const int64_t earliest_ms = timers->kept_looked_ms + KEPT_PAUSE_MS;
    if (!partition->wheel.hidden_count) return;
    set_timer(partition, &timers->kept_ms, earliest_ms > now_ms ? earliest_ms : now_ms);
}

/* ---- hiding ---- */

/* The item is in none of the wheel's lists. */
static void file(struct partition *partition, slab_handle handle)
{
    struct partition_timers *timers = &partition->timers;
    const int64_t now_ms = partition->env->now_ms;
    const bool is_recent = item_deadline(slab_ptr(&partition->slab, handle)) >= now_ms - HIDDEN_RECENT_MS;
    wheel_hide(&partition->wheel, &partition->slab, handle, is_recent ? HIDDEN_RECENT : HIDDEN_KEPT);
    if (is_recent)
        set_timer(partition, &timers->recent_ms, now_ms + OUTLIVES_MS);
    else
        set_timer(partition, &timers->kept_ms, now_ms + KEPT_LOOK_MS);
}

void entry_hide(struct entry *entry, bool announces)
{
    struct partition *partition = entry->partition;
    struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
    const int64_t reason = announces ? RECORD_EXPIRED : RECORD_DELETED;
    CHECK(item_has_meta(entry->item) && item_has_expiry(entry->item) && !item_is_hidden(entry->item));
    entry_emit(entry, RECORD_KEY_DELETE, &(struct slice){(const char *)&reason, sizeof reason}, 1);
    partition->env->stats.expired_keys += announces;
    if (announces) entry_notify(entry, CONFIG_EVENT_EXPIRED, "expired");
    wheel_remove(&partition->wheel, &partition->slab, *entry->slot);
    file(partition, *entry->slot);
    keyspace->hidden++;
    keyspace_count_deadline(keyspace, item_deadline(entry->item), ITEM_NO_DEADLINE);
}

void entry_emit_revived(struct entry *entry)
{
    struct store_env *env = entry->partition->env;
    const struct store_peers *peers = env->peers;
    env->peers = NULL; /* they have the value, so a stream's groups must stay as they are */
    mutate_key_stored(entry);
    env->peers = peers;
}

void entry_refile(struct entry *entry)
{
    if (item_has_expiry(entry->item)) CHECK(entry_file_again(entry));
}

/* ---- looking at them again ---- */

static void look_at_due(struct partition *partition)
{
    const struct store_peers *peers = partition_peers(partition);
    const slab_handle handle = partition->wheel.hidden[HIDDEN_DUE];
    struct entry entry;
    wheel_remove(&partition->wheel, &partition->slab, handle);
    file(partition, handle);
    if (peers && entry_of_item(&entry, partition, handle)) peers->frees_due(peers->context, &entry);
}

static void move(struct partition *partition, slab_handle handle, enum hidden_list list)
{
    wheel_remove(&partition->wheel, &partition->slab, handle);
    wheel_hide(&partition->wheel, &partition->slab, handle, list);
}

/* False: no pass is due. */
static bool begin_pass(struct partition *partition)
{
    struct partition_timers *timers = &partition->timers;
    const int64_t now_ms = partition->env->now_ms;
    if (timers->kept_ms <= now_ms) {
        timers->kept_ms = INT64_MAX;
        timers->kept_looked_ms = now_ms;
        for (const slab_handle *needed = &partition->wheel.hidden[HIDDEN_NEEDED]; *needed;)
            move(partition, *needed, HIDDEN_KEPT);
        wheel_make_due(&partition->wheel, &partition->slab, HIDDEN_KEPT);
        return true;
    }
    if (timers->recent_ms > now_ms) return false;
    timers->recent_ms = INT64_MAX;
    wheel_make_due(&partition->wheel, &partition->slab, HIDDEN_RECENT);
    return true;
}

struct readers {
    struct partition *partition;
    uint8_t db;
};

static bool wake_readers_of(void *context, struct slice key, uint64_t hash)
{
    const struct readers *readers = context;
    follow_wake(readers->partition->follows, &readers->partition->env->ready, key, hash, readers->db);
    return false;
}

static void wake_readers(struct partition *partition)
{
    struct store_env *env = partition->env;
    partition->timers.readers_ms = INT64_MAX;
    for (unsigned db = 0; db < partition->databases; db++)
        follow_each(partition->follows, &env->ready, (uint8_t)db, wake_readers_of,
                    &(struct readers){partition, (uint8_t)db});
    env->has_effects |= env->ready.first != NULL;
}

void partition_run_timers(struct partition *partition, int *steps)
{
    struct partition_timers *timers = &partition->timers;
    const slab_handle *due = &partition->wheel.hidden[HIDDEN_DUE];
    if (timers->readers_ms <= partition->env->now_ms) wake_readers(partition);
    for (; *steps > 0 && (*due || begin_pass(partition)); --*steps)
        if (*due) look_at_due(partition);
    timers->next_ms = *due ? partition->env->now_ms : timers->readers_ms;
    if (timers->recent_ms < timers->next_ms) timers->next_ms = timers->recent_ms;
    if (timers->kept_ms < timers->next_ms) timers->next_ms = timers->kept_ms;
}

int64_t partition_earliest_expiry_ms(struct partition *partition)
{
    int64_t earliest_ms = wheel_next_ms(&partition->wheel);
    for (int list = 0; list < HIDDEN_LISTS; list++)
        for (slab_handle handle = partition->wheel.hidden[list]; handle;) {
            const struct item_expiry expiry = item_expiry(slab_ptr(&partition->slab, handle));
            if (expiry.deadline_ms < earliest_ms) earliest_ms = expiry.deadline_ms;
            handle = expiry.next;
        }
    return earliest_ms;
}

/* ---- eviction ---- */

RACES bool partition_seems_to_keep_hidden(const struct partition *partition)
{
    return *(const volatile uint32_t *)&partition->wheel.hidden_count != 0;
}

bool partition_evict_hidden(struct partition *partition)
{
    const struct store_peers *peers = partition_peers(partition);
    const slab_handle *lists = partition->wheel.hidden;
    struct entry entry;
    for (;;) {
        slab_handle handle = lists[HIDDEN_KEPT];
        if (!handle) handle = lists[HIDDEN_DUE] ? lists[HIDDEN_DUE] : lists[HIDDEN_RECENT];
        if (!handle || !entry_of_item(&entry, partition, handle)) return false;
        if (!peers || !peers->needs_expired || !peers->needs_expired(peers->context, &entry)) break;
        move(partition, handle, HIDDEN_NEEDED);
        partition_wake_hidden(partition);
    }
    partition->env->stats.evicted_keys++;
    mutate_key_delete(&entry, RECORD_EVICTED);
    wheel_release_if_empty(&partition->wheel, &partition->slab);
    return true;
}
