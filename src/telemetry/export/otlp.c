/* OTLP over HTTP. Metrics, spans and lines have a *channel* each: a connection, and one request at a time.
 *
 *     spans.ended ─▶ waiting ─▶ gathered: written, as they come ─▶ body: being sent, or tried again
 *
 * As the protocol wants it, only 429, 502, 503, 504 and what got no answer are tried again, after a pause
 * that doubles or is told by Retry-After; other answers drop the request. Metrics are totals: newer ones take
 * the place of those that have not gone. While `gathered` is full spans stay `waiting`, within their bound.
 *
 * With delta temporality a request is never replaced. It is repeated byte for byte, so that a receiver which
 * already has it can tell; if it is refused for good, its increases go into the next one (deltas.h).
 * Tests: test/blackbox/telemetry/otlp_answers_test.py.
 */
#include "telemetry/export/push_internal.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/environment.h"
#include "base/number.h"
#include "base/prng.h"
#include "command/command.h"
#include "http/client.h"
#include "telemetry/snapshot.h"

#define REQUEST_BYTES  (512u << 10) /* about; of spans and lines */
#define GATHER_US      1000000
#define LOOK_US        50000 /* for spans, while many may come */
#define SILENCE_US     10000000
#define PAUSE_FIRST_US 250000
#define PAUSE_MAX_US   8000000
#define TOLD_PAUSE_S   300 /* at most */
#define ANSWER_BYTES   65536
#define HEADERS_BYTES  4096
#define NOTABLE_US     1000000  /* between two lines about slow commands */
#define WARNING_US     60000000 /* between two lines with a receiver's warning */
#define QUOTED_BYTES   200      /* of a receiver's message */

struct batch {
    struct buffer bytes;
    size_t head;
    uint32_t count;
    int64_t due_us;
};

struct channel {
    struct http_client client;
    struct letter *waiting, **waiting_end;
    struct batch gathered, body;
    bool is_out;
    bool may_have_arrived; /* `body`, by a try whose outcome is unknown */
    int64_t pause_us, again_us, warns_at_us;
};

struct otlp {
    struct http_url url;
    struct http_trust *tls;
    char headers[HEADERS_BYTES]; /* may be secret */
    struct prng prng;
    int64_t told_us; /* wall clock: metrics, last */
    struct otlp_row rows[METRIC_COUNT];
    double commands;       /* their total then */
    struct deltas *deltas; /* NULL: metrics are cumulative */
    int64_t notable_us;
    struct channel channels[PUSH_WAYS]; /* but PUSH_STATSD */
};

static const struct {
    const char *path, *variable;
} signals[PUSH_WAYS] = {[PUSH_METRICS] = {"metrics", "OTEL_METRICS_EXPORTER"},
                        [PUSH_SPANS] = {"traces", "OTEL_TRACES_EXPORTER"},
                        [PUSH_LINES] = {"logs", "OTEL_LOGS_EXPORTER"}};

#define EACH_WAY(way) for (enum push_way way = PUSH_METRICS; way < PUSH_WAYS; way++)

/* ---- life ---- */

static bool read_headers(struct otlp *o, const char *list)
{
    struct http_text text = HTTP_TEXT(o->headers);
    char name[128], value[HEADERS_BYTES];
    while (identity_next_pair(&list, name, sizeof name, value, sizeof value)) {
        if (!http_is_word(name) || strchr(name, ':') || !value[0] || strpbrk(value, "\r\n")) return false;
        http_print(&text, "%s: %s\r\n", name, value);
    }
    return !text.is_cut;
}

/* "lowmemory" asks for deltas of what a program counts itself, which is how weft gets its counters. As the
 * specification says, an unknown value is ignored with a warning. False: no memory. */
static bool choose_temporality(struct push *push)
{
    static const char variable[] = "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE";
    const char *wanted = environment_get(push->host.environment, variable);
    if (!wanted || strcasecmp(wanted, "cumulative") == 0) return true;
    if (strcasecmp(wanted, "delta") == 0 || strcasecmp(wanted, "lowmemory") == 0) {
        push->otlp->deltas = deltas_create(push->otlp->told_us);
        return push->otlp->deltas != NULL;
    }
    push_say(push, CONFIG_LOG_WARNING,
             "%s is '%.40s', not cumulative, delta or lowmemory: metrics are sent as cumulative", variable,
             wanted);
    return true;
}

bool otlp_open(struct push *push, const struct config *config, char *error, size_t error_len)
{
    char *const *environment = push->host.environment;
    char why[TLS_ERROR_MAX];
    struct otlp *o = push->otlp = calloc(1, sizeof *o);
    if (!o) return false;
    if (!http_url_parse(config->otlp_endpoint.ptr, &o->url) || strchr(o->url.path, '?')) {
        snprintf(error, error_len,
                 "otlp-endpoint must be a URL such as http://127.0.0.1:4318 or https://host/path");
        return false;
    }
    if (!read_headers(o, environment_get(environment, "OTEL_EXPORTER_OTLP_HEADERS"))) {
        snprintf(error, error_len,
                 "OTEL_EXPORTER_OTLP_HEADERS must be a list such as api-key=secret,other=a%%20b");
        return false;
    }
    const char *authority = environment_get(environment, "OTEL_EXPORTER_OTLP_CERTIFICATE");
    if (o->url.tls && !(o->tls = http_trust_create(push->io, authority, environment, why))) {
        snprintf(error, error_len, "otlp-endpoint: %s", why);
        return false;
    }
    for (size_t len = strlen(o->url.path); len && o->url.path[len - 1] == '/';) o->url.path[--len] = 0;
    prng_seed(&o->prng, push->spans.secret);
    o->told_us = io_realtime_us(push->io);
    for (enum metric_id id = 0; id < METRIC_COUNT; id++) o->rows[id].since_us = o->told_us;
    if (!choose_temporality(push)) return false;
    EACH_WAY(way)
    {
        const char *exporter = environment_get(environment, signals[way].variable);
        push->ways[way].is_on = !exporter || strcmp(exporter, "none") != 0;
        o->channels[way].client.io = push->io;
    }
    push_say(push, CONFIG_LOG_NOTICE, "Sending telemetry to %s over OTLP", config->otlp_endpoint.ptr);
    return true;
}

static void free_spans(struct letter *letter)
{
    for (struct letter *next; letter; letter = next) {
        next = letter->next;
        span_free((struct span *)letter);
    }
}

void otlp_close(struct push *push)
{
    struct otlp *o = push->otlp;
    free_spans(inbox_take(&push->spans.ended));
    EACH_WAY(way)
    {
        struct channel *c = &o->channels[way];
        free_spans(c->waiting);
        http_free(&c->client);
        buffer_free(&c->gathered.bytes);
        buffer_free(&c->body.bytes);
    }
    deltas_destroy(o->deltas);
    http_trust_destroy(o->tls);
    free(o);
}

/* ---- gathering ---- */

static void empty(struct batch *batch)
{
    buffer_clear(&batch->bytes);
    batch->count = 0;
}

static void drop(struct push *push, enum push_way way, struct batch *batch)
{
    push_dropped(push, way, batch->count);
    empty(batch);
}

static bool has_deltas(const struct push *push, enum push_way way)
{
    return way == PUSH_METRICS && push->otlp->deltas;
}

/* The request will not be sent again. Unless the receiver may have it, its increases go into the next one;
 * what is gathered lacks them, and is written anew. */
static void give_up_body(struct push *push, enum push_way way)
{
    struct channel *c = &push->otlp->channels[way];
    drop(push, way, &c->body);
    if (!has_deltas(push, way) || c->may_have_arrived) return;
    deltas_recall(push->otlp->deltas);
    drop(push, way, &c->gathered);
}

static void begin_batch(struct push *push, struct batch *batch, int64_t wait_us)
{
    buffer_clear(&batch->bytes);
    batch->head = otlp_write_head(&batch->bytes, &push->identity, push->instance);
    batch->due_us = push->now_us + wait_us;
}

/* CONFIG RESETSTAT leaves some counters alone. */
static void note_reset(struct otlp *o, const struct snapshot *snapshot)
{
    for (enum metric_id id = 0; id < METRIC_COUNT; id++) {
        struct metric_series series = {0};
        double sum = 0;
        while (metric_next(snapshot, id, &series)) sum += series.value;
        if (sum < o->rows[id].sum) o->rows[id].since_us = o->told_us;
    }
}

static void observe_totals(struct push *push, const struct snapshot *snapshot, bool was_reset)
{
    deltas_begin_round(push->otlp->deltas, snapshot->now_us, was_reset);
    for (enum metric_id id = 0; id < METRIC_COUNT; id++) {
        struct metric_series series = {0};
        if (!metrics[id].prometheus || metrics[id].type == METRIC_TYPE_GAUGE) continue;
        while (metric_next(snapshot, id, &series))
            if (!deltas_observe(push->otlp->deltas, id, &series)) push_dropped(push, PUSH_METRICS, 1);
    }
}

void otlp_tell(struct push *push, const struct snapshot *snapshot)
{
    struct otlp *o = push->otlp;
    struct channel *c = &o->channels[PUSH_METRICS];
    if (!push->ways[PUSH_METRICS].is_on) return;
    double commands = metric_value(snapshot, METRIC_COMMANDS);
    if (o->deltas)
        observe_totals(push, snapshot, commands < o->commands);
    else if (commands < o->commands)
        note_reset(o, snapshot);
    o->commands = commands;
    o->told_us = snapshot->now_us;
    drop(push, PUSH_METRICS, &c->gathered);
    begin_batch(push, &c->gathered, 0);
    c->gathered.count = otlp_write_metrics(&c->gathered.bytes, snapshot, o->rows, o->deltas);
}

/* So that who reads the log finds the trace. */
static void tell_of_notable(struct push *push, const struct span *span)
{
    char parts[256], mention[SPAN_MENTION_LEN + 1];
    struct http_text text = HTTP_TEXT(parts);
    if (push->now_us < push->otlp->notable_us) return;
    push->otlp->notable_us = push->now_us + NOTABLE_US;
    for (const struct span_part *part = span->parts; part < span->parts + span->part_count; part++)
        http_print(&text, "%s %.*s %.1f", text.len ? "," : "", (int)part->name.len, part->name.ptr,
                   (double)(part->ended_us - part->began_us) / 1000);
    push_say(push, CONFIG_LOG_NOTICE, "A traced %.*s took %.1f ms:%s%s", (int)span->name.len, span->name.ptr,
             (double)(span->ended_us - span->began_us) / 1000, parts, span_mention(span, mention));
}

static void sort_in(struct push *push)
{
    for (struct letter *letter = inbox_take(&push->spans.ended), *next; letter; letter = next) {
        struct channel *c = &push->otlp->channels[letter->kind == SPAN_LINE ? PUSH_LINES : PUSH_SPANS];
        next = letter->next;
        letter->next = NULL;
        *(c->waiting ? c->waiting_end : &c->waiting) = letter;
        c->waiting_end = &letter->next;
        if (((struct span *)letter)->is_notable) tell_of_notable(push, (struct span *)letter);
    }
}

static void gather(struct push *push, struct channel *c)
{
    struct batch *batch = &c->gathered;
    if (!c->waiting) return;
    int64_t clock_us = io_realtime_us(push->io) - io_monotonic_us(push->io);
    if (!batch->count) begin_batch(push, batch, GATHER_US);
    for (; c->waiting && buffer_len(&batch->bytes) < REQUEST_BYTES; batch->count++) {
        struct span *span = (struct span *)c->waiting;
        c->waiting = c->waiting->next;
        (span->letter.kind == SPAN_LINE ? otlp_write_line : otlp_write_span)(&batch->bytes, span, clock_us);
        span_free(span);
    }
    if (c->waiting) batch->due_us = 0;
}

/* ---- sending ---- */

static void send_body(struct push *push, enum push_way way)
{
    struct otlp *o = push->otlp;
    struct channel *c = &o->channels[way];
    char head[HEADERS_BYTES + HTTP_PATH_MAX + HTTP_HOST_MAX + 256];
    struct http_text text = HTTP_TEXT(head);
    http_print(&text, "POST %s/v1/%s HTTP/1.1\r\nhost: ", o->url.path, signals[way].path);
    http_print_host(&text, &o->url);
    http_print(&text, "\r\ncontent-type: application/x-protobuf\r\nuser-agent: weft/%s\r\n%s", WEFT_VERSION,
               o->headers);
    c->is_out = true;
    http_begin(&c->client, &(struct http_request){&o->url, o->tls, head, c->body.bytes.begin,
                                                  buffer_len(&c->body.bytes), ANSWER_BYTES, SILENCE_US});
}

static void pause_channel(struct push *push, struct channel *c, const char *told)
{
    int64_t told_s = 0, date_s = http_date_s(told);
    if (date_s >= 0) told_s = date_s - io_realtime_us(push->io) / 1000000;
    if (told) number_parse_i64(told, strlen(told), &told_s);
    told_s = told_s < 0 ? 0 : told_s > TOLD_PAUSE_S ? TOLD_PAUSE_S : told_s;
    c->pause_us = !c->pause_us ? PAUSE_FIRST_US : c->pause_us < PAUSE_MAX_US ? 2 * c->pause_us : PAUSE_MAX_US;
    c->again_us = push->now_us + told_s * 1000000 + c->pause_us -
                  (int64_t)prng_below(&push->otlp->prng, (uint64_t)c->pause_us / 2);
}

static int quoted_len(struct slice text)
{
    return (int)(text.len < QUOTED_BYTES ? text.len : QUOTED_BYTES);
}

static void report_warning(struct push *push, enum push_way way, struct slice warning)
{
    struct channel *c = &push->otlp->channels[way];
    if (push->now_us < c->warns_at_us) return;
    c->warns_at_us = push->now_us + WARNING_US;
    push_say(push, CONFIG_LOG_WARNING, "The receiver at otlp-endpoint accepted %s with a warning: %.*s",
             signals[way].path, quoted_len(warning), warning.ptr);
}

static void take_success(struct push *push, enum push_way way, const struct http_answer *answer)
{
    struct channel *c = &push->otlp->channels[way];
    struct slice said;
    char why[256];
    uint64_t rejected = otlp_read_rejected((struct slice){answer->body, answer->body_len}, &said);
    if (rejected > c->body.count) rejected = c->body.count;
    if (rejected) {
        snprintf(why, sizeof why, "the receiver rejected part of the data (%.*s)", quoted_len(said),
                 said.ptr);
        push_failed(push, way, why);
        push_dropped(push, way, rejected);
        push->ways[way].counts[PUSH_SENT] += c->body.count - rejected;
    } else {
        push_sent(push, way, c->body.count);
        if (said.len) report_warning(push, way, said);
    }
    empty(&c->body);
    c->pause_us = 0;
}

/* The protocol asks for a Status, but proxies and some receivers answer in plain text. */
static struct slice reason_of(const struct http_answer *answer)
{
    if (answer->error) return (struct slice){answer->why, strlen(answer->why)};
    const char *type = http_field(answer, "content-type");
    if (type && strncasecmp(type, "text/plain", strlen("text/plain")) == 0)
        return (struct slice){answer->body, strcspn(answer->body, "\r\n")};
    return otlp_read_status((struct slice){answer->body, answer->body_len});
}

static void report_refusal(struct push *push, enum push_way way, const struct http_answer *answer)
{
    char why[560];
    struct http_text text = HTTP_TEXT(why);
    const struct slice reason = reason_of(answer);
    http_print(&text, "HTTP %d from %.200s/v1/%s", answer->status, push->otlp->url.path, signals[way].path);
    if (reason.len) http_print(&text, ": %.*s", quoted_len(reason), reason.ptr);
    if (answer->status == 404 || answer->status == 405)
        http_print(&text, " (check the path; if the receiver does not accept %s, set %s=none)",
                   signals[way].path, signals[way].variable);
    push_failed(push, way, why);
}

/* A status counts even if the body was cut short. A response that is too large or malformed would be so
 * again. */
static bool is_retryable(const struct http_answer *answer)
{
    const int status = answer->status;
    if (answer->error == -EFBIG || answer->error == -EBADMSG) return false;
    return status < 200 || status == 429 || (status >= 502 && status <= 504);
}

static void take_answer(struct push *push, enum push_way way, const struct http_answer *answer)
{
    struct channel *c = &push->otlp->channels[way];
    const int status = answer->status;
    const bool is_refusal = status >= 300;
    c->is_out = false;
    if (is_refusal)
        report_refusal(push, way, answer);
    else if (answer->error)
        push_failed(push, way, answer->why);
    else
        return take_success(push, way, answer);
    pause_channel(push, c, is_refusal ? http_field(answer, "retry-after") : NULL);
    c->may_have_arrived |= is_refusal ? status == 502 || status == 504 : answer->was_sent;
    if (!is_retryable(answer)) give_up_body(push, way);
}

/* When it has something to do again. */
static int64_t step_channel(struct push *push, enum push_way way)
{
    struct channel *c = &push->otlp->channels[way];
    const struct http_answer *answer = http_answer(&c->client);
    if (answer) take_answer(push, way, answer);
    gather(push, c);
    if (c->is_out) return http_deadline_us(&c->client);
    if (way == PUSH_METRICS && !has_deltas(push, way) && c->gathered.count) drop(push, way, &c->body);
    if (!c->body.count && c->gathered.count && (push->now_us >= c->gathered.due_us || push->ends_at_us)) {
        struct batch spare = c->body;
        c->body = c->gathered;
        c->gathered = spare;
        c->may_have_arrived = false;
        if (has_deltas(push, way)) deltas_post(push->otlp->deltas);
        otlp_write_end(&c->body.bytes, c->body.head);
        if (c->body.bytes.failed) give_up_body(push, way);
    }
    if (!c->body.count) return c->gathered.count ? c->gathered.due_us : c->waiting ? 0 : INT64_MAX;
    if (push->now_us < c->again_us) return push->ends_at_us ? INT64_MAX : c->again_us;
    send_body(push, way);
    return http_deadline_us(&c->client);
}

bool otlp_take(struct push *push, const struct io_completion *done)
{
    EACH_WAY(way)
    {
        if (done->user != &push->otlp->channels[way].client) continue;
        http_take(done->user, done);
        return true;
    }
    return false;
}

static int64_t hang_up(struct push *push)
{
    bool is_closed = true;
    EACH_WAY(way)
    {
        http_hang_up(&push->otlp->channels[way].client);
        is_closed &= http_is_closed(&push->otlp->channels[way].client);
    }
    return is_closed ? INT64_MAX : push->now_us + LOOK_US;
}

int64_t otlp_step(struct push *push)
{
    if (push->ends_at_us && push->now_us >= push->ends_at_us) return hang_up(push);
    bool are_coming = spans_are_on(&push->spans) || !inbox_is_empty(&push->spans.ended);
    int64_t due_us = are_coming && !push->ends_at_us ? push->now_us + LOOK_US : INT64_MAX;
    sort_in(push);
    EACH_WAY(way)
    {
        int64_t its_us = step_channel(push, way);
        if (its_us < due_us) due_us = its_us;
    }
    if (!push->ends_at_us) return due_us;
    if (due_us != INT64_MAX) return due_us < push->ends_at_us ? due_us : push->ends_at_us;
    push->ends_at_us = push->now_us;
    return hang_up(push);
}
