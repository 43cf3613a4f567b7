/* Records of a peer that is faulty, or wants harm (store/merge_check.h): whatever they say, each is put in or
 * refused, the partition's books are right afterwards, and the node goes on with its clients' commands.
 * SEEDS=N plays more. */
#include "store_node.h"

#include <math.h>

#include "store/internal.h"
#include "crdt/merge.h"
#include "store/replay/apply.h"

#define TAG  "{t}"
#define SELF 5

struct victim {
    struct store_node *store;
    struct partition *partition;
    struct merge merge;
    struct store_peers peers;
    uint64_t horizon;
    uint64_t done, refused;
};

static void sink(void *context, const struct record *record)
{
    struct victim *v = context;
    struct record copy = *record;
    if (record->partition == v->partition->id) merge_note(&v->merge, &copy);
}

static void adds(void *context, const struct entry *entry, struct slice element)
{
    merge_keep(&((struct victim *)context)->merge, entry, element);
}

static bool outlives(void *context, const struct entry *entry)
{
    const struct victim *v = context;
    return merge_outlives(&v->merge, entry, v->horizon);
}

static int64_t settled_ms(void *context, const struct partition *partition)
{
    (void)partition;
    return merge_settled_ms(((const struct victim *)context)->horizon);
}

/* Bytes that stay where they are until the record is done. */
struct words {
    char bytes[RECORD_ARGS_MAX + 1][200];
};

/* Numbers at which something ends. */
static int64_t some_number(struct prng *prng)
{
    static const int64_t ends[] = {0,          1,         -1,        7,
                                   64,         INT64_MAX, INT64_MIN, INT64_MIN + 1,
                                   UINT32_MAX, INT32_MAX, START_MS,  START_MS + 5000,
                                   1ll << 48,  1ll << 40, 1 << 20,   600000};
    return ends[prng_below(prng, ARRAY_LEN(ends))];
}

static double some_score(struct prng *prng)
{
    static const double scores[] = {0, -0.0, 1.5, INFINITY, -INFINITY, NAN, 1e308, -1e308, 5e-324};
    return scores[prng_below(prng, ARRAY_LEN(scores))];
}

static struct slice some_argument(struct prng *prng, char *room)
{
    static const char *const texts[] = {"",      "1",  "-5", "nan",  "inf", "1e4000",
                                        "0x1p3", "m1", "m2", "1.25", " 1"};
    int64_t number = some_number(prng);
    double score = some_score(prng);
    const char *text = texts[prng_below(prng, ARRAY_LEN(texts))];
    size_t len = prng_below(prng, 200);
    switch (prng_below(prng, 5)) {
    case 0: memcpy(room, &number, sizeof number); return (struct slice){room, sizeof number};
    case 1: memcpy(room, &score, sizeof score); return (struct slice){room, sizeof score};
    case 2:
        for (size_t i = 0; i < len; i++) room[i] = (char)prng_next(prng);
        return (struct slice){room, len};
    default: return (struct slice){text, strlen(text)};
    }
}

static struct slice as_number(struct prng *prng, char *room)
{
    int64_t number = some_number(prng);
    memcpy(room, &number, sizeof number);
    return (struct slice){room, sizeof number};
}

/* Mostly with the arguments that its op has, or it would not come far. */
static void shape(struct prng *prng, struct record *record, struct words *words)
{
    for (int tries = 0; tries < 30 && !record_is_well_formed(record); tries++) {
        record->args_count = (uint8_t)prng_below(prng, RECORD_ARGS_MAX + 1);
        for (int i = 0; i < record->args_count; i++)
            record->args[i] = (prng_below(prng, 2) ? as_number : some_argument)(prng, words->bytes[i + 1]);
    }
}

static struct record draw(struct prng *prng, struct victim *v, struct words *words, uint64_t seen[4])
{
    static const char *const keys[] = {TAG "a", TAG "b", TAG "c", TAG "d", TAG, "elsewhere", ""};
    const char *key = keys[prng_below(prng, prng_below(prng, 8) ? 4 : ARRAY_LEN(keys))];
    uint64_t time = v->merge.clock.time + prng_below(prng, 3);
    if (prng_below(prng, 200) == 0) time = prng_next(prng) >> prng_below(prng, 64);
    struct record record = {.op = (uint8_t)prng_below(prng, RECORD_OP_COUNT + 1),
                            .flags = (uint8_t)(RECORD_STAMPED | RECORD_SEEN | prng_next(prng)),
                            .keyspace = (uint8_t)(prng_below(prng, 8) ? 0 : prng_next(prng)),
                            .partition = v->partition->id,
                            .stamp = time << STAMP_REPLICA_BITS | (1 + prng_below(prng, 4)),
                            .key = {key, strlen(key)}};
    shape(prng, &record, words);
    size_t count = prng_below(prng, 4);
    for (size_t i = 0; i < count; i++)
        seen[i] = (time - prng_below(prng, 2000)) << STAMP_REPLICA_BITS | (1 + prng_below(prng, 6));
    record.seen =
        (struct slice){(const char *)seen, count * sizeof *seen - (prng_below(prng, 50) == 0 && count)};
    record.deadline_ms = some_number(prng);
    record.deadline_from = (time - prng_below(prng, 3)) << STAMP_REPLICA_BITS | 2;
    return record;
}

static void put(struct victim *v, struct prng *prng)
{
    struct words words;
    uint64_t seen[4];
    struct record record = draw(prng, v, &words, seen);
    enum merge_result result = merge_put(&v->merge, &record);
    if (result == MERGE_WAITS) { /* as for changes that are lost */
        record.seen.len = 0;
        result = merge_put(&v->merge, &record);
    }
    v->done += result == MERGE_DONE;
    v->refused += result == MERGE_REFUSED;
}

static void run(struct victim *v, struct prng *prng)
{
    static const char *const commands[] = {
        "SET {t}a 5",       "INCR {t}a",       "APPEND {t}b x",     "HSET {t}b m1 v", "HINCRBY {t}c m1 2",
        "ZADD {t}d 1 m1",   "SADD {t}c m1",    "ZINCRBY {t}d 1 m1", "DEL {t}a",       "DEL {t}b {t}c {t}d",
        "HDEL {t}b m1",     "FLUSHDB",         "EXPIRE {t}a 100",   "PERSIST {t}b",   "GET {t}a",
        "RENAME {t}a {t}b", "SETBIT {t}a 9 1", "SPOP {t}c",         "ZPOPMIN {t}d",   "HGETALL {t}b"};
    static struct line line;
    const char *at = commands[prng_below(prng, ARRAY_LEN(commands))];
    assert_true(merge_reserve(&v->merge));
    line_clear(&line);
    for (size_t len; *at; at += len + (at[len] == ' ')) {
        len = strcspn(at, " ");
        line_add(&line, at, len);
    }
    node_run(v->store, &line);
}

static void settle(struct victim *v, struct prng *prng)
{
    v->store->env.now_ms += (int64_t)prng_below(prng, 2000);
    if (v->merge.clock.time > v->horizon) v->horizon += prng_below(prng, v->merge.clock.time - v->horizon);
    merge_settle(&v->merge, v->horizon);
    while (partition_expire(v->partition, 1000)) continue;
}

static void test_records(void **state)
{
    const char *seeds = getenv("SEEDS");
    struct victim v = {.store = node_new(1, false)};
    char complaint[400];
    for (uint64_t seed = 1; seed <= (seeds ? strtoull(seeds, NULL, 10) : 150); seed++) {
        struct prng prng;
        prng_seed(&prng, seed);
        node_renew(v.store, seed);
        v.partition = v.store->partitions[PARTITION_OF_SLOT(key_slot(TAG, 3))];
        v.horizon = 0;
        merge_init(&v.merge, v.partition, SELF, v.store->env.hash_seed);
        v.peers =
            (struct store_peers){.adds = adds, .outlives = outlives, .settled_ms = settled_ms, .context = &v};
        v.store->env.record_sink = sink;
        v.store->env.record_sink_context = &v;
        v.store->env.peers = &v.peers;
        for (int step = 0; step < 1000; step++) {
            uint64_t what = prng_below(&prng, 30);
            if (what > 6)
                put(&v, &prng);
            else if (what)
                run(&v, &prng);
            else
                settle(&v, &prng);
        }
        if (!partition_verify(v.partition, complaint, sizeof complaint))
            fail_msg("seed %llu: %s", (unsigned long long)seed, complaint);
        v.store->env.peers = NULL;
        v.store->env.record_sink = NULL;
        merge_free(&v.merge);
    }
    assert_true(v.done > 10000 && v.refused > 10000);
    node_free(v.store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_records)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
