/* See stream_producers.h. A receipt is one allocation with two items, one for each of its producer's
 * trees. */
#include "types/stream_producers.h"

#include "types/stream_form.h"
#include "types/stream_named.h"

#define PRODUCER sizeof(struct stream_producer)
#define RECEIPT  sizeof(struct stream_receipt)
static_assert(PRODUCER % 8 == 0 && RECEIPT == offsetof(struct stream_receipt, name),
              "their names have handles");

/* ---- the table ---- */

struct stream_producers *stream_producers(const struct value *stream)
{
    slab_handle handle = stream_producers_handle(stream);
    return handle ? slab_ptr(stream->slab, handle) : NULL;
}

struct stream_producers *stream_producers_open(struct value *stream)
{
    struct stream_producers *table = stream_producers(stream);
    if (table) return table;
    slab_handle handle = slab_alloc(stream->slab, sizeof *table);
    if (!handle) return NULL;
    if (!stream_producers_set_handle(stream, handle)) {
        slab_free(stream->slab, handle, sizeof *table);
        return NULL;
    }
    return memset(slab_ptr(stream->slab, handle), 0, sizeof *table);
}

struct stream_idmp_limits stream_idmp_limits(const struct value *stream, struct stream_idmp_limits defaults)
{
    const struct stream_producers *table = stream_producers(stream);
    return table && table->limits.size ? table->limits : defaults;
}

/* ---- producers ---- */

uint32_t stream_producer_count(const struct value *stream)
{
    const struct stream_producers *table = stream_producers(stream);
    return table ? table->by_name.count : 0;
}

struct stream_producer *stream_producer_at(const struct value *stream, uint32_t rank)
{
    return named_at(stream->slab, tree_at(&stream_producers(stream)->by_name, stream->slab, rank), PRODUCER);
}

struct stream_producer *stream_producer_find(const struct value *stream, struct slice name)
{
    const struct stream_producers *table = stream_producers(stream);
    slab_handle item = table ? zset_tree_find(&table->by_name, stream->slab, 0, name) : 0;
    return item ? named_at(stream->slab, item, PRODUCER) : NULL;
}

static void drop_if_empty(struct value *stream, struct stream_producer *producer)
{
    if (producer->by_name.count > 0) return;
    slab_handle item = slab_handle_of(stream->slab, producer->name);
    zset_tree_remove(&stream_producers(stream)->by_name, stream->slab, item);
    named_free(stream->slab, item, PRODUCER);
}

/* ---- receipts ---- */

struct stream_receipt *stream_receipt_at(const struct value *stream, const struct stream_producer *producer,
                                         uint32_t rank)
{
    return slab_ptr(stream->slab, tree_at(&producer->by_entry, stream->slab, rank));
}

struct stream_receipt *stream_receipt_find(const struct value *stream, struct slice producer,
                                           struct slice name)
{
    const struct stream_producer *owner = stream_producer_find(stream, producer);
    slab_handle item = owner ? zset_tree_find(&owner->by_name, stream->slab, 0, name) : 0;
    return item ? named_at(stream->slab, item, RECEIPT) : NULL;
}

uint32_t stream_receipts_before(const struct value *stream, const struct stream_producer *producer,
                                uint64_t ms)
{
    uint8_t id[STREAM_ID_BYTES];
    stream_id_put(id, (struct stream_id){ms, 0});
    struct zset_bound bound = {zset_order(0), {(const char *)id, sizeof id}, ZSET_BEFORE_MEMBER};
    return zset_tree_lower(&producer->by_entry, stream->slab, &bound);
}

static bool add_receipt(struct slab *slab, struct stream_producer *producer, struct slice name,
                        struct stream_id id)
{
    slab_handle item = named_add(&producer->by_name, slab, name, RECEIPT);
    if (!item) return false;
    struct stream_receipt *receipt = named_at(slab, item, RECEIPT);
    const uint64_t serial = __builtin_bswap64(producer->serial++ << 8);
    receipt->member_len = sizeof receipt->id + sizeof receipt->serial;
    stream_id_put(receipt->id, id);
    memcpy(receipt->serial, &serial, sizeof receipt->serial);
    if (zset_tree_insert(&producer->by_entry, slab, slab_handle_of(slab, receipt))) return true;
    zset_tree_remove(&producer->by_name, slab, item);
    named_free(slab, item, RECEIPT);
    return false;
}

int stream_receipt_add(struct value *stream, struct slice producer, struct slice name, struct stream_id id)
{
    struct slab *slab = stream->slab;
    struct stream_producers *table = stream_producers_open(stream);
    if (!table) return VALUE_NO_MEMORY;
    const uint64_t used = slab->used_bytes;
    slab_handle item = zset_tree_find(&table->by_name, slab, 0, producer);
    if (!item) item = named_add(&table->by_name, slab, producer, PRODUCER);
    const bool is_added = item && add_receipt(slab, named_at(slab, item, PRODUCER), name, id);
    if (item) drop_if_empty(stream, named_at(slab, item, PRODUCER));
    table->bytes += slab->used_bytes - used;
    return is_added ? VALUE_OK : VALUE_NO_MEMORY;
}

void stream_receipt_remove(struct value *stream, struct stream_producer *producer,
                           struct stream_receipt *receipt)
{
    struct slab *slab = stream->slab;
    const uint64_t used = slab->used_bytes;
    slab_handle item = slab_handle_of(slab, receipt->name);
    zset_tree_remove(&producer->by_entry, slab, slab_handle_of(slab, receipt));
    zset_tree_remove(&producer->by_name, slab, item);
    named_free(slab, item, RECEIPT);
    drop_if_empty(stream, producer);
    stream_producers(stream)->bytes += slab->used_bytes - used;
}

/* ---- the whole ---- */

bool stream_producers_copy(const struct value *from, struct value *to)
{
    const struct stream_producers *table = stream_producers(from);
    if (!table) return true;
    struct stream_producers *copy = stream_producers_open(to);
    if (!copy) return false;
    copy->limits = table->limits;
    copy->counts = table->counts;
    for (uint32_t i = 0; i < table->by_name.count; i++) {
        const struct stream_producer *producer = stream_producer_at(from, i);
        for (uint32_t k = 0; k < producer->by_entry.count; k++) {
            const struct stream_receipt *receipt = stream_receipt_at(from, producer, k);
            if (stream_receipt_add(to, stream_producer_name(producer), stream_receipt_name(receipt),
                                   stream_receipt_id(receipt)) != VALUE_OK)
                return false;
        }
    }
    return true;
}

bool stream_producers_free_some(struct value *stream, uint32_t *work)
{
    if (!stream_producers(stream)) return true;
    for (; stream_producer_count(stream) > 0; value_work_done(work, 2)) {
        if (*work == 0) return false;
        struct stream_producer *producer = stream_producer_at(stream, 0);
        stream_receipt_remove(stream, producer, stream_receipt_at(stream, producer, 0));
    }
    slab_free(stream->slab, stream_producers_handle(stream), sizeof(struct stream_producers));
    return stream_producers_set_handle(stream, 0);
}

static void compact_receipt(struct slab *slab, struct stream_producer *producer, uint32_t rank)
{
    struct zset_tree_pos by_entry;
    struct zset_tree_pos by_name;
    const slab_handle to_name = RECEIPT / 8;
    slab_handle handle = tree_at(&producer->by_entry, slab, rank);
    zset_tree_relocate_nodes(&producer->by_entry, slab, handle, &by_entry);
    zset_tree_relocate_nodes(&producer->by_name, slab, handle + to_name, &by_name);
    handle = slab_relocate(slab, handle, named_size(slab, handle + to_name, RECEIPT));
    zset_tree_item_moved(slab, &by_entry, handle);
    zset_tree_item_moved(slab, &by_name, handle + to_name);
}

/* The upper half of *at is the rank of a producer. The lower half counts the producer and its receipts. */
bool stream_producers_compact_some(struct value *stream, uint64_t *at, uint32_t *work)
{
    struct slab *slab = stream->slab;
    slab_handle handle = stream_producers_handle(stream);
    if (!handle) return true;
    CHECK(stream_producers_set_handle(stream, slab_relocate(slab, handle, sizeof(struct stream_producers))));
    struct zset_tree *producers = &stream_producers(stream)->by_name;
    for (uint32_t i = (uint32_t)(*at >> 32); i < producers->count; *at = (uint64_t)++i << 32) {
        struct stream_producer *producer = stream_producer_at(stream, i);
        for (uint32_t part = (uint32_t)*at; part <= producer->by_entry.count; part++, ++*at) {
            if (*work == 0) return false;
            if (part == 0)
                producer = named_at(slab, compact_named(producers, slab, i, PRODUCER), PRODUCER);
            else
                compact_receipt(slab, producer, part - 1);
            value_work_done(work, 1);
        }
    }
    return true;
}

size_t stream_producers_memory(const struct value *stream)
{
    const struct stream_producers *table = stream_producers(stream);
    return table ? slab_rounded(sizeof *table) + table->bytes : 0;
}

void stream_producers_verify(const struct value *stream)
{
    const struct slab *slab = stream->slab;
    const struct stream_producers *table = stream_producers(stream);
    if (!table) return;
    uint64_t bytes = zset_tree_verify(&table->by_name, slab);
    for (uint32_t i = 0; i < table->by_name.count; i++) {
        const struct stream_producer *producer = stream_producer_at(stream, i);
        CHECK(producer->by_name.count > 0 && producer->by_name.count == producer->by_entry.count);
        bytes += slab_rounded(named_size(slab, slab_handle_of(slab, producer->name), PRODUCER)) +
                 zset_tree_verify(&producer->by_name, slab) + zset_tree_verify(&producer->by_entry, slab);
        for (uint32_t k = 0; k < producer->by_entry.count; k++) {
            const struct stream_receipt *receipt = stream_receipt_at(stream, producer, k);
            CHECK(stream_receipt_find(stream, stream_producer_name(producer), stream_receipt_name(receipt)) ==
                  receipt);
            bytes += slab_rounded(named_size(slab, slab_handle_of(slab, receipt->name), RECEIPT));
        }
    }
    CHECK(bytes == table->bytes);
}
