/* The oracle `archive` for home keys: a member that ships, and shows a lag of so many seconds, has every write to
 * home keys that was committed before then. */
#include "sim/apps/home/home.h"

#include <inttypes.h>

#include "cluster/inspect.h"
#include "persist/archive/archive.h"
#include "shard/node.h"

#define PERIOD_US 200000
#define COMMITS   128 /* that are remembered, one for each period */

struct archive_lag {
    struct commit {
        int64_t at_us;
        struct home_mark mark;
    } commits[COMMITS];
    unsigned count;
    struct archive_report reports[RUN_NODES_MAX]; /* at the last look */
    int64_t next_us;
};

static struct archive_lag *lag_of(const struct run *run)
{
    return run->states[CHECKER_ARCHIVE_LAG];
}

/* NULL: none is known. */
static const struct commit *find_commit_before(const struct archive_lag *lag, int64_t at_us)
{
    for (unsigned age = 1; age <= lag->count && age <= COMMITS; age++)
        if (lag->commits[(lag->count - age) % COMMITS].at_us < at_us)
            return &lag->commits[(lag->count - age) % COMMITS];
    return NULL;
}

static void check_writer(struct process *process)
{
    struct run *run = process->run;
    struct archive_report report;
    if (!process->node->archive || !process_has_served(process)) return;
    archive_report(process->node->archive, &report);
    /* Until all shares are there, a member's lag is that of the last writer. So look only at what it has shipped. */
    struct archive_report *last = &lag_of(run)->reports[process->index];
    const bool has_shipped = last->state == ARCHIVE_SHIPS && report.covered_us != last->covered_us;
    *last = report;
    if (report.state != ARCHIVE_SHIPS || !report.covered_epoch || !has_shipped) return;
    const int64_t lag_us = io_monotonic_us(process->app_io) - report.covered_us + report.home_lag_us;
    /* The node's clock may be slow. */
    const struct commit *commit = find_commit_before(lag_of(run), run_now_us(run) - lag_us - lag_us / 10);
    if (!commit || commit->at_us < process->started_us) return; /* a lag begins at the start */
    run->result.counts.checked[ORACLE_ARCHIVE]++;
    if (home_mark_is_before(cluster_inspect(process->node->cluster).home_log, &commit->mark))
        run_fail(run, ORACLE_ARCHIVE, NULL,
                 "node %d shows an archive lag of %" PRId64
                 " ms, and lacks a write to home keys from %" PRId64 " ms ago",
                 process->id, lag_us / 1000, (run_now_us(run) - commit->at_us) / 1000);
}

static void on_tick(struct run *run)
{
    struct archive_lag *lag = lag_of(run);
    if (home_is_lost(run)) lag->count = 0;
    if (!run->has_load || home_is_lost(run) || run_now_us(run) < lag->next_us) return;
    lag->next_us = run_now_us(run) + PERIOD_US;
    const struct process *home = home_find(run);
    const struct lease_status *lease = home ? cluster_inspect(home->node->cluster).lease : NULL;
    if (lease && lease->committed)
        lag->commits[lag->count++ % COMMITS] =
            (struct commit){run_now_us(run), {.term = lease->term, .index = lease->committed}};
    FOR_RUNNING(process, run) check_writer(process);
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps && plan->settings.archive && plan->settings.home;
}

const struct checker archive_lag_checker = {
    .applies = applies, .state_bytes = sizeof(struct archive_lag), .on_tick = on_tick};
