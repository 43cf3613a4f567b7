/* See push.h: when metrics are due, and how each way fares. */
#include "telemetry/export/push_internal.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define STOP_US      1000000
#define COMPLAINT_US 60000000 /* of a receiver that comes and goes the log speaks no more often */
#define EARLY_US     500000   /* snapshots come about each second */

static const char *const sendings[PUSH_WAYS] = {"metrics to statsd-address", "metrics to otlp-endpoint",
                                                "spans to otlp-endpoint", "log lines to otlp-endpoint"};

void push_say(struct push *push, enum config_log level, const char *format, ...)
{
    char sentence[640];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(sentence, sizeof sentence, format, arguments);
    va_end(arguments);
    for (char *c = sentence; *c; c++) /* a part of it may be a receiver's word */
        if (*c < ' ' || *c > '~') *c = '?';
    if (push->host.say) push->host.say(push->host.context, level, sentence);
}

void push_sent(struct push *push, enum push_way way, uint64_t count)
{
    push->ways[way].counts[PUSH_SENT] += count;
    if (push->ways[way].fails) push_say(push, CONFIG_LOG_NOTICE, "Sending %s works again", sendings[way]);
    push->ways[way].fails = false;
}

void push_dropped(struct push *push, enum push_way way, uint64_t count)
{
    push->ways[way].counts[PUSH_DROPPED] += count;
}

void push_failed(struct push *push, enum push_way way, const char *why)
{
    push->ways[way].counts[PUSH_FAILED]++;
    if (push->ways[way].fails || push->now_us < push->ways[way].complains_at_us) return;
    push->ways[way].fails = true;
    push->ways[way].complains_at_us = push->now_us + COMPLAINT_US;
    push_say(push, CONFIG_LOG_WARNING, "Cannot send %s: %s. Clients are not affected", sendings[way], why);
}

bool push_is_on(const struct push *push, enum push_way way)
{
    return push && push->ways[way].is_on;
}

uint64_t push_count(const struct push *push, enum push_way way, enum push_fate fate)
{
    uint64_t count = push->ways[way].counts[fate];
    if (fate == PUSH_DROPPED && way == PUSH_SPANS) count += push->spans.dropped_spans;
    if (fate == PUSH_DROPPED && way == PUSH_LINES) count += push->spans.dropped_lines;
    return count;
}

/* ---- life ---- */

bool push_is_wanted(const struct config *config, char *const *environment)
{
    return config->otlp_endpoint.len || statsd_is_wanted(config, environment);
}

static void name_instance(struct push *push, const struct config *config)
{
    size_t len;
    int error;
    char *host = io_file_load(push->io, "/proc/sys/kernel/hostname", 256, &len, &error);
    if (host) host[strspn(host, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")] = 0;
    snprintf(push->instance, sizeof push->instance, "%.100s:%d", host && host[0] ? host : "localhost",
             (int)(config->port ? config->port : config->tls_port));
    free(host);
}

/* Variables may have been meant for all processes of a machine: they keep none from starting. */
static bool open_statsd(struct push *push, const struct config *config, char *error, size_t error_len)
{
    if (!statsd_is_wanted(config, push->host.environment) || statsd_open(push, config, error, error_len))
        return true;
    if (config->statsd_address.len) return false;
    if (push->statsd) statsd_close(push->statsd);
    push->statsd = NULL;
    push_say(push, CONFIG_LOG_WARNING, "%s. DogStatsD export is disabled", error);
    return true;
}

struct push *push_create(const struct push_host *host, struct io *io, const struct config *config,
                         char *error, size_t error_len)
{
    struct push *push = calloc(1, sizeof *push);
    uint64_t seeds[2];
    snprintf(error, error_len, "Cannot start the telemetry exporters: out of memory");
    if (!push) return NULL;
    push->host = *host;
    push->io = io;
    push->interval_us = config->telemetry_interval_s * 1000000;
    io_entropy(io, seeds, sizeof seeds);
    push->spans.drawn = seeds[0];
    push->spans.secret = seeds[1];
    identity_read(&push->identity, host->environment);
    name_instance(push, config);
    if (open_statsd(push, config, error, error_len) &&
        (!config->otlp_endpoint.len || otlp_open(push, config, error, error_len)))
        return push;
    push_destroy(push);
    return NULL;
}

void push_destroy(struct push *push)
{
    if (!push) return;
    if (push->statsd) statsd_close(push->statsd);
    if (push->otlp) otlp_close(push);
    DCHECK(push->spans.bytes == 0 && push->spans.line_bytes == 0);
    free(push);
}

struct spans *push_spans(struct push *push, enum push_way way)
{
    return push_is_on(push, way) ? &push->spans : NULL;
}

/* ---- turns ---- */

bool push_take(struct push *push, const struct io_completion *done)
{
    return push->otlp && otlp_take(push, done);
}

void push_sampled(struct push *push, const struct snapshot *snapshot)
{
    push->now_us = io_monotonic_us(push->io);
    if (push->now_us < push->metrics_at_us || push->ends_at_us) return;
    push->metrics_at_us = push->now_us + push->interval_us - EARLY_US;
    if (push->statsd) statsd_tell(push, snapshot);
    if (push->otlp) otlp_tell(push, snapshot);
}

int64_t push_step(struct push *push)
{
    push->now_us = io_monotonic_us(push->io);
    int64_t statsd_us = push->statsd ? statsd_step(push) : INT64_MAX;
    int64_t otlp_us = push->otlp ? otlp_step(push) : INT64_MAX;
    return statsd_us < otlp_us ? statsd_us : otlp_us;
}

void push_stop(struct push *push, const struct snapshot *last)
{
    push->metrics_at_us = 0;
    if (last) push_sampled(push, last);
    if (!push->ends_at_us) push->ends_at_us = io_monotonic_us(push->io) + STOP_US;
}
