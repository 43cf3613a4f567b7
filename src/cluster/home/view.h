/* The patterns by which this node's shards sort keys. They follow from, in this order:
 *
 *  - the newest settings that it knows (settings.h). Peers send theirs first on a link (LINK_PATTERNS), and
 *    each node stores them (disk.c). So it has them before it serves clients, even if its own home log is
 *    empty or behind;
 *  - a value from CONFIG SET that the home has not taken up yet, whose keys are moving already;
 *  - without settings, its configured value, whose keys are moving too. That is overruled if the node
 *    has joined a cluster without home keys.
 *
 * Any thread. Tests: test/blackbox/home/home_moves_test.py. */
#ifndef WEFT_CLUSTER_HOME_VIEW_H
#define WEFT_CLUSTER_HOME_VIEW_H

#include "cluster/home/settings.h"
#include "io/mutex.h"

struct home_view {
    struct io_mutex lock;
    struct home_settings settings;
    struct home_text configured; /* at the start; constant */
    _Atomic bool is_overruled;   /* `configured` does not count */
    _Atomic bool is_edited;      /* the file `home` has another `configured` */
    _Atomic bool is_returning;   /* as in struct membership_status */
    struct home_text request;    /* of CONFIG SET */
    bool has_request;
    struct home_text old_text, new_text; /* of the published keys */
    _Atomic uint32_t version;            /* rises when `settings` change */
    _Atomic bool is_stale;               /* there was no memory to publish the keys */
    _Atomic bool has_strays;             /* ordinary keys may have the names of home keys */
};

static inline struct slice home_view_configured(const struct home_view *view)
{
    return atomic_load(&view->is_overruled) ? SLICE("") : home_text_slice(&view->configured);
}

struct cluster_thread;
struct home_shared;

bool home_view_open(struct home_shared *home, struct slice configured); /* false: no memory */
void home_view_take_logged(struct home_shared *home, const struct home_settings *settings);
/* From the file of an earlier start. The log's settings come first, as they may be of another group. */
void home_view_take_stored(struct home_shared *home, const struct home_settings *settings);
/* On the cluster thread, after each message of the lease. */
void home_view_follow_members(struct cluster_thread *t);
void home_view_request(struct home_shared *home, struct slice text);
bool home_view_get_request(struct home_shared *home, struct home_text *text); /* false: there is none */
bool home_view_is_published(struct home_shared *home);                        /* tries again if it is not */
/* Copies the patterns in force and, unless `next` is NULL, those to come. True: they differ, so keys move. */
bool home_patterns(struct home_shared *home, struct home_text *in_force, struct home_text *next);

#endif
