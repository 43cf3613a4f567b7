/* Digests of keys, and large keys in parts. See parts.h. */
#include "crdt/partition/large/parts.h"

#include "base/hash.h"
#include "base/mutant.h"
#include "crdt/partition/large/cell_index.h"
#include "crdt/partition/large/removed.h"

bool crdt_sends_parts(const struct crdt *crdt)
{
    return crdt->node->sends_parts;
}

struct key_size crdt_key_size(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct open_key k;
    struct key_size size = {0};
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    if (key_goes_in_parts(&k))
        size = (struct key_size){1 + key_live_cells(&k) + k.note.cells[TIER_REMAINS] + removed_count(&k),
                                 k.note.is_behind};
    crdt_leave(crdt, before);
    return size;
}

/* ---- ranges ---- */

static uint32_t range_of(uint64_t hash, unsigned depth)
{
    return (uint32_t)(hash >> 32 >> (32 - depth));
}

/* ---- digests ---- */

struct digesting {
    uint64_t seed, *sums;
    unsigned depth;
};

static bool digest_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    const struct digesting *digesting = context;
    const uint64_t hash = cell_name_hash(cell->origins, digesting->seed, type, name);
    digesting->sums[range_of(hash, digesting->depth)] += cell_digest(cell, hash);
    return false;
}

/* Of what belongs to no cell. */
static uint64_t digest_head(struct open_key *k, uint64_t seed)
{
    struct crdt *crdt = k->crdt;
    if (key_is_gone(k)) return 0; /* the queue travels by itself */
    const uint64_t sum = MUTANT(digest_ignores_ttl) ? 0 : expiry_digest(crdt->origins, k->expiry, seed);
    if (!k->note.is_behind) return sum;
    buffer_clear(&crdt->encoded);
    vector_write(&crdt->key_behind, &crdt->encoded);
    k->failed |= crdt->encoded.failed;
    const uint64_t behind = vector_digest(crdt->origins, buffer_contents(&crdt->encoded));
    return sum + hash_bytes(&behind, sizeof behind, seed);
}

bool crdt_digest_some(struct crdt *crdt, uint8_t db, struct slice key, struct key_cursor *cursor,
                      unsigned *work, unsigned depth, uint64_t *sums)
{
    struct open_key k;
    struct digesting digesting = {hash_bytes(key.ptr, key.len, db), sums, depth};
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    const bool has_more = cells_some(&k, CELLS_ALL, cursor, work, digest_cell, &digesting);
    if (!has_more) sums[0] += digest_head(&k, digesting.seed);
    crdt_leave(crdt, before);
    /* Without memory the key differs from everybody's, so that it is compared again. */
    for (uint32_t range = 0; k.failed && range < 1U << depth; range++)
        sums[range] +=
            hash_bytes(&crdt->origins->ids[crdt->node->self], sizeof(uint64_t), digesting.seed) | 1;
    return has_more;
}

uint64_t crdt_digest(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct key_cursor cursor = {0};
    uint64_t sum = 0;
    while (crdt_digest_some(crdt, db, key, &cursor, &(unsigned){LIMIT(pause_cells)}, 0, &sum))
        crdt_offer_pause(crdt);
    return sum;
}

/* ---- export ---- */

struct choosing {
    struct cell_choice choice;
    uint64_t seed;
    struct buffer *out;
};

static bool export_if_chosen(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    const struct choosing *choosing = context;
    const struct cell_choice *choice = &choosing->choice;
    struct cell empty;
    if (choice->ranges) {
        const uint32_t range =
            range_of(cell_name_hash(cell->origins, choosing->seed, type, name), choice->depth);
        if (!(choice->ranges[range / 8] >> range % 8 & 1)) return false;
    }
    cell_init(&empty, cell->origins);
    named_cell_write(type, name, choice->are_empty ? &empty : cell, choosing->out);
    return false;
}

bool crdt_export_cells(struct crdt *crdt, uint8_t db, struct slice key, struct key_cursor *cursor,
                       unsigned *work, struct cell_choice choice, struct buffer *cells)
{
    struct open_key k;
    struct choosing choosing = {choice, hash_bytes(key.ptr, key.len, db), cells};
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    const bool has_more = cells_some(&k, CELLS_ALL, cursor, work, export_if_chosen, &choosing);
    cells->failed |= k.failed;
    crdt_leave(crdt, before);
    return has_more;
}

static void export_cell(struct open_key *k, enum item_type type, struct slice name, struct buffer *cells)
{
    struct shown shown;
    struct cell cell;
    cell_init(&cell, k->crdt->origins);
    cells_get(k, type, name, &cell, &shown);
    named_cell_write(type, name, &cell, cells);
    cell_free(&cell);
}

void crdt_export_cell(struct crdt *crdt, uint8_t db, struct slice key, struct cell_name name,
                      struct buffer *cells)
{
    struct open_key k;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    export_cell(&k, name.type, name.name, cells);
    if (name.type == ITEM_STRING) export_cell(&k, ITEM_STREAM, SLICE(""), cells);
    cells->failed |= k.failed;
    crdt_leave(crdt, before);
}

void crdt_export_part(struct crdt *crdt, uint8_t db, struct slice key, enum part_place place,
                      struct slice cells, struct buffer *out)
{
    static const uint8_t flags[] = {
        [PART_MORE] = KEY_PART, [PART_FIRST] = KEY_PART | KEY_FIRST, [PART_LAST] = KEY_PART | KEY_LAST};
    struct open_key k;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    key_message_write_head(&k, flags[place], out);
    buffer_append(out, cells.ptr, cells.len);
    crdt_leave(crdt, before);
}

bool crdt_is_part(struct slice message)
{
    return key_message_of(message).flags & KEY_PART;
}

bool crdt_part_continues(struct slice message)
{
    return (key_message_of(message).flags & (KEY_PART | KEY_FIRST)) == KEY_PART;
}

/* ---- joining ---- */

void key_parts_add(struct key_parts *parts, struct crdt *crdt, struct slice message)
{
    const struct slice cells = key_message_of(message).cells;
    parts->is_whole |= !crdt_part_continues(message);
    buffer_truncate(&parts->head, 0);
    buffer_append(&parts->head, message.ptr, message.len - cells.len);
    buffer_append(&parts->cells, cells.ptr, cells.len);
    if (cells.len) crdt_offer_pause(crdt);
}

/* Appends the last version of each cell to the head. False: no memory. */
static bool assemble(struct key_parts *parts, struct crdt *crdt)
{
    struct buffer *out = &parts->head;
    struct cell_index index;
    struct named_cell named;
    struct named_cell last;
    bool has_entries = false;
    if (out->failed || parts->cells.failed || !buffer_room(out, buffer_len(&parts->cells)) ||
        !cell_index_build(&index, crdt, buffer_contents(&parts->cells)))
        return false;
    struct reader reader = reader_of(index.cells);
    for (const uint8_t *start = reader.at; named_cell_next(&reader, &named); start = reader.at) {
        crdt_count_cell(crdt);
        CHECK(cell_index_find(&index, named.type, named.name, &last));
        if (last.bytes.ptr != named.bytes.ptr || (parts->is_whole && named.bytes.len == 0)) continue;
        has_entries |= cell_bytes_have_entries(named.bytes);
        buffer_append(out, start, (size_t)(reader.at - start));
    }
    cell_index_free(&index);
    key_message_finish(out, 0, parts->is_whole, has_entries);
    return true;
}

void key_parts_join(struct key_parts *parts, struct crdt *crdt, uint8_t db, struct slice key)
{
    const struct applying before = crdt_enter(crdt);
    const bool works = assemble(parts, crdt);
    crdt_leave(crdt, before);
    buffer_free(&parts->cells);
    if (works)
        crdt_repair_key(crdt, buffer_contents(&parts->head));
    else
        repair_lose_key(crdt, db, key);
    buffer_free(&parts->head);
}
