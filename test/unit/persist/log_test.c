/* The log against crashes: random commands on a store, as several shards would log them; images meanwhile;
 * a simulated disk with all its faults; then a kill or a power loss in the middle of anything, and a start.
 *
 * What the start finds must be a state in which the store was: that of some whole epoch, not older than
 * what was said to be durable. The test keeps all change records with their epochs and plays them into a
 * third store for comparison.
 *
 *   log_test [first seed] [count] [mutant] */
#include "test/unit/support/store_node.h"

#include "base/mutant.h"
#include "sim/io/sim_fault.h"
#include "persist/wal/recover.h"
#include "persist/wal/save.h"

#define LANES 3

static int sizes; /* of logs in several files, compared */

struct unit {
    uint64_t epoch;
    size_t end; /* of its records */
};

struct run {
    struct io_world *world, *node;
    struct io *io;
    struct log *log;
    struct log_saves *saves;
    struct store_node *store;
    struct prng prng;
    struct generator g;
    struct line line;
    int lane;
    /* all that was ever changed, from the beginning */
    uint8_t *records;
    size_t len, capacity;
    struct unit *units;
    size_t unit_count, unit_capacity;
    uint64_t last_epoch;
    int crashes, failures, lives;
    uint64_t lost_units;
};

static void changed(void *context)
{
    (void)context;
}
static void say(void *context, enum config_log level, const char *sentence)
{
    if (getenv("LOG_TEST_TALKS")) printf("  log: %s\n", sentence);
}

static void take(void *context, const struct record *record)
{
    struct run *run = context;
    log_lane_add(&run->log->epochs, &run->log->lanes[run->lane], record);
    log_save_follow(run->log, run->saves, record);
    size_t need = run->len + record_size_max(record);
    if (need > run->capacity) run->records = realloc(run->records, run->capacity = need * 2);
    assert_non_null(run->records);
    run->len += record_encode(record, run->records + run->len);
}

static void unit_ends(void *context)
{
    (void)context;
}

static void log_unit(struct run *run)
{
    struct log_lane *lane = &run->log->lanes[run->lane];
    if (!lane->is_open) return;
    uint64_t epoch = log_lane_end(&run->log->epochs, lane);
    assert_true(epoch >= run->last_epoch);
    run->last_epoch = epoch;
    if (run->unit_count == run->unit_capacity)
        run->units =
            realloc(run->units, (run->unit_capacity = run->unit_capacity * 2 + 100) * sizeof *run->units);
    run->units[run->unit_count++] = (struct unit){epoch, run->len};
}

/* ---- lives of the node ---- */

static struct store_node *new_store(const struct run *run, uint64_t seed)
{
    struct store_node *store = node_new(seed, false);
    store->env.now_ms = run->g.now_ms ? run->g.now_ms : START_MS;
    store->env.expiry_paused = true;
    return store;
}

static void follow(struct run *run)
{
    run->store->env.expiry_paused = false;
    run->store->env.record_sink = take;
    run->store->env.record_sink_context = run;
    run->store->env.record_unit_end = unit_ends;
}

/* Everything up to the epoch, in the order in which it was made. */
static struct store_node *remember(struct run *run, uint64_t epoch)
{
    struct store_node *store = new_store(run, 5);
    struct applier *applier = calloc(1, sizeof *applier);
    size_t at = 0, kept = 0;
    for (; kept < run->unit_count && run->units[kept].epoch <= epoch; kept++) {
        while (at < run->units[kept].end) {
            struct record record;
            int64_t n = record_decode(run->records + at, run->len - at, &record);
            assert_true(n > 0);
            assert_int_equal(record_apply(applier, store->partitions[record.partition], &record), APPLY_DONE);
            at += (size_t)n;
        }
    }
    run->lost_units += run->unit_count - kept;
    run->unit_count = kept;
    run->len = at;
    free(applier);
    return store;
}

static void play(struct run *run, const struct log_found *found, struct store_node *store)
{
    struct log_replay *replay = calloc(1, sizeof *replay);
    char why[LOG_REASON_MAX];
    replay->partitions = store->partitions;
    replay->end = PARTITION_COUNT;
    for (size_t i = 0; i < found->count; i++) {
        size_t len, at = 0;
        int error;
        uint8_t *data = (uint8_t *)io_file_load(run->io, found->files[i].path, SIZE_MAX / 2, &len, &error);
        assert_non_null(data);
        if (found->files[i].bytes) len = found->files[i].bytes;
        if (i < 2) replay->number = 0;
        while (at < len) {
            int64_t n = log_replay(replay, data + at, len - at, why);
            if (n <= 0)
                fail_msg("%s, byte %zu of %zu: %s", found->files[i].path, at, len, n ? why : "cut off");
            at += (size_t)n;
        }
        free(data);
    }
    log_replay_end(replay);
    log_replay_free(replay);
    free(replay);
}

static void start(struct run *run, uint64_t durable)
{
    static const struct log_host host = {.changed = changed, .say = say};
    struct log_found found;
    char why[LOG_REASON_MAX];
    int error;
    run->lives++;
    run->io = io_create(run->node, &error);
    char **names;
    size_t count;
    if (getenv("LOG_TEST_TALKS") && io_file_glob(run->io, LOG_FOLDER "/*", &names, &count) == 0)
        for (size_t i = 0; i < count; i++) {
            size_t len;
            free(io_file_load(run->io, names[i], SIZE_MAX / 2, &len, &error));
            printf("  %s: %zu bytes\n", names[i], len);
            free(names[i]);
        }
    if (!log_find(run->io, "", false, &found, why)) fail_msg("%s", why);
    for (size_t i = 0; i < run->unit_count; i++)
        if (run->units[i].epoch > found.place.epoch && run->units[i].epoch <= durable)
            fail_msg("epoch %llu was durable, %llu is there", (unsigned long long)run->units[i].epoch,
                     (unsigned long long)found.place.epoch);
    struct store_node *wanted = remember(run, found.place.epoch);
    run->store = new_store(run, 7);
    play(run, &found, run->store);
    assert_same(wanted, run->store);
    node_free(wanted);
    run->log = log_create(&host, run->io, "", &found.place, true);
    assert_non_null(run->log);
    run->log->segment_bytes = 1024u << below(&run->g, 10);
    run->saves = calloc(1, sizeof *run->saves);
    atomic_store(&run->log->fsync, (int)below(&run->g, 3));
    atomic_store(&run->log->alive, (1u << LANES) - 1);
    atomic_store(&run->log->lanes_used, (1u << LANES) - 1);
    atomic_store(&run->log->followers, (1u << LANES) - 1);
    run->last_epoch = found.place.epoch;
    log_found_free(&found);
    follow(run);
}

static void end(struct run *run)
{
    log_saves_free(run->log, run->saves);
    free(run->saves);
    run->store->env.record_sink = NULL;
    node_free(run->store);
    for (struct letter *letter = inbox_take(&run->log->inbox), *next; letter; letter = next) {
        next = letter->next;
        free(OWNER_OF(letter, struct log_chunk, letter));
    }
    log_destroy(run->log);
    io_destroy(run->io);
}

/* What the log says of its size is what its files hold: that decides when a new image is due. */
static void check_size(struct run *run)
{
    struct log *log = run->log;
    struct log_place place = {
        .image = log->base.number, .segment = log->segment.name, .bytes = log->segment.bytes};
    struct log_found found;
    char why[LOG_REASON_MAX];
    bool rests = log->state == LOG_ON && !log->segment.then && !log->rotated && atomic_load(&log->has_base) &&
                 atomic_load(&log->image_state) == LOG_IMAGE_NONE;
    if (!rests || !log_find_place(run->io, LOG_FOLDER, &place, &found, why)) return;
    uint64_t bytes = 0;
    for (size_t i = 1; i < found.count; i++) bytes += found.files[i].bytes;
    assert_int_equal(atomic_load(&log->report.log_bytes), bytes);
    sizes += found.count > 2;
    log_found_free(&found);
}

/* ---- what happens ---- */

static void step(struct run *run)
{
    if (below(&run->g, 3) && io_sim_ready(run->io)) {
        log_get_up(run->log, INT64_MAX);
        if (prng_below(&run->prng, 8) == 0) check_size(run);
        io_sim_sleep(run->io, log_lie_down(run->log));
    } else {
        io_sim_step(run->world, io_sim_now_us(run->world) + 1 + (int64_t)below(&run->g, 3000));
    }
}

/* A shard has a turn. */
static void work(struct run *run)
{
    struct log *log = run->log;
    run->lane = (int)below(&run->g, LANES);
    if (atomic_load(&log->error)) {
        run->failures++;
        return; /* writes are refused */
    }
    if (atomic_load(&log->image_state) == LOG_IMAGE_GATHERS) {
        uint32_t round = atomic_load(&log->image_round);
        for (int i = 0; i < 20; i++) {
            unsigned p = (unsigned)below(&run->g, PARTITION_COUNT);
            if (atomic_load(&run->saves->done[p]) != round)
                log_save_some(log, run->saves, run->store->partitions[p], round);
        }
        if (below(&run->g, 60) == 0) atomic_store(&log->image_broken, true); /* a shard had no memory */
        log_wake(log);
    }
    for (uint64_t commands = below(&run->g, 6); commands; commands--) {
        run->store->env.now_ms += (int64_t)below(&run->g, 5);
        run->g.now_ms = run->store->env.now_ms;
        random_line(&run->g, &run->line, true);
        node_run(run->store, &run->line);
        if (below(&run->g, 10)) log_unit(run); /* else the next command is of the same unit */
    }
    log_unit(run);
    if (log->lanes[run->lane].wakes) log_wake(log);
    log->lanes[run->lane].wakes = false;
    if (below(&run->g, 300) == 0) log_ask_image(log);
    if (below(&run->g, 100) == 0) atomic_store(&log->fsync, (int)below(&run->g, 3));
}

static void set_faults(struct run *run)
{
    static const enum io_sim_fault crashes[] = {IO_SIM_DISK_CRASH_LOST,         IO_SIM_DISK_CRASH_REORDERED,
                                                IO_SIM_DISK_CRASH_TORN_4096,    IO_SIM_DISK_CRASH_TORN_512,
                                                IO_SIM_DISK_CRASH_TRUNCATED,    IO_SIM_DISK_CRASH_ZERO_TAIL,
                                                IO_SIM_DISK_CRASH_GARBAGE_TAIL, IO_SIM_DISK_CREATE_LOST,
                                                IO_SIM_DISK_RENAME_LOST,        IO_SIM_DISK_UNLINK_LOST};
    static const enum io_sim_fault errors[] = {
        IO_SIM_DISK_WRITE_ERROR, IO_SIM_DISK_SHORT_WRITE, IO_SIM_DISK_NO_SPACE, IO_SIM_DISK_OPEN_ERROR,
        IO_SIM_DISK_NAME_ERROR,  IO_SIM_DISK_SYNC_ERROR,  IO_SIM_DISK_LATENCY,  IO_SIM_DISK_STALL};
    for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++)
        io_sim_fault_set(run->world, crashes[i], below(&run->g, 2) ? (uint32_t)below(&run->g, 500000) : 0);
    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++)
        io_sim_fault_set(run->world, errors[i], below(&run->g, 4) ? 0 : (uint32_t)below(&run->g, 3000));
}

static void play_seed(uint64_t seed)
{
    struct run run = {0};
    prng_seed(&run.prng, seed);
    run.g = (struct generator){.prng = &run.prng, .keys = 20, .many = 10, .value_max = 3000, .streams = true};
    run.world = io_sim_world_create(seed);
    run.node = io_sim_node(run.world, "node");
    start(&run, 0);
    set_faults(&run);
    for (int life = 0; life < 6; life++) {
        for (uint64_t steps = 50 + below(&run.g, 2000); steps; steps--) {
            if (below(&run.g, 2))
                work(&run);
            else
                step(&run);
        }
        uint64_t durable = atomic_load(&run.log->durable);
        bool power = below(&run.g, 2);
        io_sim_node_crash(run.node, power ? IO_SIM_POWER_LOSS : IO_SIM_KILL, false);
        end(&run);
        io_sim_faults_freeze(run.world);
        start(&run, durable);
        set_faults(&run);
    }
    printf("seed %llu: %d lives, %zu units, %llu lost with their epoch, %d turns without a log\n",
           (unsigned long long)seed, run.lives, run.unit_count, (unsigned long long)run.lost_units,
           run.failures);
    end(&run);
    io_world_destroy(run.world);
    free(run.records);
    free(run.units);
    free(run.line.bytes);
}

/* ---- what a segment held when it was another one ---- */

static size_t put_block(uint8_t *file, size_t at, uint8_t kind, uint64_t number, uint64_t durable)
{
    struct {
        struct log_block block;
        uint8_t records[96];
    } b = {.block = {.run = 7, .kind = kind, .number = number, .durable = durable, .epoch = number}};
    if (kind == LOG_BLOCK_UNITS) b.block.flags = LOG_BLOCK_EPOCH_ENDS;
    log_block_seal(&b.block, sizeof b.records);
    memcpy(file + at, &b, sizeof b);
    return at + sizeof b;
}

/* A crash may leave blocks whose numbers the same run gives again after the start. */
static void test_old_blocks(void **state)
{
    struct io_world *world = io_sim_world_create(1);
    struct log_name name = {.number = 100, .run = 7, .is_image = true};
    struct log_found found;
    char path[LOG_PATH_MAX], why[LOG_REASON_MAX];
    uint8_t file[4096] = {0};
    int error;
    struct io *io = io_create(world, &error);
    assert_int_equal(io_dir_make(io, LOG_FOLDER), 0);
    log_name_write(&name, LOG_FOLDER, path);
    assert_int_equal(io_file_store_atomic(io, path, "", 0), 0);
    name.is_image = false;
    log_name_write(&name, LOG_FOLDER, path);
    size_t end = put_block(file, 0, LOG_BLOCK_BEGIN, 100, 99);
    end = put_block(file, end, LOG_BLOCK_UNITS, 101, 100);
    size_t old = put_block(file, end, LOG_BLOCK_UNITS, 102, 90);
    put_block(file, old, LOG_BLOCK_UNITS, 103, 90);
    assert_int_equal(io_file_store_atomic(io, path, file, sizeof file), 0);
    if (!log_find(io, "", false, &found, why)) fail_msg("%s", why);
    assert_int_equal(found.place.number, 101);
    assert_int_equal(found.place.bytes, end);
    assert_int_equal(found.cut_bytes, 0);
    log_found_free(&found);
    io_destroy(io);
    io_world_destroy(world);
}

static uint64_t first_seed = 1, seeds = 25;

static void test_crashes(void **state)
{
    for (uint64_t i = 0; i < seeds; i++) play_seed(first_seed + i);
    assert_true(sizes > 0 || seeds < 25);
}

int main(int argc, char **argv)
{
    if (argc > 1) first_seed = strtoull(argv[1], NULL, 10);
    if (argc > 2) seeds = strtoull(argv[2], NULL, 10);
#ifdef WEFT_MUTANTS
    if (argc > 3) assert_true(mutant_choose(argv[3]));
#endif
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_old_blocks), cmocka_unit_test(test_crashes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
