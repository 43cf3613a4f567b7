/* See leavers.h. */
#include "sim/apps/leavers.h"

#include <stdlib.h>

#include "session/session.h"
#include "shard/inspect.h"
#include "sim/nemesis/nemesis.h"

#define LEAVERS    4
#define VISITS_MAX 8192
#define GRACE_US   300000
#define OVERDUE_US 600000   /* a shorter cut passes for a lost packet */
#define CALM_US    10000000 /* links and the home may need so long after a fault */
#define PAUSE_MS   900
#define PLAY_TRIES 50
#define TOKEN      "token-"

/* What comes before the token. @ stands for its key. */
static const char *const preludes[] = {"",
                                       "",
                                       "",
                                       "BLPOP @:empty 0",
                                       "WAIT 99 0",
                                       "WATCH @;MULTI;LLEN @:empty;EXEC",
                                       "EVAL for_i=1,1e4_do_end 1 @",
                                       "INFO keyspace",
                                       "DBSIZE",
                                       "SUBSCRIBE @;UNSUBSCRIBE"};

/* One connection. */
struct visit {
    struct process *process;
    struct caller *caller; /* NULL: it has left */
    char address[IO_ADDRESS_MAX];
    int64_t sent_us, left_us;
    const char *leaves_in;  /* the name of a wait, "" for any, or NULL */
    const char *fatal_wait; /* in which its node has seen it gone; or NULL */
    bool has_left_waiting, must_run, has_run;
    bool has_other_waits; /* than that for the link to carry its one command */
};

struct leavers {
    struct visit visits[VISITS_MAX];
    int count;
    struct leaver {
        struct visit *visit; /* NULL: it is not connected */
        int64_t acts_us;
    } all[LEAVERS];
    struct app admin;
    int64_t pauses_us;
};

static struct leavers *leavers_of(const struct run *run)
{
    return run->states[CHECKER_LEAVERS];
}

/* Not taken from the server's table, which is under test. */
static bool ends_with_client(const char *wait)
{
    static const char *const names[] = {"blocked", "pause", "settings", "home", "holder"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (!strcmp(wait, names[i])) return true;
    return false;
}

/* ---- clients ---- */

static void say_all(struct caller *caller, const char *commands, const char *key)
{
    struct buffer line = {0};
    for (const char *at = commands; *at; at++) {
        if (*at != ';') buffer_append(&line, *at == '@' ? key : at, *at == '@' ? strlen(key) : 1);
        if (*at != ';' && at[1]) continue;
        caller_say(caller, "%.*s", (int)buffer_len(&line), line.begin);
        buffer_clear(&line);
    }
    buffer_free(&line);
}

static struct visit *arrive(struct process *process, const char *prelude, const char *leaves_in)
{
    struct run *run = process->run;
    struct leavers *leavers = leavers_of(run);
    char key[32];
    if (!process->up || leavers->count == VISITS_MAX) return NULL;
    struct visit *visit = &leavers->visits[leavers->count];
    *visit = (struct visit){.process = process, .sent_us = run_now_us(run), .leaves_in = leaves_in};
    visit->has_other_waits = *prelude != 0;
    visit->caller = caller_connect(process->app_io, process->index, 6379);
    snprintf(key, sizeof key, "%s{%s}leaver",
             run->plan.settings.home && draw_one_in(&run->workload, 2) ? "h:" : "",
             apps_shared_tag(run, draw_between(&run->workload, 0, SHARED_TAGS - 1)));
    say_all(visit->caller, prelude, key);
    caller_say(visit->caller, "SET %s " TOKEN "%d EX 3600", key, leavers->count++);
    io_wake(process->app_io);
    return visit;
}

static void leave(struct visit *visit)
{
    if (!visit->caller) return;
    if (visit->caller->conn && visit->process->up) {
        io_close(visit->caller->conn);
        io_wake(visit->process->app_io);
    }
    visit->caller->conn = NULL;
    visit->caller = NULL;
    visit->left_us = run_now_us(visit->process->run);
}

static void act(struct run *run, struct leaver *leaver)
{
    struct prng *prng = &run->workload;
    if (leaver->visit) leave(leaver->visit);
    leaver->visit = NULL;
    leaver->acts_us = run_now_us(run) + INT64_C(1000) * draw_between(prng, 0, 1500);
    if (!run->has_load) return;
    struct process *process = &run->processes[draw_between(prng, 0, run->plan.nodes - 1)];
    const char *prelude = preludes[draw_between(prng, 0, ARRAY_LEN(preludes) - 1)];
    leaver->visit = arrive(process, prelude, draw_one_in(prng, 2) ? "" : NULL);
}

static void on_tick(struct run *run)
{
    struct leavers *leavers = leavers_of(run);
    if (!run->plan.settings.leavers) return;
    for (struct leaver *leaver = leavers->all; leaver < leavers->all + LEAVERS; leaver++)
        if (run_now_us(run) >= leaver->acts_us || (leaver->visit && !run->has_load)) act(run, leaver);
    if (!run->has_load || run->healing || run_now_us(run) < leavers->pauses_us) return;
    leavers->pauses_us = run_now_us(run) + INT64_C(1000) * draw_between(&run->workload, 2 * PAUSE_MS, 6000);
    if (app_open(&leavers->admin, apps_draw_node(run), NULL))
        app_say(&leavers->admin, "CLIENT PAUSE %d WRITE", draw_between(&run->workload, 1, PAUSE_MS));
}

static bool has_left(const void *visit)
{
    return !((const struct visit *)visit)->caller;
}

void leavers_play(struct process *process, const char *text)
{
    const struct slice name = {text, strcspn(text, " ")};
    const char *wait = NULL;
    for (int kind = 0; kind < SESSION_WAIT_KINDS; kind++)
        if (slice_is_word(name, wait_kinds[kind].name)) wait = wait_kinds[kind].name;
    for (int i = 0; wait && i < PLAY_TRIES; i++) {
        struct visit *visit = arrive(process, text + name.len, wait);
        if (!visit) break;
        if (!strcmp(wait, "output")) io_recv_pause(visit->caller->conn);
        run_await(process->run, 100, has_left, visit);
        leave(visit);
        visit->must_run = visit->has_left_waiting && !ends_with_client(wait);
        if (visit->has_left_waiting) return;
    }
    run_abort(process->run, ORACLE_SCENARIO, "no client of node %d comes to wait: %s", process->id, text);
}

/* ---- the oracle ---- */

static struct visit *find_visit(const struct process *process, const struct session *session)
{
    struct leavers *leavers = leavers_of(process->run);
    for (int i = leavers->count - 1; i >= 0 && leavers->visits[i].sent_us >= process->started_us; i--) {
        struct visit *visit = &leavers->visits[i];
        if (visit->process != process && session->id) continue;
        if (!visit->address[0] && visit->caller && visit->caller->conn && visit->caller->is_open)
            io_local_address(visit->caller->conn, visit->address);
        if (!strcmp(visit->address, session->address)) return visit;
    }
    return NULL;
}

static void on_step(struct process *process, int actor)
{
    if (!leavers_of(process->run)->count || actor >= SHARDS_MAX || !process->running[actor] ||
        turn_is_open(process, actor))
        return;
    for (const struct session *s = shard_sessions(process->node->shards[actor]); s; s = s->all_next) {
        const enum session_block kind = session_wait(s);
        struct visit *visit = kind ? find_visit(process, s) : NULL;
        if (!visit) continue;
        visit->has_other_waits |= kind != SESSION_WAITS_FORWARD;
        if (!s->id) continue; /* a proxy */
        const char *wait = wait_kinds[kind].name;
        if (s->flags & SESSION_PEER_END && ends_with_client(wait)) visit->fatal_wait = wait;
        if (!visit->caller || !visit->leaves_in || (*visit->leaves_in && visit->leaves_in != wait)) continue;
        visit->has_left_waiting = true;
        leave(visit);
    }
}

static bool may_be_delayed(const struct run *run, const struct visit *visit)
{
    const int64_t since_us = visit->sent_us - CALM_US;
    /* Overload, and the repair that a large operation needs, prolong the waits that outlast their client. */
    const bool has_pieces = run->plan.limits.operation_bytes < LIMIT_MOST(operation_bytes);
    const bool is_slow =
        run->plan.settings.full || (has_pieces && run->plan.settings.causal && run->plan.settings.home);
    if (is_slow && visit->has_other_waits) return true;
    if (!nemesis_had_only_cuts(run, since_us)) return true;
    return nemesis_was_cut(run, since_us) &&
           (visit->has_other_waits || run_now_us(run) < visit->left_us + OVERDUE_US + GRACE_US);
}

static void on_command(struct process *process, const struct executed *executed)
{
    struct run *run = process->run;
    const struct slice value = executed->argc == 5 ? executed->argv[2] : SLICE("");
    if (value.len <= strlen(TOKEN) || memcmp(value.ptr, TOKEN, strlen(TOKEN)) != 0) return;
    const long number = strtol(value.ptr + strlen(TOKEN), NULL, 10);
    CHECK(number >= 0 && number < leavers_of(run)->count);
    struct visit *visit = &leavers_of(run)->visits[number];
    visit->has_run = true;
    run->result.counts.checked[ORACLE_DEPARTURE]++;
    if (visit->fatal_wait)
        run_fail(run, ORACLE_DEPARTURE, NULL,
                 "token %ld is written, though its client left node %d in the wait '%s'", number,
                 visit->process->id, visit->fatal_wait);
    if (visit->caller || visit->must_run || run_now_us(run) < visit->left_us + GRACE_US) return;
    if (!run_exempts(run, EXEMPT_DEPARTURE_DELAYED, may_be_delayed(run, visit)))
        run_fail(run, ORACLE_DEPARTURE, NULL, "node %d writes token %ld, %d ms after its client left node %d",
                 process->id, number, (int)((run_now_us(run) - visit->left_us) / 1000), visit->process->id);
}

static void on_process(struct process *process, enum process_event event)
{
    struct leavers *leavers = leavers_of(process->run);
    for (int i = 0; event == PROCESS_ENDED && i < leavers->count; i++)
        if (leavers->visits[i].process == process) leave(&leavers->visits[i]);
}

/* The other checkers compare the nodes next. */
static void at_rest(struct run *run)
{
    const struct leavers *leavers = leavers_of(run);
    if (leavers->count) run_wait(run, PAUSE_MS);
    for (const struct visit *visit = leavers->visits; visit < leavers->visits + leavers->count; visit++)
        if (visit->must_run && !visit->has_run)
            run_fail(run, ORACLE_DEPARTURE, NULL, "the wait '%s' has ended with its client",
                     visit->leaves_in);
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps;
}

const struct checker leavers_checker = {.applies = applies,
                                        .state_bytes = sizeof(struct leavers),
                                        .on_process = on_process,
                                        .on_command = on_command,
                                        .on_step = on_step,
                                        .on_tick = on_tick,
                                        .at_rest = at_rest};
