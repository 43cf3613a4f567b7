/* Keeps the process within its bound on memory while a command handles a large value or request.
 *
 * Such a command (command/key/footprint.h) may use a part of the headroom above maxmemory. If it needs more,
 * it *claims* memory step by step. A claim counts as used, so ordinary eviction frees it and other writers
 * cannot take it. If eviction cannot free enough, the command is refused if it may be, and else runs all the
 * same. A transaction waits as a whole, for the size of its requests. The commands within it or within a
 * script cannot wait.
 *
 * It waits with its partitions locked, so that its own keys stay. If these partitions have so many keys that
 * eviction needs them, it unlocks them instead, and counts as collecting its locks (session/waits.h).
 *
 * The functions with a `ctx` are for MIGRATE, EXEC or a command of headroom_concerns(), whose partitions are
 * locked. Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_SHARD_HEADROOM_H
#define WEFT_SHARD_HEADROOM_H

#include "command/key/footprint.h"

/* All zeros at first. */
struct headroom_claim {
    int64_t bytes;
    int64_t needed_bytes; /* 0: it does not wait */
    int64_t least_missing_bytes, least_excess_bytes;
    int64_t progress_us; /* when one of these two last fell */
    bool fits;
    unsigned returned; /* since it fits, so many partitions have returned their free pages */
};

static inline bool headroom_concerns(const struct command *command, const struct slice *argv, int argc)
{
    return command->flags & COMMAND_COPIES || (command->flags & COMMAND_DENYOOM &&
                                               footprint_request_bytes(argv, argc) > FOOTPRINT_LARGE_REQUEST);
}

uint64_t headroom_needed_bytes(const struct command_context *ctx); /* 0: too few to matter */

/* Sets session->claim if it needs one, and then session->carry if there is a value to copy in steps.
 * False: call it again in the next iteration, or headroom_make_room() if it has unlocked the partitions. */
bool headroom_prepare(const struct command_context *ctx);
/* For a session with a claim. False: call it again in the next iteration. */
bool headroom_make_room(struct shard *shard, struct session *session);
bool headroom_admit(struct command_context *ctx); /* just before the handler. False: it has replied */
void headroom_release(struct shard *shard, struct session *session); /* ends its claim and carry, if any */

/* The same for frames that peers are sending. The caller keeps the claim. */
/* Releases the claim, and begins one for frames of this length, which may be 0. */
void headroom_expect_frames(struct shard *shard, struct headroom_claim *claim, uint64_t bytes);
/* False: call it again in the next iteration. True: there is room, or there will be none. */
bool headroom_prepare_frames(struct shard *shard, struct headroom_claim *claim);

/* For work that takes memory in small steps, such as building an index: does it have to stop for now? */
bool headroom_is_exceeded(const struct shard *shard);
bool headroom_can_evict(struct shard *shard); /* so that waiting helps. The shard holds no partition */

#endif
