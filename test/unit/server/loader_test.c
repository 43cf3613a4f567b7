/* The steps of a load under all orders of requests and faults (load/machine.h), and its record. */
#include "load/machine.h"
#include "record/load_record.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#define WORLDS_MAX 4096

enum keys { OLD_KEYS, NO_KEYS, SOME_KEYS, NEW_KEYS };

struct state {
    enum load_phase phase;
    enum keys keys;
};

/* Until a step waits for them, the record and the keys reach the disk in any order. */
struct world {
    struct loader_machine machine;
    struct state memory, disk;
    int has_changed; /* since the last request to stage */
};

struct search {
    struct world worlds[WORLDS_MAX];
    size_t count;
    unsigned steps;
};

static bool is_open(struct state state)
{
    return load_record_is_open(&(struct load_record){.phase = (uint8_t)state.phase});
}

static void assert_whole(struct state state)
{
    if (state.phase == LOAD_NONE) assert_int_equal(state.keys, OLD_KEYS);
    if (state.phase == LOAD_ENDED) assert_int_equal(state.keys, NEW_KEYS);
    if (state.phase == LOAD_ABORTED) assert_int_equal(state.keys, NO_KEYS);
}

static void reach(struct search *search, struct world world)
{
    assert_whole(world.memory);
    assert_whole(world.disk);
    for (size_t i = 0; i < search->count; i++)
        if (memcmp(&search->worlds[i], &world, sizeof world) == 0) return;
    assert_true(search->count < WORLDS_MAX);
    search->worlds[search->count++] = world;
    search->steps |= 1U << world.machine.step;
}

/* Does a part of the present step, or all of it. */
static struct world work(struct world world, bool completes)
{
    const enum loader_step step = world.machine.step;
    world.has_changed |= step >= LOADER_BEGINNING;
    if (step == LOADER_BEGINNING) world.memory.phase = LOAD_BEGUN;
    if (step == LOADER_FLUSHING) world.memory.keys = completes ? NO_KEYS : SOME_KEYS;
    if (step == LOADER_APPLYING) world.memory.keys = completes ? NEW_KEYS : SOME_KEYS;
    if (step == LOADER_FOLLOWING) world.memory.phase = LOAD_FOLLOWING;
    if (step == LOADER_ENDING)
        world.memory.phase = world.machine.goal == LOADER_TO_EMPTY ? LOAD_ABORTED : LOAD_ENDED;
    if (completes && step == LOADER_SYNCING) world.disk.keys = world.memory.keys;
    if (completes && (step == LOADER_BEGINNING || step == LOADER_ENDING))
        world.disk.phase = world.memory.phase;
    return world;
}

static void take(struct search *search, struct world world, enum loader_event event)
{
    const struct loader_machine before = world.machine;
    if (event == LOADER_ON_STEP_DONE) world = work(world, true);
    if (!loader_machine_take(&world.machine, event, is_open(world.memory))) {
        assert_memory_equal(&world.machine, &before, sizeof before);
        return;
    }
    const enum loader_step step = world.machine.step;
    if (step == LOADER_STAGING) world.has_changed = false;
    if (step == LOADER_FAILED) assert_false(world.has_changed);
    if (step == LOADER_IDLE && world.has_changed) assert_false(is_open(world.memory));
    if (step >= LOADER_CLOSING && before.step < LOADER_CLOSING) /* M3 */
        assert_true(event == LOADER_ON_START || (event == LOADER_ON_ABORT && is_open(world.memory)));
    reach(search, world);
}

static void no_order_of_events_exposes_a_part(void **state)
{
    static const enum loader_event events[] = {LOADER_ON_STAGE, LOADER_ON_STAGE_TO_FOLLOW, LOADER_ON_START,
                                               LOADER_ON_ABORT, LOADER_ON_STEP_DONE,       LOADER_ON_FAILURE};
    static struct search search;
    reach(&search, (struct world){0});
    for (size_t i = 0; i < search.count; i++) {
        const struct world world = search.worlds[i];
        struct world with_record = world;
        struct world with_keys = world;
        with_record.disk.phase = world.memory.phase;
        with_keys.disk.keys = world.memory.keys;
        reach(&search, with_record);
        reach(&search, with_keys);
        reach(&search, work(world, false));
        reach(&search, (struct world){.memory = world.disk, .disk = world.disk}); /* a crash or failover */
        for (size_t e = 0; e < sizeof events / sizeof *events; e++) take(&search, world, events[e]);
    }
    assert_int_equal(search.steps, (1U << LOADER_STEPS) - 1);
}

static void the_format_is_fixed(void **state)
{
    char stored[] = "\45\5\1\3\4\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0\11\0\0\0\0\0\0\0\0\1\0\0\0\0\0\0ab";
    const size_t len = sizeof stored - 1;
    uint8_t out[LOAD_RECORD_MAX];
    struct load_record record;
    assert_int_equal(load_record_decode(stored, len, &record), len);
    assert_true(record.phase == LOAD_BEGUN && record.node == 3 && record.revision == 4);
    assert_true(record.number == 2 && record.id == 9 && record.keys == 256 && record.detail_len == 2);
    assert_int_equal(load_record_encode(&record, out), len);
    assert_memory_equal(out, stored, len);
    for (size_t cut = 0; cut < len; cut++) assert_int_equal(load_record_decode(stored, cut, &record), 0);
    stored[2] = LOAD_PHASES;
    assert_int_equal(load_record_decode(stored, len, &record), 0);
}

static void only_a_later_load_at_home_overrides_an_open_record(void **state)
{
    const struct load_record earlier = {.number = 1, .phase = LOAD_ENDED};
    const struct load_record open = {.number = 2, .phase = LOAD_BEGUN};
    const struct load_record later = {.number = 3, .phase = LOAD_ENDED};
    assert_ptr_equal(load_record_choose(&open, &earlier), &open);
    assert_ptr_equal(load_record_choose(&later, &open), &open);
    assert_ptr_equal(load_record_choose(&open, &later), &later);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(no_order_of_events_exposes_a_part),
                                       cmocka_unit_test(the_format_is_fixed),
                                       cmocka_unit_test(only_a_later_load_at_home_overrides_an_open_record)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
