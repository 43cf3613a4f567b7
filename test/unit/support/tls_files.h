/* Certificates for tests of TLS, of test/certificates.sh in a directory of their own: an authority's, a
 * server's and a client's ("ada"). The server's key is an RSA one, whose signatures take longer than a
 * slice. */
#ifndef WEFT_TEST_TLS_FILES_H
#define WEFT_TEST_TLS_FILES_H

#include "io_suite.h"
#include "io/tls/tls_cipher.h"

static char tls_directory[64];

static inline const char *tls_file(const char *name)
{
    static char paths[8][128];
    static int next;
    char *path = paths[next++ % 8];
    snprintf(path, sizeof(paths[0]), "%s/%s", tls_directory, name);
    return path;
}

static inline void tls_files_make(void)
{
    char script[128];
    strcpy(tls_directory, "/tmp/weft-tls-XXXXXX");
    CHECK(mkdtemp(tls_directory) != NULL);
    snprintf(script, sizeof(script), "test/certificates.sh %s server:30:2048 ada", tls_directory);
    if (system(script) != 0) fail_msg("no certificates: see %s/openssl.log", tls_directory);
}

static inline void tls_files_remove(void)
{
    char script[128];
    snprintf(script, sizeof(script), "rm -r %s", tls_directory);
    CHECK(system(script) == 0);
}

static inline struct tls_settings tls_settings_of(const char *who)
{
    char name[32];
    struct tls_settings settings = {.ca_cert_file = tls_file("ca.crt"),
                                    .auth = TLS_AUTH_YES,
                                    .session_caching = true,
                                    .session_cache_size = 100,
                                    .session_cache_timeout_s = 300};
    snprintf(name, sizeof(name), "%s.crt", who);
    settings.cert_file = tls_file(name);
    snprintf(name, sizeof(name), "%s.key", who);
    settings.key_file = tls_file(name);
    return settings;
}

/* Doors and peers of the suite speak TLS, with certificates on both sides; in the simulator, what stands in
 * for it.
 */
static inline void suite_encrypt(struct suite *s)
{
    if (s->simulated) {
        s->tls = tls_standin_create();
        s->tls_client = tls_standin_create();
        return;
    }
    char error[TLS_ERROR_MAX];
    int status;
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &status); /* any will do */
    struct io *io = io_create(world, &status);
    struct tls_settings server = tls_settings_of("server"), client = tls_settings_of("ada");
    s->tls = tls_context_create(io, &server, error);
    if (s->tls == NULL) fail_msg("%s", error);
    s->tls_client = tls_context_create_client(io, &client, error);
    if (s->tls_client == NULL) fail_msg("%s", error);
    io_destroy(io);
    io_world_destroy(world);
}

#endif
