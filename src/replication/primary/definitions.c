/* See definitions.h. */
#include "replication/primary/definitions.h"

#include <stdlib.h>

#include "store/rdb/rdb_index.h"

static bool is_alias(const struct script_source *source)
{
    return source->name.ptr[1] == SOURCE_ALIAS_PREFIX[1];
}

static void say_definition(struct feed_unit *unit, const struct script_source *source)
{
    size_t count;
    struct slice *words = index_definition_read(source->code, &count);
    if (words) feed_unit_say(unit, 0, words, (int)count);
    unit->out.failed |= !words && count;
    free(words);
}

static void say_removal(struct feed_unit *unit, const struct script_source *source)
{
    const struct slice name = {source->name.ptr + SOURCE_PREFIX_LEN, source->name.len - SOURCE_PREFIX_LEN};
    const struct slice verb = is_alias(source) ? SLICE("FT._ALIASDELIFX") : SLICE("FT._DROPINDEXIFX");
    feed_unit_say(unit, 0, (const struct slice[]){verb, name}, 2);
}

/* An index is replaced by dropping it, which drops its aliases too. So these come last, and then all. */
void feed_definitions(struct feed_unit *unit, const struct script_sources *sources, uint64_t id)
{
    bool has_new_index = false;
    for (const struct script_source *at = script_sources_after(sources, id); at; at = at->newer) {
        if (!source_names_definition(at->name)) continue;
        if (at->has_replaced) say_removal(unit, at);
        if (at->is_tombstone || is_alias(at)) continue;
        say_definition(unit, at);
        has_new_index = true;
    }
    for (size_t i = script_sources_count_code(sources); i < sources->live.count; i++) {
        const struct script_source *at = sources->live.entries[i];
        if (is_alias(at) && (has_new_index || at->id > id)) say_definition(unit, at);
    }
}
