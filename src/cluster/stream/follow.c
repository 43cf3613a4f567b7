/* Following an origin over a link: its frames and reports, and their acknowledgements. */
#include "cluster/internal.h"

#include "base/span.h"

#define FOLLOWS_MAX 256
#define ACK_US      10000 /* between two acknowledgements that nobody waits for */
#define COPY_MAX    2048  /* a shorter frame is copied into the output buffer */

/* ---- sending ---- */

/* `log` may be NULL. */
static void send_position(struct cluster_link *link, enum link_message kind, const struct replog *log,
                          uint64_t position)
{
    size_t begun = peer_message_begin(link, kind);
    if (log) write_alias(&link->out, log->alias);
    write_varint(&link->out, position);
    link_message_end(&link->out, begun);
}

static void send_positions(struct cluster_link *link, enum link_message kind, const struct replog *log,
                           uint64_t position, uint64_t other)
{
    const size_t begun = peer_message_begin(link, kind);
    write_alias(&link->out, log->alias);
    write_varint(&link->out, position);
    write_varint(&link->out, other);
    link_message_end(&link->out, begun);
}

/* A report can make a position complete before its frame arrives. The peer then skips the frames between,
 * unless they have pub/sub messages. */
void peer_follow(struct cluster_link *link, uint64_t origin, bool follows)
{
    const struct replog *log = replog_of_origin(link->thread, origin);
    if (!log) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    const bool skips = log->complete > log->received;
    /* A detour that becomes the route starts over, as this node may have ignored some of what it has sent. */
    if (!follows || log->causal.detour == link->id) send_position(link, LINK_UNFOLLOW, log, log->received);
    if (follows) send_positions(link, LINK_FOLLOW, log, skips ? log->complete : log->received, log->received);
}

static void acknowledge(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    const uint64_t complete = link->log->complete;
    bool is_due = link->ack_sent < link->ack_wanted || t->now_us >= link->acked_us + ACK_US;
    if (complete == link->ack_sent || !is_due) return;
    send_position(link, LINK_ACK, NULL, complete);
    link->ack_sent = complete;
    link->acked_us = t->now_us;
}

static void ask_for_ack(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    const uint64_t position = t->own->received;
    if (link->asked == position || t->own->acked[link->log->node] >= position) return;
    if (!t->stop_us && !atomic_load(&t->shared->ack_waiters)) return;
    send_position(link, LINK_ASK, NULL, position);
    link->asked = position;
}

static void send_report(struct cluster_link *link, struct link_follow *follow)
{
    const struct vector_report *report = follow->log->report;
    if (!report || report->round <= follow->round || report->round < follow->least_round) return;
    size_t begun = peer_message_begin(link, LINK_REPORT);
    vectors_write(report, follow->round, &link->out);
    link_message_end(&link->out, begun);
    follow->round = report->round;
}

/* A relay that has just started may know of more frames than it has, or not know of any yet. */
static void tell_backlog(struct cluster_link *link, struct link_follow *follow)
{
    const struct replog *log = follow->log;
    if (!follow->owes_backlog || !(log->messages_from || log->received || log == link->thread->own)) return;
    missed_send_newest(link, log);
    send_position(link, LINK_BACKLOG, log,
                  log->messages_from > log->received ? log->messages_from - 1 : log->received);
    follow->owes_backlog = false;
}

/* The position after which the peer gets frames.
 *
 * A peer that has fallen out of a log needs a repair, and the frames that are left would only delay it. One
 * that merely does not know its position, after a start, may lack nothing but those. */
static uint64_t find_resumption(const struct link_follow *follow)
{
    const struct replog *log = follow->log;
    const uint64_t has = follow->position > follow->complete ? follow->position : follow->complete;
    if (log->count && log->has_overflowed && replog_at(log, 0)->after > has) return log->received;
    for (size_t i = replog_find(log, follow->position); i < log->count; i++) {
        const struct frame *frame = replog_at(log, i);
        if (frame->position > follow->complete || frame->has_messages) return frame->after;
    }
    return log->received;
}

static void skip_gap(struct cluster_link *link, struct link_follow *follow)
{
    if (follow->position >= follow->log->received) return;
    const uint64_t position = find_resumption(follow);
    if (position <= follow->position) return;
    follow->position = position;
    withheld_begin(link, follow);
    send_positions(link, LINK_GAP, follow->log, position, missed_last_message(follow->log, position));
}

static void trace_frames(struct cluster_link *link, int count, size_t bytes)
{
    const struct cluster_thread *t = link->thread;
    if (!count || link->span || !spans_sample(t->host.spans)) return;
    link->span = span_begin(t->host.spans, SPAN_CLIENT, SLICE("peer.frames"), t->now_us, 0);
    span_number(link->span, SLICE("weft.frames"), count);
    span_number(link->span, SLICE("weft.bytes"), (int64_t)bytes);
}

/* Returns the bytes that it adds. 0: it has to wait for the next send. */
static size_t send_frame(struct cluster_link *link, struct frame *frame, struct bitmap256 left_out)
{
    const bool may_copy = !link->sending_count;
    if (frame->is_part || !bitmap_is_empty(&left_out)) {
        const size_t len = buffer_len(&link->out);
        if (may_copy) frame_write_part(frame, left_out, &link->out);
        return link->out.failed ? 0 : buffer_len(&link->out) - len;
    }
    if (!frame->is_sealed) link_message_seal(frame->message, frame->len, LINK_FRAME);
    frame->is_sealed = true;
    if (may_copy && frame->len <= COPY_MAX) {
        buffer_append(&link->out, frame->message, frame->len);
    } else {
        frame->references++;
        link->sending_frames[link->sending_count++] = frame;
    }
    return frame->len;
}

/* Adds their bytes to `*batch_bytes`. */
static void send_frames(struct cluster_link *link, struct link_follow *follow, size_t *batch_bytes)
{
    const struct replog *log = follow->log;
    size_t bytes = 0;
    int count = 0;
    if (follow->position >= log->received) return;
    const struct bitmap256 left_out = bitmap_or(link->log->spread.ignored, withheld_partitions(link, follow));
    for (size_t i = replog_find(log, follow->position);
         i < log->count && link->sending_count < IO_SEND_SLICES_MAX - 1; i++, count++) {
        struct frame *frame = replog_at(log, i);
        if (frame->after > follow->position) break; /* its LINK_GAP would overtake the frames before it */
        const size_t added =
            *batch_bytes < link_batch_bytes(&link->queues) ? send_frame(link, frame, left_out) : 0;
        if (!added) break;
        follow->position = frame->position;
        bytes += frame->len;
        *batch_bytes += added;
    }
    if (log != link->thread->own || link->span) return;
    link->traced_position = follow->position;
    trace_frames(link, count, bytes);
}

static void fill(struct cluster_link *link)
{
    acknowledge(link);
    ask_for_ack(link);
    if (!link_has_room(link, CHANNEL_STREAM)) return;
    for (unsigned i = 0; i < link->follow_count; i++) tell_backlog(link, &link->follows[i]);
    for (unsigned i = 0; i < link->follow_count; i++) skip_gap(link, &link->follows[i]);
    for (unsigned i = 0; i < link->follow_count; i++) subscribers_send(link, &link->follows[i]);
    size_t batch_bytes = 0;
    link->follow_turn++; /* so that a busy origin cannot crowd out the others */
    for (unsigned i = 0; i < link->follow_count; i++)
        send_frames(link, &link->follows[(link->follow_turn + i) % link->follow_count], &batch_bytes);
    for (unsigned i = 0; i < link->follow_count; i++) send_report(link, &link->follows[i]);
}

/* ---- receiving: a handler sets reader->failed for a malformed message ---- */

static struct link_follow *find_follow(const struct cluster_link *link, const struct replog *log)
{
    for (unsigned i = 0; i < link->follow_count; i++)
        if (link->follows[i].log == log) return &link->follows[i];
    return NULL;
}

static struct link_follow *add_follow(struct cluster_link *link, struct replog *log)
{
    struct cluster_thread *t = link->thread;
    struct link_follow *all = link->follow_count < FOLLOWS_MAX
                                  ? realloc(link->follows, (link->follow_count + 1) * sizeof *all)
                                  : NULL;
    if (!all) return NULL;
    link->follows = all;
    /* A peer that starts serves once it has what a report names, so that must not be an old one. */
    all[link->follow_count] = (struct link_follow){
        .log = log, .least_round = log == t->own ? t->round + 1 : 0, .owes_backlog = true};
    t->wants_round |= log == t->own;
    return &all[link->follow_count++];
}

static void take_follow(struct cluster_link *link, struct reader *reader)
{
    struct replog *log = peer_read_log(link, reader);
    const uint64_t position = read_varint(reader);
    const uint64_t received = read_varint(reader);
    reader_require(reader, received <= position);
    if (!log || reader->failed) return;
    struct link_follow *follow = find_follow(link, log);
    if (!follow) follow = add_follow(link, log);
    if (!follow) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    if (received > follow->position) follow->position = received;
    follow->complete = position;
    follow->round = 0;
}

static void take_unfollow(struct cluster_link *link, struct reader *reader)
{
    struct link_follow *follow = find_follow(link, peer_read_log(link, reader));
    read_varint(reader);
    if (!follow) return;
    subscribers_end_follow(follow);
    *follow = link->follows[--link->follow_count];
}

/* What a detour skips may still come by the route. */
static bool is_detour(const struct cluster_link *link, const struct replog *log)
{
    const struct cluster_thread *t = link->thread;
    return t->shared->is_causal && membership_route(t->membership, log->origin) != link->id;
}

static void take_gap(struct cluster_link *link, struct reader *reader)
{
    struct replog *log = peer_read_log(link, reader);
    const uint64_t position = read_varint(reader);
    const uint64_t last_message = read_varint(reader);
    reader_require(reader, log != link->thread->own && last_message <= position);
    if (!log || reader->failed || position <= log->received) return;
    const bool lacks_nothing = position <= log->complete && last_message <= log->received;
    if (!lacks_nothing && is_detour(link, log)) return;
    missed_frames(link->thread, log, last_message);
    log->received = position;
}

static void note_link(struct cluster_link *link)
{
    link->log->was_linked = true;
}

/* Has the origin replaced one with which this process was linked? Then it is younger than this process. */
static bool is_successor(const struct cluster_link *link, const struct replog *log)
{
    const struct cluster_thread *t = link->thread;
    const struct member_entry *entry =
        &t->status->table.entries[log->node]; /* gossip may restore an old one */
    for (const struct replog *other = t->all_logs; other; other = other->next) {
        if (other == log || other->node != log->node || !other->was_linked) continue;
        if (log == link->log || (entry->origin == log->origin && entry->replaces == other->origin))
            return true;
    }
    return false;
}

/* An earlier process of this node may have delivered the pub/sub messages of these frames. Only the first
 * answer counts: from then on, this process knows what it has received. A relay may lack frames that the
 * earlier process has had, so its answer waits for the origin's own, or for settle_messages(). */
static void take_backlog(struct cluster_link *link, struct reader *reader)
{
    struct replog *log = peer_read_log(link, reader);
    const uint64_t position = read_varint(reader);
    if (!log || reader->failed || log == link->thread->own) return;
    if (log->doubts_messages ? log != link->log : log->messages_from || log->received) return;
    bool is_all_new = !log->doubts_messages && is_successor(link, log);
    if (MUTANT(backlog_is_published)) is_all_new = true;
    if (is_all_new) {
        log->messages_from = 1;
        return;
    }
    log->messages_from = position + 1;
    log->doubts_messages = log != link->log;
    missed_history(link->thread, log, position);
}

/* A report that names this process was made after it had started, and so were the frames behind that report.
 * Clocks cannot tell: the cluster's time may have been set back. */
static void settle_messages(const struct cluster_thread *t, struct replog *log,
                            const struct vector_report *report)
{
    uint16_t alias;
    uint64_t position, reported = 0;
    bool is_later = false;
    if (!log->doubts_messages) return;
    for (struct reader reader = reader_of(report->positions); positions_next(&reader, &alias, &position);) {
        is_later |= (t->own && alias == t->own->alias) || MUTANT(old_report_ends_doubt);
        if (alias == log->alias) reported = position;
    }
    if (!is_later) return;
    log->doubts_messages = false;
    if (reported >= log->messages_from) log->messages_from = reported + 1;
}

static void take_report(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    uint64_t base;
    if (!vectors_read(reader, &link->names, t->draft, &base)) return;
    struct replog *log = replog_of(t, t->draft->alias);
    reader_require(reader, log != t->own);
    if (!log || reader->failed || !cluster_is_current(t, log)) return;
    const uint64_t round = log->report ? log->report->round : 0;
    if (t->draft->round <= round) return;
    if (base <= round && base) vectors_complete(t->draft, log->report);
    struct vector_report *report = base <= round ? vectors_create(t->draft, log->report) : NULL;
    if (report) settle_messages(t, log, report);
    if (report)
        catch_up_take_report(link, log, report);
    else if (membership_route(t->membership, log->origin) == link->id)
        peer_follow(link, log->origin, true); /* for a whole one */
}

static void take_ask(struct cluster_link *link, struct reader *reader)
{
    link->ack_wanted = read_varint(reader);
}

static void take_ack(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    const uint64_t position = read_varint(reader);
    uint64_t *acked = &t->own->acked[link->log->node];
    reader_require(reader, position <= t->own->received);
    if (reader->failed) return;
    if (position > *acked && t->origins[link->log->node] == link->log->origin) *acked = position;
    if (link->span && position >= link->traced_position) link_end_span(link, NULL);
}

/* A frame that lacks changes which this node takes never becomes complete by itself. */
static void take_frame(struct cluster_link *link, uint8_t *message, size_t len)
{
    const bool is_part = message[offsetof(struct message_head, kind)] == LINK_PART_FRAME;
    struct cluster_thread *t = link->thread;
    const struct frame_sender sender = {&t->shared->crdt.origins,
                                        link->route->aliases,
                                        link->last_alias,
                                        t->databases,
                                        is_part,
                                        &link->names};
    bool is_malformed;
    struct frame *frame = frame_parse(message, len, &sender, &is_malformed);
    struct replog *log = frame ? replog_of(t, frame->alias) : NULL;
    is_malformed |= log == t->own;
    bool is_news = log && !is_malformed && frame->position > log->received && !t->stop_us &&
                   (frame->after <= log->received || frame->after <= log->complete || !is_detour(link, log));
    if (is_news && log != link->log && !MUTANT(outsider_relays_late_write))
        is_news = !roster_bars_relay(t, log);
    if (is_news && is_part) {
        const struct bitmap256 lacking = bitmap_and(frame_left_out(frame), t->spread.takes);
        atomic_store(&frame->is_damaged, !bitmap_is_empty(&lacking));
    }
    if (frame && !is_news) frame_release(frame);
    if (is_malformed) atomic_fetch_add(&t->shared->refused_changes, 1);
    if (is_malformed || !log || (is_news && !replog_append(t, log, frame)))
        link_fail(link, is_malformed ? CAUSE_MALFORMED : CAUSE_NETWORK);
}

static void end_follows(struct cluster_link *link)
{
    for (unsigned i = 0; i < link->follow_count; i++) subscribers_end_follow(&link->follows[i]);
    free(link->follows);
    link->follows = NULL;
    link->follow_count = 0;
}

const struct cluster_protocol follow_protocol = {.messages = {{LINK_FRAME, .take = take_frame},
                                                              {LINK_PART_FRAME, .take = take_frame},
                                                              {LINK_FOLLOW, .read = take_follow},
                                                              {LINK_UNFOLLOW, .read = take_unfollow},
                                                              {LINK_GAP, .read = take_gap},
                                                              {LINK_BACKLOG, .read = take_backlog},
                                                              {LINK_REPORT, .read = take_report},
                                                              {LINK_ASK, .read = take_ask},
                                                              {LINK_ACK, .read = take_ack}},
                                                 .link_opened = note_link,
                                                 .link_closed = end_follows,
                                                 .fill = fill};
