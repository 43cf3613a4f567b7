/* HTTP's texts, and the client against a server that is as it should not be, over every backend. */
#include "test/unit/support/tls_files.h"
#include "test/unit/support/web_suite.h"

#include "base/calendar.h"
#include "http/client.h"
#include "sim/io/sim_fault.h"

static enum suite_backend backend;

/* ---- texts ---- */

static void calendar_is_the_systems(void **state)
{
    for (time_t s = -86400 * 400; s < INT64_C(5000000000); s += 86400 - 7) {
        struct tm t;
        struct calendar d = calendar_of(s);
        gmtime_r(&s, &t);
        struct calendar wanted = {t.tm_year + 1900, t.tm_mon + 1, t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec};
        assert_memory_equal(&d, &wanted, sizeof d);
        assert_int_equal(calendar_seconds(d), s);
    }
}

static void dates(void **state)
{
    assert_int_equal(http_date_s("Sun, 06 Nov 1994 08:49:37 GMT"), 784111777);
    assert_int_equal(http_date_s("1994-11-06T08:49:37.123Z"), 784111777);
    static const char *const wrong[] = {NULL,
                                        "",
                                        "Sun, 06 ovD 1994 08:49:37 GMT",
                                        "1994-13-06T08:49:37Z",
                                        "1994-11-06T-1:49:37Z",
                                        "0001-11-06T08:49:37Z",
                                        "1994-11-06"};
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++) assert_int_equal(http_date_s(wrong[i]), -1);
}

static void addresses(void **state)
{
    static const char *const good[][3] = {{"http://a.b", "a.b", ""},
                                          {"https://a.b:443/", "a.b", "/"},
                                          {"http://a.b:443/x?y=1", "a.b:443", "/x?y=1"},
                                          {"https://[::1]:9000/x", "[::1]:9000", "/x"}};
    static const char *const wrong[] = {"a.b",        "ftp://a.b",        "http://",      "http://u:p@a.b",
                                        "http://a b", "http://a.b:65536", "http://a.b:0", "http://a.b/\r\nx",
                                        "http://a?b", "http://a.b/#c"};
    struct http_url url;
    char bytes[64];
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        struct http_text host = HTTP_TEXT(bytes);
        assert_true(http_url_parse(good[i][0], &url));
        http_print_host(&host, &url);
        assert_string_equal(bytes, good[i][1]);
        assert_string_equal(url.path, good[i][2]);
    }
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        if (http_url_parse(wrong[i], &url)) fail_msg("%s", wrong[i]);
}

static void percent_signs(void **state)
{
    char bytes[24], back[8];
    struct http_text text = HTTP_TEXT(bytes);
    http_escape(&text, "a/ +~\xc3%", "/");
    assert_string_equal(bytes, "a/%20%2B~%C3%25");
    assert_true(http_unescape(bytes, text.len, back, sizeof back) && !text.is_cut);
    assert_string_equal(back, "a/ +~\xc3%");
    assert_false(http_unescape(bytes, text.len, back, sizeof back - 1));
    assert_false(http_unescape("%4", 2, back, sizeof back) || http_unescape("%00", 3, back, sizeof back));
    http_print(&text, "123456789");
    assert_true(text.is_cut && strlen(bytes) == 23 && text.len == 23);
}

/* ---- the client ---- */

struct caller {
    struct web *web;
    struct http_client client;
    struct http_url url;
    struct http_request request;
};

static struct caller *caller_create(struct suite *s)
{
    struct caller *c = calloc(1, sizeof *c);
    c->web = web_create(s);
    c->client.io = c->web->io;
    c->url = (struct http_url){.host = "127.0.0.1", .port = c->web->port};
    c->request =
        (struct http_request){&c->url, .head = "GET / HTTP/1.1\r\n", .limit = 10, .silence_us = 9000000};
    return c;
}

static void caller_turn(struct caller *c)
{
    struct io_completion done[64];
    int count = web_turn(c->web, http_deadline_us(&c->client), done);
    for (int i = 0; i < count; i++) http_take(&c->client, &done[i]);
}

static void caller_destroy(struct caller *c)
{
    http_hang_up(&c->client);
    while (!http_is_closed(&c->client)) caller_turn(c);
    http_free(&c->client);
    web_destroy(c->web);
    free(c);
}

static const struct http_answer *call(struct caller *c)
{
    const struct http_answer *answer;
    http_begin(&c->client, &c->request);
    while (!(answer = http_answer(&c->client))) caller_turn(c);
    return answer;
}

#define OK_HEAD "HTTP/1.1 200 OK\r\n"
#define HELLO   OK_HEAD "Content-Length: 5\r\n\r\nhello"
#define CHUNKS  OK_HEAD "Transfer-Encoding: chunked\r\n\r\n"

/* After each, the next exchange gets its own answer. */
static void answers_of_all_kinds(void **state)
{
    static const struct {
        const char *text;
        bool hangs_up;
        int error;
        const char *body;
    } cases[] = {
        {HELLO, false, 0, "hello"},
        {HELLO, true, 0, "hello"},
        {CHUNKS "2\r\nhe\r\n3\r\nllo\r\n0\r\nLate: x\r\n\r\n", false, 0, "hello"},
        {"HTTP/1.1 100 Continue\r\nA: b\r\n\r\n" HELLO, false, 0, "hello"},
        {"HTTP/1.0 200 OK\r\n\r\nhello", true, 0, "hello"},
        {"HTTP/1.1 204 No\r\nContent-Length: 3\r\n\r\n", false, 0, ""},
        {"HTTP/1.1 404 No\r\nContent-Length: 12\r\n\r\nno such page", false, 0, "no such page"},
        {OK_HEAD "Content-Length: 6\r\n\r\nhello", true, -ECONNRESET, NULL},
        {CHUNKS "5\r\nhello\r\n", true, -ECONNRESET, NULL},
        {NULL, true, -ECONNRESET, NULL},
        {OK_HEAD "Content-Length: 11\r\n\r\n", false, -EFBIG, NULL},
        {OK_HEAD "Content-Length: 1844674407370955161\r\n\r\n", false, -EFBIG, NULL},
        {CHUNKS "6\r\nhello \r\n5\r\nworld\r\n", false, -EFBIG, NULL},
        {OK_HEAD "Content-Length: -1\r\n\r\n", false, -EBADMSG, NULL},
        {OK_HEAD "Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", false, -EBADMSG, NULL},
        {OK_HEAD "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n", false, -EBADMSG, NULL},
        {"HTTP/1.1 101 Go\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n", false, -EBADMSG, NULL},
        {"-ERR unknown command\r\n", false, -EBADMSG, NULL},
    };
    struct caller *c = caller_create(suite_create(backend, 1));
    if (c->web->s->simulated) io_sim_fault_set(c->web->s->world, IO_SIM_NET_ONE_BYTE, 900000);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        web_say(c->web, cases[i].text)->hangs_up = cases[i].hangs_up;
        const struct http_answer *answer = call(c);
        if (answer->error != cases[i].error) fail_msg("case %zu: %d", i, answer->error);
        if (!answer->error) assert_string_equal(answer->body, cases[i].body);
        while (cases[i].hangs_up && !http_is_closed(&c->client)) caller_turn(c);
        web_answer(c->web, 201, "Empty:\r\nX-Name:  a value\r\nLast:\r\n", "next");
        answer = call(c);
        assert_true(answer->error == 0 && answer->status == 201);
        assert_string_equal(answer->body, "next");
        assert_string_equal(http_field(answer, "x-name"), "a value");
        assert_string_equal(http_field(answer, "empty"), "");
        assert_null(http_field(answer, "a value"));
    }
    caller_destroy(c);
}

static void keeps_its_connection_while_it_may(void **state)
{
    struct caller *c = caller_create(suite_create(backend, 1));
    char large[HTTP_FIELDS_MAX + 64];
    snprintf(large, sizeof large, "A: %0*d\r\n", HTTP_FIELDS_MAX, 0);
    for (int i = 0; i < 3; i++) web_say(c->web, HELLO);
    web_answer(c->web, 200, "Connection: close\r\n", "");
    for (int i = 0; i < 4; i++) assert_int_equal(call(c)->error, 0);
    assert_int_equal(c->web->door.accepted, 1);
    web_say(c->web, HELLO OK_HEAD "Content-Length: 4\r\n\r\nevil"); /* one that nobody has asked for */
    assert_string_equal(call(c)->body, "hello");
    while (!http_is_closed(&c->client)) caller_turn(c);
    web_answer(c->web, 200, large, "");
    assert_int_equal(call(c)->error, -EBADMSG);
    assert_int_equal(c->web->door.accepted, 3);
    caller_destroy(c);
}

static void large_bodies_and_early_answers(void **state)
{
    enum { LEN = 24 << 20 };
    struct caller *c = caller_create(suite_create(backend, 1));
    char *body = memset(malloc(LEN), 'x', LEN);
    c->request.body = body;
    c->request.body_len = 700000;
    web_say(c->web, HELLO);
    assert_int_equal(call(c)->status, 200);
    assert_int_equal(strlen(strstr(c->web->talks[0].request, "content-length: 700000\r\n\r\n")), 700026);
    c->request.body_len = LEN;
    web_answer(c->web, 403, "", "no")->is_early = true;
    assert_int_equal(call(c)->status, 403);
    free(body); /* nothing reads it any more */
    c->request.body = NULL;
    c->request.body_len = 0;
    web_say(c->web, HELLO);
    assert_string_equal(call(c)->body, "hello");
    caller_destroy(c);
}

static void silence_and_nobody(void **state)
{
    struct caller *c = caller_create(suite_create(backend, 1));
    web_say(c->web, HELLO);
    call(c);
    c->request.silence_us = 50000;
    web_say(c->web, OK_HEAD);
    const struct http_answer *answer = call(c);
    assert_true(answer->error == -ETIMEDOUT && answer->was_sent);
    c->request.silence_us = 9000000;
    io_unlisten(c->web->door.listener);
    suite_settle(c->web->s);
    answer = call(c);
    assert_true(answer->error == -ECONNREFUSED && !answer->was_sent);
    caller_destroy(c);
}

/* A byte now and then, for ever. */
static void a_creeping_answer_ends(void **state)
{
    struct caller *c = caller_create(suite_create(SUITE_SIM, 1));
    const struct http_answer *answer;
    int64_t begun_us = io_monotonic_us(c->client.io), next_us = begun_us;
    c->request.limit = 1000;
    web_say(c->web, OK_HEAD "\r\n");
    http_begin(&c->client, &c->request);
    while (!(answer = http_answer(&c->client))) {
        caller_turn(c);
        if (io_monotonic_us(c->client.io) < next_us + 1000000) continue;
        next_us += 1000000;
        peer_send(c->web->door.peers[0], "x", 1);
    }
    assert_int_equal(answer->error, -ETIMEDOUT);
    assert_in_range(io_monotonic_us(c->client.io) - begun_us, 18000000, 19000000);
    caller_destroy(c);
}

static void checks_who_the_server_is(void **state)
{
    static const struct {
        const char *host, *trusted, *why;
    } cases[] = {{"127.0.0.1", "ca.crt", NULL},
                 {"localhost", "ca.crt", NULL},
                 {"::ffff:127.0.0.1", "ca.crt", "IP address mismatch"},
                 {"127.1", "ca.crt", "hostname mismatch"},
                 {"localhost", "ada.crt", "certificate"}};
    if (backend == SUITE_SIM) return;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct caller *c = caller_create(suite_create(backend, 1));
        char error[TLS_ERROR_MAX];
        struct tls_settings server = tls_settings_of("server");
        server.auth = TLS_AUTH_NO;
        c->web->s->tls = tls_context_create(c->client.io, &server, error);
        struct http_trust *trust = http_trust_create(c->client.io, tls_file(cases[i].trusted), NULL, error);
        c->request.tls = trust;
        c->url.tls = true;
        strcpy(c->url.host, cases[i].host);
        web_say(c->web, HELLO);
        const struct http_answer *answer = call(c);
        assert_int_equal(answer->error, cases[i].why ? -EKEYREJECTED : 0);
        assert_int_equal(answer->was_sent, !cases[i].why);
        assert_has(answer->error ? answer->why : answer->body, cases[i].why ? cases[i].why : "hello");
        caller_destroy(c);
        http_trust_destroy(trust);
    }
}

int main(void)
{
    const struct CMUnitTest texts[] = {cmocka_unit_test(calendar_is_the_systems), cmocka_unit_test(dates),
                                       cmocka_unit_test(addresses), cmocka_unit_test(percent_signs),
                                       cmocka_unit_test(a_creeping_answer_ends)};
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(answers_of_all_kinds),           cmocka_unit_test(keeps_its_connection_while_it_may),
        cmocka_unit_test(large_bodies_and_early_answers), cmocka_unit_test(silence_and_nobody),
        cmocka_unit_test(checks_who_the_server_is),
    };
    tls_files_make();
    int failed =
        cmocka_run_group_tests(texts, NULL, NULL) + suite_main("HTTP", &backend, tests, ARRAY_LEN(tests));
    tls_files_remove();
    return failed;
}
