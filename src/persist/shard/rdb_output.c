/* See rdb_output.h. */
#include "persist/shard/rdb_output.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "io/blocking.h"
#include "persist/shard/export.h"
#include "persist/wal/recover.h"
#include "persist/shard/slicer.h"
#include "shard/script/libraries.h"
#include "store/keyspace.h"
#include "store/rdb/rdb_entry.h"

#define BUFFER_BYTES (256U << 10) /* that are written at once, or somewhat more */
#define CHECK_BYTES  (16U << 20)  /* from one look at the free space to the next */

/* ---- the version ---- */

static struct partition_tally count_keys(const struct node *node, unsigned db)
{
    struct partition_tally sum = {0};
    KEYSPACE_EACH(partition, node->partitions) {
        struct partition_tally one;
        partition_read_tally(partition, (uint8_t)db, &one);
        sum.keys += one.keys;
        sum.expires += one.expires;
        sum.timed_hashes += one.timed_hashes;
    }
    return sum;
}

bool rdb_output_has_field_ttls(const struct node *node)
{
    for (unsigned db = 0; db < node->partitions[0]->databases; db++)
        if (count_keys(node, db).timed_hashes > 0) return true;
    return false;
}

uint16_t rdb_output_version(bool is_extended, bool has_field_ttls, uint16_t with_field_ttls)
{
    if (is_extended) return RDB_FILE_VERSION_STREAMS;
    return has_field_ttls ? with_field_ttls : RDB_FILE_VERSION;
}

/* ---- the file ---- */

bool rdb_output_check(struct rdb_output *output, int64_t result)
{
    if (result < 0) atomic_compare_exchange_strong(&output->error, &(int){0}, (int)result);
    return !rdb_output_error(output);
}

void rdb_output_create(struct rdb_output *output, const char *path, const char *temporary)
{
    CHECK(!output->file);
    output->path = path;
    output->temporary = temporary;
    const int flags = IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_TRUNCATE;
    rdb_output_check(output, blocking_open(output->io, temporary, flags, &output->file));
}

void rdb_output_adopt(struct rdb_output *output, struct io_file *file)
{
    CHECK(!output->file);
    output->file = file;
}

void rdb_output_append_to(struct rdb_output *output, struct io_scratch *scratch, uint64_t *end,
                          struct slice bytes)
{
    output->unchecked_bytes += bytes.len;
    if (output->directory && output->unchecked_bytes >= CHECK_BYTES) {
        const int64_t left = io_disk_free(output->io, output->directory);
        if (left >= 0 && (uint64_t)left < output->spare_bytes + bytes.len) rdb_output_check(output, -ENOSPC);
        output->unchecked_bytes = 0;
    }
    if (rdb_output_error(output)) return;
    CHECK(scratch || output->file);
    if (!scratch)
        rdb_output_check(output, blocking_write(output->io, output->file, bytes, *end));
    else if (!scratch->append(scratch, bytes.ptr, bytes.len))
        rdb_output_check(output, scratch->error);
    *end += bytes.len;
}

static void flush(struct rdb_output *output)
{
    if (!rdb_output_check(output, output->encoder.out.failed ? -ENOMEM : 0)) return;
    rdb_output_append_to(output, output->scratch, &output->bytes, rdb_file_hand_out(&output->encoder));
    rdb_writer_clear(&output->encoder.out);
    if (!output->sync_bytes || output->bytes - output->synced_bytes < output->sync_bytes) return;
    output->synced_bytes = output->bytes;
    if (!rdb_output_error(output)) rdb_output_check(output, blocking_sync(output->io, output->file));
}

static void drain(struct rdb_writer *writer)
{
    struct rdb_output *output = OWNER_OF(writer, struct rdb_output, encoder.out);
    if (rdb_writer_len(writer) >= BUFFER_BYTES) flush(output);
    writer->failed |= rdb_output_error(output) != 0;
}

int rdb_output_finish(struct rdb_output *output)
{
    if (!rdb_output_error(output)) {
        CHECK(output->encoder.out.version); /* it has begun */
        rdb_file_write_end(&output->encoder);
        flush(output);
    }
    const bool has_name = output->path && output->file;
    if (has_name && !rdb_output_error(output))
        rdb_output_check(output, blocking_sync(output->io, output->file));
    if (rdb_output_check(output, blocking_close(output->io, &output->file)) && has_name)
        rdb_output_check(output, blocking_rename(output->io, output->temporary, output->path));
    if (has_name && rdb_output_error(output)) io_file_remove(output->io, output->temporary);
    return rdb_output_error(output);
}

void rdb_output_free(struct rdb_output *output)
{
    CHECK(!output->file);
    rdb_file_writer_free(&output->encoder);
}

/* ---- the contents ---- */

static void write_number(struct rdb_file_writer *encoder, struct slice name, int64_t value)
{
    char text[NUMBER_I64_MAX];
    rdb_file_write_note(encoder, name, (struct slice){text, number_format_i64(text, value)});
}

static void write_share(struct rdb_file_writer *encoder, const struct node *node)
{
    char text[PARTITION_COUNT / 4 + 1];
    for (size_t i = 0; i < PARTITION_COUNT / 64; i++)
        snprintf(text + 16 * i, 17, "%016" PRIx64, node->found ? atomic_load(&node->found->share[i]) : 0);
    rdb_file_write_note(encoder, SLICE(EXPORT_SHARE_FIELD), (struct slice){text, sizeof text - 1});
}

void rdb_output_begin(struct rdb_output *output, const struct node *node, int64_t now_us, uint16_t version,
                      bool is_share)
{
    struct rdb_file_writer *encoder = &output->encoder;
    CHECK(version && !encoder->out.version);
    rdb_file_write_begin(encoder, version, true);
    rdb_file_write_note(encoder, SLICE("weft-ver"), SLICE(WEFT_VERSION));
    write_number(encoder, SLICE("ctime"), now_us / 1000000);
    write_number(encoder, SLICE("used-mem"), node_memory(node));
    if (is_share) write_share(encoder, node);
    for (unsigned db = 0; db < node->partitions[0]->databases; db++) {
        const struct partition_tally sum = count_keys(node, db);
        output->hints[db] = (struct rdb_size_hint){sum.keys, sum.expires};
    }
}

void rdb_output_add_functions(struct rdb_output *output, const struct script_sources *libraries)
{
    libraries_write_items(libraries, &output->encoder.out);
}

static bool is_shadowed(const struct rdb_output *output, const struct entry *entry)
{
    if (!output->shadow) return false;
    const struct slice name = item_key(entry->item);
    const struct key key = {.name = name, .hash = key_hash(output->shadow->env, name), .db = entry->key.db};
    struct entry twin;
    return entry_find(&twin, output->shadow, &key);
}

static void write_key(void *context, struct entry *entry)
{
    struct rdb_output *output = context;
    struct rdb_size_hint *hint = &output->hints[entry->key.db];
    if (rdb_output_error(output) || is_shadowed(output, entry)) return;
    if (!key_subset_has(output->subset, item_key(entry->item))) return;
    /* Each partition selects its databases again, but a reader sizes each table only once. */
    if (hint->keys) rdb_file_write_sizes(&output->encoder, entry->key.db, hint->keys, hint->expires);
    hint->keys = 0;
    output->encoder.out.drain = drain; /* only here: the functions are added under locks */
    if (output->slicer && slicer_find(output->slicer, entry)) {
        output->keys += slicer_write(output->slicer, entry, &output->encoder);
    } else {
        rdb_object_save(&output->encoder, entry);
        output->keys++;
    }
    output->encoder.out.drain = NULL;
    if (rdb_writer_len(&output->encoder.out) >= BUFFER_BYTES || output->encoder.out.failed) flush(output);
}

bool rdb_output_add_some(struct rdb_output *output, struct partition *partition, struct rdb_cursor *cursor)
{
    CHECK(partition != output->shadow);
    for (const uint64_t bytes = output->bytes; cursor->db < partition->databases;) {
        if (rdb_output_error(output)) return false;
        if (output->bytes != bytes) return true;
        cursor->position =
            partition_scan(partition, (uint8_t)cursor->db, cursor->position, write_key, output);
        cursor->db += cursor->position == 0;
    }
    return false;
}

void rdb_output_add_partition(struct rdb_output *output, struct partition *partition)
{
    for (struct rdb_cursor cursor = {0}; rdb_output_add_some(output, partition, &cursor);) continue;
}
