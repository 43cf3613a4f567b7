/* The cluster's time: what more than half of its nodes' wall clocks say.
 *
 * Stamps never go back, so whoever gives one of the future takes everybody there, and keys die early. So a
 * node goes by its own wall clock only while that is near the cluster's time (cluster_time_us()).
 *
 * A clock is known by its *zero*: what it showed when this node's monotonic clock began. That changes only
 * when the clock is set, or drifts. Links tell it each second, and as nobody knows how long that was on its
 * way, it is a range as wide as the round trip: a slow link says little, and nothing wrong.
 *
 *  C1 The cluster's time runs with the monotonic clock. It is moved only as far as more than half of all
 *     clocks are certainly ahead of it, or behind. Who is silent is for leaving it: a node that is cut off,
 *     or one of two, moves nothing.
 *  C2 A node that starts takes the time of the cluster that it finds, before it gives any stamp.
 *
 * Tests: sim/oracle/clocks.h, test/blackbox/links_test.py. */
#include "cluster/internal.h"

#define HEARD_US    5000000 /* so long a reading counts */
#define LOOK_US     100000
#define READING_MAX (INT64_C(1) << 58) /* of each number: sums of some do not overflow */

/* MESSAGE_CLOCK. */
struct reading {
    int64_t now_us;             /* monotonic, */
    int64_t yours_us;           /* when the reader's was at least this */
    int64_t wall_us, agreed_us; /* zeros */
    uint8_t has_cluster;
} __attribute__((packed));

static int64_t nearest(int64_t us, int64_t least_us, int64_t most_us)
{
    return us < least_us ? least_us : us > most_us ? most_us : us;
}

static void read_own(struct cluster *c)
{
    int64_t before_us = io_monotonic_us(c->io), wall_us = io_realtime_us(c->io);
    c->clocks[c->node] =
        (struct cluster_clock){wall_us - io_monotonic_us(c->io), wall_us - before_us, c->now_us + HEARD_US};
}

void clock_begin(struct cluster *c)
{
    read_own(c);
    atomic_store(&c->zero_us, c->clocks[c->node].least_us);
}

void clock_tell(struct cluster_link *link)
{
    const struct cluster *c = link->cluster;
    const struct reading reading = {.now_us = c->now_us,
                                    .yours_us = link->has_reading ? c->now_us + link->ahead_us : 0,
                                    .wall_us = c->clocks[c->node].least_us,
                                    .agreed_us = atomic_load(&c->zero_us),
                                    .has_cluster = atomic_load(&c->id) != 0};
    size_t begun = link_begin(link, MESSAGE_CLOCK);
    reply_raw(&link->out, &reading, sizeof reading);
    link_end(link, begun);
}

static bool is_time(int64_t us)
{
    return us > -READING_MAX && us < READING_MAX;
}

bool clock_take(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    struct reading reading;
    if (len != sizeof reading) return false;
    memcpy(&reading, body, sizeof reading);
    if (!is_time(reading.now_us) || !is_time(reading.wall_us) || !is_time(reading.agreed_us)) return false;
    int64_t trip_us = c->now_us - nearest(reading.yours_us, link->proved_us, c->now_us);
    if (!link->has_reading || trip_us < link->trip_us) link->trip_us = trip_us;
    link->has_reading = true;
    link->ahead_us = reading.now_us - c->now_us;
    int64_t wall_us = reading.wall_us + link->ahead_us, agreed_us = reading.agreed_us + link->ahead_us;
    c->clocks[link->node] = (struct cluster_clock){wall_us, wall_us + trip_us, c->now_us + HEARD_US};
    c->compared_us = 0;
    if (c->life == CLUSTER_SEEKS && reading.has_cluster && !MUTANT(starts_by_own_clock)) /* C2 */
        atomic_store(&c->zero_us, nearest(atomic_load(&c->zero_us), agreed_us, agreed_us + trip_us));
    return true;
}

/* How far this node's clock is certainly ahead of one with that zero; negative: behind. */
static int64_t lead_us(const struct cluster *c, unsigned node, int64_t zero_us)
{
    const struct cluster_clock *clock = &c->clocks[node];
    return c->now_us < clock->until_us ? nearest(zero_us, clock->least_us, clock->most_us) - zero_us : 0;
}

/* So many clocks move the time. One alone does only where there never was another. */
static unsigned majority(const struct cluster *c)
{
    unsigned nodes = 0, gone = 0;
    for (unsigned node = 1; node < MEMBER_NODES; node++) {
        uint16_t last = member_last_life(&c->members, node);
        bool is_member = last && c->members.of[last].state != MEMBER_GONE;
        if (is_member || c->now_us < c->clocks[node].until_us)
            nodes++;
        else
            gone += last != 0;
    }
    return nodes == 1 && gone ? 2 : nodes / 2 + 1;
}

/* C1: the longest step that a majority is for. */
static int64_t agreed_step_us(const struct cluster *c, int64_t zero_us)
{
    unsigned needed = MUTANT(one_clock_leads) ? 1 : majority(c);
    int64_t step_us = 0;
    for (unsigned node = 1; node < MEMBER_NODES; node++) {
        int64_t wanted_us = lead_us(c, node, zero_us);
        unsigned count = 0;
        if (llabs(wanted_us) <= llabs(step_us)) continue;
        for (unsigned other = 1; other < MEMBER_NODES; other++) {
            int64_t its_us = lead_us(c, other, zero_us);
            count += wanted_us > 0 ? its_us >= wanted_us : its_us <= wanted_us;
        }
        if (count >= needed) step_us = wanted_us;
    }
    return step_us;
}

void clock_step(struct cluster *c)
{
    if (c->compared_us && c->now_us < c->compared_us + LOOK_US) return;
    c->compared_us = c->now_us;
    read_own(c);
    int64_t zero_us = atomic_load(&c->zero_us);
    if (!MUTANT(clocks_move_nothing)) zero_us += agreed_step_us(c, zero_us);
    atomic_store(&c->zero_us, zero_us);
    for (unsigned node = 1; node < MEMBER_NODES; node++) {
        int64_t skew_us = lead_us(c, node, zero_us);
        atomic_store_explicit(&c->skews_ms[node], skew_us / 1000, memory_order_relaxed);
        if (llabs(skew_us) > c->skew_max_us && c->life != CLUSTER_SEEKS)
            cluster_complain(
                c,
                "The clock of node %u is %s the cluster's time by more than cluster-max-skew-ms, "
                "and is not used. Run NTP on all nodes",
                node, skew_us > 0 ? "ahead of" : "behind");
    }
}
