/* chain: random additions and removals beside a plain array; equal hashes are told apart by the caller. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/chain.h"
#include "base/check.h"
#include "base/prng.h"

#define THINGS 300
#define STEPS  20000

struct thing {
    int name;
    struct chain_node node;
    bool is_in;
};

static struct thing *find(const struct chain *chain, int name, uint64_t hash)
{
    struct chain_node *node = chain_find(chain, hash);
    while (node && OWNER_OF(node, struct thing, node)->name != name) node = chain_find_next(node);
    return node ? OWNER_OF(node, struct thing, node) : NULL;
}

static uint32_t walk(const struct chain *chain)
{
    uint32_t seen = 0;
    for (struct chain_node *node = chain_walk(chain, NULL); node; node = chain_walk(chain, node)) {
        assert_true(OWNER_OF(node, struct thing, node)->is_in);
        seen++;
    }
    return seen;
}

static void like_an_array(void **state)
{
    struct thing things[THINGS];
    struct chain chain = {0};
    struct prng prng;
    prng_seed(&prng, 7);
    /* Hashes that differ above the bucket's bits only, and some that do not differ at all. */
    for (int i = 0; i < THINGS; i++)
        things[i] = (struct thing){.name = i, .node.hash = (uint64_t)(i % 100) << 32 | (uint64_t)(i % 7)};
    for (int step = 0; step < STEPS; step++) {
        struct thing *thing = &things[prng_below(&prng, THINGS)];
        struct thing *found = find(&chain, thing->name, thing->node.hash);
        assert_ptr_equal(found, thing->is_in ? thing : NULL);
        if (found) {
            chain_remove(&chain, &thing->node);
        } else {
            assert_true(chain_reserve(&chain));
            chain_add(&chain, &thing->node);
        }
        thing->is_in = !found;
        if (step % 100 == 0) assert_int_equal(walk(&chain), chain.count);
    }
    for (struct chain_node *node = chain_walk(&chain, NULL), *next; node; node = next) {
        next = chain_walk(&chain, node);
        chain_remove(&chain, node);
    }
    assert_null(chain.buckets);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(like_an_array)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
