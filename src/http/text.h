/* The small texts of HTTP: addresses, percent signs, dates, and a buffer to write a request into. Pure.
 * Tests: test/unit/http/http_test.c. */
#ifndef WEFT_HTTP_TEXT_H
#define WEFT_HTTP_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Writes into the caller's array, always with a NUL behind. What does not fit is cut, and noted. */
struct http_text {
    char *at;
    size_t len, room;
    bool is_cut;
};
#define HTTP_TEXT(array) ((array)[0] = 0, (struct http_text){.at = (array), .room = sizeof(array)})

void http_print(struct http_text *text, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* All but A-Z a-z 0-9 - . _ ~ and what is in `plain` becomes %XX. */
void http_escape(struct http_text *text, const char *from, const char *plain);
/* The way back. False: it is malformed, has a NUL, or does not fit. */
bool http_unescape(const char *from, size_t len, char *to, size_t room);
/* Not empty, and neither blanks nor control characters nor any above 126: it may stand in a request's
 * head. */
bool http_is_word(const char *text);

/* In `len` bytes "name NUL value NUL … value", with a NUL behind: the first value of that name, in whatever
 * case. NULL: there is none. */
const char *http_find_field(const char *fields, size_t len, const char *name);
/* The body's length according to such fields, which a reader has accepted. -1: they do not give one. */
int64_t http_content_length(const char *fields, size_t len);

#define HTTP_HOST_MAX 256
#define HTTP_PATH_MAX 512

struct http_url {
    bool tls;
    uint16_t port;
    char host[HTTP_HOST_MAX]; /* IPv6 without brackets */
    char path[HTTP_PATH_MAX]; /* with the query, as it was written; may be "" */
};
/* "http://host", "https://[::1]:9000/path?query". False: anything else, also one with a user's name. */
bool http_url_parse(const char *text, struct http_url *url);
void http_print_host(struct http_text *text, const struct http_url *url); /* as the field Host has it */

/* "Sun, 06 Nov 1994 08:49:37 GMT" or "1994-11-06T08:49:37…" (UTC) as seconds since 1970; -1: it is neither,
 * or NULL. */
int64_t http_date_s(const char *text);

#endif
