/* Scripts, functions and indexes beside home keys. They reach all members by themselves (shard/sources.c).
 *
 * The reply to a change waits until the other members have merged it, so the next call finds it through any
 * node. It always waits for the home, for a majority of the voters and for the client's own node, as far as
 * they are linked. If all keys are home keys, SCRIPT and FUNCTION also run at the home while there is one
 * (home_routes.c), which puts them in one order with all calls. Then no answered change of a *definition*, a
 * function library or an index, is lost:
 *
 *  C1 Only the home changes definitions (shard/home_access.h).
 *  C2 It answers only if a majority of the voters has stored the change while it was still the home.
 *  C3 A new home uses no definition before it has merged those of a majority, and a majority has stored the
 *     result.
 *  C4 Its stamps begin at the newest that it has merged plus its term, which an election raises by millions.
 *     So they win over a former home's unanswered changes, whatever the clocks say. Members of 0.5.0 change
 *     definitions themselves, so the clock stays in use while there are any.
 *
 * Tests: test/blackbox/home/home_scripts_test.py, sim/apps/home/definitions.c. */
#include "cluster/forward/internal.h"

#include "cluster/membership/protocol.h"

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
    if (kind != SOURCE_LIBRARY || !shard_context(shard)->uses_home || !home_owns_definitions(own->home_keys))
        return;
    /* With an entry in the log, other replies that show the change wait for the voters too. */
    home_operation(home_state(shard));
    struct watermark *change = holds_add(&session->holds, HOLD_DEFINITIONS);
    if (!change->term) change->term = atomic_load(&own->cluster->home.store->writer_term);
    change->index = client->code.number;
}

bool code_is_shared(struct forward_shard *own, struct forward_client *client)
{
    const uint64_t needed = forward_bit(own->home) | forward_bit(client->proxy.source.node);
    if (client->code.number && syncs_is_over(own, client->code, needed)) client->code.number = 0;
    return !client->code.number;
}

/* C2: the lease is looked at second. */
enum hold_verdict code_judge(struct shard *shard, struct session *session, struct watermark change)
{
    struct forward_shard *own = forward_state(shard);
    if (syncs_are_stored(own, change.index) && home_newest_commit(shard).term == change.term)
        return HOLD_PASSES;
    own->holds_replies = true;
    return atomic_load(&own->cluster->home.leading_term) == change.term ? HOLD_WAITS : HOLD_FAILS;
}

bool code_lacks_definitions(const struct forward_shard *own)
{
    return own->home == own->self && home_owns_definitions(own->home_keys) &&
           atomic_load(&shard_node(own->shard)->functions.inherited_term) != own->home_term;
}

/* C3: it takes a round that brings nothing new. */
static bool has_inherited(struct forward_shard *own, const struct script_sources *sources)
{
    struct forward_definitions *state = &own->definitions;
    /* First, so that `version` includes them. */
    const bool is_merged = !atomic_load(&own->transit->sources.unmerged_bytes);
    const uint64_t version = atomic_load(&sources->version);
    if (state->term != own->home_term || state->version != version)
        *state = (struct forward_definitions){own->home_term, version, syncs_begin(own).number, state->stamp};
    own->is_engaged = true;
    return syncs_are_stored(own, state->round) && is_merged;
}

/* A deposed home keeps its stamp, since its last commands may still be running. */
void code_inherit(struct forward_shard *own)
{
    struct node_functions *functions = &shard_node(own->shard)->functions;
    const bool inherits = UNLIKELY(code_lacks_definitions(own)) && has_inherited(own, &functions->sources);
    if (inherits) own->definitions.stamp = (int64_t)(functions->sources.newest_stamp + own->home_term);
    bool uses_term =
        home_owns_definitions(own->home_keys) && atomic_load(&own->cluster->protocol) >= PROTOCOL_0_6;
    if (MUTANT(definitions_follow_the_clock)) uses_term = false;
    const int64_t stamp = uses_term ? own->definitions.stamp : 0;
    if (stamp != atomic_load(&functions->term_stamp)) atomic_store(&functions->term_stamp, stamp);
    if (inherits) atomic_store(&functions->inherited_term, own->home_term);
}

/* If all scripts run at the home, its cache alone decides, as one Redis's would. But a connection that has
 * outlived a home has no reason to send again what EVAL brought there, and a proxy's client may be one. */
bool code_is_known_to(const struct forward_shard *own, const struct session *session, unsigned node)
{
    if (!home_has_everything(own->home_keys) || node != own->home) return false;
    return !(session->flags & SESSION_PROXY) && session->created_us > own->home_since_us &&
           peers_sources_are_sent(own->shard);
}
