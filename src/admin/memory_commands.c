/* MEMORY USAGE, STATS, DOCTOR, MALLOC-STATS (PURGE: admin/server_commands.c). Tests:
 * test/blackbox/commands/server_commands_test.py. */
#include <inttypes.h>
#include <stdio.h>

#include "telemetry/memory.h"

/* ---- MEMORY USAGE ---- */

/* SAMPLES is checked and has no effect: what a value takes is known, not estimated. */
void cmd_memory_usage(struct command_context *ctx)
{
    for (int i = 3; i < ctx->argc; i += 2) {
        int64_t samples;
        bool named = command_arg_is(ctx, i, "SAMPLES") && i + 1 < ctx->argc;
        if (named && !command_arg_int(ctx, i + 1, &samples)) return;
        if (!named || samples < 0) {
            command_error_syntax(ctx);
            return;
        }
    }
    struct entry entry;
    if (command_open(ctx, 2, &entry))
        reply_integer(ctx->reply, (int64_t)entry_memory(&entry));
    else
        reply_null(ctx->reply);
}

/* ---- MEMORY STATS ---- */

static void real(struct reply *r, const char *name, double value)
{
    reply_bulk_text(r, name);
    reply_double(r, value);
}

static void reply_stats(struct reply *r, const struct memory_figures *m, const struct report *report)
{
    uint64_t databases = 0;
    for (int db = 0; db < report->database_count; db++) databases += report->databases[db].keys > 0;
    reply_map(r, 33 + databases);
    reply_field_integer(r, "peak.allocated", m->peak);
    reply_field_integer(r, "total.allocated", m->used);
    reply_field_integer(r, "startup.allocated", m->startup);
    reply_field_integer(r, "replication.backlog", m->backlog + m->cluster - m->cluster_links);
    reply_field_integer(r, "replica.fullsync.buffer", 0);
    reply_field_integer(r, "clients.slaves", 0);
    reply_field_integer(r, "clients.normal", m->clients);
    reply_field_integer(r, "cluster.links", m->cluster_links);
    reply_field_integer(r, "aof.buffer", 0);
    reply_field_integer(r, "lua.caches", m->scripts);
    reply_field_integer(r, "functions.caches", m->functions);
    reply_field_integer(r, "script.VMs", report->total.script_bytes + m->function_engine);
    for (int db = 0; db < report->database_count; db++) {
        if (!report->databases[db].keys) continue;
        char name[16];
        snprintf(name, sizeof name, "db.%d", db);
        reply_bulk_text(r, name);
        reply_map(r, 2);
        reply_field_integer(r, "overhead.hashtable.main", report->databases[db].table_bytes);
        reply_field_integer(r, "overhead.hashtable.expires", 0); /* deadlines stand in the items */
    }
    reply_field_integer(r, "overhead.db.hashtable.lut", m->tables);
    reply_field_integer(r, "overhead.db.hashtable.rehashing", 0);
    reply_field_integer(r, "overhead.total", m->overhead);
    reply_field_integer(r, "db.dict.rehashing.count", 0);
    reply_field_integer(r, "keys.count", report->total.keys);
    reply_field_integer(r, "keys.bytes-per-key",
                        report->total.keys ? (m->used - m->startup) / report->total.keys : 0);
    reply_field_integer(r, "dataset.bytes", m->dataset);
    real(r, "dataset.percentage", m->dataset_percent);
    real(r, "peak.percentage", m->peak_percent);
    reply_field_integer(r, "allocator.allocated", m->used);
    reply_field_integer(r, "allocator.active", m->active);
    reply_field_integer(r, "allocator.resident", m->active);
    reply_field_integer(r, "allocator.muzzy", 0);
    real(r, "allocator-fragmentation.ratio", memory_ratio(m->active, m->used));
    reply_field_integer(r, "allocator-fragmentation.bytes", m->active - m->used);
    real(r, "allocator-rss.ratio", 1);
    reply_field_integer(r, "allocator-rss.bytes", 0);
    real(r, "rss-overhead.ratio", memory_ratio(m->resident, m->active));
    reply_field_integer(r, "rss-overhead.bytes", m->resident - m->active);
    real(r, "fragmentation", memory_ratio(m->resident, m->used));
    reply_field_integer(r, "fragmentation.bytes", m->resident - m->used);
}

static struct memory_figures figures_of(const struct command_context *ctx, const struct report *report)
{
    struct io_usage usage;
    struct memory_figures figures;
    io_usage(shard_io(ctx->shard), &usage);
    memory_figures_take(&figures, shard_node(ctx->shard), report, &usage);
    return figures;
}

void cmd_memory_stats(struct command_context *ctx)
{
    struct report *report = report_gather(ctx, REPORT_DATA | REPORT_BUFFERS);
    if (!report) return;
    struct memory_figures figures = figures_of(ctx, report);
    reply_stats(ctx->reply, &figures, report);
    report_free(report);
}

/* ---- MEMORY DOCTOR ---- */

#define MIB (1024.0 * 1024)

static size_t diagnose(const struct memory_figures *m, const struct report *report, char *text, size_t size)
{
    size_t n = 0;
    double mean_client = report->total.clients ? (double)m->clients / (double)report->total.clients : 0;
    if (m->used < 5 * MIB)
        return (size_t)snprintf(
            text, size, "This instance uses less than 5 MiB of memory, which is too little to diagnose.\n");
    if ((double)m->peak > 1.5 * (double)m->used)
        n += (size_t)snprintf(
            text + n, size - n,
            " * Peak: memory use peaked at %.1f MiB, more than 150%% of the current %.1f MiB. Freed pages "
            "are returned to the operating system; MEMORY PURGE also releases those kept for reuse.\n",
            (double)m->peak / MIB, (double)m->used / MIB);
    if ((double)m->active > 1.4 * (double)m->used && (double)(m->active - m->used) > 10 * MIB)
        n += (size_t)snprintf(text + n, size - n,
                              " * Fragmentation: the allocator holds %.1f MiB for %.1f MiB of data. Deleted "
                              "keys leave gaps, which new keys of a similar size reuse.\n",
                              (double)m->active / MIB, (double)m->used / MIB);
    if ((double)m->resident > 1.4 * (double)m->active && (double)(m->resident - m->active) > 10 * MIB)
        n += (size_t)snprintf(text + n, size - n,
                              " * Process: %.1f MiB are resident in addition to the allocator's %.1f MiB. A "
                              "likely cause is the buffers of clients with large requests or replies.\n",
                              (double)(m->resident - m->active) / MIB, (double)m->active / MIB);
    if (mean_client > 200 * 1024)
        n += (size_t)snprintf(text + n, size - n,
                              " * Clients: buffers use %.0f KiB per client on average. Find the largest with "
                              "CLIENT LIST (tot-mem), and limit them with client-output-buffer-limit.\n",
                              mean_client / 1024);
    if (m->cluster > m->used / 4 && (double)m->cluster > 10 * MIB)
        n += (size_t)snprintf(text + n, size - n,
                              " * Cluster: replication keeps %.1f MiB, usually for a peer that is down or "
                              "behind. INFO cluster shows which, and cluster-backlog-size is the limit.\n",
                              (double)m->cluster / MIB);
    if (!n) n = (size_t)snprintf(text, size, "No memory problems found.\n");
    return n;
}

void cmd_memory_doctor(struct command_context *ctx)
{
    struct report *report = report_gather(ctx, REPORT_DATA | REPORT_BUFFERS);
    if (!report) return;
    char text[2048];
    struct memory_figures figures = figures_of(ctx, report);
    reply_verbatim(ctx->reply, "txt", text, diagnose(&figures, report, text, sizeof text));
    report_free(report);
}

/* ---- MEMORY MALLOC-STATS ---- */

void cmd_memory_malloc_stats(struct command_context *ctx)
{
    struct report *report = report_gather(ctx, REPORT_DATA | REPORT_BUFFERS);
    if (!report) return;
    struct reply text;
    char line[192];
    reply_init(&text, 2);
    for (int i = -1; i < report->shard_count; i++) {
        const struct report_numbers *s = i < 0 ? &report->total : &report->shards[i];
        int len = i < 0 ? snprintf(line, sizeof line, "slabs of %d partitions:", PARTITION_COUNT)
                        : snprintf(line, sizeof line, "shard %d:", i);
        len += snprintf(line + len, sizeof line - (size_t)len,
                        " %" PRIu64 " bytes in use, %" PRIu64 " bytes held\n", s->data_bytes, s->held_bytes);
        reply_raw(&text, line, (size_t)len);
    }
    reply_verbatim(ctx->reply, "txt", text.begin, reply_len(&text));
    reply_free(&text);
    report_free(report);
}
