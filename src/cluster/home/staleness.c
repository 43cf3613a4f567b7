/* Notices that this node's listeners no longer hear of the home keys.
 *
 * A node is *stale* while it cannot show that it has the writes that were acknowledged STALE_US ago
 * (wholeness/home_keys.c). It may be cut off, have no majority, or be far behind.
 *
 *  - If all keys are home keys, it closes its subscribers on becoming stale. Later ones stay, since pub/sub
 *    works without a majority. They get what they have missed when the node catches up, or are closed (E6).
 *  - Its shards keep flushing the caches of BCAST clients (forward/listeners.c).
 *
 * Tests: test/blackbox/home/home_listeners_test.py, sim/apps/messages.c. */
#include "cluster/home/internal.h"

#define STALE_US 10000000 /* several elections */

struct staleness_state {
    int64_t unneeded_us; /* monotonic: when the node was last loading, or had no home keys */
};

static bool close_subscribers(struct cluster_thread *t)
{
    if (MUTANT(stale_node_keeps_subscribers)) return false;
    struct home_keys *keys = home_current_keys(&t->shared->home);
    const bool has_closed = keys && keys->has_all && t->host.close_subscribers(t->host.context);
    home_keys_release(keys);
    return has_closed;
}

static void tick(struct cluster_thread *t)
{
    struct staleness_state *own = t->staleness;
    const int64_t current_us = atomic_load(&t->shared->wholeness.home_keys_us);
    if (!own->unneeded_us || !t->home->lease || current_us == INT64_MAX) own->unneeded_us = t->now_us;
    const bool is_stale = current_us < t->now_us - STALE_US && own->unneeded_us < t->now_us - STALE_US;
    if (t->stop_us || is_stale == atomic_load(&t->shared->home.is_stale)) return;
    atomic_store(&t->shared->home.is_stale, is_stale);
    if (!is_stale || !close_subscribers(t)) return;
    atomic_fetch_add(&t->shared->message_losses, 1);
    cluster_say(
        t, CONFIG_LOG_WARNING,
        "This node has not been up to date with a home for %d seconds, and disconnects its subscribers",
        STALE_US / 1000000);
}

const struct cluster_protocol staleness_protocol = {PROTOCOL_STATE(staleness), .tick = tick};
