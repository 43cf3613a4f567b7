/* At the home: for how long each follower has lacked an entry of the log.
 *
 * Entries carry no time, so the home samples its newest index. When the samples fill their array, every
 * second one goes. An entry counts as old as the first sample that includes it, so a lag is never overstated.
 *
 * Pure. Tests: test/unit/cluster/home_lag_test.c. */
#ifndef WEFT_CLUSTER_HOME_LAG_H
#define WEFT_CLUSTER_HOME_LAG_H

#include <stdint.h>

#define HOME_LAG_SAMPLES 128

/* All zeros at the start of a term. */
struct home_lag {
    unsigned count;
    int64_t gap_us; /* between two samples, at least */
    struct home_lag_sample {
        uint64_t index;
        int64_t at_us;
    } samples[HOME_LAG_SAMPLES];
};

/* `everywhere`: all followers have the entries up to that index. */
void home_lag_sample(struct home_lag *lag, uint64_t newest, uint64_t everywhere, int64_t now_us);
/* Of a follower that has the entries up to `index`. */
int64_t home_lag_us(const struct home_lag *lag, uint64_t index, int64_t now_us);

#endif
