/* Keeps the process within its bound on memory while a command handles a large value or request.
 *
 * Such a command (command/key/footprint.h) may use a part of the headroom above maxmemory. If it needs more,
 * it waits with its partitions locked, so that its own keys stay, and *claims* memory step by step. A claim
 * counts as used, so ordinary eviction frees it and other writers cannot take it. If eviction cannot free
 * enough, the command is refused if it may be, and else runs all the same. A transaction waits as
 * a whole, for the size of its requests. The commands within it or within a script cannot wait.
 *
 * The claim is kept in session->carry. The functions with a `ctx` are for MIGRATE, EXEC or a command of
 * headroom_concerns(), whose partitions are locked. Tests: test/blackbox/memory/large_keys_test.py. */
#ifndef WEFT_SHARD_HEADROOM_H
#define WEFT_SHARD_HEADROOM_H

#include "command/key/footprint.h"

static inline bool headroom_concerns(const struct command *command, const struct slice *argv, int argc)
{
    return command->flags & COMMAND_COPIES || (command->flags & COMMAND_DENYOOM &&
                                               footprint_request_bytes(argv, argc) > FOOTPRINT_LARGE_REQUEST);
}

uint64_t headroom_needed_bytes(const struct command_context *ctx); /* 0: too few to matter */

/* Sets session->carry if there is a claim, or a value to copy in steps. False: call it again in the next
 * iteration. */
bool headroom_prepare(const struct command_context *ctx);
bool headroom_admit(struct command_context *ctx); /* just before the handler. False: it has replied */
void headroom_release(struct shard *shard, struct session *session); /* ends session->carry, if any */

/* The same for frames that peers are sending. The caller keeps the claim, which is all zeros at first. */
struct carry_claim;
/* Releases the claim, and begins one for frames of this length, which may be 0. */
void headroom_expect_frames(struct shard *shard, struct carry_claim *claim, uint64_t bytes);
/* False: call it again in the next iteration. True: there is room, or there will be none. */
bool headroom_prepare_frames(struct shard *shard, struct carry_claim *claim);

#endif
