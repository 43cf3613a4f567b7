/* See libraries.h. */
#include "shard/script/libraries.h"

#include <stdlib.h>

#include "shard/script/run.h"
#include "store/rdb/rdb_file.h"
#include "store/rdb/rdb_index.h"

#define OLDEST_STAMP 1

struct script_sources *libraries_sources(struct node *node, enum source_kind kind)
{
    return kind == SOURCE_LIBRARY ? &node->functions.sources : &node->shared_scripts;
}

int64_t libraries_now_us(const struct shard *shard)
{
    const int64_t stamp = atomic_load(&shard->node->functions.term_stamp);
    return stamp ? stamp : shard_now_us(shard);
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

static int create_definition(struct slice code, struct script_source **source)
{
    size_t count;
    struct buffer name = {0};
    struct slice *words = index_definition_read(code, &count);
    *source = NULL;
    if (!words) return count ? RDB_NO_MEMORY : RDB_CORRUPT;
    buffer_append(&name,
                  slice_equal(words[0], SLICE(INDEX_ALIAS)) ? SOURCE_ALIAS_PREFIX : SOURCE_INDEX_PREFIX,
                  SOURCE_PREFIX_LEN);
    buffer_append(&name, words[1].ptr, words[1].len);
    if (!name.failed) *source = script_source_create((struct slice){name.begin, buffer_len(&name)}, code);
    free(words);
    buffer_free(&name);
    return *source ? RDB_OK : RDB_NO_MEMORY;
}

/* A library for another engine is kept under its SHA1, so that it can be exported or deleted. */
static int create_source(struct slice code, struct script_source **source)
{
    if (index_is_definition(code)) return create_definition(code, source);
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
    if (result != RDB_OK || script_sources_put(sources, &source, 1, false, libraries_now_us(shard)))
        return result;
    free(source);
    return RDB_NO_MEMORY;
}

bool libraries_delete_code(struct shard *shard)
{
    struct script_sources *sources = &shard->node->functions.sources;
    const uint64_t id = sources->last_id;
    if (!script_sources_put(sources, NULL, 0, true, libraries_now_us(shard))) return false;
    libraries_changed(shard, SOURCE_LIBRARY, id);
    return true;
}

bool libraries_delete_definitions(struct shard *shard)
{
    struct script_sources *sources = &shard->node->functions.sources;
    const struct source_table *live = &sources->live;
    const uint64_t id = sources->last_id;
    bool works = true;
    while (works && live->count > script_sources_count_code(sources))
        works = script_sources_delete(sources, live->entries[live->count - 1]->name, libraries_now_us(shard));
    libraries_changed(shard, SOURCE_LIBRARY, id);
    return works;
}

bool libraries_delete_all(struct shard *shard)
{
    return libraries_delete_code(shard) && libraries_delete_definitions(shard);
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

static void write_entries(const struct script_sources *sources, size_t count, struct rdb_writer *out)
{
    for (size_t i = 0; i < count; i++) {
        const struct script_source *source = sources->live.entries[i];
        const bool is_definition = source_names_definition(source->name);
        rdb_write_byte(out, is_definition ? RDB_FILE_NOTE : RDB_FILE_LIBRARY);
        if (is_definition) rdb_write_string(out, RDB_INDEX_NOTE, sizeof RDB_INDEX_NOTE - 1);
        rdb_write_string(out, source->code.ptr, source->code.len);
    }
}

void libraries_write_items(const struct script_sources *sources, struct rdb_writer *out)
{
    write_entries(sources, sources->live.count, out);
}

/* In the oldest RDB version that has functions: every Redis since 7.0 and Valkey accept it. */
void libraries_dump(const struct script_sources *sources, struct rdb_writer *payload)
{
    rdb_writer_init(payload, true);
    write_entries(sources, script_sources_count_code(sources), payload);
    rdb_write_footer(payload, RDB_FILE_VERSION);
}
