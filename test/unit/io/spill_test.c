/* A spill returns what was appended, from memory and from its file, and frees what is released. */
#include "io/spill.h"

#include <stdlib.h>

#include "test/unit/support/scratch_disk.h"

#define PIECE_WORDS 2503U /* so that pieces straddle blocks */
#define PIECE_BYTES (PIECE_WORDS * sizeof(uint32_t))
#define PIECES      1000U

static bool write_out(struct spill *spill)
{
    spill_write_out(spill, &(struct io){.ops = &ops}, "directory");
    return !spill->error;
}

static void write_behind(struct spill *spill)
{
    spill_write_behind(spill, &(struct io){.ops = &ops}, "directory");
}

static void append_pieces(struct spill *spill, uint32_t first, uint32_t end)
{
    uint32_t words[PIECE_WORDS];
    for (uint32_t piece = first; piece < end; piece++) {
        for (uint32_t i = 0; i < PIECE_WORDS; i++) words[i] = piece * PIECE_WORDS + i;
        assert_true(spill_append(spill, words, sizeof words));
    }
}

static void read_and_release(struct spill *spill, uint32_t first, uint32_t end)
{
    uint32_t words[PIECE_WORDS];
    for (uint32_t piece = first; piece < end; piece++) {
        assert_true(spill_read(spill, piece * PIECE_BYTES, words, sizeof words));
        for (uint32_t i = 0; i < PIECE_WORDS; i++) assert_int_equal(words[i], piece * PIECE_WORDS + i);
        spill_release(spill, piece * PIECE_BYTES, sizeof words);
    }
}

static enum spill_check check(struct spill *spill)
{
    enum spill_check result;
    while ((result = spill_check_some(spill)) == SPILL_UNCHECKED) continue;
    return result;
}

static void test_a_failed_write_loses_nothing_and_blocks_go_when_released(void **state)
{
    struct spill spill = {0};
    disk.bytes.limit = 100 * PIECE_BYTES + SPILL_BLOCK_BYTES;
    append_pieces(&spill, 0, 100);
    assert_true(write_out(&spill));
    assert_int_equal(spill.memory_bytes, 0);
    append_pieces(&spill, 100, PIECES);
    assert_false(write_out(&spill)); /* after its first block */
    assert_int_equal(spill.memory_bytes, (PIECES - 100) * PIECE_BYTES);
    assert_int_equal(check(&spill), SPILL_INTACT);
    read_and_release(&spill, 600, PIECES);
    assert_int_equal(spill.memory_bytes, 2 * SPILL_BLOCK_BYTES);
    read_and_release(&spill, 0, 600);
    assert_int_equal(spill.memory_bytes, 0);
    spill_free(&spill);
    assert_false(disk.is_open);
}

static void test_a_damaged_file_is_noticed(void **state)
{
    for (int is_unreadable = 0; is_unreadable < 2; is_unreadable++) {
        struct spill spill = {0};
        append_pieces(&spill, 0, 20);
        assert_true(write_out(&spill));
        disk.fails_reads = is_unreadable;
        if (!is_unreadable) disk.bytes.at[-1] ^= 1;
        assert_int_equal(check(&spill), SPILL_DAMAGED);
        spill_free(&spill);
    }
}

static void test_only_the_helper_waits_for_the_disk(void **state)
{
    struct spill spill = {.await = run_jobs};
    struct slice bytes;
    append_pieces(&spill, 0, 100);
    write_behind(&spill);
    assert_false(spill_is_behind(&spill));
    append_pieces(&spill, 100, PIECES);
    write_behind(&spill);
    assert_true(spill_is_behind(&spill));
    assert_int_equal(buffer_len(&disk.bytes), 0);
    run_jobs(NULL);
    write_behind(&spill);
    assert_int_equal(spill.memory_bytes, (PIECES - 100) * PIECE_BYTES);
    assert_int_equal(spill_peek(&spill, 0, &bytes), SPILL_WAITS);
    assert_int_equal(spill_peek(&spill, 100 * PIECE_BYTES, &bytes), SPILL_READY);
    read_and_release(&spill, 100, PIECES); /* while they are being written */
    assert_int_equal(check(&spill), SPILL_INTACT);
    read_and_release(&spill, 0, 100);
    spill_free(&spill);
    assert_true(disk.is_open);
    run_jobs(NULL);
    assert_false(disk.is_open);
}

static void test_a_write_outlives_its_spill(void **state)
{
    struct spill spill = {0};
    append_pieces(&spill, 0, PIECES);
    write_behind(&spill);
    spill_free(&spill);
    disk.jobs[0]->run(disk.jobs[0]);
    uint32_t last;
    memcpy(&last, disk.bytes.at - sizeof last, sizeof last);
    assert_int_equal(last, PIECES * PIECE_WORDS - 1);
    disk.jobs[1]->run(disk.jobs[1]);
    assert_false(disk.is_open);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_failed_write_loses_nothing_and_blocks_go_when_released),
        cmocka_unit_test(test_a_damaged_file_is_noticed),
        cmocka_unit_test(test_only_the_helper_waits_for_the_disk),
        cmocka_unit_test(test_a_write_outlives_its_spill),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
