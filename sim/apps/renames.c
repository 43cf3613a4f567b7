/* A repair's source dies amid moves, before the other faults begin. One node moves values back and forth between
 * two tags: while it is cut off and overflows its backlog, and while its peers repair over a slow link. In
 * other runs, its last moves reach a peer that can apply only one half of each.
 *
 * The oracle `once`: when that node is gone, each value has exactly one name on each of the others. In some
 * runs it lives until the repairs have ended, which they must do although the moves go on. */
#include "cluster/cluster.h"
#include "shard/node.h"
#include "sim/nemesis/nemesis.h"
#include "sim/nemesis/script.h"

#include <stdlib.h>

constexpr int VALUES = 40;
constexpr size_t VALUE_BYTES = 2000;
constexpr int FAULT_MS = 600'000; /* longer than all of this */
constexpr int REPAIR_MS = 90'000;
constexpr int DROP_MS = 70'000; /* until all timers on frames that wait for the dead node have run out */
constexpr int HEAL_MS = 20'000;

struct renames {
    struct prng prng;
    struct app app;
    struct process *writer;
    bool is_moved[VALUES];
};

static struct renames *renames_of(const struct run *run)
{
    return run->states[CHECKER_RENAMES];
}

#define PLAY(run, ...)                                                                                       \
    do {                                                                                                     \
        char line[64];                                                                                       \
        snprintf(line, sizeof line, __VA_ARGS__);                                                            \
        faults_play(run, line);                                                                              \
    } while (0)

/* Random bytes, which do not compress. */
static void send_noise(struct renames *own, struct slice command, const char *key)
{
    uint64_t words[VALUE_BYTES / sizeof(uint64_t)], state = prng_below(&own->prng, UINT32_MAX);
    for (size_t i = 0; i < ARRAY_LEN(words); i++) words[i] = prng_mix(&state);
    app_send(&own->app, (struct slice[]){command, {key, strlen(key)}, {(const char *)words, sizeof words}},
             3);
}

static void write_noise(struct renames *own, struct slice command, const char *key)
{
    CHECK(app_open(&own->app, own->writer, nullptr));
    send_noise(own, command, key);
    app_await(&own->app);
}

static void move(struct renames *own, int value)
{
    const char from = own->is_moved[value] ? 'b' : 'a', to = own->is_moved[value] ? 'a' : 'b';
    app_demand(own->writer, value % 2 ? "RENAME {%c%d}job {%c%d}job" : "LMOVE {%c%d}job {%c%d}job LEFT RIGHT",
               from, value, to, value);
    own->is_moved[value] = !own->is_moved[value];
}

static bool have_all_repaired(struct run *run)
{
    FOR_RUNNING(process, run) {
        const bool is_witness = run->plan.settings.witness && process->id == run->plan.settings.nodes;
        if (process != renames_of(run)->writer && !is_witness &&
            !atomic_load(&process->node->cluster->repairs_taken))
            return false;
    }
    return true;
}

static void move_while_cut_off(struct run *run)
{
    struct renames *own = renames_of(run);
    const int id = own->writer->id;
    char key[32];
    PLAY(run, "cut %d all %d", id, FAULT_MS);
    for (int value = 0; value < VALUES; value++) {
        if (draw_one_in(&own->prng, 2)) move(own, value);
        /* So that some later moves are between a partition that needs a repair and one that does not. */
        snprintf(key, sizeof key, "{b%d}other", value);
        if (draw_one_in(&own->prng, 2)) write_noise(own, SLICE("SET"), key);
    }
    for (int64_t bytes = 0; bytes < 2 * run->plan.backlog; bytes += VALUE_BYTES)
        write_noise(own, SLICE("SET"), "busy");
    run_wait(run, 1500); /* the WAL has it all */
    if (run->plan.settings.renames != RENAMES_RESTART) return;
    PLAY(run, "kill %d 0", id);
    do run_wait(run, 100);
    while (!own->writer->up || !process_serves(own->writer));
    app_close(&own->app);
}

static void move_during_repair(struct run *run)
{
    struct renames *own = renames_of(run);
    const bool is_endless = run->plan.settings.renames == RENAMES_ENDLESS;
    const int gap_ms = draw_between(&own->prng, 5, is_endless ? 20 : 200);
    const int64_t until_us =
        run_now_us(run) + INT64_C(1000) * (is_endless ? REPAIR_MS : draw_between(&own->prng, 500, 5000));
    PLAY(run, "slow %d all %d %d", own->writer->id, is_endless ? 1000 : draw_between(&own->prng, 50, 200),
         FAULT_MS);
    /* The peers stay down until the line is back, so that they repair before they serve. */
    for (int id = 1; run->plan.settings.renames == RENAMES_REJOIN && id <= run->plan.settings.nodes; id++)
        if (id != own->writer->id) PLAY(run, "kill %d 0", id);
    PLAY(run, "reconnect");
    while (run_now_us(run) < until_us && !(is_endless && have_all_repaired(run))) {
        if (run->plan.settings.renames != RENAMES_RESTART) move(own, draw_between(&own->prng, 0, VALUES - 1));
        run_wait(run, gap_ms);
    }
    if (is_endless && !have_all_repaired(run))
        run_abort(run, ORACLE_ONCE, "a repair has not ended in %d s of moves", REPAIR_MS / 1000);
}

/* The values change on a third node, which only the writer hears. So the peer has to wait for that node
 * before it can remove them from their old names. */
static void move_after_third_node(struct run *run)
{
    struct renames *own = renames_of(run);
    const int third = own->writer->id % 3 + 1, peer = third % 3 + 1;
    PLAY(run, "cut %d %d %d", third, peer, FAULT_MS);
    for (int value = 0; value < VALUES; value += 2) {
        app_demand(process_at(run, third), "SET {a%d}other 1", value);
        app_demand(process_at(run, third), "SET {b%d}other 1", value + 1);
    }
    run_wait(run, 10);
    PLAY(run, "cut %d all %d", third, FAULT_MS);
    for (int value = 0; value < VALUES; value++) move(own, value);
    run_wait(run, draw_between(&own->prng, 0, 20));
}

/* The write counts as a large operation. Its partition needs a repair, and the move is in its frame. */
static void move_after_large_write(struct run *run)
{
    struct renames *own = renames_of(run);
    const int value = draw_between(&own->prng, 0, VALUES - 1);
    char key[32];
    snprintf(key, sizeof key, "{%c%d}other", draw_one_in(&own->prng, 2) ? 'a' : 'b', value);
    CHECK(app_open(&own->app, own->writer, nullptr));
    app_say(&own->app, "MULTI");
    for (int i = 0; i < 8; i++) send_noise(own, SLICE("RPUSH"), key);
    app_say(&own->app, "EXEC");
    app_say(&own->app, "RENAME {a%d}job {b%d}job", value, value);
    app_await(&own->app);
    run_wait(run, draw_between(&own->prng, 0, 20));
}

static void check_names(struct run *run)
{
    FOR_RUNNING(process, run) {
        for (int value = 0; value < VALUES; value++) {
            const int names = (int)app_demand(process, "EXISTS {a%d}job {b%d}job", value, value)->numbers[0];
            run->result.counts.checked[ORACLE_ONCE]++;
            if (names != 1)
                run_abort(run, ORACLE_ONCE, "on node %d, value %d of the dead node %d has %d names",
                          process->id, value, renames_of(run)->writer->id, names);
        }
    }
}

static void set_up(struct run *run)
{
    struct renames *own = renames_of(run);
    char key[32];
    plan_stream(&own->prng, &run->plan, "renames");
    const struct settings *s = &run->plan.settings;
    own->writer = process_at(run, draw_between(&own->prng, 1, s->nodes - s->witness));
    for (int value = 0; value < VALUES; value++) {
        snprintf(key, sizeof key, "{a%d}job", value);
        write_noise(own, SLICE("RPUSH"), key);
        run_wait(run, 5); /* within the backlog */
    }
    run_wait(run, 3000);
    if (s->renames == RENAMES_THIRD) {
        move_after_third_node(run);
    } else if (s->renames == RENAMES_LARGE) {
        move_after_large_write(run);
    } else {
        move_while_cut_off(run);
        move_during_repair(run);
    }
    app_close(&own->app);
    PLAY(run, "vanish %d %d", own->writer->id, DROP_MS + HEAL_MS + 5000);
    run_wait(run, DROP_MS);
    PLAY(run, "reconnect");
    run_wait(run, HEAL_MS);
    check_names(run);
    nemesis_heal(run);
    rounds_await_nodes(run);
}

static bool applies(const struct plan *plan)
{
    const struct settings *s = &plan->settings;
    return s->renames && s->cluster && s->nodes - s->witness > 1 && !s->factor;
}

const struct checker renames_checker = {
    .applies = applies, .state_bytes = sizeof(struct renames), .set_up = set_up};
