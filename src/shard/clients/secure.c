/* The node's TLS contexts (node->tls), as the tls- directives describe them. CONFIG SET of any of those, also
 * to the value that it has, reads the files again and replaces all contexts, or none if one is bad.
 * Connections that are open keep what they began with. */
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

static bool has_ca(const struct config *config)
{
    return config->tls_ca_cert_file.len || config->tls_ca_cert_dir.len;
}

static bool is_needed(const struct config *config, enum node_tls_use use)
{
    if (use == NODE_TLS_CLIENTS)
        return config->tls_port || (config->http_port && config->http_tls) ||
               (config->sentinel_port && config->tls_sentinel);
    if (use == NODE_TLS_PEERS) return config->tls_cluster && config->cluster_node_id;
    return config->tls_replication || (has_ca(config) && config->tls_cluster);
}

static struct tls_context *create(struct io *io, const struct config *config, enum node_tls_use use,
                                  char error[TLS_ERROR_MAX])
{
    struct tls_settings settings = settings_of(config);
    if (use == NODE_TLS_CLIENTS) return tls_context_create(io, &settings, error);
    if (!has_ca(config)) {
        snprintf(error, TLS_ERROR_MAX, "%s requires tls-ca-cert-file or tls-ca-cert-dir",
                 use == NODE_TLS_PEERS ? "tls-cluster" : "tls-replication");
        return NULL;
    }
    settings.trusts_itself = is_needed(config, NODE_TLS_PEERS);
    if (use == NODE_TLS_PEERS) {
        settings.auth = TLS_AUTH_YES; /* nodes know each other by their certificates, too */
        settings.alerts_plain_peers = true;
        return tls_context_create(io, &settings, error);
    }
    if (config->tls_client_cert_file.len) {
        settings.cert_file = config->tls_client_cert_file.ptr;
        settings.key_file = config->tls_client_key_file.ptr;
        settings.key_file_pass = config->tls_client_key_file_pass.ptr;
    }
    return tls_context_create_client(io, &settings, error);
}

static const char *certificate_file(const struct config *config, enum node_tls_use use)
{
    const bool is_client = use == NODE_TLS_OUTGOING && config->tls_client_cert_file.len;
    return is_client ? config->tls_client_cert_file.ptr : config->tls_cert_file.ptr;
}

/* A context that no peer would accept, or that would accept no peer, must not replace one that works. */
static bool may_replace(struct shard *shard, const struct config *config, enum node_tls_use use,
                        const struct tls_context *fresh, char error[TLS_ERROR_MAX])
{
    struct tls_context *old = tls_slot_get(&shard->node->tls[use]);
    if (!old) return true;
    const int64_t now_s = io_realtime_us(shard->io) / 1000000;
    const bool expires = tls_context_expires_s(fresh) <= now_s && tls_context_expires_s(old) > now_s;
    const bool loses_ca = has_ca(config) && !tls_context_has_ca(fresh) && tls_context_has_ca(old);
    tls_context_release(old);
    if (expires)
        snprintf(error, TLS_ERROR_MAX, "The certificate %.400s has expired", certificate_file(config, use));
    else if (loses_ca)
        snprintf(error, TLS_ERROR_MAX,
                 "%.400s has no CA certificates under the names that `openssl rehash` gives",
                 config->tls_ca_cert_dir.ptr);
    return !expires && !loses_ca;
}

/* NULL: `error`. */
static struct tls_context *load(struct shard *shard, const struct config *config, enum node_tls_use use,
                                char error[TLS_ERROR_MAX])
{
    struct tls_context *context = create(shard->io, config, use, error);
    if (!context || may_replace(shard, config, use, context, error)) return context;
    tls_context_release(context);
    return NULL;
}

/* Gives NULL for each use that is off. False: `error`, and there is nothing to release. */
static bool load_all(struct shard *shard, const struct config *config,
                     struct tls_context *contexts[NODE_TLS_USES], char *error, size_t error_len)
{
    char reason[TLS_ERROR_MAX];
    for (enum node_tls_use use = 0; use < NODE_TLS_USES; use++) {
        contexts[use] = is_needed(config, use) ? load(shard, config, use, reason) : NULL;
        if (contexts[use] || !is_needed(config, use)) continue;
        while (use > 0) tls_context_release(contexts[--use]);
        snprintf(error, error_len, "Failed to configure TLS: %s", reason);
        return false;
    }
    return true;
}

static void log_line(struct shard *shard, enum config_log level, const char *line)
{
    const struct node_host *host = &shard->node->host;
    if (host->log) host->log(host->context, level, line);
}

/* Seconds since 1970; 0: that use is off, or has no certificate. */
static int64_t expiry_s(struct node *node, enum node_tls_use use)
{
    struct tls_context *context = tls_slot_get(&node->tls[use]);
    const int64_t expires_s = context ? tls_context_expires_s(context) : 0;
    tls_context_release(context);
    return use == NODE_TLS_OUTGOING && expires_s == INT64_MAX ? 0 : expires_s;
}

static void warn_of_expiry(struct shard *shard, int64_t expires_s, const char *what, const char *directive)
{
    char line[256];
    const int64_t left_s = expires_s - shard->now_us / 1000000;
    if (!expires_s || left_s > WARN_DAYS * DAY_S) return;
    if (left_s <= 0)
        snprintf(line, sizeof line,
                 "The TLS %s has expired, and clients and peers will reject it. Renew it and reload it with "
                 "CONFIG SET %s",
                 what, directive);
    else
        snprintf(line, sizeof line, "The TLS %s expires in %lld days", what, (long long)(left_s / DAY_S));
    log_line(shard, CONFIG_LOG_WARNING, line);
}

void secure_warn(struct shard *shard)
{
    const bool has_client_file = shard->config.tls_client_cert_file.len > 0;
    const int64_t served_s = atomic_load(&shard->node->tls_expires_s);
    const int64_t outgoing_s = expiry_s(shard->node, NODE_TLS_OUTGOING);
    shard->tls_warn_at_us = shard->now_monotonic_us + WARN_EVERY_US;
    warn_of_expiry(shard, served_s || has_client_file ? served_s : outgoing_s, "certificate",
                   "tls-cert-file");
    if (has_client_file) warn_of_expiry(shard, outgoing_s, "client certificate", "tls-client-cert-file");
}

bool secure_configure(struct shard *shard, char *error, size_t error_len)
{
    struct node *node = shard->node;
    struct tls_context *contexts[NODE_TLS_USES];
    if (!load_all(shard, &shard->config, contexts, error, error_len)) return false;
    const enum node_tls_use served = contexts[NODE_TLS_CLIENTS] ? NODE_TLS_CLIENTS : NODE_TLS_PEERS;
    shard->tls_warn_at_us = contexts[served] || contexts[NODE_TLS_OUTGOING] ? 1 : 0;
    for (enum node_tls_use use = 0; use < NODE_TLS_USES; use++) tls_slot_set(&node->tls[use], contexts[use]);
    atomic_store(&node->tls_expires_s, expiry_s(node, served));
    return true;
}

void secure_reload_outgoing(struct shard *shard)
{
    char reason[TLS_ERROR_MAX];
    struct tls_context *context = load(shard, &shard->config, NODE_TLS_OUTGOING, reason);
    if (context) tls_slot_set(&shard->node->tls[NODE_TLS_OUTGOING], context);
}

bool secure_judge(struct shard *shard, const struct config *next)
{
    char error[TLS_ERROR_MAX + 32];
    struct tls_context *contexts[NODE_TLS_USES];
    if (!load_all(shard, next, contexts, error, sizeof error)) {
        log_line(shard, CONFIG_LOG_WARNING, error);
        return false;
    }
    for (enum node_tls_use use = 0; use < NODE_TLS_USES; use++) tls_context_release(contexts[use]);
    return true;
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
