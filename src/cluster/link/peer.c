/* An open link: its gossip, and how its messages get to their protocols (protocols.h). */
#include "cluster/internal.h"

void peer_open(struct cluster_link *link, uint64_t origin)
{
    struct cluster_thread *t = link->thread;
    link->log = replog_of_origin(t, origin);
    link->route = link->log ? route_open(link) : NULL;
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
    if (!link->id) { /* a probe; to the other protocols, its ID means "no link" */
        newcomer_protocol.link_closed(link);
        return;
    }
    PROTOCOLS_CALL(link_closed, link);
    if (link->route) route_detach(link);
}

size_t peer_message_begin(struct cluster_link *link, enum link_message kind)
{
    aliases_tell(link);
    return link_message_begin(&link->out, kind);
}

unsigned peer_required_protocol(const struct cluster_thread *t)
{
    const unsigned rules = member_table_rules(&t->status->table);
    return rules < PROTOCOL_NEWEST && atomic_load(&t->shared->shares_new_word) ? PROTOCOL_NEWEST : rules;
}

bool peer_fail_if_outdated(struct cluster_link *link)
{
    const bool is_outdated = link->protocol < peer_required_protocol(link->thread);
    if (is_outdated) link_fail(link, CAUSE_VERSION);
    return is_outdated;
}

void peer_gossip(struct cluster_link *link)
{
    const struct membership_status *status = link->thread->status;
    if (peer_fail_if_outdated(link) || link->has_failed || link_is_congested(link, CHANNEL_CONTROL)) return;
    clock_tell(link);
    size_t begun = peer_message_begin(link, LINK_GOSSIP);
    uint8_t table[MEMBER_TABLE_BYTES_MAX];
    write_byte(&link->out, status->state);
    buffer_append(&link->out, table, member_table_encode(&status->table, table));
    link_message_end(&link->out, begun);
}

struct replog *peer_read_log(struct cluster_link *link, struct reader *reader)
{
    const uint16_t alias = localize_alias(reader, &link->names);
    struct replog *log = reader->failed ? NULL : replog_of(link->thread, alias);
    if (!log && !reader->failed) link_fail(link, CAUSE_NETWORK);
    return log;
}

void peer_receive(struct cluster_link *link, uint8_t *message, size_t len)
{
    const enum link_message kind = message[offsetof(struct message_head, kind)];
    const struct message_handler *handler = link->thread->handlers[kind];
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
