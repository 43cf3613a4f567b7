/* An HTTP/1.1 client: one connection, one exchange at a time. Who wants several at once has several clients.
 * It shares its owner's io and thread; its completions have the client's address as their `user`.
 *
 *     http_begin() … http_take() for each completion, http_answer() each turn until it gives one
 *
 * The connection is kept for the next exchange with the same host, and is made anew when need be. Nothing is
 * tried again, no redirection is followed, no proxy is used. reader.h parses.
 *
 * Bounds: an answer's fields have HTTP_FIELDS_MAX bytes, its body `limit`. An exchange ends when nothing has
 * moved for `silence_us`, or when it creeps at less than HTTP_RATE_MIN.
 * Tests: test/unit/http/http_test.c, test/fuzz/bucket_fuzz.c. */
#ifndef WEFT_HTTP_CLIENT_H
#define WEFT_HTTP_CLIENT_H

#include "http/reader.h"
#include "http/text.h"
#include "http/trust.h"

#define HTTP_FIELDS_MAX    8192
#define HTTP_COMPLAINT_MAX 65536 /* of a body, when the status is 300 or more */
#define HTTP_RATE_MIN      8192  /* bytes a second */

struct http_request {
    const struct http_url *url; /* whom to ask; its path is not looked at. Copied */
    struct http_trust *tls;     /* if the url wants it; must stay until the answer */
    const char *head;           /* the request line (not HEAD) and all fields but Content-Length; copied */
    const void *body;           /* NULL: none, not even an empty one. Must stay until the answer */
    size_t body_len;
    size_t limit;
    int64_t silence_us;
};

struct http_answer {
    /* 0, or -errno: of the connection; -ETIMEDOUT; -ECANCELED; -EKEYREJECTED: the server's certificate;
     * -EBADMSG: it was not HTTP; -EFBIG: the body is above the limit. Then only the next three count,
     * and the fields if `status` is 200 or more. */
    int error;
    const char *why; /* the error in words */
    bool was_sent;   /* the server may have got the request */
    int status;
    char *body; /* with a NUL behind; malloc'ed: who takes it sets NULL here */
    size_t body_len;
    size_t fields_len;
    char fields[HTTP_FIELDS_MAX]; /* name NUL value NUL … */
};

/* All zeros, with `io` set, is a new one. Its members are its own. */
struct http_client {
    struct io *io;
    struct io_conn *conn;
    enum { HTTP_NONE, HTTP_CONNECTING, HTTP_OPEN, HTTP_CLOSING } link;
    enum { HTTP_IDLE, HTTP_WAITING, HTTP_RUNNING, HTTP_ENDED } step;
    struct http_url url;
    struct http_request request;
    char *head;
    size_t body_sent, body_room, moved_bytes;
    bool is_sending, is_in_value, is_complete;
    int64_t begun_us, moved_us;
    struct http_reader reader;
    struct http_answer answer;
    char tls_why[160];
};

void http_begin(struct http_client *client, const struct http_request *request);
void http_take(struct http_client *client, const struct io_completion *done);
/* Once, when the exchange has ended; else NULL. It is good until the next http_begin(). */
struct http_answer *http_answer(struct http_client *client);
int64_t http_deadline_us(const struct http_client *client); /* monotonic; INT64_MAX: none */
/* How much of a successful response's body has arrived, while the exchange runs; else 0. */
size_t http_arriving_bytes(const struct http_client *client);
/* The first field of that name, in whatever case; NULL: none. */
const char *http_field(const struct http_answer *answer, const char *name);

/* Closes the connection; an exchange ends with -ECANCELED. */
void http_hang_up(struct http_client *client);
bool http_is_closed(const struct http_client *client);
void http_free(struct http_client *client); /* when it is closed, or its io is gone */

#endif
