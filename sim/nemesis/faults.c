/* The verbs of a script. A verb does nothing where it does not fit, such as on a node that is down, so any
 * line can be left out. See script.h. */
#include "sim/nemesis/script.h"

#include "shard/shard.h"
#include "sim/apps/home/home.h"
#include "sim/apps/leavers.h"
#include "sim/apps/lifecycle/roles.h"
#include "sim/apps/placement/placement.h"
#include "sim/nemesis/nemesis.h"
#include "sim/nemesis/sites.h"

#define STARTS_SPARE 48      /* for restarts that are still to come */
#define CACHE_BYTES  1000000 /* that `fill` leaves free at first */
#define READY_MS     60000
#define POLL_MS      100

struct step {
    struct run *run;
    struct process *node;  /* each of the first set of nodes */
    struct process *other; /* each of the second that is another node */
    uint64_t sets[2];
    int numbers[2];
    const char *text;
};

/* ---- time ---- */

static void wait_for(const struct step *s)
{
    run_wait(s->run, s->numbers[0]);
}

static void rest(const struct step *s)
{
    rounds_end(s->run);
    rounds_begin(s->run);
}

static void await_move(const struct step *s)
{
    if (placement_of(s->run))
        placement_await(s->run, (struct move){.tag = -1, .state = (enum holding)s->numbers[0]},
                        s->numbers[1]);
}

static void await_copy(const struct step *s)
{
    if (s->run->plan.settings.home) run_await(s->run, s->numbers[0], home_is_copied, s->run);
}

struct home_change {
    struct run *run;
    const struct process *home; /* before it, or NULL */
    uint32_t life;
};

static bool has_home_changed(const void *context)
{
    const struct home_change *change = context;
    const struct process *home = home_find(change->run);
    return home_is_copied(change->run) || (home && (home != change->home || home->life != change->life));
}

static void await_home(const struct step *s)
{
    if (!s->run->plan.settings.home) return;
    const struct process *home = home_find(s->run);
    run_await(s->run, s->numbers[0], has_home_changed,
              &(struct home_change){s->run, home, home ? home->life : 0});
}

/* ---- links ---- */

static void mute(const struct step *s)
{
    nemesis_cut(s->node, s->other, s->numbers[0]);
}

static void silence(const struct step *s)
{
    nemesis_cut(s->node, s->other, s->numbers[0]);
    nemesis_cut(s->other, s->node, s->numbers[0]);
}

static void cut(const struct step *s)
{
    silence(s);
    io_sim_break(s->node->world, s->other->world);
}

static void slow(const struct step *s)
{
    struct process *const ends[] = {s->node, s->other};
    int *slowest_kbs = &nemesis_of(s->run)->slowest_kbs;
    if (!*slowest_kbs || s->numbers[0] < *slowest_kbs) *slowest_kbs = s->numbers[0];
    for (int i = 0; i < 2; i++) {
        nemesis_prolong(s->run, &condition_of(ends[i])->slow_until_us[ends[!i]->index], s->numbers[1], true);
        io_sim_throttle(ends[i]->world, ends[!i]->world, (int64_t)s->numbers[0] * 1000);
    }
}

static void delay(const struct step *s)
{
    nemesis_prolong(s->run, &condition_of(s->node)->slow_until_us[s->other->index], s->numbers[0], true);
    io_sim_delay(s->node->world, s->other->world, (int64_t)s->numbers[0] * 1000);
}

static void reconnect(const struct step *s)
{
    FOR_PROCESSES(from, s->run) {
        FOR_PROCESSES(to, s->run) {
            int64_t *until_us = &condition_of(from)->cut_until_us[to->index];
            if (*until_us > run_now_us(s->run)) *until_us = run_now_us(s->run) + 1;
        }
    }
}

/* ---- the end of a process ---- */

static bool may_start_more(const struct run *run)
{
    return nemesis_of(run)->starts < NEMESIS_STARTS_MAX - STARTS_SPARE;
}

static bool may_end(const struct process *process, bool wipes)
{
    return process->up && may_start_more(process->run) && !home_spares(process, wipes);
}

/* Two nodes that can hold data stay, and so does the only seed. */
static bool may_leave(const struct process *process)
{
    int staying = 0;
    FOR_PROCESSES(other, process->run)
        staying += !process_is_gone(other) && condition_of(other)->duty != DUTY_RETIRES;
    return staying > 2 + process->run->plan.settings.witness &&
           !(process->run->plan.settings.seeds && process->id == 1);
}

static void kill_node(const struct step *s)
{
    if (may_end(s->node, false)) nemesis_crash(s->node, IO_SIM_KILL, false, s->numbers[0]);
}

static void power_off(const struct step *s)
{
    if (may_end(s->node, false)) nemesis_crash(s->node, IO_SIM_POWER_LOSS, false, s->numbers[0]);
}

static void vanish(const struct step *s)
{
    if (may_end(s->node, false)) nemesis_crash(s->node, IO_SIM_POWER_LOSS, true, s->numbers[0]);
}

static void stop(const struct step *s)
{
    if (may_end(s->node, false)) nemesis_stop(s->node, s->numbers[0]);
}

static void wipe(const struct step *s)
{
    if (!may_end(s->node, true)) return;
    nemesis_crash(s->node, IO_SIM_POWER_LOSS, draw_one_in(&s->run->faults, 6), s->numbers[0]);
    sites_wipe(s->node);
}

static void die(const struct step *s)
{
    const bool leaves = may_end(s->node, true) && may_leave(s->node);
    wipe(s);
    if (leaves) s->node->restart_at_us = PROCESS_GONE;
}

static void omit(const struct step *s)
{
    if (may_start_more(s->run)) roles_omit_next(s->node);
}

static void crash_loop(const struct step *s)
{
    for (int i = 0; i < s->numbers[0] && may_end(s->node, false); i++) {
        nemesis_crash(s->node, draw_one_in(&s->run->faults, 2) ? IO_SIM_KILL : IO_SIM_POWER_LOSS, false, 0);
        run_wait(s->run, draw_length(&s->run->faults, s->numbers[1] + 1));
    }
}

static bool await_ready(struct process *process, uint32_t old_life)
{
    for (int ms = 0; ms < READY_MS; ms += POLL_MS) {
        run_wait(process->run, POLL_MS);
        if (process->life > old_life && nemesis_poll_health(process, HEALTH_READY)) return true;
    }
    return false;
}

/* Like Kubernetes, it goes on as soon as a node says that it is ready. */
static void roll(const struct step *s)
{
    const int64_t began_us = run_now_us(s->run);
    FOR_PROCESSES(process, s->run) {
        if (process_is_gone(process)) continue;
        if (!may_end(process, false) || !nemesis_is_sound(process, run_now_us(s->run))) return;
        nemesis_stop(process, 0);
        if (!await_ready(process, process->life)) return;
        run_note(s->run, "  node %d is ready", process->id);
        if (!nemesis_was_cut(s->run, began_us)) home_trust(process);
    }
}

/* ---- a process that lives ---- */

static void pause_process(const struct step *s)
{
    int64_t *until_us = &condition_of(s->node)->until_us[AILS_PAUSE];
    nemesis_prolong(s->run, until_us, s->numbers[0], true);
    s->node->paused_until_us = *until_us;
}

/* Between two iterations: the other shards would spin for a lock that it holds. */
static void stall(const struct step *s)
{
    int64_t *until_us = &condition_of(s->node)->until_us[AILS_STALL];
    if (!s->node->up) return;
    const int shard = s->numbers[0] % process_shards(s->node);
    if (turn_is_open(s->node, shard)) return;
    nemesis_prolong(s->run, until_us, s->numbers[1], true);
    s->node->starved_until_us[shard] = *until_us;
}

static void compute(const struct step *s)
{
    if (!s->node->up) return;
    const int shard = s->numbers[0] % process_shards(s->node);
    stall(s);
    io_sim_compute(shard_io(s->node->node->shards[shard]), s->node->starved_until_us[shard]);
}

static void hang_disk(const struct step *s)
{
    int64_t *until_us = &condition_of(s->node)->until_us[AILS_DISK];
    nemesis_prolong(s->run, until_us, s->numbers[0], true);
    io_sim_disk_stall(s->node->world, *until_us);
}

static void fill_disk(const struct step *s)
{
    if (!process_stores(s->node)) return;
    nemesis_prolong(s->run, &condition_of(s->node)->until_us[AILS_DISK], s->numbers[0], false);
    io_sim_disk_resize(s->node->world, 1);
}

static void step_clock(const struct step *s)
{
    io_sim_clock_step(s->node->world, (int64_t)s->numbers[0] * 1000);
}

static void cut_from_store(const struct step *s)
{
    if (!s->run->plan.settings.archive) return;
    nemesis_prolong(s->run, &condition_of(s->node)->until_us[AILS_STORE], s->numbers[0], true);
    io_sim_partition(s->node->world, io_sim_node(s->run->world, "store"), true);
}

/* ---- load ---- */

static void write_large_value(const struct step *s)
{
    struct app *app = &nemesis_of(s->run)->bulk;
    const bool is_home = s->run->plan.settings.home && !draw_one_in(&s->run->faults, 4);
    if (!app_open(app, s->node, NULL) || s->numbers[0] > CALLER_NOISE_MAX / 1000) return;
    *(is_home ? &nemesis_of(s->run)->large_kb : &nemesis_of(s->run)->ordinary_kb) += s->numbers[0];
    app_say(app, "SET %sfill:{%s} !%d EX 3600", is_home ? "h:" : "", apps_shared_tag(s->run, 0),
            s->numbers[0] * 1000);
}

static void fill(const struct step *s)
{
    struct nemesis *nemesis = nemesis_of(s->run);
    int64_t used_bytes = 0;
    nemesis->fill.process = s->node;
    nemesis->fill.every_us = INT64_C(1000) * SHARED_TAGS * 8000 / (s->numbers[0] + 1);
    nemesis_prolong(s->run, &nemesis->fill.until_us, s->numbers[1], false);
    FOR_RUNNING(process, s->run) {
        if (atomic_load(&process->node->budget.used_bytes) > used_bytes)
            used_bytes = atomic_load(&process->node->budget.used_bytes);
    }
    if (s->run->plan.maxmemory == PLAN_AMPLE_BYTES && used_bytes)
        nemesis_limit_memory(s->run, used_bytes + CACHE_BYTES);
}

/* ---- operators ---- */

static void join(const struct step *s)
{
    FOR_PROCESSES(process, s->run) {
        if (!process_is_gone(process) || !may_start_more(s->run)) continue;
        process->restart_at_us = 0;
        return;
    }
}

static void begin_retirement(struct process *process, bool decides_alone)
{
    struct condition *c = condition_of(process);
    if (!may_leave(process) || c->duty != DUTY_RUNS) return;
    c->duty = DUTY_RETIRES;
    c->decides_alone = decides_alone;
    c->commands_at_us = 0;
}

static void retire(const struct step *s)
{
    if (may_end(s->node, true)) begin_retirement(s->node, false);
}

static void remove_node(const struct step *s)
{
    if (s->node->up && may_start_more(s->run)) begin_retirement(s->node, true);
}

static void say(const struct step *s)
{
    nemesis_of(s->run)->changed_us = run_now_us(s->run);
    nemesis_command(s->node, "%s", s->text);
}

static void leave(const struct step *s)
{
    leavers_play(s->node, s->text);
}

static void drain(const struct step *s)
{
    if (!s->node->up || !s->node->node->cluster || condition_of(s->node)->duty != DUTY_RUNS) return;
    const bool drains = atomic_load(&s->node->node->cluster->departure.mode) != DRAIN_NONE;
    say(&(struct step){s->run, s->node, .text = drains ? "CLUSTER DRAIN CANCEL" : "CLUSTER DRAIN"});
}

static void forget(const struct step *s)
{
    if (process_has_served(s->node) || nemesis_is_stranded(s->node)) nemesis_forget(s->node, s->other);
}

static void save(const struct step *s)
{
    if (process_stores(s->node)) nemesis_command(s->node, "BGSAVE");
}

/* ---- what a scenario expects, also where the oracles exempt it ---- */

static void expect(const struct step *s)
{
    const struct answer *answer = app_demand(s->node, "%s", s->text);
    if (answer->numbers[0] != (uint64_t)s->numbers[0])
        run_fail(s->run, ORACLE_SURVIVAL, NULL, "node %d answers %s with%s", s->node->id, s->text,
                 ANSWER_TEXT(answer));
}

static void expect_now(const struct step *s)
{
    const size_t len = strcspn(s->text, " ");
    const char *command = s->text + len + strspn(s->text + len, " ");
    const struct answer *answer = app_try(s->node, command);
    if (answer->text.len < len || memcmp(answer->text.ptr, s->text, len) != 0)
        run_fail(s->run, ORACLE_SERVES, NULL, "node %d answers %s with%s", s->node->id, command,
                 ANSWER_TEXT(answer));
}

static void expect_failovers(const struct step *s)
{
    if (!s->node->up || !s->node->node->cluster) return;
    const int changes = (int)atomic_load(&s->node->node->cluster->home.changes);
    if (changes != s->numbers[0])
        run_fail(s->run, ORACLE_SERVES, NULL, "node %d has seen %d failovers", s->node->id, changes);
}

static void expect_no_home(const struct step *s)
{
    if (s->run->plan.settings.home && home_find(s->run))
        run_fail(s->run, ORACLE_LEASE, NULL, "node %d is the home", home_find(s->run)->id);
}

static void expect_losses(const struct step *s)
{
    int losses = 0;
    FOR_RUNNING(process, s->run)
        losses += process->node->cluster ? (int)atomic_load(&process->node->cluster->home.losses) : 0;
    if (losses != s->numbers[0]) run_fail(s->run, ORACLE_SURVIVAL, NULL, "%d losses are reported", losses);
}

static void expect_repairs(const struct step *s)
{
    if (!s->node->up || !s->node->node->cluster) return;
    const int repairs = (int)atomic_load(&s->node->node->cluster->repairs_taken);
    if (repairs != s->numbers[0])
        run_fail(s->run, ORACLE_COST, NULL, "node %d has completed %d repairs", s->node->id, repairs);
}

static void expect_unsettled(const struct step *s)
{
    if (!s->node->up || !s->node->node->cluster) return;
    const int64_t keys = (int64_t)atomic_load(&s->node->node->cluster->side_records);
    if (keys < s->numbers[0] || keys > s->numbers[1])
        run_fail(s->run, ORACLE_COST, NULL, "node %d has metadata for %lld keys", s->node->id, (long long)keys);
}

/* ---- the table ---- */

static const struct verb {
    /* NODES and OTHERS are sets of nodes, COMMAND is the rest of the line, and other words are numbers. */
    const char *name, *arguments;
    void (*play)(const struct step *step);
    bool needs_apps;
    const char *meaning;
} verbs[] = {
    {"wait", "MS", wait_for, false, "let time pass; most other verbs take none"},
    {"rest", "", rest, true, "end all faults, check everything, and begin the next round"},
    {"await-move", "STATE MS", await_move, true, "wait until a partition with data enters this enum holding"},
    {"await-copy", "MS", await_copy, true, "wait until a node copies the home keys"},
    {"await-home", "MS", await_home, true, "the same, or until a new home serves"},
    {"cut", "NODES OTHERS MS", cut, false, "reset the links, and let nothing through"},
    {"silence", "NODES OTHERS MS", silence, false, "let nothing through, but leave the links open"},
    {"mute", "NODES OTHERS MS", mute, false, "the same in one direction"},
    {"reconnect", "", reconnect, false, "end these three at once"},
    {"slow", "NODES OTHERS KB/S MS", slow, false, "limit the bandwidth"},
    {"delay", "NODES OTHERS MS", delay, false,
     "hold back what the open connections carry one way; new ones work"},
    {"kill", "NODES MS", kill_node, false, "kill the process, and restart it later"},
    {"power", "NODES MS", power_off, false, "the same by a power loss"},
    {"vanish", "NODES MS", vanish, true, "the same, and peers get no reset"},
    {"stop", "NODES MS", stop, true, "the same by SHUTDOWN"},
    {"wipe", "NODES MS", wipe, true, "the same, and the disk is lost"},
    {"die", "NODES", die, true, "lose the machine for good"},
    {"omit", "NODES", omit, true, "with `topologies`, the next start lacks the lines of the node's role"},
    {"crash-loop", "NODES TIMES MS", crash_loop, false, "crash again within MS of each start"},
    {"roll", "", roll, true, "restart one node after the other, trusting /health/ready"},
    {"pause", "NODES MS", pause_process, false, "suspend the process"},
    {"stall", "NODES SHARD MS", stall, false, "suspend one shard"},
    {"compute", "NODES SHARD MS", compute, false, "the same, but it uses CPU time, as in a long command"},
    {"disk-hang", "NODES MS", hang_disk, true, "let no write or sync in the background end"},
    {"disk-full", "NODES MS", fill_disk, true, "leave no space on the disk"},
    {"clock", "NODES +-MS", step_clock, true, "step the wall clock"},
    {"outage", "NODES MS", cut_from_store, true, "cut off the object store"},
    {"large-value", "NODES KB", write_large_value, true, "write a value that does not compress"},
    {"fill", "NODES KB/S MS", fill, true, "keep writing new keys; with eviction or `full`, 1 MB fits"},
    {"join", "", join, true, "start a spare node"},
    {"retire", "NODES", retire, true, "drain a node, and stop it for good"},
    {"remove", "NODES", remove_node, true, "the same at any time, trusting SHUTDOWN SAFE"},
    {"drain", "NODES", drain, true, "begin or cancel CLUSTER DRAIN"},
    {"forget", "NODES OTHERS", forget, true, "send CLUSTER FORGET for the others"},
    {"save", "NODES", save, true, "write a snapshot"},
    {"say", "NODES COMMAND", say, true, "send any command; _ stands for a blank in a word"},
    {"leave", "NODES COMMAND", leave, true, "a client leaves in the wait that the first word names"},
    {"expect", "NODES NUMBER COMMAND", expect, true, "its first reply that is no error is this number"},
    {"expect-now", "NODES COMMAND", expect_now, true,
     "the first word, such as :1 or -OOM, begins the reply to the rest"},
    {"expect-failovers", "NODES COUNT", expect_failovers, true, "cluster_home_changes of each node"},
    {"expect-no-home", "", expect_no_home, true, "no node has the lease"},
    {"expect-losses", "COUNT", expect_losses, true, "the sum of cluster_home_losses"},
    {"expect-repairs", "NODES COUNT", expect_repairs, true, "cluster_copies_taken of each node"},
    {"expect-unsettled", "NODES LEAST MOST", expect_unsettled, true, "cluster_unsettled_keys of each node"},
};
static_assert(ARRAY_LEN(verbs) <= SCRIPT_VERBS_MAX, "a counter for each");

const char *faults_verb(int index)
{
    return index < (int)ARRAY_LEN(verbs) ? verbs[index].name : NULL;
}

void faults_print_help(void)
{
    for (const struct verb *v = verbs; v < verbs + ARRAY_LEN(verbs); v++)
        printf("  %s %-*s %s%s\n", v->name, 26 - (int)strlen(v->name), v->arguments, v->meaning,
               v->needs_apps ? " *" : "");
}

/* ---- lines ---- */

static struct slice take_word(const char **text, const char *ends)
{
    const struct slice word = {*text, strcspn(*text, ends)};
    *text += word.len + strspn(*text + word.len, " \t");
    return word;
}

enum role {
    ROLE_HOME,
    ROLE_FOLLOWER,
    ROLE_OTHER_FOLLOWER,
    ROLE_MOVER,
    ROLE_HEIR,
    ROLE_GONE,
    ROLE_ALL,
    ROLES
};

static uint64_t nodes_with_role(struct run *run, enum role role)
{
    uint64_t nodes = 0;
    if (role <= ROLE_OTHER_FOLLOWER)
        return process_bit(&run->processes[(home_latest(run)->index + (int)role) % run->plan.nodes]);
    if (role <= ROLE_HEIR) return placement_victim(run, role == ROLE_HEIR);
    FOR_PROCESSES(process, run)
        nodes |= role == ROLE_ALL || process_is_gone(process) ? process_bit(process) : 0;
    return nodes;
}

/* Without a run it only checks the text. */
static bool parse_nodes(struct run *run, const char **line, uint64_t *nodes)
{
    static const char *const roles[ROLES] = {"home", "follower", "other-follower", "mover", "heir",
                                             "gone", "all"};
    for (;; ++*line) {
        const struct slice word = take_word(line, ", \t");
        const uint64_t id = answer_number(word);
        enum role role = 0;
        while (role < ROLES && !slice_equal(word, (struct slice){roles[role], strlen(roles[role])})) role++;
        if (role == ROLES && (!id || id > RUN_NODES_MAX)) return false;
        if (run) *nodes |= role == ROLES ? UINT64_C(1) << id : nodes_with_role(run, role);
        if (**line != ',') return true;
    }
}

static const char *parse(const char *line, struct step *step, const struct verb **found)
{
    const struct slice name = take_word(&line, " \t");
    const struct verb *verb = verbs;
    int sets = 0, numbers = 0;
    while (!slice_equal(name, (struct slice){verb->name, strlen(verb->name)}))
        if (++verb == verbs + ARRAY_LEN(verbs)) return "unknown verb";
    *found = verb;
    for (const char *wanted = verb->arguments; *wanted;) {
        const struct slice what = take_word(&wanted, " ");
        char *end;
        if (!*line) return "too few arguments";
        if (slice_begins(what, "COMMAND")) {
            step->text = line;
            return NULL;
        }
        if (slice_begins(what, "NODES") || slice_begins(what, "OTHERS")) {
            if (!parse_nodes(step->run, &line, &step->sets[sets++])) return "expected node IDs or roles";
            continue;
        }
        const struct slice word = take_word(&line, " \t");
        const long number = strtol(word.ptr, &end, 10);
        if (end != word.ptr + word.len || number > 1000000 || number < (what.ptr[0] == '+' ? -1000000 : 0))
            return "expected a number up to 1000000";
        step->numbers[numbers++] = (int)number;
    }
    return *line ? "too many arguments" : NULL;
}

const char *faults_check(const char *line, bool has_apps)
{
    const struct verb *verb = verbs;
    const char *problem = parse(line, &(struct step){0}, &verb);
    return !problem && verb->needs_apps && !has_apps ? "this verb needs a run with applications" : problem;
}

void faults_play(struct run *run, const char *line)
{
    struct step step = {.run = run};
    const struct verb *verb = verbs;
    CHECK(!parse(line, &step, &verb));
    run->result.played[verb - verbs]++;
    if (verb->play != wait_for) run_note(run, "%s", line);
    if (verb->play != wait_for)
        TRACE(run->trace, fault, run_now_us(run) - run->start_us, verb->name, -1, -1, -1, 0, line);
    if (!strstr(verb->arguments, "NODES")) verb->play(&step);
    /* "1,2 all" leaves the link between 1 and 2 alone. */
    const uint64_t inner = step.sets[1] & ~step.sets[0] ? step.sets[0] : 0;
    FOR_PROCESSES(node, run) {
        if (!(step.sets[0] & process_bit(node))) continue;
        step.node = node;
        if (!strstr(verb->arguments, "OTHERS")) verb->play(&step);
        FOR_PROCESSES(other, run) {
            step.other = other;
            if (other != node && step.sets[1] & ~inner & process_bit(other)) verb->play(&step);
        }
    }
}
