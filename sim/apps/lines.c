/* Measures the lines between sites before the faults begin. The oracle `line`:
 *
 *  - No command on a merging key waits for another site.
 *  - Writes cross a line about once for each site, or with a factor once for each holder there. So does a
 *  repair. - A transfer ends, however slow the line is and however often its connections are reset.
 *
 * All of this needs sites that have every key. */
#include "sim/workload/app.h"

#include <inttypes.h>
#include <stdlib.h>

#include "cluster/cluster.h"
#include "shard/node.h"
#include "sim/apps/home/home.h"

#define FAR_MS       300
#define PIECES       200
#define PIECE_BYTES  10000
#define LOAD_BYTES   (PIECES * PIECE_BYTES)
#define SLOW_KB      60  /* the load takes longer than any time-out of a repair */
#define BRISK_KB     300 /* ... and longer than RESET_GAP_MS */
#define RESET_GAP_MS 3000
#define RESET_BYTES  300000 /* that a reset may lose on each link */
#define IDLE_BYTES   3000   /* a second, on each link */
#define SETTLE_MS    3000

enum { CHECK_NEAR = 1, CHECK_STREAM, CHECK_REPAIR, CHECK_SLOW, CHECK_RESETS };
enum { LOAD_KEYS, LOAD_VALUE, LOAD_HOME };

struct lines {
    struct app app;
    int load;
    struct process *writer;
    int far_site;
    int far_nodes, links; /* of that site; between it and the writer's */
};

static struct lines *lines_of(const struct run *run)
{
    return run->states[CHECKER_LINES];
}

static int site_of(const struct process *process)
{
    return 1 + process->id % process->run->plan.settings.sites;
}

/* ---- near ---- */

static void check_near(struct run *run)
{
    struct app *app = &lines_of(run)->app;
    run_lay_lines(run, FAR_MS, 0);
    FOR_RUNNING(process, run) {
        for (int tag = 0; tag < SHARED_TAGS && app_open(app, process, NULL); tag++) {
            const int64_t began_us = run_now_us(run);
            app_say(app, "INCR {%s}near", apps_shared_tag(run, tag));
            app_say(app, "GET {%s}near", apps_shared_tag(run, tag));
            app_say(app, "DEL {%s}near", apps_shared_tag(run, tag));
            app_await(app);
            run->result.counts.checked[ORACLE_LINE]++;
            if (run_now_us(run) - began_us >= 2000 * FAR_MS)
                run_fail(run, ORACLE_LINE, NULL, "commands on node %d have waited for another site",
                         process->id);
        }
    }
}

/* ---- transfers ---- */

static int count_keys(const struct lines *own)
{
    return own->load == LOAD_VALUE ? 1 : PIECES;
}

static struct slice name_key(const struct run *run, int number, char name[32])
{
    const char *prefix = lines_of(run)->load == LOAD_HOME ? "h:" : "";
    const int len =
        snprintf(name, 32, "%s{%s}line%d", prefix, apps_shared_tag(run, number % SHARED_TAGS), number);
    return (struct slice){name, (size_t)len};
}

/* Random bytes, which do not compress. */
static void write_load(struct run *run)
{
    struct lines *own = lines_of(run);
    const size_t len = LOAD_BYTES / (size_t)count_keys(own);
    uint64_t *words = malloc(len), state = run->plan.seed;
    char name[32];
    CHECK(words);
    for (int i = 0; i < count_keys(own) && app_open(&own->app, own->writer, NULL); i++) {
        for (size_t word = 0; word < len / sizeof *words; word++) words[word] = prng_mix(&state);
        app_send(&own->app,
                 (struct slice[]){SLICE("SET"), name_key(run, i, name), {(const char *)words, len}}, 3);
        app_await(&own->app);
    }
    free(words);
}

static void delete_load(struct run *run)
{
    char name[32];
    for (int i = 0; i < count_keys(lines_of(run)); i++)
        app_demand(lines_of(run)->writer, "DEL %s", name_key(run, i, name).ptr);
}

static bool have_all_caught_up(const void *context)
{
    const struct run *run = context;
    FOR_RUNNING(process, run) {
        FOR_RUNNING(peer, run) {
            if (atomic_load(&process->node->cluster->nodes[peer->id].behind_changes)) return false;
        }
    }
    return true;
}

/* Resets the far site's connections to other sites, and cuts or heals them. */
static void break_line(struct run *run, bool stays_cut)
{
    FOR_RUNNING(far, run) {
        FOR_RUNNING(near, run) {
            if (site_of(far) != lines_of(run)->far_site || site_of(near) == site_of(far)) continue;
            io_sim_partition(far->world, near->world, stays_cut);
            io_sim_break(far->world, near->world);
        }
    }
}

static uint64_t crossed_bytes(const struct run *run)
{
    uint64_t bytes = 0;
    for (int site = 1; site <= run->plan.settings.sites; site++)
        if (site != lines_of(run)->far_site)
            bytes += io_sim_line_bytes(run->world, site, lines_of(run)->far_site);
    return bytes;
}

/* The writer is the home, if there is one. Home keys need a majority without the far site. */
static void choose_sites(struct run *run)
{
    struct lines *own = lines_of(run);
    const struct settings *s = &run->plan.settings;
    own->writer = s->home && home_find(run) ? home_find(run) : apps_draw_node(run);
    own->far_site = site_of(own->writer) % s->sites + 1;
    FOR_RUNNING(process, run) own->far_nodes += site_of(process) == own->far_site;
    own->links = own->far_nodes * (s->nodes - own->far_nodes);
    const bool has_home = s->home && home_find(run) && 2 * own->far_nodes < s->nodes;
    own->load = s->line_load == LOAD_HOME && !has_home ? LOAD_KEYS : s->line_load;
}

static int count_crossings(const struct run *run)
{
    const struct lines *own = lines_of(run);
    const int factor = run->plan.settings.factor;
    if (own->load == LOAD_HOME) return own->far_nodes;
    return !factor ? 1 : factor < own->far_nodes ? factor : own->far_nodes;
}

static void check_transfer(struct run *run, int check)
{
    const struct lines *own = lines_of(run);
    const int kb = check == CHECK_SLOW ? SLOW_KB : check == CHECK_STREAM ? 0 : BRISK_KB;
    choose_sites(run);
    if (check != CHECK_STREAM) break_line(run, true);
    const uint64_t bytes_before = crossed_bytes(run);
    write_load(run);
    run_wait(run, 1000);
    run_lay_lines(run, run->plan.settings.line_ms, kb);
    const int64_t began_us = run_now_us(run);
    const int64_t limit_ms = 30000 + (kb ? 4 * (int64_t)own->far_nodes * LOAD_BYTES / kb : 0);
    int64_t resets = 0;
    if (check != CHECK_STREAM) break_line(run, false);
    while (!run_await(run, RESET_GAP_MS, have_all_caught_up, run)) {
        if (run_now_us(run) - began_us > 1000 * limit_ms)
            run_abort(run, ORACLE_LINE, "a transfer to site %d has not ended in %" PRId64 " s", own->far_site,
                      limit_ms / 1000);
        if (check != CHECK_RESETS) continue;
        break_line(run, false);
        resets++;
    }
    const int64_t seconds = 3 + (run_now_us(run) - began_us) / 1000000;
    const int64_t most = count_crossings(run) * (LOAD_BYTES * 5 / 4 + resets * RESET_BYTES) +
                         seconds * own->links * IDLE_BYTES;
    const int64_t bytes = (int64_t)(crossed_bytes(run) - bytes_before);
    run->result.counts.checked[ORACLE_LINE]++;
    run_note(run, "%" PRId64 " bytes have crossed in %" PRId64 " s, with %" PRId64 " resets", bytes, seconds,
             resets);
    if (bytes > most)
        run_fail(run, ORACLE_LINE, NULL, "%d bytes of data have taken %" PRId64 " on the lines to site %d",
                 LOAD_BYTES, bytes, own->far_site);
    run_lay_lines(run, run->plan.settings.line_ms, run->plan.settings.line_kb);
    run_wait(run, SETTLE_MS);
    delete_load(run);
}

static void set_up(struct run *run)
{
    const struct settings *s = &run->plan.settings;
    run_wait(run, SETTLE_MS);
    if (s->line_check == CHECK_NEAR)
        check_near(run);
    else
        check_transfer(run, s->line_check);
    run_lay_lines(run, s->line_ms, s->line_kb);
    run_wait(run, SETTLE_MS);
}

static bool applies(const struct plan *plan)
{
    const struct settings *s = &plan->settings;
    const bool have_all_keys = !s->site_names || !s->factor;
    return s->line_check && s->sites > 1 && s->nodes - s->witness >= s->sites && have_all_keys;
}

const struct checker lines_checker = {
    .applies = applies, .state_bytes = sizeof(struct lines), .set_up = set_up};
