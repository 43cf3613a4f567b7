/* Keeping what will return, each as it is now: see returns.h. */
#include "cluster/rejoin/returns.h"

#include <stdlib.h>

#include "store/internal.h"
#include "crdt/merge_list.h"
#include "store/rdb/rdb_entry.h"
#include "cluster/rejoin/returns_list.h"

void returns_free(struct returns *r)
{
    reply_free(&r->recalled);
    reply_free(&r->kept);
    *r = (struct returns){0};
}

/* `absent`: the type that is told if there is no such key. */
static void keep_value(struct reply *out, struct entry *entry, uint8_t absent, uint64_t stamp)
{
    const uint8_t type = entry->item ? (uint8_t)item_type(entry->item) : absent;
    const struct slice typed = {(const char *)&type, sizeof type};
    size_t len;
    if (!entry->item) {
        recall_add(out, &entry->key, RECORD_KEY_DELETE, &typed, 1, stamp);
        return;
    }
    int64_t deadline_ms = item_deadline(entry->item);
    char *payload = rdb_object_dump(entry, &len);
    if (payload)
        recall_add(out, &entry->key, RECORD_KEY_STORE,
                   (struct slice[]){{payload, len}, record_int(&deadline_ms), typed}, 3, stamp);
    out->failed |= !payload;
    free(payload);
}

/* What has happened to a key since this node cleared it last. */
struct summary {
    struct entry entry;
    uint64_t cleared, edited, timed; /* by this node; edited: inside of a list */
    uint64_t removed;                /* ... from a list */
    int64_t deadline_ms;             /* that it has set */
    const struct record *others;     /* the last change of another one that has cleared it */
};

/* The changes of one element, or of a string: itself, what lies on top of it, a field's deadline. */
static void keep_cell(struct reply *out, const struct summary *key, const struct record *first,
                      const struct record *end)
{
    const struct record *written = NULL, *timed = NULL, *others = NULL;
    for (const struct record *c = first; c < end; c++) {
        if (recall_kind(c) != RECALL_ELEMENT) continue;
        if (c->op == RECORD_HASH_EXPIRE)
            timed = recall_is_own(c) ? c : timed;
        else if (recall_is_own(c))
            first = written = c;
        else
            others = c;
    }
    uint64_t write = written ? written->stamp : key->cleared;
    if (written && recall_removes_element(written) && entry_has_element(&key->entry, written->args[0]))
        recall_put(out, written); /* increments have made it again */
    if (written) recall_put_element(out, &key->entry, written);
    for (const struct record *c = first; c < end && key->entry.item; c++) {
        enum recall_kind kind = recall_kind(c);
        bool is_in_value = write && stamp_replica(c->stamp) != stamp_replica(write);
        if (recall_has_seen(others, c->stamp) || recall_has_seen(key->others, c->stamp)) continue;
        if (kind == RECALL_INCREMENT ? recall_is_own(c) || is_in_value
                                     : kind == RECALL_TEXT && recall_is_own(c))
            recall_put(out, c);
    }
    if (timed) recall_put_element(out, &key->entry, timed);
}

/* Those that are equal keep their order: that in which their bytes lie. */
static int by_key(const void *a, const void *b)
{
    const struct record *x = a, *y = b;
    int order = recall_compare_keys(x, y);
    return order ? order : (x->key.ptr > y->key.ptr) - (x->key.ptr < y->key.ptr);
}

static int by_element(const void *a, const void *b)
{
    int order = recall_compare_elements(a, b);
    return order ? order : by_key(a, b);
}

/* Returns the first change that still counts; NULL: none is this node's. */
static struct record *sum_up(struct summary *key, struct record *first, const struct record *end)
{
    bool has_own = false;
    for (struct record *c = first; c < end; c++) {
        enum recall_kind kind = recall_kind(c);
        if (!recall_is_own(c)) {
            if (kind == RECALL_CLEAR) key->others = c;
            continue;
        }
        has_own = true;
        uint64_t *edited = c->op == RECORD_LIST_REMOVE ? &key->removed : &key->edited;
        if (kind == RECALL_EDIT) *edited = stamp_later(*edited, c->stamp);
        bool sets_deadline = kind == RECALL_DEADLINE || (kind == RECALL_CLEAR && c->op != RECORD_KEY_DELETE);
        if (sets_deadline && c->stamp >= key->timed) {
            key->timed = c->stamp;
            key->deadline_ms = recall_deadline_ms(c);
        }
        if (kind != RECALL_CLEAR) continue;
        key->cleared = stamp_later(key->cleared, c->stamp);
        key->edited = key->removed = STAMP_NEVER;
        first = c;
    }
    return has_own ? first : NULL;
}

static void keep_key(struct reply *out, const struct merge *m, struct record *first, struct record *end)
{
    const struct key name = recall_key_of(m, first);
    struct summary key = {0};
    struct entry *entry = &key.entry;
    if (!(first = sum_up(&key, first, end))) return;
    const struct record others = key.others ? *key.others : (struct record){0};
    if (key.others) key.others = &others; /* it will move */
    if (!entry_find(entry, m->partition, &name)) key.cleared = stamp_later(key.cleared, key.timed);
    uint64_t whole = entry->item && !is_list(entry) ? key.cleared : stamp_later(key.cleared, key.edited);
    if (whole) keep_value(out, entry, whole == key.cleared ? CRDT_NO_TYPE : ITEM_LIST, whole);
    qsort(first, (size_t)(end - first), sizeof *first, by_element);
    for (const struct record *from = first, *to = first; from < end; from = to) {
        while (to < end && !recall_compare_elements(from, to)) to++;
        keep_cell(out, &key, from, to);
    }
    if ((is_list(entry) && whole) || (key.removed && (is_list(entry) || !entry->item)))
        returns_keep_left(out, entry, stamp_later(whole, key.removed));
    if (is_list(entry)) returns_keep_pushes(out, entry, first, end);
    for (const struct record *c = first; c < end && entry->item; c++) {
        if (recall_kind(c) != RECALL_STREAM || !recall_is_own(c)) continue;
        if (c->op == RECORD_STREAM_APPEND)
            recall_put_element(out, entry, c);
        else
            recall_put(out, c);
    }
    if (entry->item) key.deadline_ms = item_deadline(entry->item);
    bool is_in_whole = entry->item && key.timed == key.cleared && key.deadline_ms == ITEM_NO_DEADLINE;
    if (key.timed ? !is_in_whole : entry->item && key.deadline_ms != ITEM_NO_DEADLINE)
        recall_add(out, &name, RECORD_KEY_EXPIRE, (struct slice[]){record_int(&key.deadline_ms)}, 1,
                   key.timed);
}

/* Keeps the last own one of each database. Returns how many changes are left: none that those have seen. */
static size_t keep_flushes(struct reply *out, struct record *changes, size_t count)
{
    uint64_t flushed[UINT8_MAX + 1] = {0};
    size_t left = 0;
    for (size_t i = 0; i < count; i++)
        if (changes[i].op == RECORD_FLUSH && recall_is_own(&changes[i]))
            flushed[changes[i].keyspace] = stamp_later(flushed[changes[i].keyspace], changes[i].stamp);
    for (size_t i = 0; i < count; i++) {
        const struct record *c = &changes[i];
        bool is_last = c->op == RECORD_FLUSH && recall_is_own(c) && c->stamp == flushed[c->keyspace];
        bool is_over = recall_is_own(c) && c->stamp && c->stamp < flushed[c->keyspace];
        if (is_last) recall_put(out, c);
        if (c->op != RECORD_FLUSH && !is_over) changes[left++] = *c;
    }
    return left;
}

static void keep_heard(struct reply *out, const struct merge *m)
{
    const struct record heard = {.op = RECORD_HEARD,
                                 .flags = RECORD_STAMPED | RECORD_SEEN,
                                 .stamp = m->newest ? m->newest + (STAMP_REPLICA_MAX + 1) : STAMP_NEVER,
                                 .seen = {(const char *)m->vector, m->vector_count * sizeof *m->vector},
                                 .key = SLICE("")};
    recall_put(out, &heard);
}

static bool has_kept(struct returns *r)
{
    if (!r->kept.failed) return true;
    returns_free(r);
    return false;
}

bool returns_keep(struct returns *r, struct merge *m)
{
    size_t count, before = reply_len(&r->kept);
    recall_unsettled(&r->recalled, m);
    struct record *changes = recall_list(&r->recalled, 0, reply_len(&r->recalled), &count);
    r->kept.failed |= !changes || r->recalled.failed;
    keep_heard(&r->kept, m);
    size_t begun = reply_len(&r->kept);
    if (changes) {
        count = keep_flushes(&r->kept, changes, count);
        qsort(changes, count, sizeof *changes, by_key);
    }
    for (struct record *from = changes, *to = changes; changes && from < changes + count; from = to) {
        while (to < changes + count && !recall_compare_keys(from, to)) to++;
        keep_key(&r->kept, m, from, to);
    }
    if (reply_len(&r->kept) == begun && begun > before) reply_truncate(&r->kept, before);
    free(changes);
    reply_free(&r->recalled);
    r->is_remembered = false;
    return has_kept(r);
}

static void keep_foreign(void *out, struct entry *entry)
{
    keep_value(out, entry, CRDT_NO_TYPE, RETURNS_FOREIGN);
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
