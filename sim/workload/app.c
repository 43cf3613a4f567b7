/* See app.h. */
#include "sim/workload/app.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/bitmap.h"
#include "base/buffer.h"
#include "base/crc.h"
#include "sim/format.h"
#include "store/partition.h"

#include "sim/nemesis/nemesis.h"

#define CATCH_UP_US  10000000 /* after a fault */
#define ANSWER_US    20000000
#define DEMAND_TRIES 12
#define RESAVE_US    6000000 /* a failed save is repeated after five seconds, as in Redis */
#define LINE_BYTES   16384
#define OP_BITS      20 /* an operation's number is its client's, and then a serial number */

struct apps {
    struct app *first;
    uint64_t count;
    bool has_output;
    char tags[TAGS_MAX][8];
    struct buffer evicted_keys;
    struct app auditor;
    struct answer reply; /* the auditor's last; without bytes if there was none */
    struct buffer reply_bytes;
};

static struct apps *apps_of(const struct run *run)
{
    return run->states[CHECKER_APPS];
}

/* ---- connections ---- */

void app_close(struct app *app)
{
    if (!app->caller) return;
    if (app->caller->conn && app->process->up) io_close(app->caller->conn);
    app->caller->conn = NULL;
    app->caller = NULL;
    app->pending = 0;
    if (app->hear) app->hear(app, NULL);
}

bool app_open(struct app *app, struct process *process, app_handler *hear)
{
    struct apps *apps = apps_of(process->run);
    if (app->pending) return false;
    if (app->redirect && !process_has_served(app->redirect)) app->redirect = NULL;
    if (app->redirect) process = app->redirect;
    const bool is_operator = app == &apps->auditor || app == &condition_of(process)->admin;
    if (!process_has_served(process) && !(is_operator && nemesis_is_stranded(process))) return false;
    if (!app->process) {
        app->next = apps->first;
        app->last_op = ++apps->count << OP_BITS;
        apps->first = app;
    } else if (app->process != process) {
        app_close(app);
    }
    app->process = process;
    app->hear = hear;
    app->sent_us = app->progress_us = run_now_us(process->run);
    if (!app->caller) app->caller = caller_connect(process->app_io, process->index, 6379);
    app->caller->keeps = true;
    return true;
}

/* ---- commands ---- */

static bool is_followed(const struct run *run)
{
    return run->options.follow && !strcmp(run->options.follow, "all");
}

void app_send(struct app *app, const struct slice *argv, int argc)
{
    struct run *run = app->process->run;
    if (!app->pending++) app->progress_us = run_now_us(run);
    app->last_op++;
    apps_of(run)->has_output = true;
    caller_send(app->caller, argv, argc);
    TRACE(run->trace, command, run_now_us(run) - run->start_us, app->process->index, app->last_op, argv,
          (size_t)argc);
    if (!is_followed(run)) return;
    char text[300] = "";
    for (int i = 0; i < argc; i++) answer_append_text(text, sizeof text, argv[i]);
    run_note(run, "  %" PRIx64 " to node %d:%s", app->last_op, app->process->id, text);
}

void app_say(struct app *app, const char *format, ...)
{
    char line[LINE_BYTES];
    struct slice argv[CALLER_WORDS_MAX];
    CHECK(FORMAT_ARGS(line, sizeof line, format) < sizeof line);
    app_send(app, argv, caller_split(line, argv));
}

void app_call(struct app *app, const char *format, ...)
{
    struct run *run = app->process->run;
    char line[LINE_BYTES];
    struct slice argv[CALLER_WORDS_MAX + 3];
    CHECK(FORMAT_ARGS(line, sizeof line, format) < sizeof line);
    const int argc = caller_split(line, argv + 3);
    if (!run->plan.settings.scripts || !draw_one_in(&run->workload, 4)) {
        app_send(app, argv + 3, argc);
        return;
    }
    const struct slice head[] = {SLICE("EVAL"), SLICE("return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"),
                                 SLICE("1"), argv[4], argv[3]};
    memcpy(argv, head, sizeof head);
    app_send(app, argv, argc + 3);
}

static void flush(struct run *run)
{
    struct apps *apps = apps_of(run);
    if (!apps->has_output) return;
    apps->has_output = false;
    for (struct app *app = apps->first; app; app = app->next) {
        if (!app->caller || !reply_len(&app->caller->out)) continue;
        caller_flush(app->caller);
        io_wake(app->process->app_io);
    }
}

/* ---- replies ---- */

static void take_reply(struct app *app, const struct answer *answer)
{
    struct run *run = app->process->run;
    const uint64_t op = app->last_op - (uint64_t)--app->pending;
    app->progress_us = run_now_us(run);
    run->result.counts.checked[ORACLE_ANSWER]++;
    ++*(answer->is_error ? &run->result.errors : &run->result.commands);
    TRACE(run->trace, reply, run_now_us(run) - run->start_us, app->process->index, op,
          run_now_us(run) - app->sent_us, answer->text.ptr, answer->text.len);
    if (is_followed(run)) run_note(run, "  %" PRIx64 " gets%s", op, ANSWER_TEXT(answer));
    if (!answer_is(answer, "-MOVED")) return;
    const char *name = memmem(answer->text.ptr, answer->text.len, " node-", 6);
    const long index = name ? strtol(name + 6, NULL, 10) : -1;
    if (index >= 0 && index < run->plan.nodes && index != app->process->index)
        app->redirect = &run->processes[index];
    else
        run_fail(run, ORACLE_ANSWER, NULL, "node %d answers%s", app->process->id, ANSWER_TEXT(answer));
}

static void hear(struct app *app)
{
    struct caller *caller = app->caller;
    const size_t len = reply_len(&caller->in);
    size_t taken = 0;
    while (taken < len && app->caller == caller) {
        const struct answer answer = answer_parse((struct slice){caller->in.begin + taken, len - taken});
        if (!answer.text.len) break;
        taken += answer.text.len;
        if (answer.numbers && (answer.is_push || app->pending)) {
            if (!answer.is_push) take_reply(app, &answer);
            if (app->hear) app->hear(app, &answer);
        } else {
            run_fail(app->process->run, ORACLE_ANSWER, NULL,
                     "node %d sends an invalid reply, or one too many:%s", app->process->id,
                     ANSWER_TEXT(&answer));
        }
        free(answer.numbers);
    }
    if (taken) {
        memmove(caller->in.begin, caller->in.begin + taken, len - taken);
        reply_truncate(&caller->in, len - taken);
    }
    if (app->caller == caller && !caller->conn) app_close(app);
}

bool apps_turn(struct run *run)
{
    bool has_run = false;
    flush(run);
    FOR_RUNNING(process, run) {
        if (!io_sim_ready(process->app_io)) continue;
        callers_turn(process->app_io);
        for (struct app *app = apps_of(run)->first; app; app = app->next)
            if (app->process == process && app->caller) hear(app);
        has_run = true;
    }
    return has_run;
}

/* ---- waiting ---- */

static bool is_answered(const void *app)
{
    return !((const struct app *)app)->pending;
}

void app_await(struct app *app)
{
    while (app->pending) run_await(app->process->run, 1000, is_answered, app);
}

bool apps_are_idle(const struct run *run)
{
    for (const struct app *app = apps_of(run)->first; app; app = app->next)
        if (app->pending) return false;
    return true;
}

static void keep_reply(struct app *app, const struct answer *answer)
{
    struct apps *apps = OWNER_OF(app, struct apps, auditor);
    const struct slice text = answer ? answer->text : SLICE("-the connection has closed\r\n");
    free(apps->reply.numbers);
    buffer_clear(&apps->reply_bytes);
    buffer_append(&apps->reply_bytes, text.ptr, text.len);
    apps->reply = answer_parse((struct slice){apps->reply_bytes.begin, text.len});
}

const struct answer *app_try(struct process *process, const char *line)
{
    struct apps *apps = apps_of(process->run);
    apps->auditor.redirect = NULL;
    keep_reply(&apps->auditor, NULL);
    if (app_open(&apps->auditor, process, keep_reply)) app_say(&apps->auditor, "%s", line);
    app_await(&apps->auditor);
    return &apps->reply;
}

bool apps_await_save(const struct run *run, const struct answer *reply)
{
    const struct slice code = SLICE("-MISCONF");
    return reply->text.len >= code.len && slice_equal((struct slice){reply->text.ptr, code.len}, code) &&
           nemesis_has_ailed(run, AILS_DISK, run_now_us(run) - RESAVE_US);
}

const struct answer *app_demand(struct process *process, const char *format, ...)
{
    struct apps *apps = apps_of(process->run);
    char line[LINE_BYTES];
    CHECK(FORMAT_ARGS(line, sizeof line, format) < sizeof line);
    apps->auditor.redirect = NULL;
    for (int tries = 0; tries < DEMAND_TRIES || apps_await_save(process->run, &apps->reply); tries++) {
        if (app_open(&apps->auditor, process, keep_reply)) {
            app_say(&apps->auditor, "%s", line);
            app_await(&apps->auditor);
            if (!apps->reply.is_error) return &apps->reply;
            /* Like a cluster client, which asks for the slot's node again after an error. */
            if (!answer_is(&apps->reply, "-MOVED")) apps->auditor.redirect = NULL;
        }
        if (tries) run_wait(process->run, 250);
    }
    run_abort(process->run, ORACLE_SERVES, "without any fault, node %d keeps answering %.60s with%s",
              process->id, line, ANSWER_TEXT(&apps->reply));
}

/* ---- keys and nodes ---- */

int apps_tag_count(const struct run *run)
{
    return run->plan.settings.ledger + SHARED_TAGS;
}

const char *apps_tag(const struct run *run, int tag)
{
    return apps_of(run)->tags[tag];
}

const char *apps_shared_tag(const struct run *run, int number)
{
    return apps_tag(run, run->plan.settings.ledger + number % SHARED_TAGS);
}

unsigned apps_partition(const struct run *run, int tag)
{
    return PARTITION_OF_SLOT(key_slot(apps_tag(run, tag), 3));
}

/* From the last on, so that the shared tags do not depend on the size of the ledger. */
static void draw_tags(struct run *run)
{
    struct bitmap256 used = {0};
    for (int tag = apps_tag_count(run) - 1; tag >= 0;) {
        snprintf(apps_of(run)->tags[tag], sizeof apps_of(run)->tags[tag], "%u",
                 (unsigned)draw_between(&run->workload, 100, 999) % 1000);
        if (!bitmap_has(&used, apps_partition(run, tag))) bitmap_add(&used, apps_partition(run, tag--));
    }
}

struct process *apps_draw_node(struct run *run)
{
    int index = draw_between(&run->workload, 0, run->plan.nodes - 1);
    for (int i = 0; i < run->plan.nodes && !process_serves(&run->processes[index]); i++)
        index = (index + 1) % run->plan.nodes;
    return &run->processes[index];
}

struct buffer *apps_evicted_keys(const struct run *run)
{
    return &apps_of(run)->evicted_keys;
}

struct evicted_key *apps_find_evicted(const struct run *run, int db, struct slice key)
{
    struct evicted_key *all = (struct evicted_key *)(void *)apps_evicted_keys(run)->begin;
    for (size_t i = 0; i < buffer_len(apps_evicted_keys(run)) / sizeof *all; i++)
        if (all[i].db == db && slice_equal((struct slice){all[i].name, all[i].len}, key)) return &all[i];
    return NULL;
}

uint64_t apps_evictors(const struct run *run, struct slice key)
{
    const struct evicted_key *evicted = apps_find_evicted(run, 0, key);
    return evicted ? evicted->nodes : 0;
}

bool apps_evicted_apart(const struct run *run, int64_t evicted_us)
{
    return run->plan.settings.policies || !nemesis_is_in_contact(run, evicted_us - CATCH_UP_US);
}

bool apps_is_evicted_apart(const struct run *run, int db, struct slice key)
{
    const struct evicted_key *evicted = apps_find_evicted(run, db, key);
    return evicted && apps_evicted_apart(run, evicted->first_us);
}

/* ---- the checker ---- */

static void on_eviction(struct process *process, unsigned partition, int db, struct slice key)
{
    struct run *run = process->run;
    struct evicted_key *earlier = apps_find_evicted(run, db, key);
    struct evicted_key first = {
        .len = (uint32_t)key.len, .db = db, .nodes = process_bit(process), .first_us = run_now_us(run)};
    if (!run->plan.settings.eviction && !run->plan.settings.flushes)
        run_fail(run, ORACLE_MEMORY, NULL, "node %d evicts a key under noeviction", process->id);
    CHECK(key.len <= sizeof first.name);
    memcpy(first.name, key.ptr, key.len);
    if (earlier)
        earlier->nodes |= first.nodes;
    else
        buffer_append(apps_evicted_keys(run), &first, sizeof first);
}

/* For home keys, and for a node outside a cluster. */
static void on_removal(struct process *process, const struct removal *removal)
{
    if (removal->is_eviction && !removal->was_hidden) on_eviction(process, 0, removal->db, removal->key);
}

static void on_process(struct process *process, enum process_event event)
{
    if (!apps_tag(process->run, 0)[0]) draw_tags(process->run);
    if (event != PROCESS_ENDED) return;
    for (struct app *app = apps_of(process->run)->first; app; app = app->next)
        if (app->process == process) app_close(app);
}

static void on_tick(struct run *run)
{
    const int64_t since_us = run_now_us(run) - ANSWER_US;
    for (const struct app *app = apps_of(run)->first; app && run->hindered_until_us < since_us;
         app = app->next)
        if (app->pending && app->progress_us < since_us && (!app->may_wait || run->healing))
            run_fail(run, ORACLE_ANSWER, NULL, "a client of node %d has waited for %d s for reply %" PRIx64,
                     app->process->id, ANSWER_US / 1000000, app->last_op + 1 - (uint64_t)app->pending);
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps;
}

const struct checker apps_checker = {.applies = applies,
                                     .state_bytes = sizeof(struct apps),
                                     .on_process = on_process,
                                     .on_removal = on_removal,
                                     .on_eviction = on_eviction,
                                     .on_tick = on_tick};
