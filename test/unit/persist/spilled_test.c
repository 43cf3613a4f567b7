/* An operation's chunks come back from their temporary file whole and in order, or not at all. */
#include "record/spilled.h"

#include "test/unit/support/scratch_disk.h"

#define CHUNKS     200U
#define LONG_CHUNK 120U /* it stays in memory */

static struct log_epochs epochs;

static size_t len_of(unsigned number)
{
    return number == LONG_CHUNK ? SPILL_BLOCK_BYTES + 1 : 1 + number * 997 % (2 * LOG_CHUNK_BYTES);
}

static uint8_t byte_of(unsigned number, size_t at)
{
    return (uint8_t)(number + at % 251);
}

static struct log_chunks make_operation(bool disk_keeps_up)
{
    struct log_chunks operation = {0};
    uint64_t bytes = 0;
    for (unsigned number = 0; number < CHUNKS; number++) {
        struct log_chunk *chunk = log_chunk_create(&epochs, len_of(number));
        log_chunks_add(&operation, chunk);
        for (; chunk->len < len_of(number); chunk->len++)
            chunk->records[chunk->len] = byte_of(number, chunk->len);
        bytes += chunk->len;
        spilled_add(&epochs, &operation, &(struct io){.ops = &ops}, "directory");
        if (disk_keeps_up) run_jobs(NULL);
    }
    assert_int_equal(log_chunks_bytes(&operation), bytes);
    return operation;
}

/* Returns how many chunks it could read, and frees all. */
static unsigned read_operation(struct log_chunks *operation)
{
    unsigned number = 0;
    for (; operation->first; number++) {
        enum spill_result result = SPILL_READY;
        while (operation->first->spilled && (result = spilled_load(&epochs, operation)) == SPILL_WAITS)
            run_jobs(NULL);
        if (result != SPILL_READY) break;
        struct log_chunk *chunk = operation->first;
        assert_int_equal(chunk->len, len_of(number));
        for (size_t at = 0; at < chunk->len; at++) assert_true(chunk->records[at] == byte_of(number, at));
        operation->first = chunk->next;
        log_chunk_free(&epochs, chunk);
    }
    log_chunks_free(&epochs, operation);
    run_jobs(NULL);
    log_epochs_free(&epochs);
    assert_false(disk.is_open);
    assert_int_equal(epochs.bytes, 0);
    return number;
}

static void test_the_records_leave_memory_and_return(void **state)
{
    struct log_chunks operation = make_operation(true);
    assert_true(epochs.bytes < (int64_t)len_of(LONG_CHUNK) + (1 << 20));
    assert_int_equal(read_operation(&operation), CHUNKS);
}

static void test_a_disk_that_hangs_loses_nothing(void **state)
{
    struct log_chunks operation = make_operation(false);
    assert_true(epochs.bytes > (int64_t)log_chunks_bytes(&operation));
    assert_int_equal(read_operation(&operation), CHUNKS);
}

static void test_a_full_disk_loses_nothing(void **state)
{
    disk.bytes.limit = 1 << 20;
    struct log_chunks operation = make_operation(true);
    assert_true(disk.bytes.failed);
    assert_int_equal(read_operation(&operation), CHUNKS);
}

static void test_a_damaged_file_is_noticed(void **state)
{
    struct log_chunks operation = make_operation(true);
    disk.bytes.begin[len_of(0) + len_of(1) + 5] ^= 1;
    assert_int_equal(read_operation(&operation), 2);
    operation = make_operation(true);
    disk.fails_reads = true;
    assert_int_equal(read_operation(&operation), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_records_leave_memory_and_return),
        cmocka_unit_test(test_a_disk_that_hangs_loses_nothing),
        cmocka_unit_test(test_a_full_disk_loses_nothing),
        cmocka_unit_test(test_a_damaged_file_is_noticed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
