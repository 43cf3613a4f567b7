/* See export.h. */
#include "persist/shard/export.h"

#include "persist/shard/load.h"
#include "persist/shard/rdb_output.h"
#include "persist/wal/recover.h"
#include "shard/load_state.h"
#include "shard/take.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

struct export
{
    struct shard *shard;
    const char *path;
    struct rdb_output output;
    enum { EXPORT_LOADS, EXPORT_WRITES, EXPORT_IS_OVER } state;
    unsigned partition; /* an index of the keyspace */
    struct rdb_cursor cursor;
    char temporary[];
};

static void begin_file(struct export *e)
{
    const struct node *node = shard_node(e->shard);
    const uint16_t version = rdb_output_version(shard_config(e->shard)->stream_export_extended,
                                                rdb_output_has_field_ttls(node), RDB_FILE_VERSION_DEADLINES);
    rdb_output_create(&e->output, e->path, e->temporary);
    rdb_output_begin(&e->output, node, shard_now_us(e->shard), version, node->found->is_share);
    rdb_output_add_functions(&e->output, &node->functions.sources);
    e->state = EXPORT_WRITES;
}

static void write_some(struct export *e)
{
    struct partition *partition = keyspace_at(shard_node(e->shard)->partitions, e->partition);
    if (!take_try(e->shard, partition)) return; /* another shard is freeing something there */
    if (!rdb_output_add_some(&e->output, partition, &e->cursor)) {
        e->partition++;
        e->cursor = (struct rdb_cursor){0};
    }
    take_leave(e->shard, partition);
}

static void end_file(struct export *e)
{
    struct node *node = shard_node(e->shard);
    const int error = rdb_output_finish(&e->output);
    char line[1024];
    if (error)
        snprintf(line, sizeof line, "Cannot export to %.800s: %s", e->path, strerror(-error));
    else
        snprintf(line, sizeof line, "Exported %" PRIu64 " keys to %.800s", e->output.keys, e->path);
    if (node->host.log)
        node->host.log(node->host.context, error ? CONFIG_LOG_WARNING : CONFIG_LOG_NOTICE, line);
    e->state = EXPORT_IS_OVER;
    node_stop(node, error != 0);
}

static void refuse(struct export *e)
{
    struct node *node = shard_node(e->shard);
    if (node->host.log)
        node->host.log(node->host.context, CONFIG_LOG_WARNING, "Cannot export: " LOAD_INCOMPLETE);
    e->state = EXPORT_IS_OVER;
    node_stop(node, 1);
}

void export_step(struct export *e)
{
    const struct node *node = shard_node(e->shard);
    if (e->state == EXPORT_IS_OVER) return;
    if (rdb_output_error(&e->output) || e->partition == keyspace_count(node->partitions))
        end_file(e);
    else if (e->state == EXPORT_WRITES)
        write_some(e);
    else if (!load_is_under_way(node))
        (load_state_is_closed(node) ? refuse : begin_file)(e);
    if (e->state == EXPORT_WRITES) io_wake(shard_io(e->shard)); /* nothing else would end its sleep */
}

struct export *export_begin(struct shard *shard, const char *path, char *error, size_t error_len)
{
    const struct node_host *host = &shard_node(shard)->host;
    if (io_file_size(shard_io(shard), path) != -ENOENT) {
        snprintf(error, error_len,
                 "Cannot export to %s: the file already exists. Remove it or choose another path", path);
        return NULL;
    }
    size_t len = strlen(path) + sizeof ".tmp";
    int result = -ENOMEM;
    struct export *e = calloc(1, sizeof *e + len);
    if (e) e->output.io = host->io_create(host->context, &result);
    if (!e || !e->output.io) {
        snprintf(error, error_len, "Cannot export to %s: %s", path, strerror(-result));
        free(e);
        return NULL;
    }
    e->shard = shard;
    e->path = path;
    snprintf(e->temporary, len, "%s.tmp", path);
    return e;
}

void export_cancel(struct export *e)
{
    rdb_output_check(&e->output, -ECANCELED);
}

void export_end(struct export *e)
{
    if (!e) return;
    const struct node_host *host = &shard_node(e->shard)->host;
    if (e->state == EXPORT_WRITES) { /* something else has stopped the node */
        export_cancel(e);
        rdb_output_finish(&e->output);
    }
    rdb_output_free(&e->output);
    host->io_destroy(host->context, e->output.io);
    free(e);
}
