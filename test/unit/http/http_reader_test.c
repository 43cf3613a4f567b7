/* The HTTP reader behaves the same with either library, however the input is cut into pieces. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "http/reader.h"
#include "http/text.h"

/* Writes down what the reader reports, with a mark wherever the kind of piece changes. */
struct transcript {
    struct http_reader reader;
    struct http_text text;
    char kind;
    bool is_done;
};

static int note(struct transcript *t, char kind, const char *at, size_t len)
{
    if (t->kind != kind) http_print(&t->text, "%c", kind);
    t->kind = kind;
    http_print(&t->text, "%.*s", (int)len, at);
    return 0;
}

static int on_path(void *user, const char *at, size_t len)
{
    return note(user, '@', at, len);
}

static int on_name(void *user, const char *at, size_t len)
{
    return note(user, '|', at, len);
}

static int on_value(void *user, const char *at, size_t len)
{
    return note(user, '=', at, len);
}

static int on_body(void *user, const char *at, size_t len)
{
    return note(user, '>', at, len);
}

static int on_head(void *user)
{
    const struct transcript *t = user;
    return t->reader.status == 304 ? HTTP_READER_NO_BODY : t->reader.status == 500 ? -1 : 0;
}

static bool on_end(void *user)
{
    struct transcript *t = user;
    http_print(&t->text, " %s", t->reader.keeps_alive ? "keep" : "close");
    t->is_done = t->reader.status != 100;
    return t->is_done;
}

/* `wanted` ends with the input that was left over. NULL: the reader fails. */
static void expect(enum http_reader_kind kind, const char *input, const char *wanted)
{
    static const struct http_reader_calls calls = {NULL,    on_path, on_name, on_value,
                                                   on_head, on_body, on_end};
    const size_t len = strlen(input);
    for (size_t piece = 1; piece <= len; piece++) {
        char bytes[256];
        struct transcript t = {.text = HTTP_TEXT(bytes)};
        size_t at = 0;
        http_reader_init(&t.reader, kind, &calls, &t);
        while (at < len && !t.is_done && !t.reader.has_failed)
            at += http_reader_feed(&t.reader, input + at, len - at < piece ? len - at : piece);
        if (!t.is_done && !t.reader.has_failed) http_reader_feed(&t.reader, NULL, 0);
        if (t.reader.has_failed != !wanted) fail_msg("in pieces of %zu: %s", piece, input);
        if (!wanted) continue;
        http_print(&t.text, "%s", input + at);
        assert_string_equal(bytes, wanted);
    }
}

static void requests(void **state)
{
    static const char *const cases[][2] = {
        {"GET /a?b HTTP/1.1\r\nHost: h\r\n\r\nGET /next", "@/a?b|Host=h keepGET /next"},
        {"GET / HTTP/1.0\r\n\r\n", "@/ close"},
        {"GET / HTTP/1.0\n\n", "@/ close"},
        {"\r\nGET / HTTP/1.1\nHost: h\nA: b\n\n", "@/|Host=h|A=b keep"},
        {"GET / HTTP/1.1\r\nEmpty:\r\nConnection: close\r\n\r\n", "@/|Empty=|Connection=close close"},
        {"POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\nabcd", "@/|Content-Length=2>ab keepcd"},
        {"GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
         "@/|Connection=Upgrade|Upgrade=h2c keep"},
        {"POST / HTTP/1.1\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nabc", NULL},
        {"POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", NULL},
        {"POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\na", NULL},
        {"POST / HTTP/1.1\nContent-Length: 3\n\na\nb\n", "@/|Content-Length=3>a\nb keep\n"},
        {"*1\r\n$4\r\nPING\r\n", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        expect(HTTP_READS_REQUESTS, cases[i][0], cases[i][1]);
}

static void responses(void **state)
{
    static const char *const cases[][2] = {
        {"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nabcd", "|Content-Length=2>ab keepcd"},
        {"HTTP/1.1 200 OK\r\n\r\nto the end", ">to the end close"},
        {"HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n",
         "|Transfer-Encoding=chunked>abc keep"},
        {"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n", " keep keep"},
        {"HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n", "|Content-Length=9 keep"},
        {"HTTP/1.1 500 Refused by the callback\r\nContent-Length: 0\r\n\r\n", NULL},
        {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort", NULL},
        {"HTTP/1.0 200 OK\nA:\n\nb\n", "|A=>b\n close"},
        {"-ERR unknown command\r\n", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        expect(HTTP_READS_RESPONSES, cases[i][0], cases[i][1]);
}

static void urls(void **state)
{
    static const char *const wrong[] = {
        "http://a:", "http://:1",     "http://a:1x",   "http://a:-1", "http://a:+1",  "http://[::1",
        "http://[]", "http://[::1]x", "http://[a.z]/", "http://a,b/", "http://a:1?b", "http://a:4294967377"};
    struct http_url url;
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        if (http_url_parse(wrong[i], &url)) fail_msg("%s", wrong[i]);
    assert_true(http_url_parse("http://my_store-1.local:65535/a:b@c", &url));
    assert_string_equal(url.host, "my_store-1.local");
    assert_int_equal(url.port, 65535);
    assert_true(http_url_parse("https://[fe80::1%25eth0]", &url));
    assert_string_equal(url.host, "fe80::1%25eth0");
    assert_int_equal(url.port, 443);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(requests), cmocka_unit_test(responses),
                                       cmocka_unit_test(urls)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
