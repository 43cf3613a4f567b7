/* See holding.h. */
#include "script/holding.h"

#include "command/table.h"

static bool begins_with_key(holding value)
{
    return value == HOLDS_KEY || value == HOLDS_SUFFIXED_KEY;
}

holding holding_join(holding a, holding b)
{
    if (a == b || b == HOLDS_NIL) return a;
    if (a == HOLDS_NIL) return b;
    if (begins_with_key(a) && begins_with_key(b)) return HOLDS_SUFFIXED_KEY;
    return holding_is_tracked(a) || holding_is_tracked(b) ? HOLDS_UNSURE : HOLDS_OTHER;
}

void holding_join_lists(struct holding_list *into, const struct holding_list *other)
{
    while (into->count < other->count) into->items[into->count++] = into->rest;
    for (unsigned i = 0; i < into->count; i++)
        into->items[i] = holding_join(into->items[i], holding_at(other, i));
    into->rest = holding_join(into->rest, other->rest);
}

static bool is_one_of(struct slice name, const char *const *words)
{
    for (; *words; words++)
        if (slice_equal(name, (struct slice){*words, strlen(*words)})) return true;
    return false;
}
#define IS_ONE_OF(name, ...) is_one_of(name, (const char *const[]){__VA_ARGS__, NULL})

holding holding_of_constant(struct slice text)
{
    const struct command *command = text.len ? command_lookup(text.ptr, text.len) : NULL;
    return command ? (holding)(HOLDS_COMMAND + command->id) : HOLDS_OTHER;
}

holding holding_of_global(struct slice name, bool is_function)
{
    if (is_function && IS_ONE_OF(name, "KEYS", "ARGV")) return HOLDS_UNSURE;
    if (is_function && IS_ONE_OF(name, "cjson")) return HOLDS_CJSON;
    if (IS_ONE_OF(name, "KEYS")) return HOLDS_KEYS;
    if (IS_ONE_OF(name, "redis", "server")) return HOLDS_REDIS;
    if (IS_ONE_OF(name, "math")) return HOLDS_MATH;
    if (IS_ONE_OF(name, "pairs", "ipairs")) return HOLDS_PAIRS;
    if (IS_ONE_OF(name, "next")) return HOLDS_NEXT;
    if (IS_ONE_OF(name, "unpack")) return HOLDS_UNPACK;
    if (IS_ONE_OF(name, "pcall")) return HOLDS_PCALL;
    const bool is_harmless = IS_ONE_OF(name, "ARGV", "assert", "bit", "cjson", "cmsgpack", "error", "select",
                                       "string", "struct", "table", "tonumber", "tostring", "type");
    return is_harmless ? HOLDS_OTHER : HOLDS_UNSURE;
}

holding holding_of_field(holding table, struct slice name, bool is_function)
{
    switch (table) {
    case HOLDS_KEYS: return HOLDS_KEY;
    case HOLDS_REDIS:
        if (IS_ONE_OF(name, "call", "pcall")) return HOLDS_CALL;
        if (is_function && IS_ONE_OF(name, "replicate_commands", "breakpoint", "debug")) return HOLDS_UNSURE;
        return name.len ? HOLDS_OTHER : HOLDS_UNSURE;
    case HOLDS_MATH: return name.len && !IS_ONE_OF(name, "random", "randomseed") ? HOLDS_OTHER : HOLDS_UNSURE;
    case HOLDS_CJSON: return IS_ONE_OF(name, "encode", "decode", "null") ? HOLDS_OTHER : HOLDS_UNSURE;
    default: return holding_is_tracked(table) ? HOLDS_UNSURE : HOLDS_OTHER;
    }
}

enum script_reach holding_command_reach(const struct holding_list *argv)
{
    if (holding_at(argv, 0) < HOLDS_COMMAND) return SCRIPT_MAY_STRAY;
    const struct command *command = command_at((uint16_t)(holding_at(argv, 0) - HOLDS_COMMAND));
    if (IS_ONE_OF(((struct slice){command->name, command->name_len}), "time")) return SCRIPT_IS_CONFINED;
    if ((command->route != COMMAND_ROUTE_KEY && command->route != COMMAND_ROUTE_KEYS) ||
        command->subcommand_count || command->flags & COMMAND_MOVABLE_KEYS || command->key_first < 1)
        return SCRIPT_MAY_STRAY;
    holding keys = HOLDS_KEY;
    int last = command->key_last;
    if (last < 0) {
        keys = holding_join(keys, argv->rest);
        last = (int)argv->count + (argv->rest == HOLDS_NIL ? last : -1);
    }
    for (int at = command->key_first; at <= last; at += command->key_step)
        keys = holding_join(keys, holding_at(argv, (unsigned)at));
    if (!begins_with_key(keys)) return SCRIPT_MAY_STRAY;
    return keys == HOLDS_KEY ? SCRIPT_IS_CONFINED : SCRIPT_IS_CONFINED_BY_TAGS;
}
