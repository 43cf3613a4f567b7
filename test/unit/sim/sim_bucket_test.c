/* The rules of bucket.h, for a folder over every backend and for the simulated object store; then both under
 * their faults, with two writers who want the same names. */
#include "test/unit/support/io_suite.h"

#include "base/prng.h"
#include "bucket/bucket.h"
#include "sim/io/sim_fault.h"
#include "sim/s3/server.h"

#define SECOND_US INT64_C(1000000)
#define WRITERS   2

static enum suite_backend backend;

struct site {
    struct suite *s;
    struct io_world *store_node;
    struct object_store *store; /* NULL: a folder */
    struct bucket *buckets[WRITERS];
    char folder[64], url[128];
    int ended; /* requests */
};

static void site_open(struct site *t)
{
    static char *const fixed[] = {"AWS_ACCESS_KEY_ID=KEY", "AWS_SECRET_ACCESS_KEY=secret", NULL};
    static char *const renewed[] = {"AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:9000/credentials",
                                    NULL};
    char error[BUCKET_ERROR_MAX];
    for (int i = 0; i < WRITERS; i++) {
        bool expire = t->store && object_store_config(t->store)->keys_life_us;
        t->buckets[i] =
            bucket_open(t->s->ios[i], &(struct bucket_settings){t->url, expire ? renewed : fixed, 0}, error);
        if (!t->buckets[i]) fail_msg("%s", error);
    }
}

static struct site *folder_site(enum suite_backend on, uint64_t seed)
{
    struct site *t = calloc(1, sizeof *t);
    t->s = suite_create_seeded(on, WRITERS, seed);
    strcpy(t->folder, t->s->simulated ? "/archive" : "/tmp/weft-bucket-XXXXXX");
    assert_true(t->s->simulated ? io_dir_make(t->s->ios[0], t->folder) == 0 : mkdtemp(t->folder) != NULL);
    snprintf(t->url, sizeof t->url, "file://%s/", t->folder);
    site_open(t);
    return t;
}

static struct site *s3_site(uint64_t seed, struct object_store_config config)
{
    struct site *t = calloc(1, sizeof *t);
    t->s = suite_create_seeded(SUITE_SIM, WRITERS, seed);
    config.bucket = "bucket";
    config.access_key = "KEY";
    config.port = 9000;
    t->store_node = io_sim_node(t->s->world, "store");
    t->store = object_store_create(t->store_node, &config);
    strcpy(t->url, "s3://bucket/p?endpoint=http://store:9000");
    site_open(t);
    return t;
}

/* A request that has ended gets its `user` back to NULL. */
static void site_turn(struct site *t)
{
    bool is_busy = t->store && io_sim_ready(object_store_io(t->store));
    if (is_busy) object_store_turn(t->store);
    for (int i = 0; i < WRITERS; i++) {
        struct io *io = t->s->ios[i];
        struct io_completion done[64];
        int64_t due_us = bucket_deadline_us(t->buckets[i]), soon_us = io_monotonic_us(io) + 50;
        if (t->s->simulated) io_sim_sleep(io, due_us);
        if (t->s->simulated && !io_sim_ready(io)) continue; /* so that a deadline that is too late shows */
        int count = io_wait(io, t->s->simulated || due_us < soon_us ? due_us : soon_us, done, 64);
        for (int k = 0; k < count; k++) assert_true(bucket_take(t->buckets[i], &done[k]));
        for (struct bucket_request *r; (r = bucket_next(t->buckets[i])) != NULL; t->ended++) r->user = NULL;
        is_busy = true;
    }
    if (t->s->simulated && !is_busy) io_sim_step(t->s->world, io_sim_now_us(t->s->world) + SECOND_US);
}

static void site_destroy(struct site *t)
{
    char command[128];
    for (int i = 0; i < WRITERS; i++) bucket_stop(t->buckets[i]);
    for (int i = 0; i < WRITERS; i++)
        while (!bucket_is_stopped(t->buckets[i])) site_turn(t);
    for (int i = 0; i < WRITERS; i++) bucket_close(t->buckets[i]);
    if (t->store) object_store_destroy(t->store);
    snprintf(command, sizeof command, "rm -r %s", t->folder);
    if (!t->s->simulated) assert_int_equal(system(command), 0);
    suite_destroy(t->s);
    free(t);
}

static void submit(struct site *t, int writer, struct bucket_request *r)
{
    r->user = t;
    bucket_submit(t->buckets[writer], r);
}

static struct bucket_request ask(struct site *t, struct bucket_request r)
{
    int64_t end_us = io_monotonic_us(t->s->ios[0]) + 200 * SECOND_US;
    submit(t, 0, &r);
    while (r.user) {
        site_turn(t);
        assert_true(io_monotonic_us(t->s->ios[0]) < end_us);
    }
    return r;
}

static struct bucket_request put_of(const char *name, const char *text, bool if_absent)
{
    struct bucket_request r = {BUCKET_PUT, .body = text, .body_len = strlen(text), .if_absent = if_absent};
    strcpy(r.name, name);
    return r;
}

static enum bucket_outcome put(struct site *t, const char *name, const char *text, bool if_absent)
{
    return ask(t, put_of(name, text, if_absent)).outcome;
}

static void assert_brings(struct site *t, struct bucket_request r, const char *text)
{
    char names[256] = "";
    r = ask(t, r);
    if (r.outcome != BUCKET_DONE) fail_msg("%d: %s", r.outcome, bucket_stats(t->buckets[0])->error);
    for (size_t i = 0; i < r.entry_count; i++)
        sprintf(names + strlen(names), "%.20s:%d ", r.entries[i].name, (int)r.entries[i].bytes);
    if (r.more) strcat(names, "more");
    assert_string_equal(r.verb == BUCKET_GET ? (char *)r.data : names, text);
    if (r.verb == BUCKET_GET) assert_int_equal(r.data_len, strlen(text));
    free(r.data);
    free(r.entries);
}

/* ---- without faults ---- */

#define GET(...)  ((struct bucket_request){BUCKET_GET, __VA_ARGS__})
#define LIST(...) ((struct bucket_request){BUCKET_LIST, __VA_ARGS__})

static void check_rules(struct site *t, enum bucket_fence fence)
{
    assert_int_equal(ask(t, GET("d/a", .limit = 9)).outcome, BUCKET_ABSENT);
    assert_brings(t, LIST("d/", .limit = 9), "");
    assert_int_equal(put(t, "d/a", "old", false), BUCKET_DONE);
    assert_int_equal(put(t, "d/a", "abcdef", false), BUCKET_DONE);
    assert_int_equal(put(t, "d/a", "abcdeF", true), BUCKET_EXISTS);
    assert_int_equal(put(t, "d/a", "", true), BUCKET_EXISTS);
    assert_int_equal(put(t, "d/a", "abcdef", true), BUCKET_DONE);
    for (int i = 0; i < 2; i++) assert_int_equal(put(t, "d/b", "", true), BUCKET_DONE);
    assert_int_equal(put(t, "d/b", "x", true), BUCKET_EXISTS);
    assert_int_equal(bucket_stats(t->buckets[0])->fence, fence);
    assert_brings(t, GET("d/a", .limit = 6), "abcdef");
    assert_brings(t, GET("d/b", .limit = 6), "");
    assert_int_equal(ask(t, GET("d/a", .limit = 5)).outcome, BUCKET_REFUSED);
    assert_brings(t, GET("d/a", .ranged = true, .offset = 1, .limit = 2), "bc");
    assert_brings(t, GET("d/a", .ranged = true, .offset = 4, .limit = SIZE_MAX), "ef");
    assert_brings(t, GET("d/a", .ranged = true, .offset = 6, .limit = 2), "");
    static const char *const more[] = {"d/bb", "d/c", "d/b0/deep/er", "top", "d/d"};
    for (size_t i = 0; i < ARRAY_LEN(more); i++) assert_int_equal(put(t, more[i], "1", true), BUCKET_DONE);
    assert_brings(t, LIST("d/", .limit = 9), "d/a:6 d/b:0 d/bb:1 d/c:1 d/d:1 ");
    assert_brings(t, LIST("d/", .limit = 3, .after = "d/a"), "d/b:0 d/bb:1 d/c:1 more");
    assert_brings(t, LIST("d/b", .limit = 9), "d/b:0 d/bb:1 ");
    assert_brings(t, LIST("", .limit = 9), "top:1 ");
    for (int i = 0; i < 2; i++)
        assert_int_equal(ask(t, (struct bucket_request){BUCKET_DELETE, .name = "d/a"}).outcome, BUCKET_DONE);
    assert_int_equal(ask(t, GET("d/a", .limit = 9)).outcome, BUCKET_ABSENT);
    assert_int_equal(bucket_stats(t->buckets[0])->failures, 1);

    enum { LEN = 3 << 20 };
    uint8_t *large = pattern(LEN, 1);
    ask(t, (struct bucket_request){BUCKET_PUT, "large", .body = large, .body_len = LEN});
    struct bucket_request got = ask(t, GET("large", .limit = LEN));
    assert_int_equal(got.data_len, LEN);
    assert_memory_equal(got.data, large, LEN);
    free(got.data);
    free(large);
    site_destroy(t);
}

static void rules_of_a_folder(void **state)
{
    check_rules(folder_site(backend, 1), BUCKET_FENCE_HOLDS);
}

static void rules_of_s3(void **state)
{
    check_rules(s3_site(1, (struct object_store_config){.page_max = 2}), BUCKET_FENCE_HOLDS);
    check_rules(s3_site(1, (struct object_store_config){.quirks = OBJECT_STORE_RADOSGW_16}),
                BUCKET_FENCE_HOLDS);
    check_rules(s3_site(1, (struct object_store_config){.quirks = OBJECT_STORE_DEAF}), BUCKET_FENCE_MISSING);
    check_rules(s3_site(1, (struct object_store_config){.quirks = OBJECT_STORE_NO_CONDITIONS}),
                BUCKET_FENCE_MISSING);
}

static void a_missing_folder_is_no_empty_one(void **state)
{
    struct site *t = folder_site(backend, 1);
    for (int i = 0; i < WRITERS; i++) bucket_close(t->buckets[i]);
    strcat(t->url, "unmounted");
    site_open(t);
    for (enum bucket_verb verb = 0; verb < BUCKET_VERBS; verb++)
        assert_int_equal(ask(t, (struct bucket_request){verb, "d/a", .limit = 1}).outcome, BUCKET_REFUSED);
    assert_non_null(strstr(bucket_stats(t->buckets[0])->error, "unmounted: No such file or directory"));
    site_destroy(t);
}

static void what_a_crash_has_left_goes(void **state)
{
    struct site *t = folder_site(SUITE_SIM, 1);
    struct io *io = t->s->ios[0];
    char fresh[64];
    snprintf(fresh, sizeof fresh, "/archive/.put-%lld-1", (long long)io_realtime_us(io) / 1000000);
    assert_int_equal(io_file_append(io, "/archive/.put-1-1", "x", 1) + io_file_append(io, fresh, "x", 1), 0);
    assert_brings(t, LIST("", .limit = 9), "");
    assert_int_equal(io_file_size(io, "/archive/.put-1-1"), 1); /* who only reads changes nothing */
    put(t, "a", "1", false);
    assert_brings(t, LIST("", .limit = 9), "a:1 ");
    assert_true(io_file_size(io, "/archive/.put-1-1") == -ENOENT && io_file_size(io, fresh) == 1);
    site_destroy(t);
}

static void pages_do_not_read_the_folder_again(void **state)
{
    struct site *t = folder_site(SUITE_SIM, 1);
    for (char name[] = "a"; name[0] <= 'e'; name[0]++) put(t, name, "1", false);
    assert_brings(t, LIST("", .limit = 2), "a:1 b:1 more");
    put(t, "bb", "1", false);
    assert_brings(t, LIST("", .limit = 9, .after = "a"), "b:1 bb:1 c:1 d:1 e:1 ");
    assert_brings(t, LIST("", .limit = 2, .after = "b"), "c:1 d:1 more");
    put(t, "dd", "1", false);
    for (int64_t end_us = io_sim_now_us(t->s->world) + 30 * SECOND_US; io_sim_now_us(t->s->world) < end_us;)
        site_turn(t);
    assert_brings(t, LIST("", .limit = 2, .after = "d"), "dd:1 e:1 ");
    site_destroy(t);
}

static void one_put_costs_one_request(void **state)
{
    struct site *t = s3_site(1, (struct object_store_config){0});
    put(t, "first", "1", true);
    uint64_t before = object_store_requests(t->store);
    put(t, "second", "22", true);
    const struct bucket_stats *stats = bucket_stats(t->buckets[0]);
    assert_int_equal(object_store_requests(t->store), before + 1);
    assert_int_equal(stats->requests[BUCKET_PUT] + stats->requests[BUCKET_GET], before + 1);
    assert_int_equal(stats->sent_bytes, 4);
    site_destroy(t);
}

static void an_outage_costs_few_requests_and_has_an_end(void **state)
{
    struct site *t = s3_site(1, (struct object_store_config){0});
    int64_t begun_us = io_sim_now_us(t->s->world);
    io_sim_fault_set(t->s->world, IO_SIM_STORE_ERROR_503, 1000000);
    assert_int_equal(put(t, "a", "1", false), BUCKET_UNKNOWN);
    assert_in_range(io_sim_now_us(t->s->world) - begun_us, 30 * SECOND_US, 36 * SECOND_US);
    assert_in_range(object_store_requests(t->store), 10, 30);
    site_destroy(t);
}

static void a_stop_ends_all_at_once(void **state)
{
    struct bucket_request puts[3 * BUCKET_AT_ONCE];
    for (int turns = 0; turns < 400; turns += 3) {
        struct site *t = turns % 2 ? folder_site(SUITE_SIM, 1)
                                   : s3_site(1, (struct object_store_config){.keys_life_us = 60 * SECOND_US});
        io_sim_fault_set(t->s->world, IO_SIM_STORE_TIMEOUT, 200000);
        io_sim_fault_set(t->s->world, IO_SIM_STORE_ERROR_500, 200000);
        for (size_t i = 0; i < ARRAY_LEN(puts); i++) {
            puts[i] = put_of("a", "1", true);
            submit(t, 0, &puts[i]);
        }
        for (int i = 0; i < turns; i++) site_turn(t);
        int64_t begun_us = io_sim_now_us(t->s->world);
        bucket_stop(t->buckets[0]);
        while (!bucket_is_stopped(t->buckets[0])) site_turn(t);
        assert_int_equal(t->ended, ARRAY_LEN(puts));
        assert_true(io_sim_now_us(t->s->world) < begun_us + SECOND_US / 10);
        site_destroy(t);
    }
}

/* ---- under faults ---- */

#define NAMES 24

/* What is there for sure, and stays there. NULL: nothing. */
static char *durable_text(struct site *t, const char *name)
{
    char path[BUCKET_NAME_MAX + 16];
    size_t len;
    snprintf(path, sizeof path, "%s/%s", t->store ? "p" : "/archive", name);
    const uint8_t *bytes =
        t->store ? object_store_peek(t->store, path, &len) : io_sim_disk_peek(t->s->world, path, true, &len);
    char *text = bytes ? strndup((const char *)bytes, len) : NULL;
    if (!t->store) free((void *)bytes);
    return text;
}

/* False: it has to be asked again. */
static bool judge_put(struct site *t, const struct bucket_request *r)
{
    if (r->outcome == BUCKET_UNKNOWN || r->outcome == BUCKET_REFUSED) return false;
    char *text = durable_text(t, r->name);
    assert_int_equal(r->outcome == BUCKET_DONE, text && strcmp(text, r->body) == 0);
    assert_true(r->outcome == BUCKET_DONE || (r->outcome == BUCKET_EXISTS && (text || !t->store)));
    free(text);
    return true;
}

/* Both want all names: each goes to exactly one, who is told so, and is never absent again. */
static void race(struct site *t)
{
    struct bucket_request puts[WRITERS][NAMES];
    bool is_over[WRITERS][NAMES] = {0};
    int won = 0, left = WRITERS * NAMES;
    for (int w = 0; w < WRITERS; w++)
        for (int i = 0; i < NAMES; i++) {
            puts[w][i] = put_of("", w ? "the second" : "the first ", true);
            sprintf(puts[w][i].name, "d/%02d", i);
            submit(t, w, &puts[w][i]);
        }
    for (int64_t end_us = io_sim_now_us(t->s->world) + 900 * SECOND_US; left > 0; site_turn(t)) {
        if (io_sim_now_us(t->s->world) > end_us) fail_msg("no end: %s", bucket_stats(t->buckets[0])->error);
        for (int k = 0; k < WRITERS * NAMES; k++) {
            struct bucket_request *r = &puts[k / NAMES][k % NAMES];
            bool *over = &is_over[k / NAMES][k % NAMES];
            if (r->user || *over) continue;
            *over = judge_put(t, r);
            left -= *over;
            won += r->outcome == BUCKET_DONE;
            if (!*over) submit(t, k / NAMES, r);
        }
    }
    assert_int_equal(won, NAMES);
    for (int i = 0; i < NAMES; i++) {
        struct bucket_request get = GET(.limit = 99), list = ask(t, LIST("d/", .limit = 1 + (size_t)i));
        strcpy(get.name, puts[0][i].name);
        get = ask(t, get);
        assert_true(get.outcome == BUCKET_DONE ? get.data_len == 10 : get.outcome != BUCKET_ABSENT);
        assert_in_range(list.entry_count, 0, list.limit);
        free(get.data);
        free(list.entries);
    }
}

static void s3_under_all_its_faults(void **state)
{
    static const enum io_sim_fault network[] = {IO_SIM_NET_RESET, IO_SIM_NET_SPLIT, IO_SIM_NET_HALF_OPEN,
                                                IO_SIM_NET_LOSS, IO_SIM_NET_SHORT_WRITE};
    uint64_t fired[IO_SIM_FAULT_COUNT] = {0};
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct prng prng;
        prng_seed(&prng, seed);
        struct site *t = s3_site(
            seed, (struct object_store_config){.page_max = 5, .keys_life_us = seed % 2 * 20 * SECOND_US});
        if (seed % 3 == 0) io_sim_clock_step(t->s->world, 3600 * SECOND_US);
        for (enum io_sim_fault f = 0; f < IO_SIM_FAULT_COUNT; f++) {
            bool lasts = f == IO_SIM_STORE_ERROR_429 || f == IO_SIM_STORE_BUCKET_GONE ||
                         f == IO_SIM_STORE_EXPIRED_CREDENTIALS;
            if (io_sim_fault_row(f)->group == IO_SIM_STORE && prng_below(&prng, 2))
                io_sim_fault_set(t->s->world, f, (uint32_t)prng_below(&prng, lasts ? 10000 : 150000));
        }
        io_sim_fault_set_value(t->s->world, IO_SIM_STORE_BUCKET_GONE, 100000); /* nobody pauses here */
        io_sim_fault_set(t->s->world, network[seed % ARRAY_LEN(network)], 20000);
        race(t);
        for (enum io_sim_fault f = 0; f < IO_SIM_FAULT_COUNT; f++)
            fired[f] += io_sim_fault_fired(t->s->world, f);
        site_destroy(t);
    }
    for (enum io_sim_fault f = 0; f < IO_SIM_FAULT_COUNT; f++) /* nothing is uploaded in parts */
        if (io_sim_fault_row(f)->group == IO_SIM_STORE && f != IO_SIM_STORE_ORPHANED_MULTIPART && !fired[f])
            fail_msg("%s has never fired", io_sim_fault_name(f));
}

static void a_folder_on_a_failing_disk(void **state)
{
    static const enum io_sim_fault faults[] = {
        IO_SIM_DISK_WRITE_ERROR, IO_SIM_DISK_SHORT_WRITE, IO_SIM_DISK_NO_SPACE,   IO_SIM_DISK_NAME_ERROR,
        IO_SIM_DISK_SYNC_ERROR,  IO_SIM_DISK_OPEN_ERROR,  IO_SIM_DISK_READ_ERROR, IO_SIM_DISK_LATENCY};
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct site *t = folder_site(SUITE_SIM, seed);
        for (size_t i = 0; i < ARRAY_LEN(faults); i++)
            io_sim_fault_set(t->s->world, faults[i], (seed * 37) >> i & 1 ? 100000 : 0);
        race(t);
        site_destroy(t);
    }
}

int main(void)
{
    const struct CMUnitTest everywhere[] = {cmocka_unit_test(rules_of_a_folder),
                                            cmocka_unit_test(a_missing_folder_is_no_empty_one)};
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rules_of_s3),
        cmocka_unit_test(what_a_crash_has_left_goes),
        cmocka_unit_test(pages_do_not_read_the_folder_again),
        cmocka_unit_test(one_put_costs_one_request),
        cmocka_unit_test(an_outage_costs_few_requests_and_has_an_end),
        cmocka_unit_test(a_stop_ends_all_at_once),
        cmocka_unit_test(s3_under_all_its_faults),
        cmocka_unit_test(a_folder_on_a_failing_disk),
    };
    return suite_main("a folder", &backend, everywhere, ARRAY_LEN(everywhere)) +
           cmocka_run_group_tests(tests, NULL, NULL);
}
