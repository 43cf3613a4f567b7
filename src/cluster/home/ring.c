/* The newest entries of the home log, from which a follower can resume. See home.h. */
#include "cluster/home/internal.h"

#include "base/mutant.h"

#define CAPACITY_LEAST 64

static struct home_letter **slot_at(const struct home_ring *ring, size_t offset)
{
    return &ring->entries[(ring->first + offset) & (ring->capacity - 1)];
}

static bool resize(struct home_ring *ring, size_t capacity)
{
    struct home_letter **entries = (struct home_letter **)calloc(capacity, sizeof(struct home_letter *));
    if (!entries) return false;
    for (size_t i = 0; i < ring->count; i++) entries[i] = *slot_at(ring, i);
    free((void *)ring->entries);
    ring->entries = entries;
    ring->capacity = capacity;
    ring->first = 0;
    return true;
}

bool home_ring_append(struct home_ring *ring, struct home_letter *entry)
{
    CHECK(entry->mark.index == ring->newest.index + 1);
    if (ring->count == ring->capacity && !resize(ring, ring->capacity ? ring->capacity * 2 : CAPACITY_LEAST))
        return false;
    atomic_fetch_add(&entry->references, 1);
    entry->bytes_before = ring->bytes_ever;
    ring->bytes_ever += sizeof *entry + entry->len + entry->events_len;
    ring->newest = entry->mark;
    if (entry->events_len) ring->last_event = entry->mark.index;
    if (home_letter_has_messages(entry)) ring->last_message = entry->mark.index;
    *slot_at(ring, ring->count++) = entry;
    return true;
}

static void drop_first(struct home_ring *ring)
{
    struct home_letter *entry = *slot_at(ring, 0);
    ring->base = entry->mark;
    ring->first++;
    ring->count--;
    home_letter_release(entry);
}

void home_ring_reset(struct home_ring *ring, struct home_mark mark)
{
    while (ring->count) drop_first(ring);
    free((void *)ring->entries);
    *ring = (struct home_ring){.base = mark,
                               .newest = mark,
                               .announced = mark.index,
                               .last_event = mark.index,
                               .last_message = mark.index};
}

struct home_letter *home_ring_at(const struct home_ring *ring, uint64_t index)
{
    CHECK(index > ring->base.index && index <= ring->newest.index);
    return *slot_at(ring, index - ring->base.index - 1);
}

static const struct home_mark *mark_at(const struct home_ring *ring, uint64_t index)
{
    return index == ring->base.index ? &ring->base : &home_ring_at(ring, index)->mark;
}

bool home_ring_has(const struct home_ring *ring, const struct home_mark *mark)
{
    if (!mark->voters || mark->index < ring->base.index || mark->index > ring->newest.index) return false;
    const struct home_mark *own = mark_at(ring, mark->index);
    if (MUTANT(home_resumes_any_term)) return own->group == mark->group;
    return own->group == mark->group && own->term == mark->term;
}

const struct home_mark *home_ring_find(const struct home_ring *ring, const struct home_mark *mark)
{
    if (!mark->voters || !ring->base.voters || mark->group != ring->base.group ||
        mark->index < ring->base.index || mark->term < ring->base.term)
        return NULL;
    uint64_t index = mark->index < ring->newest.index ? mark->index : ring->newest.index;
    while (mark_at(ring, index)->term > mark->term) index--;
    return mark_at(ring, index);
}

uint64_t home_ring_bytes_after(const struct home_ring *ring, uint64_t index)
{
    if (index < ring->base.index) index = ring->base.index;
    return index < ring->newest.index ? ring->bytes_ever - home_ring_at(ring, index + 1)->bytes_before : 0;
}

void home_ring_trim(struct home_ring *ring, uint64_t index, uint64_t most_index, uint64_t bytes)
{
    DCHECK(ring->base.index + ring->count == ring->newest.index);
    while (ring->count && ring->base.index < most_index &&
           (ring->base.index < index || home_ring_bytes_after(ring, 0) > bytes))
        drop_first(ring);
    if (ring->capacity > 64 * CAPACITY_LEAST && ring->count < ring->capacity / 8)
        resize(ring, ring->capacity / 2);
}

void home_ring_write(const struct home_ring *ring, uint64_t bytes, struct buffer *out)
{
    uint64_t index = ring->base.index;
    while (home_ring_bytes_after(ring, index) > bytes) index++;
    const size_t begun = write_string_open(out);
    home_entry_write_head(out, &(struct home_entry){.mark = *mark_at(ring, index)});
    write_string_close(out, begun);
    while (index < ring->newest.index) write_string(out, home_letter_bytes(home_ring_at(ring, ++index)));
}

void home_ring_read(struct home_ring *ring, const struct buffer *entries, const struct home_mark *last)
{
    struct reader reader = reader_of(entries->failed ? SLICE("") : buffer_contents(entries));
    while (reader_has_more(&reader) && memcmp(&ring->newest, last, sizeof *last) != 0) {
        const struct slice bytes = read_string(&reader);
        struct home_entry entry;
        if (reader.failed || !home_entry_read(bytes, &entry)) return;
        const bool follows = entry.mark.voters && ring->newest.voters &&
                             entry.mark.group == ring->newest.group &&
                             entry.mark.index == ring->newest.index + 1;
        /* Events are not stored. Only an entry with settings is known to have had no messages. */
        const struct slice events = entry.settings.ptr && !entry.records.len ? SLICE("") : HOME_MESSAGES_LOST;
        struct home_letter *letter = follows ? home_letter_create_entry(bytes, SLICE(""), events) : NULL;
        if (letter) letter->mark = entry.mark;
        if (!letter || !home_ring_append(ring, letter)) home_ring_reset(ring, entry.mark);
        if (letter) home_letter_release(letter);
    }
}
