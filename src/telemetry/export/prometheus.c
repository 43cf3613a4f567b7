/* See prometheus.h. */
#include "telemetry/export/prometheus.h"

#include "base/number.h"
#include "telemetry/metrics.h"

static void put(struct buffer *out, const char *text)
{
    buffer_append(out, text, strlen(text));
}

static void put_number(struct buffer *out, double value)
{
    char text[NUMBER_DOUBLE_MAX];
    buffer_append(out, text, number_format_double(text, value));
}

/* Dividing by a million gives the digits that INFO has; multiplying by a millionth does not. */
static double scaled(const struct metric *metric, double value)
{
    double scale = metric->prometheus_scale;
    return scale < 1 ? value / (double)(int64_t)(1 / scale + 0.5) : value * scale;
}

static void put_head(struct buffer *out, const struct metric *metric, enum prometheus_format format)
{
    static const char *const types[] = {[METRIC_TYPE_GAUGE] = " gauge\n",
                                        [METRIC_TYPE_COUNTER] = " counter\n",
                                        [METRIC_TYPE_HISTOGRAM] = " histogram\n"};
    const char *name = metric->prometheus, *type = types[metric->type];
    size_t len = strlen(name), suffix_len = strlen("_total");
    if (format == PROMETHEUS_OPENMETRICS && metric->type == METRIC_TYPE_COUNTER) {
        if (len > suffix_len && strcmp(name + len - suffix_len, "_total") == 0)
            len -= suffix_len;
        else
            type = " unknown\n";
    }
    put(out, "# HELP ");
    buffer_append(out, name, len);
    put(out, " ");
    const char *special = format == PROMETHEUS_OPENMETRICS ? "\\\"" : "\\";
    for (const char *at = metric->help; *at;) {
        if (strchr(special, *at)) put(out, "\\");
        size_t plain = 1 + strcspn(at + 1, special);
        buffer_append(out, at, plain);
        at += plain;
    }
    put(out, "\n# TYPE ");
    buffer_append(out, name, len);
    put(out, type);
}

/* `bin`: of a histogram, or -1. Values of labels need no escapes (metrics.h). */
static void put_sample(struct buffer *out, const struct metric *metric, const char *suffix,
                       const struct metric_series *series, int bin, double value)
{
    put(out, metric->prometheus);
    put(out, suffix);
    for (int i = 0; i < series->label_count; i++) {
        put(out, i ? "," : "{");
        put(out, series->labels[i].name);
        put(out, "=\"");
        put(out, series->labels[i].value);
        put(out, "\"");
    }
    if (bin >= 0) {
        put(out, series->label_count ? ",le=\"" : "{le=\"");
        if (bin == METRIC_BINS - 1)
            put(out, "+Inf");
        else
            put_number(out, metric_bin_top(metric, bin));
        put(out, "\"");
    }
    put(out, series->label_count || bin >= 0 ? "} " : " ");
    put_number(out, value);
    put(out, "\n");
}

static void put_histogram(struct buffer *out, const struct metric *metric, const struct metric_series *series)
{
    uint64_t below = 0;
    for (int bin = 0; bin < METRIC_BINS; bin++) {
        below += series->bins[bin];
        put_sample(out, metric, "_bucket", series, bin, (double)below);
    }
    put_sample(out, metric, "_sum", series, -1, scaled(metric, series->value));
    put_sample(out, metric, "_count", series, -1, (double)below);
}

void prometheus_write(const struct snapshot *snapshot, enum prometheus_format format, struct buffer *out)
{
    for (enum metric_id id = 0; id < METRIC_COUNT; id++) {
        const struct metric *metric = &metrics[id];
        struct metric_series series = {0};
        for (bool is_first = true; metric->prometheus && metric_next(snapshot, id, &series);
             is_first = false) {
            if (is_first) put_head(out, metric, format);
            if (metric->type == METRIC_TYPE_HISTOGRAM)
                put_histogram(out, metric, &series);
            else
                put_sample(out, metric, "", &series, -1, scaled(metric, series.value));
        }
    }
    if (format == PROMETHEUS_OPENMETRICS) put(out, "# EOF\n");
}
