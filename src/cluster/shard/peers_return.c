/* What this node had changed while its cluster went on without it (cluster/rejoin/returns.h) is changed once
 * more, by the commands that a client would use, where there are such.
 *
 * With a log this outlives the process. A RECORD_HEARD says, for its place in the log, what the partition has
 * of others, whether it is part of a copy under way, what would return, and what is unsettled. It stands at
 * the end of an image, around a copy, and behind a return. A start takes the last one, and recalls the
 * changes behind it: own ones to give them back, those of others to judge what comes back, should this node
 * begin the cluster anew. Where the log has only a change's effect (a sum for an increment), or it had none,
 * a small RECORD_HEARD names the change. */
#include "cluster/shard/peers.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mutant.h"
#include "persist/shard/persist.h"
#include "shard/take.h"
#include "store/internal.h"
#include "crdt/merge_list.h"
#include "crdt/merge_text.h"
#include "store/mutate/mutate_list.h"
#include "cluster/rejoin/returns_group.h"
#include "types/hash.h"

#define MOST       3 /* arguments of a record, behind the key */
#define OWN_FORM   2 /* of struct own_head, and what follows it */
#define PAST_SHARE 8 /* of cluster-backlog-size: so much of what is recalled gets into a founder's index */

/* ---- keeping ---- */

/* It stands in the record's key, which versions that know nothing of it pass over. What is kept follows,
 * then what is recalled. */
struct own_head {
    uint64_t form, kept_bytes;
    struct cluster_standing standing;
    uint8_t is_new, are_forgotten, lacks_keys;
} __attribute__((packed));

static void append(struct reply *records, const char *bytes, size_t len)
{
    if (len) reply_raw(records, bytes, len);
}

/* Empty without memory. */
static struct slice describe(struct reply *room, struct cluster_place *place)
{
    const struct returns *returns = &place->returns;
    const struct own_head head = {OWN_FORM,      reply_len(&returns->kept), place->standing,
                                  place->is_new, returns->are_forgotten,    place->lacks_keys};
    reply_raw(room, &head, sizeof head);
    append(room, returns->kept.begin, head.kept_bytes);
    append(room, returns->recalled.begin, reply_len(&returns->recalled));
    if (!MUTANT(image_forgets_own)) recall_unsettled(room, &place->merge);
    return room->failed ? SLICE("") : (struct slice){room->begin, reply_len(room)};
}

void peers_log_own(const struct shard *shard, struct cluster_place *place)
{
    struct reply room = {0};
    if (!persist_follows(shard)) return;
    mutate_tell_heard(place->merge.partition, 0, describe(&room, place), NULL, 0);
    reply_free(&room);
}

void peers_log_cause(struct shard *shard, struct cluster_place *place, uint8_t db,
                     const struct record *change)
{
    const uint8_t head[] = {change->op, change->flags};
    struct slice args[RECORD_ARGS_MAX] = {{(const char *)head, sizeof head}};
    int count = recall_args_count(change);
    for (int i = 0; i < count; i++) args[1 + i] = change->args[i];
    place->has_effects = false;
    shard_env(shard)->applied = change; /* for its stamp, and what it had seen */
    mutate_tell_heard(place->merge.partition, db, change->key, args, 1 + count);
    shard_env(shard)->applied = NULL;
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
    record->key = describe(room, place);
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
    if (head.form != OWN_FORM || head.kept_bytes > bytes.len - sizeof head) return;
    size_t end = sizeof head + head.kept_bytes;
    returns->are_forgotten = head.are_forgotten;
    place->standing = head.standing;
    place->is_new = head.is_new;
    place->lacks_keys = head.lacks_keys;
    append(&returns->kept, bytes.ptr + sizeof head, head.kept_bytes);
    append(&returns->recalled, bytes.ptr + end, bytes.len - end);
}

static void recall(struct cluster *cluster, struct cluster_place *place, const struct record *change)
{
    struct reply *recalled = &place->returns.recalled;
    size_t before = reply_len(recalled);
    uint8_t db;
    if (!partition_database_of(place->merge.partition, change->keyspace, &db)) return;
    recall_logged(recalled, db, change,
                  !change->stamp || member_node(stamp_replica(change->stamp)) == cluster->node);
    bool is_large = (int64_t)before > cluster->backlog_max / PARTITION_COUNT;
    if (count_recalled(cluster, place, before) <= cluster->backlog_max || !is_large) return;
    before = reply_len(recalled);
    recall_drop_some(recalled); /* the others have those, most likely */
    count_recalled(cluster, place, before);
}

/* Of its maker's earlier lives a change has heard all that it has seen: cluster/rejoin/returns.h. */
static void hear_logged(struct merge *merge, const struct record *change)
{
    merge_hear(merge, change->stamp);
    for (size_t at = 0; at + sizeof(uint64_t) <= change->seen.len; at += sizeof(uint64_t)) {
        uint64_t stamp;
        memcpy(&stamp, change->seen.ptr + at, sizeof stamp);
        if (member_node(stamp_replica(stamp)) == member_node(stamp_replica(change->stamp)))
            merge_hear(merge, stamp);
    }
}

static void recall_cause(struct cluster *cluster, struct cluster_place *place, const struct record *heard)
{
    struct record change = *heard;
    if (heard->args[0].len != 2) return;
    change.op = (uint8_t)heard->args[0].ptr[0];
    change.flags = (uint8_t)heard->args[0].ptr[1];
    change.args_count--;
    hear_logged(&place->merge, &change);
    place->has_heard = true;
    memcpy(change.args, heard->args + 1, change.args_count * sizeof *change.args);
    bool is_own = member_node(stamp_replica(change.stamp)) == cluster->node; /* others have it */
    if (!is_own && recall_args_count(&change) == change.args_count) recall(cluster, place, &change);
}

void peers_hear(void *context, const struct partition *partition, const struct record *record)
{
    const struct node *node = context;
    struct cluster_place *place = &node->cluster->places[partition->id];
    struct returns *returns = &place->returns;
    size_t before = reply_len(&returns->recalled);
    if (place_mode(place) == PLACE_HOLDS) return; /* no copy has such */
    if (record->args_count) {
        recall_cause(node->cluster, place, record);
        return;
    }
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
    const struct record *change = shard_env(shard)->applied;
    if (!change) return;
    if (change->flags & RECORD_STAMPED) {
        if (change->stamp <= merge_heard(&place->merge, stamp_replica(change->stamp)))
            return; /* it has several effects */
        hear_logged(&place->merge, change);
        place->has_heard = true;
        if (change->flags & RECORD_EFFECT) return;
    } else if (!reply_len(&place->returns.recalled) || change->op != RECORD_KEY_DELETE ||
               (record_arg_int(change, 0) != RECORD_EXPIRED && record_arg_int(change, 0) != RECORD_EVICTED)) {
        return; /* else what was done to the key before has died with it */
    }
    recall(shard_node(shard)->cluster, place, change);
}

void peers_remember_past(const struct cluster *cluster, struct cluster_place *place)
{
    struct returns *returns = &place->returns;
    double share =
        (double)(cluster->backlog_max / PAST_SHARE) / (double)(atomic_load(&cluster->recalled_bytes) + 1);
    size_t len = reply_len(&returns->recalled);
    recall_remember(&returns->recalled, &place->merge, share < 1 ? (size_t)(share * (double)len) : len);
    returns->is_remembered = true;
}

bool peers_keep_own(const struct cluster *cluster, struct cluster_place *place)
{
    bool was_copied = place->is_new; /* by an earlier try */
    struct returns *returns = &place->returns;
    returns->are_forgotten &= reply_len(&returns->kept) > 0;
    returns->are_forgotten |= atomic_load(&cluster->is_forgotten);
    /* A cluster that was begun without this one's data has deleted none of it. */
    uint32_t lineage = atomic_load(&cluster->lineage);
    bool is_foreign = lineage && lineage != cluster_lineage(atomic_load(&cluster->id)) && !was_copied;
    if (is_foreign) reply_free(&returns->recalled);
    if (!is_foreign && (place->has_heard || atomic_load(&cluster->has_served)))
        return returns_keep(returns, &place->merge);
    return cluster->join == CONFIG_JOIN_DISCARD || returns_keep_all(returns, &place->merge);
}

/* Raises both to the newest change that is in: of any node, of this one. */
static void find_newest(const struct cluster *cluster, const struct merge *merge, uint64_t *any,
                        uint64_t *own)
{
    for (uint16_t i = 0; i < merge->vector_count; i++) {
        *any = stamp_later(*any, merge->vector[i]);
        if (member_node(stamp_replica(merge->vector[i])) == cluster->node)
            *own = stamp_later(*own, merge->vector[i]);
    }
}

/* Data is as new as its newest stamp, or the last change of members: the log's own dates are those of a clock
 * that may be wrong. */
void peers_loaded(struct shard *shard)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    const struct node_loading *loading = &shard_node(shard)->loading;
    uint64_t any = STAMP_NEVER, own = STAMP_NEVER;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        find_newest(cluster, &cluster->places[p].merge, &any, &own);
    int64_t newest_ms = stamp_time(any) ? stamp_ms(any) : atomic_load(&loading->newest_ms);
    const struct cluster_standing *standing = &cluster->places[0].standing;
    int64_t aside_ms = standing->aside_ms;
    if (stamp_time(any) && standing->since_ms > newest_ms) newest_ms = standing->since_ms;
    atomic_store(&cluster->logged_replica, stamp_replica(own));
    atomic_store(&cluster->nodes, standing->nodes);
    atomic_store(&cluster->lineage, (uint32_t)standing->lineage);
    if (aside_ms && aside_ms < newest_ms) newest_ms = aside_ms;
    bool has_keys = atomic_load(&loading->keys) > 0;
    if (has_keys && newest_ms < CLUSTER_UNDATED_MS) newest_ms = CLUSTER_UNDATED_MS;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (cluster->places[p].is_new) newest_ms = has_keys ? CLUSTER_HALF_A_COPY_MS : 0;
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

/* NULL: no command does that. */
static const struct form *form_of(const struct record *record)
{
    for (size_t i = 0; i < sizeof forms / sizeof *forms; i++)
        if (forms[i].op == record->op) return &forms[i];
    return NULL;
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
    case RECORD_KEY_STORE:
        last = record_arg_int(record, 1);
        w->argv[2] = number(w, last == ITEM_NO_DEADLINE ? 0 : last);
        break;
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
    struct command_context ctx = *shard_context(shard);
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

static bool edit_text(struct entry *entry, const struct record *record)
{
    struct edit edit;
    enum hll_result result;
    if (record->op == RECORD_STRING_JOIN)
        return mutate_string_join(entry, record->args[0], &result) == VALUE_OK && result != HLL_CORRUPT;
    return merge_text_read(record, &edit) && merge_text_edit_stored(entry, &edit) == VALUE_OK;
}

/* There is no command that does this. False: another type is there now, or there is no memory. */
static bool make_by_hand(const struct merge *merge, const struct record *record)
{
    const struct key key = recall_key_of(merge, record);
    struct entry entry;
    struct stream_id id;
    enum item_type type = recall_kind(record) == RECALL_TEXT ? ITEM_STRING
                          : record->op == RECORD_LIST_REMOVE ? ITEM_LIST
                                                             : ITEM_STREAM;
    if (entry_find(&entry, merge->partition, &key) ? item_type(entry.item) != type : type == ITEM_LIST)
        return false;
    if (type == ITEM_STRING) return edit_text(&entry, record);
    if (type == ITEM_LIST) {
        mutate_list_remove(&entry, (uint32_t)record_arg_int(record, 0), (uint32_t)record_arg_int(record, 1));
        return true;
    }
    if (record->op != RECORD_STREAM_APPEND) return returns_make_group(&entry, record);
    memcpy(&id, record->args[0].ptr, sizeof id);
    return returns_make_entry(&entry, id, record->args[1]);
}

struct maker {
    struct shard *shard;
    const struct merge *merge;
};

static bool make(void *context, const struct record *record)
{
    const struct maker *m = context;
    struct record real = *record;
    if (!form_of(record)) return make_by_hand(m->merge, record);
    if (peers_make(m->shard, record)) return true;
    if (record->op != RECORD_STRING_ADD && record->op != RECORD_HASH_ADD) return false;
    real.op = record->op == RECORD_HASH_ADD ? RECORD_HASH_ADD_FLOAT : RECORD_STRING_ADD_FLOAT;
    return peers_make(m->shard, &real); /* numbers add up, whatever their kind */
}

static bool is_closed(void *context, uint16_t replica)
{
    const struct maker *m = context;
    return atomic_load(&shard_node(m->shard)->cluster->reports[replica].is_closed);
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

bool peers_return(struct shard *shard, struct cluster_place *place)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct returns_maker maker = {&(struct maker){shard, &place->merge}, make, is_closed, 0, 0};
    if (!lives_are_closed(cluster, place) && !MUTANT(returns_too_early)) {
        if (!place->awaits_closing && returns_are_news(&place->returns, &place->merge)) {
            place->awaits_closing = true;
            atomic_store(&cluster->awaits_closing, true);
        }
        if (place->awaits_closing) return false;
    }
    if (!merge_reserve(&place->merge)) return true;
    place->awaits_closing = false;
    merge_set_replica(&place->merge, shard_env(shard)->replica);
    returns_make(&place->returns, &place->merge, &maker);
    peers_log_own(shard, place);
    atomic_fetch_add_explicit(&cluster->returned_changes, maker.made, memory_order_relaxed);
    atomic_fetch_add_explicit(&cluster->outdated_changes, maker.outdated, memory_order_relaxed);
    return false;
}
