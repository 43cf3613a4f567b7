/* Enough keys that a second copy of them stands out from a node's fixed costs.
 *
 * The oracle `memory`, by docs/operate/sizing.md: at every moment, a node's heap and slabs together take at
 * most 1.25 times `maxmemory`, plus the backlog, plus 32 MB. `maxmemory` is just enough for the keys. The
 * sizes do not come from the server's own accounts, so a mistake in those hides nothing. */
#include <inttypes.h>
#include <stdio.h>

#include "shard/node.h"
#include "sim/workload/app.h"
#include "store/keyspace.h"

#define VALUE_BYTES 16000
#define FIXED_BYTES (32 << 20)
#define SPREAD_MS   1000
#define SLAB_STEPS  16 /* between two sums over the slabs, which change slowly */

enum {
    BULK_NONE,
    BULK_STRING,
    BULK_HASH,
    BULK_LIST,
    BULK_SET,
    BULK_ZSET,
    BULK_STREAM,
    BULK_JSON,
    BULK_BLOOM
};

struct footprint {
    struct node_footprint {
        uint64_t steps;
        int64_t slab_bytes;
    } nodes[RUN_NODES_MAX];
};

static int64_t bulk_bytes(const struct run *run)
{
    return (int64_t)run->plan.settings.bulk_mb << 20;
}

/* A filter allocates each block with its first bit. */
static void fill_filter(struct run *run, const char *key, int pieces)
{
    char items[VALUE_BYTES / 2];
    struct process *node = apps_draw_node(run);
    app_demand(node, "BF.RESERVE %s 0.01 %d", key, pieces * (VALUE_BYTES * 8 / 11));
    for (int item = 0; item < 4 * pieces;) {
        size_t len = 0;
        while (len + 16 < sizeof items) len += (size_t)snprintf(items + len, 16, " %d", item++);
        app_demand(node, "BF.MADD %s%s", key, items);
    }
}

static void add_piece(struct run *run, const char *key, int i)
{
    struct process *node = apps_draw_node(run);
    switch (run->plan.settings.bulk_type) {
    case BULK_STRING: app_demand(node, "SETRANGE %s %d !%d", key, i * VALUE_BYTES, VALUE_BYTES); break;
    case BULK_HASH: app_demand(node, "HSET %s %d !%d", key, i, VALUE_BYTES); break;
    case BULK_LIST: app_demand(node, "RPUSH %s %d !%d", key, i, VALUE_BYTES); break;
    case BULK_SET: app_demand(node, "SADD %s %d !%d", key, i, VALUE_BYTES); break;
    case BULK_ZSET: app_demand(node, "ZADD %s %d !%d", key, i, VALUE_BYTES); break;
    case BULK_STREAM: app_demand(node, "XADD %s * %d !%d", key, i, VALUE_BYTES); break;
    default: app_demand(node, "JSON.ARRAPPEND %s $ \"%0*d\"", key, VALUE_BYTES, i);
    }
}

/* Strings, imports and moves hold several copies of a large value (docs/reference/memory.md). */
static int count_pieces(const struct run *run, int all)
{
    const struct settings *s = &run->plan.settings;
    if (s->bulk_type == BULK_NONE) return 0;
    return s->bulk_type == BULK_STRING || s->repeats ? all / 20 : all * 5 / 8;
}

/* With some home keys, either kind alone has to be large enough. */
static void set_up(struct run *run)
{
    const bool are_home_keys = run->plan.settings.home && draw_one_in(&run->faults, 2);
    const char *key = are_home_keys ? "h:bulk" : "bulk";
    const int all = (int)(bulk_bytes(run) / VALUE_BYTES), pieces = count_pieces(run, all);
    if (run->plan.settings.bulk_type == BULK_JSON) {
        app_demand(apps_draw_node(run), "JSON.SET %s $ []", key);
        run_wait(run, SPREAD_MS);
    }
    if (run->plan.settings.bulk_type == BULK_BLOOM)
        fill_filter(run, key, pieces);
    else
        for (int i = 0; i < pieces; i++) add_piece(run, key, i);
    for (int i = pieces; i < all; i++) app_demand(apps_draw_node(run), "SET %s%d !%d", key, i, VALUE_BYTES);
}

static int64_t sum_slabs(const struct process *process)
{
    int64_t sum = 0;
    KEYSPACE_EACH(partition, process->node->partitions) sum += (int64_t)partition->slab.used_bytes;
    return sum;
}

static void on_step(struct process *process, int actor)
{
    struct run *run = process->run;
    struct footprint *footprint = run->states[CHECKER_FOOTPRINT];
    struct node_footprint *node = &footprint->nodes[process->index];
    if (node->steps++ % SLAB_STEPS == 0) node->slab_bytes = sum_slabs(process);
    const int64_t heap_bytes = heap_take_peak(&process->heap) - process->heap_before.bytes;
    const int64_t allowed =
        run->plan.maxmemory * 5 / 4 + (run->plan.is_cluster ? run->plan.backlog : 0) + FIXED_BYTES;
    run->result.counts.checked[ORACLE_MEMORY]++;
    if (heap_bytes + node->slab_bytes > allowed)
        run_fail(run, ORACLE_MEMORY, NULL,
                 "node %d has %" PRId64 " bytes of heap and %" PRId64 " in slabs for %d MB of keys; %" PRId64
                 " are allowed",
                 process->id, heap_bytes, node->slab_bytes, run->plan.settings.bulk_mb, allowed);
}

static void on_process(struct process *process, enum process_event event)
{
    struct footprint *footprint = process->run->states[CHECKER_FOOTPRINT];
    if (event != PROCESS_CREATED) return;
    footprint->nodes[process->index] = (struct node_footprint){0};
    heap_take_peak(&process->heap);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.bulk_mb;
}

const struct checker footprint_checker = {.applies = applies,
                                          .state_bytes = sizeof(struct footprint),
                                          .on_process = on_process,
                                          .on_step = on_step,
                                          .set_up = set_up};
