/* The stash, in which a partition's keys wait to be written with dots. See service.h.
 *
 * With maxmemory, a large document or filter waits in a scratch file, so that it is never in memory twice.
 * Its key then has a `struct spilled` for a payload. */
#include "cluster/adopt/shard/service.h"

#include <errno.h>

#include "base/crc.h"
#include "io/heap.h"
#include "persist/shard/persist.h"
#include "shard/shard.h"
#include "store/rdb/rdb_entry.h"
#include "store/type/type.h"

#define SCAN_BYTES   (16U << 10)
#define WRITE_BYTES  (16U << 10) /* of keys in one operation */
#define LARGE_BYTES  (1U << 20)
#define PIECE_BYTES  (256U << 10)
#define FREE_WORK    4096
#define SPILLED_MARK UINT8_MAX /* no payload begins with it */

struct __attribute__((packed)) spilled {
    uint8_t mark;
    uint64_t offset, len;
};

/* ---- setting keys aside ---- */

struct dumping {
    struct shard *shard;
    struct stash *stash;
    struct rdb_writer writer;
    uint64_t checksum;
};

/* If the file cannot be written, the bytes stay in memory. */
static void flush(struct dumping *dumping)
{
    struct rdb_writer *writer = &dumping->writer;
    struct spill *spill = &dumping->stash->large_values;
    char directory[LOG_PATH_MAX];
    dumping->checksum = crc64(dumping->checksum, writer->begin, rdb_writer_len(writer));
    writer->failed = writer->failed || !spill_append(spill, writer->begin, rdb_writer_len(writer));
    writer->at = writer->begin;
    if (!writer->failed && persist_scratch_directory(dumping->shard, directory))
        spill_write_out(spill, shard_io(dumping->shard), directory);
}

static void drain(struct rdb_writer *writer)
{
    if (rdb_writer_len(writer) >= PIECE_BYTES) flush(OWNER_OF(writer, struct dumping, writer));
}

static void spill_key(struct dumping dumping, const struct entry *entry)
{
    struct buffer *keys = &dumping.stash->keys;
    struct spilled spilled = {.mark = SPILLED_MARK, .offset = dumping.stash->large_values.bytes};
    uint16_t version = 0;
    rdb_writer_init(&dumping.writer, false);
    dumping.writer.drain = drain;
    rdb_object_write(&dumping.writer, NULL, entry, &version);
    /* The footer of a DUMP payload. Its checksum also protects the file. */
    rdb_write_bytes(&dumping.writer, &version, sizeof version);
    flush(&dumping);
    rdb_write_bytes(&dumping.writer, &dumping.checksum, sizeof dumping.checksum);
    flush(&dumping);
    keys->failed |= dumping.writer.failed;
    rdb_writer_free(&dumping.writer);
    spilled.len = dumping.stash->large_values.bytes - spilled.offset;
    dumped_key_write_head((struct dumped_key){.db = entry->key.db,
                                              .name = entry->key.name,
                                              .expiry_ms = item_deadline(entry->item)},
                          keys);
    write_string(keys, (struct slice){(const char *)&spilled, sizeof spilled});
}

static bool is_large(const struct entry *entry)
{
    const struct value_type *type = entry_type(entry);
    return type->module_name &&
           (type->rdb_bytes ? type->rdb_bytes : type->memory)(&entry->value) >= LARGE_BYTES;
}

static void add_key(void *context, struct entry *entry)
{
    const struct dumping *dumping = context;
    if (dumping->stash->keys.failed) return;
    if (shard_config(dumping->shard)->maxmemory_bytes && is_large(entry))
        spill_key(*dumping, entry);
    else
        dumped_key_write(entry, DUMPED_COMPRESSED, &dumping->stash->keys);
}

bool stash_some_keys(struct shard *shard, struct partition *partition, struct stash *stash)
{
    struct buffer *keys = &stash->keys;
    struct dumping dumping = {.shard = shard, .stash = stash};
    const uint64_t until = buffer_len(keys) + stash->large_values.bytes + SCAN_BYTES;
    if (stash->db == partition->databases) return false;
    do stash->cursor = partition_scan(partition, (uint8_t)stash->db, stash->cursor, add_key, &dumping);
    while (stash->cursor && buffer_len(keys) + stash->large_values.bytes < until);
    stash->db += stash->cursor == 0;
    if (stash->db < partition->databases) return true;
    derived_sort(keys);
    return false;
}

bool stash_free_some(struct partition *partition, const struct stash *stash)
{
    if (!stash->large_values.bytes || stash->done) return false;
    if (partition_has_pending(partition) && partition_free_some(partition, FREE_WORK)) return true;
    slab_trim(&partition->slab);
    return slab_is_returning_pages(&partition->slab);
}

/* ---- writing them ---- */

/* The empty parts of a filter take no memory. False: the file is unreadable or damaged. */
static bool read_payload(struct spill *spill, struct spilled spilled, char *payload)
{
    for (size_t done = 0, len; done < spilled.len; done += len) {
        char *chunk = payload + done;
        len = IO_HEAP_CHUNK - (uintptr_t)chunk % IO_HEAP_CHUNK;
        if (len > spilled.len - done) len = spilled.len - done;
        if (!spill_read(spill, spilled.offset + done, chunk, len)) return false;
        spill_release(spill, spilled.offset + done, len);
        if (!chunk[0] && memcmp(chunk, chunk + 1, len - 1) == 0) io_heap_discard(chunk, chunk + len);
    }
    const uint64_t checksum = crc64(0, payload, spilled.len - sizeof checksum);
    return memcmp(payload + spilled.len - sizeof checksum, &checksum, sizeof checksum) == 0;
}

/* Appends the keys with their real payloads. 0 or -errno. */
static int read_back(struct spill *spill, struct slice keys, struct buffer *out)
{
    for (struct reader reader = reader_of(keys); reader_has_more(&reader);) {
        const struct dumped_key key = dumped_key_read(&reader);
        struct spilled spilled;
        dumped_key_write_head(key, out);
        if ((uint8_t)key.payload.ptr[0] != SPILLED_MARK) {
            write_string(out, key.payload);
            continue;
        }
        CHECK(key.payload.len == sizeof spilled);
        memcpy(&spilled, key.payload.ptr, sizeof spilled);
        write_varint(out, spilled.len);
        if (!buffer_room(out, spilled.len)) return -ENOMEM;
        if (!read_payload(spill, spilled, out->at)) return -EIO;
        out->at += spilled.len;
    }
    return out->failed ? -ENOMEM : 0;
}

int stash_write_keys(struct crdt *crdt, struct stash *stash, uint64_t origin)
{
    const bool has_spilled = stash->large_values.bytes != 0;
    const size_t left = buffer_len(&stash->keys) - stash->done;
    const struct slice keys = left ? derived_take((struct slice){stash->keys.begin + stash->done, left},
                                                  has_spilled ? 0 : WRITE_BYTES)
                                   : SLICE("");
    const struct derived_job job = {
        .origin = origin, .consumes = true, .is_unlogged = true, .is_last = !left};
    struct buffer whole = {};
    int error = has_spilled ? read_back(&stash->large_values, keys, &whole) : 0;
    if (!error && !derived_write(crdt, &job, buffer_len(&whole) ? buffer_contents(&whole) : keys))
        error = -ENOMEM;
    buffer_free(&whole);
    stash->done += keys.len;
    return error;
}

void stash_free(struct stash *stash)
{
    buffer_free(&stash->keys);
    spill_free(&stash->large_values);
    *stash = (struct stash){};
}
