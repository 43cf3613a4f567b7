/* The source code of libraries; see sources.h. */
#include "script/sources.h"

#include <stdlib.h>

static size_t entry_bytes(const struct script_source *entry)
{
    return sizeof *entry + entry->name.len + entry->code.len;
}

struct script_source *script_source_create(struct slice name, struct slice code)
{
    struct script_source *entry = malloc(sizeof *entry + name.len + code.len);
    if (!entry) return NULL;
    *entry =
        (struct script_source){.name = {entry->text, name.len}, .code = {entry->text + name.len, code.len}};
    memcpy(entry->text, name.ptr, name.len);
    memcpy(entry->text + name.len, code.ptr, code.len);
    return entry;
}

/* Sets *at to where the name is, or belongs. */
static bool search(const struct script_sources *sources, struct slice name, size_t *at)
{
    size_t end = sources->count;
    for (*at = 0; *at < end;) {
        const size_t middle = *at + (end - *at) / 2;
        if (slice_compare(sources->entries[middle]->name, name) < 0)
            *at = middle + 1;
        else
            end = middle;
    }
    return *at < sources->count && slice_equal(sources->entries[*at]->name, name);
}

const struct script_source *script_sources_find(const struct script_sources *sources, struct slice name)
{
    size_t at;
    return search(sources, name, &at) ? sources->entries[at] : NULL;
}

static void remove_at(struct script_sources *sources, size_t at)
{
    struct script_source **place = sources->entries + at;
    sources->bytes -= entry_bytes(*place);
    free(*place);
    sources->count--;
    memmove((void *)place, (void *)(place + 1), (sources->count - at) * sizeof *place);
}

static bool reserve(struct script_sources *sources, size_t count)
{
    if (count <= sources->capacity) return true;
    const size_t capacity = count + count / 2;
    struct script_source **entries =
        (struct script_source **)realloc((void *)sources->entries, capacity * sizeof *entries);
    if (!entries) return false;
    sources->bytes += (capacity - sources->capacity) * sizeof *entries;
    sources->entries = entries;
    sources->capacity = capacity;
    return true;
}

bool script_sources_put(struct script_sources *sources, struct script_source *const *entries, size_t count,
                        bool flushes)
{
    if (!reserve(sources, sources->count + count)) return false;
    while (flushes && sources->count) remove_at(sources, sources->count - 1);
    for (size_t i = 0; i < count; i++) {
        size_t at;
        if (search(sources, entries[i]->name, &at)) remove_at(sources, at);
        struct script_source **place = sources->entries + at;
        memmove((void *)(place + 1), (void *)place, (sources->count - at) * sizeof *place);
        *place = entries[i];
        (*place)->id = ++sources->last_id;
        sources->bytes += entry_bytes(*place);
        sources->count++;
    }
    atomic_fetch_add(&sources->version, 1);
    return true;
}

bool script_sources_delete(struct script_sources *sources, struct slice name)
{
    size_t at;
    if (!search(sources, name, &at)) return false;
    remove_at(sources, at);
    atomic_fetch_add(&sources->version, 1);
    return true;
}

void script_sources_flush(struct script_sources *sources)
{
    while (sources->count) remove_at(sources, sources->count - 1);
    free((void *)sources->entries);
    sources->entries = NULL;
    sources->capacity = sources->bytes = 0;
    atomic_fetch_add(&sources->version, 1);
}
