/* What routing has to know of home keys, and what it does when the home or the patterns change. */
#include "cluster/forward/internal.h"

#include "persist/shard/persist.h"
#include "session/waiter.h"
#include "shard/take.h"

/* What the home decides for all clients if it has all keys. A Redis Cluster client sends these commands to
 * each node, and a proxy's share of a listing is for its own node. SCRIPT and the reads of FUNCTION also
 * work without a home. */
static bool belongs_to_home(const struct forward_shard *own, const struct session *session, unsigned use)
{
    if (!home_has_everything(own->home_keys) || session->spares_home || peers_redirects(session))
        return false;
    /* Without that topology, keys stay listable while there is no home, as in earlier releases. */
    return (use & HOME_LISTED && shard_config(own->shard)->topology == CONFIG_TOPOLOGY_CONSISTENT) ||
           (use & HOME_CODE && !(session->flags & SESSION_PROXY) && forward_can_ask(own, own->home));
}

unsigned home_routes_use(const struct forward_shard *own, const struct session *session,
                         const struct forward_call *call)
{
    if (LIKELY(!own->home_keys)) return 0;
    unsigned use = home_use_of_request(own->home_keys, session, call->command, call->argv, call->argc);
    if (UNLIKELY(use & (HOME_LISTED | HOME_CODE)) && belongs_to_home(own, session, use)) use |= HOME_NAMED;
    if (UNLIKELY(use & (HOME_LISTED | HOME_FLUSHED))) use = searches_spare_home(own, session, call, use);
    if (UNLIKELY(use & HOME_PUBLISHES) && messages_need_home(own, session)) use |= HOME_NAMED;
    use &= session->spares_home ? HOME_LISTED : ~(unsigned)HOME_ORDINARY;
    return UNLIKELY(use & HOME_LISTED) && searches_need_home(own, session, call) ? use | HOME_NAMED : use;
}

bool home_routes_cannot_commit(const struct forward_shard *own)
{
    return own->home == own->self && atomic_load(&own->cluster->home.store->stuck_index);
}

const char *home_routes_refusal(const struct forward_shard *own, const struct forward_call *call)
{
    const struct command *command = call->command;
    if (!(command->flags & COMMAND_READONLY) || command->flags & COMMAND_MAY_REPLICATE) {
        const char *disk_error = persist_service.write_error(own->shard);
        return disk_error ? disk_error : HOME_CANNOT_COMMIT;
    }
    struct command_keys keys;
    command_keys(command, call->argv, (size_t)call->argc, &keys);
    const bool has_keys = command->route == COMMAND_ROUTE_KEY || command->route == COMMAND_ROUTE_KEYS;
    return has_keys && !keys.unnamed ? NULL : HOME_CANNOT_COMMIT;
}

bool home_routes_is_congested(const struct forward_shard *own)
{
    return own->home == own->self && atomic_load(&own->cluster->home.is_congested) &&
           !home_routes_cannot_commit(own);
}

bool home_routes_sends_keyless(const struct forward_shard *own, unsigned use)
{
    if (use & HOME_CODE) return use & HOME_NAMED;
    if (use & HOME_LOADS) return forward_can_ask(own, own->home);
    return use & HOME_KILLS && own->home && own->home != own->self &&
           !atomic_load(&shard_node(own->shard)->script);
}

bool home_routes_is_local(const struct forward_shard *own, unsigned use)
{
    if (!(use & (HOME_NEEDED | HOME_LISTED))) return !home_routes_sends_keyless(own, use);
    if (own->home != own->self) return false;
    if (use & HOME_USES_DEFINITIONS && code_lacks_definitions(own)) return false;
    return !(use & HOME_NEEDED) || (!(use & HOME_MOVING) && !home_routes_is_congested(own) &&
                                    !home_routes_cannot_commit(own) && !own->inheritance.number);
}

bool home_routes_has_far_write(const struct forward_shard *own, const struct session *session)
{
    return session->home_written && own->home != own->self;
}

bool home_routes_lacks_write(const struct forward_shard *own, const struct session *session)
{
    return home_routes_has_far_write(own, session) &&
           atomic_load(&own->cluster->home.applied) < session->home_written;
}

bool home_routes_has_lost_watch(const struct forward_shard *own, const struct forward_client *client)
{
    return client->watches_home && client->watch.node != own->home;
}

static void follow_home(struct forward_shard *own, const struct home_shard *home)
{
    own->has_new_home = own->is_engaged = true;
    own->has_new_home_keys |= home->keys_version != own->home_keys_version;
    own->home = home_of_term(home->term);
    own->home_term = home->term;
    own->home_since_us = shard_monotonic_us(own->shard);
    own->home_keys = home->keys;
    own->home_keys_version = home->keys_version;
    causes_follow_home(own);
}

void home_routes_begin(struct forward_shard *own)
{
    const struct home_shard *home = home_state(own->shard);
    if (UNLIKELY(home->term != own->home_term || home->keys_version != own->home_keys_version))
        follow_home(own, home);
    shard_context(own->shard)->hides_home = listing_hides_home(own);
    messages_follow_home(own);
    if (own->lane == 0) code_inherit(own);
}

static bool has_moved(const struct forward_shard *own, const struct session *session)
{
    const struct waiter *waiter = session->waiter;
    if (waiter->wants.counts_wals) return false;
    if (waiter->wants.peers) return home_routes_has_far_write(own, session);
    const unsigned use = home_use_of_call(own->home_keys, waiter->command, waiter->argv, waiter->argc);
    if (use & HOME_MOVING || waiter->uses_home != ((use & HOME_NEEDED) != 0)) return true;
    return waiter->uses_home && own->home != own->self;
}

void home_routes_follow(struct forward_shard *own, struct session *session)
{
    take_revoke(own->shard, session);
    if (!own->home_keys) session->home_written = 0;
    /* A command that has blocked, or whose reply is off, has shown nothing that this change could undo. */
    const bool has_read = session->phase == SESSION_BEGUN || session->migration;
    if (!has_read && !session_output_bytes(session)) holds_remove(&session->holds, HOLD_COMMIT);
    if (session->waiter && has_moved(own, session)) positions_restart_wait(own, session);
    for (uint32_t i = 0; own->has_new_home_keys && i < session->watch_count; i++) {
        struct session_watch *watch = &session->watches[i];
        if (home_keys_classify(own->home_keys, watch->name) !=
            (watch->partition->has_one_writer ? KEY_AT_HOME : KEY_ORDINARY))
            watch->token = UINT64_MAX;
    }
}
