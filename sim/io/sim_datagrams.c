/* Simulated datagrams. They arrive at once or never: their receivers are the harness's (sim_fault.h), and
 * look when they like. Addresses are those of sim_listen.c, but any other one means the own node.
 *
 * As on a real machine: a unix socket that is full or gone says so, and so does a UDP port of the own node
 * that nobody has. All else that is lost is lost in silence: a full UDP receiver, a way that is cut or
 * clogged, net.loss. Tests: test/unit/io/io_datagrams_test.c. */
#include "sim/io/sim_net.h"
#include "base/hash.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define UDP_BYTES_MAX 65507

struct datagram {
    struct list link;
    size_t len;
    uint8_t data[];
};

struct io_sim_receiver {
    struct list link; /* in sim.receivers */
    struct sim_node *node;
    struct list unread;
    int room;      /* for so many more */
    uint16_t port; /* 0: a unix socket */
    char path[];
};

struct sim_datagrams {
    struct io_datagrams base;
    uint16_t port;
    char address[];
};

struct io_datagrams *sim_datagrams_open(struct io *io, const char *address, uint16_t port, int *error)
{
    struct sim_datagrams *d = malloc(sizeof(*d) + strlen(address) + 1);
    *error = d != NULL ? 0 : -ENOMEM;
    if (d == NULL) return NULL;
    *d = (struct sim_datagrams){{io}, strchr(address, '/') != NULL ? 0 : port};
    strcpy(d->address, address);
    return &d->base;
}

static struct io_sim_receiver *find(const struct sim_node *node, const struct sim_datagrams *d)
{
    for (struct list *l = node->sim->receivers.next; l != &node->sim->receivers; l = l->next) {
        struct io_sim_receiver *r = LIST_OWNER(l, struct io_sim_receiver, link);
        if (r->node == node && r->port == d->port && (r->port != 0 || strcmp(r->path, d->address) == 0))
            return r;
    }
    return NULL;
}

int sim_datagrams_send(struct io_datagrams *datagrams, const void *data, size_t len)
{
    struct sim_datagrams *d = (struct sim_datagrams *)datagrams;
    struct sim_node *from = sim_of(d->base.io)->node, *to = sim_listen_node_of(from->sim, d->address);
    bool is_udp = d->port != 0;
    if (sim_of(d->base.io)->dead) return -ENETDOWN;
    if (is_udp && len > UDP_BYTES_MAX) return -EMSGSIZE;
    if (to == NULL && sim_listen_is_name(d->address)) return -EHOSTUNREACH;
    if (to == NULL) to = from;
    struct io_sim_receiver *r = find(to, d);
    if (r == NULL) return to == from ? -ECONNREFUSED : 0;
    if (r->room == 0) return is_udp ? 0 : -EAGAIN;
    if (is_udp && (sim_net_is_blocked(from->sim, from, to) || sim_fault_hit(from, IO_SIM_NET_LOSS))) return 0;
    struct datagram *datagram = malloc(sizeof(*datagram) + len);
    CHECK(datagram != NULL);
    datagram->len = len;
    memcpy(datagram->data, data, len);
    list_append(&r->unread, &datagram->link);
    r->room--;
    io_sim_trace_note(&from->base, hash_bytes(data, len, d->port));
    return 0;
}

void sim_datagrams_close(struct io_datagrams *datagrams)
{
    free(datagrams);
}

struct io_sim_receiver *io_sim_receiver_open(struct io_world *node, const char *path, uint16_t port, int room)
{
    CHECK((path != NULL) != (port != 0));
    struct io_sim_receiver *r = calloc(1, sizeof(*r) + (path != NULL ? strlen(path) : 0) + 1);
    CHECK(r != NULL);
    *r = (struct io_sim_receiver){.node = sim_node_of(node), .room = room, .port = port};
    if (path != NULL) strcpy(r->path, path);
    list_init(&r->unread);
    list_append(&r->node->sim->receivers, &r->link);
    return r;
}

int64_t io_sim_receiver_take(struct io_sim_receiver *r, void *buf, size_t size)
{
    if (list_empty(&r->unread)) return -EAGAIN;
    struct datagram *datagram = LIST_OWNER(r->unread.next, struct datagram, link);
    size_t len = datagram->len < size ? datagram->len : size;
    memcpy(buf, datagram->data, len);
    list_remove(&datagram->link);
    free(datagram);
    r->room++;
    return (int64_t)len;
}

void io_sim_receiver_close(struct io_sim_receiver *r)
{
    for (char none; io_sim_receiver_take(r, &none, 0) >= 0;) {
    }
    list_remove(&r->link);
    free(r);
}
