/* Values in the words of change records; see tell.h. */
#include "store/replay/tell.h"

#include <stdlib.h>
#include "base/number.h"
#include "store/internal.h"
#include "store/mutate/mutate_group.h"
#include "store/rdb/rdb_entry.h"
#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"
#include "types/stream_producers.h"
#include "types/zset.h"

#define BYTES_OF(thing) ((struct slice){(const char *)&(thing), sizeof(thing)})

struct telling {
    struct entry *entry;
    tell_record *tell;
    void *context;
    uint64_t bytes, enough;
};

static void say(struct telling *telling, enum record_op op, const struct slice *args, int args_count)
{
    telling->bytes += item_key_len(telling->entry->item);
    for (int i = 0; i < args_count; i++) telling->bytes += args[i].len;
    telling->tell(telling->context, telling->entry, op, args, args_count);
}

/* ---- elements: each function goes on from the place; false: there is no more ---- */

static void say_member(void *context, struct slice member)
{
    say(context, RECORD_SET_ADD, &member, 1);
}

static void say_scored(void *context, struct slice member, double score)
{
    struct slice args[2] = {member, BYTES_OF(score)};
    say(context, RECORD_ZSET_SET, args, 2);
}

static void say_field(void *context, const struct hash_field *field)
{
    struct slice args[3] = {field->field, field->value, record_int(&field->deadline_ms)};
    say(context, RECORD_HASH_SET, args, 3);
}

static bool tell_list(struct telling *telling, struct tell_place *place)
{
    struct list_iter iter;
    int64_t behind_last = -1;
    struct slice args[2] = {record_int(&behind_last)};
    list_iter_seek(&telling->entry->value, (uint32_t)place->at, &iter);
    for (; telling->bytes < telling->enough; place->at++) {
        if (!list_iter_next(&iter, &args[1])) return false;
        say(telling, RECORD_LIST_INSERT, args, 2);
    }
    return true;
}

static bool tell_entries(struct telling *telling, struct tell_place *place)
{
    struct stream_iter iter;
    struct stream_entry entry;
    stream_iter_seek(&telling->entry->value, place->id, false, &iter);
    while (telling->bytes < telling->enough) {
        if (!stream_iter_next(&iter, &entry)) return false;
        struct slice args[2] = {BYTES_OF(entry.id), entry.fields};
        say(telling, RECORD_STREAM_APPEND, args, 2);
        place->id = entry.id;
        if (!stream_id_next(&place->id)) return false;
    }
    return true;
}

/* True: there is more. */
static bool tell_collection(struct telling *telling, struct tell_place *place)
{
    const struct value *value = &telling->entry->value;
    do {
        switch (item_type(telling->entry->item)) {
        case ITEM_LIST: return tell_list(telling, place);
        case ITEM_STREAM: return tell_entries(telling, place);
        case ITEM_SET: place->at = set_scan(value, place->at, say_member, telling); break;
        case ITEM_ZSET: place->at = zset_scan(value, place->at, say_scored, telling); break;
        case ITEM_HASH: place->at = hash_scan(value, place->at, say_field, telling); break;
        case ITEM_STRING: ITEM_UNEXPECTED_TYPE();
        }
    } while (place->at != 0 && telling->bytes < telling->enough);
    return place->at != 0;
}

/* ---- what a stream has beside its entries ---- */

static void tell_consumer(struct telling *telling, const struct stream_group *group,
                          const struct stream_consumer *consumer)
{
    const struct value *stream = &telling->entry->value;
    struct delivery_state state = {.group = {group->last_id, group->entries_read},
                                   .seen_ms = consumer->seen_ms,
                                   .active_ms = consumer->active_ms};
    uint8_t packed[MUTATE_BATCH_BYTES];
    uint32_t at = 0;
    do {
        struct delivered last = {0};
        struct slice batch = {(const char *)packed, 0};
        for (; at < consumer->pending.count; at++) {
            const struct stream_pending *pending = stream_pending_at(stream, &consumer->pending, at);
            struct delivered next = {stream_pending_id(pending), pending->delivered_ms, pending->deliveries};
            if (!mutate_batch_put(packed, &batch.len, &state.seen_ms, last.id, &next)) break;
            last = next;
        }
        struct slice args[4] = {stream_group_name(group), stream_consumer_name(consumer), BYTES_OF(state),
                                batch};
        say(telling, RECORD_GROUP_DELIVER, args, 4);
    } while (at < consumer->pending.count);
}

void tell_consumers(struct entry *entry, const struct stream_group *group, tell_record *tell, void *context)
{
    struct telling telling = {entry, tell, context, 0, UINT64_MAX};
    for (uint32_t i = 0; i < group->consumers.count; i++) {
        const struct stream_consumer *consumer = stream_consumer_at(&entry->value, group, i);
        if (!slice_equal(stream_consumer_name(consumer), STREAM_NOBODY))
            tell_consumer(&telling, group, consumer);
    }
}

static void tell_producers(struct telling *telling)
{
    const struct value *stream = &telling->entry->value;
    const struct stream_producers *table = stream_producers(stream);
    if (!table) return;
    say(telling, RECORD_IDMP_LIMITS, &BYTES_OF(table->limits), 1);
    say(telling, RECORD_IDMP_COUNTS, &BYTES_OF(table->counts), 1);
    for (uint32_t i = 0; i < table->by_name.count; i++) {
        const struct stream_producer *producer = stream_producer_at(stream, i);
        for (uint32_t k = 0; k < producer->by_entry.count; k++) {
            const struct stream_receipt *receipt = stream_receipt_at(stream, producer, k);
            const struct stream_id id = stream_receipt_id(receipt);
            struct slice args[3] = {stream_producer_name(producer), stream_receipt_name(receipt),
                                    BYTES_OF(id)};
            say(telling, RECORD_RECEIPT_SET, args, 3);
        }
    }
}

static void tell_beside_entries(struct telling *telling)
{
    const struct value *stream = &telling->entry->value;
    struct stream_state state = stream_state(stream);
    struct slice args[2] = {BYTES_OF(state)};
    say(telling, RECORD_STREAM_SET, args, 1);
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        const struct stream_group *group = stream_group_at(stream, i);
        struct group_state reached = {group->last_id, group->entries_read};
        args[0] = stream_group_name(group);
        args[1] = BYTES_OF(reached);
        say(telling, RECORD_GROUP_SET, args, 2);
        for (uint32_t k = 0; k < group->consumers.count; k++)
            tell_consumer(telling, group, stream_consumer_at(stream, group, k));
    }
    tell_producers(telling);
}

/* ---- the whole ---- */

bool tell_is_large(const struct entry *entry)
{
    return item_representation(entry->item) == ITEM_COLLECTION &&
           collection_memory(entry) >= LIMIT(record_bytes);
}

bool tell_some(struct entry *entry, struct tell_place *place, uint64_t bytes, tell_record *tell,
               void *context)
{
    struct telling telling = {entry, tell, context, 0, bytes};
    if (tell_collection(&telling, place)) return true;
    if (item_type(entry->item) == ITEM_STREAM) tell_beside_entries(&telling);
    int64_t deadline_ms = item_deadline(entry->item);
    struct slice args[1] = {record_int(&deadline_ms)};
    if (deadline_ms != ITEM_NO_DEADLINE) say(&telling, RECORD_KEY_EXPIRE, args, 1);
    return false;
}

/* With fields that are due: they leave by a record of their own. NULL: it is large, or there is no memory. */
static char *dump(const struct entry *entry, size_t *len)
{
    struct store_env *env = entry->partition->env;
    bool paused = env->expiry_paused;
    if (tell_is_large(entry)) return NULL;
    env->expiry_paused = true;
    char *payload = rdb_object_dump(entry, len);
    env->expiry_paused = paused;
    return payload;
}

static void tell_stored(struct entry *entry, struct slice payload, tell_record *tell, void *context)
{
    int64_t deadline_ms = item_deadline(entry->item);
    struct slice args[2] = {payload, record_int(&deadline_ms)};
    tell(context, entry, RECORD_KEY_STORE, args, 2);
}

void tell_elements(struct entry *entry, tell_record *tell, void *context)
{
    struct tell_place place = {0};
    tell_stored(entry, SLICE(""), tell, context);
    CHECK(!tell_some(entry, &place, UINT64_MAX, tell, context));
}

void tell_value(struct entry *entry, tell_record *tell, void *context)
{
    char scratch[NUMBER_I64_MAX + 1];
    if (item_type(entry->item) == ITEM_STRING) {
        int64_t deadline_ms = item_deadline(entry->item);
        struct slice args[2] = {entry_string(entry, scratch), record_int(&deadline_ms)};
        tell(context, entry, RECORD_STRING_SET, args, 2);
        return;
    }
    size_t len;
    char *payload = dump(entry, &len);
    if (payload)
        tell_stored(entry, (struct slice){payload, len}, tell, context);
    else
        tell_elements(entry, tell, context);
    free(payload);
}

/* ---- changes between the steps ---- */

static bool concerns_list(struct tell_place *place, struct record *record)
{
    int64_t index = record_arg_int(record, 0), told = (int64_t)place->at;
    if (index < 0 || index >= told) return false; /* negative: behind the last one */
    if (record->op == RECORD_LIST_INSERT) place->at++;
    if (record->op == RECORD_LIST_REMOVE) {
        int64_t removed = record_arg_int(record, 1);
        place->removed = removed < told - index ? removed : told - index;
        place->at -= (uint64_t)place->removed;
        record->args[1] = record_int(&place->removed);
    }
    return true;
}

static bool concerns_entries(const struct tell_place *place, struct record *record)
{
    struct stream_id id;
    memcpy(&id, record->args[0].ptr, sizeof id);
    if (record->op != RECORD_STREAM_TRIM) return stream_id_compare(id, place->id) < 0;
    if (stream_id_next(&id) && stream_id_compare(id, place->id) < 0) return true;
    /* All that was told is gone, if it was not before. */
    static const int64_t emptied = RECORD_EMPTIED;
    record->op = RECORD_KEY_DELETE;
    record->args[0] = record_int(&emptied);
    return true;
}

bool tell_concerns(struct tell_place *place, const struct store_env *env, struct record *record)
{
    switch (record->op) {
    case RECORD_LIST_INSERT:
    case RECORD_LIST_SET:
    case RECORD_LIST_REMOVE: return concerns_list(place, record);
    case RECORD_STREAM_APPEND:
    case RECORD_STREAM_REMOVE:
    case RECORD_STREAM_TRIM: return concerns_entries(place, record);
    case RECORD_KEY_EXPIRE:
    case RECORD_STREAM_SET:
    case RECORD_GROUP_SET:
    case RECORD_GROUP_REMOVE:
    case RECORD_GROUP_DELIVER:
    case RECORD_GROUP_SETTLE:
    case RECORD_RECEIPT_SET:
    case RECORD_RECEIPT_REMOVE:
    case RECORD_IDMP_LIMITS:
    case RECORD_IDMP_COUNTS:
    case RECORD_CONSUMER_REMOVE: return false; /* told behind the last element */
    default: return key_hash(env, record->args[0]) < place->at;
    }
}
