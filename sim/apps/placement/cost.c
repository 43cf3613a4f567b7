/* weft-sim --spread --cost: what the links of a calm cluster carry. See placement.h. */
#include "sim/apps/placement/placement.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/crc.h"

#define WRITES_PER_S 200 /* in the whole cluster */
#define IDLE_S       2
#define LOAD_S       3

struct partition_keys {
    int numbers[PARTITION_COUNT]; /* "key:N" is in that partition */
};

static void find_keys(struct partition_keys *keys)
{
    struct bitmap256 found = {0};
    for (int number = 0; bitmap_count(&found) < PARTITION_COUNT; number++) {
        char name[24];
        const int len = snprintf(name, sizeof name, "key:%d", number);
        const unsigned p = PARTITION_OF_SLOT(key_slot(name, (size_t)len));
        keys->numbers[p] = number;
        bitmap_add(&found, p);
    }
}

static void set_key(struct process *m, int number)
{
    nemesis_command(m, "SET key:%d #100", number);
}

/* Vectors are as large as they get without restarts: each holder has written to each of its partitions. */
static void fill(struct run *run, const struct partition_keys *keys)
{
    FOR_PROCESSES(m, run) {
        for (unsigned p = 0; p < PARTITION_COUNT; p++)
            if (bitmap_has(&process_map(m)->served, p)) set_key(m, keys->numbers[p]);
        run_wait(run, 5);
    }
    rest_await(run, true);
}

/* Each write goes straight to a holder, so nothing is forwarded. */
static void load(struct run *run, const struct partition_keys *keys, int seconds)
{
    for (int i = 0; i < seconds * WRITES_PER_S; i++) {
        const unsigned p = (unsigned)draw_between(&run->workload, 0, PARTITION_COUNT - 1);
        struct process *m;
        do m = process_at(run, draw_between(&run->workload, 1, run->plan.nodes));
        while (!bitmap_has(&process_map(m)->served, p));
        set_key(m, keys->numbers[p]);
        run_wait(run, 1000 / WRITES_PER_S);
    }
}

static double mean_sent_kb(struct run *run)
{
    uint64_t bytes = 0;
    FOR_PROCESSES(m, run) bytes += atomic_load(&m->node->cluster->sent_bytes);
    return (double)bytes / 1000 / run->plan.nodes;
}

static void print_sizes(struct run *run)
{
    size_t report_bytes = 0;
    size_t vector_bytes = 0;
    FOR_PROCESSES(m, run) {
        const struct vector_report *report = cluster_inspect(m->node->cluster).report;
        struct buffer whole = {0};
        vectors_write(report, 0, &whole);
        if (buffer_len(&whole) > report_bytes) report_bytes = buffer_len(&whole);
        for (unsigned p = 0; p < PARTITION_COUNT; p++)
            if (report->parts[p].seen.len > vector_bytes) vector_bytes = report->parts[p].seen.len;
        buffer_free(&whole);
    }
    printf(" %.1f | %zu |\n", (double)report_bytes / 1000, vector_bytes);
}

void placement_measure(struct run *run)
{
    const int nodes = run->plan.nodes, factor = run->plan.settings.factor;
    struct partition_keys keys = {0};
    int link_ends = 0;
    find_keys(&keys);
    rest_await(run, true);
    fill(run, &keys);
    run_wait(run, 1500); /* reports are more frequent for a second after a write */
    const double before_idle_kb = mean_sent_kb(run);
    run_wait(run, IDLE_S * 1000);
    const double idle_kb = mean_sent_kb(run) - before_idle_kb;
    load(run, &keys, 1);
    const double before_load_kb = mean_sent_kb(run);
    load(run, &keys, LOAD_S);
    FOR_PROCESSES(m, run) link_ends += __builtin_popcountll(process_map(m)->linked) - 1;
    printf(factor ? "| %d | %d |" : "| %d | all |", nodes, factor);
    printf(" %d | %.1f | %.1f |", link_ends / 2, idle_kb / IDLE_S,
           (mean_sent_kb(run) - before_load_kb) / LOAD_S);
    print_sizes(run);
}
