/* Finds the members through any one of them. */
#include "tools/admin/cluster.h"

#include "tools/admin/options.h"
#include "tools/admin/run.h"

static void add_member(struct cluster *cluster, const json_t *row)
{
    if (cluster->count == MEMBERS_MAX) fail("%s lists too many members", cluster->entry->name);
    const char *port = options.weft.uses_tls && number_at(row, "tls_port") ? "tls_port" : "port";
    const bool is_entry = number_at(row, "id") == number_at(cluster->info, "cluster_node_id");
    const char *host = is_entry && has(row, "host", "") ? options.weft.host : text_at(row, "host");
    const struct endpoint announced = endpoint_at(options.weft, host, format("%ld", number_at(row, port)));
    cluster->members[cluster->count++] = (struct member){
        .id = (int)number_at(row, "id"),
        .client = is_entry ? cluster->entry : client_new(announced),
        .announced = announced,
        .state = text_at(row, "state"),
        .is_home = number_at(row, "home"),
        .is_witness = number_at(row, "witness"),
    };
}

void cluster_connect(struct cluster *cluster)
{
    struct client *entry = client_new(options.weft);
    *cluster = (struct cluster){.entry = entry, .info = client_info(entry, "default")};
    if (has(cluster->info, "weft_version", ""))
        fail("%s is not a weft server; -h, -p, -s and -u must name one", entry->name);
    cluster->is_standalone = !number_at(cluster->info, "cluster_node_id");
    if (cluster->is_standalone)
        cluster->members[cluster->count++] =
            (struct member){.client = entry, .announced = options.weft, .state = "serving"};
    else
        EACH(row, CALL(entry, "CLUSTER", "PLACEMENT")) add_member(cluster, map_of_pairs(row));
}

const char *cluster_probe(const struct member *member)
{
    const json_t *reply = TRY(member->client, "INFO", "cluster");
    if (!reply) return client_error(member->client);
    if (number_at(info_of(reply), "cluster_node_id") == member->id) return NULL;
    return format("%s: another server answers at that address", member->client->name);
}

bool cluster_is_lost(const char *state)
{
    return same(state, "unreachable") || same(state, "dead");
}

void cluster_require_all(const struct cluster *cluster)
{
    EACH_MEMBER(member, cluster) {
        const char *error = cluster_probe(member);
        if (error) fail("this needs every member, so start or remove node %d first (%s)", member->id, error);
    }
}

void cluster_require_none_lost(const struct cluster *cluster)
{
    EACH_MEMBER(member, cluster)
        if (cluster_is_lost(member->state))
            fail("node %d is %s; start or remove it first", member->id, member->state);
}

const char *cluster_describe_data(const struct cluster *cluster)
{
    const int64_t keys = client_count_keys(cluster->entry);
    if (cluster->count == 1) return format("all data of %s (%ld keys)", cluster->entry->name, keys);
    return format("all data of the %d nodes of %s (%ld keys on that node)", cluster->count,
                  cluster->entry->name, keys);
}
