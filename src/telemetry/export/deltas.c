/* See deltas.h. */
#include "telemetry/export/deltas.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"

struct amount {
    double value;
    uint64_t count, bins[METRIC_BINS];
};

struct tracked {
    struct metric_series total; /* as last observed, with its labels */
    struct amount unsent, posted;
    bool is_present; /* in the last round */
};

struct row {
    struct tracked *series;
    uint32_t count, room;
    uint32_t hint; /* series come in the same order each round, so a search starts behind the last match */
};

struct deltas {
    int64_t since_us, posted_since_us, observed_us;
    uint32_t series_count;
    struct row rows[METRIC_COUNT];
};

struct deltas *deltas_create(int64_t now_us)
{
    struct deltas *deltas = calloc(1, sizeof *deltas);
    if (deltas) deltas->since_us = deltas->posted_since_us = deltas->observed_us = now_us;
    return deltas;
}

void deltas_destroy(struct deltas *deltas)
{
    for (int id = 0; deltas && id < METRIC_COUNT; id++) free(deltas->rows[id].series);
    free(deltas);
}

static bool is_empty(const struct amount *amount)
{
    return amount->value <= 0 && !amount->count;
}

static void reset_total(struct metric_series *total)
{
    total->value = 0;
    total->count = 0;
    memset(total->bins, 0, sizeof total->bins);
}

/* These are reset as a whole. One may be absent afterwards, and come back with more than it had. */
static bool follows_reset(enum metric_each each)
{
    return each == METRIC_EACH_COMMAND || each == METRIC_EACH_TIMED || each == METRIC_EACH_ERROR;
}

/* Clients can invent error codes without end, so a series that carries no information must not stay. */
static void begin_row(struct deltas *deltas, struct row *row, bool resets)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < row->count; i++) {
        struct tracked *t = &row->series[i];
        if (resets) reset_total(&t->total);
        bool is_needed = t->is_present || t->total.value > 0 || t->total.count || !is_empty(&t->unsent) ||
                         !is_empty(&t->posted);
        t->is_present = false;
        if (!is_needed) continue;
        if (kept != i) row->series[kept] = *t;
        kept++;
    }
    deltas->series_count -= row->count - kept;
    row->count = kept;
    row->hint = 0;
}

void deltas_begin_round(struct deltas *deltas, int64_t now_us, bool was_reset)
{
    deltas->observed_us = now_us;
    if (deltas->since_us > now_us) deltas->since_us = now_us; /* the clock was set back */
    for (int id = 0; id < METRIC_COUNT; id++)
        begin_row(deltas, &deltas->rows[id], was_reset && follows_reset(metrics[id].each));
}

static bool has_same_labels(const struct metric_series *a, const struct metric_series *b)
{
    for (int i = 0; i < a->label_count; i++)
        if (strcmp(a->labels[i].value, b->labels[i].value) != 0) return false;
    return true;
}

static struct tracked *find_or_add(struct deltas *deltas, struct row *row, const struct metric_series *total)
{
    for (uint32_t tried = 0; tried < row->count; tried++) {
        struct tracked *t = &row->series[row->hint++ % row->count];
        if (has_same_labels(&t->total, total)) return t;
    }
    if (deltas->series_count == DELTAS_SERIES_MAX) return NULL;
    if (row->count == row->room) {
        uint32_t room = row->room + row->room / 4 + 1;
        struct tracked *larger = realloc(row->series, room * sizeof *larger);
        if (!larger) return NULL;
        row->series = larger;
        row->room = room;
    }
    deltas->series_count++;
    row->series[row->count] = (struct tracked){0};
    return &row->series[row->count++];
}

static bool has_fallen(const struct metric_series *from, const struct metric_series *to)
{
    for (int i = 0; i < METRIC_BINS; i++)
        if (to->bins[i] < from->bins[i]) return true;
    return to->value < from->value || to->count < from->count;
}

bool deltas_observe(struct deltas *deltas, enum metric_id id, const struct metric_series *total)
{
    CHECK(metrics[id].type != METRIC_TYPE_GAUGE);
    struct tracked *t = find_or_add(deltas, &deltas->rows[id], total);
    if (!t) return false;
    if (has_fallen(&t->total, total)) reset_total(&t->total);
    t->unsent.value += total->value - t->total.value;
    t->unsent.count += total->count - t->total.count;
    for (int i = 0; i < METRIC_BINS; i++) t->unsent.bins[i] += total->bins[i] - t->total.bins[i];
    t->total = *total;
    t->is_present = true;
    return true;
}

bool deltas_next(const struct deltas *deltas, enum metric_id id, struct metric_series *series)
{
    const struct row *row = &deltas->rows[id];
    for (uint32_t i = series->next; i < row->count; i++) {
        const struct tracked *t = &row->series[i];
        if (!t->is_present && is_empty(&t->unsent)) continue;
        *series = t->total;
        series->next = i + 1;
        series->value = t->unsent.value;
        series->count = t->unsent.count;
        memcpy(series->bins, t->unsent.bins, sizeof series->bins);
        return true;
    }
    return false;
}

int64_t deltas_since_us(const struct deltas *deltas)
{
    return deltas->since_us;
}

void deltas_post(struct deltas *deltas)
{
    deltas->posted_since_us = deltas->since_us;
    deltas->since_us = deltas->observed_us;
    for (struct row *row = deltas->rows; row < deltas->rows + METRIC_COUNT; row++) {
        for (uint32_t i = 0; i < row->count; i++) {
            row->series[i].posted = row->series[i].unsent;
            row->series[i].unsent = (struct amount){0};
        }
    }
}

static void recall_series(struct tracked *t)
{
    t->unsent.value += t->posted.value;
    t->unsent.count += t->posted.count;
    for (int i = 0; i < METRIC_BINS; i++) t->unsent.bins[i] += t->posted.bins[i];
    t->posted = (struct amount){0};
}

void deltas_recall(struct deltas *deltas)
{
    deltas->since_us = deltas->posted_since_us;
    for (struct row *row = deltas->rows; row < deltas->rows + METRIC_COUNT; row++)
        for (uint32_t i = 0; i < row->count; i++) recall_series(&row->series[i]);
}
