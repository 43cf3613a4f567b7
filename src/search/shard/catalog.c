/* The node's compiled definitions. See internal.h. */
#include "search/shard/internal.h"

#include <stdio.h>
#include <stdlib.h>

#include "shard/home_access.h"
#include "shard/script/libraries.h"

static const struct script_sources *sources_of(const struct shard *shard)
{
    return libraries_sources(shard_node(shard), SOURCE_LIBRARY);
}

bool catalog_is_current(const struct shard *shard)
{
    return atomic_load(&shard_node(shard)->search.version) == atomic_load(&sources_of(shard)->version);
}

struct definition *catalog_find(const struct shard *shard, struct slice name, bool is_alias)
{
    const struct catalog *catalog = catalog_of(shard);
    for (size_t at = 0, end = catalog ? catalog->count : 0; at < end;) {
        const size_t middle = at + (end - at) / 2;
        struct definition *entry = catalog->entries[middle];
        const int order =
            entry->is_alias != is_alias ? is_alias - entry->is_alias : slice_compare(entry->name, name);
        if (!order) return entry;
        if (order < 0)
            at = middle + 1;
        else
            end = middle;
    }
    return NULL;
}

struct definition *catalog_resolve(const struct shard *shard, struct slice name)
{
    struct definition *index = catalog_find(shard, name, false);
    const struct definition *alias = index ? NULL : catalog_find(shard, name, true);
    return alias ? catalog_find(shard, alias->target, false) : index;
}

void catalog_discard_parts(struct shard *shard, const struct definition *index)
{
    KEYSPACE_EACH(partition, shard_node(shard)->partitions) upkeep_discard(partition, index);
}

void catalog_warn(const struct shard *shard, char *line)
{
    const struct node_host *host = &shard_node(shard)->host;
    for (char *at = line; *at; at++)
        if ((unsigned char)*at < ' ') *at = '?';
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
}

/* ---- home keys ---- */

enum home_extent catalog_home_extent(const struct definition *index, const struct home_keys *keys)
{
    if (!definition_has_parts(index)) return HOME_HAS_NONE;
    const enum home_extent first = home_extent_of_prefix(keys, index->schema.prefixes[0]);
    for (size_t i = 1; i < index->schema.prefix_count; i++)
        if (home_extent_of_prefix(keys, index->schema.prefixes[i]) != first) return HOME_MAY_HAVE_SOME;
    return first;
}

enum home_extent catalog_home_extent_of_name(const struct shard *shard, const struct home_keys *keys,
                                             struct slice name)
{
    if (!catalog_is_current(shard)) return HOME_MAY_HAVE_SOME;
    struct catalog *catalog = catalog_of(shard);
    if (!catalog) return HOME_HAS_NONE;
    io_mutex_lock(&catalog->lock);
    const struct definition *index = catalog_resolve(shard, name);
    const enum home_extent extent = index ? catalog_home_extent(index, keys) : HOME_HAS_NONE;
    io_mutex_unlock(&catalog->lock);
    return extent;
}

/* ---- changes ---- */

static struct catalog *open_catalog(struct shard *shard)
{
    struct node *node = shard_node(shard);
    struct catalog *catalog = catalog_of(shard);
    if (!catalog) {
        catalog = calloc(1, sizeof *catalog);
        if (!catalog) return NULL;
        io_mutex_init(&catalog->lock);
        atomic_store(&node->search.catalog, catalog);
    }
    service_activate_everywhere(node, &search_service);
    KEYSPACE_EACH(partition, node->partitions)
        if (!upkeep_attach(partition, &catalog->flags)) return NULL;
    return catalog;
}

/* An equal definition keeps its parts. */
static struct definition *compile(struct shard *shard, const struct script_source *source)
{
    const struct slice name = {source->name.ptr + SOURCE_PREFIX_LEN, source->name.len - SOURCE_PREFIX_LEN};
    struct definition *old = catalog_find(shard, name, source->name.ptr[1] == SOURCE_ALIAS_PREFIX[1]);
    if (old && slice_equal(old->code, source->code)) return definition_retain(old);
    struct definition *index = definition_create(source->code);
    char line[sizeof index->problem.text + 256];
    if (!index || !index->problem.text[0]) return index;
    snprintf(line, sizeof line, "The search index '%.*s' is kept, but cannot be queried: %s",
             SEARCH_SHOWN(name), index->problem.text);
    catalog_warn(shard, line);
    return index;
}

static void release_all(struct definition **entries, size_t count)
{
    for (size_t i = 0; i < count; i++) definition_release(entries[i]);
    free((void *)entries);
}

static void replace_entries(struct shard *shard, struct catalog *catalog, struct definition **entries,
                            size_t count)
{
    int64_t indexes = 0;
    for (size_t i = 0; i < catalog->count; i++) catalog->entries[i]->is_dropped = true;
    for (size_t i = 0; i < count; i++) {
        entries[i]->is_dropped = false;
        indexes += !entries[i]->is_alias;
    }
    for (size_t i = 0; i < catalog->count; i++)
        if (catalog->entries[i]->is_dropped) catalog_discard_parts(shard, catalog->entries[i]);
    io_mutex_lock(&catalog->lock);
    release_all(catalog->entries, catalog->count);
    catalog->entries = entries;
    catalog->count = count;
    io_mutex_unlock(&catalog->lock);
    atomic_store(&shard_node(shard)->search.indexes, indexes);
    KEYSPACE_EACH(partition, shard_node(shard)->partitions) upkeep_flag(&catalog->flags, partition->index);
}

static bool compile_all(struct shard *shard, struct script_source *const *sources, size_t count)
{
    struct catalog *catalog = open_catalog(shard);
    struct definition **entries = catalog ? (struct definition **)calloc(count + 1, sizeof(void *)) : NULL;
    if (!entries) return false;
    for (size_t i = 0; i < count; i++) {
        entries[i] = compile(shard, sources[i]);
        if (entries[i]) continue;
        release_all(entries, i);
        return false;
    }
    replace_entries(shard, catalog, entries, count);
    return true;
}

bool catalog_update(struct shard *shard)
{
    const struct script_sources *sources = sources_of(shard);
    const size_t first = script_sources_count_code(sources);
    const size_t count = sources->live.count - first;
    if (LIKELY(catalog_is_current(shard))) return true;
    if ((count || catalog_of(shard)) &&
        !compile_all(shard, count ? sources->live.entries + first : NULL, count))
        return false;
    atomic_store(&shard_node(shard)->search.version, atomic_load(&sources->version));
    return true;
}

void catalog_free(struct node *node)
{
    struct catalog *catalog = atomic_load(&node->search.catalog);
    if (!catalog) return;
    for (size_t i = 0; i < catalog->cursor_count; i++) run_destroy(catalog->cursors[i].run);
    release_all(catalog->entries, catalog->count);
    free(catalog);
}
