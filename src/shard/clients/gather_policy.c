/* See gather_policy.h. */
#include "shard/clients/gather_policy.h"

/* Thousandths of a shard's time. */
#define SATURATED      750
#define CALM           450
#define CROWDED_BUSY   750 /* at most */
#define CROWDED_WAITED 100 /* at least */

#define CALM_US        1000000
#define CROWDED_US     150000
#define PAUSE_FIRST_US 5000000
#define PAUSE_MAX_US   30000000

static bool has_lasted(int64_t *since_us, bool holds, int64_t now_us, int64_t long_us)
{
    if (!holds)
        *since_us = 0;
    else if (!*since_us)
        *since_us = now_us;
    return holds && now_us - *since_us >= long_us;
}

static void pause_growth(struct gather_policy *policy, int64_t now_us)
{
    const bool is_again = policy->pause_us && now_us < policy->grows_at_us + PAUSE_MAX_US;
    policy->pause_us = is_again ? 2 * policy->pause_us : PAUSE_FIRST_US;
    if (policy->pause_us > PAUSE_MAX_US) policy->pause_us = PAUSE_MAX_US;
    policy->grows_at_us = now_us + policy->pause_us;
}

unsigned gather_policy_decide(struct gather_policy *policy, const struct gather_load *loads, unsigned used,
                              unsigned count, int64_t now_us)
{
    unsigned busy = 0;
    unsigned waited = 0;
    unsigned peak = 0;
    bool wants_help = false;
    for (const struct gather_load *load = loads; load < loads + used; load++) {
        busy += load->busy;
        waited += load->waited;
        if (load->busy > peak) peak = load->busy;
        wants_help |= load->busy >= SATURATED && load->clients > 1;
    }
    const bool is_calm = busy < CALM * (used - 1) && peak < CALM;
    const bool is_crowded = used > 1 && busy < CROWDED_BUSY * used && waited >= CROWDED_WAITED * used;
    unsigned next = used;
    if (has_lasted(&policy->crowded_since_us, is_crowded, now_us, CROWDED_US)) {
        if (!is_calm) pause_growth(policy, now_us);
        next = used - 1;
    } else if (has_lasted(&policy->calm_since_us, is_calm, now_us, CALM_US)) {
        next = used - 1;
    } else if (wants_help && !is_crowded && now_us >= policy->grows_at_us) {
        next = 2 * used < count ? 2 * used : count;
    }
    if (next != used) policy->calm_since_us = policy->crowded_since_us = 0;
    return next;
}
