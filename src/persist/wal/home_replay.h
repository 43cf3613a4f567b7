/* Reading the home keys from a member's snapshot and WAL, where they are dotted records of HOME_PARTITION.
 *
 * A member reads them into its own store. Any other reader has no home, and *folds* them: it collects those
 * whose names belong to its partitions in a private store, and in the end makes them ordinary keys.
 *
 * A copy replaces a whole state in one step, although it takes many records. Such a *switch* begins with
 * HOME_CLEAR, or with an entry without a mark if the other keys stay, and ends with the next entry. Its
 * records are kept until then, so a WAL that ends in between yields the earlier state.
 *
 * One thread, which holds the partitions. Tests: test/blackbox/home/home_storage_test.py. */
#ifndef WEFT_PERSIST_WAL_HOME_REPLAY_H
#define WEFT_PERSIST_WAL_HOME_REPLAY_H

#include "base/bitmap.h"
#include "record/dotted.h"
#include "store/home.h"
#include "store/replay/apply.h"

/* All zeros: a member reads them into its keyspace, and any other reader folds them. */
struct home_replay {
    struct home_store *store; /* the caller's, or the private one once there is a record */
    bool is_private, is_skipped;
    struct bitmap256 wanted; /* the private store's partitions */
    enum { HOME_NO_SWITCH, HOME_SWITCHES_SOME, HOME_SWITCHES_ALL } switching;
    struct buffer switched; /* the records of that switch */
};

/* The reader's ordinary partitions. */
struct home_replay_place {
    struct partition *const *partitions;
    unsigned first, end;
    const struct slab_memory *memory;
    bool folds;
};

static inline bool dotted_op_is_of_home(enum dotted_op op)
{
    return op >= DOTTED_HOME_ENTRY && op <= DOTTED_HOME_CLEAR;
}

enum apply_result home_replay_apply(struct home_replay *replay, const struct home_replay_place *place,
                                    const struct dotted_record *record);
/* Of a private store. A home key replaces an ordinary one of its name. False: no memory. */
bool home_replay_fold(struct home_replay *replay, const struct home_replay_place *place);
void home_replay_free(struct home_replay *replay);

#endif
