/* weft-admin status: what each member says of itself. Apart from reachability, DOCTOR judges their health. */
#include "tools/admin/commands.h"
#include "tools/admin/load.h"
#include "tools/admin/migrate/fence.h"
#include "tools/admin/run.h"

static void add_problem(const char *text)
{
    json_array_append_new(json_object_get(run_result(), "problems"), json_string_nocheck(text));
}

static void add_node_problem(const struct member *member, const char *text)
{
    add_problem(member->id ? format("node %d: %s", member->id, text) : text);
}

static void add_findings(const struct member *member, json_t *row)
{
    json_t *findings = keep(json_array()), *reply = TRY(member->client, "DOCTOR", "FINDINGS");
    if (!reply) add_node_problem(member, client_error(member->client));
    json_object_set(row, "findings", findings);
    EACH(pairs, reply) {
        json_t *finding = map_of_pairs(pairs);
        if (number_at(finding, "until")) continue;
        json_array_append(findings, finding);
        if (!has(finding, "severity", "notice"))
            add_node_problem(member,
                             format("%s Next: %s", text_at(finding, "summary"), text_at(finding, "advice")));
    }
}

static json_t *find_site(const char *name)
{
    json_t *sites = json_object_get(run_result(), "sites");
    EACH(site, sites)
        if (has(site, "name", name)) return site;
    json_t *site = keep(json_object());
    put_text(site, "name", name);
    json_array_append(sites, site);
    return site;
}

static void raise_number(json_t *map, const char *name, int64_t number)
{
    put_number(map, name, number > number_at(map, name) ? number : number_at(map, name));
}

/* Each figure of a site is the worst that a member reports, but traffic is the sum of its own members'. */
static void add_site_figures(const json_t *info)
{
    for (int i = 0; *text_at(info, format("site%d", i)); i++) {
        const json_t *line = map_of_text(text_at(info, format("site%d", i)), ",", '=');
        json_t *site = find_site(text_at(line, "name"));
        const bool is_own = has(line, "name", text_at(info, "cluster_site"));
        raise_number(site, "nodes", number_at(line, "nodes"));
        raise_number(site, "lag_ms", number_at(line, "lag_ms"));
        raise_number(site, "sole_partitions", number_at(line, "sole_partitions"));
        raise_number(site, "needed_by_home", has(line, "needed_by_home", "yes"));
        raise_number(site, "unreplicated_ms", is_own ? number_at(info, "cluster_unreplicated_ms") : 0);
        if (is_own || has(info, "cluster_site", "")) continue;
        json_t *own = find_site(text_at(info, "cluster_site"));
        put_number(own, "sent_bytes", number_at(own, "sent_bytes") + number_at(line, "sent_bytes"));
    }
}

static void print_sites(json_t *sites)
{
    EACH(site, sites) {
        const char *cost = "";
        if (number_at(site, "unreplicated_ms"))
            cost = format("its last %ld ms of writes", number_at(site, "unreplicated_ms"));
        if (number_at(site, "sole_partitions"))
            cost = join(cost, format("%ld partitions", number_at(site, "sole_partitions")));
        if (number_at(site, "needed_by_home")) cost = join(cost, "the majority for home keys");
        say("Site %s: nodes %ld, lag %ld ms, %s sent to other sites. Its loss would cost %s.",
            text_at(site, "name"), number_at(site, "nodes"), number_at(site, "lag_ms"),
            format_bytes(number_at(site, "sent_bytes")), *cost ? cost : "no data");
    }
}

static json_t *examine(const struct member *member)
{
    json_t *row = keep(json_object());
    put_number(row, "id", member->id);
    put_text(row, "address", member->client->name);
    put_text(row, "state", member->state);
    put_text(row, "role", member->is_home ? "home" : member->is_witness ? "witness" : "");
    if (!same(member->state, "serving")) add_node_problem(member, member->state);
    const char *error = cluster_probe(member);
    if (error) {
        add_node_problem(member, error);
        return row;
    }
    const json_t *info = client_info(member->client, "default");
    if (has(row, "role", "") && number_at(info, "cluster_home_voter")) put_text(row, "role", "voter");
    if (has(info, "role", "slave")) put_text(row, "role", "replica");
    put_text(row, "version", text_at(info, "weft_version"));
    put_number(row, "keys", client_count_keys(member->client));
    put_number(row, "used_memory", number_at(info, "used_memory"));
    put_number(row, "maxmemory", number_at(info, "maxmemory"));
    put_number(row, "clients", number_at(info, "connected_clients"));
    put_text(row, "site", text_at(info, "cluster_site"));
    add_site_figures(info);
    add_findings(member, row);
    return row;
}

static void print_members(json_t *rows)
{
    int width = (int)strlen("ADDRESS");
    EACH(row, rows) {
        const int len = (int)strlen(text_at(row, "address"));
        if (len > width) width = len;
    }
    say("ID  %-*s  STATE        ROLE     VERSION        KEYS      MEMORY  CLIENTS", width, "ADDRESS");
    EACH(row, rows) {
        const char *figures =
            format("%-7s  %10ld  %10s  %7ld", text_at(row, "version"), number_at(row, "keys"),
                   format_bytes(number_at(row, "used_memory")), number_at(row, "clients"));
        say("%2ld  %-*s  %-11s  %-7s  %s", number_at(row, "id"), width, text_at(row, "address"),
            text_at(row, "state"), text_at(row, "role"), has(row, "version", "") ? "no answer" : figures);
    }
    EACH(row, rows)
        EACH(finding, json_object_get(row, "findings"))
            if (has(finding, "severity", "notice"))
                say("Notice from %s: %s", text_at(row, "address"), text_at(finding, "summary"));
}

/* A user who may only monitor cannot ask for the load or the configuration. */
static void examine_cluster(const struct cluster *cluster)
{
    struct client *entry = cluster->entry;
    const json_t *config = map_of_pairs(TRY(entry, "CONFIG", "GET", "topology", "min-replicas-to-write"));
    json_t *load = map_of_pairs(TRY(entry, "LOAD", "STATUS")), *result = run_result();
    put_text(result, "name", text_at(cluster->info, "cluster_name"));
    put_text(result, "id", text_at(cluster->info, "cluster_id"));
    put_text(result, "topology", text_at(config, "topology"));
    json_object_set(result, "load", load);
    if (!has(result, "name", "")) say("Cluster: %s (%s)", text_at(result, "name"), text_at(result, "id"));
    if (!has(result, "topology", "")) say("Topology: %s", text_at(result, "topology"));
    if (json_object_size(load) && !has(load, "state", "none")) say("Last load: %s", load_describe(load));
    if (json_object_size(load) && !has(load, "access", "all"))
        add_problem(has(load, "error", "") ? "writes are refused until the load has ended"
                                           : format("writes are refused: %s", text_at(load, "error")));
    else if (has(load, "state", "closing"))
        add_problem("a load waits to REPLACE all data; restore --abort cancels it");
    if (fence_of_minimum(number_at(config, "min-replicas-to-write")) != FENCE_NONE)
        add_problem("writes are refused since migrate --back; migrate again, or reset min-replicas-to-write");
    if (!has(cluster->info, "cluster_waits_for", ""))
        add_problem(text_at(cluster->info, "cluster_waits_for"));
    if (!has(cluster->info, "cluster_home_keys", "") && !number_at(cluster->info, "cluster_home"))
        add_problem(format("%s reaches no home", entry->name));
}

void admin_status(void)
{
    struct cluster cluster;
    json_t *rows = keep(json_array()), *problems = keep(json_array());
    cluster_connect(&cluster);
    json_object_set(run_result(), "members", rows);
    json_object_set(run_result(), "problems", problems);
    json_object_set_new(run_result(), "sites", json_array());
    examine_cluster(&cluster);
    EACH_MEMBER(member, &cluster) json_array_append(rows, examine(member));
    print_members(rows);
    print_sites(json_object_get(run_result(), "sites"));
    EACH(problem, problems) say("Problem: %s", text_of(problem));
    if (json_array_size(problems)) run_end(EXIT_FAILURE);
    say("No problems found.");
}
