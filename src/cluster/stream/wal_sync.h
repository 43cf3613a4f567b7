/* WAITAOF across members: a node asks its peers what they have synced to their WALs.
 *
 *     the client's node                  a peer
 *     LINK_ASK_SYNC            ─▶        IDLE ── it has more than it last reported ──▶ COMMITTING
 *                                        COMMITTING ── every shard has ended its iteration ──▶ SYNCING
 *                              ◀─        SYNCING ── the WAL is durable: LINK_SYNCED ──▶ IDLE
 *
 * A link has at most one open question, which is repeated after each answer while clients wait. A peer
 * without a WAL never answers. One sync serves all links that have asked.
 *
 * A shard reports a change as applied before it commits it to the WAL, but in the same iteration. That is the
 * reason for COMMITTING.
 *
 * The cluster thread only. Tests: test/blackbox/persistence/waitaof_test.py. */
#ifndef WEFT_CLUSTER_STREAM_WAL_SYNC_H
#define WEFT_CLUSTER_STREAM_WAL_SYNC_H

#include <stdint.h>

/* What a node has of a peer's writes, and of the home keys. */
struct wal_sync_point {
    uint64_t position; /* complete, in that peer's frames */
    uint64_t home_term, home_index;
};

enum wal_sync_question { WAL_SYNC_NOT_ASKED, WAL_SYNC_ASKED, WAL_SYNC_COVERED /* by the sync under way */ };

struct wal_sync_link {
    bool has_asked; /* this node has, and awaits the answer */
    enum wal_sync_question question;
    bool has_answered;
    struct wal_sync_point point; /* of the sync that covers the question, or of the last answer */
};

#endif
