/* The step LOADER_FOLLOWING: runs the queued commands in slices, each with its position. See primary.h. */
#include "load/primary/internal.h"

#include <inttypes.h>

#include "shard/execute.h"

#define SLICE_US    1000         /* readers wait so long */
#define SLICE_BYTES (128U << 10) /* a slice is one entry of the home log */
#define LOOK_EVERY  32           /* commands between two looks at the clock */
#define SYNC_US     100000       /* so that little is left to sync when the load ends */

void follow_begin(struct primary_source *source)
{
    struct player *player = &source->player;
    player->is_of_valkey = source->position.is_of_valkey;
    player->lacks_db = source->position.db >= shard_config(player->shard)->databases;
    player->session->db = player->lacks_db ? 0 : (uint8_t)source->position.db;
    source->follows = source->owes_record = source->link.owes_ack = true;
}

static enum player_result play_command(struct primary_source *source)
{
    struct player *player = &source->player;
    struct follow_position *position = &source->position;
    const uint64_t played_offset = player->played_offset;
    const uint64_t writes = player->writes;
    size_t consumed;
    const enum player_result result = player_step(player, follow_queue_window(&source->queue), &consumed);
    CHECK(result != PLAYER_WAITS);
    source->queue.at += consumed;
    source->queue.is_starved = result == PLAYER_NEEDS_INPUT;
    if (result == PLAYER_FAILED) {
        position->condition = player->in_multi && player->writes != writes ? FOLLOW_TORN : FOLLOW_HALTED;
        source->owes_record = true;
    } else if (player->played_offset != played_offset) {
        position->place.offset += (int64_t)(player->played_offset - played_offset);
        if (player->writes != writes) position->write_offset = position->place.offset;
        if (!player->lacks_db) position->db = player->session->db;
        source->owes_record = true;
    }
    return result;
}

/* All partitions are locked. */
static void play_slice(struct primary_source *source)
{
    struct player *player = &source->player;
    struct io *io = shard_io(player->shard);
    const int64_t until_us = io_monotonic_us(io) + SLICE_US;
    const uint64_t until_offset = player->offset + SLICE_BYTES;
    meter_refresh_time(player->shard);
    for (unsigned i = 1; play_command(source) == PLAYER_GOES_ON && player->offset < until_offset; i++)
        if (i % LOOK_EVERY == 0 && io_monotonic_us(io) >= until_us) break;
    meter_round_end(player->shard);
    source->link.owes_ack |= player->wants_ack;
    player->wants_ack = false;
    DCHECK(source->position.place.offset <= source->received.offset);
}

static void unlock(struct loader *loader, struct primary_source *source)
{
    struct load_record record = loader_make_record(loader, LOAD_FOLLOWING);
    follow_position_write(&source->position, &record);
    loader_unlock(loader, source->owes_record ? &record : NULL); /* P1 */
    source->owes_record = false;
}

static void track_durability(struct loader *loader, struct primary_source *source)
{
    const int64_t now_us = shard_monotonic_us(loader->shard);
    if (!loader_is_durable(loader, source->ticket)) return;
    source->durable_offset = source->awaited_offset;
    if (source->durable_offset == source->position.place.offset || now_us < source->sync_us) return;
    source->ticket = loader_sync(loader);
    source->awaited_offset = source->position.place.offset;
    source->sync_us = now_us + SYNC_US;
}

static enum loader_pace interrupt(struct loader *loader, const struct primary_source *source)
{
    return loader_fail(loader, "cannot follow the primary beyond offset %" PRId64 ": %s. %s",
                       source->position.place.offset,
                       source->player.error[0] ? source->player.error : source->down,
                       source->position.condition == FOLLOW_TORN ? FOLLOW_ADVICE_TORN : FOLLOW_ADVICE);
}

enum loader_pace follow_some(struct loader *loader)
{
    struct primary_source *source = primary_source_of(loader->source);
    const enum spill_result refilled = follow_queue_refill(&source->queue, loader->shard);
    if (refilled == SPILL_WAITS) return LOADER_POLLS;
    if (refilled != SPILL_READY)
        return loader_fail(
            loader, "no memory for the primary's commands, or their file cannot be read. " FOLLOW_ADVICE);
    const bool is_drained = source->queue.is_starved;
    const bool halts = is_drained && source->state == RECEIVE_LOST;
    if (is_drained && source->state == RECEIVE_CLOSED && !source->owes_record) return LOADER_DONE;
    if (source->follows) track_durability(loader, source);
    if (source->down[0]) loader->waits_for = source->down;
    if (is_drained && !halts && !source->owes_record) return LOADER_SLEEPS;
    if (!loader_lock(loader)) return LOADER_POLLS;
    if (!source->follows) {
        const int64_t db = loader->facts.stream_db;
        source->position.is_of_valkey = loader->facts.is_of_valkey;
        source->position.db = db < 0 ? 0 : db < UINT16_MAX ? (uint16_t)db : UINT16_MAX;
        follow_begin(source);
    }
    if (halts) source->position.condition = FOLLOW_HALTED;
    source->owes_record |= halts;
    if (!is_drained) play_slice(source);
    unlock(loader, source);
    return halts || source->player.error[0] ? interrupt(loader, source) : LOADER_WORKS;
}
