/* An open link: its aliases and gossip, and how its messages get to their protocols (protocols.h). */
#include "cluster/internal.h"

void peer_open(struct cluster_link *link, uint64_t origin)
{
    struct cluster_thread *t = link->thread;
    link->log = replog_of_origin(t, origin);
    link->route = link->log ? parcel_route_create(link->id, origin_node(origin)) : NULL;
    if (!link->route) {
        link_fail(link, CAUSE_NETWORK);
        return;
    }
    link->state = LINK_OPEN;
    link->opened_us = t->now_us;
    PROTOCOLS_CALL(link_opened, link);
}

void peer_close(struct cluster_link *link)
{
    PROTOCOLS_CALL(link_closed, link);
    if (link->route) atomic_store(&link->route->is_closed, true);
    if (link->route) cluster_visit(link->thread, bitmap_all()); /* its exchanges end */
    parcel_route_release(link->route);
    link->route = NULL;
}

static void tell_aliases(struct cluster_link *link)
{
    const struct origins *origins = &link->thread->shared->crdt.origins;
    const uint32_t last = origins_last_alias(origins);
    if (link->told_aliases == last) return;
    size_t begun = link_message_begin(&link->out, LINK_ALIASES);
    while (link->told_aliases < last) write_word(&link->out, origins->ids[++link->told_aliases]);
    link_message_end(&link->out, begun);
}

size_t peer_message_begin(struct cluster_link *link, enum link_message kind)
{
    tell_aliases(link);
    return link_message_begin(&link->out, kind);
}

void peer_gossip(struct cluster_link *link)
{
    const struct membership_status *status = link->thread->status;
    if (link->protocol < member_table_rules(&status->table))
        link_fail(link, CAUSE_VERSION); /* since it opened */
    if (link->has_failed || link_is_congested(link, CHANNEL_CONTROL)) return;
    clock_tell(link);
    size_t begun = peer_message_begin(link, LINK_GOSSIP);
    uint8_t table[MEMBER_TABLE_BYTES_MAX];
    write_byte(&link->out, status->state);
    buffer_append(&link->out, table, member_table_encode(&status->table, link->protocol, table));
    link_message_end(&link->out, begun);
}

struct replog *peer_read_log(struct cluster_link *link, struct reader *reader)
{
    const uint16_t alias = read_alias(reader);
    struct replog *log = reader->failed ? NULL : replog_of(link->thread, alias);
    if (!log && !reader->failed) link_fail(link, CAUSE_NETWORK);
    return log;
}

static void take_aliases(struct cluster_link *link, struct reader *reader)
{
    while (reader_has_more(reader)) {
        const uint64_t origin = read_word(reader);
        reader_require(reader, origin_node(origin) && link->last_alias < ORIGINS_MAX - 1);
        if (reader->failed) return;
        const uint16_t alias = origins_intern(&link->thread->shared->crdt.origins, origin);
        if (!alias) {
            replog_of_origin(link->thread, origin); /* complains */
            link_fail(link, CAUSE_NETWORK);
            return;
        }
        link->route->aliases[++link->last_alias] = alias;
    }
}

const struct cluster_protocol aliases_protocol = {.messages = {{LINK_ALIASES, .read = take_aliases}},
                                                  .fill = tell_aliases};

void peer_receive(struct cluster_link *link, uint8_t *message, size_t len)
{
    const enum link_message kind = message[offsetof(struct message_head, kind)];
    const struct message_handler *handler =
        link_understands(link, kind) ? link->thread->handlers[kind] : NULL;
    if (handler && handler->take) {
        handler->take(link, message, len);
        return;
    }
    struct reader reader = {.at = message + sizeof(struct message_head),
                            .end = message + len,
                            .aliases = link->route->aliases,
                            .last_alias = link->last_alias};
    if (handler) handler->read(link, &reader);
    if (!handler || reader.failed || reader.at != reader.end) link_fail(link, CAUSE_MALFORMED);
    free(message);
}
