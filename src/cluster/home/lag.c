/* See lag.h. */
#include "cluster/home/lag.h"

#include <string.h>

static void thin_out(struct home_lag *lag)
{
    lag->count /= 2;
    for (size_t i = 1; i < lag->count; i++) lag->samples[i] = lag->samples[2 * i];
    lag->gap_us = (lag->samples[lag->count - 1].at_us - lag->samples[0].at_us) / lag->count;
}

void home_lag_sample(struct home_lag *lag, uint64_t newest, uint64_t everywhere, int64_t now_us)
{
    unsigned passed = 0;
    while (passed < lag->count && lag->samples[passed].index <= everywhere) passed++;
    lag->count -= passed;
    memmove(lag->samples, lag->samples + passed, lag->count * sizeof *lag->samples);
    if (lag->count == HOME_LAG_SAMPLES) thin_out(lag);
    if (lag->count < HOME_LAG_SAMPLES / 4) lag->gap_us = 0;
    const struct home_lag_sample *last = lag->count ? &lag->samples[lag->count - 1] : NULL;
    if (last ? newest > last->index && now_us >= last->at_us + lag->gap_us : newest > everywhere)
        lag->samples[lag->count++] = (struct home_lag_sample){newest, now_us};
}

int64_t home_lag_us(const struct home_lag *lag, uint64_t index, int64_t now_us)
{
    for (unsigned i = 0; i < lag->count; i++)
        if (lag->samples[i].index > index) return now_us - lag->samples[i].at_us;
    return 0;
}
