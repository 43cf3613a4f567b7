/* See tunnel.h. */
#include "cluster/internal.h"

#define WINDOW_BYTES  (1U << 20)
#define ACK_BYTES     (WINDOW_BYTES / 4)
#define RELAYED_BYTES (64U << 20) /* that wait on one link; beyond it, tunnels are closed */
#define UNLINKED_US   500000      /* a direct link often comes back at once */
#define RETRY_US      1000000

enum tunnel_kind { TUNNEL_DATA, TUNNEL_CLOSE };

struct tunnel_message {
    unsigned from, to, kind;
    uint64_t id, offset, received;
};

struct tunnel_state {
    int64_t tried_us[ORIGIN_NODES];
    unsigned turn; /* so that another member is tried if one cannot relay */
};

/* ---- messages ---- */

static void post(struct cluster_link *carrier, struct tunnel_message head, const struct io_slice *slices,
                 int count)
{
    const size_t begun = link_message_begin(&carrier->out, LINK_TUNNEL);
    write_byte(&carrier->out, head.from);
    write_byte(&carrier->out, head.to);
    write_varint(&carrier->out, head.id);
    write_byte(&carrier->out, head.kind);
    write_varint(&carrier->out, head.offset);
    write_varint(&carrier->out, head.received);
    for (int i = 0; i < count; i++) buffer_append(&carrier->out, slices[i].ptr, slices[i].len);
    link_message_end(&carrier->out, begun);
}

static void refuse(struct cluster_link *carrier, struct tunnel_message head)
{
    if (head.kind != TUNNEL_CLOSE && !link_is_congested(carrier, CHANNEL_TUNNEL))
        post(carrier, (struct tunnel_message){head.to, head.from, TUNNEL_CLOSE, .id = head.id}, NULL, 0);
}

static void post_own(struct cluster_link *link, enum tunnel_kind kind, const struct io_slice *slices,
                     int count)
{
    struct tunnel *tunnel = &link->tunnel;
    if (!link->is_paused) tunnel->told_received = tunnel->received;
    const struct tunnel_message head = {
        link->thread->shared->node, tunnel->node, kind, tunnel->id, tunnel->sent, tunnel->told_received};
    if (tunnel->carrier) post(tunnel->carrier, head, slices, count);
}

void tunnel_send(struct cluster_link *link, const struct io_slice *slices, int count)
{
    post_own(link, TUNNEL_DATA, slices, count);
    for (int i = 0; i < count; i++) link->tunnel.sent += slices[i].len;
}

/* A direct link often replaces a tunnel soon, and what is under way is then sent again. So the window grows
 * with use. */
bool tunnel_has_room(const struct cluster_link *link)
{
    const uint64_t window = ACK_BYTES + link->tunnel.acked / 8;
    return link->tunnel.sent - link->tunnel.acked < (window < WINDOW_BYTES ? window : WINDOW_BYTES);
}

/* ---- the node in the middle ---- */

static void relay(struct cluster_link *from, struct tunnel_message head, struct slice bytes)
{
    struct cluster_link *to = from->thread->links;
    while (to && !(transit_uses(to) && to->log->node == head.to)) to = to->next;
    if (to && buffer_len(&to->out) + to->queues.channels[CHANNEL_TUNNEL].bytes < RELAYED_BYTES)
        post(to, head, &(struct io_slice){bytes.ptr, bytes.len}, 1);
    else
        refuse(from, head);
}

/* ---- the ends ---- */

/* `id` 0: any. */
static struct cluster_link *find(const struct cluster_thread *t, unsigned node, uint64_t id)
{
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->tunnel.node == node && (!id || link->tunnel.id == id) && link->state != LINK_CLOSING)
            return link;
    return NULL;
}

static void begin(struct cluster_link *carrier, unsigned node, uint64_t id)
{
    struct cluster_thread *t = carrier->thread;
    t->new_tunnel = (struct tunnel){.carrier = carrier, .id = id, .node = node};
    cluster_tell(t, (struct membership_event){.kind = ON_TUNNEL, .node = node > t->shared->node ? node : 0});
    t->new_tunnel = (struct tunnel){0};
}

static void deliver(struct cluster_link *carrier, struct tunnel_message head, struct slice bytes)
{
    struct cluster_thread *t = carrier->thread;
    const bool opens = head.kind == TUNNEL_DATA && !head.offset && !head.received && head.from < head.to;
    if (opens && !t->stop_us && !find(t, head.from, head.id)) begin(carrier, head.from, head.id);
    struct cluster_link *link = find(t, head.from, head.id);
    if (!link) {
        refuse(carrier, head);
        return;
    }
    struct tunnel *tunnel = &link->tunnel;
    if (head.kind == TUNNEL_CLOSE || carrier != tunnel->carrier || head.offset != tunnel->received ||
        head.received > tunnel->sent) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    tunnel->acked = head.received;
    tunnel->received += bytes.len;
    if (bytes.len) link_receive(link, bytes);
}

static void take(struct cluster_link *carrier, struct reader *reader)
{
    struct tunnel_message head;
    head.from = read_byte(reader);
    head.to = read_byte(reader);
    head.id = read_varint(reader);
    head.kind = read_byte(reader);
    head.offset = read_varint(reader);
    head.received = read_varint(reader);
    const struct slice bytes = read_rest(reader);
    const bool has_arrived = head.to == carrier->thread->shared->node;
    reader_require(reader, head.from && head.from < ORIGIN_NODES && head.from != head.to && head.id &&
                               head.kind <= TUNNEL_CLOSE && !carrier->tunnel.id &&
                               (has_arrived || head.from == carrier->log->node));
    if (!reader->failed) (has_arrived ? deliver : relay)(carrier, head, bytes);
}

/* ---- opening and closing ---- */

static bool shares_partition(const struct cluster_thread *t, unsigned node)
{
    for (const struct replog *log = t->all_logs; log; log = log->next) {
        if (log->origin != t->origins[node] || !replog_is_heard(t, log)) continue;
        for (unsigned p = 0; p < PARTITION_COUNT; p++)
            if (log->report->parts[p].holding != HOLDING_NONE &&
                t->spread.partitions[p].state != HOLDING_NONE)
                return true;
    }
    return false;
}

static struct cluster_link *choose_carrier(const struct cluster_thread *t, unsigned node)
{
    struct cluster_link *carriers[ORIGIN_NODES];
    unsigned count = 0;
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (transit_uses(link) && link->peer_linked & node_id_bit(node)) carriers[count++] = link;
    return count ? carriers[t->tunnels->turn++ % count] : NULL;
}

/* The lower node opens it. */
static void tick(struct cluster_thread *t)
{
    if (!t->spread.is_partial || t->stop_us) return;
    const uint64_t higher = ~((node_id_bit(t->shared->node) << 1) - 1);
    for (uint64_t nodes = t->status->nodes & ~t->status->linked & higher; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        if (t->now_us < t->linked_us[node] + UNLINKED_US ||
            t->now_us < t->tunnels->tried_us[node] + RETRY_US || find(t, node, 0) ||
            !shares_partition(t, node))
            continue;
        struct cluster_link *carrier = choose_carrier(t, node);
        if (!carrier) continue;
        uint64_t id;
        io_entropy(t->io, &id, sizeof id);
        t->tunnels->tried_us[node] = t->now_us;
        begin(carrier, node, (id & UINT32_MAX) + 1);
    }
}

static void step(struct cluster_thread *t)
{
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->tunnel.received - link->tunnel.told_received >= ACK_BYTES && !link->is_paused)
            post_own(link, TUNNEL_DATA, NULL, 0);
}

static void link_closed(struct cluster_link *closed)
{
    post_own(closed, TUNNEL_CLOSE, NULL, 0);
    closed->tunnel.carrier = NULL;
    for (struct cluster_link *link = closed->thread->links; link; link = link->next) {
        if (link->tunnel.carrier != closed) continue;
        link->tunnel.carrier = NULL;
        link_fail(link, CAUSE_NETWORK);
    }
}

const struct cluster_protocol tunnel_protocol = {PROTOCOL_STATE(tunnels),
                                                 .messages = {{LINK_TUNNEL, .read = take}}, .tick = tick,
                                                 .step = step, .link_closed = link_closed};
