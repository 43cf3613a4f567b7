/* Mutators of consumer groups, and the batches that their records carry (contract: mutate_group.h).
 *
 *     entry of a batch = varint (ms - that of the entry before) | varint seq
 *                        of a delivery also: | varint (when the consumer was seen - delivered) | varint count
 *
 * Differences are taken modulo 2^64. What a consumer reads is a few bytes an entry so.
 */
#include "store/mutate/mutate_group.h"

#include "base/varint.h"
#include "store/internal.h"
#include "store/replay/tell.h"

#define ENTRY_MAX (4 * VARINT_MAX)
/* A delivery that is dated back by more, or a release, may be claimable before blocked readers look again. */
#define BACKDATED_MS 1000
#define REFRESH_MS   1000 /* mutate_poll_begin() */

#define BYTES_OF(thing) ((struct slice){(const char *)&(thing), sizeof(thing)})

static struct group_state state_of(const struct stream_group *group)
{
    return (struct group_state){.last_id = group->last_id, .entries_read = group->entries_read};
}

static void emit_group(struct entry *entry, const struct stream_group *group)
{
    struct group_state state = state_of(group);
    struct slice args[2] = {stream_group_name(group), BYTES_OF(state)};
    entry_emit(entry, RECORD_GROUP_SET, args, 2);
}

int mutate_group_create(struct entry *entry, struct slice name, struct stream_id last_id,
                        int64_t entries_read)
{
    struct stream_group *group = stream_group_add(&entry->value, name);
    if (!group) return VALUE_NO_MEMORY;
    mutate_group_set(entry, group, last_id, entries_read);
    return VALUE_OK;
}

/* Beside peers nobody counts what a group has read: it depends on what came first. */
static void forget_count(const struct entry *entry, struct stream_group *group)
{
    if (UNLIKELY(partition_peers(entry->partition) != NULL)) group->entries_read = STREAM_READ_UNKNOWN;
}

void mutate_group_set(struct entry *entry, struct stream_group *group, struct stream_id last_id,
                      int64_t entries_read)
{
    group->last_id = last_id;
    group->entries_read = entries_read;
    forget_count(entry, group);
    emit_group(entry, group);
}

void mutate_group_remove(struct entry *entry, struct stream_group *group)
{
    uint8_t cut[STREAM_EMPTY_AREA];
    struct slice args[1] = {stream_group_name(group)};
    entry_emit(entry, RECORD_GROUP_REMOVE, args, 1);
    stream_group_remove(&entry->value, group, cut);
    pending_take_part(entry->partition, ITEM_STREAM, cut, sizeof cut);
}

/* Peers are told entry by entry: they may know of others that the consumer has. */
static void settle_all(struct entry *entry, struct stream_group *group,
                       const struct stream_consumer *consumer)
{
    struct mutate_batch batch;
    mutate_settling_begin(&batch, entry, group);
    while (consumer->pending.count > 0)
        mutate_settling_add(&batch, stream_pending_at(&entry->value, &consumer->pending, 0));
    mutate_batch_end(&batch);
}

void mutate_consumer_remove(struct entry *entry, struct stream_group *group, struct stream_consumer *consumer)
{
    if (UNLIKELY(partition_peers(entry->partition) != NULL)) settle_all(entry, group, consumer);
    struct slice args[2] = {stream_group_name(group), stream_consumer_name(consumer)};
    entry_emit(entry, RECORD_CONSUMER_REMOVE, args, 2);
    stream_consumer_remove(&entry->value, group, consumer);
}

/* ---- batches ---- */

static void batch_init(struct mutate_batch *batch, struct entry *entry, struct stream_group *group)
{
    batch->entry = entry;
    batch->group = group;
    batch->consumer = NULL;
    batch->before = state_of(group);
    batch->previous = (struct stream_id){0};
    batch->len = 0;
    batch->pending = batch->refreshes = false;
}

static void emit_delivery(const struct mutate_batch *batch, bool is_only_for_peers)
{
    struct delivery_state state = {.group = state_of(batch->group),
                                   .seen_ms = batch->consumer->seen_ms,
                                   .active_ms = batch->consumer->active_ms};
    const struct slice args[4] = {stream_group_name(batch->group),
                                  stream_consumer_name(batch->consumer),
                                  BYTES_OF(state),
                                  {(const char *)batch->packed, batch->len}};
    (is_only_for_peers ? entry_emit_for_peers : entry_emit)(batch->entry, RECORD_GROUP_DELIVER, args, 4);
}

static void flush(struct mutate_batch *batch)
{
    struct slice packed = {(const char *)batch->packed, batch->len}, name = stream_group_name(batch->group);
    forget_count(batch->entry, batch->group);
    if (batch->consumer) {
        emit_delivery(batch, false);
    } else {
        struct slice args[2] = {name, packed};
        entry_emit(batch->entry, RECORD_GROUP_SETTLE, args, 2);
    }
    batch->previous = (struct stream_id){0};
    batch->len = 0;
    batch->pending = batch->refreshes = false;
}

static void pack(struct mutate_batch *batch, const struct delivered *entry)
{
    const int64_t *seen_ms = batch->consumer ? &batch->consumer->seen_ms : NULL;
    if (batch->entry->partition->env->record_sink &&
        !mutate_batch_put(batch->packed, &batch->len, seen_ms, batch->previous, entry)) {
        flush(batch);
        CHECK(mutate_batch_put(batch->packed, &batch->len, seen_ms, batch->previous, entry));
    }
    batch->previous = entry->id;
    batch->pending = true;
}

bool mutate_delivery_begin(struct mutate_batch *batch, struct entry *entry, struct stream_group *group,
                           struct slice consumer, bool *created)
{
    batch_init(batch, entry, group);
    batch->consumer = stream_consumer_find(&entry->value, group, consumer);
    *created = batch->consumer == NULL;
    if (*created) batch->consumer = stream_consumer_add(&entry->value, group, consumer);
    if (!batch->consumer) return false;
    batch->consumer->seen_ms = entry->partition->env->now_ms;
    batch->pending = *created;
    return true;
}

bool mutate_poll_begin(struct mutate_batch *batch, struct entry *entry, struct stream_group *group,
                       struct slice consumer, bool *created)
{
    const struct partition *partition = entry->partition;
    const bool is_replicated = partition->env->peers || partition->has_one_writer;
    const struct stream_consumer *known =
        is_replicated ? stream_consumer_find(&entry->value, group, consumer) : NULL;
    /* Going by the clock's seconds needs no memory of the last record. */
    const bool refreshes = known && known->seen_ms / REFRESH_MS < partition->env->now_ms / REFRESH_MS;
    if (!mutate_delivery_begin(batch, entry, group, consumer, created)) return false;
    batch->refreshes = refreshes;
    return true;
}

void mutate_delivery_add(struct mutate_batch *batch, struct stream_id id, int64_t delivered_ms,
                         uint64_t deliveries)
{
    struct delivered entry = {id, delivered_ms, deliveries};
    CHECK(stream_pending_set(&batch->entry->value, batch->group, batch->consumer, id, delivered_ms,
                             deliveries) == VALUE_OK);
    if (UNLIKELY(delivered_ms < batch->entry->partition->env->now_ms - BACKDATED_MS))
        mutate_groups_wake(batch->entry);
    pack(batch, &entry);
}

void mutate_settling_begin(struct mutate_batch *batch, struct entry *entry, struct stream_group *group)
{
    batch_init(batch, entry, group);
}

void mutate_settling_add(struct mutate_batch *batch, struct stream_pending *pending)
{
    struct delivered entry = {.id = stream_pending_id(pending)};
    stream_pending_remove(&batch->entry->value, batch->group, pending);
    pack(batch, &entry);
}

void mutate_batch_end(struct mutate_batch *batch)
{
    struct group_state now = state_of(batch->group);
    bool moved = batch->consumer && memcmp(&now, &batch->before, sizeof now) != 0;
    if (batch->pending || moved) flush(batch);
    if (batch->refreshes) emit_delivery(batch, true);
    batch->refreshes = false;
}

/* ---- references ---- */

bool mutate_group_acknowledge(struct entry *entry, struct stream_group *group, struct stream_id id)
{
    struct mutate_batch batch;
    struct stream_pending *pending = stream_pending_find(&entry->value, group, id);
    if (!pending) return false;
    mutate_settling_begin(&batch, entry, group);
    mutate_settling_add(&batch, pending);
    mutate_batch_end(&batch);
    if (partition_peers(entry->partition)) mutate_group_tidy(entry, group);
    return true;
}

bool mutate_groups_let_go(struct entry *entry, enum stream_references references, struct stream_id id)
{
    const struct value *stream = &entry->value;
    if (references == STREAM_ACKED) return !stream_is_referenced(stream, id);
    for (uint32_t i = 0; references == STREAM_DELREF && i < stream_group_count(stream); i++)
        mutate_group_acknowledge(entry, stream_group_at(stream, i), id);
    return true;
}

void mutate_groups_wake(struct entry *entry)
{
    struct partition *partition = entry->partition;
    struct store_env *env = partition->env;
    if (!partition->follows || env->is_muted) return;
    follow_wake(partition->follows, &env->ready, item_key(entry->item), entry->key.hash, entry->key.db);
    env->has_effects |= env->ready.first != NULL;
}

/* ---- what a group lacks ---- */

void mutate_group_pass_pending(struct entry *entry, struct stream_group *group,
                               const struct stream_pending *pending)
{
    const struct delivered same = {stream_pending_id(pending), pending->delivered_ms, pending->deliveries};
    struct mutate_batch batch;
    DCHECK(stream_id_compare(same.id, group->last_id) <= 0);
    batch_init(&batch, entry, group);
    batch.consumer = stream_pending_consumer(&entry->value, pending);
    pack(&batch, &same);
    mutate_batch_end(&batch);
}

void mutate_groups_forget(struct entry *entry, struct stream_id id)
{
    struct value *stream = &entry->value;
    struct mutate_batch batch;
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        struct stream_group *group = stream_group_at(stream, i);
        const struct stream_consumer *nobody = stream_consumer_find(stream, group, STREAM_NOBODY);
        struct stream_pending *pending = nobody ? stream_pending_find(stream, group, id) : NULL;
        if (!pending || stream_pending_consumer(stream, pending) != nobody) continue;
        mutate_settling_begin(&batch, entry, group);
        mutate_settling_add(&batch, pending);
        mutate_batch_end(&batch);
        mutate_group_tidy(entry, group);
    }
}

void mutate_group_tidy(struct entry *entry, struct stream_group *group)
{
    struct stream_consumer *nobody = stream_consumer_find(&entry->value, group, STREAM_NOBODY);
    if (nobody && nobody->pending.count == 0) mutate_consumer_remove(entry, group, nobody);
}

static void emit_told(void *context, struct entry *entry, enum record_op op, const struct slice *args,
                      int args_count)
{
    entry_emit(entry, op, args, args_count);
}

/* Told as another group of this name, which has got what is pending. */
void mutate_group_begin_anew(struct entry *entry, struct stream_group *group, struct stream_id last_id)
{
    struct value *stream = &entry->value;
    struct slice args[1] = {stream_group_name(group)};
    struct stream_consumer *nobody = stream_consumer_find(stream, group, STREAM_NOBODY);
    entry_emit(entry, RECORD_GROUP_REMOVE, args, 1);
    if (nobody) stream_consumer_remove(stream, group, nobody);
    mutate_group_set(entry, group, last_id, STREAM_READ_UNKNOWN);
    tell_consumers(entry, group, emit_told, NULL);
}

/* ---- packed entries ---- */

bool mutate_batch_put(uint8_t packed[MUTATE_BATCH_BYTES], size_t *len, const int64_t *seen_ms,
                      struct stream_id before, const struct delivered *entry)
{
    if (*len + ENTRY_MAX > MUTATE_BATCH_BYTES) return false;
    uint8_t *out = packed + *len;
    out = varint_put(out, entry->id.ms - before.ms);
    out = varint_put(out, entry->id.seq);
    if (seen_ms) {
        out = varint_put(out, (uint64_t)*seen_ms - (uint64_t)entry->delivered_ms);
        out = varint_put(out, entry->deliveries);
    }
    *len = (size_t)(out - packed);
    return true;
}

bool mutate_batch_take(struct slice *batch, const struct delivery_state *state, struct delivered *entry)
{
    uint64_t numbers[4];
    for (int i = 0; i < (state ? 4 : 2); i++) {
        int used = varint_get((const uint8_t *)batch->ptr, batch->len, &numbers[i]);
        if (used <= 0) return false;
        *batch = (struct slice){batch->ptr + used, batch->len - (size_t)used};
    }
    entry->id = (struct stream_id){entry->id.ms + numbers[0], numbers[1]};
    if (!state) return true;
    entry->delivered_ms = (int64_t)((uint64_t)state->seen_ms - numbers[2]);
    entry->deliveries = numbers[3];
    return true;
}
