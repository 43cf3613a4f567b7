/* Tells clients that this node cannot keep up their invalidations, or the order of their messages.
 *
 * Tests: test/blackbox/home/home_listeners_test.py, sim/apps/caching/. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"
#include "shard/tracking/tracking.h"

#define FLUSH_US 900000   /* at each tick of an idle shard */
#define LOG_US   10000000 /* between a shard's lines with one cause */

void listeners_log(struct forward_shard *own, enum listeners_cause cause)
{
    static const char *const sentences[LISTENERS_CAUSES] = {
        [LISTENERS_STALE] =
            "This node is not up to date with a home, and keeps flushing the caches of clients "
            "that track home keys with BCAST",
        [LISTENERS_PARTIAL] =
            "This node no longer holds all keys, and disconnects clients that track with BCAST",
        [LISTENERS_UNLINKED] = "This node has lost a link that carried invalidations, and disconnects their "
                               "REDIRECT targets",
        [LISTENERS_UNORDERED] = "This node disconnects a publisher whose next message could overtake earlier "
                                "ones, as the home has been lost or has returned",
    };
    const struct node_host *host = &shard_node(own->shard)->host;
    if (!host->log || shard_monotonic_us(own->shard) < own->listeners.log_us[cause]) return;
    own->listeners.log_us[cause] = shard_monotonic_us(own->shard) + LOG_US;
    host->log(host->context, CONFIG_LOG_WARNING, sentences[cause]);
}

void listeners_dismiss(struct forward_shard *own, struct session *session, enum listeners_cause cause)
{
    if (!(session->flags & (SESSION_DISMISSED | SESSION_CLOSING))) {
        atomic_fetch_add(&own->cluster->message_losses, 1);
        listeners_log(own, cause);
    }
    clients_dismiss(own->shard, session);
}

/* One flush would not do, since a client may fill its cache through other nodes. Refusing BCAST would take a
 * cut-off site's ordinary keys from the clients that turn it on as they connect. */
void listeners_tick(struct forward_shard *own)
{
    const int64_t now_us = shard_monotonic_us(own->shard);
    if (MUTANT(stale_node_keeps_caches)) return;
    if (!atomic_load(&own->cluster->home.is_stale)) {
        own->listeners.has_flushed = false;
        return;
    }
    if (now_us < own->listeners.flush_us) return;
    own->listeners.flush_us = now_us + FLUSH_US;
    for (const struct session *session = shard_sessions(own->shard); session; session = session->all_next) {
        if (!tracking_broadcasts_home_keys(own->shard, session)) continue;
        tracking_invalidate(own->shard, session->id, NULL);
        if (!own->listeners.has_flushed) listeners_log(own, LISTENERS_STALE);
        own->listeners.has_flushed = true;
    }
}
