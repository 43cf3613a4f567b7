/* What the clients of a cluster can tell by themselves, without dots or vectors.
 *
 *  - Increments that nothing takes back (FAMILY_COUNT) add up to what clients were told.
 *  - So does the tally, where each increment is a digit of its own. That holds all the time: no node that serves
 *    has one twice, or lacks one that its process has made or shown.
 *  - With `consistency causal` nobody has seen an effect without its cause, or half a transaction (FAMILY_CAUSE).
 *
 * Findings count as those of the oracle `peers`. */
#ifndef WEFT_SIM_ORACLE_COUNTS_H
#define WEFT_SIM_ORACLE_COUNTS_H

#include "sim/plan/plan.h"

struct client;
struct process;
struct run;

#define NOTCHES_MAX       31 /* digits of two bits */
#define COUNTS_TALLY      "{bits}tally"
#define COUNTS_TALLY_COPY "{effect}tally" /* in another partition */
#define COUNTS_COPY_TALLY "COPY " COUNTS_TALLY " " COUNTS_TALLY_COPY " REPLACE"

struct notches {
    struct notch {
        const struct link *link;
        const struct op *op;
    } notches[NOTCHES_MAX];
    int notch_count;
    uint64_t tallied[PLAN_NODES_MAX]; /* the sequence of its partition, when it was last looked at */
    struct shown_notches {
        int64_t digits;
        uint32_t life; /* of the process that has shown them */
    } shown[PLAN_NODES_MAX];
    struct unordered_span {
        int64_t first_us, last_us;
    } unordered[PLAN_NODES_MAX]; /* reads of the causes while the node lacked a write from before a broken repair */
};

unsigned counts_tally_partition(void);
bool counts_notch(struct client *client);     /* increments the tally. False: it cannot now */
void counts_look_at(struct process *process); /* after each turn of its cluster thread */
/* For a causal node, after a client has said COUNTS_COPY_TALLY on another. False: it does not show the copy yet. */
bool counts_check_copy(struct process *process);
void counts_executed(struct process *process, const struct slice *argv, int argc);
void counts_check_sums(struct run *run);
void counts_check_causes(struct run *run);

#endif
