/* The archive's actor: its turn, what it tells, its life. See archive.h. */
#include "persist/archive/internal.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc.h"
#include "base/span.h"
#include "base/moment.h"
#include "persist/wal/one_start.h"
#include "base/shares.h"
#include "io/fiber.h"

#define STACK_BYTES (256u << 10)
#define START_US    2000000  /* a node with data waits no longer for the bucket's word */
#define STOP_US     10000000 /* a node that stops waits no longer for one request */
#define WATCH_US    250000
#define COMPLAIN_US 60000000 /* between two lines about the same trouble */
#define PATIENCE_US 30000000
#define FAMILY_MAX  3

/* ---- telling ---- */

void archive_say(struct archive *a, enum config_log level, const char *format, ...)
{
    char line[2 * ARCHIVE_SENTENCE_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    a->host.say(a->host.context, level, line);
}

bool archive_fail(struct archive *a, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(a->why, sizeof a->why, format, args);
    va_end(args);
    return false;
}

static void show_error(struct archive *a)
{
    struct bucket_stats *shown = &a->root->report.bucket;
    snprintf(shown->error, sizeof shown->error, "%.*s", (int)sizeof shown->error - 1, a->why);
    shown->error_ms = archive_time_ms(a);
}

void archive_warn(struct archive *a)
{
    archive_say(a, CONFIG_LOG_WARNING, "%s", a->why);
    show_error(a);
}

uint64_t archive_object_room(const struct archive *a)
{
    const uint64_t maxmemory = a->log ? atomic_load(&a->log->maxmemory_bytes) : a->host.maxmemory_bytes;
    return share_bytes(SHARE_ARCHIVE_OBJECT, maxmemory);
}

int64_t archive_time_ms(const struct archive *a)
{
    return io_realtime_us(a->io) / 1000;
}

static bool has_given_up(const struct archive *a)
{
    return !a->main.fiber && (a->report.state == ARCHIVE_FENCED || a->report.state == ARCHIVE_FAILED);
}

/* The root or the child whose state operators see. */
static struct archive *front(struct archive *a)
{
    struct archive *share = a->sharing.share, *visitor = a->sharing.visitor;
    if (has_given_up(a)) return a;
    if (visitor && visitor->report.state == ARCHIVE_RESTORES) return visitor;
    return share && share->job_state != JOB_AWAITS_CLUSTER && !share->quits ? share : a;
}

/* The children first. Returns how many there are, with the root. */
static size_t list_family(struct archive *a, struct archive *family[FAMILY_MAX])
{
    size_t count = 0;
    if (a->sharing.share) family[count++] = a->sharing.share;
    if (a->sharing.visitor) family[count++] = a->sharing.visitor;
    family[count++] = a;
    return count;
}

static bool awaits_bucket(const struct archive *a)
{
    return a && (a->main.awaits_bucket || a->imager.awaits_bucket);
}

bool archive_awaits_bucket(const struct archive *a)
{
    return awaits_bucket(a) || awaits_bucket(a->sharing.share) || awaits_bucket(a->sharing.visitor);
}

static void complain(struct archive *a)
{
    const struct bucket_stats *stats = bucket_stats(a->bucket);
    const enum archive_start start = archive_start(a);
    bool is_failing =
        stats->failures != a->failures && a->now_us >= a->answered_us + START_US && archive_awaits_bucket(a);
    if (a->complained_us && a->now_us < a->complained_us + COMPLAIN_US) return;
    if (has_given_up(front(a)) && start != ARCHIVE_START_REFUSED && start != ARCHIVE_START_WAITS)
        archive_say(a, CONFIG_LOG_WARNING, "THIS NODE HAS STOPPED ARCHIVING: %s", front(a)->why);
    else if (is_failing)
        archive_say(a, CONFIG_LOG_WARNING, "Requests to the archive's bucket are failing (%s): %s",
                    archive_start(a) == ARCHIVE_START_WAITS ? "retrying"
                                                            : "retrying; the WAL is kept on disk meanwhile",
                    stats->error);
    else
        return;
    a->complained_us = a->now_us;
    a->failures = stats->failures;
    a->has_complained = is_failing;
}

static void count_objects(struct archive *a)
{
    const struct manifest *m = &a->stored;
    struct archive_report *report = &a->report;
    report->manifest = m->number;
    report->images = m->head.image_count;
    report->oldest_ms = report->images ? m->images[0].from_ms : 0;
    report->objects = m->head.packs - manifest_first_pack(m) + (m->number + 1 - m->head.recent);
    report->bytes = m->head.log_packed - (report->images ? m->images[0].log_packed : 0);
    for (unsigned i = 0; i < report->images; i++) {
        report->objects += m->images[i].objects;
        report->bytes += m->images[i].packed;
    }
}

static void publish(struct archive *a)
{
    struct bucket_stats *shown = &a->report.bucket;
    const struct bucket_stats *stats = bucket_stats(a->bucket);
    struct archive *child = front(a);
    bool has_failed = stats->failures != shown->failures && !has_given_up(child) && !a->quits;
    memcpy(shown, stats, has_failed ? sizeof *shown : offsetof(struct bucket_stats, error_ms));
    if (a->report.manifest != a->stored.number) count_objects(a);
    if (child == a) {
        notice_write(a->notice, &a->report, sizeof a->report);
        return;
    }
    if (child->report.manifest != child->stored.number) count_objects(child);
    struct archive_report report = child->report;
    report.failing_since_us = a->report.failing_since_us;
    report.refusal_status = a->report.refusal_status;
    report.bucket = *shown;
    if (!manifest_is_generation_complete(&a->stored)) { /* a restore would not read the share yet */
        report.covered_ms = a->report.covered_ms;
        report.covered_us = a->report.covered_us;
        report.home_lag_us = a->report.home_lag_us;
        report.oldest_ms = a->report.oldest_ms;
    }
    notice_write(a->notice, &report, sizeof report);
}

const char *archive_state_name(enum archive_state state)
{
    static const char *const names[] = {
        [ARCHIVE_LOOKS] = "looking",     [ARCHIVE_RESTORES] = "restoring",  [ARCHIVE_SHIPS] = "shipping",
        [ARCHIVE_STANDS_BY] = "standby", [ARCHIVE_READ_ONLY] = "read-only", [ARCHIVE_FENCED] = "fenced",
        [ARCHIVE_FAILED] = "failed"};
    return names[state];
}

void archive_report(const struct archive *archive, struct archive_report *out)
{
    notice_read(archive->notice, out, sizeof *out);
}

/* ---- beginning and ending ---- */

enum archive_start archive_start(const struct archive *archive)
{
    return (enum archive_start)atomic_load(&archive->start);
}

struct restored_files *archive_restored_files(struct archive *archive)
{
    return &archive->restored;
}

void archive_decide(struct archive *a, enum archive_start start)
{
    if (archive_start(a) != ARCHIVE_START_WAITS) return;
    publish(a);
    atomic_store(&a->start, (int)start);
    if (a->host.decided) a->host.decided(a->host.context);
}

void archive_give_up(struct archive *a)
{
    if (a->report.state != ARCHIVE_FENCED) archive_enter(a, ARCHIVE_FAILED);
    a->root->complained_us = 0;
    show_error(a);
    if (a->log && !a->sharing.share) atomic_store(&a->log->kept_from, LOG_KEEPS_NOTHING);
}

static void run_main(struct archive *a)
{
    bool is_good = a->log ? lead_run(a) : a->host.end_state ? download_run(a) : verify_run(a);
    if (is_good) archive_decide(a, ARCHIVE_START_GOES_ON);
    if (is_good || a->quits) return;
    archive_give_up(a);
    if (archive_start(a) != ARCHIVE_START_WAITS) return;
    archive_say(a, CONFIG_LOG_WARNING, "Cannot %s the archive: %s",
                a->host.end_state ? "read"
                : !a->log         ? "verify"
                : a->has_data     ? "resume"
                                  : "restore from",
                a->why);
    archive_decide(a, ARCHIVE_START_REFUSED);
}

void archive_hear(struct archive *archive)
{
    if (atomic_load(&archive->listens) && atomic_exchange(&archive->listens, false)) io_wake(archive->io);
}

void archive_stop(struct archive *archive, bool is_loaded)
{
    atomic_store(&archive->stop, is_loaded ? STOP_WHEN_SHIPPED : STOP_AT_ONCE);
    io_wake(archive->io);
}

bool archive_takes_import(const struct archive *archive)
{
    return archive->settings.imports;
}

bool archive_has_left_changes(const struct archive *archive)
{
    return atomic_load(&archive->has_left_changes);
}

bool archive_is_last(const struct archive *a)
{
    return atomic_load(&a->root->stop) && atomic_load(&a->log->has_ended);
}

static void quit(struct archive *a)
{
    const struct archive *shipper = front(a);
    const bool stands_by = a->report.state == ARCHIVE_STANDS_BY && !a->stored.generation.id;
    struct archive *family[FAMILY_MAX];
    struct log_view view = {0};
    if (a->log) log_view(a->log, &view);
    for (size_t i = list_family(a, family); i-- > 0;) family[i]->quits = true;
    a->looks_again = true;
    bucket_stop(a->bucket);
    if (shipper->is_shipped && !shipper->main.fiber) {
        archive_say(a, CONFIG_LOG_NOTICE, "All changes have been archived%s",
                    shipper == a || manifest_is_generation_complete(&a->stored)
                        ? ""
                        : " in this member's share, which counts if all other members have theirs");
    } else if (view.number && !stands_by && a->report.state != ARCHIVE_READ_ONLY) {
        archive_say(a, CONFIG_LOG_WARNING,
                    "The latest changes were not archived: they exist only in %s. Keep that directory",
                    a->folder);
        atomic_store(&a->has_left_changes, atomic_load(&a->stop) == STOP_WHEN_SHIPPED &&
                                               (!a->host.standing || a->report.failing_since_us));
    }
}

static bool is_time_to_quit(struct archive *a)
{
    struct log_view view;
    if (!a->log) return !a->main.fiber;
    if (!atomic_load(&a->stop)) return false;
    atomic_store(&a->listens, true); /* for the log's end */
    if (!archive_is_last(a)) return false;
    if (!a->stopped_us) a->stopped_us = a->now_us;
    log_view(a->log, &view);
    int64_t waits_us = a->now_us - (a->answered_us > a->stopped_us ? a->answered_us : a->stopped_us);
    const struct archive *share = a->sharing.share;
    const bool is_done = (!a->main.fiber || a->report.state == ARCHIVE_STANDS_BY) &&
                         (!share || !share->main.fiber || share->job_state == JOB_AWAITS_CLUSTER);
    return is_done || !view.number || waits_us >= STOP_US;
}

/* ---- the turn ---- */

static void watch(struct archive *a)
{
    a->watched_us = a->now_us;
    /* On a new disk, only the archive knows whether the import is a repeated one. */
    const bool may_repeat = a->settings.imports && a->host.has_new_disk;
    const bool needs_answer =
        !a->has_data || (a->settings.takes_over ? may_repeat : import_needs_admission(a));
    if (!needs_answer && a->now_us >= a->began_us + START_US) archive_decide(a, ARCHIVE_START_GOES_ON);
    if (a->log) ship_watch(a->sharing.share ? a->sharing.share : a);
    complain(a);
    status_watch(front(a));
}

int64_t archive_lie_down(struct archive *a)
{
    struct archive *family[FAMILY_MAX];
    if (a->looks_again) return a->now_us;
    int64_t at = min_i64(bucket_deadline_us(a->bucket), a->watched_us + WATCH_US);
    for (size_t k = list_family(a, family); k-- > 0;) {
        const struct task *tasks[] = {&family[k]->main, &family[k]->imager, &family[k]->sweeper};
        for (size_t i = 0; i < ARRAY_LEN(tasks); i++)
            if (tasks[i]->fiber) at = min_i64(at, tasks[i]->until_us);
    }
    return at;
}

static void trace_upload(struct archive *a, const struct call *call)
{
    const struct bucket_request *request = &call->request;
    struct span *span = span_begin(a->host.spans, SPAN_CLIENT, SLICE("archive.upload"), call->out_us,
                                   BUCKET_NAME_MAX + BUCKET_ERROR_MAX);
    if (!span) return;
    span_text(span, SLICE("weft.object"),
              span_keep(span, (struct slice){request->name, strlen(request->name)}, false));
    span_number(span, SLICE("weft.bytes"), (int64_t)request->body_len);
    if (request->outcome != BUCKET_DONE)
        span_fail(span, request->outcome == BUCKET_EXISTS ? "the object already exists"
                                                          : bucket_stats(a->bucket)->error);
    span_end(span, a->now_us);
}

static void take_answers(struct archive *a)
{
    for (struct bucket_request *request; (request = bucket_next(a->bucket)) != NULL;) {
        bool is_clear = request->outcome != BUCKET_UNKNOWN && request->outcome != BUCKET_REFUSED;
        struct call *call = request->user;
        call->is_out = false;
        if (request->verb == BUCKET_PUT && spans_are_on(a->host.spans)) trace_upload(a, request->user);
        if (is_clear && call != &call->archive->mark.deletion && call != &call->archive->sweeper.call) {
            if (a->has_complained)
                archive_say(a, CONFIG_LOG_NOTICE, "Requests to the archive's bucket succeed again");
            a->has_complained = false;
            status_note_answer(a, request->user);
            a->answered_us = a->now_us;
            a->failures = bucket_stats(a->bucket)->failures;
        }
        a->looks_again = true;
    }
    status_note_failures(a);
}

bool archive_get_up(struct archive *a, int64_t until_us)
{
    struct io_completion completions[32];
    struct archive *family[FAMILY_MAX];
    int count = io_wait(a->io, until_us, completions, ARRAY_LEN(completions));
    a->now_us = io_monotonic_us(a->io);
    for (int i = 0; i < count; i++) {
        if (bucket_take(a->bucket, &completions[i])) continue;
        struct task *task = completions[i].user;
        CHECK(completions[i].op == IO_FILE && task->awaits_file);
        task->awaits_file = false;
        task->file_result = completions[i].result;
    }
    take_answers(a);
    if (!a->quits && atomic_load(&a->stop) == STOP_AT_ONCE) quit(a);
    a->looks_again = false;
    const size_t members = list_family(a, family);
    for (size_t i = 0; i < members; i++) { /* only the root, which is last, starts and destroys children */
        family[i]->now_us = a->now_us;
        task_go_on(&family[i]->imager);
        task_go_on(&family[i]->main);
        task_go_on(&family[i]->sweeper);
    }
    take_answers(a); /* what they have submitted begins */
    const struct archive *shown = front(a);
    if (a->now_us >= a->watched_us + WATCH_US || shown->report.manifest != shown->stored.number) watch(a);
    if (!a->quits && is_time_to_quit(a)) quit(a);
    publish(a);
    for (size_t i = list_family(a, family); i-- > 0;)
        if (!child_has_ended(family[i])) return true;
    return !a->quits || !bucket_is_stopped(a->bucket);
}

void archive_run(void *archive)
{
    while (archive_get_up(archive, archive_lie_down(archive))) {
    }
}

/* ---- life ---- */

static bool read_duration(const char *name, const struct config_text *text, int64_t least_us, int64_t *us,
                          char error[ARCHIVE_SENTENCE_MAX])
{
    if (moment_read_duration(text->ptr, us) && *us >= least_us) return true;
    snprintf(error, ARCHIVE_SENTENCE_MAX,
             "%s must be a duration such as 500ms, 10s, 5m, 12h or 7d, and at least %lldms", name,
             (long long)least_us / 1000);
    return false;
}

static bool read_settings(struct archive *a, const struct config *config, char error[ARCHIVE_SENTENCE_MAX])
{
    __auto_type s = &a->settings;
    s->keep_images = (unsigned)config->archive_keep_images;
    s->image_after = (uint64_t)config->archive_image_after;
    s->backlog_bytes = (uint64_t)config->archive_backlog_size;
    s->object_bytes = (uint64_t)config->archive_object_size;
    s->url_sum = crc64(0, config->archive_url.ptr, config->archive_url.len);
    s->is_read_only = config->archive_read_only;
    s->takes_over = config->archive_take_over;
    s->repairs = config->repair;
    s->imports = config->import_file.len > 0;
    if (config->restore_at.len &&
        !(moment_read(config->restore_at.ptr, &s->restore_ms) && s->restore_ms > 0)) {
        snprintf(error, ARCHIVE_SENTENCE_MAX,
                 "restore-at must be a time such as 2026-11-23T04:05:06Z or 2026-11-23T05:05:06+01:00, or a "
                 "Unix time in seconds");
        return false;
    }
    if (a->host.end_state) { /* the flags of this node's start do not concern it */
        s->restore_ms = a->host.download_ms;
        s->repairs = false;
    }
    if (s->restore_ms) s->option.value = (uint64_t)s->restore_ms;
    if (s->imports && a->log)
        s->option = (struct manifest_option){crc64(0, config->import_file.ptr, config->import_file.len),
                                             one_start_sample(a->io, config->import_file.ptr)};
    if (s->restore_ms && a->has_data) {
        snprintf(error, ARCHIVE_SENTENCE_MAX,
                 "restore-at requires a node without data. Move %.500s away, or start without restore-at",
                 a->folder);
        return false;
    }
    if (!read_duration("archive-interval", &config->archive_interval, 10000, &s->interval_us, error) ||
        !read_duration("archive-lease", &config->archive_lease, 30000, &s->lease_us, error))
        return false;
    s->interval_us = min_i64(s->interval_us, s->lease_us / 3); /* each renewal also carries the changes */
    return read_duration("archive-keep-time", &config->archive_keep_time, s->interval_us, &s->keep_us,
                         error) &&
           read_duration("archive-grace", &config->archive_grace, 2 * s->interval_us, &s->grace_us, error);
}

static bool equip(struct archive *a, const struct config *config, char error[ARCHIVE_SENTENCE_MAX])
{
    char why[BUCKET_ERROR_MAX];
    const struct bucket_settings settings = {.url = config->archive_url.ptr,
                                             .environment = a->host.environment,
                                             .patience_us = min_i64(PATIENCE_US, a->settings.grace_us / 4)};
    a->bucket = bucket_open(a->io, &settings, why);
    if (!a->bucket) {
        snprintf(error, ARCHIVE_SENTENCE_MAX, "archive-url: %s", why);
        return false;
    }
    a->fibers = fibers_create(STACK_BYTES);
    return a->fibers && task_start(&a->main, run_main) && task_start(&a->sweeper, sweep_run);
}

struct archive *archive_create(const struct archive_host *host, struct io *io, const struct config *config,
                               struct log *log, const struct log_place *found,
                               char error[ARCHIVE_SENTENCE_MAX])
{
    struct archive *a = calloc(1, sizeof *a);
    snprintf(error, ARCHIVE_SENTENCE_MAX, "Cannot start the archive: out of memory");
    if (!a) return NULL;
    a->root = a;
    restored_files_init(&a->restored);
    a->host = *host;
    a->io = io;
    a->log = log;
    a->has_data = found != NULL;
    a->found_number = found ? found->number : 0;
    a->now_us = a->began_us = a->progress_us = a->answered_us = a->report.covered_us = io_monotonic_us(io);
    if (log) memcpy(a->folder, log->folder, sizeof a->folder);
    if (!child_equip(a) || !read_settings(a, config, error) || !equip(a, config, error)) {
        archive_destroy(a);
        return NULL;
    }
    if (host->standing && a->has_data) regroup_recall(a);
    if (log && !host->standing && !a->settings.is_read_only) atomic_store(&log->kept_from, 0);
    publish(a);
    return a;
}

const char *archive_refusal(const struct archive *archive)
{
    return archive->why;
}

struct io *archive_io(const struct archive *archive)
{
    return archive->io;
}

void archive_destroy(struct archive *a)
{
    if (a->bucket) bucket_close(a->bucket);
    if (a->fibers) fibers_destroy(a->fibers);
    child_destroy(&a->sharing.share);
    child_destroy(&a->sharing.visitor);
    child_unequip(a);
    restored_files_free(&a->restored);
    free(a);
}
