/* Writing streams in serialised form (contract in rdb_stream.h). L is a length as RDB writes it, S a string.
 *
 *     L packs { S master ID | S listpack } | L entries | L L last ID
 *     since 2: | L L first ID | L L highest ID deleted | L entries ever added
 *     | L groups { S name | L L last ID | since 2: L entries read
 *                | L pending { ID | u64 delivered at | L deliveries }
 *                | L consumers { S name | u64 seen at | since 3: u64 active at | L pending { ID } } }
 *
 *     listpack: live entries | deleted ones | fields | field ... | 0
 *               then each entry: flags | ms - master's | seq - master's | ... | number of elements before
 *               flag SAME: a value for each of the master's fields; else fields | { field | value } ...
 *
 * An ID is 16 bytes, big endian. A pack is a chunk of ours, its master the first entry. */
#include "store/rdb/rdb_stream.h"

#include "base/number.h"
#include "types/stream_group.h"

#define LISTPACK_HEADER      6u
#define VERSION_GROUP_COUNTS 10
#define VERSION_ACTIVE_TIMES 11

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

static void write_entries(struct rdb_writer *w, const struct value *stream)
{
    struct pack pack = {0};
    struct stream_iter iter;
    struct stream_entry entry, ahead;
    rdb_writer_init(&pack.bytes, false);
    rdb_write_len(w, stream_chunks(stream));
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

/* `whole`: with when and how often it was delivered. */
static void write_pending(struct rdb_writer *w, const struct value *stream, const struct zset_tree *tree,
                          bool whole)
{
    rdb_write_len(w, tree->count);
    for (uint32_t i = 0; i < tree->count; i++) {
        const struct stream_pending *pending = stream_pending_at(stream, tree, i);
        rdb_write_bytes(w, pending->id, sizeof pending->id);
        if (whole) rdb_write_u64(w, (uint64_t)pending->delivered_ms);
        if (whole) rdb_write_len(w, pending->deliveries);
    }
}

static void write_group(struct rdb_writer *w, const struct value *stream, const struct stream_group *group,
                        bool active_times)
{
    struct slice name = stream_group_name(group);
    rdb_write_string(w, name.ptr, name.len);
    write_id(w, group->last_id);
    rdb_write_len(w, (uint64_t)group->entries_read);
    write_pending(w, stream, &group->pending, true);
    rdb_write_len(w, group->consumers.count);
    for (uint32_t i = 0; i < group->consumers.count; i++) {
        const struct stream_consumer *consumer = stream_consumer_at(stream, group, i);
        name = stream_consumer_name(consumer);
        rdb_write_string(w, name.ptr, name.len);
        rdb_write_u64(w, (uint64_t)consumer->seen_ms);
        if (active_times) rdb_write_u64(w, (uint64_t)consumer->active_ms);
        write_pending(w, stream, &consumer->pending, false);
    }
}

uint16_t rdb_stream_write(struct rdb_writer *w, const struct slice *name, const struct value *stream)
{
    struct stream_state state = stream_state(stream);
    struct stream_entry first = {0};
    uint32_t groups = stream_group_count(stream);
    bool newest = groups && (w->version == 0 || w->version >= VERSION_ACTIVE_TIMES);
    rdb_write_type(w, newest ? RDB_STREAM_LISTPACKS_3 : RDB_STREAM_LISTPACKS_2, name);
    write_entries(w, stream);
    rdb_write_len(w, stream_count(stream));
    write_id(w, state.last);
    stream_first(stream, &first);
    write_id(w, first.id);
    write_id(w, state.max_deleted);
    rdb_write_len(w, state.added);
    rdb_write_len(w, groups);
    for (uint32_t i = 0; i < groups; i++) write_group(w, stream, stream_group_at(stream, i), newest);
    return newest ? VERSION_ACTIVE_TIMES : VERSION_GROUP_COUNTS;
}
