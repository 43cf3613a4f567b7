/* A member whose partition is full. A key that it cannot keep whole is evicted: its state stays consistent,
 * it deletes nothing on the node that has room, and with memory again it gets all that the other has. */
#include "test/unit/support/store_node.h"

static size_t slab_bytes;
#undef SLAB_BYTES
#define SLAB_BYTES slab_bytes /* of the nodes that crdt_world.h starts */

#include "crdt_show.h"

#define ROOMY_BYTES (64U << 20)
#define FULL_BYTES  (48U << 10)

static struct line line;
static unsigned keys_lost;

static void show_both(struct node *one, struct node *other, struct buffer texts[2])
{
    struct buffer names = {0};
    size_t count = list_keys(one, other, &names);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        for (int side = 0; side < 2; side++) {
            size_t before = buffer_len(&texts[side]);
            show_key(side ? other : one, name->db, name->bytes, SHOW_GROUPS, &texts[side]);
            if (buffer_len(&texts[side]) > before) text_add(&texts[side], " in %s\n", name->bytes);
        }
    }
    buffer_free(&names);
}

static void fill_up(uint64_t seed)
{
    struct node *full = &world.nodes[0], *roomy = &world.nodes[1];
    struct buffer texts[2] = {0};
    const bool full_writes = seed % 2;
    slab_bytes = ROOMY_BYTES;
    world_begin("a full partition", seed, 2, 0);
    slab_bytes = FULL_BYTES;
    node_start(full);
    slab_bytes = ROOMY_BYTES;
    world.splits_batches = true;
    struct node *witness = world_start_node(2, false, START_MS);
    struct generator generator = {
        .prng = &world.prng, .now_ms = START_MS, .keys = 2, .many = 60, .value_max = 3000, .streams = true};
    for (int step = 0; step < 150; step++) {
        random_line(&generator, &line, true);
        run_noted(full_writes && draw(2) ? full : roomy, &line, line_text(&line));
        if (draw(3) == 0) deliver_all();
        if (draw(30) == 0) repair(full, roomy);
    }
    deliver_all();
    keys_lost += (unsigned)repair(full, roomy);
    repair(witness, roomy);
    restart(full, NULL);
    repair_all();
    show_both(full_writes ? roomy : witness, full, texts);
    expect(strcmp(text_of(&texts[0]), text_of(&texts[1])) == 0, "A shows\n%s, not\n%s", text_of(&texts[1]),
           text_of(&texts[0]));
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
    world_end();
}

static void test_a_full_member_harms_nobody_and_recovers(void **state)
{
    play_seeds(fill_up, 60);
    assert_true(keys_lost > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {world_test(test_a_full_member_harms_nobody_and_recovers)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
