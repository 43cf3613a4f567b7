/* See repeats.h. */
#include "sim/apps/repeats.h"

#include "base/buffer.h"
#include "record/record.h"
#include "sim/apps/home/home.h"
#include "sim/apps/placement/placement.h"
#include "sim/nemesis/nemesis.h"
#include "sim/nemesis/sites.h"

#define CORE_KEYS  20
#define ADDED_KEYS 4 /* with each of the settings `json` and `bloom` */
#define MODULE     7 /* the RDB type of these */
#define ELEMENTS   4 /* of a collection; and the value of a counter */
#define FILE_NAME  "backup.rdb"
#define SETTLES_MS 60000
#define SPREADS_MS 3000 /* in which a wrong state would arrive */
#define OUTAGE_MS  15000
#define LOOK_MS    100

/* Core key N has the type N % 5. A command is a word, the key, and the rest; # is an element's number. */
static const struct type {
    char rdb_type;
    const char *add, *added, *remove, *removed, *count;
} types[] = {
    {1, "RPUSH", "e#", "LREM", "0 e#", "LLEN"}, {0, "INCRBY", "1", "SET", "#", "GET"},
    {2, "SADD", "e#", "SREM", "e#", "SCARD"},   {3, "ZADD", "1 e#", "ZREM", "e#", "ZCARD"},
    {4, "HSET", "e# 1", "HDEL", "e#", "HLEN"},
};
static const struct type document = {MODULE,     "JSON.ARRAPPEND", "$ #",
                                     "JSON.DEL", "$[?(@==#)]",     "JSON.ARRLEN"};
static const struct type filter = {MODULE, "BF.ADD", "e#", NULL, NULL, "BF.MEXISTS"};

struct repeats {
    struct prng prng;
    int counts[CORE_KEYS + 2 * ADDED_KEYS]; /* of elements, by what clients were told */
    struct buffer dumps[2 * ADDED_KEYS];    /* the added keys' values, as in an RDB file */
    char options[RUN_NODES_MAX][64];
    bool aims;              /* at the next node that writes or deletes one of the keys as an ordinary key */
    struct process *victim; /* that node */
};

static struct repeats *repeats_of(const struct run *run)
{
    return run->states[CHECKER_REPEATS];
}

const char *repeats_options(const struct process *process)
{
    return repeats_of(process->run) ? repeats_of(process->run)->options[process->index] : "";
}

/* ---- the keys ---- */

static int key_count(const struct run *run)
{
    return CORE_KEYS + ADDED_KEYS * (run->plan.settings.json + run->plan.settings.bloom);
}

static const struct type *type_of(const struct run *run, int key)
{
    if (key < CORE_KEYS) return &types[key % (int)ARRAY_LEN(types)];
    return run->plan.settings.json && key < CORE_KEYS + ADDED_KEYS ? &document : &filter;
}

static void change(struct process *process, const char *command, int key, const char *rest, int element)
{
    char text[16];
    snprintf(text, sizeof text, "%s", rest);
    if (strchr(text, '#')) *strchr(text, '#') = (char)('0' + element);
    app_demand(process, "%s r:%d %s", command, key, text);
}

static void build_key(struct process *process, int key)
{
    const struct type *type = type_of(process->run, key);
    if (type == &document) app_demand(process, "JSON.SET r:%d $ []", key);
    for (int element = 0; element < ELEMENTS; element++)
        change(process, type->add, key, type->added, element);
}

static int count_elements(struct process *process, int key)
{
    const struct type *type = type_of(process->run, key);
    const struct answer *answer =
        app_demand(process, "%s r:%d %s", type->count, key, type == &filter ? "e0 e1 e2 e3" : "");
    int count = 0;
    for (size_t i = 0; i < answer->count; i++) count += (int)answer->numbers[i];
    return count;
}

static void fill_counts(struct run *run)
{
    for (int key = 0; key < key_count(run); key++) repeats_of(run)->counts[key] = ELEMENTS;
}

/* The commands can be sent again after an error. */
static void remove_some(struct process *process)
{
    const struct run *run = process->run;
    struct repeats *own = repeats_of(run);
    for (int key = 0; key < key_count(run); key++) {
        const int action = own->counts[key] > 1 ? draw_between(&own->prng, 0, 3) : -1;
        if (action == 0) {
            app_demand(process, "DEL r:%d", key);
            own->counts[key] = 0;
        } else if (action == 1 && type_of(run, key)->remove) {
            change(process, type_of(run, key)->remove, key, type_of(run, key)->removed, --own->counts[key]);
        }
    }
}

static void await_counts(struct run *run, const char *when)
{
    int waited_ms = 0;
    FOR_RUNNING(process, run) {
        for (int key = 0; key < key_count(run); key++) {
            const int wanted = repeats_of(run)->counts[key];
            int count;
            run->result.counts.checked[ORACLE_ONCE]++;
            while ((count = count_elements(process, key)) != wanted) {
                if ((waited_ms += LOOK_MS) > SETTLES_MS / 3)
                    run_abort(run, ORACLE_ONCE, "%s, node %d answers %s r:%d with %d, not %d", when,
                              process->id, type_of(run, key)->count, key, count, wanted);
                run_wait(run, LOOK_MS);
            }
        }
    }
}

static void check(struct run *run, const char *when)
{
    rounds_await_nodes(run);
    await_counts(run, when);
    run_wait(run, SPREADS_MS);
    await_counts(run, when);
}

/* ---- nodes ---- */

static bool is_witness(const struct process *process)
{
    return process->run->plan.settings.witness && process->id == process->run->plan.settings.nodes;
}

static int count_nodes(struct run *run)
{
    int count = 0;
    FOR_PROCESSES(process, run) count += !process_is_gone(process);
    return count;
}

/* Can the others do without any one node? */
static bool is_redundant(struct run *run)
{
    FOR_RUNNING(process, run) {
        if (process_map(process)->factor == 1 || process_map(process)->draining) return false;
    }
    return count_nodes(run) >= 3;
}

static void isolate(struct process *process)
{
    FOR_PROCESSES(other, process->run) {
        if (other == process) continue;
        nemesis_cut(process, other, SETTLES_MS);
        nemesis_cut(other, process, SETTLES_MS);
    }
}

/* ---- imports ---- */

static void write_name(struct buffer *out, const char *prefix, int number)
{
    char text[16];
    const char len = (char)snprintf(text, sizeof text, "%s%d", prefix, number);
    buffer_append(out, &len, 1);
    buffer_append(out, text, (size_t)len);
}

static void dump_added_keys(struct run *run)
{
    for (int key = CORE_KEYS; key < key_count(run); key++) {
        struct process *process = apps_draw_node(run);
        build_key(process, key);
        const struct slice reply = app_demand(process, "DUMP r:%d", key)->text;
        const char *type = memchr(reply.ptr, MODULE, reply.len);
        const char *end = reply.ptr + reply.len - 12; /* before the version, the checksum and CRLF */
        CHECK(type && type < end);
        buffer_append(&repeats_of(run)->dumps[key - CORE_KEYS], type + 1, (size_t)(end - type - 1));
    }
}

static void write_file(struct process *process)
{
    const struct run *run = process->run;
    struct buffer file = {0};
    BUFFER_APPEND_LITERAL(&file, "REDIS0009\xfe\0");
    for (int key = 0; key < key_count(run); key++) {
        const char rdb_type = type_of(run, key)->rdb_type;
        buffer_append(&file, &rdb_type, 1);
        write_name(&file, "r:", key);
        if (rdb_type == MODULE) {
            const struct buffer *dump = &repeats_of(run)->dumps[key - CORE_KEYS];
            buffer_append(&file, dump->begin, buffer_len(dump));
            continue;
        }
        if (rdb_type)
            buffer_append(&file, &(char){ELEMENTS}, 1);
        else
            write_name(&file, "", ELEMENTS);
        for (int element = 0; rdb_type && element < ELEMENTS; element++) {
            write_name(&file, "e", element);
            if (rdb_type >= 3) write_name(&file, "", 1); /* a score or a value */
        }
    }
    BUFFER_APPEND_LITERAL(&file, "\xff\0\0\0\0\0\0\0\0");
    struct io *io = io_create(process->world, &(int){0});
    CHECK(io && !file.failed && io_file_store_atomic(io, FILE_NAME, file.begin, buffer_len(&file)) == 0);
    io_destroy(io);
    buffer_free(&file);
}

/* `share` may be "". */
static void replace_disk(struct process *process, bool imports, const char *share)
{
    char *options = repeats_of(process->run)->options[process->index];
    if (process->up) nemesis_crash(process, IO_SIM_POWER_LOSS, false, 0);
    sites_wipe(process);
    if (imports) write_file(process);
    snprintf(options, sizeof repeats_of(process->run)->options[0],
             imports ? "--import " FILE_NAME " %s" : "%s", share);
}

static void expect_no_service(struct run *run, uint64_t nodes, const char *when)
{
    for (int ms = 0; ms < OUTAGE_MS; ms += LOOK_MS) {
        run->result.counts.checked[ORACLE_ONCE]++;
        FOR_RUNNING(process, run) {
            if (nodes & process_bit(process) && process_serves(process))
                run_abort(run, ORACLE_ONCE, "node %d serves %s", process->id, when);
        }
        run_wait(run, LOOK_MS);
    }
}

struct step {
    const struct process *process;
    int number;
};

static bool has_taken_step(const void *context)
{
    const struct step *step = context;
    if (!step->process->up) return false;
    const struct cluster *cluster = step->process->node->cluster;
    return atomic_load(&cluster->identity.stage) + atomic_load(&cluster->adoption.phase) >= step->number;
}

/* At any step of its founding. Without persistence, an import that starts again would come too late. */
static void crash_founders(struct run *run)
{
    struct prng *prng = &repeats_of(run)->prng;
    for (int left = draw_between(prng, 0, 3); left; left--) {
        struct process *process = process_at(run, draw_between(prng, 1, run->plan.nodes));
        const struct step step = {process, draw_between(prng, 2, FOUNDING_MEMBER + ADOPTION_DONE)};
        const enum io_sim_crash how = draw_one_in(prng, 2) ? IO_SIM_KILL : IO_SIM_POWER_LOSS;
        if (run_await(run, OUTAGE_MS, has_taken_step, &step) && process_stores(process))
            nemesis_crash(process, how, how == IO_SIM_POWER_LOSS, draw_length(prng, OUTAGE_MS));
    }
}

/* All nodes begin anew. Some import the whole file, or each a share, of which one may be forgotten at first. */
static void import_together(struct run *run)
{
    struct repeats *own = repeats_of(run);
    const bool has_shares = draw_one_in(&own->prng, 2);
    struct process *last = nullptr;
    char share[48] = "";
    int holders = 0, count = 0;
    FOR_RUNNING(process, run) holders += !is_witness(process);
    FOR_RUNNING(process, run) {
        const bool imports = !is_witness(process) && (has_shares || count < 2 || draw_one_in(&own->prng, 2));
        if (imports) last = process;
        count += imports;
        if (imports && has_shares) snprintf(share, sizeof share, "--import-share %d/%d", count, holders);
        replace_disk(process, imports, imports ? share : "");
    }
    if (has_shares && holders > 1 && draw_one_in(&own->prng, 2)) {
        replace_disk(last, false, "");
        expect_no_service(run, UINT64_MAX, "while a share of the import is missing");
        replace_disk(last, true, share);
    }
    fill_counts(run);
    crash_founders(run);
    run_wait(run, OUTAGE_MS);
    check(run, "after several nodes have imported one file");
}

static void play_imports(struct run *run)
{
    struct process *last = NULL;
    if (run->plan.settings.seeds) return; /* only seeds can import */
    dump_added_keys(run);
    import_together(run);
    if (!is_redundant(run)) return;
    FOR_RUNNING(process, run) last = is_witness(process) ? last : process;
    CHECK(last);
    const struct settings *s = &run->plan.settings;
    if (s->patterns) /* they were lost with the disks */
        app_demand(last, "CONFIG SET cluster-home-keys %s", s->home == HOME_ALL ? "*" : "h:*");
    if (s->home) home_await(run);
    remove_some(last);
    check(run, "after removals");
    replace_disk(last, true, "");
    expect_no_service(run, process_bit(last), "an import beside a running cluster");
    nemesis_crash(last, IO_SIM_KILL, false, 0);
    snprintf(repeats_of(run)->options[last->index], sizeof repeats_of(run)->options[0],
             "--import %s --cluster-join discard", FILE_NAME);
    check(run, "after one node has discarded its import");
}

/* ---- an old disk ---- */

static void maybe_crash_one(struct run *run)
{
    struct prng *prng = &repeats_of(run)->prng;
    struct process *process = process_at(run, draw_between(prng, 1, run->plan.nodes));
    const enum io_sim_crash how = draw_one_in(prng, 2) ? IO_SIM_KILL : IO_SIM_POWER_LOSS;
    run_wait(run, draw_length(prng, 4000));
    if (process->up && process_stores(process) && !draw_one_in(prng, 3))
        nemesis_crash(process, how, how == IO_SIM_POWER_LOSS, draw_length(prng, 2000));
}

static void check_with_home(struct run *run, const char *when)
{
    rounds_await_nodes(run);
    if (run->plan.settings.home) home_await(run);
    check(run, when);
}

/* The old disk has the file's keys too, so a merge would double or revive them. */
static void play_restore(struct run *run)
{
    struct process *old = apps_draw_node(run);
    struct process *importer = NULL;
    if (!is_redundant(run) || run->plan.settings.seeds) return;
    dump_added_keys(run);
    for (int key = 0; key < CORE_KEYS; key++) build_key(old, key);
    fill_counts(run);
    check(run, "before a restore");
    nemesis_crash(old, IO_SIM_KILL, false, 0);
    old->restart_at_us = PROCESS_GONE;
    FOR_RUNNING(process, run) {
        if (!importer) importer = process;
        replace_disk(process, process == importer, "");
    }
    CHECK(importer);
    maybe_crash_one(run);
    check_with_home(run, "after a restore");
    const bool leaves_option = run->plan.logs[importer->index] != PLAN_KEEPS_NOTHING;
    if (!leaves_option) repeats_of(run)->options[importer->index][0] = '\0';
    remove_some(importer);
    check(run, "after removals");
    /* It may be the only holder. */
    if (run->plan.logs[importer->index] == PLAN_SAVES) app_demand(importer, "SAVE");
    if (leaves_option) nemesis_crash(importer, IO_SIM_KILL, false, 0);
    check_with_home(run, "after a restart that repeats the import");

    run_note(run, "  node %d returns with its old disk", old->id);
    old->restart_at_us = run_now_us(run) + (int64_t)draw_length(&repeats_of(run)->prng, 4000) * 1000;
    maybe_crash_one(run);
    run_wait(run, OUTAGE_MS);
    replace_disk(old, false, "");
    check_with_home(run, "after an old disk has returned");
}

/* ---- moves ---- */

/* The node is cut off before its change can leave it. */
static void on_record(struct process *process, const struct record *record)
{
    struct repeats *own = repeats_of(process->run);
    if (!own->aims || record->partition_index != record->partition || !slice_begins(record->key, "r:") ||
        !draw_one_in(&own->prng, 4))
        return;
    own->aims = false;
    own->victim = process;
    run_note(process->run, "  node %d is cut off in the move", process->id);
    isolate(process);
}

struct patterns {
    struct run *run;
    const char *text;
};

/* On all nodes but the victim. */
static bool are_in_force(const void *context)
{
    const struct patterns *wanted = context;
    FOR_RUNNING(process, wanted->run) {
        struct home_text in_force;
        if (process == repeats_of(wanted->run)->victim) continue;
        if (home_patterns(&process->node->cluster->home, &in_force, NULL) ||
            !home_text_is(&in_force, (struct slice){wanted->text, strlen(wanted->text)}))
            return false;
    }
    return true;
}

static bool has_victim(const void *run)
{
    return repeats_of(run)->victim != NULL;
}

static void play_move(struct run *run, bool enters)
{
    struct repeats *own = repeats_of(run);
    const struct patterns patterns = {run, enters ? "h:* r:*" : "h:*"};
    const bool has_spare = is_redundant(run);
    home_await(run);
    own->aims = true;
    app_demand(apps_draw_node(run), "CONFIG SET cluster-home-keys %s", enters ? "h:*_r:*" : "h:*");
    if (run_await(run, SPREADS_MS, has_victim, run)) {
        struct process *other = NULL;
        FOR_RUNNING(process, run) other = process == own->victim ? other : process;
        run_wait(run, draw_length(&own->prng, 2000));
        CHECK(other || !has_spare);
        if (has_spare && draw_one_in(&own->prng, 2)) nemesis_crash(own->victim, IO_SIM_KILL, false, 0);
        if (has_spare && run_await(run, OUTAGE_MS, are_in_force, &patterns)) remove_some(other);
        faults_play(run, "reconnect");
    }
    own->aims = false;
    own->victim = NULL;
    if (!run_await(run, SETTLES_MS, are_in_force, &patterns))
        run_abort(run, ORACLE_SETTLES, "the home patterns have not become \"%s\"", patterns.text);
    check(run, enters ? "after a move to the home" : "after a move from the home");
}

static void play_moves(struct run *run)
{
    for (int key = 0; key < key_count(run); key++) build_key(apps_draw_node(run), key);
    fill_counts(run);
    check(run, "before a move");
    play_move(run, true);
    play_move(run, false);
}

/* ---- the checker ---- */

void repeats_play(struct run *run)
{
    const bool imports = run->plan.settings.repeats != REPEATS_MOVE;
    run_note(run, imports ? "imports" : "changes of the home patterns");
    plan_stream(&repeats_of(run)->prng, &run->plan, "repeated operations");
    memcpy(run->checkers, (const struct checker *[]){&apps_checker, &repeats_checker, &nemesis_checker, NULL},
           4 * sizeof *run->checkers);
    run->healing = false;
    if (run->plan.settings.repeats == REPEATS_RESTORE)
        play_restore(run);
    else if (imports)
        play_imports(run);
    else
        play_moves(run);
    run->healing = true;
}

static bool applies(const struct plan *plan)
{
    return plan->settings.repeats;
}

const struct checker repeats_checker = {
    .applies = applies, .state_bytes = sizeof(struct repeats), .on_record = on_record};
