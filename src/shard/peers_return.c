/* What this node had changed while its cluster went on without it (store/returns.h) is changed once more,
 * by the commands that a client would use, where there are such.
 *
 * With a log this outlives the process. A RECORD_HEARD says, for its place in the log, what the partition has
 * of others, whether it is part of a copy under way, and what would return. It stands at the end of an image,
 * around a copy, and where a return begins. A start takes the last one, and recalls the node's changes behind
 * it. In doubt a change is lost rather than made twice. */
#include "shard/peers.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mutant.h"
#include "shard/take.h"
#include "store/internal.h"
#include "store/returns_group.h"
#include "types/hash.h"

#define MOST 3 /* arguments of a record, behind the key */

/* ---- keeping ---- */

/* It stands in the record's key, which versions that know nothing of it pass over. What is kept follows,
 * then what is recalled. */
struct own_head {
    struct returns_origin origin;
    uint64_t kept_bytes;
    int64_t aside_ms; /* of struct cluster_place */
    uint8_t is_new;
} __attribute__((packed));

static void append(struct reply *records, const char *bytes, size_t len)
{
    if (len) reply_raw(records, bytes, len);
}

/* Empty without memory. */
static struct slice describe(struct reply *room, struct cluster_place *place, const struct returns *returns)
{
    const struct own_head head = {returns->origin, returns->done ? 0 : reply_len(&returns->kept),
                                  place->aside_ms, place->is_new};
    reply_raw(room, &head, sizeof head);
    append(room, returns->kept.begin, head.kept_bytes);
    append(room, returns->recalled.begin, reply_len(&returns->recalled));
    if (!MUTANT(image_forgets_own)) recall_unsettled(room, &place->merge);
    return room->failed ? SLICE("") : (struct slice){room->begin, reply_len(room)};
}

void peers_log_own(const struct shard *shard, struct cluster_place *place, const struct returns *returns)
{
    struct reply room = {0};
    if (!shard->follows) return;
    mutate_tell_heard(place->merge.partition, describe(&room, place, returns));
    reply_free(&room);
}

void peers_add_heard(const struct merge *merge, struct record *record)
{
    record->stamp = merge->newest;
    record->seen = (struct slice){(const char *)merge->vector, merge->vector_count * sizeof *merge->vector};
    record->flags |= RECORD_STAMPED | RECORD_SEEN;
}

void peers_tell_heard(void *context, const struct partition *partition, struct record *record,
                      struct reply *room)
{
    const struct node *node = context;
    struct cluster_place *place = &node->cluster->places[partition->id];
    peers_add_heard(&place->merge, record);
    record->key = describe(room, place, &place->returns);
}

/* Returns how much all partitions have recalled. */
static int64_t count_recalled(struct cluster *cluster, const struct cluster_place *place, size_t before)
{
    int64_t more = (int64_t)(reply_len(&place->returns.recalled) - before);
    return atomic_fetch_add_explicit(&cluster->recalled_bytes, more, memory_order_relaxed) + more;
}

static void read_own(struct cluster_place *place, struct slice bytes)
{
    struct returns *returns = &place->returns;
    struct own_head head;
    if (bytes.len < sizeof head) return;
    memcpy(&head, bytes.ptr, sizeof head);
    if (head.kept_bytes > bytes.len - sizeof head) return;
    size_t end = sizeof head + head.kept_bytes;
    returns->origin = head.origin;
    place->aside_ms = head.aside_ms;
    place->is_new = head.is_new;
    append(&returns->kept, bytes.ptr + sizeof head, head.kept_bytes);
    append(&returns->recalled, bytes.ptr + end, bytes.len - end);
}

void peers_hear(void *context, const struct partition *partition, const struct record *record)
{
    const struct node *node = context;
    struct cluster_place *place = &node->cluster->places[partition->id];
    struct returns *returns = &place->returns;
    size_t before = reply_len(&returns->recalled);
    if (place_mode(place) == PLACE_HOLDS) return; /* no copy has such */
    place->has_heard = true;
    place->merge.vector_count = 0; /* a copy may have replaced what was heard */
    if (record->stamp) merge_hear(&place->merge, record->stamp);
    for (size_t at = 0; at + sizeof(uint64_t) <= record->seen.len; at += sizeof(uint64_t)) {
        uint64_t stamp;
        memcpy(&stamp, record->seen.ptr + at, sizeof stamp);
        merge_hear(&place->merge, stamp);
    }
    returns_free(returns);
    read_own(place, record->key);
    count_recalled(node->cluster, place, before);
}

void peers_recall(struct shard *shard, struct cluster_place *place)
{
    struct cluster *cluster = shard->node->cluster;
    const struct record *change = shard->env.applied;
    struct reply *recalled = &place->returns.recalled;
    uint8_t db;
    if (!change || !partition_database_of(place->merge.partition, change->keyspace, &db)) return;
    if (change->flags & RECORD_STAMPED) {
        uint16_t replica = stamp_replica(change->stamp);
        if (change->stamp <= merge_heard(&place->merge, replica)) return; /* it has several effects */
        merge_hear(&place->merge, change->stamp);
        place->has_heard = true;
        if (member_node(replica) != cluster->node) return;
    } else if (!reply_len(recalled) || change->op != RECORD_KEY_DELETE ||
               record_arg_int(change, 0) != RECORD_EXPIRED) {
        return; /* else what was done to the key before has died with it */
    }
    size_t before = reply_len(recalled);
    recall_logged(recalled, db, change);
    bool is_large = (int64_t)before > cluster->backlog_max / PARTITION_COUNT;
    if (count_recalled(cluster, place, before) <= cluster->backlog_max || !is_large) return;
    before = reply_len(recalled);
    recall_drop_older_half(recalled); /* the others have those, most likely */
    count_recalled(cluster, place, before);
}

/* The newest change of this node's earlier lives that is in. */
static uint64_t newest_own(const struct cluster *cluster, const struct merge *merge)
{
    uint64_t newest = STAMP_SETTLED;
    for (unsigned life = 0; life < MEMBER_LIVES; life++)
        newest = stamp_later(newest, merge_heard(merge, (uint16_t)(cluster->node * MEMBER_LIVES + life)));
    return newest;
}

bool peers_keep_own(const struct cluster *cluster, struct cluster_place *place)
{
    struct returns *returns = &place->returns;
    bool has_served = atomic_load(&cluster->has_served), good;
    if (!returns_any(returns)) returns_free(returns); /* where nothing came from */
    if (!place->has_heard && !has_served)
        good = cluster->join == CONFIG_JOIN_DISCARD || returns_keep_all(returns, &place->merge);
    else
        good = returns_keep(returns, &place->merge);
    if (!has_served && !returns->origin.logged) returns->origin.logged = newest_own(cluster, &place->merge);
    returns->origin.are_forgotten |= atomic_load(&cluster->is_forgotten);
    return good;
}

void peers_loaded(struct shard *shard)
{
    struct cluster *cluster = shard->node->cluster;
    const struct node_loading *loading = &shard->node->loading;
    int64_t newest_ms = atomic_load(&loading->newest_ms), aside_ms = cluster->places[0].aside_ms;
    if (aside_ms && aside_ms < newest_ms) newest_ms = aside_ms;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (cluster->places[p].is_new) newest_ms = 0; /* half a copy is only better than nothing */
    if (!newest_ms) newest_ms = atomic_load(&loading->keys) > 0;
    atomic_store(&cluster->newest_ms, newest_ms);
    atomic_store(&cluster->aside_ms, newest_ms ? newest_ms : 1); /* what it saves from now on is no newer */
    atomic_fetch_or(&cluster->arrived[0], 1);
    atomic_store(&cluster->loaded, true);
}

/* ---- making ---- */

/* The record's arguments as the command wants them: 0 is the first, "" stands for itself. */
static const struct form {
    uint8_t op;
    const char *name;
    int8_t order[MOST]; /* -1: none */
    const char *more[2];
} forms[] = {
    {RECORD_KEY_STORE, "restore", {1, 0, -1}, {"REPLACE", "ABSTTL"}},
    {RECORD_KEY_DELETE, "del", {-1, -1, -1}, {NULL, NULL}},
    {RECORD_KEY_EXPIRE, "pexpireat", {-1, -1, -1}, {NULL, NULL}},
    {RECORD_HASH_EXPIRE, "hpexpireat", {-1, -1, -1}, {NULL, NULL}},
    {RECORD_HASH_REMOVE, "hdel", {0, -1, -1}, {NULL, NULL}},
    {RECORD_SET_REMOVE, "srem", {0, -1, -1}, {NULL, NULL}},
    {RECORD_ZSET_REMOVE, "zrem", {0, -1, -1}, {NULL, NULL}},
    {RECORD_STREAM_REMOVE, "xdel", {-1, -1, -1}, {NULL, NULL}},
    {RECORD_STRING_ADD, "incrby", {0, -1, -1}, {NULL, NULL}},
    {RECORD_STRING_ADD_FLOAT, "incrbyfloat", {0, -1, -1}, {NULL, NULL}},
    {RECORD_HASH_SET, "hset", {0, 1, -1}, {NULL, NULL}},
    {RECORD_SET_ADD, "sadd", {0, -1, -1}, {NULL, NULL}},
    {RECORD_ZSET_SET, "zadd", {1, 0, -1}, {NULL, NULL}},
    {RECORD_HASH_ADD, "hincrby", {0, 1, -1}, {NULL, NULL}},
    {RECORD_HASH_ADD_FLOAT, "hincrbyfloat", {0, 1, -1}, {NULL, NULL}},
    {RECORD_LIST_INSERT, "rpush", {1, -1, -1}, {NULL, NULL}},
    {RECORD_ZSET_ADD, "zincrby", {1, 0, -1}, {NULL, NULL}},
};

static const struct form *form_of(const struct record *record)
{
    const struct form *form = forms;
    while (form->op != record->op) form++;
    return form;
}

struct words {
    struct slice argv[8];
    int argc;
    char text[48];
};

static void put(struct words *w, const char *word)
{
    w->argv[w->argc++] = (struct slice){word, strlen(word)};
}

static struct slice number(struct words *w, int64_t value)
{
    return (struct slice){w->text, number_format_i64(w->text, value)};
}

/* HSETEX, HPEXPIREAT, HPERSIST. */
static void spell_timed_field(struct words *w, const struct record *record, int64_t deadline_ms)
{
    bool sets = record->op == RECORD_HASH_SET, persists = deadline_ms == HASH_NO_DEADLINE;
    if (sets || persists) w->argv[0] = sets ? SLICE("hsetex") : SLICE("hpersist");
    w->argc = 2;
    if (sets) put(w, "PXAT");
    if (!persists) w->argv[w->argc++] = number(w, deadline_ms);
    put(w, "FIELDS");
    put(w, "1");
    for (int i = 0; i <= sets; i++) w->argv[w->argc++] = record->args[i];
}

static void spell(struct words *w, const struct record *record)
{
    const struct form *form = form_of(record);
    int64_t last = record->args_count ? record_arg_int(record, record->args_count - 1) : 0;
    uint64_t id[2];
    put(w, form->name);
    w->argv[w->argc++] = record->key;
    for (int i = 0; i < MOST && form->order[i] >= 0; i++) w->argv[w->argc++] = record->args[form->order[i]];
    for (int i = 0; i < 2 && form->more[i]; i++) put(w, form->more[i]);
    switch (record->op) {
    case RECORD_KEY_STORE: w->argv[2] = number(w, last == ITEM_NO_DEADLINE ? 0 : last); break;
    case RECORD_KEY_EXPIRE:
        if (last == ITEM_NO_DEADLINE)
            w->argv[0] = SLICE("persist");
        else
            w->argv[w->argc++] = number(w, last);
        break;
    case RECORD_LIST_INSERT:
        if (record_arg_int(record, 0) == 0) w->argv[0] = SLICE("lpush");
        break;
    case RECORD_STREAM_REMOVE:
        memcpy(id, record->args[0].ptr, sizeof id);
        snprintf(w->text, sizeof w->text, "%" PRIu64 "-%" PRIu64, id[0], id[1]);
        put(w, w->text);
        break;
    case RECORD_HASH_SET:
        if (last != HASH_NO_DEADLINE) spell_timed_field(w, record, last);
        break;
    case RECORD_HASH_EXPIRE: spell_timed_field(w, record, last); break;
    default: break;
    }
}

/* False: it could not be done (another type is there now, or no memory). */
bool peers_make(struct shard *shard, const struct record *record)
{
    struct words words = {0};
    struct reply reply;
    spell(&words, record);
    reply_init(&reply, 2);
    struct command_context ctx = shard->ctx;
    ctx.argv = words.argv;
    ctx.argc = words.argc;
    ctx.command = command_lookup(words.argv[0].ptr, words.argv[0].len);
    ctx.db = record->keyspace;
    ctx.reply = &reply;
    ctx.partition = NULL;
    ctx.session = NULL;
    ctx.in_multi = ctx.waits = false;
    ctx.resumes = NULL;
    ctx.command->handler(&ctx);
    bool done = !reply.errors && !reply.failed;
    reply_free(&reply);
    return done;
}

/* There is no command that does this. False: another type is there now, or there is no memory. */
static bool add(const struct cluster_place *place, const struct record *record)
{
    struct partition *partition = place->merge.partition;
    struct key key = {
        .name = record->key, .hash = key_hash(partition->env, record->key), .db = record->keyspace};
    struct entry entry;
    struct stream_id id;
    enum hll_result result;
    enum item_type type = record->op == RECORD_STRING_JOIN ? ITEM_STRING : ITEM_STREAM;
    if (entry_find(&entry, partition, &key) && item_type(entry.item) != type) return false;
    if (type == ITEM_STRING)
        return mutate_string_join(&entry, record->args[0], &result) == VALUE_OK && result != HLL_CORRUPT;
    if (record->op != RECORD_STREAM_APPEND) return returns_make_group(&entry, record);
    memcpy(&id, record->args[0].ptr, sizeof id);
    return returns_make_entry(&entry, id, record->args[1]);
}

/* Until all members have the same of this node's earlier lives, some may get more of them. */
static bool lives_are_closed(const struct cluster *cluster, const struct cluster_place *place)
{
    for (uint16_t r = (uint16_t)(cluster->node * MEMBER_LIVES); member_node(r) == cluster->node; r++) {
        const struct cluster_report *life = &cluster->reports[r];
        if (atomic_load(&life->state) == MEMBER_NONE || r == atomic_load(&cluster->replica)) continue;
        if (!atomic_load(&life->is_closed) || !place_has_all(place, r)) return false;
    }
    return true;
}

bool peers_return(struct shard *shard, struct cluster_place *place, int64_t until_us)
{
    struct cluster *cluster = shard->node->cluster;
    struct returns *returns = &place->returns;
    struct record record;
    uint64_t made = 0, outdated = 0, newest = newest_own(cluster, &place->merge);
    bool more = true;
    if (!lives_are_closed(cluster, place) && !MUTANT(returns_too_early)) return false;
    /* The log's tail is lost, and the others have it: that may have been a return. */
    if (returns->origin.logged && newest > returns->origin.logged && !MUTANT(returns_twice))
        returns->made = newest;
    while (more && merge_reserve(&place->merge) && io_monotonic_us(shard->io) < until_us) {
        if (!returns->done) peers_log_own(shard, place, &(struct returns){0});
        more = returns_next(returns, &place->merge, &record, &outdated);
        bool adds = more && recall_kind(&record) == RECALL_ADDITION && record.op != RECORD_STREAM_REMOVE;
        if (more && (adds ? add(place, &record) : peers_make(shard, &record)))
            made++;
        else
            outdated += more;
    }
    atomic_fetch_add_explicit(&cluster->returned_changes, made, memory_order_relaxed);
    atomic_fetch_add_explicit(&cluster->outdated_changes, outdated, memory_order_relaxed);
    return more;
}
