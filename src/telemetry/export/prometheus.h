/* prometheus: a snapshot as the text that Prometheus scrapes: its own format 0.0.4, or OpenMetrics 1.0.
 *
 * Names and types are redis_exporter's, so that dashboards and alerts made for that stay as they are. Some of
 * its counters do not end in _total, as OpenMetrics demands: there they are of the type `unknown`.
 * Pure. Tests: test/blackbox/telemetry/prometheus_test.py. */
#ifndef WEFT_TELEMETRY_EXPORT_PROMETHEUS_H
#define WEFT_TELEMETRY_EXPORT_PROMETHEUS_H

#include "base/buffer.h"

struct snapshot;

enum prometheus_format { PROMETHEUS_TEXT, PROMETHEUS_OPENMETRICS, PROMETHEUS_FORMATS };

/* Appends plain text; out->failed: no memory. */
void prometheus_write(const struct snapshot *snapshot, enum prometheus_format format, struct buffer *out);

#endif
