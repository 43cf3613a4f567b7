/* See holding.h. */
#include "sim/oracle/holding.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/cluster.h"
#include "crdt/partition/internal.h"
#include "json/document/node.h"
#include "shard/inspect.h"
#include "store/type/type.h"
#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"
#include "types/stream_group.h"
#include "types/stream_producers.h"
#include "types/zset.h"

struct text {
    char *bytes;
    size_t len, room;
};

static void put(struct text *text, const void *bytes, size_t len)
{
    if (text->len + len > text->room) {
        text->room = (text->len + len) * 2;
        char *grown = realloc(text->bytes, text->room);
        CHECK(grown);
        text->bytes = grown;
    }
    memcpy(text->bytes + text->len, bytes, len);
    text->len += len;
}

static void put_word(struct text *text, const char *word)
{
    put(text, word, strlen(word));
}

struct held {
    size_t at, key_len, len; /* in the text: the key, then the rest. `len` is 0 if it has no value */
    uint8_t db;
    uint64_t open, limits; /* as in fold_key */
};

struct holdings {
    struct text text, elements;
    struct held *items;
    size_t count, room;
    char who[40];
    struct crdt *crdt; /* of a node, while it is read */
    bool may_lack;     /* keys, because of eviction */
    uint8_t db;
    bool with_groups; /* of streams */
    int64_t dead_ms;  /* keys with such a deadline, or an earlier one, count no more */
};

static int compare_bytes(const char *a, size_t a_len, const char *b, size_t b_len)
{
    int order = memcmp(a, b, a_len < b_len ? a_len : b_len);
    return order ? order : (a_len > b_len) - (a_len < b_len);
}

static int compare_slices(const void *a, const void *b, void *bytes)
{
    const struct slice *x = a, *y = b;
    return compare_bytes((const char *)bytes + (size_t)x->ptr, x->len, (const char *)bytes + (size_t)y->ptr,
                         y->len);
}

/* Elements of a collection: slices hold offsets, as their bytes may move. */
struct elements {
    struct slice *items;
    size_t count;
    struct text *text;
};

static void add_element(struct elements *all, struct slice name, struct slice value)
{
    struct slice *element = &all->items[all->count++];
    size_t at = all->text->len;
    put_word(all->text, " ");
    put(all->text, name.ptr, name.len);
    put_word(all->text, "=");
    put(all->text, value.ptr, value.len);
    *element = (struct slice){(const char *)at, all->text->len - at};
}

static void add_score(struct elements *all, struct slice name, double score)
{
    char number[40];
    add_element(all, name, (struct slice){number, (size_t)snprintf(number, sizeof number, "%.17g", score)});
}

static void add_last_id(struct elements *all, const void *id, uint64_t added)
{
    char text[60];
    uint64_t words[2];
    memcpy(words, id, sizeof words);
    int len = snprintf(text, sizeof text, "%" PRIu64 "-%" PRIu64 " of %" PRIu64, words[0], words[1], added);
    add_element(all, SLICE("last"), (struct slice){text, (size_t)len});
}

/* What is pending in it, and for whom; consumers of whom nothing is known but that; how far it is. */
static void read_group(const struct value *stream, const struct stream_group *group, struct elements *all)
{
    add_element(all, stream_group_name(group),
                (struct slice){(const char *)&group->last_id, sizeof group->last_id});
    for (uint32_t i = 0; i < group->consumers.count; i++)
        add_element(all, stream_group_name(group),
                    stream_consumer_name(stream_consumer_at(stream, group, i)));
    for (uint32_t i = 0; i < group->pending.count; i++) {
        const struct stream_pending *pending = stream_pending_at(stream, &group->pending, i);
        add_element(all, (struct slice){(const char *)pending->id, sizeof pending->id},
                    stream_consumer_name(stream_pending_consumer(stream, pending)));
    }
}

/* Its own limits, and the entry of each receipt. The counters are each node's own. */
static void read_producers(const struct value *stream, struct elements *all)
{
    const struct stream_producers *table = stream_producers(stream);
    if (table && table->limits.size)
        add_element(all, SLICE("limits"), (struct slice){(const char *)&table->limits, sizeof table->limits});
    for (uint32_t i = 0; i < stream_producer_count(stream); i++) {
        const struct stream_producer *producer = stream_producer_at(stream, i);
        for (uint32_t k = 0; k < producer->by_entry.count; k++) {
            const struct stream_receipt *receipt = stream_receipt_at(stream, producer, k);
            add_element(all, stream_receipt_name(receipt),
                        (struct slice){(const char *)receipt->id, sizeof receipt->id});
        }
    }
}

static size_t count_in_groups(const struct value *stream)
{
    size_t count = 1;
    for (uint32_t i = 0; i < stream_producer_count(stream); i++)
        count += stream_producer_at(stream, i)->by_entry.count;
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        const struct stream_group *group = stream_group_at(stream, i);
        count += 1 + group->consumers.count + group->pending.count;
    }
    return count;
}

static void read_stream(const struct value *stream, bool with_groups, struct elements *all)
{
    struct stream_state state = stream_state(stream);
    struct stream_iter iter;
    struct stream_entry entry;
    stream_iter_seek(stream, (struct stream_id){0}, false, &iter);
    while (stream_iter_next(&iter, &entry))
        add_element(all, (struct slice){(const char *)&entry.id, sizeof entry.id}, entry.fields);
    add_last_id(all, &state.last, state.added);
    for (uint32_t i = 0; with_groups && i < stream_group_count(stream); i++)
        read_group(stream, stream_group_at(stream, i), all);
    if (with_groups) read_producers(stream, all);
}

static void read_elements(const struct entry *entry, int64_t dead_ms, bool with_groups, struct elements *all)
{
    struct hash_iter hash;
    struct hash_field field;
    struct set_iter set;
    struct zset_iter zset;
    struct slice member;
    double score;
    switch (item_type(entry->item)) {
    case ITEM_HASH:
        hash_iter_begin(&hash, &entry->value);
        while (hash_iter_next(&hash, &field))
            if (!hash_field_is_due(&field, dead_ms)) add_element(all, field.field, field.value);
        break;
    case ITEM_SET:
        set_iter_begin(&set, &entry->value);
        while (set_iter_next(&set, &member)) add_element(all, member, SLICE(""));
        break;
    case ITEM_ZSET:
        zset_iter_seek(&entry->value, 0, &zset);
        while (zset_iter_next(&zset, &member, &score)) add_score(all, member, score);
        break;
    case ITEM_STREAM: read_stream(&entry->value, with_groups, all); break;
    default: CHECK(!"a type that merges");
    }
}

/* False: it counts no more. */
static bool begin_key(struct holdings *h, struct slice name, int64_t deadline_ms, const char *type)
{
    char text[40];
    if (deadline_ms != ITEM_NO_DEADLINE && deadline_ms <= h->dead_ms) return false;
    if (h->count == h->room) {
        h->room = h->room * 2 + 64;
        struct held *grown = realloc(h->items, h->room * sizeof *h->items);
        CHECK(grown);
        h->items = grown;
    }
    h->items[h->count++] = (struct held){.at = h->text.len, .key_len = name.len, .db = h->db};
    put(&h->text, name.ptr, name.len);
    if (deadline_ms != ITEM_NO_DEADLINE)
        put(&h->text, text, (size_t)snprintf(text, sizeof text, " until %" PRId64, deadline_ms));
    put_word(&h->text, type);
    return true;
}

static void end_key(struct holdings *h)
{
    struct held *held = &h->items[h->count - 1];
    held->len = h->text.len - held->at;
}

static void add_valueless_key(struct holdings *h, struct slice name, uint64_t open, uint64_t limits)
{
    CHECK(begin_key(h, name, ITEM_NO_DEADLINE, ""));
    h->items[h->count - 1].open = open;
    h->items[h->count - 1].limits = limits;
}

static struct elements begin_elements(struct holdings *h, size_t most)
{
    struct elements all = {calloc(most, sizeof *all.items), 0, &h->elements};
    CHECK(all.items);
    h->elements.len = 0;
    return all;
}

static void end_elements(struct holdings *h, struct elements *all)
{
    qsort_r(all->items, all->count, sizeof *all->items, compare_slices, h->elements.bytes);
    for (size_t i = 0; i < all->count; i++)
        put(&h->text, h->elements.bytes + (size_t)all->items[i].ptr, all->items[i].len);
    free(all->items);
}

static const char *const type_words[] = {" is the string ",    " is the hash", " is the set",
                                         " is the sorted set", " is the list", " is the stream"};

static void put_element(struct holdings *h, struct slice element)
{
    put_word(&h->text, " ");
    put(&h->text, element.ptr, element.len);
}

/* A cache has to evict such a key, so it is exempt only on a node that is or has been a store. */
static bool is_kept_with_gap(struct crdt *crdt, const struct entry *entry)
{
    const struct process *process = crdt->node->context;
    struct entry copy = *entry;
    struct open_key k;
    key_open_entry(&k, crdt, &copy);
    return k.note.is_behind && (!evicted_is_allowed(&k) || process->has_kept_gap);
}

/* A store that has only the gap of a key misses changes to it, as a node in doubt does, until a repair. */
static void note_bare_gap(void *context, uint8_t db, struct slice name)
{
    struct holdings *h = context;
    struct partition *partition = h->crdt->partition;
    struct entry entry;
    struct open_key k;
    entry_find(&entry, partition,
               &(struct key){.name = name, .hash = key_hash(partition->env, name), .db = db});
    key_open_entry(&k, h->crdt, &entry);
    h->may_lack |= k.note.is_behind && !key_has_entries(&k) && k.expiry.at_ms == EXPIRY_NONE;
}

static void put_piece(void *text, struct slice piece)
{
    put(text, piece.ptr, piece.len);
}

static void read_opaque(struct holdings *h, const struct entry *entry)
{
    const bool is_document = item_type(entry->item) == ITEM_JSON;
    uint8_t digest[SHA1_BYTES] = {0};
    if (!begin_key(h, entry->key.name, item_deadline(entry->item),
                   is_document ? " is the document " : " is a filter with the digest "))
        return;
    if (is_document) {
        json_node_stream(json_node_root(&entry->value), put_piece, &h->text);
    } else {
        entry_type(entry)->digest(digest, entry);
        put(&h->text, digest, sizeof digest);
    }
    end_key(h);
}

static void read_entry(void *context, struct entry *entry)
{
    static const enum fold_type types[ITEM_TYPE_COUNT] = {
        [ITEM_STRING] = FOLD_STRING, [ITEM_HASH] = FOLD_HASH, [ITEM_SET] = FOLD_SET,
        [ITEM_ZSET] = FOLD_ZSET,     [ITEM_LIST] = FOLD_LIST, [ITEM_STREAM] = FOLD_STREAM};
    struct holdings *h = context;
    enum item_type type = item_type(entry->item);
    char scratch[NUMBER_LONG_DOUBLE_MAX];
    if (is_kept_with_gap(h->crdt, entry)) {
        add_valueless_key(h, entry->key.name, FOLD_BIT(BEHIND), 0);
        return;
    }
    if (type == ITEM_JSON || type == ITEM_BLOOM) {
        read_opaque(h, entry);
        return;
    }
    if (!begin_key(h, entry->key.name, item_deadline(entry->item), type_words[types[type]])) return;
    if (type == ITEM_STRING) {
        struct slice value = entry_string(entry, scratch);
        put(&h->text, value.ptr, value.len);
    } else if (type == ITEM_LIST) {
        struct list_iter iter;
        struct slice element;
        list_iter_seek(&entry->value, 0, &iter);
        while (list_iter_next(&iter, &element)) put_element(h, element);
    } else {
        size_t beside = type == ITEM_STREAM ? 1 + count_in_groups(&entry->value) : 0;
        struct elements all = begin_elements(h, entry_count(entry) + beside);
        read_elements(entry, h->dead_ms, h->with_groups, &all);
        bool is_dead = all.count == 0; /* some nodes may not have dropped it yet */
        end_elements(h, &all);
        if (is_dead) {
            h->count--;
            return;
        }
    }
    end_key(h);
}

static int compare_keys(const char *a_bytes, const struct held *a, const char *b_bytes, const struct held *b)
{
    if (a->db != b->db) return a->db < b->db ? -1 : 1;
    return compare_bytes(a_bytes + a->at, a->key_len, b_bytes + b->at, b->key_len);
}

static int compare_held(const void *a, const void *b, void *bytes)
{
    return compare_keys(bytes, a, bytes, b);
}

static struct holdings *create(int64_t dead_ms)
{
    struct holdings *h = calloc(1, sizeof *h);
    CHECK(h);
    h->dead_ms = dead_ms;
    return h;
}

struct holdings *holding_of_node(const struct process *process, unsigned partition, int64_t dead_ms,
                                 bool with_groups)
{
    struct holdings *h = create(dead_ms);
    struct partition *keys = process->node->partitions[partition];
    struct store_env *holder = keys->env;
    struct store_env env = *shard_env(process->node->shards[0]); /* it knows how keys are hashed */
    h->crdt = process->node->cluster->partitions[partition].crdt;
    h->may_lack = crdt_has_missing(h->crdt);
    h->with_groups = with_groups;
    (void)snprintf(h->who, sizeof h->who, "node %d has", process->index);
    env.expiry_paused = true;
    partition_hold(keys, &env);
    for (unsigned db = 0; db < keys->databases; db++) {
        uint64_t cursor = 0;
        h->db = (uint8_t)db;
        do cursor = h->may_lack ? 0 : side_scan_notes(h->crdt, h->db, cursor, note_bare_gap, h);
        while (cursor);
        if (!partition_keys(keys, h->db)) continue;
        do cursor = partition_scan(keys, h->db, cursor, read_entry, h);
        while (cursor);
    }
    partition_hold(keys, holder);
    if (h->count) qsort_r(h->items, h->count, sizeof *h->items, compare_held, h->text.bytes);
    return h;
}

static void add_folded_cell(struct elements *all, const struct fold_key *key, const struct fold_cell *cell)
{
    const enum fold_type type = key->type;
    double score;
    uint64_t added;
    if (type == FOLD_ZSET) {
        memcpy(&score, cell->value.ptr, sizeof score);
        add_score(all, cell->name, score);
    } else if (type == FOLD_STREAM && !cell->name.len) {
        memcpy(&added, cell->value.ptr + sizeof(struct stream_id), sizeof added);
        add_last_id(all, cell->value.ptr,
                    added < key->count ? key->count - 1 : added); /* at least its entries */
    } else {
        add_element(all, cell->name, cell->value);
    }
}

static void take_folded(void *context, const struct fold_key *key)
{
    struct holdings *h = context;
    h->db = key->db;
    if (key->open || !key->count || !begin_key(h, key->name, key->expires_at_ms, type_words[key->type])) {
        add_valueless_key(h, key->name, key->open, key->limits);
        return;
    }
    h->items[h->count - 1].limits = key->limits;
    if (key->type == FOLD_STRING) {
        put(&h->text, key->cells[0].value.ptr, key->cells[0].value.len);
    } else if (key->type == FOLD_LIST) {
        for (size_t i = 0; i < key->count; i++) put_element(h, key->cells[i].value);
    } else {
        struct elements all = begin_elements(h, key->count);
        for (size_t i = 0; i < key->count; i++) add_folded_cell(&all, key, &key->cells[i]);
        end_elements(h, &all);
    }
    end_key(h);
}

struct holdings *holding_of_fold(struct fold *fold, const struct version *version,
                                 const struct fold_clock *clock)
{
    struct holdings *h = create(clock->now_ms);
    (void)snprintf(h->who, sizeof h->who, "its writes together make");
    fold_each(fold, version, clock, take_folded, h);
    return h;
}

void holding_free(struct holdings *h)
{
    free(h->text.bytes);
    free(h->elements.bytes);
    free(h->items);
    free(h);
}

size_t holding_bytes(const struct holdings *h)
{
    return h->text.len;
}

/* ---- comparing ---- */

/* From a little before the place where both begin to differ. */
static const char *shown(const struct holdings *h, const struct held *held, size_t from, char *out,
                         size_t size)
{
    size_t n = 0;
    if (!held || !held->len) return "nothing";
    for (size_t i = from; i < held->len && n + 5 < size; i++) {
        unsigned char c = (unsigned char)h->text.bytes[held->at + i];
        n += (size_t)snprintf(out + n, size - n, c >= ' ' && c < 127 ? "%c" : "\\x%02x", c);
    }
    return out;
}

static void describe(const struct holdings *ours, const struct held *a, const struct holdings *theirs,
                     const struct held *b, char *what, size_t size)
{
    CHECK(a || b);
    const struct holdings *one = a ? ours : theirs;
    const struct held *held = a ? a : b;
    char key[200], first[400], second[400];
    size_t same = 0;
    while (a && b && same < a->len && same < b->len &&
           ours->text.bytes[a->at + same] == theirs->text.bytes[b->at + same])
        same++;
    size_t from = same > 40 ? same - 40 : 0;
    struct held name = {.at = held->at, .len = held->key_len};
    (void)snprintf(what, size, "database %d, key %s: %s\n  …%s\nand %s\n  …%s", held->db,
                   shown(one, &name, 0, key, sizeof key), ours->who,
                   shown(ours, a, from, first, sizeof first), theirs->who,
                   shown(theirs, b, from, second, sizeof second));
}

size_t holding_count_limited(const struct holdings *folded, uint64_t limits, const char *key)
{
    size_t count = 0;
    for (size_t i = 0; i < folded->count; i++) {
        const struct held *held = &folded->items[i];
        count += held->limits & limits &&
                 (!key || !compare_bytes(folded->text.bytes + held->at, held->key_len, key, strlen(key)));
    }
    return count;
}

bool holding_is_limited(const struct holdings *folded, uint64_t limits, uint8_t db, struct slice key)
{
    for (const struct held *held = folded->items; held < folded->items + folded->count; held++)
        if (held->db == db && !compare_bytes(folded->text.bytes + held->at, held->key_len, key.ptr, key.len))
            return held->limits & limits;
    return false;
}

/* Goes through the keys of both sides. `a` or `b` is NULL where one lacks the key. */
struct pairing {
    const struct holdings *ours, *theirs;
    size_t i, j;
    const struct held *a, *b;
};

static bool next_pair(struct pairing *p)
{
    if (p->i == p->ours->count && p->j == p->theirs->count) return false;
    int order = p->i == p->ours->count ? 1 : -1;
    if (p->i < p->ours->count && p->j < p->theirs->count)
        order = compare_keys(p->ours->text.bytes, &p->ours->items[p->i], p->theirs->text.bytes,
                             &p->theirs->items[p->j]);
    p->a = order <= 0 ? &p->ours->items[p->i++] : NULL;
    p->b = order >= 0 ? &p->theirs->items[p->j++] : NULL;
    return true;
}

static bool is_equal(const struct pairing *p)
{
    const size_t len = p->a ? p->a->len : 0;
    return len == (p->b ? p->b->len : 0) &&
           (!len || !memcmp(p->ours->text.bytes + p->a->at, p->theirs->text.bytes + p->b->at, len));
}

bool holding_is_wrong(const struct holdings *node, const struct holdings *folded,
                      struct oracle_counts *counts, char *what, size_t size)
{
    for (struct pairing p = {.ours = node, .theirs = folded}; next_pair(&p);) {
        uint64_t open = (p.a ? p.a->open : 0) | (p.b ? p.b->open : 0);
        if (!p.a && p.b && p.b->len && node->may_lack) open |= p.b->limits & FOLD_BIT(EVICTED);
        ++*(open ? &counts->exempt[__builtin_ctzll(open)] : &counts->checked[ORACLE_PEERS]);
        if (open || is_equal(&p)) continue;
        describe(node, p.a, folded, p.b, what, size);
        return true;
    }
    return false;
}

static uint64_t limits_of(const struct holdings *folded, const struct holdings *h, const struct held *held)
{
    for (size_t i = 0; folded && i < folded->count; i++)
        if (!compare_keys(folded->text.bytes, &folded->items[i], h->text.bytes, held))
            return folded->items[i].limits;
    return 0;
}

bool holding_differs(const struct holdings *ours, const struct holdings *theirs,
                     const struct holdings *folded, uint64_t limits, struct oracle_counts *counts, char *what,
                     size_t size)
{
    for (struct pairing p = {.ours = ours, .theirs = theirs}; next_pair(&p);) {
        if (is_equal(&p)) continue;
        uint64_t open = (p.a ? p.a->open : 0) | (p.b ? p.b->open : 0);
        if ((!p.a && ours->may_lack) || (!p.b && theirs->may_lack)) open |= FOLD_BIT(EVICTED);
        if (!open) open = limits & (p.a ? limits_of(folded, ours, p.a) : limits_of(folded, theirs, p.b));
        if (open) {
            counts->exempt[__builtin_ctzll(open)]++;
            continue;
        }
        describe(ours, p.a, theirs, p.b, what, size);
        return true;
    }
    return false;
}
