/* The way back: the source replicates from one weft node, and takes over. See migration.h. */
#include "tools/admin/load.h"
#include "tools/admin/migrate/migration.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

#define FULL_SYNCS_MAX 3

struct move {
    const struct migration *m;
    const struct member *primary; /* the home, if there is one */
    const json_t *primary_info;   /* at the start */
    const json_t *login;          /* the source's own settings for replicating */
    int64_t paused_ms;            /* when this run paused weft, or 0 */
};

static void set_login(struct client *source, const char *user, const char *password, const char *tls)
{
    CALL(source, "CONFIG", "SET", "masteruser", user ? user : "", "masterauth", password ? password : "");
    /* A Redis that is built without TLS lacks this directive. */
    if (same(client_config(source, "tls-replication"), "yes") != same(tls, "yes"))
        CALL(source, "CONFIG", "SET", "tls-replication", tls);
}

static void stop_replicating(const struct move *move)
{
    CALL(move->m->source, "REPLICAOF", "NO", "ONE");
    set_login(move->m->source, text_at(move->login, "masteruser"), text_at(move->login, "masterauth"),
              has(move->login, "tls-replication", "yes") ? "yes" : "no");
}

static void stay_on_weft(void *context)
{
    const struct move *move = context;
    if (move->paused_ms) {
        fence_open_cluster(&move->m->cluster);
        say("weft accepts writes again.");
    }
    stop_replicating(move);
}

static int64_t growth(const json_t *now, const json_t *before, const char *counter)
{
    return number_at(now, counter) - number_at(before, counter);
}

/* Waits until the source has applied all that the primary has sent so far. */
static void catch_up(void *context)
{
    const struct move *move = context;
    struct client *source = move->m->source, *primary = move->primary->client;
    json_t *goal = keep(json_object());
    int64_t linked_ms = now_ms();
    POLL(polling) {
        const json_t *ours = client_info(primary, "default"), *theirs = client_info(source, "default");
        if (!has(goal, "master_replid", text_at(ours, "master_replid")))
            json_object_update(goal, (json_t *)ours);
        const bool is_up = has(theirs, "master_link_status", "up") &&
                           has(theirs, "master_replid", text_at(goal, "master_replid"));
        const int64_t behind = number_at(goal, "master_repl_offset") - number_at(theirs, "slave_repl_offset");
        if (!has(theirs, "role", "slave")) fail("%s has stopped replicating", source->name);
        /* A Redis replica skips a command that fails. */
        if (growth(theirs, move->m->source_info, "unexpected_error_replies") > 0)
            fail("%s could not apply some of weft's writes; its log names them", source->name);
        if (growth(ours, move->primary_info, "cluster_home_term") ||
            !has(ours, "run_id", text_at(move->primary_info, "run_id")))
            fail("weft has restarted or changed its home; try again");
        if (is_up && behind <= 0) return;
        if (is_up || number_at(theirs, "master_sync_in_progress")) linked_ms = now_ms();
        if (is_overdue(move->paused_ms ? move->paused_ms : linked_ms) ||
            growth(ours, move->primary_info, "sync_full") > FULL_SYNCS_MAX)
            fail("%s cannot replicate from %s:%s; see its log, and --weft-address", source->name,
                 text_at(theirs, "master_host"), text_at(theirs, "master_port"));
        progress("%s", is_up ? format("%s behind weft", format_bytes(behind)) : "copying the snapshot");
    }
}

/* A token covers the writes of all of a member's clients. Between members, WAIT covers only the caller's. */
static void await_member(const struct move *move, const struct member *member)
{
    const char *token = text_of(CALL(member->client, "SESSION", "TOKEN"));
    POLL(polling) {
        if (json_integer_value(CALL(move->primary->client, "SESSION", "WAIT", token, "200"))) return;
        if (is_overdue(move->paused_ms))
            fail("the writes of node %d do not reach node %d", member->id, move->primary->id);
        progress("waiting for the writes of node %d", member->id);
    }
}

/* Offsets miss a change that forces a full sync, until that begins. WAIT does not, but counts members too. */
static void await_replicas(const struct move *move)
{
    const struct cluster *cluster = &move->m->cluster;
    struct client *primary = move->primary->client;
    const int64_t replicas = number_at(client_info(primary, "replication"), "connected_slaves");
    int64_t copies = replicas ? replicas : 1;
    EACH_MEMBER(other, cluster) copies += other != move->primary && !other->is_witness;
    POLL(polling) {
        if (json_integer_value(CALL(primary, "WAIT", format("%ld", copies), "200")) >= copies) return;
        if (is_overdue(move->paused_ms))
            fail("%s does not reach all its members and replicas", primary->name);
    }
}

static void close_weft(struct move *move)
{
    const struct cluster *cluster = &move->m->cluster;
    fail_if_interrupted();
    if (!cluster->is_standalone &&
        (int)json_array_size(CALL(cluster->entry, "CLUSTER", "PLACEMENT")) != cluster->count)
        fail("the members have changed; try again");
    move->paused_ms = now_ms();
    fence_close_cluster(cluster);
    EACH_MEMBER(member, cluster)
        if (member != move->primary && !member->is_witness) await_member(move, member);
    CALL(move->primary->client, "DBSIZE"); /* a home answers once its last writes are committed */
    await_replicas(move);
}

static void open_source(const struct migration *m, int64_t paused_ms)
{
    fence_set(m->source, FENCE_NONE, 0);
    if (paused_ms) put_number(run_result(), "paused_ms", now_ms() - paused_ms);
    json_object_set(run_result(), "switched", json_true());
    migration_open_source(m);
    EACH_MEMBER(member, &m->cluster) fence_dismiss_clients(member->client);
    say("weft refuses writes. Point the clients at %s.", m->source->name);
}

static const struct member *choose_primary(const struct cluster *cluster)
{
    const struct member *chosen = NULL;
    EACH_MEMBER(member, cluster) {
        if (member->is_witness) continue;
        if (member->is_home) return member;
        if (!chosen || member->client == cluster->entry) chosen = member;
    }
    if (!chosen || !has(cluster->info, "cluster_home_keys", ""))
        fail("the cluster has no home at present; try again");
    return chosen;
}

/* Whether an earlier run has promoted the source, and lifted its fence. */
static bool has_returned(const struct migration *m)
{
    if (m->fence != FENCE_NONE || !has(m->source_info, "role", "master") || fence_read(m->weft) == FENCE_NONE)
        return false;
    EACH_MEMBER(member, &m->cluster)
        if (has(client_info(member->client, "replication"), "master_replid",
                text_at(m->source_info, "master_replid2")))
            return true;
    return false;
}

static void check(const struct migration *m)
{
    const int64_t factor = number_at(m->cluster.info, "cluster_replication_factor");
    if (load_is_unfinished(m->load))
        fail("weft has not opened (load: %s); use --abort", load_describe(m->load));
    if (factor)
        fail("one node must have all keys: run CONFIG SET cluster-replication-factor all, and wait for "
             "cluster_partitions_moving:0");
    if (m->sentinels.master)
        fail("the Sentinels watch '%s', so it has not been migrated", options.master_name);
    sentinels_check(&m->sentinels, m->source);
    if (options.force || !client_count_keys(m->source)) return;
    if (m->fence != FENCE_HANDED_OVER)
        fail("%s is not fenced, so it may have newer writes than weft; overwrite them with --force",
             m->source->name);
    if (!client_count_keys(choose_primary(&m->cluster)->client))
        fail("weft is empty; to empty %s too, use --force", m->source->name);
}

void migrate_back(const struct migration *m)
{
    struct client *source = m->source;
    json_object_set(run_result(), "switched", json_false());
    cluster_require_all(&m->cluster);
    if (has_returned(m)) {
        plan("Complete the switch of an earlier run.");
        confirm(false);
        open_source(m, 0);
        return;
    }
    check(m);
    struct move move = {.m = m, .primary = choose_primary(&m->cluster)};
    struct endpoint weft = move.primary->announced;
    if (weft.socket) weft = endpoint_at(weft, weft.host, text_at(m->cluster.info, "tcp_port"));
    if (options.weft_address) endpoint_parse(&weft, options.weft_address, "--weft-address");
    if (weft.uses_tls && !*client_config(source, "tls-cert-file"))
        fail("%s needs TLS to replicate from weft; set its tls-cert-file, tls-key-file and tls-ca-cert-file",
             source->name);
    move.primary_info = client_info(move.primary->client, "default");
    move.login = map_of_pairs(CALL(source, "CONFIG", "GET", "masteruser", "masterauth", "tls-replication"));
    if (!has(m->source_info, "role", "master"))
        warn("%s is a replica already; afterwards, check its masteruser, masterauth and tls-replication",
             source->name);
    plan("REPLACE the %ld keys of %s: it replicates from %s, with your login.", client_count_keys(source),
         source->name, endpoint_name(&weft));
    plan("Pause weft's writes, and then make it REFUSE them for good.");
    plan("Open %s once it has every write, and disconnect weft's clients.", source->name);
    if (m->sentinels.count)
        plan("Let %d Sentinels watch it as '%s', with your login to it.", m->sentinels.count,
             options.master_name);
    confirm(true);

    if (m->fence != FENCE_HANDED_OVER) fence_set(source, FENCE_HANDED_OVER, 0);
    run_on_failure(stay_on_weft, &move);
    CALL(source, "CLIENT", "UNPAUSE");
    set_login(source, weft.user, weft.password, weft.uses_tls ? "yes" : "no");
    CALL(source, "REPLICAOF", weft.host, weft.port);
    migration_converge(catch_up, &move);
    close_weft(&move);
    catch_up(&move);
    fail_if_interrupted();
    stop_replicating(&move);
    run_on_failure(NULL, NULL);
    open_source(m, move.paused_ms);
}
