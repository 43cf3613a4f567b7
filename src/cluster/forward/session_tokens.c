/* SESSION TOKEN and SESSION WAIT while nodes hold only some partitions (cluster/causal/token.h).
 *
 * A token is the union of the tokens of all nodes that have answered the client. The wait runs on all nodes
 * to which this one sends commands, and each waits for the changes to its own partitions. */
#include "cluster/forward/internal.h"

#include "base/number.h"

/* Holders get this long to report their own timeout. It also keeps the sweeps for such windows this far
 * apart. */
#define ANSWER_US 100000

/* The holders keep the time, but a silent one cannot say that it is over. */
static void set_expiry(struct forward_shard *own, struct forward_client *client, struct slice timeout)
{
    int64_t ms;
    if (!number_parse_i64(timeout.ptr, timeout.len, &ms) || ms <= 0 || ms > INT32_MAX) return;
    if (!client->relay.timeout_us) client->relay.timeout_us = shard_monotonic_us(own->shard) + ms * 1000;
    client->window->expires_us = (client->relay.timeout_us / ANSWER_US + 2) * ANSWER_US;
    if (client->window->expires_us < own->expiry_us) own->expiry_us = client->window->expires_us;
}

static enum service_forward send_to(struct forward_shard *own, struct forward_client *client,
                                    const struct forward_call *call, struct forward_hole hole, bool parks)
{
    if ((client->session->flags & (SESSION_MOVING | SESSION_MUTE)) == SESSION_MOVING)
        return forward_retry(own, client->session, SESSION_WAITS_RESHARD);
    if (!window_open(own, client, hole.nodes)) return SERVICE_FORWARD_DONE;
    for (uint64_t left = hole.nodes; left; left &= left - 1)
        request_write(&client->window->streams[forward_first(left)]->bytes, call);
    client->window->is_closed = true;
    if (parks) set_expiry(own, client, call->argv[3]);
    own->sent++;
    return window_add(client, hole, parks);
}

static uint64_t find_routes(const struct forward_shard *own)
{
    uint64_t nodes = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) nodes |= forward_bit(own->map->partitions[p].nearest);
    return nodes;
}

enum service_forward session_tokens_route(struct forward_shard *own, struct forward_client *client,
                                          const struct forward_call *call)
{
    const bool waits = call->command->handler == cmd_session_wait;
    const uint64_t self = forward_bit(own->self);
    uint64_t nodes = 0;
    for (uint64_t left = (waits ? find_routes(own) : client->used_nodes) & ~UINT64_C(1); left;
         left &= left - 1)
        if (forward_link(own, forward_first(left))) nodes |= left & -left;
    /* The holders report changes to hot replicas apart from their replies. */
    if (waits) client->has_waited_for_token = true;
    if (!(nodes & ~self) && (waits || !client->write_count)) return SERVICE_RUNS_HERE;
    const struct forward_hole hole = {.kind = waits ? HOLE_LEAST : HOLE_TOKEN, .nodes = nodes | self};
    return send_to(own, client, call, hole, waits);
}

/* False: the token is full. */
static bool add(struct token *token, struct token_entry entry)
{
    struct token_entry *known = token->entries;
    while (known < token->entries + token->count && known->origin != entry.origin) known++;
    if (known == token->entries + TOKEN_ENTRIES_MAX) return false;
    if (known == token->entries + token->count) token->entries[token->count++] = entry;
    if (entry.position > known->position) known->position = entry.position;
    if (entry.version > known->version) known->version = entry.version;
    return true;
}

void session_tokens_merge(const struct forward_shard *own, const struct forward_client *client,
                          const struct slice *texts, unsigned count, struct reply *out)
{
    const uint64_t id = atomic_load(&own->cluster->id);
    struct token all = {0}, one;
    char text[TOKEN_TEXT_MAX];
    bool is_whole = true;
    for (unsigned i = 0; i < count; i++) {
        is_whole &= token_read(&one, id, texts[i]);
        for (uint32_t k = 0; is_whole && k < one.count; k++) is_whole = add(&all, one.entries[k]);
    }
    /* These also cover holders that are out of reach, or to which a holder has passed a write on. */
    for (const struct forward_writes *w = client->writes; w < client->writes + client->write_count; w++)
        is_whole &= add(&all, peers_token_entry(own->cluster, w->origin, w->position));
    if (is_whole)
        reply_bulk(out, text, token_write(&all, id, text));
    else
        reply_error(out, "TRYAGAIN The cluster is changing, and the holders' tokens cannot be combined");
}
