/* See merge_group.h. The name of a cell is a head, the group's name, and the consumer's. */
#include "crdt/merge_group.h"

#include "store/internal.h"
#include "store/mutate/mutate_group.h"

enum part { PART_GROUP = 'g', PART_CONSUMER = 'c', PART_ENTRY = 'e' };

struct __attribute__((packed)) head {
    struct stream_id id; /* of an entry; else 0-0 */
    uint32_t group_len;
    uint8_t part;
};

/* What cells hold. A group: the ID behind which it begins. A consumer: a note of each replica where it has
 * asked, the newest one. An entry: this, with its consumer's name behind, and notes of who has settled it. */
struct delivery {
    int64_t delivered_ms;
    uint64_t deliveries;
};

/* ---- names ---- */

static struct head head_of(const struct crdt_cell *cell)
{
    struct head head;
    memcpy(&head, cell->name, sizeof head);
    return head;
}

static struct slice group_of(const struct crdt_cell *cell)
{
    return (struct slice){cell->name + sizeof(struct head), head_of(cell).group_len};
}

static struct slice consumer_of(const struct crdt_cell *cell)
{
    size_t before = sizeof(struct head) + head_of(cell).group_len;
    return (struct slice){cell->name + before, cell->entry.name_len - before};
}

/* A name that is being looked for. It lies in the index, as names may be long. */
struct name {
    crdt_ref ring;
    char *at;
    size_t len;
};

static struct name name_begin(struct unsettled *u, enum part part, struct slice group, struct slice consumer)
{
    const struct head head = {.group_len = (uint32_t)group.len, .part = (uint8_t)part};
    struct name name = {.len = sizeof head + group.len + consumer.len};
    name.at = note_make(u, &name.ring, STAMP_NEVER, NOTE_VALUE, name.len);
    memcpy(name.at, &head, sizeof head);
    if (group.len) memcpy(name.at + sizeof head, group.ptr, group.len);
    if (consumer.len) memcpy(name.at + sizeof head + group.len, consumer.ptr, consumer.len);
    return name;
}

static void name_end(struct unsettled *u, struct name *name)
{
    note_drop_all(u, &name->ring);
}

static struct crdt_cell *cell_named(const struct group_place *place, const struct name *name)
{
    return unsettled_cell(place->unsettled, place->key, (struct slice){name->at, name->len});
}

static struct crdt_cell *cell_of_entry(const struct group_place *place, const struct name *name,
                                       struct stream_id id)
{
    memcpy(name->at, &id, sizeof id);
    return cell_named(place, name);
}

static struct crdt_cell *find(const struct group_place *place, enum part part, struct slice group,
                              struct slice consumer)
{
    struct name name = name_begin(place->unsettled, part, group, consumer);
    struct crdt_cell *cell = cell_named(place, &name);
    name_end(place->unsettled, &name);
    return cell;
}

/* The next cell of a group, or (`group` NULL) of any. */
static struct crdt_cell *next_of(const struct group_place *place, struct crdt_cell *cell, enum part part,
                                 const struct slice *group)
{
    const struct unsettled *u = place->unsettled;
    cell = cell ? cell_next(u, cell) : cell_first(u, place->key);
    while (cell && !(merge_is_group_cell(cell_name(cell)) && (!part || head_of(cell).part == part) &&
                     (!group || slice_equal(group_of(cell), *group))))
        cell = cell_next(u, cell);
    return cell;
}

/* ---- what cells say ---- */

/* An entry is settled, or a consumer there. */
static bool is_noted(const struct unsettled *u, const struct crdt_cell *cell)
{
    return cell_has_edits(u, cell);
}

/* The written value, if there is one. */
static bool read_value(const struct unsettled *u, const struct crdt_cell *cell, void *out, size_t len)
{
    const struct crdt_note *note = cell && cell->written ? note_first(u, cell->notes) : NULL;
    if (!note || note->kind != NOTE_VALUE) return false;
    memcpy(out, note->bytes, len);
    return true;
}

static struct slice owner_of(const struct unsettled *u, const struct crdt_cell *cell)
{
    const struct crdt_note *note = note_first(u, cell->notes);
    return (struct slice){note->bytes + sizeof(struct delivery), note->len - sizeof(struct delivery)};
}

/* ---- records ---- */

static bool is_delivery(const struct record *record)
{
    return record->op == RECORD_GROUP_DELIVER;
}

static struct slice batch_of(const struct record *record)
{
    return record->args[is_delivery(record) ? 3 : 1];
}

static struct delivery_state state_of(const struct record *record)
{
    struct delivery_state state = {0};
    if (is_delivery(record)) memcpy(&state, record->args[2].ptr, sizeof state);
    return state;
}

static bool take(const struct record *record, const struct delivery_state *state, struct slice *batch,
                 struct delivered *each)
{
    return mutate_batch_take(batch, is_delivery(record) ? state : NULL, each);
}

bool merge_group_is_sound(const struct record *record)
{
    const struct delivery_state state = {0};
    struct delivered each = {0};
    if (!is_delivery(record) && record->op != RECORD_GROUP_SETTLE) return true;
    for (struct slice batch = batch_of(record); batch.len > 0;)
        if (!take(record, &state, &batch, &each)) return false;
    return true;
}

bool merge_group_is_cell(struct slice name, const struct slice *value)
{
    struct head head;
    if (name.len < sizeof head) return false;
    memcpy(&head, name.ptr, sizeof head);
    if (head.group_len > name.len - sizeof head) return false;
    switch (head.part) {
    case PART_GROUP: return !value || value->len == sizeof(struct stream_id);
    case PART_CONSUMER: return !value;
    case PART_ENTRY: return !value || value->len >= sizeof(struct delivery);
    default: return false;
    }
}

bool merge_group_is_local(const struct record *record)
{
    return (is_delivery(record) || record->op == RECORD_CONSUMER_REMOVE) && !(record->flags & RECORD_PART) &&
           slice_equal(record->args[1], STREAM_NOBODY);
}

/* ---- into the index ---- */

static void write(const struct group_place *place, const struct name *name, const struct stamp_seen *seen,
                  struct slice value, struct slice more)
{
    struct unsettled *u = place->unsettled;
    struct crdt_cell *cell = cell_named(place, name);
    if (!cell) cell = unsettled_add_cell(u, place->key, (struct slice){name->at, name->len});
    if (!old_cell_write(u, cell, seen)) return;
    cell_disown(u, cell, false);
    if (MUTANT(claim_undoes_ack)) note_drop_all(u, &cell->notes);
    char *bytes = note_make(u, &cell->notes, STAMP_NEVER, NOTE_VALUE, value.len + more.len);
    memcpy(bytes, value.ptr, value.len);
    if (more.len) memcpy(bytes + value.len, more.ptr, more.len);
}

static void remove_cell(const struct group_place *place, struct crdt_cell *cell,
                        const struct stamp_seen *seen)
{
    if (!cell) return;
    old_cell_remove(place->unsettled, cell, seen, false);
    if (cell_is_blank(cell)) unsettled_drop_cell(place->unsettled, cell);
}

static void remove_group(const struct group_place *place, struct slice group, const struct stamp_seen *seen)
{
    struct crdt_cell *cell = next_of(place, NULL, 0, &group), *next;
    for (; cell; cell = next) {
        next = next_of(place, cell, 0, &group);
        remove_cell(place, cell, seen);
    }
}

static void write_group(const struct group_place *place, const struct record *record,
                        const struct stamp_seen *seen)
{
    struct slice begins = {record->args[1].ptr, sizeof(struct stream_id)};
    remove_group(place, record->args[0], seen);
    struct name name = name_begin(place->unsettled, PART_GROUP, record->args[0], SLICE(""));
    write(place, &name, seen, begins, SLICE(""));
    name_end(place->unsettled, &name);
}

static bool is_of_replica(const struct crdt_note *note, const void *stamp)
{
    return note->kind != NOTE_VALUE && stamp_replica(note->stamp) == stamp_replica(*(const uint64_t *)stamp);
}

/* Who has seen a replica's newest note has seen all. */
static void note(const struct group_place *place, const struct name *name, uint64_t stamp)
{
    struct unsettled *u = place->unsettled;
    struct crdt_cell *cell = cell_named(place, name);
    if (!cell) cell = unsettled_add_cell(u, place->key, (struct slice){name->at, name->len});
    if (cell->notes) note_drop(u, &cell->notes, is_of_replica, &stamp);
    old_cell_add(u, cell, stamp, NOTE_DONE, 0);
}

static void note_consumer(const struct group_place *place, const struct record *record, uint64_t stamp)
{
    if (slice_equal(record->args[1], STREAM_NOBODY)) return;
    struct name name = name_begin(place->unsettled, PART_CONSUMER, record->args[0], record->args[1]);
    note(place, &name, stamp);
    name_end(place->unsettled, &name);
}

static void write_entries(const struct group_place *place, const struct record *record,
                          const struct stamp_seen *seen)
{
    const struct delivery_state state = state_of(record);
    struct delivered each = {0};
    struct slice batch = batch_of(record);
    struct name name = name_begin(place->unsettled, PART_ENTRY, record->args[0], SLICE(""));
    while (batch.len > 0) {
        CHECK(take(record, &state, &batch, &each));
        const struct delivery delivery = {each.delivered_ms, each.deliveries};
        memcpy(name.at, &each.id, sizeof each.id);
        if (is_delivery(record))
            write(place, &name, seen, (struct slice){(const char *)&delivery, sizeof delivery},
                  record->args[1]);
        else
            note(place, &name, seen->by);
    }
    name_end(place->unsettled, &name);
}

void merge_group_change(const struct group_place *place, const struct record *record,
                        const struct stamp_seen *seen)
{
    const struct slice *args = record->args;
    switch (record->op) {
    case RECORD_GROUP_SET: write_group(place, record, seen); return;
    case RECORD_GROUP_REMOVE: remove_group(place, args[0], seen); return;
    case RECORD_CONSUMER_REMOVE:
        remove_cell(place, find(place, PART_CONSUMER, args[0], args[1]), seen);
        return;
    case RECORD_GROUP_DELIVER: note_consumer(place, record, seen->by); break;
    default: break;
    }
    write_entries(place, record, seen);
}

/* ---- into the partition ---- */

/* False: the group is not there; it may come, and then this is shown with it. */
static bool open_group(const struct group_place *place, struct slice name, struct stream_group **group)
{
    const struct entry *entry = place->entry;
    bool is_stream = entry->item && item_type(entry->item) == ITEM_STREAM;
    *group = is_stream ? stream_group_find(&entry->value, name) : NULL;
    return *group != NULL;
}

static void begin_delivery(const struct group_place *place, struct mutate_batch *batch,
                           struct stream_group *group, struct slice consumer)
{
    bool created;
    CHECK(mutate_delivery_begin(batch, place->entry, group, consumer, &created));
}

/* What nobody has got is forgotten with its entry. */
static bool is_gone(const struct group_place *place, struct slice consumer, struct stream_id id)
{
    struct stream_entry found;
    return slice_equal(consumer, STREAM_NOBODY) && !stream_find(&place->entry->value, id, &found);
}

static void show_deliveries(const struct group_place *place, const struct record *record)
{
    const struct unsettled *u = place->unsettled;
    const struct delivery_state state = state_of(record);
    struct delivered each = {0};
    struct slice batch = batch_of(record);
    struct mutate_batch taken;
    struct stream_group *group;
    if (!open_group(place, record->args[0], &group)) return;
    begin_delivery(place, &taken, group, record->args[1]);
    if (state.active_ms > taken.consumer->active_ms) taken.consumer->active_ms = state.active_ms;
    struct name name = name_begin(place->unsettled, PART_ENTRY, record->args[0], SLICE(""));
    while (batch.len > 0) {
        CHECK(take(record, &state, &batch, &each));
        const struct crdt_cell *cell = cell_of_entry(place, &name, each.id);
        if (cell->stamp != record->stamp || is_noted(u, cell)) continue;
        mutate_group_reach(place->entry, group, each.id);
        if (is_gone(place, record->args[1], each.id)) continue;
        mutate_delivery_add(&taken, each.id, each.delivered_ms, each.deliveries);
    }
    name_end(place->unsettled, &name);
    mutate_batch_end(&taken);
    mutate_group_tidy(place->entry, group);
}

/* An entry is done; its group may never have heard of it. */
static bool settle_entry(const struct group_place *place, struct mutate_batch *settled, struct stream_id id)
{
    bool moves = mutate_group_reach(place->entry, settled->group, id);
    struct stream_pending *pending = stream_pending_find(&place->entry->value, settled->group, id);
    if (pending) mutate_settling_add(settled, pending);
    return moves;
}

/* How far the group is was not told by a delivery. */
static void end_settling(const struct group_place *place, struct mutate_batch *settled, bool has_moved)
{
    struct stream_group *group = settled->group;
    mutate_batch_end(settled);
    if (has_moved) mutate_group_set(place->entry, group, group->last_id, STREAM_READ_UNKNOWN);
    mutate_group_tidy(place->entry, group);
}

static void show_settled(const struct group_place *place, const struct record *record)
{
    struct delivered each = {0};
    struct slice batch = batch_of(record);
    struct mutate_batch settled;
    struct stream_group *group;
    bool has_moved = false;
    if (!open_group(place, record->args[0], &group)) return;
    mutate_settling_begin(&settled, place->entry, group);
    while (batch.len > 0) {
        CHECK(take(record, NULL, &batch, &each));
        has_moved |= settle_entry(place, &settled, each.id);
    }
    end_settling(place, &settled, has_moved);
}

static void show_consumer_gone(const struct group_place *place, struct slice group_name, struct slice name)
{
    const struct crdt_cell *cell = find(place, PART_CONSUMER, group_name, name);
    struct stream_group *group;
    if ((cell && is_noted(place->unsettled, cell)) || !open_group(place, group_name, &group)) return;
    struct stream_consumer *consumer = stream_consumer_find(&place->entry->value, group, name);
    if (consumer && consumer->pending.count == 0) mutate_consumer_remove(place->entry, group, consumer);
}

static void show_cell(const struct group_place *place, struct stream_group *group,
                      const struct crdt_cell *cell)
{
    const struct unsettled *u = place->unsettled;
    const struct head head = head_of(cell);
    struct mutate_batch batch;
    struct delivery delivery;
    if (head.part == PART_ENTRY && is_noted(u, cell)) {
        mutate_settling_begin(&batch, place->entry, group);
        bool moves = settle_entry(place, &batch, head.id);
        end_settling(place, &batch, moves);
        return;
    }
    if (head.part == PART_CONSUMER) {
        if (!is_noted(u, cell)) return;
        begin_delivery(place, &batch, group, consumer_of(cell));
    } else {
        if (!read_value(u, cell, &delivery, sizeof delivery)) return;
        begin_delivery(place, &batch, group, owner_of(u, cell));
        mutate_group_reach(place->entry, group, head.id);
        if (!is_gone(place, owner_of(u, cell), head.id))
            mutate_delivery_add(&batch, head.id, delivery.delivered_ms, delivery.deliveries);
    }
    mutate_batch_end(&batch);
}

/* The group goes, and what its cells have comes again: whatever is settled was removed, or never was. */
static void show_group(const struct group_place *place, struct slice name)
{
    static const struct stream_state empty;
    const struct unsettled *u = place->unsettled;
    struct entry *entry = place->entry;
    struct stream_group *group;
    struct stream_id begins;
    if (open_group(place, name, &group)) mutate_group_remove(entry, group);
    struct crdt_cell *cell = find(place, PART_GROUP, name, SLICE(""));
    if (!read_value(u, cell, &begins, sizeof begins)) return;
    if (!entry->item) CHECK(mutate_stream_set(entry, &empty) == VALUE_OK);
    CHECK(mutate_group_create(entry, name, begins, STREAM_READ_UNKNOWN) == VALUE_OK);
    CHECK(open_group(place, name, &group));
    for (cell = NULL; (cell = next_of(place, cell, PART_CONSUMER, &name));) show_cell(place, group, cell);
    for (cell = NULL; (cell = next_of(place, cell, PART_ENTRY, &name));) show_cell(place, group, cell);
    mutate_group_tidy(entry, group);
}

void merge_group_show(const struct group_place *place, const struct record *record)
{
    switch (record->op) {
    case RECORD_GROUP_DELIVER: show_deliveries(place, record); return;
    case RECORD_GROUP_SETTLE: show_settled(place, record); return;
    case RECORD_CONSUMER_REMOVE: show_consumer_gone(place, record->args[0], record->args[1]); return;
    default: show_group(place, record->args[0]);
    }
}

void merge_group_show_all(const struct group_place *place)
{
    for (struct crdt_cell *cell = NULL; (cell = next_of(place, cell, PART_GROUP, NULL));)
        show_group(place, group_of(cell));
}

/* Whoever has made the entry had not heard of it. */
static bool is_unseen(const struct group_place *place, const struct crdt_cell *cell,
                      const struct stamp_seen *seen)
{
    return cell && (cell->written || is_noted(place->unsettled, cell)) &&
           !stamp_was_seen(seen, cell_last(place->unsettled, cell));
}

static bool lacks(const struct group_place *place, const struct stream_group *group, struct stream_id id,
                  const struct stamp_seen *seen)
{
    struct unsettled *u = place->unsettled;
    struct slice group_name = stream_group_name(group);
    struct stream_id begins;
    struct delivery delivery;
    if (stream_id_compare(id, group->last_id) > 0 || stream_pending_find(&place->entry->value, group, id))
        return false;
    struct name name = name_begin(u, PART_ENTRY, group_name, SLICE(""));
    const struct crdt_cell *cell = cell_of_entry(place, &name, id);
    name_end(u, &name);
    if (is_unseen(place, cell, seen))
        return !is_noted(u, cell) && read_value(u, cell, &delivery, sizeof delivery) &&
               slice_equal(owner_of(u, cell), STREAM_NOBODY);
    cell = find(place, PART_GROUP, group_name, SLICE(""));
    return !is_unseen(place, cell, seen) || !read_value(u, cell, &begins, sizeof begins) ||
           stream_id_compare(id, begins) > 0;
}

void merge_group_meet(const struct group_place *place, struct slice element, const struct stamp_seen *seen)
{
    struct value *stream = &place->entry->value;
    struct stream_id id;
    memcpy(&id, element.ptr, sizeof id);
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        struct stream_group *group = stream_group_at(stream, i);
        if (lacks(place, group, id, seen)) mutate_group_miss(place->entry, group, id);
    }
}

/* ---- what was done ---- */

static void tell_entry(const struct unsettled *u, const struct crdt_cell *cell, merge_group_tell *tell,
                       void *context)
{
    struct delivery_state state = {.active_ms = STREAM_NEVER_ACTIVE};
    struct delivery delivery;
    struct delivered entry = {.id = head_of(cell).id};
    uint8_t packed[MUTATE_BATCH_BYTES];
    struct slice args[4] = {group_of(cell), SLICE(""), {(const char *)&state, sizeof state}};
    if (read_value(u, cell, &delivery, sizeof delivery)) {
        struct slice batch = {(const char *)packed, 0};
        entry.delivered_ms = state.seen_ms = delivery.delivered_ms;
        entry.deliveries = delivery.deliveries;
        mutate_batch_put(packed, &batch.len, &state.seen_ms, (struct stream_id){0}, &entry);
        args[1] = owner_of(u, cell);
        args[3] = batch;
        tell(context, RECORD_GROUP_DELIVER, args, 4, cell->stamp);
    }
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n)) {
        if (n->kind != NOTE_DONE) continue;
        args[1] = (struct slice){(const char *)packed, 0};
        mutate_batch_put(packed, &args[1].len, NULL, (struct stream_id){0}, &entry);
        tell(context, RECORD_GROUP_SETTLE, args, 2, n->stamp);
    }
}

void merge_group_recall(const struct unsettled *u, const struct crdt_cell *cell, merge_group_tell *tell,
                        void *context)
{
    struct group_state begins = {.entries_read = STREAM_READ_UNKNOWN};
    struct slice args[2] = {group_of(cell), {(const char *)&begins, sizeof begins}};
    uint8_t part = head_of(cell).part;
    if (part == PART_ENTRY)
        tell_entry(u, cell, tell, context);
    else if (part == PART_GROUP && read_value(u, cell, &begins.last_id, sizeof begins.last_id))
        tell(context, RECORD_GROUP_SET, args, 2, cell->stamp);
}

/* ---- memory ---- */

/* Entries that a group has to be told of when it reaches the furthest one of a batch. */
static uint64_t count_between(const struct group_place *place, const struct record *record)
{
    const struct delivery_state state = state_of(record);
    struct delivered each = {0};
    struct slice batch = batch_of(record);
    struct stream_id furthest = {0};
    struct stream_group *group;
    struct stream_iter iter;
    struct stream_entry entry;
    uint64_t count = 0, between = 0;
    for (; batch.len > 0 && take(record, &state, &batch, &each); count++)
        if (stream_id_compare(each.id, furthest) > 0) furthest = each.id;
    if (!open_group(place, record->args[0], &group)) return count;
    stream_iter_seek(&place->entry->value, group->last_id, true, &iter);
    while (stream_iter_next(&iter, &entry) && stream_id_compare(entry.id, furthest) < 0) between++;
    return count + between;
}

static uint64_t entries_in(const struct entry *entry)
{
    return entry->item && item_type(entry->item) == ITEM_STREAM ? stream_count(&entry->value) : 0;
}

bool merge_group_reserve(const struct group_place *place, const struct record *record, bool rebuilds)
{
    const bool is_of_group = merge_is_of_group(record->op);
    const bool is_stream = place->entry->item && item_type(place->entry->item) == ITEM_STREAM;
    uint64_t groups = is_stream ? stream_group_count(&place->entry->value) : 0, names = groups, bytes = 0;
    uint64_t count = groups; /* an entry may be late for each */
    if (is_of_group) {
        for (int i = 0; i < record->args_count; i++) bytes += record->args[i].len;
        names += 2;
    }
    if (is_delivery(record) || record->op == RECORD_GROUP_SETTLE) count += count_between(place, record);
    if (rebuilds || record->op == RECORD_GROUP_SET || record->op == RECORD_GROUP_REMOVE) {
        uint64_t cells = 0;
        for (struct crdt_cell *cell = NULL; (cell = next_of(place, cell, 0, NULL)); cells++) {
            bytes += cell->entry.name_len;
            groups += head_of(cell).part == PART_GROUP;
            names += head_of(cell).part != PART_ENTRY;
        }
        uint64_t entries = entries_in(place->entry);
        for (const struct crdt_cell *cell = cell_first(place->unsettled, place->key); cell;
             cell = cell_next(place->unsettled, cell))
            entries += !merge_is_group_cell(cell_name(cell));
        count += cells + (groups + 1) * entries;
    }
    if (names + count == 0) return true;
    return mutate_reserve_pending(place->entry, names + groups, bytes + (names + groups) * STREAM_NOBODY.len,
                                  count) == VALUE_OK;
}
