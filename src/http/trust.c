/* See trust.h. Parsing a system's bundle takes far longer than reading it, so only a changed file is
 * parsed. */
#include "http/trust.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/environment.h"
#include "base/hash.h"

#define FILE_BYTES_MAX (16U << 20)

struct http_trust {
    struct io *io;
    struct tls_context *context;
    uint64_t file_hash;        /* of the contents that `context` was made from */
    char error[TLS_ERROR_MAX]; /* "": none */
    char file[];
};

static const char *choose_file(struct io *io, const char *file, char *const *environment)
{
    static const char *const systems[] = {"/etc/ssl/certs/ca-certificates.crt",
                                          "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
                                          "/etc/ssl/cert.pem"};
    if (!file) file = environment_get(environment, "SSL_CERT_FILE");
    for (size_t i = 0; !file && i < ARRAY_LEN(systems); i++)
        if (io_file_size(io, systems[i]) > 0) file = systems[i];
    return file ? file : systems[0];
}

/* 0: it cannot be read. */
static uint64_t hash_file(const struct http_trust *trust)
{
    size_t len = 0;
    int error = 0;
    char *text = io_file_load(trust->io, trust->file, FILE_BYTES_MAX, &len, &error);
    const uint64_t hash = text ? hash_bytes(text, len, 0) | 1 : 0;
    free(text);
    return hash;
}

static void reload(struct http_trust *trust)
{
    const uint64_t hash = hash_file(trust); /* first, so that a change from here on is seen next time */
    if (!trust->context || hash != trust->file_hash) {
        const struct tls_settings settings = {.ca_cert_file = trust->file, .checks_name = true};
        struct tls_context *fresh = tls_context_create_client(trust->io, &settings, trust->error);
        if (!fresh) return;
        tls_context_release(trust->context);
        trust->context = fresh;
        trust->file_hash = hash;
    }
    trust->error[0] = '\0';
}

struct http_trust *http_trust_create(struct io *io, const char *file, char *const *environment,
                                     char error[TLS_ERROR_MAX])
{
    file = choose_file(io, file, environment);
    const size_t size = strlen(file) + 1;
    struct http_trust *trust = calloc(1, sizeof *trust + size);
    if (trust) {
        trust->io = io;
        memcpy(trust->file, file, size);
        reload(trust);
        if (trust->context) return trust;
    }
    snprintf(error, TLS_ERROR_MAX, "%s", trust ? trust->error : "out of memory");
    free(trust);
    return NULL;
}

void http_trust_destroy(struct http_trust *trust)
{
    if (trust) tls_context_release(trust->context);
    free(trust);
}

struct io_conn *http_trust_connect(struct http_trust *trust, const char *host, uint16_t port, void *user,
                                   int *error)
{
    reload(trust);
    return io_tls_connect(trust->io, trust->context, host, port, user, error);
}

const char *http_trust_error(const struct http_trust *trust)
{
    return trust->error[0] ? trust->error : NULL;
}
