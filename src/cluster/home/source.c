/* A follower's side: it asks the home for entries, and passes them to shard 0. See home.h.
 *
 *                                ┌── COPY_BEGIN, and it has no keys ──▶ FILLS ───────┐  COPY_END
 *     ASKS ─ FOLLOW ─▶ FOLLOWS ──┼── COPY_BEGIN ──────────────────────▶ STAGES_COPY ─┼──────────▶ FOLLOWS
 *      ▲                  │      └── PATCH_BEGIN ─────────────────────▶ STAGES_PATCH ┘
 *      └──── DIVERGED ────┘
 *
 * A new home or link begins a new request, and drops what was staged. Only a copy goes on over a new link. */
#include "cluster/home/internal.h"

#define CREDIT_BYTES (HOME_WINDOW_BYTES / 8) /* is worth a message */
#define NO_ROOM_US   5000000                 /* until it asks again for a copy that it had no room for */

/* E2. 0: it takes no entries now. */
static uint64_t followed_term(const struct cluster_thread *t)
{
    const struct home_thread *own = t->home;
    const uint64_t term = own->status->term;
    return own->writer_term || t->stop_us || home_of_term(term) == t->shared->node ? 0 : term;
}

void source_free(struct cluster_thread *t)
{
    undo_free(&t->home->source.undo);
    stage_drop(t);
}

static void drop_request(struct cluster_thread *t)
{
    struct home_source *source = &t->home->source;
    source_free(t);
    *source = (struct home_source){.request = source->request + 1};
}

void source_step(struct cluster_thread *t)
{
    struct home_source *source = &t->home->source;
    const uint64_t term = followed_term(t);
    const uint64_t link = term ? home_link_to(t, home_of_term(term)) : 0;
    if (source->term == term && source->link == link) return;
    source->owes_resume =
        source->term == term && (source->state == SOURCE_FILLS || source->state == SOURCE_STAGES_COPY);
    if (!source->owes_resume) drop_request(t);
    source->term = term;
    source->link = link;
}

static void ask(struct cluster_link *link)
{
    struct home_thread *own = link->thread->home;
    struct home_source *source = &own->source;
    const size_t begun = home_message_begin(link, MESSAGE_FOLLOW, source->request);
    write_word(&link->out, source->term);
    home_mark_write(&link->out, source->has_diverged ? &source->from : &own->ring.newest);
    if (source->undo.keys) write_string(&link->out, buffer_contents(&source->undo.names));
    link_message_end(&link->out, begun);
    source->state = SOURCE_FOLLOWS;
}

static void send_received(struct cluster_link *link, enum home_message kind)
{
    struct home_source *source = &link->thread->home->source;
    const size_t begun = home_message_begin(link, kind, source->request);
    write_varint(&link->out, source->received_bytes);
    link_message_end(&link->out, begun);
}

void source_fill(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    struct home_source *source = &t->home->source;
    if (source->link != link->id) return;
    if (source->owes_resume) send_received(link, MESSAGE_RESUME);
    source->owes_resume = false;
    if (source->state == SOURCE_ASKS && t->now_us >= t->home->asks_after_us) ask(link);
    if (source->received_bytes < source->credit_bytes + CREDIT_BYTES || !outbox_has_room(t)) return;
    send_received(link, MESSAGE_CREDIT);
    source->credit_bytes = source->received_bytes;
}

/* It asks again from its last entry that the home may have too, or else for a copy. */
static void take_divergence(struct cluster_thread *t, struct reader *reader)
{
    struct home_thread *own = t->home;
    struct home_source *source = &own->source;
    const struct home_mark theirs = home_mark_read(reader);
    const struct home_mark *ours = home_ring_find(&own->ring, &theirs);
    const struct home_mark asked = source->has_diverged ? source->from : own->ring.newest;
    drop_request(t);
    source_step(t);
    source->has_diverged = true;
    if (ours && ours->index < asked.index && undo_collect(&source->undo, &own->ring, ours->index))
        source->from = *ours;
}

/* These return false without room. */

static bool take_entries(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct home_thread *own = t->home;
    const struct home_mark *newest = &own->ring.newest;
    reader_require(reader, own->source.state == SOURCE_FOLLOWS && !own->source.has_diverged);
    if (reader->failed) return true;
    own->everywhere = read_varint(reader);
    own->source.committed = read_varint(reader);
    const uint64_t first_newest = read_varint(reader);
    if (!own->has_joined) own->ring.history = first_newest;
    own->has_joined = true;
    while (reader_has_more(reader)) {
        const struct slice bytes = read_string(reader);
        const struct slice events = read_string(reader);
        struct home_entry entry;
        reader_require(reader, home_entry_read(bytes, &entry) && entry.mark.voters && newest->voters &&
                                   entry.mark.index == newest->index + 1 &&
                                   entry.mark.group == newest->group);
        if (reader->failed) break;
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

static struct home_letter *begin_switch(struct cluster_thread *t)
{
    const struct home_thread *own = t->home;
    readable_begin_switch(t);
    const bool is_patch = own->source.state == SOURCE_STAGES_PATCH;
    struct home_letter *letter =
        home_letter_create(is_patch ? HOME_PATCH_BEGIN : HOME_COPY_BEGIN, SLICE(""), SLICE(""));
    if (letter)
        letter->mark =
            (struct home_mark){.group = own->status->group, .voters = own->status->home_log.voters};
    return letter;
}

static bool begin_copy(struct cluster_thread *t, bool is_patch, struct reader *reader)
{
    struct home_thread *own = t->home;
    reader_require(reader, !is_patch || (own->source.state == SOURCE_FOLLOWS && own->source.undo.keys));
    if (reader->failed) return true;
    stage_drop(t);
    own->source.state = is_patch ? SOURCE_STAGES_PATCH : SOURCE_STAGES_COPY;
    if (is_patch || (own->ring.newest.term && !MUTANT(home_copy_erases_first))) return true;
    struct home_letter *letter = begin_switch(t);
    if (!letter) return false;
    home_post(t, letter);
    home_ring_reset(&own->ring, (struct home_mark){0});
    own->source.state = SOURCE_FILLS;
    return true;
}

static bool take_part(struct cluster_thread *t, struct reader *reader)
{
    const struct slice records = read_rest(reader);
    reader_require(reader, t->home->source.state >= SOURCE_FILLS);
    if (reader->failed) return true;
    if (t->home->source.state != SOURCE_FILLS) return stage_add(t, records);
    DCHECK(!t->home->ring.newest.term); /* E4: it has nothing to lose */
    struct home_letter *letter = home_letter_create(HOME_COPY_PART, records, SLICE(""));
    if (letter) home_post(t, letter);
    return letter != NULL;
}

static bool end_copy(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    struct home_source *source = &own->source;
    const uint64_t last_event = read_varint(reader);
    const uint64_t last_message = read_varint(reader);
    const struct slice bytes = read_rest(reader);
    struct home_entry entry = {0};
    reader_require(reader, source->state >= SOURCE_FILLS && home_entry_read(bytes, &entry) &&
                               entry.mark.voters && entry.settings.ptr);
    if (reader->failed) return true;
    struct home_letter *end = home_letter_create(HOME_COPY_END, bytes, SLICE(""));
    if (!end) return false;
    if (source->state == SOURCE_FILLS)
        home_post(t, end);
    else if (!stage_post(t, begin_switch(t), end))
        return false;
    atomic_fetch_add(source->state == SOURCE_STAGES_PATCH ? &home->patches_taken : &home->copies_taken, 1);
    /* A copy or patch has no events. */
    const uint64_t announced = own->ring.newest.group == entry.mark.group ? own->ring.announced : 0;
    if (last_event > announced) events_lose(t, last_message > announced);
    home_ring_reset(&own->ring, entry.mark);
    if (last_event < own->ring.last_event) own->ring.last_event = last_event;
    if (last_message < own->ring.last_message) own->ring.last_message = last_message;
    own->everywhere = 0;
    undo_free(&source->undo);
    send_received(link, MESSAGE_CREDIT); /* the home lets go of the parts */
    source->has_diverged = false;
    source->state = SOURCE_FOLLOWS;
    return true;
}

void source_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                         struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct home_source *source = &t->home->source;
    source_step(t); /* a message of the lease may have come just before */
    if (source->link != link->id || source->request != request || source->state == SOURCE_ASKS) {
        read_rest(reader);
        return;
    }
    DCHECK(!t->home->writer_term && home_of_term(source->term) == link->log->node); /* E2 */
    source->received_bytes +=
        sizeof(struct message_head) + 1 + varint_size(request) + (size_t)(reader->end - reader->at);
    bool works = true;
    if (kind == MESSAGE_ENTRIES)
        works = take_entries(link, reader);
    else if (kind == MESSAGE_DIVERGED)
        take_divergence(t, reader);
    else if (kind == MESSAGE_CANNOT_RESUME)
        drop_request(t);
    else if (kind == MESSAGE_COPY_PART)
        works = take_part(t, reader);
    else if (kind == MESSAGE_COPY_END)
        works = end_copy(link, reader);
    else
        works = begin_copy(t, kind == MESSAGE_PATCH_BEGIN, reader);
    if (works && !reader->failed) return;
    /* The link stays, as this node's grants and other keys need it. The home's stream runs out of credit. */
    if (source->state > SOURCE_FILLS && !works)
        t->home->asks_after_us = t->now_us + NO_ROOM_US;
    else if (!works)
        link_fail(link, CAUSE_NETWORK);
    drop_request(t);
}
