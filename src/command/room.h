/* How much memory a running command may take, where only its handler can tell what it needs: repeats,
 * matches, products, and results that are built piece by piece.
 *
 * Its *room* is what is free below maxmemory, plus the share for copies (base/shares.def). A handler asks
 * before each allocation that grows with such a number, and otherwise replies OOM with nothing changed. It
 * cannot wait for eviction, so a need that is known beforehand belongs into key/footprint.h instead.
 *
 * There is no bound without maxmemory, during a load, or for a command that has already run elsewhere.
 * Tests: test/blackbox/memory/large_results_test.py. */
#ifndef WEFT_COMMAND_ROOM_H
#define WEFT_COMMAND_ROOM_H

#include "base/shares.h"
#include "command/command.h"
#include "resp/reply_move.h"

constexpr uint64_t ROOM_UNCHECKED_BYTES = 64 << 10; /* by which any write may pass maxmemory */

static inline uint64_t command_room_bytes(const struct command_context *ctx)
{
    const int64_t free_bytes = ctx->free_bytes ? ctx->free_bytes(ctx) : INT64_MAX;
    const uint64_t share = share_bytes(SHARE_COPIES, ctx->config->maxmemory_bytes);
    return free_bytes == INT64_MAX ? INT64_MAX : free_bytes > 0 ? (uint64_t)free_bytes + share : share;
}

static inline bool command_has_room(const struct command_context *ctx, uint64_t bytes)
{
    return LIKELY(bytes <= ROOM_UNCHECKED_BYTES) || bytes <= command_room_bytes(ctx);
}

/* For a value that is no larger than its sources. A cache evicts for it afterwards, if both can stay. */
static inline uint64_t command_value_room_bytes(const struct command_context *ctx)
{
    const bool evicts = ctx->config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    const uint64_t room = command_room_bytes(ctx), half = ctx->config->maxmemory_bytes / 2;
    return evicts && half > room ? half : room;
}

/* For the part of the reply from `start` on. False: it has been replaced by the error. */
static inline bool command_reply_has_room(struct command_context *ctx, size_t start)
{
    if (LIKELY(command_has_room(ctx, reply_len(ctx->reply) - start))) return true;
    reply_take_back(ctx->reply, start);
    command_out_of_memory(ctx);
    return false;
}

#endif
