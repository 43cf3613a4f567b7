/* The side table: a second partition, which no client sees. A key has up to five records there, named by a
 * letter and the key, in the key's database:
 *
 *     SIDE_NOTE     a string: struct key_note (key.c)
 *     SIDE_STRING   a string: the string's cell, to which an edit can be appended
 *     SIDE_CELLS    a hash: type and name of a cell -> a byte of status and the cell
 *     SIDE_EDITS    a hash: an index of the string's edits (edits.c)
 *     SIDE_GROUPS   a hash: the names of the hidden pending cells of consumer groups (stream/group.c)
 *
 * The indexes follow from the cells, and are neither stored nor sent. */
#include "crdt/partition/internal.h"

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

void side_remove_key(struct crdt *crdt, const struct key *key)
{
    static const enum side_record records[] = {SIDE_STRING, SIDE_CELLS, SIDE_EDITS, SIDE_GROUPS};
    for (size_t i = 0; i < ARRAY_LEN(records); i++) side_remove(crdt, records[i], key);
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

static struct slice find_cells(struct crdt *crdt, const struct key *key, enum item_type type,
                               struct slice name, struct entry *entry)
{
    find(crdt, SIDE_CELLS, key, 1 + name.len, entry);
    if (crdt->side_name.failed) return SLICE("");
    const char *field = crdt->side_name.at;
    write_byte(&crdt->side_name, type);
    buffer_append(&crdt->side_name, name.ptr, name.len);
    return (struct slice){field, 1 + name.len};
}

unsigned side_get_cell(struct crdt *crdt, const struct key *key, enum item_type type, struct slice name,
                       struct slice *bytes)
{
    struct entry entry;
    struct hash_field found;
    struct slice field = find_cells(crdt, key, type, name, &entry);
    if (!entry.item || !hash_find(&entry.value, field, &found)) return 0;
    *bytes = (struct slice){found.value.ptr + 1, found.value.len - 1};
    return (uint8_t)found.value.ptr[0];
}

int side_put_cell(struct crdt *crdt, const struct key *key, enum item_type type, struct slice name,
                  struct slice stored)
{
    struct entry entry;
    struct hash_field found;
    bool is_new;
    struct slice field = find_cells(crdt, key, type, name, &entry);
    int status = entry.item && hash_find(&entry.value, field, &found) ? (uint8_t)found.value.ptr[0] : 0;
    if (stored.len == 0) {
        if (status) mutate_hash_remove(&entry, field, RECORD_DELETED);
        return status;
    }
    if (crdt->side_name.failed || mutate_hash_prepare(&entry, NULL, 0) != VALUE_OK) return -1;
    return mutate_hash_set(&entry, field, stored, HASH_NO_DEADLINE, &is_new) == VALUE_OK ? status : -1;
}

struct cell_scan {
    side_cell_visit *visit;
    void *context;
};

static void visit_cell(void *context, const struct hash_field *field)
{
    const struct cell_scan *scan = context;
    struct named_cell cell = {.type = (uint8_t)field->field.ptr[0],
                              .name = {field->field.ptr + 1, field->field.len - 1},
                              .bytes = {field->value.ptr + 1, field->value.len - 1}};
    scan->visit(scan->context, &cell, (uint8_t)field->value.ptr[0]);
}

void side_each_cell(struct crdt *crdt, const struct key *key, side_cell_visit *visit, void *context)
{
    struct entry entry;
    struct hash_iter iter;
    struct hash_field field;
    if (!find(crdt, SIDE_CELLS, key, 0, &entry)) return;
    for (hash_iter_begin(&iter, &entry.value); hash_iter_next(&iter, &field);)
        visit_cell(&(struct cell_scan){visit, context}, &field);
}

uint64_t side_scan_cells(struct crdt *crdt, const struct key *key, uint64_t cursor, side_cell_visit *visit,
                         void *context)
{
    struct entry entry;
    if (!find(crdt, SIDE_CELLS, key, 0, &entry)) return 0;
    return hash_scan(&entry.value, cursor, visit_cell, &(struct cell_scan){visit, context});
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
    mutate_flush(&crdt->side, db);
}
