/* Rules about clients, memory, and the amount of work. */
#include "doctor/internal.h"

#include <inttypes.h>

#define NEARLY            0.9 /* of a limit */
#define STORM_RATE        200 /* connections a second, */
#define STORM_TIMES       5   /* if that is so many times the usual; */
#define STORM_ALWAYS_RATE 5000
#define STORM_CONNECTIONS 1000 /* in all */
#define WAVE_ONE_IN       200  /* keys, each second; */
#define WAVE_PART         10   /* in all a tenth of them, */
#define WAVE_KEYS         1000 /* and at least so many */
#define WAVE_LASTS_S      30
#define WAVE_MISSES       100 /* more than usual, and a tenth of the reads: then clients feel it */

/* ---- clients ---- */

static enum doctor_severity grade_closed(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    return s[FIGURE_OUTPUT_CLOSED] || s[FIGURE_CLIENTS_EVICTED] ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_unread_output(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct doctor_readers *r = &c->readers;
    struct episode e;
    if (!r->count) {
        if (!doctor_find(c, &(struct sign){.grade = grade_closed, .lasts_s = 60}, &e, f)) return;
        int64_t closed = e.sum[FIGURE_OUTPUT_CLOSED] + e.sum[FIGURE_CLIENTS_EVICTED];
        f->explains = CAUSE(EVICTION_WAVE);
        doctor_say(f, "The node disconnected %s client%s whose buffers exceeded %s.", COUNT(closed),
                   doctor_plural(closed),
                   e.sum[FIGURE_OUTPUT_CLOSED] ? "client-output-buffer-limit" : "maxmemory-clients");
        f->advice = "A subscriber may be slower than its publishers, or a reply may be too large. TOP "
                    "CLIENTS BY BUFFER shows the clients with the largest buffers.";
        return;
    }
    int64_t used = c->second_count ? c->seconds[c->second_count - 1][FIGURE_USED_BYTES] : 0;
    f->severity = DOCTOR_WARNING;
    f->since_us = r->since_us;
    if ((int64_t)r->bytes > used / 20) f->explains = CAUSE(MEMORY_LIMIT) | CAUSE(EVICTION_WAVE);
    doctor_set_subject(f, ABOUT_CLIENT, &r->worst);
    doctor_say(f, "Client %" PRIu64 " at ", r->worst.number);
    doctor_say_name(f, &r->worst);
    doctor_say(f, " is not reading: %s of %s are queued for it, and output has been waiting for %s",
               SIZE(r->worst_bytes), r->worst_listens ? "messages" : "replies",
               TIME(c->now_us - r->since_us));
    if (r->count > 1) doctor_say(f, ". In total, %s such clients use %s", COUNT(r->count), SIZE(r->bytes));
    doctor_say(f, ".");
    f->advice = "Check whether the client is hung or its network is slow. CLIENT KILL ID frees the memory; "
                "client-output-buffer-limit disconnects such clients automatically.";
}

static enum doctor_severity grade_storm(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    int64_t rate =
        doctor_rate(c->seconds[i], FIGURE_CONNECTIONS) + doctor_rate(c->seconds[i], FIGURE_REJECTED);
    bool storms = rate >= STORM_ALWAYS_RATE || (rate >= STORM_RATE && rate >= STORM_TIMES * sign->usual);
    return storms ? DOCTOR_WARNING : DOCTOR_FINE;
}

static bool storm_counts(const struct doctor_case *c, const struct episode *e)
{
    return e->sum[FIGURE_CONNECTIONS] + e->sum[FIGURE_REJECTED] >= STORM_CONNECTIONS;
}

void doctor_connection_storm(const struct doctor_case *c, struct doctor_finding *f)
{
    int64_t usual = MUTANT(churn_is_storm) ? 0 : doctor_usual_rate(c, FIGURE_CONNECTIONS);
    const struct sign sign = {grade_storm, usual, storm_counts, .lasts_s = 10};
    struct episode e;
    if (!doctor_find(c, &sign, &e, f)) return;
    f->explains = CAUSE(CLIENT_LIMIT) | CAUSE(OVERLOAD);
    doctor_say(f,
               "%s connections arrived in %s; the usual rate is %s per second. Up to %s were open at once.",
               COUNT(e.sum[FIGURE_CONNECTIONS] + e.sum[FIGURE_REJECTED]), TIME(e.sum[FIGURE_LENGTH_US]),
               COUNT(usual), COUNT(e.most[FIGURE_CLIENTS]));
    int64_t stayed =
        c->seconds[e.last][FIGURE_CLIENTS] - (e.first ? c->seconds[e.first - 1][FIGURE_CLIENTS] : 0);
    if (!e.sum[FIGURE_REJECTED] && stayed > e.sum[FIGURE_CONNECTIONS] / 2) {
        f->severity = DOCTOR_NOTICE;
        f->advice =
            "Most are still open, which is normal when an application starts and fills its connection pools. "
            "If the number keeps growing, it is leaking connections. CLIENT LIST shows their addresses.";
        return;
    }
    f->advice = "An application is connecting for every request, or reconnecting without a delay. Use a "
                "connection pool, and retry with back-off. CLIENT LIST shows client addresses.";
}

static enum doctor_severity grade_clients(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    if (s[FIGURE_REJECTED]) return DOCTOR_CRITICAL;
    bool is_near = s[FIGURE_MAXCLIENTS] && (double)s[FIGURE_CLIENTS] >= NEARLY * (double)s[FIGURE_MAXCLIENTS];
    return is_near ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_client_limit(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_clients, .lasts_s = 10}, &e, f)) return;
    int64_t rejected = e.sum[FIGURE_REJECTED];
    if (rejected)
        doctor_say(f, "The node has refused %s connection%s. ", COUNT(rejected), doctor_plural(rejected));
    doctor_say(f, "Up to %s clients were connected, and maxclients is %s.", COUNT(e.most[FIGURE_CLIENTS]),
               COUNT(e.most[FIGURE_MAXCLIENTS]));
    f->advice = e.most[FIGURE_CLIENTS] < e.most[FIGURE_MAXCLIENTS] / 2
                    ? "Either there was a brief burst of connections, sentinel-maxclients was reached, or "
                      "protected-mode refused remote clients because no password is set."
                    : "TOP CLIENTS BY IDLE shows idle connections, and the `timeout` directive closes them. "
                      "Otherwise raise maxclients, which the open file limit (ulimit -n) may cap.";
}

void doctor_paused(const struct doctor_case *c, struct doctor_finding *f)
{
    if (c->paused_until_us <= c->now_us) return;
    f->severity = DOCTOR_CRITICAL;
    f->since_us = c->now_us; /* nobody has noted when it began */
    doctor_say(f, "CLIENT PAUSE is in effect for another %s.", TIME(c->paused_until_us - c->now_us));
    f->advice = "Run CLIENT UNPAUSE to end it, unless the pause is part of a failover in progress.";
}

/* ---- memory ---- */

/* That is no matter of course to reach: a cache is meant to be full. */
static int64_t hard_limit(const struct doctor_case *c, const int64_t second[DOCTOR_FIGURES])
{
    int64_t limit = second[FIGURE_MAXMEMORY];
    bool is_hard = limit && (!c->evicts || MUTANT(full_cache_is_ill));
    return is_hard && (!c->machine_bytes || limit < c->machine_bytes) ? limit : c->machine_bytes;
}

static enum doctor_severity grade_memory(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    if (s[FIGURE_OOM_ERRORS] && !MUTANT(refusals_unseen)) return DOCTOR_CRITICAL;
    int64_t limit = hard_limit(c, s);
    return limit && (double)s[FIGURE_USED_BYTES] >= NEARLY * (double)limit ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_memory_limit(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_memory, .lasts_s = 5}, &e, f)) return;
    int64_t refused = e.sum[FIGURE_OOM_ERRORS], limit = e.most[FIGURE_MAXMEMORY];
    bool is_machine = !limit || (!refused && hard_limit(c, e.most) != limit);
    f->explains = CAUSE(EVICTION_WAVE);
    if (refused)
        doctor_say(f, "The node has refused %s command%s with OOM. ", COUNT(refused), doctor_plural(refused));
    doctor_say(f, "Memory use has reached %s, and %s %s.", SIZE(e.most[FIGURE_USED_BYTES]),
               is_machine ? "the machine or container has" : "maxmemory is",
               SIZE(is_machine ? c->machine_bytes : limit));
    if (is_machine)
        f->advice = "Set maxmemory below that limit, before the kernel kills the process. TOP PREFIXES shows "
                    "which keys use the memory.";
    else if (c->evicts && !f->until_us)
        f->advice =
            "The maxmemory-policy finds nothing to evict: volatile-* policies evict only keys with a TTL. "
            "Set TTLs, choose allkeys-lru, or raise maxmemory. TOP PREFIXES shows which keys use the memory.";
    else
        f->advice =
            "Raise maxmemory or delete keys. TOP PREFIXES shows which keys use the memory. A cache needs a "
            "maxmemory-policy that can evict its keys, such as allkeys-lru.";
}

/* Keys are counted a moment after shards have told how many have expired or were evicted: their number
 * may fall a second earlier than these rise. */
static int64_t keys_before(const struct doctor_case *c, size_t i)
{
    int64_t last = c->seconds[i ? i - 1 : 0][FIGURE_KEYS],
            earlier = c->seconds[i > 1 ? i - 2 : 0][FIGURE_KEYS];
    int64_t before = last > earlier ? last : earlier;
    return before ? before : c->seconds[i][FIGURE_KEYS]; /* they have just been loaded */
}

static bool is_wave(const struct doctor_case *c, const struct episode *e, enum doctor_figure gone)
{
    return e->sum[gone] >= WAVE_KEYS && e->sum[gone] >= keys_before(c, e->first) / WAVE_PART;
}

struct reads {
    double all, missed;
};

/* In the seconds from `first` up to, but without, `end`. */
static struct reads count_reads(const struct doctor_case *c, size_t first, size_t end)
{
    struct reads reads = {0};
    for (size_t i = first; i < end && i < c->second_count; i++) {
        reads.all += (double)(c->seconds[i][FIGURE_HITS] + c->seconds[i][FIGURE_MISSES]);
        reads.missed += (double)c->seconds[i][FIGURE_MISSES];
    }
    return reads;
}

/* Keys that nobody misses, such as a rate limiter's or a cache's cold ones, may go as fast as they like. */
static void weigh_misses(const struct doctor_case *c, const struct episode *e, struct doctor_finding *f)
{
    struct reads since = count_reads(c, e->first, e->last + WAVE_LASTS_S);
    struct reads before = e->first ? count_reads(c, 0, e->first) : since; /* it has never been otherwise */
    double more = since.missed - (before.all > 0 ? since.all * before.missed / before.all : 0);
    f->severity = more >= WAVE_MISSES && more >= since.all / 10 ? DOCTOR_WARNING : DOCTOR_NOTICE;
    if (since.all > 0) doctor_say(f, "; %d%% of reads missed", doctor_percent(since.missed, since.all));
    if (since.all > 0 && before.all > 0 && e->first)
        doctor_say(f, ", compared with %d%% before", doctor_percent(before.missed, before.all));
}

static void say_wave(const struct doctor_case *c, const struct episode *e, enum doctor_figure gone,
                     struct doctor_finding *f)
{
    doctor_say(f, "%s keys %s in %s, and the key count went from %s to %s", COUNT(e->sum[gone]),
               gone == FIGURE_EVICTED ? "were evicted" : "expired", TIME(e->sum[FIGURE_LENGTH_US]),
               COUNT(keys_before(c, e->first)), COUNT(c->seconds[e->last][FIGURE_KEYS]));
    weigh_misses(c, e, f);
    doctor_say(f, ".");
    f->explains = CAUSE(OVERLOAD);
}

static enum doctor_severity grade_evictions(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    return doctor_rate(c->seconds[i], FIGURE_EVICTED) > keys_before(c, i) / WAVE_ONE_IN ? DOCTOR_WARNING
                                                                                        : DOCTOR_FINE;
}

static bool evictions_count(const struct doctor_case *c, const struct episode *e)
{
    return is_wave(c, e, FIGURE_EVICTED);
}

void doctor_eviction_wave(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct sign sign = {
        .grade = grade_evictions, .counts = evictions_count, .lasts_s = WAVE_LASTS_S, .gap_s = 2};
    struct episode e;
    if (!doctor_find(c, &sign, &e, f)) return;
    say_wave(c, &e, FIGURE_EVICTED, f);
    f->advice = "Either maxmemory was lowered, or clients are writing more data than fits. TOP PREFIXES "
                "shows which keys use the memory, and TOP CLIENTS the busiest clients.";
}

/* Keys that live briefly expire as fast as they come; in a wave there are fewer afterwards. */
static enum doctor_severity grade_expiries(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    int64_t before = keys_before(c, i);
    bool shrinks = before - s[FIGURE_KEYS] >= s[FIGURE_EXPIRED] / 2 || MUTANT(steady_expiry_is_wave);
    return shrinks && doctor_rate(s, FIGURE_EXPIRED) > before / WAVE_ONE_IN ? DOCTOR_WARNING : DOCTOR_FINE;
}

static bool expiries_count(const struct doctor_case *c, const struct episode *e)
{
    int64_t lost = keys_before(c, e->first) - c->seconds[e->last][FIGURE_KEYS];
    return is_wave(c, e, FIGURE_EXPIRED) &&
           (lost >= e->sum[FIGURE_EXPIRED] / 2 || MUTANT(steady_expiry_is_wave));
}

void doctor_expiry_wave(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct sign sign = {
        .grade = grade_expiries, .counts = expiries_count, .lasts_s = WAVE_LASTS_S, .gap_s = 2};
    struct episode e;
    if (!doctor_find(c, &sign, &e, f)) return;
    say_wave(c, &e, FIGURE_EXPIRED, f);
    f->advice = "If these keys are a cache, all their misses reach the backend at once. Add random jitter to "
                "their TTLs.";
}

static enum doctor_severity grade_losses(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    if (!i || i + 1 == c->second_count || s[FIGURE_LOADS] || !s[FIGURE_SERVES]) return DOCTOR_FINE;
    for (size_t k = i - 1; k <= i + 1; k++)
        if (c->seconds[k][FIGURE_DROPPED]) return DOCTOR_FINE; /* the keys have moved to other nodes */
    int64_t before = c->seconds[i - 1][FIGURE_KEYS], lost = before - s[FIGURE_KEYS];
    for (size_t k = i; k <= i + 1; k++) /* see keys_before() */
        lost -= c->seconds[k][FIGURE_EXPIRED] + c->seconds[k][FIGURE_EVICTED];
    return lost >= WAVE_KEYS && lost >= before / 2 ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_lost_keys(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_losses, .lasts_s = 60, .gap_s = 1}, &e, f)) return;
    f->explains = CAUSE(OVERLOAD) | CAUSE(ERROR_WAVE);
    doctor_say(f, "The key count fell from %s to %s in %s, and expiry and eviction do not explain it.",
               COUNT(keys_before(c, e.first)), COUNT(c->seconds[e.last][FIGURE_KEYS]),
               TIME(e.sum[FIGURE_LENGTH_US]));
    f->advice = "Look for FLUSHALL, FLUSHDB and DEL in INFO commandstats, here and on the primary or peers. "
                "If it was a mistake, copy `dir` now, before the next snapshot. With an archive, restore-at "
                "recovers an earlier point in time.";
}

/* ---- work ---- */

static enum doctor_severity grade_busy(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    return (double)doctor_rate(c->seconds[i], FIGURE_BUSIEST_US) >= NEARLY * SECOND_US ? DOCTOR_WARNING
                                                                                       : DOCTOR_FINE;
}

void doctor_overload(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_busy, .seconds = 5, .lasts_s = 3}, &e, f)) return;
    int64_t shards = e.most[FIGURE_SHARDS];
    double length_us = (double)e.sum[FIGURE_LENGTH_US];
    int mean = doctor_percent((double)e.sum[FIGURE_BUSY_US], length_us * (double)shards);
    doctor_say(f, "A shard has been at least 90%% busy, with the node processing %s commands per second",
               COUNT(doctor_rate(e.sum, FIGURE_COMMANDS)));
    if (shards > 1)
        doctor_say(f, "; on average, the %s shards were %d%% busy", COUNT(shards), mean < 100 ? mean : 100);
    doctor_say(f, ".");
    f->advice = mean < 70 ? "Each connection is served by one shard. Find the busiest client with TOP "
                            "CLIENTS, and spread its load over several connections. If CLIENT LIST "
                            "shows many on one shard, the other shards have found no free CPU."
                          : "If the machine has idle CPUs, add shards with CONFIG SET shards. Pipelining "
                            "lowers the cost of each command.";
}
