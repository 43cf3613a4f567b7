/* The home's side of its followers' requests: streams of entries, patches and copies. See home.h.
 *
 *     NONE ── FOLLOW ──▶ ASKED ── the ring has its mark ───────────────────────────────────────────▶ FLOWS
 *       ▲                  ├── ... and it names keys ──▶ BEGINS_PATCH ──▶ PATCHES ──▶ COPIES ── end ───▶ │
 *       └── DIVERGED ◀─────┤ the ring has an earlier one                                 ▲              │
 *                          └── it has none ──▶ BEGINS_COPY ──────────────────────────────┘              │
 *                                                  ▲──────────── the ring has dropped its next entry ───┘
 *
 * In PATCHES it sends the records of the ring's entries, up to the state at which shard 0 has begun the
 * patch. A copy that loses its link waits TRANSFER_PAUSE_US for a MESSAGE_RESUME. */
#include "cluster/home/internal.h"

#include "base/mark.h"

#define MESSAGE_BYTES (256U << 10) /* of entries; the last one may go beyond */
#define NEWS_US       100000       /* between messages that are not urgent */
#define COMMIT_US     1000         /* a commit waits so long for entries to travel with */

static void drop_part(struct cluster_thread *t, struct home_letter *part)
{
    DCHECK(atomic_load(&t->shared->home.part_bytes[part->node]) >= (int64_t)part->len);
    atomic_fetch_sub(&t->shared->home.part_bytes[part->node], (int64_t)part->len);
    home_letter_release(part);
}

static void end_copy(struct cluster_thread *t, unsigned node)
{
    struct home_stream *stream = &t->home->streams[node];
    if (stream->copy) home_order(t, HOME_CANCEL_COPY, (struct home_letter){.node = node});
    while (stream->parts.first) drop_part(t, home_letters_take(&stream->parts));
    home_letters_release(stream->kept.first);
    stream->kept = (struct home_letters){0};
    if (stream->keys) home_letter_release(stream->keys);
    stream->keys = NULL;
    stream->copy = 0;
}

static void end_stream(struct cluster_thread *t, unsigned node)
{
    end_copy(t, node);
    t->home->streams[node] = (struct home_stream){0};
    t->home->streaming &= ~node_id_bit(node);
}

void streams_free(struct home_thread *own)
{
    for (struct home_stream *stream = own->streams; stream < own->streams + ORIGIN_NODES; stream++) {
        home_letters_release(stream->parts.first);
        home_letters_release(stream->kept.first);
        if (stream->keys) home_letter_release(stream->keys);
    }
}

static void begin_copy(struct cluster_thread *t, unsigned node, const char *why)
{
    struct home_thread *own = t->home;
    struct home_stream *stream = &own->streams[node];
    DCHECK(home_leads(own, stream->term));
    end_copy(t, node);
    if (!home_order(t, HOME_MAKE_COPY, (struct home_letter){.node = node, .copy = own->copies + 1})) return;
    stream->copy = ++own->copies;
    stream->is_patch = false;
    stream->state = STREAM_BEGINS_COPY;
    cluster_notify(t, node, CONFIG_LOG_NOTICE, "Copying the home keys to node %u, %s", node, why);
}

static void begin_patch(struct cluster_thread *t, unsigned node)
{
    struct home_stream *stream = &t->home->streams[node];
    stream->keys->node = node;
    stream->keys->copy = stream->copy = ++t->home->copies;
    home_post(t, stream->keys);
    stream->keys = NULL;
    stream->is_patch = true;
    stream->state = STREAM_BEGINS_PATCH;
}

static void answer_request(struct cluster_thread *t, unsigned node)
{
    struct home_stream *stream = &t->home->streams[node];
    stream->first_newest = t->home->ring.newest.index;
    if (home_ring_has(&t->home->ring, &stream->from)) {
        stream->sent_index = stream->from.index;
        stream->state = STREAM_FLOWS;
        if (stream->keys) begin_patch(t, node);
        return;
    }
    const struct home_mark *earlier = home_ring_find(&t->home->ring, &stream->from);
    if (earlier) {
        stream->from = *earlier;
        stream->state = STREAM_DIVERGED;
        return;
    }
    begin_copy(t, node,
               stream->from.term ? "whose own are too old or have uncommitted changes"
                                 : "which needs all of them");
}

static bool sends_from_ring(const struct home_stream *stream)
{
    return stream->state == STREAM_FLOWS || stream->state == STREAM_BEGINS_PATCH ||
           stream->state == STREAM_PATCHES;
}

/* The ring has dropped its next entry, so the next step begins a copy. */
static bool has_fallen_behind(const struct home_thread *own, const struct home_stream *stream)
{
    return sends_from_ring(stream) && stream->sent_index < own->ring.base.index;
}

static bool may_resume(const struct cluster_thread *t, const struct home_stream *stream)
{
    return (stream->kept.first || (stream->state == STREAM_COPIES && !stream->is_patch)) &&
           home_leads(t->home, stream->term) && !has_fallen_behind(t->home, stream);
}

static bool awaits_link(const struct cluster_thread *t, struct home_stream *stream)
{
    if (!stream->unlinked_us) stream->unlinked_us = t->now_us;
    return may_resume(t, stream) && t->now_us < stream->unlinked_us + TRANSFER_PAUSE_US;
}

static void step_stream(struct cluster_thread *t, unsigned node)
{
    struct home_thread *own = t->home;
    struct home_stream *stream = &own->streams[node];
    const bool leads = home_leads(own, stream->term);
    if ((stream->link != home_link_to(t, node) && !awaits_link(t, stream)) ||
        (!leads && stream->state != STREAM_ASKED))
        end_stream(t, node);
    else if (has_fallen_behind(own, stream))
        begin_copy(t, node, "which has fallen too far behind");
    else if (leads && stream->state == STREAM_ASKED)
        answer_request(t, node);
    if (stream->sent_committed < own->status->committed && !stream->commit_seen_us)
        stream->commit_seen_us = t->now_us;
}

uint64_t streams_need(const struct cluster_thread *t, uint64_t bytes)
{
    const struct home_thread *own = t->home;
    uint64_t lowest = UINT64_MAX;
    for (uint64_t left = own->streaming; left; left &= left - 1) {
        const struct home_stream *stream = &own->streams[__builtin_ctzll(left)];
        uint64_t index = UINT64_MAX;
        if (sends_from_ring(stream))
            index = stream->sent_index;
        else if (stream->parts.first && stream->parts.last->kind == HOME_COPY_END)
            index = home_letter_of(stream->parts.last)->mark.index;
        if (index < lowest && home_ring_bytes_after(&own->ring, index + 1) <= bytes) lowest = index;
    }
    return lowest;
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
        home_letters_add(&stream->parts, letter);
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
    if (letter->copy == stream->copy) end_stream(t, letter->node);
    drop_part(t, letter);
}

/* NULL: they are malformed, or there is no memory. */
static struct home_letter *read_keys(struct cluster_link *link, struct reader *reader)
{
    const struct slice keys = read_string(reader);
    struct reader each = reader_of(keys);
    while (reader_has_more(&each)) {
        read_byte(&each);
        read_string(&each);
    }
    reader_require(reader, !each.failed);
    struct home_letter *letter = reader->failed ? NULL : home_letter_create(HOME_MAKE_PATCH, keys, SLICE(""));
    if (!letter && !reader->failed) link_fail(link, CAUSE_NETWORK);
    return letter;
}

/* The follower has received so many bytes, which end with a message. */
static void forget_parts(struct home_stream *stream, uint64_t bytes)
{
    while (stream->kept.first && stream->kept_from_bytes < bytes) {
        struct home_letter *part = home_letters_take(&stream->kept);
        stream->kept_from_bytes += sizeof(struct message_head) + 1 + varint_size(stream->request) + part->len;
        home_letter_release(part);
    }
}

static void resume_copy(struct cluster_link *link, struct home_stream *stream, uint64_t request,
                        uint64_t bytes)
{
    struct cluster_thread *t = link->thread;
    if (stream->request == request) forget_parts(stream, bytes);
    if (stream->request != request || !may_resume(t, stream) || stream->kept_from_bytes != bytes) {
        end_stream(t, link->log->node);
        link_message_end(&link->out, home_message_begin(link, MESSAGE_CANNOT_RESUME, request));
        return;
    }
    MARK("home.copy_resumed");
    for (struct letter *letter = stream->kept.first; letter; letter = letter->next) {
        atomic_fetch_add(&t->shared->home.part_bytes[link->log->node], (int64_t)home_letter_of(letter)->len);
        stream->copy = home_letter_of(letter)->copy;
    }
    while (stream->parts.first) home_letters_add(&stream->kept, home_letters_take(&stream->parts));
    stream->parts = stream->kept;
    stream->kept = (struct home_letters){0};
    stream->state = STREAM_COPIES;
    stream->sent_bytes = stream->credit_bytes = bytes;
    stream->link = link->id;
    stream->unlinked_us = 0;
}

void streams_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                          struct reader *reader)
{
    struct home_thread *own = link->thread->home;
    const unsigned node = link->log->node;
    struct home_stream *stream = &own->streams[node];
    if (kind == MESSAGE_CREDIT) {
        const uint64_t bytes = read_varint(reader);
        if (stream->link != link->id || stream->request != request) return;
        stream->credit_bytes = bytes;
        forget_parts(stream, bytes);
        return;
    }
    if (kind == MESSAGE_RESUME) {
        resume_copy(link, stream, request, read_varint(reader));
        return;
    }
    const uint64_t term = read_word(reader);
    const struct home_mark from = home_mark_read(reader);
    const bool has_keys = reader_has_more(reader);
    struct home_letter *keys = has_keys ? read_keys(link, reader) : NULL;
    if (reader->failed || (has_keys && !keys)) return;
    end_stream(link->thread, node);
    *stream = (struct home_stream){.state = STREAM_ASKED,
                                   .link = link->id,
                                   .request = request,
                                   .term = term,
                                   .from = from,
                                   .keys = keys};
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
    struct home_letter *part = home_letters_take(&stream->parts);
    DCHECK(stream->state == STREAM_COPIES && part->copy == stream->copy && part->node == link->log->node);
    const bool is_last = part->letter.kind == HOME_COPY_END;
    const size_t begun =
        home_message_begin(link, is_last ? MESSAGE_COPY_END : MESSAGE_COPY_PART, stream->request);
    if (is_last) {
        write_varint(&link->out, t->home->ring.last_event);
        write_varint(&link->out, t->home->ring.last_message);
    }
    buffer_append(&link->out, part->bytes, part->len);
    end_message(link, stream, begun);
    if (is_last) {
        stream->state = STREAM_FLOWS;
        stream->sent_index = part->mark.index;
        stream->copy = 0;
        atomic_fetch_add(&t->shared->home.copies_made,
                         !stream->is_patch && stream->counted_copy != part->copy);
        stream->counted_copy = part->copy;
    }
    atomic_fetch_sub(&t->shared->home.part_bytes[part->node], (int64_t)part->len);
    if (stream->is_patch)
        home_letter_release(part);
    else
        home_letters_add(&stream->kept, part);
    if (!is_last && !stream->parts.first && !t->stop_us) t->host.wake_shards(t->host.context, 1);
}

static void send_records(struct cluster_link *link, struct home_stream *stream)
{
    const struct home_ring *ring = &link->thread->home->ring;
    const uint64_t last = home_letter_of(stream->parts.first)->mark.index;
    const size_t begun = home_message_begin(link, MESSAGE_COPY_PART, stream->request);
    while (stream->sent_index < last && buffer_len(&link->out) - begun < MESSAGE_BYTES) {
        struct home_entry entry;
        const bool is_sound =
            home_entry_read(home_letter_bytes(home_ring_at(ring, ++stream->sent_index)), &entry);
        CHECK(is_sound);
        buffer_append(&link->out, entry.records.ptr, entry.records.len);
    }
    end_message(link, stream, begun);
    if (stream->sent_index >= last) stream->state = STREAM_COPIES;
}

static void release_entry(void *entry)
{
    home_letter_release(entry);
}

/* All links send a large entry from the ring's copy. */
static void end_with_entry(struct cluster_link *link, struct home_stream *stream, size_t begun,
                           struct home_letter *entry)
{
    struct buffer events = {0};
    write_varint(&link->out, entry->len);
    write_string(&events, home_letter_events(entry));
    link->out.failed |= events.failed;
    stream->sent_bytes += buffer_len(&link->out) - begun + entry->len + buffer_len(&events);
    atomic_fetch_add(&entry->references, 1);
    link_end_with_loan(link, begun, (struct link_loan){home_letter_bytes(entry), entry, release_entry},
                       buffer_contents(&events));
    buffer_free(&events);
}

static void send_entries(struct cluster_link *link, struct home_stream *stream)
{
    const struct home_thread *own = link->thread->home;
    const size_t begun = home_message_begin(link, MESSAGE_ENTRIES, stream->request);
    DCHECK(!stream->copy && stream->sent_index <= own->ring.newest.index);
    stream->sent_us = link->thread->now_us;
    stream->commit_seen_us = 0;
    write_varint(&link->out, stream->sent_everywhere = own->everywhere);
    write_varint(&link->out, stream->sent_committed = own->status->committed);
    write_varint(&link->out, stream->first_newest);
    while (stream->sent_index < own->ring.newest.index && buffer_len(&link->out) - begun < MESSAGE_BYTES) {
        struct home_letter *entry = home_ring_at(&own->ring, ++stream->sent_index);
        if (entry->len > MESSAGE_BYTES) {
            end_with_entry(link, stream, begun, entry);
            return;
        }
        write_string(&link->out, home_letter_bytes(entry));
        write_string(&link->out, home_letter_events(entry));
    }
    end_message(link, stream, begun);
}

/* When a follower that cannot tell by itself has to hear of the last commit, which subscribers await. */
static int64_t commit_due_us(const struct cluster_thread *t, unsigned node)
{
    const struct home_thread *own = t->home;
    const struct home_stream *stream = &own->streams[node];
    if (stream->state != STREAM_FLOWS || stream->sent_committed >= own->status->committed ||
        (own->status->peers[node].may_vote && events_pair_commits(t, t->shared->node, node)))
        return INT64_MAX;
    const bool has_events =
        own->ring.last_message > stream->sent_committed || atomic_load(&t->shared->home.wants_events);
    return has_events ? 0 : stream->commit_seen_us + COMMIT_US;
}

int64_t streams_due_us(const struct cluster_thread *t)
{
    int64_t due_us = INT64_MAX;
    for (uint64_t left = t->home->streaming; left; left &= left - 1) {
        const int64_t next_us = commit_due_us(t, (unsigned)__builtin_ctzll(left));
        if (next_us > t->now_us && next_us < due_us) due_us = next_us; /* else its link is busy */
    }
    return due_us;
}

/* Entries, news of those that all members have, or of a commit. */
static bool has_news(const struct cluster_link *link, const struct home_stream *stream)
{
    const struct home_thread *own = link->thread->home;
    const unsigned node = link->log->node;
    if (stream->state != STREAM_FLOWS) return false;
    if (stream->sent_index < own->ring.newest.index) return true;
    const bool has_commit = stream->sent_committed < own->status->committed;
    if (link->thread->now_us >= stream->sent_us + NEWS_US)
        return has_commit || stream->sent_everywhere < own->everywhere;
    return link->thread->now_us >= commit_due_us(link->thread, node);
}

void streams_fill(struct cluster_link *link)
{
    struct home_thread *own = link->thread->home;
    struct home_stream *stream = &own->streams[link->log->node];
    if (stream->link != link->id || !home_leads(own, stream->term)) return;
    if (stream->state == STREAM_DIVERGED) {
        const size_t begun = home_message_begin(link, MESSAGE_DIVERGED, stream->request);
        home_mark_write(&link->out, &stream->from);
        link_message_end(&link->out, begun);
        end_stream(link->thread, link->log->node);
        return;
    }
    if (has_fallen_behind(own, stream)) return;
    if (stream->state == STREAM_BEGINS_COPY || stream->state == STREAM_BEGINS_PATCH) {
        const enum home_message kind = stream->is_patch ? MESSAGE_PATCH_BEGIN : MESSAGE_COPY_BEGIN;
        end_message(link, stream, home_message_begin(link, kind, stream->request));
        stream->state = stream->is_patch ? STREAM_PATCHES : STREAM_COPIES;
        stream->kept_from_bytes = stream->sent_bytes;
    }
    /* Little at a time, so that the lease's messages do not wait behind much. */
    while (link_has_room(link, CHANNEL_HOME) &&
           stream->sent_bytes < stream->credit_bytes + HOME_WINDOW_BYTES &&
           buffer_len(&link->out) < MESSAGE_BYTES && !link->out.failed) {
        if (has_fallen_behind(own, stream)) return; /* the end of its copy had to wait for too long */
        if (stream->parts.first && stream->state == STREAM_PATCHES)
            send_records(link, stream);
        else if (stream->parts.first)
            send_part(link, stream);
        else if (has_news(link, stream))
            send_entries(link, stream);
        else
            return;
    }
}
