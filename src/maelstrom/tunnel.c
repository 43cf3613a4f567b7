/* Links through messages. See tunnel.h. */
#include "maelstrom/tunnel.h"

#include <errno.h>
#include <stdlib.h>

#include "base/check.h"
#include "maelstrom/flow.h"

#define LINGER_US 1000000

struct tunnel {
    struct tunnel *next;
    unsigned node;
    int64_t id; /* as this end says it */
    struct io_conn *conn;
    bool is_paused, is_closing;
    int64_t hung_up_us;   /* when the cluster closed its end; 0: it has not */
    struct bytes sending; /* belongs to io unless it is empty */
    struct flow flow;
};

static void say(struct tunnels *all, unsigned node, int64_t id, json_t *body)
{
    json_object_set_new(body, "type", json_string("link"));
    json_object_set_new(body, "id", json_integer(id));
    all->send(all->owner, node, body);
}

static void say_end(struct tunnels *all, unsigned node, int64_t id)
{
    say(all, node, id, json_pack("{s:b}", "end", true));
}

/* ---- life ---- */

static struct tunnel *create(struct tunnels *all, unsigned node, int64_t id, io_socket socket)
{
    struct tunnel *t = calloc(1, sizeof *t);
    CHECK(t != NULL);
    t->node = node;
    t->id = id;
    t->conn = io_attach(all->io, socket, t);
    CHECK(t->conn != NULL);
    t->next = all->first;
    all->first = t;
    return t;
}

static void shut(struct tunnel *t)
{
    CHECK(!t->is_closing);
    t->is_closing = true;
    io_close(t->conn);
}

static void destroy(struct tunnel **place)
{
    struct tunnel *t = *place;
    *place = t->next;
    bytes_free(&t->sending);
    bytes_free(&t->flow.out);
    free(t);
}

void tunnels_call(struct tunnels *all, unsigned node, io_socket socket)
{
    if (!all->given_id) all->given_id = io_realtime_us(all->io); /* above those of an earlier process */
    create(all, node, ++all->given_id, socket);
}

void tunnels_free(struct tunnels *all)
{
    while (all->first) destroy(&all->first);
}

/* ---- what comes ---- */

void tunnels_hear(struct tunnels *all, unsigned node, const json_t *body)
{
    int64_t id = json_integer_value(json_object_get(body, "id"));
    struct tunnel *t = all->first;
    CHECK(node > 0 && node <= BRIDGE_NODES_MAX);
    if (id == INT64_MIN) return; /* has no negative */
    while (t && (t->node != node || t->id != -id || t->is_closing)) t = t->next;
    if (json_object_get(body, "end")) {
        if (t) shut(t);
        return;
    }
    if (id > all->heard_ids[node]) {
        int error = 0;
        io_socket socket = all->host->link(all->host->context, &error);
        if (socket == IO_SOCKET_NONE && error == -EAGAIN) return; /* it will be said again */
        if (socket != IO_SOCKET_NONE) t = create(all, node, -id, socket);
        all->heard_ids[node] = id;
    }
    if (t && flow_hear(&t->flow, body, io_monotonic_us(all->io))) return;
    if (t) shut(t);
    say_end(all, node, -id);
}

bool tunnels_complete(struct tunnels *all, const struct io_completion *c)
{
    struct tunnel **place = &all->first;
    while (*place && *place != c->user) place = &(*place)->next;
    struct tunnel *t = *place;
    if (!t) return false;
    if (c->op == IO_CLOSED)
        destroy(place);
    else if (c->op == IO_RECV && c->result > 0)
        bytes_add(&t->flow.out, c->data, (size_t)c->result);
    else if (c->op == IO_SENT && c->result > 0)
        t->sending.len = 0;
    else
        t->hung_up_us = io_monotonic_us(all->io);
    return true;
}

/* ---- what goes ---- */

static void serve_socket(struct tunnel *t)
{
    bool is_full = t->flow.out.len > FLOW_WINDOW;
    if (is_full != t->is_paused) (is_full ? io_recv_pause : io_recv_resume)(t->conn);
    t->is_paused = is_full;
    if (t->sending.len) return;
    flow_read(&t->flow, &t->sending);
    if (t->sending.len) io_send(t->conn, &(struct io_slice){t->sending.ptr, t->sending.len}, 1);
}

int64_t tunnels_step(struct tunnels *all, int64_t until_us)
{
    int64_t now_us = io_monotonic_us(all->io);
    for (struct tunnel *t = all->first; t; t = t->next) {
        if (t->is_closing) continue;
        if (t->hung_up_us && (!t->flow.out.len || now_us > t->hung_up_us + LINGER_US)) {
            say_end(all, t->node, t->id);
            shut(t);
            continue;
        }
        if (!t->hung_up_us) serve_socket(t);
        json_t *body = flow_tell(&t->flow, now_us);
        if (body) say(all, t->node, t->id, body);
        if (flow_due_us(&t->flow) < until_us) until_us = flow_due_us(&t->flow);
    }
    return until_us;
}
