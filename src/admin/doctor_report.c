/* DOCTOR REPORT: one text for a bug report (docs/operate/troubleshooting.md).
 *
 * It is made of numbers and of weft's own words. No byte of it comes from a client, nor from a directive that
 * takes free text: so a directive or metric that is added later cannot bring a secret in.
 * Tests: test/blackbox/telemetry/doctor_test.py. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/moment.h"
#include "config/config_public.h"
#include "telemetry/doctor_case.h"
#include "telemetry/recorder.h"
#include "telemetry/telemetry.h"

static void write_head(const struct examination *e, const struct node *node, struct buffer *out)
{
    char moment[MOMENT_TEXT_MAX];
    examination_print(out,
                      "# weft %s: DOCTOR REPORT\nThis report contains no keys, values, names, addresses, "
                      "paths or secrets.\n",
                      WEFT_VERSION);
    examination_print(out, "time: %s\nup: %s\nsystem: %s\nio: %s\ncompiler: %d.%d.%d\nmemory: %" PRId64 "\n",
                      moment_write((e->zero_us + e->c.now_us) / 1000, moment),
                      doctor_time(e->c.now_us - node->started_monotonic_us).text, node->os, node->io_name,
                      node->compiler[0], node->compiler[1], node->compiler[2], node->memory_total);
}

static void write_directive(void *out, const char *name, const char *value)
{
    examination_print(out, "%s %s\n", name, value ? value : "(redacted)");
}

static void write_commands(const struct examination *e, struct buffer *out)
{
    const struct doctor_case *c = &e->c;
    examination_print(out, "\n# Commands: calls, errors, microseconds\n");
    for (uint16_t id = 0; id < command_count(); id++) {
        const struct command_sums *sums = &e->commands[id];
        if (!sums->calls && !sums->failed) continue;
        examination_print(out, "%s %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", command_at(id)->full_name,
                          sums->calls, sums->failed, sums->ns / 1000);
    }
    examination_print(out, "\n# Slow commands: microseconds, seconds ago\n");
    for (const struct doctor_slow_command *slow = c->slow; slow < c->slow + c->slow_count; slow++)
        examination_print(out, "%s %" PRId64 " %" PRId64 "\n", slow->command, slow->took_us,
                          (c->now_us - slow->ended_us) / 1000000);
    examination_print(out, "\n# Keys of 100 kB or more, as reported by each shard: type, bytes, elements\n");
    for (const struct doctor_big_key *key = c->big_keys; key < c->big_keys + c->big_key_count; key++)
        if (key->bytes >= 100000)
            examination_print(out, "%s %" PRIu64 " %" PRIu64 "\n", key->type, key->bytes, key->elements);
}

/* ---- the recorder ---- */

static void write_name(uint16_t id, struct buffer *out)
{
    if (id == RECORDER_LENGTH_US)
        examination_print(out, "length_us:");
    else if (id == RECORDER_TIME_US)
        examination_print(out, "time_us:");
    else if (id >= RECORDER_SHARD_BUSY_US)
        examination_print(out, "shard_%d_busy_us:", id - RECORDER_SHARD_BUSY_US);
    else if (id >= RECORDER_LATENCY)
        examination_print(out, "commands_below_%" PRIu64 "_ns:", METRIC_BIN_TOP_NS(id - RECORDER_LATENCY));
    else
        examination_print(out, "%s:", metrics[id].id);
}

static void write_number(struct buffer *out, char before, int64_t number)
{
    char text[1 + NUMBER_I64_MAX + 1] = {before, '-'};
    buffer_append(out, text, 1 + (number == RECORDER_UNKNOWN ? 1 : number_format_i64(text + 1, number)));
}

/* Nothing, if it was 0 or not known all the time. */
static void write_column(uint16_t id, const int64_t *figures, size_t step, size_t rows, struct buffer *out)
{
    size_t row = 0;
    while (row < rows && (figures[row * step] == 0 || figures[row * step] == RECORDER_UNKNOWN)) row++;
    if (row == rows) return;
    write_name(id, out);
    for (size_t first = 0; first < rows; first = row) {
        for (row = first; row < rows && figures[row * step] == figures[first * step];) row++;
        write_number(out, ' ', figures[first * step]);
        if (row - first > 1) write_number(out, '*', (int64_t)(row - first));
    }
    BUFFER_APPEND_LITERAL(out, "\n");
}

static void write_recorder(const struct node *node, enum recorder_scale scale, struct buffer *out)
{
    uint16_t ids[RECORDER_IDS] = {RECORDER_TIME_US, RECORDER_LENGTH_US};
    size_t count = 2, rows = scale == RECORDER_SECONDS ? RECORDER_SECONDS_MAX : RECORDER_MINUTES_MAX;
    for (uint16_t id = 0; id < METRIC_COUNT; id++)
        if (metrics[id].column >= 0) ids[count++] = id;
    for (uint16_t id = RECORDER_LATENCY; id < RECORDER_SHARD_BUSY_US + atomic_load(&node->shard_count); id++)
        ids[count++] = id;
    int64_t *figures = malloc(count * rows * sizeof *figures);
    if (!figures) {
        out->failed = true;
        return;
    }
    rows = recorder_copy(node->telemetry->recorder, scale, ids, count, rows, figures);
    examination_print(out,
                      "\n# The last %zu %s, oldest first. Counters show their increase. 7*3 means 7 7 7, and "
                      "- means unknown\n",
                      rows, scale == RECORDER_SECONDS ? "seconds" : "minutes");
    for (size_t i = 0; i < count; i++) write_column(ids[i], figures + i, count, rows, out);
    free(figures);
}

static void reply_report(const struct examination *e, struct reply *out)
{
    const struct node *node = e->node;
    struct buffer text;
    buffer_init(&text);
    write_head(e, node, &text);
    examination_print(&text, "\n# Findings\n");
    examination_write(e, &text);
    examination_print(&text, "\n# Directives changed from their defaults\n");
    buffer_append(&text, e->note.ptr, e->note.len);
    write_commands(e, &text);
    write_recorder(node, RECORDER_SECONDS, &text);
    write_recorder(node, RECORDER_MINUTES, &text);
    examination_reply_text(out, &text);
}

/* The directives are written here: the actor's copy of them may be a second old. */
void cmd_doctor_report(struct command_context *ctx)
{
    if (scatter_reply(ctx)) return;
    struct buffer directives;
    buffer_init(&directives);
    config_tell_public(ctx->config, write_directive, &directives);
    if (!directives.failed)
        examination_ask(ctx, false, (struct slice){directives.begin, buffer_len(&directives)}, reply_report);
    else
        command_out_of_memory(ctx);
    buffer_free(&directives);
}
