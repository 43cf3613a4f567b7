/* Reading the home keys from a member's snapshot and WAL, where they are dotted records of HOME_PARTITION.
 *
 * Each reader goes through all these records, and applies those of its own partitions. A member has siblings
 * for them. Any other reader has no home, and *folds* them: it collects them in a private store, and in the
 * end makes them ordinary keys.
 *
 * A copy replaces a whole state in one step, although it takes many records. Such a *switch* begins with
 * HOME_CLEAR, or with an entry without a mark if the other keys stay, and ends with the next entry. A WAL
 * that ends in between has to yield the earlier state. A reader that knows where the files' last entry is
 * applies or skips a switch at once. Any other keeps its records until the switch ends or `end` is set, so it
 * should pause if it can learn `end` later.
 *
 * One thread, which holds the partitions. Tests: test/unit/persist/home_replay_test.c,
 * test/blackbox/home/home_storage_test.py. */
#ifndef WEFT_PERSIST_WAL_HOME_REPLAY_H
#define WEFT_PERSIST_WAL_HOME_REPLAY_H

#include "record/dotted.h"
#include "store/home.h"
#include "store/replay/subset.h"

enum home_switch {
    HOME_NO_SWITCH,
    HOME_SWITCH_IS_SKIPPED,
    HOME_SWITCH_KEEPS_SOME, /* these two keep its records: of a patch, or of a copy */
    HOME_SWITCH_KEEPS_ALL,
};

/* What a reader finds that loads no home keys. */
struct home_survey {
    bool has_records;
    struct home_mark mark; /* of the last entry that has one */
    uint64_t sequence;     /* of that entry's record */
};

/* All zeros: a member reads them into its keyspace, and any other reader folds them. */
struct home_replay {
    struct home_store *store;   /* the caller's, or the private one once there is a record */
    struct home_survey *survey; /* not NULL: it only fills in this and `load` */
    struct bitmap256 skipped;   /* siblings that it leaves alone */
    bool is_private, is_skipped;
    bool wants_only_keys; /* an earlier reader has loaded the mark and the settings */
    struct home_end {
        bool is_known;
        uint64_t sequence; /* of the last entry with a mark in the WAL's segments; 0: they have none */
    } end;
    bool has_mark; /* the keys are a whole state */
    enum home_switch switching;
    struct buffer switched;
    struct load_record load;
};

/* The reader's ordinary partitions. */
struct home_replay_place {
    struct partition *const *partitions;
    unsigned first, end;
    const struct slab_memory *memory;
    bool folds;
    struct key_subset subset;
};

static inline bool dotted_op_is_of_home(enum dotted_op op)
{
    return op >= DOTTED_HOME_ENTRY && op <= DOTTED_HOME_CLEAR;
}

static inline bool home_replay_keeps_records(const struct home_replay *replay)
{
    return replay->switching == HOME_SWITCH_KEEPS_SOME || replay->switching == HOME_SWITCH_KEEPS_ALL;
}

/* The search for the files' last entry in one segment of the WAL. Begin with the last segment, give it the
 * records of each block, and go on to the one before for as long as that is needed. */
struct home_scan {
    struct home_end *end;
    bool has_home_records, has_others;
};
void home_scan_records(struct home_scan *scan, struct slice records);
bool home_scan_needs_earlier(const struct home_scan *scan);

enum apply_result home_replay_apply(struct home_replay *replay, const struct home_replay_place *place,
                                    const struct dotted_record *record);
/* Of a private store. A home key replaces an ordinary one of its name. False: no memory. */
bool home_replay_fold(struct home_replay *replay, const struct home_replay_place *place);
uint64_t home_replay_count_keys(const struct home_replay *replay); /* of a private store */
void home_replay_free(struct home_replay *replay);

#endif
