/* Hot replicas (cluster/hot/copies.h) on a shard: which reads get a copy, and how a fetch travels.
 *
 * Reads that are forwarded are counted in a count-min sketch with conservative update. The sketch of TOP
 * HOTKEYS has too few places for the thousands of keys that a skewed load makes worth copying. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"
#include "shard/take.h"
#include "shard/tracking/tracking.h"
#include "types/hash.h"

#define COUNTERS     32768 /* of a byte; they are halved after as many reads */
#define PROBES       3
#define AGING_US     2000000 /* ... or after so long */
#define HOT_COUNT    6
#define HITS_PER_USE 16 /* of a copy, for each one that the holders hear of */
#define BUDGET_LEAST (256 << 10)

struct forward_sketch {
    uint32_t reads;
    int64_t aged_us;
    bool is_cacheable[COMMAND_COUNT_MAX]; /* by command ID */
    uint8_t counters[COUNTERS];
};

/* Their replies depend on nothing but their one key, which is their first argument. */
static const char *const cacheable[] = {"bitcount",    "bitfield_ro", "bitpos",         "exists",
                                        "geodist",     "geohash",     "geopos",         "geosearch",
                                        "get",         "getbit",      "getrange",       "hexists",
                                        "hget",        "hgetall",     "hkeys",          "hlen",
                                        "hmget",       "hstrlen",     "hvals",          "lindex",
                                        "llen",        "lpos",        "lrange",         "scard",
                                        "sismember",   "smembers",    "smismember",     "strlen",
                                        "type",        "zcard",       "zcount",         "zlexcount",
                                        "zmscore",     "zrange",      "zrangebylex",    "zrangebyscore",
                                        "zrank",       "zrevrange",   "zrevrangebylex", "zrevrangebyscore",
                                        "zrevrank",    "zscore",      "json.get",       "json.type",
                                        "json.resp",   "json.strlen", "json.arrlen",    "json.arrindex",
                                        "json.objlen", "json.objkeys"};

static int64_t budget_of(const struct forward_shard *own)
{
    const int64_t percent =
        own->is_partial && own->map->is_partial ? shard_config(own->shard)->cluster_hot_replicas_percent : 0;
    const int64_t used =
        atomic_load_explicit(&shard_node(own->shard)->budget.used_bytes, memory_order_relaxed);
    return percent && used / 100 * percent < BUDGET_LEAST ? BUDGET_LEAST : used / 100 * percent;
}

/* ---- counting ---- */

static bool has_sketch(struct forward_shard *own)
{
    if (LIKELY(own->sketch != NULL)) return true;
    own->sketch = calloc(1, sizeof *own->sketch);
    if (!own->sketch) return false;
    own->sketch->aged_us = shard_monotonic_us(own->shard);
    for (size_t i = 0; i < ARRAY_LEN(cacheable); i++)
        own->sketch->is_cacheable[command_lookup(cacheable[i], strlen(cacheable[i]))->id] = true;
    return true;
}

static void age(struct forward_sketch *sketch, int64_t now_us)
{
    const int64_t periods = (now_us - sketch->aged_us) / AGING_US;
    if (!periods && sketch->reads < COUNTERS) return;
    const unsigned shift = periods > 7 ? 8 : (unsigned)periods + !periods;
    for (size_t i = 0; i < COUNTERS; i++) sketch->counters[i] = (uint8_t)(sketch->counters[i] >> shift);
    sketch->reads = 0;
    sketch->aged_us = now_us;
}

static bool becomes_hot(struct forward_sketch *sketch, const struct hot_read *read)
{
    const uint32_t sum = crc32c(read->key_hash + read->db, read->request.ptr + read->key_len,
                                read->request.len - read->key_len);
    const uint64_t hash = sum * UINT64_C(0x9e3779b97f4a7c15);
    uint8_t *counters[PROBES];
    unsigned least = HOT_COUNT;
    age(sketch, read->now_us);
    sketch->reads++;
    for (int i = 0; i < PROBES; i++) {
        counters[i] = &sketch->counters[(hash >> (49 - 15 * i)) % COUNTERS];
        if (*counters[i] < least) least = *counters[i];
    }
    for (int i = 0; i < PROBES && least < HOT_COUNT; i++) *counters[i] += *counters[i] == least;
    return least + 1 >= HOT_COUNT;
}

/* ---- the entry node ---- */

/* The key, the command, the protocol, and further arguments with their lengths. 0: that is too long. */
static size_t write_request(const struct forward_call *call, uint8_t resp, char out[HOT_REQUEST_MAX])
{
    size_t len = call->argv[1].len + 3;
    if (len > HOT_REQUEST_MAX) return 0;
    memcpy(out, call->argv[1].ptr, call->argv[1].len);
    memcpy(out + len - 3, &call->command->id, 2);
    out[len - 1] = (char)resp;
    for (int i = 2; i < call->argc; i++) {
        const struct slice word = call->argv[i];
        if (word.len > UINT8_MAX || len + 1 + word.len > HOT_REQUEST_MAX) return 0;
        out[len] = (char)word.len;
        memcpy(out + len + 1, word.ptr, word.len);
        len += 1 + word.len;
    }
    return len;
}

/* A transaction must not build on a read that is older than its WATCH, nor a read overtake a command on its
 * partition (F2). A read that the client caches has to be noted by the holder. */
static bool may_use_copy(struct forward_shard *own, struct forward_client *client,
                         const struct forward_call *call, unsigned partition)
{
    if (!shard_config(own->shard)->cluster_hot_replicas_percent || client->session->flags & SESSION_PROXY)
        return false;
    if (client->has_waited_for_token)
        client->copies_from_us = shard_monotonic_us(own->shard) + HOT_SILENCE_US;
    client->has_waited_for_token = false;
    if (shard_monotonic_us(own->shard) < client->copies_from_us) return false;
    const bool is_cached = tracking_notes_reads(client->session);
    if (is_cached && !MUTANT(tracking_uses_hot_copy)) return false;
    if (client->watch.node || (client->window && bitmap_has(&client->window->partitions, partition)))
        return false;
    return has_sketch(own) && own->sketch->is_cacheable[call->command->id] &&
           (call->command->route == COMMAND_ROUTE_KEY || call->argc == 2);
}

bool hot_reads_answer(struct forward_shard *own, struct forward_client *client,
                      const struct forward_call *call, struct forward_plan *plan)
{
    struct session *session = client->session;
    struct hot_copies *copies = &own->cluster->hot_copies;
    char request[HOT_REQUEST_MAX];
    DCHECK(plan->node != own->self && !plan->hole.writes && !(plan->home_use & HOME_NEEDED));
    const unsigned partition = (unsigned)bitmap_next(&plan->partitions, 0);
    const size_t len =
        may_use_copy(own, client, call, partition) ? write_request(call, session->resp, request) : 0;
    if (!len) return false;
    DCHECK(partition == partition_of_key(call->argv[1])); /* the holder reports changes by this */
    const struct hot_read read = {.request = {request, len},
                                  .key_len = (uint16_t)call->argv[1].len,
                                  .partition = (uint16_t)partition,
                                  .db = session->db,
                                  .holder = (uint8_t)plan->node,
                                  .key_hash = hot_key_hash(call->argv[1]),
                                  .link = (uint32_t)atomic_load(&own->transit->links[plan->node]),
                                  .now_us = shard_monotonic_us(own->shard),
                                  .now_ms = shard_env(own->shard)->now_ms,
                                  .append = shared_values_append,
                                  .shard = own->shard};
    const enum hot_answer answer = hot_answer(copies, &read, &session->out);
    if (answer == HOT_STALE || (answer == HOT_UNKNOWN && becomes_hot(own->sketch, &read)))
        plan->hole.fetch = hot_begin_fetch(copies, &read, budget_of(own));
    if (answer != HOT_ANSWERED && answer != HOT_ANSWERED_ABSENT) return false;
    own->hits++;
    if (!prng_below(shard_prng(own->shard), HITS_PER_USE))
        peers_note_use(own->shard, partition, session->db, call->argv[1]);
    dispatch_count_read(own->shard, call->command, answer == HOT_ANSWERED);
    return true;
}

/* A stream has a grant for each of its fetches, in their order: map version + 1, or 0 | expiry time. */
void hot_reads_take(const struct forward_shard *own, struct forward_stream *stream, struct hot_ticket ticket,
                    struct slice reply)
{
    struct reader reader = reader_of(buffer_contents(&stream->hot));
    DCHECK(stream->hot_at <= buffer_len(&stream->hot));
    read_bytes(&reader, stream->hot_at);
    const uint64_t version = read_varint(&reader);
    const struct hot_grant grant = {(uint32_t)(version - 1), (int64_t)read_word(&reader)};
    if (reader.failed) return;
    stream->hot_at = buffer_len(&stream->hot) - (size_t)(reader.end - reader.at);
    if (version && reply.len && *reply.ptr != '-')
        hot_end_fetch(&own->cluster->hot_copies, ticket, grant, reply, budget_of(own));
}

void hot_reads_tick(struct forward_shard *own)
{
    const int64_t now_us = shard_monotonic_us(own->shard);
    if (own->lane != 0 || now_us < own->hot_sweep_us) return;
    own->hot_sweep_us = now_us + 1000000;
    hot_sweep(&own->cluster->hot_copies, budget_of(own));
}

/* ---- the holder ---- */

static int64_t expiry_of(struct shard *shard, struct partition *partition, uint8_t db, struct slice name)
{
    struct store_env *env = shard_env(shard);
    struct entry entry;
    const bool exists =
        entry_find(&entry, partition, &(struct key){.name = name, .hash = key_hash(env, name), .db = db});
    if (!exists) return HOT_ABSENT;
    const int64_t key_ms =
        item_deadline(entry.item) == ITEM_NO_DEADLINE ? INT64_MAX : item_deadline(entry.item);
    const int64_t field_ms = item_type(entry.item) == ITEM_HASH ? hash_earliest_ms(&entry.value) : INT64_MAX;
    return key_ms < field_ms ? key_ms : field_ms;
}

/* Before the request runs: whatever changes from here on is reported. */
void hot_reads_grant(const struct forward_shard *own, unsigned node, uint8_t db, struct slice keys,
                     struct buffer *out)
{
    for (struct reader reader = reader_of(keys); reader_has_more(&reader);) {
        const struct slice key = read_string(&reader);
        const unsigned p = partition_of_key(key);
        struct partition *partition = shard_node(own->shard)->partitions[p];
        const bool is_held = bitmap_has(&own->map->served, p) &&
                             (take_try(own->shard, partition) || take_insist(own->shard, partition));
        const bool is_granted =
            is_held && hot_subscribe(own->cluster, p, key, node, shard_monotonic_us(own->shard));
        write_varint(out, is_granted ? own->map->version + 1 : 0);
        write_word(out, is_granted ? (uint64_t)expiry_of(own->shard, partition, db, key) : 0);
        if (is_held) take_leave(own->shard, partition);
    }
}
