/* Scripts and functions beside home keys. They reach all members by themselves (shard/sources.c).
 *
 * The reply to a change waits until the other members have merged it, so the next call finds it through any
 * node. It always waits for the home, for a majority of the voters and for the client's own node, as far as
 * they are linked. If all keys are home keys, SCRIPT and FUNCTION also run at the home while there is one
 * (home_routes.c), which puts them in one order with all calls.
 *
 * Tests: test/blackbox/home/home_scripts_test.py. */
#include "cluster/forward/internal.h"

void code_changed(struct shard *shard, enum source_kind kind, uint64_t id)
{
    struct forward_shard *own = forward_state(shard);
    struct session *session = dispatch_current_session(shard);
    if (!own->cluster || !session || !(session->flags & SESSION_PROXY || (own->home_keys && session->conn)))
        return;
    struct forward_client *client = forward_attach(own, session);
    if (!client) {
        session->out.failed = true; /* it must not be answered early */
        return;
    }
    client->code = syncs_begin(own);
    holds_add(&session->holds, HOLD_PEERS);
}

bool code_is_shared(struct forward_shard *own, struct forward_client *client)
{
    const uint64_t needed = forward_bit(own->home) | forward_bit(client->proxy.source.node);
    if (client->code.number && syncs_is_over(own, client->code, needed)) client->code.number = 0;
    return !client->code.number;
}

/* If all scripts run at the home, its cache alone decides, as one Redis's would. But a connection that has
 * outlived a home has no reason to send again what EVAL brought there, and a proxy's client may be one. */
bool code_is_known_to(const struct forward_shard *own, const struct session *session, unsigned node)
{
    if (!home_has_everything(own->home_keys) || node != own->home) return false;
    return !(session->flags & SESSION_PROXY) && session->created_us > own->home_since_us &&
           peers_sources_are_sent(own->shard);
}
