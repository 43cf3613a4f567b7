/* MIGRATE on the simulated network, from database 0 of a node to its database 1: under racing writes, with
 * each allocation failing in turn, and in virtual time. */
#include "test/unit/support/script_node.h"

#include "base/prng.h"

enum { MOVER, WRITER, TARGET };

#define MIGRATE "MIGRATE 127.0.0.1 6379 \"\" 1 1000 REPLACE KEYS a b"

static struct script_node sn;

DOOR(struct io_conn *, io_connect,
     (struct io * io, const char *address, uint16_t port, void *user, int *error),
     (io, address, port, user, error))

static void say(int client, const char *command)
{
    char *line = NULL;
    const int len = asprintf(&line, "%s\r\n", command);
    assert_true(len > 0);
    script_node_say(&sn, client, line, (size_t)len);
}

/* The reply is valid until the next call. */
static const char *hear(int client)
{
    static char text[8192];
    char *reply = script_node_hear(&sn, client, SCRIPT_HEAR_US, NULL);
    snprintf(text, sizeof text, "%s", reply);
    free(reply);
    return text;
}

static const char *ask(int client, const char *command)
{
    say(client, command);
    return hear(client);
}

static void start(void)
{
    char *words[] = {"--shards", "3", "--save", ""};
    script_node_create(&sn);
    script_node_start(&sn, words, 4, NULL);
    assert_string_equal(ask(MOVER, "PING"), "+PONG");
    assert_string_equal(ask(WRITER, "PING"), "+PONG");
    assert_string_equal(ask(TARGET, "SELECT 1"), "+OK");
}

static void stop(void)
{
    script_node_wait(&sn, SCRIPT_QUIET_US);
    assert_non_null(strstr(ask(WRITER, "INFO clients"), "total_watched_keys:0"));
    script_node_stop(&sn);
    script_node_destroy(&sn);
}

static void a_racing_write_is_never_lost(void **state)
{
    (void)state;
    unsigned before = 0;
    unsigned during = 0;
    unsigned after = 0;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct prng prng;
        prng_seed(&prng, seed);
        start();
        for (int round = 0; round < 40; round++) {
            ask(WRITER, "FLUSHALL");
            ask(WRITER, "SADD a old");
            say(MOVER, MIGRATE);
            script_node_wait(&sn, (int64_t)(prng_next(&prng) % (UINT64_C(4) << round % 12)));
            assert_string_equal(ask(WRITER, "SADD a new"), "1");
            const bool is_moved = strcmp(hear(MOVER), "+OK") == 0;
            const bool has_new = strcmp(ask(TARGET, "SISMEMBER a new"), "1") == 0;
            assert_string_equal(ask(TARGET, "SISMEMBER a old"), "1");
            assert_string_equal(ask(WRITER, "SORT a ALPHA"), !is_moved ? "['new' 'old']"
                                                             : has_new ? "[]"
                                                                       : "['new']");
            before += has_new;
            during += !is_moved;
            after += is_moved && !has_new;
        }
        stop();
    }
    assert_true(before && during && after);
}

/* The failure may also hit the target's side, or close a client. */
static void no_key_is_lost_when_memory_runs_out(void **state)
{
    (void)state;
    uint64_t nth = 0;
    for (bool has_failed = true; has_failed;) {
        start();
        ask(WRITER, "SET a value");
        ask(WRITER, "XADD b 1-1 f v");
        starve.after = ++nth;
        const bool is_moved = strcmp(ask(MOVER, MIGRATE), "+OK") == 0;
        has_failed = starve.after == 0;
        starve.after = 0;
        assert_true(is_moved || has_failed);
        for (const char *const *look = (const char *const[]){"EXISTS a", "EXISTS b", NULL}; *look; look++) {
            const bool is_here = strcmp(ask(WRITER, *look), "1") == 0;
            assert_false(is_here && is_moved);
            if (!is_here) assert_string_equal(ask(TARGET, *look), "1");
        }
        stop();
    }
    assert_true(nth > 10);
}

static void a_slow_target_times_out_and_an_idle_link_closes(void **state)
{
    (void)state;
    start();
    ask(WRITER, "SET a value");
    assert_string_equal(ask(MOVER, "MIGRATE 127.0.0.1 6379 a 1 1000 COPY"), "+OK");
    script_node_wait(&sn, 9000000);
    assert_non_null(strstr(ask(WRITER, "INFO stats"), "migrate_cached_sockets:1"));
    script_node_wait(&sn, 2000000);
    assert_non_null(strstr(ask(WRITER, "INFO stats"), "migrate_cached_sockets:0"));

    struct io_listener *silent;
    assert_int_equal(io_listen_tcp(sn.clients[TARGET].io, "*", 7000, 8, NULL, &silent), 0);
    const int64_t began_us = io_sim_now_us(sn.world);
    assert_non_null(strstr(ask(MOVER, "MIGRATE 127.0.0.1 7000 a 1 300"), "-IOERR"));
    assert_in_range(io_sim_now_us(sn.world) - began_us, 300000, 350000);
    assert_string_equal(ask(WRITER, "GET a"), "'value'");
    io_unlisten(silent);
    stop();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_racing_write_is_never_lost),
        cmocka_unit_test(no_key_is_lost_when_memory_runs_out),
        cmocka_unit_test(a_slow_target_times_out_and_an_idle_link_closes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
