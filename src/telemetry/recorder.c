/* The flight recorder; see recorder.h. A row is the metrics' columns, then the recorder's own, in the order
 * of their ids. Row n lies in slot n % slots of its ring. */
#include "telemetry/recorder.h"

#include <math.h>
#include <stdlib.h>

#include "telemetry/snapshot.h"

#define OWN(id)   (METRIC_COLUMNS + (id)-METRIC_COUNT)
#define COLUMNS   OWN(RECORDER_IDS)
#define SPARE     2 /* slots beyond what is shown: a reader has a second before the writer comes round */
#define MINUTE_US 59500000 /* 60 seconds, of which some are a little short */

struct ring_of_rows {
    _Atomic uint64_t begun, ended; /* rows */
    uint32_t slots;
    _Atomic int64_t (*rows)[COLUMNS];
};

struct recorder {
    struct ring_of_rows scales[2];
    /* The actor's own. */
    enum rule { RULE_ADD, RULE_MOST, RULE_LEAST, RULE_LAST } rules[COLUMNS]; /* how seconds make a minute */
    int64_t totals[COLUMNS]; /* of RULE_ADD: the counters as they were last */
    int64_t minute[COLUMNS];
    uint16_t shard_count;
    _Atomic int64_t cells[RECORDER_SECONDS_MAX + RECORDER_MINUTES_MAX + 2 * SPARE][COLUMNS];
};
_Static_assert(sizeof(struct recorder) <= 16 << 20, "leave some metrics out");

static void forget(int64_t row[COLUMNS])
{
    for (int c = 0; c < COLUMNS; c++) row[c] = RECORDER_UNKNOWN;
}

struct recorder *recorder_create(int64_t now_monotonic_us)
{
    struct recorder *r = calloc(1, sizeof *r);
    if (!r) return NULL;
    r->scales[RECORDER_SECONDS].slots = RECORDER_SECONDS_MAX + SPARE;
    r->scales[RECORDER_SECONDS].rows = r->cells;
    r->scales[RECORDER_MINUTES].slots = RECORDER_MINUTES_MAX + SPARE;
    r->scales[RECORDER_MINUTES].rows = r->cells + RECORDER_SECONDS_MAX + SPARE;
    for (int id = 0; id < METRIC_COUNT; id++)
        if (metrics[id].column >= 0 && metrics[id].type == METRIC_TYPE_GAUGE)
            r->rules[metrics[id].column] = metrics[id].low_is_bad ? RULE_LEAST : RULE_MOST;
    r->rules[OWN(RECORDER_TIME_US)] = r->rules[OWN(RECORDER_MONOTONIC_US)] = RULE_LAST;
    r->totals[OWN(RECORDER_LENGTH_US)] = now_monotonic_us;
    forget(r->minute);
    return r;
}

int64_t recorder_bytes(void)
{
    return sizeof(struct recorder);
}

void recorder_destroy(struct recorder *recorder)
{
    free(recorder);
}

/* ---- writing ---- */

static int64_t whole(double value)
{
    return isnan(value) ? RECORDER_UNKNOWN : value < 0x1p63 ? (int64_t)value : INT64_MAX;
}

/* Counters as totals. */
static void read_row(const struct snapshot *s, int64_t row[COLUMNS])
{
    uint64_t bins[METRIC_BINS] = {0};
    forget(row);
    for (int id = 0; id < METRIC_COUNT; id++)
        if (metrics[id].column >= 0) row[metrics[id].column] = whole(metric_value(s, (enum metric_id)id));
    row[OWN(RECORDER_TIME_US)] = s->machine_us;
    row[OWN(RECORDER_MONOTONIC_US)] = row[OWN(RECORDER_LENGTH_US)] = s->monotonic_us;
    metric_add_to_bins(bins, s->latency);
    for (int bin = 0; bin < METRIC_BINS; bin++) row[OWN(RECORDER_LATENCY) + bin] = (int64_t)bins[bin];
    for (int i = 0; i < s->report->shard_count; i++) {
        row[OWN(RECORDER_SHARD_BUSY_US) + i] = (int64_t)s->report->shards[i].busy_us;
        row[OWN(RECORDER_SHARD_COMMANDS) + i] = (int64_t)s->report->shards[i].commands;
    }
}

/* A counter that has fallen was reset, and perhaps not on all shards yet: its increase is not known. */
static void make_increases(struct recorder *r, int64_t row[COLUMNS])
{
    for (int c = 0; c < COLUMNS; c++) {
        if (r->rules[c] != RULE_ADD || row[c] == RECORDER_UNKNOWN) continue;
        int64_t total = row[c];
        row[c] = total > r->totals[c] ? total - r->totals[c] : 0;
        r->totals[c] = total;
    }
}

/* Shard 0 has taken over all that those have counted who are gone: that is not its work of this second. */
static void leave_out_leavers(struct recorder *r, uint16_t shard_count)
{
    static const int firsts[] = {OWN(RECORDER_SHARD_BUSY_US), OWN(RECORDER_SHARD_COMMANDS)};
    for (size_t f = 0; f < ARRAY_LEN(firsts); f++) {
        for (int i = shard_count; i < r->shard_count; i++) {
            r->totals[firsts[f]] += r->totals[firsts[f] + i];
            r->totals[firsts[f] + i] = 0;
        }
    }
    r->shard_count = shard_count;
}

static void append(struct ring_of_rows *ring, const int64_t row[COLUMNS])
{
    uint64_t number = atomic_fetch_add(&ring->begun, 1);
    for (int c = 0; c < COLUMNS; c++)
        atomic_store_explicit(&ring->rows[number % ring->slots][c], row[c], memory_order_release);
    atomic_store(&ring->ended, number + 1);
}

static void add_to_minute(struct recorder *r, const int64_t row[COLUMNS])
{
    for (int c = 0; c < COLUMNS; c++) {
        int64_t *into = &r->minute[c];
        if (row[c] == RECORDER_UNKNOWN) continue;
        if (*into == RECORDER_UNKNOWN || r->rules[c] == RULE_LAST)
            *into = row[c];
        else if (r->rules[c] == RULE_ADD)
            *into += row[c];
        else if ((row[c] < *into) == (r->rules[c] == RULE_LEAST))
            *into = row[c];
    }
    if (r->minute[OWN(RECORDER_LENGTH_US)] < MINUTE_US) return;
    append(&r->scales[RECORDER_MINUTES], r->minute);
    forget(r->minute);
}

void recorder_add(struct recorder *r, const struct snapshot *snapshot)
{
    int64_t row[COLUMNS], *busiest = &row[OWN(RECORDER_BUSIEST_US)];
    read_row(snapshot, row);
    leave_out_leavers(r, snapshot->report->shard_count);
    make_increases(r, row);
    for (int i = 0; i < r->shard_count; i++)
        if (row[OWN(RECORDER_SHARD_BUSY_US) + i] > *busiest) *busiest = row[OWN(RECORDER_SHARD_BUSY_US) + i];
    append(&r->scales[RECORDER_SECONDS], row);
    add_to_minute(r, row);
}

/* ---- reading ---- */

size_t recorder_copy(const struct recorder *recorder, enum recorder_scale scale, const uint16_t *ids,
                     size_t id_count, size_t rows_max, int64_t *out)
{
    const struct ring_of_rows *ring = &recorder->scales[scale];
    uint64_t end = atomic_load(&ring->ended), count = ring->slots - SPARE;
    if (count > rows_max) count = rows_max;
    if (count > end) count = end;
    for (size_t i = 0; i < id_count; i++)
        CHECK(ids[i] < RECORDER_IDS && (ids[i] >= METRIC_COUNT || metrics[ids[i]].column >= 0));
    int64_t *at = out;
    for (uint64_t number = end - count; number < end; number++) {
        _Atomic int64_t *row = ring->rows[number % ring->slots];
        for (size_t i = 0; i < id_count; i++) {
            int column = ids[i] < METRIC_COUNT ? metrics[ids[i]].column : OWN(ids[i]);
            *at++ = atomic_load_explicit(&row[column], memory_order_acquire);
        }
    }
    uint64_t spanned = atomic_load(&ring->begun) - (end - count);
    if (spanned <= ring->slots) return count;
    uint64_t spoilt = spanned - ring->slots < count ? spanned - ring->slots : count;
    memmove(out, out + spoilt * id_count, (count - spoilt) * id_count * sizeof *out);
    return count - spoilt;
}
