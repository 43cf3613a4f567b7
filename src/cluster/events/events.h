/* Keyspace events of the whole cluster, for a node without `cluster-enabled`.
 *
 * Every holder of a partition fires its events. A node with subscribers, the *listener*, chooses one holder
 * of each partition as its *source*, perhaps itself. So events come once and in that holder's order, and no
 * two nodes have to agree on anything. What one source sends to one listener is a *feed*.
 *
 *     source's shards ─▶ feed's queue ─▶ feeds.c ── LINK_EVENTS ─▶ listener.c ─▶ `arrived` ─▶ shard 0
 *                                           ▲────── LINK_ASK_EVENTS ───┘
 *
 *  E1 A subscription is confirmed to its client when all sources have confirmed it.
 *  E2 The sources stay the same for an *epoch*. Whatever may cause a gap ends the epoch, and the next one
 *     begins only after the subscribers have been closed. After a repair of its own partitions, the listener
 *     first lets them hear the event of each key that the repair has changed.
 *  E3 A feed has the listener's classes, whatever the source's own notify-keyspace-events is. It leaves out
 *     what the listener's subscriber counts (shard/pubsub/counts.h) prove to be unwanted.
 *
 * The events of home keys do not pass here: every node has them in the home log.
 *
 *     LINK_ASK_EVENTS   epoch | version of the subscriber counts | classes, or 0 to end the feed |
 *                       partitions, 32 bytes
 *     LINK_EVENTS       epoch | the version that it confirms | enum events_gap u8 | event ...
 *     event             class | database u8 | name | key
 *
 * Bounds: the queues of all feeds share a quarter of cluster-backlog-size, and `arrived` has another.
 * Tests: test/blackbox/placement/keyspace_events_test.py, sim/apps/events.c. */
#ifndef WEFT_CLUSTER_EVENTS_EVENTS_H
#define WEFT_CLUSTER_EVENTS_EVENTS_H

#include <stdatomic.h>

#include "crdt/lattice/codec.h"
#include "io/mutex.h"
#include "shard/pubsub/notify.h"
#include "store/partition.h"

/* These fire only on the node that runs the command, so they come from every node. */
#define EVENTS_UNREPLICATED (CONFIG_EVENT_KEY_MISS | CONFIG_EVENT_OVERWRITTEN | CONFIG_EVENT_TYPE_CHANGED)

enum events_gap {
    GAP_NONE,
    GAP_MOVED,
    GAP_REPAIRED,
    GAP_OVERFLOW,
    /* The rest are not sent. */
    GAP_UNLINKED,
    GAP_HUNG,
    GAP_JOINED,
    GAP_NO_HOLDER,
};

struct event_feed {
    struct io_mutex mutex; /* guards the rest */
    uint64_t origin;       /* of the listener */
    uint64_t version;      /* of its subscriber counts */
    uint32_t classes;      /* 0: there is no feed */
    struct buffer queue;   /* once it has `failed`, nothing is added */
};

/* Sets of nodes have a bit for each node ID. */
struct events_shared {
    /* As a source. */
    _Atomic uint64_t listeners[PARTITION_COUNT]; /* may include this node */
    _Atomic uint64_t fed;                        /* the other nodes that have a feed */
    _Atomic uint64_t repaired;                   /* listeners that have lost events to a repair */
    _Atomic uint32_t fed_classes;                /* of all feeds */
    _Atomic uint32_t shard_classes[SHARDS_MAX];  /* those that each shard fires */
    struct event_feed feeds[ORIGIN_NODES];

    /* As a listener. */
    _Atomic uint32_t classes;           /* that subscribers get from the whole cluster; 0: it is off */
    _Atomic uint64_t awaited_version;   /* the last counts_event_version() that a client has waited for */
    _Atomic uint64_t confirmed_version; /* E1 */
    _Atomic bool has_sources;           /* local events count only where this node is among `listeners` */
    _Atomic bool closes;                /* shard 0 has to close the subscribers, and then clears it */
    struct io_mutex mutex;              /* guards `arrived` */
    struct buffer arrived;
    _Atomic uint64_t unpublished_bytes; /* there, and in what shard 0 has taken from there */
    _Atomic uint64_t queued_bytes;      /* in all feeds, as of the cluster thread's last step */
};

/* ---- codec.c ---- */
void events_write(struct buffer *out, const struct keyspace_event *event);
struct keyspace_event events_read(struct reader *reader); /* it points into the reader's bytes */

/* ---- feeds.c; on the cluster thread ---- */
/* Makes this node the source of exactly these partitions for a listener. */
void events_set_partitions(struct events_shared *shared, unsigned listener, struct bitmap256 partitions);

#endif
