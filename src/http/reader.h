/* Parses HTTP/1.1 messages as their bytes arrive, with llhttp or else its predecessor, http-parser.
 * tools/libraries.sh chooses, and only reader.c sees the difference. It allocates nothing, so the caller
 * bounds what it keeps. Tests: test/unit/http/http_reader_test.c. */
#ifndef WEFT_HTTP_READER_H
#define WEFT_HTTP_READER_H

#include <stddef.h>
#include <stdint.h>

enum http_reader_method { HTTP_METHOD_OTHER, HTTP_METHOD_GET, HTTP_METHOD_HEAD, HTTP_METHOD_POST };

/* What on_head() may return besides 0 and -1: this response has no body, whatever its headers say. */
#define HTTP_READER_NO_BODY 1

/* Each callback may be NULL. It returns 0, or -1 to make the reader fail. A path, name, value or body may
 * come in several pieces; an empty value comes as one empty piece. */
struct http_reader_calls {
    int (*on_begin)(void *user);
    int (*on_path)(void *user, const char *at, size_t len);
    int (*on_name)(void *user, const char *at, size_t len);
    int (*on_value)(void *user, const char *at, size_t len);
    int (*on_head)(void *user);
    int (*on_body)(void *user, const char *at, size_t len);
    bool (*on_end)(void *user); /* true: stop after this message */
};

/* Must not move after http_reader_init(). */
struct http_reader {
    /* Of the current message. Valid from on_head(); `method` also after a failure. */
    enum http_reader_method method;
    int status, major, minor;
    bool is_upgrade;
    bool keeps_alive; /* valid from on_end() */
    bool has_failed;  /* the input is not HTTP, or a callback returned -1 */
    /* private */
    const struct http_reader_calls *calls;
    void *user;
    bool is_in_body, is_after_cr;
    alignas(uint64_t) unsigned char library[128];
};

enum http_reader_kind { HTTP_READS_REQUESTS, HTTP_READS_RESPONSES };
void http_reader_init(struct http_reader *reader, enum http_reader_kind kind,
                      const struct http_reader_calls *calls, void *user);

/* Returns how many bytes it consumed: all, unless it fails or on_end() stops it. After either it needs
 * http_reader_init() again. A `len` of 0 says that the connection has ended. */
size_t http_reader_feed(struct http_reader *reader, const char *data, size_t len);

#endif
