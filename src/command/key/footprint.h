/* Estimates the memory that a command needs at once.
 * Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_COMMAND_KEY_FOOTPRINT_H
#define WEFT_COMMAND_KEY_FOOTPRINT_H

#include "command/command.h"

#define FOOTPRINT_LARGE_REQUEST (512U << 10) /* the copies of a smaller one always fit */

struct footprint {
    uint64_t allocated_bytes; /* by the command itself */
    uint64_t recorded_bytes;  /* of its changes, which the WAL, the peers and the replicas each buffer */
    /* What it is refused without. A plain request is in memory already, and the changes of the core types
     * can go to a file and to a repair. */
    enum { FOOTPRINT_NONE, FOOTPRINT_ALLOCATED, FOOTPRINT_ALL } vital;
    bool needs_its_keys; /* it copies or fills a stored value, which must not be evicted for it */
};

/* For a write, DUMP or MIGRATE, whose partitions are locked. It changes nothing. */
struct footprint command_footprint(const struct command_context *ctx);

/* Neither deletes an expired key nor counts as an access. */
bool footprint_peek(const struct command_context *ctx, struct slice name, uint8_t db, struct entry *entry);

static inline uint64_t footprint_request_bytes(const struct slice *argv, int argc)
{
    uint64_t bytes = 0;
    for (int i = 1; i < argc; i++) bytes += argv[i].len;
    return bytes;
}

/* bloom/write_commands.c: what BF.MADD or BF.INSERT allocates at most. */
uint64_t bloom_footprint_bytes(const struct command_context *ctx);

/* key.c: the target of COPY, MOVE, RENAME or RENAMENX. False: it is another command, or invalid. */
struct copy_target {
    struct slice name;
    uint8_t db;
    bool replaces;
};
bool command_find_copy_target(const struct command_context *ctx, struct copy_target *target);

#endif
