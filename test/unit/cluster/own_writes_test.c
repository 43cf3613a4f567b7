/* A connection reads its own writes, also if another node begins to serve their partition. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "cluster/forward/internal.h"

enum { SELF = 1, HOLDER = 2, NEWCOMER = 3, PARTITION = 7, OTHER_PARTITION = 8 };

static struct cluster cluster;
static struct bitmap256 written;
static struct placement_map map;
static struct session session;
static struct forward_stream stream;
static struct forward_window window;
static struct forward_client client;
static struct forward_shard own = {.cluster = &cluster, .map = &map, .self = SELF};

/* The client has written on this node, which no longer serves the partition, and waits for its holder. */
static int set_up(void **unused)
{
    map = (struct placement_map){0};
    map.partitions[PARTITION].serving = forward_bit(HOLDER);
    bitmap_add(&written, PARTITION);
    session = (struct session){.written = written};
    stream = (struct forward_stream){.awaited_nodes = forward_bit(HOLDER)};
    window = (struct forward_window){.partitions = written, .streams[SELF] = &stream};
    client = (struct forward_client){
        .session = &session, .window = &window, .writers[PARTITION] = SELF, .kept_writers = written};
    return 0;
}

static void end_wait(const char *reply)
{
    const struct slice replies[ORIGIN_NODES] = {[SELF] = {reply, strlen(reply)}};
    writes_end_settling(&own, &client, forward_bit(SELF), replies);
}

/* Would a command on that node have to wait for the client's writes first? */
static bool waits_before(unsigned node)
{
    const struct forward_plan plan = {.partitions = written};
    map.partitions[PARTITION].nearest = (uint8_t)node;
    const struct bitmap256 unsettled = writes_unsettled(&own, &client, &plan);
    return bitmap_has(&unsettled, PARTITION);
}

static void it_may_use_any_holder_once_all_have_its_writes(void **unused)
{
    end_wait(":1\r\n");
    assert_false(waits_before(HOLDER));
    assert_int_equal(plan_holder(&own, &client, PARTITION), HOLDER);
}

static void it_stays_with_its_writer_if_the_wait_fails(void **unused)
{
    map.served = written;
    end_wait(":0\r\n");
    assert_false(waits_before(HOLDER));
    assert_int_equal(plan_holder(&own, &client, PARTITION), SELF);
}

static void it_waits_again_if_a_holder_has_joined_during_the_wait(void **unused)
{
    map.partitions[PARTITION].serving |= forward_bit(NEWCOMER);
    end_wait(":1\r\n");
    assert_true(waits_before(NEWCOMER));
}

static void it_waits_again_if_a_holder_joins_after_the_wait(void **unused)
{
    struct bitmap256 changed = {0};
    end_wait(":1\r\n");
    bitmap_add(&changed, OTHER_PARTITION);
    writes_recall(&own, &client, &changed);
    assert_false(waits_before(HOLDER));
    assert_int_equal(client.writers[OTHER_PARTITION], 0);
    map.partitions[PARTITION].serving |= forward_bit(NEWCOMER);
    writes_recall(&own, &client, &written);
    assert_true(waits_before(NEWCOMER));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(it_may_use_any_holder_once_all_have_its_writes, set_up),
        cmocka_unit_test_setup(it_stays_with_its_writer_if_the_wait_fails, set_up),
        cmocka_unit_test_setup(it_waits_again_if_a_holder_has_joined_during_the_wait, set_up),
        cmocka_unit_test_setup(it_waits_again_if_a_holder_joins_after_the_wait, set_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
