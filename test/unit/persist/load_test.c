/* load: a node on virtual time loads snapshots, on one shard and on several: meanwhile it answers, and says
 * so; afterwards all is there. A file that is damaged, or ends too early, stops it with a sentence. */
#include "test/unit/support/script_node.h"

#include "store/rdb/rdb_file.h"

#define KEYS 200000

static struct script_node node;

/* "key:N" holds N, or is expired if `deadline` (of every fifth) has passed. */
static char *make_snapshot(int64_t deadline_ms, size_t *len)
{
    struct rdb_file_writer writer;
    rdb_file_write_begin(&writer, RDB_FILE_VERSION, false);
    for (int i = 0; i < KEYS; i++) {
        char name[32], value[64];
        int name_len = sprintf(name, "key:%d", i),
            value_len = sprintf(value, "value %d ..........................", i);
        struct slice key = {name, (size_t)name_len};
        rdb_file_write_head(&writer, (uint64_t)(i % 2), i % 5 ? RDB_NO_DEADLINE : deadline_ms);
        rdb_write_type(&writer.out, RDB_STRING, &key);
        rdb_write_string(&writer.out, value, (size_t)value_len);
    }
    rdb_file_write_end(&writer);
    *len = rdb_writer_len(&writer.out);
    return writer.out.begin;
}

static void put(const char *path, const char *bytes, size_t len)
{
    int error = 0;
    struct io *io = io_create(node.world, &error);
    assert_int_equal(io_file_store_atomic(io, path, bytes, len), 0);
    io_destroy(io);
}

static void expect(int client, const char *command, const char *want)
{
    script_node_say(&node, client, strdup(command), strlen(command));
    char *got = script_node_hear(&node, client, SCRIPT_HEAR_US, NULL);
    assert_string_equal(got, want);
    free(got);
}

static bool hears(int client, const char *command, const char *part)
{
    script_node_say(&node, client, strdup(command), strlen(command));
    char *got = script_node_hear(&node, client, SCRIPT_HEAR_US, NULL);
    bool has = strstr(got, part);
    free(got);
    return has;
}

static void loads(char *shards, bool import)
{
    size_t len;
    char *words[] = {"--shards", shards, "--import", "/else.rdb"};
    script_node_create(&node);
    char *bytes = make_snapshot(1, &len);
    put(import ? "/else.rdb" : "dump.rdb", bytes, len);
    free(bytes);
    script_node_start(&node, words, import ? 4 : 2, NULL);
    expect(0, "GET key:1\r\n", "-LOADING Redis is loading the dataset in memory");
    expect(0, "PING\r\n", "-LOADING Redis is loading the dataset in memory");
    expect(0, "MULTI\r\n", "+OK");
    expect(0, "GET key:1\r\n", "-LOADING Redis is loading the dataset in memory");
    expect(0, "EXEC\r\n", "-EXECABORT Transaction discarded because of previous errors.");
    expect(0, "CONFIG SET shards 3\r\n", "-LOADING Redis is loading the dataset in memory");
    assert_true(hears(0, "INFO persistence\r\n", "loading:1"));
    for (int tries = 0; hears(0, "INFO persistence\r\n", "loading:1"); tries++) {
        assert_true(tries < 1000);
        script_node_wait(&node, 10000);
    }
    expect(0, "DBSIZE\r\n", "80000");
    expect(0, "GET key:2\r\n", "'value 2 ..........................'");
    expect(0, "GET key:10\r\n", "nil");
    expect(0, "SELECT 1\r\n", "+OK");
    expect(0, "GET key:199999\r\n", "'value 199999 ..........................'");
    assert_true(hears(0, "INFO persistence\r\n", "rdb_last_load_keys_expired:40000"));
    assert_true(hears(0, "INFO persistence\r\n", "rdb_changes_since_last_save:0"));
    assert_non_null(strstr(node.log, "Done loading RDB, keys loaded: 160000, keys expired: 40000."));
    script_node_stop(&node);
    script_node_destroy(&node);
}

/* A file as before Redis 7: a snapshot, and behind it commands, one of them longer than several pieces. */
static void loads_commands(char *shards)
{
    static const char before[] = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n#TS:1700000000\r\n"
                                 "*5\r\n$3\r\nSET\r\n$4\r\nkept\r\n$1\r\n1\r\n$4\r\nPXAT\r\n$1\r\n5\r\n"
                                 "*2\r\n$7\r\nPERSIST\r\n$4\r\nkept\r\n"
                                 "*5\r\n$3\r\nSET\r\n$4\r\ndead\r\n$1\r\n1\r\n$4\r\nPXAT\r\n$1\r\n5\r\n"
                                 "*1\r\n$5\r\nMULTI\r\n"
                                 "*3\r\n$3\r\nSET\r\n$4\r\nlong\r\n$1000000\r\n",
                      after[] =
                          "\r\n*3\r\n$6\r\nRENAME\r\n$5\r\nkey:2\r\n$5\r\nkey:4\r\n*1\r\n$4\r\nEXEC\r\n",
                      torn[] = "*1\r\n$5\r\nMULTI\r\n*2\r\n$3\r\nDEL\r\n$4\r\nkept\r\n";
    size_t len, at;
    char *words[] = {"--shards", shards, "--import", "/old.aof"}, *bytes = make_snapshot(1, &len);
    bytes = realloc(bytes, len + 1000000 + sizeof before + sizeof after + sizeof torn);
    memcpy(bytes + len, before, at = sizeof before - 1);
    memset(bytes + len + at, 'x', 1000000);
    at += len + 1000000;
    memcpy(bytes + at, after, sizeof after - 1);
    memcpy(bytes + at + sizeof after - 1, torn, sizeof torn - 1);
    script_node_create(&node);
    put("/old.aof", bytes, at + sizeof after + sizeof torn - 2);
    free(bytes);
    script_node_start(&node, words, 4, NULL);
    for (int tries = 0; hears(0, "INFO persistence\r\n", "loading:1"); tries++) {
        assert_true(tries < 1000);
        script_node_wait(&node, 10000);
    }
    expect(0, "MGET kept dead key:2 key:4\r\n", "['1' nil nil 'value 2 ..........................']");
    expect(0, "STRLEN long\r\n", "1000000");
    expect(0, "DBSIZE\r\n", "80001");
    assert_non_null(strstr(node.log, "in the middle of a transaction, which was skipped"));
    script_node_stop(&node);
    script_node_destroy(&node);
}

static void commands(void **state)
{
    loads_commands("1");
    loads_commands("4");
}

static void one_shard(void **state)
{
    loads("1", false);
}

static void several_shards(void **state)
{
    loads("5", true);
}

/* The node stops by itself, with status 1. */
static void stops(const char *bytes, size_t len, const char *why)
{
    char *words[] = {"--shards", "3"};
    script_node_create(&node);
    put("dump.rdb", bytes, len);
    script_node_start(&node, words, 2, NULL);
    bool any = true;
    for (int64_t until_us = io_sim_now_us(node.world) + 20 * SCRIPT_HEAR_US; any;) {
        assert_true(script_node_turn(&node, until_us));
        any = false;
        for (int i = 0; i < SHARDS_MAX; i++) any |= node.running[i];
    }
    assert_int_equal(node.node->exit_status, 1);
    assert_non_null(strstr(node.log, why));
    struct io *first = shard_io(node.node->shards[0]);
    start_undo(node.node);
    io_destroy(first);
    config_free(&node.config);
    script_node_destroy(&node);
}

static void damaged(void **state)
{
    size_t len;
    char *bytes = make_snapshot(1, &len);
    stops(bytes, len - 500, "unexpected end of file");
    stops(bytes, 4, "unexpected end of file");
    stops("not a snapshot at all", 21, "Cannot load dump.rdb: at byte 0: not a Redis or Valkey RDB file");
    bytes[len - 100000]++;
    stops(bytes, len, "Cannot load dump.rdb: at byte ");
    free(bytes);
}

/* It is asked to end before it has loaded everything. */
static void stopped(void **state)
{
    size_t len;
    char *words[] = {"--shards", "2"}, *bytes = make_snapshot(1, &len);
    for (int turns = 0; turns < 60; turns += 3) {
        script_node_create(&node);
        put("dump.rdb", bytes, len);
        script_node_start(&node, words, 2, NULL);
        for (int i = 0; i < turns; i++) script_node_turn(&node, INT64_MAX);
        script_node_stop(&node);
        script_node_destroy(&node);
    }
    free(bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_shard), cmocka_unit_test(several_shards), cmocka_unit_test(commands),
        cmocka_unit_test(damaged),   cmocka_unit_test(stopped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
