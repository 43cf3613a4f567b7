/* Names of cells in forms that do not depend on a node's aliases. See parts.h.
 *
 *     | type | the ID of the origin of each dot in the name | name |
 *
 * A type whose names have no dots has no IDs, and a list has one. Any other puts their length in front. */
#include "crdt/partition/internal.h"

#include "base/hash.h"

struct translation {
    const struct origins *origins;
    struct slice name;
    size_t done; /* bytes of the name that `hash` covers */
    uint64_t hash;
    struct buffer *out;
    struct crdt_node *node;
    struct reader ids;
};

static uint64_t dot_at(struct slice name, size_t offset)
{
    uint64_t dot;
    memcpy(&dot, name.ptr + offset, sizeof dot);
    return dot;
}

static void hash_dot(void *context, size_t offset)
{
    struct translation *t = context;
    const uint64_t dot = dot_at(t->name, offset);
    const uint64_t words[] = {dot_time(dot), dot_origin(t->origins, dot)};
    t->hash = hash_bytes(words, sizeof words, hash_bytes(t->name.ptr + t->done, offset - t->done, t->hash));
    t->done = offset + sizeof dot;
}

uint64_t cell_name_hash(const struct origins *origins, uint64_t seed, enum item_type type, struct slice name)
{
    if (!cell_type_of(type)->each_name_dot) return hash_bytes(name.ptr, name.len, seed + type);
    if (type == ITEM_LIST)
        return hash_bytes(&(uint64_t){position_digest(origins, name)}, sizeof seed, seed + type);
    struct translation t = {.origins = origins, .name = name, .hash = seed + type};
    cell_type_of(type)->each_name_dot(name, hash_dot, &t);
    return hash_bytes(name.ptr + t.done, name.len - t.done, t.hash);
}

static void write_origin(void *context, size_t offset)
{
    const struct translation *t = context;
    write_word(t->out, dot_origin(t->origins, dot_at(t->name, offset)));
}

void crdt_write_cell_name(const struct crdt *crdt, struct cell_name name, struct buffer *out)
{
    struct translation t = {.origins = crdt->origins, .name = name.name, .out = out};
    write_byte(out, name.type);
    if (cell_type_of(name.type)->each_name_dot) {
        const size_t mark = name.type == ITEM_LIST ? 0 : write_string_open(out);
        cell_type_of(name.type)->each_name_dot(name.name, write_origin, &t);
        if (mark) write_string_close(out, mark);
    }
    buffer_append(out, name.name.ptr, name.name.len);
}

static void localize(void *context, size_t offset)
{
    struct translation *t = context;
    const uint64_t origin = read_word(&t->ids);
    if (t->ids.failed) return;
    const uint64_t dot =
        dot_make(dot_time(dot_at(t->name, offset)), origins_intern(&t->node->origins, origin));
    reader_require(&t->ids, dot_alias(dot) != 0);
    memcpy(t->out->begin + offset, &dot, sizeof dot);
}

bool crdt_read_cell_name(struct crdt *crdt, struct slice bytes, struct buffer *room, struct cell_name *name)
{
    struct reader reader = reader_of(bytes);
    struct translation t = {.out = room, .node = crdt->node};
    name->type = read_byte(&reader);
    const struct cell_type *cells = name->type < ITEM_TYPE_COUNT ? cell_type_of(name->type) : NULL;
    if (!cells) return false;
    if (cells->each_name_dot)
        t.ids =
            reader_of(name->type == ITEM_LIST ? read_bytes(&reader, sizeof(uint64_t)) : read_string(&reader));
    t.name = name->name = read_rest(&reader);
    check_cell_name(&reader, name->type, name->name);
    if (reader.failed || !cells->each_name_dot) return !reader.failed;
    buffer_append(room, t.name.ptr, t.name.len);
    if (room->failed) return false;
    cells->each_name_dot(t.name, localize, &t);
    name->name = buffer_contents(room);
    return !t.ids.failed;
}
