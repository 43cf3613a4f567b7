/* Frames between nodes (cluster/frame.h): what several lanes have changed comes out per partition, in the
 * order of its stamps, as it went in; a frame that is cut short or damaged is refused, or is one, and
 * nothing outside its bytes is read. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/prng.h"
#include "cluster/frame.h"
#include "store/item.h"

#define LANES   3
#define CHANGES 400
#define SELF    77

static const char text[] = "of these bytes are keys, values, fields and messages";
static const int64_t no_deadline = ITEM_NO_DEADLINE;

struct story {
    struct log_epochs epochs;
    struct log_lane lanes[LANES];
    struct log_chunks units;
    struct record records[CHANGES]; /* of rising stamps */
    uint64_t seen[CHANGES][4];
    int64_t deadlines[CHANGES];
};

static struct slice some_text(struct prng *prng)
{
    size_t at = prng_below(prng, sizeof text - 1);
    return (struct slice){text + at, prng_below(prng, sizeof text - at)};
}

static void draw(struct story *story, struct prng *prng, int i, uint64_t *time)
{
    struct record *record = &story->records[i];
    *time += prng_below(prng, 8) ? prng_below(prng, 3) + 1 : UINT64_C(1) << prng_below(prng, 40);
    *record = (struct record){.op = (uint8_t)(1 + prng_below(prng, RECORD_OP_COUNT - 1)),
                              .flags = RECORD_STAMPED | RECORD_SEEN,
                              .partition = (uint16_t)(prng_below(prng, 4) * 85),
                              .keyspace = (uint8_t)(prng_below(prng, 3) ? 0 : prng_below(prng, 16)),
                              .stamp = *time << STAMP_REPLICA_BITS | SELF,
                              .key = some_text(prng),
                              .args_count = (uint8_t)prng_below(prng, RECORD_ARGS_MAX + 1)};
    if (prng_below(prng, 2)) record->flags |= RECORD_CREATES;
    if (prng_below(prng, 4) == 0) record->flags |= RECORD_PART;
    for (int a = 0; a < record->args_count; a++) record->args[a] = some_text(prng);
    size_t seen = prng_below(prng, 3);
    for (size_t s = 0; s < seen; s++)
        story->seen[i][s] = (*time - prng_below(prng, 1000)) << STAMP_REPLICA_BITS | prng_below(prng, 500);
    record->seen = (struct slice){(const char *)story->seen[i], seen * sizeof(uint64_t)};
    if (record->args_count &&
        prng_below(prng, 3) == 0) { /* a deadline, or that there is none, as the last argument */
        story->deadlines[i] = prng_below(prng, 2) ? no_deadline : (int64_t)prng_next(prng);
        record->args[record->args_count - 1] = record_int(&story->deadlines[i]);
    }
    if (prng_below(prng, 3) == 0) {
        bool is_own =
            record->args_count && record->args[record->args_count - 1].len == 8 && prng_below(prng, 2);
        record->flags |= RECORD_DEADLINE;
        record->deadline_from = is_own ? record->stamp : (*time - 5) << STAMP_REPLICA_BITS | 3;
        record->deadline_ms = is_own ? record_arg_int(record, record->args_count - 1) : 123456789;
    }
}

/* Units of up to three changes, each on some lane. */
static void tell(struct story *story, struct prng *prng, int count)
{
    uint64_t time = 1000000, epoch = 0;
    atomic_init(&story->epochs.now, 1);
    for (int i = 0; i < count;) {
        struct log_lane *lane = &story->lanes[prng_below(prng, LANES)];
        for (uint64_t left = 1 + prng_below(prng, 3); left > 0 && i < count; left--, i++) {
            draw(story, prng, i, &time);
            frame_tell(&story->epochs, lane, &story->records[i]);
        }
        log_lane_end(&story->epochs, lane);
    }
    assert_true(log_lanes_take(&story->epochs, story->lanes, LANES, &epoch, &story->units));
}

static void release(struct story *story)
{
    log_chunks_free(&story->epochs, &story->units);
    for (int i = 0; i < LANES; i++) log_chunks_free(&story->epochs, &story->lanes[i].open);
    assert_int_equal(atomic_load(&story->epochs.bytes), 0);
    log_epochs_free(&story->epochs);
    free(story);
}

static void assert_same(const struct record *a, const struct record *b)
{
    assert_int_equal(a->op, b->op);
    assert_int_equal(a->flags, b->flags);
    assert_int_equal(a->keyspace, b->keyspace);
    assert_int_equal(a->stamp, b->stamp);
    assert_int_equal(a->args_count, b->args_count);
    assert_true(slice_equal(a->key, b->key) && slice_equal(a->seen, b->seen));
    if (a->flags & RECORD_DEADLINE)
        assert_true(a->deadline_ms == b->deadline_ms && a->deadline_from == b->deadline_from);
    for (int i = 0; i < a->args_count; i++) assert_true(slice_equal(a->args[i], b->args[i]));
}

/* The next one of that partition. */
static const struct record *next_of(const struct story *story, int count, uint16_t partition, int *at)
{
    while (*at < count && story->records[*at].partition != partition) ++*at;
    return *at < count ? &story->records[(*at)++] : NULL;
}

static void test_round_trip(void **state)
{
    struct prng prng;
    struct frame_sorter sorter = {0};
    struct frame_head head = {.number = 12, .time = 999999, .low = 5};
    prng_seed(&prng, 1);
    for (int round = 0; round < 100; round++) {
        struct story *story = aligned_alloc(64, (sizeof *story + 63) & ~(size_t)63);
        int count = (int)prng_below(&prng, CHANGES), found = 0;
        struct frame_head back;
        struct reply out;
        head.asks = round & 1;
        assert_non_null(story);
        memset(story, 0, sizeof *story);
        tell(story, &prng, count);
        reply_init(&out, 2);
        assert_true(frame_write(&out, &head, &story->units, &sorter));
        const uint8_t *at = (const uint8_t *)out.begin;
        size_t len = reply_len(&out);
        int batches = frame_read_head(&at, &len, &back);
        assert_true(back.number == 12 && back.time == 999999 && back.low == 5 && back.asks == head.asks);
        for (int b = 0; b < batches; b++) {
            struct frame_batch batch;
            struct frame_reader reader;
            struct record record;
            int from = 0;
            assert_true(frame_read_batch(&at, &len, &batch));
            frame_open_batch(&reader, &batch, SELF, head.time);
            for (; frame_next(&reader, &record); found++) {
                const struct record *expected = next_of(story, count, batch.partition, &from);
                assert_non_null(expected);
                assert_same(&record, expected);
            }
            assert_false(reader.is_bad);
            assert_null(next_of(story, count, batch.partition, &from));
        }
        assert_int_equal(len, 0);
        assert_int_equal(found, count);
        reply_free(&out);
        release(story);
    }
    frame_sorter_free(&sorter);
}

static void read_all(const uint8_t *bytes, size_t len)
{
    struct frame_head head;
    struct frame_batch batch;
    struct record record;
    struct frame_reader *reader = malloc(sizeof *reader);
    const uint8_t *at = bytes;
    assert_non_null(reader);
    int batches = frame_read_head(&at, &len, &head);
    for (int b = 0; b < batches && frame_read_batch(&at, &len, &batch); b++) {
        frame_open_batch(reader, &batch, SELF, head.time);
        while (frame_next(reader, &record)) {
            volatile uint8_t sum = 0; /* all that it shows can be read */
            for (size_t i = 0; i < record.key.len; i++) sum += (uint8_t)record.key.ptr[i];
            for (int a = 0; a < record.args_count; a++)
                for (size_t i = 0; i < record.args[a].len; i++) sum += (uint8_t)record.args[a].ptr[i];
            assert_true(record.op > 0 && record.op < RECORD_OP_COUNT);
        }
    }
    free(reader);
}

static void test_damaged(void **state)
{
    struct prng prng;
    struct frame_sorter sorter = {0};
    struct frame_head head = {.number = 1, .time = 1000000};
    struct reply out;
    struct story *story = aligned_alloc(64, (sizeof *story + 63) & ~(size_t)63);
    assert_non_null(story);
    memset(story, 0, sizeof *story);
    prng_seed(&prng, 2);
    tell(story, &prng, 60);
    reply_init(&out, 2);
    assert_true(frame_write(&out, &head, &story->units, &sorter));
    size_t len = reply_len(&out);
    for (int round = 0; round < 20000; round++) {
        size_t part = round < (int)len ? (size_t)round : len; /* its own memory, for the address sanitizer */
        uint8_t *bytes = malloc(part ? part : 1);
        assert_non_null(bytes);
        memcpy(bytes, out.begin, part);
        for (uint64_t flips = part == len ? 1 + prng_below(&prng, 3) : 0; flips > 0; flips--)
            bytes[prng_below(&prng, len)] = (uint8_t)prng_next(&prng);
        read_all(bytes, part);
        free(bytes);
    }
    reply_free(&out);
    frame_sorter_free(&sorter);
    release(story);
}

/* Increments of one integer in a row are told as their sum; what is in between, another field or
 * another sign keeps them apart. */
static void test_sums(void **state)
{
    static const struct {
        const char *key, *field;
        int64_t amount;
    } told[] = {{"n", NULL, 2}, {"n", NULL, 3}, {"n", NULL, -1}, {"m", NULL, 7},       {"n", NULL, 5},
                {"h", "a", 1},  {"h", "a", 1},  {"h", "b", 1},   {"h", "b", INT64_MAX}},
      expected[] = {{"n", NULL, 5}, {"n", NULL, -1}, {"m", NULL, 7},       {"n", NULL, 5},
                    {"h", "a", 2},  {"h", "b", 1},   {"h", "b", INT64_MAX}};
    struct log_epochs *epochs = aligned_alloc(64, (sizeof *epochs + 63) & ~(size_t)63);
    struct log_lane lane = {0};
    struct frame_sorter sorter = {0};
    struct frame_head head = {.number = 1, .time = 100};
    struct frame_reader reader;
    struct frame_batch batch;
    struct record record;
    struct reply out;
    assert_non_null(epochs);
    memset(epochs, 0, sizeof *epochs);
    for (size_t i = 0; i < ARRAY_LEN(told); i++) {
        bool has_field = told[i].field != NULL;
        int64_t result = (int64_t)i;
        record = (struct record){.op = has_field ? RECORD_HASH_ADD : RECORD_STRING_ADD,
                                 .flags = RECORD_STAMPED | RECORD_SEEN,
                                 .stamp = (101 + i) << STAMP_REPLICA_BITS | SELF,
                                 .key = {told[i].key, strlen(told[i].key)}};
        if (has_field)
            record.args[record.args_count++] = (struct slice){told[i].field, strlen(told[i].field)};
        record.args[record.args_count++] = record_int(&told[i].amount);
        record.args[record.args_count++] = record_int(&result);
        frame_tell(epochs, &lane, &record);
    }
    reply_init(&out, 2);
    assert_true(frame_write(&out, &head, &lane.open, &sorter));
    const uint8_t *at = (const uint8_t *)out.begin;
    size_t len = reply_len(&out), count = 0;
    assert_int_equal(frame_read_head(&at, &len, &head), 1);
    assert_true(frame_read_batch(&at, &len, &batch));
    for (frame_open_batch(&reader, &batch, SELF, head.time); frame_next(&reader, &record); count++) {
        assert_true(count < ARRAY_LEN(expected) && record.key.ptr[0] == expected[count].key[0]);
        assert_int_equal(record_arg_int(&record, expected[count].field != NULL), expected[count].amount);
    }
    assert_int_equal(count, ARRAY_LEN(expected));
    reply_free(&out);
    frame_sorter_free(&sorter);
    log_chunks_free(epochs, &lane.open);
    log_epochs_free(epochs);
    free(epochs);
}

/* A frame as version 4 of what nodes say has it (cluster/link.c). Who changes these bytes makes a new
 * version, and reads both as long as the older one is spoken. RECORD=1 prints them. */
static void test_recorded(void **state)
{
    static const uint8_t recorded[] = {
        0x01, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x63, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
        0x62, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x04, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
        0x03, 0x80, 0x00, 0x29, 0x00, 0x00, 0x00, 0x44, 0x00, 0x02, 0x05, 0x6e, 0x61, 0x6d, 0x65, 0x06,
        0x76, 0x61, 0x6c, 0x75, 0x65, 0x00, 0x46, 0x00, 0x02, 0x05, 0x6e, 0x61, 0x6d, 0x65, 0x09, 0x05,
        0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x09, 0x05, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
        0x07, 0x2f, 0x00, 0x00, 0x00, 0x68, 0x4c, 0x03, 0x06, 0x01, 0x10, 0x17, 0x05, 0x6e, 0x61, 0x6d,
        0x65, 0x05, 0x6e, 0x61, 0x6d, 0x65, 0x06, 0x76, 0x61, 0x6c, 0x75, 0x65, 0x00, 0x4f, 0x00, 0x02,
        0x06, 0x76, 0x61, 0x6c, 0x75, 0x65, 0x05, 0x6e, 0x61, 0x6d, 0x65, 0x09, 0x00, 0x00, 0x00, 0x00,
        0x00, 0x00, 0xf8, 0x3f, 0xff, 0x01, 0x11, 0x00, 0x00, 0x00, 0x22, 0x80, 0x0a, 0x05, 0x6e, 0x61,
        0x6d, 0x65, 0x09, 0x00, 0x38, 0xd3, 0x60, 0xba, 0x01, 0x00, 0x00};
    const int64_t five = 5, deadline_ms = INT64_C(1900000000000);
    const double score = 1.5;
    const uint64_t seen = UINT64_C(90) << STAMP_REPLICA_BITS | 16, self = SELF;
    const struct slice name = SLICE("name"), value = SLICE("value");
    const struct slice real = {(const char *)&score, sizeof score}, saw = {(const char *)&seen, sizeof seen};
    struct record records[] = {
        {.op = RECORD_STRING_SET, .key = name, .args = {value, record_int(&no_deadline)}, .args_count = 2},
        {.op = RECORD_STRING_ADD,
         .key = name,
         .args = {record_int(&five), record_int(&five)},
         .args_count = 2},
        {.op = RECORD_HASH_SET,
         .partition = 7,
         .keyspace = 3,
         .flags = RECORD_CREATES,
         .seen = saw,
         .key = name,
         .args = {name, value, record_int(&no_deadline)},
         .args_count = 3},
        {.op = RECORD_ZSET_SET,
         .partition = 7,
         .seen = saw,
         .key = value,
         .args = {name, real},
         .args_count = 2},
        {.op = RECORD_KEY_EXPIRE,
         .partition = 255,
         .flags = RECORD_DEADLINE,
         .deadline_from = UINT64_C(104) << STAMP_REPLICA_BITS | self,
         .deadline_ms = deadline_ms,
         .key = name,
         .args = {record_int(&deadline_ms)},
         .args_count = 1}};
    struct log_epochs *epochs = aligned_alloc(64, (sizeof *epochs + 63) & ~(size_t)63);
    struct log_lane lane = {0};
    struct frame_sorter sorter = {0};
    struct reply out;
    assert_non_null(epochs);
    memset(epochs, 0, sizeof *epochs);
    for (size_t i = 0; i < ARRAY_LEN(records); i++) {
        records[i].flags |= RECORD_STAMPED | RECORD_SEEN;
        records[i].stamp = (100 + i) << STAMP_REPLICA_BITS | self;
        frame_tell(epochs, &lane, &records[i]);
    }
    reply_init(&out, 2);
    const struct frame_head head = {.number = 1, .time = 99, .low = 98, .epoch = 4, .asks = true};
    assert_true(frame_write(&out, &head, &lane.open, &sorter));
    for (size_t i = 0; getenv("RECORD") && i < reply_len(&out); i++)
        printf("0x%02x, ", (uint8_t)out.begin[i]);
    assert_int_equal(reply_len(&out), sizeof recorded);
    assert_memory_equal(out.begin, recorded, sizeof recorded);
    reply_free(&out);
    frame_sorter_free(&sorter);
    log_chunks_free(epochs, &lane.open);
    log_epochs_free(epochs);
    free(epochs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_round_trip), cmocka_unit_test(test_sums),
                                       cmocka_unit_test(test_damaged), cmocka_unit_test(test_recorded)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
