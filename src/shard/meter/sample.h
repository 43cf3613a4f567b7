/* sample: what each shard hands in once a second, unasked, for the telemetry actor; and the sum of these.
 *
 * A shard's cron comes at each whole second of the monotonic clock, copies the counters into a letter, and
 * goes on. It takes no partition, and walks nothing: clients were counted when cron looked after them, and
 * partitions are read by the actor, from outside. Of the commands' histograms only SAMPLE_TIMES_MAX that have
 * changed go along; the others follow in the next seconds.
 *
 * Invariants
 *  A1 Totals do not fall or count twice when shards go: shard 0 hands in a sample as soon as it has taken
 *     over their counters, with all histograms, and with that one their last samples are dropped.
 *  A2 At most SAMPLES_WAITING_MAX wait. Beyond that, and without memory, a second is left out: counters are
 *     totals, so nothing is lost.
 *
 * Tests: test/blackbox/telemetry/metrics_test.py, sim/oracle/metrics.h. */
#ifndef WEFT_SHARD_METER_SAMPLE_H
#define WEFT_SHARD_METER_SAMPLE_H

#include "shard/meter/report.h"

#define SAMPLE_US           1000000
#define SAMPLE_TIMES_MAX    24
#define SAMPLES_WAITING_MAX (2 * SHARDS_MAX)

enum sample_kind {
    SAMPLE_COUNTERS, /* for sample_sum_take() */
};

/* Where they arrive: node->samples. Its letters are malloc'ed, and the actor's. */
struct sample_door {
    struct inbox inbox;
    _Atomic uint32_t waiting;                      /* of SAMPLE_COUNTERS */
    struct io *io;                                 /* the actor's */
    struct scatter *_Atomic questions[SHARDS_MAX]; /* one of each shard, for scatter_conclude_all() */
    _Atomic bool wakes; /* the actor is about to wake a shard: none is destroyed meanwhile */
};

/* ---- shards, while there is node->samples ---- */
void sample_post(struct shard *shard, uint32_t times_max); /* SAMPLE_TIMES_MAX, or more */

/* ---- the actor ---- */
struct sample_sum;

struct sample_sum *sample_sum_create(struct node *node, const struct config *config); /* NULL: no memory */
void sample_sum_destroy(struct sample_sum *sum);                                      /* NULL is fine */
/* Takes the letter over. `config` becomes the shards' if that has changed. */
void sample_sum_take(struct sample_sum *sum, struct letter *letter, struct config *config);

/* All that was handed in last, and the partitions as they are now. Good until the next call. */
struct sample_total {
    /* As with REPORT_COMMANDS and REPORT_ERRORS, but keys that are watched or waited for are not counted. */
    const struct report *report;
    const struct histogram *latency; /* of all commands, ns */
    int64_t oldest_us;               /* monotonic: when the oldest sample in it was made */
};
/* False: shard 0 has handed in nothing yet. */
bool sample_sum_total(struct sample_sum *sum, struct sample_total *total);

#endif
