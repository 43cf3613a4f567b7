/* Reading streams in serialised form (contract in rdb_stream.h, layout at the top of rdb_stream_write.c).
 * Trusts nothing: what is found wrong is RDB_CORRUPT, and memory is taken for what is there, not for what is
 * claimed. */
#include "store/rdb/rdb_stream.h"

#include "base/varint.h"
#include "store/rdb/rdb_blob.h"
#include "store/rdb/rdb_reader.h"
#include "types/stream_group.h"

#include <stdlib.h>

/* Fields that a master lends to many entries are written out for each: a bound for what bytes may unfold to.
 * Redis's packs of 4 KiB and 100 entries stay below half of it. */
#define UNFOLDS_MAX 256u
#define ROOM_LEAST  (UINT64_C(16) << 20)

/* ---- reading entries ---- */

struct unpacking {
    struct value *stream;
    uint32_t chunk_entries;
    struct rdb_blob pack, master; /* master: where its fields begin */
    struct stream_id master_id;
    uint64_t master_fields, room; /* room: bytes that may still be unfolded */
    struct rdb_writer fields;     /* of the entry at hand, as the stream packs them */
};

static int take_int(struct rdb_blob *blob, int64_t *out)
{
    struct rdb_blob_entry entry;
    if (rdb_blob_next(blob, &entry) != 1 || !entry.is_int) return RDB_CORRUPT;
    *out = entry.integer;
    return RDB_OK;
}

/* A number of fields that may be there. */
static int take_count(struct rdb_blob *blob, uint64_t *out)
{
    int64_t count;
    TRY(take_int(blob, &count));
    *out = (uint64_t)count;
    return count > 0 && count <= blob->end - blob->at ? RDB_OK : RDB_CORRUPT;
}

static void put_varint(struct rdb_writer *w, uint64_t value)
{
    uint8_t bytes[VARINT_MAX];
    rdb_write_bytes(w, bytes, (size_t)(varint_put(bytes, value) - bytes));
}

static int take_text(struct unpacking *u, struct rdb_blob *blob)
{
    struct rdb_blob_entry entry;
    if (rdb_blob_next(blob, &entry) != 1) return RDB_CORRUPT;
    struct slice text = rdb_blob_text(&entry);
    if (text.len >= u->room) return RDB_CORRUPT;
    u->room -= text.len + 1;
    put_varint(&u->fields, text.len);
    rdb_write_bytes(&u->fields, text.ptr, text.len);
    return u->fields.failed ? RDB_NO_MEMORY : RDB_OK;
}

static int read_entry(struct unpacking *u)
{
    int64_t flags, ms, seq, elements;
    struct rdb_blob shared = u->master;
    uint64_t pairs = u->master_fields;
    TRY(take_int(&u->pack, &flags));
    TRY(take_int(&u->pack, &ms));
    TRY(take_int(&u->pack, &seq));
    bool same = flags & RDB_STREAM_SAME_FIELDS;
    if (!same) TRY(take_count(&u->pack, &pairs));
    rdb_writer_clear(&u->fields);
    put_varint(&u->fields, pairs * 2);
    for (uint64_t i = 0; i < pairs; i++) {
        TRY(take_text(u, same ? &shared : &u->pack));
        TRY(take_text(u, &u->pack));
    }
    TRY(take_int(&u->pack, &elements));
    if (flags & RDB_STREAM_DELETED) return RDB_OK;
    struct stream_id id = {u->master_id.ms + (uint64_t)ms, u->master_id.seq + (uint64_t)seq};
    size_t len = rdb_writer_len(&u->fields);
    if (stream_id_compare(id, stream_last_id(u->stream)) <= 0 || len > STREAM_FIELDS_MAX) return RDB_CORRUPT;
    return stream_append_packed(u->stream, u->chunk_entries, id, (struct slice){u->fields.begin, len}) ==
                   VALUE_OK
               ? RDB_OK
               : RDB_NO_MEMORY;
}

static int read_pack(struct rdb_reader *r, struct unpacking *u)
{
    struct slice id, bytes;
    struct rdb_blob_entry field;
    int64_t live, deleted, zero;
    TRY(rdb_read_string(r, &r->first, &id));
    if (id.len != STREAM_ID_BYTES) return RDB_CORRUPT;
    u->master_id = stream_id_get(id.ptr);
    TRY(rdb_read_string(r, &r->second, &bytes));
    if (!rdb_listpack_open(&u->pack, bytes)) return RDB_CORRUPT;
    TRY(take_int(&u->pack, &live));
    TRY(take_int(&u->pack, &deleted));
    TRY(take_count(&u->pack, &u->master_fields));
    u->master = u->pack;
    for (uint64_t i = 0; i < u->master_fields; i++)
        if (rdb_blob_next(&u->pack, &field) != 1) return RDB_CORRUPT;
    TRY(take_int(&u->pack, &zero));
    uint64_t before = stream_count(u->stream);
    while (u->pack.at != u->pack.end) TRY(read_entry(u));
    if (rdb_blob_next(&u->pack, &field) != 0) return RDB_CORRUPT;
    return stream_count(u->stream) - before == (uint64_t)live ? RDB_OK : RDB_CORRUPT;
}

static int read_entries(struct rdb_reader *r, uint32_t chunk_entries, struct value *stream)
{
    struct unpacking u = {.stream = stream,
                          .chunk_entries = chunk_entries,
                          .room = UNFOLDS_MAX * rdb_bytes_left(r) + ROOM_LEAST};
    uint64_t packs;
    TRY(rdb_read_len(r, &packs));
    rdb_writer_init(&u.fields, false);
    int result = RDB_OK;
    for (; packs > 0 && result == RDB_OK; packs--) result = read_pack(r, &u);
    rdb_writer_free(&u.fields);
    return result;
}

/* ---- reading state and groups ---- */

static int read_id(struct rdb_reader *r, struct stream_id *id)
{
    TRY(rdb_read_len(r, &id->ms));
    return rdb_read_len(r, &id->seq);
}

static int read_state(struct rdb_reader *r, enum rdb_type type, struct value *stream)
{
    struct stream_state state = {0};
    struct stream_id first, newest = stream_last_id(stream);
    uint64_t count;
    TRY(rdb_read_len(r, &count));
    TRY(read_id(r, &state.last));
    state.added = count;
    if (type != RDB_STREAM_LISTPACKS) {
        TRY(read_id(r, &first));
        TRY(read_id(r, &state.max_deleted));
        TRY(rdb_read_len(r, &state.added));
    }
    if (count != stream_count(stream) || state.added < count) return RDB_CORRUPT;
    if (stream_id_compare(state.last, newest) < 0) return RDB_CORRUPT;
    if (stream_id_compare(state.last, state.max_deleted) < 0)
        state.max_deleted = state.last; /* 7.0's XSETID */
    stream_set_state(stream, &state);
    return RDB_OK;
}

/* What is pending in a group, in the order of IDs, until its consumer comes for it. */
struct delivery {
    struct stream_id id;
    uint64_t delivered_ms, deliveries;
    bool taken;
};

struct deliveries {
    struct delivery *list;
    uint64_t count, taken;
};

#define DELIVERY_BYTES_MIN (STREAM_ID_BYTES + 8 + 1)

static int read_raw_id(struct rdb_reader *r, struct stream_id *id)
{
    if (rdb_bytes_left(r) < STREAM_ID_BYTES) return RDB_CORRUPT;
    *id = stream_id_get(r->at);
    r->at += STREAM_ID_BYTES;
    return RDB_OK;
}

static int read_deliveries(struct rdb_reader *r, struct deliveries *all)
{
    TRY(rdb_read_len(r, &all->count));
    if (all->count > rdb_bytes_left(r) / DELIVERY_BYTES_MIN) return RDB_CORRUPT;
    all->list = calloc(all->count + 1, sizeof *all->list);
    if (!all->list) return RDB_NO_MEMORY;
    for (uint64_t i = 0; i < all->count; i++) {
        struct delivery *each = &all->list[i];
        TRY(read_raw_id(r, &each->id));
        TRY(rdb_read_little(r, 8, &each->delivered_ms));
        TRY(rdb_read_len(r, &each->deliveries));
        if ((int64_t)each->delivered_ms < 0) return RDB_CORRUPT;
        if (i > 0 && stream_id_compare(each[-1].id, each->id) >= 0) return RDB_CORRUPT;
    }
    return RDB_OK;
}

/* Takes the delivery of this ID; NULL: there is none, or it was taken. */
static struct delivery *take_delivery(struct deliveries *all, struct stream_id id)
{
    uint64_t low = 0, high = all->count;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (stream_id_compare(all->list[middle].id, id) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    struct delivery *found = &all->list[low];
    if (low == all->count || stream_id_compare(found->id, id) != 0 || found->taken) return NULL;
    all->taken++;
    found->taken = true;
    return found;
}

/* The deliveries of the next `count` IDs are the consumer's. `is_in_order`: as they were released. */
static int read_pending(struct rdb_reader *r, uint64_t count, bool is_in_order, struct value *stream,
                        struct stream_group *group, struct stream_consumer *consumer, struct deliveries *all)
{
    struct stream_id id;
    for (; count > 0; count--) {
        TRY(read_raw_id(r, &id));
        const struct delivery *delivery = take_delivery(all, id);
        if (!delivery) return RDB_CORRUPT;
        int64_t delivered_ms = (int64_t)delivery->delivered_ms;
        if (consumer->is_released && is_in_order) delivered_ms = consumer->active_ms + 1;
        if (consumer->is_released && delivered_ms > consumer->active_ms && delivered_ms < INT64_MAX)
            consumer->active_ms = delivered_ms;
        if (stream_pending_set(stream, group, consumer, id, delivered_ms, delivery->deliveries) != VALUE_OK)
            return RDB_NO_MEMORY;
    }
    return RDB_OK;
}

static int read_consumer(struct rdb_reader *r, enum rdb_type type, struct value *stream,
                         struct stream_group *group, struct deliveries *all)
{
    struct slice name;
    uint64_t seen_ms, active_ms, pending;
    TRY(rdb_read_string(r, &r->first, &name));
    if (stream_consumer_find(stream, group, name)) return RDB_CORRUPT;
    struct stream_consumer *consumer = stream_consumer_add(stream, group, name);
    if (!consumer) return RDB_NO_MEMORY;
    TRY(rdb_read_little(r, 8, &seen_ms));
    active_ms = seen_ms;
    if (type >= RDB_STREAM_LISTPACKS_3) TRY(rdb_read_little(r, 8, &active_ms));
    if ((int64_t)seen_ms < 0 || (int64_t)active_ms < STREAM_NEVER_ACTIVE) return RDB_CORRUPT;
    consumer->seen_ms = (int64_t)seen_ms;
    if (!consumer->is_released) consumer->active_ms = (int64_t)active_ms;
    TRY(rdb_read_len(r, &pending));
    return read_pending(r, pending, false, stream, group, consumer, all);
}

static int read_released(struct rdb_reader *r, struct value *stream, struct stream_group *group,
                         struct deliveries *all)
{
    uint64_t count;
    TRY(rdb_read_len(r, &count));
    if (count == 0) return RDB_OK;
    struct stream_consumer *consumer = stream_consumer_find(stream, group, STREAM_RELEASED);
    if (!consumer) consumer = stream_consumer_add(stream, group, STREAM_RELEASED);
    return consumer ? read_pending(r, count, true, stream, group, consumer, all) : RDB_NO_MEMORY;
}

static int read_members(struct rdb_reader *r, enum rdb_type type, struct value *stream,
                        struct stream_group *group, struct deliveries *all)
{
    uint64_t consumers;
    TRY(read_deliveries(r, all));
    TRY(rdb_read_len(r, &consumers));
    for (; consumers > 0; consumers--) TRY(read_consumer(r, type, stream, group, all));
    if (type >= RDB_STREAM_LISTPACKS_5) TRY(read_released(r, stream, group, all));
    return all->taken == all->count ? RDB_OK : RDB_CORRUPT;
}

static int read_group(struct rdb_reader *r, enum rdb_type type, struct value *stream)
{
    struct slice name;
    uint64_t entries_read;
    TRY(rdb_read_string(r, &r->first, &name));
    if (stream_group_find(stream, name)) return RDB_CORRUPT;
    struct stream_group *group = stream_group_add(stream, name);
    if (!group) return RDB_NO_MEMORY;
    TRY(read_id(r, &group->last_id));
    group->entries_read = stream_entries_up_to(stream, group->last_id);
    if (type != RDB_STREAM_LISTPACKS) {
        TRY(rdb_read_len(r, &entries_read));
        group->entries_read = (int64_t)entries_read;
    }
    struct deliveries all = {0};
    int result = read_members(r, type, stream, group, &all);
    free(all.list);
    return result;
}

/* ---- reading producers ---- */

static int read_producer(struct rdb_reader *r, struct value *stream)
{
    struct slice producer, name;
    struct stream_id id;
    uint64_t receipts;
    TRY(rdb_read_string(r, &r->first, &producer));
    TRY(rdb_read_len(r, &receipts));
    for (; receipts > 0; receipts--) {
        TRY(rdb_read_string(r, &r->second, &name));
        TRY(read_id(r, &id));
        if (stream_receipt_find(stream, producer, name)) return RDB_CORRUPT;
        if (stream_receipt_add(stream, producer, name, id) != VALUE_OK) return RDB_NO_MEMORY;
    }
    return RDB_OK;
}

/* Redis writes limits for every stream. Those that equal the directives are not kept, and take no memory. */
static int read_producers(struct rdb_reader *r, struct stream_idmp_limits defaults, struct value *stream)
{
    uint64_t duration_s, size, producers;
    struct stream_idmp_counts counts;
    TRY(rdb_read_len(r, &duration_s));
    TRY(rdb_read_len(r, &size));
    if (!stream_idmp_limits_fit(duration_s, size)) return RDB_CORRUPT;
    TRY(rdb_read_len(r, &producers));
    for (; producers > 0; producers--) TRY(read_producer(r, stream));
    TRY(rdb_read_len(r, &counts.added));
    TRY(rdb_read_len(r, &counts.duplicates));
    const struct stream_idmp_limits limits = {(uint32_t)duration_s, (uint32_t)size};
    const bool has_limits = !stream_idmp_limits_equal(limits, defaults);
    if (!has_limits && counts.added == 0 && counts.duplicates == 0) return RDB_OK;
    struct stream_producers *table = stream_producers_open(stream);
    if (!table) return RDB_NO_MEMORY;
    if (has_limits) table->limits = limits;
    table->counts = counts;
    return RDB_OK;
}

int rdb_stream_read(struct rdb_reader *r, enum rdb_type type, uint32_t chunk_entries,
                    struct stream_idmp_limits defaults, struct value *stream)
{
    uint64_t groups;
    TRY(read_entries(r, chunk_entries, stream));
    TRY(read_state(r, type, stream));
    TRY(rdb_read_len(r, &groups));
    for (; groups > 0; groups--) TRY(read_group(r, type, stream));
    return type >= RDB_STREAM_LISTPACKS_4 ? read_producers(r, defaults, stream) : RDB_OK;
}
