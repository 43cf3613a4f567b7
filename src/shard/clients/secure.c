/* TLS as the configuration wants it: keys and certificates, which shard 0 gives to each connection that it
 * accepts at the TLS port, and hands on for the HTTP port. CONFIG SET of any tls- directive, also to the
 * value that it has, reads the files again; clients that are connected keep what they began with. */
#include "shard/internal.h"

#include <stdio.h>

#define DAY_S                INT64_C(86400)
#define WARN_DAYS            30
#define CERTIFICATE_NAME_MAX 256
#define WARN_EVERY_US        (DAY_S * 1000000)

static struct tls_settings settings_of(const struct config *config)
{
    return (struct tls_settings){
        .cert_file = config->tls_cert_file.ptr,
        .key_file = config->tls_key_file.ptr,
        .key_file_pass = config->tls_key_file_pass.ptr,
        .ca_cert_file = config->tls_ca_cert_file.ptr,
        .ca_cert_dir = config->tls_ca_cert_dir.ptr,
        .dh_params_file = config->tls_dh_params_file.ptr,
        .protocols = config->tls_protocols.ptr,
        .ciphers = config->tls_ciphers.ptr,
        .ciphersuites = config->tls_ciphersuites.ptr,
        .auth = (enum tls_auth)config->tls_auth_clients,
        .prefer_server_ciphers = config->tls_prefer_server_ciphers,
        .session_caching = config->tls_session_caching,
        .session_cache_size = config->tls_session_cache_size,
        .session_cache_timeout_s = config->tls_session_cache_timeout_s,
    };
}

static struct tls_context *create(struct shard *shard, const struct config *config, char error[TLS_ERROR_MAX])
{
    struct tls_settings settings = settings_of(config);
    return tls_context_create(shard->io, &settings, error);
}

/* For connections that this node opens. */
static struct tls_context *create_client(struct io *io, const struct config *config,
                                         char error[TLS_ERROR_MAX])
{
    struct tls_settings settings = settings_of(config);
    if (config->tls_client_cert_file.len) {
        settings.cert_file = config->tls_client_cert_file.ptr;
        settings.key_file = config->tls_client_key_file.ptr;
        settings.key_file_pass = config->tls_client_key_file_pass.ptr;
    }
    return tls_context_create_client(io, &settings, error);
}

struct tls_context *secure_to_master(struct shard *shard, const struct config *config,
                                     char error[TLS_ERROR_MAX])
{
    if (config->tls_ca_cert_file.len || config->tls_ca_cert_dir.len)
        return create_client(shard->io, config, error);
    snprintf(error, TLS_ERROR_MAX, "tls-replication requires tls-ca-cert-file or tls-ca-cert-dir");
    return NULL;
}

static bool can_reach_master(struct shard *shard, const struct config *config, char error[TLS_ERROR_MAX])
{
    struct tls_context *context = config->tls_replication ? secure_to_master(shard, config, error) : NULL;
    tls_context_release(context);
    return context || !config->tls_replication;
}

bool secure_links(struct io *io, const struct config *config, struct tls_context **in,
                  struct tls_context **out, char *error, size_t error_len)
{
    char reason[TLS_ERROR_MAX];
    if (!config->tls_cluster) return true;
    struct tls_settings settings = settings_of(config);
    settings.auth = TLS_AUTH_YES; /* nodes know each other by their certificates, too */
    *in = tls_context_create(io, &settings, reason);
    *out = *in ? create_client(io, config, reason) : NULL;
    if (*out) return true;
    snprintf(error, error_len, "tls-cluster: %s", reason);
    tls_context_release(*in);
    return false;
}

static void log_line(struct shard *shard, enum config_log level, const char *line)
{
    const struct node_host *host = &shard->node->host;
    if (host->log) host->log(host->context, level, line);
}

void secure_warn(struct shard *shard)
{
    char line[256];
    int64_t left_s = tls_context_expires_s(shard->tls) - shard->now_us / 1000000;
    shard->tls_warn_at_us = shard->now_monotonic_us + WARN_EVERY_US;
    if (left_s > WARN_DAYS * DAY_S) return;
    if (left_s <= 0)
        snprintf(line, sizeof line,
                 "The TLS certificate has expired, and clients will reject it. Renew it and reload it with "
                 "CONFIG SET tls-cert-file");
    else
        snprintf(line, sizeof line, "The TLS certificate expires in %lld days", (long long)(left_s / DAY_S));
    log_line(shard, CONFIG_LOG_WARNING, line);
}

/* Has it a port that speaks TLS to clients? */
static bool is_served(const struct config *config)
{
    return config->tls_port || (config->http_port && config->http_tls);
}

bool secure_configure(struct shard *shard, char *error, size_t error_len)
{
    char reason[TLS_ERROR_MAX];
    bool is_good = can_reach_master(shard, &shard->config, reason);
    struct tls_context *context =
        is_good && is_served(&shard->config) ? create(shard, &shard->config, reason) : NULL;
    if (!is_good || (is_served(&shard->config) && !context)) {
        snprintf(error, error_len, "Failed to configure TLS: %s", reason);
        return false;
    }
    tls_context_release(shard->tls);
    shard->tls = context;
    if (shard->config.http_port && shard->config.http_tls)
        tls_context_release(atomic_exchange(&shard->node->console.tls, tls_context_retain(context)));
    shard->tls_warn_at_us = context ? 1 : INT64_MAX;
    atomic_store(&shard->node->tls_expires_s, context ? tls_context_expires_s(context) : 0);
    return true;
}

bool secure_judge(struct shard *shard, const struct config *next)
{
    char reason[TLS_ERROR_MAX], line[TLS_ERROR_MAX + 32];
    struct tls_context *context = is_served(next) ? create(shard, next, reason) : NULL;
    tls_context_release(context);
    if ((context || !is_served(next)) && can_reach_master(shard, next, reason)) return true;
    snprintf(line, sizeof line, "Failed to configure TLS: %s", reason);
    log_line(shard, CONFIG_LOG_WARNING, line);
    return false;
}

void secure_let_in(struct session *session)
{
    struct shard *shard = session->shard;
    enum config_tls_user which = shard->config.tls_auth_clients_user;
    char name[CERTIFICATE_NAME_MAX];
    if (which == CONFIG_TLS_USER_OFF || session->flags & SESSION_CLOSING) return;
    if (!io_tls_peer_name(session->conn, which == CONFIG_TLS_USER_CN ? TLS_NAME_CN : TLS_NAME_URI, name,
                          sizeof name))
        return;
    const struct acl_user *user = acl_find(shard->acl, (struct slice){name, strlen(name)});
    if (!user) {
        log_line(shard, CONFIG_LOG_VERBOSE, "A client's TLS certificate matches no ACL user");
    } else if (!users_let_in(session, user->name)) { /* "default" may do more than who was switched off */
        log_line(shard, CONFIG_LOG_VERBOSE,
                 "Closing a connection: the client's TLS certificate names a disabled ACL user");
        clients_close(shard, session);
    }
}

size_t secure_find_change(const struct slice *words, size_t count)
{
    size_t i = 0;
    while (i < count && !(words[i].len > 4 && strncasecmp(words[i].ptr, "tls-", 4) == 0)) i += 2;
    return i;
}
