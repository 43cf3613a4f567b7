/* See returns.h. */
#include "store/returns.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/mutant.h"
#include "base/number.h"
#include "store/internal.h"
#include "store/merge_list.h"
#include "store/merge_stream.h"
#include "store/rdb_entry.h"
#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"
#include "types/zset.h"

#define FOREIGN UINT64_MAX /* as a stamp: from before there was a cluster */

void returns_free(struct returns *r)
{
    reply_free(&r->recalled);
    reply_free(&r->kept);
    *r = (struct returns){0};
}

static struct key key_of(const struct merge *m, const struct record *record)
{
    return (struct key){record->key, key_hash(m->partition->env, record->key), record->keyspace};
}

static int compare_slices(struct slice a, struct slice b)
{
    if (!a.ptr || !b.ptr) return !b.ptr - !a.ptr;
    return a.len != b.len ? (a.len < b.len ? -1 : 1) : memcmp(a.ptr, b.ptr, a.len);
}

static int compare_keys(const struct record *a, const struct record *b)
{
    return a->keyspace != b->keyspace ? a->keyspace - b->keyspace : compare_slices(a->key, b->key);
}

static int compare_elements(const struct record *a, const struct record *b)
{
    return compare_slices(recall_element(a), recall_element(b));
}

/* ---- keeping: each as it is now ---- */

static void keep_value(struct reply *out, struct entry *entry, uint64_t stamp)
{
    size_t len;
    if (!entry->item) {
        recall_add(out, &entry->key, RECORD_KEY_DELETE, NULL, 0, stamp);
        return;
    }
    int64_t deadline_ms = item_deadline(entry->item);
    char *payload = rdb_object_dump(entry, &len);
    if (payload)
        recall_add(out, &entry->key, RECORD_KEY_STORE,
                   (struct slice[]){{payload, len}, record_int(&deadline_ms)}, 2, stamp);
    out->failed |= !payload;
    free(payload);
}

static bool is_a(const struct entry *entry, enum item_type type)
{
    return entry->item && item_type(entry->item) == type;
}

static void keep_element(struct reply *out, const struct entry *entry, const struct record *change)
{
    struct hash_field field;
    char text[NUMBER_LONG_DOUBLE_MAX];
    double score;
    struct slice args[3] = {change->args[0]};
    bool is_there;
    if (change->op == RECORD_SET_ADD || change->op == RECORD_SET_REMOVE) {
        is_there = is_a(entry, ITEM_SET) && set_has(&entry->value, args[0]);
        recall_add(out, &entry->key, is_there ? RECORD_SET_ADD : RECORD_SET_REMOVE, args, 1, change->stamp);
    } else if (change->op == RECORD_ZSET_SET || change->op == RECORD_ZSET_REMOVE) {
        is_there = is_a(entry, ITEM_ZSET) && zset_score(&entry->value, args[0], &score);
        if (is_there) args[1] = (struct slice){text, number_format_double(text, score)};
        recall_add(out, &entry->key, is_there ? RECORD_ZSET_SET : RECORD_ZSET_REMOVE, args, 1 + is_there,
                   change->stamp);
    } else if (is_a(entry, ITEM_HASH) && hash_find(&entry->value, args[0], &field)) {
        args[1] = field.value;
        args[2] = record_int(&field.deadline_ms);
        recall_add(out, &entry->key, RECORD_HASH_SET, args, 3, change->stamp);
    } else {
        recall_add(out, &entry->key, RECORD_HASH_REMOVE, args, 1, change->stamp);
    }
}

/* The changes of one element: itself, the increments since it was written, a field's deadline. */
static void keep_cell(struct reply *out, const struct entry *entry, const struct record *first,
                      const struct record *end)
{
    const struct record *written = NULL, *timed = NULL;
    struct hash_field field;
    for (const struct record *c = first; c < end; c++) {
        if (c->op == RECORD_HASH_EXPIRE)
            timed = c;
        else if (recall_kind(c) == RECALL_ELEMENT)
            first = written = c;
    }
    if (written) keep_element(out, entry, written);
    for (const struct record *c = first; c < end && entry->item; c++)
        if (recall_kind(c) == RECALL_INCREMENT) recall_put(out, c);
    if (timed && is_a(entry, ITEM_HASH) && hash_find(&entry->value, timed->args[0], &field))
        recall_add(out, &entry->key, RECORD_HASH_EXPIRE,
                   (struct slice[]){timed->args[0], record_int(&field.deadline_ms)}, 2, timed->stamp);
}

struct tally {
    uint64_t sum;
    int64_t count; /* how often the list has such an element, less the pushes of it that are still to come */
};

static int compare_tallies(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

/* Of equal ones always the same. */
static struct tally *tally_of(struct tally *tallies, size_t count, struct slice element)
{
    const uint64_t sum = hash_bytes(element.ptr, element.len, 0);
    return bsearch(&sum, tallies, count, sizeof *tallies, compare_tallies);
}

/* Of pushes of one element the newest, as many as the list still has of it. */
static void keep_pushes(struct reply *out, const struct entry *entry, const struct record *first,
                        const struct record *end)
{
    struct list_iter iter;
    struct slice element;
    struct tally *tallies = calloc((size_t)(end - first), sizeof *tallies), *tally;
    size_t count = 0;
    out->failed |= !tallies;
    if (!tallies) return;
    for (const struct record *c = first; c < end; c++)
        if (recall_kind(c) == RECALL_PUSH)
            tallies[count++].sum = hash_bytes(c->args[1].ptr, c->args[1].len, 0);
    qsort(tallies, count, sizeof *tallies, compare_tallies);
    for (list_iter_seek(&entry->value, 0, &iter); count && list_iter_next(&iter, &element);)
        if ((tally = tally_of(tallies, count, element))) tally->count++;
    for (const struct record *c = first; c < end; c++)
        if (recall_kind(c) == RECALL_PUSH) tally_of(tallies, count, c->args[1])->count--;
    for (const struct record *c = first; c < end; c++)
        if (recall_kind(c) == RECALL_PUSH && tally_of(tallies, count, c->args[1])->count++ >= 0)
            recall_put(out, c);
    free(tallies);
}

static void keep_addition(struct reply *out, const struct entry *entry, const struct record *change)
{
    struct slice args[2] = {change->args[0]};
    if (change->op != RECORD_STREAM_APPEND)
        recall_put(out, change);
    else if (is_a(entry, ITEM_STREAM) && merge_stream_find(entry, args[0], &args[1]))
        recall_add(out, &entry->key, RECORD_STREAM_APPEND, args, 2, change->stamp);
}

/* Those that are equal keep their order: that in which their bytes lie. */
static int by_key(const void *a, const void *b)
{
    const struct record *x = a, *y = b;
    int order = compare_keys(x, y);
    return order ? order : (x->key.ptr > y->key.ptr) - (x->key.ptr < y->key.ptr);
}

static int by_element(const void *a, const void *b)
{
    int order = compare_elements(a, b);
    return order ? order : by_key(a, b);
}

/* The changes of one key: its whole value, what returns if that does not, its deadline. */
static void keep_key(struct reply *out, const struct merge *m, struct record *first, struct record *end)
{
    const struct key key = key_of(m, first);
    uint64_t written = STAMP_NEVER, timed = STAMP_NEVER;
    struct entry entry;
    for (struct record *c = first; c < end; c++) {
        enum recall_kind kind = recall_kind(c);
        if (kind == RECALL_EDIT || kind == RECALL_CLEAR) written = stamp_later(written, c->stamp);
        if (kind == RECALL_DEADLINE) timed = stamp_later(timed, c->stamp);
        if (kind == RECALL_CLEAR) first = c;
    }
    if (!entry_find(&entry, m->partition, &key)) written = stamp_later(written, timed);
    if (written) keep_value(out, &entry, written);
    qsort(first, (size_t)(end - first), sizeof *first, by_element);
    for (const struct record *from = first, *to = first; from < end; from = to) {
        while (to < end && !compare_elements(from, to)) to++;
        keep_cell(out, &entry, from, to);
    }
    if (!entry.item) return;
    if (is_list(&entry)) keep_pushes(out, &entry, first, end);
    for (const struct record *c = first; c < end; c++)
        if (recall_kind(c) == RECALL_ADDITION) keep_addition(out, &entry, c);
    int64_t deadline_ms = item_deadline(entry.item);
    if (timed || deadline_ms != ITEM_NO_DEADLINE)
        recall_add(out, &key, RECORD_KEY_EXPIRE, (struct slice[]){record_int(&deadline_ms)}, 1, timed);
}

static bool has_kept(struct returns *r)
{
    if (!r->kept.failed) return true;
    returns_free(r);
    return false;
}

bool returns_keep(struct returns *r, struct merge *m)
{
    struct record record;
    size_t count = 0;
    recall_unsettled(&r->recalled, m);
    for (size_t at = 0; recall_next(&r->recalled, &at, &record);) count++;
    struct record *changes = malloc((count + 1) * sizeof *changes), *end = changes;
    r->kept.failed |= !changes || r->recalled.failed;
    for (size_t at = 0; changes && recall_next(&r->recalled, &at, end);) end++;
    if (changes) qsort(changes, count, sizeof *changes, by_key);
    for (struct record *from = changes, *to = changes; from != end; from = to) {
        while (to < end && !compare_keys(from, to)) to++;
        keep_key(&r->kept, m, from, to);
    }
    free(changes);
    reply_free(&r->recalled);
    return has_kept(r);
}

static void keep_foreign(void *out, struct entry *entry)
{
    keep_value(out, entry, FOREIGN);
}

bool returns_keep_all(struct returns *r, const struct merge *m)
{
    for (unsigned db = 0; db < m->partition->databases; db++) {
        uint64_t cursor = 0;
        do cursor = partition_scan(m->partition, (uint8_t)db, cursor, keep_foreign, &r->kept);
        while (cursor);
    }
    return has_kept(r);
}

/* ---- making ---- */

/* What has returned last has it. */
static bool is_covered(const struct returns *r, const struct record *record)
{
    struct record whole;
    size_t at = r->covers - 1;
    if (!r->covers || !recall_next(&r->kept, &at, &whole) || compare_keys(&whole, record)) return false;
    if (record->stamp > whole.stamp && stamp_replica(record->stamp) != stamp_replica(whole.stamp))
        return false; /* of a later life */
    return whole.stamp != FOREIGN &&
           (recall_kind(&whole) == RECALL_CLEAR || !compare_elements(&whole, record));
}

/* Somebody else than this replica has changed it, too. */
static bool is_shared(const struct merge *m, const struct crdt_key *key, uint16_t replica)
{
    const struct unsettled *u = &m->unsettled;
    if (stamp_replica(key->last) != replica || merge_list_is_shared(m, key, replica)) return true;
    for (const struct crdt_cell *cell = cell_first(u, key); cell; cell = cell_next(u, cell))
        if (cell_last(u, cell) > STAMP_SETTLED && stamp_replica(cell_last(u, cell)) != replica) return true;
    return false;
}

/* A key or an element stays as the others have it. */
static bool is_outdated(const struct returns *r, struct merge *m, const struct record *record)
{
    struct unsettled *u = &m->unsettled;
    const struct key name = key_of(m, record);
    const struct crdt_key *key = unsettled_key(u, name.db, name.name, name.hash);
    struct entry entry;
    if (record->stamp == FOREIGN) return entry_find(&entry, m->partition, &name);
    for (const struct crdt_note *f = note_first(u, m->flushes); f; f = note_next(u, m->flushes, f))
        if ((uint8_t)f->bytes[0] == name.db && f->stamp > record->stamp) return true;
    if (r->origin.are_forgotten || !key) return r->origin.are_forgotten;
    if (key_is_brief(key)) return key->newest > record->stamp;
    if (recall_kind(record) == RECALL_ELEMENT) {
        const struct crdt_cell *cell = unsettled_cell(u, key, record->args[0]);
        uint64_t last = !cell                              ? STAMP_NEVER
                        : record->op == RECORD_HASH_EXPIRE ? cell->stamp
                                                           : cell_last(u, cell);
        return stamp_later(key->deleted, last) > record->stamp;
    }
    /* A list may be absent as it has run empty: that does not take what others have pushed. */
    bool has_parts = key->type == ITEM_LIST || (key->type != ITEM_STRING && record->op == RECORD_KEY_STORE);
    return key->last > record->stamp || (has_parts && is_shared(m, key, stamp_replica(record->stamp)));
}

/* Also one that the others know, if what has returned has made the key anew: it would live for ever. */
static bool sets_deadline(const struct returns *r, struct merge *m, const struct record *record,
                          bool is_known)
{
    const struct key name = key_of(m, record);
    const struct crdt_key *key = unsettled_key(&m->unsettled, name.db, name.name, name.hash);
    uint64_t from = !key ? STAMP_NEVER : key_is_brief(key) ? key->newest : key->deadline_from;
    bool is_anew = from > r->began && !key_is_brief(key) && stamp_replica(from) == m->clock.replica &&
                   key->deadline.ms == ITEM_NO_DEADLINE;
    return is_anew || (!is_known && !r->origin.are_forgotten && from < record->stamp);
}

bool returns_next(struct returns *r, struct merge *m, struct record *record, uint64_t *outdated)
{
    if (!r->done) r->began = m->newest;
    for (size_t at = r->done; recall_next(&r->kept, &r->done, record); at = r->done) {
        enum recall_kind kind = recall_kind(record);
        bool is_known = record->stamp <= stamp_later(r->made, merge_heard(m, stamp_replica(record->stamp))) &&
                        !MUTANT(known_returns);
        if (is_covered(r, record)) continue;
        if (kind == RECALL_DEADLINE ? !sets_deadline(r, m, record, is_known) : is_known) continue;
        if (kind != RECALL_CLEAR && kind != RECALL_ELEMENT) return true;
        r->covers = is_outdated(r, m, record) ? 0 : at + 1;
        if (r->covers) return true;
        ++*outdated;
    }
    returns_free(r);
    return false;
}
