/* The home's side of its followers' requests: streams of entries, and copies. See home.h.
 *
 *     NONE ── FOLLOW ──▶ ASKED ── the ring has its mark ──────────────────────▶ FLOWS
 *                          └── it has not ──▶ BEGINS_COPY ──▶ COPIES ── end ───▶ │
 *                                                  ▲──── the ring has dropped its next entry ───┘ */
#include "cluster/home/internal.h"

#define MESSAGE_BYTES (256U << 10) /* of entries; the last one may go beyond */

static void drop_part(struct cluster_thread *t, struct home_letter *part)
{
    DCHECK(atomic_load(&t->shared->home.part_bytes[part->node]) >= (int64_t)part->len);
    atomic_fetch_sub(&t->shared->home.part_bytes[part->node], (int64_t)part->len);
    home_letter_release(part);
}

static struct home_letter *take_first_part(struct home_stream *stream)
{
    struct home_letter *part = home_letter_of(stream->first_part);
    stream->first_part = part->letter.next;
    if (!stream->first_part) stream->last_part = NULL;
    return part;
}

static void end_stream(struct cluster_thread *t, unsigned node)
{
    struct home_thread *own = t->home;
    struct home_stream *stream = &own->streams[node];
    if (stream->copy) home_order(t, HOME_CANCEL_COPY, (struct home_letter){.node = node});
    while (stream->first_part) drop_part(t, take_first_part(stream));
    *stream = (struct home_stream){0};
    own->streaming &= ~node_id_bit(node);
}

void streams_free(struct home_thread *own)
{
    for (unsigned node = 0; node < ORIGIN_NODES; node++) home_letters_release(own->streams[node].first_part);
}

static void begin_copy(struct cluster_thread *t, unsigned node, const char *why)
{
    struct home_thread *own = t->home;
    struct home_stream *stream = &own->streams[node];
    DCHECK(home_leads(own, stream->term) && !stream->copy && !stream->first_part);
    if (!home_order(t, HOME_MAKE_COPY, (struct home_letter){.node = node, .copy = own->copies + 1})) return;
    stream->copy = ++own->copies;
    stream->state = STREAM_BEGINS_COPY;
    cluster_notify(t, node, CONFIG_LOG_NOTICE, "Copying the home keys to node %u, %s", node, why);
}

static void step_stream(struct cluster_thread *t, unsigned node)
{
    struct home_thread *own = t->home;
    struct home_stream *stream = &own->streams[node];
    const bool leads = home_leads(own, stream->term);
    if (stream->link != home_link_to(t, node) || (!leads && stream->state != STREAM_ASKED)) {
        end_stream(t, node);
    } else if (stream->state == STREAM_FLOWS && stream->sent_index < own->ring.base.index) {
        begin_copy(t, node, "which has fallen too far behind");
    } else if (leads && stream->state == STREAM_ASKED && !home_ring_has(&own->ring, &stream->from)) {
        begin_copy(t, node,
                   stream->from.term ? "whose own are too old or have uncommitted changes"
                                     : "which has none");
    } else if (leads && stream->state == STREAM_ASKED) {
        stream->sent_index = stream->from.index;
        stream->state = STREAM_FLOWS;
    }
}

void streams_step(struct cluster_thread *t)
{
    for (uint64_t left = t->home->streaming; left; left &= left - 1)
        step_stream(t, (unsigned)__builtin_ctzll(left));
}

void streams_take_part(struct cluster_thread *t, struct home_letter *letter)
{
    struct home_stream *stream = &t->home->streams[letter->node];
    if (letter->copy == stream->copy && letter->letter.kind != HOME_COPY_FAILED) {
        letter->letter.next = NULL;
        *(stream->last_part ? &stream->last_part->next : &stream->first_part) = &letter->letter;
        stream->last_part = &letter->letter;
        return;
    }
    struct cluster_link *link = letter->copy == stream->copy ? link_find(t, stream->link) : NULL;
    if (link) {
        cluster_complain(
            t,
            "Node %u cannot get a copy of the home keys: they change faster than it takes them, or "
            "there is no memory",
            letter->node);
        link_fail(link, CAUSE_NETWORK); /* it asks again */
    }
    drop_part(t, letter);
}

void streams_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                          struct reader *reader)
{
    struct home_thread *own = link->thread->home;
    const unsigned node = link->log->node;
    struct home_stream *stream = &own->streams[node];
    if (kind == MESSAGE_CREDIT) {
        const uint64_t bytes = read_varint(reader);
        if (stream->link == link->id && stream->request == request) stream->credit_bytes = bytes;
        return;
    }
    const uint64_t term = read_word(reader);
    const struct home_mark from = home_mark_read(reader);
    if (reader->failed) return;
    end_stream(link->thread, node);
    *stream = (struct home_stream){
        .state = STREAM_ASKED, .link = link->id, .request = request, .term = term, .from = from};
    own->streaming |= node_id_bit(node);
}

static void end_message(struct cluster_link *link, struct home_stream *stream, size_t begun)
{
    stream->sent_bytes += buffer_len(&link->out) - begun;
    link_message_end(&link->out, begun);
}

static void send_part(struct cluster_link *link, struct home_stream *stream)
{
    struct cluster_thread *t = link->thread;
    struct home_letter *part = take_first_part(stream);
    DCHECK(stream->state == STREAM_COPIES && part->copy == stream->copy && part->node == link->log->node);
    const bool is_last = part->letter.kind == HOME_COPY_END;
    const size_t begun =
        home_message_begin(link, is_last ? MESSAGE_COPY_END : MESSAGE_COPY_PART, stream->request);
    buffer_append(&link->out, part->bytes, part->len);
    end_message(link, stream, begun);
    if (is_last) {
        stream->state = STREAM_FLOWS;
        stream->sent_index = part->mark.index;
        stream->copy = 0;
        atomic_fetch_add(&t->shared->home.copies_made, 1);
    }
    drop_part(t, part);
    if (!is_last && !stream->first_part && !t->stop_us) t->host.wake_shards(t->host.context, 1);
}

static void send_entries(struct cluster_link *link, struct home_stream *stream)
{
    const struct home_thread *own = link->thread->home;
    const size_t begun = home_message_begin(link, MESSAGE_ENTRIES, stream->request);
    DCHECK(!stream->copy && stream->sent_index <= own->ring.newest.index);
    write_varint(&link->out, own->everywhere);
    write_varint(&link->out, stream->sent_committed = own->status->committed);
    while (stream->sent_index < own->ring.newest.index && buffer_len(&link->out) - begun < MESSAGE_BYTES) {
        const struct home_letter *entry = home_ring_at(&own->ring, ++stream->sent_index);
        write_string(&link->out, home_letter_bytes(entry));
        write_string(&link->out, home_letter_events(entry));
    }
    end_message(link, stream, begun);
}

/* Entries, or news of a commit for a follower that cannot tell by itself. */
static bool has_news(const struct cluster_link *link, const struct home_stream *stream)
{
    const struct home_thread *own = link->thread->home;
    const unsigned node = link->log->node;
    if (stream->state != STREAM_FLOWS || stream->sent_index < own->ring.base.index) return false;
    if (stream->sent_index < own->ring.newest.index) return true;
    return stream->sent_committed < own->status->committed &&
           !(own->status->peers[node].may_vote &&
             events_pair_commits(own->ring.newest.voters, link->thread->shared->node, node));
}

void streams_fill(struct cluster_link *link)
{
    struct home_thread *own = link->thread->home;
    struct home_stream *stream = &own->streams[link->log->node];
    if (stream->link != link->id || !home_leads(own, stream->term)) return;
    if (stream->state == STREAM_BEGINS_COPY) {
        end_message(link, stream, home_message_begin(link, MESSAGE_COPY_BEGIN, stream->request));
        stream->state = STREAM_COPIES;
    }
    if (!link_has_room(link, CHANNEL_HOME)) return;
    /* Little at a time, so that the lease's messages do not wait behind much. */
    while (stream->sent_bytes < stream->credit_bytes + HOME_WINDOW_BYTES &&
           buffer_len(&link->out) < MESSAGE_BYTES && !link->out.failed) {
        if (stream->first_part)
            send_part(link, stream);
        else if (has_news(link, stream))
            send_entries(link, stream);
        else
            return;
    }
}
