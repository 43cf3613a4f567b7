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
 * Tests: sim/oracle/clocks.h, test/unit/cluster/cluster_clock_test.c, test/blackbox/cluster/links_test.py. */
#include "cluster/internal.h"

#define HEARD_US       5000000 /* so long a reading counts */
#define QUICK_READINGS 8       /* are answered at once */
#define LOOK_US        100000
#define READING_MAX    (INT64_C(1) << 58) /* of each number: sums of some do not overflow */

/* The range in which the zero of a node's wall clock lies. */
struct cluster_clock {
    int64_t least_us, most_us;
    int64_t until_us; /* monotonic: then it no longer counts */
};

struct clock_state {
    struct cluster_clock clocks[ORIGIN_NODES];
    int64_t compared_us; /* 0: there is a new reading */
    int64_t raised_us;
};

/* LINK_CLOCK. */
struct reading {
    int64_t now_us;             /* monotonic, */
    int64_t yours_us;           /* when the reader's was at least this */
    int64_t wall_us, agreed_us; /* zeros */
    uint8_t has_cluster;
} __attribute__((packed));

static void read_own(struct cluster_thread *t)
{
    int64_t before_us = io_monotonic_us(t->io), wall_us = io_realtime_us(t->io);
    t->clock->clocks[t->shared->node] =
        (struct cluster_clock){wall_us - io_monotonic_us(t->io), wall_us - before_us, t->now_us + HEARD_US};
}

static bool clock_begin(struct cluster_thread *t, const struct config *config)
{
    read_own(t);
    atomic_store(&t->shared->zero_us, t->clock->clocks[t->shared->node].least_us);
    return true;
}

void clock_tell(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    const struct reading reading = {.now_us = t->now_us,
                                    .yours_us = link->has_reading ? t->now_us + link->ahead_us : 0,
                                    .wall_us = t->clock->clocks[t->shared->node].least_us,
                                    .agreed_us = atomic_load(&t->shared->zero_us),
                                    .has_cluster = t->status->state == MEMBERSHIP_SERVING};
    size_t begun = link_message_begin(&link->out, LINK_CLOCK);
    buffer_append(&link->out, &reading, sizeof reading);
    link_message_end(&link->out, begun);
}

static bool is_time(int64_t us)
{
    return us > -READING_MAX && us < READING_MAX;
}

static void clock_take(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct reading reading;
    const struct slice body = read_rest(reader);
    reader_require(reader, body.len == sizeof reading);
    if (reader->failed) return;
    memcpy(&reading, body.ptr, sizeof reading);
    reader_require(reader, is_time(reading.now_us) && is_time(reading.wall_us) && is_time(reading.agreed_us));
    if (reader->failed) return;
    int64_t trip_us = t->now_us - clamp_i64(reading.yours_us, link->proved_us, t->now_us);
    if (!link->has_reading || trip_us < link->trip_us) link->trip_us = trip_us;
    link->has_reading = true;
    link->ahead_us = reading.now_us - t->now_us;
    /* The first round trip is often slow, and must not have a near link compressed for a second or more. */
    if (link->readings++ < QUICK_READINGS && link_compresses(link)) clock_tell(link);
    int64_t wall_us = reading.wall_us + link->ahead_us, agreed_us = reading.agreed_us + link->ahead_us;
    t->clock->clocks[link->log->node] =
        (struct cluster_clock){wall_us, wall_us + trip_us, t->now_us + HEARD_US};
    t->clock->compared_us = 0;
    if (t->status->state != MEMBERSHIP_SERVING && reading.has_cluster &&
        !MUTANT(starts_by_own_clock)) /* C2 */
        atomic_store(&t->shared->zero_us,
                     clamp_i64(atomic_load(&t->shared->zero_us), agreed_us, agreed_us + trip_us));
}

/* How far this node's clock is certainly ahead of one with that zero; negative: behind. */
static int64_t lead_us(const struct cluster_thread *t, unsigned node, int64_t zero_us)
{
    const struct cluster_clock *clock = &t->clock->clocks[node];
    return t->now_us < clock->until_us ? clamp_i64(zero_us, clock->least_us, clock->most_us) - zero_us : 0;
}

/* So many clocks move the time. One alone does only where there never was another. */
static unsigned majority(const struct cluster_thread *t)
{
    unsigned nodes = 0, gone = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (t->origins[node] || t->now_us < t->clock->clocks[node].until_us)
            nodes++;
        else
            gone += t->status->table.entries[node].version != 0;
    }
    return nodes == 1 && gone ? 2 : nodes / 2 + 1;
}

/* C1: the longest step that a majority is for. */
static int64_t agreed_step_us(const struct cluster_thread *t, int64_t zero_us)
{
    unsigned needed = MUTANT(one_clock_leads) ? 1 : majority(t);
    int64_t step_us = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        int64_t wanted_us = lead_us(t, node, zero_us);
        unsigned count = 0;
        if (llabs(wanted_us) <= llabs(step_us)) continue;
        for (unsigned other = 1; other < ORIGIN_NODES; other++) {
            int64_t its_us = lead_us(t, other, zero_us);
            count += wanted_us > 0 ? its_us >= wanted_us : its_us <= wanted_us;
        }
        if (count >= needed) step_us = wanted_us;
    }
    return step_us;
}

/* A clock that is set back does not make the floor stand: it goes on, a little slower than time, until the
 * clock has caught up. The monotonic clock is read after the wall clock: a pause of this thread that only
 * the wall clock had seen would count again at the next step, and put the floor into the future. */
static void raise_floor(struct cluster_thread *t)
{
    int64_t floor_ms = atomic_load(&t->shared->floor_ms);
    int64_t wall_us = io_realtime_us(t->io);
    int64_t now_us = io_monotonic_us(t->io);
    int64_t wall_ms = cluster_time_us(t->shared, wall_us, now_us) / 1000;
    int64_t passed_ms = (now_us - t->clock->raised_us) * 15 / 16000;
    t->clock->raised_us += passed_ms * 16000 / 15;
    if (floor_ms) floor_ms += passed_ms;
    atomic_store(&t->shared->floor_ms, wall_ms > floor_ms ? wall_ms : floor_ms);
}

int64_t clock_promise_ms(const struct cluster_thread *t)
{
    int64_t promise_ms = atomic_load(&t->shared->floor_ms);
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        int64_t since_ms = atomic_load(&t->shared->shards[i].since_ms);
        if (since_ms < promise_ms && !MUTANT(floor_without_turns)) promise_ms = since_ms;
    }
    return promise_ms;
}

static void clock_step(struct cluster_thread *t)
{
    if (t->clock->compared_us && t->now_us < t->clock->compared_us + LOOK_US) return;
    t->clock->compared_us = t->now_us;
    read_own(t);
    int64_t zero_us = atomic_load(&t->shared->zero_us);
    if (!MUTANT(clocks_move_nothing)) zero_us += agreed_step_us(t, zero_us);
    atomic_store(&t->shared->zero_us, zero_us);
    if (t->status->state == MEMBERSHIP_SERVING) raise_floor(t);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        int64_t skew_us = lead_us(t, node, zero_us);
        atomic_store_explicit(&t->shared->nodes[node].skew_ms, skew_us / 1000, memory_order_relaxed);
        if (llabs(skew_us) > t->shared->skew_max_us && t->status->state == MEMBERSHIP_SERVING)
            cluster_complain(
                t,
                "The clock of node %u is %s the cluster's time by more than cluster-max-skew-ms, "
                "and is not used. Run NTP on all nodes",
                node, skew_us > 0 ? "ahead of" : "behind");
    }
}

const struct cluster_protocol clock_protocol = {PROTOCOL_STATE(clock),
                                                .messages = {{LINK_CLOCK, .read = clock_take}},
                                                .start = clock_begin, .prepare = clock_step};
