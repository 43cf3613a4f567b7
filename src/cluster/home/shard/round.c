/* The home leads the rounds that move keys. See move.h. */
#include "cluster/home/shard/move.h"

#include <inttypes.h>

#include "store/rdb/rdb_entry.h"

#define REST_US 500000 /* after a failure, and between rounds for strays */

static void drop_batch(struct move_member *member)
{
    move_empty(&member->batch);
    member->stored_bytes = member->stored_index = 0;
    member->is_whole = false;
}

void move_round_end(struct move_round *round)
{
    for (unsigned node = 0; node < ORIGIN_NODES; node++) drop_batch(&round->members[node]);
    round->is_wanted |= round->state != ROUND_NONE;
    round->state = ROUND_NONE;
    round->awaited = 0;
}

static bool fail(struct home_shard *own, struct move_round *round)
{
    move_round_end(round);
    round->rests_until_us = shard_monotonic_us(own->shard) + REST_US;
    return false;
}

static bool is_committed(const struct home_shard *own, uint64_t index)
{
    return atomic_load(&own->shared->commit_term) == own->term &&
           atomic_load(&own->shared->committed) >= index &&
           atomic_load(&own->shared->commit_term) == own->term;
}

static bool enter(struct home_shard *own, struct move_round *round, enum move_round_state state)
{
    round->state = state;
    round->order = (struct move_order){own->term, round->order.number + 1};
    round->index = home_operation_end(own);
    round->is_ordered = false;
    round->scan = (struct move_scan){0};
    return true;
}

/* ---- messages ---- */

static void take_status(struct move_round *round, struct move_member *member, struct reader *reader)
{
    round->is_wanted |= read_byte(reader) != 0;
    member->has_request = read_byte(reader) != 0;
    struct buffer *texts[] = {&member->request, &member->configured};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        const struct slice text = home_text_read(reader);
        move_empty(texts[i]);
        if (text.len) buffer_append(texts[i], text.ptr, text.len);
        reader_require(reader, !texts[i]->failed);
    }
    if (reader->failed) member->term = 0;
}

void move_round_take(struct home_shard *own, enum move_message kind, struct move_order order,
                     const struct transit_batch *from, struct reader *reader)
{
    struct move_round *round = &moves_of(own)->round;
    struct move_member *member = &round->members[from->node];
    const uint64_t bit = UINT64_C(1) << from->node;
    if (kind == MOVE_STATUS) {
        member->term = order.term;
        member->link = from->link;
        take_status(round, member, reader);
    }
    if (kind == MOVE_STATUS || !(round->awaited & bit) || order.term != round->order.term ||
        order.number != round->order.number)
        return;
    if (kind == MOVE_DONE) round->awaited &= ~bit;
    if (kind == MOVE_KEYS) {
        reader_require(reader, !member->is_whole);
        member->is_whole = read_byte(reader) != 0;
        const struct slice bytes = read_rest(reader);
        if (bytes.len) buffer_append(&member->batch, bytes.ptr, bytes.len);
    }
    if (kind == MOVE_FAILED || member->batch.failed || reader->failed) fail(own, round);
}

static void send_orders(struct home_shard *own, struct move_round *round)
{
    for (uint64_t left = round->nodes; left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        struct bitmap256 partitions = {0};
        struct buffer message;
        for (unsigned p = 0; p < PARTITION_COUNT; p++)
            if (round->holders[p] == node && move_wave_has(&round->wave, p)) bitmap_add(&partitions, p);
        move_message_begin(&message, round->state == ROUND_SYNCS ? MOVE_SYNC : MOVE_COPY, round->order);
        write_varint(&message, round->index);
        for (size_t i = 0; i < ARRAY_LEN(partitions.words); i++) write_word(&message, partitions.words[i]);
        move_send(own, node, &message);
    }
    round->awaited = round->nodes;
    round->is_ordered = true;
}

/* ---- who takes part ---- */

/* This node if it can, as its keys need not travel. 0: none is in reach. */
static uint8_t choose_holder(const struct home_shard *own, uint64_t nodes, unsigned p)
{
    const struct placement_map *map = peers_state(own->shard)->map;
    const uint64_t holders = map->partitions[p].serving & nodes;
    if (bitmap_has(&map->served, p)) return (uint8_t)move_cluster(own)->node;
    if (holders >> map->partitions[p].best & 1) return map->partitions[p].best;
    return holders ? (uint8_t)__builtin_ctzll(holders) : 0;
}

static bool is_disturbed(const struct home_shard *own, const struct move_round *round)
{
    return round->order.term != own->term ||
           (round->state < ROUND_PURGES &&
            (round->nodes != move_nodes_in_reach(own) ||
             round->link_changes != atomic_load(&move_cluster(own)->transit.link_changes)));
}

static bool begin_round(struct home_shard *own, struct move_round *round)
{
    const struct home_settings *settings = &moves_of(own)->settings;
    const bool is_moving = home_settings_are_moving(settings);
    round->is_wanted &= settings->next.len != 0;
    if ((!is_moving && !round->is_wanted) || shard_monotonic_us(own->shard) < round->rests_until_us)
        return false;
    if (home_settings_are_copied(settings)) return enter(own, round, ROUND_PURGES);
    /* Keys that enter can follow later, as strays, unless a holder may have yet to delete some that the home
     * has stored: these would return after a DEL. Keys that leave would have nowhere to go. */
    const bool needs_holders =
        is_moving && (settings->patterns.len || home_store_has_keys(own->store, false));
    round->link_changes = atomic_load(&move_cluster(own)->transit.link_changes);
    round->nodes = move_nodes_in_reach(own);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        round->holders[p] = choose_holder(own, round->nodes, p);
        if (!round->holders[p] && needs_holders) return fail(own, round);
    }
    round->wave = (struct move_wave){0};
    return enter(own, round, ROUND_SYNCS);
}

/* ---- the home keys ---- */

static bool store_some(struct home_shard *own, struct move_round *round, struct move_member *member)
{
    do {
        struct move_key key;
        struct entry entry;
        const size_t next = move_key_read(own, &member->batch, member->stored_bytes, &key);
        struct partition *sibling = next ? home_lock_sibling(own, partition_of_key(key.key.name)) : NULL;
        if (next && !sibling) return false;
        const bool exists = next && entry_find(&entry, sibling, &key.key);
        const bool works =
            next && (exists || rdb_object_restore_exact(&entry, key.payload, key.expiry_ms) == RDB_OK);
        if (sibling) home_unlock_sibling(own, sibling->id);
        if (!works) {
            move_say(
                own, CONFIG_LOG_WARNING,
                "The home cannot store a key: it has no memory, or the value is malformed. Trying again");
            return fail(own, round);
        }
        ++*(exists ? &round->dropped : &round->entered);
        member->stored_bytes = next;
    } while (member->stored_bytes < buffer_len(&member->batch) && move_has_time(own));
    if (member->stored_bytes == buffer_len(&member->batch)) member->stored_index = home_operation_end(own);
    return true;
}

static bool serve_batches(struct home_shard *own, struct move_round *round)
{
    for (uint64_t left = round->awaited; left; left &= left - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(left);
        struct move_member *member = &round->members[node];
        if (member->is_whole && !member->stored_index && !atomic_load(&own->shared->is_congested))
            return store_some(own, round, member);
        if (!member->stored_index || !is_committed(own, member->stored_index)) continue;
        drop_batch(member);
        move_signal(own, node, MOVE_STORED, round->order);
    }
    return false;
}

static bool purge_in_sibling(struct home_shard *own, struct move_round *round)
{
    struct partition *home = home_lock_sibling(own, round->scan.sibling);
    if (!home) return false;
    const struct move_filter filter = {.keys = moves_of(own)->keys, .leaves = true, .omits_values = true};
    struct buffer names = {0};
    const bool has_more = move_collect_sibling(own, home, &round->scan, &filter, &names);
    const bool works = !names.failed;
    if (works) round->left += move_delete(own, home, &names);
    move_empty(&names);
    home_unlock_sibling(own, home->id);
    if (!works) return fail(own, round);
    return has_more || enter(own, round, ROUND_ENDS);
}

static bool purge_some(struct home_shard *own, struct move_round *round)
{
    bool goes_on = !atomic_load(&own->shared->is_congested) && purge_in_sibling(own, round);
    while (goes_on && round->state == ROUND_PURGES && move_has_time(own))
        goes_on = purge_in_sibling(own, round);
    return goes_on;
}

static bool free_wave(struct home_shard *own, struct move_round *round)
{
    if (round->wave.first < round->wave.end)
        return !atomic_load(&own->shared->is_congested) &&
               move_wave_free_first(own, &round->wave, &round->left);
    round->wave.bytes = 0;
    return enter(own, round, ROUND_COPIES);
}

static bool finish(struct home_shard *own, struct move_round *round)
{
    struct home_settings settings = moves_of(own)->settings;
    if (home_settings_are_moving(&settings)) {
        settings.patterns = settings.next;
        home_settings_put(own, &settings);
        move_say(own, CONFIG_LOG_NOTICE,
                 "The change of cluster-home-keys is complete: %" PRIu64
                 " keys became home keys, and %" PRIu64 " became ordinary keys",
                 round->entered, round->left);
    } else {
        round->rests_until_us = shard_monotonic_us(own->shard) + REST_US;
        if (round->entered || round->dropped)
            move_say(own, CONFIG_LOG_WARNING,
                     "Found ordinary keys that match cluster-home-keys: adopted %" PRIu64
                     ", and deleted %" PRIu64 " whose names the home already had",
                     round->entered, round->dropped);
    }
    round->entered = round->dropped = round->left = 0;
    round->state = ROUND_NONE;
    return false;
}

/* ---- steps ---- */

static bool step(struct home_shard *own, struct move_round *round)
{
    struct home_settings settings;
    if (home_settings_choose(own, &settings)) {
        move_round_end(round);
        round->rests_until_us = 0;
        home_settings_put(own, &settings);
        return true;
    }
    if (round->state && is_disturbed(own, round)) move_round_end(round);
    if (!round->state) return begin_round(own, round);
    if (!is_committed(own, round->index)) return false;
    if (round->state == ROUND_PURGES) return purge_some(own, round);
    if (round->state == ROUND_ENDS) return finish(own, round);
    if (round->state == ROUND_FREES) return free_wave(own, round);
    if (!round->is_ordered) {
        if (!move_wave_extend(own, &round->wave)) return !move_has_time(own);
        send_orders(own, round);
    }
    if (round->awaited) return serve_batches(own, round);
    if (round->state == ROUND_COPIES) {
        if (!move_wave_is_last(&round->wave)) return enter(own, round, ROUND_FREES);
        if (!home_settings_are_moving(&moves_of(own)->settings)) return enter(own, round, ROUND_ENDS);
        home_settings_put_copied(own);
        return enter(own, round, ROUND_PURGES);
    }
    round->is_wanted = false;
    return enter(own, round, ROUND_COPIES);
}

bool move_round_step(struct home_shard *own)
{
    struct move_round *round = &moves_of(own)->round;
    if (home_of_term(own->term) != move_cluster(own)->node) {
        if (round->state) move_round_end(round);
        round->is_wanted &= !own->term; /* the members tell the next home */
        return false;
    }
    if (!peers_state(own->shard)->serves || !home_lock(own)) return false;
    const bool is_writer =
        atomic_load(&own->store->is_open) && atomic_load(&own->store->writer_term) == own->term;
    const bool goes_on = is_writer && step(own, round);
    home_unlock(own);
    return goes_on;
}
