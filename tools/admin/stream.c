/* Sockets and TLS. hiredis would do this, but that of Debian 12 has no TLS. */
#include "tools/admin/stream.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/un.h>

#include "base/check.h"
#include "tools/admin/options.h"

void stream_close(struct stream *stream)
{
    BIO_free_all(stream->bio);
    ERR_clear_error();
    stream->bio = NULL;
    stream->begin = stream->end = 0;
}

bool stream_fail(struct stream *stream, const char *error)
{
    snprintf(stream->error, sizeof stream->error, "%s", error);
    stream_close(stream);
    return false;
}

static bool await(struct stream *stream, short events)
{
    struct pollfd wanted = {.fd = stream->fd, .events = events};
    int ready = -1;
    for (errno = EINTR; ready < 0 && errno == EINTR;) ready = poll(&wanted, 1, (int)options.timeout_ms);
    return ready > 0 || stream_fail(stream, format("no answer within %ld s", options.timeout_ms / 1000));
}

static const char *tls_reason(void)
{
    const unsigned long error = ERR_peek_error();
    const char *reason =
        ERR_SYSTEM_ERROR(error) ? strerror(ERR_GET_REASON(error)) : ERR_reason_error_string(error);
    return reason ? reason : "unknown error";
}

/* After an operation on the BIO has done nothing: true once it is worth repeating. */
static bool await_retry(struct stream *stream)
{
    SSL *ssl = NULL;
    if (BIO_should_retry(stream->bio)) return await(stream, BIO_should_read(stream->bio) ? POLLIN : POLLOUT);
    if (!ERR_peek_error()) return stream_fail(stream, "the server closed the connection");
    BIO_get_ssl(stream->bio, &ssl);
    const long verdict = ssl && SSL_get_verify_mode(ssl) ? SSL_get_verify_result(ssl) : X509_V_OK;
    if (verdict == X509_V_OK) return stream_fail(stream, format("TLS: %s", tls_reason()));
    return stream_fail(stream,
                       format("its certificate is not trusted: %s", X509_verify_cert_error_string(verdict)));
}

static bool open_address(struct stream *stream, const struct sockaddr *address, socklen_t len)
{
    int error = 0;
    stream->fd = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (stream->fd < 0) return stream_fail(stream, strerror(errno));
    stream->bio = BIO_new_socket(stream->fd, BIO_CLOSE);
    CHECK(stream->bio);
    setsockopt(stream->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (connect(stream->fd, address, len) && errno != EINPROGRESS)
        return stream_fail(stream, strerror(errno));
    if (!await(stream, POLLOUT)) return false;
    getsockopt(stream->fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof error});
    return !error || stream_fail(stream, strerror(error));
}

static bool open_unix(struct stream *stream, const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address.sun_path) return stream_fail(stream, strerror(ENAMETOOLONG));
    memcpy(address.sun_path, path, strlen(path));
    return open_address(stream, (struct sockaddr *)&address, sizeof address);
}

static bool open_tcp(struct stream *stream, const char *host, const char *port)
{
    struct addrinfo *found;
    const int error = getaddrinfo(host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found);
    if (error) return stream_fail(stream, gai_strerror(error));
    for (const struct addrinfo *at = found; at && !stream->bio; at = at->ai_next)
        open_address(stream, at->ai_addr, at->ai_addrlen);
    freeaddrinfo(found);
    return stream->bio;
}

/* Returns the file or list that cannot be used, or NULL. */
static const char *configure_tls(SSL_CTX *context, const struct tls_options *tls)
{
    const char *key = tls->key ? tls->key : tls->cert;
    SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    SSL_CTX_set_verify(context, tls->insecure ? SSL_VERIFY_NONE : SSL_VERIFY_PEER, NULL);
    if (!tls->cacert && !tls->cacertdir && !tls->insecure) {
        SSL_CTX_set_default_verify_paths(context);
        /* The image has only this file, and none of OpenSSL's links to it. */
        if (!getenv("SSL_CERT_FILE")) SSL_CTX_load_verify_file(context, "/etc/ssl/certs/ca-certificates.crt");
        ERR_clear_error();
    }
    if (tls->cacert && !SSL_CTX_load_verify_file(context, tls->cacert)) return tls->cacert;
    if (tls->cacertdir && !SSL_CTX_load_verify_dir(context, tls->cacertdir)) return tls->cacertdir;
    if (tls->cert && !SSL_CTX_use_certificate_chain_file(context, tls->cert)) return tls->cert;
    if (key && !SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM)) return key;
    if (tls->ciphers && !SSL_CTX_set_cipher_list(context, tls->ciphers)) return tls->ciphers;
    if (tls->ciphersuites && !SSL_CTX_set_ciphersuites(context, tls->ciphersuites)) return tls->ciphersuites;
    return NULL;
}

static bool start_tls(struct stream *stream, const struct tls_options *tls, const char *host)
{
    SSL *ssl = NULL;
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    if (!context) return stream_fail(stream, format("TLS: %s", tls_reason()));
    const char *unusable = configure_tls(context, tls);
    BIO *layer = unusable ? NULL : BIO_new_ssl(context, true);
    SSL_CTX_free(context);
    if (unusable) return stream_fail(stream, format("cannot use %s: %s", unusable, tls_reason()));
    CHECK(layer);
    stream->bio = BIO_push(layer, stream->bio);
    BIO_get_ssl(layer, &ssl);
    if (tls->sni) SSL_set_tlsext_host_name(ssl, tls->sni);
    /* Anybody can get a certificate from a public CA, so with those the name must match too. */
    if (!tls->cacert && !tls->cacertdir && !SSL_set1_host(ssl, tls->sni ? tls->sni : host))
        return stream_fail(stream, "its name cannot be verified");
    while (BIO_do_handshake(layer) <= 0)
        if (!await_retry(stream)) return stream_fail(stream, format("TLS handshake: %s", stream->error));
    return true;
}

bool stream_open(struct stream *stream, const struct endpoint *endpoint)
{
    stream_close(stream);
    if (endpoint->socket) return open_unix(stream, endpoint->socket);
    return open_tcp(stream, endpoint->host, endpoint->port) &&
           (!endpoint->uses_tls || start_tls(stream, &endpoint->tls, endpoint->host));
}

bool stream_is_idle(const struct stream *stream)
{
    struct pollfd wanted = {.fd = stream->fd, .events = POLLIN};
    return stream->bio && stream->begin == stream->end && poll(&wanted, 1, 0) == 0;
}

bool stream_write(struct stream *stream, const void *bytes, size_t len)
{
    CHECK(stream->bio);
    for (size_t done = 0, written; done < len; done += written)
        while (!BIO_write_ex(stream->bio, (const char *)bytes + done, len - done, &written))
            if (!await_retry(stream)) return false;
    return true;
}

bool stream_read(struct stream *stream, void *bytes, size_t len)
{
    CHECK(stream->bio);
    while (len) {
        if (stream->begin == stream->end) {
            stream->begin = stream->end = 0;
            while (!BIO_read_ex(stream->bio, stream->input, sizeof stream->input, &stream->end))
                if (!await_retry(stream)) return false;
        }
        const size_t unread = stream->end - stream->begin, part = len < unread ? len : unread;
        bytes = mempcpy(bytes, stream->input + stream->begin, part);
        stream->begin += part;
        len -= part;
    }
    return true;
}

bool stream_read_line(struct stream *stream, char *line, size_t size)
{
    for (size_t len = 0; len < size; len++) {
        if (!stream_read(stream, line + len, 1)) return false;
        if (line[len] != '\n') continue;
        line[len - (len && line[len - 1] == '\r')] = 0;
        return true;
    }
    return stream_fail(stream, "a line of its reply is too long");
}
