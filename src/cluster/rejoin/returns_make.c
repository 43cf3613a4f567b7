/* Making what was kept: see returns.h. Key by key: first all is planned, by the copy and its index, then
 * made. */
#include <stdlib.h>

#include "base/mutant.h"
#include "base/number.h"
#include "store/internal.h"
#include "crdt/merge_list.h"
#include "cluster/rejoin/returns.h"
#include "cluster/rejoin/returns_list.h"
#include "types/list.h"

struct plan {
    struct merge *merge;
    struct returns_maker *maker;
    bool are_forgotten;
    uint64_t began;          /* this node's last stamp before the return */
    struct stamp_seen known; /* to the cluster */
    struct stamp_seen seen;  /* by the life that returns */
    struct returned doubles; /* the cluster has what these stand for */
    struct reply out, theirs;
    /* The key as the others have it. */
    struct entry entry;
    const struct crdt_key *key; /* NULL: it is settled */
    int64_t deadline_ms;        /* that it shall have in the end */
    bool repeats_deadline;      /* the key has it, but nobody knows any more of the change that gave it */
};

/* ---- what the others have done ---- */

static bool is_news(const struct plan *p, const struct record *change)
{
    if (stamp_replica(change->stamp) == stamp_replica(p->doubles.last) && change->stamp > p->doubles.after &&
        change->stamp <= p->doubles.last)
        return false;
    return recall_is_own(change) && (!stamp_was_seen(&p->known, change->stamp) || MUTANT(known_returns));
}

static bool is_unseen(const struct plan *p, uint64_t theirs)
{
    return !stamp_was_seen(&p->seen, theirs);
}

/* What has just returned is older than what follows it. */
static bool is_later(const struct plan *p, uint64_t theirs, uint64_t own)
{
    return theirs > own && (theirs <= p->began || stamp_replica(theirs) != p->merge->clock.replica);
}

static const struct crdt_key *wide_key(const struct plan *p)
{
    return p->key && !key_is_brief(p->key) ? p->key : NULL;
}

static const struct crdt_cell *cell_of(const struct plan *p, struct slice element)
{
    const struct crdt_key *key = wide_key(p);
    if (!key || (key->type == ITEM_STRING) != !element.ptr) return NULL;
    return unsettled_cell(&p->merge->unsettled, key, element.ptr ? element : SLICE(""));
}

/* The newest FLUSHDB that has met the key. */
static uint64_t flushed(const struct plan *p)
{
    const struct unsettled *u = &p->merge->unsettled;
    uint64_t newest = STAMP_NEVER;
    for (const struct crdt_note *f = note_first(u, p->merge->flushes); f;
         f = note_next(u, p->merge->flushes, f))
        if ((uint8_t)f->bytes[0] == p->entry.key.db) newest = f->stamp;
    return newest;
}

/* Would a string that was written then have lost? */
static bool is_overwritten(const struct plan *p, uint64_t own)
{
    const struct crdt_key *key = wide_key(p);
    const struct crdt_cell *cell = cell_of(p, (struct slice){0});
    if (is_later(p, flushed(p), own)) return true;
    if (!key) return p->key && is_later(p, p->key->newest, own);
    uint64_t written = key->type != ITEM_STRING ? key->newest : cell ? cell->stamp : STAMP_NEVER;
    return is_later(p, written, own) || is_later(p, key->deleted, own) || is_later(p, key->clash, own);
}

static bool has_seen_all_of_list(const struct plan *p)
{
    const struct crdt_key *key = wide_key(p);
    if (is_unseen(p, flushed(p))) return false;
    if (!key) return !p->key || !is_unseen(p, p->key->newest);
    return !is_unseen(p, key->last) && !is_unseen(p, key->clash) && !is_unseen(p, key->deleted) &&
           merge_list_was_seen(p->merge, key, &p->seen);
}

/* Fills `theirs`: with all changes of the key, or what is on top of one cell. */
static void recall_theirs(struct plan *p, const struct crdt_cell *cell)
{
    reply_clear(&p->theirs);
    if (cell)
        recall_notes(&p->theirs, p->merge, p->key, cell);
    else if (p->key)
        recall_key(&p->theirs, p->merge, p->key);
    p->out.failed |= p->theirs.failed;
}

/* What is planned replaces more than it had seen when it was written: that is made again. */
static void plan_unseen(struct plan *p, const struct crdt_cell *cell, uint64_t written)
{
    struct record c, whole = {0}; /* the element that has come last with all that is on top of it */
    recall_theirs(p, cell);
    for (size_t at = 0; recall_next(&p->theirs, &at, &c);) {
        enum recall_kind kind = recall_kind(&c);
        bool writes = c.op == RECORD_HASH_SET || c.op == RECORD_SET_ADD || c.op == RECORD_ZSET_SET;
        if (!is_unseen(p, c.stamp) || (whole.op && !recall_compare_elements(&whole, &c))) continue;
        if (writes) whole = c;
        if (writes || c.op == RECORD_STREAM_APPEND || (c.op == RECORD_HASH_EXPIRE && c.stamp > written))
            recall_put_element(&p->out, &p->entry, &c);
        else if (kind == RECALL_INCREMENT || kind == RECALL_STREAM ||
                 (kind == RECALL_TEXT && c.stamp > written))
            recall_put(&p->out, &c);
    }
}

/* ---- increments ---- */

static void plan_negated(struct plan *p, struct record increment)
{
    char text[NUMBER_LONG_DOUBLE_MAX + 1] = "-";
    struct slice *amount = &increment.args[increment.args_count - 1];
    if (!amount->len || amount->len >= NUMBER_LONG_DOUBLE_MAX) return;
    size_t sign = amount->ptr[0] == '-' || amount->ptr[0] == '+', is_negative = amount->ptr[0] == '-';
    memcpy(text + 1, amount->ptr + sign, amount->len - sign);
    *amount = (struct slice){text + is_negative, 1 + amount->len - sign - is_negative};
    if (!slice_equal(*amount, SLICE("-0"))) recall_put(&p->out, &increment);
}

static bool is_others_increment(const struct record *change)
{
    return recall_kind(change) == RECALL_INCREMENT && !recall_is_own(change);
}

/* A value returns with increments of others in it: those that do not count in the cluster are taken out.
 * Their maker's note may stand for a row of them, with the last one's stamp. */
static void plan_without_lacking(struct plan *p, const struct crdt_cell *cell, const struct record *first,
                                 const struct record *end)
{
    const struct unsettled *u = &p->merge->unsettled;
    while (first < end && !is_others_increment(first)) first++;
    if (first == end) return;
    uint64_t newest[STAMP_REPLICA_MAX + 1] = {0};
    for (const struct crdt_note *n = cell ? note_first(u, cell->notes) : NULL; n;
         n = note_next(u, cell->notes, n))
        newest[stamp_replica(n->stamp)] = n->stamp;
    for (const struct record *c = first; c < end; c++)
        if (is_others_increment(c) && c->stamp > newest[stamp_replica(c->stamp)]) plan_negated(p, *c);
}

/* A write that has lost takes the increments that it had seen all the same. Where some of a replica came
 * behind it, it is not known which those are. */
static void plan_harvest(struct plan *p, const struct crdt_cell *cell, const struct record *first,
                         const struct record *end)
{
    bool came_behind[STAMP_REPLICA_MAX + 1] = {0};
    struct record c;
    if (!cell || p->are_forgotten) return;
    for (; first < end; first++) came_behind[stamp_replica(first->stamp)] |= is_others_increment(first);
    recall_theirs(p, cell);
    for (size_t at = 0; recall_next(&p->theirs, &at, &c);)
        if (recall_kind(&c) == RECALL_INCREMENT && !is_unseen(p, c.stamp) &&
            !came_behind[stamp_replica(c.stamp)])
            plan_negated(p, c);
}

/* ---- a key ---- */

enum fate { NO_NEWS, RETURNS, LOSES, IN_PARTS /* of a list */ };

static enum fate judge(struct plan *p, bool wins)
{
    wins &= !p->are_forgotten;
    p->maker->outdated += !wins;
    return wins ? RETURNS : LOSES;
}

/* What lies on top of a string or an element, whose value has this fate. */
static void plan_edits(struct plan *p, const struct crdt_cell *cell, enum fate value,
                       const struct record *first, const struct record *end)
{
    if (value == RETURNS) {
        plan_without_lacking(p, cell, first, end);
        return;
    }
    if (value == LOSES) plan_harvest(p, cell, first, end);
    for (const struct record *c = first; c < end; c++) {
        bool counts = recall_kind(c) == RECALL_INCREMENT;
        if (!is_news(p, c)) continue;
        if (c->op == RECORD_STRING_JOIN)
            counts = !is_overwritten(p, c->stamp);
        else if (recall_kind(c) == RECALL_TEXT)
            counts = judge(p, !is_overwritten(p, c->stamp)) == RETURNS;
        else if (c->op == RECORD_HASH_EXPIRE)
            counts = judge(p, !cell || !is_later(p, cell->stamp, c->stamp)) == RETURNS;
        if (counts) recall_put(&p->out, c);
    }
}

static void plan_element(struct plan *p, enum fate key, const struct record *first, const struct record *end)
{
    const struct crdt_cell *cell = cell_of(p, first->args[0]);
    bool is_added = cell && cell->written && is_unseen(p, cell->stamp);
    bool removes = recall_removes_element(first);
    enum fate value = key == RETURNS && !is_added ? RETURNS : NO_NEWS;
    if (!value && recall_kind(first) == RECALL_ELEMENT && first->op != RECORD_HASH_EXPIRE &&
        is_news(p, first)) {
        value = judge(p, !(removes && is_added) && !(cell && is_later(p, cell->stamp, first->stamp)));
        bool is_again = removes && first + 1 < end && first[1].stamp == first->stamp;
        if (value == RETURNS) recall_put(&p->out, first + is_again);
        if (value == RETURNS && cell) plan_unseen(p, cell, first->stamp);
    }
    plan_edits(p, cell, value, first, end);
}

static void plan_removals(struct plan *p, const struct record *first, const struct record *end)
{
    const struct crdt_key *key = wide_key(p);
    if (!is_list(&p->entry) || judge(p, !key || !is_unseen(p, key->clash)) == LOSES) return;
    bool *is_new = calloc(list_count(&p->entry.value), sizeof *is_new);
    p->out.failed |= !is_new;
    if (is_new && key) merge_list_find_new(p->merge, key, &p->seen, is_new);
    if (is_new) returns_plan_removals(&p->out, &p->entry, is_new, first, end, &p->known);
    free(is_new);
}

static enum fate plan_whole(struct plan *p, const struct record *whole)
{
    const uint8_t own = (uint8_t)whole->args[whole->args_count - 1].ptr[0];
    const uint8_t theirs = p->entry.item ? (uint8_t)item_type(p->entry.item) : CRDT_NO_TYPE;
    const bool fits = own == theirs || own == CRDT_NO_TYPE;
    if (whole->stamp == RETURNS_FOREIGN) {
        if (!p->entry.item) recall_put(&p->out, whole);
        p->maker->outdated += p->entry.item != NULL;
        return NO_NEWS;
    }
    if ((own == ITEM_LIST || (theirs == ITEM_LIST && fits)) && !has_seen_all_of_list(p)) return IN_PARTS;
    bool by_time = own == ITEM_STRING || theirs == ITEM_STRING || (!fits && theirs != CRDT_NO_TYPE);
    if (judge(p, !by_time || !is_overwritten(p, whole->stamp)) == LOSES) return LOSES;
    recall_put(&p->out, whole);
    if (fits && p->entry.item) plan_unseen(p, NULL, whole->stamp);
    return RETURNS;
}

/* A group that was made unseen stays, and so does a consumer that has got something. */
static bool is_used_unseen(struct plan *p, const struct record *removal)
{
    struct record c;
    bool of_group = removal->op == RECORD_GROUP_REMOVE;
    recall_theirs(p, NULL);
    for (size_t at = 0; recall_next(&p->theirs, &at, &c);)
        if (c.op == (of_group ? RECORD_GROUP_SET : RECORD_GROUP_DELIVER) && is_unseen(p, c.stamp) &&
            slice_equal(c.args[0], removal->args[0]) &&
            (of_group || slice_equal(c.args[1], removal->args[1])))
            return true;
    return false;
}

/* `whole`: the stamp of a value without a deadline, even if that has lost. `own`: what was kept, or NULL.
 * Also one that the others had is set if they know nothing of the key any more: it would live for ever. */
static void plan_deadline(struct plan *p, uint64_t whole, const struct record *own)
{
    const struct crdt_key *key = wide_key(p);
    uint64_t from = key ? key->deadline_from : p->key ? p->key->newest : STAMP_NEVER;
    uint64_t set = stamp_later(whole, own && is_news(p, own) && !p->are_forgotten ? own->stamp : STAMP_NEVER);
    if (set ? !is_later(p, from, set) : !p->entry.item && from <= STAMP_SETTLED)
        p->deadline_ms = own ? record_arg_int(own, 0) : ITEM_NO_DEADLINE;
    else
        p->deadline_ms = p->entry.item ? item_deadline(p->entry.item)
                         : key         ? key->deadline.ms
                                       : ITEM_NO_DEADLINE;
    p->repeats_deadline = set && !is_later(p, from, set) && p->entry.item &&
                          p->deadline_ms != ITEM_NO_DEADLINE &&
                          item_deadline(p->entry.item) == p->deadline_ms;
}

static void plan_key(struct plan *p, const struct record *first, const struct record *end)
{
    const struct record *whole = first, *to;
    bool has_whole = recall_kind(first) == RECALL_CLEAR;
    enum fate key = has_whole && is_news(p, whole) ? plan_whole(p, whole) : NO_NEWS;
    for (to = first += has_whole; to < end && !recall_element(to).ptr; to++)
        if (recall_kind(to) != RECALL_INCREMENT && recall_kind(to) != RECALL_TEXT) break;
    plan_edits(p, cell_of(p, (struct slice){0}), key, first, to);
    for (first = to; first < end && recall_element(first).ptr; first = to) {
        while (to < end && !recall_compare_elements(first, to)) to++;
        plan_element(p, key, first, to);
    }
    bool has_popped = first < end && first->op == RECORD_LIST_REMOVE && is_news(p, first);
    if (key == IN_PARTS || (key == NO_NEWS && has_popped)) plan_removals(p, first, end);
    for (const struct record *c = first; c < end && key != RETURNS; c++) {
        bool removes = c->op == RECORD_GROUP_REMOVE || c->op == RECORD_CONSUMER_REMOVE;
        if ((recall_kind(c) != RECALL_PUSH && recall_kind(c) != RECALL_STREAM) || !is_news(p, c)) continue;
        if (!removes || judge(p, !is_used_unseen(p, c)) == RETURNS) recall_put(&p->out, c);
    }
    const struct record *timed = end[-1].op == RECORD_KEY_EXPIRE ? &end[-1] : NULL;
    bool is_written =
        (key == RETURNS || (key == LOSES && !p->are_forgotten)) && whole->op == RECORD_KEY_STORE;
    plan_deadline(p, is_written && !timed ? whole->stamp : STAMP_NEVER, timed);
}

static void make(struct plan *p, const struct record *change)
{
    struct returns_maker *maker = p->maker;
    ++*(merge_reserve(p->merge) && maker->make(maker->context, change) ? &maker->made : &maker->outdated);
}

static void make_key(struct plan *p, const struct record *first, const struct record *end)
{
    const struct key name = recall_key_of(p->merge, first);
    struct record change;
    reply_clear(&p->out);
    p->out.failed = !merge_reserve(p->merge);
    if (!p->out.failed) {
        entry_find(&p->entry, p->merge->partition, &name);
        p->key = unsettled_key(&p->merge->unsettled, name.db, name.name, name.hash);
        plan_key(p, first, end);
    }
    p->maker->outdated += p->out.failed;
    if (p->out.failed) return;
    for (size_t at = 0; recall_next(&p->out, &at, &change);) make(p, &change);
    if (first->stamp != RETURNS_FOREIGN && entry_find(&p->entry, p->merge->partition, &name) &&
        (item_deadline(p->entry.item) != p->deadline_ms || p->repeats_deadline))
        make(p, &(struct record){.op = RECORD_KEY_EXPIRE,
                                 .keyspace = name.db,
                                 .key = name.name,
                                 .args = {record_int(&p->deadline_ms)},
                                 .args_count = 1});
}

/* ---- a partition ---- */

static void list_key(void *names, struct entry *entry)
{
    recall_add(names, &entry->key, RECORD_KEY_DELETE, &(struct slice){&(char){(char)CRDT_NO_TYPE}, 1}, 1,
               STAMP_NEVER);
}

static void make_flush(struct plan *p, const struct record *flush)
{
    const struct stamp_seen seen = p->seen;
    struct reply names = {0};
    struct record deletion;
    uint64_t cursor = 0;
    if (!is_news(p, flush) || judge(p, true) == LOSES) return;
    do cursor = partition_scan(p->merge->partition, flush->keyspace, cursor, list_key, &names);
    while (cursor);
    p->seen = (struct stamp_seen){flush->stamp, flush->seen};
    for (size_t at = 0; recall_next(&names, &at, &deletion);) {
        deletion.stamp = flush->stamp;
        make_key(p, &deletion, &deletion + 1);
    }
    p->seen = seen;
    reply_free(&names);
}

/* Returns where the next key's changes begin. */
static size_t make_next(struct plan *p, const struct reply *kept, size_t from)
{
    struct record first, next;
    size_t to = from, count;
    if (!recall_next(kept, &to, &first)) return reply_len(kept);
    if (first.op == RECORD_HEARD) p->seen = (struct stamp_seen){first.stamp, first.seen};
    if (first.op == RECORD_FLUSH) make_flush(p, &first);
    if (first.op == RECORD_HEARD || first.op == RECORD_FLUSH) return to;
    for (size_t at = to; recall_next(kept, &at, &next) && next.op != RECORD_HEARD; to = at)
        if (recall_compare_keys(&first, &next) || recall_kind(&next) == RECALL_CLEAR) break;
    struct record *changes = recall_list(kept, from, to, &count);
    if (changes) make_key(p, changes, changes + count);
    p->maker->outdated += !changes;
    free(changes);
    return to;
}

static bool is_lacking(const struct merge *m, const struct record *change)
{
    return change->op != RECORD_HEARD && recall_is_own(change) &&
           change->stamp > merge_heard(m, stamp_replica(change->stamp));
}

/* STAMP_NEVER: it lacks none. */
static uint64_t oldest_lacking(const struct returns *r, const struct merge *m)
{
    uint64_t oldest = STAMP_NEVER;
    struct record change;
    for (size_t at = 0; recall_next(&r->kept, &at, &change);)
        if (is_lacking(m, &change) && (!oldest || change.stamp < oldest)) oldest = change.stamp;
    return oldest;
}

bool returns_are_news(const struct returns *r, const struct merge *m)
{
    return oldest_lacking(r, m) || (MUTANT(known_returns) && reply_len(&r->kept));
}

/* What is made from now on has seen them. */
static void hear_own(const struct returns *r, struct merge *m, const struct returns_maker *maker)
{
    struct record change;
    for (size_t at = 0; !MUTANT(returns_twice) && recall_next(&r->kept, &at, &change);)
        if (change.stamp != RETURNS_FOREIGN && is_lacking(m, &change) &&
            maker->is_closed(maker->context, stamp_replica(change.stamp)))
            merge_hear(m, change.stamp);
}

void returns_make(struct returns *r, struct merge *m, struct returns_maker *maker)
{
    uint64_t known[STAMP_REPLICA_MAX + 1];
    const uint16_t count = m->vector_count;
    if (count) memcpy(known, m->vector, count * sizeof *known);
    r->known = (struct slice){(const char *)known, count * sizeof *known};
    struct plan p = {.merge = m,
                     .maker = maker,
                     .are_forgotten = r->are_forgotten,
                     .began = m->newest,
                     .known.others = r->known};
    if (r->made.cause && r->made.cause <= merge_heard(m, stamp_replica(r->made.cause))) p.doubles = r->made;
    const uint64_t cause = oldest_lacking(r, m);
    hear_own(r, m, maker);
    for (size_t at = 0; at < reply_len(&r->kept);) at = make_next(&p, &r->kept, at);
    if (m->newest == p.began) { /* nobody will be told */
        m->vector_count = count;
        if (count) memcpy(m->vector, known, count * sizeof *known);
    }
    r->made = (struct returned){p.began, m->newest, cause};
    reply_free(&p.out);
    reply_free(&p.theirs);
    reply_free(&r->kept);
    r->known = (struct slice){0};
    r->are_forgotten = false;
}
