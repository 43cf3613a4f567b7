/* Fibers: they keep what they had, in any order, are thrown away in the middle, and use their
 * stacks again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "io/fiber.h"

#define FIBERS      40
#define STACK_BYTES (256 * 1024)

struct walk {
    struct fiber *fiber;
    uint64_t seed, sum;
    double product;
    int steps;
};

static uint64_t next(uint64_t *seed)
{
    *seed = *seed * 6364136223846793005u + 1442695040888963407u;
    return *seed >> 33;
}

/* Deep and shallow, with more values than there are registers; `at` is where it stands still, if anywhere. */
static void wander(struct walk *walk, int depth)
{
    uint64_t local[8];
    char text[64];
    for (int i = 0; i < 8; i++) local[i] = next(&walk->seed);
    double factor = 1 + (double)(local[0] % 100) / 1000;
    int written = snprintf(text, sizeof text, "%.6f", factor);
    if (depth > 0) wander(walk, depth - 1);
    if (walk->fiber) fiber_stop(walk->fiber);
    for (int i = 0; i < 8; i++) walk->sum = walk->sum * 31 + local[i];
    walk->product *= factor;
    walk->sum += (uint64_t)written + (uint64_t)text[4];
    walk->steps++;
}

static void walk_run(void *argument)
{
    struct walk *walk = argument;
    for (int i = 0; i < 10; i++) wander(walk, (int)(next(&walk->seed) % 12));
}

static struct walk walk_of(int i)
{
    return (struct walk){.seed = (uint64_t)i + 1, .product = 1};
}

/* Each comes to what it would have come to alone. */
static void test_interleaved(void **state)
{
    (void)state;
    struct fibers *fibers = fibers_create(STACK_BYTES);
    struct walk walks[FIBERS];
    uint64_t seed = 42;
    int left = FIBERS;
    for (int i = 0; i < FIBERS; i++) {
        walks[i] = walk_of(i);
        walks[i].fiber = fiber_begin(fibers, walk_run, &walks[i]);
        assert_non_null(walks[i].fiber);
    }
    while (left) {
        struct walk *walk = &walks[next(&seed) % FIBERS];
        if (!walk->fiber || !fiber_go_on(walk->fiber)) continue;
        walk->fiber = NULL;
        left--;
    }
    for (int i = 0; i < FIBERS; i++) {
        struct walk alone = walk_of(i);
        walk_run(&alone);
        assert_int_equal(walks[i].steps, alone.steps);
        assert_true(walks[i].sum == alone.sum && walks[i].product == alone.product);
    }
    assert_int_equal(fibers_stacks(fibers), FIBERS);
    fibers_destroy(fibers);
}

/* One after the other, or dropped at any place: one stack is enough, and the next one finds it in order. */
static void test_dropped(void **state)
{
    (void)state;
    struct fibers *fibers = fibers_create(STACK_BYTES);
    struct walk alone = walk_of(7);
    walk_run(&alone);
    for (int stops = 0; stops < 60; stops++) {
        struct walk walk = walk_of(7);
        walk.fiber = fiber_begin(fibers, walk_run, &walk);
        bool ended = false;
        for (int i = 0; i < stops && !ended; i++) ended = fiber_go_on(walk.fiber);
        if (!ended) fiber_drop(walk.fiber);
        if (ended) assert_true(walk.sum == alone.sum);
    }
    assert_int_equal(fibers_stacks(fibers), 1);
    fiber_begin(fibers, walk_run, &alone); /* goes with the others */
    fibers_destroy(fibers);
}

static void nested_run(void *argument)
{
    struct walk *walk = argument;
    struct fibers *fibers = fibers_create(STACK_BYTES);
    struct walk inner = walk_of(3);
    inner.fiber = fiber_begin(fibers, walk_run, &inner);
    while (!fiber_go_on(inner.fiber)) fiber_stop(walk->fiber);
    walk->sum = inner.sum;
    fibers_destroy(fibers);
}

/* A fiber may be the caller of others. */
static void test_nested(void **state)
{
    (void)state;
    struct fibers *fibers = fibers_create(STACK_BYTES);
    struct walk walk = {0}, alone = walk_of(3);
    walk.fiber = fiber_begin(fibers, nested_run, &walk);
    int stops = 0;
    while (!fiber_go_on(walk.fiber)) stops++;
    walk_run(&alone);
    assert_true(walk.sum == alone.sum);
    assert_int_equal(stops, alone.steps);
    fibers_destroy(fibers);
}

static int fall(volatile char *above, int depth)
{
    volatile char room[1000];
    room[0] = above[0];
    return depth ? fall(room, depth - 1) + room[0] : room[0];
}

static void fall_run(void *argument)
{
    char zero = 0;
    *(int *)argument = fall(&zero, 100000);
}

/* Whoever needs more than there is comes to a page that nobody may touch. */
static void test_overflow(void **state)
{
    (void)state;
    pid_t child = fork();
    if (child == 0) {
        int result;
        struct fibers *fibers = fibers_create(STACK_BYTES);
        fiber_go_on(fiber_begin(fibers, fall_run, &result));
        _exit(0);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(!WIFEXITED(status) || WEXITSTATUS(status) != 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_interleaved), cmocka_unit_test(test_dropped),
                                       cmocka_unit_test(test_nested), cmocka_unit_test(test_overflow)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
