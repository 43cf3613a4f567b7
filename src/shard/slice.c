/* See slice.h. Test: test/unit/server/service_test.c. */
#include "shard/slice.h"

#include "shard/internal.h"

int64_t shard_replication_slice_us(const struct shard *shard, int64_t blocked_since_us)
{
    const int64_t commands_us =
        shard->span.start_us - (blocked_since_us ? blocked_since_us : shard->turn_start_us);
    if (commands_us < REPLICATION_SLICE_MIN_US) return REPLICATION_SLICE_MIN_US;
    return commands_us < REPLICATION_SLICE_MAX_US ? commands_us : REPLICATION_SLICE_MAX_US;
}
