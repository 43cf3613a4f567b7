/* What push.c, statsd.c and otlp*.c share. */
#ifndef WEFT_TELEMETRY_EXPORT_PUSH_INTERNAL_H
#define WEFT_TELEMETRY_EXPORT_PUSH_INTERNAL_H

#include "base/span.h"
#include "base/buffer.h"
#include "telemetry/export/deltas.h"
#include "telemetry/identity.h"
#include "telemetry/export/push.h"

struct push {
    struct push_host host;
    struct io *io;
    struct identity identity;
    char instance[IDENTITY_TEXT_MAX]; /* "host:port" */
    struct statsd *statsd;            /* NULL: off */
    struct otlp *otlp;                /* the same */
    struct spans spans;
    int64_t now_us; /* monotonic, as the next two */
    int64_t metrics_at_us;
    int64_t ends_at_us; /* 0: it has not been told to stop */
    int64_t interval_us;
    struct {
        bool is_on, fails;
        int64_t complains_at_us; /* not before */
        _Atomic uint64_t counts[PUSH_FATES];
    } ways[PUSH_WAYS];
};

/* ---- push.c ---- */
void push_say(struct push *push, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void push_sent(struct push *push, enum push_way way, uint64_t count);
void push_dropped(struct push *push, enum push_way way, uint64_t count);
void push_failed(struct push *push, enum push_way way, const char *why);

/* ---- statsd.c ---- */
bool statsd_is_wanted(const struct config *config, char *const *environment);
bool statsd_open(struct push *push, const struct config *config, char *error, size_t error_len);
void statsd_close(struct statsd *statsd);
void statsd_tell(struct push *push, const struct snapshot *snapshot);
int64_t statsd_step(struct push *push); /* INT64_MAX: it has nothing left */

/* ---- otlp.c ---- */
bool otlp_open(struct push *push, const struct config *config, char *error, size_t error_len);
void otlp_close(struct push *push);
void otlp_tell(struct push *push, const struct snapshot *snapshot);
bool otlp_take(struct push *push, const struct io_completion *done);
int64_t otlp_step(struct push *push); /* INT64_MAX after push_stop(): it has ended */

/* ---- otlp_write.c: protobuf. Pure; without memory `out` fails ---- */
/* A request is its head, items of one kind, and its end, which takes what the head has returned. */
size_t otlp_write_head(struct buffer *out, const struct identity *identity, const char *instance);
void otlp_write_end(struct buffer *out, size_t head);
struct otlp_row {
    int64_t since_us; /* wall clock: it has counted from 0 since */
    double sum;       /* of its series, as they were written last */
};
/* `rows`: one for each metric. `deltas`: what counters and histograms report; NULL: their totals.
 * Returns the number of points. */
uint32_t otlp_write_metrics(struct buffer *out, const struct snapshot *snapshot, struct otlp_row *rows,
                            const struct deltas *deltas);
/* `clock_us`: by how much the wall clock is ahead. With its parts, or as a line. */
void otlp_write_span(struct buffer *out, const struct span *span, int64_t clock_us);
void otlp_write_line(struct buffer *out, const struct span *line, int64_t clock_us);
/* Of a good answer's body: how many items were refused nevertheless, and perhaps why. */
uint64_t otlp_read_rejected(struct slice body, struct slice *why);
/* The message of a google.rpc.Status, which is the body of a refusal. Empty if it has none. */
struct slice otlp_read_status(struct slice body);

#endif
