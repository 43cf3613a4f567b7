/* All that the merge has to know about a type, as one table. The core types are in types/ and stream/, and
 * the others register theirs with their value type. Include internal.h, which includes this.
 *
 * A type stores the cells that show in one of two ways: as *elements* with metadata beside each (shown.c), or
 * *nested* in a value that holds all their state (types/nested.h). Optional functions are NULL. */
#ifndef WEFT_CRDT_PARTITION_CELL_TYPE_H
#define WEFT_CRDT_PARTITION_CELL_TYPE_H

#include "crdt/lattice/cell_codec.h"
#include "crdt/lattice/show.h"
#include "crdt/partition/large/parts.h"
#include "store/type/type.h"

struct change;
struct nested_type;
struct open_key;
struct showing;
struct shown;

typedef void name_dot_visit(void *context, size_t offset);

struct cell_type {
    bool has_counters;     /* its cells may have SUMs and TAKENs */
    bool has_element_ttls; /* and expiry times */
    bool is_ordered;       /* all nodes agree on the order of its elements */
    bool has_own_cell;     /* named "", in the key's metadata */
    bool removes_silently; /* even a change that has an entry may remove others, and leave none */
    enum show_as show_as;

    /* ---- names and entries; the first three are optional ---- */
    void (*check_name)(struct reader *reader, struct slice name); /* also localizes its dots */
    void (*each_name_dot)(struct slice name, name_dot_visit *visit, void *context);
    void (*describe)(struct slice name, struct buffer *out); /* a line of DEBUG WHY, without its end */
    bool (*is_valid)(struct slice name, const struct cell_entry *entry);

    /* ---- the join; all optional ---- */
    /* In place of cell_join() between two states. */
    bool (*join)(struct slice name, struct cell *mine, const struct vector *my_seen,
                 const struct cell *theirs, const struct vector *their_seen, enum cell_scope scope);
    void (*normalize)(struct cell *cell);
    bool (*keeps_losers)(struct slice name); /* compaction drops none of that cell's entries */
    void (*note_change)(struct open_key *k, struct slice name,
                        const struct cell *cell); /* before it is put */
    void (*refresh)(struct open_key *k); /* what follows from several cells, once they have all arrived */

    /* ---- this node's changes, and events for those of others ---- */
    void (*capture)(struct open_key *k, const struct record *record);
    void (*rewrite)(struct open_key *k); /* changes for all of a value whose metadata is void */
    uint32_t event_class;
    const char *(*event)(const struct change *change, const struct cell_entry *own); /* NULL: none */

    /* ---- either this, ---- */
    const struct nested_type *nested;

    /* ---- or its elements (shown.c) ---- */
    bool (*has_element)(struct slice name); /* optional: all cells have one */
    /* `origins` may be NULL for a type that is not ordered. */
    bool (*find)(const struct value *value, const struct origins *origins, struct slice name,
                 struct shown *shown);
    void (*read)(struct cell *cell, const struct shown *shown); /* optional: it has the usual metadata */
    uint64_t (*scan)(const struct value *value, uint64_t cursor, struct showing *showing); /* if unordered */
    bool (*some)(struct open_key *k, struct key_cursor *cursor, struct showing *showing); /* true: has more */
    int (*show)(struct open_key *k, struct slice name, struct slice value, const struct cell *cell);
    /* In place of `show`, where the metadata can be written afterwards. */
    int (*set)(struct entry *entry, struct slice name, struct slice value, int64_t expires_at_ms);
    int (*set_meta)(struct entry *entry, struct slice name,
                    struct slice meta); /* optional: only a dot fits */
    void (*remove)(struct open_key *k, struct slice name);
};

extern const struct cell_type string_cells, list_cells, set_cells, zset_cells, hash_cells, stream_cells;

static inline const struct cell_type *cell_type_of(enum item_type type)
{
    return type_registry[type].cell;
}

/* Does the removal of such a collection leave anything: TAKENs, or the expiry times of elements? */
static inline bool cell_type_leaves_remains(enum item_type type)
{
    return type != ITEM_STRING && (cell_type_of(type)->has_counters || cell_type_of(type)->has_element_ttls);
}

#endif
