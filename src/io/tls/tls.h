/* tls: connections that are encrypted, as a layer above every backend.
 *
 * A socket that was accepted becomes one that speaks TLS by io_tls_accept(); from there on it is attached,
 * sent to, detached and closed like any other, on any io, and keeps the rules of io.h: what comes out of
 * io_wait() are the bytes that the peer has written, what goes into io_send() is encrypted on its way.
 *
 *     listener ──IO_ACCEPT──▶ io_tls_accept() ──▶ io_attach() ──IO_SECURED──▶ IO_RECV, io_send() …
 *                             io_tls_connect() ─────────────────IO_CONNECT──▶
 *
 * Sends may begin before the handshake has ended; they wait for it. Handshakes run in slices of
 * TLS_SLICE_US a turn beside everything else. Of those who have not finished theirs, an io keeps
 * TLS_HANDSHAKES_MAX that it waits for, each for TLS_HANDSHAKE_US: beyond that the oldest is closed.
 * A connection that fails gives IO_RECV with -EPROTO (or -ETIMEDOUT) and has to be closed.
 *
 * A connection without TLS pays nothing: it has the backend's own functions, and an io looks for encrypted
 * ones among its completions only from its first on. Tests: test/unit/io/io_tls_test.c,
 * test/blackbox/clients/tls_test.py.
 */
#ifndef WEFT_IO_TLS_TLS_H
#define WEFT_IO_TLS_TLS_H

#include "io/io.h"

#define TLS_SLICE_US       500
#define TLS_HANDSHAKES_MAX 1024
#define TLS_HANDSHAKE_US   10000000

enum tls_auth { TLS_AUTH_NO, TLS_AUTH_YES, TLS_AUTH_OPTIONAL };

/* Paths and lists as Redis's directives have them; "" where there is none. */
struct tls_settings {
    const char *cert_file, *key_file, *key_file_pass; /* PEM; the certificate's chain stands behind it */
    const char *ca_cert_file, *ca_cert_dir;           /* whom to trust */
    const char *dh_params_file;
    const char *protocols; /* "TLSv1.2 TLSv1.3", the default */
    const char *ciphers, *ciphersuites;
    enum tls_auth auth; /* must a client show a certificate? */
    bool prefer_server_ciphers, session_caching;
    bool checks_name;        /* a client: tells its host (SNI), which must be in the certificate */
    bool alerts_plain_peers; /* a server: answers plain text with an alert (io_tls_is_opening) */
    bool trusts_itself;      /* the CAs must accept its own certificate, whatever the date */
    int64_t session_cache_size, session_cache_timeout_s;
};

/* Keys and rules for many connections. Unchangeable and counted: each connection holds it, so a new one may
 * take its place while clients of the old one stay. Any thread. */
struct tls_context;

#define TLS_ERROR_MAX 512
/* Reads the files. NULL with a sentence that names what is wrong. */
struct tls_context *tls_context_create(struct io *io, const struct tls_settings *settings,
                                       char error[TLS_ERROR_MAX]);
/* For io_tls_connect(): verifies the peer by the ca files, if there are any, and shows a certificate, if
 * there is one. */
struct tls_context *tls_context_create_client(struct io *io, const struct tls_settings *settings,
                                              char error[TLS_ERROR_MAX]);
struct tls_context *tls_context_retain(struct tls_context *context);
void tls_context_release(struct tls_context *context);
/* When the certificate ends: seconds since 1970. */
int64_t tls_context_expires_s(const struct tls_context *context);
/* Whether it has loaded at least one CA certificate. */
bool tls_context_has_ca(const struct tls_context *context);

/* The accepted socket as one that speaks TLS; IO_SOCKET_NONE (and the socket is still the caller's) without
 * memory. */
io_socket io_tls_accept(struct tls_context *context, io_socket socket);
/* io_connect(); IO_CONNECT comes when the handshake is done, too. */
struct io_conn *io_tls_connect(struct io *io, struct tls_context *context, const char *address, uint16_t port,
                               void *user, int *error);

/* After IO_CONNECT with -EPROTO: what is wrong with the peer's certificate; static. NULL: it was not that. */
const char *io_tls_distrust(struct io_conn *conn);
/* Why TLS has failed on a connection that is not closed yet, as a static clause such as "the peer's
 * certificate has expired". NULL: it has not, or the connection is plain. */
const char *io_tls_failure(struct io_conn *conn);
/* The same for a connection that has ended or timed out. Also names a peer that accepted the connection and
 * never answered the handshake: a server without TLS does that, but so does a proxy whose server is down. */
const char *io_tls_explain(struct io_conn *conn);
/* For the first bytes received on a plain connection: are they a TLS client's hello or, if this side has
 * connected, the alert of `alerts_plain_peers`? */
bool io_tls_is_opening(const uint8_t *bytes, size_t len, bool has_connected);

/* Is nothing of the layer's own on its way out? Else io_detach() waits for a peer that may never read it.
 * True for plain connections. */
bool io_tls_is_quiet(struct io_conn *conn);

/* Bytes that it keeps beyond what its owner has given it: encrypted, and not taken by the system yet, or
 * received and not decrypted yet. 0 for plain connections. */
size_t io_tls_backlog(struct io_conn *conn);

/* Bytes that an io holds for its TLS connections, beside their backlogs and their ciphers' state; 0 when it
 * has none. Its thread only. */
size_t io_tls_memory(const struct io *io);

enum tls_name { TLS_NAME_CN, TLS_NAME_URI };
/* Of the certificate that the peer has shown and that was found good: its common name, or the first URI among
 * its alternative names. False: there is none, or it does not fit. `conn` must be a TLS connection whose
 * handshake is done. */
bool io_tls_peer_name(struct io_conn *conn, enum tls_name which, char *buf, size_t size);

#endif
