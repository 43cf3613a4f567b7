/* The command logs of a shard; see slowlog.h.
 * Tests: test/blackbox/commands/server_commands_test.py, top_test.py. */
#include "shard/meter/slowlog.h"

#include <stdio.h>
#include <stdlib.h>
#include "command/redact.h"
#include "shard/rows.h"

#define ARGS_MAX    32
#define ARG_LEN_MAX 128

/* ---- building an entry ---- */

static void put_argument(struct reply *out, const struct command *command, const struct slice *argv, int argc,
                         int i)
{
    char text[ARG_LEN_MAX + 48];
    if (argc > ARGS_MAX && i == ARGS_MAX - 1) {
        int n = snprintf(text, sizeof text, "... (%d more arguments)", argc - ARGS_MAX + 1);
        reply_bulk(out, text, (size_t)n);
    } else if (command_arg_is_secret(command, argv, argc, i)) {
        reply_bulk_text(out, COMMAND_REDACTED);
    } else if (argv[i].len > ARG_LEN_MAX) {
        memcpy(text, argv[i].ptr, ARG_LEN_MAX);
        int n = snprintf(text + ARG_LEN_MAX, sizeof text - ARG_LEN_MAX, "... (%zu more bytes)",
                         argv[i].len - ARG_LEN_MAX);
        reply_bulk(out, text, ARG_LEN_MAX + (size_t)n);
    } else {
        reply_bulk_slice(out, argv[i]);
    }
}

static void put_line(struct reply *out, const struct session *session, const struct command *command,
                     const struct slice *argv, int argc)
{
    int shown = argc < ARGS_MAX ? argc : ARGS_MAX;
    reply_array(out, (uint64_t)shown);
    for (int i = 0; i < shown; i++) put_argument(out, command, argv, argc, i);
    reply_bulk_text(out, session->address);
    reply_bulk_slice(out, session->name);
}

static void append(struct slowlog *log, struct slowlog_entry *entry)
{
    entry->newer = NULL;
    if (log->newest)
        log->newest->newer = entry;
    else
        log->oldest = entry;
    log->newest = entry;
    log->count++;
}

static struct slowlog_entry *take_oldest(struct slowlog *log)
{
    struct slowlog_entry *entry = log->oldest;
    log->oldest = entry->newer;
    if (!log->oldest) log->newest = NULL;
    log->count--;
    return entry;
}

static void trim(struct slowlog *log, uint64_t max)
{
    while (log->count > max) {
        struct slowlog_entry *entry = take_oldest(log);
        way_drop(&entry->way);
        free(entry);
    }
}

static struct slice first_key(const struct command_context *ctx)
{
    struct command_keys keys = {0};
    if (command_accepts(ctx->command, ctx->argv, (size_t)ctx->argc))
        command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    struct slice key = keys.range_count && keys.range[0].count ? ctx->argv[keys.range[0].first] : SLICE("");
    return (struct slice){key.ptr, key.len < ARG_LEN_MAX ? key.len : ARG_LEN_MAX};
}

struct slowlog_entry *slowlog_add(struct slowlog *log, const struct command_context *ctx, int64_t amount)
{
    CHECK(log->max > 0);
    struct slice key = first_key(ctx);
    struct reply bytes;
    reply_init(&bytes, 2);
    put_line(&bytes, ctx->session, ctx->command, ctx->argv, ctx->argc);
    size_t line_len = reply_len(&bytes);
    reply_raw(&bytes, key.ptr, key.len);
    struct slowlog_entry *entry = bytes.failed ? NULL : malloc(sizeof *entry + reply_len(&bytes));
    if (entry) {
        char *behind = memcpy(entry + 1, bytes.begin, reply_len(&bytes));
        *entry = (struct slowlog_entry){.amount = amount,
                                        .command = ctx->command,
                                        .client_id = ctx->session->id,
                                        .db = ctx->db,
                                        .key = {behind + line_len, key.len},
                                        .reply = {behind, line_len}};
        append(log, entry);
    }
    reply_free(&bytes);
    trim(log, log->max);
    return entry;
}

/* ---- the whole log ---- */

void slowlog_configure(struct slowlog *log, int64_t least, int64_t max)
{
    log->least = least >= 0 && max > 0 ? least : INT64_MAX;
    log->max = (uint64_t)max;
    trim(log, log->max);
}

void slowlog_clear(struct slowlog *log)
{
    trim(log, 0);
}

void slowlog_absorb(struct slowlog *into, struct slowlog *from)
{
    struct slowlog merged = {.max = into->max, .least = into->least};
    while (into->oldest || from->oldest) {
        bool take_from = !into->oldest || (from->oldest && from->oldest->id < into->oldest->id);
        append(&merged, take_oldest(take_from ? from : into));
    }
    *into = merged;
    trim(into, into->max);
}

static void put_times(struct reply *out, const struct way *way)
{
    struct way_times times = way_times(way);
    reply_map(out, 5);
    row_integer(out, "input-us", times.input_us);
    row_integer(out, "partition-us", times.partition_us);
    row_integer(out, "run-us", times.run_us);
    row_integer(out, "sync-us", times.sync_us);
    row_integer(out, "output-us", times.output_us);
}

void slowlog_write(const struct slowlog *log, uint64_t max, bool with_times, struct reply *out)
{
    uint64_t skip = log->count > max ? log->count - max : 0;
    for (const struct slowlog_entry *entry = log->oldest; entry; entry = entry->newer) {
        if (skip) {
            skip--;
            continue;
        }
        size_t mark = row_begin(out, entry->id);
        reply_array(out, 6 + with_times);
        reply_integer(out, (int64_t)entry->id);
        reply_integer(out, entry->time_s);
        reply_integer(out, entry->amount);
        reply_raw(out, entry->reply.ptr, entry->reply.len);
        if (with_times) put_times(out, &entry->way);
        row_end(out, mark);
    }
}
