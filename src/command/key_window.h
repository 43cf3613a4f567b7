/* The keys of a command that has several, such as MGET: hashed once, and prefetched together so that their
 * cache misses overlap. A command with more keys than fit moves the window along as it opens them.
 *
 * It only saves time: a key that is not in the window is looked up as usual. Tests:
 * test/blackbox/commands/string_test.py, the simulator. */
#ifndef WEFT_COMMAND_KEY_WINDOW_H
#define WEFT_COMMAND_KEY_WINDOW_H

#include "command/command.h"

#define KEY_WINDOW_MAX 32

struct key_window {
    const struct slice *argv;
    struct command_key_range range; /* all keys of the command */
    uint32_t first, count;          /* those of them that are in `lookups` */
    uint8_t db;
    struct key_lookup lookups[KEY_WINDOW_MAX];
};

/* Needs no lock, and of `ctx` only what all commands share. False: the command's keys are not two or more in
 * one range. */
bool key_window_open(struct key_window *window, const struct command_context *ctx,
                     const struct command *command, const struct slice *argv, uint32_t argc, uint8_t db);
/* Adds the partitions of all keys. False: some keys are not in the window, and nothing was added. */
bool key_window_partitions(const struct key_window *window, struct bitmap256 *out);
/* Of ctx->argv[index]. NULL: it is not in ctx->window. */
const struct key_lookup *key_window_find(const struct command_context *ctx, int index);

#endif
