/* weft-admin migrate: finds both sides, and chooses what to do. */
#include "tools/admin/migrate/migration.h"

#include "tools/admin/commands.h"
#include "tools/admin/load.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

#define QUICK_ROUND_MS 100

bool migration_owns_load(const struct migration *m)
{
    const char *replid = text_at(m->load, "replid");
    return *replid &&
           (has(m->source_info, "master_replid", replid) || has(m->source_info, "master_replid2", replid));
}

bool migration_may_have_opened(const struct migration *m)
{
    if (m->fence != FENCE_HANDED_OVER) return false;
    if (m->is_fenced_for_load) return has(m->load, "state", "done") || has(m->load, "state", "ending");
    return !migration_owns_load(m) || has(m->load, "access", "all");
}

void migration_open_source(const struct migration *m)
{
    fence_set(m->source, FENCE_NONE, 0);
    if (!TRY(m->source, "CLIENT", "UNPAUSE")) warn("a pause has to run out (%s)", client_error(m->source));
    say("%s accepts writes.", m->source->name);
    sentinels_restore(&m->sentinels, m->source);
}

const char *migration_arguments(const struct migration *m)
{
    return format("%s%s", shell_word(endpoint_argument(&m->source->endpoint)),
                  sentinels_arguments(&m->sentinels));
}

void migration_converge(void (*catch_up)(void *), void *context)
{
    for (int64_t previous_ms = INT64_MAX;;) {
        const int64_t began_ms = now_ms();
        catch_up(context);
        const int64_t took_ms = now_ms() - began_ms;
        if (took_ms < QUICK_ROUND_MS || took_ms >= previous_ms) return;
        previous_ms = took_ms;
    }
}

static struct endpoint locate_source(const struct migration *m)
{
    struct endpoint source = options.source;
    const json_t *master = m->sentinels.master;
    if (options.argument) {
        endpoint_parse(&source, options.argument, "the source");
        return source;
    }
    source.uses_tls = m->sentinels.of[0].client->endpoint.uses_tls;
    if (master) return endpoint_at(source, text_at(master, "ip"), text_at(master, "port"));
    /* An earlier run may have removed it from the Sentinels. */
    const char *address = strrchr(text_at(m->load, "source"), ' '),
               *colon = address ? strrchr(address, ':') : NULL;
    if (!colon || has(m->load, "replid", ""))
        fail("no Sentinel watches '%s'; correct --master-name, or use the arguments that the switch printed",
             options.master_name);
    return endpoint_at(source, format("%.*s", (int)(colon - address - 1), address + 1), colon + 1);
}

static void find_source(struct migration *m)
{
    sentinels_discover(&m->sentinels);
    m->source = client_new(locate_source(m));
    const json_t *reply = TRY(m->source, "INFO"), *info = m->source_info = info_of(reply);
    const char *name = m->source->name;
    if (!reply)
        fail("%s%s", client_error(m->source),
             m->source->was_refused ? " (see --source-user and WEFT_SOURCE_AUTH)" : "");
    if (json_object_get(info, "sentinel_masters")) fail("%s is a Sentinel; name it with --sentinel", name);
    if (has(info, "run_id", text_at(m->cluster.info, "run_id")))
        fail("%s is both the source and the target", name);
    if (number_at(info, "cluster_enabled") || number_at(info, "cluster_node_id"))
        fail("%s is a node of a cluster; migrate needs a single primary", name);
    if (!options.back && !has(info, "role", "master"))
        fail("%s is a replica of %s:%s; name the primary", name, text_at(info, "master_host"),
             text_at(info, "master_port"));
    m->fence = fence_read(m->source);
    m->is_fenced_for_load = fence_names_load(m->source, number_at(m->load, "id"));
    put_text(run_result(), "source", name);
}

static void abort_migration(const struct migration *m)
{
    const bool is_unfinished = load_is_unfinished(m->load);
    if (migration_may_have_opened(m) && !options.force)
        fail("weft may have newer writes than %s; keep them with --back, or give them up with --force",
             m->source->name);
    if (!m->source) warn("no source is named, so one that is fenced goes on refusing writes");
    load_plan_abort(m->load);
    if (m->source)
        plan("Let %s accept writes%s.", m->source->name,
             m->sentinels.count ? ", and its Sentinels watch it" : "");
    confirm(true);
    if (is_unfinished && !load_abort(m->weft, number_at(m->load, "id")))
        fail("too late: weft has opened; use --back");
    if (m->source) migration_open_source(m);
    say("Aborted.");
}

static void open_without_source(const struct migration *m)
{
    if (!has(m->load, "access", "reads"))
        fail("weft does not follow a source (load: %s)", load_describe(m->load));
    plan("Open weft with the %ld keys that it has. Writes that have not arrived are LOST.",
         client_count_keys(m->weft));
    warn("nothing is fenced: keep the source, its replicas and its Sentinels stopped");
    confirm(true);
    load_call(m->weft, WORDS("LOAD", "FINISH", "FORCE"));
    /* Until now, the status may have been that of a later load which failed. */
    load_await(m->weft, number_at(load_status(m->weft), "id"), "done");
    say("weft accepts writes.");
}

void admin_migrate(void)
{
    struct migration m = {0};
    const bool names_source = options.argument || json_array_size(options.sentinels);
    if (options.abort + options.back + options.no_switch + options.source_lost > 1)
        fail_usage("--abort, --back, --no-switch and --source-lost exclude each other");
    if (!names_source && !options.abort && !options.source_lost)
        fail_usage("migrate needs a source or --sentinel");
    cluster_connect(&m.cluster);
    m.weft = m.cluster.entry;
    m.load = load_status(m.weft);
    if (options.source_lost) {
        open_without_source(&m);
        return;
    }
    if (names_source) find_source(&m);
    if (options.abort)
        abort_migration(&m);
    else if (options.back)
        migrate_back(&m);
    else
        migrate_in(&m);
}
