/* See line.h. */
#include "server/line.h"

#include "base/calendar.h"
#include "base/span.h"
#include "http/text.h"

#define END_BYTES 16 /* one more character, and what closes the line */

static void put_legacy(struct http_text *text, const struct line *line, struct calendar d)
{
    static const char *const months[] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                         "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
    http_print(text, "%lld:M %02d %s %d %02d:%02d:%02d.%03d %c %.*s", (long long)line->process_id, d.day,
               months[d.month - 1], d.year, d.hour, d.minute, d.second, (int)(line->now_ms % 1000),
               ".-*#"[line->level], (int)line -> sentence.len, line->sentence.ptr);
}

static void put_name(struct http_text *text, const struct line *line, const char *name)
{
    if (line->format == CONFIG_LOG_FORMAT_JSON)
        http_print(text, "%s\"%s\":", text->len ? "," : "{", name);
    else
        http_print(text, "%s%s=", text->len ? " " : "", name);
}

/* `value` has nothing that needs an escape. */
static void put_field(struct http_text *text, const struct line *line, const char *name, const char *value)
{
    put_name(text, line, name);
    http_print(text, "\"%s\"", value);
}

/* Datadog's older pipelines want the last 64 bits, as a number. */
static void put_id(struct http_text *text, const struct line *line, const char *dd_name, const uint8_t *id,
                   size_t len)
{
    char hex[33];
    unsigned long long low = 0;
    for (size_t i = len - 8; i < len; i++) low = low << 8 | id[i];
    span_hex(id, len, hex);
    put_field(text, line, dd_name + strlen("dd."), hex);
    put_name(text, line, dd_name);
    http_print(text, "\"%llu\"", low);
}

static void put_fields(struct http_text *text, const struct line *line, struct calendar d)
{
    static const char *const levels[] = {"debug", "verbose", "notice", "warning"};
    struct slice sentence = line->sentence;
    struct span_ids ids;
    put_name(text, line, "timestamp");
    http_print(text, "\"%d-%02d-%02dT%02d:%02d:%02d.%03dZ\"", d.year, d.month, d.day, d.hour, d.minute,
               d.second, (int)(line->now_ms % 1000));
    put_field(text, line, "level", levels[line->level]);
    put_name(text, line, "pid");
    http_print(text, "%lld", (long long)line->process_id);
    for (const struct identity_tag *tag = line->identity->tags; tag < line->identity->tags + IDENTITY_OTHERS;
         tag++)
        if (tag->value[0]) put_field(text, line, tag->name, tag->value);
    if (span_take_mention(&sentence, &ids)) {
        put_id(text, line, "dd.trace_id", ids.trace, sizeof ids.trace);
        put_id(text, line, "dd.span_id", ids.span, sizeof ids.span);
    }
    put_name(text, line, "message");
    http_print(text, "\"");
    for (size_t i = 0; i < sentence.len && text->len + END_BYTES < text->room; i++) {
        uint8_t c = (uint8_t)sentence.ptr[i];
        http_print(text, c < ' ' || c > '~' ? "\\\\x%02x" : c == '"' || c == '\\' ? "\\%c" : "%c", c);
    }
    http_print(text, line->format == CONFIG_LOG_FORMAT_JSON ? "\"}" : "\"");
}

size_t line_write(const struct line *line, char out[LINE_BYTES_MAX])
{
    struct http_text text = {.at = out, .room = LINE_BYTES_MAX};
    (line->format == CONFIG_LOG_FORMAT_LEGACY ? put_legacy : put_fields)(&text, line,
                                                                         calendar_of(line->now_ms / 1000));
    out[text.len] = '\n';
    return text.len + 1;
}
