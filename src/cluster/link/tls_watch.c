/* See tls_watch.h. */
#include "cluster/link/tls_watch.h"

#include <stdio.h>

#include "cluster/internal.h"

#define LASTS_US 10000000 /* several times the longest pause between two dials */

struct tls_watch {
    struct tls_sighting {
        const char *why;
        int64_t at_us;
    } dialled[ORIGIN_NODES], accepted; /* dialled[0]: addresses of no known member */
    char accepted_host[IO_ADDRESS_MAX];
    bool has_accepted_twice;
};

const char *tls_watch_diagnose(const struct cluster_thread *t, struct io_conn *conn, bool is_dialled,
                               struct slice first)
{
    if (t->host.tls_out) return io_tls_failure(conn);
    if (!io_tls_is_opening((const uint8_t *)first.ptr, first.len, is_dialled)) return NULL;
    return "the peer uses TLS, and this node has tls-cluster no";
}

void tls_watch_caller(struct io_conn *conn, struct member_address *peer)
{
    char address[IO_ADDRESS_MAX];
    io_peer_address(conn, address);
    char *port = strrchr(address, ':');
    if (port) *port = '\0';
    snprintf(peer->host, sizeof peer->host, "%s", address);
}

static bool is_recent(const struct cluster_thread *t, const struct tls_sighting *sighting)
{
    return sighting->why && t->now_us <= sighting->at_us + LASTS_US;
}

static void note_accepted(struct cluster_thread *t, const char *host, const char *why)
{
    struct tls_watch *watch = t->tls_watch;
    const bool is_known = is_recent(t, &watch->accepted);
    if (is_known && (watch->accepted.why != why || strcmp(watch->accepted_host, host) != 0)) return;
    watch->accepted = (struct tls_sighting){why, t->now_us};
    watch->has_accepted_twice = is_known;
    snprintf(watch->accepted_host, sizeof watch->accepted_host, "%.*s", IO_ADDRESS_MAX - 1, host);
    if (is_known)
        cluster_complain(
            t, "Connections from %.64s to the cluster port: TLS failed: %s. See docs/operate/tls.md", host,
            why);
}

/* Prefers a member to a former one at the same address. 0: there is neither. */
static unsigned find_node(const struct cluster_thread *t, const struct member_address *address)
{
    unsigned found = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct member_entry *entry = &t->status->table.entries[node];
        if (entry->version && entry->address.port == address->port &&
            strcmp(entry->address.host, address->host) == 0 && (!found || t->origins[node]))
            found = node;
    }
    return found;
}

void tls_watch_note(struct cluster_thread *t, const struct member_address *peer, bool is_dialled,
                    const char *why)
{
    if (!is_dialled) {
        note_accepted(t, peer->host, why);
        return;
    }
    char name[24] = "";
    const unsigned node = find_node(t, peer);
    if (node && t->status->table.entries[node].flags & MEMBER_IS_FORGOTTEN) return;
    if (node) snprintf(name, sizeof name, "Node %u at ", node);
    t->tls_watch->dialled[node] = (struct tls_sighting){why, t->now_us};
    cluster_complain(t, "%s%.64s:%u: TLS failed: %s. See docs/operate/tls.md", name, peer->host, peer->port,
                     why);
}

static void tls_watch_tick(struct cluster_thread *t)
{
    struct tls_watch *watch = t->tls_watch;
    struct tls_watch_report *report = &t->shared->tls_report;
    const char *why =
        watch->has_accepted_twice && is_recent(t, &watch->accepted) ? watch->accepted.why : NULL;
    unsigned about = 0;
    uint64_t nodes = 0;
    for (unsigned node = 0; node < ORIGIN_NODES; node++) {
        if (!is_recent(t, &watch->dialled[node])) continue;
        why = watch->dialled[node].why;
        about = node;
        if (node) nodes |= node_id_bit(node);
    }
    if (why && !atomic_load(&report->why)) atomic_store(&report->since_us, t->now_us);
    atomic_store(&report->nodes, nodes);
    atomic_store(&report->node, about);
    atomic_store(&report->why, why);
}

const struct cluster_protocol tls_watch_protocol = {PROTOCOL_STATE(tls_watch), .tick = tls_watch_tick};
