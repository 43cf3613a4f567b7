/* `topology` names a way to run weft, and sets the defaults of the directives that it needs.
 *
 * A directive that is given anywhere wins, before or after `topology`. The topology's value is an ordinary
 * value from then on: it is the one that a node compares with its peers' and with that of its last start. So
 * replacing directives by the topology that implies them is no edit. Pure.
 * Tests: test/blackbox/config/topology_directive_test.py. */
#include <stdio.h>

#include "base/check.h"
#include "config/config_load.h"
#include "config/config_text.h"

enum {
    SINGLE = 1 << CONFIG_TOPOLOGY_SINGLE,
    CONSISTENT = 1 << CONFIG_TOPOLOGY_CONSISTENT,
    ACTIVE_ACTIVE = 1 << CONFIG_TOPOLOGY_ACTIVE_ACTIVE,
    PARTITIONED = 1 << CONFIG_TOPOLOGY_PARTITIONED,
    CLUSTERS = CONSISTENT | ACTIVE_ACTIVE | PARTITIONED,
};

static const struct topology_default {
    unsigned topologies;
    const char *directive;
    const char *value; /* as CONFIG GET shows it */
} defaults[] = {
    {SINGLE | CLUSTERS, "appendonly", "yes"},         {CLUSTERS, "cluster-shared-settings", "yes"},
    {CONSISTENT, "cluster-home-keys", "*"},           {CONSISTENT, "appendfsync", "always"},
    {PARTITIONED, "cluster-replication-factor", "2"}, {PARTITIONED, "cluster-grace-ms", "300000"},
};

static const char *default_of(const struct config *config, const struct config_row *row)
{
    for (size_t i = 0; i < ARRAY_LEN(defaults); i++)
        if (defaults[i].topologies & 1U << config->topology && strcmp(defaults[i].directive, row->name) == 0)
            return defaults[i].value;
    return row->initial;
}

bool config_depends_on_topology(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(defaults); i++)
        if (strcmp(defaults[i].directive, name) == 0) return true;
    return false;
}

bool config_row_is_implied(const struct config *config, const struct config_row *row)
{
    return config_row_has_value(config, row, config_slice(default_of(config, row)));
}

static const char *find_contradiction(const struct config *config)
{
    if (config->topology == CONFIG_TOPOLOGY_SINGLE)
        return config->cluster_node_id ? "is one server, but cluster-node-id makes it a member of a cluster. "
                                         "Remove that, or choose consistent, active-active or partitioned"
                                       : NULL;
    return config->cluster_node_id ? NULL
                                   : "is a cluster, and needs a cluster-node-id, cluster-port and "
                                     "cluster-seeds on each node. For one server, use topology single";
}

/* These are no errors: CONFIG SET can change both for a whole cluster, and CONFIG REWRITE then saves them. */
static void warn_of_overrides(const struct load *load)
{
    const struct config *config = load->config;
    if (config->topology == CONFIG_TOPOLOGY_CONSISTENT &&
        !config_row_is_implied(config, config_row_find(SLICE("cluster-home-keys"))))
        config_load_warn(load, "cluster-home-keys overrides topology consistent: concurrent writes to keys "
                               "that it does not match are merged, as in active-active");
    if (config->topology == CONFIG_TOPOLOGY_PARTITIONED && !config->cluster_replication_factor)
        config_load_warn(
            load, "cluster-replication-factor all overrides topology partitioned: every node holds all keys");
}

/* An empty value counts as a missing line, since a template makes that of an unset variable. */
static void resolve_site(struct config *config)
{
    if (!config->cluster_site.len)
        config->authors[config_row_find(SLICE("cluster-site")) - config_rows] = CONFIG_BY_DEFAULT;
    if (slice_equal(config_text_slice(&config->cluster_site), SLICE("none")))
        config_text_set(&config->cluster_site, SLICE(""));
}

bool config_topology_apply(struct load *load)
{
    struct config *config = load->config;
    resolve_site(config);
    if (config->topology == CONFIG_TOPOLOGY_CUSTOM) return true;
    const char *why = find_contradiction(config);
    if (why) {
        snprintf(load->fatal, CONFIG_FATAL_MAX, "\n*** FATAL CONFIG ERROR (weft) ***\ntopology %s %s",
                 config_get_word(config, SLICE("topology")), why);
        return false;
    }
    for (size_t i = 0; i < ARRAY_LEN(defaults); i++) {
        const struct config_row *row = config_row_find(config_slice(defaults[i].directive));
        if (load->is_given[row - config_rows]) continue;
        const struct slice value = config_slice(default_of(config, row));
        const bool is_set = config_row_set(config, row, &value, 1, load->reason);
        CHECK(is_set && config_row_is_implied(config, row));
    }
    warn_of_overrides(load);
    return true;
}
