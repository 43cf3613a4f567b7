/* What RESTORE needs of persist/shard/losses.c. */
#ifndef WEFT_COMMAND_LOSSES_H
#define WEFT_COMMAND_LOSSES_H

#include "command/command.h"

/* Logs that the key at argv[1] has lost the metadata that a module had attached to it. */
void command_warn_of_losses(const struct command_context *ctx);

#endif
