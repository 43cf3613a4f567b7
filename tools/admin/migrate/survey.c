/* The report before a migration. It asks weft what it has, and so needs no list of commands or modules. */
#include "tools/admin/migrate/survey.h"

#include "base/check.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

/* Directives that applications notice, or that decide what survives a crash. */
static const char *const compared_settings[] = {"maxmemory",
                                                "maxmemory-policy",
                                                "maxclients",
                                                "databases",
                                                "timeout",
                                                "notify-keyspace-events",
                                                "proto-max-bulk-len",
                                                "client-query-buffer-limit",
                                                "busy-reply-threshold",
                                                "appendonly",
                                                "appendfsync",
                                                "acl-pubsub-default",
                                                "bf-error-rate",
                                                "bf-initial-size",
                                                "bf-expansion-factor"};

/* Adds to one of the result's lists. */
static void report(const char *list, const char *kind, const char *name, const char *detail)
{
    json_t *item = json_object();
    put_text(item, "kind", kind);
    put_text(item, "name", name);
    put_text(item, "detail", detail);
    json_array_append_new(json_object_get(run_result(), list), item);
}

/* For checks that a restricted user may have to do without. */
static json_t *ask(struct client *client, const char *what, const char *const *words)
{
    json_t *reply = client_try(client, words, NULL);
    if (!reply) warn("cannot compare the %s (%s)", what, client_error(client));
    return reply;
}

/* NULL if the server has no such command. */
static json_t *flags_of(struct client *server, const char *command)
{
    return json_array_get(json_array_get(CALL(server, "COMMAND", "INFO", command), 0), 2);
}

static bool contains(json_t *array, const json_t *wanted)
{
    for (size_t i = 0; i < json_array_size(array); i++)
        if (json_equal(json_array_get(array, i), wanted)) return true;
    return false;
}

static void compare_commands(struct client *source, struct client *weft)
{
    json_t *stats = client_info(source, "commandstats"), *line;
    const char *field;
    json_object_foreach(stats, field, line) {
        const int64_t calls = number_at(map_of_text(text_of(line), ",", '='), "calls");
        if (!calls || !starts_with(field, "cmdstat_")) continue;
        const char *name = field + strlen("cmdstat_");
        if (flags_of(weft, name)) continue;
        /* No application depends on an operator's FAILOVER or MODULE LOAD. */
        const bool is_admin = contains(flags_of(source, name), keep(json_string("admin")));
        report(is_admin ? "differences" : "lacks", "command", name,
               format("not in weft; calls on the source: %ld", calls));
    }
}

/* Redis 8 loads its modules whether or not anybody uses them, so a module alone is no obstacle. Its commands
 * are reported above, and its keys fail the snapshot's verification. */
static void compare_modules(struct client *source, struct client *weft)
{
    json_t *built_in = keep(json_pack("[s]", "json"));   /* Valkey's name for ReJSON */
    json_array_append_new(built_in, json_string("lua")); /* a module in Valkey */
    EACH(row, ask(weft, "modules", WORDS("MODULE", "LIST")))
        json_array_append(built_in, json_object_get(map_of_pairs(row), "name"));
    EACH(row, ask(source, "modules", WORDS("MODULE", "LIST"))) {
        const json_t *name = json_object_get(map_of_pairs(row), "name");
        if (!contains(built_in, name)) report("differences", "module", text_of(name), "not in weft");
    }
}

/* NULL or empty if the source has no search module. */
static json_t *list_indexes(struct client *source)
{
    json_t *names = TRY(source, "FT._LIST");
    if (!names && !client_got(source, "ERR unknown command"))
        warn("cannot compare the search indexes (%s)", client_error(source));
    return names;
}

/* Valkey's module is also called "search", but weft does not read its definitions. */
static void compare_indexes(struct client *source)
{
    if (!json_object_get(client_info(source, "server"), "valkey_version")) return;
    EACH(name, list_indexes(source))
        report("lacks", "index", text_of(name), "is not taken over from Valkey; create it after the switch");
}

void survey_loaded_indexes(struct client *source, struct client *weft)
{
    EACH(name, list_indexes(source))
        if (!TRY(weft, "FT.INFO", text_of(name)) && !client_got(weft, "NOPERM"))
            warn("the search index '%s' cannot be queried (%s)", text_of(name), client_error(weft));
}

static void compare_databases(struct client *source, int64_t available)
{
    json_t *databases = client_info(source, "keyspace"), *line;
    const char *name;
    json_object_foreach(databases, name, line) {
        if (starts_with(name, "db") && strtoll(name + 2, NULL, 10) >= available)
            report("lacks", "database", name + 2,
                   format("has keys, and weft has `databases %ld`", available));
    }
}

static void compare_memory(struct client *source, const struct cluster *cluster)
{
    const json_t *info = cluster->info;
    const char *limit = number_at(info, "maxmemory") ? "maxmemory" : "total_system_memory";
    const int64_t copies = number_at(info, "cluster_replication_factor");
    int64_t needed = number_at(client_info(source, "memory"), "used_memory_dataset");
    if (copies && copies < cluster->count) needed = needed / cluster->count * copies;
    if (needed > number_at(info, limit))
        report("lacks", "memory", limit,
               format("%s on a node, for data that takes %s on the source",
                      format_bytes(number_at(info, limit)), format_bytes(needed)));
}

static bool have_same_items(json_t *a, json_t *b)
{
    EACH(item, a)
        if (!contains(b, item)) return false;
    return json_array_size(a) == json_array_size(b);
}

/* Names the fields that differ, and shows no password hash. */
static const char *compare_user(const json_t *theirs, const json_t *ours)
{
    const char *differing = "";
    for (const char *const *flag = WORDS("on", "nopass"); *flag; flag++) {
        const json_t *name = keep(json_string(*flag));
        if (contains(json_object_get(theirs, "flags"), name) !=
            contains(json_object_get(ours, "flags"), name))
            differing = "flags";
    }
    for (const char *const *field = WORDS("passwords", "commands", "keys", "channels", "selectors"); *field;
         field++) {
        json_t *a = json_object_get(theirs, *field), *b = json_object_get(ours, *field);
        if (!(json_is_array(a) ? have_same_items(a, b) : json_equal(a, b)))
            differing = join(differing, *field);
    }
    return differing;
}

static void compare_users(struct client *source, struct client *weft)
{
    EACH(user, ask(source, "users", WORDS("ACL", "USERS"))) {
        const char *const *request = WORDS("ACL", "GETUSER", text_of(user));
        const json_t *theirs = ask(source, "users", request), *ours = ask(weft, "users", request);
        if (!theirs || !ours) return;
        const char *fields = compare_user(map_of_pairs(theirs), map_of_pairs(ours));
        if (json_is_null(ours))
            report("differences", "user", text_of(user), "not in weft");
        else if (*fields)
            report("differences", "user", text_of(user), format("has other %s in weft", fields));
    }
}

static void compare_settings(struct client *source, struct client *weft)
{
    for (size_t i = 0; i < ARRAY_LEN(compared_settings); i++) {
        const char *name = compared_settings[i], *ours = client_config(weft, name);
        const json_t *theirs = json_array_get(CALL(source, "CONFIG", "GET", name), 1);
        if (theirs && !same(text_of(theirs), ours))
            report("differences", "setting", name,
                   format("\"%s\" on the source, \"%s\" in weft", text_of(theirs), ours));
    }
}

static void print_list(json_t *list, const char *heading)
{
    say("%s:%s", heading, json_array_size(list) ? "" : " none found");
    EACH(item, list)
        say("  %s %s: %s", text_at(item, "kind"), text_at(item, "name"), text_at(item, "detail"));
}

void survey(struct client *source, const struct cluster *cluster)
{
    json_t *lacks = keep(json_array()), *differences = keep(json_array());
    json_object_set(run_result(), "lacks", lacks);
    json_object_set(run_result(), "differences", differences);
    compare_commands(source, cluster->entry);
    compare_modules(source, cluster->entry);
    compare_indexes(source);
    compare_databases(source, strtoll(client_config(cluster->entry, "databases"), NULL, 10));
    compare_memory(source, cluster);
    compare_users(source, cluster->entry);
    compare_settings(source, cluster->entry);
    print_list(lacks, "Features and capacity that the source uses and weft lacks");
    print_list(differences, "Other differences (users and settings are not copied)");
    if (json_array_size(lacks) && !options.force)
        fail("weft lacks something that the source uses; correct that, or go on with --force");
}
