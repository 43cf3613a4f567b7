/* Single cases of the log which log_test's chance rarely meets: one writer, changes that nobody plays, a
 * simulated disk whose faults come when they are wanted. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "sim/io/sim_fault.h"
#include "sim/io/world.h"
#include "persist/wal/recover.h"
#include "test/unit/support/starve.h"

#define SECOND_US INT64_C(1000000)

/* More doors into io, behind which no memory is missing. */
DOOR(struct io_file *, io_file_open, (struct io * io, const char *path, int flags, void *user),
     (io, path, flags, user))
DOOR_VOID(io_file_write,
          (struct io_file * file, const struct io_slice *slices, int count, uint64_t offset, void *user),
          (file, slices, count, offset, user))
DOOR_VOID(io_file_store,
          (struct io_file * file, const struct io_slice *slices, int count, uint64_t offset, void *user),
          (file, slices, count, offset, user))
DOOR_VOID(io_file_sync, (struct io_file * file, void *user), (file, user))
DOOR_VOID(io_file_close, (struct io_file * file, void *user), (file, user))
DOOR_VOID(io_file_rename, (struct io * io, const char *from, const char *to, void *user),
          (io, from, to, user))
DOOR_VOID(io_file_unlink, (struct io * io, const char *path, void *user), (io, path, user))
DOOR(int, io_dir_make, (struct io * io, const char *path), (io, path))
DOOR(int, io_dir_list, (struct io * io, const char *path, struct io_dir_entry **entries, size_t *count),
     (io, path, entries, count))
DOOR(char *, io_file_load, (struct io * io, const char *path, size_t limit, size_t *len, int *error),
     (io, path, limit, len, error))

struct node {
    struct io_world *world;
    struct io *io;
    struct log *log;
    struct log_found found;
    char reason[LOG_REASON_MAX], said[400];
    uint64_t sequence;
    const char *dir;       /* NULL: where it is */
    bool is_off;           /* it has no log but for images */
    bool shares_folders;   /* there are other processes, */
    bool is_shut_out;      /* ... and one of them has its folder */
    bool has_no_memory;    /* for images */
    bool sends_old_images; /* before the one that is asked for */
    bool lacks_backups;    /* nobody writes snapshots, */
    bool backups_fail;     /* ... or they cannot begin */
    size_t image_bytes;    /* more of each partition */
    bool has_ended;
    bool is_watched, let_writes_pass; /* see watch() */
};

/* Shards look at any moment: would one now answer a write that is not durable? */
static void watch(struct node *node)
{
    if (node->is_watched)
        node->let_writes_pass |= !atomic_load(&node->log->follows) || !atomic_load(&node->log->gates);
}

static void changed(void *context)
{
    watch(context);
}

static void say(void *context, enum config_log level, const char *sentence)
{
    struct node *node = context;
    (void)level;
    snprintf(node->said, sizeof node->said, "%s", sentence);
}

static bool is_there(struct node *node, const char *path)
{
    size_t len;
    int error;
    char *text = io_file_load(node->io, path, 100, &len, &error);
    free(text);
    return text != NULL;
}

#define SELF 42

/* Whatever is below "taken" belongs to somebody else. */
static int64_t owner(void *context, const char *path, int64_t *self)
{
    struct node *node = context;
    *self = SELF;
    watch(node);
    if (node->is_shut_out || strncmp(path, "taken/", 6) == 0) return SELF + 1;
    return is_there(node, path) ? SELF : 0;
}

/* Somebody else writes the snapshot: the test says when that is done. */
static bool back_up(void *context)
{
    struct node *node = context;
    if (node->backups_fail) return false;
    atomic_store(&node->log->backup_runs, true);
    return true;
}

/* What a start finds; false: it is damaged. */
static bool look(struct node *node, bool repairs)
{
    int error;
    node->io = io_create(node->world, &error);
    return log_find(node->io, node->dir ? node->dir : "", repairs, &node->found, node->reason);
}

/* NULL: no memory. */
static struct log *make_log(struct node *node)
{
    const struct log_host host = {.context = node,
                                  .changed = changed,
                                  .say = say,
                                  .owner = node->shares_folders ? owner : NULL,
                                  .back_up = node->lacks_backups ? NULL : back_up};
    return log_create(&host, node->io, node->dir ? node->dir : "", &node->found.place, !node->is_off);
}

static void begin(struct node *node, enum config_fsync fsync)
{
    node->log = make_log(node);
    assert_non_null(node->log);
    log_found_free(&node->found);
    atomic_store(&node->log->fsync, (int)fsync);
    atomic_store(&node->log->alive, 1);
    atomic_store(&node->log->lanes_used, 1);
    atomic_store(&node->log->followers, 1);
    log_relax(node->log);
    log_wake(node->log);
}

static void start(struct node *node, enum config_fsync fsync)
{
    assert_true(look(node, false));
    begin(node, fsync);
}

static void end(struct node *node)
{
    for (struct letter *letter = inbox_take(&node->log->inbox), *next; letter; letter = next) {
        next = letter->next;
        free(OWNER_OF(letter, struct log_chunk, letter));
    }
    log_destroy(node->log);
    io_destroy(node->io);
}

static void crash(struct node *node, enum io_sim_crash how)
{
    io_sim_node_crash(node->world, how, false);
    end(node);
    io_sim_faults_freeze(node->world);
}

/* An image of partitions in which nothing is. */
static void write_image(struct node *node, uint32_t round)
{
    struct log *log = node->log;
    for (uint16_t p = 0; p < LOG_PARTITIONS; p++) {
        size_t len = 8 + node->image_bytes;
        struct log_chunk *chunk = log_chunk_create(&log->epochs, len);
        assert_non_null(chunk);
        memset(chunk->records, 0, len);
        chunk->len = len;
        chunk->block = (struct log_block){.kind = LOG_BLOCK_IMAGED, .partition = p, .epoch = round};
        log_send_image(log, chunk);
    }
    log_wake(log);
}

static void run(struct node *node, int64_t us)
{
    int64_t until_us = io_sim_now_us(node->world) + us;
    uint32_t round = 0;
    while (io_sim_now_us(node->world) < until_us) {
        while (io_sim_ready(node->io)) {
            starve.in_turn = true;
            node->has_ended = !log_get_up(node->log, INT64_MAX);
            int64_t until = log_lie_down(node->log);
            starve.in_turn = false;
            io_sim_sleep(node->io, until);
        }
        bool gathers = atomic_load(&node->log->image_state) == LOG_IMAGE_GATHERS;
        if (gathers && round != atomic_load(&node->log->image_round)) {
            round = atomic_load(&node->log->image_round);
            if (node->sends_old_images) write_image(node, round - 1);
            if (node->has_no_memory) atomic_store(&node->log->image_broken, true);
            write_image(node, round);
        }
        if (!io_sim_ready(node->io)) io_sim_step(node->world, until_us);
    }
}

#define RUN_UNTIL(node, condition)                                                                           \
    for (int steps = 0; !(condition); steps++) {                                                             \
        assert_true(steps < 1000000);                                                                        \
        run(node, 10);                                                                                       \
    }

/* A unit with so many changes, of so many bytes each; its epoch. */
static uint64_t change_much(struct node *node, int changes, size_t bytes)
{
    static const char text[200000];
    struct log_lane *lane = &node->log->lanes[0];
    assert_true(bytes <= sizeof text);
    while (changes--) {
        const struct record record = {.op = RECORD_KEY_DELETE,
                                      .key = SLICE("key"),
                                      .sequence = ++node->sequence,
                                      .args = {{text, bytes}},
                                      .args_count = 1};
        log_lane_add(&node->log->epochs, lane, &record);
    }
    uint64_t epoch = log_lane_end(&node->log->epochs, lane);
    if (lane->wakes) log_wake(node->log);
    lane->wakes = false;
    return epoch;
}

static uint64_t change(struct node *node)
{
    return change_much(node, 1, 8);
}

/* It has a run with an image. */
static void create(struct node *node, enum config_fsync fsync)
{
    *node = (struct node){.world = io_sim_world_create(1)};
    start(node, fsync);
    run(node, SECOND_US);
    assert_true(atomic_load(&node->log->has_base));
}

static void destroy(struct node *node)
{
    end(node);
    io_world_destroy(node->world);
}

/* ---- */

/* "everysec": whatever the log does, nothing is answered while changes of a second ago can be lost. */
static void test_a_slow_start_counts(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_EVERYSEC);
    change(&node);
    run(&node, SECOND_US);
    crash(&node, IO_SIM_KILL);
    io_sim_fault_set_value(node.world, IO_SIM_DISK_STALL, 5 * SECOND_US);
    io_sim_fault_set(node.world, IO_SIM_DISK_STALL, 1000000);
    start(&node, CONFIG_FSYNC_EVERYSEC);
    run(&node, 10000);
    uint64_t epoch = change(&node);
    run(&node, SECOND_US);
    for (int i = 0; i < 60000 && atomic_load(&node.log->durable) < epoch; i++) {
        assert_true(atomic_load(&node.log->gates));
        run(&node, 1000);
    }
    assert_true(atomic_load(&node.log->durable) >= epoch);
    run(&node, SECOND_US * 10);
    assert_false(atomic_load(&node.log->gates));
    destroy(&node);
}

/* ... and on a good disk no answer waits, however long nothing had changed. */
static void test_a_rest_is_no_delay(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_EVERYSEC);
    for (int64_t rest_us = SECOND_US; rest_us < 3 * SECOND_US; rest_us += SECOND_US / 25) {
        run(&node, rest_us);
        uint64_t epoch = change(&node);
        RUN_UNTIL(&node, atomic_load(&node.log->durable) >= epoch);
    }
    assert_int_equal(atomic_load(&node.log->report.late), 0);
    destroy(&node);
}

/* Leaves 3 MB that were never synced, and looks at them. Returns the last epoch. */
static uint64_t find_long_tail(struct node *node)
{
    uint64_t epoch = 0;
    create(node, CONFIG_FSYNC_NO);
    for (int i = 0; i < 30; i++) epoch = change_much(node, 1, 100000);
    run(node, SECOND_US);
    crash(node, IO_SIM_KILL);
    assert_true(look(node, false));
    assert_true(node->found.place.tail_bytes > 3000000);
    return epoch;
}

static void test_a_long_tail_is_written_again(void **state)
{
    struct node node;
    const uint64_t epoch = find_long_tail(&node);
    const uint32_t found_run = node.found.place.segment.run;
    begin(&node, CONFIG_FSYNC_ALWAYS);
    RUN_UNTIL(&node, atomic_load(&node.log->durable) >= epoch);
    assert_int_equal(node.log->segment.name.run, found_run);
    assert_int_equal(node.log->found.tail_bytes, 0);
    crash(&node, IO_SIM_KILL);
    assert_true(look(&node, true)); /* a repair checks every block */
    assert_int_equal(node.found.dropped, 0);
    assert_true(node.found.place.epoch >= epoch);
    begin(&node, CONFIG_FSYNC_ALWAYS);
    destroy(&node);
}

/* The system has dropped pages that it could not write. */
static void test_a_tail_that_has_changed_ends_the_run(void **state)
{
    struct node node;
    size_t len;
    int error;
    find_long_tail(&node);
    const char *path = node.found.files[node.found.count - 1].path;
    char *bytes = io_file_load(node.io, path, SIZE_MAX / 2, &len, &error);
    bytes[node.found.place.bytes - 1] ^= 1;
    assert_int_equal(io_file_store_atomic(node.io, path, bytes, len), 0);
    free(bytes);
    begin(&node, CONFIG_FSYNC_ALWAYS);
    RUN_UNTIL(&node, atomic_load(&node.log->error) == -EIO);
    assert_int_equal(atomic_load(&node.log->durable), 0);
    destroy(&node);
}

/* Changes and images for a while; the last change's epoch. */
static uint64_t work(struct node *node, int steps)
{
    uint64_t epoch = 0;
    for (int i = 0; i < steps; i++) {
        epoch = change(node);
        if (i % 5 == 3) log_ask_image(node->log);
        atomic_store(&node->log->fsync, i % 7 % 3);
        run(node, 60000);
    }
    return epoch;
}

/* Whatever has gone wrong is over: it accepts writes again, and keeps them. */
static void assert_recovers(struct node *node)
{
    run(node, 5 * SECOND_US);
    assert_int_equal(atomic_load(&node->log->error), 0);
    log_ask_image(node->log); /* what was lost meanwhile is nobody's */
    run(node, SECOND_US);
    atomic_store(&node->log->fsync, CONFIG_FSYNC_ALWAYS);
    uint64_t epoch = change(node);
    run(node, SECOND_US / 10); /* nobody else comes whom it could wait for */
    assert_true(atomic_load(&node->log->has_base));
    assert_true(atomic_load(&node->log->durable) >= epoch);
    crash(node, IO_SIM_POWER_LOSS);
    assert_true(look(node, false));
    assert_true(node->found.place.epoch >= epoch);
    begin(node, CONFIG_FSYNC_ALWAYS);
}

/* As a shard does it. True: it has written by itself. */
static bool flush(struct node *node, uint64_t epoch)
{
    if (log_flush(node->log, node->log->io, epoch)) return true;
    log_wake(node->log);
    run(node, 1);
    assert_true(atomic_load(&node->log->flushed) >= epoch);
    return false;
}

static void test_shards_write_only_after_a_quick_write(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_NO);
    assert_false(flush(&node, change(&node)));
    assert_true(flush(&node, change(&node)));
    assert_false(flush(&node, change_much(&node, 10, 200000)));
    run(&node, SECOND_US);
    assert_true(flush(&node, atomic_load(&node.log->epochs.now))); /* nothing to write */
    const uint64_t epoch = change(&node);
    assert_false(flush(&node, epoch));
    crash(&node, IO_SIM_KILL);
    assert_true(look(&node, false));
    assert_int_equal(node.found.place.epoch, epoch);
    begin(&node, CONFIG_FSYNC_NO);
    destroy(&node);
}

static void test_a_sync_delays_no_flush_and_does_not_cover_it(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_NO);
    const uint64_t before = change(&node);
    flush(&node, before);
    io_sim_disk_stall(node.world, io_sim_now_us(node.world) + SECOND_US);
    log_await(node.log);
    log_wake(node.log);
    run(&node, 1000);
    const uint64_t during = change(&node);
    assert_false(flush(&node, during));
    assert_true(atomic_load(&node.log->durable) < before);
    RUN_UNTIL(&node, atomic_load(&node.log->durable) >= before);
    assert_int_equal(atomic_load(&node.log->durable), before);
    assert_true(node.log->place.bytes < node.log->segment.bytes);
    assert_recovers(&node);
    destroy(&node);
}

static void test_a_write_of_a_shard_fails(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_EVERYSEC);
    flush(&node, change(&node));
    io_sim_fault_set(node.world, IO_SIM_DISK_WRITE_ERROR, 1000000);
    const uint64_t epoch = change(&node);
    assert_false(log_flush(node.log, node.log->io, epoch));
    io_sim_faults_freeze(node.world);
    assert_false(log_flush(node.log, node.log->io, change(&node)));
    log_wake(node.log);
    run(&node, 1000);
    assert_int_equal(atomic_load(&node.log->error), -EIO);
    assert_true(atomic_load(&node.log->flushed) < epoch);
    assert_recovers(&node);
    destroy(&node);
}

static void test_every_allocation_fails_once(void **state)
{
    uint64_t failed = 1;
    for (uint64_t n = 1; failed; n++) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        starve.after = n;
        starve.failed = 0;
        work(&node, 12);
        starve.after = 0;
        failed = starve.failed;
        assert_recovers(&node);
        destroy(&node);
    }
}

static void test_a_bad_disk_gets_well(void **state)
{
    static const enum io_sim_fault faults[] = {IO_SIM_DISK_WRITE_ERROR, IO_SIM_DISK_NO_SPACE,
                                               IO_SIM_DISK_OPEN_ERROR, IO_SIM_DISK_NAME_ERROR,
                                               IO_SIM_DISK_SYNC_ERROR};
    for (int i = 0; i < 100; i++) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        io_sim_fault_set(node.world, faults[i % 5], 20000u << i / 5 % 5);
        work(&node, 10 + i);
        io_sim_faults_freeze(node.world);
        assert_recovers(&node);
        destroy(&node);
    }
}

/* The log that was found cannot be gone on with. */
static void test_a_bad_disk_at_the_start(void **state)
{
    static const enum io_sim_fault faults[] = {IO_SIM_DISK_WRITE_ERROR, IO_SIM_DISK_OPEN_ERROR,
                                               IO_SIM_DISK_NAME_ERROR, IO_SIM_DISK_SYNC_ERROR};
    for (int i = 0; i < 4; i++) {
        struct node node;
        create(&node, CONFIG_FSYNC_NO);
        change(&node);
        run(&node, SECOND_US);
        crash(&node, IO_SIM_KILL);
        assert_true(look(&node, false));
        io_sim_fault_set(node.world, faults[i], 1000000);
        begin(&node, CONFIG_FSYNC_ALWAYS);
        uint64_t epoch = change(&node);
        run(&node, SECOND_US / 10);
        assert_true(atomic_load(&node.log->durable) < epoch);
        io_sim_faults_freeze(node.world);
        assert_recovers(&node);
        destroy(&node);
    }
}

/* A shard had no memory for a change. */
static void test_a_lost_change(void **state)
{
    for (int64_t us = 0; us < 3000; us += 100) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        change(&node);
        run(&node, us);
        atomic_store(&node.log->lanes[0].lost, true);
        uint64_t epoch = change(&node);
        run(&node, 3000);
        assert_true(atomic_load(&node.log->durable) < epoch);
        assert_recovers(&node);
        destroy(&node);
    }
}

/* It ends at any moment of a save: what has been changed is there, with that image or the one before. */
static void test_an_end_in_a_save(void **state)
{
    int unsaved = 0;
    for (int64_t us = 0; us < 10000; us += 50) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        uint64_t epoch = change(&node);
        log_ask_image(node.log);
        run(&node, us);
        atomic_store(&node.log->stop, true);
        log_wake(node.log);
        run(&node, SECOND_US);
        assert_true(node.has_ended);
        unsaved += atomic_load(&node.log->report.image_failed);
        crash(&node, IO_SIM_POWER_LOSS);
        assert_true(look(&node, false));
        assert_true(node.found.place.epoch >= epoch);
        begin(&node, CONFIG_FSYNC_ALWAYS);
        destroy(&node);
    }
    assert_in_range(unsaved, 1, 199);
}

static void move(struct node *node, const char *dir)
{
    free(atomic_exchange(&node->log->moves_to, strdup(dir)));
    log_wake(node->log);
    run(node, 5 * SECOND_US);
}

static void test_no_write_passes_while_the_directory_changes(void **state)
{
    struct node node = {.world = io_sim_world_create(1), .shares_folders = true};
    start(&node, CONFIG_FSYNC_ALWAYS);
    run(&node, SECOND_US);
    assert_int_equal(io_dir_make(node.io, "new"), 0);
    node.is_watched = true;
    move(&node, "new");
    node.is_watched = false;
    assert_true(is_there(&node, "new/" LOG_FOLDER "/pid"));
    assert_false(node.let_writes_pass);
    destroy(&node);
}

/* `dir` is changed: the log goes on there with an image of its own, if nobody else is there. */
static void test_the_folder_moves(void **state)
{
    struct node node = {.world = io_sim_world_create(1), .shares_folders = true};
    start(&node, CONFIG_FSYNC_ALWAYS);
    run(&node, SECOND_US);
    assert_true(is_there(&node, LOG_FOLDER "/pid"));
    assert_int_equal(io_dir_make(node.io, "taken"), 0);
    assert_int_equal(io_dir_make(node.io, "new"), 0);
    move(&node, "taken");
    assert_int_not_equal(atomic_load(&node.log->error), 0);
    assert_false(is_there(&node, LOG_FOLDER "/pid"));
    assert_false(is_there(&node, "taken/" LOG_FOLDER "/pid"));
    move(&node, "new");
    assert_int_equal(atomic_load(&node.log->error), 0);
    assert_true(is_there(&node, "new/" LOG_FOLDER "/pid"));
    uint64_t epoch = change(&node);
    run(&node, SECOND_US);
    assert_true(atomic_load(&node.log->durable) >= epoch);
    atomic_store(&node.log->lanes[0].lost, true);
    change(&node);
    run(&node, SECOND_US / 10);
    assert_int_equal(atomic_load(&node.log->error), -ENOMEM);
    run(&node, 5 * SECOND_US); /* it begins anew where it is */
    assert_int_equal(atomic_load(&node.log->error), 0);
    assert_true(is_there(&node, "new/" LOG_FOLDER "/pid"));
    destroy(&node);
}

static void test_the_folder_moves_alone(void **state)
{
    struct node node;
    size_t count;
    struct io_dir_entry *entries;
    create(&node, CONFIG_FSYNC_ALWAYS);
    assert_int_equal(io_dir_make(node.io, "new"), 0);
    move(&node, "new");
    assert_true(atomic_load(&node.log->has_base));
    assert_int_equal(io_dir_list(node.io, "new/" LOG_FOLDER, &entries, &count), 0);
    assert_int_equal(count, 2); /* an image and a segment */
    io_dir_free(entries, count);
    destroy(&node);
}

/* Nobody wants a log any more while it has no folder, and while it works. */
static void test_switched_off(void **state)
{
    struct node node = {.world = io_sim_world_create(1), .shares_folders = true};
    start(&node, CONFIG_FSYNC_ALWAYS);
    run(&node, SECOND_US);
    for (int i = 0; i < 2; i++) {
        if (i == 0) move(&node, "taken");
        atomic_store(&node.log->wanted, false);
        log_wake(node.log);
        run(&node, 5 * SECOND_US);
        assert_int_equal(node.log->state, LOG_OFF);
        assert_false(atomic_load(&node.log->follows));
        assert_int_equal(io_dir_make(node.io, "new"), 0);
        move(&node, "new");
        atomic_store(&node.log->wanted, true);
        log_wake(node.log);
        run(&node, 5 * SECOND_US);
        assert_true(atomic_load(&node.log->has_base));
    }
    destroy(&node);
}

/* Without a log there is one as long as an image is written. */
static void test_images_alone(void **state)
{
    struct node node = {.world = io_sim_world_create(1), .is_off = true, .image_bytes = 50000};
    start(&node, CONFIG_FSYNC_EVERYSEC);
    run(&node, SECOND_US);
    assert_int_equal(node.log->state, LOG_OFF);
    uint32_t ticket = log_ask_image(node.log);
    run(&node, 5 * SECOND_US);
    assert_int_equal(atomic_load(&node.log->image_done), ticket);
    assert_false(atomic_load(&node.log->report.image_failed));
    assert_int_equal(node.log->state, LOG_OFF);
    io_sim_fault_set(node.world, IO_SIM_DISK_SYNC_ERROR, 1000000);
    ticket = log_ask_image(node.log);
    run(&node, 5 * SECOND_US);
    assert_int_equal(atomic_load(&node.log->image_done), ticket);
    assert_true(atomic_load(&node.log->report.image_failed));
    destroy(&node);
}

/* `save-rdb`: a save lasts until its snapshot is written. Who stops does not wait for that. */
static void test_snapshots(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_ALWAYS);
    atomic_store(&node.log->backs_up, true);
    for (int stops = 0; stops < 2; stops++) {
        uint32_t ticket = log_ask_image(node.log);
        run(&node, SECOND_US);
        assert_int_equal(atomic_load(&node.log->image_state), LOG_IMAGE_BACKED_UP);
        assert_int_not_equal(atomic_load(&node.log->image_done), ticket);
        atomic_store(&node.log->stop, stops);
        log_wake(node.log);
        run(&node, SECOND_US);
        assert_int_equal(atomic_load(&node.log->backup_ends), stops);
        assert_false(node.has_ended);
        atomic_store(&node.log->backup_runs, false);
        log_wake(node.log);
        run(&node, SECOND_US);
        assert_int_equal(atomic_load(&node.log->image_done), ticket);
        assert_int_equal(node.has_ended, stops);
    }
    destroy(&node);
}

/* A shard that is in the middle of ending a unit, for as long as its thread does not run. */
static void test_a_busy_lane(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_ALWAYS);
    uint64_t epoch = change(&node);
    atomic_store(&node.log->lanes[0].busy, true);
    run(&node, 10000);
    assert_true(atomic_load(&node.log->durable) < epoch);
    atomic_store(&node.log->lanes[0].busy, false);
    run(&node, SECOND_US);
    assert_true(atomic_load(&node.log->durable) >= epoch);
    destroy(&node);
}

/* It ends before all shards have told it anything. */
static void test_a_short_life(void **state)
{
    struct node node = {.world = io_sim_world_create(1)};
    start(&node, CONFIG_FSYNC_ALWAYS);
    atomic_store(&node.log->followers, 0);
    run(&node, SECOND_US);
    assert_int_equal(node.log->state, LOG_ASKS);
    atomic_store(&node.log->stop, true);
    log_wake(node.log);
    run(&node, SECOND_US);
    assert_true(node.has_ended);
    destroy(&node);
}

/* ---- where, and for whom ---- */

static void test_a_folder_elsewhere(void **state)
{
    struct node node = {.world = io_sim_world_create(1), .dir = "there"};
    assert_true(look(&node, false));
    assert_int_equal(io_dir_make(node.io, "there"), 0);
    begin(&node, CONFIG_FSYNC_ALWAYS);
    assert_recovers(&node);
    assert_int_equal(io_dir_list(node.io, LOG_FOLDER, &(struct io_dir_entry *){NULL}, &(size_t){0}), -ENOENT);
    destroy(&node);
}

static void test_no_memory_for_a_log(void **state)
{
    struct node node = {.world = io_sim_world_create(1)};
    assert_true(look(&node, false));
    starve.after = 1;
    starve.in_turn = true;
    struct log *log = make_log(&node);
    starve.in_turn = false;
    assert_null(log);
    log_destroy(log); /* nothing to do */
    begin(&node, CONFIG_FSYNC_ALWAYS);
    assert_recovers(&node);
    destroy(&node);
}

/* As in a server: its own thread, real files. */
static void test_a_real_thread(void **state)
{
    char dir[] = "/tmp/weft-log-XXXXXX", command[100];
    int error;
    assert_non_null(mkdtemp(dir));
    struct node node = {.world = io_world_create(IO_BACKEND_AUTO, &error), .dir = dir};
    start(&node, CONFIG_FSYNC_ALWAYS);
    struct io_thread *thread = io_thread_start("log", log_run, node.log, &error);
    assert_non_null(thread);
    while (atomic_load(&node.log->image_state) != LOG_IMAGE_GATHERS) usleep(100);
    write_image(&node, atomic_load(&node.log->image_round));
    while (!atomic_load(&node.log->has_base)) usleep(100);
    uint64_t epoch = change(&node);
    while (atomic_load(&node.log->durable) < epoch) usleep(100);
    atomic_store(&node.log->stop, true);
    log_wake(node.log);
    io_thread_join(thread);
    end(&node);
    assert_true(look(&node, false));
    assert_true(node.found.place.epoch >= epoch);
    log_found_free(&node.found);
    io_destroy(node.io);
    io_world_destroy(node.world);
    snprintf(command, sizeof command, "rm -r %s", dir);
    assert_int_equal(system(command), 0);
}

/* WAITAOF: sooner than "everysec" would have it. */
static void test_somebody_waits(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_EVERYSEC);
    uint64_t epoch = change(&node);
    RUN_UNTIL(&node, atomic_load(&node.log->durable) >= epoch); /* it has slept, so that one counts as old */
    epoch = change(&node);
    run(&node, SECOND_US / 5);
    assert_true(atomic_load(&node.log->durable) < epoch);
    atomic_store(&node.log->awaited, epoch);
    log_wake(node.log);
    run(&node, 50000);
    assert_true(atomic_load(&node.log->durable) >= epoch);
    destroy(&node);
}

/* A node without a log is about to stop: what is changed while its last image is written is kept. */
static void test_a_log_for_a_while(void **state)
{
    struct node node = {.world = io_sim_world_create(1), .is_off = true};
    start(&node, CONFIG_FSYNC_EVERYSEC);
    for (int lasts = 1; lasts >= 0; lasts--) {
        atomic_store(&node.log->lasts, lasts);
        log_wake(node.log);
        run(&node, SECOND_US);
        assert_int_equal(node.log->state, lasts ? LOG_ON : LOG_OFF);
        assert_int_equal(atomic_load(&node.log->image_state), LOG_IMAGE_NONE); /* nobody wants one yet */
    }
    destroy(&node);
}

/* ---- units that are large, or many ---- */

static void test_large_units(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_ALWAYS);
    uint64_t bytes = node.log->segment.bytes, epoch = 0;
    for (int i = 0; i < 100; i++) epoch = change_much(&node, 1, 20000); /* each in a chunk of its own */
    change_much(&node, 10, 20000);
    epoch = change_much(&node, 1, 200000);
    log_wake(node.log);
    run(&node, SECOND_US);
    assert_true(atomic_load(&node.log->durable) >= epoch);
    assert_true(node.log->segment.bytes - bytes >= 110 * 20000 + 200000);
    assert_recovers(&node);
    destroy(&node);
}

/* Nothing of the unit is left, and no other one follows: it must not seem durable. */
static void test_a_lost_unit(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_ALWAYS);
    starve.after = 1;
    starve.in_turn = true;
    uint64_t epoch = change_much(&node, 1, 200000);
    starve.in_turn = false;
    assert_int_equal(starve.after, 0);
    run(&node, SECOND_US / 10);
    assert_true(atomic_load(&node.log->durable) < epoch);
    assert_int_equal(atomic_load(&node.log->error), -ENOMEM);
    atomic_store(&node.log->lanes[0].lost, true); /* now it does not matter: the next run's image has all */
    run(&node, SECOND_US / 10);
    assert_false(atomic_load(&node.log->lanes[0].lost));
    assert_recovers(&node);
    destroy(&node);
}

/* ---- beginnings ---- */

/* The log that was found goes on when all shards tell their changes; before that anything may happen. */
static void test_before_all_follow(void **state)
{
    enum { FOLLOWS, STOPS, STOPS_SHUT_OUT, SWITCHED_OFF, CASES };
    for (int how = 0; how < CASES; how++) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        change(&node);
        run(&node, SECOND_US);
        crash(&node, IO_SIM_KILL);
        node.shares_folders = node.is_shut_out = how == STOPS_SHUT_OUT;
        start(&node, CONFIG_FSYNC_ALWAYS);
        atomic_store(&node.log->followers, 0);
        uint64_t epoch = change(&node);
        run(&node, SECOND_US);
        assert_int_equal(node.log->state, LOG_ASKS);
        assert_true(atomic_load(&node.log->durable) < epoch);
        atomic_store(&node.log->followers, how == FOLLOWS);
        atomic_store(&node.log->stop, how == STOPS || how == STOPS_SHUT_OUT);
        atomic_store(&node.log->wanted, how != SWITCHED_OFF);
        log_wake(node.log);
        run(&node, SECOND_US);
        assert_int_equal(atomic_load(&node.log->durable) >= epoch, how == FOLLOWS || how == STOPS);
        assert_int_equal(node.log->state, how == FOLLOWS ? LOG_ON : LOG_OFF);
        assert_int_equal(node.has_ended, how == STOPS || how == STOPS_SHUT_OUT);
        destroy(&node);
    }
}

/* A disk that does nothing for seconds after the log has failed: the next run waits for it. */
static void test_a_slow_disk_after_a_failure(void **state)
{
    for (int64_t s = 5; s < 50; s += 5) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        node.image_bytes = 50000;
        log_ask_image(node.log);
        RUN_UNTIL(&node, atomic_load(&node.log->image_state) == LOG_IMAGE_CLOSES);
        io_sim_fault_set_value(node.world, IO_SIM_DISK_STALL, s * SECOND_US);
        io_sim_fault_set(node.world, IO_SIM_DISK_STALL, 1000000);
        atomic_store(&node.log->lanes[0].lost, true);
        change(&node);
        log_wake(node.log);
        run(&node, 2 * SECOND_US);
        assert_int_equal(atomic_load(&node.log->error), -ENOMEM);
        assert_false(atomic_load(&node.log->has_base));
        io_sim_faults_freeze(node.world);
        run(&node, s * SECOND_US);
        assert_recovers(&node);
        destroy(&node);
    }
}

/* Nobody wants it any more, and somebody does before it has ended. */
static void test_switched_off_and_on(void **state)
{
    for (int64_t us = 0; us < 3000; us += 100) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        change(&node);
        for (int is_wanted = 0; is_wanted < 2; is_wanted++) {
            atomic_store(&node.log->wanted, is_wanted);
            log_wake(node.log);
            run(&node, us);
        }
        assert_recovers(&node);
        destroy(&node);
    }
}

/* ---- ends ---- */

/* The last sync fails: who stops hears of it. */
static void test_a_bad_disk_at_the_end(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_NO);
    uint64_t epoch = change(&node);
    run(&node, SECOND_US);
    io_sim_fault_set(node.world, IO_SIM_DISK_SYNC_ERROR, 1000000);
    atomic_store(&node.log->stop, true);
    log_wake(node.log);
    run(&node, SECOND_US);
    assert_true(node.has_ended);
    assert_true(atomic_load(&node.log->durable) < epoch);
    assert_non_null(strstr(node.said, "cannot sync"));
    destroy(&node);
}

/* What is written last fills the segment: the next one begins although nothing follows. */
static void test_an_end_in_a_full_segment(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_EVERYSEC);
    node.log->segment_bytes = node.log->segment.bytes + 1;
    uint64_t epoch = change(&node);
    atomic_store(&node.log->stop, true);
    log_wake(node.log);
    run(&node, SECOND_US);
    assert_true(node.has_ended);
    assert_true(atomic_load(&node.log->durable) >= epoch);
    destroy(&node);
}

static void test_no_next_segment(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_ALWAYS);
    node.log->segment_bytes = node.log->segment.bytes + 1;
    change(&node);
    io_sim_fault_set(node.world, IO_SIM_DISK_OPEN_ERROR, 1000000);
    run(&node, SECOND_US / 10);
    assert_int_equal(atomic_load(&node.log->error), -EMFILE);
    io_sim_faults_freeze(node.world);
    assert_recovers(&node);
    destroy(&node);
}

/* ---- images that fail, and those that come too late ---- */

static void test_an_image_without_memory(void **state)
{
    struct node node = {.world = io_sim_world_create(1), .is_off = true, .has_no_memory = true};
    start(&node, CONFIG_FSYNC_EVERYSEC);
    uint32_t ticket = log_ask_image(node.log);
    run(&node, 2 * SECOND_US);
    assert_int_equal(atomic_load(&node.log->image_done), ticket);
    assert_true(atomic_load(&node.log->report.image_failed));
    assert_int_equal(atomic_load(&node.log->error), 0); /* nobody wanted a log */
    assert_int_equal(node.log->state, LOG_OFF);
    destroy(&node);
}

static void test_parts_of_old_images(void **state)
{
    uint64_t bytes[2];
    for (int old = 0; old < 2; old++) {
        struct node node;
        create(&node, CONFIG_FSYNC_ALWAYS);
        node.sends_old_images = old;
        uint32_t ticket = log_ask_image(node.log);
        run(&node, SECOND_US);
        assert_int_equal(atomic_load(&node.log->image_done), ticket);
        bytes[old] = atomic_load(&node.log->report.image_bytes);
        destroy(&node);
    }
    assert_int_equal(bytes[0], bytes[1]);
}

/* A part of it cannot be synced: it fails, unless it was given up meanwhile. */
static void test_an_image_on_a_bad_disk(void **state)
{
    for (int stops = 0; stops < 2; stops++) {
        struct node node = {.world = io_sim_world_create(1), .is_off = true, .image_bytes = 50000};
        start(&node, CONFIG_FSYNC_EVERYSEC);
        io_sim_fault_set(node.world, IO_SIM_DISK_LATENCY, 1000000);
        uint32_t ticket = log_ask_image(node.log);
        RUN_UNTIL(&node, node.log->image_synced > 0);
        io_sim_fault_set(node.world, IO_SIM_DISK_SYNC_ERROR, 1000000);
        atomic_store(&node.log->stop, stops);
        log_wake(node.log);
        run(&node, SECOND_US);
        assert_int_equal(node.has_ended, stops);
        assert_int_equal(atomic_load(&node.log->image_done), ticket);
        assert_true(atomic_load(&node.log->report.image_failed));
        destroy(&node);
    }
}

/* A disk tells of a loss once, and all that follows succeeds: wherever in a large image that is, it fails. */
static void test_one_error_fails_an_image(void **state)
{
    static const enum io_sim_fault faults[] = {IO_SIM_DISK_WRITE_ERROR, IO_SIM_DISK_SYNC_ERROR};
    enum { PARTITION_BYTES = 70000, PLACES = 5 };
    for (int i = 0; i < 2 * PLACES; i++) {
        enum io_sim_fault fault = faults[i / PLACES];
        uint64_t from = (uint64_t)(LOG_PARTITIONS - 8) * PARTITION_BYTES * (i % PLACES) / (PLACES - 1);
        struct node node = {.world = io_sim_world_create(1), .is_off = true, .image_bytes = PARTITION_BYTES};
        start(&node, CONFIG_FSYNC_EVERYSEC);
        io_sim_fault_set_value(node.world, IO_SIM_DISK_LATENCY, 1000);
        io_sim_fault_set(node.world, IO_SIM_DISK_LATENCY, 1000000);
        uint32_t ticket = log_ask_image(node.log);
        RUN_UNTIL(&node, node.log->image.bytes > from);
        io_sim_fault_set(node.world, fault, 1000000);
        RUN_UNTIL(&node, io_sim_fault_fired(node.world, fault));
        io_sim_fault_set(node.world, fault, 0);
        RUN_UNTIL(&node, atomic_load(&node.log->image_done) == ticket);
        assert_true(atomic_load(&node.log->report.image_failed));
        assert_false(atomic_load(&node.log->has_base));
        ticket = log_ask_image(node.log);
        RUN_UNTIL(&node, atomic_load(&node.log->image_done) == ticket);
        assert_false(atomic_load(&node.log->report.image_failed));
        destroy(&node);
    }
}

static void test_no_snapshots(void **state)
{
    for (int fail = 0; fail < 2; fail++) {
        struct node node = {.world = io_sim_world_create(1), .lacks_backups = !fail, .backups_fail = fail};
        start(&node, CONFIG_FSYNC_ALWAYS);
        atomic_store(&node.log->backs_up, true);
        uint32_t ticket = log_ask_image(node.log);
        run(&node, SECOND_US);
        assert_int_equal(atomic_load(&node.log->image_done), ticket);
        assert_int_equal(atomic_load(&node.log->image_state), LOG_IMAGE_NONE);
        destroy(&node);
    }
}

/* The log fails while a snapshot is written, and somebody waits for another image. */
static void test_a_failure_beside_a_snapshot(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_ALWAYS);
    atomic_store(&node.log->backs_up, true);
    log_ask_image(node.log);
    run(&node, SECOND_US);
    assert_int_equal(atomic_load(&node.log->image_state), LOG_IMAGE_BACKED_UP);
    uint32_t ticket = log_ask_image(node.log);
    atomic_store(&node.log->lanes[0].lost, true);
    change(&node);
    run(&node, SECOND_US / 10);
    assert_int_equal(atomic_load(&node.log->error), -ENOMEM);
    assert_true(atomic_load(&node.log->backup_ends)); /* it is in the way of an image */
    assert_int_not_equal(atomic_load(&node.log->image_done), ticket);
    atomic_store(&node.log->backs_up, false);
    atomic_store(&node.log->backup_runs, false);
    log_wake(node.log);
    run(&node, 5 * SECOND_US);
    assert_int_equal(atomic_load(&node.log->image_done), ticket);
    assert_false(atomic_load(&node.log->report.image_failed));
    assert_recovers(&node);
    destroy(&node);
}

/* ---- zeros ahead of a segment's end, and spares ---- */

static uint64_t segment_file_bytes(struct node *node)
{
    char path[LOG_PATH_MAX];
    log_name_write(&node->log->segment.name, node->log->folder, path);
    return (uint64_t)io_file_size(node->log->io, path);
}

static void change_until(struct node *node, uint64_t segment_bytes)
{
    while (node->log->segment.bytes < segment_bytes) {
        const uint64_t epoch = change_much(node, 1, 500);
        RUN_UNTIL(node, atomic_load(&node->log->durable) >= epoch);
    }
}

static void test_small_syncs_do_not_grow_the_segment(void **state)
{
    for (int is_always = 0; is_always < 2; is_always++) {
        struct node node;
        create(&node, is_always ? CONFIG_FSYNC_ALWAYS : CONFIG_FSYNC_EVERYSEC);
        change_until(&node, 20000);
        const uint64_t before = segment_file_bytes(&node);
        change_until(&node, 40000);
        assert_int_equal(segment_file_bytes(&node) == before, is_always);
        const uint64_t epoch = change(&node);
        RUN_UNTIL(&node, atomic_load(&node.log->durable) >= epoch);
        crash(&node, IO_SIM_POWER_LOSS);
        assert_true(look(&node, false));
        assert_int_equal(node.found.cut_bytes, 0);
        assert_true(node.found.place.epoch >= epoch);
        begin(&node, CONFIG_FSYNC_ALWAYS);
        assert_recovers(&node);
        destroy(&node);
    }
}

/* The disk has room for the changes, but not for the zeros. */
static void test_a_small_disk(void **state)
{
    struct node node = {.world = io_sim_world_create(1)};
    io_sim_disk_resize(node.world, 128 << 10);
    start(&node, CONFIG_FSYNC_ALWAYS);
    run(&node, SECOND_US);
    change_until(&node, 64 << 10);
    assert_int_equal(atomic_load(&node.log->error), 0);
    assert_int_equal(node.log->spares.written_bytes, UINT64_MAX);
    destroy(&node);
}

static void create_with_spares(struct node *node)
{
    create(node, CONFIG_FSYNC_ALWAYS);
    node->log->segment_bytes = 128 << 10;
    uint64_t epoch = change_much(node, 1, 100000);
    RUN_UNTIL(node, atomic_load(&node->log->durable) >= epoch);
}

/* An old segment cannot become one: it stays for the next time. */
static void test_an_old_segment_stays(void **state)
{
    for (int fails = 0; fails < 2; fails++) {
        struct node node;
        create_with_spares(&node);
        change_much(&node, 1, 100000);
        run(&node, SECOND_US);
        uint32_t ticket = log_ask_image(node.log);
        RUN_UNTIL(&node, atomic_load(&node.log->image_done) == ticket);
        unsigned spares = node.log->spares.count;
        io_sim_fault_set(node.world, IO_SIM_DISK_NAME_ERROR, fails * 1000000);
        run(&node, SECOND_US / 10);
        assert_int_equal(node.log->spares.count > spares, !fails);
        io_sim_faults_freeze(node.world);
        assert_recovers(&node);
        destroy(&node);
    }
}

static void test_synced_pages_are_given_back(void **state)
{
    for (int always = 0; always < 2; always++) {
        struct node node;
        create(&node, always ? CONFIG_FSYNC_ALWAYS : CONFIG_FSYNC_EVERYSEC);
        change_much(&node, 12, 200000);
        run(&node, 2 * SECOND_US);
        assert_int_equal(node.log->forgotten, always ? 0 : 2 << 20);
        assert_recovers(&node);
        destroy(&node);
    }
}

static void test_parts_after_their_image(void **state)
{
    struct node node;
    create(&node, CONFIG_FSYNC_ALWAYS);
    write_image(&node, atomic_load(&node.log->image_round));
    run(&node, SECOND_US);
    assert_null(node.log->image.chunks.first);
    assert_recovers(&node);
    destroy(&node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_slow_start_counts),
                                       cmocka_unit_test(test_a_rest_is_no_delay),
                                       cmocka_unit_test(test_shards_write_only_after_a_quick_write),
                                       cmocka_unit_test(test_a_sync_delays_no_flush_and_does_not_cover_it),
                                       cmocka_unit_test(test_a_write_of_a_shard_fails),
                                       cmocka_unit_test(test_every_allocation_fails_once),
                                       cmocka_unit_test(test_a_bad_disk_gets_well),
                                       cmocka_unit_test(test_a_bad_disk_at_the_start),
                                       cmocka_unit_test(test_a_lost_change),
                                       cmocka_unit_test(test_an_end_in_a_save),
                                       cmocka_unit_test(test_the_folder_moves),
                                       cmocka_unit_test(test_no_write_passes_while_the_directory_changes),
                                       cmocka_unit_test(test_the_folder_moves_alone),
                                       cmocka_unit_test(test_switched_off),
                                       cmocka_unit_test(test_images_alone),
                                       cmocka_unit_test(test_snapshots),
                                       cmocka_unit_test(test_a_busy_lane),
                                       cmocka_unit_test(test_a_short_life),
                                       cmocka_unit_test(test_a_small_disk),
                                       cmocka_unit_test(test_a_folder_elsewhere),
                                       cmocka_unit_test(test_no_memory_for_a_log),
                                       cmocka_unit_test(test_a_real_thread),
                                       cmocka_unit_test(test_somebody_waits),
                                       cmocka_unit_test(test_a_log_for_a_while),
                                       cmocka_unit_test(test_large_units),
                                       cmocka_unit_test(test_a_lost_unit),
                                       cmocka_unit_test(test_before_all_follow),
                                       cmocka_unit_test(test_a_slow_disk_after_a_failure),
                                       cmocka_unit_test(test_switched_off_and_on),
                                       cmocka_unit_test(test_a_bad_disk_at_the_end),
                                       cmocka_unit_test(test_an_end_in_a_full_segment),
                                       cmocka_unit_test(test_no_next_segment),
                                       cmocka_unit_test(test_an_image_without_memory),
                                       cmocka_unit_test(test_parts_of_old_images),
                                       cmocka_unit_test(test_an_image_on_a_bad_disk),
                                       cmocka_unit_test(test_one_error_fails_an_image),
                                       cmocka_unit_test(test_no_snapshots),
                                       cmocka_unit_test(test_a_failure_beside_a_snapshot),
                                       cmocka_unit_test(test_small_syncs_do_not_grow_the_segment),
                                       cmocka_unit_test(test_a_long_tail_is_written_again),
                                       cmocka_unit_test(test_a_tail_that_has_changed_ends_the_run),
                                       cmocka_unit_test(test_synced_pages_are_given_back),
                                       cmocka_unit_test(test_parts_after_their_image),
                                       cmocka_unit_test(test_an_old_segment_stays)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
