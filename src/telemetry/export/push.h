/* push: what the telemetry actor sends by itself: metrics as DogStatsD (statsd.c); metrics, spans and the
 * log's lines as OTLP (otlp.c). It shares the actor's io and thread. For users: docs/operate/exporters.md.
 *
 * No receiver is waited for. Metrics that could not be sent are given up when the next ones are due, which
 * have what counters have grown by meanwhile; spans and lines wait within their bounds (base/span.h). The log
 * says when a receiver fails, and when it works again.
 * Tests: test/unit/telemetry/push_test.c, test/blackbox/telemetry/export_test.py. */
#ifndef WEFT_TELEMETRY_EXPORT_PUSH_H
#define WEFT_TELEMETRY_EXPORT_PUSH_H

#include "config/config.h"
#include "io/io.h"

struct snapshot;
struct spans;

struct push_host {
    void *context;
    char *const *environment;                                                /* may be NULL */
    void (*say)(void *context, enum config_log level, const char *sentence); /* may be NULL */
};

bool push_is_wanted(const struct config *config, char *const *environment);
/* NULL with a sentence: no memory, or a wrong address. */
struct push *push_create(const struct push_host *host, struct io *io, const struct config *config,
                         char *error, size_t error_len);
/* Before its io is destroyed, and when nobody has a span any more. Takes NULL. */
void push_destroy(struct push *push);

bool push_take(struct push *push, const struct io_completion *done);   /* false: it is not its own */
void push_sampled(struct push *push, const struct snapshot *snapshot); /* each second */
/* Each turn. Returns when the next one is due: monotonic, or INT64_MAX. */
int64_t push_step(struct push *push);
/* Sends this last snapshot (or NULL) and what waits; turns go on until push_step() says INT64_MAX, which it
 * does within a second. */
void push_stop(struct push *push, const struct snapshot *last);

enum push_way { PUSH_STATSD, PUSH_METRICS, PUSH_SPANS, PUSH_LINES, PUSH_WAYS };
enum push_fate {
    PUSH_SENT,    /* values, spans or lines */
    PUSH_DROPPED, /* the same */
    PUSH_FAILED,  /* tries */
    PUSH_FATES
};
/* These are for any thread. */
bool push_is_on(const struct push *push, enum push_way way); /* takes NULL */
uint64_t push_count(const struct push *push, enum push_way way, enum push_fate fate);
/* Where spans, or lines, are handed in; takes NULL. NULL: they are not sent. */
struct spans *push_spans(struct push *push, enum push_way way);

#endif
