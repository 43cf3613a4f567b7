/* INFO: sections and fields are Redis 8.0's, in its order, then weft's own; metrics.json has them. The values
 * are summed over the shards (shard/meter/report.h). What weft has no counterpart of (forks, modules) is
 * there with the value that says so: tools look the fields up by name. Tests:
 * test/blackbox/commands/server_commands_test.py. */
#include "admin/info.h"

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/number.h"
#include "cluster/sentinel/sentinel.h"
#include "session/sentinel_access.h"

#define LINE_BYTES 1024

/* ---- writing ---- */

void info_line(struct buffer *out, const char *format, ...)
{
    char line[LINE_BYTES];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (len >= (int)sizeof line) len = sizeof line - 1;
    for (char *at = line; (at = strpbrk(at, "\r\n")) != NULL;) *at = ' '; /* users' text stays in its line */
    buffer_append(out, line, (size_t)len);
    BUFFER_APPEND_LITERAL(out, "\r\n");
}

/* Most lines are written here, because printf would take most of a section's time. */
static void write_field(struct buffer *out, const char *field, const char *value, size_t value_len)
{
    buffer_append(out, field, strlen(field));
    BUFFER_APPEND_LITERAL(out, ":");
    buffer_append(out, value, value_len);
    BUFFER_APPEND_LITERAL(out, "\r\n");
}

void info_text(struct buffer *out, const char *field, const char *text)
{
    if (!text) text = ""; /* a node inside a test has no I/O backend name */
    const size_t len = strcspn(text, "\r\n");
    if (text[len] || len > LINE_BYTES / 2) /* it has to be cleaned, or perhaps cut */
        info_line(out, "%s:%s", field, text);
    else
        write_field(out, field, text, len);
}

void info_signed(struct buffer *out, const char *field, int64_t value)
{
    char digits[NUMBER_I64_MAX + 1];
    write_field(out, field, digits, number_format_i64(digits, value));
}

void info_unsigned(struct buffer *out, const char *field, uint64_t value)
{
    char digits[NUMBER_I64_MAX + 1];
    write_field(out, field, digits, number_format_u64(digits, value));
}

void info_seconds(struct buffer *out, const char *field, uint64_t us)
{
    info_line(out, "%s:%" PRIu64 ".%06" PRIu64, field, us / 1000000, us % 1000000);
}

/* Writes value / 2^shift with two decimals, and returns the length. A tie goes to the even number, as in
 * printf, which is much slower. */
static size_t format_fraction(char *text, uint64_t value, unsigned shift)
{
    CHECK(shift >= 10 && shift < 64);
    const unsigned __int128 scaled = (unsigned __int128)value * 100;
    const uint64_t hundredths =
        (uint64_t)((scaled + (UINT64_C(1) << (shift - 1)) - 1 + (scaled >> shift & 1)) >> shift);
    size_t len = number_format_u64(text, hundredths / 100);
    text[len++] = '.';
    text[len++] = (char)('0' + hundredths / 10 % 10);
    text[len++] = (char)('0' + hundredths % 10);
    return len;
}

void info_decimal(struct buffer *out, const char *field, double value, bool is_percent)
{
    if (!(value >= 0.001 && value < 1e9)) { /* the shift would be out of range */
        info_line(out, "%s:%.2f%s", field, value, is_percent ? "%" : "");
        return;
    }
    char text[NUMBER_I64_MAX + sizeof ".00%"];
    int exponent;
    const uint64_t mantissa = (uint64_t)(frexp(value, &exponent) * 0x1p53);
    size_t len = format_fraction(text, mantissa, (unsigned)(53 - exponent));
    if (is_percent) text[len++] = '%';
    write_field(out, field, text, len);
}

void info_human(struct buffer *out, const char *field, uint64_t bytes)
{
    static const char units[] = "BKMGTP";
    char text[NUMBER_I64_MAX + sizeof ".00B"];
    unsigned unit = 0;
    while (bytes >> 10 * unit >= 1024 && units[unit + 1]) unit++;
    size_t len = unit ? format_fraction(text, bytes, 10 * unit) : number_format_u64(text, bytes);
    text[len++] = units[unit];
    write_field(out, field, text, len);
}

/* ---- choosing sections ---- */

/* Most names differ in their first letter, which is cheaper to compare. `name` is in lower case. */
static bool is_named(const struct command_context *ctx, const char *name)
{
    for (int i = 1; i < ctx->argc; i++)
        if (ctx->argv[i].len && (ctx->argv[i].ptr[0] | 0x20) == name[0] && command_arg_is(ctx, i, name))
            return true;
    return false;
}

/* A bit for each value of info_section.shown whose sections are all wanted. */
static unsigned wanted_groups(const struct command_context *ctx)
{
    if (is_named(ctx, "all") || is_named(ctx, "everything")) return 1U << INFO_BY_DEFAULT | 1U << INFO_BY_ALL;
    return ctx->argc == 1 || is_named(ctx, "default") ? 1U << INFO_BY_DEFAULT : 0;
}

static bool is_of_sentinels(const struct info_section *section)
{
    static const char *const names[] = {"server", "clients", "cpu", "stats"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(section->name, names[i]) == 0) return true;
    return false;
}

static void begin_section(struct buffer *text, const char *title)
{
    if (buffer_len(text)) BUFFER_APPEND_LITERAL(text, "\r\n");
    BUFFER_APPEND_LITERAL(text, "# ");
    buffer_append(text, title, strlen(title));
    BUFFER_APPEND_LITERAL(text, "\r\n");
}

/* False: it is not wanted. */
static bool begin_if_wanted(const struct command_context *ctx, struct buffer *text, const char *name,
                            const char *title)
{
    if (!wanted_groups(ctx) && !is_named(ctx, name)) return false;
    begin_section(text, title);
    return true;
}

static void reply_text(struct command_context *ctx, struct buffer *text)
{
    if (text->failed)
        command_out_of_memory(ctx);
    else
        reply_verbatim(ctx->reply, "txt", text->begin, buffer_len(text));
    buffer_free(text);
}

/* Anybody may ask, so it says nothing about the node's files, settings or load. */
static void reply_as_open_sentinel(struct command_context *ctx)
{
    const struct node *node = shard_node(ctx->shard);
    struct buffer text;
    buffer_init(&text);
    if (begin_if_wanted(ctx, &text, "server", "Server")) {
        info_text(&text, "redis_version", COMMAND_REDIS_VERSION);
        info_text(&text, "redis_mode", "sentinel");
        info_text(&text, "run_id", node->run_id);
    }
    if (begin_if_wanted(ctx, &text, "clients", "Clients")) {
        info_unsigned(&text, "sentinel_clients", atomic_load(&node->sentinel_clients));
        info_signed(&text, "sentinel_maxclients", ctx->config->sentinel_maxclients);
    }
    if (begin_if_wanted(ctx, &text, "sentinel", "Sentinel")) sentinel_write_info(ctx, &text);
    reply_text(ctx, &text);
}

void cmd_info(struct command_context *ctx)
{
    if (session_is_at_open_sentinel(ctx->session, ctx->config)) {
        reply_as_open_sentinel(ctx);
        return;
    }
    const enum session_role role = ctx->session->role;
    const unsigned groups = wanted_groups(ctx);
    uint32_t wanted = 0;
    unsigned needed = 0;
    for (int i = 0; info_sections[i].name; i++) {
        if (!(groups >> info_sections[i].shown & 1) && !is_named(ctx, info_sections[i].name)) continue;
        if (role == SESSION_OF_SENTINEL && !is_of_sentinels(&info_sections[i])) continue;
        wanted |= 1u << i;
        needed |= info_sections[i].parts;
    }
    if (is_named(ctx, "keysizes")) needed |= REPORT_SIZES;
    struct report *report = report_gather(ctx, needed);
    if (!report) return;
    struct snapshot snapshot;
    struct shard *shard = ctx->shard;
    snapshot_take(&snapshot, shard_node(shard), ctx->config, report, shard_io(shard), shard_now_us(shard));
    if (role == SESSION_OF_SENTINEL) snapshot.mode = "sentinel";
    struct buffer text;
    buffer_init(&text);
    for (int i = 0; info_sections[i].name; i++) {
        if (!(wanted >> i & 1)) continue;
        begin_section(&text, info_sections[i].title);
        if (role == SESSION_OF_REPLICA && strcmp(info_sections[i].name, "replication") == 0)
            sentinel_write_info(ctx, &text);
        else
            info_sections[i].write(&snapshot, &text);
    }
    if (role == SESSION_OF_SENTINEL && begin_if_wanted(ctx, &text, "sentinel", "Sentinel"))
        sentinel_write_info(ctx, &text);
    reply_text(ctx, &text);
    report_free(report);
}
