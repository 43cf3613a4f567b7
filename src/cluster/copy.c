/* Copies: a newcomer gets the data. See cluster.h.
 *
 *   newcomer                                         source
 *   all members send it frames: it drops them
 *   holds those of a partition from now on
 *   COPY, with the last frame that it has got of each member ──▶ waits until it has put in all these
 *        ◀───────────── PIECE PIECE … (made by shards, beside other units) ── then PIECE, the last one
 *   puts in what it holds
 *   COPY of no partition ──▶ waits until all that it has changed so far is in frames
 *        ◀── END, with the last frame that it has got of each member: their changes may be in the copy
 *   serves when it has got all these, too
 *
 * So nothing is missing: what was dropped is in the copy, what is in both counts once (its stamp is
 * covered). And nothing is here alone: what the copy has can be lost with its source, so the newcomer is no
 * member before it could give the same to others.
 *
 * When a member is gone, it may have sent to the newcomer what the source never got, so the copy begins
 * anew: then of that one counts what the source has. Memory: some partitions are under way at a time. */
#include "cluster/internal.h"

#include <stdlib.h>
#include <string.h>

#define AT_ONCE 8 /* partitions */

/* Somebody wants a partition that has all this. */
struct cluster_want {
    struct cluster_want *next;
    uint64_t epoch; /* what was changed up to this one has to be in frames */
    uint32_t ticket;
    uint16_t partition, replica, count;
    struct need {
        uint64_t number;
        uint16_t replica;
    } __attribute__((packed)) needs[];
};

/* ---- who gives ---- */

void copy_take_want(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    struct cluster_want want = {.replica = link->replica};
    const size_t fixed = sizeof want.ticket + sizeof want.partition;
    if (len < fixed || (len - fixed) % sizeof(struct need)) return;
    memcpy(&want.ticket, body, sizeof want.ticket);
    memcpy(&want.partition, body + sizeof want.ticket, sizeof want.partition);
    want.count = (uint16_t)((len - fixed) / sizeof(struct need));
    if (want.partition > PARTITION_COUNT) return;
    want.epoch = atomic_load(&c->epochs.now);
    struct cluster_want **at = &c->wants, *older;
    while ((older = *at) && (older->replica != want.replica || older->partition != want.partition))
        at = &older->next;
    if (older) *at = older->next;
    free(older);
    struct cluster_want *kept = malloc(sizeof want + want.count * sizeof(struct need));
    if (!kept) return; /* it asks again */
    *kept = want;
    memcpy(kept->needs, body + fixed, want.count * sizeof(struct need));
    kept->next = c->wants;
    c->wants = kept;
}

static bool is_met(const struct cluster *c, const struct cluster_want *want)
{
    if (!atomic_load(&c->serves)) return false;
    if (MUTANT(copy_too_early)) return true;
    for (uint16_t i = 0; i < want->count; i++) {
        uint16_t replica = want->needs[i].replica;
        if (replica >= MEMBER_REPLICAS) return false;
        const struct cluster_peer *peer = &c->peers[replica];
        if (replica != atomic_load(&c->replica) && peer->is_counted && peer->applied < want->needs[i].number)
            return false;
    }
    return true;
}

static void tell_end(struct cluster *c, const struct cluster_want *want)
{
    struct cluster_link *link = c->peers[want->replica].out;
    atomic_fetch_add(&c->copies_given, 1);
    link->gave_pieces = true;
    size_t begun = link_begin(link, MESSAGE_END);
    reply_raw(&link->out, &want->ticket, sizeof want->ticket);
    for (uint16_t r = 1; r < c->members.end; r++) {
        bool is_self = r == atomic_load(&c->replica);
        struct need need = {is_self ? c->number : c->peers[r].received, r};
        if (is_self || c->peers[r].is_counted) reply_raw(&link->out, &need, sizeof need);
    }
    link_end(link, begun);
}

static void wake_keeper(struct cluster *c, uint16_t partition)
{
    struct bitmap256 one = {0};
    bitmap_add(&one, partition);
    c->host.arrived(c->host.context, &one);
}

/* False: not yet. */
static bool give_one(struct cluster *c, const struct cluster_want *want)
{
    if (want->partition == PARTITION_COUNT) {
        bool is_due = c->told >= want->epoch && link_works(c->peers[want->replica].out);
        if (is_due) tell_end(c, want);
        return is_due;
    }
    struct cluster_copy *copy = is_met(c, want) ? calloc(1, sizeof *copy) : NULL;
    if (!copy) return false;
    copy->partition = want->partition;
    copy->replica = want->replica;
    copy->ticket = want->ticket;
    cluster_deliver(c, copy->partition, &copy->letter, PLACE_COPY);
    wake_keeper(c, want->partition); /* the copy may have been made and freed by now */
    return true;
}

static void give(struct cluster *c)
{
    for (struct cluster_want **at = &c->wants, *want; (want = *at);) {
        if (member_lives(&c->members, want->replica) && !give_one(c, want)) {
            at = &want->next;
            continue;
        }
        *at = want->next;
        free(want);
    }
}

/* From shards to the links (link.c sends them). */
static void gather_pieces(struct cluster *c)
{
    struct cluster_piece **end = &c->pieces;
    while (*end) {
        struct cluster_piece *piece = *end;
        if (member_lives(&c->members, piece->replica)) {
            end = &piece->next;
            continue;
        }
        *end = piece->next;
        cluster_free_piece(c, piece);
    }
    for (struct letter *letter = inbox_take(&c->inbox), *next; letter; letter = next) {
        next = letter->next;
        struct cluster_piece *piece = OWNER_OF(letter, struct cluster_piece, letter);
        piece->next = NULL;
        *end = piece;
        end = &piece->next;
    }
}

/* ---- who joins ---- */

#define ASK_US    20000
#define SILENT_US 2000000 /* a member that has not been reached by then is not waited for */

void copy_loses(struct cluster *c, uint16_t replica)
{
    if (replica != c->source) return;
    c->asked = (struct bitmap256){0};
    c->has_asked_end = false;
}

static void forget_source(struct cluster *c)
{
    copy_loses(c, c->source);
    c->source = 0;
    c->has_end = false;
}

void copy_begin(struct cluster *c)
{
    forget_source(c);
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++) {
        c->peers[r].has_begun = c->peers[r].is_whole = false; /* what follows is news */
        /* Others may still compare what they have of those that are gone. */
        c->peers[r].is_counted |= member_is_out(&c->members, r);
    }
}

void copy_begin_anew(struct cluster *c)
{
    forget_source(c);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        atomic_store(&c->places[p].state, PLACE_STATE(PLACE_DROPS, 0));
    order_end(c);
    for (uint16_t r = 1; r < c->members.end; r++) {
        struct cluster_peer *peer = &c->peers[r];
        if (!peer->is_reported && link_works(peer->in) && !member_is_out(&c->members, r)) continue;
        peer->has_begun = peer->is_reported = false;
        peer->is_counted |= member_is_out(&c->members, r); /* its end has to be told again, too */
    }
    cluster_look_everywhere(c); /* what they hold is dropped */
}

void copy_take_end(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    uint32_t ticket;
    struct need need;
    if (c->life != CLUSTER_JOINS || link->replica != c->source || len < sizeof ticket ||
        (len - sizeof ticket) % sizeof need)
        return;
    memcpy(&ticket, body, sizeof ticket);
    if (ticket != c->ticket) return;
    for (size_t at = sizeof ticket; at < len; at += sizeof need) {
        memcpy(&need, body + at, sizeof need);
        if (need.replica < MEMBER_REPLICAS) c->peers[need.replica].awaited = need.number;
    }
    c->has_end = true;
}

static void deliver_piece(struct cluster *c, struct cluster_piece *piece)
{
    uint16_t partition = piece->partition; /* a shard may free the piece as soon as it is delivered */
    atomic_fetch_add(&c->piece_bytes, (int64_t)piece->capacity);
    cluster_deliver(c, partition, &piece->letter, PLACE_PIECE);
    wake_keeper(c, partition);
}

void copy_take_piece(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    uint32_t ticket;
    uint16_t partition;
    const size_t fixed = sizeof ticket + sizeof partition + 1;
    if (len < fixed) return;
    memcpy(&ticket, body, sizeof ticket);
    memcpy(&partition, body + sizeof ticket, sizeof partition);
    uint32_t holds = PLACE_STATE(PLACE_HOLDS, ticket);
    if (partition >= PARTITION_COUNT || link->replica != c->source ||
        atomic_load(&c->places[partition].state) != holds)
        return;
    if (body[fixed - 1] & 1) bitmap_add(&link->brings, partition);
    if (!bitmap_has(&link->brings,
                    partition)) { /* pieces may have been lost with another link: it asks again */
        atomic_compare_exchange_strong(&c->places[partition].state, &holds, PLACE_STATE(PLACE_DROPS, ticket));
        return;
    }
    struct cluster_piece *piece = malloc(sizeof *piece + len - fixed);
    if (!piece) {
        link_close(link); /* asks again */
        return;
    }
    *piece = (struct cluster_piece){.ticket = ticket,
                                    .partition = partition,
                                    .replica = link->replica,
                                    .len = len - fixed,
                                    .capacity = len - fixed,
                                    .is_first = body[fixed - 1] & 1,
                                    .is_index = body[fixed - 1] & 2,
                                    .lacks_keys = body[fixed - 1] & 4};
    memcpy(piece->bytes, body + fixed, len - fixed);
    deliver_piece(c, piece);
}

void copy_take_check(struct cluster_link *link, const uint8_t *body, size_t len)
{
    uint16_t partition;
    const size_t fixed = sizeof partition + 1;
    if (len < fixed) return;
    memcpy(&partition, body, sizeof partition);
    bool is_good =
        partition < PARTITION_COUNT && body[fixed - 1] >= CHECK_SUMS && body[fixed - 1] <= CHECK_ANSWER;
    struct cluster_piece *piece = is_good ? malloc(sizeof *piece + len - fixed) : NULL;
    if (!piece) return;
    *piece = (struct cluster_piece){.partition = partition,
                                    .replica = link->replica,
                                    .check = body[fixed - 1],
                                    .len = len - fixed,
                                    .capacity = len - fixed};
    memcpy(piece->bytes, body + fixed, len - fixed);
    deliver_piece(link->cluster, piece);
}

static bool gives(const struct cluster *c, uint16_t replica)
{
    return replica && c->members.of[replica].state == MEMBER_SERVES && link_works(c->peers[replica].out) &&
           link_works(c->peers[replica].in);
}

/* A member is gone that this node has heard itself, or the source is out of reach. */
static bool has_to_begin_anew(const struct cluster *c)
{
    for (uint16_t r = 1; r < c->members.end && !MUTANT(copy_survives_deaths); r++) {
        const struct cluster_peer *peer = &c->peers[r];
        if (peer->is_counted && peer->has_begun && !peer->is_reported && member_is_out(&c->members, r))
            return true;
    }
    return c->source && c->now_us > c->source_us + SILENT_US;
}

/* All members count this node: they have begun to send, or will, where the source is now. False: not yet.
 * */
static bool choose_source(struct cluster *c)
{
    uint16_t self = atomic_load(&c->replica), source = 0;
    bool all_begun = true, asks = c->now_us >= c->asked_us + ASK_US;
    if (asks) c->asked_us = c->now_us;
    if (gives(c, c->source)) c->source_us = c->now_us;
    if (has_to_begin_anew(c)) copy_begin_anew(c);
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;)
        if (r != self && c->peers[r].has_begun && gives(c, r) && !source) source = r;
    for (uint16_t r = 1; r < c->members.end; r++) {
        const struct cluster_peer *peer = &c->peers[r];
        if (r == self || peer->has_begun || !peer->is_counted) continue;
        all_begun = false;
        bool is_silent =
            member_is_out(&c->members, r) || (!link_works(peer->in) && c->now_us > c->born_us + SILENT_US);
        if (is_silent && source && !peer->next && asks) close_ask(c, source, r);
    }
    if (!all_begun) return false;
    if (!c->source) {
        c->source = source;
        c->source_us = c->now_us;
    }
    return gives(c, c->source);
}

static void ask(struct cluster *c, uint16_t partition)
{
    struct cluster_link *link = c->peers[c->source].out;
    uint32_t ticket = ++c->ticket;
    c->is_torn = true;
    if (partition < PARTITION_COUNT) { /* before it looks what has come */
        atomic_store(&c->places[partition].state, PLACE_STATE(PLACE_HOLDS, ticket));
        for (struct cluster_link *any = c->links; any; any = any->next) bitmap_drop(&any->brings, partition);
    }
    size_t begun = link_begin(link, MESSAGE_COPY);
    reply_raw(&link->out, &ticket, sizeof ticket);
    reply_raw(&link->out, &partition, sizeof partition);
    for (uint16_t r = 1; r < c->members.end; r++) {
        const struct cluster_peer *peer = &c->peers[r];
        struct need need = {peer->received, r};
        if (peer->is_counted || (peer->is_reported && !MUTANT(copy_lacks_reported)))
            reply_raw(&link->out, &need, sizeof need);
    }
    link_end(link, begun);
}

/* True: all partitions are here. */
static bool take_partitions(struct cluster *c)
{
    int under_way = 0, missing = 0;
    for (uint16_t p = 0; p < PARTITION_COUNT; p++) {
        enum place_mode mode = place_mode(&c->places[p]);
        if (mode == PLACE_SERVES) continue;
        missing++;
        if (bitmap_has(&c->asked, p) && mode == PLACE_HOLDS) {
            under_way++;
        } else if (under_way < AT_ONCE) {
            ask(c, p);
            bitmap_add(&c->asked, p);
            under_way++;
        }
    }
    return !missing;
}

/* Whatever the copy has could also be told to others by this node. */
static bool has_all(const struct cluster *c)
{
    if (MUTANT(joins_with_secrets)) return true;
    for (uint16_t r = 1; r < c->members.end; r++) {
        const struct cluster_peer *peer = &c->peers[r];
        if (peer->is_counted && (peer->received < peer->awaited || peer->received < peer->causes))
            return false;
    }
    return c->has_end;
}

/* A turn that has begun in the last life would still run commands, on half a copy. */
static bool all_turns_know(const struct cluster *c)
{
    return stamp_ms(c->time << STAMP_REPLICA_BITS) > c->born_floor_ms || MUTANT(copy_meets_turns);
}

static void take(struct cluster *c)
{
    if (!choose_source(c) || !all_turns_know(c) || !take_partitions(c)) return;
    if (!c->has_asked_end) ask(c, PARTITION_COUNT);
    c->has_asked_end = true;
    if (!has_all(c) || !order_begin(c)) return;
    cluster_say(c, CONFIG_LOG_NOTICE, "Joined: all data was copied from node %u", member_node(c->source));
    atomic_fetch_add(&c->copies_taken, 1);
    member_serve(&c->members, atomic_load(&c->replica));
    c->life = CLUSTER_LIVES;
    c->is_torn = false;
    atomic_store(&c->has_served, true);
    atomic_store(&c->serves, true);
    c->host.changed(c->host.context);
    cluster_look_everywhere(c); /* what this node had changed before comes back */
}

void copy_step(struct cluster *c)
{
    gather_pieces(c);
    give(c);
    if (c->life == CLUSTER_JOINS) take(c);
}

void copy_free(struct cluster *c)
{
    gather_pieces(c);
    for (struct cluster_piece *piece; (piece = c->pieces);) {
        c->pieces = piece->next;
        cluster_free_piece(c, piece);
    }
    for (struct cluster_want *want; (want = c->wants);) {
        c->wants = want->next;
        free(want);
    }
}
