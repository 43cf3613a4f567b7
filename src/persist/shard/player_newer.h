/* What the two files of the player share (player.h). */
#ifndef WEFT_PERSIST_SHARD_PLAYER_NEWER_H
#define WEFT_PERSIST_SHARD_PLAYER_NEWER_H

#include "persist/shard/player.h"

enum player_rewrite {
    REWRITE_IN_PLACE, /* play argv, which may have been edited, as any command */
    REWRITE_QUEUED,   /* what stands for it is in the queue; that may be nothing */
    REWRITE_MALFORMED,
    REWRITE_NO_MEMORY,
};

/* player_newer.c. `command` is argv's row in the command table, or NULL. Runs nothing, so it may be repeated
 * for a command that is parsed again. */
enum player_rewrite player_rewrite(struct player *player, const struct command *command, struct slice *argv,
                                   int *argc);

/* player.c. Appends a copy of the command to the queue, at the current offset. False: no memory. */
bool player_queue(struct player *player, struct player_command command);

#endif
