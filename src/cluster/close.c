/* Closing: a replica is gone, and all members come to have the same of it. See cluster.h.
 *
 * Each member says how many of its frames it has got (HAS), again and again until all say the same; who has
 * more sends the difference (RELAY), which it has kept, since nothing of it can be settled before. A member
 * that leaves meanwhile is no longer waited for, and what only it had is lost with it.
 *
 * A newcomer takes part as soon as another member has told it how many there are in the copy that it gets.
 * It has none of these to relay. So somebody may lack what nobody can send any more: it joins anew. */
#include "cluster/internal.h"

#include <stdlib.h>
#include <string.h>

#define TELL_US   100000
#define STAND_US  5000000
#define RETURN_US 10000000 /* so long changes that return wait for a member */

struct cluster_closing {
    struct cluster_closing *next;
    int64_t began_us, told_us;
    uint16_t replica;
    uint64_t has[MEMBER_NODES];  /* frames, + 1; 0: has not said */
    uint64_t closed;             /* nodes for which that is the end: a bit each */
    uint64_t sent[MEMBER_NODES]; /* up to this one */
    uint16_t silent;             /* a member that is waited for, and out of reach */
    bool is_same;                /* all have got the same: no more will arrive */
    /* This node lacks some, or has too many. */
    uint64_t stands_at;
    int64_t stands_us; /* since then it has got no more; 0: it lacks none */
};

static void tell(struct cluster_link *link, enum has_kind kind, uint16_t replica, uint64_t number)
{
    struct has has = {number, replica, (uint8_t)kind};
    size_t begun = link_begin(link, MESSAGE_HAS);
    reply_raw(&link->out, &has, sizeof has);
    link_end(link, begun);
}

static struct cluster_closing *find(const struct cluster *c, uint16_t replica)
{
    struct cluster_closing *closing = c->closing;
    while (closing && closing->replica != replica) closing = closing->next;
    return closing;
}

void close_ask(struct cluster *c, uint16_t member, uint16_t replica)
{
    tell(c->peers[member].out, HAS_WHAT, replica, 0);
}

/* Its frames up to there are in the copy that comes. A member that lives will not send again what this node
 * had got of it already: then the copy has to wait for as many. */
static void take_report(struct cluster *c, const struct has *has)
{
    struct cluster_peer *peer = &c->peers[has->replica];
    bool is_all = has->number >= peer->received || member_is_out(&c->members, has->replica);
    if (is_all) peer->received = peer->applied = has->number;
    peer->is_counted = has->kind != HAS_CLOSED;
    peer->is_reported = is_all;
    peer->news = c->time; /* what is in the copy may not be everywhere */
    peer->has_begun = true;
}

/* Its frames behind `has`, as far as they are kept. Returns the last one. */
static uint64_t relay(struct cluster_link *link, uint16_t replica, uint64_t has)
{
    const struct cluster_peer *peer = &link->cluster->peers[replica];
    for (const struct cluster_frame *f = peer->first; f; f = f->next) {
        if (f->head.number > peer->received) continue; /* of before its copy began anew: it is not in that */
        if (f->head.number != has + 1 && (has || !peer->is_whole || !peer->is_counted)) continue;
        size_t offset = f->offset, begun = link_begin(link, MESSAGE_RELAY);
        reply_raw(&link->out, &replica, sizeof replica);
        reply_raw(&link->out, f->body + offset, f->len - offset);
        link_end(link, begun);
        has = f->head.number;
    }
    return has;
}

void close_take_has(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    struct has has;
    if (len != sizeof has) return;
    memcpy(&has, body, sizeof has);
    if (has.replica >= MEMBER_REPLICAS) return;
    struct cluster_closing *closing = find(c, has.replica);
    struct cluster_link *out = c->peers[link->replica].out;
    struct cluster_peer *peer = &c->peers[has.replica];
    bool is_open = peer->is_counted && peer->has_begun;
    bool is_closed = !peer->is_counted && member_is_out(&c->members, has.replica);
    if (has.kind != HAS_WHAT && peer->is_counted && !peer->has_begun) {
        bool can_give = c->members.of[link->replica].state == MEMBER_SERVES;
        if (c->life == CLUSTER_JOINS && can_give && !link_works(peer->in) && !peer->next)
            take_report(c, &has);
    } else if (has.kind != HAS_WHAT && closing) {
        /* Nodes without births have not counted lives that had ended before they heard of them. */
        bool is_unknown = has.kind == HAS_CLOSED && !has.number && !link_has_births(link);
        closing->has[link->node] = (is_unknown ? peer->received : has.number) + 1;
        if (has.kind == HAS_CLOSED) closing->closed |= UINT64_C(1) << link->node;
    } else if (has.kind != HAS_CLOSED && link_works(out) &&
               (is_closed || (is_open && has.kind == HAS_WHAT))) {
        if (has.kind == HAS_FRAMES)
            relay(out, has.replica, has.number); /* a newcomer, who was not waited for */
        tell(out, is_closed ? HAS_CLOSED : HAS_FRAMES, has.replica, peer->received);
    }
}

/* `differs`: from a member that serves. If nothing more comes, the difference cannot be sent any more. */
static void look_whether_it_stands(struct cluster *c, struct cluster_closing *closing, bool differs)
{
    uint64_t received = c->peers[closing->replica].received;
    if (!differs || !closing->stands_us || received != closing->stands_at) {
        closing->stands_us = differs ? c->now_us : 0;
        closing->stands_at = received;
    } else if (c->now_us > closing->stands_us + STAND_US) {
        closing->stands_us = c->now_us;
        if (c->life == CLUSTER_JOINS) {
            copy_begin_anew(c);
            return;
        }
        cluster_say(c, CONFIG_LOG_WARNING,
                    "Not all have the same changes of node %u, and nobody can send them any more: this node "
                    "joins anew",
                    member_node(closing->replica));
        member_advance(&c->members, atomic_load(&c->replica), MEMBER_LOST);
    }
}

/* True: all have the same of it, and here it is in. */
static bool compare(struct cluster *c, struct cluster_closing *closing)
{
    if (MUTANT(closed_uncompared)) return true;
    const struct cluster_peer *peer = &c->peers[closing->replica];
    bool tells = c->now_us >= closing->told_us + TELL_US, all_same = true, differs = false;
    bool is_ahead = c->life == CLUSTER_JOINS; /* of all that serve: who has told it so much is gone */
    if (tells) closing->told_us = c->now_us;
    closing->silent = 0;
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;) {
        unsigned node = member_node(r);
        struct cluster_link *out = c->peers[r].out;
        bool serves = c->members.of[r].state == MEMBER_SERVES;
        if (r == atomic_load(&c->replica)) continue;
        if (!serves && !link_works(out)) continue; /* it will ask */
        if (closing->has[node] != peer->received + 1) all_same = false;
        if (serves) is_ahead &= closing->has[node] && closing->has[node] <= peer->received;
        if (!closing->has[node] && !link_works(out)) closing->silent = r;
        if (!link_works(out)) continue;
        if (serves && closing->has[node])
            differs |= closing->closed >> node & 1 ? closing->has[node] != peer->received + 1
                                                   : closing->has[node] > peer->received + 1;
        if (tells) {
            tell(out, HAS_FRAMES, closing->replica, peer->received);
            closing->sent[node] = 0; /* what was sent is there by now, or was lost with a link */
        }
        if (closing->has[node] && closing->has[node] <= peer->received)
            closing->sent[node] =
                relay(out, closing->replica, stamp_later(closing->sent[node], closing->has[node] - 1));
    }
    look_whether_it_stands(c, closing, differs || is_ahead);
    closing->is_same |= all_same;
    return all_same && !peer->next;
}

static void begin(struct cluster *c, uint16_t replica)
{
    struct cluster_closing *closing = calloc(1, sizeof *closing);
    if (!closing) return; /* the next time */
    closing->replica = replica;
    closing->began_us = c->now_us;
    closing->next = c->closing;
    c->closing = closing;
    if (c->peers[replica].in) link_close(c->peers[replica].in);
    if (c->peers[replica].out) link_close(c->peers[replica].out);
}

void close_step(struct cluster *c)
{
    for (uint16_t r = 1; r < c->members.end; r++) {
        const struct cluster_peer *peer = &c->peers[r];
        bool is_known = peer->has_begun && (c->life != CLUSTER_JOINS || peer->is_reported);
        if (peer->is_counted && is_known && member_is_out(&c->members, r) && !find(c, r)) begin(c, r);
    }
    for (struct cluster_closing **at = &c->closing, *closing; (closing = *at);) {
        struct cluster_peer *peer = &c->peers[closing->replica];
        if (peer->has_begun && !compare(c, closing)) {
            at = &closing->next;
            continue;
        }
        peer->is_counted &= !peer->has_begun; /* else the copy begins anew */
        *at = closing->next;
        free(closing);
    }
    for (uint16_t r = 1; r < c->members.end; r++) {
        const struct cluster_closing *closing = find(c, r);
        bool is_closed = member_is_out(&c->members, r) && !c->peers[r].held &&
                         (!c->peers[r].is_counted || (closing && closing->is_same));
        if (is_closed == atomic_load_explicit(&c->reports[r].is_closed, memory_order_relaxed)) continue;
        atomic_store(&c->reports[r].is_closed, is_closed);                      /* before shards look */
        if (is_closed && member_node(r) == c->node) cluster_look_everywhere(c); /* own changes may return */
    }
}

uint16_t close_who_holds(const struct cluster *c, int64_t *since_us)
{
    for (const struct cluster_closing *last = c->closing; last; last = last->next) {
        int lives = 0;
        for (const struct cluster_closing *earlier = last; earlier; earlier = earlier->next)
            lives += earlier->silent && member_node(earlier->replica) == member_node(last->replica);
        *since_us = last->began_us;
        bool holds_return = member_node(last->replica) == c->node && atomic_load(&c->awaits_closing) &&
                            c->now_us > last->began_us + RETURN_US;
        if (last->silent && (lives >= MEMBER_LIVES - 2 || holds_return)) return last->silent;
    }
    return 0;
}

void close_forget(struct cluster *c, uint16_t replica)
{
    struct cluster_closing **at = &c->closing;
    while (*at && (*at)->replica != replica) at = &(*at)->next;
    struct cluster_closing *closing = *at;
    if (closing) *at = closing->next;
    free(closing);
}

void close_free(struct cluster *c)
{
    while (c->closing) close_forget(c, c->closing->replica);
}
