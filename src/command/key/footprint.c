/* See footprint.h. */
#include "command/key/footprint.h"

#include "session/session.h"
#include "store/keyspace.h"
#include "store/rdb/rdb_long_string.h"
#include "store/rdb/rdb_module.h"

/* Neither deletes an expired key nor counts as an access. */
static bool peek(const struct command_context *ctx, struct slice name, uint8_t db, struct entry *entry)
{
    const struct key key = {.name = name, .hash = key_hash(ctx->env, name), .db = db};
    const bool was_paused = ctx->env->expiry_paused;
    ctx->env->expiry_paused = true;
    const bool exists =
        entry_find(entry, keyspace_open(ctx->partitions, command_find_partition(ctx, name)), &key);
    ctx->env->expiry_paused = was_paused;
    return exists &&
           (item_deadline(entry->item) == ITEM_NO_DEADLINE || item_deadline(entry->item) >= ctx->now_ms);
}

static uint64_t dump_bytes(const struct entry *entry)
{
    const struct value_type *type = entry_type(entry);
    return type->rdb_bytes ? type->rdb_bytes(&entry->value) : entry_memory(entry);
}

static bool is_of_module(enum item_type type)
{
    return type == ITEM_JSON || type == ITEM_BLOOM;
}

static struct footprint of_storing(const struct partition *to, enum item_type type, uint64_t bytes)
{
    /* To give a document its dots, a member serializes it and builds it again. */
    const bool is_rebuilt = type == ITEM_JSON && to->slab.has_meta;
    return (struct footprint){is_rebuilt ? 3 * bytes : bytes, bytes, is_of_module(type)};
}

static struct footprint of_copy(const struct command_context *ctx, const struct entry *from)
{
    struct copy_target target;
    struct entry to;
    if (!command_find_copy_target(ctx, &target) ||
        (peek(ctx, target.name, target.db, &to) && (!target.replaces || to.item == from->item)))
        return (struct footprint){0};
    struct footprint footprint = of_storing(to.partition, item_type(from->item), entry_memory(from));
    const bool has_meta = from->partition->slab.has_meta;
    if (has_meta != to.partition->slab.has_meta) footprint.allocated_bytes += dump_bytes(from);
    if (ctx->command->handler != cmd_copy && from->partition == to.partition && !has_meta)
        footprint.allocated_bytes = 0; /* mutate_key_rename() hands the value over */
    return footprint;
}

/* The length of a module's fields once their long strings are decompressed. 0: they are damaged. */
static uint64_t expanded_bytes(struct rdb_reader reader)
{
    uint64_t bytes = 0;
    for (bool is_last = false; !is_last;) {
        struct rdb_long_string string = {0};
        const bool is_long = rdb_long_string_begin(&string, &reader);
        if (!is_long && rdb_measure_module_field(&reader, &string.stored_left, &is_last) != RDB_OK) return 0;
        if (string.stored_left > rdb_bytes_left(&reader) || string.len > string.stored_left * LZF_MATCH_MAX)
            return 0;
        reader.at += string.stored_left;
        bytes += is_long ? string.len : string.stored_left;
    }
    return bytes;
}

static struct footprint of_restore(const struct command_context *ctx)
{
    struct rdb_reader fields;
    struct rdb_module module;
    struct entry to;
    bool replaces = false;
    for (int i = 4; i < ctx->argc; i++) replaces |= command_arg_is(ctx, i, "REPLACE");
    if (peek(ctx, ctx->argv[1], ctx->db, &to) && !replaces) return (struct footprint){0};
    if (!rdb_module_open_dump(ctx->argv[3], &module, &fields) || !module.format)
        return of_storing(to.partition, ITEM_STRING, ctx->argv[3].len);
    return of_storing(to.partition, module.type, expanded_bytes(fields));
}

static struct footprint of_dumps(const struct command_context *ctx)
{
    struct footprint footprint = {0};
    struct command_keys keys;
    struct entry entry;
    command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t i = 0; i < range->count; i++) {
            if (!peek(ctx, ctx->argv[range->first + i * range->step], ctx->db, &entry)) continue;
            footprint.allocated_bytes += dump_bytes(&entry);
            footprint.may_be_refused |= is_of_module(item_type(entry.item));
        }
    return footprint;
}

/* A SET, or a JSON.SET of the root, with an NX or XX that fails. */
static bool is_ruled_out(const struct command_context *ctx)
{
    struct entry entry;
    const bool is_json = strcmp(ctx->command->name, "json.set") == 0;
    if (ctx->command->handler == cmd_setnx) return peek(ctx, ctx->argv[1], ctx->db, &entry);
    if (!is_json && ctx->command->handler != cmd_set) return false;
    const bool is_whole = !is_json || command_arg_is(ctx, 2, "$") || command_arg_is(ctx, 2, ".");
    for (int i = is_json ? 4 : 3; i < ctx->argc; i++) {
        if (command_arg_is(ctx, i, "XX")) return !peek(ctx, ctx->argv[1], ctx->db, &entry);
        if (command_arg_is(ctx, i, "NX")) return is_whole && peek(ctx, ctx->argv[1], ctx->db, &entry);
    }
    return false;
}

static struct footprint of_request(const struct command_context *ctx)
{
    const uint64_t bytes = is_ruled_out(ctx) ? 0 : footprint_request_bytes(ctx->argv, ctx->argc);
    if (!(ctx->command->categories & COMMAND_CATEGORY_JSON)) return (struct footprint){bytes, bytes, false};
    /* A cache does not refuse a SET for its size, and within a transaction it cannot make room first. */
    const bool evicts = ctx->config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    return (struct footprint){bytes + bytes / 8, bytes, .may_be_refused = !(ctx->in_multi && evicts)};
}

static struct footprint of_transaction(const struct session_multi *multi)
{
    uint64_t bytes = 0;
    for (const struct session_queued *each = multi->items; each < multi->items + multi->count; each++)
        if (!each->is_answered && each->command->flags & COMMAND_DENYOOM)
            bytes += footprint_request_bytes(each->argv, each->argc);
    return (struct footprint){bytes, bytes, false};
}

static struct footprint of_items(const struct command_context *ctx)
{
    struct entry entry;
    struct footprint footprint = of_request(ctx);
    const bool exists = peek(ctx, ctx->argv[1], ctx->db, &entry);
    if (exists && item_type(entry.item) != ITEM_BLOOM) return (struct footprint){0};
    if (!exists) entry.item = NULL;
    footprint.allocated_bytes = cmd_bf_allocated_bytes(ctx, &entry);
    return footprint;
}

struct footprint command_footprint(const struct command_context *ctx)
{
    const struct command *command = ctx->command;
    struct entry from;
    if (command->handler == cmd_exec) return of_transaction(&ctx->session->multi);
    if (command->handler == cmd_restore) return of_restore(ctx);
    if (command->handler == cmd_migrate || command->handler == cmd_dump) return of_dumps(ctx);
    if (command->handler == cmd_bf_madd || command->handler == cmd_bf_insert) return of_items(ctx);
    if (command->categories & COMMAND_CATEGORY_JSON || !(command->flags & COMMAND_COPIES))
        return of_request(ctx);
    return peek(ctx, ctx->argv[1], ctx->db, &from) ? of_copy(ctx, &from) : (struct footprint){0};
}
