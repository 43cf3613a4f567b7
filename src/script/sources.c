/* Source code by name; see sources.h. */
#include "script/sources.h"

#include <stdlib.h>

static size_t entry_bytes(const struct script_source *entry)
{
    return sizeof *entry + sizeof(void *) + entry->name.len + entry->code.len;
}

struct script_source *script_source_create(struct slice name, struct slice code)
{
    struct script_source *entry = malloc(sizeof *entry + name.len + code.len);
    if (!entry) return NULL;
    *entry =
        (struct script_source){.name = {entry->text, name.len}, .code = {entry->text + name.len, code.len}};
    if (name.len) memcpy(entry->text, name.ptr, name.len);
    if (code.len) memcpy(entry->text + name.len, code.ptr, code.len);
    return entry;
}

/* ---- tables ---- */

/* Where the name is, or belongs. */
static size_t place_of(const struct source_table *table, struct slice name)
{
    size_t at = 0;
    for (size_t end = table->count; at < end;) {
        const size_t middle = at + (end - at) / 2;
        if (slice_compare(table->entries[middle]->name, name) < 0)
            at = middle + 1;
        else
            end = middle;
    }
    return at;
}

static struct script_source *find(const struct source_table *table, struct slice name)
{
    const size_t at = place_of(table, name);
    return at < table->count && slice_equal(table->entries[at]->name, name) ? table->entries[at] : NULL;
}

static bool reserve(struct source_table *table, size_t more)
{
    if (table->count + more <= table->capacity) return true;
    const size_t capacity = table->count + table->count / 2 + more;
    struct script_source **entries =
        (struct script_source **)realloc((void *)table->entries, capacity * sizeof *entries);
    if (!entries) return false;
    table->entries = entries;
    table->capacity = capacity;
    return true;
}

static struct source_table *table_of(struct script_sources *sources, const struct script_source *entry)
{
    return entry->is_tombstone ? &sources->tombstones : &sources->live;
}

static struct script_source *find_any(const struct script_sources *sources, struct slice name)
{
    struct script_source *entry = find(&sources->live, name);
    return entry ? entry : find(&sources->tombstones, name);
}

/* Returns the entry, which is the caller's then. */
static struct script_source *take_out(struct script_sources *sources, struct script_source *entry)
{
    struct source_table *table = table_of(sources, entry);
    const size_t at = place_of(table, entry->name);
    struct script_source **place = table->entries + at;
    memmove((void *)place, (void *)(place + 1), (--table->count - at) * sizeof *place);
    *(entry->older ? &entry->older->newer : &sources->oldest) = entry->newer;
    *(entry->newer ? &entry->newer->older : &sources->newest) = entry->older;
    if (!entry->is_tombstone) sources->bytes -= entry_bytes(entry);
    return entry;
}

/* Its table has room. */
static void insert(struct script_sources *sources, struct script_source *entry, uint64_t stamp)
{
    struct script_source *old = find_any(sources, entry->name);
    if (old) {
        entry->has_replaced = !old->is_tombstone;
        free(take_out(sources, old));
    }
    struct source_table *table = table_of(sources, entry);
    const size_t at = place_of(table, entry->name);
    struct script_source **place = table->entries + at;
    memmove((void *)(place + 1), (void *)place, (table->count++ - at) * sizeof *place);
    *place = entry;
    entry->id = ++sources->last_id;
    entry->stamp = stamp;
    entry->older = sources->newest;
    entry->newer = NULL;
    *(entry->older ? &entry->older->newer : &sources->oldest) = entry;
    sources->newest = entry;
    if (!entry->is_tombstone) sources->bytes += entry_bytes(entry);
    if (stamp > sources->newest_stamp) sources->newest_stamp = stamp;
    atomic_fetch_add(&sources->version, 1);
}

/* ---- reading ---- */

const struct script_source *script_sources_find(const struct script_sources *sources, struct slice name)
{
    return find(&sources->live, name);
}

size_t script_sources_count_code(const struct script_sources *sources)
{
    return place_of(&sources->live, SLICE(SOURCE_ALIAS_PREFIX));
}

const struct script_source *script_sources_after(const struct script_sources *sources, uint64_t id)
{
    const struct script_source *first = NULL;
    for (const struct script_source *at = sources->newest; at && at->id > id; at = at->older) first = at;
    return first;
}

uint64_t script_sources_floor(const struct script_sources *sources)
{
    const struct script_source *floor = find(&sources->tombstones, SLICE(""));
    return floor ? floor->stamp : 0;
}

/* ---- local changes ---- */

static uint64_t next_stamp(const struct script_sources *sources, int64_t now_us)
{
    return now_us > 0 && (uint64_t)now_us > sources->newest_stamp ? (uint64_t)now_us
                                                                  : sources->newest_stamp + 1;
}

/* The entry's own memory becomes the tombstone, so this cannot fail once that table has room. */
static void bury(struct script_sources *sources, struct script_source *entry, uint64_t stamp)
{
    const size_t name_len = take_out(sources, entry)->name.len;
    struct script_source *smaller = realloc(entry, sizeof *entry + name_len);
    if (smaller) entry = smaller;
    entry->name.ptr = entry->text;
    entry->code = (struct slice){entry->text + name_len, 0};
    entry->is_tombstone = entry->has_replaced = true;
    entry->may_repeat = 0;
    insert(sources, entry, stamp);
}

bool script_sources_put(struct script_sources *sources, struct script_source *const *entries, size_t count,
                        bool flushes, int64_t now_us)
{
    struct source_table *live = &sources->live;
    if (!reserve(live, count) || !reserve(&sources->tombstones, flushes ? live->count : 0)) return false;
    const uint64_t stamp = next_stamp(sources, now_us);
    for (size_t i = flushes ? script_sources_count_code(sources) : 0; i-- > 0;)
        bury(sources, live->entries[i], stamp);
    for (size_t i = 0; i < count; i++) insert(sources, entries[i], stamp);
    return true;
}

bool script_sources_delete(struct script_sources *sources, struct slice name, int64_t now_us)
{
    struct script_source *entry = find(&sources->live, name);
    if (entry && !reserve(&sources->tombstones, 1)) return false;
    if (entry) bury(sources, entry, next_stamp(sources, now_us));
    return true;
}

struct script_source *script_sources_find_tombstone(struct script_sources *sources, struct slice name)
{
    return find(&sources->tombstones, name);
}

void script_sources_raise_above(struct script_sources *sources, uint64_t stamp)
{
    struct script_source **entries = sources->live.entries;
    for (size_t i = 0; i < sources->live.count; i++)
        if (entries[i]->stamp <= stamp) insert(sources, take_out(sources, entries[i]), stamp + 1);
}

bool script_sources_delete_older(struct script_sources *sources, int64_t now_us)
{
    const struct script_source floor = {
        .stamp = next_stamp(sources, now_us), .is_tombstone = true, .name = SLICE("")};
    return script_sources_merge(sources, &floor);
}

/* ---- merging ---- */

/* A total order on what can stand under one name. */
static bool wins(const struct script_source *entry, const struct script_source *old)
{
    if (entry->stamp != old->stamp) return entry->stamp > old->stamp;
    if (entry->is_tombstone || old->is_tombstone) return !entry->is_tombstone;
    return slice_compare(entry->code, old->code) > 0;
}

static bool is_news(const struct script_sources *sources, const struct script_source *entry)
{
    const struct script_source *old = find_any(sources, entry->name);
    if (entry->stamp <= script_sources_floor(sources)) return false;
    if (old) return wins(entry, old);
    /* Otherwise two nodes could pass trimmed tombstones back and forth for ever. */
    return !entry->is_tombstone || entry->stamp > sources->trimmed_stamp;
}

static void drop_up_to(struct script_sources *sources, struct source_table *table, uint64_t stamp)
{
    for (size_t i = table->count; i-- > 0;)
        if (table->entries[i]->stamp <= stamp) free(take_out(sources, table->entries[i]));
}

bool script_sources_merge(struct script_sources *sources, const struct script_source *entry)
{
    if (!is_news(sources, entry)) return true;
    struct script_source *copy =
        reserve(table_of(sources, entry), 1) ? script_source_create(entry->name, entry->code) : NULL;
    if (!copy) return false;
    copy->is_tombstone = entry->is_tombstone;
    copy->may_repeat = entry->may_repeat;
    if (entry->is_tombstone && !entry->name.len) {
        drop_up_to(sources, &sources->live, entry->stamp);
        drop_up_to(sources, &sources->tombstones, entry->stamp);
    }
    insert(sources, copy, entry->stamp);
    return true;
}

void script_sources_trim(struct script_sources *sources, size_t count)
{
    for (struct script_source *at = sources->oldest, *next; at && sources->tombstones.count > count;
         at = next) {
        next = at->newer;
        if (!at->is_tombstone) continue;
        if (at->stamp > sources->trimmed_stamp) sources->trimmed_stamp = at->stamp;
        free(take_out(sources, at));
    }
}

void script_sources_free(struct script_sources *sources)
{
    for (struct script_source *at = sources->oldest, *next; at; at = next) {
        next = at->newer;
        free(at);
    }
    free((void *)sources->live.entries);
    free((void *)sources->tombstones.entries);
    *sources = (struct script_sources){0};
}
