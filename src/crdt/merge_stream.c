/* See merge_stream.h. */
#include "crdt/merge_stream.h"

#include "crdt/merge_group.h"
#include "store/mutate/mutate_stream.h"

static struct stream_id id_of(struct slice element)
{
    struct stream_id id;
    CHECK(element.len == sizeof id);
    memcpy(&id, element.ptr, sizeof id);
    return id;
}

bool merge_stream_is_entry(struct slice id, struct slice fields)
{
    return id.len == sizeof(struct stream_id) && (fields.len == 0 || stream_fields_check(fields));
}

bool merge_stream_find(const struct entry *entry, struct slice id, struct slice *fields)
{
    struct stream_entry found;
    if (id.len != sizeof found.id || !stream_find(&entry->value, id_of(id), &found)) return false;
    *fields = found.fields;
    return true;
}

void merge_stream_put(struct entry *entry, struct slice id, struct slice fields, bool was_used)
{
    CHECK(mutate_stream_insert(entry, id_of(id), fields, was_used) == VALUE_OK);
}

void merge_stream_remove(struct entry *entry, struct slice id)
{
    mutate_stream_remove(entry, id_of(id), false);
}

void merge_stream_use(struct entry *entry, struct slice id)
{
    CHECK(mutate_stream_use(entry, id_of(id)) == VALUE_OK);
}

void merge_stream_use_all(const struct unsettled *u, const struct crdt_key *key, struct entry *entry)
{
    for (const struct crdt_cell *cell = cell_first(u, key); cell; cell = cell_next(u, cell))
        if (cell->was_used && !cell->written && !merge_is_group_cell(cell_name(cell)))
            merge_stream_use(entry, cell_name(cell));
}
