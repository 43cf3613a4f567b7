/* Keeps the process within its bound on memory while a command handles a large value or request.
 *
 * The rule for a command of any type: its footprint (command/key/footprint.h) is what it allocates, and a
 * copy of its changes for each sink. It may use a part of the headroom above maxmemory for that, and claims
 * anything more (claim.h). If eviction cannot free enough, the command claims only its least, and is refused
 * without that. One that allocates more than maxmemory is refused at once. A transaction waits as a whole,
 * for the size of its requests. The commands within it or within a script cannot wait.
 *
 * It waits as the session's job, with its partitions locked, so that its own keys stay. If these partitions
 * have so many keys that eviction needs them, the job runs without locks instead.
 *
 * The functions with a `ctx` are for MIGRATE, EXEC or a command of headroom_concerns(), whose partitions are
 * locked. Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_SHARD_HEADROOM_H
#define WEFT_SHARD_HEADROOM_H

#include "command/key/footprint.h"
#include "shard/claim.h"

static inline bool headroom_concerns(const struct command *command, const struct slice *argv, int argc)
{
    return command->flags & COMMAND_COPIES || (command->flags & COMMAND_DENYOOM &&
                                               footprint_request_bytes(argv, argc) > FOOTPRINT_LARGE_REQUEST);
}

int64_t headroom_free_for_command(const struct command_context *ctx); /* command_context.free_bytes */
uint64_t headroom_needed_bytes(const struct command_context *ctx);    /* 0: too few to matter */

/* Claims the memory, and then copies a large value in steps. False: the session has a job for that, and this
 * is called again in a later iteration. The caller ends the job after the handler. */
bool headroom_prepare(const struct command_context *ctx);
bool headroom_admit(struct command_context *ctx); /* just before the handler. False: it has replied */

/* The same for frames that peers are sending. The caller keeps the claim. */
/* Releases the claim, and begins one for frames of this length, which may be 0. */
void headroom_expect_frames(struct shard *shard, struct memory_claim *claim, uint64_t bytes);
/* False: call it again in the next iteration. True: there is room, or there will be none. */
bool headroom_prepare_frames(struct shard *shard, struct memory_claim *claim);

bool headroom_has_room(const struct shard *shard, int64_t bytes); /* now, for a buffer that cannot wait */

/* For work that takes memory in small steps, such as building an index: does it have to stop for now? */
bool headroom_is_exceeded(const struct shard *shard);
uint64_t headroom_free_bytes(const struct shard *shard); /* below maxmemory; UINT64_MAX: there is no limit */
bool headroom_can_evict(struct shard *shard); /* so that waiting helps. The shard holds no partition */

#endif
