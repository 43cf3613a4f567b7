/* See returns_group.h. */
#include "cluster/rejoin/returns_group.h"

#include "store/internal.h"

/* Each group that has read further gets it as one that came late. */
bool returns_make_entry(struct entry *entry, struct stream_id id, struct slice fields)
{
    struct value *stream = &entry->value;
    struct stream_entry found;
    uint32_t groups = entry->item ? stream_group_count(stream) : 0;
    if (entry->item && stream_find(stream, id, &found)) return true;
    bool done = mutate_reserve_pending(entry, groups, groups * STREAM_NOBODY.len, groups) == VALUE_OK &&
                mutate_stream_insert(entry, id, fields, false) == VALUE_OK;
    for (uint32_t i = 0; done && i < groups; i++) {
        struct stream_group *group = stream_group_at(stream, i);
        if (stream_id_compare(id, group->last_id) <= 0 && !stream_pending_find(stream, group, id))
            mutate_group_miss(entry, group, id);
    }
    mutate_release(entry->partition->env);
    return done;
}

static bool make_group(struct entry *entry, struct slice name, struct slice state)
{
    struct group_state begins;
    memcpy(&begins, state.ptr, sizeof begins);
    if (entry->item && stream_group_find(&entry->value, name)) return false;
    bool done = mutate_reserve_pending(entry, 1, name.len, 0) == VALUE_OK &&
                (entry->item || mutate_stream_use(entry, (struct stream_id){0}) == VALUE_OK);
    struct stream_id last = done ? stream_last_id(&entry->value) : begins.last_id;
    if (stream_id_compare(begins.last_id, last) > 0) begins.last_id = last;
    done = done && mutate_group_create(entry, name, begins.last_id, STREAM_READ_UNKNOWN) == VALUE_OK;
    mutate_release(entry->partition->env);
    return done;
}

/* The entry, as long as it is not done: one that the others' group has not reached is nobody's now. */
static struct stream_pending *find_open(struct entry *entry, struct stream_group *group, struct stream_id id)
{
    struct stream_entry found;
    if (stream_id_compare(id, group->last_id) > 0 && stream_find(&entry->value, id, &found)) {
        mutate_group_reach(entry, group, id);
        mutate_group_miss(entry, group, id);
    }
    return stream_pending_find(&entry->value, group, id);
}

static bool settle(struct entry *entry, struct stream_group *group, struct stream_id id)
{
    struct mutate_batch batch;
    struct stream_pending *pending = find_open(entry, group, id);
    if (!pending) return false;
    mutate_settling_begin(&batch, entry, group);
    mutate_settling_add(&batch, pending);
    mutate_batch_end(&batch);
    return true;
}

static bool deliver(struct entry *entry, struct stream_group *group, struct slice consumer,
                    const struct delivered *delivery)
{
    struct mutate_batch batch;
    bool created;
    const struct stream_pending *pending = find_open(entry, group, delivery->id);
    if (!pending ||
        !slice_equal(stream_consumer_name(stream_pending_consumer(&entry->value, pending)), STREAM_NOBODY))
        return false;
    CHECK(mutate_delivery_begin(&batch, entry, group, consumer, &created));
    mutate_delivery_add(&batch, delivery->id, delivery->delivered_ms, delivery->deliveries);
    mutate_batch_end(&batch);
    return true;
}

static bool remove_consumer(struct entry *entry, struct stream_group *group, struct slice name)
{
    struct stream_consumer *consumer = stream_consumer_find(&entry->value, group, name);
    if (consumer) mutate_consumer_remove(entry, group, consumer);
    return consumer != NULL;
}

bool returns_make_group(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    const bool delivers = record->op == RECORD_GROUP_DELIVER;
    struct delivery_state state = {0};
    struct delivered each = {0};
    bool done = false;
    if (record->op == RECORD_GROUP_SET) return make_group(entry, args[0], args[1]);
    /* Of a stream that was stored whole: nobody has got it, and others would not be told. */
    if (delivers && slice_equal(args[1], STREAM_NOBODY)) return false;
    struct stream_group *group = entry->item ? stream_group_find(&entry->value, args[0]) : NULL;
    if (group && record->op == RECORD_CONSUMER_REMOVE) return remove_consumer(entry, group, args[1]);
    if (group && record->op == RECORD_GROUP_REMOVE) {
        mutate_group_remove(entry, group);
        return true;
    }
    if (!group || mutate_reserve_pending(entry, 2, args[1].len + STREAM_NOBODY.len,
                                         stream_count(&entry->value) + 1) != VALUE_OK)
        return false;
    if (delivers) memcpy(&state, args[2].ptr, sizeof state);
    for (struct slice batch = args[delivers ? 3 : 1]; batch.len > 0;) {
        if (!mutate_batch_take(&batch, delivers ? &state : NULL, &each)) break;
        done |= delivers ? deliver(entry, group, args[1], &each) : settle(entry, group, each.id);
    }
    mutate_group_tidy(entry, group);
    mutate_release(entry->partition->env);
    return done;
}
