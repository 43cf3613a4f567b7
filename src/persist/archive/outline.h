/* What an archived state says besides its keys: how far a LOAD had come, and how new its home keys are. From
 * the outlines of all shares follows whether they make up whole data.
 *
 * No I/O, and no memory for keys. One thread. Tests: test/blackbox/archive/archive_load_test.py. */
#ifndef WEFT_PERSIST_ARCHIVE_OUTLINE_H
#define WEFT_PERSIST_ARCHIVE_OUTLINE_H

#include "persist/wal/recover.h"

struct outline;

struct outline *outline_create(void);          /* NULL: no memory */
void outline_destroy(struct outline *outline); /* may be NULL */
/* Whole blocks of the snapshot, and then of its WAL. Returns NULL, or an error. */
const char *outline_play(struct outline *outline, bool is_snapshot, const uint8_t *blocks, size_t len);

/* Of the states so far. All zeros at first. */
struct outline_sum {
    unsigned states;
    uint64_t load_number; /* of the first */
    bool is_mixed;        /* some are from before a load, and others from after its beginning */
    bool is_in_load, is_home_in_load;
    struct home_survey home; /* of the newest home keys, */
    unsigned home_state;     /* which this state has */
};

/* `is_removed`: its node has left the cluster; such states come last. False: the state does not count,
 * because its node has left before a load. */
bool outline_add(struct outline_sum *sum, const struct outline *outline, bool is_removed);

#endif
