/* See footprint.h. */
#include "command/key/footprint.h"

#include "store/keyspace.h"
#include "store/rdb/rdb_long_string.h"
#include "store/rdb/rdb_module.h"

bool footprint_peek(const struct command_context *ctx, struct slice name, uint8_t db, struct entry *entry)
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

static struct footprint of_storing(const struct partition *to, enum item_type type, uint64_t bytes)
{
    /* To give a document its dots, a member serializes it and builds it again. */
    const bool is_rebuilt = type == ITEM_JSON && to->slab.has_meta;
    const bool is_of_module = type == ITEM_JSON || type == ITEM_BLOOM;
    return (struct footprint){.allocated_bytes = is_rebuilt ? 3 * bytes : bytes,
                              .recorded_bytes = bytes,
                              .vital = is_of_module ? FOOTPRINT_ALL : FOOTPRINT_ALLOCATED};
}

static struct footprint of_copy(const struct command_context *ctx, const struct entry *from)
{
    struct copy_target target;
    struct entry to;
    if (!command_find_copy_target(ctx, &target) ||
        (footprint_peek(ctx, target.name, target.db, &to) && (!target.replaces || to.item == from->item)))
        return (struct footprint){0};
    struct footprint footprint = of_storing(to.partition, item_type(from->item), entry_memory(from));
    footprint.needs_its_keys = true;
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
    if (footprint_peek(ctx, ctx->argv[1], ctx->db, &to) && !replaces) return (struct footprint){0};
    if (!rdb_module_open_dump(ctx->argv[3], &module, &fields) || !module.format)
        return of_storing(to.partition, ITEM_STRING, ctx->argv[3].len);
    return of_storing(to.partition, module.type, expanded_bytes(fields));
}

/* Only a lower bound is certain: the largest source. */
static struct footprint of_union(const struct command_context *ctx)
{
    const bool is_sorted = ctx->command->handler == cmd_zunionstore;
    const bool is_bitop = ctx->command->handler == cmd_bitop;
    const int first = is_sorted || is_bitop ? 3 : 2;
    int64_t count = ctx->argc - first;
    uint64_t bytes = 0;
    struct entry entry;
    if (is_sorted && (!number_parse_i64(ctx->argv[2].ptr, ctx->argv[2].len, &count) || count > ctx->argc - 3))
        count = 0;
    for (int i = 0; i < count; i++) {
        if (!footprint_peek(ctx, ctx->argv[first + i], ctx->db, &entry)) continue;
        const enum item_type type = item_type(entry.item);
        if (type != (is_bitop ? ITEM_STRING : ITEM_SET) && !(is_sorted && type == ITEM_ZSET))
            return (struct footprint){0};
        if (entry_memory(&entry) > bytes) bytes = entry_memory(&entry);
    }
    const unsigned copies = is_bitop ? 2U + command_arg_is(ctx, 1, "ONE") : 1; /* it computes in a buffer */
    return (struct footprint){copies * bytes, bytes, FOOTPRINT_ALLOCATED, .needs_its_keys = true};
}

/* 0 for anything but an offset. */
static uint64_t offset_in(struct slice text, unsigned skip)
{
    int64_t number;
    return number_parse_i64(text.ptr + skip, text.len - skip, &number) && number > 0 ? (uint64_t)number : 0;
}

/* Where the write of SETRANGE, SETBIT or BITFIELD ends, within a few bytes. */
static uint64_t written_end(const struct command_context *ctx)
{
    const struct slice *argv = ctx->argv;
    uint64_t last_bit = 0;
    if (ctx->command->handler == cmd_setrange) return argv[3].len ? offset_in(argv[2], 0) + argv[3].len : 0;
    if (ctx->command->handler == cmd_setbit) return offset_in(argv[2], 0) / 8 + 1;
    for (int i = 2; i + 3 < ctx->argc; i++) {
        if (!command_arg_is(ctx, i, "SET") && !command_arg_is(ctx, i, "INCRBY")) continue;
        const bool is_index = argv[i + 1].len && argv[i + 2].len && argv[i + 2].ptr[0] == '#';
        const uint64_t bit = offset_in(argv[i + 2], is_index) * (is_index ? offset_in(argv[i + 1], 1) : 1);
        if (bit > last_bit) last_bit = bit;
    }
    return last_bit / 8 + 9;
}

/* A string that outgrows its capacity moves to a new allocation. */
static struct footprint of_string_edit(const struct command_context *ctx)
{
    struct entry entry;
    struct item_large large = {0};
    const bool appends = ctx->command->handler == cmd_append;
    uint64_t end = appends ? ctx->argv[2].len : written_end(ctx);
    if (!appends && end <= FOOTPRINT_LARGE_REQUEST) return (struct footprint){0};
    const bool exists = footprint_peek(ctx, ctx->argv[1], ctx->db, &entry);
    if (exists && item_type(entry.item) != ITEM_STRING) return (struct footprint){0};
    if (exists && item_representation(entry.item) == ITEM_LARGE)
        memcpy(&large, entry.value.bytes, sizeof large);
    if (appends) end += large.len;
    if (end > (uint64_t)ctx->config->proto_max_bulk_len + 8) return (struct footprint){0}; /* an error */
    return (struct footprint){end > large.capacity ? end : 0, footprint_request_bytes(ctx->argv, ctx->argc),
                              FOOTPRINT_ALLOCATED, .needs_its_keys = exists};
}

static struct footprint of_dumps(const struct command_context *ctx)
{
    struct footprint footprint = {.vital = FOOTPRINT_ALLOCATED, .needs_its_keys = true};
    struct command_keys keys;
    struct entry entry;
    command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t i = 0; i < range->count; i++)
            if (footprint_peek(ctx, ctx->argv[range->first + i * range->step], ctx->db, &entry))
                footprint.allocated_bytes += dump_bytes(&entry);
    return footprint;
}

/* A SET, or a JSON.SET of the root, with an NX or XX that fails. */
static bool is_ruled_out(const struct command_context *ctx)
{
    struct entry entry;
    const bool is_json = strcmp(ctx->command->name, "json.set") == 0;
    if (ctx->command->handler == cmd_setnx) return footprint_peek(ctx, ctx->argv[1], ctx->db, &entry);
    if (!is_json && ctx->command->handler != cmd_set) return false;
    const bool is_whole = !is_json || command_arg_is(ctx, 2, "$") || command_arg_is(ctx, 2, ".");
    for (int i = is_json ? 4 : 3; i < ctx->argc; i++) {
        if (command_arg_is(ctx, i, "XX")) return !footprint_peek(ctx, ctx->argv[1], ctx->db, &entry);
        if (command_arg_is(ctx, i, "NX"))
            return is_whole && footprint_peek(ctx, ctx->argv[1], ctx->db, &entry);
    }
    return false;
}

static bool has_wrong_type(const struct command_context *ctx)
{
    static const uint32_t categories[ITEM_TYPE_COUNT] = {
        [ITEM_STRING] = COMMAND_CATEGORY_STRING | COMMAND_CATEGORY_BITMAP | COMMAND_CATEGORY_HYPERLOGLOG,
        [ITEM_LIST] = COMMAND_CATEGORY_LIST,
        [ITEM_SET] = COMMAND_CATEGORY_SET,
        [ITEM_ZSET] = COMMAND_CATEGORY_SORTEDSET | COMMAND_CATEGORY_GEO,
        [ITEM_HASH] = COMMAND_CATEGORY_HASH,
        [ITEM_STREAM] = COMMAND_CATEGORY_STREAM,
        [ITEM_JSON] = COMMAND_CATEGORY_JSON,
        [ITEM_BLOOM] = COMMAND_CATEGORY_BLOOM};
    const struct command *command = ctx->command;
    struct entry entry;
    const bool may_replace = command->categories & COMMAND_CATEGORY_STRING;
    return command->route == COMMAND_ROUTE_KEY && !may_replace &&
           footprint_peek(ctx, ctx->argv[command->key_first], ctx->db, &entry) &&
           !(command->categories & categories[item_type(entry.item)]);
}

static struct footprint of_request(const struct command_context *ctx)
{
    const uint64_t bytes = footprint_request_bytes(ctx->argv, ctx->argc);
    if (bytes <= FOOTPRINT_LARGE_REQUEST || is_ruled_out(ctx) || has_wrong_type(ctx))
        return (struct footprint){0};
    if (!(ctx->command->categories & COMMAND_CATEGORY_JSON))
        return (struct footprint){.allocated_bytes = bytes, .recorded_bytes = bytes};
    /* Within a transaction a cache cannot make room first, and takes a document as it takes a string. */
    const bool evicts = ctx->config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    return (struct footprint){.allocated_bytes = bytes + bytes / 8,
                              .recorded_bytes = bytes,
                              .vital = ctx->in_multi && evicts ? FOOTPRINT_NONE : FOOTPRINT_ALL};
}

struct footprint command_footprint(const struct command_context *ctx)
{
    const struct command *command = ctx->command;
    struct entry from;
    const bool is_migrate = !(command->flags & (COMMAND_COPIES | COMMAND_DENYOOM));
    if (command->handler == cmd_restore) return of_restore(ctx);
    if (command->handler == cmd_sunionstore || command->handler == cmd_zunionstore ||
        command->handler == cmd_bitop)
        return of_union(ctx);
    if (command->flags & COMMAND_COPIES &&
        command->categories & (COMMAND_CATEGORY_STRING | COMMAND_CATEGORY_BITMAP))
        return of_string_edit(ctx);
    if (is_migrate || command->handler == cmd_dump) return of_dumps(ctx);
    if (!(command->flags & COMMAND_COPIES) ||
        command->categories & (COMMAND_CATEGORY_JSON | COMMAND_CATEGORY_BLOOM))
        return of_request(ctx);
    return footprint_peek(ctx, ctx->argv[1], ctx->db, &from) ? of_copy(ctx, &from) : (struct footprint){0};
}
