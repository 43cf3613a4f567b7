/* metrics: every figure that weft tells, as rows of one table (metrics.json).
 *
 * tools/gen_metrics.py makes of it the ids and rows below, the sections of INFO, docs/reference/metrics.md,
 * and the dashboards and alerts in deploy/. An exporter walks `metrics`, and for each row that has a name in
 * its system the row's series in a snapshot:
 *
 *     struct metric_series series = {0};
 *     while (metric_next(snapshot, id, &series)) …
 *
 * With 64 shards there are fewer than 1,200 series, buckets included, and four for each command in use.
 * Tests: test/blackbox/telemetry/metrics_test.py. */
#ifndef WEFT_TELEMETRY_METRICS_H
#define WEFT_TELEMETRY_METRICS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/histogram.h"
#include "metric_ids.h" /* enum metric_id: METRIC_USED_MEMORY …, METRIC_COUNT */

struct snapshot;

enum metric_type {
    METRIC_TYPE_GAUGE,
    METRIC_TYPE_COUNTER,  /* since the start; CONFIG RESETSTAT sets it back */
    METRIC_TYPE_HISTOGRAM /* the same, of times: metric_series.bins */
};

/* What a row has a series for. */
enum metric_each {
    METRIC_EACH_NODE, /* one, without labels */
    METRIC_EACH_INSTANCE,
    METRIC_EACH_MASTER,
    METRIC_EACH_SHARD,
    METRIC_EACH_DATABASE,   /* the first METRIC_DATABASES_SHOWN, and those with keys */
    METRIC_EACH_COMMAND,    /* that has been called */
    METRIC_EACH_TIMED,      /* of these, the METRIC_TIMED_MAX that were called most */
    METRIC_EACH_PERCENTILE, /* of their times */
    METRIC_EACH_ERROR,
    METRIC_EACH_PEER,
    METRIC_EACH_SITE,
    METRIC_EACH_FOLLOWER,
};

struct metric {
    const char *id, *help;
    /* NULL: that system is not told. OTLP has Prometheus's names; a counter's ends in _total, unless
     * redis_exporter's does not. */
    const char *prometheus, *datadog;
    const char *unit;        /* of values: "", "bytes", "s", "ms", "us" */
    double prometheus_scale; /* what they are multiplied by there: it has seconds */
    enum metric_type type;
    enum metric_each each;
    bool is_datadog_gauge; /* a counter that Datadog's integration sends as its total, not as its increase */
    bool low_is_bad;       /* of a minute the recorder keeps the lowest value */
    int16_t column;        /* in the recorder; -1: it has none */
};

extern const struct metric metrics[METRIC_COUNT];

#define METRIC_DATABASES_SHOWN 16
#define METRIC_TIMED_MAX       16
#define METRIC_PERCENTILES_MAX 4
#define METRIC_LABELS_MAX      8
#define METRIC_BINS            24
/* Times in bin i are below this; those in the last one may be any. */
#define METRIC_BIN_TOP_NS(i) (UINT64_C(1024) << (i))

struct metric_label {
    const char *name, *datadog_name;
    char value[64]; /* printable ASCII without quotes and backslashes */
};

struct metric_series {
    uint32_t next;  /* 0 at first */
    uint32_t index; /* the same for the same labels in every snapshot: the shard, the command's id … */
    double value;   /* in the row's unit; of a histogram the sum */
    uint64_t count, bins[METRIC_BINS]; /* histograms only; a bin does not include those below it */
    int label_count;
    struct metric_label labels[METRIC_LABELS_MAX];
};

/* False: there are no more. A row that does not apply (there is no archive …) has none. */
bool metric_next(const struct snapshot *snapshot, enum metric_id id, struct metric_series *series);
/* Of a row without labels; NAN: it does not apply. */
double metric_value(const struct snapshot *snapshot, enum metric_id id);
/* METRIC_BIN_TOP_NS in the unit that the histogram's name for Prometheus says: seconds or microseconds. */
double metric_bin_top(const struct metric *metric, int bin);
/* Adds times in nanoseconds. */
void metric_add_to_bins(uint64_t bins[METRIC_BINS], const struct histogram *times);

/* Generated: the value of series `i`, which has to exist; NAN or NULL: the row does not apply. */
double metric_read(const struct snapshot *s, enum metric_id id, uint32_t i);
const struct histogram *metric_read_times(const struct snapshot *s, enum metric_id id, uint32_t i);

#endif
