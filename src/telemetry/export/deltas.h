/* deltas: turns the totals of counters and histograms into increases, for OTLP's delta temporality.
 *
 *     totals ──deltas_observe──▶ unsent ──deltas_post──▶ posted ──(the next post)──▶ forgotten
 *                                  ▲                       │
 *                                  └─────deltas_recall─────┘
 *
 * Each increase is in exactly one of these places, so a request that is refused loses nothing, and the
 * periods of the requests that are accepted adjoin. A total that falls was reset, and counts from 0.
 *
 * Pure; owned by the telemetry thread. Memory: 1.3 KB a series, for DELTAS_SERIES_MAX at most.
 * Tests: test/unit/telemetry/deltas_test.c, test/blackbox/telemetry/otlp_delta_test.py. */
#ifndef WEFT_TELEMETRY_EXPORT_DELTAS_H
#define WEFT_TELEMETRY_EXPORT_DELTAS_H

#include "telemetry/metrics.h"

#define DELTAS_SERIES_MAX 4096

struct deltas;

/* Times are of the wall clock. NULL: no memory. */
struct deltas *deltas_create(int64_t now_us);
void deltas_destroy(struct deltas *deltas); /* takes NULL */

/* Begins a round of deltas_observe(). `was_reset`: CONFIG RESETSTAT has run since the last round. */
void deltas_begin_round(struct deltas *deltas, int64_t now_us, bool was_reset);
/* False: no room for a new series; its total is counted in a later round that has some. */
bool deltas_observe(struct deltas *deltas, enum metric_id id, const struct metric_series *total);

/* Walks what is unsent, as metric_next() walks totals: the series of the last round, and those that have
 * disappeared with something unsent. */
bool deltas_next(const struct deltas *deltas, enum metric_id id, struct metric_series *series);
int64_t deltas_since_us(const struct deltas *deltas); /* the start of the period that is unsent */

/* What is unsent has gone into a request. The request before it must have been accepted, or recalled. */
void deltas_post(struct deltas *deltas);
/* The receiver has not taken the last request. */
void deltas_recall(struct deltas *deltas);

#endif
