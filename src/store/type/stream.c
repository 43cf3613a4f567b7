/* The type of streams, with their groups and producers. See type.h. */
#include "store/mutate/mutate_group.h"
#include "store/mutate/mutate_producers.h"
#include "store/rdb/rdb_entry.h"
#include "store/replay/tell.h"
#include "store/type/type.h"

static bool trim_up_to(struct entry *entry, struct stream_id id)
{
    struct stream_trim trim = {.strategy = STREAM_TRIM_MINID, .minid = id};
    if (!stream_id_next(&trim.minid)) trim.strategy = STREAM_TRIM_MAXLEN; /* to none */
    return mutate_stream_trim(entry, &trim) > 0;
}

static enum apply_result set_stream(struct entry *entry, const struct record *record)
{
    struct stream_state state;
    struct stream_entry last;
    memcpy(&state, record->args[0].ptr, sizeof state);
    if (stream_id_compare(state.last, state.max_deleted) < 0) return APPLY_CORRUPT;
    if (entry->item && state.added < stream_count(&entry->value)) return APPLY_CORRUPT;
    if (entry->item && stream_last(&entry->value, &last) && stream_id_compare(state.last, last.id) < 0)
        return APPLY_CORRUPT;
    return apply_result_of(mutate_stream_set(entry, &state));
}

static enum apply_result apply_stream(struct entry *entry, const struct record *record)
{
    struct stream_id id, last = {0};
    if (record->op == RECORD_STREAM_SET) return set_stream(entry, record);
    memcpy(&id, record->args[0].ptr, sizeof id);
    if (record->op != RECORD_STREAM_APPEND && !entry->item) return APPLY_CORRUPT;
    if (record->op == RECORD_STREAM_TRIM) return trim_up_to(entry, id) ? APPLY_DONE : APPLY_CORRUPT;
    if (record->op == RECORD_STREAM_REMOVE)
        return mutate_stream_remove(entry, id, record_arg_int(record, 1) != 0) ? APPLY_DONE : APPLY_CORRUPT;
    if (!stream_fields_check(record->args[1])) return APPLY_CORRUPT;
    if (entry->item) last = stream_last_id(&entry->value);
    if (stream_id_compare(id, last) > 0)
        return apply_result_of(mutate_stream_append_packed(entry, id, record->args[1]));
    struct stream_entry other; /* what came from a peer may be older */
    if (!entry->item || stream_find(&entry->value, id, &other)) return APPLY_CORRUPT;
    return apply_result_of(mutate_stream_insert(entry, id, record->args[1], false));
}

/* ---- groups ---- */

static enum apply_result set_group(struct entry *entry, struct stream_group *group,
                                   const struct record *record)
{
    struct group_state state;
    memcpy(&state, record->args[1].ptr, sizeof state);
    if (!group)
        return apply_result_of(
            mutate_group_create(entry, record->args[0], state.last_id, state.entries_read));
    mutate_group_set(entry, group, state.last_id, state.entries_read);
    return APPLY_DONE;
}

/* Every entry of the batch is well formed, and, for a settling, pending. */
static bool is_batch(const struct entry *entry, const struct stream_group *group, struct slice packed,
                     const struct delivery_state *state, uint64_t *count)
{
    struct delivered each = {0};
    for (*count = 0; packed.len > 0; ++*count) {
        if (!mutate_batch_take(&packed, state, &each)) return false;
        if (!state && !stream_pending_find(&entry->value, group, each.id)) return false;
    }
    return true;
}

static enum apply_result deliver(struct entry *entry, struct stream_group *group, const struct record *record)
{
    const struct slice *args = record->args;
    struct delivery_state state;
    struct delivered each = {0};
    struct slice packed = args[3];
    struct mutate_batch batch;
    uint64_t count;
    bool created;
    memcpy(&state, args[2].ptr, sizeof state);
    if (!is_batch(entry, group, packed, &state, &count)) return APPLY_CORRUPT;
    if (mutate_reserve_pending(entry, 1, args[1].len, count) != VALUE_OK) return APPLY_NO_MEMORY;
    CHECK(mutate_delivery_begin(&batch, entry, group, args[1], &created));
    batch.consumer->seen_ms = state.seen_ms;
    batch.consumer->active_ms = state.active_ms;
    group->last_id = state.group.last_id;
    group->entries_read = state.group.entries_read;
    while (packed.len > 0) {
        mutate_batch_take(&packed, &state, &each);
        mutate_delivery_add(&batch, each.id, each.delivered_ms, each.deliveries);
    }
    mutate_batch_end(&batch);
    mutate_release(entry->partition->env);
    return APPLY_DONE;
}

static enum apply_result settle(struct entry *entry, struct stream_group *group, struct slice packed)
{
    struct mutate_batch batch;
    struct delivered each = {0};
    uint64_t count;
    if (!is_batch(entry, group, packed, NULL, &count)) return APPLY_CORRUPT;
    mutate_settling_begin(&batch, entry, group);
    while (packed.len > 0) {
        mutate_batch_take(&packed, NULL, &each);
        struct stream_pending *pending = stream_pending_find(&entry->value, group, each.id);
        if (pending) mutate_settling_add(&batch, pending); /* NULL: named twice */
    }
    mutate_batch_end(&batch);
    return APPLY_DONE;
}

static enum apply_result apply_group(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    if (!entry->item) return APPLY_CORRUPT;
    struct stream_group *group = stream_group_find(&entry->value, args[0]);
    if (record->op == RECORD_GROUP_SET) return set_group(entry, group, record);
    if (!group) return APPLY_CORRUPT;
    if (record->op == RECORD_GROUP_DELIVER) return deliver(entry, group, record);
    if (record->op == RECORD_GROUP_SETTLE) return settle(entry, group, args[1]);
    if (record->op == RECORD_GROUP_REMOVE) {
        mutate_group_remove(entry, group);
        return APPLY_DONE;
    }
    struct stream_consumer *consumer = stream_consumer_find(&entry->value, group, args[1]);
    if (!consumer) return APPLY_CORRUPT;
    mutate_consumer_remove(entry, group, consumer);
    return APPLY_DONE;
}

/* ---- idempotent producers ---- */

static enum apply_result apply_producers(struct entry *entry, const struct record *record)
{
    const struct slice *args = record->args;
    struct stream_id id;
    struct stream_idmp_limits limits;
    struct stream_idmp_counts counts;
    if (!entry->item) return APPLY_CORRUPT;
    switch (record->op) {
    case RECORD_RECEIPT_SET:
        memcpy(&id, args[2].ptr, sizeof id);
        return apply_result_of(mutate_receipt_set(entry, args[0], args[1], id));
    case RECORD_RECEIPT_REMOVE:
        return mutate_receipt_remove(entry, args[0], args[1]) ? APPLY_DONE : APPLY_CORRUPT;
    case RECORD_IDMP_LIMITS:
        memcpy(&limits, args[0].ptr, sizeof limits);
        if ((limits.duration_s || limits.size) && !stream_idmp_limits_fit(limits.duration_s, limits.size))
            return APPLY_CORRUPT;
        return apply_result_of(mutate_idmp_set_limits(entry, limits));
    default:
        memcpy(&counts, args[0].ptr, sizeof counts);
        return apply_result_of(mutate_idmp_set_counts(entry, counts));
    }
}

/* ---- snapshots ---- */

static bool tell_entries(struct telling *telling, struct tell_place *place)
{
    struct stream_iter iter;
    struct stream_entry entry;
    stream_iter_seek(&telling->entry->value, place->id, false, &iter);
    while (tell_has_room(telling)) {
        if (!stream_iter_next(&iter, &entry)) return false;
        struct slice args[2] = {TELL_BYTES(entry.id), entry.fields};
        tell_say(telling, RECORD_STREAM_APPEND, args, 2);
        place->id = entry.id;
        if (!stream_id_next(&place->id)) return false;
    }
    return true;
}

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
        struct slice args[4] = {stream_group_name(group), stream_consumer_name(consumer), TELL_BYTES(state),
                                batch};
        tell_say(telling, RECORD_GROUP_DELIVER, args, 4);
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
    tell_say(telling, RECORD_IDMP_LIMITS, &TELL_BYTES(table->limits), 1);
    tell_say(telling, RECORD_IDMP_COUNTS, &TELL_BYTES(table->counts), 1);
    for (uint32_t i = 0; i < table->by_name.count; i++) {
        const struct stream_producer *producer = stream_producer_at(stream, i);
        for (uint32_t k = 0; k < producer->by_entry.count; k++) {
            const struct stream_receipt *receipt = stream_receipt_at(stream, producer, k);
            const struct stream_id id = stream_receipt_id(receipt);
            struct slice args[3] = {stream_producer_name(producer), stream_receipt_name(receipt),
                                    TELL_BYTES(id)};
            tell_say(telling, RECORD_RECEIPT_SET, args, 3);
        }
    }
}

static void tell_beside_entries(struct telling *telling)
{
    const struct value *stream = &telling->entry->value;
    struct stream_state state = stream_state(stream);
    struct slice args[2] = {TELL_BYTES(state)};
    tell_say(telling, RECORD_STREAM_SET, args, 1);
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        const struct stream_group *group = stream_group_at(stream, i);
        struct group_state reached = {group->last_id, group->entries_read};
        args[0] = stream_group_name(group);
        args[1] = TELL_BYTES(reached);
        tell_say(telling, RECORD_GROUP_SET, args, 2);
        for (uint32_t k = 0; k < group->consumers.count; k++)
            tell_consumer(telling, group, stream_consumer_at(stream, group, k));
    }
    tell_producers(telling);
}

static bool tell_stream(struct telling *telling, struct tell_place *place)
{
    if (tell_entries(telling, place)) return true;
    tell_beside_entries(telling);
    return false;
}

static bool concerns_entries(struct tell_place *place, const struct store_env *env, struct record *record)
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

/* ---- the table ---- */

static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_STREAM_APPEND] = {2,
                              {sizeof(struct stream_id), RECORD_ANY},
                              .apply = apply_stream,
                              .concerns = concerns_entries},
    [RECORD_STREAM_REMOVE] = {2,
                              {sizeof(struct stream_id), RECORD_INT},
                              .apply = apply_stream,
                              .concerns = concerns_entries,
                              .removes = true},
    [RECORD_STREAM_TRIM] =
        {1, {sizeof(struct stream_id)}, .apply = apply_stream, .concerns = concerns_entries, .removes = true},
    [RECORD_STREAM_SET] = {1, {sizeof(struct stream_state)}, .apply = apply_stream},
    [RECORD_GROUP_SET] = {2, {RECORD_ANY, sizeof(struct group_state)}, .apply = apply_group},
    [RECORD_GROUP_REMOVE] = {1, {RECORD_ANY}, .apply = apply_group, .removes = true},
    [RECORD_GROUP_DELIVER] = {4,
                              {RECORD_ANY, RECORD_ANY, sizeof(struct delivery_state), RECORD_ANY},
                              .apply = apply_group},
    [RECORD_GROUP_SETTLE] = {2, {RECORD_ANY, RECORD_ANY}, .apply = apply_group, .removes = true},
    [RECORD_CONSUMER_REMOVE] = {2, {RECORD_ANY, RECORD_ANY}, .apply = apply_group, .removes = true},
    [RECORD_RECEIPT_SET] = {3, {RECORD_ANY, RECORD_ANY, sizeof(struct stream_id)}, .apply = apply_producers},
    [RECORD_RECEIPT_REMOVE] = {2, {RECORD_ANY, RECORD_ANY}, .apply = apply_producers, .removes = true},
    [RECORD_IDMP_LIMITS] = {1, {sizeof(struct stream_idmp_limits)}, .apply = apply_producers},
    [RECORD_IDMP_COUNTS] = {1, {sizeof(struct stream_idmp_counts)}, .apply = apply_producers},
};

static void add_to_digest(uint8_t digest[SHA1_BYTES], const struct entry *key)
{
    struct stream_iter iter;
    struct stream_entry entry;
    char id[STREAM_ID_TEXT_MAX];
    stream_iter_seek(&key->value, (struct stream_id){0}, false, &iter);
    while (stream_iter_next(&iter, &entry)) {
        size_t len = stream_id_format(id, entry.id);
        *(char *)memchr(id, '-', len) = '.'; /* so it is there */
        value_digest_mix(digest, (struct slice){id, len});
        for (uint32_t n = stream_fields_count(&entry.fields); n > 0; n--)
            value_digest_mix(digest, stream_fields_take(&entry.fields));
    }
}

static const char *encoding(const struct value *value)
{
    return "stream";
}

static uint64_t count_elements(const struct value *stream)
{
    return stream_count(stream);
}

const struct value_type stream_value_type = {
    .name = "stream",
    .redis_number = 6,
    .may_be_empty = true,
    .empty_area = STREAM_EMPTY_AREA,
    .count = count_elements,
    .memory = stream_memory,
    .free = stream_free,
    .free_some = stream_free_some,
    .copy_some = stream_copy_some,
    .compact_some = stream_compact_some,
    .encoding = encoding,
    .verify = stream_verify,
    .tell = tell_stream,
    .digest = add_to_digest,
    .rows = rows,
    .rdb_write = rdb_object_write_stream,
};
