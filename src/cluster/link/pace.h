/* How much a link may queue in front of its control messages. A bound in bytes that suits a fast network is
 * seconds on a slow one, and an election then never ends. So a link that is busy measures its rate, and
 * halves its pieces and the kernel's queue until a piece takes about a tenth of a second.
 *
 * Pure. Tests: test/unit/cluster/link_channels_test.c, sim/scenarios/home/saturated_link_elects.txt. */
#ifndef WEFT_CLUSTER_LINK_PACE_H
#define WEFT_CLUSTER_LINK_PACE_H

#include <stddef.h>
#include <stdint.h>

#define PACE_HALVINGS_MAX 3

/* All zeros at first. */
struct link_pace {
    int64_t period_began_us, send_began_us;
    int64_t busy_us; /* of this period */
    uint64_t bytes;
};

void pace_begin_send(struct link_pace *pace, int64_t now_us, size_t bytes);
/* Returns how often LINK_PIECE_BYTES should be halved from now on. */
unsigned pace_end_send(struct link_pace *pace, int64_t now_us, unsigned halvings);

#endif
