/* The table of options, from which --help and the man page are made too. */
#include "tools/admin/options.h"

#include <unistd.h>

#include "base/check.h"
#include "base/number.h"
#include "tools/admin/run.h"

struct options options = {
    .weft = {.host = "127.0.0.1", .port = "6379"}, .source.port = "6379", .sentinel.port = "26379"};

static const char *url, *timeout_s = "30";
static bool asks_password;

struct row {
    const char *name, *value, *help; /* a row with only `help` is a heading */
    bool *flag;
    const char **text;
    json_t **list;
    const char *only; /* the commands that take it; NULL: all */
};

static const struct row rows[] = {
    {.help = "Connection to any weft node, as in redis-cli"},
    {"-h", "HOST", "host (127.0.0.1)", .text = &options.weft.host},
    {"-p", "PORT", "port (6379)", .text = &options.weft.port},
    {"-s", "SOCKET", "Unix socket; other members are reached by TCP", .text = &options.weft.socket},
    {"-u", "URL", "redis://[[USER:]PASSWORD@]HOST[:PORT], or rediss:// for TLS", .text = &url},
    {"-a", "PASSWORD", "password; the variable REDISCLI_AUTH hides it from ps",
     .text = &options.weft.password},
    {"--pass", "PASSWORD", "the same as -a", .text = &options.weft.password},
    {"--askpass", "", "ask for the password", .flag = &asks_password},
    {"--user", "NAME", "ACL user", .text = &options.weft.user},
    {"--no-auth-warning", "", .help = "accepted for redis-cli's scripts; has no effect"},
    {"--tls", "", "use TLS", .flag = &options.weft.uses_tls},
    {"--cacert", "FILE", "CA certificates to trust", .text = &options.weft.tls.cacert},
    {"--cacertdir", "DIR", "a directory of them", .text = &options.weft.tls.cacertdir},
    {"--cert", "FILE", "client certificate", .text = &options.weft.tls.cert},
    {"--key", "FILE", "its private key", .text = &options.weft.tls.key},
    {"--sni", "HOST", "server name to send", .text = &options.weft.tls.sni},
    {"--insecure", "", "do not verify certificates", .flag = &options.weft.tls.insecure},
    {"--tls-ciphers", "LIST", "ciphers for TLS 1.2", .text = &options.weft.tls.ciphers},
    {"--tls-ciphersuites", "LIST", "ciphers for TLS 1.3", .text = &options.weft.tls.ciphersuites},

    {.help = "General"},
    {"--yes", "", "do not ask for confirmation", .flag = &options.yes},
    {"--dry-run", "", "check, print the plan, and change nothing", .flag = &options.dry_run},
    {"--json", "", "print one JSON object; other output goes to stderr", .flag = &options.json},
    {"--timeout", "SECONDS", "limit for each reply, and for the pause of writes (30)", .text = &timeout_s},
    {"--force", "", "override a refusal that names this option", .flag = &options.force,
     .only = "migrate remove"},
    {"--abort", "", "give up an unfinished migration or restore", .flag = &options.abort,
     .only = "migrate restore"},

    {.help = "For migrate"},
    {"--sentinel", "ADDRESS", "a Sentinel, as HOST:PORT or URL; may be repeated", .list = &options.sentinels,
     .only = "migrate"},
    {"--master-name", "NAME", "the Sentinels' name for the source (mymaster)", .text = &options.master_name,
     .only = "migrate"},
    {"--sentinel-user", "NAME", "their ACL user; the password is in WEFT_SENTINEL_AUTH",
     .text = &options.sentinel.user, .only = "migrate"},
    {"--source-user", "NAME", "the source's ACL user; the password is in WEFT_SOURCE_AUTH",
     .text = &options.source.user, .only = "migrate"},
    {"--source-cacert", "FILE", "replaces --cacert for the source and its Sentinels",
     .text = &options.source.tls.cacert, .only = "migrate"},
    {"--source-cert", "FILE", "replaces --cert for them", .text = &options.source.tls.cert,
     .only = "migrate"},
    {"--source-key", "FILE", "replaces --key for them", .text = &options.source.tls.key, .only = "migrate"},
    {"--no-switch", "", "stop once weft follows the source", .flag = &options.no_switch, .only = "migrate"},
    {"--source-lost", "", "open weft with what has arrived from a dead source", .flag = &options.source_lost,
     .only = "migrate"},
    {"--back", "", "move the data from weft back to the source", .flag = &options.back, .only = "migrate"},
    {"--weft-address", "HOST:PORT", "for --back: where the source reaches weft, or its home",
     .text = &options.weft_address, .only = "migrate"},
    {"--sentinel-set", "LIST", "for Sentinels that watch again: quorum=2,parallel-syncs=1",
     .text = &options.sentinel_set, .only = "migrate"},

    {.help = "For restore"},
    {"--archive", "TIME", "the archive at a time (2026-11-23T04:05:06Z), or latest", .text = &options.archive,
     .only = "restore"},

    {.help = "For rotate-secret"},
    {"--secret-file", "FILE", "the new secret; created with a random one if missing",
     .text = &options.secret_file, .only = "rotate-secret"},
    {"--finish", "", "also stop accepting the old secret", .flag = &options.finish, .only = "rotate-secret"},
};

void options_print(void)
{
    for (const struct row *row = rows; row < rows + ARRAY_LEN(rows); row++) {
        if (row->name)
            printf("  %-24s  %s\n", format("%s %s", row->name, row->value), row->help);
        else
            printf("\n%s:\n", row->help);
    }
}

int64_t options_number(const char *text, int64_t max, const char *what)
{
    int64_t number;
    if (!number_parse_i64(text, strlen(text), &number) || number < 1 || number > max)
        fail_usage("%s must be a number from 1 to %ld", what, max);
    return number;
}

bool options_names_pipe(void)
{
    return options.argument && same(options.argument, "-");
}

/* Reads the option at `*word`, and leaves that at its last word. */
static const struct row *parse_option(char ***word)
{
    const char *sign = strchrnul(**word, '='), *name = format("%.*s", (int)(sign - **word), **word);
    for (const struct row *row = rows; row < rows + ARRAY_LEN(rows); row++) {
        if (!row->name || !same(row->name, name)) continue;
        if (*sign && !*row->value) fail_usage("%s takes no value", name);
        const char *value = *sign ? sign + 1 : *row->value ? *++*word : "";
        if (!value) fail_usage("%s needs a value", name);
        if (row->flag) *row->flag = true;
        if (row->text) *row->text = value;
        if (row->list) json_array_append_new(*row->list, json_string_nocheck(value));
        return row;
    }
    fail_usage("unknown option %.*s", name[1] == '-' ? 40 : 2, name); /* not the rest of -aPASSWORD */
}

static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value && *value ? value : NULL;
}

static void complete_logins(void)
{
    if (url) endpoint_parse(&options.weft, url, "-u");
    if (asks_password) {
        const char *typed = getpass("Password: ");
        fail_if_interrupted();
        options.weft.password = format("%s", typed ? typed : "");
    }
    if (!options.weft.password) options.weft.password = variable("REDISCLI_AUTH");
    options.source.password = variable("WEFT_SOURCE_AUTH");
    options.sentinel.password = variable("WEFT_SENTINEL_AUTH");

    const struct tls_options given = options.source.tls;
    struct tls_options tls = options.weft.tls;
    tls.sni = NULL;
    if (given.cacert) {
        tls.cacert = given.cacert;
        tls.cacertdir = NULL;
    }
    if (given.cert) tls.cert = given.cert;
    if (given.cert || given.key) tls.key = given.key;
    options.source.tls = options.sentinel.tls = tls;
}

void options_parse(int argc, char **argv)
{
    bool is_given[ARRAY_LEN(rows)] = {0};
    options.sentinels = keep(json_array());
    options.master_name = "mymaster";
    for (char **word = argv + 1; word < argv + argc; word++) {
        if (same(*word, "--help") || same(*word, "--version")) {
            options.command = *word;
            return;
        }
        if (**word == '-' && !same(*word, "-"))
            is_given[parse_option(&word) - rows] = true;
        else if (!options.command)
            options.command = *word;
        else if (!options.argument)
            options.argument = *word;
        else
            fail_usage("too many arguments");
    }
    if (!options.command) fail_usage("no command given");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        if (is_given[i] && rows[i].only && !strstr(rows[i].only, options.command))
            fail_usage("%s is not an option of %s", rows[i].name, options.command);
    options_number(options.weft.port, UINT16_MAX, "-p");
    options.timeout_ms = 1000 * options_number(timeout_s, 86400, "--timeout");
    complete_logins();
}
