/* Records of lists become changes. See capture.c. An element's index is at hand here, so its metadata is
 * written directly: a search by position could not pass elements that have none yet. */
#include "crdt/partition/internal.h"

#include "types/list.h"

static struct slice position_at(const struct open_key *k, uint32_t index, struct position *position)
{
    return shown_list_position(list_get(&k->entry->value, index), position);
}

static bool is_fresh(const struct open_key *k, uint32_t index)
{
    struct position position;
    return position_dot(position_at(k, index, &position)) == 0;
}

/* The change has the element's cell, but this node's join needs only to clear other types. */
static void publish(struct open_key *k, struct change *change, uint32_t index, const struct cell *stored)
{
    capture_begin(k, change);
    k->skips_cell = true;
    capture_change(k, change, NULL);
    k->skips_cell = false;
    shown_annotate_list(k, index, change->name, stored);
}

void capture_list_element(struct open_key *k, uint32_t index, const struct position *position)
{
    struct slice name = position_name(position);
    struct cell left;
    cell_init(&left, k->crdt->origins);
    cell_add(&left, &(struct cell_entry){.kind = CELL_ELEMENT,
                                         .dot = position_dot(name),
                                         .value = list_get(&k->entry->value, index)});
    struct change change = {
        .dot = position_dot(name), .scope = CHANGE_ADDS, .type = ITEM_LIST, .name = name, .cell = &left};
    publish(k, &change, index, &left);
}

/* A push of several elements has put them all in before its first record. The innermost is the oldest. */
static void push(struct open_key *k, enum position_form end)
{
    uint32_t count = list_count(&k->entry->value);
    uint32_t fresh = 0;
    while (fresh < count && is_fresh(k, end == POSITION_HEAD ? fresh : count - 1 - fresh)) fresh++;
    for (; fresh > 0 && !k->failed; fresh--) {
        struct position position;
        position_at_end(&position, end, crdt_next_dot(k->crdt));
        capture_list_element(k, end == POSITION_HEAD ? fresh - 1 : count - fresh, &position);
    }
}

static void insert(struct open_key *k, int64_t index)
{
    struct position before;
    struct position after;
    struct position position;
    if (index == 0) {
        push(k, POSITION_HEAD);
    } else if (index < 0 || index == list_count(&k->entry->value) - 1) {
        push(k, POSITION_TAIL);
    } else if (position_between(&position, k->crdt->origins, position_at(k, (uint32_t)index - 1, &before),
                                position_at(k, (uint32_t)index + 1, &after), crdt_next_dot(k->crdt))) {
        capture_list_element(k, (uint32_t)index, &position);
    } else {
        capture_defer(k); /* all elements get new positions */
    }
}

static void set(struct open_key *k, uint32_t index, struct slice value)
{
    struct position position;
    struct cell left;
    struct cell stored;
    struct change change = {
        .dot = crdt_next_dot(k->crdt), .scope = CHANGE_ADDS, .type = ITEM_LIST, .cell = &left};
    const struct cell_entry entry = {.kind = CELL_VALUE, .dot = change.dot, .value = value};
    change.name = position_at(k, index, &position);
    cell_init(&left, k->crdt->origins);
    cell_init(&stored, k->crdt->origins);
    cell_add(&left, &entry);
    cell_add(&stored, &(struct cell_entry){.kind = CELL_ELEMENT, .dot = position_dot(change.name)});
    cell_add(&stored, &entry);
    publish(k, &change, index, &stored);
}

static void remove_range(struct open_key *k)
{
    const struct stash *stash = &k->crdt->stash;
    CHECK(capture_has_stash(k->crdt, &k->key, STASH_RANGE, SLICE("")));
    struct change change = {.dot = crdt_next_dot(k->crdt),
                            .scope = CHANGE_RANGE,
                            .type = ITEM_LIST,
                            .name = position_name(&stash->first),
                            .last = position_name(&stash->last)};
    capture_change(k, &change, NULL);
}

void capture_list(struct open_key *k, const struct record *record)
{
    int64_t index = record_arg_int(record, 0);
    switch (record->op) {
    case RECORD_LIST_INSERT: insert(k, index); break;
    case RECORD_LIST_SET: set(k, (uint32_t)index, record->args[1]); break;
    default: remove_range(k);
    }
}
