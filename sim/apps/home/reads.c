/* Clients that only read home keys, so that no write of their own makes them wait for a commit.
 *
 * A writer on each node sets new keys, and deletes most once a reply has shown them. No command is
 * repeated, so each key goes one way:
 *
 *     UNSET ─▶ SET ─▶ DELETED
 *
 * The oracle `linear`: no read finds a key in an earlier stage than a reply had shown before the read was
 * sent. That catches a stale read at once, and a read of an uncommitted change after a failover has undone
 * it.
 *
 * With `reads=replicas`, each node also has a client that has sent READONLY. It may find an earlier stage,
 * except of a key that it has set itself. What it finds counts as shown, so it must have been committed. */
#include "sim/apps/home/home.h"

#include <stdio.h>

/* The readers of a node. */
enum {
    READER_OF_OWN, /* reads the key of its node's writer */
    READER_OF_ANY,
    READER_OF_DEPOSED, /* stays idle until its node has lost the lease without noticing */
    READERS
};

enum stage { STAGE_UNSET, STAGE_SET, STAGE_DELETED };

struct flag {
    enum stage shown;    /* the latest that a reply has shown */
    bool may_be_deleted; /* its DEL was sent, or a home has evicted it */
    bool is_done;        /* its DEL was acknowledged, or the key was checked at rest */
};

struct flag_client {
    struct app app;
    int flag;         /* its number, from 1; 0: none */
    enum stage stage; /* that a writer's command leads to, or that a reader has to find at least */
};

struct reads {
    struct buffer flags; /* of struct flag, in this generation */
    struct flag_client writers[RUN_NODES_MAX], readers[RUN_NODES_MAX][READERS];
    struct flag_client replica_readers[RUN_NODES_MAX];
    int generation;
};

static struct reads *reads_of(const struct run *run)
{
    return run->states[CHECKER_READS];
}

static int count_flags(const struct run *run)
{
    return (int)(buffer_len(&reads_of(run)->flags) / sizeof(struct flag));
}

static struct flag *flag_at(const struct run *run, int number)
{
    CHECK(number >= 1 && number <= count_flags(run));
    return (struct flag *)(void *)reads_of(run)->flags.begin + number - 1;
}

static void follow_generation(struct run *run)
{
    struct reads *reads = reads_of(run);
    if (reads->generation == home_generation(run)) return;
    for (int node = 0; node < run->plan.nodes; node++) {
        for (int i = 0; i < READERS; i++) app_close(&reads->readers[node][i].app);
        app_close(&reads->writers[node].app);
        app_close(&reads->replica_readers[node].app);
        reads->writers[node].flag = 0;
    }
    reads->generation = home_generation(run);
    buffer_clear(&reads->flags);
}

/* ---- readers ---- */

static void check_read(struct process *m, int number, enum stage least, bool exists)
{
    static const char *const names[] = {"not set", "set", "deleted"};
    struct run *run = m->run;
    struct flag *flag = flag_at(run, number);
    if (reads_of(run)->generation != home_generation(run)) return;
    if (run_exempts(run, EXEMPT_HISTORY_LOST, home_is_lost(run))) return;
    const enum stage absent = least != STAGE_UNSET && flag->may_be_deleted ? STAGE_DELETED : STAGE_UNSET;
    const enum stage found = exists ? STAGE_SET : absent;
    run->result.counts.checked[ORACLE_LINEAR]++;
    if (found < least)
        run_fail(run, ORACLE_LINEAR, NULL, "node %d shows %sflag%d as %s, after a reply had shown it as %s",
                 m->id, home_prefix(run), number, names[found], names[least]);
    if (found > flag->shown) flag->shown = found;
}

static void hear_read(struct app *app, const struct answer *answer)
{
    const struct flag_client *reader = OWNER_OF(app, struct flag_client, app);
    if (answer && !answer->is_error)
        check_read(app->process, reader->flag, reader->stage, answer->numbers[0] != 0);
}

static void say_read(struct run *run, struct flag_client *reader)
{
    static const char *const commands[] = {"GET", "MGET", "EXISTS", "STRLEN"};
    app_say(&reader->app, "%s %sflag%d", commands[draw_between(&run->workload, 0, ARRAY_LEN(commands) - 1)],
            home_prefix(run), reader->flag);
}

static void send_read(struct process *m, struct flag_client *reader, int number)
{
    struct run *run = m->run;
    if (!number || !app_open(&reader->app, m, hear_read)) return;
    reader->flag = number;
    reader->stage = flag_at(run, number)->shown;
    say_read(run, reader);
}

static int add_flag(struct run *run)
{
    buffer_append(&reads_of(run)->flags, &(struct flag){0}, sizeof(struct flag));
    return count_flags(run);
}

/* ---- readers of replicas. A batch is READONLY or a SET, and then a read ---- */

static void hear_replica(struct app *app, const struct answer *answer)
{
    struct flag_client *reader = OWNER_OF(app, struct flag_client, app);
    if (!answer || answer->is_error)
        reader->stage = STAGE_UNSET; /* its SET may have failed, or the next connection knows nothing of it */
    else if (!app->pending)
        check_read(app->process, reader->flag, reader->stage, answer->numbers[0] != 0);
}

static void send_replica_read(struct process *m)
{
    struct run *run = m->run;
    struct flag_client *reader = &reads_of(run)->replica_readers[m->index];
    const int newest = reads_of(run)->writers[draw_between(&run->workload, 0, run->plan.nodes - 1)].flag;
    if (!newest || !app_open(&reader->app, m, hear_replica)) return;
    if (reader->stage == STAGE_SET && draw_one_in(&run->workload, 2)) {
        app_say(&reader->app, "READONLY");        /* and its own key again */
    } else if (draw_one_in(&run->workload, 40)) { /* seldom: a write holds it up during a fault */
        reader->flag = add_flag(run);
        reader->stage = STAGE_SET;
        app_say(&reader->app, "SET %sflag%d 1", home_prefix(run), reader->flag);
    } else {
        reader->flag = newest;
        reader->stage = STAGE_UNSET;
        app_say(&reader->app, "READONLY");
    }
    say_read(run, reader);
}

/* ---- writers ---- */

/* Such a key is never deleted, so nothing excuses a stale read that misses it, however late the reply. */
static bool is_kept(int number)
{
    return number % 4 == 0;
}

static void hear_write(struct app *app, const struct answer *answer)
{
    struct flag_client *writer = OWNER_OF(app, struct flag_client, app);
    /* A deletion would hide that a failover has undone a SET which a replica has shown. */
    if ((!answer || answer->is_error) && app->process->run->plan.settings.reads == READS_REPLICAS)
        writer->stage = STAGE_UNSET;
    if (!answer || answer->is_error) return;
    struct run *run = app->process->run;
    if (reads_of(run)->generation != home_generation(run)) return;
    struct flag *flag = flag_at(run, writer->flag);
    if (writer->stage > flag->shown) flag->shown = writer->stage;
    flag->is_done = writer->stage == STAGE_DELETED;
    FOR_RUNNING(m, run) {
        struct flag_client *reader = &reads_of(run)->readers[m->index][READER_OF_DEPOSED];
        if (!run->has_load || !is_kept(writer->flag) || !home_place_of(m, &(struct home_place){0})) continue;
        /* It connects ahead of time, so that its read is there when the node wakes up. */
        if (app_open(&reader->app, m, hear_read) && m != home_find(run)) send_read(m, reader, writer->flag);
    }
}

static void send_write(struct process *m)
{
    struct run *run = m->run;
    struct flag_client *writer = &reads_of(run)->writers[m->index];
    if (!app_open(&writer->app, m, hear_write)) return;
    if (writer->flag && !is_kept(writer->flag) && writer->stage == STAGE_SET &&
        flag_at(run, writer->flag)->shown == STAGE_SET) {
        writer->stage = STAGE_DELETED;
        flag_at(run, writer->flag)->may_be_deleted = true;
        app_call(&writer->app, "DEL %sflag%d", home_prefix(run), writer->flag);
        return;
    }
    writer->flag = add_flag(run);
    writer->stage = STAGE_SET;
    app_call(&writer->app, "SET %sflag%d 1", home_prefix(run), writer->flag);
}

static void on_removal(struct process *m, const struct removal *removal)
{
    char prefix[64];
    const size_t len = (size_t)snprintf(prefix, sizeof prefix, "%sflag", home_prefix(m->run));
    if (!removal->is_eviction || !slice_begins(removal->key, prefix)) return;
    const struct slice number = {removal->key.ptr + len, removal->key.len - len};
    flag_at(m->run, (int)answer_number(number))->may_be_deleted = true;
}

/* ---- the run ---- */

static void on_tick(struct run *run)
{
    struct reads *reads = reads_of(run);
    follow_generation(run);
    if (!run->has_load) return;
    FOR_RUNNING(m, run) {
        if (draw_one_in(&run->workload, 8)) send_write(m);
        if (run->plan.settings.reads == READS_REPLICAS && draw_one_in(&run->workload, 2))
            send_replica_read(m);
        if (!draw_one_in(&run->workload, 4)) continue;
        send_read(m, &reads->readers[m->index][READER_OF_OWN], reads->writers[m->index].flag);
        send_read(m, &reads->readers[m->index][READER_OF_ANY],
                  reads->writers[draw_between(&run->workload, 0, run->plan.nodes - 1)].flag);
    }
}

static void at_rest(struct run *run)
{
    follow_generation(run);
    for (int number = 1; number <= count_flags(run); number++) {
        const struct flag before = *flag_at(run, number);
        if (before.is_done || before.shown == STAGE_UNSET) continue;
        struct process *m = apps_draw_node(run);
        flag_at(run, number)->is_done = true;
        const struct answer *answer = app_demand(m, "EXISTS %sflag%d", home_prefix(run), number);
        check_read(m, number, before.shown, answer->numbers[0] != 0);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->settings.reads;
}

const struct checker reads_checker = {.applies = applies,
                                      .state_bytes = sizeof(struct reads),
                                      .on_removal = on_removal,
                                      .on_tick = on_tick,
                                      .at_rest = at_rest};
