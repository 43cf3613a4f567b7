/* What routing has to know of home keys, and what it does when the home or the patterns change. */
#include "cluster/forward/internal.h"

#include "session/waiter.h"
#include "shard/take.h"

unsigned home_routes_use(const struct forward_shard *own, const struct session *session,
                         const struct forward_call *call)
{
    if (LIKELY(!own->home_keys)) return 0;
    const unsigned use = home_use_of_request(own->home_keys, session, call->command, call->argv, call->argc);
    return session->spares_home ? use & HOME_LISTED : use & ~(unsigned)HOME_ORDINARY;
}

static bool is_congested(const struct forward_shard *own)
{
    return own->home == own->self && atomic_load(&own->cluster->home.is_congested);
}

static bool is_behind(const struct forward_shard *own, uint64_t letters)
{
    return atomic_load(&own->cluster->home.letters_done) < letters;
}

bool home_routes_kills_there(const struct forward_shard *own, unsigned use)
{
    return use & HOME_KILLS && own->home && own->home != own->self &&
           !atomic_load(&shard_node(own->shard)->script);
}

bool home_routes_is_local(const struct forward_shard *own, unsigned use)
{
    if (home_routes_kills_there(own, use)) return false;
    if (use & HOME_LISTED && is_behind(own, atomic_load(&own->cluster->home.letters_sent))) return false;
    return !(use & HOME_NEEDED) || (own->home == own->self && !(use & HOME_MOVING) && !is_congested(own));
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

/* A client's KEYS sees its own writes, and the entries that have reached this node. */
bool home_routes_waits(const struct forward_shard *own, struct forward_client *client, unsigned use)
{
    if (use & HOME_NEEDED) return is_congested(own);
    if (!client->awaited_letters) client->awaited_letters = atomic_load(&own->cluster->home.letters_sent);
    if (client->window || is_behind(own, client->awaited_letters)) return true;
    if (home_routes_lacks_write(own, client->session) && !forward_is_stuck(own, client, false)) return true;
    client->awaited_letters = 0;
    return false;
}

bool home_routes_has_lost_watch(const struct forward_shard *own, const struct forward_client *client)
{
    return client->watches_home && client->watch.node != own->home;
}

void home_routes_begin(struct forward_shard *own)
{
    const struct home_shard *home = home_state(own->shard);
    if (LIKELY(home_of_term(home->term) == own->home && home->keys_version == own->home_keys_version)) return;
    own->has_new_home = own->is_engaged = true;
    own->has_new_home_keys |= home->keys_version != own->home_keys_version;
    own->home = home_of_term(home->term);
    own->home_keys = home->keys;
    own->home_keys_version = home->keys_version;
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
    if (take_gathers(own->shard, session)) take_give_up(own->shard, session);
    if (!own->home_keys) session->home_written = 0;
    if (session->waiter && has_moved(own, session)) {
        forward_attach(own, session); /* to keep its timeout */
        wait_restart(own->shard, session);
    }
    for (uint32_t i = 0; own->has_new_home_keys && i < session->watch_count; i++) {
        struct session_watch *watch = &session->watches[i];
        if (home_keys_classify(own->home_keys, watch->name) !=
            (watch->partition->has_one_writer ? KEY_AT_HOME : KEY_ORDINARY))
            watch->token = UINT64_MAX;
    }
}
