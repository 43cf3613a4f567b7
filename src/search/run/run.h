/* One run of a query. It takes many short steps, and yet answers as of one moment.
 *
 *     STATISTICS ─▶ COLLECT ─▶ run_settle() ─┬─▶ SORT ─▶ FEED ─▶ PIPELINE ─▶ DONE
 *                                   MERGE ───┘     └── FT.SEARCH ─────────────┘
 *
 * The first two stages *visit* each partition, with only that one held. A later visit examines only the
 * documents that are newer than the last one (part.h). When all partitions are visited while all are held,
 * the run is *settled*: the hits that are not stale are the answer of that moment.
 *
 * Invariants
 *  R1 Each document that matches, with a version up to its partition's `seen`, has been offered to the hits.
 *  R2 No hit leaves before the run is settled, except for a better one. So if enough are not stale, they are
 *     the best. Otherwise the run begins again, and keeps more.
 *  R3 Only the statistics for scores are not of that moment. They are taken once, at the start.
 *
 * A run on the client's node may instead MERGE the parts of several holders (exchange.h).
 * Tests: test/blackbox/search/. */
#ifndef WEFT_SEARCH_RUN_RUN_H
#define WEFT_SEARCH_RUN_RUN_H

#include "search/run/columns.h"

enum run_stage {
    RUN_STATISTICS,
    RUN_COLLECT,
    RUN_MERGE,
    RUN_SORT,
    RUN_FEED,
    RUN_PIPELINE,
    RUN_DONE,
    RUN_FAILED
};

/* How far one partition has been examined. */
struct visit {
    uint64_t seen;   /* version */
    uint64_t target; /* `seen` after the pass that is under way; 0: none is */
    uint32_t next_segment, set_count;
    struct docs **sets; /* by segment: the documents that match, if they have to be counted; some are NULL */
    uint64_t matches;
    uint64_t pruned; /* the upkeep_version() at which nothing could match; 0: none is known */
};

struct run_totals {
    uint64_t matches;
    uint64_t documents, failures, terms, bytes; /* for FT.INFO */
    uint64_t unbuilt_parts, stalled_nodes;
};

struct run {
    uint8_t stage;
    bool is_part;    /* its result goes to another node */
    bool is_stalled; /* there is no room to build the index */
    bool is_merged, has_revisited;
    struct definition *index;
    struct search_arena arena;
    struct search_error error;
    struct search_request request;
    struct matcher matcher;
    struct hits hits;
    size_t wanted;        /* hits */
    struct visit *visits; /* by partition index */
    unsigned visit_count;
    double *scores; /* of a segment */
    struct buffer values;
    struct run_totals totals;
    struct slice parts, part_hits; /* RUN_MERGE: what is left of all replies, and of one */
    size_t fed;                    /* hits that the pipeline has got */
};

/* `argv` begins after the index's name, and is copied. NULL: no memory. The run may have failed at once. */
struct run *run_create(struct definition *index, enum request_verb verb, const struct slice *argv,
                       size_t argc, size_t memory_limit);
void run_destroy(struct run *run);
/* For a lack of memory, unless it has an error. Returns false. */
bool run_give_up(struct run *run);

/* ---- collect.c ---- */

/* With all partitions held. Visits need an index that has the matcher's `text_fields`. */
void run_begin(struct run *run, struct partition *const *partitions, struct index_tools *tools);
/* UPKEEP_DONE: the stage has seen the partition as it is now. UPKEEP_NO_MEMORY: the run has failed. */
enum upkeep_result run_visit(struct run *run, struct partition *partition, struct upkeep_step *step);
/* After all partitions were visited in RUN_STATISTICS. */
void run_end_statistics(struct run *run);
/* `covered` says by index which partitions count. Each has just been visited, and all are held. The stage
 * stays RUN_COLLECT if the run has to begin again. */
void run_settle(struct run *run, struct partition *const *partitions, const bool *covered);
/* Makes the matcher's segment that of a hit. The partitions have been held since run_settle(). */
void run_enter(struct run *run, struct partition *const *partitions, const struct hit *hit,
               struct upkeep_step *step);

/* ---- prune.c ---- */

/* Sets `pruned` in the visits of partitions that lack a term which every match has. All are held. */
void run_prune(struct run *run, struct partition *const *partitions);

/* ---- run.c ---- */

/* Works on the stages from RUN_MERGE on, which need no partition, until the work is used up. */
void run_finish_some(struct run *run, int64_t *work);

#endif
