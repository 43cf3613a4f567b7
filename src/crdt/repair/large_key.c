/* See large_key.h. */
#include "crdt/repair/large_key.h"

#include "base/mark.h"
#include "crdt/partition/large/parts.h"
#include "crdt/partition/observe.h"

#define WALK_CELLS 256U

/* ---- at once ---- */

static bool join_at_once(struct crdt *crdt, struct spool *spool)
{
    struct key_parts parts = {0};
    struct slice message;
    CHECK(spool->key.parts > 0);
    for (size_t part = 0; part < spool->key.parts; part++) {
        if (!spool_read_part(spool, part, &message)) {
            buffer_free(&parts.head);
            buffer_free(&parts.cells);
            return false;
        }
        key_parts_add(&parts, crdt, message);
        spool_release_parts(spool, part + 1);
    }
    const struct key_message newest = key_message_of(message);
    key_parts_join(&parts, crdt, newest.db, newest.key);
    return true;
}

/* ---- in slices ---- */

struct slicing {
    struct crdt *crdt;
    struct spool *spool;
    struct key_message head; /* of the newest part; it points into `head_bytes` */
    struct buffer head_bytes, slice, last_cells;
    struct repeats repeats;
    uint32_t next_index; /* in `repeats` */
    bool is_whole;       /* the source has sent all its cells */
    bool has_entries;    /* in the cells that were joined */
    bool has_seen_entry; /* one of these is covered by this node's vector */
    bool lacks_memory, is_unreadable;
};

static bool goes_on(const struct slicing *slicing)
{
    return !slicing->lacks_memory && !slicing->is_unreadable;
}

static struct repeat_id id_of(const struct slicing *slicing, const struct named_cell *cell)
{
    return repeat_id_of(cell->name, slicing->spool->seed + cell->type);
}

static void begin_slice(struct slicing *slicing)
{
    buffer_append(&slicing->slice, slicing->head_bytes.begin, buffer_len(&slicing->head_bytes));
}

static void add_cell(struct slicing *slicing, const struct named_cell *cell)
{
    const bool comes_last =
        cell->type == ITEM_STREAM && (cell->name.len == 0 || cell->name.ptr[0] != STREAM_TAG_ENTRY);
    struct buffer *out = comes_last ? &slicing->last_cells : &slicing->slice;
    if (!comes_last && buffer_len(out) == 0) begin_slice(slicing);
    write_byte(out, cell->type);
    write_string(out, cell->name);
    write_string(out, cell->bytes);
}

static void set_flags(struct slicing *slicing, unsigned flags)
{
    const struct slice key = slicing->head.key;
    slicing->head_bytes.begin[key.ptr + key.len - slicing->head_bytes.begin] = (char)flags;
}

static void join_slice(struct slicing *slicing)
{
    struct crdt *crdt = slicing->crdt;
    slicing->lacks_memory |= slicing->slice.failed || slicing->last_cells.failed;
    if (buffer_len(&slicing->slice) && goes_on(slicing)) {
        const struct slice slice = buffer_contents(&slicing->slice);
        const struct applying before = crdt_enter(crdt);
        slicing->has_seen_entry =
            slicing->has_seen_entry || evicted_covers_any(crdt, &crdt->seen, key_message_of(slice).cells);
        crdt_leave(crdt, before);
        crdt_repair_key(crdt, slice);
    }
    buffer_clear(&slicing->slice);
}

static void count_cell(struct slicing *slicing, const struct named_cell *cell)
{
    slicing->lacks_memory |= !repeats_count(&slicing->repeats, id_of(slicing, cell));
}

static void see_cell(struct slicing *slicing, const struct named_cell *cell)
{
    repeats_see(&slicing->repeats, id_of(slicing, cell));
}

static void add_if_last_version(struct slicing *slicing, const struct named_cell *cell)
{
    if (repeats_is_replaced(&slicing->repeats, slicing->next_index++)) return;
    slicing->has_entries |= cell_bytes_have_entries(cell->bytes);
    add_cell(slicing, cell);
}

static void visit_part(struct slicing *slicing, size_t part,
                       void (*visit)(struct slicing *slicing, const struct named_cell *cell))
{
    struct slice message;
    struct named_cell cell;
    slicing->is_unreadable |= !spool_read_part(slicing->spool, part, &message);
    if (slicing->is_unreadable) return;
    slicing->is_whole |= !crdt_part_continues(message);
    for (struct reader reader = reader_of(key_message_of(message).cells); named_cell_next(&reader, &cell);)
        visit(slicing, &cell);
    crdt_offer_pause(slicing->crdt);
}

static void visit_all(struct slicing *slicing,
                      void (*visit)(struct slicing *slicing, const struct named_cell *cell))
{
    for (size_t part = 0; part < slicing->spool->key.parts && goes_on(slicing); part++)
        visit_part(slicing, part, visit);
}

/* Those of the present pass's share. A cell that the walk repeats is joined twice, which changes nothing. */
static void join_cells_that_source_lacks(struct slicing *slicing)
{
    struct key_cursor cursor = {0};
    struct buffer names = {0};
    struct named_cell cell;
    for (bool has_more = true; has_more && goes_on(slicing); buffer_clear(&names)) {
        has_more =
            crdt_export_cells(slicing->crdt, slicing->head.db, slicing->head.key, &cursor,
                              &(unsigned){WALK_CELLS}, (struct cell_choice){.are_empty = true}, &names);
        slicing->lacks_memory |= names.failed;
        if (names.failed) break;
        for (struct reader reader = reader_of(buffer_contents(&names)); named_cell_next(&reader, &cell);)
            if (repeats_pass_lacks(&slicing->repeats, id_of(slicing, &cell))) add_cell(slicing, &cell);
        join_slice(slicing);
        crdt_offer_pause(slicing->crdt);
    }
    buffer_free(&names);
}

/* Removals come first, so that a value that was replaced is not held beside its successor. */
static void join_cells(struct slicing *slicing, bool had_entries)
{
    set_flags(slicing, (slicing->head.flags & ~(unsigned)KEY_LAST) | KEY_UNFINISHED);
    visit_all(slicing, count_cell);
    slicing->lacks_memory = slicing->lacks_memory || !repeats_begin(&slicing->repeats);
    while (goes_on(slicing) && repeats_has_pass(&slicing->repeats)) {
        visit_all(slicing, see_cell);
        if (slicing->is_whole && had_entries) join_cells_that_source_lacks(slicing);
        if (goes_on(slicing)) repeats_end_pass(&slicing->repeats);
    }
    for (size_t part = 0; part < slicing->spool->key.parts && goes_on(slicing); part++) {
        visit_part(slicing, part, add_if_last_version);
        spool_release_parts(slicing->spool, part + 1);
        join_slice(slicing);
    }
}

/* As in key_message_finish(), a removed value may turn out to have left nothing. */
static void finish_key(struct slicing *slicing)
{
    const bool is_emptied = slicing->is_whole && !slicing->has_entries;
    set_flags(slicing,
              (slicing->head.flags & ~(unsigned)KEY_UNFINISHED) | KEY_LAST | (is_emptied ? KEY_EMPTIED : 0));
    begin_slice(slicing);
    buffer_append(&slicing->slice, slicing->last_cells.begin, buffer_len(&slicing->last_cells));
    buffer_free(&slicing->last_cells);
    join_slice(slicing);
}

/* False: the spool could not be read. */
static bool join_in_slices(struct slicing *slicing, bool had_entries)
{
    struct crdt *crdt = slicing->crdt;
    const struct key_message *head = &slicing->head;
    const bool has_events = events_are_on(crdt);
    struct events_before events;
    struct open_key k;
    MARK("repair.key_in_slices");
    struct applying before = crdt_enter(crdt);
    if (has_events) events_look(crdt, head->db, head->key, NULL, &events);
    crdt_leave(crdt, before);
    join_cells(slicing, had_entries);
    finish_key(slicing);
    if (slicing->is_unreadable) return false;
    if (slicing->lacks_memory) repair_lose_key(crdt, head->db, head->key);
    before = crdt_enter(crdt);
    key_open(&k, crdt, head->db, head->key);
    if (slicing->has_seen_entry && repair_may_log_compaction(&k)) durable_log_compaction(&k);
    if (has_events) events_of_repair(crdt, head->db, head->key, &events);
    crdt_leave(crdt, before);
    return true;
}

/* Does each cell's join depend on nothing but that cell and the two vectors? */
static bool is_free_of_doubt(struct crdt *crdt, const struct key_message *theirs, bool *has_entries)
{
    struct open_key k;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, theirs->db, theirs->key);
    *has_entries = key_has_entries(&k);
    const bool is_doubtful_here =
        k.note.is_behind || (key_is_absent(&k) && evicted_any(&crdt->missing, theirs->db));
    crdt_leave(crdt, before);
    return !is_doubtful_here && (theirs->flags & (KEY_HAS_ENTRIES | KEY_BEHIND)) == KEY_HAS_ENTRIES;
}

bool large_key_join(struct crdt *crdt, struct spool *spool, struct slice newest)
{
    /* A megabyte, and almost nothing where tests lower `large_cells`. */
    const uint64_t at_once_bytes = (uint64_t)crdt->node->large_cells * crdt->node->large_cells;
    const struct key_message theirs = key_message_of(newest);
    struct slicing slicing = {.crdt = crdt, .spool = spool};
    bool has_entries;
    if (spool->key.bytes <= at_once_bytes || !crdt_reserve(crdt) ||
        !is_free_of_doubt(crdt, &theirs, &has_entries))
        return join_at_once(crdt, spool);
    buffer_append(&slicing.head_bytes, newest.ptr, newest.len - theirs.cells.len);
    if (slicing.head_bytes.failed) return join_at_once(crdt, spool);
    slicing.head = key_message_of(buffer_contents(&slicing.head_bytes));
    const bool is_read = join_in_slices(&slicing, has_entries);
    repeats_free(&slicing.repeats);
    buffer_free(&slicing.slice);
    buffer_free(&slicing.head_bytes);
    return is_read;
}
