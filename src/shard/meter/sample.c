/* Samples; see sample.h. One is a single allocation:
 *
 *   struct sample | histograms, `times_count` | commands, `command_count` | error codes, `error_count` */
#include "shard/meter/sample.h"

#include <stdlib.h>

#include "config/config_text.h"
#include "shard/internal.h"

struct sample_command {
    uint64_t calls, rejected, failed, ns;
    uint16_t id;
    enum { TIMES_NONE, TIMES_AS_BEFORE, TIMES_FOLLOW } times; /* the last: in the next of the histograms */
};

struct sample {
    struct letter letter;
    uint16_t shard;
    uint16_t shard_count;  /* shard 0: whose counters it has not taken over, and itself */
    struct config *config; /* shard 0, after a change; else NULL */
    int64_t made_us;
    struct report_numbers numbers;
    struct report_most most;
    struct service_reports services;
    uint32_t times_count, command_count, error_count;
    struct sample_command *commands;
    struct error_count *errors;
    struct histogram times[];
};

static bool is_used(const struct command_stats *stats)
{
    return stats->calls || stats->rejected || stats->failed;
}

/* ---- a shard's part ---- */

static bool has_new_times(const struct command_stats *stats)
{
    return stats->latency && stats->sampled != (uint32_t)stats->latency->count;
}

static struct sample *create(const struct shard *shard, uint32_t times_max)
{
    uint32_t commands = 0, times = 0, errors = shard->errors.kinds;
    for (uint16_t id = 0, count = command_count(); id < count; id++) {
        if (!is_used(&shard->command_stats[id])) continue;
        commands++;
        times += times < times_max && has_new_times(&shard->command_stats[id]);
    }
    struct sample *sample = malloc(sizeof *sample + times * sizeof *sample->times +
                                   commands * sizeof *sample->commands + errors * sizeof *sample->errors);
    if (!sample) return NULL;
    *sample = (struct sample){.letter.kind = SAMPLE_COUNTERS, .shard = shard->index, .error_count = errors};
    sample->commands = (struct sample_command *)&sample->times[times];
    sample->errors = (struct error_count *)&sample->commands[commands];
    memcpy(sample->errors, shard->errors.items, errors * sizeof *sample->errors);
    return sample;
}

/* Begins behind the last one whose histogram has gone along, so that each has its turn. */
static void copy_commands(struct shard *shard, struct sample *sample, uint32_t times_max)
{
    uint16_t count = command_count(), id = shard->sample_cursor;
    for (uint16_t left = count; left; left--) {
        if (++id == count) id = 0;
        struct command_stats *stats = &shard->command_stats[id];
        if (!is_used(stats)) continue;
        struct sample_command *command = &sample->commands[sample->command_count++];
        *command = (struct sample_command){stats->calls,
                                           stats->rejected,
                                           stats->failed,
                                           stats->ns,
                                           id,
                                           stats->sampled ? TIMES_AS_BEFORE : TIMES_NONE};
        if (sample->times_count == times_max || !has_new_times(stats)) continue;
        command->times = TIMES_FOLLOW;
        sample->times[sample->times_count++] = *stats->latency;
        stats->sampled = (uint32_t)stats->latency->count;
        shard->sample_cursor = id;
    }
}

static void copy_node(struct shard *shard, struct sample *sample)
{
    struct node *node = shard->node;
    while (sample->shard_count < SHARDS_MAX && node->shards[sample->shard_count]) sample->shard_count++;
    sample->numbers.clients_of_node = atomic_load(&node->client_count);
    service_reports_take(shard, &sample->services);
    if (!shard->config_is_new) return;
    sample->config = malloc(sizeof *sample->config);
    if (sample->config) config_copy(sample->config, &shard->config);
    shard->config_is_new = !sample->config;
}

void sample_post(struct shard *shard, uint32_t times_max)
{
    struct sample_door *door = shard->node->samples;
    int64_t cpu_before_us = io_thread_cpu_us(shard->io);
    struct sample *sample =
        atomic_load(&door->waiting) < SAMPLES_WAITING_MAX ? create(shard, times_max) : NULL;
    if (!sample) return;
    report_copy_counters(shard, &shard->census, &sample->numbers, &sample->most);
    report_measure_cpu(shard, true, &sample->numbers);
    sample->numbers.clients = atomic_load(&shard->node->doors[shard->index].clients);
    sample->numbers.client_bytes = shard->client_bytes + shard->pool_bytes;
    copy_commands(shard, sample, times_max);
    if (shard->index == 0) copy_node(shard, sample);
    sample->made_us = io_monotonic_us(shard->io);
    sample->most.sample_us = (uint64_t)(io_thread_cpu_us(shard->io) - cpu_before_us);
    atomic_fetch_add(&door->waiting, 1);
    inbox_push(&door->inbox, &sample->letter);
}

/* ---- their sum ---- */

#define CODE_LEN_MAX 16

struct sample_shard {
    struct sample *last;
    struct histogram *times[COMMAND_COUNT_MAX];
};

struct sample_sum {
    struct node *node;
    struct sample_shard *shards[SHARDS_MAX]; /* NULL: it has handed in nothing */
    struct report *report;
    struct report_numbers ended;         /* what threads have used that are gone: nobody takes that over */
    bool has_changed[COMMAND_COUNT_MAX]; /* its histogram, on some shard */
    struct histogram latency;
};

struct sample_sum *sample_sum_create(struct node *node, const struct config *config)
{
    struct sample_sum *sum = calloc(1, sizeof *sum);
    if (!sum) return NULL;
    sum->node = node;
    sum->report = report_create(SHARDS_MAX, (uint16_t)config->databases);
    if (sum->report) return sum;
    free(sum);
    return NULL;
}

/* NULL: it has none. Without memory the same. */
static void set_times(struct sample_sum *sum, struct sample_shard *of, uint16_t id,
                      const struct histogram *times)
{
    if (!times && !of->times[id]) return;
    sum->has_changed[id] = true;
    if (!times) {
        free(of->times[id]);
        of->times[id] = NULL;
        return;
    }
    if (!of->times[id]) of->times[id] = malloc(sizeof *times);
    if (of->times[id]) *of->times[id] = *times;
}

static void forget_shard(struct sample_sum *sum, uint16_t index)
{
    struct sample_shard *of = sum->shards[index];
    if (!of) return;
    sum->ended.cpu_user_us += of->last->numbers.cpu_user_us;
    sum->ended.cpu_system_us += of->last->numbers.cpu_system_us;
    sum->ended.cpu_wait_us += of->last->numbers.cpu_wait_us;
    for (uint16_t id = 0; id < COMMAND_COUNT_MAX; id++) set_times(sum, of, id, NULL);
    free(of->last);
    free(of);
    sum->shards[index] = NULL;
}

void sample_sum_destroy(struct sample_sum *sum)
{
    if (!sum) return;
    for (uint16_t i = 0; i < SHARDS_MAX; i++) forget_shard(sum, i);
    report_free(sum->report);
    free(sum);
}

static void take_times(struct sample_sum *sum, struct sample_shard *of, const struct sample *sample)
{
    bool has_times[COMMAND_COUNT_MAX] = {0};
    const struct histogram *next = sample->times;
    for (uint32_t i = 0; i < sample->command_count; i++) {
        const struct sample_command *command = &sample->commands[i];
        has_times[command->id] = command->times != TIMES_NONE;
        if (command->times == TIMES_FOLLOW) set_times(sum, of, command->id, next++);
    }
    for (uint16_t id = 0; id < COMMAND_COUNT_MAX; id++)
        if (!has_times[id]) set_times(sum, of, id, NULL);
}

void sample_sum_take(struct sample_sum *sum, struct letter *letter, struct config *config)
{
    struct sample *sample = (struct sample *)letter;
    atomic_fetch_sub(&sum->node->samples->waiting, 1);
    if (sample->config) {
        config_free(config);
        *config = *sample->config;
        free(sample->config);
    }
    for (uint16_t i = sample->shard_count; sample->shard == 0 && i < SHARDS_MAX; i++) forget_shard(sum, i);
    struct sample_shard **of = &sum->shards[sample->shard];
    if (!*of) *of = calloc(1, sizeof **of);
    if (!*of) {
        free(sample);
        return;
    }
    take_times(sum, *of, sample);
    free((*of)->last);
    (*of)->last = sample;
}

/* A script may begin its error with a key or a value, and these must not leave the node. */
static struct slice public_code(const char *code)
{
    size_t len = strlen(code);
    bool is_word = len && len <= CODE_LEN_MAX && strspn(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == len;
    return is_word || strcmp(code, STATS_ERRORS_FULL) == 0 ? (struct slice){code, len} : SLICE("other");
}

static void add_sample(struct report *report, const struct sample *sample)
{
    report->shards[sample->shard] = sample->numbers;
    report_add_most(&report->most, &sample->most);
    for (uint32_t i = 0; i < sample->command_count; i++) {
        const struct sample_command *from = &sample->commands[i];
        struct command_stats stats = {
            .calls = from->calls, .rejected = from->rejected, .failed = from->failed, .ns = from->ns};
        command_stats_merge(&report->commands[from->id], &stats);
    }
    for (uint32_t i = 0; i < sample->error_count; i++) {
        const struct error_count *error = &sample->errors[i];
        error_stats_add(&report->errors, public_code(error->code), error->count);
    }
}

static void add_times(struct sample_sum *sum)
{
    bool has_changed = false;
    for (uint16_t id = 0; id < COMMAND_COUNT_MAX; id++) {
        struct command_stats *stats = &sum->report->commands[id];
        if (!sum->has_changed[id]) continue;
        has_changed = true;
        sum->has_changed[id] = false;
        free(stats->latency);
        stats->latency = NULL;
        for (uint16_t i = 0; i < SHARDS_MAX; i++)
            if (sum->shards[i])
                command_stats_merge(stats, &(struct command_stats){.latency = sum->shards[i]->times[id]});
    }
    if (!has_changed) return;
    histogram_reset(&sum->latency);
    for (uint16_t id = 0; id < COMMAND_COUNT_MAX; id++)
        if (sum->report->commands[id].latency)
            histogram_merge(&sum->latency, sum->report->commands[id].latency);
}

static void clear(struct report *report)
{
    memset(report->shards, 0, SHARDS_MAX * sizeof *report->shards);
    memset(report->databases, 0, report->database_count * sizeof *report->databases);
    report->most = (struct report_most){0};
    report->errors.kinds = 0;
    report->errors.full = false;
    for (uint16_t id = 0; id < COMMAND_COUNT_MAX; id++)
        report->commands[id] = (struct command_stats){.latency = report->commands[id].latency};
}

bool sample_sum_total(struct sample_sum *sum, struct sample_total *total)
{
    struct report *report = sum->report;
    if (!sum->shards[0]) return false;
    const struct sample *first = sum->shards[0]->last;
    *total = (struct sample_total){report, &sum->latency, first->made_us};
    clear(report);
    report->shard_count = first->shard_count;
    report->services = first->services;
    for (uint16_t i = 0; i < SHARDS_MAX; i++) {
        if (!sum->shards[i]) continue;
        const struct sample *sample = sum->shards[i]->last;
        if (i >= report->shard_count) report->shard_count = i + 1; /* it is newer than shard 0's sample */
        if (sample->made_us < total->oldest_us) total->oldest_us = sample->made_us;
        add_sample(report, sample);
    }
    add_times(sum);
    KEYSPACE_EACH(partition, sum->node->partitions)
        report_count_partition(partition, &report->shards[node_keeper(partition->id, report->shard_count)],
                               report->databases);
    report->total = sum->ended;
    for (uint16_t i = 0; i < report->shard_count; i++) report_add_numbers(&report->total, &report->shards[i]);
    return true;
}
