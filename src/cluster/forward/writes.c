/* Where a client has written, for WAIT and so that it reads its own writes (F3 of forward.h).
 *
 * A proxy's last reply has the position of its last write in its node's stream. The entry node keeps that,
 * and gives it to a later proxy on the same node, which can then run WAIT as if it had written itself. If
 * the node has restarted, the writes are first searched for by their dots (survivors.c). */
#include "cluster/forward/internal.h"

#include "base/mutant.h"

/* A holder gets commands while it is up to REPORT_FRESH_US behind, and a slow link's queue adds to that. */
#define SETTLE_MS "4000"

/* ---- positions ---- */

static struct forward_writes *find(const struct forward_client *client, unsigned node)
{
    for (unsigned i = 0; i < client->write_count; i++)
        if (origin_node(client->writes[i].origin) == node) return &client->writes[i];
    return NULL;
}

static struct forward_writes writes_on(const struct forward_shard *own, const struct forward_client *client,
                                       unsigned node)
{
    const struct session *session = client->session;
    const uint64_t earlier = client->proxy.earlier_position;
    if (node == own->self)
        return (struct forward_writes){.origin = cluster_origin(own->cluster),
                                       .position = session->told > earlier ? session->told : earlier,
                                       .partitions = session->written};
    const struct forward_writes *writes = find(client, node);
    return writes ? *writes : (struct forward_writes){.origin = node};
}

static bool has_ended(const struct forward_shard *own, const struct forward_writes *writes)
{
    return atomic_load(&own->cluster->nodes[origin_node(writes->origin)].origin) != writes->origin;
}

/* The position stands for those writes no more. */
static void abandon(struct forward_client *client, struct forward_writes *writes)
{
    writes->is_abandoned = true;
    client->has_orphans |= !writes->has_dots;
    survivors_orphan(&client->dots, origin_node(writes->origin));
}

static bool can_ask(const struct forward_shard *own, const struct forward_writes *writes)
{
    const unsigned node = origin_node(writes->origin);
    return node == own->self || (forward_link(own, node) && !has_ended(own, writes));
}

static void encode(struct forward_writes writes, uint64_t home_index, struct buffer *out)
{
    write_word(out, writes.origin);
    write_varint(out, writes.position);
    batch_write_partitions(out, &writes.partitions);
    write_varint(out, home_index);
}

void writes_encode(const struct forward_shard *own, const struct forward_client *client, unsigned node,
                   struct buffer *out)
{
    if (client->window->lists) {
        encode((struct forward_writes){.origin = node}, client->session->home_written, out);
        return;
    }
    encode(writes_on(own, client, node),
           node == client->window->home_node ? client->session->home_written : 0, out);
}

void writes_encode_all(const struct forward_shard *own, const struct forward_client *client,
                       struct buffer *out)
{
    const struct session *session = client->session;
    const bool has_own = client->proxy.searches || ((session->told || session->home_written) &&
                                                    !(client->proxy.flags & REQUEST_COUNTS));
    write_byte(out, (client->write_count + has_own) | REPLY_HAS_DOTS);
    if (has_own) {
        encode(writes_on(own, client, own->self), session->home_written, out);
        write_byte(out, survivors_write_own(own, client, out));
    }
    for (const struct forward_writes *w = client->writes; w < client->writes + client->write_count; w++) {
        encode(*w, 0, out);
        survivors_write_kept(&client->dots, origin_node(w->origin), out);
        write_byte(out, w->has_dots && !survivors_has_orphans(&client->dots));
    }
}

struct forward_writes writes_decode(struct reader *reader)
{
    struct forward_writes writes = {0};
    writes.origin = read_word(reader);
    writes.position = read_varint(reader);
    writes.partitions = batch_read_partitions(reader);
    writes.home_index = read_varint(reader);
    reader_require(reader, origin_node(writes.origin) != 0);
    return writes;
}

/* The entry for that start of another node, which replaces that of an earlier one. NULL: no memory. */
static struct forward_writes *find_or_add(struct forward_client *client, uint64_t origin)
{
    struct forward_writes *known = find(client, origin_node(origin));
    if (known && known->origin == origin) {
        known->is_abandoned = false; /* the member table was behind */
        return known;
    }
    if (known) {
        abandon(client, known);
    } else {
        struct forward_writes *all = realloc(client->writes, (client->write_count + 1) * sizeof *all);
        if (!all) return NULL;
        client->writes = all;
        known = &all[client->write_count++];
    }
    *known = (struct forward_writes){.origin = origin, .has_dots = true};
    return known;
}

bool writes_add(const struct forward_shard *own, struct forward_client *client, unsigned from,
                const struct forward_writes *writes, struct slice dots)
{
    struct session *session = client->session;
    const unsigned node = origin_node(writes->origin);
    const struct bitmap256 *partitions = &writes->partitions;
    const bool are_found = client->window->searches;
    if (writes->home_index) {
        session->home_written = writes->home_index;
        client->wrote_us = shard_monotonic_us(own->shard);
    }
    struct forward_writes *known = NULL;
    if (writes->position && node != own->self && !(known = find_or_add(client, writes->origin))) return false;
    if (are_found) survivors_take_found(&client->dots, node, dots);
    if (!writes->position) return true;
    for (int p = node != from ? bitmap_next(partitions, 0) : -1; p >= 0;
         p = bitmap_next(partitions, (unsigned)p + 1))
        client->writers[p] = (uint8_t)node; /* the holder has passed them on */
    if (!known) {
        if (writes->position > session->told) session->told = writes->position;
        session->written = bitmap_or(session->written, *partitions);
        if (are_found) session->logged = UINT64_MAX;
        return true;
    }
    client->wrote_us = shard_monotonic_us(own->shard);
    if (!are_found) known->has_dots &= survivors_add(&client->dots, node, dots) && writes->has_dots;
    if (writes->position > known->position) known->position = writes->position;
    known->partitions = bitmap_or(known->partitions, *partitions);
    return true;
}

/* Writes that were lost, or whose node is out of reach, cannot be confirmed. They spoil WAIT until it has
 * said so and the client writes again, not for the life of the connection. */
static void forget_orphans(const struct forward_shard *own, struct forward_client *client)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < client->write_count; i++) {
        if (can_ask(own, &client->writes[i]))
            client->writes[kept++] = client->writes[i];
        else
            abandon(client, &client->writes[i]);
    }
    client->write_count = kept;
    survivors_forget_orphans(&client->dots);
    client->has_orphans = client->has_reported_orphans = false;
}

void writes_note(const struct forward_shard *own, struct forward_client *client,
                 const struct forward_plan *plan)
{
    if (UNLIKELY(client->has_reported_orphans)) forget_orphans(own, client);
    for (int p = bitmap_next(&plan->partitions, 0); p >= 0;
         p = bitmap_next(&plan->partitions, (unsigned)p + 1))
        client->writers[p] = (uint8_t)plan_node(own, client, plan, (unsigned)p);
}

/* ---- reading its own writes ---- */

uint64_t writes_find_lacking(const struct forward_shard *own, const struct session *session)
{
    uint64_t lacking = 0;
    if (LIKELY(!own->map->diverts) || own->map->unfit & forward_bit(own->self)) return 0;
    for (uint64_t left = own->map->linked; left; left &= left - 1)
        if (atomic_load(&own->cluster->nodes[forward_first(left)].acked) < session->told)
            lacking |= left & -left;
    return lacking;
}

void writes_assume_earlier(const struct forward_shard *own, struct forward_client *client)
{
    if (client->proxy.earlier_position ||
        atomic_load(&own->cluster->nodes[own->self].condition) == CONDITION_STALLED ||
        MUTANT(proxy_forgets_earlier_writes))
        return;
    client->proxy.earlier_position = peers_own_position(own->cluster);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (!client->writers[p]) client->writers[p] = (uint8_t)own->self;
}

struct bitmap256 writes_unsettled(const struct forward_shard *own, const struct forward_client *client,
                                  const struct forward_plan *plan)
{
    struct bitmap256 unsettled = {0};
    for (int p = bitmap_next(&plan->partitions, 0); p >= 0;
         p = bitmap_next(&plan->partitions, (unsigned)p + 1))
        if (client->writers[p] && client->writers[p] != plan_node(own, client, plan, (unsigned)p))
            bitmap_add(&unsettled, (unsigned)p);
    return unsettled;
}

static void ask_to_wait(struct forward_stream *stream, uint64_t awaited_nodes)
{
    stream->awaited_nodes = awaited_nodes;
    reply_array(&stream->bytes, 3);
    reply_bulk_text(&stream->bytes, "wait");
    reply_bulk_i64(&stream->bytes, __builtin_popcountll(awaited_nodes));
    reply_bulk_text(&stream->bytes, SETTLE_MS);
}

static bool is_stalled(const struct forward_shard *own, unsigned node)
{
    return node != own->self && atomic_load(&own->cluster->nodes[node].condition) == CONDITION_STALLED;
}

unsigned writes_usable_writer(const struct forward_shard *own, const struct forward_client *client,
                              unsigned partition)
{
    const unsigned node = client->writers[partition];
    if (!node || !(forward_holders(own, partition) & forward_bit(node))) return 0;
    const unsigned condition = atomic_load(&own->cluster->nodes[node].condition);
    return condition == CONDITION_STALLED || condition == CONDITION_CANNOT_WRITE ? 0 : node;
}

/* If the wait fails, the client stays with its writer. A command that needs another node waits once more, and
 * then goes there. A proxy's client decides for itself. */
static bool keep_writer(const struct forward_shard *own, struct forward_client *client, unsigned partition)
{
    if (MUTANT(forward_leaves_writer_in_vain)) return false;
    if (client->session->flags & SESSION_PROXY || bitmap_has(&client->kept_writers, partition) ||
        !writes_usable_writer(own, client, partition))
        return false;
    bitmap_add(&client->kept_writers, partition);
    return true;
}

static void forget_writer(struct forward_client *client, unsigned partition)
{
    client->writers[partition] = 0;
    bitmap_drop(&client->kept_writers, partition);
}

void writes_end_settling(const struct forward_shard *own, struct forward_client *client, uint64_t nodes,
                         const struct slice *replies)
{
    const struct forward_window *window = client->window;
    for (; nodes; nodes &= nodes - 1) {
        const unsigned node = forward_first(nodes);
        struct slice reply = replies[node];
        int64_t count = 0;
        splice_take_line(&reply, &count);
        const uint64_t awaited = window->streams[node]->awaited_nodes;
        if (count < __builtin_popcountll(awaited)) continue;
        for (int p = bitmap_next(&window->partitions, 0); p >= 0;
             p = bitmap_next(&window->partitions, (unsigned)p + 1)) {
            const uint64_t newcomers = forward_holders(own, (unsigned)p) & ~awaited & ~forward_bit(node);
            if (client->writers[p] != node) continue;
            if (newcomers)
                bitmap_drop(&client->kept_writers, (unsigned)p); /* it waits again */
            else
                forget_writer(client, (unsigned)p);
        }
    }
}

static void recall_writer(struct forward_client *client, unsigned node, struct bitmap256 partitions)
{
    for (int p = bitmap_next(&partitions, 0); p >= 0; p = bitmap_next(&partitions, (unsigned)p + 1))
        if (!client->writers[p]) client->writers[p] = (uint8_t)node;
}

void writes_recall(const struct forward_shard *own, struct forward_client *client,
                   const struct bitmap256 *partitions)
{
    recall_writer(client, own->self, bitmap_and(client->session->written, *partitions));
    for (const struct forward_writes *w = client->writes; w < client->writes + client->write_count; w++)
        if (can_ask(own, w))
            recall_writer(client, origin_node(w->origin), bitmap_and(w->partitions, *partitions));
}

bool writes_settle(struct forward_shard *own, struct forward_client *client,
                   const struct bitmap256 *partitions)
{
    uint64_t awaited[ORIGIN_NODES] = {0};
    uint64_t nodes = 0;
    for (int p = bitmap_next(partitions, 0); p >= 0; p = bitmap_next(partitions, (unsigned)p + 1)) {
        const unsigned node = client->writers[p];
        const struct forward_writes writes = writes_on(own, client, node);
        awaited[node] |= forward_holders(own, (unsigned)p) & ~forward_bit(node);
        bool asks = awaited[node] && writes.position && can_ask(own, &writes) && !is_stalled(own, node);
        if (MUTANT(forward_skips_own_writes)) asks = false;
        if (asks) nodes |= forward_bit(node);
        if (!asks || !keep_writer(own, client, (unsigned)p)) forget_writer(client, (unsigned)p);
    }
    if (!nodes) return false;
    if (!window_open(own, client, nodes)) return true;
    client->window->flags = REQUEST_COUNTS;
    client->window->is_closed = true;
    client->window->partitions = *partitions;
    for (uint64_t left = nodes; left; left &= left - 1)
        ask_to_wait(client->window->streams[forward_first(left)], awaited[forward_first(left)]);
    window_add(client, (struct forward_hole){.kind = HOLE_SETTLED, .nodes = nodes, .is_silent = true}, false);
    return true;
}

/* ---- WAIT and WAITAOF ---- */

/* Looks for the writes of processes that have ended. SERVICE_RUNS_HERE: that is over. */
static enum service_forward find_survivors(struct forward_shard *own, struct forward_client *client)
{
    struct session *session = client->session;
    struct forward_dots *dots = &client->dots;
    for (unsigned i = 0; i < client->write_count; i++)
        if (has_ended(own, &client->writes[i])) abandon(client, &client->writes[i]);
    if (dots->repeats_round) {
        dots->repeats_round = false;
        dots->round--;
        return forward_retry(own, session, SESSION_WAITS_PEERS);
    }
    if (!client->has_orphans && survivors_search(own, client)) {
        if (session->flags & SESSION_CLOSING) return SERVICE_FORWARD_DONE;
        session->block = SESSION_WAITS_FORWARD;
        return SERVICE_FORWARD_WAITS;
    }
    dots->round = 0;
    if (client->has_orphans || survivors_has_orphans(dots)) return SERVICE_RUNS_HERE;
    /* An origin that has ended only now has not been searched for, and stays. */
    unsigned kept = 0;
    for (unsigned i = 0; i < client->write_count; i++)
        if (!client->writes[i].is_abandoned) client->writes[kept++] = client->writes[i];
    client->write_count = kept;
    return SERVICE_RUNS_HERE;
}

enum service_forward writes_wait(struct forward_shard *own, struct forward_client *client,
                                 const struct forward_call *call)
{
    struct session *session = client->session;
    if (session->flags & SESSION_MOVING && !(session->flags & SESSION_MUTE))
        return forward_retry(own, session, SESSION_WAITS_RESHARD);
    const enum service_forward search = find_survivors(own, client);
    if (search != SERVICE_RUNS_HERE) return search;
    uint64_t nodes = session->told ? forward_bit(own->self) : 0;
    bool has_orphans = client->has_orphans || survivors_has_orphans(&client->dots);
    for (unsigned i = 0; i < client->write_count; i++) {
        has_orphans |= !can_ask(own, &client->writes[i]);
        nodes |= forward_bit(origin_node(client->writes[i].origin));
    }
    /* WAITAOF concerns this node's own WAL for home keys, as it does without forwarded writes. */
    const bool counts_wals = call->command->handler == cmd_waitaof;
    const unsigned home = counts_wals ? own->self : own->home;
    if (session->home_written) nodes |= forward_bit(home);
    client->has_reported_orphans |= has_orphans;
    if (has_orphans || (session->home_written && (!home || !forward_link(own, home)))) {
        if (counts_wals) REPLY_RAW_LITERAL(&session->out, "*2\r\n:0\r\n");
        reply_integer(&session->out, 0);
        return SERVICE_FORWARD_DONE;
    }
    if (!nodes) return SERVICE_RUNS_HERE; /* it has only published through a node that has ended */
    if (!window_open(own, client, nodes)) return SERVICE_FORWARD_DONE;
    client->window->flags = REQUEST_COUNTS;
    if (session->home_written) client->window->home_node = (uint8_t)home;
    for (uint64_t left = nodes; left; left &= left - 1)
        request_write(&client->window->streams[forward_first(left)]->bytes, call);
    own->sent++;
    return window_add(
        client, (struct forward_hole){.kind = counts_wals ? HOLE_LEAST_PAIR : HOLE_LEAST, .nodes = nodes},
        true);
}
