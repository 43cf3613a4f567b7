/* See figures.h. */
#include "sim/oracle/figures.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "base/mark.h"
#include "shard/inspect.h"
#include "sim/oracle/statistics.h"
#include "telemetry/recorder.h"
#include "telemetry/snapshot.h"
#include "telemetry/telemetry.h"

#define FAIL(process, format, ...) \
    run_fail((process)->run, ORACLE_AUDIT, NULL, "node %d, telemetry: " format, (process)->index, __VA_ARGS__)

struct figures {
    uint64_t snapshots, timed;
    double totals[METRIC_COUNT];
    int64_t recorded_commands;
};

void figures_begin(struct process *process)
{
    free(process->figures);
    process->figures = calloc(1, sizeof *process->figures);
    CHECK(process->figures);
}

void figures_look_at(struct process *process)
{
    const struct telemetry *t = process->node->telemetry;
    struct figures *figures = process->figures;
    if (t->counts.snapshots == figures->snapshots || process->statistics->reset) return;
    figures->snapshots = t->counts.snapshots;
    for (enum metric_id id = 0; id < METRIC_COUNT; id++) {
        if (metrics[id].type != METRIC_TYPE_COUNTER || metrics[id].each != METRIC_EACH_NODE) continue;
        double total = metric_value(t->snapshot, id);
        if (total < figures->totals[id])
            FAIL(process, "the counter %s falls from %.0f to %.0f", metrics[id].id, figures->totals[id], total);
        if (!isnan(total)) figures->totals[id] = total;
    }
    for (unsigned id = 0; id < COMMAND_COUNT_MAX; id++) {
        uint64_t told = t->snapshot->report->commands[id].calls, ran = process->statistics->calls[id];
        if (statistics_knows(process->statistics, id) && told > ran)
            FAIL(process, "%" PRIu64 " calls of %s, but there were %" PRIu64, told, command_at(id)->full_name, ran);
    }
    if (t->snapshot->latency->count < figures->timed)
        FAIL(process, "timed calls fall from %" PRIu64 " to %" PRIu64, figures->timed, t->snapshot->latency->count);
    figures->timed = t->snapshot->latency->count;
    int64_t commands;
    CHECK(recorder_copy(t->recorder, RECORDER_SECONDS, &(uint16_t){METRIC_COMMANDS}, 1, 1, &commands) == 1);
    figures->recorded_commands += commands;
}

static void check_commands(struct process *process, const struct snapshot *s)
{
    for (unsigned id = 0; id < COMMAND_COUNT_MAX; id++) {
        const struct command_stats *told = &s->report->commands[id];
        uint64_t ran = process->statistics->calls[id];
        if (statistics_knows(process->statistics, id) && told->calls != ran)
            FAIL(process, "%" PRIu64 " calls of %s, but there were %" PRIu64, told->calls, command_at(id)->full_name, ran);
    }
    if (process->figures->recorded_commands != (int64_t)s->report->total.commands)
        FAIL(process, "%" PRId64 " commands are recorded, of %" PRIu64, process->figures->recorded_commands,
             s->report->total.commands);
    MARK("telemetry.totals_compared");
}

void figures_check_census(struct process *process, bool is_empty)
{
    for (int i = 0; process->up && i < process_shards(process); i++) {
        const struct shard *shard = process->node->shards[i];
        if (!shard_key_census(shard)) continue;
        struct census_prefixes told;
        struct partition_tally tally;
        uint64_t keys = 0, lasting = 0, ever = 0;
        size_t big;
        for (uint16_t p = 0; p < PARTITION_COUNT; p++)
            for (int db = 0; db < shard_config(shard)->databases; db++) {
                partition_read_tally(process->node->partitions[p], (uint8_t)db, &tally);
                uint64_t mortal = tally.expires + tally.timed_hashes;
                ever += tally.keys;
                if (node_keeper(p, shard_count_serving(shard)) != i) continue;
                keys += tally.keys;
                lasting += tally.keys > mortal ? tally.keys - mortal : 0;
            }
        census_prefixes(shard, &told);
        census_biggest(shard, &big);
        MARK("sim.census_judged");
        /* Else what was counted may have died a moment ago. */
        if (told.totals[PREFIX_KEYS] < lasting || (is_empty && told.totals[PREFIX_KEYS] > keys))
            FAIL(process, "shard %d has counted %" PRIu64 " keys of %" PRIu64, i, told.totals[PREFIX_KEYS], keys);
        if (big < (lasting < CENSUS_KEYS ? lasting : CENSUS_KEYS) || (is_empty && big > ever))
            FAIL(process, "shard %d knows %zu of the biggest keys, and there are %" PRIu64, i, big, ever);
    }
}

void figures_check(struct process *process)
{
    const struct telemetry *t = process->up ? process->node->telemetry : NULL;
    if (!t) return;
    const struct snapshot *s = t->snapshot;
    if (!s || t->now_us - s->monotonic_us > 2 * SAMPLE_US || s->age_us > 2 * SAMPLE_US) {
        FAIL(process, "%s", "the snapshot is old, though nothing keeps the shards");
        return;
    }
    if (s->report->shard_count != process_shards(process))
        FAIL(process, "%d shards, but there are %d", s->report->shard_count, process_shards(process));
    if (t->config.maxmemory_bytes != shard_config(process->node->shards[0])->maxmemory_bytes)
        FAIL(process, "%s", "it has not heard of the last CONFIG SET");
    if (!process->statistics->reset) check_commands(process, s);
    figures_check_census(process, false);
}
