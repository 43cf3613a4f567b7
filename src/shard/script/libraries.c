/* See libraries.h. */
#include "shard/script/libraries.h"

#include <stdlib.h>

#include "shard/script/run.h"
#include "store/rdb/rdb_file.h"

#define OLDEST_STAMP 1

struct script_sources *libraries_sources(struct node *node, enum source_kind kind)
{
    return kind == SOURCE_LIBRARY ? &node->functions.sources : &node->shared_scripts;
}

void libraries_changed(struct shard *shard, enum source_kind kind, uint64_t id)
{
    struct script_sources *sources = libraries_sources(shard->node, kind);
    if (sources->last_id == id) return;
    shard->env.stats.dirty += kind == SOURCE_LIBRARY;
    for (const struct service *const *service = shard->node->services; *service; service++)
        if ((*service)->sources_changed) (*service)->sources_changed(shard, kind, id);
    script_sources_trim(sources, SOURCE_TOMBSTONES_MAX);
}

/* ---- RDB ---- */

/* A library for another engine is kept under its SHA1, so that it can be exported or deleted. */
static int create_source(struct slice code, struct script_source **source)
{
    char digest[SCRIPT_NAME_LEN];
    struct buffer name = {0};
    struct reply ignored;
    reply_init(&ignored, 2);
    const bool has_memory = script_read_library_name(code, &name, &ignored) != SCRIPT_LOAD_NO_MEMORY;
    if (!buffer_len(&name)) {
        script_name(code, digest);
        buffer_append(&name, digest, sizeof digest);
    }
    *source = has_memory && !name.failed
                  ? script_source_create((struct slice){name.begin, buffer_len(&name)}, code)
                  : NULL;
    reply_free(&ignored);
    buffer_free(&name);
    return *source ? RDB_OK : RDB_NO_MEMORY;
}

int libraries_import(struct shard *shard, struct slice code)
{
    struct script_sources *sources = &shard->node->functions.sources;
    struct script_source *source;
    const int result = create_source(code, &source);
    if (result != RDB_OK || script_sources_put(sources, &source, 1, false, shard_now_us(shard)))
        return result;
    free(source);
    return RDB_NO_MEMORY;
}

bool libraries_delete_all(struct shard *shard)
{
    struct script_sources *sources = &shard->node->functions.sources;
    const uint64_t id = sources->last_id;
    if (!script_sources_put(sources, NULL, 0, true, shard_now_us(shard))) return false;
    libraries_changed(shard, SOURCE_LIBRARY, id);
    return true;
}

static int merge_item(struct script_sources *sources, struct rdb_reader *reader)
{
    struct script_source *source = NULL;
    struct slice code;
    int result =
        *reader->at++ == RDB_FILE_LIBRARY ? rdb_read_string(reader, &reader->first, &code) : RDB_CORRUPT;
    if (result == RDB_OK) result = create_source(code, &source);
    if (!source) return result;
    source->stamp = OLDEST_STAMP;
    result = script_sources_merge(sources, source) ? RDB_OK : RDB_NO_MEMORY;
    free(source);
    return result;
}

int libraries_merge_items(struct script_sources *sources, struct slice items)
{
    struct rdb_reader reader = {.at = (const uint8_t *)items.ptr,
                                .end = (const uint8_t *)items.ptr + items.len};
    int result = RDB_OK;
    while (result == RDB_OK && rdb_bytes_left(&reader)) result = merge_item(sources, &reader);
    rdb_reader_free(&reader);
    return result;
}

void libraries_write_items(const struct script_sources *sources, struct rdb_writer *out)
{
    for (size_t i = 0; i < sources->live.count; i++) {
        const struct slice code = sources->live.entries[i]->code;
        rdb_write_byte(out, RDB_FILE_LIBRARY);
        rdb_write_string(out, code.ptr, code.len);
    }
}

/* In the oldest RDB version that has functions: every Redis since 7.0 and Valkey accept it. */
void libraries_dump(const struct script_sources *sources, struct rdb_writer *payload)
{
    rdb_writer_init(payload, true);
    libraries_write_items(sources, payload);
    rdb_write_footer(payload, RDB_FILE_VERSION);
}
