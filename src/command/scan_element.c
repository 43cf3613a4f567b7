/* The frame of SSCAN, HSCAN and ZSCAN. See scan_element.h. */
#include "command/scan_element.h"

#include "base/glob.h"
#include "base/mutant.h"

static const struct scan_format format = {.position_bits = 18, .tag_bits = 19, .counter_bits = 9};

static bool parse_options(struct command_context *ctx, struct element_scan *scan)
{
    bool is_hash = strcmp(ctx->command->name, "hscan") == 0;
    for (int i = 3; i < ctx->argc; i += 2) {
        bool has_value = i + 1 < ctx->argc;
        if (has_value && command_arg_is(ctx, i, "COUNT")) {
            int64_t count;
            if (!command_arg_int(ctx, i + 1, &count)) return false;
            if (count < 1) {
                command_error_syntax(ctx);
                return false;
            }
            scan->count = (uint64_t)count;
        } else if (has_value && command_arg_is(ctx, i, "MATCH")) {
            bool any = slice_equal(ctx->argv[i + 1], SLICE("*"));
            scan->pattern = any ? (struct slice){NULL, 0} : ctx->argv[i + 1];
        } else if (command_arg_is(ctx, i, "NOVALUES")) {
            if (!is_hash) {
                reply_error(ctx->reply, "ERR NOVALUES option can only be used in HSCAN");
                return false;
            }
            scan->no_values = true;
            i--; /* has no value */
        } else if (command_arg_is(ctx, i, "NOSCORES") && ctx->command->handler == cmd_zscan) {
            scan->no_values = true;
            i--;
        } else {
            command_error_syntax(ctx);
            return false;
        }
    }
    return true;
}

bool element_scan_begin(struct command_context *ctx, enum item_type type, struct entry *entry,
                        struct element_scan *scan)
{
    *scan = (struct element_scan){.reply = ctx->reply, .count = 10};
    if (!command_parse_cursor(ctx->argv[2], &scan->number)) {
        reply_error(ctx->reply, "ERR invalid cursor");
        return false;
    }
    if (!command_open_read_typed(ctx, 1, type, entry)) return false;
    scan->start = reply_len(ctx->reply);
    if (entry->item) return parse_options(ctx, scan); /* Redis does not look at them otherwise */
    uint64_t next = 0;
    if (MUTANT(scan_missing_key_cursor)) next = scan->number;
    scan_reply_prepend(scan->reply, scan->start, next, 0);
    return false;
}

bool element_scan_resume(struct command_context *ctx, const struct entry *entry, struct element_scan *scan)
{
    if (!scan_cursor_read(&scan->cursor, ctx, format, scan->number, entry_count(entry))) return false;
    if (scan->cursor.is_foreign) element_scan_end(scan);
    return !scan->cursor.is_foreign;
}

bool element_scan_matches(struct element_scan *scan, struct slice element)
{
    scan->seen++;
    return scan_cursor_includes(&scan->cursor, element) &&
           (scan->pattern.ptr == NULL || glob_match(scan->pattern, element, false));
}

bool element_scan_wants_more(struct element_scan *scan)
{
    uint64_t calls_max = scan->count > UINT64_MAX / 16 ? UINT64_MAX : scan->count * 10;
    return scan_cursor_continues(&scan->cursor, scan->seen >= scan->count || ++scan->calls >= calls_max);
}

void element_scan_end(const struct element_scan *scan)
{
    scan_reply_prepend(scan->reply, scan->start, scan_cursor_number(&scan->cursor), scan->shown);
}
