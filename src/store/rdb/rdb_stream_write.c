/* Writing streams in serialised form (contract in rdb_stream.h). L is a length as RDB writes it, S a string.
 *
 *     L packs { S master ID | S listpack } | L entries | L L last ID
 *     since 2: | L L first ID | L L highest ID deleted | L entries ever added
 *     | L groups { S name | L L last ID | since 2: L entries read
 *                | L pending { ID | u64 delivered at | L deliveries }
 *                | L consumers { S name | u64 seen at | since 3: u64 active at | L pending { ID } }
 *                | since 5: L released { ID } }
 *     since 4: | L duration | L size | L producers { S name | L receipts { S name | L L entry ID } }
 *              | L receipts added | L duplicates
 *
 *     listpack: live entries | deleted ones | fields | field ... | 0
 *               then each entry: flags | ms - master's | seq - master's | ... | number of elements before
 *               flag SAME: a value for each of the master's fields; else fields | { field | value } ...
 *
 * An ID is 16 bytes, big endian. A pack is a chunk of ours, its master the first entry. */
#include "store/rdb/rdb_stream.h"

#include "base/number.h"
#include "store/rdb/rdb_file.h"
#include "types/stream_idle.h"

#include <stdlib.h>

#define LISTPACK_HEADER      6u
#define VERSION_GROUP_COUNTS 10
#define VERSION_ACTIVE_TIMES 11
#define VERSION_PRODUCERS    13

/* ---- writing a listpack (its layout: rdb_blob.c) ---- */

struct pack {
    struct rdb_writer bytes;
    uint32_t elements;
};

/* Ends an element that began at `start`, with its length backwards. */
static void end_element(struct pack *pack, size_t start)
{
    uint64_t len = rdb_writer_len(&pack->bytes) - start;
    int groups = len < 128 ? 1 : len < 16383 ? 2 : len < 2097151 ? 3 : len < 268435455 ? 4 : 5;
    for (int i = groups - 1; i >= 0; i--)
        rdb_write_byte(&pack->bytes, (uint8_t)((len >> 7 * i & 0x7f) | (i < groups - 1 ? 0x80 : 0)));
    pack->elements++;
}

static void put_int(struct pack *pack, int64_t value)
{
    struct rdb_writer *w = &pack->bytes;
    size_t start = rdb_writer_len(w);
    if (value >= 0 && value < 128) {
        rdb_write_byte(w, (uint8_t)value);
    } else if (value >= -4096 && value < 4096) {
        rdb_write_byte(w, (uint8_t)(0xc0 | (value >> 8 & 0x1f)));
        rdb_write_byte(w, (uint8_t)value);
    } else {
        unsigned bytes = 2;
        while (bytes < 8 && (value < 0 ? ~value : value) >> (8 * bytes - 1)) bytes++;
        if (bytes > 4) bytes = 8;
        rdb_write_byte(w, (uint8_t)(bytes == 8 ? 0xf4 : 0xef + bytes));
        for (unsigned i = 0; i < bytes; i++) rdb_write_byte(w, (uint8_t)(value >> 8 * i));
    }
    end_element(pack, start);
}

static void put_string(struct pack *pack, struct slice text)
{
    struct rdb_writer *w = &pack->bytes;
    size_t start = rdb_writer_len(w);
    int64_t value;
    if (number_parse_i64(text.ptr, text.len, &value)) {
        put_int(pack, value);
        return;
    }
    if (text.len < 64) {
        rdb_write_byte(w, (uint8_t)(0x80 | text.len));
    } else if (text.len < 4096) {
        rdb_write_byte(w, (uint8_t)(0xe0 | text.len >> 8));
        rdb_write_byte(w, (uint8_t)text.len);
    } else {
        uint32_t len = (uint32_t)text.len;
        rdb_write_byte(w, 0xf0);
        rdb_write_bytes(w, &len, sizeof len);
    }
    rdb_write_bytes(w, text.ptr, text.len);
    end_element(pack, start);
}

static void pack_begin(struct pack *pack)
{
    static const uint8_t header[LISTPACK_HEADER] = {0};
    rdb_writer_clear(&pack->bytes);
    rdb_write_bytes(&pack->bytes, header, sizeof header);
    pack->elements = 0;
}

static void pack_end(struct pack *pack)
{
    rdb_write_byte(&pack->bytes, 0xff);
    if (pack->bytes.failed) return;
    uint32_t len = (uint32_t)rdb_writer_len(&pack->bytes);
    uint16_t elements = pack->elements < UINT16_MAX ? (uint16_t)pack->elements : UINT16_MAX;
    memcpy(pack->bytes.begin, &len, sizeof len);
    memcpy(pack->bytes.begin + sizeof len, &elements, sizeof elements);
}

/* ---- writing entries ---- */

static void put_master(struct pack *pack, struct slice fields, uint32_t entries)
{
    uint32_t pairs = stream_fields_count(&fields) / 2;
    put_int(pack, entries);
    put_int(pack, 0);
    put_int(pack, pairs);
    for (; pairs > 0; pairs--) {
        put_string(pack, stream_fields_take(&fields));
        stream_fields_take(&fields);
    }
    put_int(pack, 0);
}

static bool has_same_fields(struct slice a, struct slice b)
{
    uint32_t n = stream_fields_count(&a);
    if (stream_fields_count(&b) != n) return false;
    for (uint32_t i = 0; i < n; i++) {
        struct slice left = stream_fields_take(&a), right = stream_fields_take(&b);
        if (i % 2 == 0 && !slice_equal(left, right)) return false;
    }
    return true;
}

static void put_entry(struct pack *pack, const struct stream_entry *master, const struct stream_entry *entry)
{
    struct slice fields = entry->fields;
    bool same = has_same_fields(master->fields, fields);
    uint32_t before = pack->elements, strings = stream_fields_count(&fields);
    put_int(pack, same ? RDB_STREAM_SAME_FIELDS : 0);
    put_int(pack, (int64_t)(entry->id.ms - master->id.ms));
    put_int(pack, (int64_t)(entry->id.seq - master->id.seq));
    if (!same) put_int(pack, strings / 2);
    for (uint32_t i = 0; i < strings; i++) {
        struct slice text = stream_fields_take(&fields);
        if (i % 2 == 1 || !same) put_string(pack, text);
    }
    put_int(pack, pack->elements - before);
}

void rdb_stream_write_entries(struct rdb_writer *w, const struct value *stream)
{
    struct pack pack = {0};
    struct stream_iter iter;
    struct stream_entry entry, ahead;
    rdb_writer_init(&pack.bytes, false);
    stream_iter_seek(stream, (struct stream_id){0}, false, &iter);
    for (bool more = stream_iter_next(&iter, &entry); more;) {
        struct stream_entry master = entry;
        struct stream_iter look = iter;
        uint8_t id[STREAM_ID_BYTES];
        uint32_t count = 1;
        while (stream_iter_next(&look, &ahead) && look.index == iter.index) count++;
        pack_begin(&pack);
        put_master(&pack, master.fields, count);
        for (; count > 0; count--) {
            put_entry(&pack, &master, &entry);
            more = stream_iter_next(&iter, &entry);
        }
        pack_end(&pack);
        stream_id_put(id, master.id);
        rdb_write_string(w, id, sizeof id);
        rdb_write_string(w, pack.bytes.begin, rdb_writer_len(&pack.bytes));
        w->failed |= pack.bytes.failed;
    }
    rdb_writer_free(&pack.bytes);
}

/* ---- writing groups ---- */

static void write_id(struct rdb_writer *w, struct stream_id id)
{
    rdb_write_len(w, id.ms);
    rdb_write_len(w, id.seq);
}

static void write_pending_ids(struct rdb_writer *w, const struct value *stream, const struct zset_tree *tree)
{
    rdb_write_len(w, tree->count);
    for (uint32_t i = 0; i < tree->count; i++)
        rdb_write_bytes(w, stream_pending_at(stream, tree, i)->id, STREAM_ID_BYTES);
}

static void write_deliveries(struct rdb_writer *w, const struct value *stream,
                             const struct stream_group *group, enum rdb_type type)
{
    rdb_write_len(w, group->pending.count);
    for (uint32_t i = 0; i < group->pending.count; i++) {
        const struct stream_pending *pending = stream_pending_at(stream, &group->pending, i);
        rdb_write_bytes(w, pending->id, sizeof pending->id);
        rdb_write_u64(w, (uint64_t)(type >= RDB_STREAM_LISTPACKS_5 ? stream_pending_time(stream, pending)
                                                                   : pending->delivered_ms));
        rdb_write_len(w, pending->deliveries);
    }
}

/* NULL: the group has no released entries. */
static const struct stream_consumer *find_released(const struct value *stream,
                                                   const struct stream_group *group)
{
    const struct stream_consumer *released = stream_consumer_find(stream, group, STREAM_RELEASED);
    return released && released->pending.count > 0 ? released : NULL;
}

static void write_released(struct rdb_writer *w, const struct value *stream,
                           const struct stream_consumer *released)
{
    rdb_write_len(w, released ? released->pending.count : 0);
    if (!released) return;
    struct stream_idle_search search = {.takes_deleted = true, .most = released->pending.count};
    search.found = malloc(search.most * sizeof *search.found);
    w->failed |= !search.found;
    const size_t count = search.found ? stream_find_idle(stream, &released->pending, &search) : 0;
    for (size_t i = 0; i < count; i++) {
        uint8_t id[STREAM_ID_BYTES];
        stream_id_put(id, search.found[i].id);
        rdb_write_bytes(w, id, sizeof id);
    }
    free(search.found);
}

static void write_group(struct rdb_writer *w, const struct value *stream, const struct stream_group *group,
                        enum rdb_type type)
{
    struct slice name = stream_group_name(group);
    const struct stream_consumer *hidden = stream_consumer_find(stream, group, STREAM_RELEASED);
    if (type < RDB_STREAM_LISTPACKS_5 && find_released(stream, group)) hidden = NULL;
    rdb_write_string(w, name.ptr, name.len);
    write_id(w, group->last_id);
    rdb_write_len(w, (uint64_t)group->entries_read);
    write_deliveries(w, stream, group, type);
    rdb_write_len(w, group->consumers.count - (hidden != NULL));
    for (uint32_t i = 0; i < group->consumers.count; i++) {
        const struct stream_consumer *consumer = stream_consumer_at(stream, group, i);
        if (consumer == hidden) continue;
        name = stream_consumer_name(consumer);
        rdb_write_string(w, name.ptr, name.len);
        rdb_write_u64(w, (uint64_t)consumer->seen_ms);
        if (type >= RDB_STREAM_LISTPACKS_3) rdb_write_u64(w, (uint64_t)consumer->active_ms);
        write_pending_ids(w, stream, &consumer->pending);
    }
    if (type >= RDB_STREAM_LISTPACKS_5) write_released(w, stream, find_released(stream, group));
}

/* ---- writing producers ---- */

static void write_producers(struct rdb_writer *w, const struct value *stream,
                            struct stream_idmp_limits limits)
{
    const struct stream_producers *table = stream_producers(stream);
    rdb_write_len(w, limits.duration_s);
    rdb_write_len(w, limits.size);
    rdb_write_len(w, stream_producer_count(stream));
    for (uint32_t i = 0; i < stream_producer_count(stream); i++) {
        const struct stream_producer *producer = stream_producer_at(stream, i);
        struct slice name = stream_producer_name(producer);
        rdb_write_string(w, name.ptr, name.len);
        rdb_write_len(w, producer->by_entry.count);
        for (uint32_t k = 0; k < producer->by_entry.count; k++) {
            const struct stream_receipt *receipt = stream_receipt_at(stream, producer, k);
            name = stream_receipt_name(receipt);
            rdb_write_string(w, name.ptr, name.len);
            write_id(w, stream_receipt_id(receipt));
        }
    }
    rdb_write_len(w, table ? table->counts.added : 0);
    rdb_write_len(w, table ? table->counts.duplicates : 0);
}

/* ---- the whole ---- */

static enum rdb_type choose_type(const struct rdb_writer *w, const struct value *stream)
{
    const uint32_t groups = stream_group_count(stream);
    if (w->version == 0 || w->version == RDB_FILE_VERSION_STREAMS) {
        for (uint32_t i = 0; i < groups; i++)
            if (find_released(stream, stream_group_at(stream, i))) return RDB_STREAM_LISTPACKS_5;
        if (stream_producers(stream)) return RDB_STREAM_LISTPACKS_4;
    }
    const bool knows_active = w->version == 0 || w->version >= VERSION_ACTIVE_TIMES;
    return groups && knows_active ? RDB_STREAM_LISTPACKS_3 : RDB_STREAM_LISTPACKS_2;
}

void rdb_stream_write_head(struct rdb_writer *w, const struct slice *name, const struct value *groups,
                           uint64_t chunks)
{
    rdb_write_type(w, choose_type(w, groups), name);
    rdb_write_len(w, chunks);
}

uint16_t rdb_stream_write_end(struct rdb_writer *w, const struct value *groups, uint64_t count,
                              struct stream_id first_id, struct stream_idmp_limits defaults)
{
    static const uint16_t versions[] = {[RDB_STREAM_LISTPACKS_2] = VERSION_GROUP_COUNTS,
                                        [RDB_STREAM_LISTPACKS_3] = VERSION_ACTIVE_TIMES,
                                        [RDB_STREAM_LISTPACKS_4] = VERSION_PRODUCERS,
                                        [RDB_STREAM_LISTPACKS_5] = RDB_FILE_VERSION_STREAMS};
    const struct stream_state state = stream_state(groups);
    const uint32_t group_count = stream_group_count(groups);
    const enum rdb_type type = choose_type(w, groups);
    rdb_write_len(w, count);
    write_id(w, state.last);
    write_id(w, first_id);
    write_id(w, state.max_deleted);
    rdb_write_len(w, state.added);
    rdb_write_len(w, group_count);
    for (uint32_t i = 0; i < group_count; i++) write_group(w, groups, stream_group_at(groups, i), type);
    if (type >= RDB_STREAM_LISTPACKS_4) write_producers(w, groups, stream_idmp_limits(groups, defaults));
    return versions[type];
}

uint16_t rdb_stream_write(struct rdb_writer *w, const struct slice *name, const struct value *stream,
                          struct stream_idmp_limits defaults)
{
    struct stream_entry first = {0};
    stream_first(stream, &first);
    rdb_stream_write_head(w, name, stream, stream_chunks(stream));
    rdb_stream_write_entries(w, stream);
    return rdb_stream_write_end(w, stream, stream_count(stream), first.id, defaults);
}
