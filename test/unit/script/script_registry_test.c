/* The registry of functions with what commands would refuse: clashing names, libraries that do not load. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>

#include "script/registry.h"

#define LIMIT_BYTES (4U << 20)

static int64_t clock_us(void *context)
{
    (void)context;
    return 0;
}

static struct script_registry begin(void)
{
    const struct script_host host = {.clock_us = clock_us};
    return (struct script_registry){.engine = script_engine_create_for_functions(&host, LIMIT_BYTES)};
}

static void end(struct script_registry *registry)
{
    script_registry_clear(registry);
    assert_int_equal(script_registry_bytes(registry), 0);
    script_engine_destroy(registry->engine);
}

static struct script_library *add(struct script_registry *registry, const char *name, const char *body,
                                  enum script_load_result wanted)
{
    char code[300];
    struct script_function *functions = NULL;
    struct reply error;
    const struct slice text = {code, (size_t)snprintf(code, sizeof code, "#!lua name=%s\n%s", name, body)};
    reply_init(&error, 2);
    assert_int_equal(script_load_functions(registry->engine, text, false, &functions, &error), wanted);
    assert_int_equal(reply_len(&error) > 0, wanted == SCRIPT_LOAD_REFUSED);
    reply_free(&error);
    return script_registry_add(registry, (struct slice){name, strlen(name)}, functions);
}

static void the_first_name_wins_in_any_order(void **state)
{
    static const char *const names[] = {"a", "b", "c"};
    (void)state;
    for (size_t first = 0; first < 3; first++) {
        struct script_registry registry = begin();
        for (size_t i = 0; i < 3; i++)
            add(&registry, names[(first + i) % 3], "redis.register_function('F', function() end)",
                SCRIPT_LOAD_OK);
        for (size_t i = 0; i < 3; i++) {
            struct script_library *winner = script_registry_function(&registry, SLICE("f"))->library;
            assert_true(slice_equal(winner->name, (struct slice){names[i], 1}));
            assert_int_equal(script_registry_clash(&registry, winner) != NULL, i < 2);
            script_registry_remove(&registry, winner);
        }
        assert_null(script_registry_function(&registry, SLICE("f")));
        end(&registry);
    }
}

static void a_library_that_is_too_large_is_at_fault(void **state)
{
    struct script_registry registry = begin();
    (void)state;
    add(&registry, "large",
        "redis.register_function('f', function() end) local s = 'x' while true do s = s .. s end",
        SCRIPT_LOAD_REFUSED);
    assert_null(script_registry_library(&registry, SLICE("large"))->functions);
    assert_null(script_registry_function(&registry, SLICE("f")));
    add(&registry, "small", "redis.register_function('f', function() end)", SCRIPT_LOAD_OK);
    assert_non_null(script_registry_function(&registry, SLICE("f")));
    end(&registry);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_name_wins_in_any_order),
        cmocka_unit_test(a_library_that_is_too_large_is_at_fault),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
