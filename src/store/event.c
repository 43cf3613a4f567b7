/* See event.h. */
#include "store/event.h"

void entry_announce(const struct entry *entry, uint32_t event_class, const char *event)
{
    struct store_env *env = entry->partition->env;
    if (entry->partition->has_one_writer && event_class != CONFIG_EVENT_KEY_MISS) {
        if (env->notify_home) env->notify_home(entry, event_class, event);
    } else if (env->event_classes & ~env->home_only_event_classes & event_class) {
        const struct slice key = entry->key.name.len ? entry->key.name : SLICE("");
        env->notify(env, &(struct keyspace_event){event_class, entry->key.db, {event, strlen(event)}, key});
    }
}
