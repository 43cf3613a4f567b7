/* Takes the backups. See backups.h. */
#include "sim/apps/backups/backups.h"

#include <stdlib.h>

#include "persist/shard/backup.h"
#include "persist/wal/folder.h"
#include "sim/apps/documents.h"
#include "sim/apps/placement/placement.h"

#define TICKS_APART 60
#define ENDS_MS     60000    /* without faults */
#define REFUSES_US  61000000 /* repl-timeout: for so long after a failed snapshot, a node begins no other */
#define TRIES       3
#define RETRY_MS    2000
#define SLOW_RATE   200000  /* bytes a second, at which */
#define LARGE_BYTES 2400000 /* ... this takes 12 s */

static struct backup *backup_on(const struct process *process)
{
    return &backups_of(process->run)->of[process->index];
}

static void end(struct backup *backup, struct slice failure)
{
    struct run *run = backup->process->run;
    backup->failure[0] = 0;
    if (failure.len) answer_append_text(backup->failure, sizeof backup->failure, failure);
    if (failure.len && memmem(failure.ptr, failure.len, "cannot write a snapshot", 23))
        backup->disk_failed_us = run_now_us(run);
    run_note(run, "  the backup of node %d %s%s", backup->process->id, failure.len ? "fails:" : "succeeds",
             backup->failure);
    backup->state = BACKUP_NONE;
    if (!backup->caller) return;
    if (backup->caller->conn && backup->process->up) io_close(backup->caller->conn);
    backup->caller->conn = NULL;
    backup->caller->keeps = false;
    reply_free(&backup->caller->in);
    backup->caller = NULL;
}

/* ---- SYNC ---- */

/* The replies are +OK, newlines that keep the client alive, and an error or the file's length. */
static void follow_sync(struct backup *backup)
{
    const struct reply *in = &backup->caller->in;
    struct slice rest = {in->begin, reply_len(in)};
    for (const char *eol; rest.len && (eol = memchr(rest.ptr, '\n', rest.len));) {
        const struct slice line = {rest.ptr, (size_t)(eol - rest.ptr)};
        rest = (struct slice){eol + 1, rest.len - line.len - 1};
        if (slice_begins(line, "-")) {
            end(backup, line);
            return;
        }
        if (!slice_begins(line, "$")) continue;
        if (rest.len < strtoull(line.ptr + 1, NULL, 10)) break;
        backup_judge(backup, rest);
        end(backup, SLICE(""));
        return;
    }
    if (!backup->caller->conn) end(backup, SLICE("the connection has closed"));
}

static void send_sync(struct backup *backup)
{
    struct process *process = backup->process;
    backup->state = BACKUP_SYNCS;
    backup->caller = caller_connect(process->app_io, process->index, 6379);
    backup->caller->keeps = true;
    caller_say(backup->caller, "REPLCONF rdb-only 1");
    caller_say(backup->caller, "SYNC");
    io_wake(process->app_io);
}

/* ---- save-rdb ---- */

static void hear_save(struct app *app, const struct answer *answer)
{
    static const char good[] = "save_rdb_last_status:ok";
    struct backup *backup = OWNER_OF(app, struct backup, app);
    if (backup->state != BACKUP_SAVES) return;
    if (!answer || answer->is_error) {
        end(backup, answer ? answer->text : SLICE("the connection has closed"));
    } else if (answer_is(answer, "+OK")) {
        app_say(app, "INFO persistence");
    } else if (!memmem(answer->text.ptr, answer->text.len, good, sizeof good - 1)) {
        end(backup, SLICE("save_rdb_last_status is not ok"));
    } else {
        size_t len = 0;
        int error;
        char *file =
            io_file_load(app->process->app_io, LOG_FOLDER "/" BACKUP_FILE, SIZE_MAX / 2, &len, &error);
        backup_judge(backup, (struct slice){file ? file : "", len});
        free(file);
        end(backup, SLICE(""));
    }
}

/* ---- when ---- */

static void begin(struct process *process, bool may_save)
{
    struct run *run = process->run;
    struct backup *backup = backup_on(process);
    if (backup->state || !process_has_served(process)) return;
    backup->process = process;
    backup->is_due = false;
    backup->began_us = run_now_us(run);
    backups_of(run)->count++;
    documents_begin_backup(process, backups_of(run)->is_demanded);
    if (may_save && run->plan.settings.backups == BACKUPS_SAVE_RDB && process_stores(process) &&
        draw_one_in(&backups_of(run)->prng, 2) && app_open(&backup->app, process, hear_save)) {
        backup->state = BACKUP_SAVES;
        backup->app.may_wait = true;
        app_say(&backup->app, "SAVE");
    } else {
        send_sync(backup);
    }
    run_note(run, "  node %d is backed up by %s", process->id,
             backup->state == BACKUP_SAVES ? "SAVE" : "SYNC");
    backup_pairs_begin(backup);
}

static void on_tick(struct run *run)
{
    struct prng *prng = &backups_of(run)->prng;
    backup_keys_tick(run);
    FOR_RUNNING(process, run) {
        struct backup *backup = backup_on(process);
        if (backup->state == BACKUP_SYNCS) follow_sync(backup);
        if (backup->state) backup_pairs_tick(backup);
        if (backup->is_due && run->has_load) begin(process, true);
    }
    if (run->has_load && !run->healing && draw_one_in(prng, TICKS_APART))
        begin(&run->processes[draw_between(prng, 0, run->plan.nodes - 1)], true);
}

static void on_process(struct process *process, enum process_event event)
{
    struct run *run = process->run;
    struct backup *backup = backup_on(process);
    if (event == PROCESS_CREATED && !nemesis_of(run)->starts)
        plan_stream(&backups_of(run)->prng, &run->plan, "backup operator");
    if (event == PROCESS_STARTED) backup->is_due = run->has_load;
    if (event == PROCESS_ENDED && backup->state) end(backup, SLICE("the node has ended"));
    backup_keys_follow_process(process, event);
}

static void on_step(struct process *process, int actor)
{
    if (actor == RUN_CLUSTER && backup_on(process)->state) backup_pairs_note_sources(backup_on(process));
}

/* ---- at rest ---- */

static bool has_ended(const void *backup)
{
    return !((const struct backup *)backup)->state;
}

static void await_end(struct process *process)
{
    struct run *run = process->run;
    if (run_await(run, ENDS_MS, has_ended, backup_on(process))) return;
    /* Noise can break the client's own connection without telling it. */
    if (backups_of(run)->is_demanded || nemesis_of(run)->noise_until_us == LONG_AGO_US)
        run_abort(run, ORACLE_BACKUP, "without any fault, the backup of node %d has not ended after %d s",
                  process->id, ENDS_MS / 1000);
    end(backup_on(process), SLICE("the client gives up"));
}

static void throttle_links_to(const struct process *process, int64_t rate)
{
    FOR_RUNNING(other, process->run) {
        if (other != process) io_sim_throttle(other->world, process->world, rate);
    }
}

/* A tag whose keys the node has to fetch; or NULL. */
static const char *find_remote_tag(const struct process *process)
{
    const struct run *run = process->run;
    for (int i = 0; run->plan.is_cluster && run->plan.settings.home != HOME_ALL && i < SHARED_TAGS; i++)
        if (!bitmap_has(&process_map(process)->served, apps_partition(run, run->plan.settings.ledger + i)))
            return apps_shared_tag(run, i);
    return NULL;
}

static void demand_backup(struct process *process)
{
    struct run *run = process->run;
    const struct backup *backup = backup_on(process);
    const int64_t began_us = run_now_us(run);
    const char *tag = run->plan.settings.backups == BACKUPS_SLOW ? find_remote_tag(process) : NULL;
    if (tag) {
        app_demand(process, "SET {%s}large !%d", tag, LARGE_BYTES);
        rest_await(run, true);
        throttle_links_to(process, SLOW_RATE);
        run->hindered_until_us = INT64_MAX / 2;
    }
    backups_of(run)->is_demanded = true;
    for (int tries = 1;; tries++) {
        begin(process, false);
        await_end(process);
        if (!backup->failure[0]) break;
        const bool refuses = backup->disk_failed_us && run_now_us(run) < began_us + REFUSES_US;
        if (tries >= TRIES && !refuses)
            run_abort(run, ORACLE_BACKUP, "without any fault, the backup of node %d fails:%s", process->id,
                      backup->failure);
        run_wait(run, RETRY_MS);
    }
    backups_of(run)->is_demanded = false;
    if (tag) {
        throttle_links_to(process, 0);
        run->hindered_until_us = run_now_us(run);
        app_demand(process, "DEL {%s}large", tag);
    }
    while (!apps_are_idle(run)) run_wait(run, 10);
}

void backups_await(struct run *run)
{
    if (!run->plan.settings.backups) return;
    FOR_RUNNING(process, run) await_end(process);
}

static void at_rest(struct run *run)
{
    backups_await(run);
    backup_keys_settle(run);
    struct process *process = apps_draw_node(run);
    /* Another node need not be waited for. */
    FOR_RUNNING(other, run) {
        if (backup_on(process)->disk_failed_us) process = other;
    }
    demand_backup(process);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.backups;
}

const struct checker backups_checker = {.applies = applies,
                                        .state_bytes = sizeof(struct backups),
                                        .on_process = on_process,
                                        .on_command = backup_pairs_note_command,
                                        .on_step = on_step,
                                        .on_tick = on_tick,
                                        .set_up = backup_keys_settle,
                                        .at_rest = at_rest};
