/* Rules about what clients do with keys: a hot one, a big one, slow commands. */
#include "doctor/internal.h"

#include <inttypes.h>

#define HOT_SHARE       0.25 /* of a measure, */
#define HOT_HARM        4    /* ... and from so many times its floor on clients feel it */
#define HOT_CALLS_MIN   5    /* a second: fewer are slow commands */
#define BIG_BYTES       (8u << 20)
#define BIG_ELEMENTS    100000
#define BIG_IN_USE      10     /* a key that is a tenth of that is big if it makes commands slow, or is hot */
#define SLOW_SECOND_US  30000  /* of slow commands in one second, */
#define SLOW_EPISODE_US 200000 /* and in all */
#define SLOW_LOGGED     100    /* with so many in the slow log, earlier ones may have left it */
#define SLOW_LASTS_S    10

static bool is_same(const struct doctor_name *a, const struct doctor_name *b)
{
    return a->number == b->number && a->len == b->len && !memcmp(a->bytes, b->bytes, a->len);
}

/* ---- hot ---- */

/* How many times its floor the key has of a measure of which it has a great share. */
static double heat(const struct doctor_period *p, enum doctor_measure m)
{
    static const double floors[DOCTOR_MEASURES] = {5000, 5e7, 1e7}; /* a second: calls, 5 % of a CPU, bytes */
    double sum = (double)p->keys[m].sums[m], seconds = (double)(p->until_us - p->since_us) / 1e6;
    if ((double)p->keys[m].sums[DOCTOR_CALLS] < HOT_CALLS_MIN * seconds) return 0;
    if (sum < HOT_SHARE * (double)p->totals[m] && !MUTANT(hottest_is_hot)) return 0;
    return sum / (seconds < 1 ? 1 : seconds) / (MUTANT(hot_without_load) ? 1 : floors[m]);
}

/* By which measure it is hottest; DOCTOR_MEASURES: by none. `name` NULL: any key. */
static enum doctor_measure hottest(const struct doctor_period *p, const struct doctor_name *name)
{
    enum doctor_measure best = DOCTOR_MEASURES;
    for (enum doctor_measure m = 0; m < (MUTANT(hot_by_calls_only) ? 1 : DOCTOR_MEASURES); m++)
        if (heat(p, m) >= (best == DOCTOR_MEASURES ? 1 : heat(p, best)) &&
            (!name || is_same(name, &p->keys[m].name)))
            best = m;
    return best;
}

void doctor_hot_key(const struct doctor_case *c, struct doctor_finding *f)
{
    static const char *const shares[DOCTOR_MEASURES] = {"calls", "CPU time", "traffic"};
    const struct doctor_period *p = c->periods, *end = p + c->period_count;
    while (p < end && hottest(p, NULL) == DOCTOR_MEASURES) p++;
    if (p == end) return;
    enum doctor_measure m = hottest(p, NULL);
    const struct doctor_hot_key *key = &p->keys[m];
    double seconds = (double)(p->until_us - p->since_us) / 1e6;
    if (seconds < 1) seconds = 1;
    f->severity = heat(p, m) >= HOT_HARM ? DOCTOR_WARNING : DOCTOR_NOTICE;
    f->until_us = p == c->periods ? 0 : p->until_us;
    for (const struct doctor_period *at = p; at < end && hottest(at, &key->name) != DOCTOR_MEASURES; at++)
        f->since_us = at->since_us;
    f->explains = CAUSE(OVERLOAD);
    doctor_set_subject(f, ABOUT_KEY, &key->name);
    doctor_say(f, "The key ");
    doctor_say_key(f, &key->name);
    doctor_say(f, " %s for %d%% of the %s of all keys: %s calls per second, %d%% of a CPU, %s per second.",
               f->until_us ? "accounted" : "accounts",
               doctor_percent((double)key->sums[m], (double)p->totals[m]), shares[m],
               COUNT((double)key->sums[DOCTOR_CALLS] / seconds),
               doctor_percent((double)key->sums[DOCTOR_CPU_NS], seconds * 1e9),
               SIZE((double)key->sums[DOCTOR_BYTES] / seconds));
    f->advice = "Cache the value briefly in the application, or split it over several keys; more shards do "
                "not speed up a single key. TOP CLIENTS shows the busiest clients.";
}

/* ---- slow ---- */

static bool is_within(const struct doctor_case *c, const struct doctor_slow_command *slow, size_t first,
                      size_t last)
{
    /* A second shows what shards have told a moment before its end, and a long command makes them late. */
    int64_t begin_us = c->seconds[first][FIGURE_END_US] - c->seconds[first][FIGURE_LENGTH_US] - SECOND_US;
    return slow->ended_us > begin_us && slow->ended_us <= c->seconds[last][FIGURE_END_US];
}

/* A command that has lost its CPU in the middle is not to blame for that time. */
static int64_t slow_us(const int64_t figures[DOCTOR_FIGURES], int64_t shards)
{
    return figures[FIGURE_SLOW_US] - figures[FIGURE_CPU_WAIT_US] / (shards ? shards : 1);
}

static enum doctor_severity grade_slow(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    return slow_us(c->seconds[i], c->seconds[i][FIGURE_SHARDS]) >= SLOW_SECOND_US ? DOCTOR_WARNING
                                                                                  : DOCTOR_FINE;
}

static bool slow_counts(const struct doctor_case *c, const struct episode *e)
{
    return slow_us(e->sum, e->most[FIGURE_SHARDS]) >= SLOW_EPISODE_US;
}

struct culprit {
    const struct doctor_slow_command *worst; /* of the command that has taken most; NULL: none was logged */
    int64_t count, sum_us, since_us;
};

static struct culprit find_culprit(const struct doctor_case *c, const struct episode *e)
{
    struct culprit best = {0};
    const struct doctor_slow_command *end = c->slow + c->slow_count;
    const char *tried[16]; /* more kinds than that have no culprit among them */
    size_t kinds = 0;
    for (const struct doctor_slow_command *first = c->slow; first < end && kinds < ARRAY_LEN(tried);
         first++) {
        size_t kind = 0;
        while (kind < kinds && tried[kind] != first->command) kind++;
        if (kind < kinds || !is_within(c, first, e->first, e->last)) continue;
        tried[kinds++] = first->command;
        struct culprit its = {first, 0, 0, INT64_MAX};
        for (const struct doctor_slow_command *slow = first; slow < end; slow++) {
            if (slow->command != first->command || !is_within(c, slow, e->first, e->last)) continue;
            its.count++;
            if (slow->ended_us - slow->took_us < its.since_us) its.since_us = slow->ended_us - slow->took_us;
            its.sum_us += slow->took_us;
            if (slow->took_us > its.worst->took_us) its.worst = slow;
        }
        if (MUTANT(first_slow_is_blamed) ? !best.worst : its.sum_us > best.sum_us) best = its;
    }
    return best;
}

static bool find_slow(const struct doctor_case *c, struct episode *e, struct doctor_finding *f)
{
    const struct sign sign = {.grade = grade_slow, .counts = slow_counts, .lasts_s = SLOW_LASTS_S};
    return doctor_find(c, &sign, e, f);
}

void doctor_slow_command(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    f->explains = CAUSE(HOT_KEY) | CAUSE(OVERLOAD) | CAUSE(ERROR_WAVE); /* BUSY */
    if (c->script_since_us && c->now_us - c->script_since_us >= SECOND_US) {
        f->severity = DOCTOR_CRITICAL;
        f->since_us = c->script_since_us;
        doctor_say(f, "A script has been running for %s and is blocking all commands that access keys.",
                   TIME(c->now_us - f->since_us));
        f->advice = "SCRIPT KILL stops the script unless it has already written. In that case, wait for it "
                    "or use SHUTDOWN NOSAVE.";
        return;
    }
    if (!find_slow(c, &e, f)) return;
    struct culprit culprit = find_culprit(c, &e);
    const struct doctor_slow_command *worst = culprit.worst;
    if (!worst) {
        doctor_say(f, "Slow commands took at least %s in total, but they are not in the slow log.",
                   TIME(e.sum[FIGURE_SLOW_US]));
        f->advice = "Set slowlog-log-slower-than to 10000 and slowlog-max-len to 128 to record them. INFO "
                    "commandstats shows the total time of each command.";
        return;
    }
    if (culprit.count < SLOW_LOGGED) f->since_us = culprit.since_us;
    struct slice command = {worst->command, strlen(worst->command)};
    struct doctor_name name = doctor_name(0, command, command.len);
    doctor_set_subject(f, ABOUT_COMMAND, &name);
    for (size_t i = 0; i < command.len; i++) {
        char letter = command.ptr[i];
        doctor_say(f, "%c",
                   letter == '|'                    ? ' '
                   : letter >= 'a' && letter <= 'z' ? letter - 'a' + 'A'
                                                    : letter);
    }
    if (culprit.count == 1)
        doctor_say(f, " blocked other clients for %s", TIME(worst->took_us));
    else
        doctor_say(f, " blocked other clients %s times, for %s in total; the longest took %s",
                   COUNT(culprit.count), TIME(culprit.sum_us), TIME(worst->took_us));
    doctor_say(f, " (client %" PRIu64 "%s", worst->client_id, worst->has_key ? ", key " : "");
    if (worst->has_key) doctor_say_key(f, &worst->key);
    doctor_say(f, ").");
    f->advice = "SLOWLOG GET 10 WITHTIMES shows the arguments and the client. Do less per command: use SCAN "
                "instead of KEYS and HSCAN instead of HGETALL, limit ranges, and shorten scripts.";
}

/* ---- big ---- */

static double bigness(const struct doctor_big_key *key)
{
    double by_bytes = (double)key->bytes / BIG_BYTES, by_elements = (double)key->elements / BIG_ELEMENTS;
    return by_bytes > by_elements ? by_bytes : by_elements;
}

void doctor_big_key(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    struct doctor_finding slowness = {0};
    struct culprit culprit = {0};
    if (find_slow(c, &e, &slowness) && !slowness.until_us) culprit = find_culprit(c, &e);
    const struct doctor_big_key *found = NULL;
    double most = 0;
    for (const struct doctor_big_key *key = c->big_keys; key < c->big_keys + c->big_key_count; key++) {
        bool is_slow = culprit.worst && culprit.worst->has_key && is_same(&culprit.worst->key, &key->name);
        bool is_hot = c->period_count && heat(c->periods, DOCTOR_BYTES) >= 1 &&
                      is_same(&c->periods->keys[DOCTOR_BYTES].name, &key->name);
        uint32_t explains = (is_slow ? CAUSE(SLOW_COMMAND) : 0) | (is_slow || is_hot ? CAUSE(HOT_KEY) : 0);
        if (MUTANT(big_key_explains_nothing)) explains = 0;
        if (bigness(key) * (explains || MUTANT(large_is_big) ? BIG_IN_USE : 1) < 1) continue;
        if (!explains == !f->explains ? bigness(key) <= most : !explains) continue; /* one that harms first */
        found = key;
        most = bigness(key);
        f->explains = explains;
    }
    if (!found) return;
    f->severity = f->explains ? DOCTOR_WARNING : DOCTOR_NOTICE;
    f->since_us = found->since_us;
    doctor_set_subject(f, ABOUT_KEY, &found->name);
    doctor_say(f, "The %s ", found->type);
    doctor_say_key(f, &found->name);
    doctor_say(f, " uses %s", SIZE(found->bytes));
    if (found->elements > 1) doctor_say(f, " for %s elements", COUNT(found->elements));
    if (f->explains & CAUSE(SLOW_COMMAND))
        doctor_say(f, ", and a command on it took %s.", TIME(culprit.worst->took_us));
    else if (f->explains)
        doctor_say(f, ", and causes more traffic than any other key.");
    else
        doctor_say(f, ". Reading all of it in one command will block other clients.");
    bool may_be_queue = !f->explains && (!strcmp(found->type, "list") || !strcmp(found->type, "stream"));
    f->advice =
        may_be_queue
            ? "If it is a queue, check that its consumers are running and keeping up; if it is a log, trim "
              "it (LTRIM, "
              "XTRIM). TOP BIGKEYS lists the biggest keys."
            : "Read it in parts (HSCAN, SSCAN, LRANGE, GETRANGE), trim it, or split it into several keys. "
              "TOP BIGKEYS lists the biggest keys.";
    int64_t used = c->second_count ? c->seconds[c->second_count - 1][FIGURE_USED_BYTES] : 0;
    if ((int64_t)found->bytes > used / 2) f->explains |= CAUSE(MEMORY_LIMIT);
}

/* ---- overfull ---- */

void doctor_overfull_filter(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct doctor_overfull *overfull = &c->overfull;
    if (!overfull->count) return;
    f->severity = DOCTOR_WARNING;
    f->since_us = overfull->since_us;
    doctor_set_subject(f, ABOUT_KEY, &overfull->name);
    doctor_say(f, "The Bloom filter ");
    doctor_say_key(f, &overfull->name);
    doctor_say(f, " wrongly finds about %.2g%% of absent items, where its layers allow %.2g%%.",
               100 * overfull->actual, 100 * overfull->intended);
    if (overfull->count > 1) doctor_say(f, " It is the worst of %s such filters.", COUNT(overfull->count));
    f->advice =
        "Several nodes have filled the same layer, and its bits cannot be cleared. Add the items to a new "
        "filter that scales, or that is reserved for the items of all nodes.";
}
