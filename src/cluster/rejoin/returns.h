/* returns: what a node changed while its cluster had gone on without it, or before it was killed. It is
 * kept aside before the partition is copied anew, and made once more behind the copy, as changes of now.
 * These lead to what merging (merge.h) would have made of the old ones:
 *
 *   index, or log ──▶ recalled (recall.h) ── with their values ──▶ kept ── what the copy lacks ──▶ changes
 *
 *   SET, DEL, a value that was stored whole
 *                          the key as it was here, unless the others have written it later; then once more
 *                          what they had done to it unseen. FLUSHDB is DEL of every key
 *   fields and members     each as it was here, or removed, in the same way
 *   increments, edits of text, pushes, entries of streams and what groups did
 *                          on top of what the others have. Increments of others in a value that returns are
 *                          taken out if the cluster lacks them: they return by themselves
 *   pops and the like      of a list goes what was seen here and is gone. One that was cleared or edited
 *                          inside returns whole if the others have not changed it; else so, and by pushes
 *   the deadline           unless the others have set one later
 *
 * "Later" and "unseen" are known as long as the others remember when keys were changed (member.h: LOST). If
 * they have forgotten that, only what is added returns.
 *
 * A partition returns as one unit. Its changes claim to have seen the old ones, and who puts them in has
 * heard of those from then on: so nothing returns twice, whoever is killed when. If a cluster is split, the
 * part that goes on may have the old ones and not the new: these do not return then.
 *
 * Threading: the partition's holder. Tests: test/blackbox/cluster_test.py and restart_test.py, the
 * simulator. */
#ifndef WEFT_CLUSTER_REJOIN_RETURNS_H
#define WEFT_CLUSTER_REJOIN_RETURNS_H

#include "cluster/rejoin/recall.h"

#define RETURNS_FOREIGN UINT64_MAX /* as a stamp: from before there was a cluster */

/* All zeros: there is nothing. */
struct returns {
    struct reply recalled; /* from the log */
    /* For each life a RECORD_HEARD with all that it had seen, its FLUSHes, then key by key: the whole value
     * (its last argument is the type), what lies on top of a string, element by element, the rest. */
    struct reply kept;
    struct slice known; /* while they are made: the vector as it was before */
    struct returned {   /* the changes that the last return has made, as long as the process lives */
        uint64_t after, last;
        uint64_t cause; /* the oldest of those that they stand for */
    } made;
    bool are_forgotten; /* the others do not know any more when they have changed a key */
    bool is_remembered; /* `recalled` is of a founder: the cluster has it, for as long as that lives */
};

/* Before the first piece of a copy replaces the values: keeps what was recalled and what the index has.
 * False: no memory, and nothing is kept. */
bool returns_keep(struct returns *returns, struct merge *merge);
/* The same for all keys of a server that was alone so far: those that the cluster lacks return. */
bool returns_keep_all(struct returns *returns, const struct merge *merge);
/* Does the copy, which is complete, lack any of them? */
bool returns_are_news(const struct returns *returns, const struct merge *merge);

struct returns_maker {
    void *context;
    bool (*make)(void *context, const struct record *change); /* false: it cannot be made */
    bool (*is_closed)(void *context, uint16_t replica); /* none of its changes arrives anywhere any more */
    uint64_t made, outdated; /* counted up; outdated: keys and elements that stay as the others have them */
};
/* Makes them all; nothing is kept then. */
void returns_make(struct returns *returns, struct merge *merge, struct returns_maker *maker);

void returns_free(struct returns *returns);
static inline bool returns_any(const struct returns *returns)
{
    return reply_len(&returns->kept) || (reply_len(&returns->recalled) && !returns->is_remembered);
}

#endif
