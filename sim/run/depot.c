/* See depot.h. */
#include "sim/run/depot.h"

#include <inttypes.h>
#include <stdlib.h>

#include "persist/archive/internal.h"
#include "base/mark.h"
#include "server/start.h"
#include "persist/shard/load.h"
#include "sim/format.h"
#include "sim/oracle/archived.h"
#include "sim/oracle/peers.h"
#include "sim/nemesis/sites.h"
#include "sim/s3/server.h"

#define SECOND_US   INT64_C(1000000)
#define PATIENCE_US (60 * SECOND_US) /* for anything, when faults have ended */
#define LOOK_US     (SECOND_US / 10)
#define SWEEP_US    (5 * SECOND_US) /* that deleting takes, one object after the other */
#define MARKS_MAX   4096
#define RIVALS_MAX  256
#define IMPORTED "backup.rdb"
#define FAIL(run, ...) run_fail(run, ORACLE_ARCHIVE, NULL, __VA_ARGS__)

struct rival {
    struct io_world *world;
    struct archive *archive; /* NULL: there is none */
    struct log *log;         /* never runs; NULL: it only verifies */
    struct config config;
    bool takes_over;
    int64_t until_us;
    uint64_t newest; /* manifest, when it began */
    char said[2 * ARCHIVE_SENTENCE_MAX];
};

struct depot {
    struct prng prng;
    struct io_world *world;
    struct object_store *store;
    struct archived *archived;
    int64_t cut_until_us; /* 0: it is not */
    int64_t renewed_us; /* then the newest manifest came */
    struct rival rival;
    uint32_t rival_lives[RIVALS_MAX]; /* a claim may arrive when its rival has gone */
    int rivals;
    char texts[DEPOT_WORDS_MAX][96];

    /* Of a node that is alone. */
    int64_t acts_at_us; /* its operator, as it ships no more; 0: all is well */
    bool is_fenced, takes_over, is_empty;
    int64_t restore_at_us; /* 0: the newest state */
    /* Options for one start stay on its command line until its disk is lost. */
    bool leaves_options, imports, has_changed_file;
    char restore_at[32];
    struct mark_of_time {
        int64_t at_us;
        uint64_t epoch; /* could be restored by then */
    } marks[MARKS_MAX];
    int mark_count;
    uint64_t covered;
};

static bool goes_on(const struct run *run)
{
    return !run->result.finding.found;
}

static int64_t draw_us(struct depot *depot, int64_t most_us)
{
    return 1 + (int64_t)prng_below(&depot->prng, (uint64_t)most_us >> prng_below(&depot->prng, 5));
}

/* ---- the store ---- */

/* A rival that was not told to take over waits until the writer has been silent for a lease. */
static void check_lease(struct run *run, const struct manifest *newest, bool was_held)
{
    struct depot *depot = run->depot;
    const struct rival *rival = &depot->rival;
    const int64_t silent_ms = (run_now_us(run) - depot->renewed_us) / 1000;
    depot->renewed_us = run_now_us(run);
    if (!rival->archive || rival->takes_over || newest->head.life != rival->archive->self.life) return;
    if (was_held && newest->head.term == newest->number && silent_ms < run->plan.archive.lease_ms)
        FAIL(run, "another machine takes the archive %" PRId64 " ms after its writer has renewed the lease", silent_ms);
}

static void changed(void *context, const char *key)
{
    struct run *run = context;
    size_t len;
    const struct manifest *newest = archived_newest(run->depot->archived);
    const uint64_t number = newest->number;
    const bool was_held = number && !(newest->head.flags & MANIFEST_RELEASED);
    archived_changed(run->depot->archived, key);
    if (newest->number != number) check_lease(run, newest, was_held);
    if (run->options.follow)
        printf("%10.6f bucket %s %s\n", (double)(run_now_us(run) - run->start_us) / 1e6,
               object_store_peek(run->depot->store, key, &len) ? "has" : "drops", key);
}

void depot_begin(struct run *run)
{
    const struct plan_archive *plan = &run->plan.archive;
    struct depot *depot = run->depot = calloc(1, sizeof *depot);
    CHECK(depot);
    prng_seed(&depot->prng, plan->seed);
    depot->imports = depot->leaves_options = !run->plan.is_cluster && plan->seed % 2;
    depot->world = io_sim_node(run->world, "store");
    depot->rival.world = io_sim_node(run->world, "rival");
    depot->store = object_store_create(depot->world, &(struct object_store_config){.bucket = "bucket",
                                                                                    .access_key = "KEY",
                                                                                    .port = 9000,
                                                                                    .page_max = plan->page_max,
                                                                                    .keys_life_us = plan->keys_life_us,
                                                                                    .changed = changed,
                                                                                    .context = run});
    CHECK(depot->store);
    depot->archived = archived_create(run, depot->store);
    for (enum io_sim_fault fault = 0; fault < IO_SIM_FAULT_COUNT; fault++)
        if (io_sim_fault_row(fault)->group == IO_SIM_DISK) io_sim_fault_set_node(depot->rival.world, fault, 0);
    /* The archive counts on a grace being much longer than these: ten minutes in life. */
    io_sim_fault_set_value(run->world, IO_SIM_STORE_STALE_LIST, plan->grace_ms * 1000 / 4);
    io_sim_fault_set_value(run->world, IO_SIM_STORE_APPLIED_LATER, plan->grace_ms * 1000 * 3);
    io_sim_fault_set_value(run->world, IO_SIM_STORE_SLOW_DRIP, 500);
}

char *const *depot_environment(const struct run *run)
{
    static char *const fixed[] = {"AWS_ACCESS_KEY_ID=KEY", "AWS_SECRET_ACCESS_KEY=secret", NULL};
    static char *const renewed[] = {"AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:9000/credentials", NULL};
    return run->plan.archive.keys_life_us ? renewed : fixed;
}

__attribute__((format(printf, 5, 6))) static void add_words(struct depot *depot, char **words, int *count, char *name,
                                                            const char *format, ...)
{
    CHECK(*count + 2 <= DEPOT_WORDS_MAX);
    FORMAT_ARGS(depot->texts[*count], sizeof depot->texts[0], format);
    words[*count] = name;
    words[*count + 1] = depot->texts[*count];
    *count += 2;
}

static int common_words(struct run *run, char **words)
{
    const struct plan_archive *plan = &run->plan.archive;
    struct depot *depot = run->depot;
    int count = 0;
    add_words(depot, words, &count, "--archive-url", "s3://bucket/" ARCHIVED_PREFIX "?endpoint=http://store:9000");
    add_words(depot, words, &count, "--archive-interval", "%dms", plan->interval_ms);
    add_words(depot, words, &count, "--archive-grace", "%dms", plan->grace_ms);
    add_words(depot, words, &count, "--archive-lease", "%dms", plan->lease_ms);
    add_words(depot, words, &count, "--archive-keep-time", "%dms", plan->keep_ms);
    add_words(depot, words, &count, "--archive-keep-images", "%d", plan->keep_images);
    add_words(depot, words, &count, "--archive-image-after", "%d", plan->image_after);
    add_words(depot, words, &count, "--archive-backlog-size", "%d", plan->backlog_bytes);
    add_words(depot, words, &count, "--archive-object-size", "%d", plan->object_bytes);
    return count;
}

static int64_t wall_ms(const struct process *process, int64_t at_us)
{
    return (io_sim_realtime_us(process->world) - run_now_us(process->run) + at_us) / 1000;
}

/* The file has no keys, so a second import would lose all. Once it is imported, it may change or go. */
static void prepare_import(struct process *process)
{
    static const char file[] = "REDIS0009\xff\0\0\0\0\0\0\0\0", other[] = "REDIS0009\xfe\0\xff\0\0\0\0\0\0\0\0";
    struct depot *depot = process->run->depot;
    struct io *io = io_create(process->world, &(int){0});
    const uint64_t choice = prng_below(&depot->prng, 6);
    if (!depot->covered)
        io_file_store_atomic(io, IMPORTED, file, sizeof file - 1);
    else if (depot->has_changed_file || choice == 0)
        io_file_remove(io, IMPORTED);
    else if (choice == 1)
        io_file_store_atomic(io, IMPORTED, other, sizeof other - 1);
    const int64_t bytes = io_file_size(io, IMPORTED); /* the disk may have failed */
    depot->imports = depot->covered || bytes == sizeof file - 1;
    depot->has_changed_file = depot->imports && bytes == sizeof other - 1;
    if (depot->covered) MARK("archive.import_repeated");
    io_destroy(io);
}

int depot_words(struct process *process, char **words)
{
    struct depot *depot = process->run->depot;
    int count = common_words(process->run, words);
    int64_t ms = wall_ms(process, depot->restore_at_us);
    if (depot->restore_at_us)
        snprintf(depot->restore_at, sizeof depot->restore_at, "%" PRId64 ".%03d", ms / 1000, (int)(ms % 1000));
    depot->has_changed_file &= depot->imports;
    if (depot->imports) prepare_import(process);
    if (depot->imports) add_words(depot, words, &count, "--import", IMPORTED);
    if (depot->takes_over) add_words(depot, words, &count, "--archive-take-over", "yes");
    if (depot->restore_at[0]) add_words(depot, words, &count, "--restore-at", "%s", depot->restore_at);
    depot->acts_at_us = 0;
    return count;
}

bool depot_expects_refusal(const struct process *process)
{
    const struct depot *depot = process->run->depot;
    if (!depot || !depot->has_changed_file) return false;
    if (process->node) FAIL(process->run, "the node starts with `--import` of a file that has changed");
    MARK("archive.changed_import_refused");
    return true;
}

/* ---- the rival ---- */

static void rival_says(void *context, enum config_log level, const char *sentence)
{
    struct run *run = context;
    snprintf(run->depot->rival.said, sizeof run->depot->rival.said, "%s", sentence);
    if (run->options.follow) printf("%10.6f rival: %s\n", (double)(run_now_us(run) - run->start_us) / 1e6, sentence);
}

/* A member that is not in its cluster yet: it ships nothing, and renews its lease. */
static struct archive_standing rival_stands(void *context)
{
    return (struct archive_standing){0};
}

static bool rival_plays(void *context, bool is_image, const uint8_t *blocks, size_t len, char why[ARCHIVE_SENTENCE_MAX])
{
    return true; /* what they mean is judged when the node loads them */
}

enum rival_kind { RIVAL_TAKES_OVER, RIVAL_MEMBER, RIVAL_VERIFIES, RIVAL_ALONE, RIVAL_KINDS };

static void rival_begin(struct run *run, enum rival_kind kind, int64_t until_us)
{
    struct rival *rival = &run->depot->rival;
    const struct archive_host host = {.context = run,
                                      .environment = depot_environment(run),
                                      .say = rival_says,
                                      .standing = kind == RIVAL_MEMBER ? rival_stands : NULL,
                                      .play = rival_plays};
    char *words[1 + DEPOT_WORDS_MAX] = {"weft-server"}, error[CONFIG_FATAL_MAX + ARCHIVE_SENTENCE_MAX];
    struct config_arguments arguments;
    int failure;
    struct io *io = io_create(rival->world, &failure);
    config_arguments_parse(&arguments, 1 + common_words(run, words + 1), words);
    CHECK(start_load_config(&rival->config, io, &arguments, NULL, error));
    config_arguments_free(&arguments);
    rival->config.archive_take_over = rival->takes_over = kind == RIVAL_TAKES_OVER;
    rival->log = kind == RIVAL_VERIFIES ? NULL : log_create(&(struct log_host){0}, io, "", &(struct log_place){0}, false);
    CHECK(!rival->log || io_dir_make(io, rival->log->folder) == 0);
    rival->archive = archive_create(&host, io, &rival->config, rival->log, NULL, error);
    CHECK(rival->archive);
    rival->until_us = until_us;
    rival->newest = archived_newest(run->depot->archived)->number;
    io_wake(io);
}

static void rival_end(struct depot *depot)
{
    struct rival *rival = &depot->rival;
    if (!rival->archive) return;
    io_sim_node_crash(rival->world, IO_SIM_KILL, false);
    io_destroy(archive_io(rival->archive));
    archive_destroy(rival->archive);
    if (rival->log) log_destroy(rival->log);
    config_free(&rival->config);
    io_sim_disk_wipe(rival->world);
    rival->archive = NULL;
}

static void check_belief(struct run *run, const struct archive *a)
{
    if (a->self.term) archived_check_belief(run->depot->archived, &a->stored);
    if (a->report.bucket.fence == BUCKET_FENCE_MISSING) FAIL(run, "the store is said to know no conditions");
}

static void rival_turn(struct run *run)
{
    struct depot *depot = run->depot;
    struct archive *a = depot->rival.archive;
    bool lives = archive_get_up(a, INT64_MAX);
    int64_t due_us = archive_lie_down(a);
    io_sim_sleep(archive_io(a), due_us < depot->rival.until_us ? due_us : depot->rival.until_us);
    check_belief(run, a);
    bool is_writer = archived_newest(depot->archived)->head.life == a->self.life;
    if (archive_start(a) == ARCHIVE_START_REFUSED && (is_writer || (!depot->rival.log && run->healing)))
        FAIL(run, "on another machine: %s", depot->rival.said);
    if (a->stored.number && a->stored.number < depot->rival.newest)
        FAIL(run, "another machine takes manifest %" PRIu64 " for the newest, which %" PRIu64 " was when it began",
             a->stored.number, depot->rival.newest);
    if (!lives || run_now_us(run) >= depot->rival.until_us) rival_end(depot);
}

/* As a member it takes only an archive that is deserted: the node sleeps, for so long that its next numbers are deleted. */
int64_t depot_call_rival(struct process *process)
{
    struct run *run = process->run;
    struct depot *depot = run->depot;
    int64_t grace_us = run->plan.archive.grace_ms * INT64_C(1000), length_us = draw_us(depot, 4 * grace_us);
    enum rival_kind kind = (enum rival_kind)(prng_below(&depot->prng, RIVAL_KINDS + 1) % RIVAL_KINDS);
    bool is_member = kind == RIVAL_MEMBER;
    if (depot->rival.archive || depot->rivals == RIVALS_MAX) return -1;
    if (is_member) length_us = 3 * grace_us + 6000 * (int64_t)run->plan.archive.lease_ms;
    if (is_member) process->paused_until_us = run_now_us(run) + length_us;
    rival_begin(run, kind, run_now_us(run) + length_us);
    depot->rival_lives[depot->rivals++] = depot->rival.archive->self.life;
    return is_member ? length_us : 0;
}

/* ---- the node ---- */

static void wipe(struct process *process)
{
    struct depot *depot = process->run->depot;
    sites_wipe(process);
    process->durable = depot->covered;
    process->flushed = 0;
    depot->is_empty = true;
    depot->takes_over = depot->imports = false;
    depot->restore_at[0] = 0;
}

static void crash(struct process *process, int64_t downtime_us)
{
    struct depot *depot = process->run->depot;
    if (process->up) process_crash(process);
    process->restart_at_us = run_now_us(process->run) + downtime_us;
    process->next_shards = 1 + (int)prng_below(&depot->prng, PLAN_SHARDS_MAX);
}

int64_t depot_lose_disk(struct process *process)
{
    crash(process, draw_us(process->run->depot, SECOND_US));
    wipe(process);
    return 0;
}

int64_t depot_cut_off(struct run *run)
{
    struct depot *depot = run->depot;
    if (depot->cut_until_us) return -1;
    depot->cut_until_us = run_now_us(run) + draw_us(depot, 20 * SECOND_US);
    io_sim_isolate(depot->world, true);
    if (prng_below(&depot->prng, 2)) io_sim_reset_connections(depot->world);
    return 0;
}

static void note_covered(struct depot *depot, uint64_t epoch, int64_t now_us)
{
    if (epoch <= depot->covered) return;
    depot->covered = epoch;
    if (depot->mark_count < MARKS_MAX) depot->marks[depot->mark_count++] = (struct mark_of_time){now_us, epoch};
}

/* It may give up when a rival has the archive, or its own disk fails; its operator sees that after a while. */
void depot_look_at(struct process *process)
{
    struct run *run = process->run;
    struct depot *depot = run->depot;
    const struct archive *a = process->node->archive;
    enum archive_state state = a->report.state;
    check_belief(run, a);
    if (process->kept) note_covered(depot, a->report.covered_epoch, run_now_us(run));
    if (a->self.term && !depot->leaves_options) depot->takes_over = false;
    if (a->is_recent_cut) FAIL(run, "node %d finds the archive damaged: %s", process->index, a->why);
    if (a->main.fiber || (state != ARCHIVE_FENCED && state != ARCHIVE_FAILED) || depot->acts_at_us) return;
    /* A member that lacks archived writes stands by in this state, and may be stopped in it. */
    if (run->plan.is_cluster && state == ARCHIVE_FENCED && atomic_load(&a->stop)) return;
    bool is_disk = strncmp(a->why, a->folder, strlen(a->folder)) == 0 && run->plan.log_fails;
    bool is_rival = false;
    for (int i = 0; i < depot->rivals; i++) is_rival |= depot->rival_lives[i] == archived_newest(depot->archived)->head.life;
    if (state == ARCHIVE_FENCED ? !is_rival : !is_disk)
        FAIL(run, "node %d gives the archive up for no reason: %s", process->index, a->why);
    depot->is_fenced = state == ARCHIVE_FENCED;
    depot->acts_at_us = run_now_us(run) + (archive_start(a) == ARCHIVE_START_REFUSED ? 0 : draw_us(depot, SECOND_US));
    if (depot->is_fenced) MARK("archive.fenced");
}

/* One of the two things that the node's log proposes. */
static void act(struct process *process)
{
    struct depot *depot = process->run->depot;
    depot->acts_at_us = 0;
    crash(process, draw_us(depot, SECOND_US));
    if (depot->is_fenced && prng_below(&depot->prng, 2))
        wipe(process);
    else if (depot->is_fenced)
        depot->takes_over = !depot->takes_over; /* one that was left there needs a start without it */
}

/* Nothing that was changed after the moment. */
static void check_moment(struct process *process, uint64_t epoch)
{
    int64_t at_us = 0, moment_us = process->run->depot->restore_at_us;
    for (uint64_t e = 0; (e = kept_next(process->kept, e, &at_us)) <= epoch;)
        if (wall_ms(process, at_us) > wall_ms(process, moment_us))
            FAIL(process->run, "the restore has epoch %" PRIu64 ", which began %" PRId64 " us after the moment asked for", e,
                 at_us - moment_us);
}

void depot_recovered(struct process *process, uint64_t epoch)
{
    struct depot *depot = process->run->depot;
    int64_t at_us;
    if (kept_next(process->kept, epoch, &at_us) <= depot->covered)
        FAIL(process->run, "epoch %" PRIu64 " was reported as shipped, but %s has %" PRIu64 " as the last one", depot->covered,
             depot->is_empty ? "the restore" : "the node's own disk", epoch);
    if (depot->restore_at_us) check_moment(process, epoch);
    if (depot->is_empty && epoch) MARK("archive.restored");
    if (depot->is_empty || depot->covered > epoch) depot->covered = epoch; /* the numbers of empty epochs come again */
    for (int i = 0; i < depot->mark_count; i++)
        if (depot->marks[i].epoch > epoch) depot->marks[i].epoch = epoch;
    depot->is_empty = false;
    depot->restore_at_us = 0;
}

void depot_stopped(struct process *process)
{
    const struct run *run = process->run;
    if (run->stopping && process->kept && run->depot->covered < kept_last(process->kept))
        FAIL(process->run, "the node has stopped in order, and not shipped everything");
}

/* ---- turns ---- */

bool depot_turn(struct run *run)
{
    struct depot *depot = run->depot;
    const struct archive *rival = depot->rival.archive;
    int64_t now_us = run_now_us(run);
    if (depot->cut_until_us && (depot->cut_until_us <= now_us || run->healing)) {
        depot->cut_until_us = 0;
        io_sim_isolate(depot->world, false);
    }
    if (depot->acts_at_us && depot->acts_at_us <= now_us && goes_on(run)) act(&run->processes[0]);
    if (io_sim_ready(object_store_io(depot->store)))
        object_store_turn(depot->store);
    else if (rival && io_sim_ready(archive_io(rival)))
        rival_turn(run);
    else
        return false;
    return true;
}

void depot_end(struct run *run)
{
    rival_end(run->depot);
    archived_free(run->depot->archived);
    object_store_destroy(run->depot->store);
    free(run->depot);
}

/* ---- the end ---- */

static void pass(struct run *run, int64_t length_us)
{
    for (int64_t end_us = run_now_us(run) + length_us; goes_on(run) && run_now_us(run) < end_us;)
        schedule_step(run, end_us);
}

/* Somebody has shipped all that it had at some time since then. */
static bool is_shipped(const struct run *run, int64_t since_us, const char **why)
{
    for (const struct process *p = run->processes; p < run->processes + run->plan.nodes; p++) {
        const struct archive *a = p->up && !p->stop_asked_us ? p->node->archive : NULL;
        if (a && a->report.bucket.error[0]) *why = a->report.bucket.error;
        if (a && a->self.term && a->self.term == archived_newest(run->depot->archived)->head.term &&
            a->report.covered_epoch && a->report.covered_us > since_us && !load_is_under_way(p->node))
            return true;
    }
    return false;
}

static void await_shipped(struct run *run, const char *when)
{
    const char *why = "no error is shown";
    for (int64_t since_us = run_now_us(run); goes_on(run) && !is_shipped(run, since_us, &why); pass(run, LOOK_US))
        if (run_now_us(run) > since_us + PATIENCE_US)
            FAIL(run, "%s: the archive has not caught up after %" PRId64 " s; %s", when, PATIENCE_US / SECOND_US, why);
}

/* A sweep marks, and deletes a grace later; one may have just begun. */
static void await_tidy(struct run *run)
{
    char what[2 * BUCKET_NAME_MAX];
    int64_t since_us = run_now_us(run), most_us = 2 * (run->plan.archive.grace_ms * INT64_C(1000) + SWEEP_US);
    for (; goes_on(run) && archived_has_orphan(run->depot->archived, since_us, what, sizeof what); pass(run, LOOK_US))
        if (run_now_us(run) > since_us + most_us) FAIL(run, "%s after %" PRId64 " ms", what, most_us / 1000);
}

/* Between the oldest image and now, mostly while there were changes. */
static void choose_moment(struct process *process)
{
    struct depot *depot = process->run->depot;
    int64_t now_us = run_now_us(process->run);
    int64_t back_ms = wall_ms(process, now_us) - archived_newest(depot->archived)->images[0].from_ms;
    int64_t oldest_us = now_us - 1000 * back_ms, busy_us = process->run->start_us + process->run->plan.duration_us;
    int64_t last_us = oldest_us < busy_us && busy_us < now_us ? busy_us : now_us;
    depot->restore_at_us = oldest_us + (int64_t)prng_below(&depot->prng, (uint64_t)(last_us - oldest_us) + 1);
    const struct manifest_image *image = manifest_last_image(archived_newest(depot->archived));
    int64_t moment_ms = wall_ms(process, depot->restore_at_us);
    while (image->from_ms > moment_ms) image--;
    if (image->last && moment_ms > image->until_ms) { /* a gap is refused: this is what the node proposes then */
        depot->restore_at_us -= 1000 * (moment_ms - image->until_ms);
        MARK("archive.restored_before_gap");
    }
    depot->covered = 0;
    for (int i = 0; i < depot->mark_count && depot->marks[i].at_us <= depot->restore_at_us; i++)
        depot->covered = depot->marks[i].epoch;
    MARK("archive.restored_at");
}

/* A writer that reaches its store keeps the archive, even while nothing changes. */
static void start_test_copy(struct run *run)
{
    struct depot *depot = run->depot;
    const uint64_t term = archived_newest(depot->archived)->head.term;
    rival_begin(run, RIVAL_ALONE, INT64_MAX);
    for (int64_t end_us = run_now_us(run) + PATIENCE_US;
         goes_on(run) && archive_start(depot->rival.archive) != ARCHIVE_START_REFUSED; pass(run, LOOK_US))
        if (archived_newest(depot->archived)->head.term != term)
            FAIL(run, "a second server has taken the archive from a writer that reaches it");
        else if (run_now_us(run) > end_us)
            FAIL(run, "a second server is not refused");
    if (goes_on(run)) MARK("archive.test_copy_refused");
    rival_end(depot);
}

/* Only the archive knows that the option has acted. */
static void repeat_on_new_disk(struct run *run)
{
    struct depot *depot = run->depot;
    struct process *process = &run->processes[0];
    char restore_at[sizeof depot->restore_at];
    memcpy(restore_at, depot->restore_at, sizeof restore_at);
    crash(process, 0);
    wipe(process);
    memcpy(depot->restore_at, restore_at, sizeof restore_at);
    for (int i = 0; i < run->client_count; i++) client_cut(&run->clients[i]);
    await_shipped(run, "after a start on a new disk that repeats restore-at");
    if (goes_on(run) && process->node->archive->settings.restore_ms)
        FAIL(run, "restore-at has acted again on a new disk");
}

void depot_judge(struct run *run)
{
    struct depot *depot = run->depot;
    struct process *process = &run->processes[0];
    rival_end(depot);
    pass(run, io_sim_fault_value(run->world, IO_SIM_STORE_APPLIED_LATER) * !!run->plan.world_rate[IO_SIM_STORE_APPLIED_LATER]);
    await_shipped(run, "when faults have ended");
    await_tidy(run);
    if (goes_on(run)) rival_begin(run, RIVAL_VERIFIES, INT64_MAX);
    for (int64_t end_us = run_now_us(run) + PATIENCE_US; goes_on(run) && depot->rival.archive; pass(run, LOOK_US))
        if (run_now_us(run) > end_us) FAIL(run, "verifying the archive does not end");
    if (goes_on(run) && !run->plan.is_cluster) start_test_copy(run);
    if (!goes_on(run) || run->plan.is_cluster) return;
    crash(process, 0);
    if (plan_clock_is_true(&run->plan) && prng_below(&depot->prng, 4)) choose_moment(process);
    wipe(process);
    for (int i = 0; i < run->client_count; i++) client_cut(&run->clients[i]); /* they say nothing, and would not notice */
    await_shipped(run, "after the last restore");
    if (!goes_on(run) || !depot->restore_at[0]) return;
    crash(process, 0);
    for (int i = 0; i < run->client_count; i++) client_cut(&run->clients[i]);
    await_shipped(run, "after a restart that repeats restore-at");
    if (goes_on(run)) repeat_on_new_disk(run);
}

static void lose_all_members(struct run *run)
{
    char what[200] = "";
    for (int i = 0; i < run->plan.nodes; i++) depot_lose_disk(&run->processes[i]);
    for (int i = 0; i < run->client_count; i++) client_cut(&run->clients[i]);
    for (int64_t end_us = run_now_us(run) + PATIENCE_US; goes_on(run); pass(run, LOOK_US)) {
        if (peers_serve(run, what, sizeof what) && peers_are_settled(run, what, sizeof what)) return;
        if (run_now_us(run) > end_us) FAIL(run, "after all members were lost: %s", what);
    }
}

void depot_judge_cluster(struct run *run)
{
    await_shipped(run, "when all is settled");
    for (int i = 0; i < run->plan.nodes; i++)
        if (run->processes[i].clock_error_us) return; /* the new cluster might take its time from that one */
    if (goes_on(run)) peers_outlast(run, lose_all_members, 2 * PATIENCE_US / 1000);
    await_shipped(run, "after all members were lost");
}
