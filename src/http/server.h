/* An HTTP/1.1 server on its owner's io and thread. It knows requests and answers, and nothing of what they
 * mean. reader.h parses.
 *
 *     accept ──▶ READS ──▶ handler ──▶ ANSWERS ──▶ READS, the next request
 *                                         ├──▶ LINGERS: the peer gets time to read a refusal ──▶ closed
 *                                         └──▶ LEAVES: the socket goes to the owner (http_hand_over)
 *
 * Bounds
 *  1. HTTP_SERVER_CONNS_MAX connections, and HTTP_SERVER_BYTES_MAX for all their bodies and answers. Who
 *     needs room gets it from the connection that has been in its state for longest: peers that only hold on
 *     keep nobody out.
 *  2. A head has HTTP_SERVER_HEAD_MAX bytes, a body HTTP_SERVER_BODY_MAX; its length must be told.
 *     "Expect: 100-continue" is answered once the head is within these bounds.
 *  3. A request has HTTP_SERVER_PATIENCE_US from its first byte to its last, an answer as long to be taken.
 *  4. One request at a time: while a connection is answered, nothing more is read from it.
 *
 * Tests: test/unit/http/http_server_test.c, test/fuzz/http_fuzz.c, test/blackbox/telemetry/http_test.py. */
#ifndef WEFT_HTTP_SERVER_H
#define WEFT_HTTP_SERVER_H

#include "base/slice.h"
#include "io/tls/tls.h"
#include "io/tls/tls_slot.h"

#define HTTP_SERVER_CONNS_MAX   128
#define HTTP_SERVER_HEAD_MAX    16384
#define HTTP_SERVER_BODY_MAX    (4u << 20)
#define HTTP_SERVER_BYTES_MAX   (16u << 20)
#define HTTP_SERVER_PATIENCE_US 30000000
#define HTTP_SERVER_IDLE_US     120000000 /* between two requests */

struct http_server;
struct http_call; /* one request, while the handler runs */

struct http_handler {
    void *context;
    /* Calls one of http_respond(), http_say(), http_hand_over(), once. */
    void (*serve)(void *context, struct http_call *call);
    /* After http_hand_over(): the socket and the request's body (malloc'ed) are the owner's.
     * `is_relayed`: by a proxy that has said so (Forwarded, X-Forwarded-For). */
    void (*take_over)(void *context, io_socket socket, char *body, size_t len, bool is_relayed);
};

struct http_server_stats {
    uint64_t requests, refused;  /* answered; ... with 400 to 499 */
    uint64_t cut_off;            /* connections: too slow, or for room */
    uint64_t connections, bytes; /* now */
};

struct http_server *http_server_create(struct io *io,
                                       const struct http_handler *handler); /* NULL: no memory */
/* As io_listen_tcp(), until the io ends. The port, or -errno. */
int http_server_listen(struct http_server *server, const char *address, uint16_t port);
/* The same at a Unix socket, which those may use whom the umask allows it. 0 or -errno. */
int http_server_listen_unix(struct http_server *server, const char *path);
/* Who comes from now on speaks TLS, with the slot's context. The slot must outlive the server. */
void http_server_secure(struct http_server *server, struct tls_slot *slot);
bool http_server_take(struct http_server *server, const struct io_completion *done); /* false: not its own */
/* Once a turn. Returns when the next one is due: monotonic; INT64_MAX: never. */
int64_t http_server_step(struct http_server *server);
const struct http_server_stats *http_server_stats(const struct http_server *server);
void http_server_destroy(struct http_server *server); /* when its io is gone; NULL is fine */

/* ---- for the handler ---- */
enum http_verb { HTTP_VERB_GET /* also HEAD */, HTTP_VERB_POST, HTTP_VERB_OTHER };
enum http_verb http_call_verb(const struct http_call *call);
const char *http_call_path(const struct http_call *call); /* as it was sent, without the query */
const char *http_call_field(const struct http_call *call, const char *name); /* the first; NULL: none */
void http_call_local_address(const struct http_call *call, char address[IO_ADDRESS_MAX]);

/* `fields`: each with its CRLF. They are copied, and so is the body. The request is gone afterwards. */
void http_respond(struct http_call *call, int status, const char *fields, struct slice body);
/* With a sentence as plain text. */
void http_say(struct http_call *call, int status, const char *fields, const char *sentence);
/* Sends the head of a 200 whose body ends with the connection; take_over() follows, unless the peer goes. */
void http_hand_over(struct http_call *call, const char *fields);

#endif
