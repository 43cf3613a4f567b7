/* Merging (crdt/merge.h): several nodes run real commands and hear of each other's changes late, in any
 * order that links allow.
 *
 *  - Stories: what users see at the end, the same in every order of delivery.
 *  - Histories: random commands, deliveries, evictions and horizons; at the end all nodes hold what a fold
 * over
 *    all changes ever made says. The fold knows no horizon and no order of arrival, and shares no code with
 *    what it judges. */
#include "store_node.h"
#include "drawn_limits.h"

#include <time.h>

#include "base/number.h"
#include "store/internal.h"
#include "store/replay/apply.h"
#include "store/replay/image.h"
#include "crdt/merge_copy.h"
#include "store/mutate/mutate_group.h"

#define NODES_MAX 5
#define LIVES_MAX 9     /* ... and those that have come later, or have gone */
#define TAG       "{t}" /* one partition has all keys */

struct unit {
    size_t at, len;      /* in the member's bytes */
    uint64_t last, mark; /* stamp of its end; the member's low mark */
};

struct member {
    struct store_node *store;
    struct merge merge;
    struct partition *partition;
    struct store_peers peers;
    uint8_t *bytes; /* its changes, encoded */
    size_t len, room;
    struct unit *units;
    size_t units_count, units_room;
    size_t heard[LIVES_MAX]; /* units of others that are in */
    uint64_t marks[LIVES_MAX], horizon;
    struct image *copied;
    bool is_gone, joins;       /* joins: it gets a copy */
    bool has_evicted, starves; /* starves: what arrives meets a lack of memory first */
};

/* The last member gets a copy of `source`. */
struct join {
    struct member *source, *member;
    struct image image;
    struct applier applier;
    struct merge_writer writer;
    uint64_t seed;
    struct prng *spoils; /* pieces, where there is one */
};

struct cluster {
    struct member members[LIVES_MAX];
    int size;
    struct join join;
};

/* ---- members ---- */

static void sink(void *context, const struct record *record)
{
    struct member *m = context;
    struct record copy = *record;
    if (record->partition != m->partition->id) return; /* FLUSHALL */
    if (m->copied) image_follow(m->copied, record);
    if (!merge_note(&m->merge, &copy)) return;
    size_t need = m->len + record_size_max(&copy);
    if (need > m->room) {
        m->bytes = realloc(m->bytes, m->room = need * 2);
        assert_non_null(m->bytes);
    }
    m->len += record_encode(&copy, m->bytes + m->len);
}

static void adds(void *context, const struct entry *entry, struct slice element)
{
    merge_keep(&((struct member *)context)->merge, entry, element);
}

static bool outlives(void *context, const struct entry *entry)
{
    const struct member *m = context;
    return m->joins || merge_outlives(&m->merge, entry, m->horizon);
}

static int64_t settled_ms(void *context, const struct partition *partition)
{
    const struct member *m = context;
    return m->joins ? INT64_MIN : merge_settled_ms(m->horizon);
}

static bool holds_back(void *context, const struct entry *entry, struct slice id)
{
    return false;
}

/* FLUSHALL has given each partition a number, and most of them nothing else. */
static void renew(struct store_node *store, const struct partition *used, uint64_t seed)
{
    for (int p = 0; p < PARTITION_COUNT; p++)
        if (store->partitions[p] != used && partition_memory(store->partitions[p]) == 0)
            store->partitions[p]->sequence = 0;
    node_renew(store, seed);
}

static void member_begin(struct member *m, int number, uint64_t seed)
{
    struct store_node *store = m->store;
    uint8_t *bytes = m->bytes;
    struct unit *units = m->units;
    size_t room = m->room, units_room = m->units_room;
    if (store)
        renew(store, m->partition, seed);
    else
        store = node_new(seed, false);
    *m = (struct member){
        .store = store, .bytes = bytes, .room = room, .units = units, .units_room = units_room};
    m->partition = store->partitions[PARTITION_OF_SLOT(key_slot(TAG, 3))];
    merge_init(&m->merge, m->partition, (uint16_t)(number + 1), store->env.hash_seed);
    m->peers = (struct store_peers){
        .adds = adds, .outlives = outlives, .settled_ms = settled_ms, .holds_back = holds_back, .context = m};
    store->env.record_sink = sink;
    store->env.record_sink_context = m;
    store->env.peers = &m->peers;
    store->env.replica = m->merge.clock.replica;
    store->env.now_ms = START_MS + 3 * number;
}

static void cluster_begin(struct cluster *c, int size, uint64_t seed)
{
    c->size = size;
    c->join = (struct join){0};
    for (int i = 0; i < size; i++) member_begin(&c->members[i], i, seed);
    for (int i = 0; i < size; i++)
        for (int j = 0; j < size; j++)
            if (i != j) merge_hear(&c->members[i].merge, (uint64_t)j + 1);
}

static void cluster_end(struct cluster *c)
{
    for (int i = 0; i < c->size; i++) {
        struct member *m = &c->members[i];
        m->store->env.peers = NULL;
        m->store->env.record_sink = NULL;
        merge_free(&m->merge);
    }
}

static void cluster_free(struct cluster *c)
{
    for (int i = 0; i < LIVES_MAX; i++) {
        if (c->members[i].store) node_free(c->members[i].store);
        free(c->members[i].bytes);
        free(c->members[i].units);
    }
    free(c);
}

/* What it has done since, perhaps nothing, is offered to the others. */
static void commit(struct member *m)
{
    size_t from = m->units_count ? m->units[m->units_count - 1].at + m->units[m->units_count - 1].len : 0;
    if (m->units_count == m->units_room) {
        m->units = realloc(m->units, (m->units_room = m->units_room * 2 + 16) * sizeof *m->units);
        assert_non_null(m->units);
    }
    uint64_t last = stamp_next(&m->merge.clock, m->store->env.now_ms);
    m->units[m->units_count++] = (struct unit){from, m->len - from, last, merge_low_mark(&m->merge)};
}

static void settle(struct cluster *c, struct member *m)
{
    uint64_t horizon = merge_low_mark(&m->merge);
    for (int i = 0; i < c->size; i++)
        if (&c->members[i] != m && !c->members[i].is_gone && m->marks[i] < horizon) horizon = m->marks[i];
    m->horizon = horizon;
    merge_settle(&m->merge, horizon);
}

/* Without memory nothing has changed, whichever allocation fails. */
static void put_starving(struct member *m, const struct record *record)
{
    struct slab *slabs[2] = {&m->partition->slab, &m->merge.unsettled.slab};
    uint64_t sequence = m->partition->sequence;
    for (uint64_t after = 1; after < 40; after++) {
        if (!merge_reserve(&m->merge)) fail_msg("there is memory");
        m->merge.unsettled.enough = 0; /* or it would not ask again */
        slab_inject_failure(slabs[after % 2], after / 2 + 1, after % 3 == 0);
        enum merge_result result = merge_put(&m->merge, record);
        for (int i = 0; i < 2; i++)
            if (slabs[i]->base) slab_inject_failure(slabs[i], 0, false);
        if (result == MERGE_DONE || result == MERGE_WAITS) return;
        assert_int_equal(result, MERGE_NO_MEMORY);
        assert_int_equal(m->partition->sequence, sequence);
    }
}

/* The next unit of `from`. False: there is none, or something that it had seen is missing. */
static bool deliver(struct cluster *c, int from, int to)
{
    struct member *sender = &c->members[from], *m = &c->members[to];
    if (from == to || m->is_gone || m->joins || m->heard[from] == sender->units_count) return false;
    const struct unit *unit = &sender->units[m->heard[from]];
    struct record record;
    for (size_t at = 0; at < unit->len;) {
        int64_t used = record_decode(sender->bytes + unit->at + at, unit->len - at, &record);
        assert_true(used > 0);
        if (m->starves) put_starving(m, &record);
        enum merge_result result = merge_put(&m->merge, &record);
        if (m->starves && result == MERGE_COVERED) result = MERGE_DONE;
        if (result == MERGE_WAITS && at == 0) return false;
        assert_int_equal(result, MERGE_DONE);
        assert_int_equal(merge_put(&m->merge, &record), MERGE_COVERED);
        at += (size_t)used;
    }
    merge_hear(&m->merge, unit->last);
    if (unit->mark > m->marks[from]) m->marks[from] = unit->mark;
    m->heard[from]++;
    return true;
}

/* ---- members that come and go ---- */

static void take_record(void *context, const struct record *record)
{
    struct join *join = context;
    struct merge *merge = &join->member->merge;
    merge->puts = true;
    enum apply_result result = record_apply(&join->applier, join->member->partition, record);
    if (result != APPLY_DONE)
        fail_msg("seed %llu: op %d of a copy is refused: %d", (unsigned long long)join->seed, record->op,
                 result);
    merge->puts = false;
}

static void begin_join(struct cluster *c, int source, uint64_t seed)
{
    struct join *join = &c->join;
    struct member *m = &c->members[c->size];
    member_begin(m, c->size, seed);
    m->joins = true;
    for (int i = 0; i < c->size; i++) merge_hear(&c->members[i].merge, (uint64_t)c->size + 1); /* it counts */
    c->size++;
    *join = (struct join){.source = &c->members[source], .member = m, .seed = seed};
    m->store->env.now_ms = join->source->store->env.now_ms;
    image_begin(&join->image, join->source->partition, take_record, join);
    join->source->copied = &join->image;
}

/* All that it has changed is in the copy. */
static void check_covered(struct member *m, const struct member *source)
{
    struct record record;
    for (size_t at = 0; at < source->len;) {
        at += (size_t)record_decode(source->bytes + at, source->len - at, &record);
        assert_int_equal(merge_put(&m->merge, &record), MERGE_COVERED);
    }
}

/* Bytes that no merge_write() has made are refused, or at least do no harm. */
static void take_spoiled(struct join *join, struct slice piece)
{
    struct member *m = join->member;
    bool is_last;
    char *copy = malloc(piece.len); /* a sanitizer sees its end */
    memcpy(copy, piece.ptr, piece.len);
    size_t len = prng_below(join->spoils, 4) ? piece.len : (size_t)prng_below(join->spoils, piece.len);
    for (uint64_t times = prng_below(join->spoils, 4); times > 0 && len; times--)
        copy[prng_below(join->spoils, len)] = (char)prng_next(join->spoils);
    if (!merge_read(&m->merge, (struct slice){copy, len}, &is_last)) join->member = NULL;
    free(copy);
}

/* A part of the copy. */
static void go_on_joining(struct cluster *c, size_t bytes)
{
    struct join *join = &c->join;
    struct member *m = join->member, *source = join->source;
    struct reply piece;
    bool is_last;
    if (!m || image_some(&join->image, bytes)) return;
    reply_init(&piece, 2);
    bool more = merge_write(&join->writer, &source->merge, &piece, bytes);
    assert_false(piece.failed);
    struct slice written = {piece.begin, reply_len(&piece)};
    if (join->spoils) {
        take_spoiled(join, written);
        reply_free(&piece);
        return;
    }
    if (!merge_read(&m->merge, written, &is_last))
        fail_msg("seed %llu: a piece is refused", (unsigned long long)join->seed);
    assert_int_equal(is_last, !more);
    reply_free(&piece);
    if (more) return;
    image_end(&join->image);
    source->copied = NULL;
    memcpy(m->heard, source->heard, sizeof m->heard);
    m->heard[source - c->members] = source->units_count;
    check_covered(m, source);
    if (source->units_count) merge_hear(&m->merge, source->units[source->units_count - 1].last);
    memcpy(m->marks, source->marks, sizeof m->marks);
    m->marks[source - c->members] = 0;
    m->has_evicted = source->has_evicted;
    m->joins = false;
    join->member = NULL;
}

static void finish(struct cluster *c)
{
    uint64_t time = 0;
    while (c->join.member) go_on_joining(c, 1000);
    for (int i = 0; i < c->size; i++)
        if (c->members[i].merge.clock.time > time) time = c->members[i].merge.clock.time;
    for (int i = 0; i < c->size; i++) /* of those that have gone nothing more comes */
        if (c->members[i].is_gone) c->members[i].merge.clock.time = time;
    for (int round = 0; round < 4; round++) {
        for (int i = 0; i < c->size; i++) commit(&c->members[i]);
        for (bool moved = true; moved;) {
            moved = false;
            for (int i = 0; i < c->size * c->size; i++) moved |= deliver(c, i / c->size, i % c->size);
        }
        for (int i = 0; i < c->size; i++) settle(c, &c->members[i]);
    }
}

/* Any member that serves. */
static int choose(const struct cluster *c, struct prng *prng)
{
    for (;;) {
        int i = (int)prng_below(prng, (uint64_t)c->size);
        if (!c->members[i].is_gone && !c->members[i].joins) return i;
    }
}

/* A node gets a copy of another one, and perhaps one goes: what it has changed arrives still. */
static void change_members(struct cluster *c, struct prng *prng, uint64_t seed)
{
    int living = 0;
    if (c->join.member) return;
    for (int i = 0; i < c->size; i++) living += !c->members[i].is_gone;
    if (living > 2) c->members[choose(c, prng)].is_gone = true;
    if (c->size < LIVES_MAX) begin_join(c, choose(c, prng), seed);
    if (getenv("SEED")) printf("%c copies %c\n", 'A' + c->size - 1, 'A' + (int)(c->join.source - c->members));
}

/* ---- what a member shows ---- */

static int compare_texts(const void *a, const void *b)
{
    return strcmp(a, b);
}

#define SHOWN_MAX 64
#define ZERO      '\1' /* stands for a byte that is 0 */

/* "hll" and its registers; what shows them so and is no HyperLogLog stays. */
static void join_text(char *out, size_t size, struct slice hll)
{
    static uint8_t registers[HLL_REGISTERS];
    int index, rank, used;
    if (strncmp(out, "hll", 3) != 0) return;
    memset(registers, 0, sizeof registers);
    for (const char *at = out + 3; sscanf(at, " %d=%d%n", &index, &rank, &used) == 2; at += used)
        registers[index] = (uint8_t)rank;
    assert_true(hll_merge(registers, hll));
    size_t len = 3;
    for (int i = 0; i < HLL_REGISTERS; i++)
        if (registers[i]) len += (size_t)snprintf(out + len, size - len, " %d=%d", i, registers[i]);
    assert_true(len < size);
}

static void take_text(char *out, size_t size, struct slice text)
{
    if (hll_is(text)) {
        strcpy(out, "hll");
        join_text(out, size, text);
        return;
    }
    size_t len = text.len < size ? text.len : size - 1;
    for (size_t i = 0; i < len; i++) out[i] = text.ptr[i] ? text.ptr[i] : ZERO;
    out[len] = 0;
}

static void show_list(const struct entry *entry, char *out, size_t size)
{
    struct list_iter iter;
    struct slice value;
    size_t len = 0;
    list_iter_seek(&entry->value, 0, &iter);
    while (list_iter_next(&iter, &value))
        len += (size_t)snprintf(out + len, size - len, "%s%.*s", len ? " " : "[", (int)value.len, value.ptr);
    snprintf(out + len, size - len, "]");
}

static int print_id(char *out, size_t size, struct stream_id id)
{
    uint64_t from = id.ms >= START_MS ? START_MS : 0;
    return snprintf(out, size, "%llu-%llu", (unsigned long long)(id.ms - from), (unsigned long long)id.seq);
}

/* The value of the first field. */
static void print_stream_entry(char *out, size_t size, struct stream_id id, struct slice fields)
{
    size_t len = (size_t)print_id(out, size, id);
    stream_fields_count(&fields);
    stream_fields_take(&fields);
    struct slice value = stream_fields_take(&fields);
    snprintf(out + len, size - len, ":%.*s", (int)value.len, value.ptr);
}

/* Who has an entry of a group. */
static void print_pending(char *out, size_t size, struct stream_id id, struct slice consumer, uint64_t times)
{
    size_t len = (size_t)print_id(out, size, id);
    if (slice_equal(consumer, STREAM_NOBODY))
        snprintf(out + len, size - len, ">nobody");
    else
        snprintf(out + len, size - len, ">%.*s*%llu", (int)consumer.len, consumer.ptr,
                 (unsigned long long)times);
}

static void show_groups(const struct value *stream, char *out, size_t size)
{
    size_t len = strlen(out);
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        const struct stream_group *group = stream_group_at(stream, i);
        struct slice name = stream_group_name(group);
        len += (size_t)snprintf(out + len, size - len, " %.*s@", (int)name.len, name.ptr);
        len += (size_t)print_id(out + len, size - len, group->last_id);
        for (uint32_t k = 0; k < group->consumers.count; k++) {
            name = stream_consumer_name(stream_consumer_at(stream, group, k));
            if (!slice_equal(name, STREAM_NOBODY))
                len += (size_t)snprintf(out + len, size - len, " %.*s", (int)name.len, name.ptr);
        }
        for (uint32_t k = 0; k < group->pending.count; k++) {
            const struct stream_pending *pending = stream_pending_at(stream, &group->pending, k);
            out[len++] = ' ';
            print_pending(out + len, size - len, stream_pending_id(pending),
                          stream_consumer_name(stream_pending_consumer(stream, pending)),
                          pending->deliveries);
            len = strlen(out);
        }
    }
}

/* What a stream knows beside its entries. */
static void print_used(char *out, size_t size, struct stream_id last, uint64_t added)
{
    size_t len = strlen(out);
    len += (size_t)snprintf(out + len, size - len, " last ");
    len += (size_t)print_id(out + len, size - len, last);
    snprintf(out + len, size - len, " of %llu", (unsigned long long)added);
}

/* A field with a deadline ends with ~. */
static void show_entry(struct entry *entry, int64_t now_ms, char *out, size_t size)
{
    char elements[SHOWN_MAX][160], scratch[NUMBER_LONG_DOUBLE_MAX];
    int count = 0;
    struct slice member;
    struct hash_field field;
    struct hash_iter hash;
    struct set_iter set;
    struct zset_iter zset;
    struct stream_iter stream;
    struct stream_entry each;
    double score;
    switch (item_type(entry->item)) {
    case ITEM_STREAM:
        stream_iter_seek(&entry->value, (struct stream_id){0}, false, &stream);
        while (stream_iter_next(&stream, &each))
            print_stream_entry(elements[count++], 160, each.id, each.fields);
        break;
    case ITEM_STRING:
        member = entry_string(entry, scratch);
        take_text(out, size, member);
        return;
    case ITEM_LIST: show_list(entry, out, size); return;
    case ITEM_HASH:
        hash_iter_begin(&hash, &entry->value);
        while (hash_iter_next(&hash, &field))
            if (!hash_field_is_due(&field, now_ms))
                snprintf(elements[count++], 160, "%.*s:%.*s%s", (int)field.field.len, field.field.ptr,
                         (int)field.value.len, field.value.ptr,
                         "~" + (field.deadline_ms == HASH_NO_DEADLINE));
        break;
    case ITEM_SET:
        set_iter_begin(&set, &entry->value);
        while (set_iter_next(&set, &member))
            snprintf(elements[count++], 160, "%.*s", (int)member.len, member.ptr);
        break;
    default:
        zset_iter_seek(&entry->value, 0, &zset);
        while (zset_iter_next(&zset, &member, &score))
            snprintf(elements[count++], 160, "%.*s:%.12g", (int)member.len, member.ptr, score);
    }
    out[0] = 0;
    bool is_stream = item_type(entry->item) == ITEM_STREAM;
    if (count == 0 && !is_stream) return;
    /* A stream of which nothing was ever used is as good as none. */
    if (is_stream && !stream_state(&entry->value).added && !stream_group_count(&entry->value)) return;
    qsort(elements, (size_t)count, sizeof *elements, compare_texts);
    size_t len = (size_t)snprintf(out, size, "{");
    for (int i = 0; i < count; i++)
        len += (size_t)snprintf(out + len, size - len, "%s%s", i ? " " : "", elements[i]);
    snprintf(out + len, size - len, "}");
    if (!is_stream) return;
    print_used(out, size, stream_last_id(&entry->value), stream_state(&entry->value).added);
    show_groups(&entry->value, out, size);
}

/* "": no such key. */
static void show(struct member *m, const char *name, char *out, size_t size)
{
    char text[40];
    struct entry entry;
    struct key key = {.name = {text, (size_t)snprintf(text, sizeof text, TAG "%s", name)}};
    key.hash = key_hash(&m->store->env, key.name);
    out[0] = 0;
    if (!entry_find(&entry, m->partition, &key)) return;
    show_entry(&entry, m->store->env.now_ms, out, size);
    if (out[0] && item_deadline(entry.item) != ITEM_NO_DEADLINE) strncat(out, " ttl", size - strlen(out) - 1);
}

static void evict(struct member *m, const char *name)
{
    char text[40];
    struct entry entry;
    struct key key = {.name = {text, (size_t)snprintf(text, sizeof text, TAG "%s", name)}};
    key.hash = key_hash(&m->store->env, key.name);
    if (!entry_find(&entry, m->partition, &key)) return;
    mutate_key_delete(&entry, RECORD_EVICTED);
    m->has_evicted = true;
}

/* ---- commands: words, where k, j and l are keys ---- */

static void run(struct member *m, const char *words)
{
    assert_true(merge_reserve(&m->merge));
    struct line line = {0};
    line_clear(&line);
    for (const char *at = words; *at;) {
        size_t len = strcspn(at, " ");
        char key[] = TAG "?";
        key[3] = *at;
        bool is_key = len == 1 && line.argc > 0 && strchr("kjl", *at);
        if (is_key)
            line_add(&line, key, 4);
        else
            line_add(&line, at, len);
        at += len + (at[len] == ' ');
    }
    node_run(m->store, &line);
    free(line.bytes);
}

/* ---- stories ---- */

/* `;` between steps: "A command", "*" (everybody hears everything), "later MS", "C evicts k". What is under
 * way at the end arrives at each node in every order. */
static const struct story {
    const char *name, *steps, *keys[2], *ends[2]; /* ends: what k and j are then; several with | */
} stories[] = {
    {"SET beside SET", "A SET k 1; B SET k 2", {"k"}, {"2"}},
    {"INCR beside INCR", "A SET k 5; *; A INCR k; B INCR k", {"k"}, {"7"}},
    {"INCR beside INCR on a new key", "A INCR k; B INCR k", {"k"}, {"2"}},
    {"SET beside an older INCR", "A SET k 5; *; A INCR k; B SET k 10", {"k"}, {"11"}},
    {"GETDEL beside INCR", "A INCRBY k 7; *; A GETDEL k; B INCR k", {"k"}, {"1"}},
    {"GETSET resets what it has seen", "A INCRBY k 7; *; A GETSET k 0; B INCRBY k 2", {"k"}, {"2"}},
    {"INCRBYFLOAT on three nodes",
     "A INCRBYFLOAT k 0.1; B INCRBYFLOAT k 0.2; C INCRBYFLOAT k 0.7",
     {"k"},
     {"1"}},
    {"integers and floats add up", "A INCRBY k 3; B INCRBYFLOAT k 0.5", {"k"}, {"3.5"}},
    {"a merged overflow stops at the end",
     "A SET k 9223372036854775800; *; A INCRBY k 5; B INCRBY k 5",
     {"k"},
     {"9223372036854775807"}},
    {"APPEND beside APPEND", "A SET k x; *; A APPEND k a; B APPEND k b", {"k"}, {"xab"}},
    {"... also on a new key", "A APPEND k a; B APPEND k b; A APPEND k c", {"k"}, {"abc"}},
    {"APPEND beside a newer SET", "A SET k x; *; A APPEND k a; B SET k y", {"k"}, {"y"}},
    {"APPEND beside an older SET", "A SET k x; *; B SET k y; A APPEND k a", {"k"}, {"ya"}},
    {"SETRANGE over SETRANGE", "A SET k abcd; *; A SETRANGE k 0 xxx; B SETRANGE k 2 yy", {"k"}, {"xxyy"}},
    {"SETBIT beside SETBIT",
     "A SET k 00; *; A SETBIT k 9 1; B SETBIT k 10 0; C BITFIELD k SET u2 14 3",
     {"k"},
     {"0S"}},
    {"PFADD beside PFADD", "A PFADD k a; B PFADD k b; C PFADD k a", {"k"}, {"hll 12711=2 15780=1"}},
    {"... on top of what was there",
     "A PFADD k a; *; A PFADD k b; B PFADD k c",
     {"k"},
     {"hll 8436=1 12711=2 15780=1"}},
    {"PFADD of what was counted before, beside an older DEL",
     "A PFADD k a; *; B DEL k; A PFADD k a",
     {"k"},
     {"hll 12711=2"}},
    {"PFMERGE beside PFADD",
     "A PFADD k a; A PFADD j b; *; A PFMERGE k j; B PFADD k c",
     {"k"},
     {"hll 8436=1 12711=2 15780=1"}},
    {"PFADD beside a newer SET", "A PFADD k a; *; A PFADD k b; B SET k 1", {"k"}, {"1"}},
    {"who harvests a log loses none of it", "A SET k x; *; A GETDEL k; B APPEND k b", {"k"}, {"b"}},
    {"INCR beside APPEND", "A SET k 5; *; A INCR k; B APPEND k 0; C INCRBY k 3", {"k"}, {"63"}},
    {"DEL beside an older SET", "A SET k 1; *; B SET k 2; A DEL k", {"k"}, {""}},
    {"DEL beside a newer SET", "A SET k 1; *; A DEL k; B SET k 2", {"k"}, {"2"}},
    {"EXPIRE shortened beside a longer one",
     "A SET k 1; *; A PEXPIRE k 90; C PEXPIRE k 500; A PEXPIRE k 40; later 60",
     {"k"},
     {""}},
    {"PERSIST that arrives after the old deadline",
     "A SET k 1 PX 50; *; B PERSIST k; later 90",
     {"k"},
     {"1"}},
    {"EXPIRE beside a write", "A HSET k f 1; *; A PEXPIRE k 500; B HSET k g 2", {"k"}, {"{f:1 g:2} ttl"}},
    {"INCR under way while a new window begins",
     "A INCRBY k 9; A PEXPIRE k 100; *; B INCR k; later 101; A INCR k; A PEXPIRE k 100",
     {"k"},
     {"2 ttl"}},
    {"SADD beside SREM", "A SADD k f; *; A SADD k f; B SREM k f", {"k"}, {"{f}"}},
    {"... also in a sorted set", "A ZADD k 1 f; *; A ZADD k 1 f; B ZREM k f", {"k"}, {"{f:1}"}},
    {"SADD beside DEL", "A SADD k f; *; A SADD k g; B DEL k", {"k"}, {"{g}"}},
    {"what outlives a DEL keeps its deadline",
     "A HSET k f 1; A PEXPIRE k 500; *; B HSET k g 2; A DEL k",
     {"k"},
     {"{g:2} ttl"}},
    {"DEL of what is not there beats an older SET", "B SET k 1; A DEL k", {"k"}, {""}},
    {"... and takes what was evicted there from all", "A HSET k f 1; *; C evicts k; C UNLINK k", {"k"}, {""}},
    {"HSET beside HDEL", "A HSET k f 1; *; A HSET k f 2; B HDEL k f", {"k"}, {"{f:2}"}},
    {"HDEL that saw only the loser", "A HSET k f 1; B HSET k f 2; A HDEL k f", {"k"}, {"{f:2}"}},
    {"HDEL that saw only the winner", "A HSET k f 1; B HSET k f 2; B HDEL k f", {"k"}, {""}},
    {"HINCRBY beside HSET", "A HSET k f 1; *; A HINCRBY k f 5; B HSET k f 10", {"k"}, {"{f:15}"}},
    {"ZINCRBY beside ZREM", "A ZADD k 4.1 f; *; A ZINCRBY k 2 f; B ZREM k f", {"k"}, {"{f:2}"}},
    {"the newest deadline of a field counts",
     "A HSET k f 1 g 2; *; A HPEXPIRE k 90 FIELDS 1 f; C HPEXPIRE k 500 FIELDS 1 f; A HPEXPIRE k 40 FIELDS 1 "
     "f; "
     "later 60",
     {"k"},
     {"{g:2}"}},
    {"HPERSIST arrives after the field's deadline has passed",
     "A HSET k f 1; A HPEXPIRE k 50 FIELDS 1 f; *; B HPERSIST k FIELDS 1 f; later 90",
     {"k"},
     {"{f:1}"}},
    {"a newer HSET takes the field's deadline away",
     "A HSET k f 1; *; A HPEXPIRE k 500 FIELDS 1 f; B HSET k f 2",
     {"k"},
     {"{f:2}"}},
    {"HEXPIRE beside an older HSET",
     "A HSET k f 1; *; B HSET k f 2; A HPEXPIRE k 500 FIELDS 1 f",
     {"k"},
     {"{f:2~}"}},
    {"HINCRBY leaves the field's deadline",
     "A HSET k f 1; *; A HPEXPIRE k 500 FIELDS 1 f; B HINCRBY k f 2",
     {"k"},
     {"{f:3~}"}},
    {"HEXPIRE beside HDEL: the field is gone",
     "A HSET k f 1 g 2; *; A HPEXPIRE k 500 FIELDS 1 f; B HDEL k f",
     {"k"},
     {"{g:2}"}},
    {"HSETEX beside HSETEX",
     "A HSETEX k PX 500 FIELDS 1 f 1; B HSETEX k PX 50 FIELDS 1 f 2; later 60",
     {"k"},
     {""}},
    {"a field that has died begins anew",
     "A HSET k g 1; A HSETEX k PX 50 FIELDS 1 f 7; *; later 60; B HINCRBY k f 2",
     {"k"},
     {"{f:2 g:1}"}},
    {"... also when only some nodes still know it",
     "A HSET k g 1; A HSETEX k PX 50 FIELDS 1 f 7; *; later 1200; *; A expires; A HINCRBY k f 2; B HINCRBY k "
     "f 3",
     {"k"},
     {"{f:5 g:1}"}},
    {"a hash of dead fields begins anew",
     "A HSETEX k PX 50 FIELDS 1 f 7; *; later 1200; *; A expires; B HSET k g 2",
     {"k"},
     {"{g:2}"}},
    {"two XADDs: both entries, in their order",
     "A XADD k 5-1 f a; B XADD k 3-1 f b",
     {"k"},
     {"{3-1:b 5-1:a} last 5-1 of 2"}},
    {"equal explicit IDs", "A XADD k 5-1 f a; B XADD k 5-1 f b", {"k"}, {"{5-1:b} last 5-1 of 1"}},
    {"XADD * behind an explicit ID of the future",
     "A XADD k 9000000000000-1 f x; *; A XADD k * f a; B XADD k * f b",
     {"k"},
     {"{7300000000000-1:x 7300000000000-2:b 7300000000000-513:a} last 7300000000000-513 of 3"}},
    {"no two nodes give the same ID",
     "A XADD k 9-1 f a; *; A XADD k 9-* f b; B XADD k 9-* f c",
     {"k"},
     {"{9-1:a 9-2:c 9-513:b} last 9-513 of 3"}},
    {"XDEL beside XADD",
     "A XADD k 5-1 f a; *; A XDEL k 5-1; B XADD k 6-1 f b",
     {"k"},
     {"{6-1:b} last 6-1 of 2"}},
    {"XTRIM takes what it has seen",
     "A XADD k 5-1 f a; *; A XADD k 8-1 f b; A XTRIM k MAXLEN 0; B XADD k 6-1 f c",
     {"k"},
     {"{6-1:c} last 8-1 of 3"}},
    {"XSETID beside XADD",
     "A XADD k 5-1 f a; *; A XSETID k 9-9; B XADD k 6-1 f b",
     {"k"},
     {"{5-1:a 6-1:b} last 9-9 of 3"}},
    {"DEL beside an entry that came and went",
     "A XADD k 5-1 f a; *; A DEL k; B XADD k 6-1 f b; B XDEL k 6-1",
     {"k"},
     {"{} last 6-1 of 1"}},
    {"COPY of a stream whose newest entry is gone",
     "A XADD k 5-1 f a; A XADD k 6-1 f b; A XDEL k 6-1; *; A COPY k j; B XADD j 2-2 f c",
     {"j"},
     {"{2-2:c 5-1:a} last 6-1 of 3"}},
    {"a group created on two nodes",
     "A XADD k 5-1 f a; *; A XGROUP CREATE k g 0; B XGROUP CREATE k g 0; A XREADGROUP GROUP g a STREAMS k >",
     {"k"},
     {"{5-1:a} last 5-1 of 1 g@5-1 a 5-1>a*1"}},
    {"a group reads before an older entry arrives",
     "A XGROUP CREATE k g 0 MKSTREAM; *; B XADD k 3-1 f b; A XADD k 5-1 f a; A XREADGROUP GROUP g a "
     "STREAMS k >",
     {"k"},
     {"{3-1:b 5-1:a} last 5-1 of 2 g@5-1 a 3-1>nobody 5-1>a*1"}},
    {"... and is the next one that is read",
     "A XGROUP CREATE k g 0 MKSTREAM; *; B XADD k 3-1 f b; A XADD k 5-1 f a; A XREADGROUP GROUP g a "
     "STREAMS k >; "
     "*; A XREADGROUP GROUP g b STREAMS k >",
     {"k"},
     {"{3-1:b 5-1:a} last 5-1 of 2 g@5-1 a b 3-1>b*1 5-1>a*1"}},
    {"XREADGROUP beside XREADGROUP",
     "A XADD k 5-1 f a; A XGROUP CREATE k g 0; *; A XREADGROUP GROUP g a STREAMS k >; B XREADGROUP GROUP g b "
     "STREAMS k >",
     {"k"},
     {"{5-1:a} last 5-1 of 1 g@5-1 a b 5-1>b*1"}},
    {"XACK beside a newer XCLAIM",
     "A XADD k 5-1 f a; A XGROUP CREATE k g 0; A XREADGROUP GROUP g a STREAMS k >; *; A XACK k g 5-1; B "
     "XCLAIM k "
     "g b 0 5-1",
     {"k"},
     {"{5-1:a} last 5-1 of 1 g@5-1 a b"}},
    {"XCLAIM FORCE takes back what was done, but not what is done beside it",
     "A XADD k 5-1 f a; A XADD k 6-1 f b; A XGROUP CREATE k g 0; A XREADGROUP GROUP g a STREAMS k >; A XACK "
     "k g "
     "5-1; *; A XCLAIM k g b 0 5-1 6-1 FORCE; B XACK k g 6-1",
     {"k"},
     {"{5-1:a 6-1:b} last 6-1 of 2 g@6-1 a b 5-1>b*2"}},
    {"who reads beside XGROUP DESTROY does not bring the group back",
     "A XADD k 5-1 f a; A XGROUP CREATE k g 0; *; A XGROUP DESTROY k g; B XREADGROUP GROUP g b STREAMS k >",
     {"k"},
     {"{5-1:a} last 5-1 of 1"}},
    {"... unless somebody makes it anew beside that",
     "A XADD k 5-1 f a; A XADD k 6-1 f b; A XGROUP CREATE k g 0; *; A XGROUP DESTROY k g; A XGROUP CREATE "
     "k g 0; "
     "B XREADGROUP GROUP g b COUNT 1 STREAMS k >",
     {"k"},
     {"{5-1:a 6-1:b} last 6-1 of 2 g@5-1 b 5-1>b*1"}},
    {"XGROUP SETID: a group begins anew, and keeps what is pending",
     "A XADD k 5-1 f a; A XADD k 6-1 f b; A XGROUP CREATE k g 0; A XREADGROUP GROUP g a STREAMS k >; A XACK "
     "k g "
     "5-1; *; B XGROUP SETID k g 0; A XADD k 7-1 f c",
     {"k"},
     {"{5-1:a 6-1:b 7-1:c} last 7-1 of 3 g@6-1 a 5-1>nobody 6-1>a*1"}},
    {"XGROUP SETID beside XREADGROUP",
     "A XADD k 5-1 f a; A XADD k 6-1 f b; A XGROUP CREATE k g 0; *; A XGROUP SETID k g $; B XREADGROUP GROUP "
     "g b "
     "COUNT 1 STREAMS k >",
     {"k"},
     {"{5-1:a 6-1:b} last 6-1 of 2 g@6-1 b 5-1>b*1"}},
    {"a consumer that goes leaves nothing pending",
     "A XADD k 5-1 f a; A XGROUP CREATE k g 0; A XREADGROUP GROUP g a STREAMS k >; *; B XGROUP "
     "DELCONSUMER k g a",
     {"k"},
     {"{5-1:a} last 5-1 of 1 g@5-1"}},
    {"NOACK reads once, everywhere",
     "A XADD k 5-1 f a; A XGROUP CREATE k g 0; *; A XREADGROUP GROUP g a NOACK STREAMS k >; *; B "
     "XREADGROUP GROUP "
     "g b STREAMS k >",
     {"k"},
     {"{5-1:a} last 5-1 of 1 g@5-1 a b"}},
    {"DEL takes the groups that it has seen",
     "A XADD k 5-1 f a; A XGROUP CREATE k g 0; *; A DEL k; B XADD k 6-1 f b; B XGROUP CREATE k h 0",
     {"k"},
     {"{6-1:b} last 6-1 of 1 h@0-0"}},
    {"COPY takes groups along, and what nobody has got",
     "A XGROUP CREATE k g 0 MKSTREAM; *; B XADD k 3-1 f b; A XADD k 5-1 f a; A XREADGROUP GROUP g a "
     "STREAMS k >; *; "
     "B COPY k j",
     {"j"},
     {"{3-1:b 5-1:a} last 5-1 of 2 g@5-1 a 3-1>nobody 5-1>a*1"}},
    {"SET beside HSET", "A HSET k f 1; B SET k 2", {"k"}, {"2"}},
    {"SET beside HSET, DEL saw only the SET", "A HSET k f 1; B SET k 2; B DEL k", {"k"}, {""}},
    {"FLUSHALL beside an older SET", "A SET k 1; *; B SET j 2; A FLUSHALL", {"k", "j"}, {"", ""}},
    {"FLUSHALL beside an older HSET", "A HSET k f 1; *; B HSET k g 2; A FLUSHALL", {"k"}, {"{g:2}"}},
    {"FLUSHALL beside a write to a key with a deadline",
     "A HSET k f 1; A PEXPIRE k 500; *; B HSET k g 2; A FLUSHALL",
     {"k"},
     {"{g:2} ttl"}},
    {"RENAME beside a write to the old name",
     "A SADD k f; *; A RENAME k j; B SADD k g",
     {"k", "j"},
     {"{g}", "{f}"}},
    {"RENAME beside RENAME elsewhere",
     "A HSET k f 1; *; A RENAME k j; B RENAME k l",
     {"j", "l"},
     {"{f:1}", "{f:1}"}},
    {"COPY replaces what it has seen",
     "A HSET k f 1; A HSET j g 2; *; A COPY k j REPLACE; B HSET j h 3",
     {"j"},
     {"{f:1 h:3}"}},
    {"*STORE with a deadline that was there",
     "A SADD k f; A SADD j g; A PEXPIRE j 500; *; A SUNIONSTORE j k j",
     {"j"},
     {"{f g}"}},
    {"two RPUSHes: the newest last", "A RPUSH k x; *; A RPUSH k a; B RPUSH k b", {"k"}, {"[x a b]"}},
    {"LPUSH beside LPUSH", "A RPUSH k x; *; A LPUSH k a; B LPUSH k b", {"k"}, {"[b a x]"}},
    {"... also on a new key", "A RPUSH k a; B LPUSH k b; C RPUSH k c d", {"k"}, {"[b a c d]"}},
    {"LPOP beside LPOP", "A RPUSH k a b c; *; A LPOP k; B LPOP k", {"k"}, {"[b c]"}},
    {"each pops what it sees", "A RPUSH k a b c; *; A LPOP k; A LPOP k; B RPOP k", {"k"}, {""}},
    {"LPUSH + LTRIM 0 1 on two nodes",
     "A RPUSH k a b; *; A LPUSH k x; A LTRIM k 0 1; B LPUSH k y; B LTRIM k 0 1",
     {"k"},
     {"[y x a]"}},
    {"LINSERT at the same place: the newest first, each with its own",
     "A RPUSH k a z; *; A LINSERT k AFTER a b; A LINSERT k AFTER b c; B LINSERT k AFTER a d",
     {"k"},
     {"[a d b c z]"}},
    {"LINSERT beside RPUSH",
     "A RPUSH k a; *; A LINSERT k AFTER a b; B RPUSH k c; A RPUSH k d",
     {"k"},
     {"[a b c d]"}},
    {"LINSERT behind what goes meanwhile",
     "A RPUSH k a b c; *; A LINSERT k AFTER b x; B LREM k 0 b",
     {"k"},
     {"[a x c]"}},
    {"LINSERT beside LPOP of its neighbour",
     "A RPUSH k 1 2; *; A LINSERT k AFTER 1 9; B LPOP k",
     {"k"},
     {"[9 2]"}},
    {"RENAME of a list beside a push",
     "A RPUSH k 1; *; A RENAME k j; B RPUSH k 2",
     {"k", "j"},
     {"[2]", "[1]"}},
    {"LSET: the newest", "A RPUSH k a b; *; A LSET k 1 x; B LSET k 1 y; C LPOP k", {"k"}, {"[y]"}},
    {"LPOP beside LSET", "A RPUSH k a b; *; A LSET k 0 x; B LPOP k", {"k"}, {"[b]"}},
    {"DEL leaves what is pushed beside it",
     "A RPUSH k a b; *; A DEL k; B RPUSH k c; B LPOP k",
     {"k"},
     {"[c]"}},
    {"FLUSHALL, too",
     "A RPUSH k a b; *; A FLUSHALL; B RPUSH k c; B LSET k 1 x; B LINSERT k BEFORE c d",
     {"k"},
     {"[d c]"}},
    {"an older list comes back with a newer push", "A RPUSH k a; B SET k 1; A RPUSH k b", {"k"}, {"[a b]"}},
    {"HSET of a hash that C has evicted", "A HSET k f 1; *; C evicts k; B HSET k g 2", {"k"}, {"{f:1 g:2}|"}},
    {"SET of a string that C has evicted", "A SET k 1; *; C evicts k; B SET k 2", {"k"}, {"2"}},
    {"HSET on the node that has evicted it", "A HSET k f 1; *; C evicts k; C HSET k g 2", {"k"}, {"{g:2}"}},
};

static void step(struct cluster *c, const char *text)
{
    if (!strcmp(text, "*")) {
        finish(c);
        return;
    }
    int64_t ms = 10;
    if (!strncmp(text, "later ", 6)) ms = atoi(text + 6);
    for (int i = 0; i < c->size; i++) c->members[i].store->env.now_ms += ms;
    if (text[0] == 'l') return;
    struct member *m = &c->members[text[0] - 'A'];
    if (!strncmp(text + 2, "evicts ", 7)) {
        evict(m, text + 9);
        return;
    }
    if (!strcmp(text + 2, "expires")) {
        node_expire_all(m->store);
        return;
    }
    run(m, text + 2);
    commit(m);
}

static void play(struct cluster *c, const char *steps)
{
    char text[300];
    cluster_begin(c, 3, 1);
    for (const char *at = steps; *at;) {
        size_t len = strcspn(at, ";");
        snprintf(text, sizeof text, "%.*s", (int)len, at);
        step(c, text);
        at += len + (at[len] ? 2 : 0);
    }
}

static bool is_one_of(const char *text, const char *all)
{
    for (;;) {
        size_t len = strcspn(all, "|");
        if (strlen(text) == len && !memcmp(text, all, len)) return true;
        if (!all[len]) return false;
        all += len + 1;
    }
}

/* One order: at each place where several units could come next, `choices` says which; the first unused
 * number of choices is tried next. False: that was the last order. */
static bool play_order(struct cluster *c, const struct story *story, int to, int *choices, int *depth)
{
    int options[40], at = 0;
    char text[400];
    play(c, story->steps);
    for (;;) {
        int wanted = at < *depth ? choices[at] : 0, count = 0;
        for (int from = 0; from < c->size; from++) {
            struct member *m = &c->members[to];
            if (from == to || m->heard[from] == c->members[from].units_count) continue;
            if (count++ == wanted && !deliver(c, from, to)) wanted++;
        }
        if (!count) break;
        options[at] = count;
        choices[at] = wanted;
        if (wanted >= count) break; /* nothing could be put in that way: others come first */
        at++;
    }
    bool complete = true;
    for (int from = 0; from < c->size; from++)
        complete &= from == to || c->members[to].heard[from] == c->members[from].units_count;
    for (int i = 0; complete && i < 2 && story->keys[i]; i++) {
        show(&c->members[to], story->keys[i], text, sizeof text);
        if (!is_one_of(text, story->ends[i]))
            fail_msg("%s: %c has %s = %s, not %s", story->name, 'A' + to, story->keys[i], text,
                     story->ends[i]);
    }
    cluster_end(c);
    while (at > 0 && choices[at - 1] + 1 >= options[at - 1]) at--;
    if (at == 0) return false;
    choices[at - 1]++;
    *depth = at;
    return true;
}

static void test_stories(void **state)
{
    struct cluster *c = calloc(1, sizeof *c);
    int orders = 0;
    for (size_t i = 0; i < sizeof stories / sizeof *stories; i++) {
        for (int to = 0; to < 3; to++) {
            int choices[40] = {0}, depth = 0;
            do orders++;
            while (play_order(c, &stories[i], to, choices, &depth));
        }
    }
    assert_true(orders > 100);
    cluster_free(c);
}

/* A has forgotten how long the list was that its FLUSHALL took; B still counts those elements. */
static void test_push_that_settles_before_a_flush(void **state)
{
    enum { A, B, C };
    struct cluster *c = calloc(1, sizeof *c);
    char text[64];
    play(c, "A RPUSH k a b; *; B RPUSH k c; A LLEN k; B LLEN k; C LLEN k; A FLUSHALL");
    for (int i = 0; i < 9; i++) {
        if (i / 3 == A) deliver(c, A, i % 3); /* not the FLUSHALL */
        while (i / 3 != A && deliver(c, i / 3, i % 3)) continue;
    }
    for (int from = B; from <= C; from++) {
        commit(&c->members[from]);
        assert_true(deliver(c, from, A));
    }
    settle(c, &c->members[A]);
    step(c, "A RPUSH k d");
    step(c, "B RPOP k");
    finish(c);
    for (int i = A; i <= C; i++) {
        show(&c->members[i], "k", text, sizeof text);
        assert_string_equal(text, "[d]");
    }
    cluster_end(c);
    cluster_free(c);
}

/* ---- the fold: a key as a function of all changes ever made ---- */

struct fact {
    struct record record;
    int type; /* of a write; -1: none */
    bool adds, clears;
    bool anew; /* an edit of a field that its maker had seen die long ago */
};

struct facts {
    struct fact *items;
    size_t count;
};

static bool has_seen(const struct fact *who, uint64_t stamp)
{
    const struct record *r = &who->record;
    if ((r->stamp ^ stamp) % 512 == 0) return stamp < r->stamp;
    for (size_t at = 0; at < r->seen.len; at += 8) {
        uint64_t other;
        memcpy(&other, r->seen.ptr + at, 8);
        if ((other ^ stamp) % 512 == 0 && stamp <= other) return true;
    }
    return false;
}

static struct fact fact_of(const struct record *r)
{
    struct fact fact = {*r, -1, false, r->flags & RECORD_CREATES && !(r->flags & RECORD_PART), false};
    switch (r->op) {
    case RECORD_STRING_SET:
        fact.clears = true;
        fact.type = ITEM_STRING;
        break;
    case RECORD_KEY_STORE:
    case RECORD_KEY_DELETE:
    case RECORD_FLUSH: fact.clears = true; break;
    case RECORD_STRING_ADD:
    case RECORD_STRING_ADD_FLOAT:
    case RECORD_STRING_APPEND:
    case RECORD_STRING_WRITE:
    case RECORD_STRING_BITS:
    case RECORD_STRING_JOIN:
        fact.adds = true;
        fact.type = ITEM_STRING;
        break;
    case RECORD_HASH_ADD:
    case RECORD_HASH_ADD_FLOAT:
    case RECORD_HASH_EXPIRE:
        fact.adds = true;
        fact.type = ITEM_HASH;
        break;
    case RECORD_HASH_SET: fact.type = ITEM_HASH; break;
    case RECORD_SET_ADD: fact.type = ITEM_SET; break;
    case RECORD_ZSET_ADD:
        fact.adds = true;
        fact.type = ITEM_ZSET;
        break;
    case RECORD_ZSET_SET: fact.type = ITEM_ZSET; break;
    case RECORD_LIST_INSERT:
    case RECORD_LIST_SET: fact.type = ITEM_LIST; break;
    case RECORD_GROUP_SETTLE:
        fact.adds = true;
        fact.type = ITEM_STREAM;
        break;
    case RECORD_GROUP_SET:
    case RECORD_GROUP_DELIVER:
    case RECORD_STREAM_APPEND:
    case RECORD_STREAM_SET: fact.type = ITEM_STREAM; break;
    default: break;
    }
    return fact;
}

static int by_stamp(const void *a, const void *b)
{
    uint64_t x = ((const struct fact *)a)->record.stamp, y = ((const struct fact *)b)->record.stamp;
    return (x > y) - (x < y);
}

/* Of this key, the oldest first. */
static struct facts facts_of(const struct cluster *c, const char *name)
{
    char text[40];
    struct slice key = {text, (size_t)snprintf(text, sizeof text, TAG "%s", name)};
    struct facts all = {0};
    for (int i = 0; i < c->size; i++) {
        const struct member *m = &c->members[i];
        struct record record;
        for (size_t at = 0; at < m->len;) {
            at += (size_t)record_decode(m->bytes + at, m->len - at, &record);
            if (record.op != RECORD_FLUSH && !slice_equal(record.key, key)) continue;
            if (record.op == RECORD_FLUSH && record.keyspace != 0) continue;
            all.items = realloc(all.items, (all.count + 1) * sizeof *all.items);
            all.items[all.count++] = fact_of(&record);
        }
    }
    if (all.count) qsort(all.items, all.count, sizeof *all.items, by_stamp);
    return all;
}

/* A stream's last ID stands for itself. */
static struct slice element_of(const struct fact *f)
{
    struct slice element = f->type == ITEM_STRING ? SLICE("") : f->record.args[0];
    if (f->record.op == RECORD_STREAM_SET) element.len = sizeof(struct stream_id);
    return element;
}

static bool is_of_cell(const struct fact *f, struct slice element)
{
    return slice_equal(element_of(f), element);
}

static bool removes_element(const struct fact *f, int type, struct slice element)
{
    static const int ops[] = {[ITEM_HASH] = RECORD_HASH_REMOVE,
                              [ITEM_SET] = RECORD_SET_REMOVE,
                              [ITEM_ZSET] = RECORD_ZSET_REMOVE,
                              [ITEM_STREAM] = RECORD_STREAM_REMOVE};
    return type != ITEM_STRING && f->record.op == ops[type] && slice_equal(f->record.args[0], element);
}

struct sum {
    bool exists, was_used; /* a stream had this ID since it was cleared */
    char text[100];
    double score;
    int64_t deadline_ms; /* of a field */
};

static bool edits_text(const struct fact *f)
{
    int op = f->record.op;
    return op == RECORD_STRING_APPEND || op == RECORD_STRING_WRITE || op == RECORD_STRING_BITS ||
           op == RECORD_STRING_JOIN;
}

static void write_text(struct sum *sum, const struct record *r)
{
    if (r->op == RECORD_STRING_JOIN) {
        if (!sum->exists) strcpy(sum->text, "hll");
        sum->exists = true;
        join_text(sum->text, sizeof sum->text, r->args[0]);
        return;
    }
    size_t len = sum->exists ? strlen(sum->text) : 0;
    size_t at = r->op == RECORD_STRING_APPEND ? len : (size_t)record_arg_int(r, 0);
    sum->exists = true;
    assert_true(at + r->args[1].len < sizeof sum->text);
    while (len < at + r->args[1].len) sum->text[len++] = ZERO;
    sum->text[len] = 0;
    for (size_t i = 0; i < r->args[1].len; i++) {
        char mask = (char)0xff, old = sum->text[at + i] == ZERO ? 0 : sum->text[at + i];
        if (r->op == RECORD_STRING_BITS) mask = r->args[2].ptr[i];
        char now = (char)((old & ~mask) | (r->args[1].ptr[i] & mask));
        sum->text[at + i] = now ? now : ZERO;
    }
}

static void put_on_top(struct sum *sum, const struct fact *f)
{
    const struct record *r = &f->record;
    int first = f->type == ITEM_STRING ? 0 : 1;
    char *end;
    if (f->type == ITEM_ZSET) {
        double delta;
        memcpy(&delta, r->args[1].ptr, 8);
        sum->score = (sum->exists ? sum->score : 0) + delta;
        sum->exists = true;
        return;
    }
    if (!sum->exists) strcpy(sum->text, "0");
    long long integer = strtoll(sum->text, &end, 10);
    bool is_integer = !*end;
    long double real = strtold(sum->text, &end);
    if (*end || end == sum->text) return;
    bool by_integer = r->op == RECORD_STRING_ADD || r->op == RECORD_HASH_ADD;
    sum->exists = true;
    if (by_integer && is_integer) {
        snprintf(sum->text, sizeof sum->text, "%lld", integer + (long long)record_arg_int(r, first));
        return;
    }
    char delta[60];
    if (!by_integer) snprintf(delta, sizeof delta, "%.*s", (int)r->args[first].len, r->args[first].ptr);
    real += by_integer ? (long double)record_arg_int(r, first) : strtold(delta, NULL);
    snprintf(sum->text, sizeof sum->text, "%.17Lf", real);
    for (size_t len = strlen(sum->text); sum->text[len - 1] == '0' || sum->text[len - 1] == '.';) {
        bool point = sum->text[len - 1] == '.';
        sum->text[--len] = 0;
        if (point) break;
    }
}

static struct sum fold_cell(const struct facts *all, int type, struct slice element, uint64_t clash)
{
    struct sum sum = {.deadline_ms = HASH_NO_DEADLINE};
    const struct fact *winner = NULL;
    uint64_t floor = 0, cleared = clash;
    for (const struct fact *x = all->items; x < all->items + all->count; x++) {
        for (const struct fact *w = all->items; x->clears && w < all->items + all->count; w++)
            if (w->type == type && is_of_cell(w, element) && has_seen(x, w->record.stamp) &&
                w->record.stamp > cleared)
                cleared = w->record.stamp;
        bool anew = x->anew && x->type == type && is_of_cell(x, element);
        if (!x->clears && !removes_element(x, type, element) && !anew) continue;
        bool is_deletion = x->record.op == RECORD_KEY_DELETE || x->record.op == RECORD_FLUSH;
        if (is_deletion && type == ITEM_STRING && x->record.stamp > floor) floor = x->record.stamp;
        for (const struct fact *w = all->items; w < all->items + all->count; w++)
            if (w->type == type && is_of_cell(w, element) && has_seen(x, w->record.stamp) &&
                w->record.stamp > floor)
                floor = w->record.stamp;
    }
    for (const struct fact *w = all->items; w < all->items + all->count; w++)
        if (w->type == type && !w->adds && is_of_cell(w, element) && w->record.stamp > floor &&
            w->record.stamp > clash)
            winner = w;
    for (const struct fact *w = all->items; w < all->items + all->count; w++)
        sum.was_used |= w->type == type && is_of_cell(w, element) && w->record.stamp > cleared;
    if (winner && type == ITEM_STREAM) {
        sum.exists = winner->record.op == RECORD_STREAM_APPEND;
        return sum;
    }
    if (winner) {
        struct slice value = winner->record.args[type == ITEM_STRING ? 0 : 1];
        sum.exists = true;
        if (type == ITEM_HASH) sum.deadline_ms = record_arg_int(&winner->record, 2);
        if (type == ITEM_ZSET)
            memcpy(&sum.score, value.ptr, 8);
        else if (type != ITEM_SET)
            take_text(sum.text, sizeof sum.text, value);
    }
    for (const struct fact *w = all->items; w < all->items + all->count; w++) {
        if (w->type != type || !w->adds || !is_of_cell(w, element) || w->record.stamp <= clash) continue;
        bool seen = false;
        for (const struct fact *x = all->items; x < all->items + all->count; x++) {
            bool replaces = x->clears || removes_element(x, type, element) ||
                            (x->anew && x->type == type && is_of_cell(x, element)) ||
                            (x->type == type && !x->adds && is_of_cell(x, element));
            seen |= replaces && has_seen(x, w->record.stamp);
        }
        if (seen) continue;
        bool is_newer = w->record.stamp > floor && (!winner || w > winner);
        if (edits_text(w) && is_newer) write_text(&sum, &w->record);
        if (edits_text(w)) continue;
        if (w->record.op != RECORD_HASH_EXPIRE)
            put_on_top(&sum, w);
        else if (is_newer)
            sum.deadline_ms = record_arg_int(&w->record, 1);
    }
    return sum;
}

static uint64_t clash_of(const struct facts *all, int type)
{
    uint64_t clash = 0;
    for (size_t i = 0; i < all->count; i++)
        if (all->items[i].type >= 0 && all->items[i].type != type) clash = all->items[i].record.stamp;
    return clash;
}

static void find_those_anew(struct facts *all)
{
    struct facts seen = {calloc(all->count + 1, sizeof *all->items), 0};
    for (struct fact *f = all->items; f < all->items + all->count; f++) {
        if (!f->adds || f->type != ITEM_HASH) continue;
        seen.count = 0;
        for (const struct fact *g = all->items; g < f; g++)
            if (has_seen(f, g->record.stamp)) seen.items[seen.count++] = *g;
        struct sum sum = fold_cell(&seen, ITEM_HASH, f->record.args[0], clash_of(&seen, ITEM_HASH));
        int64_t now_ms = (int64_t)(f->record.stamp >> 23) + STAMP_EPOCH_MS;
        f->anew = sum.exists && sum.deadline_ms != HASH_NO_DEADLINE && sum.deadline_ms < now_ms - 1000;
    }
    free(seen.items);
}

#include "list_fold.h"
#include "group_fold.h"

/* As show() tells it. */
static void fold(const struct facts *all, int64_t now_ms, char *out, size_t size)
{
    int type = -1, count = 0;
    uint64_t deadline_from = 0;
    int64_t deadline_ms = ITEM_NO_DEADLINE;
    char elements[SHOWN_MAX][160];
    out[0] = 0;
    for (size_t i = 0; i < all->count; i++) {
        const struct fact *f = &all->items[i];
        if (f->type >= 0) type = f->type;
        if (f->record.deadline_from != f->record.stamp || f->record.stamp < deadline_from) continue;
        deadline_from = f->record.stamp;
        deadline_ms = f->record.deadline_ms;
    }
    if (type < 0 || (deadline_ms != ITEM_NO_DEADLINE && deadline_ms < now_ms)) return;
    if (type == ITEM_LIST) {
        fold_list(all, out, size);
        if (out[0] && deadline_ms != ITEM_NO_DEADLINE) strncat(out, " ttl", size - strlen(out) - 1);
        return;
    }
    uint64_t clash = clash_of(all, type), used = 0;
    struct stream_id last = {0}, id = {0}, present[SHOWN_MAX];
    char groups[400] = "";
    for (size_t i = 0; i < all->count; i++) {
        const struct fact *f = &all->items[i];
        if (f->type != type || is_of_group(f)) continue;
        struct slice element = element_of(f);
        bool is_first = true;
        for (size_t j = 0; j < i; j++)
            is_first &= all->items[j].type != type || !is_of_cell(&all->items[j], element);
        struct sum sum = is_first ? fold_cell(all, type, element, clash) : (struct sum){0};
        if (type == ITEM_STREAM && sum.was_used) {
            memcpy(&id, element.ptr, sizeof id);
            if (stream_id_compare(id, last) > 0) last = id;
            used += id.ms || id.seq;
        }
        if (!sum.exists) continue;
        if (type == ITEM_STREAM) {
            const struct fact *newest = f;
            for (const struct fact *g = f; g < all->items + all->count; g++)
                if (g->record.op == RECORD_STREAM_APPEND && is_of_cell(g, element)) newest = g;
            present[count] = id;
            print_stream_entry(elements[count++], 160, id, newest->record.args[1]);
            continue;
        }
        int len = (int)element.len;
        if (type == ITEM_STRING) snprintf(elements[count++], 160, "%s", sum.text);
        bool dies = sum.deadline_ms != HASH_NO_DEADLINE;
        if (type == ITEM_HASH && !(dies && sum.deadline_ms < now_ms))
            snprintf(elements[count++], 160, "%.*s:%s%s", len, element.ptr, sum.text, "~" + !dies);
        if (type == ITEM_SET) snprintf(elements[count++], 160, "%.*s", len, element.ptr);
        if (type == ITEM_ZSET) snprintf(elements[count++], 160, "%.*s:%.12g", len, element.ptr, sum.score);
    }
    if (type == ITEM_STREAM) fold_groups(all, clash, present, count, groups, sizeof groups);
    if (!count && !used && !groups[0]) return;
    qsort(elements, (size_t)count, sizeof *elements, compare_texts);
    size_t len = 0;
    const char *open = type == ITEM_STRING ? "" : "{", *close = type == ITEM_STRING ? "" : "}";
    for (int i = 0; i < count; i++)
        len += (size_t)snprintf(out + len, size - len, "%s%s", i ? " " : open, elements[i]);
    if (!count) len += (size_t)snprintf(out, size, "{");
    if (type == ITEM_STREAM) {
        snprintf(out + len, size - len, "}");
        print_used(out, size, last, used);
        strncat(out, groups, size - strlen(out) - 1);
        len = strlen(out);
        close = "";
    }
    snprintf(out + len, size - len, "%s%s", close, deadline_ms != ITEM_NO_DEADLINE ? " ttl" : "");
}

/* ---- histories ---- */

#define COUNTING 5u /* which of these are of HyperLogLogs, */
#define STREAMS  6u /* which of streams, */
#define GROUPS   7u /* which of their groups, */
#define COMMON   8u /* and which are of all types */

/* $: a small number; ?: f or g; !: $. The key is added behind the first word, or where a # is. */
static const char *const commands[][18] = {
    {"SET $", "SET $ PX 2$", "INCRBY $", "INCRBY $", "INCRBYFLOAT 0.$", "GETDEL", "GETSET 0", "SET x",
     "APPEND $", "APPEND b", "SETRANGE 2 yb", "SETBIT 9 1", "SETBIT 10 0", "BITFIELD SET u3 9 2", NULL},
    {"HSET ? $", "HSET ? $ g 7", "HDEL ?", "HINCRBY ? $", "HINCRBYFLOAT ? 0.$", "HDEL f g",
     "HPEXPIRE 5$ FIELDS 1 ?", "HSETEX PX 3$ FIELDS 1 ? $", "HPERSIST FIELDS 1 ?", NULL},
    {"SADD ?", "SADD f g", "SREM ?", "SPOP", NULL},
    {"ZADD $ ?", "ZADD GT $ ?", "ZREM ?", "ZINCRBY 0.$ ?", "ZPOPMIN", NULL},
    {"RPUSH $", "RPUSH f g h", "LPUSH $", "LPUSH a b", "LPOP", "RPOP", "LINSERT AFTER g $",
     "LINSERT BEFORE h $", "LSET 0 s", "LSET -1 e", "LSET 2 m", "LREM 0 $", "LTRIM 1 -2",
     "LMOVE k LEFT RIGHT", "LMOVE j RIGHT LEFT", NULL},
    {"PFADD $", "PFADD $", "PFADD $ 3", "PFADD", "PFMERGE j", "SET x", "GETDEL", "INCRBY $", NULL},
    {"XADD * f $", "XADD * f $", "XADD 170000000$000-1 f $", "XADD 170000000$000-* f $",
     "XADD MAXLEN 2 * f $", "XDEL 170000000$000-1", "XDEL 170000000$000-1", "XTRIM MAXLEN 1",
     "XTRIM MINID 170000000$000", "XSETID 170000000$000-1", NULL},
    {"XGROUP CREATE # g 0 MKSTREAM", "XGROUP CREATE # g ! MKSTREAM", "XGROUP CREATE # h 170000000$000-2",
     "XGROUP DESTROY # g", "XGROUP SETID # g 0", "XGROUP CREATECONSUMER # g c$", "XGROUP DELCONSUMER # g a",
     "XREADGROUP GROUP g a COUNT 2 STREAMS # >", "XREADGROUP GROUP g b COUNT 1 STREAMS # >",
     "XREADGROUP GROUP g b STREAMS # >", "XREADGROUP GROUP g a NOACK COUNT 1 STREAMS # >",
     "XREADGROUP GROUP g a STREAMS # 0", "XACK # g 170000000$000-1", "XACK # g 170000000$000-1",
     "XCLAIM # g b 0 170000000$000-1", "XCLAIM # g a 0 170000000$000-1 FORCE", "XAUTOCLAIM # g a 0 0 COUNT 1",
     NULL},
    {"DEL", "PEXPIRE 5$", "PEXPIRE 9$00", "PERSIST", "FLUSHALL", "RENAME j", "COPY j REPLACE", NULL},
};

static void random_command(struct prng *prng, unsigned types, char *out)
{
    unsigned group = (unsigned)prng_below(prng, COUNTING), count = 0;
    for (unsigned late = COUNTING; late < COMMON; late++)
        if (types >> late & 1 && prng_below(prng, 3)) group = late;
    if (!(types >> group & 1) || prng_below(prng, 5) == 0) group = COMMON;
    while (commands[group][count]) count++;
    const char *template = commands[group][prng_below(prng, count)];
    if (!strcmp(template, "FLUSHALL")) {
        strcpy(out, prng_below(prng, 3) ? "DEL k" : template);
        return;
    }
    size_t word = strcspn(template, " ");
    char key = "kj"[prng_below(prng, 4) == 0];
    out += sprintf(out, "%.*s", (int)word, template);
    if (!strchr(template, '#')) out += sprintf(out, " %c", key);
    for (const char *at = template + word; *at; at++)
        *out++ = *at == '$'   ? (char)('1' + prng_below(prng, 9))
                 : *at == '?' ? "fg"[prng_below(prng, 2)]
                 : *at == '#' ? key
                 : *at == '!' ? '$'
                              : *at;
    *out = 0;
}

/* Of a string: what clients get is the same on all nodes, whatever came in which order. */
static void compare_bytes(struct cluster *c, const char *name, uint64_t seed)
{
    char text[40], scratch[2][NUMBER_LONG_DOUBLE_MAX];
    struct slice first = {NULL, 0};
    for (int i = 0; i < c->size; i++) {
        struct member *m = &c->members[i];
        struct entry entry;
        struct key key = {.name = {text, (size_t)snprintf(text, sizeof text, TAG "%s", name)}};
        key.hash = key_hash(&m->store->env, key.name);
        if (m->is_gone || !entry_find(&entry, m->partition, &key) || item_type(entry.item) != ITEM_STRING)
            continue;
        struct slice bytes = entry_string(&entry, scratch[first.ptr != NULL]);
        if (!first.ptr)
            first = bytes;
        else if (!slice_equal(first, bytes))
            fail_msg("seed %llu: %c has other bytes at %s", (unsigned long long)seed, 'A' + i, name);
    }
}

static void judge(struct cluster *c, uint64_t seed)
{
    char got[600], wanted[600];
    for (int k = 0; k < 2; k++) {
        const char *name = k ? "j" : "k";
        struct facts all = facts_of(c, name);
        find_those_anew(&all);
        compare_bytes(c, name, seed);
        for (int i = 0; i < c->size; i++) {
            struct member *m = &c->members[i];
            if (m->is_gone) continue;
            show(m, name, got, sizeof got);
            fold(&all, m->store->env.now_ms, wanted, sizeof wanted);
            if (strcmp(got, wanted) && (got[0] || !m->has_evicted))
                fail_msg("seed %llu: %c has %s = %s, all changes together make %s", (unsigned long long)seed,
                         'A' + i, name, got, wanted);
            if (!unsettled_is_empty(&m->merge.unsettled))
                fail_msg("seed %llu: something is unsettled at %c", (unsigned long long)seed, 'A' + i);
            char complaint[200];
            if (!partition_verify(m->partition, complaint, sizeof complaint))
                fail_msg("seed %llu: %s", (unsigned long long)seed, complaint);
        }
        free(all.items);
    }
}

static void history(struct cluster *c, uint64_t seed)
{
    struct prng prng;
    char command[80];
    bool tells = getenv("SEED") != NULL;
    prng_seed(&prng, seed);
    unsigned types = 1 + (unsigned)prng_below(&prng, 31), steps = 10 + (unsigned)prng_below(&prng, 80);
    if (prng_below(&prng, 3) == 0) types |= 1 << STREAMS;
    if (prng_below(&prng, 6) == 0) types = 1 << STREAMS;
    if (types >> STREAMS & 1 && prng_below(&prng, 2)) types |= 1 << GROUPS;
    if (getenv("TYPES")) types = (unsigned)atoi(getenv("TYPES")); /* 16: only lists */
    if (types & 1 && prng_below(&prng, 4) == 0)
        types ^= 1 | 1 << COUNTING; /* edits of text would spoil them */
    bool evicts = prng_below(&prng, 3) == 0, joins = prng_below(&prng, 2) == 0;
    cluster_begin(c, 2 + (int)prng_below(&prng, NODES_MAX - 1), seed);
    c->members[0].starves = prng_below(&prng, 4) == 0;
    while (steps-- > 0) {
        int who = choose(c, &prng), other = (int)prng_below(&prng, (uint64_t)c->size);
        struct member *m = &c->members[who];
        for (int i = 0; i < c->size; i++) c->members[i].store->env.now_ms += prng_below(&prng, 4) ? 1 : 30;
        for (int i = 0, ms = prng_below(&prng, 40) ? 0 : 1100; i < c->size; i++)
            c->members[i].store->env.now_ms += ms;
        uint64_t kind = prng_below(&prng, 20);
        if (joins && prng_below(&prng, 12) == 0) change_members(c, &prng, seed);
        if (prng_below(&prng, 2)) go_on_joining(c, 1 + prng_below(&prng, 60));
        if (kind < 9) {
            for (uint64_t many = 1 + prng_below(&prng, 2); many > 0; many--) {
                random_command(&prng, types, command);
                if (tells)
                    printf("%lld %c %s\n", (long long)(m->store->env.now_ms - START_MS), 'A' + who, command);
                run(m, command);
            }
            commit(m);
        } else if (kind < 17) {
            if (deliver(c, other, who) && tells) printf("%c > %c\n", 'A' + other, 'A' + who);
        } else if (kind < 18 && evicts) {
            if (tells) printf("%c evicts k\n", 'A' + who);
            evict(m, "k");
        } else {
            commit(m);
            settle(c, m);
            node_expire_all(m->store);
        }
    }
    finish(c);
    judge(c, seed);
    cluster_end(c);
}

/* Whoever has taken a spoiled copy goes on somehow. */
static void spoiled_copy(struct cluster *c, uint64_t seed)
{
    struct prng prng;
    struct record record;
    char command[80];
    prng_seed(&prng, seed);
    cluster_begin(c, 3, seed);
    const unsigned types = seed % 2 ? 31 : 1 << STREAMS | 1 << GROUPS;
    for (int i = 0; i < 12; i++) {
        random_command(&prng, types, command);
        run(&c->members[i % 3], command);
        commit(&c->members[i % 3]);
        if (i < 9) deliver(c, i % 3, 0);
    }
    begin_join(c, 0, seed);
    struct join *join = &c->join;
    struct member *m = join->member;
    join->spoils = &prng;
    while (join->member && (join->writer.cursor.is_open || !join->writer.has_begun)) go_on_joining(c, 100);
    m->joins = false;
    for (int i = 0; join->member && i < 3; i++) {
        const struct member *other = &c->members[i];
        random_command(&prng, types, command);
        run(m, command);
        for (size_t at = 0; at < other->len;) {
            at += (size_t)record_decode(other->bytes + at, other->len - at, &record);
            merge_put(&m->merge, &record);
        }
    }
    merge_settle(&m->merge, UINT64_MAX);
    merge_write_end(&join->writer, &join->source->merge);
    image_end(&join->image);
    cluster_end(c);
}

static void test_spoiled_copies(void **state)
{
    struct cluster *c = calloc(1, sizeof *c);
    const char *many = getenv("SEEDS");
    for (uint64_t seed = 1, end = many ? strtoull(many, NULL, 10) : 3000; seed <= end; seed++)
        spoiled_copy(c, seed);
    cluster_free(c);
}

static void test_histories(void **state)
{
    struct cluster *c = calloc(1, sizeof *c);
    const char *only = getenv("SEED"), *many = getenv("SEEDS");
    const char *from = getenv("FROM");
    uint64_t first = only   ? strtoull(only, NULL, 10)
                     : from ? strtoull(from, NULL, 10)
                            : 1,
             count = only   ? 1
                     : many ? strtoull(many, NULL, 10)
                            : 3000;
    for (uint64_t seed = first; seed < first + count; seed++) history(c, seed);
    cluster_free(c);
}

/* ---- cost: index bytes and time of a change that meets nothing unsettled ---- */

#define COST_KEYS   2000
#define COST_ROUNDS 101

enum { FIRST, AGAIN, SETTLED, PHASES };

struct cost {
    double ns[PHASES][COST_ROUNDS], bytes;
};

static double now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e9 + (double)t.tv_nsec;
}

static int by_size(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static struct slice cost_name(int i)
{
    static char names[COST_KEYS][24];
    if (!names[i][0]) snprintf(names[i], sizeof names[i], TAG "key:%013d", i);
    return (struct slice){names[i], 20};
}

/* All keys are SET, or fields of one hash, as commands would, but without the commands. */
static void note_all(struct member *m, bool is_field)
{
    static const int64_t none = ITEM_NO_DEADLINE;
    struct slice value = SLICE("0123456789");
    struct record sets[2] = {{.op = RECORD_STRING_SET, .args = {value, record_int(&none)}, .args_count = 2},
                             {.op = RECORD_HASH_SET,
                              .key = SLICE(TAG "k"),
                              .args = {SLICE(""), value, record_int(&none)},
                              .args_count = 3}};
    struct record *record = &sets[is_field];
    for (int i = 0; i < COST_KEYS; i++) {
        *(is_field ? &record->args[0] : &record->key) = cost_name(i);
        record->flags = 0;
        assert_true(merge_reserve(&m->merge));
        assert_true(merge_note(&m->merge, record));
    }
}

static void measure(const char *what, bool is_field, double bytes_max)
{
    struct cluster *c = calloc(1, sizeof *c);
    struct cost *cost = calloc(1, sizeof *cost);
    struct merge *merge = &c->members[0].merge;
    cluster_begin(c, 2, 1);
    for (int round = 0; round < COST_ROUNDS; round++) {
        double at = now_ns(), next;
        for (int phase = 0; phase < PHASES; phase++, at = next) {
            if (phase == SETTLED) cost->bytes = (double)unsettled_bytes(&merge->unsettled) / COST_KEYS;
            if (phase == SETTLED)
                merge_settle(merge, merge->clock.time);
            else
                note_all(&c->members[0], is_field);
            next = now_ns();
            cost->ns[phase][round] = (next - at) / COST_KEYS;
        }
    }
    for (int phase = 0; phase < PHASES; phase++) qsort(cost->ns[phase], COST_ROUNDS, sizeof(double), by_size);
    if (getenv("COST"))
        printf("%s: %.1f bytes; %.0f ns the first time, %.0f ns again, %.0f ns to settle\n", what,
               cost->bytes, cost->ns[FIRST][COST_ROUNDS / 2], cost->ns[AGAIN][COST_ROUNDS / 2],
               cost->ns[SETTLED][COST_ROUNDS / 2]);
    assert_true(cost->bytes <= bytes_max);
    cluster_end(c);
    cluster_free(c);
    free(cost);
}

/* A job comes, and one goes. */
static void work_on_queue(struct member *m, int jobs)
{
    struct entry entry;
    struct slice job = SLICE("0123456789");
    struct key key = {.name = SLICE(TAG "k")};
    key.hash = key_hash(&m->store->env, key.name);
    for (int i = 0; i < jobs; i++) {
        assert_true(merge_reserve(&m->merge));
        entry_find(&entry, m->partition, &key);
        assert_int_equal(mutate_list_push(&entry, LIST_TAIL, &job, 1), VALUE_OK);
        if (i > 0) mutate_list_remove(&entry, 0, 1);
        if (i % 100 == 99) commit(m);
    }
}

static double deliver_all(struct cluster *c, int from, int to)
{
    double began = now_ns();
    while (deliver(c, from, to)) continue;
    return now_ns() - began;
}

/* Two nodes work on one queue while they do not hear of each other, and a third one hears of the first. */
static void test_cost_of_a_queue(void **state)
{
    struct cluster *c = calloc(1, sizeof *c);
    const char *many = getenv("COST");
    int jobs = many && atoi(many) > 1 ? atoi(many) : 2000;
    double changes = 2.0 * jobs, began, ns[5];
    char texts[2][600];
    cluster_begin(c, 3, 1);
    for (int i = 0; i < 2; i++) {
        began = now_ns();
        work_on_queue(&c->members[i], jobs);
        ns[i] = now_ns() - began;
    }
    double bytes = (double)unsettled_bytes(&c->members[0].merge.unsettled) / jobs;
    ns[2] = deliver_all(c, 0, 2);
    ns[3] = deliver_all(c, 0, 1);
    ns[4] = deliver_all(c, 1, 0);
    if (many)
        printf("queue: %.1f bytes a job; %.0f ns a change of the own node, %.0f ns of another one; "
               "%.0f and %.0f ns when both have changed it\n",
               bytes, ns[0] / changes, ns[2] / changes, ns[3] / changes, ns[4] / changes);
    assert_true(LIMITS_ROUNDS > 1 || bytes <= 80); /* else nodes are small */
    finish(c);
    for (int i = 0; i < 2; i++) show(&c->members[i], "k", texts[i], sizeof texts[i]);
    assert_string_equal(texts[0], texts[1]);
    cluster_end(c);
    cluster_free(c);
}

/* Workers on one node read and acknowledge; another one hears of it. */
static void test_cost_of_a_group(void **state)
{
    struct cluster *c = calloc(1, sizeof *c);
    const int rounds = getenv("COST") ? 20000 : 500;
    char command[100], id[40];
    double ns[3], began;
    cluster_begin(c, 2, 1);
    run(&c->members[0], "XGROUP CREATE k workers 0 MKSTREAM");
    for (int step = 0; step < 3; step++) {
        began = now_ns();
        for (int i = 1; i <= rounds; i++) {
            snprintf(id, sizeof id, "%d-1", i);
            if (step == 0) snprintf(command, sizeof command, "XADD k %s field 0123456789", id);
            if (step == 1) strcpy(command, "XREADGROUP GROUP workers worker-1 COUNT 1 STREAMS k >");
            if (step == 2) snprintf(command, sizeof command, "XACK k workers %s", id);
            run(&c->members[0], command);
        }
        commit(&c->members[0]);
        ns[step] = (now_ns() - began) / rounds;
    }
    double bytes = (double)unsettled_bytes(&c->members[0].merge.unsettled) / rounds;
    double heard = deliver_all(c, 0, 1) / rounds;
    if (getenv("COST"))
        printf("group: %.0f bytes an entry; XADD %.0f ns, XREADGROUP %.0f ns, XACK %.0f ns; %.0f ns for all "
               "three on "
               "another node\n",
               bytes, ns[0], ns[1], ns[2], heard);
    assert_true(bytes <= 400);
    cluster_end(c);
    cluster_free(c);
}

/* Two nodes add to a counter without a pause: what all of them have is not remembered. */
static void test_cost_of_a_counter(void **state)
{
    struct cluster *c = calloc(1, sizeof *c);
    const int count = 10000;
    const char *const adds[] = {"INCR k", "INCRBYFLOAT k 0.5", "HINCRBY j f 1", "ZINCRBY l 1 m"};
    char text[600];
    cluster_begin(c, 2, 1);
    for (int i = 0; i < count; i++) {
        struct member *m = &c->members[i % 2];
        for (int j = 0; j < 2; j++) c->members[j].store->env.now_ms++;
        for (size_t k = 0; k < sizeof adds / sizeof *adds; k++) run(m, adds[k]);
        commit(m);
        if (i % 10 < 8) continue;
        deliver_all(c, 0, 1);
        deliver_all(c, 1, 0);
        settle(c, m);
    }
    for (int i = 0; i < 2; i++) assert_in_range(unsettled_bytes(&c->members[i].merge.unsettled), 1, 200000);
    finish(c);
    for (int i = 0; i < 2; i++) {
        show(&c->members[i], "l", text, sizeof text);
        assert_non_null(strstr(text, "10000"));
    }
    cluster_end(c);
    cluster_free(c);
}

/* Three nodes add fractions while they do not hear of each other; then each hears both others by turns.
 * Returns the time for one increment. */
static double add_apart(int count)
{
    struct cluster *c = calloc(1, sizeof *c);
    const char *const adds[] = {"INCRBYFLOAT k %d.1", "HINCRBYFLOAT j f %d.7", "ZINCRBY l %d.3 m"};
    char line[64], texts[2][600];
    cluster_begin(c, 3, 1);
    for (int i = 0; i < 3 * count; i++) {
        struct member *m = &c->members[i % 3];
        m->store->env.now_ms++;
        for (size_t k = 0; k < sizeof adds / sizeof *adds; k++) {
            snprintf(line, sizeof line, adds[k], i % 7 * (i % 11));
            run(m, line);
        }
        commit(m);
    }
    double began = now_ns();
    for (int to = 0; to < 3; to++)
        for (bool moved = true; moved;)
            moved =
                deliver(c, (to + 1) % 3, to) + deliver(c, (to + 1) % 3, to) + deliver(c, (to + 2) % 3, to);
    finish(c);
    double each = (now_ns() - began) / (count * 3 * 2 * 3);
    for (const char *name = "kjl"; *name; name++)
        for (int i = 0; i < 3; i++) {
            show(&c->members[i], (char[]){*name, 0}, texts[i > 0], sizeof *texts);
            if (i) assert_string_equal(texts[0], texts[1]);
        }
    cluster_end(c);
    cluster_free(c);
    return each;
}

/* What comes late costs no more for coming later, and ends with the same digits everywhere. */
static void test_cost_of_fractions(void **state)
{
    double few = add_apart(100), many = add_apart(4000);
    if (getenv("COST"))
        printf("an increment behind 100 newer ones: %.0f ns; behind 4000: %.0f ns\n", few, many);
    assert_true(many < 10 * few);
}

static void test_cost(void **state)
{
    measure("SET", false, 60);
    measure("HSET", true, 75);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_stories),
                                       cmocka_unit_test(test_histories),
                                       cmocka_unit_test(test_spoiled_copies),
                                       cmocka_unit_test(test_cost),
                                       cmocka_unit_test(test_cost_of_a_queue),
                                       cmocka_unit_test(test_cost_of_a_group),
                                       cmocka_unit_test(test_cost_of_a_counter),
                                       cmocka_unit_test(test_cost_of_fractions),
                                       cmocka_unit_test(test_push_that_settles_before_a_flush)};
    if (getenv("COST")) cmocka_set_test_filter("test_cost*");
    limits_round(LIMITS_ROUNDS > 1, 1); /* small nodes: a list of ten elements has a tree */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
