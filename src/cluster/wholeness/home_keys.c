/* The state of the home keys. See wholeness.h.
 *
 * A heartbeat of a home with a lease names its newest entry, and echoes a time of this node. Every write that
 * was acknowledged before that time is in the log up to that entry. So once this node has applied the entry,
 * it has them all. */
#include "cluster/home/internal.h"

#define ELECTION_US (INT64_C(2) * LEASE_US) /* the wait after a start, and an election */

static bool has_reached(const struct home_mark *mark, const struct home_mark *wanted)
{
    return mark->term == wanted->term && mark->index >= wanted->index;
}

/* Returns the time before which this node has all acknowledged writes, or 0 if it has learnt nothing new. */
static int64_t follow_home(struct cluster_thread *t)
{
    struct wholeness_state *own = &t->wholeness;
    const struct lease_status *status = t->home->status;
    if (home_is_leading(status)) {
        if (!status->committed || t->now_us >= status->serves_until_us) return 0;
        own->contact_us = t->now_us;
        return t->now_us;
    }
    if (status->home_log_us > own->contact_us) own->contact_us = status->home_log_us;
    const bool is_replaced = !status->is_current || t->home->source.state > SOURCE_FOLLOWS;
    if (is_replaced) own->is_complete = false;
    if (is_replaced || !own->target_us || own->target.term != status->term) {
        own->target = status->home_log;
        own->target_us = status->home_log_us;
    }
    const struct home_mark applied = home_applied_mark(t);
    if (is_replaced || !has_reached(&t->home->ring.newest, &own->target) ||
        !has_reached(&applied, &own->target))
        return 0;
    const int64_t complete_us = own->target_us;
    own->target_us = 0;
    return complete_us;
}

static bool is_silent_since(const struct cluster_thread *t, int64_t since_us)
{
    return t->now_us > since_us + ELECTION_US + t->spread.patience_us;
}

/* A move waits while a partition has no holder. */
static bool can_keys_move(const struct cluster_thread *t)
{
    return !t->spread.unserved_since_us || !is_silent_since(t, t->spread.unserved_since_us);
}

/* Commands on keys that are moving wait, and after an import or a restore those are all home keys. */
static bool has_all_for_clients(struct cluster_thread *t)
{
    struct wholeness_state *own = &t->wholeness;
    struct home_shared *home = &t->shared->home;
    const bool is_voter = t->home->ring.newest.voters & node_id_bit(t->shared->node);
    if (!t->home->status->may_vote) own->has_been_current = false;
    own->has_been_current |= t->home->status->is_current && atomic_load(&home->may_vote) && is_voter;
    if (own->has_been_current && !own->has_been_unmoved) {
        struct home_text patterns;
        own->has_been_unmoved = !home_patterns(home, &patterns, NULL) || !can_keys_move(t);
    }
    return own->has_been_current && own->has_been_unmoved;
}

static bool has_patterns(struct cluster_thread *t)
{
    struct wholeness_state *own = &t->wholeness;
    const uint32_t version = atomic_load(&t->shared->home.keys_version);
    if (version != own->keys_version) {
        struct home_keys *keys = home_current_keys(&t->shared->home);
        own->has_patterns = keys && keys->count;
        own->keys_version = version;
        home_keys_release(keys);
    }
    return own->has_patterns;
}

void wholeness_step_home_keys(struct cluster_thread *t)
{
    struct wholeness_state *own = &t->wholeness;
    struct wholeness_shared *shared = &t->shared->wholeness;
    const bool is_used = atomic_load(&t->shared->home.is_used);
    if (!is_used || !atomic_load(&t->shared->serves)) own->contact_us = t->now_us;
    /* Patterns that come later must not take all nodes out of service at once. */
    own->has_been_unmoved |= !is_used && atomic_load(&t->shared->serves);
    const int64_t complete_us = follow_home(t);
    if (complete_us > own->complete_us) own->complete_us = complete_us;
    own->is_complete |= complete_us != 0;
    const bool is_homeless = is_silent_since(t, own->contact_us);
    const bool is_needed = is_used && has_patterns(t);
    const enum wholeness state = !is_needed         ? WHOLENESS_WHOLE
                                 : is_homeless      ? WHOLENESS_OUTDATED
                                 : own->is_complete ? WHOLENESS_WHOLE
                                                    : WHOLENESS_LACKING;
    if (state == WHOLENESS_OUTDATED && atomic_load(&shared->home_keys) != state && !t->stop_us)
        cluster_notify(
            t, 0, CONFIG_LOG_WARNING,
            "This node has reached no home for %.0f seconds. It reports ready without the home keys, "
            "and refuses backups until it reaches one",
            (double)(ELECTION_US + t->spread.patience_us) / 1e6);
    /* This runs in every iteration, and other threads seldom look. */
    atomic_store_explicit(&shared->home_keys_us, is_needed ? own->complete_us : INT64_MAX,
                          memory_order_release);
    atomic_store_explicit(&shared->has_no_home_keys,
                          is_needed && !own->is_complete && t->home->status->group &&
                              !home_applied_mark(t).term,
                          memory_order_release);
    atomic_store_explicit(&shared->home_keys, state, memory_order_release);
    atomic_store_explicit(&shared->has_had_home_keys, !is_used || has_all_for_clients(t) || is_homeless,
                          memory_order_release);
}
