/* The series of a metric, and their labels; see metrics.h. The rows and their values are generated. */
#include "telemetry/metrics.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>

#include "telemetry/snapshot.h"

double metric_bin_top(const struct metric *metric, int bin)
{
    return (double)METRIC_BIN_TOP_NS(bin) / (metric->prometheus_scale < 1 ? 1e9 : 1e3);
}

void metric_add_to_bins(uint64_t bins[METRIC_BINS], const struct histogram *times)
{
    uint32_t bucket = 0;
    for (int bin = 0; bin < METRIC_BINS; bin++) {
        uint32_t end = bin < METRIC_BINS - 1 ? histogram_bucket(METRIC_BIN_TOP_NS(bin)) : HISTOGRAM_BUCKETS;
        for (; bucket < end; bucket++) bins[bin] += times->buckets[bucket];
    }
}

double metric_value(const struct snapshot *snapshot, enum metric_id id)
{
    return metric_read(snapshot, id, 0);
}

static uint32_t index_end(const struct snapshot *s, enum metric_each each)
{
    switch (each) {
    case METRIC_EACH_SHARD: return s->report->shard_count;
    case METRIC_EACH_DATABASE: return s->report->database_count;
    case METRIC_EACH_COMMAND:
    case METRIC_EACH_TIMED: return command_count();
    case METRIC_EACH_PERCENTILE: return command_count() * METRIC_PERCENTILES_MAX;
    case METRIC_EACH_ERROR: return s->report->errors.kinds;
    case METRIC_EACH_PEER:
    case METRIC_EACH_SITE: return ORIGIN_NODES;
    case METRIC_EACH_FOLLOWER: return s->followers.count;
    default: return 1;
    }
}

static bool has_series(const struct snapshot *s, enum metric_each each, uint32_t i)
{
    const struct command_stats *commands = s->report->commands;
    switch (each) {
    case METRIC_EACH_DATABASE: return i < METRIC_DATABASES_SHOWN || s->report->databases[i].keys;
    case METRIC_EACH_COMMAND: return commands[i].calls || commands[i].rejected || commands[i].failed;
    case METRIC_EACH_TIMED: return s->is_timed[i];
    case METRIC_EACH_PERCENTILE:
        return s->is_timed[i / METRIC_PERCENTILES_MAX] &&
               (int)(i % METRIC_PERCENTILES_MAX) < s->config->latency_percentile_count;
    case METRIC_EACH_PEER: return snapshot_has_peer(s, (uint16_t)i);
    case METRIC_EACH_SITE: return s->node->cluster && atomic_load(&s->node->cluster->sites[i].nodes);
    default: return true;
    }
}

/* Error codes and the names of hosts are what clients make them. */
__attribute__((format(printf, 4, 5))) static void label(struct metric_series *series, const char *name,
                                                        const char *datadog_name, const char *format, ...)
{
    CHECK(series->label_count < METRIC_LABELS_MAX);
    struct metric_label *out = &series->labels[series->label_count++];
    out->name = name;
    out->datadog_name = datadog_name ? datadog_name : name;
    va_list args;
    va_start(args, format);
    vsnprintf(out->value, sizeof out->value, format, args);
    va_end(args);
    for (char *at = out->value; *at; at++)
        if (*at < ' ' || *at > '~' || *at == '"' || *at == '\\') *at = '_';
}

static void label_instance(const struct snapshot *s, struct metric_series *series)
{
    label(series, "role", NULL, "%s", s->role);
    label(series, "redis_version", NULL, "%s", COMMAND_REDIS_VERSION);
    label(series, "redis_build_id", NULL, "%s", WEFT_VERSION);
    label(series, "redis_mode", NULL, "%s", s->mode);
    label(series, "os", NULL, "%s", s->node->os);
    label(series, "maxmemory_policy", NULL, "%s", snapshot_policy(s));
    label(series, "tcp_port", NULL, "%d", s->port);
    label(series, "run_id", NULL, "%s", s->node->run_id);
}

static void label_site(const struct snapshot *s, struct metric_series *series)
{
    char name[MEMBER_ZONE_MAX];
    cluster_member_site(&s->node->cluster->nodes[series->index], name);
    label(series, "site", NULL, "%s", name);
}

static void write_labels(const struct snapshot *s, enum metric_each each, struct metric_series *series)
{
    uint32_t i = series->index;
    series->label_count = 0;
    switch (each) {
    case METRIC_EACH_NODE: break;
    case METRIC_EACH_INSTANCE: label_instance(s, series); break;
    case METRIC_EACH_MASTER:
        label(series, "master_host", NULL, "%s", s->config->master_host);
        label(series, "master_port", NULL, "%d", (int)s->config->master_port);
        break;
    case METRIC_EACH_SHARD: label(series, "shard", NULL, "%u", i); break;
    case METRIC_EACH_DATABASE: label(series, "db", "redis_db", "db%u", i); break;
    case METRIC_EACH_COMMAND:
    case METRIC_EACH_TIMED: label(series, "cmd", "command", "%s", command_at((uint16_t)i)->full_name); break;
    case METRIC_EACH_PERCENTILE:
        label(series, "cmd", "command", "%s", command_at((uint16_t)(i / METRIC_PERCENTILES_MAX))->full_name);
        label(series, "quantile", NULL, "%.12g", s->config->latency_percentiles[i % METRIC_PERCENTILES_MAX]);
        break;
    case METRIC_EACH_ERROR: label(series, "err", "error", "%s", s->report->errors.items[i].code); break;
    case METRIC_EACH_PEER: label(series, "peer", NULL, "%u", i); break;
    case METRIC_EACH_SITE: label_site(s, series); break;
    case METRIC_EACH_FOLLOWER:
        label(series, "slave_ip", NULL, "%s", s->followers.of[i].host);
        label(series, "slave_port", NULL, "%u", s->followers.of[i].port);
        label(series, "slave_state", NULL, "%s", s->followers.of[i].state);
        break;
    }
}

/* Labels that are cut or made safe may come out alike, and so may what followers say of themselves. A
 * receiver would refuse the second such series, or all. */
static bool repeats(const struct snapshot *s, enum metric_each each, const struct metric_series *series)
{
    if (each != METRIC_EACH_ERROR && each != METRIC_EACH_FOLLOWER && each != METRIC_EACH_SITE) return false;
    struct metric_series earlier;
    for (earlier.index = 0; earlier.index < series->index; earlier.index++) {
        if (!has_series(s, each, earlier.index)) continue;
        write_labels(s, each, &earlier);
        int same = 0;
        while (same < series->label_count && !strcmp(earlier.labels[same].value, series->labels[same].value))
            same++;
        if (same == series->label_count) return true;
    }
    return false;
}

static bool read_value(const struct snapshot *s, enum metric_id id, struct metric_series *series)
{
    if (metrics[id].type != METRIC_TYPE_HISTOGRAM) {
        series->value = metric_read(s, id, series->index);
        return !isnan(series->value);
    }
    const struct histogram *times = metric_read_times(s, id, series->index);
    if (!times) return false;
    series->value = (double)times->sum / 1000;
    series->count = times->count;
    memset(series->bins, 0, sizeof series->bins);
    metric_add_to_bins(series->bins, times);
    return true;
}

bool metric_next(const struct snapshot *snapshot, enum metric_id id, struct metric_series *series)
{
    enum metric_each each = metrics[id].each;
    for (uint32_t end = index_end(snapshot, each); series->next < end;) {
        series->index = series->next++;
        if (!has_series(snapshot, each, series->index) || !read_value(snapshot, id, series)) continue;
        write_labels(snapshot, each, series);
        if (!repeats(snapshot, each, series)) return true;
    }
    return false;
}
