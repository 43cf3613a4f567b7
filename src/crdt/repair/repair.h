/* Merkle repair of one partition: a receiver joins a source's state into its own, and only the keys that
 * differ travel. There is no I/O, thread or clock here. The caller carries messages in order, calls `step`
 * for slices of work, and abandons an exchange that takes too long by destroying its end.
 *
 * The protocol. A round concerns a set of databases, the first one all of them:
 *
 *     receiver                               source
 *     BEGIN databases               ─▶
 *                                   ◀─       ACCEPT size        both bring their trees up to date
 *                                   ◀─       ROOT digest        equal: go on with FINISH
 *     EXPAND node                   ─▶                          for each node that differs
 *                                   ◀─       CHILDREN digests
 *     SCOPE leaves that differ      ─▶
 *     HAVE name ..., LISTED         ─▶                          the receiver's keys in the scope
 *                                   ◀─       KEY                if the source has nothing of that name
 *                                   ◀─       OFFER name, digest the source's keys in the scope; a KEY instead
 *     WANT name, or SKIP            ─▶                          where the receiver has listed none
 *                                   ◀─       KEY ..., OFFERED
 *     FETCH name ..., FINISH        ─▶                          keys that the receiver has changed
 *                                   ◀─       KEY ..., SUMMARY   keys that the source has changed
 *     DONE                          ─▶                          and the receiver joins its spool
 *
 * The result is the join of the receiver's state at the end with the source's state at its last SUMMARY:
 *
 *  R1 Each side notes the keys that it changes (dirty.h), and these travel whatever the digests said. So it
 *     does no harm that a scan in slices misses such a key, or sees it twice.
 *  R2 The source sends its summary in the call that sends its last changed key. So the last version of each
 *     key in the spool is the one of that moment. Any other key was equal on both sides during the round, and
 *     has changed since only on the receiver, after FINISH: it is a late key.
 *  R3 A late key needs no join, as a rule. The receiver has seen all the source's entries, and if the source
 *     had applied the late change, the key would be in the spool. There are two exceptions. The source may
 *     have learnt of the change by a repair of its own, without touching the key. And where either side lacks
 *     evicted keys, a join also decides which keys are whole. In these cases the receiver takes no writes
 *     for one round trip, to FETCH the late keys and get another SUMMARY.
 *  R4 A side that loses track of a database (by FLUSHDB, or because its dirty set is full) has another round
 *     compare it. What the spool has of that database no longer counts.
 *  R5 SUMMARY has checksums of all messages in both directions, and nothing changes before they match.
 *  R6 Digests do not cover the queue (partition/queue/queue.h). Before its summary, the source sends as a KEY
 *     each record that the vector in BEGIN lacks.
 *  R7 A large key travels in parts (partition/large/parts.h), and R1 to R3 hold for each of its cells. Its
 *     offer has a digest for each range of cells. The receiver asks for the ranges that differ, and first
 *     spools its own cells there as empty: those that the source does not send, it does not have.
 *
 * One compaction counts as made after the join, so that it may differ in what that would have dropped: the
 * receiver's forgetting the expiry time of a late key.
 *
 * Costs. `work` counts keys that are looked at, elements that go into the tree, and each REPAIR_WORK_BYTES of
 * a key that is sent or joined. Beyond it, a step may pass on the keys that were written since the step
 * before, which is how an exchange ends under any steady load. A message that is received yields at most one
 * small key. A large key is joined in one step, which pauses (crdt_allow_pauses). Without `sends_parts` of
 * the receiver's node it is also offered and sent that way.
 *
 * Flow control. While the link is congested, call neither function of a source, and no `step` of a receiver.
 * A receiver always takes messages: its answers are bounded by REPAIR_OFFERS_MAX and the size of the tree.
 *
 * Threading: whoever holds the partition, between atomic operations.
 * Tests: test/unit/crdt/crdt_repair*_test.c. */
#ifndef WEFT_CRDT_REPAIR_REPAIR_H
#define WEFT_CRDT_REPAIR_REPAIR_H

#include "crdt/partition/crdt.h"

#define REPAIR_WORK_BYTES  256U
#define REPAIR_OFFERS_MAX  8192U      /* without an answer */
#define REPAIR_ROUNDS_MAX  16U        /* then the exchange fails */
#define REPAIR_DIRTY_BYTES (1U << 20) /* a good limit for the names of changed keys */

/* ---- a partition's digests ---- */

struct repair_tree;

/* Takes crdt_watch() for itself, and outlives its exchanges. `dirty_bytes` limits the dirty set of each
 * exchange, which needs a step before half of that has been written. NULL: no memory. */
struct repair_tree *repair_tree_create(struct crdt *crdt, struct partition *partition, size_t dirty_bytes);
void repair_tree_destroy(struct repair_tree *tree);
size_t repair_tree_bytes(const struct repair_tree *tree); /* without its exchanges */

/* ---- both ends ---- */

enum repair_status {
    REPAIR_WORKING, /* call `step` */
    REPAIR_WAITING, /* for a message; call `step` also after writes to the partition */
    REPAIR_STAGED,  /* a receiver has stopped before its join, as it was told to */
    REPAIR_DONE,
    REPAIR_FAILED, /* the partition is unchanged; tell the other end */
    REPAIR_TORN,   /* the spool could not be read during the join: the partition has to be loaded anew */
};

/* Messages are appended to `out`, each after its length. This takes the first one off such bytes. False: it
 * is not all there. */
bool repair_take_message(struct slice *bytes, struct slice *message);

/* ---- the source ---- */

struct repair_source;

/* A partition can have any number of them. NULL: no memory. */
struct repair_source *repair_source_create(struct repair_tree *tree);
/* Adds the vector of partition/compaction/confirmed.h to its summaries, for the node ID `receiver`. */
void repair_source_send_confirmed(struct repair_source *source, unsigned receiver);
void repair_source_destroy(struct repair_source *source);
enum repair_status repair_source_receive(struct repair_source *source, struct slice message,
                                         struct buffer *out);
enum repair_status repair_source_step(struct repair_source *source, unsigned work, struct buffer *out);
const char *repair_source_error(const struct repair_source *source); /* NULL unless it has failed */

/* ---- the receiver ---- */

/* Where keys wait for the summary. It is empty at first, is read mostly in order, and is the caller's to
 * delete. False: an error. */
struct repair_spool {
    bool (*append)(void *context, const void *bytes, size_t len);
    bool (*flush)(void *context); /* after the last append; reads should not fail from then on */
    bool (*read)(void *context, uint64_t offset, void *bytes, size_t len); /* fails on damage, too */
    void *context;
};

/* These bytes of the spool are not read again. */
typedef void repair_spool_release(void *context, uint64_t offset, size_t len);

/* The source's aliases, as for crdt_localize(). They may grow from one message to the next. */
struct repair_aliases {
    const struct origins *origins;
    const uint16_t *local;
    uint32_t last;
};

/* What the caller must keep away from the partition until its next call. */
enum repair_hold {
    REPAIR_HOLD_STREAMS, /* other nodes' changes */
    REPAIR_HOLD_WRITES,  /* all changes, also expiry, eviction and compaction; sources must go on (R3) */
    REPAIR_HOLD_ALL,     /* any use, also by a source: the join is under way */
    REPAIR_HOLD_NOTHING, /* the exchange has ended */
};

struct repair_counts {
    uint64_t keys_received, keys_joined;
    unsigned rounds;
};

struct repair_receiver;

/* A partition has one at a time. It speaks first. NULL: no memory. */
struct repair_receiver *repair_receiver_create(struct repair_tree *tree, const struct repair_spool *spool);
/* Not during REPAIR_HOLD_ALL, unless the partition is destroyed too: a join that has begun needs no more
 * messages, and is stepped to its end. */
void repair_receiver_destroy(struct repair_receiver *receiver);
enum repair_status repair_receiver_receive(struct repair_receiver *receiver, struct slice message,
                                           const struct repair_aliases *aliases, struct buffer *out);
enum repair_status repair_receiver_step(struct repair_receiver *receiver, unsigned work, struct buffer *out);

/* Has the join release what it is done with, with the spool's context. */
void repair_receiver_release_with(struct repair_receiver *receiver, repair_spool_release *release);
void repair_receiver_expect_old_source(struct repair_receiver *receiver); /* of 0.5.0; before any step */
/* Has it stop at REPAIR_STAGED, with the source done and the partition unchanged. It still holds streams. */
void repair_receiver_stop_before_join(struct repair_receiver *receiver);
/* The same, but the source is not done before the join, so the receiver can be refreshed. It then needs no
 * answer for late keys (R3): where eviction leaves a doubt about one, that key counts as behind. */
void repair_receiver_stay_open(struct repair_receiver *receiver);
/* From REPAIR_STAGED: gets what has changed on either side since the last summary, and stops again. */
void repair_receiver_refresh(struct repair_receiver *receiver);
/* These three need REPAIR_STAGED. The vector is valid until the next call that takes `out`. */
struct slice repair_receiver_source_seen(const struct repair_receiver *receiver);
/* False: there are late keys that it would have to fetch (R3), so the exchange has to be made again. */
bool repair_receiver_can_join(const struct repair_receiver *receiver);
enum repair_status repair_receiver_resume(struct repair_receiver *receiver, struct buffer *out);

enum repair_hold repair_receiver_hold(const struct repair_receiver *receiver);
struct repair_counts repair_receiver_counts(const struct repair_receiver *receiver);
const char *repair_receiver_error(const struct repair_receiver *receiver); /* NULL unless it has failed */

#endif
