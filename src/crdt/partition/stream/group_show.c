/* Brings the groups of a stream in line with their cells, after a join. See group.h.
 *
 * Usually only the cells that a change names are looked at. A repair, and creating or destroying a
 * group, scan the whole stream. */
#include "crdt/partition/stream/group.h"

#include "base/mutant.h"
#include "crdt/partition/stream/producers.h"
#include "store/mutate/mutate_group.h"

#define LATE_LOOKED_AT 16

struct group_showing {
    struct open_group g;
    struct value *stream;
    struct stream_group *group; /* NULL: the stream has none of this name */
    struct stream_id last_id;
    bool *differs; /* not NULL: nothing is changed, but this is set */
};

static bool may_change(struct group_showing *s)
{
    if (s->differs) *s->differs = true;
    return !s->differs && !s->g.k->failed;
}

static void begin(struct group_showing *s, struct open_key *k, struct slice name, bool *differs)
{
    group_open(&s->g, k, name);
    s->stream = &k->entry->value;
    s->group = stream_group_find(s->stream, name);
    s->last_id = group_last_id(&s->g.cells);
    s->differs = differs;
}

/* ---- consumers ---- */

static bool find_times(struct group_showing *s, struct slice consumer, struct group_entry *times)
{
    struct cell cell;
    group_get_cell(&s->g, GROUP_CONSUMER, consumer, &cell);
    bool shows = group_show_consumer(&s->g.cells, &cell, times);
    cell_free(&cell);
    return shows;
}

/* Its own node knows of later polls than the cell does, so that time only moves forward here. */
static bool begin_delivery(struct group_showing *s, struct slice name, struct mutate_batch *batch)
{
    struct open_key *k = s->g.k;
    const struct stream_consumer *old = stream_consumer_find(s->stream, s->group, name);
    int64_t seen_ms = old ? old->seen_ms : INT64_MIN;
    struct group_entry times;
    bool is_new;
    k->failed |= mutate_reserve_pending(k->entry, 1, name.len, 1) != VALUE_OK;
    if (k->failed) return false;
    CHECK(mutate_delivery_begin(batch, k->entry, s->group, name, &is_new));
    if (!find_times(s, name, &times)) return true;
    batch->consumer->seen_ms = times.seen_ms > seen_ms ? times.seen_ms : seen_ms;
    batch->consumer->active_ms = times.active_ms;
    return true;
}

static void end_delivery(struct mutate_batch *batch)
{
    mutate_batch_end(batch);
    mutate_release(batch->entry->partition->env);
}

/* A consumer is there while its cell shows, or anything is pending for it. */
static void drop_if_idle(struct group_showing *s, struct stream_consumer *consumer)
{
    struct group_entry times;
    if (consumer->pending.count == 0 && !find_times(s, stream_consumer_name(consumer), &times) &&
        may_change(s))
        mutate_consumer_remove(s->g.k->entry, s->group, consumer);
}

static void show_consumer(struct group_showing *s, struct slice name)
{
    struct stream_consumer *consumer = stream_consumer_find(s->stream, s->group, name);
    struct group_entry times;
    struct mutate_batch batch;
    if (!find_times(s, name, &times)) {
        if (consumer) drop_if_idle(s, consumer);
        return;
    }
    bool is_current = consumer && consumer->active_ms == times.active_ms &&
                      (s->differs || consumer->seen_ms >= times.seen_ms);
    if (!is_current && may_change(s) && begin_delivery(s, name, &batch)) end_delivery(&batch);
}

/* ---- pending entries ---- */

static bool find_pending(struct group_showing *s, struct stream_id id, struct group_entry *shown)
{
    uint8_t id_bytes[STREAM_ID_BYTES];
    struct cell cell;
    stream_id_put(id_bytes, id);
    group_get_cell(&s->g, GROUP_PENDING, (struct slice){(const char *)id_bytes, sizeof id_bytes}, &cell);
    bool has_cell = group_show_pending(&s->g.cells, &cell, shown);
    const struct mark added = group_entry_added(s->g.k, id);
    if (cell.count && !s->differs) {
        group_index_hidden(s->g.k, buffer_contents(&s->g.cell_name), !has_cell);
        /* A repair or a load does not tell how the cell came to be. */
        if (!added.time || s->g.k->checks_all_groups) group_note_exposed(s->g.k, &cell);
    }
    if (cell.count && !has_cell && s->differs) {
        struct slice unused;
        *s->differs |= !side_get_field(s->g.k->crdt, SIDE_GROUPS, &s->g.k->key,
                                       buffer_contents(&s->g.cell_name), &unused);
    }
    cell_free(&cell);
    const bool is_late = stream_id_compare(id, s->last_id) <= 0 && !group_has_delivered(&s->g.cells, added);
    /* It was pending ahead of the group, which a node that lacked the entry has moved past it. */
    const bool is_overtaken = has_cell && is_late && !group_has_delivered(&s->g.cells, shown->added);
    if (has_cell && !is_overtaken && !slice_equal(shown->consumer, STREAM_NOBODY)) return true;
    *shown =
        (struct group_entry){.consumer = STREAM_NOBODY, .delivered_ms = s->g.k->crdt->partition->env->now_ms};
    return added.time && (has_cell || is_late);
}

/* Each node has its own time for when it found an entry late. */
static bool is_as_shown(const struct stream_pending *pending, const struct stream_consumer *holder,
                        const struct group_entry *shown)
{
    if (!slice_equal(stream_consumer_name(holder), shown->consumer)) return false;
    return slice_equal(shown->consumer, STREAM_NOBODY) ||
           (pending->delivered_ms == shown->delivered_ms && pending->deliveries == shown->deliveries);
}

static void show_pending(struct group_showing *s, struct stream_id id)
{
    struct stream_pending *pending = stream_pending_find(s->stream, s->group, id);
    struct stream_consumer *holder = pending ? stream_pending_consumer(s->stream, pending) : NULL;
    struct group_entry shown;
    struct mutate_batch batch;
    bool is_pending = find_pending(s, id, &shown);
    if (is_pending ? pending && is_as_shown(pending, holder, &shown) : !pending) return;
    if (!may_change(s)) return;
    if (!is_pending) {
        mutate_settling_begin(&batch, s->g.k->entry, s->group);
        mutate_settling_add(&batch, pending);
        mutate_batch_end(&batch);
    } else if (begin_delivery(s, shown.consumer, &batch)) {
        mutate_delivery_add(&batch, id, shown.delivered_ms, shown.deliveries);
        end_delivery(&batch);
    }
    if (holder) drop_if_idle(s, holder);
}

static void show_held_pending(struct group_showing *s)
{
    const struct zset_tree *held = &s->group->pending;
    for (uint32_t rank = held->count; rank-- > 0 && !s->g.k->failed;)
        show_pending(s, stream_pending_id(stream_pending_at(s->stream, held, rank)));
}

/* ---- a group ---- */

/* Looks for late entries behind `after`, up to the group's last ID. */
static void show_progress(struct group_showing *s, struct stream_id after)
{
    struct stream_iter iter;
    struct stream_entry each;
    if (stream_id_compare(s->group->last_id, s->last_id) != 0 && may_change(s))
        mutate_group_set(s->g.k->entry, s->group, s->last_id, STREAM_READ_UNKNOWN);
    if (MUTANT(late_is_read)) return;
    stream_iter_seek(s->stream, after, true, &iter);
    while (!s->g.k->failed && stream_iter_next(&iter, &each) && stream_id_compare(each.id, s->last_id) <= 0)
        if (!group_has_delivered(&s->g.cells, group_entry_added(s->g.k, each.id))) show_pending(s, each.id);
}

/* Progress may cover a late entry without naming it, if its writer saw another entry under the same ID. Only
 * those that are next to be delivered are looked at, so a long list costs nothing more. */
static void show_first_late(struct group_showing *s)
{
    const struct stream_consumer *nobody = stream_consumer_find(s->stream, s->group, STREAM_NOBODY);
    struct stream_id ids[LATE_LOOKED_AT];
    uint32_t count = 0;
    for (; nobody && count < nobody->pending.count && count < LATE_LOOKED_AT; count++)
        ids[count] = stream_pending_id(stream_pending_at(s->stream, &nobody->pending, count));
    for (uint32_t i = 0; i < count && !s->g.k->failed; i++) show_pending(s, ids[i]);
}

/* All but the cells of pending entries and consumers that the stream lacks. */
static void show_group(struct open_key *k, struct slice name, bool *differs)
{
    struct group_showing s;
    begin(&s, k, name, differs);
    if (!s.group && may_change(&s)) {
        k->failed |= mutate_group_create(k->entry, name, s.last_id, STREAM_READ_UNKNOWN) != VALUE_OK;
        s.group = stream_group_find(s.stream, name);
    }
    if (s.group && !k->failed) {
        show_held_pending(&s);
        show_progress(&s, (struct stream_id){0});
        for (uint32_t rank = s.group->consumers.count; rank-- > 0;)
            drop_if_idle(&s, stream_consumer_at(s.stream, s.group, rank));
    }
    group_close(&s.g);
}

static void show_cell(struct open_key *k, const struct group_cell_name *name, bool *differs)
{
    struct group_showing s;
    begin(&s, k, name->group, differs);
    if (s.group && name->tag == GROUP_PENDING) show_pending(&s, stream_id_get(name->rest.ptr));
    if (s.group && name->tag == GROUP_CONSUMER) show_consumer(&s, name->rest);
    if (s.group && name->tag == GROUP_PROGRESS) show_progress(&s, s.group->last_id);
    if (s.group && name->tag == GROUP_PROGRESS) show_first_late(&s);
    group_close(&s.g);
}

/* ---- all groups ---- */

struct pass {
    struct open_key *k;
    bool *differs;
    bool is_of_creations;
};

static void show_side_cell(void *context, const struct named_cell *cell, unsigned tier)
{
    const struct pass *pass = context;
    struct group_cell_name name;
    if (cell->type != ITEM_STREAM || pass->k->failed || !group_cell_name_read(cell->name, &name)) return;
    if (pass->is_of_creations && name.tag == GROUP_CREATIONS) show_group(pass->k, name.group, pass->differs);
    if (!pass->is_of_creations && name.tag != GROUP_PROGRESS) show_cell(pass->k, &name, pass->differs);
}

static void show_all(struct open_key *k, bool *differs)
{
    struct value *stream = &k->entry->value;
    for (uint32_t rank = stream_group_count(stream); rank-- > 0;) {
        struct group_showing s;
        begin(&s, k, stream_group_name(stream_group_at(stream, rank)), differs);
        if (s.g.cells.creations.count == 0 && may_change(&s)) mutate_group_remove(k->entry, s.group);
        group_close(&s.g);
    }
    producers_show_all(k, differs);
    if (k->note.entries[ITEM_STREAM] == 0) return;
    side_each_cell(k->crdt, &k->key, show_side_cell, &(struct pass){k, differs, true});
    side_each_cell(k->crdt, &k->key, show_side_cell, &(struct pass){k, differs, false});
}

static void show_entry(struct open_key *k, struct stream_id id)
{
    struct value *stream = &k->entry->value;
    for (uint32_t rank = 0; rank < stream_group_count(stream); rank++) {
        const struct stream_group *group = stream_group_at(stream, rank);
        struct group_showing s;
        if (stream_id_compare(id, group->last_id) > 0 && !stream_pending_find(stream, group, id)) continue;
        begin(&s, k, stream_group_name(group), NULL);
        show_pending(&s, id);
        group_close(&s.g);
    }
}

void group_show_changes(struct open_key *k)
{
    if (k->checks_all_groups) {
        show_all(k, NULL);
        return;
    }
    struct reader reader = reader_of(buffer_contents(&k->crdt->changed_cells));
    while (reader_has_more(&reader) && !k->failed) {
        struct slice bytes = read_string(&reader);
        struct group_cell_name name;
        if (group_cell_name_read(bytes, &name))
            show_cell(k, &name, NULL);
        else if (producers_is_cell(bytes))
            producers_show_cell(k, bytes, NULL);
        else
            show_entry(k, stream_id_get(bytes.ptr + 1));
    }
}

bool group_verify(struct open_key *k)
{
    bool differs = false;
    show_all(k, &differs);
    return !differs;
}
