/* See sentinel_ports.h. */
#include "cluster/internal.h"

static void read_ports(struct cluster_link *link, struct reader *reader)
{
    struct cluster *cluster = link->thread->shared;
    const uint64_t ports = read_word(reader);
    const bool has_clients = read_byte(reader);
    if (reader->failed) return;
    atomic_store(&cluster->nodes[link->log->node].sentinel_ports, ports);
    if (has_clients) atomic_store(&cluster->has_sentinel_clients, true);
}

/* Its previous process may have had ports. */
static void link_opened(struct cluster_link *link)
{
    _Atomic uint64_t *ports = &link->thread->shared->nodes[link->log->node].sentinel_ports;
    for (const struct cluster_link *other = link->thread->links; other; other = other->next)
        if (other != link && other->state == LINK_OPEN && other->log == link->log) return;
    atomic_store(ports, 0);
}

static void fill(struct cluster_link *link)
{
    const struct cluster *cluster = link->thread->shared;
    const uint64_t ports = atomic_load(&cluster->nodes[cluster->node].sentinel_ports);
    const bool has_clients = atomic_load(&cluster->has_sentinel_clients);
    if (LIKELY(ports == link->told_sentinel_ports && has_clients == link->told_sentinel_clients)) return;
    const size_t begun = link_message_begin(&link->out, LINK_SENTINEL);
    write_word(&link->out, ports);
    write_byte(&link->out, has_clients);
    link_message_end(&link->out, begun);
    link->told_sentinel_ports = ports;
    link->told_sentinel_clients = has_clients;
}

const struct cluster_protocol sentinel_ports_protocol = {
    .messages = {{LINK_SENTINEL, .read = read_ports}}, .link_opened = link_opened, .fill = fill};
