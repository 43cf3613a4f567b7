/* Keyspace events (notify-keyspace-events): what a command says it did to a key, in Redis's words and order.
 *
 * Commands name their events themselves, when they have changed the key: one RPUSH is one event, however
 * many elements it pushed, and however many change records that made. Only what no command asked for is told
 * by the store: keys that expire, are evicted, or are new, and fields that expire.
 *
 * While a class is off, or nobody wants events at all, an event costs one test. Who listens is not the
 * store's matter: env->notify (shard/pubsub/notify.c). Tests: test/differential/events.py,
 * test/scripts/events.script. */
#ifndef WEFT_STORE_EVENT_H
#define WEFT_STORE_EVENT_H

#include "config/config.h"
#include "store/partition.h"

/* For what no command has asked for. A home key's event is recorded even if its class is off on this node. */
void entry_announce(const struct entry *entry, uint32_t event_class, const char *event);

/* While a command uses home keys all classes are on (shard/home_access.c). */
static inline void entry_notify(const struct entry *entry, uint32_t event_class, const char *event)
{
    if (UNLIKELY(entry->partition->env->event_classes & event_class))
        entry_announce(entry, event_class, event);
}

/* Something was taken out of the key's value, and with the last element the key has gone, too. */
static inline void entry_notify_taken(const struct entry *entry, uint32_t event_class, const char *event)
{
    entry_notify(entry, event_class, event);
    if (!entry->item) entry_notify(entry, CONFIG_EVENT_GENERIC, "del");
}

#define ENTRY_WAS_ABSENT (-1)

/* What entry_notify_replaced() needs to know of a key before it gets a whole new value. */
static inline int entry_type_before(const struct entry *entry)
{
    return entry->item ? (int)item_type(entry->item) : ENTRY_WAS_ABSENT;
}

/* Reports "overwritten" if a whole value has taken the place of another, and "type_changed" if their types
 * differ. */
static inline void entry_notify_replaced(const struct entry *entry, int type_before)
{
    if (LIKELY(!entry->partition->env->event_classes) || type_before == ENTRY_WAS_ABSENT || !entry->item)
        return;
    entry_notify(entry, CONFIG_EVENT_OVERWRITTEN, "overwritten");
    if ((int)item_type(entry->item) != type_before)
        entry_notify(entry, CONFIG_EVENT_TYPE_CHANGED, "type_changed");
}

#endif
