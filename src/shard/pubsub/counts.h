/* Subscriber counts of a whole cluster, for PUBSUB and the reply of PUBLISH. A node that is alone has none.
 *
 * There is a table for each origin: this node's own, which the shards update, and copies of the others',
 * which the cluster thread keeps current (cluster/stream/subscribers.c). A table lists its entries in the
 * order of their last change, and each peer that follows it has a cursor:
 *
 *     live      a:2 ─ b:1 ─ c:7 ─ d:1     a change moves the entry to the end, so a slow peer
 *     removed   x:0 ─ y:0   ▲             needs no queue, and a new one starts at the head
 *                     ▲─────┴─ cursor
 *
 * Bounds: the own table has an entry for each local topic. The copies together stay within a limit, and leave
 * out further names. A table keeps at most COUNTS_REMOVED_SPARE more removed entries than live ones; beyond
 * that, the cursors that need them start over.
 *
 * Any thread may call these functions. They share one mutex, which is never held across I/O or a suspension,
 * so commands can read the counts anywhere, also in MULTI and scripts.
 * Tests: test/unit/cluster/subscriber_counts_test.c, test/blackbox/cluster/cluster_observe_test.py. */
#ifndef WEFT_SHARD_PUBSUB_COUNTS_H
#define WEFT_SHARD_PUBSUB_COUNTS_H

#include "session/session.h"

#define COUNTS_REMOVED_SPARE 4096

struct subscriber_counts;
struct counts_cursor;

struct subscriber_counts *counts_create(uint64_t own_origin); /* NULL: no memory */
void counts_destroy(struct subscriber_counts *counts);        /* after its cursors; may be NULL */
uint64_t counts_bytes(const struct subscriber_counts *counts);

/* ---- commands ---- */

/* A local client subscribes (+1) or unsubscribes (-1). False: no memory; only +1 can fail. */
bool counts_add(struct subscriber_counts *counts, enum topic_kind kind, struct slice name, int change);
bool counts_take_news(struct subscriber_counts *counts); /* has counts_add() run since the last call? */
uint64_t counts_version(const struct subscriber_counts *counts); /* rises with each counts_add() */
uint64_t counts_subscribers(struct subscriber_counts *counts, enum topic_kind kind, struct slice name);
/* Those who get a message on this channel, also by a pattern. */
uint64_t counts_receivers(struct subscriber_counts *counts, enum topic_kind kind, struct slice channel);
/* Returns the number of distinct names with subscribers, and passes each to `visit`, which may be NULL. */
uint64_t counts_each_name(struct subscriber_counts *counts, enum topic_kind kind,
                          void (*visit)(void *context, struct slice name), void *context);

/* ---- keyspace events ---- */

bool counts_have_event_subscribers(const struct subscriber_counts *counts); /* on this node */
/* The counts_version() of the last subscription that may get such events. */
uint64_t counts_event_version(const struct subscriber_counts *counts);
/* False only if the origin's copy is whole, has reached `version`, and has no receiver for the channel. */
bool counts_may_receive(struct subscriber_counts *counts, uint64_t origin, uint64_t version,
                        struct slice channel);

/* ---- copies of other origins' tables ---- */

/* A count of 0 removes the name. False: it is left out, for `limit_bytes` or for lack of memory. */
bool counts_put(struct subscriber_counts *counts, uint64_t origin, enum topic_kind kind, struct slice name,
                uint64_t count, uint64_t limit_bytes);
uint64_t counts_copied_bytes(const struct subscriber_counts *counts); /* what that limit applies to */
/* The copy has all names of this counts_version() of its origin, until it is cleared or leaves one out. */
void counts_set_version(struct subscriber_counts *counts, uint64_t origin, uint64_t version);
void counts_clear(struct subscriber_counts *counts, uint64_t origin);
void counts_hide(struct subscriber_counts *counts, uint64_t origin, bool is_hidden); /* from readers */
void counts_sweep(struct subscriber_counts *counts); /* frees a slice of what has been cleared */

/* ---- following a table ---- */

struct counts_cursor *counts_follow(struct subscriber_counts *counts, uint64_t origin); /* NULL: no memory */
void counts_unfollow(struct counts_cursor *cursor);                                     /* may be NULL */
bool counts_are_due(const struct counts_cursor *cursor);

struct counts_reader {
    void *context;
    void (*restart)(void *context); /* forget all that has come before; only as the first call */
    bool (*entry)(void *context, enum topic_kind kind, struct slice name, uint64_t count); /* false: enough */
};
/* Passes on what has changed since the last call. If that was all of a whole table, it returns the
 * counts_version() that the reader now has, and otherwise 0. */
uint64_t counts_read(struct counts_cursor *cursor, const struct counts_reader *reader);

#endif
