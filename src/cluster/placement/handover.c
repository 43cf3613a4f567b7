/* Confirming that a peer's sealed partitions are safe here, so that it may drop them (rules/holding.h).
 *
 *     IDLE ── its report counts ──▶ JOINS ── the shards have moved on ──▶ STORES ── durable ──▶ LINK_TAKEN
 *
 * The peer repeats its report until it has dropped them, so a lost confirmation is made again. */
#include "cluster/internal.h"

static void send_taken(struct cluster_thread *t, const struct replog *log, uint64_t round,
                       struct bitmap256 taken)
{
    taken = bitmap_and(taken, t->spread.serves);
    for (struct cluster_link *link = t->links; link && !bitmap_is_empty(&taken); link = link->next) {
        if (link->state != LINK_OPEN || link->log != log || link_is_congested(link, CHANNEL_STREAM)) continue;
        const size_t begun = link_message_begin(&link->out, LINK_TAKEN);
        write_varint(&link->out, round);
        buffer_append(&link->out, &taken, sizeof taken);
        link_message_end(&link->out, begun);
    }
}

void handover_count_report(struct cluster_thread *t, struct replog *log, const struct report_check *check)
{
    struct spread_peer *peer = &log->spread;
    const struct vector_report *report = check->report;
    const struct bitmap256 covered = bitmap_and(check->covered, t->spread.serves);
    struct bitmap256 sealed = {0};
    for (int p = bitmap_next(&covered, 0); p >= 0; p = bitmap_next(&covered, (unsigned)p + 1)) {
        const struct vector_part *part = &report->parts[p];
        if (part->holding == HOLDING_SEALED) bitmap_add(&sealed, (unsigned)p);
        if (part->round > peer->stored_round) bitmap_drop(&peer->stored, (unsigned)p);
    }
    send_taken(t, log, report->round, bitmap_and(sealed, peer->stored));
    if (peer->stage != HANDOVER_IDLE || bitmap_covers(peer->stored, sealed)) return;
    peer->stage = HANDOVER_JOINS;
    peer->confirms = sealed;
    peer->round = report->round;
    peer->joined_ms = atomic_load(&t->shared->floor_ms);
}

static void step_peer(struct cluster_thread *t, struct replog *log)
{
    struct spread_peer *peer = &log->spread;
    if (peer->stage == HANDOVER_JOINS && clock_promise_ms(t) > peer->joined_ms) {
        peer->ticket = t->host.ask_to_store(t->host.context);
        peer->stage = HANDOVER_STORES;
    }
    if (peer->stage != HANDOVER_STORES) return;
    const enum cluster_storing storing = t->host.look_at_storing(t->host.context, peer->ticket);
    if (storing != CLUSTER_STORES) peer->stage = HANDOVER_IDLE;
    if (storing != CLUSTER_HAS_STORED) return;
    peer->stored = peer->confirms;
    peer->stored_round = peer->round;
    send_taken(t, log, peer->round, peer->confirms);
}

void handover_step(struct cluster_thread *t)
{
    for (struct replog *log = t->all_logs; log; log = log->next)
        if (log->spread.stage != HANDOVER_IDLE) step_peer(t, log);
}

void handover_take(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct bitmap256 taken;
    const uint64_t round = read_varint(reader);
    const struct slice bytes = read_bytes(reader, sizeof taken);
    reader_require(reader, round <= t->round);
    if (reader->failed || t->origins[link->log->node] != link->log->origin) return;
    memcpy(&taken, bytes.ptr, sizeof taken);
    for (int p = bitmap_next(&taken, 0); p >= 0; p = bitmap_next(&taken, (unsigned)p + 1)) {
        struct spread_partition *own = &t->spread.partitions[p];
        if (own->final_round && round >= own->final_round) own->confirmed |= node_id_bit(link->log->node);
    }
    t->spread.is_due = true;
}
