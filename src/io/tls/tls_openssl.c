/* OpenSSL behind tls_cipher.h. An SSL object reads and writes the io's struct tls_wire through a BIO of our
 * own, which copies each byte once and never calls the system; files are read by io. Errors leave the
 * thread's queue of errors empty, as SSL_get_error() looks into it. */
#include "io/backend.h"
#include "io/tls/tls_cipher.h"
#include "io/tls/tls_failure.h"
#include "base/calendar.h"
#include "base/check.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#define FILE_BYTES_MAX (16u << 20)
#define SESSIONS_OF    "weft" /* sessions are resumed only where they began */

struct openssl_context {
    struct tls_context base;
    SSL_CTX *ssl;
    BIO_METHOD *wire;
    bool checks_name, alerts_plain_peers;
};

static struct openssl_context *of_context(const struct tls_context *context)
{
    return (struct openssl_context *)(uintptr_t)context;
}
static SSL *ssl_of(struct tls_end *end)
{
    return (SSL *)end;
}

/* ---- the wire ---- */

static int wire_read(BIO *bio, char *to, int len)
{
    struct tls_wire *wire = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (wire->in_len == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    if ((size_t)len > wire->in_len) len = (int)wire->in_len;
    memcpy(to, wire->in, (size_t)len);
    wire->in += len;
    wire->in_len -= (size_t)len;
    return len;
}

/* Whoever asks an end for more than fits has miscounted, but for a handshake with a monstrous certificate. */
static int wire_write(BIO *bio, const char *bytes, int len)
{
    struct tls_buffer *out = ((struct tls_wire *)BIO_get_data(bio))->out;
    BIO_clear_retry_flags(bio);
    if (out->len + (size_t)len > TLS_BUFFER_BYTES) return -1;
    memcpy(out->bytes + out->len, bytes, (size_t)len);
    out->len += (size_t)len;
    return len;
}

static long wire_control(BIO *bio, int command, long number, void *pointer)
{
    return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *wire_method(void)
{
    BIO_METHOD *method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "wire");
    if (method == NULL) return NULL;
    BIO_meth_set_read(method, wire_read);
    BIO_meth_set_write(method, wire_write);
    BIO_meth_set_ctrl(method, wire_control);
    return method;
}

/* ---- ends ---- */

/* A number is not told to the server (RFC 6066). */
static bool expect_host(SSL *ssl, const char *host)
{
    X509_VERIFY_PARAM *rules = SSL_get0_param(ssl);
    X509_VERIFY_PARAM_set_hostflags(rules, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    if (X509_VERIFY_PARAM_set1_ip_asc(rules, host) == 1) return true;
    ERR_clear_error();
    return X509_VERIFY_PARAM_set1_host(rules, host, 0) == 1 && SSL_set_tlsext_host_name(ssl, host) == 1;
}

static struct tls_end *openssl_open(struct tls_context *context, const char *host)
{
    struct openssl_context *of = of_context(context);
    SSL *ssl = SSL_new(of->ssl);
    bool good = ssl != NULL && (!of->checks_name || expect_host(ssl, host));
    BIO *bio = good ? BIO_new(of->wire) : NULL;
    if (bio == NULL) {
        SSL_free(ssl);
        ERR_clear_error();
        return NULL;
    }
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl, bio, bio);
    (host == NULL ? SSL_set_accept_state : SSL_set_connect_state)(ssl);
    return (struct tls_end *)ssl;
}

static void openssl_close(struct tls_end *end)
{
    SSL_free(ssl_of(end));
}

static void openssl_attach(struct tls_end *end, struct tls_wire *wire)
{
    BIO_set_data(SSL_get_rbio(ssl_of(end)), wire);
}

/* What a call that returned `result` <= 0 means: 0 the end, -EAGAIN, -EPROTO. */
static int outcome(SSL *ssl, int result)
{
    int error = SSL_get_error(ssl, result);
    if (error == SSL_ERROR_WANT_READ) return -EAGAIN;
    if (error != SSL_ERROR_ZERO_RETURN && SSL_get_app_data(ssl) == NULL)
        SSL_set_app_data(ssl, (uintptr_t)tls_failure_text(ERR_peek_error(), SSL_get_verify_result(ssl)));
    ERR_clear_error();
    return error == SSL_ERROR_ZERO_RETURN ? 0 : -EPROTO;
}

/* OpenSSL hangs up on plain text without a word, which the peer cannot tell from a crash. */
static void alert_plain_peer(SSL *ssl)
{
    const struct openssl_context *of = SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));
    if (!of->alerts_plain_peers || !tls_failure_is_plain_text(ERR_peek_error())) return;
    BIO *bio = SSL_get_rbio(ssl);
    ((struct tls_wire *)BIO_get_data(bio))->out->len = 0; /* in place of any alert of the library */
    wire_write(bio, TLS_PLAIN_PEER_ALERT, sizeof TLS_PLAIN_PEER_ALERT - 1);
}

static int openssl_shake(struct tls_end *end)
{
    int result = SSL_do_handshake(ssl_of(end));
    if (result == 1) {
        ERR_clear_error(); /* also a success may leave some */
        return 1;
    }
    alert_plain_peer(ssl_of(end));
    return outcome(ssl_of(end), result) == -EAGAIN ? 0 : -EPROTO;
}

static int64_t openssl_read(struct tls_end *end, uint8_t *to, size_t room)
{
    int result = SSL_read(ssl_of(end), to, room > INT32_MAX ? INT32_MAX : (int)room);
    return result > 0 ? result : outcome(ssl_of(end), result);
}

static bool openssl_write(struct tls_end *end, const void *bytes, size_t len)
{
    int result = SSL_write(ssl_of(end), bytes, (int)len);
    if (result == (int)len) return true;
    ERR_clear_error();
    return false;
}

static void openssl_finish(struct tls_end *end)
{
    SSL_shutdown(ssl_of(end));
    ERR_clear_error();
}

/* A name with a NUL inside is a trick. */
static bool copy_name(const ASN1_STRING *text, char *buf, size_t size)
{
    unsigned char *utf8 = NULL;
    int len = text != NULL ? ASN1_STRING_to_UTF8(&utf8, text) : -1;
    bool good = len > 0 && (size_t)len < size && memchr(utf8, 0, (size_t)len) == NULL;
    if (good) {
        memcpy(buf, utf8, (size_t)len);
        buf[len] = 0;
    }
    OPENSSL_free(utf8);
    return good;
}

static bool copy_common_name(X509 *certificate, char *buf, size_t size)
{
    X509_NAME *subject = X509_get_subject_name(certificate);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    return at >= 0 && copy_name(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)), buf, size);
}

static bool copy_uri(X509 *certificate, char *buf, size_t size)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    bool good = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type != GEN_URI) continue;
        good = copy_name(name->d.uniformResourceIdentifier, buf, size);
        break;
    }
    GENERAL_NAMES_free(names);
    return good;
}

static bool openssl_peer_name(struct tls_end *end, enum tls_name which, char *buf, size_t size)
{
    X509 *certificate = SSL_get0_peer_certificate(ssl_of(end));
    bool good = certificate != NULL && SSL_get_verify_result(ssl_of(end)) == X509_V_OK &&
                (which == TLS_NAME_CN ? copy_common_name : copy_uri)(certificate, buf, size);
    ERR_clear_error();
    return good;
}

static const char *openssl_distrust(struct tls_end *end)
{
    long result = SSL_get_verify_result(ssl_of(end));
    return result == X509_V_OK ? NULL : X509_verify_cert_error_string(result);
}

static const char *openssl_failure(struct tls_end *end)
{
    return SSL_get_app_data(ssl_of(end));
}

static void openssl_destroy(struct tls_context *context)
{
    struct openssl_context *of = of_context(context);
    SSL_CTX_free(of->ssl);
    BIO_meth_free(of->wire);
    free(of);
}

static const struct tls_cipher openssl_cipher = {
    .destroy = openssl_destroy,
    .open = openssl_open,
    .close = openssl_close,
    .attach = openssl_attach,
    .shake = openssl_shake,
    .read = openssl_read,
    .write = openssl_write,
    .finish = openssl_finish,
    .peer_name = openssl_peer_name,
    .distrust = openssl_distrust,
    .failure = openssl_failure,
};

/* ---- contexts ---- */

/* What is being built, and why it cannot be. */
struct builder {
    struct io *io;
    const struct tls_settings *settings;
    SSL_CTX *ssl;
    int64_t expires_s; /* of the certificate */
    bool has_ca;
    char *error;
};

static bool is_given(const char *text)
{
    return text != NULL && text[0] != 0;
}

/* Says what is wrong, with OpenSSL's reason if it has one. Returns false. */
__attribute__((format(printf, 2, 3))) static bool refuse(struct builder *b, const char *format, ...)
{
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());
    va_list arguments;
    va_start(arguments, format);
    int len = vsnprintf(b->error, TLS_ERROR_MAX, format, arguments);
    va_end(arguments);
    if (reason != NULL && len >= 0 && len < TLS_ERROR_MAX)
        snprintf(b->error + len, TLS_ERROR_MAX - (size_t)len, ": %s", reason);
    ERR_clear_error();
    return false;
}

/* A file as a BIO over its bytes, which `*text` holds. NULL after refusing it. */
static BIO *load(struct builder *b, const char *what, const char *path, char **text)
{
    size_t len;
    int error = 0;
    *text = io_file_load(b->io, path, FILE_BYTES_MAX, &len, &error);
    if (*text == NULL) {
        refuse(b, "Failed to load %s %s: %s", what, path, strerror(-error));
        return NULL;
    }
    if (len >= 2 && (memcmp(*text, "\xff\xfe", 2) == 0 || memcmp(*text, "\xfe\xff", 2) == 0)) {
        refuse(b, "Failed to load %s %s: it is encoded as UTF-16; save it as UTF-8", what, path);
        free(*text);
        *text = NULL;
        return NULL;
    }
    BIO *bio = BIO_new_mem_buf(*text, (int)len);
    CHECK(bio != NULL);
    return bio;
}

static void unload(BIO *bio, char *text)
{
    BIO_free(bio);
    free(text);
}

/* Since 1970. */
static int64_t seconds_of(const ASN1_TIME *time)
{
    struct tm t;
    if (!ASN1_TIME_to_tm(time, &t)) return INT64_MAX;
    return calendar_seconds(
        (struct calendar){t.tm_year + 1900, t.tm_mon + 1, t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec});
}

/* The certificate, and behind it in the same file those that lead to one that clients know. */
static bool use_certificate(struct builder *b)
{
    char *text;
    const char *path = b->settings->cert_file;
    BIO *bio = load(b, "certificate", path, &text);
    if (bio == NULL) return false;
    X509 *certificate = PEM_read_bio_X509_AUX(bio, NULL, NULL, NULL), *more;
    bool good = certificate != NULL && SSL_CTX_use_certificate(b->ssl, certificate) == 1;
    if (good) b->expires_s = seconds_of(X509_get0_notAfter(certificate));
    while (good && (more = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL)
        good = SSL_CTX_add0_chain_cert(b->ssl, more) == 1;
    good = good && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE; /* the file's end */
    if (!good) refuse(b, "Failed to load certificate %s", path);
    ERR_clear_error();
    X509_free(certificate);
    unload(bio, text);
    return good;
}

static int give_password(char *buf, int size, int writes, void *password)
{
    int len = (int)strlen(password);
    if (len > size) return -1;
    memcpy(buf, password, (size_t)len);
    return len;
}

/* A passphrase from a variable may have a line end that the key's has not. */
static EVP_PKEY *read_key(BIO *bio, const char *password)
{
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, give_password, (void *)(uintptr_t)password);
    char trimmed[PEM_BUFSIZE];
    size_t len = strlen(password);
    while (len > 0 && (password[len - 1] == '\n' || password[len - 1] == '\r')) len--;
    if (key != NULL || password[len] == 0 || len >= sizeof trimmed || BIO_reset(bio) != 1) return key;
    ERR_clear_error();
    memcpy(trimmed, password, len);
    trimmed[len] = 0;
    key = PEM_read_bio_PrivateKey(bio, NULL, give_password, trimmed);
    OPENSSL_cleanse(trimmed, len);
    return key;
}

static bool use_key(struct builder *b)
{
    char *text;
    const struct tls_settings *settings = b->settings;
    const char *password = settings->key_file_pass != NULL ? settings->key_file_pass : "";
    BIO *bio = load(b, "private key", settings->key_file, &text);
    if (bio == NULL) return false;
    EVP_PKEY *key = read_key(bio, password);
    bool good =
        key != NULL && SSL_CTX_use_PrivateKey(b->ssl, key) == 1 && SSL_CTX_check_private_key(b->ssl) == 1;
    if (!good) refuse(b, "Failed to load private key %s", settings->key_file);
    OPENSSL_cleanse(text, strlen(text));
    EVP_PKEY_free(key);
    unload(bio, text);
    return good;
}

static bool trust_file(struct builder *b, const char *path)
{
    char *text;
    BIO *bio = load(b, "CA certificates", path, &text);
    if (bio == NULL) return false;
    X509_STORE *store = SSL_CTX_get_cert_store(b->ssl);
    STACK_OF(X509_INFO) *all = PEM_X509_INFO_read_bio(bio, NULL, NULL, NULL);
    int trusted = 0;
    for (int i = 0; i < sk_X509_INFO_num(all); i++) {
        const X509_INFO *info = sk_X509_INFO_value(all, i);
        if (info->x509 != NULL) trusted += X509_STORE_add_cert(store, info->x509);
        if (info->crl != NULL) X509_STORE_add_crl(store, info->crl);
    }
    sk_X509_INFO_pop_free(all, X509_INFO_free);
    if (trusted == 0) refuse(b, "Failed to load CA certificates %s", path);
    ERR_clear_error();
    unload(bio, text);
    b->has_ca |= trusted > 0;
    return trusted > 0;
}

/* A directory as c_rehash makes it: names are hashes of the subject. All are read at once. */
static bool trust_directory(struct builder *b, const char *path)
{
#define HEX "[0-9a-f]"
    char pattern[4096], **names = NULL;
    size_t count = 0;
    snprintf(pattern, sizeof(pattern), "%s/" HEX HEX HEX HEX HEX HEX HEX HEX ".[0-9]*", path);
    io_file_glob(b->io, pattern, &names, &count);
    bool good = true;
    for (size_t i = 0; i < count; i++) {
        good = good && trust_file(b, names[i]);
        free(names[i]);
    }
    free(names);
    return good;
}

static bool trust(struct builder *b)
{
    const struct tls_settings *settings = b->settings;
    return (!is_given(settings->ca_cert_file) || trust_file(b, settings->ca_cert_file)) &&
           (!is_given(settings->ca_cert_dir) || trust_directory(b, settings->ca_cert_dir));
}

static bool use_dh_params(struct builder *b)
{
    char *text;
    const char *path = b->settings->dh_params_file;
    if (!is_given(path)) return SSL_CTX_set_dh_auto(b->ssl, 1) == 1;
    BIO *bio = load(b, "DH parameters", path, &text);
    if (bio == NULL) return false;
    EVP_PKEY *params = PEM_read_bio_Parameters(bio, NULL);
    bool good = params != NULL && SSL_CTX_set0_tmp_dh_pkey(b->ssl, params) == 1;
    if (!good) {
        refuse(b, "Failed to load DH parameters %s", path);
        EVP_PKEY_free(params);
    }
    unload(bio, text);
    return good;
}

/* "TLSv1.2 TLSv1.3": all that are not named are off. */
static bool choose_protocols(struct builder *b)
{
    static const struct {
        const char *name;
        uint64_t off;
    } protocols[] = {{"tlsv1", SSL_OP_NO_TLSv1},
                     {"tlsv1.1", SSL_OP_NO_TLSv1_1},
                     {"tlsv1.2", SSL_OP_NO_TLSv1_2},
                     {"tlsv1.3", SSL_OP_NO_TLSv1_3}};
    const char *at = is_given(b->settings->protocols) ? b->settings->protocols : "TLSv1.2 TLSv1.3";
    uint64_t off = SSL_OP_NO_TLSv1 | SSL_OP_NO_TLSv1_1 | SSL_OP_NO_TLSv1_2 | SSL_OP_NO_TLSv1_3, all = off;
    for (size_t len; *(at += strspn(at, " ")) != 0; at += len) {
        uint64_t was = off;
        len = strcspn(at, " ");
        for (size_t i = 0; i < ARRAY_LEN(protocols); i++)
            if (strlen(protocols[i].name) == len && strncasecmp(protocols[i].name, at, len) == 0)
                off &= ~protocols[i].off;
        if (off == was)
            return refuse(b, "Invalid tls-protocols: use a combination of 'TLSv1', 'TLSv1.1', 'TLSv1.2' and "
                             "'TLSv1.3'");
    }
    if (off == all) return refuse(b, "tls-protocols lists no TLS version");
    SSL_CTX_set_options(b->ssl, off);
    return true;
}

static bool choose_ciphers(struct builder *b)
{
    const struct tls_settings *settings = b->settings;
    if (is_given(settings->ciphers) && !SSL_CTX_set_cipher_list(b->ssl, settings->ciphers))
        return refuse(b, "Failed to configure ciphers %s", settings->ciphers);
    if (is_given(settings->ciphersuites) && !SSL_CTX_set_ciphersuites(b->ssl, settings->ciphersuites))
        return refuse(b, "Failed to configure ciphersuites %s", settings->ciphersuites);
    if (settings->prefer_server_ciphers) SSL_CTX_set_options(b->ssl, SSL_OP_CIPHER_SERVER_PREFERENCE);
    return true;
}

/* One ticket for each handshake is enough for a client that comes again, and half the price of two. */
static void configure_sessions(struct builder *b)
{
    const struct tls_settings *settings = b->settings;
    SSL_CTX_set_session_id_context(b->ssl, (const unsigned char *)SESSIONS_OF, sizeof(SESSIONS_OF) - 1);
    SSL_CTX_set_session_cache_mode(b->ssl,
                                   settings->session_caching ? SSL_SESS_CACHE_SERVER : SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(b->ssl, settings->session_caching);
    if (!settings->session_caching) SSL_CTX_set_options(b->ssl, SSL_OP_NO_TICKET);
    SSL_CTX_sess_set_cache_size(b->ssl, (long)settings->session_cache_size);
    SSL_CTX_set_timeout(b->ssl, (long)settings->session_cache_timeout_s);
}

/* As a peer with the same CAs would. Dates are left out, so an expiry or a wrong clock stops no start. */
static bool verify_own_certificate(struct builder *b, const char *purpose)
{
    if (!b->settings->trusts_itself) return true;
    if (!b->has_ca)
        return refuse(b, "%.400s has no CA certificates under the names that `openssl rehash` gives",
                      b->settings->ca_cert_dir);
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(b->ssl, (void *)&chain);
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    int result = X509_V_ERR_OUT_OF_MEM;
    if (check &&
        X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(b->ssl), SSL_CTX_get0_certificate(b->ssl), chain) &&
        X509_STORE_CTX_set_default(check, purpose)) {
        X509_STORE_CTX_set_flags(check, X509_V_FLAG_NO_CHECK_TIME);
        result = X509_verify_cert(check) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(check);
    }
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    if (result == X509_V_OK) return true;
    return refuse(
        b, "This node's own CAs reject the certificate %.200s for cluster links: %s. %s",
        b->settings->cert_file, X509_verify_cert_error_string(result),
        result == X509_V_ERR_INVALID_PURPOSE
            ? "Issue it for both serverAuth and clientAuth"
            : "Add its CA to tls-ca-cert-file on all nodes first, and append intermediate CAs to it");
}

static bool configure(struct builder *b)
{
    SSL_CTX_set_options(b->ssl, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION | SSL_OP_SINGLE_DH_USE);
    SSL_CTX_set_mode(b->ssl, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_clear_mode(b->ssl, SSL_MODE_AUTO_RETRY); /* messages that are no data are worked on in slices */
    return choose_protocols(b) && choose_ciphers(b) && trust(b);
}

static bool configure_server(struct builder *b)
{
    const struct tls_settings *settings = b->settings;
    static const int modes[] = {[TLS_AUTH_NO] = SSL_VERIFY_NONE,
                                [TLS_AUTH_YES] = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
                                [TLS_AUTH_OPTIONAL] = SSL_VERIFY_PEER};
    if (!is_given(settings->cert_file)) return refuse(b, "No tls-cert-file configured!");
    if (!is_given(settings->key_file)) return refuse(b, "No tls-key-file configured!");
    if (settings->auth != TLS_AUTH_NO && !is_given(settings->ca_cert_file) &&
        !is_given(settings->ca_cert_dir))
        return refuse(b, "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-auth-clients "
                         "is enabled!");
    SSL_CTX_set_verify(b->ssl, modes[settings->auth], NULL);
    configure_sessions(b);
    return configure(b) && use_certificate(b) && use_key(b) && use_dh_params(b) &&
           verify_own_certificate(b, "ssl_server");
}

static bool configure_client(struct builder *b)
{
    const struct tls_settings *settings = b->settings;
    bool verifies = is_given(settings->ca_cert_file) || is_given(settings->ca_cert_dir);
    CHECK(verifies || !settings->checks_name);
    SSL_CTX_set_verify(b->ssl, verifies ? SSL_VERIFY_PEER : SSL_VERIFY_NONE, NULL);
    SSL_CTX_set_session_cache_mode(b->ssl, SSL_SESS_CACHE_OFF);
    return configure(b) && (!is_given(settings->cert_file) ||
                            (use_certificate(b) && use_key(b) && verify_own_certificate(b, "ssl_client")));
}

static struct tls_context *context_create(struct io *io, const struct tls_settings *settings,
                                          bool (*fill)(struct builder *b), char error[TLS_ERROR_MAX])
{
    if (strcmp(io_world_backend_name(io->world), "simulated") == 0) return tls_standin_create();
    struct builder b = {.io = io, .settings = settings, .error = error, .expires_s = INT64_MAX};
    struct openssl_context *of = calloc(1, sizeof(*of));
    snprintf(error, TLS_ERROR_MAX, "out of memory");
    if (of == NULL) return NULL;
    of->base = (struct tls_context){.cipher = &openssl_cipher, .users = 1};
    b.ssl = of->ssl = SSL_CTX_new(TLS_method());
    of->wire = wire_method();
    of->checks_name = settings->checks_name;
    of->alerts_plain_peers = settings->alerts_plain_peers;
    if (of->ssl == NULL || of->wire == NULL || !fill(&b)) {
        openssl_destroy(&of->base);
        return NULL;
    }
    SSL_CTX_set_app_data(of->ssl, of);
    of->base.expires_s = b.expires_s;
    of->base.has_ca = b.has_ca;
    return &of->base;
}

struct tls_context *tls_context_create(struct io *io, const struct tls_settings *settings,
                                       char error[TLS_ERROR_MAX])
{
    return context_create(io, settings, configure_server, error);
}

struct tls_context *tls_context_create_client(struct io *io, const struct tls_settings *settings,
                                              char error[TLS_ERROR_MAX])
{
    return context_create(io, settings, configure_client, error);
}
