/* Merging of lists: see merge_list.h. */
#include "crdt/merge_list.h"

#include <stdlib.h>

#include "store/internal.h"
#include "store/mutate/mutate_list.h"

static struct crdt_sequence *sequence_of(const struct list_place *place)
{
    return crdt_at(&place->merge->unsettled, place->key->sequence);
}

void merge_list_open(struct merge *m, struct crdt_key *key, const struct entry *entry)
{
    if (key->sequence) return;
    bool has_list = entry && is_list(entry);
    key->sequence = sequence_new(&m->unsettled, has_list ? list_count(&entry->value) : 0, !has_list);
}

/* ---- elements that are held, but not by the partition ---- */

struct range {
    uint32_t index, count;
};

/* Counts down while notes are looked at in their order. */
static bool is_in_range(const struct crdt_note *note, const void *context)
{
    struct range *range = *(struct range *const *)context;
    if (range->index) {
        range->index--;
        return false;
    }
    if (!range->count) return false;
    range->count--;
    return true;
}

static void drop_values(struct unsettled *u, struct crdt_sequence *s, uint32_t index, uint32_t count)
{
    struct range range = {index, count}, *at = &range;
    note_drop(u, &s->values, is_in_range, &at);
}

static void put_value(struct unsettled *u, struct crdt_sequence *s, uint32_t index, struct slice value)
{
    crdt_ref alone = 0;
    struct crdt_note *last = crdt_at(u, s->values), *before = last;
    if (!last || index == s->root.sums.held - 1) {
        note_add(u, &s->values, STAMP_NEVER, NOTE_VALUE, value);
        return;
    }
    while (index-- > 0) before = crdt_at(u, before->next);
    note_add(u, &alone, STAMP_NEVER, NOTE_VALUE, value);
    ((struct crdt_note *)crdt_at(u, alone))->next = before->next;
    before->next = alone;
}

void merge_list_stow(const struct list_place *place)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_sequence *s = sequence_of(place);
    struct list_iter iter;
    struct slice value;
    if (!s || s->is_stowed) return;
    s->is_stowed = true;
    if (!place->entry || !is_list(place->entry)) return;
    list_iter_seek(&place->entry->value, 0, &iter);
    while (list_iter_next(&iter, &value)) note_add(u, &s->values, STAMP_NEVER, NOTE_VALUE, value);
}

void merge_list_show(const struct list_place *place)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_sequence *s = sequence_of(place);
    struct entry *entry = place->entry;
    if (entry->item && !is_list(entry)) CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK);
    if (!s || !s->is_stowed) return;
    s->is_stowed = false;
    for (const struct crdt_note *n = note_first(u, s->values); n; n = note_next(u, s->values, n))
        CHECK(mutate_list_push(entry, LIST_TAIL, &(struct slice){n->bytes, n->len}, 1) == VALUE_OK);
    note_drop_all(u, &s->values);
}

void merge_list_demand(const struct list_place *place, uint64_t *count, uint64_t *bytes)
{
    const struct unsettled *u = &place->merge->unsettled;
    const struct crdt_sequence *s = sequence_of(place);
    for (const struct crdt_note *n = s ? note_first(u, s->values) : NULL; n; n = note_next(u, s->values, n)) {
        *bytes += n->len;
        ++*count;
    }
}

/* ---- changes ---- */

static void take_out(void *context, uint32_t index, uint32_t count)
{
    const struct list_place *place = context;
    struct crdt_sequence *s = sequence_of(place);
    if (s->is_stowed)
        drop_values(&place->merge->unsettled, s, index, count);
    else if (place->entry)
        mutate_list_remove(place->entry, index, count);
}

void merge_list_clear(const struct list_place *place, const struct stamp_seen *seen)
{
    struct list_place context = *place;
    if (place->key->sequence)
        sequence_clear(&place->merge->unsettled, sequence_of(place), seen, !place->entry, take_out, &context);
}

/* What is put at an end finds its place by its stamp. */
bool merge_list_is_push(const struct record *record)
{
    int64_t index = record_arg_int(record, 0);
    return record->op == RECORD_LIST_INSERT && index <= 0;
}

void merge_list_tell(struct merge *m, const struct crdt_key *key, struct record *record)
{
    struct crdt_sequence *s = crdt_at(&m->unsettled, key->sequence);
    sequence_settle(&m->unsettled, s, m->horizon);
    if (merge_list_is_push(record)) return;
    m->list_len = s->root.sums.held;
    record->args[2] = record_int(&m->list_len);
    record->args_count = 3;
}

bool merge_list_fits(const struct list_place *place, const struct record *record)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_sequence *s = sequence_of(place);
    const struct stamp_seen seen = {record->stamp, record->seen};
    sequence_settle(u, s, place->merge->horizon);
    if (merge_list_is_push(record)) return true;
    struct sequence_view view = sequence_view(u, s, &seen);
    int64_t index = record_arg_int(record, 0), len = record_arg_int(record, 2), count = 1;
    if (record->op == RECORD_LIST_REMOVE) count = record_arg_int(record, 1);
    if (record->op == RECORD_LIST_INSERT) count = 0;
    return index >= 0 && count >= 0 && index <= len && count <= len - index &&
           sequence_match(u, s, &view, (uint64_t)len);
}

static void insert(const struct list_place *place, const struct sequence_view *view,
                   const struct record *record)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_sequence *s = sequence_of(place);
    struct entry *entry = place->entry;
    bool is_hidden = key_is_hidden(place->key);
    int64_t at = record_arg_int(record, 0);
    uint32_t index = sequence_insert(u, s, view, at, record->stamp, is_hidden ? RUN_ABSENT : RUN_HELD);
    if (is_hidden) {
        key_miss(u, place->key, record->stamp);
    } else if (s->is_stowed) {
        put_value(u, s, index, record->args[1]);
    } else if (entry) {
        uint32_t count = entry->item ? list_count(&entry->value) : 0;
        bool is_end = index == 0 || index == count;
        int result =
            is_end ? mutate_list_push(entry, index == count ? LIST_TAIL : LIST_HEAD, &record->args[1], 1)
                   : mutate_list_insert(entry, index, record->args[1]);
        CHECK(result == VALUE_OK);
    }
}

static void set(const struct list_place *place, const struct sequence_view *view, const struct record *record)
{
    struct unsettled *u = &place->merge->unsettled;
    struct crdt_sequence *s = sequence_of(place);
    uint32_t index;
    if (!sequence_set(u, s, view, (uint32_t)record_arg_int(record, 0), record->stamp, &index)) return;
    if (s->is_stowed) {
        drop_values(u, s, index, 1);
        put_value(u, s, index, record->args[1]);
    } else if (place->entry) {
        CHECK(mutate_list_set(place->entry, index, record->args[1]) == VALUE_OK);
    }
}

void merge_list_change(const struct list_place *place, const struct record *record)
{
    struct merge *m = place->merge;
    struct unsettled *u = &m->unsettled;
    struct crdt_sequence *s = sequence_of(place);
    struct list_place context = *place;
    const struct stamp_seen seen = {record->stamp, record->seen};
    if (!place->entry) s->is_stowed = false; /* the partition has it */
    struct sequence_view view = sequence_view(u, s, place->entry ? &seen : NULL);
    if (place->entry && !merge_list_is_push(record) &&
        !sequence_match(u, s, &view, (uint64_t)record_arg_int(record, 2)))
        return; /* it has cleared the key and yet seen something there: nobody makes such a change */
    switch (record->op) {
    case RECORD_LIST_INSERT: insert(place, &view, record); return;
    case RECORD_LIST_SET: set(place, &view, record); return;
    default:
        sequence_remove(u, s, &view, (uint32_t)record_arg_int(record, 0), (uint32_t)record_arg_int(record, 1),
                        record->stamp, place->entry ? take_out : NULL, &context);
    }
}

void merge_list_evict(struct merge *m, struct crdt_key *key)
{
    struct unsettled *u = &m->unsettled;
    struct crdt_sequence *s = crdt_at(u, key->sequence);
    if (!s) return;
    for (const struct crdt_note *n = note_first(u, s->makers); n; n = note_next(u, s->makers, n))
        key_miss(u, key, n->stamp);
    sequence_evict(u, s);
    note_drop_all(u, &s->values);
    s->is_stowed = false;
}

/* ---- what a replica has changed ---- */

bool merge_list_was_seen(const struct merge *m, const struct crdt_key *key, const struct stamp_seen *seen)
{
    const struct unsettled *u = &m->unsettled;
    const struct crdt_sequence *s = crdt_at(u, key->sequence);
    for (const struct crdt_note *n = s ? note_first(u, s->makers) : NULL; n; n = note_next(u, s->makers, n))
        if (!stamp_was_seen(seen, n->stamp)) return false;
    return true;
}

struct news {
    const struct stamp_seen *seen;
    bool *is_new;
};

static void find_new(void *context, const struct crdt_run *run)
{
    struct news *news = context;
    if (run->state != RUN_HELD) return;
    memset(news->is_new,
           !stamp_was_seen(news->seen, run->pushed) || !stamp_was_seen(news->seen, run->changed), run->count);
    news->is_new += run->count;
}

void merge_list_find_new(const struct merge *m, const struct crdt_key *key, const struct stamp_seen *seen,
                         bool *is_new)
{
    const struct crdt_sequence *s = crdt_at(&m->unsettled, key->sequence);
    if (s && !s->is_stowed) sequence_each(&m->unsettled, s, find_new, &(struct news){seen, is_new});
}

struct push {
    uint64_t stamp;
    uint32_t index;
    bool left;
};

struct pushes {
    struct push *items;
    uint32_t count, index;
    uint16_t replica;
};

static void find_push(void *context, const struct crdt_run *run)
{
    struct pushes *all = context;
    if (run->state != RUN_HELD) return;
    uint64_t stamp = stamp_replica(run->changed) == all->replica ? run->changed : run->pushed;
    if (stamp > STAMP_SETTLED && stamp_replica(stamp) == all->replica)
        all->items[all->count++] = (struct push){stamp, all->index, run->place == RUN_LEFT};
    all->index += run->count;
}

bool merge_list_pushes(const struct merge *m, const struct crdt_key *key, uint16_t replica,
                       merge_list_pushed *tell, void *context)
{
    const struct crdt_sequence *s = crdt_at(&m->unsettled, key->sequence);
    struct pushes all = {.replica = replica};
    if (!s || s->is_stowed || !s->root.sums.held) return true;
    all.items = malloc(s->root.sums.held * sizeof *all.items);
    if (!all.items) return false;
    sequence_each(&m->unsettled, s, find_push, &all);
    for (uint32_t i = all.count; i-- > 0;)
        if (all.items[i].left) tell(context, all.items[i].index, true, all.items[i].stamp);
    for (uint32_t i = 0; i < all.count; i++)
        if (!all.items[i].left) tell(context, all.items[i].index, false, all.items[i].stamp);
    free(all.items);
    return true;
}
