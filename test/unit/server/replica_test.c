/* replica: a node on virtual time follows a master that this test plays. The link ends behind each single
 * byte, and each single allocation fails: the node is always in a state in which the master was, asks for
 * what comes behind that, and has everything in the end. Real masters:
 * test/blackbox/migration/replica_test.py. */
#include "test/unit/support/script_node.h"

#define ID     "abababababababababababababababababababab"
#define MARK   "mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm"
#define MASTER 1 /* among the clients */

DOOR(struct io_conn *, io_connect, (struct io * io, const char *host, uint16_t port, void *user, int *error),
     (io, host, port, user, error))
DOOR(struct io_file *, io_file_open, (struct io * io, const char *path, int flags, void *user),
     (io, path, flags, user))
DOOR_VOID(io_file_write,
          (struct io_file * f, const struct io_slice *slices, int count, uint64_t at, void *user),
          (f, slices, count, at, user))
DOOR_VOID(io_file_read, (struct io_file * f, void *buf, size_t len, uint64_t at, void *user),
          (f, buf, len, at, user))
DOOR_VOID(io_file_unlink, (struct io * io, const char *path, void *user), (io, path, user))
DOOR_VOID(io_file_close, (struct io_file * f, void *user), (f, user))

/* a = 0 and b = 0, as strings. */
#define SNAPSHOT "REDIS0009\xfe\0\0\1a\0010\0\1b\0010\xff\0\0\0\0\0\0\0\0"
static const struct slice copies[] = {SLICE("+FULLRESYNC " ID " 0\r\n\n$30\r\n" SNAPSHOT),
                                      SLICE("+FULLRESYNC " ID " 0\r\n$EOF:" MARK "\r\n" SNAPSHOT MARK)};

#define INCR(key) "*2\r\n$4\r\nINCR\r\n$1\r\n" key "\r\n"
static const struct {
    const char *unit, *state; /* MGET a b old, afterwards */
} stream[] = {
    {"", "['0' '0' nil]"},
    {INCR("a"), "['1' '0' nil]"},
    {"*1\r\n$5\r\nMULTI\r\n" INCR("a") INCR("b") "*1\r\n$4\r\nEXEC\r\n", "['2' '1' nil]"},
    {"*1\r\n$4\r\nPING\r\n", "['2' '1' nil]"},
    {"*6\r\n$6\r\nMSETEX\r\n$1\r\n2\r\n$1\r\na\r\n$1\r\n7\r\n$1\r\nb\r\n$1\r\n8\r\n", "['7' '8' nil]"},
    {INCR("b"), "['7' '9' nil]"},
    {"*5\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n3\r\n$4\r\nIFEQ\r\n$1\r\n7\r\n", "['3' '9' nil]"},
    {"*1\r\n$5\r\nMULTI\r\n*2\r\n$5\r\nDELEX\r\n$1\r\nb\r\n" INCR("b") "*1\r\n$4\r\nEXEC\r\n",
     "['3' '1' nil]"},
};

static struct script_node node;
static struct io *listening;

static char *ask(const char *command)
{
    uint64_t after = starve.after; /* what clients ask is tested elsewhere */
    starve.after = 0;
    script_node_say(&node, 0, strdup(command), strlen(command));
    char *got = script_node_hear(&node, 0, SCRIPT_HEAR_US, NULL);
    starve.after = after;
    return got;
}

static void expect(const char *command, const char *want)
{
    char *got = ask(command);
    assert_string_equal(got, want);
    free(got);
}

static bool has_call(struct io_completion *accepted)
{
    return io_sim_ready(listening) && io_wait(listening, INT64_MAX, accepted, 1) == 1;
}

/* Takes the next link, and answers up to PSYNC. Its question, malloc'ed; NULL: the node has hung up. */
static char *greet(void)
{
    struct script_client *c = &node.clients[MASTER];
    struct io_completion accepted;
    int error = 0;
    for (int64_t until_us = io_sim_now_us(node.world) + SCRIPT_HEAR_US; !has_call(&accepted);)
        assert_true(script_node_turn(&node, until_us));
    if (!c->io) c->io = io_create(node.world, &error);
    c->conn = io_attach(c->io, accepted.socket, c);
    c->connected = true;
    for (;;) {
        char *said = script_node_hear(&node, MASTER, SCRIPT_HEAR_US, NULL);
        if (strstr(said, "PSYNC")) return said;
        bool is_closed = strcmp(said, "closed") == 0;
        assert_string_not_equal(said, "...");
        free(said);
        if (is_closed) return NULL;
        script_node_say(&node, MASTER, strdup("+OK\r\n"), 5);
    }
}

/* At most so many bytes of `first` and of the stream from this unit on; then it hangs up. */
static size_t send_and_leave(struct slice first, size_t unit, size_t most)
{
    char *bytes = malloc(1024);
    size_t len = first.len;
    memcpy(bytes, first.ptr, len);
    for (; unit < ARRAY_LEN(stream); unit++) len += (size_t)sprintf(bytes + len, "%s", stream[unit].unit);
    script_node_say(&node, MASTER, bytes, len < most ? len : most);
    script_node_wait(&node, 500000);
    script_node_close(&node, MASTER);
    script_node_wait(&node, 100000);
    return len;
}

static void begin(bool has_keys)
{
    expect("FLUSHALL\r\n", "+OK");
    if (has_keys) expect("SET old 1\r\n", "+OK");
    expect("REPLICAOF 127.0.0.1 7000\r\n", "+OK");
}

static void let_go(void)
{
    expect("REPLICAOF NO ONE\r\n", "+OK");
    script_node_wait(&node, 100000);
    for (struct io_completion late; has_call(&late);) io_discard(listening, late.socket);
}

static void end(void)
{
    expect("MGET a b old\r\n", stream[ARRAY_LEN(stream) - 1].state);
    let_go();
}

static void cut_everywhere(struct slice copy, bool has_keys)
{
    for (size_t cut = 1, len = SIZE_MAX; cut < len; cut++) {
        size_t unit = 0, offset = 0;
        char want[128] = "['PSYNC' '?' '-1']";
        begin(has_keys);
        free(greet());
        len = send_and_leave(copy, 0, cut);
        while (unit < ARRAY_LEN(stream) && copy.len + offset + strlen(stream[unit].unit) <= cut)
            offset += strlen(stream[unit++].unit);
        expect("MGET a b old\r\n", unit       ? stream[unit - 1].state
                                   : has_keys ? "[nil nil '1']"
                                              : "[nil nil nil]");
        if (unit) sprintf(want, "['PSYNC' '" ID "' '%zu']", offset + 1);
        char *asked = greet();
        assert_string_equal(asked, want);
        free(asked);
        send_and_leave(unit ? SLICE("+CONTINUE\r\n") : copy, unit, SIZE_MAX);
        end();
    }
}

static void starve_everywhere(struct slice copy, bool has_keys)
{
    for (uint64_t nth = 1, failed = UINT64_MAX; failed != starve.failed; nth++) {
        failed = starve.failed;
        begin(has_keys);
        starve.after = nth;
        char *asked = greet();
        if (asked) send_and_leave(copy, 0, SIZE_MAX);
        starve.after = 0;
        free(asked);
        script_node_close(&node, MASTER);
        char *state = ask("MGET a b old\r\n");
        bool was = strcmp(state, "[nil nil nil]") == 0 || (has_keys && strcmp(state, "[nil nil '1']") == 0);
        for (size_t i = 0; i < ARRAY_LEN(stream); i++) was |= strcmp(state, stream[i].state) == 0;
        if (!was) fail_msg("allocation %llu leaves %s", (unsigned long long)nth, state);
        free(state);
        let_go();
        expect("REPLICAOF 127.0.0.1 7000\r\n", "+OK");
        free(greet());
        send_and_leave(copy, 0, SIZE_MAX);
        end();
    }
}

/* Whatever becomes of the copy, what a client has been promised after the switch stays. */
static void switch_everywhere(struct slice copy, bool has_keys)
{
    for (int64_t after_us = 0; after_us < 20000; after_us += 1 + after_us / 20) {
        static const char said[] = "REPLICAOF NO ONE\r\nSET mine 1\r\n";
        begin(has_keys);
        free(greet());
        script_node_say(&node, MASTER, memcpy(malloc(copy.len), copy.ptr, copy.len), copy.len);
        script_node_wait(&node, after_us);
        expect(said, "+OK");
        char *answer = script_node_hear(&node, 0, SCRIPT_HEAR_US, NULL);
        script_node_close(&node, MASTER);
        script_node_wait(&node, 500000);
        expect("GET mine\r\n", answer[0] == '+' ? "'1'" : "nil");
        free(answer);
        let_go();
    }
}

/* How many ACKs come within so much virtual time. */
static int count_acks(int64_t within_us)
{
    int count = 0;
    for (int64_t until_us = io_sim_now_us(node.world) + within_us; io_sim_now_us(node.world) < until_us;) {
        char *said = script_node_hear(&node, MASTER, until_us - io_sim_now_us(node.world), NULL);
        bool is_ack = strstr(said, "'ACK'");
        free(said);
        if (!is_ack) break;
        count++;
    }
    return count;
}

/* After a diskless snapshot Redis ignores ACKs until its child process has exited, and sends no command
 * before it has accepted one. So another ACK has to follow soon, but not for ever. */
static void acknowledge_until_commands_come(struct slice copy, bool has_keys)
{
    bool is_diskless = memmem(copy.ptr, copy.len, "$EOF:", 5);
    begin(has_keys);
    free(greet());
    script_node_say(&node, MASTER, memcpy(malloc(copy.len), copy.ptr, copy.len), copy.len);
    assert_in_range(count_acks(200000), 1, is_diskless ? 30 : 1);
    assert_in_range(count_acks(100000), is_diskless ? 1 : 0, is_diskless ? 4 : 0);
    script_node_say(&node, MASTER, strdup(INCR("a")), strlen(INCR("a")));
    count_acks(100000); /* one may be on its way */
    expect("MGET a b old\r\n", stream[1].state);
    assert_in_range(count_acks(2000000), 1, 2);
    script_node_close(&node, MASTER);
    let_go();
}

static void in_all_ways(void (*run)(struct slice copy, bool has_keys))
{
    for (int i = 0; i < 4; i++) {
        char *words[] = {"--shards", i % 3 ? "3" : "1"};
        struct io_listener *listener;
        int error = 0;
        script_node_create(&node);
        script_node_start(&node, words, 2, NULL);
        listening = io_create(node.world, &error);
        assert_int_equal(io_listen_tcp(listening, "*", 7000, 16, NULL, &listener), 0);
        run(copies[i % 2], i / 2);
        io_unlisten(listener);
        io_destroy(listening);
        script_node_stop(&node);
        script_node_destroy(&node);
    }
}

static void the_link_ends_behind_each_byte(void **state)
{
    in_all_ways(cut_everywhere);
}

static void the_switch_comes_at_any_time(void **state)
{
    in_all_ways(switch_everywhere);
}

static void the_first_write_is_not_held_back(void **state)
{
    in_all_ways(acknowledge_until_commands_come);
}

static void each_allocation_fails(void **state)
{
    in_all_ways(starve_everywhere);
    assert_true(starve.failed > 40);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_link_ends_behind_each_byte), cmocka_unit_test(the_switch_comes_at_any_time),
        cmocka_unit_test(the_first_write_is_not_held_back), cmocka_unit_test(each_allocation_fails)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
