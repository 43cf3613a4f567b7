/* Whether this node could serve as the home, and what an operator should know about its vote. See home.h. */
#include "cluster/home/internal.h"

static bool cannot_store_vote(const struct cluster_thread *t)
{
    return acks_wait_for_sync(t) && (t->home->disk.error || atomic_load(&t->shared->vitals.has_failed_wal));
}

/* A node that works on a long command stays the home, but should not become it. */
static enum lease_health health_of(const struct cluster_thread *t)
{
    const bool is_working_home = t->home->status->committed && atomic_load(&t->shared->is_working);
    if (condition_of_machine(t) == CONDITION_STALLED && !is_working_home) return LEASE_STALLED;
    return atomic_load(&t->shared->vitals.cannot_write) || cannot_store_vote(t) ? LEASE_CANNOT_WRITE
                                                                                : LEASE_SOUND;
}

void health_add_facts(const struct cluster_thread *t, struct lease_facts *facts)
{
    facts->health = health_of(t);
    facts->cannot_store_vote = facts->health == LEASE_CANNOT_WRITE && cannot_store_vote(t);
}

static void log_health(struct cluster_thread *t)
{
    static const char *const causes[] = {
        [LEASE_CANNOT_WRITE] = "its disk does not take writes",
        [LEASE_STALLED] = "a shard hangs or is busy. A home may be busy for cluster-busy-limit-ms",
    };
    const enum lease_health health = health_of(t);
    if (health == t->home->health.logged) return;
    t->home->health.logged = health;
    if (health != LEASE_SOUND)
        cluster_notify(t, 0, CONFIG_LOG_WARNING, "This node is unfit to be the home: %s", causes[health]);
}

/* A node that has lost its directory knows only its configuration. That has to lead it to the others. */
static void check_setup(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_thread *own = t->home;
    const bool has_others = own->ring.newest.voters & ~node_id_bit(t->shared->node);
    const bool lacks_seed = has_others && t->status->has_all_seeds && !t->status->has_other_seed;
    if (lacks_seed && !t->needs_other_seed && !own->health.has_logged_seeds)
        cluster_notify(
            t, 0, CONFIG_LOG_WARNING,
            "cluster-seeds names no other member. If this node starts with an empty `dir` while it is "
            "cut off, it becomes a second home. Add another member to cluster-seeds");
    own->health.has_logged_seeds |= lacks_seed;
    if (t->needs_other_seed && t->status->has_all_seeds && !t->status->has_other_seed)
        cluster_complain(t, "Every address in cluster-seeds is this node's own, so with topology consistent "
                            "it elects no first home. List all nodes, or use topology single");
    if (own->disk.state == DISK_OUTDATED)
        cluster_complain(
            t, "This node cannot store its vote in `dir`, so it does not take part in home keys: %s",
            strerror(-own->disk.error));
    if (own->disk.state != DISK_UNUSABLE || !has_others) return;
    struct home_text patterns;
    home_patterns(home, &patterns, NULL);
    if (lacks_seed || (patterns.len && !home_text_is(&patterns, home_text_slice(&home->view.configured))))
        cluster_complain(t,
                         "This node cannot write to `dir`, and could break the promises of home keys if it "
                         "restarts while it is cut off. Make `dir` writable, or %s",
                         lacks_seed ? "add another member to cluster-seeds"
                                    : "put cluster-home-keys into its configuration");
}

static void report_standing(struct cluster_thread *t)
{
    struct home_thread *own = t->home;
    if (own->status->has_old_disk && !own->health.has_logged_old_disk)
        cluster_notify(t, 0, CONFIG_LOG_WARNING,
                       "This node's data directory is an old copy: a peer knows of later changes to its home "
                       "keys. It votes again once it has caught up with a home");
    own->health.has_logged_old_disk = own->status->has_old_disk;
    if (own->status->awaits_voters && t->status->has_all_seeds)
        cluster_complain(
            t, "This node has no home keys, and has not met the members that had them. It waits for "
               "them. If they are gone for good, delete " LOG_FOLDER "/" HOME_FILE " and restart it");
}

/* A home whose disk has failed is also stuck for the moment until it is replaced. */
static void report_commits(struct cluster_thread *t)
{
    const bool is_stuck = atomic_load(&t->shared->home.store->stuck_index) != 0;
    if (is_stuck && t->home->health.was_stuck)
        cluster_complain(t, "This node is the home, but cannot commit, so it refuses writes to home keys. It "
                            "needs its own disk and a majority of the voters: start those that are down, and "
                            "check all disks");
    t->home->health.was_stuck = is_stuck;
}

void health_tick(struct cluster_thread *t)
{
    if (!t->home->lease || t->stop_us || !atomic_load(&t->shared->home.is_used)) return;
    log_health(t);
    report_commits(t);
    check_setup(t);
    report_standing(t);
}
