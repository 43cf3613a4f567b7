/* The environment variables of redis-rust.
 *
 * REDIS_REQUIRE_PASS is always read, and counts when nothing else sets a password. The other names are common
 * in environment files that many programs share, so they count only after CONFIG_REDIS_RUST_OPT_IN=yes.
 * As in redis-rust, a certificate makes the main port speak TLS, and a verified client certificate's CN names
 * the user. Tests: test/blackbox/config/config_files_test.py. */
#include <stdio.h>

#include "base/check.h"
#include "base/environment.h"
#include "config/config_encoding.h"
#include "config/config_load.h"
#include "config/config_text.h"

#define PASSWORD     "REDIS_REQUIRE_PASS"
#define REQUIRE_CERT "TLS_REQUIRE_CLIENT_CERT"

static const struct {
    const char *name, *directive;
} variables[] = {{"REDIS_PORT", "port"},
                 {"ACL_FILE", "aclfile"},
                 {"TLS_CERT_PATH", "tls-cert-file"},
                 {"TLS_KEY_PATH", "tls-key-file"},
                 {"TLS_CA_PATH", "tls-ca-cert-file"},
                 {REQUIRE_CERT, NULL}};

/* Empty if it is not set. Kubernetes sets REDIS_PORT=tcp://... for a Service named redis. */
static struct slice value_of(const struct load *load, const char *name)
{
    const char *value = environment_get(load->environment, name);
    if (!value || (strcmp(name, "REDIS_PORT") == 0 && strstr(value, "://"))) return SLICE("");
    return config_trim_line_ends(config_slice(value));
}

static bool is_one_of(struct slice value, const char *a, const char *b, const char *c)
{
    return config_name_equal(value, config_slice(a)) || config_name_equal(value, config_slice(b)) ||
           config_name_equal(value, config_slice(c));
}

static bool is_on(const struct load *load, const char *name)
{
    return is_one_of(value_of(load, name), "yes", "true", "1");
}

static bool fail(struct load *load, const char *name, const char *why)
{
    snprintf(load->reason, CONFIG_ERROR_MAX, "%s", why);
    return config_load_fail_variable(load, config_slice(name));
}

static bool check_switch(struct load *load, const char *name)
{
    struct slice value = value_of(load, name);
    return !value.len || is_on(load, name) || is_one_of(value, "no", "false", "0") ||
           fail(load, name, "The value must be yes, true, 1, no, false or 0");
}

static bool set(struct load *load, const char *name, const char *directive, struct slice value)
{
    return config_load_set(load, directive, value) || config_load_fail_variable(load, config_slice(name));
}

static void warn_of_ignored(const struct load *load)
{
    struct config_text names;
    config_text_init(&names);
    for (size_t i = 0; i < ARRAY_LEN(variables); i++)
        if (value_of(load, variables[i].name).len)
            config_text_format(&names, "%s%s", names.len ? ", " : "", variables[i].name);
    if (names.len)
        config_load_warn(load,
                         "Ignoring %s. Set " CONFIG_REDIS_RUST_OPT_IN
                         "=yes to use these variables of redis-rust, or " CONFIG_REDIS_RUST_OPT_IN
                         "=no if they are meant for another program",
                         names.ptr);
    config_text_free(&names);
}

bool config_redis_rust_read(struct load *load)
{
    if (!check_switch(load, CONFIG_REDIS_RUST_OPT_IN)) return false;
    if (!value_of(load, CONFIG_REDIS_RUST_OPT_IN).len) warn_of_ignored(load);
    if (!is_on(load, CONFIG_REDIS_RUST_OPT_IN)) return true;
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        struct slice value = value_of(load, variables[i].name);
        if (value.len && variables[i].directive &&
            !set(load, variables[i].name, variables[i].directive, value))
            return false;
    }
    if (!check_switch(load, REQUIRE_CERT)) return false;
    return !is_on(load, REQUIRE_CERT) || set(load, REQUIRE_CERT, "tls-auth-clients", SLICE("yes"));
}

static void set_unless_given(struct load *load, const char *directive, const char *value)
{
    if (load->is_given[config_row_find(config_slice(directive)) - config_rows]) return;
    CHECK(config_load_set(load, directive, config_slice(value)));
}

static bool finish_tls(struct load *load)
{
    const struct config *config = load->config;
    bool has_ca_variable = value_of(load, "TLS_CA_PATH").len;
    bool has_ca = config->tls_ca_cert_file.len || config->tls_ca_cert_dir.len;
    if (!value_of(load, "TLS_CERT_PATH").len && !value_of(load, "TLS_KEY_PATH").len && !has_ca_variable &&
        !is_on(load, REQUIRE_CERT))
        return true;
    if (!config->tls_cert_file.len)
        return fail(load, "TLS_CERT_PATH",
                    "This variable is not set, but other TLS_* variables enable TLS, which requires it");
    if (!config->tls_key_file.len)
        return fail(load, "TLS_KEY_PATH",
                    "This variable is not set, but other TLS_* variables enable TLS, which requires it");
    if (is_on(load, REQUIRE_CERT) && !has_ca)
        return fail(load, "TLS_CA_PATH", "This variable is not set, but " REQUIRE_CERT " requires it");
    if (has_ca_variable || !has_ca) set_unless_given(load, "tls-auth-clients", has_ca ? "optional" : "no");
    set_unless_given(load, "tls-auth-clients-user", "CN");
    if (config->tls_port && config->tls_port != config->port) {
        if (config->port)
            config_load_warn(load,
                             "Port %d stays plain text despite the TLS_* variables, because tls-port is set. "
                             "Set port 0 to close it",
                             (int)config->port);
        return true;
    }
    char port[16];
    snprintf(port, sizeof port, "%d", (int)config->port);
    CHECK(config_load_set(load, "tls-port", config_slice(port)) && config_load_set(load, "port", SLICE("0")));
    return true;
}

static void finish_password(struct load *load)
{
    struct config *config = load->config;
    const char *password = environment_get(load->environment, PASSWORD);
    if (!password || !password[0] ||
        slice_equal(config_slice(password), config_text_slice(&config->requirepass)))
        return;
    if (config->requirepass.len) {
        config_load_warn(load, PASSWORD " is ignored, because requirepass is set to another password");
        return;
    }
    CHECK(config_load_set(load, "requirepass", config_slice(password)));
    config->requirepass_is_fallback = true;
}

bool config_redis_rust_finish(struct load *load)
{
    finish_password(load);
    return !is_on(load, CONFIG_REDIS_RUST_OPT_IN) || finish_tls(load);
}
