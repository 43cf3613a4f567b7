/* returns: what a node changed while its cluster had gone on without it, or before it was killed. It is
 * kept aside before the partition is copied anew, and made once more behind the copy, as changes of now.
 *
 *   index, or log ──▶ recalled (recall.h) ── with their values ──▶ kept ── what the copy lacks ──▶ changes
 *
 *   SET, DEL, edits of text       the key as it was here, unless the others have changed it later
 *   a list, a collection that was stored whole
 *                                 the same, unless the others have changed it at all. Then what follows:
 *   fields and members            each as it was here, or removed, unless the others have changed it later
 *   increments, pushes, entries of streams and what groups did with them, PFADDs
 *                                 are added to what the others have: all count
 *   the deadline                  unless the others have set one later
 *
 * "Later" is known as long as the others remember when keys were changed (member.h: LOST). If they have
 * forgotten that, only what is added returns.
 *
 * Threading: the partition's holder. Tests: test/blackbox/cluster_test.py, the simulator. */
#ifndef WEFT_STORE_RETURNS_H
#define WEFT_STORE_RETURNS_H

#include "store/recall.h"

/* All zeros: there is nothing. */
struct returns {
    struct reply recalled; /* from the log */
    struct reply kept;     /* of one life or several */
    size_t done;           /* bytes of it */
    size_t covers;         /* where the last key or element is that has returned whole, + 1 */
    uint64_t began;        /* the node's last stamp before the first one was made */
    uint64_t made;         /* what is not later than this stamp may have returned already */
    struct returns_origin {
        uint64_t
            logged; /* they have come through a start, and this was the node's last stamp in the log; 0: no */
        bool are_forgotten; /* the others do not know any more when they have changed a key */
    } __attribute__((packed)) origin;
};

/* Before the first piece of a copy replaces the values: keeps what was recalled and what the index has.
 * False: no memory, and nothing is kept. */
bool returns_keep(struct returns *returns, struct merge *merge);
/* The same for all keys of a server that was alone so far: those that the cluster lacks return. */
bool returns_keep_all(struct returns *returns, const struct merge *merge);
/* The next change to be made; the copy is complete. False: there is none any more, and nothing is kept.
 * *outdated counts keys and elements that stay as the others have them. */
bool returns_next(struct returns *returns, struct merge *merge, struct record *record, uint64_t *outdated);
void returns_free(struct returns *returns);
static inline bool returns_any(const struct returns *returns)
{
    return reply_len(&returns->kept) || reply_len(&returns->recalled);
}

#endif
