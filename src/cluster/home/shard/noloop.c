/* CLIENT TRACKING with BCAST and NOLOOP, for clients of a follower.
 *
 * A follower broadcasts the keys of the records that it applies. So an entry's events say which of its
 * records a client with NOLOOP has made, in the order of the records:
 *
 *     text of HOME_NOLOOP    the client's node | its ID | offset of the first record | bytes        varints
 *
 * Without such an event the client gets an invalidation too many, which is harmless.
 *
 * Tests: test/blackbox/home/home_clients_test.py. */
#include "cluster/home/shard/service.h"

#include "shard/tracking/noloop.h"

/* Consecutive records of one client. */
struct span {
    uint64_t reader;
    size_t offset, len;
};

/* ---- at the home ---- */

void home_noloop_note(struct home_shard *own, size_t offset)
{
    struct buffer *spans = &own->operation.noloop_spans;
    const struct span span = {tracking_silent_reader(own->shard), offset,
                              buffer_len(&own->operation.records) - offset};
    if (LIKELY(!(span.reader >> TRACKING_NODE_SHIFT))) return;
    if (buffer_len(spans)) {
        struct span *last = (struct span *)(void *)spans->at - 1;
        if (last->reader == span.reader && last->offset + last->len == offset) {
            last->len += span.len;
            return;
        }
    }
    buffer_append(spans, &span, sizeof span);
    spans->failed = false; /* the others are valid without this one */
}

void home_noloop_write_events(struct home_operation *operation, size_t offset)
{
    struct buffer *spans = &operation->noloop_spans;
    struct buffer text = {0};
    for (size_t i = 0; i < buffer_len(spans) / sizeof(struct span); i++) {
        const struct span *span = (const struct span *)(void *)spans->begin + i;
        buffer_clear(&text);
        write_varint(&text, span->reader >> TRACKING_NODE_SHIFT);
        write_varint(&text, span->reader & TRACKING_ID_MAX);
        write_varint(&text, offset + span->offset);
        write_varint(&text, span->len);
        if (text.failed) break;
        home_event_write(&operation->events,
                         &(struct home_event){HOME_NOLOOP, 0, SLICE(""), buffer_contents(&text)});
    }
    buffer_free(&text);
    buffer_free(spans);
}

/* ---- on a follower ---- */

/* Finds the next span of a client of this node. False: there is none. */
static bool read_span(const struct home_shard *own, struct reader *events, struct span *span)
{
    for (struct home_event event; reader_has_more(events) && home_event_read(events, &event);) {
        struct reader text = reader_of(event.text);
        if (event.kind != HOME_NOLOOP || read_varint(&text) != shard_node(own->shard)->cluster->node)
            continue;
        span->reader = read_varint(&text);
        span->offset = read_varint(&text);
        span->len = read_varint(&text);
        return !text.failed && span->reader <= TRACKING_ID_MAX;
    }
    return false;
}

bool home_noloop_apply(const struct home_shard *own, const struct home_share *share, struct slice records,
                       struct slice events)
{
    const bool has_listeners = atomic_load(&shard_node(own->shard)->tracking_counts.prefixes) != 0;
    struct reader reader = reader_of(events);
    size_t done = 0;
    for (struct span span; has_listeners && read_span(own, &reader, &span);) {
        if (span.offset < done || span.offset > records.len || span.len > records.len - span.offset) break;
        if (home_records_apply(share, (struct slice){records.ptr + done, span.offset - done}) != APPLY_DONE)
            return false;
        tracking_set_silent_reader(own->shard, span.reader);
        const enum apply_result result =
            home_records_apply(share, (struct slice){records.ptr + span.offset, span.len});
        tracking_set_silent_reader(own->shard, 0);
        if (result != APPLY_DONE) return false;
        done = span.offset + span.len;
    }
    if (done) records = (struct slice){records.ptr + done, records.len - done};
    return home_records_apply(share, records) == APPLY_DONE;
}
