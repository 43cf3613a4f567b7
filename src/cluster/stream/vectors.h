/* A vector report: what one origin has seen in each partition. Origins number their reports in rounds.
 *
 *     report    alias u16 | round | base | clock | heard u64 | roster u64 | length of positions |
 *               positions | parts
 *     position  alias u16 | position
 *     part      partition u8 | rounds since it changed | 8 * is a patch + 2 * holding + has missing keys u8 |
 *               vector, with its length
 *
 * A message has only the parts that have changed after round `base`. A part may be a
 * *patch*, with only the dots that have changed. The vectors are read after the clock and
 * the positions, so a node that has seen all of them has these positions complete, and every change that the
 * origin has made before that time. The positions name each running origin that it knows, even at 0, and
 * those that have ended last (origins/retire.c). The oldest comes first.
 *
 * A report is immutable; only the cluster thread counts its references. Pure. Tests:
 * test/unit/cluster/cluster_frame_test.c. */
#ifndef WEFT_CLUSTER_STREAM_VECTORS_H
#define WEFT_CLUSTER_STREAM_VECTORS_H

#include "cluster/link/message.h"
#include "store/partition.h"

struct vector_part {
    uint64_t round; /* in which it changed last; 0: never */
    struct slice seen;
    bool has_missing;   /* crdt_has_missing() */
    uint8_t holding;    /* enum holding (placement/rules/holding.h) */
    bool is_patch;      /* in a draft: `seen` has only the dots that differ from the earlier report's */
    uint64_t news_base; /* not 0: `news` has the dots that differ from any round since this one */
    struct slice news;
};

struct vector_report {
    uint32_t references;
    uint16_t alias;
    uint64_t round;
    int64_t clock_ms; /* the origin's later commands see no earlier time */
    uint64_t heard;   /* the IDs of the nodes whose reports reach it */
    uint64_t roster;  /* see crdt/partition/crdt.h */
    struct slice positions;
    struct vector_part parts[PARTITION_COUNT];
    size_t bytes; /* of its positions and vectors */
    char data[];
};

/* A copy of `draft` that owns its slices, with one reference. `earlier` is of the same origin, and may be
 * NULL for a draft without patches. NULL: no memory. */
struct vector_report *vectors_create(const struct vector_report *draft, const struct vector_report *earlier);
struct vector_report *vectors_retain(struct vector_report *report);
void vectors_release(struct vector_report *report); /* may be NULL */

void vectors_write(const struct vector_report *report, uint64_t base, struct buffer *out);
/* Validates and localizes a message. The parts that it lacks have round 0. False: it is malformed. */
bool vectors_read(struct reader *reader, struct stream_names *names, struct vector_report *draft,
                  uint64_t *base);
/* Takes the parts that `draft` lacks from an earlier report. */
void vectors_complete(struct vector_report *draft, const struct vector_report *earlier);

bool vectors_list(const struct vector_report *report, uint16_t alias); /* among its positions */
uint64_t vectors_own_position(const struct vector_report *report);     /* that of its own origin */

/* For a list of positions, here or in a frame. False: that was all. */
static inline bool positions_next(struct reader *reader, uint16_t *alias, uint64_t *position)
{
    if (!reader_has_more(reader)) return false;
    *alias = read_alias(reader);
    *position = read_varint(reader);
    return !reader->failed;
}

static inline void positions_add(struct buffer *out, uint16_t alias, uint64_t position)
{
    write_alias(out, alias);
    write_varint(out, position);
}

#endif
