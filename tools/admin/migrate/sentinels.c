/* Finds, removes and restores the Sentinels' entries for the source. */
#include "tools/admin/migrate/sentinels.h"

#include "base/check.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

#define EACH_SENTINEL(name, all)                                                                             \
    for (const struct sentinel *(name) = (all)->of; (name) < (all)->of + (all)->count; (name)++)

#define NO_MASTER "ERR No such master"

/* What SENTINEL MASTER shows and SENTINEL SET takes. By default, Sentinels refuse the scripts. */
static const char *const setting_names[] = {
    "quorum",         "down-after-milliseconds", "failover-timeout",
    "parallel-syncs", "notification-script",     "client-reconfig-script"};

static const char *address_of(const json_t *master)
{
    return format("%s:%s", text_at(master, "ip"), text_at(master, "port"));
}

/* NULL if it watches none of that name. Fails unless it agrees with `expected`, if that is given. */
static const json_t *read_master(struct client *sentinel, const json_t *expected)
{
    const json_t *reply = TRY(sentinel, "SENTINEL", "MASTER", options.master_name);
    if (client_got(sentinel, NO_MASTER)) return NULL;
    if (!reply) fail("%s", client_error(sentinel));
    const json_t *master = map_of_pairs(reply);
    if (strstr(text_at(master, "flags"), "failover_in_progress"))
        fail("the Sentinel %s is failing over; try again when it has finished", sentinel->name);
    const bool is_same_process =
        !has(master, "runid", "") && has(master, "runid", text_at(expected, "runid"));
    if (expected && !is_same_process && !same(address_of(master), address_of(expected)))
        fail("the Sentinel %s names the primary %s, not %s; try again when all agree", sentinel->name,
             address_of(master), address_of(expected));
    return master;
}

static void add(struct sentinels *all, struct endpoint endpoint)
{
    EACH_SENTINEL(known, all)
        if (same(known->client->name, endpoint_name(&endpoint))) return;
    struct client *client = client_new(endpoint);
    const json_t *reply = TRY(client, "INFO", "server"), *info = info_of(reply);
    if (client->was_refused) fail("%s (see --sentinel-user and WEFT_SENTINEL_AUTH)", client_error(client));
    if (!reply)
        fail("every Sentinel must answer (%s); if that one is gone for good, run SENTINEL RESET %s on the "
             "others",
             client_error(client), options.master_name);
    if (!has(info, "weft_version", "") ||
        !(has(info, "redis_mode", "sentinel") || has(info, "server_mode", "sentinel")))
        fail("%s is not a Sentinel of Redis or Valkey", client->name);
    EACH_SENTINEL(known, all)
        if (has(info, "run_id", known->id)) return;
    if (all->count == SENTINELS_MAX) fail("there are more than %d Sentinels", SENTINELS_MAX);
    const json_t *master = read_master(client, all->master);
    all->of[all->count++] = (struct sentinel){client, text_at(info, "run_id"), master};
    if (!all->master) all->master = master;
}

void sentinels_discover(struct sentinels *all)
{
    *all = (struct sentinels){0};
    EACH(address, options.sentinels) {
        struct endpoint endpoint = options.sentinel;
        endpoint_parse(&endpoint, text_of(address), "--sentinel");
        add(all, endpoint);
    }
    EACH_SENTINEL(sentinel, all) { /* the list grows meanwhile */
        if (!sentinel->master) continue;
        EACH(row, CALL(sentinel->client, "SENTINEL", "SENTINELS", options.master_name)) {
            const json_t *other = map_of_pairs(row);
            add(all, endpoint_at(sentinel->client->endpoint, text_at(other, "ip"), text_at(other, "port")));
        }
    }
}

/* Every Sentinel subscribes to this channel on each server that it watches. */
static int64_t count_connected(struct client *primary)
{
    return json_integer_value(json_array_get(CALL(primary, "PUBSUB", "NUMSUB", "__sentinel__:hello"), 1));
}

void sentinels_check(const struct sentinels *all, struct client *primary)
{
    if (all->master && !has(all->master, "runid", text_at(client_info(primary, "server"), "run_id")))
        fail("the Sentinels' primary %s is not the server at %s, or they have not reached it yet",
             address_of(all->master), primary->name);
    int64_t unknown = count_connected(primary);
    EACH_SENTINEL(sentinel, all) unknown -= sentinel->master != NULL;
    if (unknown > 0)
        fail("%s is watched by Sentinels (%ld) that must be named with --sentinel and --master-name",
             primary->name, unknown);
}

void sentinels_remove(const struct sentinels *all, struct client *primary)
{
    const int64_t replicas = number_at(client_info(primary, "replication"), "connected_slaves");
    EACH_SENTINEL(sentinel, all)
        if (read_master(sentinel->client, all->master))
            CALL(sentinel->client, "SENTINEL", "REMOVE", options.master_name);
    EACH_SENTINEL(sentinel, all)
        if (read_master(sentinel->client, NULL))
            fail("the Sentinel %s watches the source again; stop whatever configures it",
                 sentinel->client->name);
    POLL(polling) {
        if (!count_connected(primary)) break;
        if (is_overdue(polling.began_ms))
            fail("a Sentinel is still connected to %s; CLIENT LIST TYPE pubsub shows it", primary->name);
        progress("waiting for the Sentinels to disconnect");
    }
    if (all->count && number_at(client_info(primary, "replication"), "connected_slaves") < replicas)
        fail("%s has just lost a replica, which a Sentinel may have promoted", primary->name);
}

static json_t *settings_of(const struct sentinels *all, const json_t *master)
{
    json_t *settings = keep(json_object());
    put_text(settings, "quorum", format("%d", all->count / 2 + 1));
    for (size_t i = 0; i < ARRAY_LEN(setting_names); i++)
        json_object_set(settings, setting_names[i], json_object_get(master, setting_names[i]));
    if (options.sentinel_set) json_object_update(settings, map_of_text(options.sentinel_set, ",", '='));
    return settings;
}

static bool restore(const struct sentinels *all, const struct sentinel *sentinel, struct endpoint primary)
{
    struct client *client = sentinel->client;
    const json_t *master = sentinel->master ? sentinel->master : all->master;
    json_t *settings = settings_of(all, master), *value;
    const char *name = options.master_name, *setting;
    if (TRY(client, "SENTINEL", "MASTER", name)) return true;
    if (!client_got(client, NO_MASTER)) return false;
    if (master) primary = endpoint_at(primary, text_at(master, "ip"), text_at(master, "port"));
    if (!TRY(client, "SENTINEL", "MONITOR", name, primary.host, primary.port, text_at(settings, "quorum")))
        return false;
    if (primary.password && !TRY(client, "SENTINEL", "SET", name, "auth-pass", primary.password,
                                 primary.user ? "auth-user" : NULL, primary.user))
        return false;
    json_object_foreach(settings, setting, value) {
        if (!TRY(client, "SENTINEL", "SET", name, setting, text_of(value)))
            warn("set %s %s yourself (%s)", setting, text_of(value), client_error(client));
    }
    return true;
}

void sentinels_restore(const struct sentinels *all, const struct client *primary)
{
    const char *errors = "";
    EACH_SENTINEL(sentinel, all)
        if (!restore(all, sentinel, primary->endpoint)) errors = join(errors, client_error(sentinel->client));
    if (*errors) fail("%s accepts writes, but not all Sentinels watch it (%s)", primary->name, errors);
    if (all->count) say("The %d Sentinels watch %s.", all->count, primary->name);
}

const char *sentinels_arguments(const struct sentinels *all)
{
    const char *text = "", *list = "", *name;
    json_t *settings = settings_of(all, all->master), *value;
    if (!all->count) return "";
    EACH_SENTINEL(sentinel, all)
        text = format("%s --sentinel %s", text, shell_word(endpoint_argument(&sentinel->client->endpoint)));
    json_object_foreach(settings, name, value) list = format("%s,%s=%s", list, name, text_of(value));
    return format("%s --master-name %s --sentinel-set %s", text, shell_word(options.master_name),
                  shell_word(list + 1));
}
