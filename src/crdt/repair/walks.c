/* See walks.h. */
#include "crdt/repair/walks.h"

#include <stdlib.h>

#include "base/mutant.h"

#define SLICE_CELLS 256U
#define NAMES_BYTES 4096U
#define LATE_WALKS_MAX                                                                                       \
    8U /* then they are not sliced, so that the round ends even if keys keep being replaced */

static void destroy(struct key_walk *walk)
{
    ranges_free(&walk->ranges);
    free(walk->sums);
    free(walk);
}

struct key_walk *key_walks_add(struct key_walks *walks, enum key_walk_kind kind, struct repair_key key,
                               const unsigned *depth)
{
    struct key_walk *walk = calloc(1, sizeof *walk + key.name.len);
    if (walk && kind == WALK_DIGESTS) walk->sums = calloc((size_t)1 << *depth, sizeof *walk->sums);
    if (!walk || (kind == WALK_DIGESTS && !walk->sums) || (depth && !ranges_reset(&walk->ranges, *depth))) {
        if (walk) destroy(walk);
        walks->failed = true;
        return NULL;
    }
    walk->kind = kind;
    walk->key = (struct repair_key){key.db, {memcpy(walk->name, key.name.ptr, key.name.len), key.name.len}};
    *(walks->first ? &walks->last->next : &walks->first) = walk;
    walks->last = walk;
    return walk;
}

void key_walks_free(struct key_walks *walks)
{
    for (struct key_walk *next; walks->first; walks->first = next) {
        next = walks->first->next;
        destroy(walks->first);
    }
    buffer_free(&walks->names);
    buffer_free(&walks->cells);
}

/* ---- keys and changed cells ---- */

static size_t send_whole(struct key_walks *walks, struct repair_key key)
{
    if (!walks->has_parts || !crdt_key_size(walks->crdt, key.db, key.name).cells)
        return walks->owner->send_key(walks->context, key);
    for (const struct key_walk *each = walks->first; each; each = each->next)
        if (!each->ranges.bits && each->cursor.stage == KEY_AT_START && repair_key_equal(each->key, key))
            return 0;
    key_walks_add(walks, WALK_CELLS, key, NULL);
    return 0;
}

static size_t send_cells(struct key_walks *walks, struct repair_key key, enum part_place place)
{
    walks->failed |= walks->cells.failed;
    const size_t sent = walks->owner->send_part(walks->context, key, place, buffer_contents(&walks->cells));
    buffer_clear(&walks->cells);
    return sent;
}

static size_t send_named(struct key_walks *walks)
{
    struct reader reader = reader_of(buffer_contents(&walks->names));
    walks->failed |= walks->names.failed;
    if (!reader_has_more(&reader) || walks->failed) return 0;
    const struct repair_key key = repair_key_read(&reader);
    const struct key_size size = crdt_key_size(walks->crdt, key.db, key.name);
    const bool has_cells = size.cells && !size.is_behind;
    while (has_cells && reader_has_more(&reader))
        crdt_export_cell(walks->crdt, key.db, key.name, cell_name_read(&reader), &walks->cells);
    const size_t sent = has_cells ? send_cells(walks, key, PART_MORE) : send_whole(walks, key);
    buffer_clear(&walks->names);
    return sent;
}

size_t key_walks_send(void *context, struct repair_key key, const struct cell_name *cell)
{
    struct key_walks *walks = context;
    struct reader reader = reader_of(buffer_contents(&walks->names));
    size_t sent = 0;
    DCHECK(walks->names.begin || !walks->names.end);
    if (!cell) return send_whole(walks, key);
    if (MUTANT(changed_cell_is_not_sent)) return 0;
    if (buffer_len(&walks->names) > NAMES_BYTES || !repair_key_equal(repair_key_read(&reader), key))
        sent = send_named(walks);
    if (buffer_len(&walks->names) == 0) repair_key_write(key, &walks->names);
    cell_name_write(*cell, &walks->names);
    return sent;
}

/* ---- walks ---- */

/* True: there is more. The last part of some ranges is sent in any case, for the key's head. */
static bool walk_slice(struct key_walks *walks, struct key_walk *walk, unsigned *work)
{
    const struct repair_key key = walk->key;
    const struct cell_choice choice = {walk->ranges.bits, walk->ranges.depth, walk->kind == WALK_NAMES};
    const bool is_first = !walk->ranges.bits && walk->cursor.stage == KEY_AT_START;
    if (walk->kind == WALK_DIGESTS)
        return crdt_digest_some(walks->crdt, key.db, key.name, &walk->cursor, work, choice.depth, walk->sums);
    const bool has_more =
        crdt_export_cells(walks->crdt, key.db, key.name, &walk->cursor, work, choice, &walks->cells);
    if (is_first || !has_more || buffer_len(&walks->cells) || walks->cells.failed)
        send_cells(walks, key, is_first ? PART_FIRST : PART_MORE);
    return has_more;
}

bool key_walks_run(struct key_walks *walks, unsigned *work)
{
    send_named(walks);
    for (struct key_walk *walk; (walk = walks->first) && *work > 0 && !walks->failed;) {
        const unsigned given = *work < SLICE_CELLS ? *work : SLICE_CELLS;
        unsigned left = given;
        const bool has_more = walk_slice(walks, walk, &left);
        *work -= given - left;
        if (has_more) continue;
        walks->first = walk->next;
        if (walks->owner->end_walk) walks->owner->end_walk(walks->context, walk);
        destroy(walk);
    }
    return !walks->first;
}

bool key_walks_drain(struct key_walks *walks, struct dirty_set *dirty, unsigned work)
{
    if (walks->first) {
        dirty_relieve(dirty, key_walks_send, walks);
        if (!key_walks_run(walks, &work)) return false;
    }
    const bool is_empty = dirty_drain(dirty, work, key_walks_send, walks);
    send_named(walks);
    walks->late_walks += walks->first != NULL;
    while (walks->late_walks > LATE_WALKS_MAX && !walks->failed &&
           !key_walks_run(walks, &(unsigned){SLICE_CELLS}))
        crdt_offer_pause(walks->crdt);
    return is_empty && !walks->first;
}
