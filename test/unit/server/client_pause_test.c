/* CLIENT PAUSE on virtual time: whatever was paused before, and also within one transaction, each command is
 * answered when a naive model says. */
#include "test/unit/support/script_node.h"

#include "base/check.h"
#include "base/prng.h"

#define STEPS    1500
#define LATE_US  5000 /* for the way there and back */
#define PAUSE_MS 200

static const char *const reads[] = {"PING", "GET a", "DBSIZE", "EXISTS b", "STRLEN a"},
                         *const writes[] = {"SET a 1", "DEL none", "PUBLISH c x", "PFCOUNT h", "SPOP none"};

struct test {
    struct script_node node;
    struct prng prng;
    int64_t until_us;
    bool all; /* not only writes */
};

static bool draw(struct test *test)
{
    return prng_below(&test->prng, 2);
}

/* Adds a pause, or the end of all, to a transaction. */
static int draw_pause(struct test *test, char *out, size_t size, int64_t now_us)
{
    if (prng_below(&test->prng, 6) == 0) {
        test->until_us = 0;
        return snprintf(out, size, "CLIENT UNPAUSE\r\n");
    }
    int64_t ms = (int64_t)prng_below(&test->prng, PAUSE_MS);
    bool all = draw(test);
    test->all = all || (test->all && test->until_us > now_us);
    if (now_us + ms * 1000 > test->until_us) test->until_us = now_us + ms * 1000;
    return snprintf(out, size, "CLIENT PAUSE %d%s\r\n", (int)ms, all ? draw(test) ? " ALL" : "" : " WRITE");
}

/* Client `index` says `text`, hears `replies`, and that when it should. */
static void expect_at(struct test *test, int index, const char *text, int replies, int64_t at_us)
{
    if (at_us < io_sim_now_us(test->node.world)) at_us = io_sim_now_us(test->node.world);
    script_node_say(&test->node, index, strdup(text), strlen(text));
    for (int i = 0; i < replies; i++) {
        char *heard = script_node_hear(&test->node, index, SCRIPT_HEAR_US, NULL);
        if (*heard == '-' || *heard == '.') fail_msg("%s: %s", text, heard);
        free(heard);
    }
    int64_t late_us = io_sim_now_us(test->node.world) - at_us;
    if (late_us < 0 || late_us > LATE_US) fail_msg("%s: answered %lld us late", text, (long long)late_us);
}

static void pause_in_transaction(struct test *test, int index)
{
    char text[512] = "MULTI\r\n";
    int64_t now_us = io_sim_now_us(test->node.world);
    int64_t runs_us = test->all && test->until_us > now_us ? test->until_us : now_us;
    int count = 1 + (int)prng_below(&test->prng, 3);
    size_t len = strlen(text);
    for (int i = 0; i < count; i++) len += (size_t)draw_pause(test, text + len, sizeof text - len, runs_us);
    snprintf(text + len, sizeof text - len, "EXEC\r\n");
    expect_at(test, index, text, count + 2, runs_us);
}

static void goes_on_in_time(void **state)
{
    static struct test test;
    char *words[] = {"--shards", "3"}, text[64];
    (void)state;
    prng_seed(&test.prng, 3);
    script_node_create(&test.node);
    script_node_start(&test.node, words, 2, NULL);
    for (int i = 0; i < STEPS; i++) {
        int index = (int)prng_below(&test.prng, 6);
        if (draw(&test)) script_node_wait(&test.node, (int64_t)prng_below(&test.prng, PAUSE_MS * 1000));
        bool transaction = draw(&test), is_write = draw(&test);
        if (prng_below(&test.prng, 3) == 0) {
            pause_in_transaction(&test, index);
            continue;
        }
        const char *command = (is_write ? writes : reads)[prng_below(&test.prng, ARRAY_LEN(reads))];
        snprintf(text, sizeof text, transaction ? "MULTI\r\n%s\r\nEXEC\r\n" : "%s\r\n", command);
        expect_at(&test, index, text, transaction ? 3 : 1, test.all || is_write ? test.until_us : 0);
    }
    script_node_stop(&test.node);
    script_node_destroy(&test.node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(goes_on_in_time)};
    return cmocka_run_group_tests_name("client pause", tests, NULL, NULL);
}
