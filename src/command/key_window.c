/* See key_window.h. */
#include "command/key_window.h"

static void fill(struct key_window *window, const struct command_context *ctx, uint32_t first)
{
    const struct command_key_range *range = &window->range;
    uint32_t count = 0;
    for (; count < KEY_WINDOW_MAX && first + count < range->count; count++) {
        const struct slice name = window->argv[range->first + (first + count) * range->step];
        struct key_lookup *lookup = &window->lookups[count];
        lookup->partition = command_find_partition(ctx, name);
        lookup->hash = key_hash(ctx->env, name);
        lookup->db = window->db;
        partition_prefetch(lookup->partition);
        __builtin_prefetch(&lookup->partition->holder);
    }
    window->first = first;
    window->count = count;
    partition_prefetch_keys(window->lookups, count);
}

bool key_window_open(struct key_window *window, const struct command_context *ctx,
                     const struct command *command, const struct slice *argv, uint32_t argc, uint8_t db)
{
    struct command_keys keys;
    command_keys(command, argv, argc, &keys);
    if (keys.range_count != 1 || keys.key_count < 2 || keys.unnamed) return false;
    window->argv = argv;
    window->range = keys.range[0];
    window->db = db;
    fill(window, ctx, 0);
    return true;
}

bool key_window_partitions(const struct key_window *window, struct bitmap256 *out)
{
    if (window->count != window->range.count) return false;
    for (uint32_t i = 0; i < window->count; i++) bitmap_add(out, window->lookups[i].partition->id);
    return true;
}

const struct key_lookup *key_window_find(const struct command_context *ctx, int index)
{
    struct key_window *window = ctx->window;
    const uint32_t offset = (uint32_t)index - window->range.first, step = window->range.step;
    const uint32_t at = step == 1 ? offset : offset / step;
    if (ctx->argv != window->argv || ctx->db != window->db || at >= window->range.count ||
        at * step != offset)
        return NULL;
    if (at - window->first >= window->count) {
        /* Only for a handler that goes through its keys in order, perhaps again. */
        if (at != 0 && at != window->first + window->count) return NULL;
        fill(window, ctx, at);
    }
    return &window->lookups[at - window->first];
}
