/* See age.h. */
#include "crdt/partition/age.h"

#include "crdt/partition/internal.h"

struct newest {
    uint16_t self;
    int64_t ms;
};

static void note_dot(struct newest *newest, uint64_t dot)
{
    if (dot && dot_alias(dot) != newest->self && dot_ms(dot) > newest->ms) newest->ms = dot_ms(dot);
}

static bool note_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    for (uint32_t i = 0; i < cell->count; i++) note_dot(context, cell->entries[i].dot);
    return false;
}

int64_t crdt_peer_write_ms(struct crdt *crdt, uint8_t db, struct slice key, enum item_type type,
                           struct slice element)
{
    struct newest newest = {.self = crdt->self};
    struct open_key k;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    if (type == ITEM_STRING) {
        cells_each(&k, CELLS_ALL, note_cell, &newest);
    } else {
        struct cell cell;
        struct shown shown;
        cell_init(&cell, crdt->origins);
        cells_get(&k, type, element, &cell, &shown);
        note_cell(&newest, type, element, &cell);
        cell_free(&cell);
    }
    crdt_leave(crdt, before);
    return newest.ms;
}

int64_t crdt_peer_expiry_ms(struct crdt *crdt, uint8_t db, struct slice key)
{
    struct newest newest = {.self = crdt->self};
    struct open_key k;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, db, key);
    note_dot(&newest, k.expiry.dot);
    crdt_leave(crdt, before);
    return newest.ms;
}
