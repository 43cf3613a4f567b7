/* What a start finds in a log's folder that a crash cannot have left: files that are missing or damaged, and
 * no memory. Files are made by hand, block by block; log_test.c is about what crashes leave. */
#include "test/unit/support/store_node.h"

#include <errno.h>

#include "sim/io/sim_fault.h"
#include "sim/io/world.h"
#include "persist/wal/recover.h"
#include "persist/wal/save.h"
#include "test/unit/support/starve.h"

#define RUN 7

DOOR(int, io_dir_list, (struct io * io, const char *path, struct io_dir_entry **entries, size_t *count),
     (io, path, entries, count))

struct file {
    _Alignas(8) uint8_t bytes[4096];
    size_t len;
};

/* Appends a block; `number` is also its epoch, which ends with it. */
static void put(struct file *file, enum log_block_kind kind, uint64_t number, uint64_t durable,
                const void *records, size_t len)
{
    struct log_block *block = (struct log_block *)(file->bytes + file->len);
    assert_int_equal(file->len % 8, 0);
    *block = (struct log_block){.run = RUN,
                                .kind = (uint8_t)kind,
                                .flags = kind == LOG_BLOCK_UNITS ? LOG_BLOCK_EPOCH_ENDS : 0,
                                .number = number,
                                .epoch = number,
                                .durable = durable};
    if (len) memcpy(block + 1, records, len);
    log_block_seal(block, len);
    file->len += sizeof *block + len;
}

/* ---- a folder ---- */

struct folder {
    struct io_world *world;
    struct io *io;
    struct log_found found;
    char reason[LOG_REASON_MAX];
};

static void folder_make(struct folder *folder)
{
    int error;
    *folder = (struct folder){.world = io_sim_world_create(1)};
    folder->io = io_create(folder->world, &error);
    assert_int_equal(io_dir_make(folder->io, LOG_FOLDER), 0);
}

static void folder_free(struct folder *folder)
{
    log_found_free(&folder->found);
    io_destroy(folder->io);
    io_world_destroy(folder->world);
}

static void store(struct folder *folder, struct log_name name, const struct file *file)
{
    char path[LOG_PATH_MAX];
    name.run = RUN;
    log_name_write(&name, LOG_FOLDER, path);
    assert_int_equal(io_file_store_atomic(folder->io, path, file->bytes, file->len), 0);
}

/* An image, and two segments with three blocks each: 10 to 12, 13 to 15. A byte at `first`, or `second`, of
 * these is another one; 0: none. */
static void fill(struct folder *folder, size_t first, size_t second)
{
    struct file image = {.len = 0}, files[2] = {{.len = 0}};
    folder_make(folder);
    put(&image, LOG_BLOCK_BEGIN, 1, 0, NULL, 0);
    store(folder, (struct log_name){.number = 10, .is_image = true}, &image);
    for (uint64_t number = 10; number < 16; number++) {
        bool begins = number % 3 == 1;
        put(&files[number / 13], begins ? LOG_BLOCK_BEGIN : LOG_BLOCK_UNITS, number, number - 1, "12345678",
            begins ? 0 : 8);
    }
    if (first) files[0].bytes[first] ^= 1;
    if (second) files[1].bytes[second] ^= 1;
    store(folder, (struct log_name){.number = 10}, &files[0]);
    store(folder, (struct log_name){.number = 13, .before = files[0].len}, &files[1]);
    static const char *const others[] = {"notes", "000000000000000a-00000007-0.txt"};
    for (int i = 0; i < 2; i++) {
        char path[100];
        snprintf(path, sizeof path, LOG_FOLDER "/%s", others[i]);
        assert_int_equal(io_file_store_atomic(folder->io, path, "", 0), 0);
    }
}

#define IN_FIRST_BLOCK  offsetof(struct log_block, epoch)
#define IN_SECOND_BLOCK (sizeof(struct log_block) + IN_FIRST_BLOCK)

static bool find(struct folder *folder, bool repairs)
{
    log_found_free(&folder->found);
    return log_find(folder->io, "", repairs, &folder->found, folder->reason);
}

static void test_whole(void **state)
{
    struct folder folder;
    fill(&folder, 0, 0);
    assert_true(find(&folder, false));
    assert_int_equal(folder.found.count, 3);
    assert_int_equal(folder.found.place.epoch, 15);
    assert_true(find(&folder, true)); /* there is nothing to repair */
    assert_int_equal(folder.found.count, 3);
    assert_int_equal(folder.found.dropped, 0);
    folder_free(&folder);
}

static void test_damage_stops_the_start(void **state)
{
    struct folder folder;
    fill(&folder, 0, IN_SECOND_BLOCK);
    assert_false(find(&folder, false));
    assert_non_null(strstr(folder.reason, "damaged at byte 56,"));
    assert_true(find(&folder, true));
    assert_int_equal(folder.found.count, 3);
    assert_int_equal(folder.found.files[2].bytes, sizeof(struct log_block));
    assert_int_equal(folder.found.cut_bytes, 2 * (sizeof(struct log_block) + 8));
    folder_free(&folder);
}

/* What follows a damaged segment is of no use, even when it is whole. */
static void test_segments_behind_a_damage(void **state)
{
    struct folder folder;
    fill(&folder, IN_SECOND_BLOCK, 0);
    assert_true(find(&folder, true));
    assert_int_equal(folder.found.count, 2);
    assert_int_equal(folder.found.dropped, 1);
    folder_free(&folder);
}

static void test_segment_without_a_good_block(void **state)
{
    struct folder folder;
    fill(&folder, 0, IN_FIRST_BLOCK);
    assert_false(find(&folder, false));
    assert_true(find(&folder, true));
    assert_int_equal(folder.found.count, 2);
    assert_int_equal(folder.found.dropped, 0);
    folder_free(&folder);
}

static void test_unreadable_files(void **state)
{
    struct folder folder;
    fill(&folder, 0, 0);
    io_sim_fault_set(folder.world, IO_SIM_DISK_OPEN_ERROR, 1000000);
    assert_false(find(&folder, false));
    assert_false(find(&folder, true));
    io_sim_faults_freeze(folder.world);
    folder_free(&folder);
}

static void test_missing_files(void **state)
{
    struct folder folder;
    struct file file = {.len = 0};
    folder_make(&folder);
    assert_true(find(&folder, false)); /* nothing at all */
    assert_int_equal(folder.found.count, 0);
    put(&file, LOG_BLOCK_BEGIN, 1, 0, NULL, 0);
    store(&folder, (struct log_name){.number = 10, .is_image = true}, &file);
    assert_false(find(&folder, false));
    assert_non_null(strstr(folder.reason, "is missing"));
    store(&folder, (struct log_name){.number = 13}, &file); /* not the one that it begins with */
    assert_false(find(&folder, false));
    assert_non_null(strstr(folder.reason, "is missing"));
    struct log_place place = {.image = 10, .segment = {.number = 10, .run = RUN}};
    assert_false(log_find_place(folder.io, LOG_FOLDER, &place, &folder.found, folder.reason));
    assert_non_null(strstr(folder.reason, "is missing"));
    file.len = 0; /* it was there, and is empty */
    store(&folder, (struct log_name){.number = 10}, &file);
    assert_false(find(&folder, false));
    assert_true(find(&folder, true));
    folder_free(&folder);
}

/* ---- what a recycled segment, or a crash, leaves behind the last good block ---- */

/* Writes the block at `at` anew, as if it were of another run, or had been made when less was durable. */
static void alter(struct file *file, size_t at, uint32_t run, uint64_t durable)
{
    struct log_block *block = (struct log_block *)(file->bytes + at);
    block->run = run;
    block->durable = durable;
    log_block_seal(block, block->bytes);
}

/* Blocks 10 to 12; the last two are altered by the caller. Where they begin. */
static void begin_segment(struct folder *folder, struct file *file, size_t at[2])
{
    struct file image = {.len = 0};
    folder_make(folder);
    put(&image, LOG_BLOCK_BEGIN, 1, 0, NULL, 0);
    store(folder, (struct log_name){.number = 10, .is_image = true}, &image);
    put(file, LOG_BLOCK_BEGIN, 10, 9, NULL, 0);
    for (uint64_t i = 0; i < 2; i++) {
        at[i] = file->len;
        put(file, LOG_BLOCK_UNITS, 11 + i, 10 + i, "12345678", 8);
    }
}

static void test_blocks_of_another_run(void **state)
{
    struct folder folder;
    struct file file = {.len = 0};
    size_t at[2];
    begin_segment(&folder, &file, at);
    alter(&file, at[1], RUN + 1, 11);
    memcpy(file.bytes + file.len, &(uint32_t){LOG_BLOCK_MAGIC}, 4); /* and the beginning of one more */
    file.len += 8;
    store(&folder, (struct log_name){.number = 10}, &file);
    assert_true(find(&folder, false));
    assert_int_equal(folder.found.place.number, 11);
    assert_int_equal(folder.found.place.bytes, at[1]);
    folder_free(&folder);
}

/* A power cut has kept the later one of two blocks that were not synced: that is no damage. */
static void test_torn_before_a_whole_block(void **state)
{
    for (uint64_t durable = 10; durable < 12; durable++) {
        struct folder folder;
        struct file file = {.len = 0};
        size_t at[2];
        begin_segment(&folder, &file, at);
        alter(&file, at[1], RUN, durable);
        file.bytes[at[0] + IN_FIRST_BLOCK] ^= 1;
        store(&folder, (struct log_name){.number = 10}, &file);
        assert_int_equal(find(&folder, false), durable < 11); /* the torn one's number */
        assert_true(durable == 11 || folder.found.cut_bytes == file.len - at[0]);
        folder_free(&folder);
    }
}

/* A segment is read in pieces of 1 MB. The block that proves a damage may begin anywhere. */
static void test_damage_is_found_across_pieces(void **state)
{
    for (size_t at = (1 << 20) - 64; at < (1 << 20) + 128; at++) {
        struct folder folder;
        struct file file = {.len = 0};
        size_t blocks[2];
        char path[LOG_PATH_MAX];
        begin_segment(&folder, &file, blocks);
        const size_t last_len = file.len - blocks[1];
        uint8_t *bytes = calloc(1, at + last_len);
        memcpy(bytes, file.bytes, blocks[0]);
        memcpy(bytes + at, file.bytes + blocks[1], last_len);
        log_name_write(&(struct log_name){.number = 10, .run = RUN}, LOG_FOLDER, path);
        assert_int_equal(io_file_store_atomic(folder.io, path, bytes, at + last_len), 0);
        assert_false(find(&folder, false));
        assert_non_null(strstr(folder.reason, "damaged at byte 56,"));
        free(bytes);
        folder_free(&folder);
    }
}

static void test_unreadable_bytes(void **state)
{
    struct folder folder;
    fill(&folder, 0, 0);
    io_sim_fault_set(folder.world, IO_SIM_DISK_READ_ERROR, 1000000);
    for (int repairs = 0; repairs < 2; repairs++) {
        assert_false(find(&folder, repairs));
        assert_non_null(strstr(folder.reason, strerror(EIO)));
    }
    io_sim_faults_freeze(folder.world);
    folder_free(&folder);
}

/* ---- the log of a node that runs, for a snapshot ---- */

static bool find_place(struct folder *folder, uint64_t segment)
{
    const struct log_place place = {.image = 10, .segment = {.number = segment, .run = RUN}, .bytes = 100};
    log_found_free(&folder->found);
    return log_find_place(folder->io, LOG_FOLDER, &place, &folder->found, folder->reason);
}

static void test_places(void **state)
{
    struct folder folder;
    fill(&folder, 0, 0);
    assert_true(find_place(&folder, 10)); /* the one behind it does not matter */
    assert_int_equal(folder.found.count, 2);
    assert_int_equal(folder.found.files[1].bytes, 100);
    assert_true(find_place(&folder, 13));
    assert_int_equal(folder.found.count, 3);
    assert_false(find_place(&folder, 16));
    assert_non_null(strstr(folder.reason, "is missing"));
    io_sim_fault_set(folder.world, IO_SIM_DISK_OPEN_ERROR, 1000000);
    assert_false(find_place(&folder, 13));
    io_sim_faults_freeze(folder.world);
    uint64_t failed = 1;
    for (uint64_t n = 1; failed; n++) {
        starve.after = n;
        starve.failed = 0;
        starve.in_turn = true;
        bool good = find_place(&folder, 13);
        starve.in_turn = false;
        failed = starve.failed;
        starve.after = 0;
        assert_int_equal(good, !failed);
    }
    folder_free(&folder);
    folder_make(&folder);
    assert_false(find_place(&folder, 10)); /* nothing is there */
    folder_free(&folder);
}

/* Whoever reads "damaged" repairs, and loses what is there: no memory is another reason. */
static void test_no_memory_is_no_damage(void **state)
{
    uint64_t failed = 1;
    for (uint64_t n = 1; failed; n++) {
        struct folder folder;
        fill(&folder, 0, 0);
        for (int repairs = 0; repairs < 2; repairs++) {
            starve.after = n;
            starve.failed = 0;
            starve.in_turn = true;
            bool good = find(&folder, repairs);
            starve.in_turn = false;
            failed = starve.failed;
            starve.after = 0;
            assert_int_equal(good, !failed);
            assert_true(good || !strstr(folder.reason, "damaged"));
        }
        folder_free(&folder);
    }
}

/* ---- blocks that are whole, and make no sense ---- */

static struct store_node *node;

static int begin(void **state)
{
    node = node_new(1, false);
    return 0;
}
static int end(void **state)
{
    node_free(node);
    return 0;
}

static struct log_replay *replay_new(void)
{
    struct log_replay *replay = calloc(1, sizeof *replay);
    assert_non_null(replay);
    replay->partitions = node->partitions;
    replay->end = PARTITION_COUNT;
    return replay;
}

/* Plays what the file holds; the reason, or "" when all of it was good. */
static const char *play(struct log_replay *replay, const struct file *file)
{
    static char reason[LOG_REASON_MAX];
    reason[0] = 0;
    for (size_t at = 0; at < file->len && !reason[0];) {
        starve.in_turn = true;
        int64_t n = log_replay(replay, file->bytes + at, file->len - at, reason);
        starve.in_turn = false;
        assert_int_not_equal(n, 0);
        assert_int_equal(n < 0, reason[0] != 0);
        at += (size_t)n;
    }
    return reason;
}

/* A file that begins, and a block with these records. */
static const char *play_one(enum log_block_kind kind, const void *records, size_t len)
{
    struct log_replay *replay = replay_new();
    struct file file = {.len = 0};
    put(&file, LOG_BLOCK_BEGIN, 1, 0, NULL, 0);
    put(&file, kind, 2, 0, records, len);
    const char *reason = play(replay, &file);
    log_replay_free(replay);
    free(replay);
    return reason;
}

static void test_what_is_no_block(void **state)
{
    struct log_block block;
    struct file file = {.len = 0};
    put(&file, LOG_BLOCK_UNITS, 1, 0, "12345678", 8);
    assert_int_equal(log_block_read(file.bytes, file.len, &block), file.len);
    assert_int_equal(log_block_read(file.bytes, file.len - 1, &block), 0); /* more is to come */
    struct log_block *changed = (struct log_block *)file.bytes;
    static const uint8_t kinds[] = {0, LOG_BLOCK_KINDS};
    for (int i = 0; i < 2; i++) {
        changed->kind = kinds[i];
        log_block_seal(changed, 8);
        assert_int_equal(log_block_read(file.bytes, file.len, &block), -1);
    }
    changed->kind = LOG_BLOCK_UNITS;
    changed->bytes = UINT64_MAX;
    assert_int_equal(log_block_read(file.bytes, file.len, &block), -1);
}

static const char *play_record(enum log_block_kind kind, const struct record *record)
{
    uint8_t bytes[1000];
    return play_one(kind, bytes, record_encode(record, bytes));
}

static void test_blocks_that_do_not_follow(void **state)
{
    struct log_replay *replay = replay_new();
    struct file file = {.len = 0}, other = {.len = 0};
    put(&file, LOG_BLOCK_UNITS, 1, 0, NULL, 0);
    assert_non_null(strstr(play(replay, &file), "out of sequence")); /* a file has a beginning */
    file.len = 0;
    put(&file, LOG_BLOCK_BEGIN, 1, 0, NULL, 0);
    put(&file, LOG_BLOCK_UNITS, 2, 0, "12345678", 0);
    assert_string_equal(play(replay, &file), "");
    put(&other, LOG_BLOCK_UNITS, 4, 0, NULL, 0);
    assert_non_null(strstr(play(replay, &other), "out of sequence"));
    replay->number = 4;
    replay->run = RUN + 1;
    assert_non_null(strstr(play(replay, &other), "out of sequence"));
    other.bytes[offsetof(struct log_block, epoch)] ^= 1;
    assert_non_null(strstr(play(replay, &other), "checksum"));
    log_replay_free(replay);
    free(replay);
}

static void test_records_that_make_no_sense(void **state)
{
    struct record record = {.op = RECORD_FLUSH, .sequence = 2, .partition = 3};
    assert_non_null(strstr(play_one(LOG_BLOCK_IMAGED, "1234", 4), "too short"));
    assert_non_null(strstr(play_one(LOG_BLOCK_UNITS, "\x02\xff\xff", 3), "cannot be decoded"));
    assert_non_null(strstr(play_record(LOG_BLOCK_UNITS, &record), "records are missing"));
    assert_non_null(strstr(play_record(LOG_BLOCK_IMAGE, &record), "records are missing"));
    uint8_t bytes[1000];
    size_t len = record_encode(&record, bytes);
    record.sequence++;
    len += record_encode(&record, bytes + len);
    assert_non_null(
        strstr(play_one(LOG_BLOCK_UNITS, bytes, len), "records are missing")); /* nor the next one */
    record.sequence = 1;
    assert_string_equal(play_record(LOG_BLOCK_UNITS, &record), "");
    record.op = RECORD_STRING_SET; /* without a value */
    assert_non_null(strstr(play_record(LOG_BLOCK_UNITS, &record), "cannot be applied"));
    record.op = RECORD_FLUSH;
    record.partition = PARTITION_COUNT;
    assert_non_null(strstr(play_record(LOG_BLOCK_UNITS, &record), "cannot be decoded"));
}

/* Each shard reads everything, and takes what is of its own partitions. */
static void test_partitions_of_others(void **state)
{
    static const uint16_t partitions[] = {2, 3, 4, 5};
    struct log_replay *replay = replay_new();
    struct file file = {.len = 0};
    uint8_t bytes[1000] = {0};
    size_t len = 0;
    replay->first = 3;
    replay->end = 5;
    for (int i = 0; i < 4; i++) {
        const struct record record = {.op = RECORD_FLUSH, .sequence = 1, .partition = partitions[i]};
        len += record_encode(&record, bytes + len);
    }
    put(&file, LOG_BLOCK_BEGIN, 1, 0, NULL, 0);
    put(&file, LOG_BLOCK_UNITS, 2, 0, bytes, len);
    for (uint64_t i = 0; i < 4; i++) { /* what is in it is not even looked at */
        struct log_block *block = (struct log_block *)(file.bytes + file.len);
        put(&file, LOG_BLOCK_IMAGE, 3 + i, 0, "no changes", i % 3 ? 0 : 8);
        block->partition = partitions[i];
        log_block_seal(block, block->bytes);
    }
    assert_string_equal(play(replay, &file), "");
    assert_int_equal(replay->changes, 2);
    char reason[LOG_REASON_MAX];
    assert_int_equal(log_replay(replay, file.bytes, sizeof(struct log_block) - 1, reason), 0);
    log_replay_free(replay);
    free(replay);
}

static void test_no_memory_for_a_value(void **state)
{
    static const int64_t never = INT64_MIN;
    char value[500] = "";
    struct record record = {.op = RECORD_STRING_SET,
                            .sequence = 1,
                            .partition = 3,
                            .key = SLICE("key"),
                            .args = {{value, sizeof value}, record_int(&never)},
                            .args_count = 2};
    slab_inject_failure(&node->partitions[3]->slab, 1, true);
    assert_non_null(strstr(play_record(LOG_BLOCK_UNITS, &record), "out of memory"));
    slab_inject_failure(&node->partitions[3]->slab, 0, false);
    assert_string_equal(play_record(LOG_BLOCK_UNITS, &record), "");
}

/* ---- queues and table sizes ---- */

/* Plays a SET in a block of its own. The value begins with the sequence number. */
static bool play_set(struct log_replay *replay, struct log_block head, uint64_t sequence, struct slice key,
                     size_t len)
{
    static const int64_t never = INT64_MIN;
    char value[3000] = "", reason[LOG_REASON_MAX];
    memcpy(value, &sequence, sizeof sequence);
    const struct record record = {.op = RECORD_STRING_SET,
                                  .sequence = sequence,
                                  .partition = head.partition,
                                  .key = key,
                                  .args = {{value, len}, record_int(&never)},
                                  .args_count = 2};
    struct file file;
    struct log_block *block = memcpy(file.bytes, &head, sizeof head);
    block->number = replay->number = 2;
    log_block_seal(block, record_encode(&record, (uint8_t *)(block + 1)));
    return log_replay(replay, file.bytes, sizeof *block + block->bytes, reason) > 0;
}

/* Records come in swapped pairs, some twice, and some are too large for the queue, which overflows too. */
static void test_queued_records_keep_their_order(void **state)
{
    const struct log_block within = {.kind = LOG_BLOCK_UNITS, .partition = 20};
    const struct log_block last = {.kind = LOG_BLOCK_UNITS, .partition = 20, .flags = LOG_BLOCK_EPOCH_ENDS};
    struct log_replay *replay = replay_new();
    char reason[LOG_REASON_MAX];
    replay->may_queue = true;
    replay->first = 19;
    for (uint64_t n = 1; n < 2000; n += 2) {
        assert_true(play_set(replay, within, n + 1, SLICE("key"), 100));
        assert_true(play_set(replay, last, n, SLICE("key"), n % 601 ? 50 : 3000));
        if (n % 701 == 0) assert_true(play_set(replay, last, n, SLICE("covered"), 50));
    }
    assert_in_range(replay->changes, 1800, 1999);
    assert_false(play_set(replay, last, 2002, SLICE("key"), 50)); /* a gap behind the queue */
    assert_true(log_replay_flush(replay, reason));
    assert_int_equal(replay->changes, 2000);
    assert_int_equal(replay->units.applied[20], 2000);
    assert_int_equal(partition_keys(node->partitions[20], 0), 1);

    assert_true(play_set(replay, last, 2001, SLICE("other"), 500));
    slab_inject_failure(&node->partitions[20]->slab, 1, true);
    assert_false(log_replay_flush(replay, reason));
    slab_inject_failure(&node->partitions[20]->slab, 0, false);
    assert_non_null(strstr(reason, "out of memory"));
    log_replay_free(replay);
    free(replay);
}

/* Returns the size of the table after the first key. */
static uint64_t play_partition(struct log_replay *replay, uint16_t partition, uint64_t keys)
{
    const struct log_block head = {.kind = LOG_BLOCK_IMAGE, .partition = partition};
    uint64_t bytes = 0;
    for (uint64_t n = 1; n <= keys; n++) {
        assert_true(play_set(replay, head, n, (struct slice){(const char *)&n, sizeof n}, 8));
        if (n == 1) bytes = partition_table_bytes(node->partitions[partition], 0);
    }
    struct file file = {.len = sizeof head + sizeof(uint64_t)};
    struct log_block *block = (struct log_block *)file.bytes;
    *block = (struct log_block){.kind = LOG_BLOCK_IMAGED, .partition = partition, .number = replay->number};
    log_block_seal(block, sizeof(uint64_t));
    assert_string_equal(play(replay, &file), "");
    return bytes;
}

static void test_tables_are_sized_like_those_before(void **state)
{
    struct log_replay *replay = replay_new();
    const uint64_t smallest = play_partition(replay, 30, 2000);
    assert_int_equal(play_partition(replay, 31, 500), smallest);
    assert_int_equal(play_partition(replay, 32, 520), smallest); /* the two before it differ */
    assert_true(play_partition(replay, 33, 500) >= 500 * sizeof(slab_handle));
    presize_begin(&replay->presize, node->partitions[34]);
    assert_true(partition_table_bytes(node->partitions[34], 0) > 0);
    play_partition(replay, 34, 0);
    assert_int_equal(partition_table_bytes(node->partitions[34], 0), 0);
    log_replay_free(replay);
    free(replay);
}

/* ---- images of partitions ---- */

static void changed(void *context)
{
    (void)context;
}

struct gathering {
    struct folder folder;
    struct log *log;
    struct log_saves *saves;
};

static void gathering_begin(struct gathering *g)
{
    static const struct log_host host = {.changed = changed};
    folder_make(&g->folder);
    g->log = log_create(&host, g->folder.io, "", &g->folder.found.place, false);
    g->saves = calloc(1, sizeof *g->saves);
    assert_true(g->log && g->saves);
    atomic_store(&g->log->image_state, LOG_IMAGE_GATHERS);
}

/* Plays what has been sent, from `round` on, into the store. */
static void gathering_take(struct gathering *g, uint32_t round, struct store_node *into)
{
    struct log_replay *replay = replay_new();
    char reason[LOG_REASON_MAX];
    replay->partitions = into->partitions;
    replay->number = 1;
    for (struct letter *letter = inbox_take(&g->log->inbox), *next; letter; letter = next) {
        next = letter->next;
        struct log_chunk *chunk = OWNER_OF(letter, struct log_chunk, letter);
        if (chunk->block.epoch >= round) {
            chunk->block.number = replay->number;
            log_block_seal(&chunk->block, chunk->len);
            assert_true(
                log_replay(replay, (uint8_t *)&chunk->block, sizeof chunk->block + chunk->len, reason) > 0);
        }
        free(chunk);
    }
    log_replay_free(replay);
    free(replay);
}

static void gathering_end(struct gathering *g)
{
    gathering_take(g, UINT32_MAX, node);
    log_saves_free(g->log, g->saves);
    free(g->saves);
    log_destroy(g->log);
    folder_free(&g->folder);
}

/* An image that lacks something is none: the log has to know. A partition with a key, and one without. */
static void test_no_memory_for_an_image(void **state)
{
    static const unsigned partitions[] = {3, 4};
    uint32_t round = 0;
    struct gathering g;
    gathering_begin(&g);
    for (int i = 0; i < 2; i++) {
        uint64_t failed = 1;
        for (uint64_t n = 1; failed; n++) {
            bool done = false;
            starve.after = n;
            starve.failed = 0;
            atomic_store(&g.log->image_broken, false);
            round++;
            while (!done) {
                starve.in_turn = true;
                done = log_save_some(g.log, g.saves, node->partitions[partitions[i]], round);
                starve.in_turn = false;
            }
            failed = starve.failed;
            starve.after = 0;
            assert_int_equal(atomic_load(&g.log->image_broken), failed > 0);
        }
    }
    gathering_end(&g);
}

/* Small values and large ones: chunks of each kind, in the middle and at the end. */
static void set_values(struct partition *partition, int count)
{
    static char value[100000];
    static const int64_t never = INT64_MIN;
    struct applier *applier = calloc(1, sizeof *applier);
    for (int i = 0; i < count; i++) {
        char name[20];
        struct record record = {.op = RECORD_STRING_SET,
                                .sequence = (uint64_t)i + 1,
                                .partition = partition->id,
                                .key = {name, (size_t)snprintf(name, sizeof name, "key %d", i)},
                                .args = {{value, i % 2 ? sizeof value : 1000}, record_int(&never)},
                                .args_count = 2};
        assert_int_equal(record_apply(applier, partition, &record), APPLY_DONE);
    }
    free(applier);
}

/* The partition's sequence stands behind its last record, however little room that has left. */
static void test_an_image_that_fills_its_chunk(void **state)
{
    static const char value[LOG_CHUNK_BYTES];
    struct partition *partition = node->partitions[9];
    const struct key small = {SLICE("k"), key_hash(partition->env, SLICE("k")), 0};
    const struct key large = {small.name, small.hash, 1};
    struct entry entry;
    struct gathering g;
    gathering_begin(&g);
    for (uint32_t round = 1; round < 100; round++) {
        entry_find(&entry, partition, &small);
        assert_int_equal(mutate_string_set(&entry, (struct slice){value, 100}, ITEM_NO_DEADLINE), VALUE_OK);
        entry_find(&entry, partition, &large);
        assert_int_equal(
            mutate_string_set(&entry, (struct slice){value, sizeof value - 100 - round}, ITEM_NO_DEADLINE),
            VALUE_OK);
        while (!log_save_some(g.log, g.saves, partition, round)) continue;
        assert_false(atomic_load(&g.log->image_broken));
    }
    gathering_end(&g);
}

/* It was given up, and another one begins: it has all of the partition, and only once. */
static void test_an_image_after_another(void **state)
{
    struct store_node *copy = node_new(1, false);
    struct partition *partition = node->partitions[7];
    struct record record = {.op = RECORD_KEY_DELETE, .partition = 7, .key = SLICE("none")};
    struct gathering g;
    gathering_begin(&g);
    set_values(partition, 20);
    atomic_store(&g.log->image_round, 1);
    assert_false(log_save_some(g.log, g.saves, partition, 1));
    assert_non_null(g.saves->under_way[7]);
    assert_false(log_save_some(g.log, g.saves, partition, 2));
    atomic_store(&g.log->image_round, 3);
    assert_false(log_save_follow(g.log, g.saves, &record)); /* nobody wants the second one any more */
    assert_null(g.saves->under_way[7]);
    while (!log_save_some(g.log, g.saves, partition, 3)) {
    }
    assert_false(atomic_load(&g.log->image_broken));
    gathering_take(&g, 3, copy);
    assert_same_partition(partition, copy->partitions[7]);
    gathering_end(&g);
    node_free(copy);
}

/* Two changes of a partition, the second one first: it has to be kept meanwhile. */
static void test_no_memory_for_what_comes_early(void **state)
{
    uint64_t failed = 1;
    for (uint64_t n = 1; failed; n++) {
        struct record record = {.op = RECORD_FLUSH, .sequence = 2};
        uint8_t bytes[1000];
        size_t len = record_encode(&record, bytes);
        record.sequence = 1;
        len += record_encode(&record, bytes + len);
        starve.after = n;
        starve.failed = 0;
        const char *reason = play_one(LOG_BLOCK_UNITS, bytes, len);
        failed = starve.failed;
        starve.after = 0;
        assert_int_equal(strstr(reason, "out of memory") != NULL, failed > 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_whole),
                                       cmocka_unit_test(test_damage_stops_the_start),
                                       cmocka_unit_test(test_segments_behind_a_damage),
                                       cmocka_unit_test(test_segment_without_a_good_block),
                                       cmocka_unit_test(test_unreadable_files),
                                       cmocka_unit_test(test_missing_files),
                                       cmocka_unit_test(test_blocks_of_another_run),
                                       cmocka_unit_test(test_torn_before_a_whole_block),
                                       cmocka_unit_test(test_damage_is_found_across_pieces),
                                       cmocka_unit_test(test_unreadable_bytes),
                                       cmocka_unit_test(test_places),
                                       cmocka_unit_test(test_no_memory_is_no_damage),
                                       cmocka_unit_test(test_what_is_no_block),
                                       cmocka_unit_test(test_blocks_that_do_not_follow),
                                       cmocka_unit_test(test_records_that_make_no_sense),
                                       cmocka_unit_test(test_partitions_of_others),
                                       cmocka_unit_test(test_no_memory_for_a_value),
                                       cmocka_unit_test(test_queued_records_keep_their_order),
                                       cmocka_unit_test(test_tables_are_sized_like_those_before),
                                       cmocka_unit_test(test_no_memory_for_an_image),
                                       cmocka_unit_test(test_an_image_that_fills_its_chunk),
                                       cmocka_unit_test(test_an_image_after_another),
                                       cmocka_unit_test(test_no_memory_for_what_comes_early)};
    return cmocka_run_group_tests(tests, begin, end);
}
