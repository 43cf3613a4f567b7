/* See trace.h. */
#include "shard/meter/trace.h"

#include "base/span.h"
#include "command/redact.h"
#include "shard/meter/way.h"

#define FOLLOW_US   2000000 /* a reply, at most */
#define QUERY_BYTES 512     /* of db.query.text */
#define WORD_BYTES  128     /* of each argument in it */

/* It stands in its span's text. */
struct trace {
    struct way way;
    struct span *span;
    int64_t asked_us; /* it has waited as it was told to, since then; 0: it has not */
    int64_t began_us;
    uint32_t errors; /* of the session's replies, before */
};
_Static_assert(sizeof(struct span_ids) == sizeof((struct session *)0)->trace_parent, "it is kept there");

void trace_configure(struct shard *shard)
{
    struct spans *spans = shard->node->spans;
    if (spans) atomic_store(&spans->share, (uint64_t)(shard->config.trace_sample * (double)SPANS_ALL));
    shard->trace_in = spans_next_sample(spans);
}

void trace_pick(struct shard *shard)
{
    for (int64_t gap = 1; gap && shard->trace_in <= 0;) {
        struct request *request = &shard->requests[(int64_t)shard->request_count - 1 + shard->trace_in];
        request->sampled = true;
        request->session->flags |= SESSION_TRACED;
        gap = spans_next_sample(shard->node->spans); /* 0: another shard has just switched it off */
        shard->trace_in = gap ? shard->trace_in + gap : 0;
    }
}

void cmd_client_trace(struct command_context *ctx)
{
    struct span_ids ids;
    bool is_sampled;
    if (!span_read_traceparent(ctx->argv[2], &ids, &is_sampled))
        return reply_error(ctx->reply,
                           "ERR Invalid traceparent. Expected 00-<32 hex digits>-<16 hex digits>-01");
    if (!is_sampled || !ctx->shard->node->spans) ids = (struct span_ids){0};
    memcpy(ctx->session->trace_parent, &ids, sizeof ids);
    if (trace_has_parent(ctx->session)) ctx->session->flags |= SESSION_TRACED;
    reply_ok(ctx->reply);
}

/* ---- the last try ---- */

/* A transaction is its EXEC. */
static bool is_left_out(const struct session *session, const struct command *command)
{
    return command->handler == cmd_client_trace || command->handler == cmd_multi ||
           (session->in_multi && !(command->flags & COMMAND_UNQUEUED));
}

/* A session's requests of one round follow each other. */
static void lower_flag(const struct shard *shard, const struct request *request)
{
    struct session *session = request->session;
    while (++request < shard->requests + shard->request_count && request->session == session)
        if (request->sampled) return;
    if (!trace_has_parent(session)) session->flags &= ~SESSION_TRACED;
}

void trace_before(struct shard *shard, const struct request *request)
{
    struct session *session = request->session;
    if (request->command && is_left_out(session, request->command)) return;
    uint16_t room = sizeof(struct trace) + (shard->config.telemetry_keys ? QUERY_BYTES : 0);
    struct span *span =
        request->command ? span_begin(shard->node->spans, SPAN_SERVER, SLICE(""), 0, room) : NULL;
    if (!span) {
        memset(session->trace_parent, 0, sizeof session->trace_parent);
        lower_flag(shard, request);
        return;
    }
    struct trace *trace = (struct trace *)span->text;
    span->text_len = sizeof *trace;
    trace->span = span;
    trace->errors = session->out.errors;
    trace->asked_us = session->flags & SESSION_WAITED ? session->way.received_us : 0;
    trace->began_us = eval_is_under_way(shard, session) ? eval_began_us(shard) : io_monotonic_us(shard->io);
    shard->trace = trace;
    shard->traces = true;
}

/* "CLIENT LIST". */
static struct slice keep_name(struct span *span, const struct command *command)
{
    char *name = span->text + span->text_len;
    size_t len = 0;
    for (const char *c = command->full_name; *c; c++)
        name[len++] = *c == '|' ? ' ' : *c >= 'a' ? (char)(*c - 'a' + 'A') : *c;
    span->text_len += (uint16_t)len;
    return (struct slice){name, len};
}

/* Without its port, and without brackets. */
static struct slice host_of(const struct session *session)
{
    const char *host = session->address, *end = strrchr(host, ':');
    size_t brackets = host[0] == '[';
    return (struct slice){host + brackets, end ? (size_t)(end - host) - 2 * brackets : 0};
}

/* Its code only, and none that a script has made of data. */
static void tell_error(struct span *span, const struct reply *reply)
{
    struct slice code = reply->error_offset < reply_len(reply) ? reply_error_code(reply) : SLICE("");
    size_t len = 0;
    while (len < code.len && len < 16 && code.ptr[len] >= 'A' && code.ptr[len] <= 'Z') len++;
    span->failure = len && len == code.len ? span_keep(span, code, false) : SLICE("ERR");
    span_text(span, SLICE("error.type"), span->failure);
}

static void tell_words(struct span *span, const struct command *command, const struct slice *argv, int argc)
{
    struct slice all = span_keep(span, span->name, false);
    for (int i = command->container ? 2 : 1; i < argc && all.len < QUERY_BYTES; i++) {
        struct slice word = command_arg_is_secret(command, argv, argc, i) ? SLICE(COMMAND_REDACTED) : argv[i];
        if (word.len > WORD_BYTES) word.len = WORD_BYTES;
        all.len += span_keep(span, SLICE(" "), true).len;
        all.len += span_keep(span, word, true).len;
    }
    span_text(span, SLICE("db.query.text"), all);
}

static inline void add_part(struct span *span, struct slice name, int64_t us, bool also_if_none)
{
    if (us <= 0 && !also_if_none) return;
    span_part(span, name, span->ended_us, span->ended_us + (us > 0 ? us : 0));
    span->ended_us = span->parts[span->part_count - 1].ended_us;
}

static void ends(struct shard *shard, struct way *way)
{
    const struct trace *trace = (struct trace *)way;
    const struct way_times times = way_times(way);
    struct span *span = trace->span;
    span->began_us = span->ended_us = trace->asked_us ? trace->asked_us : way->received_us;
    add_part(span, SLICE("blocked"), way->received_us - span->began_us, false);
    add_part(span, SLICE("input"), times.input_us, false);
    add_part(span, SLICE("partition"), times.partition_us, false);
    add_part(span, SLICE("run"), times.run_us, true);
    add_part(span, SLICE("sync"), times.sync_us, false);
    add_part(span, SLICE("output"), times.output_us, false);
    int64_t slow_us = shard->config.slowlog_log_slower_than_us;
    span->is_notable = slow_us >= 0 && span->ended_us - way->received_us >= slow_us;
    span_end(span, span->ended_us);
}

void trace_give_up(struct shard *shard, struct session *session)
{
    int64_t now_us = shard->now_monotonic_us;
    for (struct way *way = session->way.open, *next; way; way = next) {
        next = way->next;
        if (way->ends != ends || now_us - way->ran_us < FOLLOW_US) continue;
        way_drop(way);
        if (!way->released_us) {
            way->released_us = now_us;
            way->held_us = session->way.held_us && !session->sending ? way->ran_us : now_us;
        }
        way->sent_us = now_us;
        span_number(((struct trace *)way)->span, SLICE("weft.unsent"), 1);
        ends(shard, way);
    }
}

void trace_after(struct shard *shard, const struct request *request, bool is_done)
{
    struct trace *trace = shard->trace;
    struct session *session = request->session;
    struct span *span = trace->span;
    char db[NUMBER_I64_MAX];
    shard->traces = false;
    if (!is_done) return span_free(span);
    int64_t ran_us = io_monotonic_us(shard->io);
    if (trace_has_parent(session)) {
        memcpy(span->ids.trace, session->trace_parent, sizeof span->ids.trace);
        memcpy(span->parent, session->trace_parent + sizeof span->ids.trace, sizeof span->parent);
        memset(session->trace_parent, 0, sizeof session->trace_parent);
    }
    lower_flag(shard, request);
    span->name = keep_name(span, request->command);
    span_text(span, SLICE("db.system.name"), SLICE("redis"));
    span_text(span, SLICE("db.operation.name"), span->name);
    span_text(span, SLICE("db.namespace"),
              session->db < 10
                  ? (struct slice){&"0123456789"[session->db], 1}
                  : span_keep(span, (struct slice){db, number_format_i64(db, session->db)}, false));
    span_number(span, SLICE("weft.client.id"), (int64_t)session->id);
    span_number(span, SLICE("weft.shard"), shard->index);
    if (session->out.errors != trace->errors) tell_error(span, &session->out);
    span_text(span, SLICE("client.address"),
              span_keep(span, host_of(session), session->flags & SESSION_UNIX));
    if (span->text_room >
        SPAN_TEXT_BYTES + sizeof *trace) /* `telemetry-keys`, as it was before the command */
        tell_words(span, request->command, shard->args.items + request->args_at, (int)request->argc);
    trace->way.ends = ends;
    way_follow(shard, session, &trace->way, trace->began_us, ran_us);
}
