/* Rules about data that piles up because nothing removes it: keys without a TTL, and stream entries that are
 * never acknowledged. Both are reported only while they last. */
#include "doctor/internal.h"

#define GROWTH_SECONDS   10 /* of steady growth, at least */
#define RATE_SECONDS     60 /* the rate is of so many at most, */
#define RECENT_SECONDS   5  /* ... and no higher than that of the last few */
#define GROWTH_KEYS      100
#define FULL_NOTICE_US   (7200 * SECOND_US)
#define FULL_WARNING_US  (600 * SECOND_US)
#define PENDING_LASTS_US (5 * SECOND_US)

/* ---- keys without a TTL ---- */

static int64_t permanent_keys(const int64_t second[DOCTOR_FIGURES])
{
    return second[FIGURE_KEYS] - second[FIGURE_EXPIRING_KEYS];
}

/* The second since whose end the number of such keys has risen without a pause of two seconds. */
static size_t growth_start(const struct doctor_case *c)
{
    size_t i = c->second_count - 1;
    for (; i > 0; i--) {
        const int64_t *before = c->seconds[i - 1];
        if (before[FIGURE_LOADS] || !before[FIGURE_SERVES]) break;
        if (permanent_keys(c->seconds[i]) <= permanent_keys(c->seconds[i > 1 ? i - 2 : 0])) break;
    }
    return i;
}

/* Per second, from the end of `first` on. */
static double growth_rate(const struct doctor_case *c, size_t first, int64_t growth)
{
    int64_t us = c->seconds[c->second_count - 1][FIGURE_END_US] - c->seconds[first][FIGURE_END_US];
    return us > 0 ? (double)growth * 1e6 / (double)us : 0;
}

static double bytes_rate(const struct doctor_case *c, size_t first)
{
    const int64_t *now = c->seconds[c->second_count - 1];
    return growth_rate(c, first, now[FIGURE_DATA_BYTES] - c->seconds[first][FIGURE_DATA_BYTES]);
}

void doctor_memory_growth(const struct doctor_case *c, struct doctor_finding *f)
{
    if (!c->second_count) return;
    size_t last = c->second_count - 1, start = growth_start(c);
    if (last - start < GROWTH_SECONDS) return;
    size_t first = last - start > RATE_SECONDS ? last - RATE_SECONDS : start;
    const int64_t *now = c->seconds[last], *then = c->seconds[first];
    int64_t added = permanent_keys(now) - permanent_keys(then);
    if (added < GROWTH_KEYS || added < (now[FIGURE_KEYS] - then[FIGURE_KEYS]) / 2) return;

    int64_t maxmemory = now[FIGURE_MAXMEMORY];
    bool has_limit = maxmemory && (!c->machine_bytes || maxmemory < c->machine_bytes);
    if (has_limit && c->evicts_any_key) return; /* a cache that is warming up */
    int64_t limit = has_limit ? maxmemory : c->machine_bytes, room = limit - now[FIGURE_USED_BYTES];
    double rate = bytes_rate(c, first), recent = bytes_rate(c, last - RECENT_SECONDS);
    if (recent < rate) rate = recent;
    if (room <= 0 || rate <= 0) return; /* memory-limit reports a node that is full */
    double full_in_us = (double)room / rate * 1e6;
    if (full_in_us > FULL_NOTICE_US) return;

    f->severity = full_in_us <= FULL_WARNING_US ? DOCTOR_WARNING : DOCTOR_NOTICE;
    f->since_us = c->seconds[start][FIGURE_END_US];
    doctor_say(f, "Keys without a TTL are filling memory at %s keys (%s) per second; there are now %s.",
               COUNT(growth_rate(c, first, added)), SIZE(rate), COUNT(permanent_keys(now)));
    doctor_say(f, " At this rate, %s (%s) will be reached in %s.",
               has_limit ? "maxmemory" : "the memory limit of the machine or container", SIZE(limit),
               TIME(full_in_us));
    f->advice =
        "TOP PREFIXES shows which keys these are. Unless this is an import that will end, give them a "
        "TTL, or set maxmemory with a maxmemory-policy that evicts them, such as allkeys-lru.";
}

/* ---- pending stream entries ---- */

void doctor_unacked_entries(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct doctor_big_key *worst = NULL;
    for (const struct doctor_big_key *key = c->big_keys; key < c->big_keys + c->big_key_count; key++) {
        if (!key->pending_since_us || c->now_us - key->pending_since_us < PENDING_LASTS_US) continue;
        if (!worst || key->pending > worst->pending) worst = key;
    }
    if (!worst) return;
    f->severity = DOCTOR_WARNING;
    f->since_us = worst->pending_since_us;
    doctor_set_subject(f, ABOUT_KEY, &worst->name);
    doctor_say(f, "The stream ");
    doctor_say_key(f, &worst->name);
    doctor_say(f, " has %s entries that were delivered to consumers and not acknowledged. It uses %s.",
               COUNT(worst->pending), SIZE(worst->bytes));
    f->advice =
        "XINFO GROUPS and XPENDING show the group and its consumers. A consumer must XACK each entry, or "
        "read with NOACK; XAUTOCLAIM transfers a dead consumer's entries to another consumer.";
}
