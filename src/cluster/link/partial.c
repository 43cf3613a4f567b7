/* A long message that a link has brought in part is completed by the next link to that node.
 *
 *     LINK_PARTIAL   the message's head | the bytes that have arrived, with that head
 *     LINK_REST      in a channel, in place of a message with that head: its other bytes
 *
 * Nothing is sent again from here. If a protocol repeats the message, as for frames, parcels and batches, the
 * sender leaves out its beginning (queues.c). The message's checksum covers both parts.
 *
 * Tests: test/blackbox/cluster/slow_transfers_test.py, sim/apps/lines.c. */
#include "cluster/internal.h"

struct partials {
    struct link_partial of[ORIGIN_NODES][CHANNEL_COUNT];
    int64_t kept_until_us[ORIGIN_NODES]; /* 0: nothing is kept */
};

static void drop(struct link_partial *partial)
{
    free(partial->message);
    *partial = (struct link_partial){0};
}

/* The sender forgets a LINK_PARTIAL after half of this time. */
static void keep(struct cluster_thread *t, unsigned node)
{
    t->partials->kept_until_us[node] = t->now_us + 2 * (int64_t)TRANSFER_PAUSE_US;
}

static void keep_beginnings(struct cluster_link *link)
{
    if (!link->reader.partials) return;
    for (int channel = CHANNEL_HOME; channel < CHANNEL_COUNT; channel++) {
        struct link_input *in = &link->reader.channels[channel];
        if (!in->message || in->have < LINK_PIECE_BYTES || in->have == sizeof in->head + in->head.len)
            continue;
        drop(&link->reader.partials[channel]);
        link->reader.partials[channel] = (struct link_partial){in->head, in->have, in->message};
        *in = (struct link_input){0};
        keep(link->thread, link->log->node);
    }
}

static void tell_beginnings(struct cluster_link *link)
{
    link->reader.partials = link->thread->partials->of[link->log->node];
    for (int channel = CHANNEL_HOME; channel < CHANNEL_COUNT; channel++) {
        const struct link_partial *partial = &link->reader.partials[channel];
        if (!partial->have) continue;
        const size_t begun = link_message_begin(&link->out, LINK_PARTIAL);
        buffer_append(&link->out, &partial->head, sizeof partial->head);
        write_varint(&link->out, partial->have);
        link_message_end(&link->out, begun);
        keep(link->thread, link->log->node);
    }
}

static void take_beginning(struct cluster_link *link, struct reader *reader)
{
    struct link_partial partial = {0};
    const uint8_t *head = reader->at;
    read_bytes(reader, sizeof partial.head);
    partial.have = read_varint(reader);
    if (reader->failed) return;
    memcpy(&partial.head, head, sizeof partial.head);
    const enum link_channel channel = link_channel_of(partial.head.kind);
    reader_require(reader, channel != CHANNEL_CONTROL && partial.have >= sizeof partial.head &&
                               partial.have < sizeof partial.head + partial.head.len);
    if (!reader->failed) link->queues.channels[channel].partial = partial;
}

static void drop_all(struct partials *own, unsigned node)
{
    for (int channel = 0; channel < CHANNEL_COUNT; channel++) drop(&own->of[node][channel]);
    own->kept_until_us[node] = 0;
}

static void tick(struct cluster_thread *t)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (t->partials->kept_until_us[node] && t->now_us > t->partials->kept_until_us[node])
            drop_all(t->partials, node);
    for (struct cluster_link *link = t->links; link; link = link->next) {
        if (t->now_us <= link->opened_us + TRANSFER_PAUSE_US) continue;
        for (int channel = 0; channel < CHANNEL_COUNT; channel++)
            link->queues.channels[channel].partial.have = 0;
    }
}

size_t partials_memory_bytes(const struct cluster_thread *t)
{
    size_t bytes = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        for (int channel = 0; channel < CHANNEL_COUNT && t->partials->kept_until_us[node]; channel++)
            bytes += t->partials->of[node][channel].head.len;
    return bytes;
}

static void destroy(struct cluster_thread *t)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++) drop_all(t->partials, node);
}

const struct cluster_protocol partial_protocol = {PROTOCOL_STATE(partials),
                                                  .messages = {{LINK_PARTIAL, .read = take_beginning}},
                                                  .destroy = destroy,
                                                  .tick = tick,
                                                  .link_opened = tell_beginnings,
                                                  .link_closed = keep_beginnings};
