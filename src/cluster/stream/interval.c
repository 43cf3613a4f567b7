/* See interval.h. */
#include "cluster/stream/interval.h"

#define LIGHT_LOAD_PER_S 20000      /* entries; beyond that the interval grows in proportion */
#define FRAME_BYTES      (1U << 20) /* a frame of this size gains nothing from growing */
#define BACKLOG_FRAMES   16         /* so many must fit, or a short delay would end in a repair */

int64_t frame_interval_us(const struct frame_traffic *traffic, int64_t now_us, uint64_t backlog_bytes)
{
    if (now_us <= traffic->since_us || !traffic->bytes) return FRAME_INTERVAL_MIN_US;
    const uint64_t period_us = (uint64_t)(now_us - traffic->since_us);
    const uint64_t per_s = traffic->entries * 1000000 / period_us;
    const uint64_t share = backlog_bytes / BACKLOG_FRAMES;
    const uint64_t full_after_us = period_us * (share < FRAME_BYTES ? share : FRAME_BYTES) / traffic->bytes;
    uint64_t interval_us = FRAME_INTERVAL_MIN_US * per_s / LIGHT_LOAD_PER_S;
    if (interval_us > full_after_us) interval_us = full_after_us;
    if (interval_us > FRAME_INTERVAL_MAX_US) return FRAME_INTERVAL_MAX_US;
    return interval_us < FRAME_INTERVAL_MIN_US ? FRAME_INTERVAL_MIN_US : (int64_t)interval_us;
}
