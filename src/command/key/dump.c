/* DUMP and RESTORE: values in Redis's own payload format, to and from a real Redis. The format is the store's
 * matter (store/rdb/rdb.h); here are arguments, order of checks and replies. Compared with a real Redis by
 * test/blackbox/commands/dump_test.py. */
#include "command/command.h"
#include "command/room.h"
#include "command/losses.h"
#include "resp/reply_move.h"
#include "store/rdb/rdb_module.h"
#include "store/usage.h"
#include "store/rdb/rdb_entry.h"

#include <stdlib.h>

void cmd_dump(struct command_context *ctx)
{
    struct entry entry;
    size_t len;
    if (!command_open_read(ctx, 1, &entry)) {
        reply_null(ctx->reply);
        return;
    }
    char *payload = rdb_object_dump_as(&entry, true, &len);
    if (payload == NULL)
        command_out_of_memory(ctx);
    else
        reply_bulk_moved(ctx->reply, payload, len);
    free(payload);
}

struct options {
    bool replace, absolute, idle, freq;
    int64_t usage; /* the argument of IDLETIME or FREQ */
};

/* Two options exclude each other and take a number. Replies the error. */
static bool parse_usage(struct command_context *ctx, int index, struct options *options)
{
    int64_t number;
    bool idle = command_arg_is(ctx, index, "IDLETIME");
    if (index + 1 >= ctx->argc || (idle ? options->freq : options->idle)) {
        command_error_syntax(ctx);
        return false;
    }
    if (!command_arg_int(ctx, index + 1, &number)) return false;
    *(idle ? &options->idle : &options->freq) = true;
    options->usage = number;
    if (number >= 0 && (idle || number <= 255)) return true;
    reply_error(ctx->reply, idle ? "ERR Invalid IDLETIME value, must be >= 0"
                                 : "ERR Invalid FREQ value, must be >= 0 and <= 255");
    return false;
}

static bool parse_options(struct command_context *ctx, struct options *options)
{
    for (int i = 4; i < ctx->argc; i++) {
        if (command_arg_is(ctx, i, "REPLACE")) {
            options->replace = true;
        } else if (command_arg_is(ctx, i, "ABSTTL")) {
            options->absolute = true;
        } else if (command_arg_is(ctx, i, "IDLETIME") || command_arg_is(ctx, i, "FREQ")) {
            if (!parse_usage(ctx, i++, options)) return false;
        } else {
            command_error_syntax(ctx);
            return false;
        }
    }
    return true;
}

static bool parse_ttl(struct command_context *ctx, bool absolute, int64_t *deadline_ms)
{
    int64_t ttl_ms;
    if (!command_arg_int(ctx, 2, &ttl_ms)) return false;
    if (ttl_ms < 0) {
        reply_error(ctx->reply, "ERR Invalid TTL value, must be >= 0");
        return false;
    }
    *deadline_ms = ttl_ms;
    if (ttl_ms == 0)
        *deadline_ms = ITEM_NO_DEADLINE;
    else if (!absolute && __builtin_add_overflow(ttl_ms, ctx->now_ms, deadline_ms))
        *deadline_ms = INT64_MAX; /* in Redis it wraps around: the key is there, and soon gone */
    return true;
}

/* If the deadline has passed, the payload must be good all the same, and what was there goes. */
static int restore(struct command_context *ctx, struct entry *entry, int64_t deadline_ms, bool past)
{
    int result =
        rdb_object_restore_within(entry, ctx->argv[3], deadline_ms, past, command_value_room_bytes(ctx));
    if (result != RDB_OK || !past || !entry->item) return result;
    CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK);
    entry_notify(entry, CONFIG_EVENT_GENERIC, "del");
    return RDB_OK;
}

/* As in Redis, only the option that the eviction policy uses has an effect. */
static void restore_usage(struct command_context *ctx, struct item *item, const struct options *options)
{
    if (usage_counts_accesses(ctx->config))
        usage_set_frequency(item, ctx->env, options->freq ? (unsigned)options->usage : USAGE_NEW_FREQUENCY);
    else if (options->idle)
        usage_set_idle_ms(item, ctx->env, (options->usage < INT32_MAX ? options->usage : INT32_MAX) * 1000);
}

static void refuse_type(struct command_context *ctx, struct slice payload)
{
    struct rdb_dump_head head;
    CHECK(rdb_read_dump_head(payload.ptr, payload.len, &head) == RDB_UNKNOWN_TYPE);
    reply_errorf(ctx->reply, "ERR Bad data format: weft cannot read values of type %u%s", head.type,
                 rdb_unknown_type_hint(head.type, head.is_valkey));
}

static void refuse_module(struct command_context *ctx, struct slice payload)
{
    char text[RDB_MODULE_TEXT_MAX];
    struct rdb_module module;
    const bool is_named = rdb_module_open_dump(payload, &module, &(struct rdb_reader){0});
    if (is_named && module.format && module.type == ITEM_BLOOM && payload.ptr[0] == RDB_MODULE_2)
        reply_error(ctx->reply, "ERR filters with a 32-bit hash are not supported");
    else if (is_named)
        reply_errorf(ctx->reply, "ERR module values cannot be restored: weft cannot read this one, of %s",
                     rdb_module_describe(&module, text));
    else
        reply_error(ctx->reply, "ERR module values cannot be restored");
}

void cmd_restore(struct command_context *ctx)
{
    struct options options = {0};
    struct entry entry;
    int64_t deadline_ms;
    struct slice payload = ctx->argv[3];
    if (!parse_options(ctx, &options)) return;
    if (command_open(ctx, 1, &entry) && !options.replace) {
        reply_error(ctx->reply, "BUSYKEY Target key name already exists.");
        return;
    }
    if (!parse_ttl(ctx, options.absolute, &deadline_ms)) return;
    bool past = deadline_ms != ITEM_NO_DEADLINE && deadline_ms <= command_past_ms(ctx);
    const int old_type = entry_type_before(&entry);
    struct rdb_dump_head head;
    switch (restore(ctx, &entry, deadline_ms, past)) {
    case RDB_OK:
        if (!past && rdb_read_dump_head(payload.ptr, payload.len, &head) == RDB_OK && head.has_key_metadata)
            command_warn_of_losses(ctx);
        if (!past && entry.item) restore_usage(ctx, entry.item, &options);
        if (!past) entry_notify(&entry, CONFIG_EVENT_GENERIC, "restore");
        entry_notify_replaced(&entry, old_type);
        reply_ok(ctx->reply);
        break;
    case RDB_BAD_FOOTER: reply_error(ctx->reply, "ERR DUMP payload version or checksum are wrong"); break;
    case RDB_UNSUPPORTED: refuse_module(ctx, payload); break;
    case RDB_UNKNOWN_TYPE: refuse_type(ctx, payload); break;
    case RDB_NO_MEMORY: command_out_of_memory(ctx); break;
    default: reply_error(ctx->reply, "ERR Bad data format");
    }
}
