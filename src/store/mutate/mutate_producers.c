/* See mutate_producers.h. */
#include "store/mutate/mutate_producers.h"

#include "base/hash.h"
#include "store/internal.h"

#define SWEEP_PRODUCERS 4u  /* that one addition looks at, */
#define SWEEP_RECEIPTS  16u /* and how many expired receipts it frees of each at most */
#define DIRECTORY_BYTES 96u /* for each chunk, if appending makes the stream's directory grow */

#define BYTES_OF(thing) ((struct slice){(const char *)&(thing), sizeof(thing)})

struct stream_idmp_limits mutate_idmp_defaults(const struct store_env *env)
{
    return (struct stream_idmp_limits){(uint32_t)env->config->stream_idmp_duration_s,
                                       (uint32_t)env->config->stream_idmp_maxsize};
}

struct stream_idmp_limits mutate_idmp_limits(const struct entry *entry)
{
    return stream_idmp_limits(&entry->value, mutate_idmp_defaults(entry->partition->env));
}

uint64_t mutate_idmp_horizon_ms(const struct entry *entry)
{
    const int64_t ms = entry->partition->env->now_ms - mutate_idmp_limits(entry).duration_s * INT64_C(1000);
    return ms < 0 ? 0 : (uint64_t)ms + 1;
}

bool mutate_receipt_lookup(const struct entry *entry, struct slice producer, struct slice name,
                           struct stream_id *id)
{
    const struct stream_receipt *receipt = stream_receipt_find(&entry->value, producer, name);
    if (!receipt) return false;
    *id = stream_receipt_id(receipt);
    return id->ms >= mutate_idmp_horizon_ms(entry);
}

int mutate_reserve_receipt(struct entry *entry, uint64_t name_bytes, uint64_t field_bytes)
{
    if (field_bytes && entry->item) field_bytes += (uint64_t)stream_chunks(&entry->value) * DIRECTORY_BYTES;
    return mutate_reserve_pending(entry, 3, name_bytes + field_bytes, 0); /* three trees grow */
}

/* ---- records ---- */

int mutate_receipt_set(struct entry *entry, struct slice producer, struct slice name, struct stream_id id)
{
    struct value *stream = &entry->value;
    struct stream_receipt *old = stream_receipt_find(stream, producer, name);
    if (old) stream_receipt_remove(stream, stream_producer_find(stream, producer), old);
    if (stream_receipt_add(stream, producer, name, id) != VALUE_OK) return VALUE_NO_MEMORY;
    struct slice args[3] = {producer, name, BYTES_OF(id)};
    entry_emit(entry, RECORD_RECEIPT_SET, args, 3);
    return VALUE_OK;
}

static void remove_receipt(struct entry *entry, struct stream_producer *producer,
                           struct stream_receipt *receipt)
{
    struct slice args[2] = {stream_producer_name(producer), stream_receipt_name(receipt)};
    entry_emit(entry, RECORD_RECEIPT_REMOVE, args, 2);
    stream_receipt_remove(&entry->value, producer, receipt);
}

bool mutate_receipt_remove(struct entry *entry, struct slice producer, struct slice name)
{
    struct stream_receipt *receipt = stream_receipt_find(&entry->value, producer, name);
    if (receipt) remove_receipt(entry, stream_producer_find(&entry->value, producer), receipt);
    return receipt != NULL;
}

int mutate_idmp_set_limits(struct entry *entry, struct stream_idmp_limits limits)
{
    struct stream_producers *table = stream_producers_open(&entry->value);
    if (!table) return VALUE_NO_MEMORY;
    table->limits = limits;
    entry_emit(entry, RECORD_IDMP_LIMITS, &BYTES_OF(limits), 1);
    return VALUE_OK;
}

/* Each member of a cluster counts for itself. */
int mutate_idmp_set_counts(struct entry *entry, struct stream_idmp_counts counts)
{
    const struct store_env *env = entry->partition->env;
    struct stream_producers *table = stream_producers_open(&entry->value);
    if (!table) return VALUE_NO_MEMORY;
    table->counts = counts;
    if (!partition_peers(entry->partition) || env->applied)
        entry_emit(entry, RECORD_IDMP_COUNTS, &BYTES_OF(counts), 1);
    return VALUE_OK;
}

/* ---- commands ---- */

static void count(struct entry *entry, uint64_t added, uint64_t duplicates)
{
    const struct stream_producers *table = stream_producers(&entry->value);
    struct stream_idmp_counts counts = table ? table->counts : (struct stream_idmp_counts){0};
    counts.added += added;
    counts.duplicates += duplicates;
    CHECK(mutate_idmp_set_counts(entry, counts) == VALUE_OK);
}

static void remove_oldest(struct entry *entry, struct stream_producer *producer, uint32_t receipts)
{
    for (; receipts > 0; receipts--)
        remove_receipt(entry, producer, stream_receipt_at(&entry->value, producer, 0));
}

/* The entry ID picks the producers: they differ from call to call, and no state is needed. */
static void sweep(struct entry *entry, struct stream_id id)
{
    const struct value *stream = &entry->value;
    const uint64_t horizon_ms = mutate_idmp_horizon_ms(entry);
    const uint64_t first = hash_bytes(&id, sizeof id, 0);
    for (uint32_t i = 0; i < SWEEP_PRODUCERS && i < stream_producer_count(stream); i++) {
        const uint32_t rank = (uint32_t)((first + i) % stream_producer_count(stream));
        struct stream_producer *producer = stream_producer_at(stream, rank);
        const uint32_t expired = stream_receipts_before(stream, producer, horizon_ms);
        remove_oldest(entry, producer, expired < SWEEP_RECEIPTS ? expired : SWEEP_RECEIPTS);
    }
}

void mutate_receipt_add(struct entry *entry, struct slice producer, struct slice name, struct stream_id id)
{
    sweep(entry, id);
    CHECK(mutate_receipt_set(entry, producer, name, id) == VALUE_OK);
    struct stream_producer *owner = stream_producer_find(&entry->value, producer);
    const uint32_t size = mutate_idmp_limits(entry).size;
    if (owner->by_entry.count > size) remove_oldest(entry, owner, owner->by_entry.count - size);
    count(entry, 1, 0);
}

void mutate_idmp_count_duplicate(struct entry *entry)
{
    count(entry, 0, 1);
}

void mutate_receipts_clear(struct entry *entry)
{
    while (stream_producer_count(&entry->value) > 0) {
        struct stream_producer *producer = stream_producer_at(&entry->value, 0);
        remove_oldest(entry, producer, producer->by_entry.count);
    }
}
