/* For commands that may allocate far more than their arguments. Implemented in shard/memory.c. */
#ifndef WEFT_COMMAND_MEMORY_ROOM_H
#define WEFT_COMMAND_MEMORY_ROOM_H

#include "command/command.h"

/* The bytes that are left below maxmemory, which must be set. */
uint64_t command_memory_room(const struct command_context *ctx);

#endif
