/* What subscribers hear of other nodes: their messages, and keyspace events for their changes. See
 * peers.h. */
#include "cluster/shard/peers.h"

#include "store/internal.h"

static void show_message(struct shard *shard, const struct record *record)
{
    enum topic_kind kind = record->args_count > 1 ? TOPIC_SHARD_CHANNEL : TOPIC_CHANNEL;
    if (pubsub_publish(shard, kind, record->key, record->args[0]) < 0) pubsub_lose(shard);
}

/* By where in the list it was made (crdt/merge_list.h). */
static const char *list_event(const struct record *record)
{
    int64_t index = record_arg_int(record, 0);
    if (record->op == RECORD_LIST_INSERT) return index == 0 ? "lpush" : index < 0 ? "rpush" : "linsert";
    return index == 0                                                       ? "lpop"
           : index + record_arg_int(record, 1) == record_arg_int(record, 2) ? "rpop"
                                                                            : "lrem";
}

/* The event that follows a change's own one. */
static void show_consequence(struct partition *partition, uint8_t db, const struct record *record)
{
    struct store_env *env = partition->env;
    struct entry entry;
    if (record->op == RECORD_STRING_SET && record_arg_int(record, 1) != ITEM_NO_DEADLINE)
        env->notify(env, "expire", record->key, db);
    if (record->op != RECORD_HASH_REMOVE && record->op != RECORD_SET_REMOVE &&
        record->op != RECORD_ZSET_REMOVE && record->op != RECORD_LIST_REMOVE)
        return;
    const struct key key = {.name = record->key, .hash = key_hash(env, record->key), .db = db};
    bool paused = env->expiry_paused;
    env->expiry_paused = true; /* this look changes nothing */
    if (!entry_find(&entry, partition, &key)) env->notify(env, "del", record->key, db);
    env->expiry_paused = paused;
}

/* As if a client had made the change here, but that elements of one command are one event each. */
static void show_event(struct store_env *env, uint8_t db, const struct record *record)
{
    static const struct {
        uint32_t class;
        const char *name;
    } events[RECORD_OP_COUNT] = {
        [RECORD_KEY_DELETE] = {CONFIG_EVENT_GENERIC, "del"},
        [RECORD_KEY_EXPIRE] = {CONFIG_EVENT_GENERIC, "expire"},
        [RECORD_KEY_STORE] = {CONFIG_EVENT_GENERIC, "restore"},
        [RECORD_STRING_SET] = {CONFIG_EVENT_STRING, "set"},
        [RECORD_STRING_WRITE] = {CONFIG_EVENT_STRING, "setrange"},
        [RECORD_STRING_APPEND] = {CONFIG_EVENT_STRING, "append"},
        [RECORD_STRING_BITS] = {CONFIG_EVENT_STRING, "setbit"},
        [RECORD_STRING_JOIN] = {CONFIG_EVENT_STRING, "pfadd"},
        [RECORD_STRING_ADD] = {CONFIG_EVENT_STRING, "incrby"},
        [RECORD_STRING_ADD_FLOAT] = {CONFIG_EVENT_STRING, "incrbyfloat"},
        [RECORD_HASH_SET] = {CONFIG_EVENT_HASH, "hset"},
        [RECORD_HASH_REMOVE] = {CONFIG_EVENT_HASH, "hdel"},
        [RECORD_HASH_EXPIRE] = {CONFIG_EVENT_HASH, "hexpire"},
        [RECORD_HASH_ADD] = {CONFIG_EVENT_HASH, "hincrby"},
        [RECORD_HASH_ADD_FLOAT] = {CONFIG_EVENT_HASH, "hincrbyfloat"},
        [RECORD_SET_ADD] = {CONFIG_EVENT_SET, "sadd"},
        [RECORD_SET_REMOVE] = {CONFIG_EVENT_SET, "srem"},
        [RECORD_ZSET_SET] = {CONFIG_EVENT_ZSET, "zadd"},
        [RECORD_ZSET_ADD] = {CONFIG_EVENT_ZSET, "zincr"},
        [RECORD_ZSET_REMOVE] = {CONFIG_EVENT_ZSET, "zrem"},
        [RECORD_LIST_INSERT] = {CONFIG_EVENT_LIST, "rpush"},
        [RECORD_LIST_SET] = {CONFIG_EVENT_LIST, "lset"},
        [RECORD_LIST_REMOVE] = {CONFIG_EVENT_LIST, "lrem"},
        [RECORD_STREAM_APPEND] = {CONFIG_EVENT_STREAM, "xadd"},
        [RECORD_STREAM_REMOVE] = {CONFIG_EVENT_STREAM, "xdel"},
        [RECORD_STREAM_TRIM] = {CONFIG_EVENT_STREAM, "xtrim"},
        [RECORD_STREAM_SET] = {CONFIG_EVENT_STREAM, "xsetid"},
        [RECORD_GROUP_SET] = {CONFIG_EVENT_STREAM, "xgroup-create"},
        [RECORD_GROUP_REMOVE] = {CONFIG_EVENT_STREAM, "xgroup-destroy"},
        [RECORD_CONSUMER_REMOVE] = {CONFIG_EVENT_STREAM, "xgroup-delconsumer"},
    };
    const char *name = events[record->op].name;
    if (!name || !(env->event_classes & events[record->op].class)) return;
    if (record->op == RECORD_KEY_EXPIRE && record_arg_int(record, 0) == ITEM_NO_DEADLINE) name = "persist";
    if (record->op == RECORD_LIST_INSERT || record->op == RECORD_LIST_REMOVE) name = list_event(record);
    env->notify(env, name, record->key, db);
}

void peers_show(struct shard *shard, struct partition *partition, uint8_t db, const struct record *record)
{
    if (record->op == RECORD_MESSAGE) show_message(shard, record);
    show_event(shard_env(shard), db, record);
    if (shard_env(shard)->event_classes & CONFIG_EVENT_GENERIC) show_consequence(partition, db, record);
}
