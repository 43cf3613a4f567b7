/* A repair's source dies amid moves, before the other faults begin. One node moves values back and forth between
 * two tags: while it is cut off and overflows its backlog, and while its peers repair over a slow link. In
 * other runs, its last moves reach a peer that can apply only one half of each.
 *
 * The oracle `once`: when that node is gone, each value has exactly one name on each of the others. In some
 * runs it lives until the repairs have ended, which they must do although the moves go on.
 *
 * Other settings add to that:
 *  - `factor`: both names of a value have the same holders, and the writer is one of them.
 *  - `eviction=volatile-lru`: keys with a TTL keep all nodes full, and are evicted beside the values.
 *  - `home=some`: if the peers are a majority, they write home keys beside the values, which must stay.
 *
 * With `renames=bulky`, the oracle `serves`: a shard locks only one tied partition at a time for its join. */
#include "cluster/cluster.h"
#include "shard/node.h"
#include "sim/apps/placement/placement.h"
#include "sim/nemesis/nemesis.h"
#include "sim/nemesis/script.h"

#include <stdlib.h>

constexpr int VALUES = 40;
constexpr size_t VALUE_BYTES = 2000;
constexpr int FAULT_MS = 600'000; /* longer than all of this */
constexpr int REPAIR_MS = 90'000;
constexpr int DROP_MS = 70'000; /* until all timers on frames that wait for the dead node have run out */
constexpr int HEAL_MS = 20'000;
constexpr int64_t CACHE_BYTES = 1'000'000;
constexpr int BULKY_VALUES = 6;
constexpr int BULKY_MEMBERS = 6000; /* more than a shard joins in one iteration */

struct renames {
    struct prng prng;
    struct app app;
    struct process *writer;
    int tags[VALUES]; /* with N from here, a value's names are {aN}job and {bN}job */
    bool is_moved[VALUES];
    int home_writes[VALUES]; /* the last value of h:{aN}count */
    int fillers;
    bool has_peer_evicted;
    struct bitmap256 bulky; /* the partitions whose joins are watched */
    bool has_join_paused;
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

static unsigned partition_of_tag(char side, int tag)
{
    char name[16];
    return PARTITION_OF_SLOT(key_slot(name, (size_t)snprintf(name, sizeof name, "%c%d", side, tag)));
}

static bool has_same_holders(const struct process *writer, int tag)
{
    const struct placement_partition *partitions = process_map(writer)->partitions;
    const uint64_t holders = partitions[partition_of_tag('a', tag)].assigned;
    return holders & process_bit(writer) && holders == partitions[partition_of_tag('b', tag)].assigned;
}

static bool is_cache(const struct run *run)
{
    return !strcmp(run->plan.policy_name, "volatile-lru");
}

static void write_filler(struct renames *own)
{
    const int count = own->fillers++;
    app_demand(own->writer, "SET {%c%d}filler:%d !%zu EX 3600", count / VALUES % 2 ? 'b' : 'a',
               own->tags[count % VALUES], count, VALUE_BYTES);
}

static void fill_cache(struct run *run)
{
    struct renames *own = renames_of(run);
    nemesis_limit_memory(run, atomic_load(&own->writer->node->budget.used_bytes) + CACHE_BYTES);
    while (!own->has_peer_evicted) {
        if (own->fillers > 10 * CACHE_BYTES / (int64_t)VALUE_BYTES)
            run_abort(run, ORACLE_ONCE, "no peer of node %d evicts", own->writer->id);
        write_filler(own);
        run_wait(run, 5);
    }
}

static void on_eviction(struct process *process, unsigned, int, struct slice)
{
    struct renames *own = renames_of(process->run);
    own->has_peer_evicted |= process != own->writer;
}

static void write_home_key(struct run *run, int value)
{
    struct renames *own = renames_of(run);
    const struct settings *s = &run->plan.settings;
    struct process *peer = process_at(run, own->writer->id % s->nodes + 1);
    if (s->home != HOME_SOME || s->nodes < 3 || s->witness) return;
    if (!peer->up || !process_serves(peer)) return; /* it has restarted, and the moves must go on */
    app_demand(peer, "SET h:{a%d}count %d", own->tags[value], ++own->home_writes[value]);
}

static void move(struct renames *own, int value)
{
    const char from = own->is_moved[value] ? 'b' : 'a', to = own->is_moved[value] ? 'a' : 'b';
    app_demand(own->writer, value % 2 ? "RENAME {%c%d}job {%c%d}job" : "LMOVE {%c%d}job {%c%d}job LEFT RIGHT",
               from, own->tags[value], to, own->tags[value]);
    own->is_moved[value] = !own->is_moved[value];
    if (is_cache(own->writer->run)) write_filler(own);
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

/* Each value moves into a partition whose join takes several iterations. */
static void move_beside_large_sets(struct renames *own)
{
    for (int value = 0; value < BULKY_VALUES; value++) {
        CHECK(app_open(&own->app, own->writer, nullptr));
        for (int i = 0; i < BULKY_MEMBERS; i += 4)
            app_say(&own->app, "SADD {b%d}set %d %d %d %d", own->tags[value], i, i + 1, i + 2, i + 3);
        app_await(&own->app);
        move(own, value);
        bitmap_add(&own->bulky, partition_of_tag('b', own->tags[value]));
    }
}

/* A visit that has paused keeps its partition locked. */
static void on_step(struct process *process, int)
{
    struct renames *own = renames_of(process->run);
    if (bitmap_is_empty(&own->bulky) || process == own->writer || !process->node->cluster) return;
    int locked = 0;
    for (int p = bitmap_next(&own->bulky, 0); p >= 0; p = bitmap_next(&own->bulky, (unsigned)p + 1))
        locked += process->node->cluster->partitions[p].paused != nullptr;
    own->has_join_paused |= locked > 0;
    process->run->result.counts.checked[ORACLE_SERVES] += locked > 0;
    if (locked > process->run->plan.settings.shards)
        run_abort(process->run, ORACLE_SERVES, "node %d keeps %d tied partitions locked at once", process->id,
                  locked);
}

static void move_while_cut_off(struct run *run)
{
    struct renames *own = renames_of(run);
    const int id = own->writer->id;
    char key[32];
    PLAY(run, "cut %d all %d", id, FAULT_MS);
    if (run->plan.settings.renames == RENAMES_BULKY) move_beside_large_sets(own);
    for (int value = 0; value < VALUES; value++) {
        write_home_key(run, value);
        if (draw_one_in(&own->prng, 2)) move(own, value);
        /* So that some later moves are between a partition that needs a repair and one that does not. */
        snprintf(key, sizeof key, "{b%d}other", own->tags[value]);
        if (draw_one_in(&own->prng, 2)) write_noise(own, SLICE("SET"), key);
    }
    snprintf(key, sizeof key, "{a%d}busy", own->tags[0]); /* with a factor, the writer has to hold it */
    for (int64_t bytes = 0; bytes < 2 * run->plan.backlog; bytes += VALUE_BYTES)
        write_noise(own, SLICE("SET"), run->plan.settings.factor ? key : "busy");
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
    const bool is_bulky = run->plan.settings.renames == RENAMES_BULKY;
    const bool is_endless = run->plan.settings.renames == RENAMES_ENDLESS || is_bulky;
    const int gap_ms = draw_between(&own->prng, 5, is_endless ? 20 : 200);
    const int64_t until_us =
        run_now_us(run) + INT64_C(1000) * (is_endless ? REPAIR_MS : draw_between(&own->prng, 500, 5000));
    PLAY(run, "slow %d all %d %d", own->writer->id, is_endless ? 1000 : draw_between(&own->prng, 50, 200),
         FAULT_MS);
    /* The peers stay down until the line is back, so that they repair before they serve. */
    for (int id = 1; run->plan.settings.renames == RENAMES_REJOIN && id <= run->plan.settings.nodes; id++)
        if (id != own->writer->id) PLAY(run, "kill %d 0", id);
    PLAY(run, "reconnect");
    for (int turn = 0; run_now_us(run) < until_us && !(is_endless && have_all_repaired(run)); turn++) {
        if (run->plan.settings.renames != RENAMES_RESTART) move(own, draw_between(&own->prng, 0, VALUES - 1));
        write_home_key(run, turn % VALUES);
        run_wait(run, gap_ms);
    }
    if (is_endless && !have_all_repaired(run))
        run_abort(run, ORACLE_ONCE, "a repair has not ended in %d s of moves", REPAIR_MS / 1000);
    if (is_bulky && !own->has_join_paused) run_abort(run, ORACLE_SERVES, "no join was long enough to pause");
    own->bulky = (struct bitmap256){};
}

/* The values change on a third node, which only the writer hears. So the peer has to wait for that node
 * before it can remove them from their old names. */
static void move_after_third_node(struct run *run)
{
    struct renames *own = renames_of(run);
    const int third = own->writer->id % 3 + 1, peer = third % 3 + 1;
    PLAY(run, "cut %d %d %d", third, peer, FAULT_MS);
    for (int value = 0; value < VALUES; value += 2) {
        app_demand(process_at(run, third), "SET {a%d}other 1", own->tags[value]);
        app_demand(process_at(run, third), "SET {b%d}other 1", own->tags[value + 1]);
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
    const int tag = own->tags[draw_between(&own->prng, 0, VALUES - 1)];
    char key[32];
    snprintf(key, sizeof key, "{%c%d}other", draw_one_in(&own->prng, 2) ? 'a' : 'b', tag);
    CHECK(app_open(&own->app, own->writer, nullptr));
    app_say(&own->app, "MULTI");
    for (int i = 0; i < 8; i++) send_noise(own, SLICE("RPUSH"), key);
    app_say(&own->app, "EXEC");
    app_say(&own->app, "RENAME {a%d}job {b%d}job", tag, tag);
    app_await(&own->app);
    run_wait(run, draw_between(&own->prng, 0, 20));
}

static void check_names(struct run *run)
{
    const struct renames *own = renames_of(run);
    FOR_RUNNING(process, run) {
        for (int value = 0; value < VALUES; value++) {
            const int tag = own->tags[value];
            const int names = (int)app_demand(process, "EXISTS {a%d}job {b%d}job", tag, tag)->numbers[0];
            run->result.counts.checked[ORACLE_ONCE]++;
            if (names != 1)
                run_abort(run, ORACLE_ONCE, "on node %d, value %d of the dead node %d has %d names",
                          process->id, value, own->writer->id, names);
            if (!own->home_writes[value]) continue;
            const int count = (int)app_demand(process, "GET h:{a%d}count", tag)->numbers[0];
            run->result.counts.checked[ORACLE_CONTENTS]++;
            if (count != own->home_writes[value])
                run_abort(run, ORACLE_CONTENTS, "on node %d, the home key beside value %d is %d, not %d",
                          process->id, value, count, own->home_writes[value]);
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
    for (int value = 0, tag = 0; value < VALUES; value++, tag++) {
        while (s->factor && !has_same_holders(own->writer, tag)) tag++;
        own->tags[value] = tag;
        snprintf(key, sizeof key, "{a%d}job", tag);
        write_noise(own, SLICE("RPUSH"), key);
        run_wait(run, 5); /* within the backlog */
    }
    if (is_cache(run)) fill_cache(run);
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
    return s->renames && s->cluster && s->nodes - s->witness > 1 && s->factor != 1;
}

const struct checker renames_checker = {.applies = applies,
                                        .state_bytes = sizeof(struct renames),
                                        .on_eviction = on_eviction,
                                        .on_step = on_step,
                                        .set_up = set_up};
