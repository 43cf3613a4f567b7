/* The pairing heap beside a plain array: pushes, removals anywhere, and the least key first. */
#include <stdarg.h>
#include <setjmp.h>
#include <stdbool.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/heap.h"
#include "base/prng.h"

#define NODES 200

static void random_operations(void **state)
{
    struct heap_node nodes[NODES], *heap = NULL;
    bool in[NODES] = {false};
    struct prng prng;
    prng_seed(&prng, 11);
    for (int step = 0; step < 200000; step++) {
        uint64_t i = prng_below(&prng, NODES);
        if (in[i])
            heap_remove(&heap, &nodes[i]);
        else
            heap_push(&heap, &nodes[i], (int64_t)prng_below(&prng, 50) - 25);
        in[i] = !in[i];
        if (step % 64 == 0)
            for (; heap && prng_below(&prng, 8); in[heap - nodes] = false, heap_remove(&heap, heap))
                for (int j = 0; j < NODES; j++) assert_false(in[j] && nodes[j].key < heap->key);
        int64_t least = INT64_MAX;
        for (int j = 0; j < NODES; j++)
            if (in[j] && nodes[j].key < least) least = nodes[j].key;
        assert_true(heap ? heap->key == least : least == INT64_MAX);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(random_operations)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
