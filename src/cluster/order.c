/* Order: frames of others after their causes. See cluster.h.
 *
 *   message = { life, number }* | the frame (frame.h)          life = round * MEMBER_REPLICAS + replica
 *
 * Listed are the last frames of others that had arrived when the frame was made: nobody can have seen more
 * when he made a change in it. What all members have (the horizon) is left out. Frames wait only for such as
 * existed before them, so none waits for itself; nor for one of a life whose number another one has by now.
 *
 * Who is out of reach here, and not for others, holds up what these change after they have heard of him. */
#include "base/varint.h"
#include "cluster/internal.h"

static bool is_listed(const struct cluster *c, uint16_t replica)
{
    return c->peers[replica].news && replica != atomic_load(&c->replica);
}

void order_tell(const struct cluster *c, struct reply *out)
{
    uint64_t count = 0;
    for (uint16_t r = 1; r < c->members.end; r++) count += is_listed(c, r);
    if (!reply_room(out, VARINT_MAX * (1 + 2 * count))) return;
    uint8_t *at = varint_put((uint8_t *)out->at, count);
    for (uint16_t r = 1; r < c->members.end; r++) {
        uint64_t life = (uint64_t)c->members.of[r].round * MEMBER_REPLICAS + r;
        if (is_listed(c, r)) at = varint_put(varint_put(at, life), c->peers[r].received);
    }
    out->at = (char *)at;
}

static bool take_number(const uint8_t **at, size_t *len, uint64_t end, uint64_t *number)
{
    int used = varint_get(*at, *len, number);
    if (used <= 0 || *number >= end) return false;
    *at += used;
    *len -= (size_t)used;
    return true;
}

bool order_read(struct cluster_frame *frame, const uint8_t **at, size_t *len)
{
    uint64_t count, life, number;
    frame->heard = *at;
    if (!take_number(at, len, MEMBER_REPLICAS, &count)) return false;
    for (; count; count--)
        if (!take_number(at, len, UINT64_MAX, &life) || !take_number(at, len, UINT64_MAX, &number))
            return false;
    return true;
}

static bool is_past(const struct cluster *c, uint64_t life)
{
    return life / MEMBER_REPLICAS < c->members.of[life % MEMBER_REPLICAS].round &&
           !MUTANT(causes_of_old_round);
}

/* The shards have got it, or will before what comes now. */
static bool is_here(const struct cluster *c, uint64_t life, uint64_t number)
{
    uint16_t replica = life % MEMBER_REPLICAS;
    const struct cluster_peer *peer = &c->peers[replica];
    if (replica == atomic_load(&c->replica) || is_past(c, life)) return true;
    if (peer->held) return peer->held->head.number > number;
    return peer->is_counted ? peer->received >= number : member_is_out(&c->members, replica);
}

static bool has_causes(const struct cluster *c, const struct cluster_frame *frame)
{
    uint64_t count, life, number;
    const uint8_t *at = varint_read(frame->heard, &count);
    for (; count; count--) {
        at = varint_read(varint_read(at, &life), &number);
        if (!is_here(c, life, number) && !MUTANT(effects_first)) return false;
    }
    return true;
}

/* Nobody reads here before the node serves: it has to have the causes by then. */
static void await_causes(struct cluster *c, const struct cluster_frame *frame)
{
    uint64_t count, life, number;
    const uint8_t *at = varint_read(frame->heard, &count);
    for (; count; count--) {
        at = varint_read(varint_read(at, &life), &number);
        struct cluster_peer *peer = &c->peers[life % MEMBER_REPLICAS];
        if (number > peer->causes && !is_past(c, life)) peer->causes = number;
    }
}

bool order_take(struct cluster *c, struct cluster_frame *frame)
{
    struct cluster_peer *peer = &c->peers[frame->replica];
    if (c->is_causal && !c->order) await_causes(c, frame);
    if (!c->order) return false;
    if (!peer->held) peer->held = frame;
    c->held_bytes += frame->len;
    return true;
}

static struct cluster_frame *let_go(struct cluster *c, struct cluster_peer *peer)
{
    struct cluster_frame *frame = peer->held;
    peer->held = frame->next;
    c->held_bytes -= frame->len;
    return frame;
}

void order_step(struct cluster *c)
{
    struct bitmap256 first = {0};
    bool any = false;
    if (c->life == CLUSTER_LIVES)
        order_begin(c); /* a founder may have had frames on their way to the shards */
    for (bool more = c->held_bytes > 0 && c->order == ORDER_KEPT; more;) {
        more = false;
        for (uint16_t r = 1; r < c->members.end; r++)
            for (; c->peers[r].held && has_causes(c, c->peers[r].held); any = more = true)
                inbox_push(&c->whole, &let_go(c, &c->peers[r])->letter);
    }
    bitmap_add(&first, 0);
    if (any) c->host.arrived(c->host.context, &first);
}

bool order_begin(struct cluster *c)
{
    if (!c->is_causal || c->order == ORDER_KEPT) return true;
    c->order = ORDER_SOON;
    for (uint16_t r = 1; r < c->members.end; r++)
        if (c->peers[r].next != c->peers[r].held) return false;
    c->order = ORDER_KEPT;
    return true;
}

void order_end(struct cluster *c)
{
    c->order = ORDER_NONE;
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++) c->peers[r].causes = 0;
    for (uint16_t r = 1; r < c->members.end; r++)
        while (c->peers[r].held) cluster_deliver_frame(c, let_go(c, &c->peers[r]));
}
