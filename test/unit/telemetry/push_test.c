/* Spans, the process's identity, and what is pushed to receivers that fail, on virtual time. The series are
 * this program's own. What the bytes mean is judged by real receivers:
 * test/blackbox/telemetry/export_test.py. */
#include "test/unit/support/io_suite.h"

#include "base/prng.h"
#include "sim/io/sim_fault.h"
#include "telemetry/export/push_internal.h"
#include "telemetry/snapshot.h"

#define SECOND_US INT64_C(1000000)
#define SERIES    400

/* ---- spans ---- */

static void spans_have_a_bound(void **state)
{
    struct spans spans = {0};
    size_t made = 0;
    for (struct span *span; (span = span_begin(&spans, SPAN_SERVER, SLICE("x"), 0, 0)) != NULL; made++)
        span_end(span, 1);
    assert_int_equal(made, SPANS_BYTES_MAX / (sizeof(struct span) + SPAN_TEXT_BYTES));
    for (struct span *line; (line = span_begin(&spans, SPAN_LINE, SLICE("x"), 0, 0)) != NULL;)
        span_end(line, 1);
    assert_in_range(spans.line_bytes, SPANS_LINE_BYTES_MAX - 1000, SPANS_LINE_BYTES_MAX);
    assert_true(spans.dropped_spans == 1 && spans.dropped_lines == 1);
    for (struct letter *letter = inbox_take(&spans.ended), *next; letter; letter = next) {
        next = letter->next;
        span_free((struct span *)letter);
    }
    assert_int_equal(spans.bytes + spans.line_bytes, 0);
}

static void texts_are_cut_and_escaped(void **state)
{
    struct spans spans = {0};
    char wild[300];
    struct span *span = span_begin(&spans, SPAN_SERVER, SLICE("x"), 0, 0);
    assert_true(slice_equal(span_keep(span, SLICE("a\n\xff"), true), SLICE("a\\x0a\\xff")));
    memset(wild, 1, sizeof wild);
    for (int is_raw = 0; is_raw < 2; is_raw++) span_keep(span, (struct slice){wild, sizeof wild}, is_raw);
    assert_in_range(span->text_len, SPAN_TEXT_BYTES - 4, SPAN_TEXT_BYTES);
    span_free(span);
}

static void samples_have_their_share(void **state)
{
    static const double shares[] = {1, 0.9, 0.5, 0.3, 0.01, 1e-6};
    struct spans spans = {0};
    assert_true(!spans_next_sample(&spans) && !spans_sample(&spans) && !spans_next_sample(NULL));
    for (size_t i = 0; i < ARRAY_LEN(shares); i++) {
        double calls = 0, hits = 0, draws = 200000;
        spans.share = (uint64_t)(shares[i] * (double)SPANS_ALL);
        for (int k = 0; k < draws; k++)
            calls += (double)spans_next_sample(&spans), hits += spans_sample(&spans);
        assert_float_equal(draws / calls / shares[i], 1, 0.01);
        assert_float_equal(hits / draws, shares[i], 0.005);
    }
}

static void ids_as_text(void **state)
{
#define IDS "-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"
    const struct slice wrong[] = {
        SLICE("00" IDS "1"),   SLICE("00" IDS "01-"),
        SLICE("ff" IDS "01"),  SLICE("01" IDS "011"),
        SLICE("00" IDS "0\0"), SLICE("00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01")};
    struct span span;
    struct span_ids ids;
    bool is_sampled;
    char text[8 + SPAN_MENTION_LEN] = "Saved";
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        assert_false(span_read_traceparent(wrong[i], &ids, &is_sampled));
    assert_true(span_read_traceparent(SLICE("01" IDS "02-more"), &ids, &is_sampled) && !is_sampled);
    assert_true(span_read_traceparent(SLICE("00" IDS "03"), &span.ids, &is_sampled) && is_sampled);
    span_mention(&span, text + 5);
    assert_string_equal(text, "Saved trace_id=4bf92f3577b34da6a3ce929d0e0e4736 span_id=00f067aa0ba902b7");
    struct slice sentence = {text, strlen(text)};
    assert_true(span_take_mention(&sentence, &ids) && slice_equal(sentence, SLICE("Saved")));
    assert_memory_equal(&ids, &span.ids, sizeof ids);
    assert_false(span_take_mention(&sentence, &ids));
}

static void identity_by_both_kinds_of_variables(void **state)
{
    char *const environment[] = {
        "DD_ENV=prod", "DD_TAGS=env:lost, a:b:c  bare,x:1|2", "DD_VERSION=",
        "OTEL_RESOURCE_ATTRIBUTES=service.name = my%20cache,a=lost,=none,bad=%zz,deployment.environment=lost",
        NULL};
    struct identity identity;
    char all[256] = "";
    identity_read(&identity, environment);
    identity.tags[IDENTITY_VERSION].value[0] = 'v', identity.tags[IDENTITY_VERSION].value[1] = 0;
    for (size_t i = 0; i < identity.count; i++)
        strcat(strcat(strcat(strcat(all, identity.tags[i].name), "="), identity.tags[i].value), ";");
    assert_string_equal(all, "service=my cache;env=prod;version=v;a=b:c;bare=;x=1_2;bad=;");
}

static void any_answer_is_read_within_its_bytes(void **state)
{
    struct prng prng;
    struct slice why;
    assert_int_equal(otlp_read_rejected(SLICE("\x15....\x0a\x07\x12\x02no\x08\x81\x01"), &why), 129);
    assert_true(slice_equal(why, SLICE("no")));
    prng_seed(&prng, 1);
    for (int i = 0; i < 200000; i++) {
        size_t len = 1 + prng_below(&prng, 12);
        char *body = malloc(len);
        for (size_t k = 0; k < len; k++)
            body[k] = "\x0a\x0a\x12\x08\x09\x0d\x00\x01\x02\x04\x80\xff"[prng_below(&prng, 12)];
        otlp_read_rejected((struct slice){body, len}, &why);
        assert_true(!why.len || (why.ptr >= body && why.ptr + why.len <= body + len));
        free(body);
    }
}

/* ---- pushing ---- */

static double totals[SERIES]; /* of redis.net.commands, by its label */

bool __wrap_metric_next(const struct snapshot *snapshot, enum metric_id id, struct metric_series *series);
bool __wrap_metric_next(const struct snapshot *snapshot, enum metric_id id, struct metric_series *series)
{
    if (id != METRIC_COMMANDS || series->next == SERIES) return false;
    series->label_count = 1;
    series->labels[0] = (struct metric_label){"n", "n", ""};
    snprintf(series->labels[0].value, sizeof series->labels[0].value, "%u", series->next);
    series->value = totals[series->next++];
    return true;
}

struct rig {
    struct io_world *world;
    struct io *io;
    struct push *push;
    int64_t due_us;
};

static struct rig rig_begin(uint64_t seed, const char *statsd, const char *otlp)
{
    struct rig rig = {.world = io_sim_world_create(seed)};
    struct config config;
    char why[256];
    int error;
    config_init(&config);
    config.telemetry_interval_s = 1;
    config_text_set(&config.statsd_address, (struct slice){statsd, strlen(statsd)});
    config_text_set(&config.otlp_endpoint, (struct slice){otlp, strlen(otlp)});
    rig.io = io_create(rig.world, &error);
    rig.push = push_create(&(struct push_host){0}, rig.io, &config, why, sizeof why);
    assert_non_null(rig.push);
    config_free(&config);
    return rig;
}

/* As the actor does; one that keeps itself busy would never end here. */
static void rig_run(struct rig *rig, int64_t us)
{
    struct io_completion done[8];
    int64_t end_us = io_sim_now_us(rig->world) + us;
    rig->due_us = 0;
    do {
        while (io_sim_ready(rig->io) || rig->due_us <= io_sim_now_us(rig->world)) {
            int count = io_wait(rig->io, INT64_MAX, done, ARRAY_LEN(done));
            for (int i = 0; i < count; i++) assert_true(push_take(rig->push, &done[i]));
            rig->due_us = push_step(rig->push);
            io_sim_sleep(rig->io, rig->due_us);
        }
    } while (io_sim_step(rig->world, end_us));
}

static void rig_end(struct rig *rig)
{
    push_destroy(rig->push);
    io_destroy(rig->io);
    io_world_destroy(rig->world);
}

static void add_up(struct io_sim_receiver *receiver, double sums[SERIES], int64_t bytes_max)
{
    char text[10000];
    for (int64_t len; (len = io_sim_receiver_take(receiver, text, sizeof text - 1)) >= 0;) {
        assert_true(len <= bytes_max && text[len - 1] == '\n');
        text[len] = 0;
        for (char *line = strtok(text, "\n"); line; line = strtok(NULL, "\n")) {
            unsigned n, count;
            if (sscanf(line, "redis.net.commands:%u|c|#n:%u,", &count, &n) == 2) sums[n] += count;
        }
    }
}

/* A receiver that is away, or does not read, at any moment: in the end it has every count, once. */
static void statsd_counts_add_up(void **state)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        bool is_unix = seed % 2;
        struct rig rig = rig_begin(seed, is_unix ? "unix:///dsd" : "localhost", "");
        struct io_sim_receiver *receiver = NULL;
        double sums[SERIES] = {0};
        struct prng prng;
        prng_seed(&prng, seed);
        memset(totals, 0, sizeof totals);
        for (int tick = 0; tick < 900; tick++) {
            bool is_calm = tick >= 870;
            if (!is_calm) totals[prng_below(&prng, SERIES)] += (double)prng_below(&prng, 1000);
            if (tick % 10 == 0) push_sampled(rig.push, NULL);
            rig_run(&rig, SECOND_US / 10);
            bool goes = !is_calm && prng_below(&prng, 20) == 0;
            if (receiver && (is_calm || goes || !is_unix || prng_below(&prng, 8) == 0))
                add_up(receiver, sums, is_unix ? 8192 : 1432);
            if (receiver && goes) {
                io_sim_receiver_close(receiver);
                receiver = NULL;
            } else if (!receiver && (is_calm || goes)) {
                receiver = io_sim_receiver_open(rig.world, is_unix ? "/dsd" : NULL, is_unix ? 0 : 8125,
                                                is_unix ? 2 : 99);
            }
        }
        assert_memory_equal(sums, totals, sizeof sums);
        assert_true(push_count(rig.push, PUSH_STATSD, PUSH_DROPPED) > 0);
        assert_int_equal(push_count(rig.push, PUSH_STATSD, PUSH_SENT) +
                             push_count(rig.push, PUSH_STATSD, PUSH_DROPPED),
                         90 * (SERIES + 1));
        io_sim_receiver_close(receiver);
        rig_end(&rig);
    }
}

/* For an hour nobody is there, or somebody who never answers. */
static void otlp_without_an_answer(void **state)
{
    for (int listens = 0; listens < 2; listens++) {
        struct rig rig = rig_begin(1, "", "http://127.0.0.1:4318");
        struct io_listener *listener;
        int error;
        struct io *deaf = io_create(rig.world, &error);
        if (listens) assert_int_equal(io_listen_tcp(deaf, "127.0.0.1", 4318, 1000, NULL, &listener), 0);
        struct spans *spans = push_spans(rig.push, PUSH_SPANS);
        for (int second = 0; second < 3600; second++) {
            for (int i = 0; i < 20; i++) span_end(span_begin(spans, SPAN_SERVER, SLICE("x"), 0, 0), 1);
            rig_run(&rig, SECOND_US);
        }
        assert_in_range(push_count(rig.push, PUSH_SPANS, PUSH_DROPPED), 40000, 70000);
        assert_in_range(push_count(rig.push, PUSH_SPANS, PUSH_FAILED), 100, 900); /* it goes on, but slowly */
        push_stop(rig.push, NULL);
        rig_run(&rig, SECOND_US + SECOND_US / 10);
        assert_int_equal(rig.due_us, INT64_MAX);
        io_destroy(deaf);
        rig_end(&rig);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(spans_have_a_bound),
        cmocka_unit_test(texts_are_cut_and_escaped),
        cmocka_unit_test(samples_have_their_share),
        cmocka_unit_test(ids_as_text),
        cmocka_unit_test(identity_by_both_kinds_of_variables),
        cmocka_unit_test(any_answer_is_read_within_its_bytes),
        cmocka_unit_test(statsd_counts_add_up),
        cmocka_unit_test(otlp_without_an_answer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
