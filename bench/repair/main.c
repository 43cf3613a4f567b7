/* What a Merkle repair costs (src/crdt/repair/repair.h): the bytes in both directions, and the CPU time of
 * both ends together. Two nodes live in this process, and the spool is in memory.
 *
 *     repair-bench [KEYS]        default: 1000000 */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/crc.h"
#include "crdt/repair/repair.h"
#include "io/world.h"
#include "store/mutate/mutate.h"

#define DATABASES      16
#define DIFFERING_KEYS 100
#define STEP_WORK      1000

struct node {
    struct config config;
    struct prng prng;
    struct store_env env;
    int64_t expiry_ms[PARTITION_COUNT];
    struct partition partitions[PARTITION_COUNT];
    struct repair_tree *trees[PARTITION_COUNT];
    struct crdt_node shared;
};

struct cost {
    uint64_t bytes, keys;
    double longest_step_ms;
};

static double cpu_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

/* ---- nodes ---- */

static void drop_change(void *context, struct crdt *crdt, struct slice change, struct slice seen,
                        bool has_seen_more)
{
}

static void capture(void *context, const struct record *record)
{
    struct record copy = *record;
    struct crdt *const *crdt = context;
    crdt_capture(*crdt, &copy);
}

static struct node *node_create(unsigned id)
{
    static const struct slab_memory memory = {
        io_memory_reserve, io_memory_unreserve, io_memory_decommit, io_memory_is_back, NULL, NULL};
    struct node *node = aligned_alloc(alignof(struct node), sizeof *node);
    CHECK(node);
    memset(node, 0, sizeof *node);
    config_init(&node->config);
    prng_seed(&node->prng, id);
    node->shared.emit = drop_change;
    crdt_node_init(&node->shared, origin_id(prng_next(&node->prng), id));
    node->env = (struct store_env){.now_ms = 1700000000000,
                                   .hash_seed = prng_next(&node->prng),
                                   .config = &node->config,
                                   .prng = &node->prng,
                                   .expiry_ms = node->expiry_ms,
                                   .next_expiry_ms = INT64_MAX,
                                   .peers = &node->shared.hooks,
                                   .replica = (uint16_t)id};
    for (uint16_t p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = &node->partitions[p];
        node->expiry_ms[p] = INT64_MAX;
        CHECK(partition_init(partition, p, DATABASES, &memory, (size_t)1 << 30));
        partition_hold(partition, &node->env);
        struct crdt *crdt = crdt_create(&node->shared, partition, &memory);
        node->trees[p] = crdt ? repair_tree_create(crdt, partition, REPAIR_DIRTY_BYTES) : NULL;
        CHECK(node->trees[p]);
    }
    return node;
}

static void node_destroy(struct node *node)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        repair_tree_destroy(node->trees[p]);
        crdt_destroy(node->shared.partitions[p]);
        partition_destroy(&node->partitions[p]);
    }
    config_free(&node->config);
    free(node);
}

static void node_set(struct node *node, const char *tag, unsigned long number, struct slice value)
{
    char name[40];
    struct entry entry;
    struct key key = {.name = {name, (size_t)snprintf(name, sizeof name, "%skey:%010lu", tag, number)}};
    unsigned p = PARTITION_OF_SLOT(key_slot(name, key.name.len));
    struct crdt *crdt = node->shared.partitions[p];
    key.hash = key_hash(&node->env, key.name);
    node->env.record_sink = capture;
    node->env.record_sink_context = &node->shared.partitions[p];
    bool is_reserved = crdt_reserve(crdt);
    entry_find(&entry, &node->partitions[p], &key);
    int result = mutate_string_set(&entry, value, ITEM_NO_DEADLINE);
    CHECK(is_reserved && result == VALUE_OK);
    crdt_commit(crdt);
    node->env.record_sink = NULL;
}

/* ---- a repair ---- */

static bool spool_append(void *context, const void *bytes, size_t len)
{
    struct buffer *spool = context;
    buffer_append(spool, bytes, len);
    return !spool->failed;
}

static bool spool_flush(void *context)
{
    return true;
}

static bool spool_read(void *context, uint64_t offset, void *bytes, size_t len)
{
    memcpy(bytes, ((struct buffer *)context)->begin + offset, len);
    return true;
}

static struct slice count_bytes(const struct buffer *link, struct cost *cost)
{
    cost->bytes += buffer_len(link);
    return (struct slice){link->begin, buffer_len(link)};
}

static void note_step(struct cost *cost, double begun_ms)
{
    double took_ms = cpu_ms() - begun_ms;
    if (took_ms > cost->longest_step_ms) cost->longest_step_ms = took_ms;
}

static void repair_partition(struct repair_tree *to, struct repair_tree *from,
                             const struct repair_aliases *aliases, struct cost *cost)
{
    struct buffer spool = {0}, forth = {0}, back = {0};
    struct repair_receiver *receiver =
        repair_receiver_create(to, &(struct repair_spool){spool_append, spool_flush, spool_read, &spool});
    struct repair_source *source = repair_source_create(from);
    CHECK(receiver && source);
    for (enum repair_status status = REPAIR_WORKING; status != REPAIR_DONE;) {
        struct slice message;
        double begun_ms = cpu_ms();
        status = repair_receiver_step(receiver, STEP_WORK, &forth);
        note_step(cost, begun_ms);
        for (struct slice bytes = count_bytes(&forth, cost); repair_take_message(&bytes, &message);)
            repair_source_receive(source, message, &back);
        buffer_clear(&forth);
        begun_ms = cpu_ms();
        repair_source_step(source, STEP_WORK, &back);
        note_step(cost, begun_ms);
        for (struct slice bytes = count_bytes(&back, cost); repair_take_message(&bytes, &message);)
            repair_receiver_receive(receiver, message, aliases, &forth);
        buffer_clear(&back);
        CHECK(!repair_receiver_error(receiver) && !repair_source_error(source));
    }
    cost->keys += repair_receiver_counts(receiver).keys_joined;
    repair_receiver_destroy(receiver);
    repair_source_destroy(source);
    buffer_free(&spool);
    buffer_free(&forth);
    buffer_free(&back);
}

static void measure(const char *title, struct node *to, struct node *from, uint64_t differing_keys)
{
    const struct origins *theirs = &from->shared.origins;
    const uint16_t local[] = {0, origins_intern(&to->shared.origins, theirs->ids[1])};
    const struct repair_aliases aliases = {&to->shared.origins, local, 1};
    struct cost cost = {0};
    double begun_ms = cpu_ms();
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        repair_partition(to->trees[p], from->trees[p], &aliases, &cost);
    printf("  %-28s %12llu %10.1f %16.2f\n", title, (unsigned long long)cost.bytes, cpu_ms() - begun_ms,
           cost.longest_step_ms);
    CHECK(cost.keys == differing_keys);
}

static void run(const char *title, const char *tag, unsigned long keys)
{
    struct node *receiver = node_create(1), *source = node_create(2);
    size_t tree_bytes = 0;
    printf("%lu keys %s\n  %-28s %12s %10s %16s\n", keys, title, "", "bytes", "CPU ms", "longest step ms");
    for (unsigned long i = 0; i < keys; i++) node_set(source, tag, i, SLICE("original"));
    measure("first copy", receiver, source, keys);
    measure("equal, one tree stale", receiver, source, 0);
    measure("equal, idle", receiver, source, 0);
    for (unsigned long i = 0; i < DIFFERING_KEYS; i++)
        node_set(source, tag, i * (keys / DIFFERING_KEYS), SLICE("modified"));
    measure("100 keys differ", receiver, source, DIFFERING_KEYS);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) tree_bytes += repair_tree_bytes(source->trees[p]);
    printf("  a node's trees: %.2f bytes for each key\n", (double)tree_bytes / (double)keys);
    node_destroy(receiver);
    node_destroy(source);
}

int main(int argc, char **argv)
{
    char *end = NULL;
    long keys = argc > 1 ? strtol(argv[1], &end, 10) : 1000000;
    if (argc > 2 || (end && *end) || keys < DIFFERING_KEYS || keys > 10000000) {
        (void)fprintf(stderr, "usage: repair-bench [KEYS], with 100 to 10000000 keys\n");
        return 2;
    }
    run("in 256 partitions", "", (unsigned long)keys);
    run("in one partition", "{t}", (unsigned long)keys);
    return 0;
}
