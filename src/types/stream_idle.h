/* stream_idle: pending entries in the order in which XREADGROUP CLAIM takes them: released ones as they were
 * released, then the others by delivery time and ID. There is no index for that order, which would cost
 * memory in every group, so a search reads the whole tree. A group's `earliest_ms` spares most searches that
 * would find nothing. Pure. Tests: test/blackbox/commands/stream_newer_test.py. */
#ifndef WEFT_TYPES_STREAM_IDLE_H
#define WEFT_TYPES_STREAM_IDLE_H

#include "types/stream_group.h"

struct stream_idle {
    struct stream_id id;
    int64_t delivered_ms;
    bool is_released;
};

struct stream_idle_search {
    int64_t until_ms;                      /* delivered no later than this, by stream_pending_time() */
    const struct stream_consumer *ignored; /* or NULL */
    bool takes_deleted;                    /* also IDs that the stream has no entry for */
    size_t most;
    struct stream_idle *found; /* room for twice `most`, or for all of the tree */
    int64_t next_ms;           /* result: no later than the first delivery after `until_ms`, or INT64_MAX */
    int64_t earliest_ms;       /* result: the earliest delivery of all, or INT64_MAX */
};

/* Puts the first ones into search->found, and returns their number. `tree`: of a group or a consumer. */
size_t stream_find_idle(const struct value *stream, const struct zset_tree *tree,
                        struct stream_idle_search *search);
/* The same among all pending entries of a group, whose `earliest_ms` it consults and raises. */
size_t stream_group_find_idle(const struct value *stream, struct stream_group *group,
                              struct stream_idle_search *search);

#endif
