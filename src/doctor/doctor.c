/* Episodes, the table of rules, and the order of findings; see doctor.h. */
#include "doctor/internal.h"

#include <stdlib.h>

#define LATER_US      (10 * SECOND_US) /* what began so much later than something is not its cause */
#define FIRST_SECONDS 3                /* of a node, in which its clients have not come yet */

/* ---- episodes ---- */

static void add_second(struct episode *e, const int64_t second[DOCTOR_FIGURES], size_t index,
                       enum doctor_severity severity)
{
    if (!e->count++) e->last = index;
    e->first = index;
    if (severity > e->severity) e->severity = severity;
    for (int i = FIGURE_LENGTH_US; i < DOCTOR_FIGURES; i++) {
        if (__builtin_add_overflow(e->sum[i], second[i], &e->sum[i])) e->sum[i] = INT64_MAX; /* of a limit */
        if (second[i] > e->most[i]) e->most[i] = second[i];
    }
}

static int64_t begin_us(const struct doctor_case *c, size_t second)
{
    return c->seconds[second][FIGURE_END_US] - c->seconds[second][FIGURE_LENGTH_US];
}

static bool counts(const struct doctor_case *c, const struct sign *sign, const struct episode *e)
{
    if (!e->count || MUTANT(one_second_is_enough)) return e->count;
    return sign->counts ? sign->counts(c, e) : e->count >= sign->seconds;
}

bool doctor_find(const struct doctor_case *c, const struct sign *sign, struct episode *e,
                 struct doctor_finding *f)
{
    int64_t lasts_us = sign->lasts_s * SECOND_US, gap_us = sign->gap_s ? sign->gap_s * SECOND_US : lasts_us;
    *e = (struct episode){0};
    for (size_t i = c->second_count; i-- > 0;) {
        if (e->count && c->seconds[i][FIGURE_END_US] + gap_us < begin_us(c, e->first)) {
            if (counts(c, sign, e)) break;
            *e = (struct episode){0};
        }
        enum doctor_severity severity = sign->grade(c, i, sign);
        if (severity) add_second(e, c->seconds[i], i, severity);
    }
    if (!counts(c, sign, e)) return false;
    int64_t end_us = c->seconds[e->last][FIGURE_END_US];
    f->severity = e->severity;
    f->since_us = begin_us(c, e->first);
    f->until_us = end_us + lasts_us < c->seconds[c->second_count - 1][FIGURE_END_US] ? end_us : 0;
    return true;
}

static int compare_numbers(const void *a, const void *b)
{
    return (*(const int64_t *)a > *(const int64_t *)b) - (*(const int64_t *)a < *(const int64_t *)b);
}

int64_t doctor_usual_rate(const struct doctor_case *c, enum doctor_figure figure)
{
    int64_t rates[DOCTOR_SECONDS_MAX];
    if (!c->second_count) return 0;
    for (size_t i = 0; i < c->second_count; i++) rates[i] = doctor_rate(c->seconds[i], figure);
    qsort(rates, c->second_count, sizeof *rates, compare_numbers);
    size_t at = c->second_count / 4 > FIRST_SECONDS ? c->second_count / 4 : FIRST_SECONDS;
    return rates[at < c->second_count ? at : c->second_count - 1];
}

/* ---- findings ---- */

static const struct {
    const char *name;
    doctor_rule *examine;
} rules[DOCTOR_CAUSES] = {
    [DOCTOR_DISK_FULL] = {"disk-full", doctor_disk_full},
    [DOCTOR_DISK_FAILING] = {"disk-failing", doctor_disk_failing},
    [DOCTOR_ARCHIVE_ACCESS] = {"archive-access", doctor_archive_access},
    [DOCTOR_LOADING] = {"loading", doctor_loading},
    [DOCTOR_PAUSED] = {"paused", doctor_paused},
    [DOCTOR_STARVED_CPU] = {"starved-cpu", doctor_starved_cpu},
    [DOCTOR_ORIGIN_LIMIT] = {"origin-limit", doctor_origin_limit},
    [DOCTOR_LINK_TLS] = {"link-tls", doctor_link_tls},
    [DOCTOR_SPLIT_CLUSTER] = {"split-cluster", doctor_split_cluster},
    [DOCTOR_DEAD_MEMBER] = {"dead-member", doctor_dead_member},
    [DOCTOR_MISSING_KEYS] = {"missing-keys", doctor_missing_keys},
    [DOCTOR_NO_HOLDER] = {"no-holder", doctor_no_holder},
    [DOCTOR_NO_HOME] = {"no-home", doctor_no_home},
    [DOCTOR_SLOW_DISK] = {"slow-disk", doctor_slow_disk},
    [DOCTOR_LOST_DELETIONS] = {"lost-deletions", doctor_lost_deletions},
    [DOCTOR_DIVERGENCE] = {"divergence", doctor_divergence},
    [DOCTOR_CLOCK_JUMP] = {"clock-jump", doctor_clock_jump},
    [DOCTOR_CLOCK_SKEW] = {"clock-skew", doctor_clock_skew},
    [DOCTOR_UNREAD_OUTPUT] = {"unread-output", doctor_unread_output},
    [DOCTOR_CONNECTION_STORM] = {"connection-storm", doctor_connection_storm},
    [DOCTOR_CLIENT_LIMIT] = {"client-limit", doctor_client_limit},
    [DOCTOR_UNACKED_ENTRIES] = {"unacked-entries", doctor_unacked_entries},
    [DOCTOR_BIG_KEY] = {"big-key", doctor_big_key},
    [DOCTOR_MEMORY_LIMIT] = {"memory-limit", doctor_memory_limit},
    [DOCTOR_SLOW_COMMAND] = {"slow-command", doctor_slow_command},
    [DOCTOR_HOT_KEY] = {"hot-key", doctor_hot_key},
    [DOCTOR_LOST_KEYS] = {"lost-keys", doctor_lost_keys},
    [DOCTOR_EVICTION_WAVE] = {"eviction-wave", doctor_eviction_wave},
    [DOCTOR_EXPIRY_WAVE] = {"expiry-wave", doctor_expiry_wave},
    [DOCTOR_DUPLICATE_ID] = {"duplicate-id", doctor_duplicate_id},
    [DOCTOR_PEER_LAG] = {"peer-lag", doctor_peer_lag},
    [DOCTOR_CUT_OFF] = {"cut-off", doctor_cut_off},
    [DOCTOR_SILENT_MEMBER] = {"silent-member", doctor_silent_member},
    [DOCTOR_FAR_BEHIND] = {"far-behind", doctor_far_behind},
    [DOCTOR_MASTER_LINK] = {"master-link", doctor_master_link},
    [DOCTOR_ARCHIVE_LAG] = {"archive-lag", doctor_archive_lag},
    [DOCTOR_REFUSED_COMMANDS] = {"refused-commands", doctor_refused_commands},
    [DOCTOR_OVERLOAD] = {"overload", doctor_overload},
    [DOCTOR_ERROR_WAVE] = {"error-wave", doctor_error_wave},
    [DOCTOR_MEMORY_GROWTH] = {"memory-growth", doctor_memory_growth},
    [DOCTOR_HOME_LOSS] = {"home-loss", doctor_home_loss},
    [DOCTOR_OVERFULL_FILTER] = {"overfull-filter", doctor_overfull_filter},
    [DOCTOR_NEEDS_HOME] = {"needs-home", doctor_needs_home},
    [DOCTOR_FEW_VOTERS] = {"few-voters", doctor_few_voters},
    [DOCTOR_SETTINGS_DRIFT] = {"settings-drift", doctor_settings_drift},
    [DOCTOR_TOPOLOGY_CONFLICT] = {"topology-conflict", doctor_topology_conflict},
    [DOCTOR_ARCHIVE_UNFENCED] = {"archive-unfenced", doctor_archive_unfenced},
};

_Static_assert(DOCTOR_CAUSES <= 64, "`explains` has a bit for each");

const char *doctor_cause_name(enum doctor_cause cause)
{
    CHECK(cause < DOCTOR_CAUSES);
    return rules[cause].name;
}

const char *doctor_severity_name(enum doctor_severity severity)
{
    static const char *const names[] = {"fine", "notice", "warning", "critical"};
    CHECK(severity < ARRAY_LEN(names));
    return names[severity];
}

/* A cause is as severe as the worst that may come of it, while both go on. Effects stand behind their causes
 * in the table, so one pass from its end reaches all of a chain, and of equals the cause comes first. */
static void blame(struct doctor_finding *findings, size_t count)
{
    for (size_t i = count; i-- > 0;) {
        struct doctor_finding *cause = &findings[i];
        CHECK(!(cause->explains & ((UINT64_C(2) << cause->cause) - 1)));
        for (const struct doctor_finding *effect = cause + 1; effect < findings + count; effect++) {
            /* A big key is blamed by its name, and may be noticed late. */
            if (cause->since_us > effect->since_us + LATER_US && cause->cause != DOCTOR_BIG_KEY)
                cause->explains &= ~(UINT64_C(1) << effect->cause);
            if (cause->explains >> effect->cause & 1 && !cause->until_us && !effect->until_us &&
                effect->severity > cause->severity)
                cause->severity = effect->severity;
        }
    }
}

static int rank(const struct doctor_finding *f)
{
    return (f->until_us ? 0 : DOCTOR_CRITICAL) + (int)f->severity;
}

size_t doctor_examine(const struct doctor_case *c, struct doctor_finding findings[DOCTOR_CAUSES])
{
    size_t count = 0;
    CHECK(c->second_count <= DOCTOR_SECONDS_MAX);
    for (enum doctor_cause cause = 0; cause < DOCTOR_CAUSES; cause++) {
        struct doctor_finding *f = &findings[count];
        *f = (struct doctor_finding){.cause = cause};
        rules[cause].examine(c, f);
        CHECK(!f->severity || (f->summary[0] && f->advice));
        count += f->severity != DOCTOR_FINE;
    }
    if (!MUTANT(effect_before_cause)) blame(findings, count);
    for (size_t i = 1; i < count; i++) { /* equals keep their order */
        struct doctor_finding moved = findings[i];
        size_t to = i;
        for (; to > 0 && rank(&findings[to - 1]) < rank(&moved) + MUTANT(last_cause_first); to--)
            findings[to] = findings[to - 1];
        findings[to] = moved;
    }
    return count;
}
