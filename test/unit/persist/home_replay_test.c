/* A WAL that ends anywhere in a copy or patch of the home keys yields a whole state: the old or the new one
 * (persist/wal/home_replay.h). */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "io/world.h"
#include "persist/wal/home_entry.h"
#include "record/block.h"
#include "persist/wal/home_replay.h"

#define LIMIT_BYTES (64U << 20)

static const struct slab_memory memory = {
    io_memory_reserve, io_memory_unreserve, io_memory_decommit, io_memory_is_back, NULL, NULL};

/* A record of the WAL. It sets a key with a name of one letter, if there is one. Index 0 is no mark. */
struct step {
    enum dotted_op op;
    const char *key;
    uint64_t index;
};

static void write_body(const struct step *step, struct buffer *body)
{
    const int64_t no_ttl = ITEM_NO_DEADLINE;
    const struct home_mark mark = {.group = 1, .term = 65, .index = step->index, .voters = 2};
    if (step->op == DOTTED_HOME_ENTRY)
        home_entry_write_head(body, &(struct home_entry){.mark = step->index ? mark : (struct home_mark){0}});
    const struct record record = {.sequence = 1,
                                  .key = {step->key, 1},
                                  .args = {SLICE("value"), record_int(&no_ttl)},
                                  .partition = HOME_PARTITION,
                                  .op = RECORD_STRING_SET,
                                  .args_count = 2};
    if (step->key && buffer_room(body, record_size_max(&record)))
        body->at += record_encode(&record, (uint8_t *)body->at);
}

static void describe(struct home_store *store, struct store_env *env, char *text, size_t size)
{
    char keys[8] = "";
    size_t count = 0;
    for (const char *name = "abcdef"; *name; name++) {
        const struct slice letter = {name, 1};
        struct entry entry;
        if (entry_find(&entry, home_store_open(store, partition_of_key(letter), env),
                       &(struct key){.name = letter, .hash = key_hash(env, letter)}))
            keys[count++] = *name;
    }
    snprintf(text, size, "%s at %d%s", keys, (int)store->mark.index, store->has_torn_switch ? ", torn" : "");
}

static struct home_end find_end(const struct step *steps, size_t count)
{
    struct home_end end = {0};
    struct home_scan scan = {.end = &end};
    for (size_t i = 0; i < count; i++) {
        struct buffer body = {0};
        uint8_t bytes[200];
        write_body(&steps[i], &body);
        const struct dotted_record record = {.sequence = i + 1,
                                             .body = buffer_contents(&body),
                                             .partition = HOME_PARTITION,
                                             .op = (uint8_t)steps[i].op};
        home_scan_records(&scan, (struct slice){(const char *)bytes, dotted_encode(&record, bytes)});
        buffer_free(&body);
    }
    end.is_known |= home_scan_needs_earlier(&scan);
    assert_true(end.is_known);
    return end;
}

/* Two readers share the partitions. They know the end from the step `learns_at` on, and must then keep no
 * record. */
static void replay_steps(const struct step *steps, size_t count, size_t learns_at, const char *wanted)
{
    struct config config;
    struct prng prng;
    config_init(&config);
    prng_seed(&prng, 1);
    struct store_env env = {.config = &config, .prng = &prng, .next_expiry_ms = INT64_MAX};
    struct home_store *store = home_store_create(1, &memory, LIMIT_BYTES, 0, PARTITION_COUNT);
    static struct partition ordinary[PARTITION_COUNT];
    struct partition *partitions[PARTITION_COUNT];
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        ordinary[p].env = &env;
        ordinary[p].sibling = &store->partitions[p];
        partitions[p] = &ordinary[p];
    }
    for (unsigned first = 0; first < PARTITION_COUNT; first += PARTITION_COUNT / 2) {
        const struct home_replay_place place = {
            .partitions = partitions, .first = first, .end = first + PARTITION_COUNT / 2};
        struct home_replay replay = {0};
        for (size_t i = 0; i < count; i++) {
            if (i == learns_at) replay.end = find_end(steps, count);
            struct buffer body = {0};
            write_body(&steps[i], &body);
            const struct dotted_record record = {.sequence = i + 1,
                                                 .body = buffer_contents(&body),
                                                 .partition = HOME_PARTITION,
                                                 .op = (uint8_t)steps[i].op};
            assert_int_equal(home_replay_apply(&replay, &place, &record), APPLY_DONE);
            assert_true(i < learns_at || !buffer_len(&replay.switched));
            buffer_free(&body);
        }
        home_replay_free(&replay);
    }
    char text[40];
    describe(store, &env, text, sizeof text);
    assert_string_equal(text, wanted);
    home_store_destroy(store);
    config_free(&config);
}

/* wanted[i] is the state of a WAL that ends with the step of that index. */
static void check(const struct step *steps, const char *const *wanted, size_t count)
{
    for (size_t i = 0; i < count; i++)
        for (size_t learns_at = 0; learns_at <= i + 1; learns_at++)
            replay_steps(steps, i + 1, learns_at, wanted[i]);
}

static void a_copy_counts_with_its_last_record(void **state)
{
    const struct step steps[] = {{DOTTED_HOME_ENTRY, "a", 1},   {DOTTED_HOME_CLEAR, NULL, 0},
                                 {DOTTED_HOME_RECORDS, "b", 0}, {DOTTED_HOME_RECORDS, "c", 0},
                                 {DOTTED_HOME_ENTRY, NULL, 7},  {DOTTED_HOME_ENTRY, "d", 8}};
    const char *const wanted[] = {"a at 1",       "a at 1, torn", "a at 1, torn",
                                  "a at 1, torn", "bc at 7",      "bcd at 8"};
    check(steps, wanted, ARRAY_LEN(steps));
}

static void a_patch_keeps_the_other_keys(void **state)
{
    const struct step steps[] = {{DOTTED_HOME_ENTRY, "a", 1},
                                 {DOTTED_HOME_ENTRY, NULL, 0},
                                 {DOTTED_HOME_RECORDS, "b", 0},
                                 {DOTTED_HOME_ENTRY, NULL, 7}};
    const char *const wanted[] = {"a at 1", "a at 1, torn", "a at 1, torn", "ab at 7"};
    check(steps, wanted, ARRAY_LEN(steps));
}

static void a_later_copy_replaces_a_torn_patch(void **state)
{
    const struct step steps[] = {{DOTTED_HOME_ENTRY, "a", 1},   {DOTTED_HOME_ENTRY, NULL, 0},
                                 {DOTTED_HOME_RECORDS, "b", 0}, {DOTTED_HOME_CLEAR, NULL, 0},
                                 {DOTTED_HOME_RECORDS, "c", 0}, {DOTTED_HOME_ENTRY, NULL, 1}};
    const char *const wanted[] = {"a at 1",       "a at 1, torn", "a at 1, torn",
                                  "a at 1, torn", "a at 1, torn", "c at 1"};
    check(steps, wanted, ARRAY_LEN(steps));
}

static void a_first_copy_is_not_held_back(void **state)
{
    const struct step steps[] = {{DOTTED_HOME_CLEAR, NULL, 0},
                                 {DOTTED_HOME_RECORDS, "a", 0},
                                 {DOTTED_HOME_CLEAR, NULL, 0},
                                 {DOTTED_HOME_RECORDS, "b", 0},
                                 {DOTTED_HOME_ENTRY, NULL, 7}};
    const char *const wanted[] = {" at 0", "a at 0", " at 0", "b at 0", "b at 7"};
    check(steps, wanted, ARRAY_LEN(steps));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_copy_counts_with_its_last_record),
        cmocka_unit_test(a_patch_keeps_the_other_keys),
        cmocka_unit_test(a_later_copy_replaces_a_torn_patch),
        cmocka_unit_test(a_first_copy_is_not_held_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
