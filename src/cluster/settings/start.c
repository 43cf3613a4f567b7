/* The start of a node, whose stored users and settings may be outdated. See settings.h.
 *
 *     open ──▶ load the data ──▶ link ──▶ all linked peers have sent their entries, and ──▶ has heard
 *                                           - one of them has heard itself, or
 *                                           - the node serves, or
 *                                           - cluster-start-wait-ms are over
 *
 * Until then a client may log in and ask how the start goes, so that it finds a loading server as on Redis.
 * All its other commands wait, unless they get -LOADING. If its user has lost a password meanwhile, it is
 * closed before any of them runs (apply.c). The node evicts nothing either, as its maxmemory may be
 * outdated, except to fit its files into its container (persist/shard/load_passes.h).
 *
 * A node whose `default` is open may merely lack its password (readings.c). So its clients also wait until
 * the linked peers have shared their readings. If it has stored nothing, no timer ends its start. */
#include "cluster/settings/internal.h"

#include <stdio.h>

/* ---- opening ---- */

static bool read_files(struct settings *settings, struct config *config)
{
    if (!config_is_given(config, "cluster-shared-settings") && !config_is_given(config, "topology"))
        config->cluster_shared_settings = settings->is_shared |= readings_were_shared(settings);
    if (!readings_recall(settings)) return false;
    if (!settings->knows_last_start && !settings_recall_old_directives(settings, config)) return false;
    return readings_note_directives(settings, settings->started_ms) && edits_decide_directives(settings) &&
           settings_apply_at_start(settings, config);
}

struct settings *settings_open(const struct node_host *host, struct io *io, struct config *config,
                               char *error, size_t error_len)
{
    struct settings *settings = calloc(1, sizeof *settings);
    snprintf(error, error_len, "no memory for the shared settings");
    if (!settings) return NULL;
    settings->host = *host;
    settings->node = (unsigned)config->cluster_node_id;
    settings->is_shared = config->cluster_shared_settings;
    settings->is_witness = config->cluster_witness;
    settings->is_summary_stale = true;
    settings->started_ms = io_realtime_us(io) / 1000;
    settings->last_users_ms = (uint64_t)settings->started_ms;
    io_mutex_init(&settings->files.lock);
    config_copy(&settings->files.config, config);
    settings_set_path(settings, config);
    const char *why = settings_load(settings, io);
    if (why && settings->is_shared)
        snprintf(error, error_len,
                 "Cannot read the shared users and settings in %.300s: %s. Without that file the node starts "
                 "with its configured ones, and gets the cluster's from a peer",
                 settings->path, why);
    else if (why) /* it has only what peers have too, and no users */
        settings_say(settings, CONFIG_LOG_WARNING, "Cannot read %.300s: %s. It is replaced", settings->path,
                     why);
    if ((why && settings->is_shared) || !read_files(settings, config)) {
        settings_close(settings);
        return NULL;
    }
    if (settings->is_shared && host->configured) host->configured(host->context, config);
    return settings;
}

bool settings_start_users(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    const struct config *config = shard_config(shard);
    obstacles_note_start(shard);
    if (!settings) return true;
    bool has_memory = true;
    if (settings->is_shared) {
        char obstacle[NODE_OBSTACLE_MAX];
        obstacles_inspect_entries(settings, obstacle);
        obstacles_note_entries(shard, obstacle);
        versions_limit_links(shard, settings);
        settings->started_users = acl_retain(shard_node(shard)->acl);
        has_memory = (settings->knows_last_start || settings_recall_old_users(settings, config)) &&
                     readings_note_users(settings, settings->started_users, config, READ_AT_START,
                                         settings->started_ms) &&
                     readings_share(settings) && settings_apply_users(shard, settings);
    }
    buffer_free(&settings->stored);
    return has_memory;
}

void settings_close(struct settings *settings)
{
    if (!settings) return;
    CHECK(!settings->changes);
    config_free(&settings->files.config);
    acl_release(settings->files.users);
    acl_release(settings->started_users);
    for (unsigned node = 0; node < ORIGIN_NODES; node++) buffer_free(&settings->peers[node].summary);
    script_sources_free(&settings->entries);
    script_sources_free(&settings->readings);
    buffer_free(&settings->reborn);
    buffer_free(&settings->forgotten);
    buffer_free(&settings->round_births);
    buffer_free(&settings->stored);
    buffer_free(&settings->last.file);
    buffer_free(&settings->summary);
    free(settings);
}

/* ---- hearing from peers ---- */

static uint64_t find_linked(const struct cluster *cluster)
{
    uint64_t linked = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (atomic_load(&cluster->transit.links[node])) linked |= node_id_bit(node);
    return linked;
}

uint64_t settings_known_peers(const struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    uint64_t peers = find_linked(cluster);
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (node != cluster->node && cluster_has_member(cluster, node)) peers |= node_id_bit(node);
    return peers;
}

uint64_t settings_heard_peers(const struct shard *shard, const struct settings *settings, uint64_t *midway)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    uint64_t heard = 0;
    *midway = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const uint64_t link = atomic_load(&cluster->transit.links[node]);
        if (link && settings->peers[node].heard_link == link)
            heard |= node_id_bit(node);
        else if (link && settings->peers[node].begun_link == link)
            *midway |= node_id_bit(node);
    }
    *midway &= ~atomic_load(&cluster->hung);
    return heard;
}

/* Without readings of the last start, the member table and the file `home` still tell of an edit. */
static bool recall_old_edit(struct settings *settings, const char *name, bool is_edited)
{
    struct reading reading;
    if (!is_edited || !reading_find(settings, settings_directive(name), &reading)) return true;
    reading.flags |= READING_IS_EDIT;
    reading.edited_ms = reading.read_ms;
    return reading_put(settings, settings_directive(name), &reading);
}

/* For a node that has found no readings on its disk. False: no memory. */
static bool recall_from_peers(struct shard *shard, struct settings *settings)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    struct config config;
    if (!readings_recall(settings)) return false;
    readings_copy_config(settings, &config);
    bool has_memory;
    settings->recalled_ms = (uint64_t)(shard_now_us(shard) / 1000);
    if (settings->knows_last_start)
        has_memory = readings_note_directives(settings, settings->started_ms) &&
                     (!settings->is_shared || readings_note_users(settings, settings->started_users, &config,
                                                                  READ_AT_START, settings->started_ms));
    else
        has_memory = recall_old_edit(settings, SETTINGS_FACTOR,
                                     atomic_load(&cluster->spread.is_factor_edited) &&
                                         config_is_given(&config, SETTINGS_FACTOR)) &&
                     recall_old_edit(settings, SETTINGS_PATTERNS,
                                     atomic_load(&cluster->home.view.is_edited) &&
                                         config_is_given(&config, SETTINGS_PATTERNS) &&
                                         config_author_of(&config, SETTINGS_PATTERNS) != CONFIG_BY_REWRITE);
    config_free(&config);
    settings->recalled_ms = 0;
    settings->knows_last_start = has_memory;
    return has_memory;
}

static bool is_open(const struct shard *shard)
{
    return settings_are_shared(shard) && acl_user_is_open(acl_default(shard_node(shard)->acl));
}

static bool may_end_start(struct shard *shard, struct settings *settings)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    uint64_t midway = 0;
    const uint64_t heard = settings_heard_peers(shard, settings, &midway);
    if (!atomic_load(&cluster->is_loaded)) return false;
    if (!settings->loaded_us) settings->loaded_us = shard_monotonic_us(shard);
    if (find_linked(cluster) & ~heard & ~atomic_load(&cluster->hung)) return false;
    const int64_t waited_ms = (shard_monotonic_us(shard) - settings->loaded_us) / 1000;
    if (settings->has_heard_running_peer) return true;
    if (!peers_state(shard)->has_served && waited_ms < shard_config(shard)->cluster_start_wait_ms)
        return false;
    const bool is_cut_off = !heard && settings_known_peers(shard);
    if (!settings->knows_last_start && is_open(shard) && (is_cut_off || !peers_state(shard)->has_served)) {
        atomic_store(&settings->is_overdue, true);
        return false;
    }
    if (settings->is_shared && is_cut_off)
        settings_say(settings, CONFIG_LOG_WARNING,
                     "This node has heard from no other member, and admits the users that it has stored");
    return true;
}

void settings_advance_start(struct shard *shard, struct settings *settings)
{
    if (!may_end_start(shard, settings)) return;
    atomic_store(&settings->is_overdue, false);
    if (!settings->knows_last_start && !recall_from_peers(shard, settings)) return;
    /* See add_edited_passwords(). */
    if (!settings->has_decided_users && settings->has_edits) settings->users_id = 0;
    if (!edits_decide(shard, settings)) return;
    settings->has_decided_users = settings->has_new_peer = true;
    if (!settings_apply_users(shard, settings)) return;
    settings->has_heard = true;
    drift_step(shard, settings);
    settings->has_unsent = true;
}

void settings_end_start(struct shard *shard, struct settings *settings)
{
    if (!settings->has_heard || settings->changes || settings->has_new_directives) return;
    const struct cluster *cluster = shard_node(shard)->cluster;
    for (uint64_t nodes = find_linked(cluster) & ~atomic_load(&cluster->hung); nodes; nodes &= nodes - 1)
        if (!buffer_len(&settings->peers[__builtin_ctzll(nodes)].summary) && is_open(shard)) return;
    atomic_store(&settings->is_ready, true);
    if (settings->is_shared)
        node_knock(shard_node(shard), UINT64_MAX >> (64 - atomic_load(&shard_node(shard)->shard_count)));
}

/* ---- clients ---- */

/* These show no data and change nothing. CLUSTER MEET can only link to a node that has the secret, and
 * CLUSTER CREATE works only on a node that has no cluster to hear from. */
static bool is_harmless(const struct session *session, const struct command *command)
{
    static const char *const prefixes[] = {"info",         "role",           "doctor",
                                           "cluster|info", "cluster|myid",   "cluster|nodes",
                                           "cluster|meet", "cluster|create", "sentinel"};
    if (strcmp(command->full_name, "sentinel|failover") == 0) return false;
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (strncmp(command->full_name, prefixes[i], strlen(prefixes[i])) == 0) return true;
    if (session->role == SESSION_OF_SENTINEL && command->flags & COMMAND_SUBSCRIBER) return true;
    return command->categories & COMMAND_CATEGORY_CONNECTION && !(command->flags & COMMAND_ADMIN) &&
           command->handler != cmd_client_tracking;
}

bool settings_delays(const struct shard *shard, const struct session *session, const struct command *command)
{
    /* The members that it waits for may never return. */
    if (command->handler == cmd_cluster_forget &&
        atomic_load(&shard_node(shard)->cluster->wholeness.is_stranded))
        return false;
    /* A proxy's client has logged in on another node. */
    return !(session->flags & SESSION_PROXY) && !is_harmless(session, command);
}

/* A node without a cluster may need an operator, who must not be left waiting. */
const char *settings_refuse(const struct shard *shard, const struct session *session,
                            const struct command *command)
{
    const enum founding_stage stage = atomic_load(&shard_node(shard)->cluster->identity.stage);
    if (command->flags & COMMAND_SUBSCRIBER || !settings_delays(shard, session, command)) return NULL;
    if (stage != FOUNDING_LOADING && stage < FOUNDING_JOINING)
        return "LOADING This node is not a member of a cluster yet. See cluster_waits_for in INFO cluster";
    if (!atomic_load(&settings_of(shard)->is_overdue)) return NULL;
    return "LOADING This node has no password, and waits to hear from a member whether its cluster has one";
}
