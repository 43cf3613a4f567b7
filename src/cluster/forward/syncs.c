/* Round trips that need no proxy. An answer to REQUEST_SYNC shows five things:
 *
 *  - The node has merged the scripts and functions that this one had before (shard/sources.c; for code.c).
 *    Unless it says IS_NOT_STORED, they are also stored, and it has sent its own ahead of the answer.
 *  - If it is the home, how much it had committed when the request came (for listing.c).
 *  - Under causal order, this node has all that the other had shown by then (for causes.c).
 *  - Which messages it has delivered, and which of this node's subscriptions it knows (for messages.c).
 *  - It has reported the clients that had left before (for route.c).
 *
 * Rounds are numbered for the whole node, and an answer also counts for all lower numbers. So a shard sends
 * at most one request to a node in an iteration, however many clients wait, and a client may change its
 * shard. */
#include "cluster/forward/internal.h"

/* In place of the commit's index, from a node that is not the home. Release 0.5.0 sends 0, and ignores it. */
constexpr uint64_t IS_NOT_STORED = 1;

struct forward_round syncs_begin(const struct forward_shard *own)
{
    return (struct forward_round){atomic_fetch_add(&own->transit->last_client_id, 1) + 1,
                                  shard_monotonic_us(own->shard)};
}

bool syncs_has_answered(struct forward_shard *own, unsigned node, struct forward_round round)
{
    const struct forward_sync *sync = &own->syncs[node];
    DCHECK(round.number && node != own->self);
    if (sync->answered >= round.number) return true;
    if (sync->asked < round.number || sync->link != forward_link(own, node))
        own->sync_nodes |= forward_bit(node);
    forward_retry_in(own, FORWARD_SOON_US);
    return false;
}

bool syncs_is_over(struct forward_shard *own, struct forward_round round, uint64_t needed)
{
    const uint64_t voters = own->home ? atomic_load(&own->cluster->home.voters) : 0;
    const int64_t waited_us = shard_monotonic_us(own->shard) - round.began_us;
    uint64_t answered = forward_bit(own->self);
    uint64_t awaited = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!forward_can_ask(own, node)) continue;
        if (syncs_has_answered(own, node, round)) {
            answered |= forward_bit(node);
            continue;
        }
        awaited |= forward_bit(node);
        if (waited_us < forward_answer_us(own, node)) needed |= forward_bit(node);
    }
    if (!is_majority(answered, voters)) needed |= voters;
    return !(awaited & needed);
}

bool syncs_are_stored(struct forward_shard *own, uint64_t number)
{
    const uint64_t voters = atomic_load(&own->cluster->home.voters);
    uint64_t stored = peers_sources_are_stored(own->shard) ? forward_bit(own->self) : 0;
    for (uint64_t left = voters & ~forward_bit(own->self); left; left &= left - 1) {
        const unsigned node = forward_first(left);
        const struct forward_sync *sync = &own->syncs[node];
        if (sync->stored >= number)
            stored |= forward_bit(node);
        else if (forward_can_ask(own, node) &&
                 syncs_has_answered(own, node, (struct forward_round){.number = number}) &&
                 shard_monotonic_us(own->shard) >= sync->answered_us + FORWARD_SOON_US)
            syncs_ask_again(own, node);
    }
    forward_retry_in(own, FORWARD_SOON_US);
    return stored & forward_bit(own->self) && is_majority(stored, voters);
}

void syncs_ask_again(struct forward_shard *own, unsigned node)
{
    const struct forward_sync *sync = &own->syncs[node];
    DCHECK(node != own->self);
    if (sync->answered >= sync->asked || sync->link != forward_link(own, node))
        own->sync_nodes |= forward_bit(node);
}

void syncs_send(struct forward_shard *own)
{
    const uint64_t nodes = own->sync_nodes;
    own->sync_nodes = 0; /* what waits asks again */
    if (!peers_sources_are_sent(own->shard)) return;
    const uint64_t number = syncs_begin(own).number;
    for (uint64_t left = nodes; left; left &= left - 1) {
        const unsigned node = forward_first(left);
        const struct forward_source to = {node, own->lane, forward_link(own, node), number, false};
        if (!forward_can_ask(own, node) || !batch_add(own, LINK_REQUESTS, &to, REQUEST_SYNC)) continue;
        own->syncs[node].link = to.link;
        own->syncs[node].asked = number;
    }
}

void syncs_answer(struct forward_shard *own, const struct forward_source *source)
{
    struct watermark commit = home_newest_commit(own->shard);
    if (!commit.term && !peers_sources_are_stored(own->shard)) commit.index = IS_NOT_STORED;
    struct buffer *out = batch_add(own, LINK_REPLIES, source, REPLY_SYNC);
    if (!out) return;
    write_word(out, commit.term);
    write_varint(out, commit.index);
    write_varint(out, home_delivered_index(&own->cluster->home));
    write_varint(out, atomic_load(&own->cluster->nodes[source->node].subscribers_version));
}

void syncs_take_answer(struct forward_shard *own, const struct forward_source *source, struct reader *reader)
{
    struct forward_sync *sync = &own->syncs[source->node];
    struct watermark commit;
    commit.term = read_word(reader);
    commit.index = read_varint(reader);
    const uint64_t delivered = read_varint(reader);
    const uint64_t subscribers_version = read_varint(reader);
    reader_require(reader, !commit.term || home_of_term(commit.term) == source->node);
    if (reader->failed || source->id <= sync->answered) return;
    sync->answered = source->id;
    sync->answered_us = shard_monotonic_us(own->shard);
    if (!commit.term && commit.index != IS_NOT_STORED) sync->stored = source->id;
    sync->commit = commit;
    sync->subscribers_version = subscribers_version;
    /* If two shards race, the lower index may stay. That only costs another round. */
    _Atomic uint64_t *known = &own->cluster->nodes[source->node].delivered;
    if (delivered > atomic_load(known)) atomic_store(known, delivered);
    forward_retry_in(own, 0);
}
