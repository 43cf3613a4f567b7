/* Finds the writes of a client that have survived the process which ran them, so that WAIT can count them.
 *
 * A position means nothing once its origin has ended, but a dot does: a node has a write if its partition's
 * vector covers the write's dot. So replies name the client's last dot in each partition, and the entry node
 * keeps those. A dot's *keeper* is the node whose position stands for it (writes.c). When that process ends,
 * the dot is an *orphan*, and the next WAIT first searches for it:
 *
 *     entry node ── REQUEST_SEARCH, with the orphans ──▶ a holder adds a barrier for each that it covers
 *                ◀─ those dots, and its position ─────── and is their keeper from then on
 *
 * A peer that has that position has all that the keeper had, so WAIT goes on as if the client had written
 * there. Each round of a search asks the next holder, beginning with the node that ran the write.
 *
 *     dots   { partition u8 | origin u64 | time }*    time 0, in a search's reply: locked, ask again */
#include "cluster/forward/internal.h"

#include "shard/take.h"

#define DOTS_MAX (4 * PARTITION_COUNT) /* of a client; beyond them, its writes cannot be searched for */

static void write_dot(struct buffer *out, struct forward_dot dot)
{
    write_byte(out, dot.partition);
    write_word(out, dot.origin);
    write_varint(out, dot.time);
}

/* False: that was all. */
static bool next_dot(struct reader *reader, struct forward_dot *dot)
{
    if (!reader_has_more(reader)) return false;
    *dot = (struct forward_dot){.partition = read_byte(reader)};
    dot->origin = read_word(reader);
    dot->time = read_varint(reader);
    reader_require(reader, origin_node(dot->origin) && dot->time <= dot_time(UINT64_MAX));
    return !reader->failed;
}

struct slice survivors_read_dots(struct reader *reader)
{
    const struct slice dots = read_string(reader);
    struct reader each = reader_of(dots);
    for (struct forward_dot dot; next_dot(&each, &dot);) continue;
    reader_require(reader, !each.failed);
    return dots;
}

/* ---- the client's dots, in the order of their partitions ---- */

static unsigned find_first(const struct forward_dots *dots, unsigned partition)
{
    unsigned low = 0;
    for (unsigned high = dots->count; low < high;) {
        const unsigned middle = low + (high - low) / 2;
        if (dots->all[middle].partition < partition)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* A write is merged only after all that its node had in the partition, so its dot replaces the keeper's
 * earlier ones. False: there is no room. */
static bool add_dot(struct forward_dots *dots, struct forward_dot dot)
{
    const unsigned first = find_first(dots, dot.partition);
    bool is_stored = false;
    for (unsigned i = first; i < dots->count && dots->all[i].partition == dot.partition;) {
        if (dots->all[i].keeper != dot.keeper) {
            i++;
        } else if (is_stored) {
            memmove(&dots->all[i], &dots->all[i + 1], (--dots->count - i) * sizeof dot);
        } else {
            dots->all[i++] = dot;
            is_stored = true;
        }
    }
    if (is_stored) return true;
    struct forward_dot *all =
        dots->count < DOTS_MAX ? realloc(dots->all, (dots->count + 1) * sizeof dot) : NULL;
    if (!all) return false;
    memmove(&all[first + 1], &all[first], (dots->count++ - first) * sizeof dot);
    all[first] = dot;
    dots->all = all;
    return true;
}

bool survivors_add(struct forward_dots *dots, unsigned keeper, struct slice encoded)
{
    struct reader reader = reader_of(encoded);
    bool has_all = true;
    for (struct forward_dot dot; next_dot(&reader, &dot);) {
        dot.keeper = (uint8_t)keeper;
        has_all &= add_dot(dots, dot);
    }
    return has_all;
}

void survivors_orphan(struct forward_dots *dots, unsigned keeper)
{
    for (unsigned i = 0; i < dots->count; i++)
        if (dots->all[i].keeper == keeper) dots->all[i].keeper = 0;
}

bool survivors_has_orphans(const struct forward_dots *dots)
{
    for (unsigned i = 0; i < dots->count; i++)
        if (!dots->all[i].keeper) return true;
    return false;
}

void survivors_forget_orphans(struct forward_dots *dots)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < dots->count; i++)
        if (dots->all[i].keeper) dots->all[kept++] = dots->all[i];
    dots->count = kept;
}

void survivors_write_kept(const struct forward_dots *dots, unsigned keeper, struct buffer *out)
{
    const size_t begun = write_string_open(out);
    for (unsigned i = 0; i < dots->count; i++)
        if (dots->all[i].keeper == keeper) write_dot(out, dots->all[i]);
    write_string_close(out, begun);
}

/* ---- a search, on the entry node ---- */

/* 0: all have been asked. */
static unsigned choose_holder(const struct forward_shard *own, struct forward_dot dot, unsigned round)
{
    const unsigned writer = origin_node(dot.origin);
    if (forward_link(own, writer) && !round--) return writer;
    for (uint64_t left = forward_holders(own, dot.partition) & ~forward_bit(writer); left; left &= left - 1)
        if (!round--) return forward_first(left);
    return 0;
}

bool survivors_search(struct forward_shard *own, struct forward_client *client)
{
    struct forward_dots *dots = &client->dots;
    uint64_t nodes = 0;
    for (struct forward_dot *dot = dots->all; dot < dots->all + dots->count; dot++) {
        dot->asked = dot->keeper ? 0 : (uint8_t)choose_holder(own, *dot, dots->round);
        if (dot->asked) nodes |= forward_bit(dot->asked);
    }
    if (!nodes) return false;
    if (!window_open(own, client, nodes)) return true;
    dots->round++;
    client->window->flags = REQUEST_COUNTS;
    client->window->is_closed = client->window->searches = true;
    for (uint64_t left = nodes; left; left &= left - 1) /* a request needs a command */
        REPLY_RAW_LITERAL(&client->window->streams[forward_first(left)]->bytes, "*1\r\n$4\r\nping\r\n");
    window_add(client, (struct forward_hole){.nodes = nodes, .is_silent = true}, false);
    return true;
}

void survivors_write_asked(const struct forward_dots *dots, unsigned node, struct buffer *out)
{
    const size_t begun = write_string_open(out);
    for (unsigned i = 0; i < dots->count; i++)
        if (dots->all[i].asked == node) write_dot(out, dots->all[i]);
    write_string_close(out, begun);
}

void survivors_take_found(struct forward_dots *dots, unsigned keeper, struct slice encoded)
{
    struct reader reader = reader_of(encoded);
    for (struct forward_dot found; next_dot(&reader, &found);) {
        dots->repeats_round |= !found.time;
        for (struct forward_dot *dot = dots->all + find_first(dots, found.partition);
             dot < dots->all + dots->count && dot->partition == found.partition; dot++)
            if (dot->asked == keeper && dot->origin == found.origin && dot->time == found.time)
                dot->keeper = (uint8_t)keeper;
    }
}

/* ---- the holder ---- */

/* The partition is held. An origin without a kept alias is in no vector. */
static bool has_write(const struct cluster *cluster, struct forward_dot dot)
{
    const struct origins *origins = &cluster->crdt.origins;
    uint32_t alias = origins_last_alias(origins);
    while (alias > 0 && origins_id(origins, alias) != dot.origin) alias--;
    const uint64_t local = dot_make(dot.time, (uint16_t)alias);
    return alias && dot.time && origins_is_kept(origins, (uint16_t)alias) &&
           crdt_has_seen(cluster->partitions[dot.partition].crdt,
                         (struct slice){(const char *)&local, sizeof local});
}

void survivors_look_for(const struct forward_shard *own, struct forward_client *proxy, struct slice dots)
{
    struct peers_shard *peers = peers_state(own->shard);
    struct session *session = proxy->session;
    struct reader reader = reader_of(dots);
    proxy->proxy.searches = true;
    session->written = (struct bitmap256){0};
    for (struct forward_dot dot; peers->serves && next_dot(&reader, &dot);) {
        struct partition *partition = shard_node(own->shard)->partitions[dot.partition];
        if (!bitmap_has(&own->map->served, dot.partition)) continue;
        if (!take_try(own->shard, partition) && !take_insist(own->shard, partition)) {
            dot.time = 0;
            write_dot(&proxy->found_dots, dot);
            continue;
        }
        if (has_write(own->cluster, dot)) {
            peers_add_barrier(peers, dot.partition);
            bitmap_add(&session->written, dot.partition);
            write_dot(&proxy->found_dots, dot);
        }
        take_leave(own->shard, partition); /* which ends the barrier's operation */
    }
    session->told = bitmap_is_empty(&session->written) ? 0 : peers_own_position(own->cluster);
}

bool survivors_write_own(const struct forward_shard *own, const struct forward_client *proxy,
                         struct buffer *out)
{
    const struct buffer *made = &proxy->relay.dots;
    const size_t begun = write_string_open(out);
    struct bitmap256 done = {0};
    if (buffer_len(&proxy->found_dots) && !proxy->found_dots.failed)
        buffer_append(out, proxy->found_dots.begin, buffer_len(&proxy->found_dots));
    for (size_t left = made->failed ? 0 : buffer_len(made); left;) { /* the last of a partition counts */
        struct relay_dot last;
        left -= sizeof last;
        memcpy(&last, made->begin + left, sizeof last);
        if (bitmap_has(&done, last.partition)) continue;
        bitmap_add(&done, last.partition);
        write_dot(out, (struct forward_dot){.origin = dot_origin(&own->cluster->crdt.origins, last.dot),
                                            .time = dot_time(last.dot),
                                            .partition = last.partition});
    }
    write_string_close(out, begun);
    return !made->failed;
}
