/* Reads the replication metadata in the snapshot and WAL of a member of 0.1.0, while they are loaded.
 *
 * Its change records carry stamps. A RECORD_HEARD without arguments restates a partition's position: its
 * stamp and `seen` are the version vector, and its key is a `struct position_head` followed by the changes
 * that some member lacked, in short form. One with arguments only names a change of a peer. See service.h. */
#include "cluster/adopt/shard/service.h"

#include "base/hash.h"
#include "base/number.h"
#include "store/internal.h"
#include "types/list.h"

#define POSITION_FORM 2
#define NAME_SEED     0x6261736973

struct position_head {
    uint64_t form, kept_bytes;
    struct history_standing standing;
    uint8_t is_new, are_forgotten, lacks_keys;
} __attribute__((packed));

static struct history *history_of(const struct cluster *cluster, const struct partition *partition)
{
    return &cluster->adoption->work->histories[partition->id];
}

void history_free(struct history *history)
{
    buffer_free(&history->stamps);
    buffer_free(&history->own);
    free(history->writes);
    *history = (struct history){0};
}

/* ---- the vector, and recent writes ---- */

/* False: it had this one. */
static bool hear_stamp(struct history *history, uint64_t stamp)
{
    for (size_t at = 0; at < buffer_len(&history->stamps); at += sizeof stamp) {
        uint64_t known;
        memcpy(&known, history->stamps.begin + at, sizeof known);
        if (old_stamp_origin(known) != old_stamp_origin(stamp)) continue;
        if (stamp > known) memcpy(history->stamps.begin + at, &stamp, sizeof stamp);
        return stamp > known;
    }
    if (old_stamp_node(stamp)) write_word(&history->stamps, stamp);
    return old_stamp_node(stamp);
}

/* A change stands for what its node's earlier incarnations had done, as far as it has seen that. */
static bool hear_change(struct history *history, const struct record *change)
{
    const bool is_news = hear_stamp(history, change->stamp);
    for (struct reader reader = reader_of(change->seen); is_news && reader_has_more(&reader);) {
        const uint64_t seen = read_word(&reader);
        if (old_stamp_node(seen) == old_stamp_node(change->stamp)) hear_stamp(history, seen);
    }
    return is_news;
}

uint64_t history_name(uint8_t db, struct slice key, const struct slice *element)
{
    const uint64_t name = hash_bytes(key.ptr, key.len, NAME_SEED + db);
    return element ? hash_bytes(element->ptr, element->len, name) : name;
}

bool history_has_element(const struct record *record)
{
    return record->op >= RECORD_HASH_SET && record->op <= RECORD_ZSET_REMOVE && record->args_count;
}

static bool is_increment(enum record_op op)
{
    return op == RECORD_STRING_ADD || op == RECORD_STRING_ADD_FLOAT || op == RECORD_HASH_ADD ||
           op == RECORD_HASH_ADD_FLOAT || op == RECORD_ZSET_ADD;
}

static void note_write(struct history *history, uint8_t db, const struct record *change)
{
    const struct slice *element = history_has_element(change) ? &change->args[0] : NULL;
    if (is_increment(change->op) || (!element && change->op > RECORD_STRING_SET)) return;
    const struct slice ttl = SLICE("");
    if (change->op == RECORD_KEY_EXPIRE) element = &ttl;
    if (!history->writes) history->writes = malloc(HISTORY_WRITES * sizeof *history->writes);
    if (history->writes)
        history->writes[history->write_count++ % HISTORY_WRITES] =
            (struct basis_write){history_name(db, change->key, element), change->stamp};
}

/* ---- this node's changes ---- */

/* The older half goes, which the other members most likely have. */
static void drop_older(struct history *history)
{
    const size_t len = buffer_len(&history->own);
    size_t at = 0;
    while (at < len / 2) {
        struct record record;
        at += (size_t)record_decode((const uint8_t *)history->own.begin + at, len - at, &record);
        if (record.stamp > history->dropped) history->dropped = record.stamp;
    }
    memmove(history->own.begin, history->own.begin + at, len - at);
    buffer_truncate(&history->own, len - at);
}

static void note_own(const struct cluster *cluster, struct history *history, struct record change)
{
    if (buffer_len(&history->own) > (size_t)atomic_load(&cluster->backlog_limit) * 4 / PARTITION_COUNT)
        drop_older(history);
    change.flags = RECORD_STAMPED;
    if (buffer_room(&history->own, record_size_max(&change)))
        history->own.at += record_encode(&change, (uint8_t *)history->own.at);
    else
        history->dropped = change.stamp;
}

/* False: it need not be repeated. `text` is room for an amount. */
static bool shorten(struct record *change, char text[NUMBER_DOUBLE_MAX])
{
    const int amount = history_has_element(change);
    double score = 0;
    if (change->op == RECORD_KEY_DELETE) {
        const int64_t reason = record_arg_int(change, 0);
        return reason == RECORD_DELETED || reason == RECORD_OVERWRITTEN;
    }
    if (change->op == RECORD_STRING_ADD || change->op == RECORD_HASH_ADD)
        change->args[amount] = (struct slice){text, number_format_i64(text, record_arg_int(change, amount))};
    if (change->op == RECORD_ZSET_ADD) {
        memcpy(&score, change->args[1].ptr, sizeof score);
        change->args[1] = (struct slice){text, number_format_double(text, score)};
    }
    if (is_increment(change->op))
        change->args_count = (uint8_t)(amount + 1);
    else if (amount || change->op == RECORD_STREAM_APPEND)
        change->args_count = 1;
    else if (change->op <= RECORD_STRING_SET || (change->op > RECORD_STREAM_SET && change->op < RECORD_FLUSH))
        change->args_count = 0;
    /* The hooks below have noted what these two remove. */
    return change->op != RECORD_LIST_REMOVE && change->op != RECORD_FLUSH && change->op != RECORD_STREAM_SET;
}

/* The record that is being loaded, if it is a change of this node. */
static const struct record *own_change(const struct cluster *cluster, const struct partition *partition)
{
    const struct record *change = partition->env->applied;
    const bool is_stamped = change && (change->flags & (RECORD_STAMPED | RECORD_EFFECT)) == RECORD_STAMPED;
    return is_stamped && old_stamp_node(change->stamp) == cluster->node ? change : NULL;
}

void history_take_record(struct cluster *cluster, const struct partition *partition)
{
    struct history *history = history_of(cluster, partition);
    const struct record *applied = partition->env->applied;
    char text[NUMBER_DOUBLE_MAX];
    uint8_t db;
    if (!applied || !(applied->flags & RECORD_STAMPED) || !hear_change(history, applied)) return;
    if (!partition_database_of(partition, applied->keyspace, &db)) return;
    struct record change = *applied;
    change.keyspace = db;
    if (!(change.flags & RECORD_EFFECT)) note_write(history, db, &change);
    if (own_change(cluster, partition) && shorten(&change, text)) note_own(cluster, history, change);
}

/* ---- hooks of the store ---- */

static struct cluster *cluster_of(void *context)
{
    return OWNER_OF((struct crdt_node *)context, struct cluster, crdt);
}

static void read_position(struct cluster *cluster, struct history *history, struct slice bytes)
{
    struct position_head head;
    struct record change;
    if (bytes.len < sizeof head) return;
    memcpy(&head, bytes.ptr, sizeof head);
    if (head.form != POSITION_FORM || head.kept_bytes > bytes.len - sizeof head) return;
    history->standing = head.standing;
    history->is_half_copied = head.is_new;
    if (head.kept_bytes) history->dropped = UINT64_MAX; /* it stopped while it was rejoining */
    for (size_t at = sizeof head + head.kept_bytes; at < bytes.len;) {
        const int64_t len = record_decode((const uint8_t *)bytes.ptr + at, bytes.len - at, &change);
        if (len <= 0) return;
        at += (size_t)len;
        note_write(history, change.keyspace, &change);
        const bool is_own = !(change.flags & RECORD_APART) && old_stamp_node(change.stamp) == cluster->node;
        if (is_own) note_own(cluster, history, change);
    }
}

static void hear(void *context, const struct partition *partition, const struct record *record)
{
    struct history *history = history_of(cluster_of(context), partition);
    history->is_member = true;
    if (record->args_count) {
        hear_change(history, record);
        return;
    }
    buffer_clear(&history->stamps);
    buffer_clear(&history->own);
    history->dropped = 0;
    hear_stamp(history, record->stamp);
    for (struct reader reader = reader_of(record->seen); reader_has_more(&reader);)
        hear_stamp(history, read_word(&reader));
    read_position(cluster_of(context), history, record->key);
}

/* An index means nothing in another copy of the list, so the elements are noted: end, element. */
static void removes_range(void *context, const struct entry *entry, uint32_t index, uint32_t count)
{
    const struct cluster *cluster = cluster_of(context);
    const struct record *change = own_change(cluster, entry->partition);
    const int64_t end = index > 0 && index + count == list_count(&entry->value) ? -1 : 1;
    for (uint32_t i = index; change && i < index + count; i++)
        note_own(cluster, history_of(cluster, entry->partition),
                 (struct record){.op = RECORD_LIST_REMOVE,
                                 .stamp = change->stamp,
                                 .keyspace = entry->key.db,
                                 .key = entry->key.name,
                                 .args = {record_int(&end), list_get(&entry->value, i)},
                                 .args_count = 2});
}

static void note_flushed_key(void *context, struct entry *entry)
{
    const struct cluster *cluster = context;
    note_own(cluster, history_of(cluster, entry->partition),
             (struct record){.op = RECORD_KEY_DELETE,
                             .stamp = entry->partition->env->applied->stamp,
                             .keyspace = entry->key.db,
                             .key = item_key(entry->item)});
}

static void flushes(void *context, struct partition *partition, uint8_t db)
{
    uint64_t cursor = 0;
    if (!own_change(cluster_of(context), partition)) return;
    do cursor = partition_scan(partition, db, cursor, note_flushed_key, cluster_of(context));
    while (cursor);
}

/* The two hooks that these replace do nothing while a partition is passive. */
void history_set_hooks(struct cluster *cluster)
{
    struct store_peers *hooks = &cluster->adoption->work->load_hooks;
    *hooks = cluster->crdt.hooks;
    hooks->hear = hear;
    hooks->removes_range = removes_range;
    hooks->flushes = flushes;
}
