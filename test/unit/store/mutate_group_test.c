/* Consumer groups as commands change them: random XGROUP, XREADGROUP, XACK, XCLAIM, XAUTOCLAIM, XSETID and
 * what changes the stream itself, on one node; the records that they emit make the same groups on another.
 * DUMP and RESTORE keep all of it, damaged payloads do no harm. Without memory a command says so, and nothing
 * has changed. */
#pragma GCC diagnostic ignored "-Wunused-function" /* random command lines of other families */
#include "store_replay.h"

#include "base/hash.h"
#include "store/replay/apply.h"
#include "types/stream.h"

#define KEYS 3

static struct line line;

__attribute__((format(printf, 2, 3))) static void run(struct store_node *node, const char *format, ...)
{
    char text[500];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    line_clear(&line);
    for (char *word = strtok(text, " "); word; word = strtok(NULL, " ")) line_add(&line, word, strlen(word));
    node_run(node, &line);
}

/* All that XINFO tells of a stream but the form it has, and when consumers were seen: if they got nothing,
 * that is in no record. */
static uint64_t digest(struct store_node *node, int key)
{
    run(node, "XINFO STREAM {t}%d FULL COUNT 0", key);
    if (reply_is(node, "-")) return 0;
    const char *from = memmem(node->reply.begin, reply_len(&node->reply), "last-generated", 14);
    assert_non_null(from);
    size_t len = (size_t)(node->reply.at - from);
    for (char *at = (char *)from; (at = memmem(at, (size_t)(node->reply.at - at), "seen-time", 9)) != NULL;)
        for (at += 12; *at != '\r'; at++) *at = '0';
    return hash_bytes(from, len, 1);
}

/* The last of `ms` is the newest ID there may be. */
static void change(struct store_node *node, struct prng *prng, int *ms)
{
    int key = (int)prng_below(prng, KEYS), group = (int)prng_below(prng, 2), who = (int)prng_below(prng, 4);
    int id = *ms - (int)prng_below(prng, 60), n = 1 + (int)prng_below(prng, prng_below(prng, 9) ? 9 : 400);
    unsigned what = (unsigned)prng_below(prng, 100);
    if (id < 1) id = 1;
    if (what < 30)
        run(node, "XADD {t}%d %d-1 f %d", key, ++*ms, n);
    else if (what < 50)
        run(node, "XREADGROUP GROUP g%d c%d COUNT %d STREAMS {t}%d >", group, who, n, key);
    else if (what < 55)
        run(node, "XREADGROUP GROUP g%d c%d COUNT %d NOACK STREAMS {t}%d >", group, who, n, key);
    else if (what < 60)
        run(node, "XREADGROUP GROUP g%d c%d COUNT %d STREAMS {t}%d %d", group, who, n, key, id);
    else if (what < 68)
        run(node, "XACK {t}%d g%d %d-1 %d-1 %d-1", key, group, id, id + 1, id + 2);
    else if (what < 74)
        run(node, "XCLAIM {t}%d g%d c%d 0 %d-1 %d-1 IDLE %d RETRYCOUNT %d FORCE", key, group, who, id, id + 3,
            n, n);
    else if (what < 78)
        run(node, "XAUTOCLAIM {t}%d g%d c%d %d - COUNT %d", key, group, who, n, n);
    else if (what < 84)
        run(node, "XGROUP CREATE {t}%d g%d %d MKSTREAM ENTRIESREAD %d", key, group, id, n);
    else if (what < 86)
        run(node, "XGROUP SETID {t}%d g%d %d", key, group, id);
    else if (what < 88)
        run(node, "XGROUP CREATECONSUMER {t}%d g%d c%d", key, group, who);
    else if (what < 90)
        run(node, "XGROUP DELCONSUMER {t}%d g%d c%d", key, group, who);
    else if (what < 91)
        run(node, "XGROUP DESTROY {t}%d g%d", key, group);
    else if (what < 93)
        run(node, "XSETID {t}%d %d-1 ENTRIESADDED %d MAXDELETEDID %d", key, *ms, *ms + n, id);
    else if (what < 97)
        run(node, "XDEL {t}%d %d-1 %d-1", key, id, id + 1);
    else if (what < 98)
        run(node, "XTRIM {t}%d MAXLEN %d", key, n);
    else if (what < 99)
        run(node, "%s {t}%d {t}%d", n % 2 ? "COPY" : "RENAME", key, (key + 1) % KEYS);
    else if (n % 4 == 0)
        run(node, "DEL {t}%d", key);
    node->env.now_ms += (int64_t)prng_below(prng, 50);
}

static void test_records(void **state)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        struct store_node *origin = node_new(seed, true), *copy = node_new(seed + 100, false);
        struct applier *applier = calloc(1, sizeof *applier);
        struct prng prng;
        size_t at = 0;
        int ms = 0, shown = 0;
        prng_seed(&prng, seed);
        for (int step = 0; step < 6000; step++) {
            change(origin, &prng, &ms);
            if (step % 20) continue;
            replay(applier, origin, copy, &at);
            for (int key = 0; key < KEYS; key++) {
                uint64_t there = digest(origin, key);
                assert_int_equal(there, digest(copy, key));
                shown += there != 0;
            }
        }
        assert_true(shown > 300);
        node_free(origin);
        node_free(copy);
        free(applier);
    }
}

/* ---- DUMP and RESTORE ---- */

static void restore(struct store_node *node, const char *key, const char *payload, size_t len)
{
    line_clear(&line);
    line_add(&line, "RESTORE", 7);
    line_add(&line, key, strlen(key));
    line_add(&line, "0", 1);
    line_add(&line, payload, len);
    line_add(&line, "REPLACE", 7);
    node_run(node, &line);
}

static void verify(struct store_node *node, const char *name)
{
    struct slice text = {name, strlen(name)};
    struct key key = {.name = text, .hash = key_hash(&node->env, text)};
    struct entry entry;
    bool found = false;
    for (int p = 0; p < PARTITION_COUNT; p++) {
        if (!entry_find(&entry, node->partitions[p], &key)) continue;
        found = true;
        stream_verify(&entry.value);
    }
    assert_true(found);
}

static struct slab *used_slab(struct store_node *node)
{
    uint16_t partition = 0;
    while (partition_memory(node->partitions[partition]) == 0 && partition < PARTITION_COUNT - 1) partition++;
    return &node->partitions[partition]->slab;
}

/* Memory ends on the way: what was there stays, and nothing else. */
static bool restore_without_memory(struct store_node *node, struct prng *prng, const char *payload,
                                   size_t len)
{
    struct slab *slab = used_slab(node);
    uint64_t before = digest(node, 9), used = slab->used_bytes;
    slab_inject_failure(slab, 1 + prng_below(prng, 20), true);
    restore(node, "{t}9", payload, len);
    slab_inject_failure(slab, 0, false);
    if (reply_is(node, "+OK")) return false;
    assert_true(reply_is(node, "-OOM"));
    assert_int_equal(slab->used_bytes, used);
    assert_int_equal(digest(node, 9), before);
    return true;
}

/* Some bytes changed and the checksum mended: refused, and what was there stays, or some stream. */
static bool restore_damaged(struct store_node *node, struct prng *prng, char *payload, size_t len)
{
    uint64_t before = digest(node, 8);
    for (uint64_t n = 1 + prng_below(prng, 3); n > 0; n--)
        payload[1 + prng_below(prng, len - 11)] = (char)prng_below(prng, prng_below(prng, 2) ? 256 : 4);
    uint64_t sum = crc64(0, payload, len - 8);
    memcpy(payload + len - 8, &sum, sizeof sum);
    restore(node, "{t}8", payload, len);
    bool refused = !reply_is(node, "+OK");
    assert_true(!refused || reply_is(node, "-ERR Bad data format"));
    if (refused) assert_int_equal(digest(node, 8), before);
    if (!refused) verify(node, "{t}8");
    return refused;
}

static void test_payloads(void **state)
{
    struct store_node *node = node_new(1, false);
    struct prng prng;
    int ms = 0, refused = 0, accepted = 0, starved = 0;
    prng_seed(&prng, 3);
    for (int step = 0; step < 20000; step++) {
        change(node, &prng, &ms);
        int key = step % KEYS;
        uint64_t there = digest(node, key);
        if (step % 10 || !there) continue;
        run(node, "DUMP {t}%d", key);
        size_t len = strtoul(node->reply.begin + 1, NULL, 10);
        char *payload = malloc(len);
        memcpy(payload, node->reply.at - 2 - len, len);
        starved += restore_without_memory(node, &prng, payload, len);
        restore(node, "{t}9", payload, len);
        assert_true(reply_is(node, "+OK"));
        verify(node, "{t}9");
        assert_int_equal(digest(node, 9), there);
        *(restore_damaged(node, &prng, payload, len) ? &refused : &accepted) += 1;
        free(payload);
    }
    assert_true(refused > 200 && accepted > 200 && starved > 200);
    node_free(node);
}

/* Each command once with an allocation that fails, the first, second … one. */
static void test_no_memory(void **state)
{
    struct store_node *node = node_new(1, false);
    struct prng prng;
    int ms = 0, refused = 0;
    prng_seed(&prng, 7);
    for (int step = 0; step < 20000; step++) {
        uint64_t before[KEYS];
        for (int key = 0; key < KEYS; key++) before[key] = digest(node, key);
        struct slab *slab = used_slab(node);
        slab_inject_failure(slab, prng_below(&prng, 5) + 1, true);
        change(node, &prng, &ms);
        bool failed = reply_is(node, "-OOM");
        slab_inject_failure(slab, 0, false);
        refused += failed;
        for (int key = 0; failed && key < KEYS; key++) assert_int_equal(digest(node, key), before[key]);
    }
    assert_true(refused > 300);
    node_free(node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_records),
        cmocka_unit_test(test_payloads),
        cmocka_unit_test(test_no_memory),
    };
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    free(line.bytes);
    return failed;
}
