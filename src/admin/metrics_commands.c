/* METRICS LIST and HISTORY: the flight recorder, read by the telemetry actor (docs/operate/inspecting.md).
 * Tests: test/blackbox/telemetry/metrics_test.py. */
#include <stdlib.h>

#include "telemetry/recorder.h"
#include "telemetry/telemetry.h"

#define FIRST_NAME 4 /* in the arguments */
#define NAMES_MAX  32
#define IDS_MAX    256

/* Several columns under one name. */
static const struct group {
    const char *name, *unit, *help;
    uint16_t first, count;
} groups[] = {
    {"latency", "",
     "Command latency histogram. The first bucket ends at 1.024 us, and each next bound is doubled.",
     RECORDER_LATENCY, METRIC_BINS},
    {"shard_busy_us", "us", "Busy time of each shard.", RECORDER_SHARD_BUSY_US, SHARDS_MAX},
    {"shard_commands", "", "Commands executed by each shard.", RECORDER_SHARD_COMMANDS, SHARDS_MAX},
};

static void describe(struct reply *reply, const char *name, bool counts, const char *unit, const char *help)
{
    const char *const words[] = {"name", name, "type", counts ? "counter" : "gauge",
                                 "unit", unit, "help", help};
    reply_map(reply, ARRAY_LEN(words) / 2);
    for (size_t i = 0; i < ARRAY_LEN(words); i++) reply_bulk_text(reply, words[i]);
}

void cmd_metrics_list(struct command_context *ctx)
{
    reply_array(ctx->reply, METRIC_COLUMNS + ARRAY_LEN(groups));
    for (const struct metric *m = metrics; m < metrics + METRIC_COUNT; m++)
        if (m->column >= 0) describe(ctx->reply, m->id, m->type == METRIC_TYPE_COUNTER, m->unit, m->help);
    for (size_t i = 0; i < ARRAY_LEN(groups); i++)
        describe(ctx->reply, groups[i].name, true, groups[i].unit, groups[i].help);
}

/* What is asked for: time, length, then the columns of each name. */
struct question {
    enum recorder_scale scale;
    int64_t since_ms;
    uint16_t ids[IDS_MAX], id_count;
    uint16_t name_count, widths[NAMES_MAX];
    const char *names[NAMES_MAX];
};

/* NULL: there is no such name. */
static const char *find(const struct command_context *ctx, int arg, uint16_t *first, uint16_t *count)
{
    for (size_t i = 0; i < ARRAY_LEN(groups); i++) {
        *first = groups[i].first;
        *count = groups[i].count;
        if (command_arg_is(ctx, arg, groups[i].name)) return groups[i].name;
    }
    *count = 1;
    for (*first = 0; *first < METRIC_COUNT; ++*first)
        if (metrics[*first].column >= 0 && command_arg_is(ctx, arg, metrics[*first].id))
            return metrics[*first].id;
    return NULL;
}

/* False: the client is told. */
static bool parse(struct command_context *ctx, struct question *q)
{
    *q = (struct question){.ids = {RECORDER_TIME_US, RECORDER_LENGTH_US}, .id_count = 2};
    q->scale = command_arg_is(ctx, 2, "minutes") ? RECORDER_MINUTES : RECORDER_SECONDS;
    if (q->scale == RECORDER_SECONDS && !command_arg_is(ctx, 2, "seconds")) {
        command_error_syntax(ctx);
        return false;
    }
    if (!command_arg_int(ctx, 3, &q->since_ms)) return false;
    if (q->since_ms < 0) q->since_ms += io_realtime_us(shard_io(ctx->shard)) / 1000;
    for (int arg = FIRST_NAME; arg < ctx->argc; arg++) {
        uint16_t first, count;
        const char *found = find(ctx, arg, &first, &count);
        if (!found) {
            struct slice name = ctx->argv[arg];
            int shown = name.len < COMMAND_WORD_SHOWN ? (int)name.len : COMMAND_WORD_SHOWN;
            reply_errorf(ctx->reply, "ERR unknown metric '%.*s'. See METRICS LIST", shown, name.ptr);
            return false;
        }
        if (q->name_count == NAMES_MAX || q->id_count + count > IDS_MAX) {
            reply_error(ctx->reply, "ERR too many metrics in one request");
            return false;
        }
        q->names[q->name_count] = found;
        q->widths[q->name_count++] = count;
        for (uint16_t i = 0; i < count; i++) q->ids[q->id_count++] = first + i;
    }
    return true;
}

/* Rows behind the newest one that is not later than asked. Who polls has only a few of them copied. */
static size_t count_rows(const struct recorder *recorder, const struct question *q)
{
    int64_t times_us[RECORDER_MINUTES_MAX];
    size_t count = recorder_copy(recorder, q->scale, q->ids, 1, ARRAY_LEN(times_us), times_us), later = 0;
    while (later < count && times_us[count - 1 - later] / 1000 > q->since_ms) later++;
    return later;
}

static void reply_cell(struct reply *reply, const int64_t *cell, uint16_t width)
{
    if (width > 1) {
        uint16_t known = 0;
        while (known < width && cell[known] != RECORDER_UNKNOWN) known++;
        reply_array(reply, known);
        for (uint16_t i = 0; i < known; i++) reply_integer(reply, cell[i]);
    } else if (*cell == RECORDER_UNKNOWN) {
        reply_null(reply);
    } else {
        reply_integer(reply, *cell);
    }
}

static void reply_rows(struct reply *reply, const struct question *q, const int64_t *cells, size_t rows)
{
    size_t column = 0;
    reply_map(reply, 2 + (uint64_t)q->name_count);
    for (; column < 2; column++) {
        reply_bulk_text(reply, column ? "length" : "time");
        reply_array(reply, rows);
        for (size_t row = 0; row < rows; row++)
            reply_integer(reply, cells[row * q->id_count + column] / 1000);
    }
    for (size_t i = 0; i < q->name_count; column += q->widths[i++]) {
        reply_bulk_text(reply, q->names[i]);
        reply_array(reply, rows);
        for (size_t row = 0; row < rows; row++)
            reply_cell(reply, &cells[row * q->id_count + column], q->widths[i]);
    }
}

static void tell_history(const struct node *node, int64_t now_us, const void *argument,
                         const struct scatter_part *parts, uint16_t count, struct reply *out)
{
    const struct recorder *recorder = node->telemetry->recorder;
    const struct question *q = argument;
    size_t rows = count_rows(recorder, q) + 1; /* one may come meanwhile */
    int64_t *cells = malloc(rows * q->id_count * sizeof *cells);
    out->failed = !cells;
    if (!cells) return;
    rows = recorder_copy(recorder, q->scale, q->ids, q->id_count, rows, cells);
    size_t old = rows && cells[0] / 1000 <= q->since_ms;
    reply_rows(out, q, cells + old * q->id_count, rows - old);
    free(cells);
}

void cmd_metrics_history(struct command_context *ctx)
{
    const struct telemetry *telemetry = shard_node(ctx->shard)->telemetry;
    struct question q;
    if (scatter_reply(ctx) || !parse(ctx, &q)) return;
    if (!telemetry || !telemetry->recorder) {
        reply_error(ctx->reply,
                    "ERR the flight recorder is disabled: the server was started with flight-recorder no");
        return;
    }
    void *sent = scatter_argument(ctx, sizeof q);
    if (sent) scatter_ask_and_conclude(ctx, NULL, tell_history, memcpy(sent, &q, sizeof q));
}
