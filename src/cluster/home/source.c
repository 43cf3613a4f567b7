/* A follower's side: it asks the home for entries, and passes them to shard 0. See home.h. */
#include "cluster/home/internal.h"

#define CREDIT_BYTES (HOME_WINDOW_BYTES / 8) /* is worth a message */

/* E2. 0: it takes no entries now. */
static uint64_t followed_term(const struct cluster_thread *t)
{
    const struct home_thread *own = t->home;
    const uint64_t term = own->status->term;
    return own->writer_term || t->stop_us || home_of_term(term) == t->shared->node ? 0 : term;
}

static void drop_request(struct home_source *source)
{
    *source = (struct home_source){.request = source->request + 1};
}

void source_step(struct cluster_thread *t)
{
    struct home_source *source = &t->home->source;
    const uint64_t term = followed_term(t);
    const uint64_t link = term ? home_link_to(t, home_of_term(term)) : 0;
    if (source->term == term && source->link == link) return;
    drop_request(source);
    source->term = term;
    source->link = link;
}

void source_fill(struct cluster_link *link)
{
    struct home_thread *own = link->thread->home;
    struct home_source *source = &own->source;
    if (source->link != link->id) return;
    if (!source->is_sent) {
        const size_t begun = home_message_begin(link, MESSAGE_FOLLOW, source->request);
        write_word(&link->out, source->term);
        home_mark_write(&link->out, &own->ring.newest);
        link_message_end(&link->out, begun);
        source->is_sent = true;
    }
    if (source->received_bytes < source->credit_bytes + CREDIT_BYTES ||
        atomic_load(&link->thread->shared->home.unapplied_bytes) > HOME_WINDOW_BYTES)
        return;
    const size_t begun = home_message_begin(link, MESSAGE_CREDIT, source->request);
    write_varint(&link->out, source->received_bytes);
    link_message_end(&link->out, begun);
    source->credit_bytes = source->received_bytes;
}

/* These return false without memory. */

static bool take_entries(struct cluster_thread *t, struct reader *reader)
{
    struct home_thread *own = t->home;
    const struct home_mark *newest = &own->ring.newest;
    own->everywhere = read_varint(reader);
    own->source.committed = read_varint(reader);
    while (reader_has_more(reader)) {
        const struct slice bytes = read_string(reader);
        const struct slice events = read_string(reader);
        struct home_entry entry;
        reader_require(reader, home_entry_read(bytes, &entry) && entry.mark.voters && newest->voters &&
                                   entry.mark.index == newest->index + 1 &&
                                   entry.mark.group == newest->group);
        if (reader->failed) break;
        DCHECK(!own->source.is_copying);
        struct home_letter *letter = home_letter_create_entry(bytes, SLICE(""), events);
        if (!letter) return false;
        letter->mark = entry.mark;
        if (!home_ring_append(&own->ring, letter)) {
            home_letter_release(letter);
            return false;
        }
        home_post(t, letter);
    }
    return true;
}

static bool begin_copy(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    if (!home_order(t, HOME_COPY_BEGIN, (struct home_letter){.mark.group = own->status->group})) return false;
    home_ring_reset(&own->ring, (struct home_mark){0});
    own->source.is_copying = true;
    own->everywhere = 0;
    return true;
}

static bool take_part(struct cluster_thread *t, bool is_last, struct reader *reader)
{
    struct home_thread *own = t->home;
    const struct slice bytes = read_rest(reader);
    struct home_entry entry = {0};
    reader_require(reader, own->source.is_copying && (!is_last || (home_entry_read(bytes, &entry) &&
                                                                   entry.mark.voters && entry.settings.ptr)));
    if (reader->failed) return true;
    struct home_letter *letter =
        home_letter_create(is_last ? HOME_COPY_END : HOME_COPY_PART, bytes, SLICE(""));
    if (!letter) return false;
    letter->mark = entry.mark;
    home_post(t, letter);
    if (!is_last) return true;
    home_ring_reset(&own->ring, entry.mark);
    own->source.is_copying = false;
    atomic_fetch_add(&t->shared->home.copies_taken, 1);
    return true;
}

void source_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                         struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct home_source *source = &t->home->source;
    source_step(t); /* a message of the lease may have come just before */
    if (source->link != link->id || source->request != request || !source->is_sent) {
        read_rest(reader);
        return;
    }
    DCHECK(!t->home->writer_term && home_of_term(source->term) == link->log->node); /* E2 */
    source->received_bytes +=
        sizeof(struct message_head) + 1 + varint_size(request) + (size_t)(reader->end - reader->at);
    bool works;
    if (kind == MESSAGE_ENTRIES)
        works = take_entries(t, reader);
    else if (kind == MESSAGE_COPY_BEGIN)
        works = begin_copy(t);
    else
        works = take_part(t, kind == MESSAGE_COPY_END, reader);
    if (!works) link_fail(link, CAUSE_NETWORK);
    if (!works || reader->failed) drop_request(source);
}
