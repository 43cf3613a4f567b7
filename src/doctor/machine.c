/* Rules about the machine: its disk, its CPUs, its clock. */
#include "doctor/internal.h"

#include <errno.h>
#include <stdlib.h>

#define DISK_SPARE_BYTES (INT64_C(64) << 20) /* beside the next image: a file of the log */
#define SLOW_SYNC_US     20000               /* that each write waits for */
#define STALL_US         1000000             /* of a disk, or of the whole process */
#define STARVED_PART     5                   /* a fifth of a shard's time */
#define CLOCK_STEP_US    1000000

/* ---- the disk ---- */

static int64_t bytes_needed(const int64_t s[DOCTOR_FIGURES])
{
    return (s[FIGURE_IMAGE_BYTES] > s[FIGURE_DATA_BYTES] ? s[FIGURE_IMAGE_BYTES] : s[FIGURE_DATA_BYTES]) +
           DISK_SPARE_BYTES;
}

static bool fails(const int64_t s[DOCTOR_FIGURES])
{
    return s[FIGURE_LOG_ERROR] || s[FIGURE_IMAGE_FAILED];
}

static bool is_full(const int64_t s[DOCTOR_FIGURES])
{
    int64_t error = s[FIGURE_LOG_ERROR], free = s[FIGURE_DISK_FREE_BYTES];
    if (MUTANT(full_disk_is_broken)) return false;
    return error == ENOSPC || error == EDQUOT || error == EFBIG || (free >= 0 && free < bytes_needed(s));
}

static enum doctor_severity grade_full(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    if (!is_full(c->seconds[i])) return DOCTOR_FINE;
    return fails(c->seconds[i]) ? DOCTOR_CRITICAL : DOCTOR_WARNING;
}

static void say_failure(const struct doctor_case *c, const struct episode *e, struct doctor_finding *f)
{
    int error = (int)e->most[FIGURE_LOG_ERROR];
    doctor_say(f, c->logs && error ? "The WAL cannot be written" : "Data cannot be saved");
    if (error) doctor_say(f, " (%s)", strerror(error));
    doctor_say(f, c->logs && error ? ", so writes are refused."
                                   : "; if `save` rules are set, writes may be refused (MISCONF).");
}

void doctor_disk_full(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_full, .lasts_s = 5}, &e, f)) return;
    const int64_t *last = c->seconds[e.last];
    f->explains = CAUSE(ARCHIVE_LAG);
    if (fails(e.most)) say_failure(c, &e, f);
    if (last[FIGURE_DISK_FREE_BYTES] >= 0)
        doctor_say(f, "%sThe disk has %s free, and the next snapshot may need %s.", fails(e.most) ? " " : "",
                   SIZE(last[FIGURE_DISK_FREE_BYTES]), SIZE(bytes_needed(last)));
    f->advice = "Free some space on the file system of `dir`, or raise its quota; the node recovers "
                "automatically. Do not delete anything in weft-data.";
}

static enum doctor_severity grade_failing(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    return fails(c->seconds[i]) && !is_full(c->seconds[i]) ? DOCTOR_CRITICAL : DOCTOR_FINE;
}

void doctor_disk_failing(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_failing, .lasts_s = 5}, &e, f)) return;
    f->explains = CAUSE(ARCHIVE_LAG);
    say_failure(c, &e, f);
    f->advice =
        "The server log names the file. Check the permissions and the mount of `dir`, and the kernel log. "
        "Do not restart before a BGSAVE has succeeded.";
}

static enum doctor_severity grade_slow(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    int64_t limit_us = c->syncs_always || MUTANT(any_sync_holds_up) ? SLOW_SYNC_US : STALL_US;
    bool is_slow = s[FIGURE_SYNCS] && s[FIGURE_SYNC_US] / s[FIGURE_SYNCS] >= limit_us;
    /* The first write after a pause may be counted as late, too, however quick the disk is. */
    bool is_late = s[FIGURE_LOG_LATE] && s[FIGURE_SYNC_US] + s[FIGURE_DISK_WAIT_US] >= STALL_US / 2;
    bool stalls = is_late || s[FIGURE_DISK_WAIT_US] >= STALL_US;
    return is_slow || (stalls && !MUTANT(stalled_disk_unseen)) ? DOCTOR_WARNING : DOCTOR_FINE;
}

void doctor_slow_disk(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_slow, .seconds = 3, .lasts_s = 5}, &e, f)) return;
    int64_t sync_us = e.sum[FIGURE_SYNCS] ? e.sum[FIGURE_SYNC_US] / e.sum[FIGURE_SYNCS] : 0;
    f->explains = CAUSE(MEMORY_LIMIT) | CAUSE(EVICTION_WAVE) | CAUSE(ARCHIVE_LAG); /* replies pile up */
    if (e.most[FIGURE_DISK_WAIT_US] > 2 * sync_us)
        doctor_say(f, "The disk has stalled for up to %s", TIME(e.most[FIGURE_DISK_WAIT_US]));
    else
        doctor_say(f, "A WAL fsync takes %s on average", TIME(sync_us));
    doctor_say(f, "%s.", c->syncs_always || e.sum[FIGURE_LOG_LATE] ? ", and replies wait for it" : "");
    f->advice = c->syncs_always
                    ? "Check what else is using the disk of `dir` (iostat -x 1). With appendfsync everysec, "
                      "replies normally do not wait for fsync, but a crash may lose about a second of writes."
                    : "Check what else is using the disk of `dir` (iostat -x 1), and whether the volume is "
                      "throttled.";
}

/* ---- CPUs ---- */

static int64_t still_us(const int64_t s[DOCTOR_FIGURES])
{
    return s[FIGURE_LENGTH_US] - SECOND_US;
}

static enum doctor_severity grade_starved(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    const int64_t *s = c->seconds[i];
    bool waits = doctor_rate(s, FIGURE_CPU_WAIT_US) > s[FIGURE_SHARDS] * SECOND_US / STARVED_PART;
    return waits || still_us(s) >= STALL_US ? DOCTOR_WARNING : DOCTOR_FINE;
}

static bool starving_counts(const struct doctor_case *c, const struct episode *e)
{
    return e->count >= 3 || (still_us(e->most) >= STALL_US && !MUTANT(standstill_unseen));
}

void doctor_starved_cpu(const struct doctor_case *c, struct doctor_finding *f)
{
    const struct sign sign = {.grade = grade_starved, .counts = starving_counts, .lasts_s = 10, .gap_s = 2};
    struct episode e;
    if (!doctor_find(c, &sign, &e, f)) return;
    f->explains = CAUSE(SLOW_DISK) | CAUSE(PEER_LAG) | CAUSE(OVERLOAD);
    if (still_us(e.most) >= STALL_US) {
        doctor_say(f, "The whole process was frozen for about %s.", TIME(still_us(e.most)));
        f->advice = "The process was stopped or swapped out, or its virtual machine was paused. Check swap "
                    "activity and steal time (vmstat 1).";
        return;
    }
    double wait_us = (double)e.sum[FIGURE_CPU_WAIT_US]; /* a long one is counted when it ends */
    double shards_us = (double)e.sum[FIGURE_LENGTH_US] * (double)e.most[FIGURE_SHARDS];
    doctor_say(f, "Shards spent %d%% of their time waiting for a CPU.",
               doctor_percent(wait_us < shards_us ? wait_us : shards_us, shards_us));
    f->advice = "Check whether other processes are using the CPUs (top), the container's CPU quota is "
                "exhausted (cpu.stat), or `shards` exceeds the number of CPUs.";
}

/* ---- the clock ---- */

static enum doctor_severity grade_clock(const struct doctor_case *c, size_t i, const struct sign *sign)
{
    int64_t step_us = c->seconds[i][FIGURE_CLOCK_STEP_US];
    return (MUTANT(clock_only_leaps) ? step_us : llabs(step_us)) >= CLOCK_STEP_US ? DOCTOR_WARNING
                                                                                  : DOCTOR_FINE;
}

void doctor_clock_jump(const struct doctor_case *c, struct doctor_finding *f)
{
    struct episode e;
    if (!doctor_find(c, &(struct sign){.grade = grade_clock, .lasts_s = 60}, &e, f)) return;
    int64_t step_us = c->seconds[e.last][FIGURE_CLOCK_STEP_US];
    f->explains = CAUSE(CLOCK_SKEW) | CAUSE(EXPIRY_WAVE);
    doctor_say(f, "The system clock jumped %s by %s", step_us > 0 ? "forward" : "back", TIME(llabs(step_us)));
    if (e.count > 1) doctor_say(f, ", the last of %s jumps", COUNT(e.count));
    doctor_say(f, ". Keys with a TTL may expire that much %s.", step_us > 0 ? "earlier" : "later");
    f->advice = "Let NTP slew the clock instead of stepping it (chronyc tracking). On a virtual machine, a "
                "suspend or migration can also cause this.";
}
