/* Warnings about settings that ask for a password or for TLS, but will not have that effect, and about
 * a tiny maxmemory. None shows a secret. The users' passwords are judged when they are read, in
 * shard/clients/users.c.
 * Tests: test/blackbox/config/config_files_test.py, config_warnings_test.py. */
#include "base/check.h"
#include "config/config_encoding.h"
#include "config/config_environment.h"
#include "config/config_load.h"
#include "config/config_text.h"

/* The secret stays as it is: clients that read it from the same place send the same bytes. Line ends after
 * it are harmless. */
static void audit_secrets(const struct load *load)
{
    for (const struct config_row *row = config_rows; row < config_rows + config_row_count; row++) {
        if (!(row->flags & CONFIG_FLAG_SENSITIVE)) continue;
        struct config_text value;
        config_text_init(&value);
        config_row_get(load->config, row, &value);
        const char *character = config_invisible_character(config_trim_secret(config_text_slice(&value)));
        if (character)
            config_load_warn(load,
                             "%s contains %s, which counts as part of it. If that is a mistake, remove it",
                             row->name, character);
        config_text_free(&value);
    }
}

static bool is_given(const struct load *load, const char *directive)
{
    return load->is_given[config_row_find(config_slice(directive)) - config_rows];
}

static bool has_password(const struct config *config)
{
    return config->requirepass.len || config->aclfile.len || config->users.len;
}

static bool accepts_tls(const struct config *config)
{
    return config->tls_port || (config->http_port && config->http_tls);
}

static void audit_empty_values(const struct load *load)
{
    if (is_given(load, "requirepass") && !load->config->requirepass.len)
        config_load_warn(load,
                         "requirepass is empty, so it sets no password. Give it a value, or leave it out");
    if (is_given(load, "aclfile") && !has_password(load->config))
        config_load_warn(load,
                         "The server has no password: aclfile is empty. Give it a path, or leave it out");
}

static void warn_of_no_tls_port(const struct load *load, const char *directive)
{
    config_load_warn(load, "%s has no effect, because tls-port is not set: clients connect in plain text",
                     directive);
}

/* On a server that uses no TLS at all: the first tls-* directive that differs from its default. */
static void audit_tls_options(const struct load *load)
{
    for (const struct config_row *row = config_rows; row < config_rows + config_row_count; row++) {
        if (strcmp(row->group, "tls") != 0 || strcmp(row->name, "tls-auth-clients") == 0 ||
            !load->is_given[row - config_rows] || config_row_is_default(load->config, row))
            continue;
        warn_of_no_tls_port(load, row->name);
        return;
    }
}

static void audit_tls(const struct load *load)
{
    const struct config *config = load->config;
    bool has_files = config->tls_cert_file.len || config->tls_key_file.len || config->tls_ca_cert_file.len ||
                     config->tls_ca_cert_dir.len;
    bool is_used = accepts_tls(config) || config->tls_replication || config->tls_cluster;
    if (has_files && !is_used)
        config_load_warn(load, "TLS certificates are configured, but all connections are plain text. Set "
                               "tls-port to use them, and port 0 to close the plain port");
    if (!has_files && !is_used) audit_tls_options(load);
    if (!accepts_tls(config) && is_given(load, "tls-auth-clients") &&
        config->tls_auth_clients != CONFIG_TLS_AUTH_NO)
        warn_of_no_tls_port(load, "tls-auth-clients");
    if (!accepts_tls(config) && config->tls_auth_clients_user != CONFIG_TLS_USER_OFF)
        warn_of_no_tls_port(load, "tls-auth-clients-user");
    if (config->tls_auth_clients_user != CONFIG_TLS_USER_OFF &&
        config->tls_auth_clients == CONFIG_TLS_AUTH_NO &&
        !config->from_environment[config_row_find(SLICE("tls-auth-clients-user")) - config_rows])
        config_load_warn(load, "tls-auth-clients-user has no effect, because tls-auth-clients is no: clients "
                               "send no certificate");
}

static bool is_named(const char *entry, const char *name)
{
    size_t len = strlen(name);
    return strncmp(entry, name, len) == 0 && entry[len] == '=';
}

/* On a server without a password: variables that look as if they had set one. */
static void audit_variables(const struct load *load)
{
    static const char *const names[] = {"WEFT_REQUIREPASS", "WEFT_REQUIREPASS_FILE", "REDIS_REQUIRE_PASS",
                                        "REDIS_PASSWORD",   "REDIS_PASSWORD_FILE",   "VALKEY_PASSWORD",
                                        "KEYDB_PASSWORD",   "REDIS_REQUIREPASS",     "VALKEY_PASSWORD_FILE",
                                        "WEFT_ACLFILE",     "REDIS_ACLFILE",         "VALKEY_ACLFILE",
                                        "WEFT_USER",        "WEFT_USER_FILE"};
    if (has_password(load->config)) return;
    for (char *const *at = load->environment; at && *at; at++)
        for (size_t i = 0; i < ARRAY_LEN(names); i++)
            if (is_named(*at, names[i]))
                config_load_warn(
                    load,
                    "The server has no password: %s is %s. Give requirepass or WEFT_REQUIREPASS a value",
                    names[i], (*at)[strlen(names[i]) + 1] ? "ignored or overridden" : "empty");
}

static bool asks_for_tls(const char *entry)
{
    static const char *const names[] = {
        "REDIS_TLS",           "REDIS_TLS_ENABLED",  "REDIS_TLS_PORT",         "REDIS_TLS_PORT_NUMBER",
        "REDIS_TLS_CERT_FILE", "VALKEY_TLS_ENABLED", "VALKEY_TLS_PORT_NUMBER", "VALKEY_TLS_CERT_FILE"};
    static const char *const off[] = {"", "no", "false", "off", "0"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (!is_named(entry, names[i])) continue;
        struct slice value = config_trim_line_ends(config_slice(entry + strlen(names[i]) + 1));
        for (size_t j = 0; j < ARRAY_LEN(off); j++)
            if (config_name_equal(value, config_slice(off[j]))) return false;
        return true;
    }
    return false;
}

/* Variables of other servers' images may be meant for another program, so outside weft's image they are
 * named only if the server lacks what they ask for. In the image config_variable_doubt() names them. */
static void audit_foreign_variables(const struct load *load)
{
    if (config_in_container(load->environment)) return;
    for (char *const *at = load->environment; at && *at; at++) {
        bool has_options = is_named(*at, "REDIS_ARGS") || is_named(*at, "REDIS_EXTRA_FLAGS") ||
                           is_named(*at, "VALKEY_EXTRA_FLAGS");
        bool wants_password = has_options && (strstr(*at, "--requirepass") || strstr(*at, "--aclfile") ||
                                              strstr(*at, "--user"));
        bool wants_tls = has_options ? strstr(*at, "--tls-") != NULL : asks_for_tls(*at);
        int name_len = (int)strcspn(*at, "=");
        if (wants_password && !has_password(load->config))
            config_load_warn(load,
                             "The server has no password: %.*s is ignored. Pass its options as arguments",
                             name_len, *at);
        if (wants_tls && !load->config->tls_port)
            config_load_warn(load,
                             "Clients connect in plain text: %.*s is ignored. Set tls-port, tls-cert-file "
                             "and tls-key-file",
                             name_len, *at);
    }
}

/* Redis warns below the same size. */
static void audit_maxmemory(const struct load *load)
{
    uint64_t bytes = load->config->maxmemory_bytes;
    if (bytes && bytes < (1U << 20))
        config_load_warn(
            load,
            "maxmemory is only %llu bytes, less than 1 MB. If that is a mistake, add a unit such as mb or gb",
            (unsigned long long)bytes);
}

void config_audit(const struct load *load)
{
    audit_secrets(load);
    audit_tls(load);
    audit_empty_values(load);
    audit_variables(load);
    audit_foreign_variables(load);
    audit_maxmemory(load);
}
