/* The contract of shard/service.h and shard/sink.h. Three fake services, a, b and c, are registered after the
 * real ones on a node in virtual time. They write the calls they get into a trace. The sink of b
 * annotates. */
#include "test/unit/support/script_node.h"

#include "cluster/shard/peers.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "replication/primary/followers.h"
#include "replication/replica/replica.h"
#include "server/features.h"
#include "shard/backpressure.h"
#include "shard/migrate/migrate.h"
#include "shard/sink.h"
#include "shard/slice.h"
#include "shard/take.h"
#include "sim/io/sim_fault.h"

#define STAMP 7 /* b's annotation */

enum fake { A, B, C, FAKES };
enum traced { TRACE_LIFE, TRACE_LOOP, TRACE_TICKS, TRACE_SINKS };

struct fake_state {
    char name;
    int iterations;
    bool knocks;             /* at its shard, in `begin` */
    int buffered, set_aside; /* records of the running operation, and of the suspended one */
    const struct session_unit *suspended;
    const char *refusal, *write_error;
    int64_t due_us, longest_slice_us;
};

static const struct service fakes[FAKES];
static struct script_node sn;
static enum traced traced;
static char trace[4096];

static struct shard *shard_at(int index)
{
    return sn.node->shards[index];
}

static struct fake_state *state_of(const struct shard *shard, enum fake fake)
{
    return service_state(shard, &fakes[fake]);
}

static __attribute__((format(printf, 2, 3))) void note(enum traced kind, const char *format, ...)
{
    if (kind != traced) return;
    size_t len = strlen(trace);
    if (len) trace[len++] = ' ';
    va_list args;
    va_start(args, format);
    int added = vsnprintf(trace + len, sizeof trace - len, format, args);
    va_end(args);
    assert_true(len + (size_t)added + 1 < sizeof trace);
}

static void start_trace(enum traced kind)
{
    traced = kind;
    trace[0] = 0;
}

/* Macros, so that a failure names the line of the test. */
#define EXPECT_TRACE(expected) (assert_string_equal(trace, expected), start_trace(traced))
#define EXPECT(command, reply) assert_string_equal(ask(0, command), reply)

/* ---- the fakes ---- */

static bool sink_record(struct shard *shard, void *state, const struct record *record)
{
    struct fake_state *own = state;
    if (slice_equal(record->key, SLICE("ignored"))) return false;
    note(TRACE_SINKS, "%c:%.*s@%d", own->name, (int)record->key.len, record->key.ptr, (int)record->stamp);
    own->buffered++;
    return true;
}

static bool sink_annotate(struct shard *shard, void *state, struct record *record)
{
    bool is_dirty = sink_record(shard, state, record);
    record->stamp = STAMP;
    return is_dirty;
}

static void sink_commit(struct shard *shard, void *state)
{
    struct fake_state *own = state;
    note(TRACE_SINKS, "%c:commit(%d)", own->name, own->buffered);
    own->buffered = 0;
}

static void sink_suspend(struct shard *shard, void *state, struct session_unit *unit)
{
    struct fake_state *own = state;
    note(TRACE_SINKS, "%c:suspend", own->name);
    assert_null(own->suspended);
    own->suspended = unit;
    own->set_aside = own->buffered;
    own->buffered = 0;
}

static bool sink_resume(struct shard *shard, void *state, struct session_unit *unit)
{
    struct fake_state *own = state;
    if (own->suspended != unit) return false;
    note(TRACE_SINKS, "%c:resume", own->name);
    assert_int_equal(own->buffered, 0);
    own->suspended = NULL;
    own->buffered = own->set_aside;
    return true;
}

static const struct change_sink recording = {
    .record = sink_record, .commit = sink_commit, .suspend = sink_suspend, .resume = sink_resume};
static const struct change_sink annotating = {
    .annotate = sink_annotate, .commit = sink_commit, .suspend = sink_suspend, .resume = sink_resume};

static void fake_start(struct shard *shard, enum fake fake)
{
    struct fake_state *own = state_of(shard, fake);
    assert_int_equal(own->name, 0);
    assert_int_equal(own->due_us, 0);
    *own = (struct fake_state){.name = (char)('a' + fake), .due_us = INT64_MAX};
    note(TRACE_LIFE, "%c:start%d", own->name, shard_index(shard));
}

static void fake_background(struct shard *shard, enum fake fake)
{
    struct fake_state *own = state_of(shard, fake);
    const int64_t slice_us = shard_replication_slice_us(shard, 0);
    if (slice_us > own->longest_slice_us) own->longest_slice_us = slice_us;
    note(TRACE_LOOP, "%c:background", own->name);
}

static const char *fake_refuse(const struct shard *shard, enum fake fake, uint64_t flags)
{
    return flags & COMMAND_WRITE ? state_of(shard, fake)->refusal : NULL;
}

/* A hook is not told which service it belongs to, so each fake needs its own set. */
#define TRACED_HOOK(fake, hook, kind)                                                                        \
    static void hook##_##fake(struct shard *shard)                                                           \
    {                                                                                                        \
        note(kind, "%c:" #hook "%s", state_of(shard, fake)->name,                                            \
             atomic_load(&shard_node(shard)->units_are_void) ? "(void)" : "");                               \
    }

#define DEFINE_HOOKS(fake)                                                                                   \
    TRACED_HOOK(fake, stop, TRACE_LIFE)                                                                      \
    TRACED_HOOK(fake, configure, TRACE_LIFE)                                                                 \
    TRACED_HOOK(fake, before_commands, TRACE_LOOP)                                                           \
    TRACED_HOOK(fake, after_commands, TRACE_LOOP)                                                            \
    TRACED_HOOK(fake, before_replies, TRACE_LOOP)                                                            \
    static void background_##fake(struct shard *shard)                                                       \
    {                                                                                                        \
        fake_background(shard, fake);                                                                        \
    }                                                                                                        \
    TRACED_HOOK(fake, tick, TRACE_TICKS)                                                                     \
    TRACED_HOOK(fake, end, TRACE_LOOP)                                                                       \
    static void start_##fake(struct shard *shard)                                                            \
    {                                                                                                        \
        fake_start(shard, fake);                                                                             \
    }                                                                                                        \
    static void begin_##fake(struct shard *shard)                                                            \
    {                                                                                                        \
        if (state_of(shard, fake)->knocks) node_knock_at(shard_node(shard), shard_index(shard));             \
        state_of(shard, fake)->iterations++;                                                                 \
        note(TRACE_LOOP, "%c:begin", state_of(shard, fake)->name);                                           \
    }                                                                                                        \
    static int64_t due_us_##fake(const struct shard *shard)                                                  \
    {                                                                                                        \
        return state_of(shard, fake)->due_us;                                                                \
    }                                                                                                        \
    static const char *write_error_##fake(const struct shard *shard)                                         \
    {                                                                                                        \
        return state_of(shard, fake)->write_error;                                                           \
    }                                                                                                        \
    static const char *refuse_##fake(const struct shard *shard, const struct session *session,               \
                                     const struct command *command)                                          \
    {                                                                                                        \
        return fake_refuse(shard, fake, command->flags);                                                     \
    }                                                                                                        \
    static const char *refuse_flags_##fake(const struct shard *shard, uint64_t flags)                        \
    {                                                                                                        \
        return fake_refuse(shard, fake, flags);                                                              \
    }

#define HOOKS(fake)                                                                                          \
    .state_bytes = sizeof(struct fake_state), .start = start_##fake, .stop = stop_##fake,                    \
    .configure = configure_##fake, .due_us = due_us_##fake, .begin = begin_##fake,                           \
    .before_commands = before_commands_##fake, .after_commands = after_commands_##fake,                      \
    .before_replies = before_replies_##fake, .background = background_##fake, .tick = tick_##fake,           \
    .end = end_##fake, .write_error = write_error_##fake, .refuse = refuse_##fake,                           \
    .refuse_flags = refuse_flags_##fake

DEFINE_HOOKS(A)
DEFINE_HOOKS(B)
DEFINE_HOOKS(C)

static const struct service fakes[FAKES] = {
    {HOOKS(A), .sink = &recording},
    {HOOKS(B), .sink = &annotating},
    {HOOKS(C), .sink = &recording},
};

/* ---- the node ---- */

/* Replaces the list in server/features.c. CONFIG SET and INFO need the state of the real services, which stay
 * inactive here. */
const struct service *const server_features[] = {
    &load_service,    &replica_service, &persist_service, &peers_service, &followers_service,
    &migrate_service, &fakes[A],        &fakes[B],        &fakes[C],      NULL};

static void start_node_with(char *shards)
{
    start_trace(TRACE_LIFE);
    script_node_create(&sn);
    script_node_start(&sn, (char *[]){"--shards", shards}, 2, NULL);
}

static int one_shard(void **state)
{
    start_node_with("1");
    return 0;
}

static int two_shards(void **state)
{
    start_node_with("2");
    return 0;
}

static int stop_node(void **state)
{
    start_trace(TRACE_LIFE);
    if (sn.node) script_node_stop(&sn);
    script_node_destroy(&sn);
    return 0;
}

static void say(int client, const char *command)
{
    char *line = NULL;
    assert_true(asprintf(&line, "%s\r\n", command) > 0);
    script_node_say(&sn, client, line, strlen(line));
}

/* The text is valid until the next call. */
static const char *hear(int client, int64_t wait_us)
{
    static char text[256];
    char *reply = script_node_hear(&sn, client, wait_us, NULL);
    (void)snprintf(text, sizeof text, "%s", reply);
    free(reply);
    return text;
}

static const char *ask(int client, const char *command)
{
    say(client, command);
    return hear(client, SCRIPT_HEAR_US);
}

/* One iteration, outside of the node's schedule. Returns when the shard wants its next one. */
static int64_t iterate(struct shard *shard)
{
    assert_true(shard_get_up(shard, 0));
    int64_t until_us = shard_lie_down(shard, 100000);
    io_sim_sleep(shard_io(shard), until_us);
    return until_us;
}

static void set_sink(enum fake fake, bool is_open)
{
    for (int i = 0; shard_at(i); i++) sink_set_open(shard_at(i), &fakes[fake], is_open);
}

/* ---- the event loop ---- */

static void inactive_services_get_only_lifecycle_hooks(void **state)
{
    EXPECT_TRACE("a:start0 b:start0 c:start0");
    EXPECT("CONFIG SET timeout 100", "+OK");
    EXPECT_TRACE("a:configure b:configure c:configure");
    for (enum traced kind = TRACE_LOOP; kind <= TRACE_SINKS; kind++) {
        start_trace(kind);
        EXPECT("SET k v", "+OK");
        script_node_wait(&sn, 1100000);
        EXPECT_TRACE("");
    }
    start_trace(TRACE_LIFE);
    script_node_stop(&sn);
    EXPECT_TRACE("a:stop b:stop c:stop");
}

static void hooks_run_in_order(void **state)
{
    struct shard *shard = shard_at(0);
    service_set_active(shard, &fakes[C], true);
    service_set_active(shard, &fakes[A], true);
    start_trace(TRACE_LOOP);
    iterate(shard);
    EXPECT_TRACE("a:begin c:begin a:before_commands c:before_commands a:after_commands c:after_commands "
                 "a:before_replies c:before_replies c:background a:background a:end c:end");
    service_set_active(shard, &fakes[A], false);
    iterate(shard);
    EXPECT_TRACE("c:begin c:before_commands c:after_commands c:before_replies c:background c:end");
    service_set_active(shard, &fakes[B], true);
    start_trace(TRACE_TICKS);
    while (!trace[0]) assert_true(script_node_turn(&sn, io_sim_now_us(sn.world) + 2000000));
    EXPECT_TRACE("b:tick c:tick");
}

/* A command is timed by reading the clock a few times, and each reading here takes `cost_us`. */
static int64_t slice_after_command(int64_t cost_us)
{
    struct shard *shard = shard_at(0);
    state_of(shard, A)->longest_slice_us = 0;
    io_sim_look_cost(shard_io(shard), cost_us);
    EXPECT("SET k v", "+OK");
    return state_of(shard, A)->longest_slice_us;
}

static void replication_gets_as_much_time_as_slow_commands(void **state)
{
    service_set_active(shard_at(0), &fakes[A], true);
    assert_int_equal(slice_after_command(0), 500);
    assert_in_range(slice_after_command(2000), 2000, 10000);
    assert_int_equal(slice_after_command(60000), 50000);
    assert_int_equal(slice_after_command(0), 500);
    const int64_t blocked_since_us = shard_monotonic_us(shard_at(0)) - 7000;
    assert_int_equal(shard_replication_slice_us(shard_at(0), blocked_since_us), 7000);
}

static void the_earliest_active_deadline_ends_the_sleep(void **state)
{
    struct shard *shard = shard_at(0);
    script_node_wait(&sn, 10000);
    service_set_active(shard, &fakes[A], true);
    service_set_active(shard, &fakes[C], true);
    iterate(shard);
    int64_t now_us = shard_monotonic_us(shard);
    state_of(shard, A)->due_us = now_us + 300;
    state_of(shard, B)->due_us = now_us + 100;
    state_of(shard, C)->due_us = now_us + 200;
    assert_int_equal(shard_lie_down(shard, 100000), now_us + 200);
    state_of(shard, A)->due_us = SERVICE_AT_ONCE;
    assert_int_equal(shard_lie_down(shard, 100000), now_us);
    state_of(shard, A)->due_us = state_of(shard, C)->due_us = INT64_MAX;
}

static void a_knock_after_a_service_has_looked_causes_another_iteration(void **state)
{
    struct shard *shard = shard_at(0);
    script_node_wait(&sn, 10000);
    service_set_active(shard, &fakes[A], true);
    state_of(shard, A)->knocks = true;
    iterate(shard);
    state_of(shard, A)->knocks = false;
    assert_int_equal(shard_lie_down(shard, 100000), shard_monotonic_us(shard));
    iterate(shard);
    assert_true(shard_lie_down(shard, 100000) > shard_monotonic_us(shard));
}

static void activation_everywhere_reaches_later_shards(void **state)
{
    service_set_active(shard_at(0), &fakes[A], true);
    service_activate_everywhere(sn.node, &fakes[B]);
    iterate(shard_at(1));
    assert_int_equal(state_of(shard_at(1), B)->iterations, 1);
    start_trace(TRACE_LIFE);
    EXPECT("CONFIG SET shards 3", "+OK");
    script_node_wait(&sn, 200000);
    assert_non_null(strstr(trace, "a:start2 b:start2 c:start2"));
    for (int i = 0; i < 3; i++) {
        assert_int_equal(state_of(shard_at(i), A)->iterations > 0, i == 0);
        assert_true(state_of(shard_at(i), B)->iterations > 0);
        assert_int_equal(state_of(shard_at(i), C)->iterations, 0);
    }
}

/* ---- sinks ---- */

static void records_pass_open_sinks_from_last_to_first(void **state)
{
    start_trace(TRACE_SINKS);
    set_sink(A, true);
    EXPECT("SET k v", "+OK");
    EXPECT_TRACE("a:k@0 a:commit(1)");
    set_sink(C, true);
    EXPECT("SET k v", "+OK");
    EXPECT_TRACE("c:k@0 a:k@0 a:commit(1) c:commit(1)");
    set_sink(B, true);
    EXPECT("SET k v", "+OK");
    EXPECT_TRACE("c:k@0 b:k@0 a:k@7 b:commit(1) a:commit(1) c:commit(1)");
    set_sink(A, false);
    set_sink(C, false);
    EXPECT("SET k v", "+OK");
    EXPECT_TRACE("b:k@0 b:commit(1)");
    set_sink(B, false);
    assert_null(shard_env(shard_at(0))->record_sink);
    set_sink(C, true);
    EXPECT("SET k v", "+OK");
    EXPECT_TRACE("c:k@0 c:commit(1)");
}

static void clean_sinks_are_not_committed(void **state)
{
    start_trace(TRACE_SINKS);
    for (enum fake fake = A; fake < FAKES; fake++) {
        set_sink(fake, true);
        EXPECT("SET ignored v", "+OK");
        EXPECT("GET ignored", "'v'");
        EXPECT_TRACE("");
    }
}

static void an_atomic_operation_has_one_commit(void **state)
{
    start_trace(TRACE_SINKS);
    set_sink(A, true);
    EXPECT("SET x 1\r\nSET y 2", "+OK");
    assert_string_equal(hear(0, SCRIPT_HEAR_US), "+OK");
    EXPECT_TRACE("a:x@0 a:commit(1) a:y@0 a:commit(1)");
    EXPECT("MSET x 1 y 2", "+OK");
    EXPECT_TRACE("a:x@0 a:y@0 a:commit(2)");
    EXPECT("MULTI", "+OK");
    EXPECT("SET x 1", "+QUEUED");
    EXPECT("SET y 2", "+QUEUED");
    EXPECT("EXEC", "[+OK +OK]");
    EXPECT_TRACE("a:x@0 a:y@0 a:commit(2)");
    EXPECT("EVAL \"redis.call('set','x',1) redis.call('set','y',2)\" 0", "nil");
    EXPECT_TRACE("a:x@0 a:y@0 a:commit(2)");
    say(1, "BLPOP list 0");
    assert_string_equal(hear(1, SCRIPT_QUIET_US), "...");
    EXPECT("RPUSH list 1 2", "2"); /* a record for each element, and one for the blocked client's pop */
    assert_string_equal(hear(1, SCRIPT_HEAR_US), "['list' '1']");
    EXPECT_TRACE("a:list@0 a:list@0 a:list@0 a:commit(3)");
}

/* Runs an EXEC until it waits for the other shard, which has to answer its CONFIG SET. It is suspended twice:
 * while its own shard answers, and then for the wait. */
static void suspend_exec(void)
{
    EXPECT("MULTI", "+OK");
    EXPECT("SET x 1", "+QUEUED");
    EXPECT("CONFIG SET timeout 100", "+QUEUED");
    EXPECT("SET y 2", "+QUEUED");
    start_trace(TRACE_SINKS);
    say(0, "EXEC");
    while (!trace[0]) assert_true(script_node_turn(&sn, io_sim_now_us(sn.world) + SCRIPT_HEAR_US));
}

static void a_suspended_exec_is_committed_whole(void **state)
{
    set_sink(A, true);
    set_sink(C, true);
    suspend_exec();
    EXPECT_TRACE("c:x@0 a:x@0 a:suspend c:suspend a:resume c:resume a:suspend c:suspend");
    for (int i = 0; i < 2; i++) assert_false(sink_is_dirty(shard_at(i), &fakes[A]));
    assert_string_equal(hear(0, SCRIPT_HEAR_US), "[+OK +OK +OK]");
    EXPECT_TRACE("a:resume c:resume c:y@0 a:y@0 a:commit(2) c:commit(2)");
}

static void sinks_may_close_and_open_during_a_suspension(void **state)
{
    set_sink(A, true);
    suspend_exec();
    EXPECT_TRACE("a:x@0 a:suspend a:resume a:suspend");
    set_sink(A, false);
    set_sink(C, true);
    assert_string_equal(hear(0, SCRIPT_HEAR_US), "[+OK +OK +OK]");
    EXPECT_TRACE("a:resume c:y@0 a:commit(1) c:commit(1)");
}

static void a_suspended_script_is_committed_whole(void **state)
{
    start_trace(TRACE_SINKS);
    set_sink(A, true);
    EXPECT("EVAL \"redis.call('set','x',1) redis.call('info') redis.call('set','y',2)\" 0", "nil");
    EXPECT_TRACE("a:x@0 a:suspend a:resume a:suspend a:resume a:y@0 a:commit(2)");
}

static void a_stop_abandons_an_unfinished_script(void **state)
{
    set_sink(A, true);
    set_sink(B, true);
    start_trace(TRACE_LIFE);
    say(0, "EVAL \"redis.call('set','x',1) while true do redis.call('info') end\" 0");
    while (!state_of(shard_at(0), A)->suspended && !state_of(shard_at(1), A)->suspended)
        assert_true(script_node_turn(&sn, io_sim_now_us(sn.world) + SCRIPT_HEAR_US));
    node_stop(sn.node, 0);
    script_node_stop(&sn);
    EXPECT_TRACE("a:stop(void) b:stop(void) c:stop(void) a:stop(void) b:stop(void) c:stop(void)");
}

/* ---- locks ---- */

static uint64_t count_stored_keys(void)
{
    uint64_t count = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        count += partition_count_hint(sn.node->partitions[p], false);
    return count;
}

static void pinned_keys_expire_at_release_although_the_clock_went_back(void **state)
{
    EXPECT("SET k v PX 50", "+OK");
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        assert_true(take_try(shard_at(0), sn.node->partitions[p]));
        take_pin(shard_at(0), sn.node->partitions[p], false);
    }
    script_node_wait(&sn, 2000000);
    assert_int_equal(count_stored_keys(), 1);
    io_sim_clock_step(sn.world, -1000000);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) take_unpin(shard_at(0), sn.node->partitions[p]);
    script_node_wait(&sn, SCRIPT_QUIET_US);
    assert_int_equal(count_stored_keys(), 0);
}

/* ---- refusals ---- */

static void only_closed_gates_are_asked(void **state)
{
    struct shard *shard = shard_at(0);
    state_of(shard, A)->refusal = "GATE a";
    state_of(shard, C)->refusal = "GATE c";
    EXPECT("SET k v", "+OK");
    service_set_gate(shard, &fakes[B], true); /* lets everything pass */
    EXPECT("SET k v", "+OK");
    service_set_gate(shard, &fakes[C], true);
    EXPECT("SET k w", "-GATE c");
    EXPECT("EVAL \"return redis.pcall('set','k','w')\" 0", "-GATE c");
    service_set_gate(shard, &fakes[A], true);
    EXPECT("SET k w", "-GATE a");
    EXPECT("EVAL \"return redis.pcall('set','k','w')\" 0", "-GATE a");
    EXPECT("GET k", "'v'");
    service_set_gate(shard, &fakes[A], false);
    service_set_gate(shard, &fakes[C], false);
    EXPECT("SET k w", "+OK");
}

static void the_first_write_error_wins(void **state)
{
    struct shard *shard = shard_at(0);
    state_of(shard, C)->write_error = "BROKEN c";
    EXPECT("SET k v", "+OK"); /* not reviewed yet */
    service_review_writes(shard);
    EXPECT("SET k w", "-BROKEN c");
    state_of(shard, A)->write_error = "BROKEN a";
    service_review_writes(shard);
    EXPECT("SET k w", "-BROKEN a");
    EXPECT("GET k", "'v'");
    state_of(shard, A)->write_error = NULL;
    service_review_writes(shard);
    EXPECT("SET k w", "-BROKEN c");
    state_of(shard, C)->write_error = NULL;
    service_review_writes(shard);
    EXPECT("SET k w", "+OK");
}

static void writes_wait_until_all_queues_have_room(void **state)
{
    struct shard *shard = shard_at(0);
    backpressure_set(shard, QUEUE_WAL, QUEUE_STOPS_ALL);
    backpressure_raise(shard, QUEUE_WAL);
    backpressure_raise(shard, QUEUE_FRAMES);
    say(1, "SET k v");
    assert_string_equal(hear(1, SCRIPT_QUIET_US), "...");
    assert_true(backpressure_has_waiters(shard) && backpressure_stops_replication(shard));
    EXPECT("GET k", "nil");
    backpressure_set(shard, QUEUE_WAL, QUEUE_HAS_ROOM);
    assert_false(backpressure_stops_replication(shard));
    assert_string_equal(hear(1, SCRIPT_QUIET_US), "...");
    backpressure_set(shard, QUEUE_FRAMES, QUEUE_HAS_ROOM);
    assert_string_equal(hear(1, SCRIPT_HEAR_US), "+OK");
}

/* ---- reports ---- */

static void report_three(const struct shard *shard, void *out)
{
    memset(out, 'x', 3);
}

static void report_five(const struct shard *shard, void *out)
{
    memset(out, 'z', 5);
}

/* On a node of its own, because the real services fill a report. */
static void each_service_reads_its_own_part_of_a_report(void **state)
{
    static const struct service first = {.report_bytes = 3, .report = report_three};
    static const struct service silent = {.report_bytes = 2};
    static const struct service last = {.report_bytes = 5, .report = report_five};
    static const struct service *const services[] = {&first, &silent, &last, NULL};
    static const char *const expected[] = {"xxx...", "\0\0....", "zzzzz."};
    struct node *node =
        node_create(&sn.node->host, services, &sn.config, sn.node->memory, PARTITION_BYTES, 1);
    assert_non_null(node);
    assert_true(node_add_rings(node, 0));
    struct shard *shard = node->shards[0] = shard_create(node, 0, shard_io(shard_at(0)), &sn.config);
    assert_non_null(shard);
    struct service_reports reports;
    memset(&reports, 0xff, sizeof reports);
    service_reports_take(shard, &reports);
    for (int i = 0; services[i]; i++) {
        char part[] = "......";
        service_reports_read(node, &reports, services[i], part);
        assert_memory_equal(part, expected[i], sizeof part);
    }
    shard_destroy(shard);
    node_destroy(node);
}

#define TEST(test, setup) cmocka_unit_test_setup_teardown(test, setup, stop_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(inactive_services_get_only_lifecycle_hooks, one_shard),
        TEST(hooks_run_in_order, one_shard),
        TEST(replication_gets_as_much_time_as_slow_commands, one_shard),
        TEST(the_earliest_active_deadline_ends_the_sleep, one_shard),
        TEST(a_knock_after_a_service_has_looked_causes_another_iteration, one_shard),
        TEST(activation_everywhere_reaches_later_shards, two_shards),
        TEST(records_pass_open_sinks_from_last_to_first, one_shard),
        TEST(clean_sinks_are_not_committed, one_shard),
        TEST(an_atomic_operation_has_one_commit, one_shard),
        TEST(an_atomic_operation_has_one_commit, two_shards),
        TEST(a_suspended_exec_is_committed_whole, two_shards),
        TEST(sinks_may_close_and_open_during_a_suspension, two_shards),
        TEST(a_suspended_script_is_committed_whole, two_shards),
        TEST(a_stop_abandons_an_unfinished_script, two_shards),
        TEST(pinned_keys_expire_at_release_although_the_clock_went_back, two_shards),
        TEST(only_closed_gates_are_asked, one_shard),
        TEST(the_first_write_error_wins, one_shard),
        TEST(writes_wait_until_all_queues_have_room, one_shard),
        TEST(each_service_reads_its_own_part_of_a_report, one_shard),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
