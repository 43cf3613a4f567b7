/* Rules about replies that are errors: the node has no data yet, it refuses commands, or they fail. */
#include "doctor/internal.h"

#define LOADING_SECONDS 5
#define ERROR_SECONDS   3
#define ERROR_TIMES     5  /* the usual rate: libraries and health checks provoke errors all the time */
#define REFUSAL_RATE    5  /* a second */
#define ERROR_WAVE_RATE 20 /* a second, and a tenth of the commands */

/* ---- no data yet ---- */

static enum doctor_severity grade_loading(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    return c->seconds[i][FIGURE_LOADS] || !c->seconds[i][FIGURE_SERVES] ? DOCTOR_CRITICAL : DOCTOR_FINE;
}

void doctor_loading(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_loading, .seconds = LOADING_SECONDS, .gap_s = 1}, &e,
                     f))
        return;
    bool loads = c->seconds[e.last][FIGURE_LOADS];
    f->explains = CAUSE(PEER_LAG) | CAUSE(MASTER_LINK) | CAUSE(OVERLOAD);
    doctor_say(f, "The node %s with LOADING for %s because it %s %s.",
               f->until_us ? "answered" : "has answered", TIME(e.sum[FIGURE_LENGTH_US]),
               f->until_us ? "had not" : "has not", loads ? "loaded its data yet" : "joined its cluster yet");
    f->advice = loads
                    ? "INFO persistence shows the progress. A restart would start loading from the "
                      "beginning. After LOAD START, see LOAD STATUS instead."
                    : "In INFO cluster, seeking means that the node waits for a peer, usually for no longer "
                      "than cluster-start-wait-ms; the trouble lines say why it waits longer. joining means "
                      "that it is catching up, and cluster_partitions_lacking shows the progress.";
    if (!loads && c->is_newcomer)
        f->advice = "It has never been a member, so no timer ends this. "
                    "cluster_waits_for in INFO cluster says what it needs.";
    if (!f->until_us && c->bucket.delays_start && c->bucket.failing_since_us)
        f->advice = "Startup is waiting for the archive's object store, and requests to it are failing. INFO "
                    "archive shows the last error.";
}

/* ---- refusals ---- */

static const struct refusal {
    enum doctor_figure figure;
    bool is_of_writes; /* no application provokes that on purpose, so none is usual */
    const char *what, *advice;
} refusals[] = {
    {FIGURE_READONLY_ERRORS, true, "writes with READONLY because it is a replica",
     "Send writes to the primary (ROLE shows its address); clients may have missed a failover. If this node "
     "should be the primary, run REPLICAOF NO ONE."},
    {FIGURE_NOREPLICAS_ERRORS, true, "writes with NOREPLICAS",
     "Fewer replicas are in sync than min-replicas-to-write requires. Check them with INFO replication, then "
     "bring a replica back or lower the setting."},
    {FIGURE_DENIED_LOGINS, false, "logins with WRONGPASS",
     "A client has an outdated password or is guessing passwords. ACL LOG shows the user and address. To "
     "rotate a password, give the user both the old and the new one until all clients have switched."},
    {FIGURE_NOAUTH_ERRORS, false, "commands with NOAUTH",
     "A client is not authenticating; configure it with the password. CLIENT LIST shows client addresses."},
    {FIGURE_NOPERM_ERRORS, false, "commands with NOPERM",
     "ACL LOG shows the user and the command, key or channel that was denied."},
    {FIGURE_NOSCRIPT_ERRORS, false, "calls with NOSCRIPT",
     "A restart, a failover or SCRIPT FLUSH emptied the script cache, and a client is not reloading its "
     "scripts. Restart that client, and make it fall back to EVAL on NOSCRIPT."},
};

/* Many more than usual, or about as many as there are commands that run. */
static bool stands_out(const int64_t s[DOCTOR_FIGURES], int64_t rate, int64_t usual)
{
    return rate >= ERROR_TIMES * usual || rate * 10 >= doctor_rate(s, FIGURE_COMMANDS) * 9;
}

static enum doctor_severity grade_refusals(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    int64_t rate = doctor_rate(c->seconds[i], sign->figure);
    return rate >= sign->least && stands_out(c->seconds[i], rate, sign->usual) ? DOCTOR_CRITICAL
                                                                               : DOCTOR_FINE;
}

void doctor_refused_commands(const struct doctor_case *c, struct doctor_finding *f)
{
    for (const struct refusal *r = refusals; r < refusals + ARRAY_LEN(refusals); r++) {
        if (MUTANT(only_writes_are_refused) && !r->is_of_writes) break;
        const struct sign sign = {grade_refusals,
                                  r->is_of_writes ? 0 : doctor_usual_rate(c, r->figure),
                                  .seconds = ERROR_SECONDS,
                                  .lasts_s = 5,
                                  .gap_s = 1,
                                  .figure = r->figure,
                                  .least = r->is_of_writes ? 1 : REFUSAL_RATE};
        struct episode e;
        struct doctor_finding its = {.cause = f->cause, .advice = r->advice};
        if (!doctor_find(c, &sign, &e, &its)) continue;
        doctor_say(&its, "The node has refused %s %s (%s per second).", COUNT(e.sum[r->figure]), r->what,
                   COUNT(doctor_rate(e.sum, r->figure)));
        if (!f->severity || (f->until_us && (!its.until_us || its.until_us > f->until_us)))
            *f = its; /* the newest */
    }
}

/* ---- other errors ---- */

static int64_t other_errors(const int64_t s[DOCTOR_FIGURES])
{
    int64_t rate = doctor_rate(s, FIGURE_ERRORS) - doctor_rate(s, FIGURE_OOM_ERRORS);
    for (size_t i = 0; i < ARRAY_LEN(refusals) && !MUTANT(only_writes_are_refused); i++)
        rate -= doctor_rate(s, refusals[i].figure);
    return rate;
}

static enum doctor_severity grade_errors(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    if (s[FIGURE_LOG_ERROR] || s[FIGURE_IMAGE_FAILED] || s[FIGURE_REJECTED] || grade_loading(c, i, sign))
        return DOCTOR_FINE; /* other rules tell of these */
    int64_t rate = other_errors(s);
    bool are_many = rate >= ERROR_WAVE_RATE && rate * 10 >= doctor_rate(s, FIGURE_COMMANDS);
    return are_many && stands_out(s, rate, sign->usual) ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_error_wave(const struct doctor_case *c, struct doctor_finding *f)
{
    int64_t usual = MUTANT(usual_errors_are_wave) ? 0 : doctor_usual_rate(c, FIGURE_ERRORS);
    struct episode e;
    if (!doctor_find(c,
                     &(struct sign){grade_errors, usual, .seconds = ERROR_SECONDS, .lasts_s = 5, .gap_s = 1},
                     &e, f))
        return;
    doctor_say(
        f,
        "%s replies per second %s errors, at %s commands per second. The usual error rate is %s per second.",
        COUNT(other_errors(e.sum)), f->until_us ? "were" : "are", COUNT(doctor_rate(e.sum, FIGURE_COMMANDS)),
        COUNT(usual));
    f->advice = "INFO errorstats shows the error types, and INFO commandstats the affected commands "
                "(failed_calls, rejected_calls). Check whether an application was changed recently.";
}
