/* See subscriptions.h. */
#include "cluster/hot/subscriptions.h"

#include "base/mutant.h"
#include "cluster/internal.h"

#define TABLE_MAX       256 /* keys of one partition: each write to it looks through them */
#define SUBSCRIPTION_US (HOT_LEASE_US + 1000000)
#define ALIVE_US        (HOT_SILENCE_US / 5)

static_assert(SUBSCRIPTION_US > HOT_LEASE_US, "changes are reported for as long as a copy is used");

struct hot_table {
    uint32_t count, capacity;
    struct subscription {
        uint64_t nodes;
        int64_t until_us;
        uint32_t key_hash;
    } items[];
};

static int64_t table_bytes(uint32_t capacity)
{
    return (int64_t)(sizeof(struct hot_table) + capacity * sizeof(struct subscription));
}

/* ---- subscribing ---- */

static bool grow(struct cluster *cluster, struct hot_table **at)
{
    const uint32_t before = *at ? (*at)->capacity : 0;
    const uint32_t capacity = before ? before * 2 : 4;
    struct hot_table *table = capacity <= TABLE_MAX ? realloc(*at, (size_t)table_bytes(capacity)) : NULL;
    if (!table) return false;
    table->count = before;
    table->capacity = capacity;
    *at = table;
    atomic_fetch_add(&cluster->hot_subscribers.bytes,
                     table_bytes(capacity) - (before ? table_bytes(before) : 0));
    return true;
}

/* The key's subscription, or else one that has ended, or NULL. */
static struct subscription *find_place(struct hot_table *table, uint32_t key_hash, int64_t now_us)
{
    struct subscription *ended = NULL;
    for (uint32_t i = 0; table && i < table->count; i++) {
        if (table->items[i].key_hash == key_hash) return &table->items[i];
        if (table->items[i].until_us < now_us) ended = &table->items[i];
    }
    return ended;
}

bool hot_subscribe(struct cluster *cluster, unsigned partition, struct slice key, unsigned node,
                   int64_t now_us)
{
    struct hot_table **table = &cluster->partitions[partition].hot_table;
    const uint32_t key_hash = hot_key_hash(key);
    struct subscription *item = find_place(*table, key_hash, now_us);
    const uint64_t others = item && item->until_us >= now_us ? item->nodes : 0;
    if (!item && (!*table || (*table)->count == (*table)->capacity) && !grow(cluster, table)) return false;
    if (!item) item = &(*table)->items[(*table)->count++];
    DCHECK(item < (*table)->items + (*table)->count && (*table)->count <= (*table)->capacity);
    *item = (struct subscription){others | node_id_bit(node), now_us + SUBSCRIPTION_US, key_hash};
    atomic_store(&cluster->hot_subscribers.until_us[node], item->until_us);
    return true;
}

/* ---- changes ---- */

/* At once, while the partition is held: the reply to any later write, on whatever shard, comes behind it. */
static void report(struct transit *transit, unsigned node, const struct record *record, uint32_t key_hash)
{
    const bool is_whole = record->op == RECORD_FLUSH;
    struct buffer out = {0};
    link_message_begin(&out, LINK_HOT);
    write_byte(&out, is_whole ? HOT_NEWS_PARTITION : HOT_NEWS_KEY);
    write_byte(&out, record->partition);
    if (!is_whole) write_varint(&out, key_hash);
    link_message_end(&out, 0);
    if (!transit_send(transit, node, atomic_load(&transit->links[node]), &out))
        atomic_fetch_or(&transit->broken, node_id_bit(node));
}

bool hot_note_change(struct cluster *cluster, const struct record *record, int64_t now_us)
{
    struct hot_table *table = cluster->partitions[record->partition].hot_table;
    const uint32_t key_hash = record->op == RECORD_FLUSH ? 0 : hot_key_hash(record->key);
    uint64_t nodes = 0;
    DCHECK(table && table->count);
    for (uint32_t i = table->count; i-- > 0;) {
        struct subscription *item = &table->items[i];
        const bool has_ended = item->until_us < now_us;
        if (!has_ended && record->op != RECORD_FLUSH && item->key_hash != key_hash) continue;
        if (!has_ended) nodes |= item->nodes;
        *item = table->items[--table->count];
    }
    if (!table->count) {
        atomic_fetch_sub(&cluster->hot_subscribers.bytes, table_bytes(table->capacity));
        free(table);
        cluster->partitions[record->partition].hot_table = NULL;
    }
    if (MUTANT(hot_copy_outlives_write)) nodes = 0;
    for (uint64_t left = nodes; left; left &= left - 1)
        report(&cluster->transit, (unsigned)__builtin_ctzll(left), record, key_hash);
    return nodes != 0;
}

/* ---- the cluster thread ---- */

/* The last HOT_NEWS_ALIVE to each node. */
struct hot_state {
    uint64_t told_versions[ORIGIN_NODES];
    int64_t told_us[ORIGIN_NODES];
};

static void hot_tell(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    struct hot_subscribers *subscribers = &t->shared->hot_subscribers;
    const unsigned node = link->log->node;
    const uint64_t version = t->spread.map->version;
    if (t->now_us >= atomic_load(&subscribers->until_us[node]) || t->stop_us || !transit_uses(link)) return;
    if (version == t->hot->told_versions[node] && t->now_us < t->hot->told_us[node] + ALIVE_US) return;
    if (!link_has_room(link, CHANNEL_COMMANDS))
        return; /* it must not pass the changes that wait in transit */
    t->hot->told_versions[node] = version;
    t->hot->told_us[node] = t->now_us;
    const size_t begun = link_message_begin(&link->out, LINK_HOT);
    write_byte(&link->out, HOT_NEWS_ALIVE);
    write_varint(&link->out, version);
    link_message_end(&link->out, begun);
}

static void hot_take(struct cluster_link *link, struct reader *reader)
{
    struct hot_copies *copies = &link->thread->shared->hot_copies;
    const enum hot_news news = read_byte(reader);
    if (news == HOT_NEWS_ALIVE) {
        atomic_store(&copies->holders[link->log->node].map_version, (uint32_t)read_varint(reader));
        atomic_store(&copies->holders[link->log->node].heard_us, link->thread->now_us);
        return;
    }
    const unsigned partition = read_byte(reader);
    reader_require(reader, news == HOT_NEWS_KEY || news == HOT_NEWS_PARTITION);
    if (news == HOT_NEWS_KEY)
        hot_void_key(copies, partition, (uint32_t)read_varint(reader));
    else
        hot_void_partition(copies, partition);
}

static void hot_free(struct cluster_thread *t)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) free(t->shared->partitions[p].hot_table);
    hot_sweep(&t->shared->hot_copies, 0);
}

const struct cluster_protocol hot_protocol = {PROTOCOL_STATE(hot), .messages = {{LINK_HOT, .read = hot_take}},
                                              .destroy = hot_free, .fill = hot_tell};
