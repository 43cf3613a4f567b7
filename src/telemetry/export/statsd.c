/* Metrics as DogStatsD: "name:value|type|#tags", as many lines in a datagram as fit.
 *
 * A counter is sent as what it has grown by since it was last *sent*: the number is noted when its datagram
 * has left. So the receiver's sum is the total, also after it was away or behind, as far as one can know that
 * of datagrams. A histogram's bin of n calls is one value of a distribution, with the sample rate 1/n.
 *
 * Nothing newer than version 1.0 of the protocol is used: plain statsd daemons misread that. */
#include "telemetry/export/push_internal.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/environment.h"
#include "base/hash.h"
#include "base/number.h"
#include "http/text.h"
#include "telemetry/metrics.h"

#define PORT       8125
#define UDP_BYTES  1432 /* of a datagram: it is not cut up on its way */
#define UNIX_BYTES 8192 /* the Agent's buffer */
#define TAGS_BYTES 768
#define BURST      16 /* datagrams; then a pause, or a receiver's buffer would overflow in silence */
#define PAUSE_US   5000
#define REFUSALS   8        /* in one round: enough for the addresses of a name */
#define AWAY_US    100000   /* the pause while there is no room */
#define SEEK_US    60000000 /* a name may get another address, and the old one be silent */
#define TOTALS     8192     /* a power of two, and twice as many as there are series */

struct total {
    uint64_t key; /* of name and labels; 0: the place is free */
    double sent;
};

struct line {
    uint32_t end;        /* in `text`, behind its newline */
    struct total *total; /* NULL: it is no counter's */
    double value;
};

struct statsd {
    struct io_datagrams *datagrams;
    char host[HTTP_HOST_MAX];
    uint16_t port; /* 0: `host` is a path */
    int64_t seeks_us;
    size_t datagram_bytes;
    char tags[TAGS_BYTES];     /* of all lines */
    struct buffer text, lines; /* of this round; an array of struct line */
    size_t next;               /* line */
    int64_t next_us;
    int refusals, error;
    struct total totals[TOTALS];
};

/* ---- where to ---- */

/* NULL: nowhere. */
static const char *address_of(const struct config *config, char *const *environment)
{
    const char *url = environment_get(environment, "DD_DOGSTATSD_URL");
    if (strcmp(config->statsd_address.ptr, "no") == 0) return NULL;
    if (config->statsd_address.len) return config->statsd_address.ptr;
    return url ? url : environment_get(environment, "DD_AGENT_HOST");
}

bool statsd_is_wanted(const struct config *config, char *const *environment)
{
    return address_of(config, environment) != NULL;
}

/* "unix:///path", or "host", "host:port", "::1", "[::1]:port", perhaps behind "udp://". */
static bool read_address(const char *text, const char *usual_port, char host[HTTP_HOST_MAX], uint16_t *port)
{
    const char *path = strstr(text, ":///");
    int64_t number = PORT;
    if (path && (strncmp(text, "unix:", 5) == 0 || strncmp(text, "unixgram:", 9) == 0))
        return snprintf(host, HTTP_HOST_MAX, "%s", path + 3) < HTTP_HOST_MAX;
    if (strncmp(text, "udp://", 6) == 0) text += 6;
    const char *colon = strrchr(text, ':');
    if (colon && (text[0] == '[' ? colon[-1] != ']' : colon != strchr(text, ':'))) colon = NULL;
    size_t len = colon ? (size_t)(colon - text) : strlen(text);
    if (colon) usual_port = colon + 1;
    if (len > 2 && text[0] == '[' && text[len - 1] == ']') text++, len -= 2;
    if (len == 0 || len >= HTTP_HOST_MAX) return false;
    snprintf(host, HTTP_HOST_MAX, "%.*s", (int)len, text);
    if (usual_port && !number_parse_i64(usual_port, strlen(usual_port), &number)) return false;
    *port = (uint16_t)number;
    return number > 0 && number <= UINT16_MAX && http_is_word(host) && !strpbrk(host, "/[]");
}

static void add_tag(struct http_text *text, const char *name, const char *value)
{
    if (text->len + strlen(name) + strlen(value) + 3 > text->room) return;
    http_print(text, "%s%s%s", text->len ? "," : "", name, value[0] ? ":" : "");
    for (const char *c = value; *c; c++) text->at[text->len++] = strchr(",|#", *c) ? '_' : *c;
    text->at[text->len] = 0;
}

static void write_tags(const struct push *push, char tags[TAGS_BYTES])
{
    struct identity all = push->identity;
    struct http_text text = {.at = tags, .room = TAGS_BYTES};
    char host[IDENTITY_TEXT_MAX];
    char *colon = strrchr(strcpy(host, push->instance), ':');
    *colon = 0;
    identity_add(&all, "redis_host", host);
    identity_add(&all, "redis_port", colon + 1);
    identity_add(&all, "dd.internal.entity_id", environment_get(push->host.environment, "DD_ENTITY_ID"));
    for (size_t i = 0; i < all.count; i++)
        if (i >= IDENTITY_OTHERS || all.tags[i].value[0]) add_tag(&text, all.tags[i].name, all.tags[i].value);
}

bool statsd_open(struct push *push, const struct config *config, char *error, size_t error_len)
{
    const char *address = address_of(config, push->host.environment);
    const char *said_by = config->statsd_address.len
                              ? "statsd-address"
                              : "DD_DOGSTATSD_URL, or DD_AGENT_HOST with DD_DOGSTATSD_PORT";
    char host[HTTP_HOST_MAX];
    uint16_t port = 0;
    int why = -ENOMEM;
    if (!read_address(
            address,
            config->statsd_address.len ? NULL : environment_get(push->host.environment, "DD_DOGSTATSD_PORT"),
            host, &port)) {
        snprintf(error, error_len,
                 "%s must be an address such as 127.0.0.1:8125 or unix:///var/run/datadog/dsd.socket",
                 said_by);
        return false;
    }
    struct statsd *s = push->statsd = calloc(1, sizeof *s);
    if (s) s->datagrams = io_datagrams_open(push->io, host, port, &why);
    if (!s || !s->datagrams) {
        snprintf(error, error_len, "Cannot send to %s: %s", said_by, strerror(-why));
        return false;
    }
    strcpy(s->host, host);
    s->port = port;
    s->datagram_bytes = port ? UDP_BYTES : UNIX_BYTES;
    write_tags(push, s->tags);
    push->ways[PUSH_STATSD].is_on = true;
    push_say(push, CONFIG_LOG_NOTICE, "Sending DogStatsD metrics to %s (set by %s)", address, said_by);
    return true;
}

void statsd_close(struct statsd *s)
{
    if (s->datagrams) io_datagrams_close(s->datagrams);
    buffer_free(&s->text);
    buffer_free(&s->lines);
    free(s);
}

/* ---- lines ---- */

static size_t line_count(const struct statsd *s)
{
    return buffer_len(&s->lines) / sizeof(struct line);
}

static void add_line(struct statsd *s, const char *head, const char *labels, struct line line)
{
    const char *const pieces[] = {head, "|#", labels, labels[0] ? "," : "", s->tags, "\n"};
    for (size_t i = 0; i < ARRAY_LEN(pieces); i++) buffer_append(&s->text, pieces[i], strlen(pieces[i]));
    line.end = (uint32_t)buffer_len(&s->text);
    if (!s->text.failed) buffer_append(&s->lines, &line, sizeof line);
}

static void add_value(struct statsd *s, const char *name, double value, const char *type, const char *labels,
                      struct line line)
{
    char head[256], number[NUMBER_DOUBLE_MAX];
    snprintf(head, sizeof head, "%s:%.*s|%s", name, (int)number_format_double(number, value), number, type);
    add_line(s, head, labels, line);
}

/* What a counter has grown by; NAN: there is no place for it (codes of errors come and go). */
static double increase(struct statsd *s, uint64_t key, struct line *line)
{
    key |= 1;
    for (uint64_t i = key >> 1; !line->total && i < (key >> 1) + TOTALS; i++) {
        struct total *total = &s->totals[i % TOTALS];
        if (!total->key) total->key = key;
        if (total->key == key) line->total = total;
    }
    if (!line->total) return NAN;
    if (line->value < line->total->sent) line->total->sent = line->value; /* CONFIG RESETSTAT */
    return line->value - line->total->sent;
}

static void add_bins(struct statsd *s, const char *name, const struct metric_series *series, uint64_t key,
                     const char *labels)
{
    for (unsigned i = 0; i < METRIC_BINS; i++) {
        struct line line = {.value = (double)series->bins[i]};
        double calls = series->bins[i] ? increase(s, hash_bytes(&i, sizeof i, key), &line) : 0;
        char type[NUMBER_DOUBLE_MAX + 4];
        if (!(calls > 0)) continue;
        snprintf(type, sizeof type, "d|@%.24f", (1 - 1e-12) / calls); /* its inverse may be rounded down */
        add_value(s, name, (double)METRIC_BIN_TOP_NS(i) * 0.75 / 1000, calls > 1 ? type : "d", labels,
                  line); /* its middle */
    }
}

static void add_series(struct push *push, const struct metric *metric, const struct metric_series *series)
{
    struct statsd *s = push->statsd;
    char labels[UDP_BYTES - TAGS_BYTES - 256];
    struct http_text text = HTTP_TEXT(labels);
    struct line line = {.value = series->value};
    if (metric->each == METRIC_EACH_DATABASE && series->index && !series->value) return; /* each is billed */
    for (int i = 0; i < series->label_count; i++)
        add_tag(&text, series->labels[i].datadog_name, series->labels[i].value);
    uint64_t key = hash_bytes(labels, text.len, (uint64_t)(metric - metrics));
    if (metric->type == METRIC_TYPE_HISTOGRAM) return add_bins(s, metric->datadog, series, key, labels);
    bool counts = metric->type == METRIC_TYPE_COUNTER && !metric->is_datadog_gauge;
    double value = counts ? increase(s, key, &line) : series->value;
    if (isfinite(value))
        add_value(s, metric->datadog, value, counts ? "c" : "g", labels, line);
    else
        push_dropped(push, PUSH_STATSD, 1);
}

static void give_up(struct push *push)
{
    struct statsd *s = push->statsd;
    if (s->next < line_count(s)) {
        push_dropped(push, PUSH_STATSD, line_count(s) - s->next);
        if (s->error)
            push_failed(push, PUSH_STATSD,
                        s->error == -EAGAIN         ? "the receiver is not reading"
                        : s->error == -EHOSTUNREACH ? "the host is unknown or unreachable"
                        : s->error == -EINPROGRESS  ? "the host name is still being resolved"
                                                    : strerror(-s->error));
    }
    buffer_clear(&s->text);
    buffer_clear(&s->lines);
    s->next = 0;
    s->next_us = s->refusals = 0;
}

static void seek_anew(struct push *push)
{
    struct statsd *s = push->statsd;
    int error;
    if (!s->seeks_us) s->seeks_us = push->now_us + SEEK_US;
    if (push->now_us < s->seeks_us || s->error) return;
    struct io_datagrams *fresh = io_datagrams_open(push->io, s->host, s->port, &error);
    if (!fresh) return;
    io_datagrams_close(s->datagrams);
    s->datagrams = fresh;
    s->seeks_us = 0;
}

void statsd_tell(struct push *push, const struct snapshot *snapshot)
{
    give_up(push);
    seek_anew(push);
    add_line(push->statsd, "_sc|redis.can_connect|0", "", (struct line){0});
    for (enum metric_id id = 0; id < METRIC_COUNT; id++) {
        struct metric_series series = {0};
        while (metrics[id].datadog && metric_next(snapshot, id, &series))
            add_series(push, &metrics[id], &series);
    }
}

/* ---- datagrams ---- */

static int send_one(struct push *push)
{
    struct statsd *s = push->statsd;
    const struct line *lines = (const struct line *)s->lines.begin;
    size_t from = s->next ? lines[s->next - 1].end : 0, end = s->next + 1;
    while (end < line_count(s) && lines[end].end - from <= s->datagram_bytes) end++;
    int error = io_datagrams_send(s->datagrams, s->text.begin + from, lines[end - 1].end - from);
    if (error) return error;
    push->ways[PUSH_STATSD].counts[PUSH_SENT] += end - s->next;
    for (; s->next < end; s->next++)
        if (lines[s->next].total) lines[s->next].total->sent = lines[s->next].value;
    if (end == line_count(s) && !s->refusals) push_sent(push, PUSH_STATSD, 0); /* a whole round */
    return 0;
}

int64_t statsd_step(struct push *push)
{
    struct statsd *s = push->statsd;
    if (s->next < line_count(s) && push->now_us >= s->next_us) {
        s->error = 0;
        for (int i = 0; i < BURST && s->next < line_count(s) && !s->error; i++) s->error = send_one(push);
        s->next_us = push->now_us + (s->error == -EAGAIN ? AWAY_US : PAUSE_US);
        s->refusals += s->error && s->error != -EAGAIN && s->error != -EINPROGRESS;
        if (s->refusals == REFUSALS || (push->ends_at_us && s->next_us >= push->ends_at_us)) give_up(push);
    }
    return s->next < line_count(s) ? s->next_us : INT64_MAX;
}
