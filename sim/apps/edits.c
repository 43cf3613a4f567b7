/* See edits.h. */
#include "sim/apps/edits.h"

#include <stdio.h>
#include <stdlib.h>

#include "cluster/settings/settings.h"
#include "shard/control.h"
#include "sim/nemesis/nemesis.h"

#define INTENTS_MAX 512
#define CONTACT_US  2500000 /* in which a change reaches all nodes */
#define PAUSE_US    50000   /* between two intents */
#define FIRST_VALUE 1000

enum subject { DIRECTIVE, PASSWORD, SUBJECTS };
enum intent_kind { COMMAND, EDIT, REPEAT };

struct intent {
    enum intent_kind kind;
    int value;
    bool is_in_files;
    bool is_done;     /* the reply has come; or the node has served, and knew its earlier files */
    bool has_spread;  /* the nodes have been in contact since */
    int origin;       /* of a REPEAT: the intent whose file another node has read */
    uint64_t holders; /* the nodes that surely have it, by ID */
    int64_t at_us;
    bool replaces[INTENTS_MAX]; /* a command: the passwords that its node admitted */
};

/* Its intents, the first of which is the first file. Values count from 0. */
struct course {
    struct intent intents[INTENTS_MAX];
    int count, values;
    int mounted[RUN_NODES_MAX]; /* the value in each node's files */
};

struct machine {
    int64_t launched_us;
    bool has_served, cannot_store; /* in this life */
    bool knows_files;              /* its disk has what its last start has read */
    bool omits[SUBJECTS];          /* this start lacks the directive; the line of `default` */
    bool was_restricted;           /* it has served with that line in force, and has kept its disk since */
};

struct edits {
    struct course courses[SUBJECTS];
    struct machine machines[RUN_NODES_MAX];
    struct app app;
    struct intent *open; /* that is being carried out; or NULL */
    const struct process *open_on;
    bool open_is_noticed;
    int burst_left; /* commands */
    enum subject burst_subject;
    int64_t contacts_us[INTENTS_MAX]; /* when the nodes had been in contact for long enough */
    int contact_count;
    int64_t changed_us;     /* the last intent or start */
    uint64_t first_holders; /* of what set_up() has done */
    uint64_t strangers;     /* have left or joined since the last contact */
    int64_t clock_zero_us;
    bool has_wrong_clock;
    char options[160];
};

static struct edits *edits_of(const struct run *run)
{
    return run->states[CHECKER_EDITS];
}

static bool admits(const struct process *process, const char *password)
{
    return acl_authenticate(process->node->acl, SLICE("filed"), (struct slice){password, strlen(password)});
}

static bool admits_value(const struct process *process, int value)
{
    char password[16];
    snprintf(password, sizeof password, "f%d", value);
    return admits(process, password);
}

/* The clients of the simulator do not log in, so the line of `default` withholds a command instead. */
static bool is_restricted(const struct process *process)
{
    return !acl_default(process->node->acl)->may_everything;
}

/* ---- intents ---- */

static bool has_room(const struct edits *edits)
{
    return edits->courses[DIRECTIVE].count < INTENTS_MAX / 2 &&
           edits->courses[PASSWORD].count < INTENTS_MAX / 2;
}

static struct intent *add_intent(const struct process *process, enum subject subject, enum intent_kind kind,
                                 int value)
{
    static const char *const kinds[] = {"commands", "edits", "reads"};
    struct edits *edits = edits_of(process->run);
    struct course *course = &edits->courses[subject];
    CHECK(course->count < INTENTS_MAX);
    struct intent *intent = &course->intents[course->count++];
    *intent = (struct intent){
        .kind = kind, .value = value, .is_in_files = kind == EDIT, .at_us = run_now_us(process->run)};
    run_note(process->run, "  node %d %s %s %d", process->id, kinds[kind],
             subject == DIRECTIVE ? "the value" : "the password", value);
    edits->changed_us = intent->at_us;
    if (kind == REPEAT) return intent;
    edits->open = intent;
    edits->open_on = process;
    return intent;
}

static void close_intent(struct edits *edits, bool is_done)
{
    edits->open->is_done = is_done;
    edits->open->holders = is_done ? process_bit(edits->open_on) : 0;
    edits->changed_us = run_now_us(edits->open_on->run);
    edits->open = NULL;
}

/* `only_unspread`: the node drops an edit that it has not finished, since its files have changed again. */
static void lose_holder(struct course *course, const struct process *process, bool only_unspread)
{
    for (struct intent *intent = course->intents; intent < course->intents + course->count; intent++)
        if (!only_unspread || (intent->kind == EDIT && !intent->has_spread))
            intent->holders &= ~process_bit(process);
}

static void lose_disk(const struct process *process)
{
    struct edits *edits = edits_of(process->run);
    for (enum subject subject = 0; subject < SUBJECTS; subject++)
        lose_holder(&edits->courses[subject], process, false);
    edits->first_holders &= ~process_bit(process);
    edits->machines[process->index].knows_files = edits->machines[process->index].was_restricted = false;
    if (edits->open && edits->open_on == process) edits->open_is_noticed = false;
}

static void note_contact(struct run *run)
{
    struct edits *edits = edits_of(run);
    const int64_t now_us = run_now_us(run);
    uint64_t all = 0;
    if (edits->open || now_us - edits->changed_us < CONTACT_US || edits->contact_count == INTENTS_MAX ||
        (edits->contact_count && edits->contacts_us[edits->contact_count - 1] > edits->changed_us) ||
        !nemesis_is_in_contact(run, now_us - CONTACT_US))
        return;
    FOR_RUNNING(process, run) {
        if (!process_serves(process)) return;
        all |= process_bit(process);
    }
    edits->contacts_us[edits->contact_count++] = now_us;
    edits->strangers &= ~all;
    if (edits->first_holders & all) edits->first_holders = all;
    for (struct course *course = edits->courses; course < edits->courses + SUBJECTS; course++)
        for (struct intent *intent = course->intents; intent < course->intents + course->count; intent++) {
            intent->holders = intent->holders & all ? all : 0;
            intent->has_spread = true;
        }
}

/* ---- commands ---- */

static void hear(struct app *app, const struct answer *answer)
{
    struct edits *edits = OWNER_OF(app, struct edits, app);
    if (edits->open && edits->open->kind == COMMAND) close_intent(edits, answer && !answer->is_error);
}

static void give_command(struct run *run)
{
    struct edits *edits = edits_of(run);
    struct process *process = apps_draw_node(run);
    const enum subject subject = edits->burst_subject;
    struct course *course = &edits->courses[subject];
    edits->app.may_wait = true;
    if (!app_open(&edits->app, process, hear)) return;
    struct intent *intent = add_intent(edits->app.process, subject, COMMAND, course->values++);
    intent->is_in_files = !draw_one_in(&run->workload, 3);
    if (!--edits->burst_left) edits->burst_subject = draw_between(&run->workload, 0, SUBJECTS - 1);
    if (subject == DIRECTIVE) {
        app_say(&edits->app, "CONFIG SET slowlog-max-len %d", FIRST_VALUE + intent->value);
        return;
    }
    for (int value = 0; value < intent->value; value++)
        intent->replaces[value] = admits_value(process, value);
    app_say(&edits->app, "ACL SETUSER filed resetpass >f%d", intent->value);
}

static void check_clocks(struct run *run)
{
    struct edits *edits = edits_of(run);
    FOR_PROCESSES(process, run) {
        const int64_t zero_us = io_sim_realtime_us(process->world) - run_now_us(run);
        if (!edits->clock_zero_us) edits->clock_zero_us = zero_us;
        edits->has_wrong_clock |= llabs(zero_us - edits->clock_zero_us) > PAUSE_US / 2;
    }
}

/* A node that serves still holds its clients back until it has heard the settings of all linked peers. */
static bool has_ended_start(const struct process *process)
{
    return process_serves(process) && settings_are_ready(process->node->shards[0]);
}

static void on_tick(struct run *run)
{
    struct edits *edits = edits_of(run);
    FOR_RUNNING(process, run) {
        struct machine *machine = &edits->machines[process->index];
        machine->has_served |= has_ended_start(process);
        machine->was_restricted |= machine->has_served && !machine->cannot_store && is_restricted(process) &&
                                   !machine->omits[PASSWORD] && !settings_are_pending(process->node->shards[0]) &&
                                   run_now_us(run) - machine->launched_us > CONTACT_US;
        if (machine->was_restricted && !is_restricted(process))
            run_abort(run, ORACLE_INTENT, "a missing line has opened the user `default` of node %d", process->id);
    }
    if (edits->open && edits->open->kind == EDIT) {
        const bool has_served = edits->open_on->up && edits->machines[edits->open_on->index].has_served;
        if (has_served || process_is_gone(edits->open_on))
            close_intent(edits, has_served && edits->open_is_noticed);
    }
    /* The others do not wait to hear from a node that they have forgotten, or have not met yet. */
    FOR_PROCESSES(process, run) {
        if (process_is_gone(process) || condition_of(process)->duty == DUTY_RETIRES)
            edits->strangers |= process_bit(process);
        for (enum subject subject = 0; subject < SUBJECTS && edits->strangers & process_bit(process); subject++)
            lose_holder(&edits->courses[subject], process, false);
    }
    note_contact(run);
    check_clocks(run);
    /* Commands come in bursts, so that some intents stay the last, and the nodes get to be in contact. */
    if (!edits->burst_left && draw_one_in(&run->workload, 250)) edits->burst_left = draw_between(&run->workload, 1, 4);
    const bool is_calm = run_now_us(run) - edits->changed_us > PAUSE_US;
    if (run->has_load && edits->burst_left && !edits->open && is_calm && has_room(edits)) give_command(run);
}

/* ---- files ---- */

/* A value that the node's files can go back to: the cluster had replaced it, and all nodes knew that, before
 * the node last started. -1: there is none. */
static int find_rollback(const struct edits *edits, const struct course *course,
                         const struct process *process)
{
    int64_t known_us = 0;
    for (int i = 0; i < edits->contact_count; i++)
        if (edits->contacts_us[i] < edits->machines[process->index].launched_us)
            known_us = edits->contacts_us[i];
    bool is_in_use[INTENTS_MAX] = {0};
    bool is_replaced = false;
    for (const struct intent *intent = course->intents + course->count - 1; intent >= course->intents;
         intent--) {
        if (is_replaced && intent->is_in_files && !is_in_use[intent->value] &&
            intent->value != course->mounted[process->index])
            return intent->value;
        is_in_use[intent->value] |= !is_replaced;
        /* Only an edit surely replaces all earlier passwords. */
        is_replaced |=
            intent->holders && intent->at_us < known_us && (intent->kind == EDIT || course == edits->courses);
    }
    return -1;
}

/* A version that has been published since the node's last start, or -1. */
static int draw_version(struct run *run, const struct course *course, int64_t since_us)
{
    int chosen = -1;
    for (int i = 1, count = 0; i < course->count; i++)
        if (course->intents[i].is_in_files && course->intents[i].at_us > since_us &&
            draw_one_in(&run->workload, ++count))
            chosen = i;
    return chosen;
}

/* One node at a time lacks the line of `default`, so that a new disk has a member to take it from. */
static bool may_omit(const struct process *process, enum subject subject)
{
    const struct machine *machines = edits_of(process->run)->machines;
    if (subject == DIRECTIVE) return machines[process->index].knows_files;
    FOR_PROCESSES(other, process->run) {
        if (other != process && machines[other->index].omits[PASSWORD]) return false;
    }
    return true;
}

static void mount(const struct process *process, enum subject subject)
{
    struct run *run = process->run;
    struct edits *edits = edits_of(run);
    struct course *course = &edits->courses[subject];
    struct machine *machine = &edits->machines[process->index];
    const int action = draw_between(&run->workload, 0, 5);
    const int version = draw_version(run, course, machine->launched_us);
    int value = course->mounted[process->index];
    machine->omits[subject] = run->has_load && action == 5 && may_omit(process, subject);
    if (machine->omits[subject])
        run_note(run, "  node %d lacks %s", process->id, subject == DIRECTIVE ? "the directive" : "`default`");
    if (!run->has_load || !has_room(edits) || (edits->open && edits->open_on == process)) return;
    if (action < 3 && version >= 0) {
        value = course->intents[version].value;
        add_intent(process, subject, REPEAT, value)->origin = version;
    } else if (action < 5 && !edits->open && run_now_us(run) - edits->changed_us > PAUSE_US) {
        value = find_rollback(edits, course, process);
        if (value < 0) value = course->values++;
        add_intent(process, subject, EDIT, value);
        edits->open_is_noticed = machine->knows_files;
    }
    if (value != course->mounted[process->index]) lose_holder(course, process, true);
    course->mounted[process->index] = value;
}

const char *edits_mount_files(const struct process *process)
{
    struct edits *edits = edits_of(process->run);
    struct machine *machine = &edits->machines[process->index];
    const enum subject first = draw_between(&process->run->workload, 0, SUBJECTS - 1);
    if (machine->cannot_store) lose_disk(process);
    for (int i = 0; i < SUBJECTS; i++) mount(process, (first + i) % SUBJECTS);
    machine->has_served = machine->cannot_store = machine->knows_files = false;
    edits->changed_us = machine->launched_us = run_now_us(process->run);
    char directive[32] = "";
    if (!machine->omits[DIRECTIVE])
        snprintf(directive, sizeof directive, "--slowlog-max-len %d",
                 FIRST_VALUE + edits->courses[DIRECTIVE].mounted[process->index]);
    snprintf(edits->options, sizeof edits->options, "%s --user filed on >kept >f%d %s", directive,
             edits->courses[PASSWORD].mounted[process->index],
             machine->omits[PASSWORD] ? "" : "--user default on nopass ~* &* +@all -lolwut");
    return edits->options;
}

static void on_process(struct process *process, enum process_event event)
{
    struct machine *machine = &edits_of(process->run)->machines[process->index];
    if (event == PROCESS_ENDED) machine->knows_files = machine->has_served && !machine->cannot_store;
    if (event == PROCESS_WIPED) lose_disk(process);
}

static void on_log(struct process *process, const char *line)
{
    if (strstr(line, "Cannot store the shared"))
        edits_of(process->run)->machines[process->index].cannot_store = true;
}

/* ---- the oracle ---- */

static bool is_certain(const struct course *course, const struct intent *intent, uint64_t running)
{
    if (intent->kind == REPEAT) intent = &course->intents[intent->origin];
    return intent->is_done && intent->holders & running;
}

static bool has_value(const struct process *process, enum subject subject, int value)
{
    if (subject == PASSWORD) return admits_value(process, value);
    for (unsigned i = 0; i < atomic_load(&process->node->shard_count); i++)
        if (shard_config(process->node->shards[i])->slowlog_max_len != FIRST_VALUE + value) return false;
    return true;
}

/* NULL: it has the last intent, or a later one that is in doubt. */
static const struct intent *find_missed(const struct process *process, enum subject subject, uint64_t running)
{
    const struct course *course = &edits_of(process->run)->courses[subject];
    for (const struct intent *intent = course->intents + course->count - 1; intent > course->intents;
         intent--) {
        const bool is_sure = is_certain(course, intent, running);
        if (is_sure && intent->kind == REPEAT) continue;
        if (has_value(process, subject, intent->value)) return NULL;
        if (is_sure) return intent;
    }
    return NULL;
}

/* -1: it admits no password that has been replaced. */
static int find_revoked(const struct process *process, uint64_t running)
{
    const struct course *course = &edits_of(process->run)->courses[PASSWORD];
    bool is_revoked[INTENTS_MAX] = {0};
    for (const struct intent *intent = course->intents; intent < course->intents + course->count; intent++) {
        const bool is_sure = is_certain(course, intent, running);
        if (is_sure && intent->kind == REPEAT) continue;
        for (int value = 0; is_sure && value < course->values; value++)
            is_revoked[value] |= intent->kind == EDIT || intent->replaces[value];
        is_revoked[intent->value] = false;
    }
    for (int value = 0; value < course->values; value++)
        if (is_revoked[value] && admits_value(process, value)) return value;
    return -1;
}

/* False: `what` says why. */
static bool holds_on(const struct process *process, uint64_t running, char *what, size_t size)
{
    const struct intent *value = find_missed(process, DIRECTIVE, running);
    const struct intent *password = find_missed(process, PASSWORD, running);
    const int revoked = find_revoked(process, running);
    if (value)
        snprintf(what, size, "has the value %d, but the last intent was %d",
                 (int)shard_config(process->node->shards[0])->slowlog_max_len - FIRST_VALUE, value->value);
    else if (password)
        snprintf(what, size, "does not admit the last password, %d", password->value);
    else if (revoked >= 0)
        snprintf(what, size, "admits the replaced password %d", revoked);
    return !value && !password && revoked < 0;
}

static void at_rest(struct run *run)
{
    struct edits *edits = edits_of(run);
    uint64_t running = 0;
    char what[120];
    FOR_RUNNING(process, run) running |= process_bit(process);
    if (run_exempts(run, EXEMPT_INTENTS_LOST, !(edits->first_holders & running))) return;
    FOR_RUNNING(process, run) {
        run->result.counts.checked[ORACLE_INTENT]++;
        for (int ms = 0; ms < CONTACT_US / 1000 && !holds_on(process, running, what, sizeof what); ms += 20)
            run_wait(run, 20);
        if (!is_restricted(process) && running != process_bit(process))
            run_fail(run, ORACLE_INTENT, NULL, "node %d has not taken the members' user `default`", process->id);
        if (admits(process, "kept"))
            run_fail(run, ORACLE_INTENT, NULL, "node %d admits the revoked password of its files",
                     process->id);
        if (!holds_on(process, running, what, sizeof what) &&
            !run_exempts(run, EXEMPT_INTENTS_UNORDERED, edits->has_wrong_clock))
            run_fail(run, ORACLE_INTENT, NULL, "node %d %s", process->id, what);
    }
}

/* The directive becomes the cluster's, and a password is revoked that no edit ever touches. */
static void set_up(struct run *run)
{
    struct edits *edits = edits_of(run);
    for (enum subject subject = 0; subject < SUBJECTS; subject++) {
        edits->courses[subject].intents[0] = (struct intent){.is_in_files = true};
        edits->courses[subject].count = edits->courses[subject].values = 1;
    }
    struct process *first = apps_draw_node(run);
    app_demand(first, "CONFIG SET slowlog-max-len %d", FIRST_VALUE);
    app_demand(first, "ACL SETUSER filed resetpass >f0");
    edits->first_holders = process_bit(first);
    run_wait(run, 100);
    FOR_RUNNING(process, run) {
        if (!admits(process, "kept")) edits->first_holders |= process_bit(process);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->settings.edits;
}

const struct checker edits_checker = {.applies = applies,
                                      .state_bytes = sizeof(struct edits),
                                      .on_process = on_process,
                                      .on_log = on_log,
                                      .on_tick = on_tick,
                                      .set_up = set_up,
                                      .at_rest = at_rest};
