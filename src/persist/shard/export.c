/* Writing a snapshot of everything (contract in export.h): database by database, partition by partition. */
#include "persist/shard/export.h"

#include "persist/shard/load.h"
#include "persist/wal/recover.h"
#include "shard/script/libraries.h"
#include "shard/take.h"
#include "store/rdb/rdb_entry.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define BUFFER (256u << 10) /* bytes that are written at once, or somewhat more */

struct export
{
    struct file_wait wait;
    struct shard *shard;
    const char *path;
    struct io_file *file;
    struct rdb_file_writer writer;
    uint64_t keys, offset, cursor;
    unsigned db, partition;
    int error; /* -errno of what failed first, or of who cancelled it */
    enum { OPEN, BEGIN, WRITE, SYNC, CLOSE, NAME, TELL, END } next;
    bool is_busy; /* with an operation of its io */
    char temporary[];
};

/* ---- the bytes ---- */

struct partition_tally export_count(const struct node *node, uint8_t db)
{
    struct partition_tally sum = {0}, one;
    KEYSPACE_EACH(partition, node->partitions) {
        partition_read_tally(partition, db, &one);
        sum.keys += one.keys;
        sum.expires += one.expires;
        sum.timed_hashes += one.timed_hashes;
    }
    return sum;
}

static void write_number(struct rdb_file_writer *writer, struct slice name, int64_t value)
{
    char text[NUMBER_I64_MAX];
    rdb_file_write_note(writer, name, (struct slice){text, number_format_i64(text, value)});
}

uint16_t export_version(const struct node *node)
{
    for (unsigned db = 0; db < node->partitions[0]->databases; db++)
        if (export_count(node, (uint8_t)db).timed_hashes > 0) return RDB_FILE_VERSION_DEADLINES;
    return RDB_FILE_VERSION;
}

void export_write_head(struct rdb_file_writer *writer, const struct node *node, int64_t now_us,
                       uint16_t version)
{
    rdb_file_write_begin(writer, version, true);
    rdb_file_write_note(writer, SLICE("weft-ver"), SLICE(WEFT_VERSION));
    write_number(writer, SLICE("ctime"), now_us / 1000000);
    write_number(writer, SLICE("used-mem"), node_memory(node));
}

static void write_key(void *context, struct entry *entry)
{
    struct export *e = context;
    rdb_object_save(&e->writer, entry);
    e->keys++;
}

static void begin_database(struct export *e)
{
    struct partition_tally tally = export_count(shard_node(e->shard), (uint8_t)e->db);
    if (tally.keys)
        rdb_file_write_sizes(&e->writer, e->db, tally.keys, tally.expires);
    else
        e->partition = keyspace_count(shard_node(e->shard)->partitions);
}

/* Fills the buffer. False: all is in it. */
static bool write_some(struct export *e)
{
    struct node *node = shard_node(e->shard);
    while (rdb_writer_len(&e->writer.out) < BUFFER && !e->writer.out.failed) {
        if (e->partition == keyspace_count(node->partitions)) {
            e->partition = 0;
            if (++e->db == node->partitions[0]->databases) return false;
        }
        if (e->partition == 0 && e->cursor == 0) begin_database(e);
        if (e->partition == keyspace_count(node->partitions)) continue;
        struct partition *partition = keyspace_at(node->partitions, e->partition);
        if (!take_try(e->shard, partition)) return true; /* its keeper frees something there */
        e->cursor = partition_scan(partition, (uint8_t)e->db, e->cursor, write_key, e);
        take_leave(e->shard, partition);
        if (e->cursor == 0) e->partition++;
    }
    return true;
}

/* ---- the file ---- */

static void done(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct export *e = (struct export *)wait;
    e->is_busy = false;
    if (result < 0 && !e->error) e->error = (int)result;
    if (result < 0 && e->next == BEGIN) e->file = NULL; /* it was not opened */
}

static void write_out(struct export *e)
{
    rdb_writer_clear(&e->writer.out);
    const struct node *node = shard_node(e->shard);
    if (e->next == BEGIN) {
        const bool is_extended = shard_config(e->shard)->stream_export_extended;
        export_write_head(&e->writer, node, shard_now_us(e->shard),
                          is_extended ? RDB_FILE_VERSION_STREAMS : export_version(node));
        if (node->found->is_share) export_write_share(&e->writer);
        libraries_write_items(&node->functions.sources, &e->writer.out);
    }
    e->next = write_some(e) ? WRITE : SYNC;
    if (e->next == SYNC) rdb_file_write_end(&e->writer);
    if (e->writer.out.failed) e->error = -ENOMEM;
    if (e->error) return;
    struct slice bytes = rdb_file_hand_out(&e->writer);
    io_file_write(e->file, &(struct io_slice){bytes.ptr, bytes.len}, 1, e->offset, &e->wait);
    e->offset += bytes.len;
}

static void tell(struct export *e)
{
    struct node *node = shard_node(e->shard);
    char line[1024];
    if (e->error)
        snprintf(line, sizeof line, "Cannot export to %.800s: %s", e->path, strerror(-e->error));
    else
        snprintf(line, sizeof line, "Exported %" PRIu64 " keys to %.800s", e->keys, e->path);
    if (node->host.log)
        node->host.log(node->host.context, e->error ? CONFIG_LOG_WARNING : CONFIG_LOG_NOTICE, line);
    node_stop(node, e->error != 0);
}

void export_step(struct export *e)
{
    struct io *io = shard_io(e->shard);
    if (e->is_busy || e->next == END || (load_is_under_way(shard_node(e->shard)) && !e->error)) return;
    if (e->error && e->next < CLOSE) e->next = e->next == OPEN ? TELL : CLOSE;
    e->is_busy = true;
    switch (e->next) {
    case OPEN:
        e->file = io_file_open(io, e->temporary, IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_TRUNCATE, &e->wait);
        e->next = BEGIN;
        break;
    case BEGIN:
    case WRITE:
        write_out(e);
        e->is_busy = !e->error;
        break;
    case SYNC:
        io_file_sync(e->file, &e->wait);
        e->next = CLOSE;
        break;
    case CLOSE:
        e->next = e->file ? NAME : TELL;
        e->is_busy = e->file;
        if (e->file) io_file_close(e->file, &e->wait);
        break;
    case NAME:
        if (e->error)
            io_file_unlink(io, e->temporary, &e->wait);
        else
            io_file_rename(io, e->temporary, e->path, &e->wait);
        e->next = TELL;
        break;
    case TELL:
        e->next = END;
        tell(e);
        break;
    case END: break;
    }
}

/* ---- life ---- */

struct export *export_begin(struct shard *shard, const char *path, char *error, size_t error_len)
{
    if (io_file_size(shard_io(shard), path) != -ENOENT) {
        snprintf(error, error_len,
                 "Cannot export to %s: the file already exists. Remove it or choose another path", path);
        return NULL;
    }
    size_t len = strlen(path) + sizeof ".tmp";
    struct export *e = calloc(1, sizeof *e + len);
    if (!e) {
        snprintf(error, error_len, "Cannot export to %s: out of memory", path);
        return NULL;
    }
    e->wait.done = done;
    e->shard = shard;
    e->path = path;
    snprintf(e->temporary, len, "%s.tmp", path);
    return e;
}

void export_cancel(struct export *e)
{
    if (!e->error) e->error = -ECANCELED;
}

void export_end(struct export *e)
{
    if (!e) return;
    rdb_file_writer_free(&e->writer);
    free(e);
}
