/* This node's commands on consumer groups become changes. A record says which entries it is about, and the
 * stream says what has become of them. See group.h. */
#include "crdt/partition/stream/group.h"

#include "store/mutate/mutate_group.h"

#define REWRITE_ENTRIES 256U /* pending entries in one change of a stream that is written anew */

/* A change to one group, while it is put together. */
struct group_change {
    struct open_group g;
    uint64_t dot;
    struct buffer cells, payload;
    struct buffer lineage, position, history, former;
    struct stream_id last_id;
    struct stream_id passed; /* the highest ID that has moved the position */
    bool has_progress;
};

static void begin(struct group_change *c, struct open_key *k, struct slice name)
{
    *c = (struct group_change){.dot = crdt_next_dot(k->crdt)};
    group_open(&c->g, k, name);
    group_write_lineage(&c->g.cells, &c->lineage);
    group_merge_progress(&c->g.cells, &c->position, &c->history);
    c->last_id = group_last_id(&c->g.cells);
}

/* The cell is left with what `kept` has, and with `entry` unless that is NULL. */
static void replace_cell(struct group_change *c, enum group_tag tag, struct slice rest, struct cell *kept,
                         struct group_entry *entry)
{
    struct cell none;
    cell_init(&none, c->g.k->crdt->origins);
    struct cell *left = kept ? kept : &none;
    if (entry) {
        entry->lineage = tag == GROUP_CREATIONS ? SLICE("") : buffer_contents(&c->lineage);
        buffer_clear(&c->payload);
        group_entry_write(tag, entry, &c->payload);
        c->cells.failed |= c->payload.failed;
        cell_add(left, &(struct cell_entry){
                           .kind = CELL_GROUP, .dot = c->dot, .value = buffer_contents(&c->payload)});
    }
    named_cell_write(ITEM_STREAM, group_cell_name(&c->g, tag, rest), left, &c->cells);
}

/* The change names the first of the cells. */
static void commit(struct open_key *k, uint64_t dot, struct slice cells)
{
    struct reader reader = reader_of(cells);
    struct named_cell first;
    struct cell cell;
    if (!named_cell_next(&reader, &first)) return;
    cell_init(&cell, k->crdt->origins);
    cell_decode(&cell, first.bytes, NULL);
    struct change change = {.dot = dot,
                            .scope = CHANGE_CELLS,
                            .type = ITEM_STREAM,
                            .name = first.name,
                            .cell = &cell,
                            .more = read_rest(&reader)};
    k->failed |= cell.failed;
    if (!k->failed) capture_change(k, &change, NULL);
    cell_free(&cell);
}

static void end(struct group_change *c)
{
    struct open_key *k = c->g.k;
    struct buffer *const buffers[] = {&c->cells,    &c->payload, &c->lineage,
                                      &c->position, &c->history, &c->former};
    for (size_t i = 0; i < ARRAY_LEN(buffers); i++) k->failed |= buffers[i]->failed;
    group_close(&c->g);
    if (!k->failed) commit(k, c->dot, buffer_contents(&c->cells));
    for (size_t i = 0; i < ARRAY_LEN(buffers); i++) buffer_free(buffers[i]);
}

/* ---- progress ---- */

static void remove_if_acknowledged(void *context, struct slice cell_name, struct slice unused)
{
    struct group_change *c = context;
    struct group_cell_name name;
    struct group_entry shown;
    struct cell cell;
    if (!group_cell_name_read(cell_name, &name) || !slice_equal(name.group, c->g.name)) return;
    group_get_cell(&c->g, GROUP_PENDING, name.rest, &cell);
    if (!group_show_pending(&c->g.cells, &cell, &shown))
        replace_cell(c, GROUP_PENDING, name.rest, NULL, NULL);
    cell_free(&cell);
}

/* The new progress replaces those that tell which concurrent deliveries were acknowledged. So these go. */
static void begin_progress(struct group_change *c)
{
    struct open_key *k = c->g.k;
    if (c->has_progress) return;
    c->has_progress = true;
    marks_raise(&c->history, mark_of(k->crdt->origins, c->dot));
    if (group_is_contested(&c->g.cells))
        side_each_field(k->crdt, SIDE_GROUPS, &k->key, remove_if_acknowledged, c);
}

/* A claim repeats the first deliveries, and replaces earlier claims. */
static void keep_first_deliveries(struct cell *cell)
{
    for (uint32_t i = cell->count; i-- > 0;) {
        struct group_entry each;
        if (!group_entry_read(GROUP_PENDING, cell->entries[i].value, &each) || each.is_claim)
            cell_remove(cell, i);
    }
}

static void pass_entry(struct group_change *c, struct stream_id id, struct mark added)
{
    if (stream_id_compare(id, c->last_id) > 0) c->last_id = id;
    if (group_has_delivered(&c->g.cells, added)) return;
    marks_raise(&c->position, added);
    if (stream_id_compare(id, c->passed) > 0) c->passed = id;
}

/* The entry is pending as the stream says, or no more. Ahead of the group's last ID, it is still to be
 * delivered. */
static void add_entry(struct group_change *c, const struct stream_group *group, struct stream_id id)
{
    const struct value *stream = &c->g.k->entry->value;
    const struct stream_pending *pending = stream_pending_find(stream, group, id);
    uint8_t id_bytes[STREAM_ID_BYTES];
    const struct slice rest = {(const char *)id_bytes, sizeof id_bytes};
    struct group_entry entry = {.added = group_entry_added(c->g.k, id)};
    struct group_entry old;
    struct cell cell;
    begin_progress(c);
    if (stream_id_compare(id, group->last_id) <= 0) pass_entry(c, id, entry.added);
    stream_id_put(id_bytes, id);
    if (!pending) {
        replace_cell(c, GROUP_PENDING, rest, NULL, NULL);
        return;
    }
    group_get_cell(&c->g, GROUP_PENDING, rest, &cell);
    entry.consumer = stream_consumer_name(stream_pending_consumer(stream, pending));
    /* Nobody's claim would lose to the delivery that an overtaken entry still has. */
    entry.is_claim =
        !slice_equal(entry.consumer, STREAM_NOBODY) && group_show_pending(&c->g.cells, &cell, &old);
    if (entry.is_claim && !entry.added.time) entry.added = old.added;
    entry.delivered_ms = pending->delivered_ms;
    entry.deliveries = pending->deliveries;
    keep_first_deliveries(&cell);
    replace_cell(c, GROUP_PENDING, rest, entry.is_claim ? &cell : NULL, &entry);
    cell_free(&cell);
}

/* XCLAIM and XACK can take a late entry out of turn. Those that the position passes with it stay late only
 * with a cell that says so. */
static void add_passed_entries(struct group_change *c, const struct stream_group *group)
{
    const struct value *stream = &c->g.k->entry->value;
    const struct stream_consumer *nobody = stream_consumer_find(stream, group, STREAM_NOBODY);
    uint32_t end = nobody ? stream_pending_lower(stream, &nobody->pending, c->passed) : 0;
    for (uint32_t rank = 0; rank < end; rank++) {
        struct stream_id id = stream_pending_id(stream_pending_at(stream, &nobody->pending, rank));
        struct mark added = group_entry_added(c->g.k, id);
        if (marks_cover(buffer_contents(&c->position), added) && !group_has_delivered(&c->g.cells, added))
            add_entry(c, group, id);
    }
}

static void end_progress(struct group_change *c, const struct stream_group *group)
{
    if (!c->has_progress) return;
    add_passed_entries(c, group);
    group_merge_former(&c->g.cells, buffer_contents(&c->lineage), &c->former);
    struct group_entry progress = {.last_id = c->last_id,
                                   .position = buffer_contents(&c->position),
                                   .history = buffer_contents(&c->history),
                                   .former = buffer_contents(&c->former)};
    replace_cell(c, GROUP_PROGRESS, SLICE(""), NULL, &progress);
}

static void add_consumer(struct group_change *c, const struct stream_consumer *consumer)
{
    struct group_entry times = {.seen_ms = consumer->seen_ms, .active_ms = consumer->active_ms};
    struct slice name = stream_consumer_name(consumer);
    if (!slice_equal(name, STREAM_NOBODY)) replace_cell(c, GROUP_CONSUMER, name, NULL, &times);
}

/* ---- records ---- */

/* It writes the stream's head too, so that the stream outlives a DEL that had not seen the group. */
static void add_creation(struct group_change *c, const struct stream_group *group)
{
    struct open_key *k = c->g.k;
    struct stream_iter iter;
    struct stream_entry each;
    stream_iter_seek(&k->entry->value, (struct stream_id){0}, false, &iter);
    while (stream_iter_next(&iter, &each) && stream_id_compare(each.id, group->last_id) <= 0)
        marks_raise(&c->position, group_entry_added(k, each.id));
    struct group_entry creation = {
        .last_id = group->last_id, .position = buffer_contents(&c->position), .history = SLICE("")};
    replace_cell(c, GROUP_CREATIONS, SLICE(""), NULL, &creation);
    stream_write_head(k, c->dot, &c->cells);
}

static void add_batch(struct group_change *c, const struct stream_group *group, struct slice batch,
                      const struct delivery_state *state)
{
    struct delivered each = {0};
    while (batch.len) {
        CHECK(mutate_batch_take(&batch, state, &each));
        add_entry(c, group, each.id);
    }
    end_progress(c, group);
}

void capture_group(struct open_key *k, const struct record *record)
{
    const struct value *stream = &k->entry->value;
    const struct stream_group *group = stream_group_find(stream, record->args[0]);
    struct delivery_state state;
    struct group_change c;
    begin(&c, k, record->args[0]);
    switch (record->op) {
    case RECORD_GROUP_SET:
        if (c.g.cells.creations.count)
            capture_defer(k); /* no command moves a group like this, but a stored record may */
        else
            add_creation(&c, group);
        break;
    case RECORD_GROUP_REMOVE: replace_cell(&c, GROUP_CREATIONS, SLICE(""), NULL, NULL); break;
    case RECORD_GROUP_DELIVER:
        memcpy(&state, record->args[2].ptr, sizeof state);
        add_batch(&c, group, record->args[3], &state);
        add_consumer(&c, stream_consumer_find(stream, group, record->args[1]));
        break;
    case RECORD_GROUP_SETTLE: add_batch(&c, group, record->args[1], NULL); break;
    case RECORD_CONSUMER_REMOVE:
        if (!slice_equal(record->args[1], STREAM_NOBODY))
            replace_cell(&c, GROUP_CONSUMER, record->args[1], NULL, NULL);
        break;
    default: CHECK(!"a record of a stream that replicates");
    }
    end(&c);
    k->checks_all_groups = record->op == RECORD_GROUP_REMOVE;
    if (k->checks_all_groups && !k->failed) group_drop_dead(k);
}

static void capture_whole_group(struct open_key *k, const struct stream_group *group)
{
    const struct value *stream = &k->entry->value;
    struct group_change c;
    begin(&c, k, stream_group_name(group));
    add_creation(&c, group);
    end(&c);
    for (uint32_t rank = 0; rank < group->consumers.count && !k->failed; rank++) {
        begin(&c, k, stream_group_name(group));
        add_consumer(&c, stream_consumer_at(stream, group, rank));
        end(&c);
    }
    for (uint32_t rank = 0; rank < group->pending.count && !k->failed;) {
        begin(&c, k, stream_group_name(group));
        do add_entry(&c, group, stream_pending_id(stream_pending_at(stream, &group->pending, rank++)));
        while (rank < group->pending.count && rank % REWRITE_ENTRIES);
        end_progress(&c, group);
        end(&c);
    }
}

void capture_all_groups(struct open_key *k)
{
    for (uint32_t rank = 0; rank < stream_group_count(&k->entry->value) && !k->failed; rank++)
        capture_whole_group(k, stream_group_at(&k->entry->value, rank));
}
