/* See slice.h. Test: test/unit/server/service_test.c. */
#include "shard/slice.h"

#include "shard/internal.h"

#define STALLED_RETRY_US 1000

int64_t shard_replication_slice_us(const struct shard *shard, int64_t blocked_since_us)
{
    const int64_t commands_us =
        shard->span.start_us - (blocked_since_us ? blocked_since_us : shard->turn_start_us);
    if (commands_us < REPLICATION_SLICE_MIN_US) return REPLICATION_SLICE_MIN_US;
    return commands_us < REPLICATION_SLICE_MAX_US ? commands_us : REPLICATION_SLICE_MAX_US;
}

bool shard_replication_waits(const struct shard *shard)
{
    return UNLIKELY(shard->merges_wait || shard->modes & SHARD_STALLS_REPLICATION);
}

int64_t shard_replication_retry_us(const struct shard *shard)
{
    return shard->modes & SHARD_STALLS_REPLICATION ? shard_monotonic_us(shard) + STALLED_RETRY_US
                                                   : SERVICE_AT_ONCE;
}
