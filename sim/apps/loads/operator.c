/* The operator, who knows only what LOAD STATUS says. See loads.h. */
#include "sim/apps/loads/loads.h"

#include <inttypes.h>
#include <stdlib.h>

#include "sim/apps/home/home.h"
#include "sim/apps/restore.h"
#include "sim/nemesis/nemesis.h"

#define PIECE_BYTES     (200 << 10)
#define POLL_MS         100
#define WATCH_MS        800   /* in which clients look at a result */
#define SPREADS_MS      2000  /* until all nodes have stored a write */
#define PATIENCE_MS     40000 /* after the last fault */
#define RECOVERS_US     15000000
#define SLOW_DISK_RATE  500000 /* of a million operations */
#define FAULTY_ATTEMPTS 3      /* of one load, at most */

/* ---- commands ---- */

static void hear(struct app *app, const struct answer *answer)
{
    struct loads *own = OWNER_OF(app, struct loads, operator);
    if (answer) snprintf(own->reply, sizeof own->reply, "%.*s", (int)answer->text.len, answer->text.ptr);
}

/* Sends LOAD with these words, and `data` unless it is empty. False: an error, or no reply. */
static bool ask_with(struct process *process, const char *words, struct slice data)
{
    struct loads *own = loads_of(process->run);
    struct slice argv[CALLER_WORDS_MAX];
    char line[128];
    snprintf(line, sizeof line, "LOAD %s", words);
    const int argc = caller_split(line, argv);
    argv[argc] = data;
    snprintf(own->reply, sizeof own->reply, "-no reply");
    if (app_open(&own->operator, process, hear)) app_send(&own->operator, argv, argc + (data.len > 0));
    while (own->operator.pending) loads_wait(process->run, 1);
    if (strcmp(words, "STATUS") != 0)
        run_note(process->run, "  on %d: LOAD %s: %.*s", process->id, words, (int)strcspn(own->reply, "\r"),
                 own->reply);
    return own->reply[0] != '-';
}

static bool ask(struct process *process, const char *words, uint64_t number)
{
    char line[64];
    snprintf(line, sizeof line, number ? "%s %" PRIu64 : "%s", words, number);
    return ask_with(process, line, SLICE(""));
}

struct status {
    char state[16], access[16], why[300];
    uint64_t id;
};

static void read_field(const char *reply, const char *name, char *value, size_t size)
{
    char pattern[32];
    const int len = snprintf(pattern, sizeof pattern, "\n%s\r\n", name);
    const char *at = strstr(reply, pattern);
    CHECK(at);
    at = at[len] == '$' ? strchr(at + len, '\n') + 1 : at + len + 1;
    snprintf(value, size, "%.*s", (int)strcspn(at, "\r"), at);
}

static bool is(const struct status *status, const char *states)
{
    return strstr(states, status->state) != NULL;
}

static bool is_busy(const struct status *status)
{
    return !is(status, "none staged done failed interrupted");
}

static void judge_status(struct process *process, const struct status *status)
{
    struct loads *own = loads_of(process->run);
    for (struct loads_state *state = own->states; state < own->states + own->state_count; state++) {
        if (!status->id || state->id != status->id) continue;
        state->has_failed |= is(status, "failed");
        state->is_done |= is(status, "done");
        if (is(status, "done") && state - own->states > own->reached)
            own->reached = (int)(state - own->states);
        if (state->has_failed && (state->is_seen || state->is_done) && is(status, "done failed"))
            run_abort(process->run, ORACLE_WHOLE,
                      "the load of edition %d has both failed and replaced the data", state->edition);
    }
}

static struct status ask_status(struct process *process)
{
    const char *reply = loads_of(process->run)->reply;
    struct status status = {.state = "unknown"};
    char id[24];
    if (!ask(process, "STATUS", 0)) {
        snprintf(status.why, sizeof status.why, "%.*s", (int)strcspn(reply, "\r"), reply);
        return status;
    }
    read_field(reply, "state", status.state, sizeof status.state);
    read_field(reply, "access", status.access, sizeof status.access);
    read_field(reply, is_busy(&status) ? "waits_for" : "error", status.why, sizeof status.why);
    read_field(reply, "id", id, sizeof id);
    status.id = strtoull(id, NULL, 10);
    judge_status(process, &status);
    return status;
}

/* Ends the run if the operator has waited too long since then, and since the last fault. */
static void check_patience(struct process *process, int64_t since_us, const struct status *status)
{
    struct run *run = process->run;
    if (since_us < loads_of(run)->healed_us) since_us = loads_of(run)->healed_us;
    if (run_now_us(run) > since_us + (int64_t)PATIENCE_MS * 1000)
        run_abort(run, ORACLE_SETTLES, "after %d s, the load is %s on node %d, with access %s: %s",
                  PATIENCE_MS / 1000, status->state, process->id, status->access, status->why);
}

/* Polls until the load needs the operator, or the node does not answer. */
static struct status await_result(struct process *process)
{
    const int64_t since_us = run_now_us(process->run);
    for (int pause_ms = 1;; pause_ms += pause_ms < POLL_MS ? pause_ms : 0) {
        const struct status status = ask_status(process);
        if (!is_busy(&status) || is(&status, "unknown")) {
            run_note(process->run, "  on %d: the load is %s. %s", process->id, status.state, status.why);
            return status;
        }
        check_patience(process, since_us, &status);
        loads_wait(process->run, pause_ms);
    }
}

/* ---- one attempt ---- */

static void add_state(struct loads *own, int edition, uint64_t id)
{
    CHECK(own->state_count < LOADS_STATES_MAX);
    own->states[own->state_count++] = (struct loads_state){.edition = edition, .id = id};
}

/* Returns the load's ID, or 0. */
static uint64_t stage(struct process *process, int edition)
{
    const struct loads *own = loads_of(process->run);
    struct buffer file = {0};
    if (edition != EDITION_FIRST) edition_make_file(process->run, edition, &file);
    const size_t len = buffer_len(&file);
    const bool has_begun =
        len ? ask(process, "STAGE UPLOAD", len) : ask(process, "STAGE ARCHIVE", own->archived_s);
    uint64_t id = has_begun ? strtoull(own->reply + 1, NULL, 10) : 0;
    for (size_t at = 0; at < len && id; at += PIECE_BYTES) {
        char words[64];
        snprintf(words, sizeof words, "DATA %" PRIu64 " %zu", id, at);
        if (!ask_with(process, words,
                      (struct slice){file.begin + at, len - at < PIECE_BYTES ? len - at : PIECE_BYTES}))
            id = 0;
    }
    buffer_free(&file);
    return id;
}

static void abort_load(struct process *process)
{
    add_state(loads_of(process->run), EDITION_EMPTY, 0);
    if (ask(process, "ABORT", 0)) await_result(process);
}

/* False: it has not ended as the operator wanted, and the last reply says why. */
static bool try_load(struct process *process, bool may_abort)
{
    struct run *run = process->run;
    struct loads *own = loads_of(run);
    const int edition = own->archived_s && draw_one_in(&own->prng, 2) ? EDITION_FIRST : ++own->editions;
    run_note(run, "load edition %d", edition);
    const uint64_t id = stage(process, edition);
    if (!id) return false;
    struct status status = await_result(process);
    if (!is(&status, "staged") || status.id != id) return false;
    if (may_abort && draw_one_in(&own->prng, 12)) return ask(process, "ABORT", 0); /* this adds no state */
    own->hurry_until_us = run_now_us(run) + LOADS_HURRY_US;
    add_state(own, edition, id);
    if (!ask(process, "START", id)) return false;
    if (may_abort && draw_one_in(&own->prng, 6)) {
        loads_wait(run, draw_length(&own->prng, 200) - 1);
        abort_load(process);
        return true;
    }
    status = await_result(process);
    if (is(&status, "done")) loads_note_done(process);
    return is(&status, "done") && status.id == id;
}

/* ---- one load, until clients are served again ---- */

static void await_recovery(struct run *run)
{
    struct loads *own = loads_of(run);
    loads_wait(run, WATCH_MS);
    own->ambush.state = AMBUSH_NONE;
    while (run_now_us(run) < own->healed_us) run_wait(run, POLL_MS);
    rounds_await_nodes(run);
    if (run->plan.settings.home) home_await(run);
    run_wait(run, WATCH_MS);
}

/* True: all nodes serve clients. False: one says that it needs the operator. */
static bool await_verdict(struct run *run)
{
    const int64_t since_us = run_now_us(run);
    const bool is_done = loads_of(run)->states[loads_of(run)->state_count - 1].is_done; /* that is final */
    bool is_open = true;
    FOR_RUNNING(process, run) {
        for (;; run_wait(run, POLL_MS)) {
            const struct status status = ask_status(process);
            if (is(&status, "staging staged"))
                ask(process, "ABORT", 0); /* left over from a lost connection */
            else if (!is_busy(&status) && !strcmp(status.access, "all"))
                break;
            if (is(&status, "interrupted failed") && !is_done) {
                is_open = false;
                break;
            }
            check_patience(process, since_us, &status);
        }
    }
    return is_open;
}

static void play_load(struct run *run)
{
    struct loads *own = loads_of(run);
    const bool is_drawn = !run->plan.settings.load_fault;
    const int64_t since_us = run_now_us(run);
    own->has_clients = true;
    run_wait(run, draw_length(&own->prng, WATCH_MS));
    for (int attempts = 0; !attempts || !await_verdict(run); attempts++) {
        struct process *process = apps_draw_node(run);
        const int64_t calm_us = run_now_us(run) - RECOVERS_US;
        check_patience(process, since_us, &(struct status){.state = "interrupted", .access = "none"});
        if (is_drawn ? attempts < FAULTY_ATTEMPTS && !draw_one_in(&own->prng, 4) : !attempts)
            loads_lay_ambush(run);
        run->result.counts.checked[ORACLE_SETTLES]++;
        if (attempts && is_drawn && draw_one_in(&own->prng, 3)) {
            abort_load(process);
        } else if (!try_load(process, is_drawn)) {
            if (own->healed_us < calm_us)
                run_abort(run, ORACLE_SETTLES, "without any fault, a load through node %d fails: %s",
                          process->id, own->reply[0] == '-' ? own->reply : ask_status(process).why);
            /* An impatient operator tries again while the fault lasts. */
            if (is_drawn && draw_one_in(&own->prng, 2)) try_load(apps_draw_node(run), true);
        }
        await_recovery(run);
    }
    own->has_clients = false;
    while (!apps_are_idle(run)) run_wait(run, 10);
    loads_check_at_rest(run);
}

/* ---- the first edition ---- */

/* Returns a time in seconds at which the archive has the present data. */
static uint64_t mark_archive(struct process *process)
{
    run_wait(process->run, SPREADS_MS);
    const uint64_t now_s = app_demand(process, "TIME")->numbers[0];
    /* After a change of writer, a time behind the last change would be in a gap. */
    run_wait(process->run, POLL_MS);
    app_demand(process, "SET mark 1");
    app_demand(process, "DEL mark");
    run_wait(process->run, 2 * SPREADS_MS);
    return now_s;
}

static void set_up_data(struct run *run)
{
    struct loads *own = loads_of(run);
    struct process *first = apps_draw_node(run);
    app_demand(first, "FLUSHALL");
    run_wait(run, SPREADS_MS);
    edition_write_first(first);
    run_wait(run, SPREADS_MS);
    FOR_RUNNING(process, run) {
        if (process_stores(process)) app_demand(process, "SAVE");
    }
    if (run->plan.settings.archive && restore_await_archiving(run)) own->archived_s = mark_archive(first);
    own->editions = EDITION_FIRST;
    add_state(own, EDITION_FIRST, 0);
}

void loads_play(struct run *run)
{
    struct loads *own = loads_of(run);
    run_note(run, "loads");
    plan_stream(&own->prng, &run->plan, "loads and their faults");
    memcpy(run->checkers, (const struct checker *[]){&apps_checker, &loads_checker, &nemesis_checker, NULL},
           4 * sizeof *run->checkers);
    own->paddings = run->plan.settings.load_step || draw_one_in(&own->prng, 2) ? 80 : 0;
    own->healed_us = LONG_AGO_US;
    set_up_data(run);
    run->healing = false;
    if (own->paddings) io_sim_fault_set(run->world, IO_SIM_DISK_LATENCY, SLOW_DISK_RATE);
    for (int i = 0; i < run->plan.settings.loads; i++) play_load(run);
    io_sim_fault_set(run->world, IO_SIM_DISK_LATENCY, 0);
    run->healing = true;
}

static bool applies(const struct plan *plan)
{
    return plan->settings.loads;
}

const struct checker loads_checker = {.applies = applies,
                                      .state_bytes = sizeof(struct loads),
                                      .on_step = loads_watch_step,
                                      .on_tick = loads_clients_tick};
