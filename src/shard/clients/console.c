/* See console.h. */
#include "shard/clients/console.h"
#include "shard/internal.h"

#include <stdlib.h>

struct arrival {
    struct letter letter;
    io_socket socket;
    char *input;
    size_t len;
    bool is_relayed;
};

bool console_has_room(const struct node *node)
{
    return atomic_load(&node->console.count) < CONSOLE_SESSIONS_MAX;
}

void console_post(struct node *node, struct io *io, io_socket socket, char *input, size_t len,
                  bool is_relayed)
{
    struct arrival *arrival = console_has_room(node) ? malloc(sizeof *arrival) : NULL;
    if (!arrival) {
        io_discard(io, socket);
        free(input);
        return;
    }
    *arrival = (struct arrival){.socket = socket, .input = input, .len = len, .is_relayed = is_relayed};
    atomic_fetch_add(&node->console.count, 1);
    inbox_push(&node->console.arrivals, &arrival->letter);
    /* Not node_knock(): a shard that is alone does not say when it sleeps. */
    atomic_store(&node->doors[0].knocked, true);
    io_wake(node->shards[0]->io);
}

/* C2. NULL: it is not. */
static const char *why_refused(const struct shard *shard, const struct session *s,
                               const struct arrival *arrival)
{
    const struct config *config = &shard->config;
    if (!acl_user_is_open(acl_default(shard->acl))) return NULL;
    if (!session_is_local(s) || arrival->is_relayed) return "For remote clients";
    bool has_port = config->bind_count && (config->port || (config->tls_port && config->http_tls));
    return has_port ? NULL : "Because this node has no plaintext client port";
}

static bool begin_session(struct shard *shard, const struct arrival *arrival)
{
    struct session *s = clients_adopt_console(shard, arrival->socket);
    if (!s) return false;
    const char *refusal = why_refused(shard, s, arrival);
    if (refusal) {
        reply_errorf(&s->out,
                     "DENIED %s, the console requires authentication. Set a password for the user "
                     "\"default\" (requirepass), or disable that user.",
                     refusal);
        s->flags |= SESSION_CLOSE_AFTER_REPLY;
        shard_want_output(shard, s);
        return true;
    }
    s->way.received_us = shard->now_monotonic_us;
    if (shard->config.http_tls) secure_let_in(s);
    s->way.received_us = shard->now_monotonic_us;
    if (!arrival->len || !session_append_tail(s, arrival->input, arrival->len)) clients_close(shard, s);
    if (!(s->flags & SESSION_CLOSING)) shard_set_ready(shard, s);
    return true;
}

void console_settle(struct shard *shard, struct session *s)
{
    if (s->block || s->detaching || s->flags & (SESSION_READY | SESSION_CLOSING | SESSION_CLOSE_AFTER_REPLY))
        return;
    bool is_cut = s->tail_len && s->tail_len < s->parser.need;
    if (!is_cut && s->flags & SESSION_AUTHENTICATED) return;
    if (is_cut)
        reply_error(&s->out,
                    "ERR The request body ends in the middle of a command: end each command with a newline");
    s->flags |= SESSION_CLOSE_AFTER_REPLY;
    shard_want_output(shard, s);
}

/* `shard` NULL: nobody gets in any more. */
static void take_all(struct node *node, struct io *io, struct shard *shard)
{
    for (struct letter *letter = inbox_take(&node->console.arrivals), *next; letter; letter = next) {
        struct arrival *arrival = OWNER_OF(letter, struct arrival, letter);
        next = letter->next;
        if (!shard) io_discard(io, arrival->socket);
        if (!shard || !begin_session(shard, arrival)) atomic_fetch_sub(&node->console.count, 1);
        free(arrival->input);
        free(arrival);
    }
}

void console_take_in(struct shard *shard)
{
    struct node *node = shard->node;
    if (!inbox_is_empty(&node->console.arrivals))
        take_all(node, shard->io, atomic_load(&node->stop) ? NULL : shard);
}

void console_end(struct node *node, struct io *io)
{
    take_all(node, io, NULL);
}
