/* Warnings about settings that ask for a password or for TLS, but will not have that effect. None shows a
 * secret. The users' passwords are judged when they are read, in shard/users.c.
 * Tests: test/blackbox/config_files_test.py. */
#include "base/check.h"
#include "config/config_encoding.h"
#include "config/config_load.h"
#include "config/config_text.h"

/* The secret stays as it is: clients that read it from the same place send the same bytes. */
static void audit_secrets(const struct load *load)
{
    for (const struct config_row *row = config_rows; row < config_rows + config_row_count; row++) {
        if (!(row->flags & CONFIG_FLAG_SENSITIVE)) continue;
        struct config_text value;
        config_text_init(&value);
        config_row_get(load->config, row, &value);
        const char *character = config_invisible_character(config_text_slice(&value));
        if (character)
            config_load_warn(load,
                             "%s contains %s, which counts as part of it. If that is a mistake, remove it",
                             row->name, character);
        config_text_free(&value);
    }
}

static void audit_tls(const struct load *load)
{
    const struct config *config = load->config;
    bool has_files = config->tls_cert_file.len || config->tls_key_file.len || config->tls_ca_cert_file.len ||
                     config->tls_ca_cert_dir.len;
    bool is_used = config->tls_port || config->tls_replication || config->tls_cluster ||
                   (config->http_port && config->http_tls);
    if (has_files && !is_used)
        config_load_warn(load, "TLS certificates are configured, but all connections are plain text. Set "
                               "tls-port to use them, and port 0 to close the plain port");
    if (config->tls_auth_clients_user != CONFIG_TLS_USER_OFF &&
        config->tls_auth_clients == CONFIG_TLS_AUTH_NO &&
        !config->from_environment[config_row_find(SLICE("tls-auth-clients-user")) - config_rows])
        config_load_warn(load, "tls-auth-clients-user has no effect, because tls-auth-clients no asks "
                               "clients for no certificate");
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
                                        "KEYDB_PASSWORD"};
    if (load->config->requirepass.len || load->config->aclfile.len || load->config->users.len) return;
    for (char *const *at = load->environment; at && *at; at++)
        for (size_t i = 0; i < ARRAY_LEN(names); i++)
            if (is_named(*at, names[i]))
                config_load_warn(
                    load,
                    "The server has no password: %s is %s. Give requirepass or WEFT_REQUIREPASS a value",
                    names[i], (*at)[strlen(names[i]) + 1] ? "not used here, or overridden" : "empty");
}

void config_audit(const struct load *load)
{
    audit_secrets(load);
    audit_tls(load);
    audit_variables(load);
}
