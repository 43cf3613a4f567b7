/* Estimates the memory that a command needs at once for a whole value.
 * Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_COMMAND_KEY_FOOTPRINT_H
#define WEFT_COMMAND_KEY_FOOTPRINT_H

#include "command/command.h"

struct footprint {
    uint64_t allocated_bytes; /* by the command itself */
    uint64_t recorded_bytes;  /* of its changes, which the WAL, the peers and the replicas each buffer */
    bool may_be_refused;      /* not for the core types: programs rely on Redis, which never does that */
};

/* For MIGRATE or a command with COMMAND_COPIES, whose partitions are locked. It changes nothing. */
struct footprint command_footprint(const struct command_context *ctx);

/* key.c: the target of COPY, MOVE, RENAME or RENAMENX. False: it is another command, or invalid. */
struct copy_target {
    struct slice name;
    uint8_t db;
    bool replaces;
};
bool command_find_copy_target(const struct command_context *ctx, struct copy_target *target);

#endif
