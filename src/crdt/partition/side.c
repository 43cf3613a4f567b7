/* The side table: a second partition, which no client sees. A key has up to eight records there, named by a
 * letter and the key, in the key's database:
 *
 *     SIDE_NOTE     a string: struct key_note (key.c)
 *     SIDE_STRING   a string: the string's cell, to which an edit can be appended
 *     SIDE_CELLS    a hash for each tier: type and name of a cell -> the cell
 *     SIDE_EDITS    a hash: an index of the string's edits (edits.c)
 *     SIDE_GROUPS   a hash: the names of the hidden pending cells of consumer groups (stream/group.c)
 *     SIDE_EXPOSED  a hash: alias of an origin -> its newest dot in an exposed pending cell (likewise)
 *
 * SIDE_BASE belongs to no key, and lasts only while a change is captured.
 *
 * The indexes follow from the cells, and are neither stored nor sent. */
#include "crdt/partition/large/removed.h"

#include "store/kept.h"
#include "store/mutate/mutate_hash.h"

static void follow_holder(struct crdt *crdt)
{
    const struct store_env *env = crdt->partition->env;
    crdt->side_env.hash_seed = env->hash_seed;
    crdt->side_env.config = env->config;
    crdt->side_env.prng = env->prng;
}

/* `extra` bytes of room are left behind the name, for a field. The buffer has room for every name that is
 * stored, so a name for which there is no memory is absent; crdt->side_name has failed then. */
static bool find(struct crdt *crdt, enum side_record record, const struct key *key, size_t extra,
                 struct entry *entry)
{
    struct buffer *name = &crdt->side_name;
    buffer_clear(name);
    entry->item = NULL;
    if (!buffer_room(name, 1 + key->name.len + extra)) return false;
    write_byte(name, record);
    buffer_append(name, key->name.ptr, key->name.len);
    follow_holder(crdt);
    struct key side_key = {.name = buffer_contents(name), .db = key->db};
    side_key.hash = key_hash(&crdt->side_env, side_key.name);
    return entry_find(entry, &crdt->side, &side_key);
}

bool side_get(struct crdt *crdt, enum side_record record, const struct key *key, struct slice *bytes)
{
    struct entry entry;
    if (partition_keys(&crdt->side, key->db) == 0 || !find(crdt, record, key, 0, &entry)) return false;
    *bytes = entry_string(&entry, NULL);
    return true;
}

bool side_set(struct crdt *crdt, enum side_record record, const struct key *key, struct slice bytes)
{
    struct entry entry;
    find(crdt, record, key, 0, &entry);
    return !crdt->side_name.failed && mutate_string_set_raw(&entry, bytes, ITEM_NO_DEADLINE) == VALUE_OK;
}

bool side_append(struct crdt *crdt, enum side_record record, const struct key *key, struct slice bytes)
{
    struct entry entry;
    find(crdt, record, key, 0, &entry);
    return !crdt->side_name.failed && mutate_string_append(&entry, bytes) == VALUE_OK;
}

void side_remove(struct crdt *crdt, enum side_record record, const struct key *key)
{
    struct entry entry;
    if (find(crdt, record, key, 0, &entry)) mutate_key_delete(&entry, RECORD_DELETED);
}

static const struct key no_key = {.name = {"", 0}};

/* An append leaves room for the edits. */
bool side_stash_base(struct crdt *crdt, struct slice text)
{
    const char head[CELL_BASE_HEAD_MAX] = {0};
    crdt->stash.has_base = true;
    if (side_set(crdt, SIDE_BASE, &no_key, (struct slice){head, cell_base_head_len(text.len)}) &&
        side_append(crdt, SIDE_BASE, &no_key, text)) {
        crdt->stash.base_len = text.len;
        return true;
    }
    side_drop_base(crdt);
    return false;
}

struct slice side_get_base(struct crdt *crdt)
{
    struct slice bytes;
    CHECK(crdt->stash.has_base && side_get(crdt, SIDE_BASE, &no_key, &bytes));
    return (struct slice){bytes.ptr + bytes.len - crdt->stash.base_len, crdt->stash.base_len};
}

void side_drop_base(struct crdt *crdt)
{
    if (crdt->stash.has_base) side_remove(crdt, SIDE_BASE, &no_key);
    crdt->stash.has_base = false;
}

static bool borrows_base(struct crdt *crdt, const struct cell *cell)
{
    if (!crdt->stash.has_base || cell->count < 2 || cell->entries[0].kind != CELL_VALUE) return false;
    const struct slice base = side_get_base(crdt), first = cell->entries[0].value;
    return first.ptr == base.ptr && first.len == base.len;
}

bool side_set_string(struct crdt *crdt, const struct key *key, const struct cell *cell)
{
    struct buffer *encoded = &crdt->encoded;
    struct entry base, target;
    buffer_clear(encoded);
    if (!borrows_base(crdt, cell)) {
        cell_write(cell, NULL, encoded);
        return !encoded->failed && side_set(crdt, SIDE_STRING, key, buffer_contents(encoded));
    }
    cell_write_without_base(cell, encoded);
    if (encoded->failed) return false;
    const size_t head_len = cell_base_head_len(crdt->stash.base_len);
    find(crdt, SIDE_BASE, &no_key, 0, &base);
    if (mutate_string_write(&base, 0, (struct slice){encoded->begin, head_len}) != VALUE_OK ||
        mutate_string_append(
            &base, (struct slice){encoded->begin + head_len, buffer_len(encoded) - head_len}) != VALUE_OK)
        return false;
    base.key.name = (struct slice){&(const char){SIDE_BASE}, 1}; /* the next find() overwrites its name */
    find(crdt, SIDE_STRING, key, 0, &target);
    crdt->stash.has_base = crdt->side_name.failed || mutate_key_rename(&base, &target) != VALUE_OK;
    return !crdt->stash.has_base;
}

void side_remove_group_indexes(struct crdt *crdt, const struct key *key)
{
    side_remove(crdt, SIDE_GROUPS, key);
    side_remove(crdt, SIDE_EXPOSED, key);
}

void side_remove_key(struct crdt *crdt, const struct key *key)
{
    side_remove(crdt, SIDE_STRING, key);
    side_remove(crdt, SIDE_EDITS, key);
    side_remove_group_indexes(crdt, key);
    for (unsigned tier = 0; tier < SIDE_TIERS; tier++) side_remove(crdt, SIDE_CELLS + tier, key);
}

/* ---- indexes ---- */

bool side_get_field(struct crdt *crdt, enum side_record record, const struct key *key, struct slice field,
                    struct slice *value)
{
    struct entry entry;
    struct hash_field found;
    if (!find(crdt, record, key, 0, &entry) || !hash_find(&entry.value, field, &found)) return false;
    *value = found.value;
    return true;
}

bool side_put_field(struct crdt *crdt, enum side_record record, const struct key *key, struct slice field,
                    struct slice value)
{
    struct entry entry;
    bool is_new;
    find(crdt, record, key, 0, &entry);
    if (value.len == 0) {
        if (entry.item) mutate_hash_remove(&entry, field, RECORD_DELETED);
        return true;
    }
    return !crdt->side_name.failed && mutate_hash_prepare(&entry, NULL, 0) == VALUE_OK &&
           mutate_hash_set(&entry, field, value, HASH_NO_DEADLINE, &is_new) == VALUE_OK;
}

void side_each_field(struct crdt *crdt, enum side_record record, const struct key *key,
                     side_field_visit *visit, void *context)
{
    struct entry entry;
    struct hash_iter iter;
    struct hash_field field;
    if (!find(crdt, record, key, 0, &entry)) return;
    for (hash_iter_begin(&iter, &entry.value); hash_iter_next(&iter, &field);)
        visit(context, field.field, field.value);
}

/* ---- cells ---- */

static struct slice append_field(struct crdt *crdt, enum item_type type, struct slice name)
{
    struct buffer *out = &crdt->side_name;
    if (out->failed || !buffer_room(out, 1 + name.len)) return SLICE("");
    const char *field = out->at;
    write_byte(out, type);
    buffer_append(out, name.ptr, name.len);
    return (struct slice){field, 1 + name.len};
}

struct slice side_field_of(struct crdt *crdt, enum item_type type, struct slice name)
{
    buffer_clear(&crdt->side_name);
    return append_field(crdt, type, name);
}

static bool find_field(const struct value *cells, struct slice field, struct slice *bytes)
{
    struct hash_field found;
    if (!hash_find(cells, field, &found)) return false;
    *bytes = found.value;
    return true;
}

bool side_find_in(struct crdt *crdt, const struct value *cells, enum item_type type, struct slice name,
                  struct slice *bytes)
{
    return find_field(cells, side_field_of(crdt, type, name), bytes);
}

bool side_get_cell(struct crdt *crdt, const struct key *key, enum side_tier tier, enum item_type type,
                   struct slice name, struct slice *bytes)
{
    struct entry entry;
    return find(crdt, SIDE_CELLS + tier, key, 1 + name.len, &entry) &&
           find_field(&entry.value, append_field(crdt, type, name), bytes);
}

enum side_before side_put_cell(struct crdt *crdt, const struct key *key, enum side_tier tier,
                               enum item_type type, struct slice name, struct slice bytes)
{
    struct entry entry;
    struct slice old;
    bool is_new;
    find(crdt, SIDE_CELLS + tier, key, 1 + name.len, &entry);
    const struct slice field = append_field(crdt, type, name);
    enum side_before before = SIDE_WAS_ABSENT;
    if (entry.item && find_field(&entry.value, field, &old))
        before = cell_bytes_have_entries(old) ? SIDE_HAD_ENTRIES : SIDE_HAD_NO_ENTRIES;
    if (bytes.len == 0) {
        if (before != SIDE_WAS_ABSENT) mutate_hash_remove(&entry, field, RECORD_DELETED);
        return before;
    }
    if (crdt->side_name.failed || mutate_hash_prepare(&entry, NULL, 0) != VALUE_OK) return SIDE_NO_MEMORY;
    return mutate_hash_set(&entry, field, bytes, HASH_NO_DEADLINE, &is_new) == VALUE_OK ? before
                                                                                        : SIDE_NO_MEMORY;
}

bool side_take_cells(struct crdt *crdt, const struct key *key, enum side_tier tier, struct kept_value *kept)
{
    struct entry entry;
    return find(crdt, SIDE_CELLS + tier, key, 0, &entry) && kept_take_key(kept, &entry, RECORD_DELETED);
}

struct cell_scan {
    side_cell_visit *visit;
    void *context;
    enum side_tier tier;
};

static void visit_cell(void *context, const struct hash_field *field)
{
    const struct cell_scan *scan = context;
    struct named_cell cell = {.type = (uint8_t)field->field.ptr[0],
                              .name = {field->field.ptr + 1, field->field.len - 1},
                              .bytes = field->value};
    scan->visit(scan->context, &cell, scan->tier);
}

void side_each_cell(struct crdt *crdt, const struct key *key, side_cell_visit *visit, void *context)
{
    for (unsigned tier = 0; tier < TIER_REMAINS; tier++) {
        struct entry entry;
        struct hash_iter iter;
        struct hash_field field;
        if (!find(crdt, SIDE_CELLS + tier, key, 0, &entry)) continue;
        for (hash_iter_begin(&iter, &entry.value); hash_iter_next(&iter, &field); crdt_count_cell(crdt))
            visit_cell(&(struct cell_scan){visit, context, tier}, &field);
    }
}

uint64_t side_scan_in(const struct value *cells, enum side_tier tier, uint64_t cursor, side_cell_visit *visit,
                      void *context)
{
    return hash_scan(cells, cursor, visit_cell, &(struct cell_scan){visit, context, tier});
}

uint64_t side_scan_cells(struct crdt *crdt, const struct key *key, enum side_tier tier, uint64_t cursor,
                         side_cell_visit *visit, void *context)
{
    struct entry entry;
    if (!find(crdt, SIDE_CELLS + tier, key, 0, &entry)) return 0;
    return side_scan_in(&entry.value, tier, cursor, visit, context);
}

/* ---- all notes ---- */

struct note_scan {
    crdt_visit *visit;
    void *context;
};

static void visit_note(void *context, struct entry *entry)
{
    const struct note_scan *scan = context;
    struct slice name = entry->key.name;
    if (name.ptr[0] == SIDE_NOTE)
        scan->visit(scan->context, entry->key.db, (struct slice){name.ptr + 1, name.len - 1});
}

uint64_t side_scan_notes(struct crdt *crdt, uint8_t db, uint64_t cursor, crdt_visit *visit, void *context)
{
    follow_holder(crdt);
    return partition_scan(&crdt->side, db, cursor, visit_note, &(struct note_scan){visit, context});
}

static void uncount_note(void *context, uint8_t db, struct slice key)
{
    struct crdt *crdt = context;
    struct open_key k;
    key_open(&k, crdt, db, key);
    crdt->unsettled_keys -= k.is_unsettled;
}

/* The partition's keys of that database have gone already. */
void side_drop_db(struct crdt *crdt, uint8_t db)
{
    uint64_t cursor = 0;
    if (partition_keys(&crdt->side, db) == 0) return;
    do cursor = side_scan_notes(crdt, db, cursor, uncount_note, crdt);
    while (cursor);
    removed_drop_db(crdt, db);
    mutate_flush(&crdt->side, db);
}
