/* See pace.h. */
#include "cluster/link/pace.h"

#include "cluster/link/channels.h"

#define PERIOD_US 500000
#define PIECE_US  100000

void pace_begin_send(struct link_pace *pace, int64_t now_us, size_t bytes)
{
    if (!pace->bytes) pace->period_began_us = now_us;
    pace->send_began_us = now_us;
    pace->bytes += bytes;
}

unsigned pace_end_send(struct link_pace *pace, int64_t now_us, unsigned halvings)
{
    const int64_t period_us = now_us - pace->period_began_us;
    pace->busy_us += now_us - pace->send_began_us;
    if (period_us < PERIOD_US) return halvings;
    const uint64_t piece_bytes = pace->bytes * PIECE_US / (uint64_t)period_us;
    const bool is_saturated = 4 * pace->busy_us > 3 * period_us;
    unsigned fitting = 0;
    while (fitting < PACE_HALVINGS_MAX && LINK_PIECE_BYTES >> fitting > piece_bytes) fitting++;
    *pace = (struct link_pace){0};
    /* A link with little to send shows only the least that it can carry. */
    return is_saturated || fitting < halvings ? fitting : halvings;
}
