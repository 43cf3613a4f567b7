/* See peers.h. What a node holds is read from its partitions, as a text for each key, in an order that encodings have no part in. */
#include "sim/oracle/peers.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc.h"
#include "base/mark.h"
#include "base/number.h"
#include "cluster/cluster.h"
#include "shard/inspect.h"
#include "shard/take.h"
#include "sim/oracle/fold.h"
#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"
#include "types/stream_group.h"
#include "types/zset.h"

#define MOMENT_MS 1000 /* what dies so soon may be dead on another node's clock */

#define TALLY       "{bits}tally" /* of a partition that is copied late */
#define NOTCHES_MAX 31            /* digits of two bits */
/* Comparing costs: each change that is merged pays for so many bytes, and a look at a partition is as dear as so many. */
#define CHANGE_BYTES 100
#define LOOK_BYTES   200

/* ---- waiting ---- */

bool peers_serve(struct run *run, char *what, size_t size)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        const struct cluster *cluster = process->up ? process->node->cluster : NULL;
        int members = 0;
        if (!cluster || !atomic_load(&cluster->serves)) {
            snprintf(what, size, "node %d does not serve", i);
            return false;
        }
        for (unsigned node = 1; node < ORIGIN_NODES; node++) members += cluster_has_member(cluster, node);
        if (members != run->plan.nodes) {
            snprintf(what, size, "node %d knows %d members of %d", i, members, run->plan.nodes);
            return false;
        }
    }
    return true;
}

bool peers_are_settled(struct run *run, char *what, size_t size)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct cluster *cluster = run->processes[i].up ? run->processes[i].node->cluster : NULL;
        if (!cluster) return false;
        for (int p = 0; p < PARTITION_COUNT; p++) {
            const struct cluster_partition *part = &cluster->partitions[p];
            if (!crdt_side_records(part->crdt) && !part->queues) continue;
            snprintf(what, size, "node %d, partition %d remembers %" PRIu64 " keys%s", i, p,
                     crdt_side_records(part->crdt), part->queues ? ", and changes wait there" : "");
            return false;
        }
    }
    return true;
}

/* ---- what a node holds ---- */

struct text {
    char *bytes;
    size_t len, room;
};

static void put(struct text *text, const void *bytes, size_t len)
{
    if (text->len + len > text->room) {
        text->room = (text->len + len) * 2;
        text->bytes = realloc(text->bytes, text->room);
        CHECK(text->bytes);
    }
    memcpy(text->bytes + text->len, bytes, len);
    text->len += len;
}

static void put_word(struct text *text, const char *word)
{
    put(text, word, strlen(word));
}

struct held {
    size_t at, key_len, len; /* in the text: the key, then the rest */
    uint8_t db;
    bool is_open; /* fold_key */
};

struct holding {
    struct text text, elements;
    struct held *items;
    size_t count, room;
    char who[40];
    struct run *run;
    const struct cluster *cluster; /* of a node */
    uint8_t db;
    bool with_groups; /* of streams */
    bool skips_added; /* how many entries they had: an ID that returns counts once more */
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
    return compare_bytes((const char *)bytes + (size_t)x->ptr, x->len, (const char *)bytes + (size_t)y->ptr, y->len);
}

/* Elements of a collection: slices hold offsets, as their bytes may move. */
struct elements {
    struct slice *items;
    size_t count;
    struct text *text;
    bool skips_added;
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
    if (all->skips_added) added = 0;
    int len = snprintf(text, sizeof text, "%" PRIu64 "-%" PRIu64 " of %" PRIu64, words[0], words[1], added);
    add_element(all, SLICE("last"), (struct slice){text, (size_t)len});
}

/* What is pending in it, and for whom; consumers of whom nothing is known but that; how far it is. */
static void read_group(const struct value *stream, const struct stream_group *group, struct elements *all)
{
    add_element(all, stream_group_name(group), (struct slice){(const char *)&group->last_id, sizeof group->last_id});
    for (uint32_t i = 0; i < group->consumers.count; i++)
        add_element(all, stream_group_name(group), stream_consumer_name(stream_consumer_at(stream, group, i)));
    for (uint32_t i = 0; i < group->pending.count; i++) {
        const struct stream_pending *pending = stream_pending_at(stream, &group->pending, i);
        add_element(all, (struct slice){(const char *)pending->id, sizeof pending->id},
                    stream_consumer_name(stream_pending_consumer(stream, pending)));
    }
}

static size_t count_in_groups(const struct value *stream)
{
    size_t count = 0;
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        const struct stream_group *group = stream_group_at(stream, i);
        count += 1 + group->consumers.count + group->pending.count;
    }
    return count;
}

/* Nothing, if no ID was ever used: then it may be there or not. */
static void read_stream(const struct value *stream, bool with_groups, struct elements *all)
{
    struct stream_state state = stream_state(stream);
    struct stream_iter iter;
    struct stream_entry entry;
    stream_iter_seek(stream, (struct stream_id){0}, false, &iter);
    while (stream_iter_next(&iter, &entry)) add_element(all, (struct slice){(const char *)&entry.id, sizeof entry.id}, entry.fields);
    if (state.added) add_last_id(all, &state.last, state.added);
    for (uint32_t i = 0; with_groups && i < stream_group_count(stream); i++)
        read_group(stream, stream_group_at(stream, i), all);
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
static bool begin_key(struct holding *h, struct slice name, int64_t deadline_ms, const char *type)
{
    char text[40];
    if (deadline_ms != ITEM_NO_DEADLINE && deadline_ms <= h->dead_ms) return false;
    if (h->count == h->room) {
        h->room = h->room * 2 + 64;
        h->items = realloc(h->items, h->room * sizeof *h->items);
        CHECK(h->items);
    }
    h->items[h->count++] = (struct held){.at = h->text.len, .key_len = name.len, .db = h->db};
    put(&h->text, name.ptr, name.len);
    if (deadline_ms != ITEM_NO_DEADLINE)
        put(&h->text, text, (size_t)snprintf(text, sizeof text, " until %" PRId64, deadline_ms));
    put_word(&h->text, type);
    return true;
}

static void end_key(struct holding *h)
{
    struct held *held = &h->items[h->count - 1];
    held->len = h->text.len - held->at;
}

static struct elements begin_elements(struct holding *h, size_t most)
{
    struct elements all = {calloc(most, sizeof *all.items), 0, &h->elements, h->skips_added};
    CHECK(all.items);
    h->elements.len = 0;
    return all;
}

static void end_elements(struct holding *h, struct elements *all)
{
    qsort_r(all->items, all->count, sizeof *all->items, compare_slices, h->elements.bytes);
    for (size_t i = 0; i < all->count; i++)
        put(&h->text, h->elements.bytes + (size_t)all->items[i].ptr, all->items[i].len);
    free(all->items);
}

static const char *const type_words[] = {" is the string ", " is the hash", " is the set", " is the sorted set",
                                         " is the list",    " is the stream"};

static void put_element(struct holding *h, struct slice element)
{
    put_word(&h->text, " ");
    put(&h->text, element.ptr, element.len);
}

static void read_entry(void *context, struct entry *entry)
{
    static const enum fold_type types[ITEM_TYPE_COUNT] = {
        [ITEM_STRING] = FOLD_STRING, [ITEM_HASH] = FOLD_HASH, [ITEM_SET] = FOLD_SET,
        [ITEM_ZSET] = FOLD_ZSET,     [ITEM_LIST] = FOLD_LIST, [ITEM_STREAM] = FOLD_STREAM};
    struct holding *h = context;
    enum item_type type = item_type(entry->item);
    char scratch[NUMBER_LONG_DOUBLE_MAX];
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

/* Partitions from `first` up to `end`. */

/* Without groups it is to be compared with the fold. */
static struct holding read_some(const struct process *process, int first, int end, int64_t dead_ms, bool with_groups)
{
    struct holding h = {.dead_ms = dead_ms, .with_groups = with_groups, .cluster = process->node->cluster};
    snprintf(h.who, sizeof h.who, "node %d has", process->index);
    for (int p = first; p < end; p++) {
        struct partition *partition = process->node->partitions[p];
        struct store_env *env = partition->env;
        partition_hold(partition, shard_env(process->node->shards[0])); /* it knows how keys are hashed */
        for (unsigned db = 0; db < partition->databases; db++) {
            h.db = (uint8_t)db;
            for (uint64_t cursor = 0;
                 (cursor = partition_scan(partition, h.db, cursor, read_entry, &h)) != 0;) {
            }
        }
        partition_hold(partition, env);
    }
    if (h.count) qsort_r(h.items, h.count, sizeof *h.items, compare_held, h.text.bytes);
    return h;
}

static struct holding read_node(const struct process *process, int64_t dead_ms, bool with_groups)
{
    return read_some(process, 0, PARTITION_COUNT, dead_ms, with_groups);
}

/* What has a later deadline lives on all nodes. */
static int64_t dead_somewhere_ms(const struct run *run)
{
    int64_t now_ms = 0;
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct process *process = &run->processes[i];
        if (!process->up) continue;
        int64_t its_ms = (io_sim_realtime_us(process->world) - process->clock_error_us) / 1000,
                floor_ms = atomic_load(&process->node->cluster->floor_ms);
        if (its_ms > now_ms) now_ms = its_ms;
        if (floor_ms > now_ms) now_ms = floor_ms; /* some clock was ahead */
    }
    return now_ms + MOMENT_MS;
}

static void free_holding(struct holding *h)
{
    free(h->text.bytes);
    free(h->elements.bytes);
    free(h->items);
}

/* ---- comparing ---- */

/* From a little before the place where both begin to differ. */
static const char *shown(const struct holding *h, const struct held *held, size_t from, char *out, size_t size)
{
    size_t n = 0;
    if (!held) return "nothing";
    for (size_t i = from; i < held->len && n + 5 < size; i++) {
        unsigned char c = (unsigned char)h->text.bytes[held->at + i];
        n += (size_t)snprintf(out + n, size - n, c >= ' ' && c < 127 ? "%c" : "\\x%02x", c);
    }
    return out;
}

static void complain(struct run *run, const struct holding *ours, const struct held *a, const struct holding *theirs,
                     const struct held *b)
{
    const struct holding *one = a ? ours : theirs;
    const struct held *held = a ? a : b;
    char key[200], first[400], second[400];
    size_t same = 0;
    while (a && b && same < a->len && same < b->len &&
           ours->text.bytes[a->at + same] == theirs->text.bytes[b->at + same])
        same++;
    size_t from = same > 40 ? same - 40 : 0;
    struct held name = {.at = held->at, .len = held->key_len};
    struct trace_place place = {.client = -1,
                                .node = 0,
                                .shard = -1,
                                .db = held->db,
                                .key = {one->text.bytes + held->at, held->key_len}};
    run_fail(run, ORACLE_PEERS, &place, "database %d, key %s: %s\n  …%s\nand %s\n  …%s", held->db,
             shown(one, &name, 0, key, sizeof key), ours->who, shown(ours, a, from, first, sizeof first),
             theirs->who, shown(theirs, b, from, second, sizeof second));
}

/* Something was evicted from the partition of the other one's key. */
static bool may_lack(const struct holding *h, const struct holding *other, const struct held *key)
{
    return h->cluster && crdt_has_missing(h->cluster->partitions[PARTITION_OF_SLOT(key_slot(other->text.bytes + key->at, key->key_len))].crdt);
}

/* The first key that differs, as both have it; NULL: that one has none. */
static bool find_difference(const struct holding *ours, const struct holding *theirs, const struct held **our_key,
                            const struct held **their_key)
{
    for (size_t i = 0, j = 0; i < ours->count || j < theirs->count;) {
        const struct held *a = i < ours->count ? &ours->items[i] : NULL, *b = j < theirs->count ? &theirs->items[j] : NULL;
        int order = !a ? 1 : !b ? -1 : compare_keys(ours->text.bytes, a, theirs->text.bytes, b);
        if (order < 0 && may_lack(theirs, ours, a)) {
            i++;
            continue;
        }
        if ((order >= 0 && b->is_open) || (order > 0 && may_lack(ours, theirs, b))) {
            i += order == 0;
            j++;
            continue;
        }
        if (order == 0 && a->len == b->len &&
            !memcmp(ours->text.bytes + a->at, theirs->text.bytes + b->at, a->len)) {
            i++;
            j++;
            continue;
        }
        *our_key = order <= 0 ? a : NULL;
        *their_key = order >= 0 ? b : NULL;
        return true;
    }
    return false;
}

static void compare(struct run *run, const struct holding *ours, const struct holding *theirs)
{
    const struct held *a, *b;
    if (find_difference(ours, theirs, &a, &b)) complain(run, ours, a, theirs, b);
}

/* ---- what the changes make ---- */

struct peers {
    struct notch {
        const struct link *link;
        const struct op *op;
    } notches[NOTCHES_MAX];
    int notch_count;
    uint64_t tallied[PLAN_NODES_MAX]; /* the sequence of the tally's partition, when it was looked at */
};

static void check_tally(struct process *process);

void peers_remember(struct run *run)
{
    run->peers = calloc(1, sizeof *run->peers);
    CHECK(run->peers);
}

void peers_forget(struct run *run)
{
    if (!run->peers) return;
    free(run->peers);
}

void peers_look_at(struct process *process)
{
    check_tally(process);
}

bool peers_can_spare(const struct process *process)
{
    const struct run *run = process->run;
    int others = 0;
    if (run->twins && run->plan.nodes == 2) return false; /* it would begin a cluster with the twin */
    for (int i = 0; run->peers && i < run->plan.nodes; i++) {
        const struct process *other = &run->processes[i];
        const struct cluster *cluster = other != process && other->up && !other->stop_asked_us ? other->node->cluster : NULL;
        others += cluster && atomic_load(&cluster->serves);
    }
    return !run->peers || others;
}

/* Nodes that mend each other hide what has made them differ. */
static void check_mended(struct run *run)
{
    for (int i = 0; i < run->plan.nodes; i++) {
        const struct cluster *cluster = run->processes[i].up ? run->processes[i].node->cluster : NULL;
        uint64_t differ = cluster ? atomic_load(&cluster->differing_keys) : 0;
        if (differ) run_fail(run, ORACLE_PEERS, NULL, "node %d has met %" PRIu64 " keys that differ", i, differ);
        if (cluster && atomic_load(&cluster->refused_changes))
            run_fail(run, ORACLE_PEERS, NULL, "node %d has refused changes of others", i);
    }
}

void peers_compare(struct run *run)
{
    check_mended(run);
    int64_t dead_ms = dead_somewhere_ms(run);
    struct holding first = read_node(&run->processes[0], dead_ms, true);
    for (int i = 1; i < run->plan.nodes && !run->result.finding.found; i++) {
        struct holding other = read_node(&run->processes[i], dead_ms, true);
        compare(run, &first, &other);
        free_holding(&other);
    }
    free_holding(&first);
}

void peers_outlast(struct run *run, void (*end_all)(struct run *run), int64_t most_ms)
{
    int64_t dead_ms = dead_somewhere_ms(run) + most_ms;
    struct holding before = read_node(&run->processes[0], dead_ms, true);
    bool was_off = run->options.oracle_off[ORACLE_PEERS];
    run->options.oracle_off[ORACLE_PEERS] = true;
    end_all(run);
    run->options.oracle_off[ORACLE_PEERS] = was_off;
    for (int i = 0; i < run->plan.nodes && !run->result.finding.found; i++) {
        struct holding after = read_node(&run->processes[i], dead_ms, true);
        compare(run, &before, &after);
        free_holding(&after);
    }
    run->options.oracle_off[ORACLE_PEERS] = true;
    free_holding(&before);
}

bool peers_agree(struct run *run, uint16_t partition)
{
    int64_t dead_ms = dead_somewhere_ms(run);
    struct holding first = read_some(&run->processes[0], partition, partition + 1, dead_ms, true);
    const struct held *a, *b;
    bool agree = true;
    for (int i = 1; i < run->plan.nodes && agree; i++) {
        struct holding other = read_some(&run->processes[i], partition, partition + 1, dead_ms, true);
        agree = !find_difference(&first, &other, &a, &b);
        free_holding(&other);
    }
    free_holding(&first);
    return agree;
}

/* ---- while the run goes on ---- */

/* It serves, and is not in the middle of a change there. */
static bool can_be_read(const struct process *process, uint16_t p)
{
    const struct node *node = process->up && !process->stop_asked_us ? process->node : NULL;
    return node && atomic_load(&node->cluster->serves) &&
           !take_word(node, node->partitions[p]) && !partition_is_cut(node->partitions[p]);
}

/* ---- sums ---- */

enum { COUNT_STRINGS, COUNT_FIELDS, COUNT_SCORES, COUNT_TYPES };

static int64_t number_of(struct slice text)
{
    int64_t number = 0;
    CHECK(number_parse_i64(text.ptr, text.len, &number));
    return number;
}

/* What was done, by a client's command: INCRBY count:N more, HINCRBY counts N more, ZINCRBY scores more N. */
static void add_up(const struct op *op, int64_t sums[COUNT_TYPES][COUNT_SUMS])
{
    if (!op->executed || !op->reply_len || op->reply[0] == '-') return;
    if (op->argv[0].ptr[0] == 'I')
        sums[COUNT_STRINGS][op->argv[1].ptr[op->argv[1].len - 1] - '0'] += number_of(op->argv[2]);
    else if (op->argv[0].ptr[0] == 'H')
        sums[COUNT_FIELDS][number_of(op->argv[2])] += number_of(op->argv[3]);
    else
        sums[COUNT_SCORES][number_of(op->argv[3])] += number_of(op->argv[2]);
}

static int64_t read_number(struct process *process, int type, const char *name, int number)
{
    char element[8], scratch[NUMBER_LONG_DOUBLE_MAX];
    struct store_env *env = shard_env(process->node->shards[0]);
    struct key key = {.name = {name, strlen(name)}};
    struct slice which = {element, (size_t)snprintf(element, sizeof element, "%d", number)};
    struct partition *partition = process->node->partitions[PARTITION_OF_SLOT(key_slot(key.name.ptr, key.name.len))];
    struct store_env *holder = partition->env;
    struct entry entry;
    struct hash_field field;
    int64_t sum = 0;
    double score;
    key.hash = key_hash(env, key.name);
    partition_hold(partition, env);
    if (entry_find(&entry, partition, &key)) {
        if (type == COUNT_STRINGS) sum = number_of(entry_string(&entry, scratch));
        if (type == COUNT_FIELDS && hash_find(&entry.value, which, &field)) sum = number_of(field.value);
        if (type == COUNT_SCORES && zset_score(&entry.value, which, &score)) sum = (int64_t)score;
    }
    partition_hold(partition, holder);
    return sum;
}

static int64_t read_sum(struct process *process, int type, int number)
{
    char name[16];
    snprintf(name, sizeof name, "count:%d", number);
    return read_number(process, type, type == COUNT_STRINGS ? name : type == COUNT_FIELDS ? "counts" : "scores", number);
}

static bool has_counted(const struct op *op)
{
    return op->executed && op->reply_len && op->reply[0] == ':';
}

bool peers_notch(struct client *client)
{
    struct peers *peers = client->run->peers;
    char line[64];
    bool has_digit = peers->notch_count < NOTCHES_MAX;
    snprintf(line, sizeof line, "INCRBY " TALLY " %" PRId64, has_digit ? INT64_C(1) << 2 * peers->notch_count : 0);
    if (!client_say(client, line)) return false;
    if (has_digit) peers->notches[peers->notch_count++] = (struct notch){client->link, client->link->ops[client->link->count - 1]};
    return true;
}

/* Only where nothing is flushed or evicted. */
static void check_tally(struct process *process)
{
    struct peers *peers = process->run->peers;
    if (!peers->notch_count || !(process->run->plan.workload.families & FAMILY_COUNT)) return;
    uint16_t p = PARTITION_OF_SLOT(key_slot(TALLY, strlen(TALLY)));
    uint64_t sequence = process->node->partitions[p]->sequence;
    if (sequence == peers->tallied[process->index] || !can_be_read(process, p)) return;
    peers->tallied[process->index] = sequence;
    int64_t tally = read_number(process, COUNT_STRINGS, TALLY, 0);
    for (int i = 0; i < peers->notch_count; i++) {
        const struct link *link = peers->notches[i].link;
        bool is_made = has_counted(peers->notches[i].op);
        bool is_own = is_made && link->process == process && link->life == process->life;
        int times = tally >> 2 * i & 3;
        if (times > is_made || times < is_own)
            run_fail(process->run, ORACLE_PEERS, NULL, "node %d has notch %d of " TALLY ", which node %d has made, %d times",
                     process->index, i, link->process->index, times);
    }
}

/* Does all that was answered outlive a process? */
static bool is_durable(const struct run *run)
{
    const uint32_t *rate = run->plan.world_rate;
    return run->plan.log == PLAN_LOG_ALWAYS && !rate[IO_SIM_DISK_WRITE_ERROR] && !rate[IO_SIM_DISK_SYNC_ERROR] &&
           !rate[IO_SIM_DISK_NO_SPACE] && !rate[IO_SIM_DISK_NAME_ERROR];
}

/* No increment counts twice, and none is lost but with a process that had not made it durable. */
void peers_check_counts(struct run *run)
{
    static const char *const types[COUNT_TYPES] = {"strings", "fields of hashes", "scores"};
    int64_t least[COUNT_TYPES][COUNT_SUMS] = {0}, most[COUNT_TYPES][COUNT_SUMS] = {0};
    bool any_ended = false;
    for (int i = 0; i < run->plan.nodes; i++) any_ended |= run->processes[i].life > 1;
    for (const struct link *link = run->links; link; link = link->next)
        for (size_t i = 0; i < link->count; i++) {
            const struct op *op = link->ops[i];
            if (op->family != FAMILY_COUNT) continue;
            add_up(op, most);
            bool is_kept = is_durable(run) && op->answered && link->life > link->process->wiped_life;
            if (!any_ended || is_kept) add_up(op, least);
        }
    for (int type = 0; type < COUNT_TYPES; type++)
        for (int i = 0; i < COUNT_SUMS; i++) {
            int64_t sum = read_sum(&run->processes[0], type, i);
            if (sum < least[type][i] || sum > most[type][i])
                run_fail(run, ORACLE_PEERS, NULL,
                         "counters that are %s: number %d stands at %" PRId64 ", clients have added %" PRId64 " to %" PRId64,
                         types[type], i, sum, least[type][i], most[type][i]);
        }
}

/* ---- causes ---- */

enum { CAUSE_A, CAUSE_B, CAUSE_C, CAUSE_X, CAUSE_Y, CAUSES };

/* The answer of MGET; false: it is an error. */
static bool read_causes(const struct op *op, int64_t values[CAUSES])
{
    const char *at = op->reply, *end = at + op->reply_len;
    if (!op->reply_len || *at != '*') return false;
    for (int i = 0; i < CAUSES; i++) {
        at = memchr(at, '\n', (size_t)(end - at)) + 1;
        values[i] = 0;
        if (at[0] != '$' || at[1] == '-') continue;
        at = memchr(at, '\n', (size_t)(end - at)) + 1;
        values[i] = strtoll(at, NULL, 10);
    }
    return true;
}

/* Increments of b without one of a: their node began to serve between both. */
static int64_t count_uncaused(const struct run *run)
{
    int64_t count = 0;
    for (const struct link *link = run->links; link; link = link->next)
        for (size_t i = 1; i < link->count; i++) {
            const struct op *op = link->ops[i];
            count += op->family == FAMILY_CAUSE && op->argc == 2 && slice_equal(op->argv[1], SLICE("cause:b")) && has_counted(op) &&
                     !has_counted(link->ops[i - 1]);
        }
    return count;
}

void peers_check_causes(struct run *run)
{
    int64_t v[CAUSES];
    if (!run->plan.is_causal) return;
    int64_t uncaused = count_uncaused(run);
    for (const struct link *link = run->links; link; link = link->next)
        for (size_t i = 0; i < link->count; i++) {
            const struct op *op = link->ops[i];
            if (op->family != FAMILY_CAUSE || !op->executed || !slice_equal(op->argv[0], SLICE("MGET")) || !read_causes(op, v))
                continue;
            bool has_causes = v[CAUSE_A] + uncaused >= v[CAUSE_B] && v[CAUSE_B] >= v[CAUSE_C];
            if (has_causes && v[CAUSE_X] == v[CAUSE_Y]) continue;
            struct trace_place place = {.client = link->client, .node = link->process->index, .shard = -1, .op = op->number};
            run_fail(run, ORACLE_PEERS, &place,
                     "effects without their causes: a client has seen a %" PRId64 ", b %" PRId64 ", c %" PRId64
                     "; x %" PRId64 ", y %" PRId64,
                     v[CAUSE_A], v[CAUSE_B], v[CAUSE_C], v[CAUSE_X], v[CAUSE_Y]);
        }
}
