/* See restore.h. */
#include "sim/apps/restore.h"

#include <stdlib.h>

#include "sim/nemesis/nemesis.h"
#include "sim/nemesis/sites.h"

#define RESUMES_MS 60000
#define LOOK_MS    500
#define SHIPS_MS   3000

static int count_in_state(struct run *run, const char *state)
{
    int count = 0;
    FOR_RUNNING(process, run) {
        const struct slice info = app_demand(process, "INFO everything")->text;
        const char *line = memmem(info.ptr, info.len, "archive_state:", 14);
        count += line && !strncmp(line + 14, state, strlen(state));
    }
    return count;
}

/* A request from before the end of an outage may still be waiting for its timeout. */
static bool lags(struct run *run)
{
    FOR_RUNNING(process, run) {
        const struct slice info = app_demand(process, "INFO everything")->text;
        const char *line = memmem(info.ptr, info.len, "archive_lag_seconds:", 20);
        if (line && strtod(line + 20, NULL) * 1000 > SHIPS_MS) return true;
    }
    return false;
}

bool restore_await_archiving(struct run *run)
{
    int nodes = 0;
    FOR_RUNNING(process, run) nodes++;
    for (int ms = 0; ms < RESUMES_MS; ms += LOOK_MS) {
        const int shipping = count_in_state(run, "shipping");
        if (shipping && shipping + count_in_state(run, "standby") == nodes && !lags(run)) return true;
        if (ms > RESUMES_MS / 4 && count_in_state(run, "fenced")) return false;
        run_wait(run, LOOK_MS);
    }
    run_abort(run, ORACLE_ARCHIVE, "archiving has not resumed %d s after the last fault", RESUMES_MS / 1000);
}

/* The first SHARED_TAGS are ordinary keys, unless all are home keys. */
static const char *marker_name(const struct run *run, int number, char name[32])
{
    snprintf(name, 32, "%s{%s}marker", number < SHARED_TAGS ? "" : "h:", apps_shared_tag(run, number));
    return name;
}

/* The documents and filters have a suffix to the name. */
static void write_markers(struct process *process, const char *name)
{
    app_demand(process, "INCRBY %s 7", name);
    if (process->run->plan.settings.bloom) app_demand(process, "BF.ADD %s.filter item", name);
    if (!process->run->plan.settings.json) return;
    app_demand(process, "JSON.SET %s.json $ {\"n\":3}", name);
    app_demand(process, "JSON.NUMINCRBY %s.json .n 4", name);
}

static bool has_markers(struct process *process, const char *name)
{
    const struct settings *s = &process->run->plan.settings;
    return app_demand(process, "GET %s", name)->numbers[0] == 7 &&
           (!s->json || app_demand(process, "JSON.GET %s.json .n", name)->numbers[0] == 7) &&
           (!s->bloom || app_demand(process, "BF.EXISTS %s.filter item", name)->numbers[0]);
}

void restore_check(struct run *run)
{
    char name[32];
    if (run_exempts(run, EXEMPT_FENCED, !restore_await_archiving(run))) return;
    for (int i = 0; i <= SHARED_TAGS; i++) write_markers(apps_draw_node(run), marker_name(run, i, name));
    run_wait(run, SHIPS_MS);
    run_note(run, "restore");
    /* The promises of the other checkers end with the disks. */
    memcpy(run->checkers, (const struct checker *[]){&apps_checker, &nemesis_checker, NULL},
           3 * sizeof *run->checkers);
    FOR_RUNNING(process, run) {
        nemesis_crash(process, IO_SIM_POWER_LOSS, false, 0);
        sites_wipe(process);
    }
    rounds_await_nodes(run);
    for (int i = 0; i <= SHARED_TAGS; i++) {
        struct process *process = apps_draw_node(run);
        marker_name(run, i, name);
        run->result.counts.checked[ORACLE_ARCHIVE]++;
        for (int ms = 0; !has_markers(process, name); ms += LOOK_MS) {
            if (ms > SHIPS_MS)
                run_abort(run, ORACLE_ARCHIVE, "after the restore, %s is wrong on node %d", name,
                          process->id);
            run_wait(run, LOOK_MS);
        }
    }
}
