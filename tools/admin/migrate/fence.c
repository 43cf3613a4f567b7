/* Stops a server's writes. */
#include "tools/admin/migrate/fence.h"

#include "base/check.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

#define STAGE_STEP 1000000
#define LOAD_STEP  1000
#define LOAD_TAGS  2000000 /* the directive has 31 bits */
#define MINIMUM    "min-replicas-to-write"
#define MAX_LAG    "min-replicas-max-lag"

enum fence fence_of_minimum(int64_t min_replicas_to_write)
{
    if (min_replicas_to_write < STAGE_STEP) return FENCE_NONE;
    return min_replicas_to_write < 2 * STAGE_STEP ? FENCE_COPYING : FENCE_HANDED_OVER;
}

/* A maximum lag of 0 turns the minimum off. */
static int64_t effective_minimum(const json_t *config)
{
    return number_at(config, MAX_LAG) ? number_at(config, MINIMUM) : 0;
}

static json_t *read_config(struct client *server)
{
    return map_of_pairs(CALL(server, "CONFIG", "GET", "min-replicas-*"));
}

enum fence fence_read(struct client *server)
{
    return fence_of_minimum(effective_minimum(read_config(server)));
}

static int64_t encode(enum fence stage, int64_t load_id, int64_t minimum)
{
    CHECK(stage == FENCE_HANDED_OVER || !load_id);
    return (int64_t)stage * STAGE_STEP + (int64_t)((uint64_t)load_id % LOAD_TAGS) * LOAD_STEP +
           minimum % LOAD_STEP;
}

bool fence_names_load(struct client *server, int64_t load_id)
{
    const int64_t minimum = effective_minimum(read_config(server));
    return load_id && minimum == encode(FENCE_HANDED_OVER, load_id, minimum);
}

/* False if the server had no fence and gets none. */
static bool apply(struct client *server, enum fence stage, int64_t load_id)
{
    const json_t *config = read_config(server);
    const int64_t minimum = effective_minimum(config);
    if (stage == FENCE_NONE && fence_of_minimum(minimum) == FENCE_NONE) return false;
    CALL(server, "CONFIG", "SET", MINIMUM, format("%ld", encode(stage, load_id, minimum)));
    if (!number_at(config, MAX_LAG)) CALL(server, "CONFIG", "SET", MAX_LAG, "10");
    return true;
}

void fence_set(struct client *server, enum fence stage, int64_t load_id)
{
    if (!apply(server, stage, load_id) || TRY(server, "CONFIG", "REWRITE")) return;
    const char *error = client_error(server);
    if (stage == FENCE_HANDED_OVER)
        warn("the fence is not saved, so a restart of that server lifts it (%s)", error);
    if (stage == FENCE_NONE && !strstr(error, "without a config file"))
        warn("check " MINIMUM " in the configuration file, which may still have the fence (%s)", error);
}

/* Members store shared settings themselves. Each is still told, because sharing is asynchronous. */
static void set_on_member(const struct member *member, enum fence stage)
{
    if (member->id && same(client_config(member->client, "cluster-shared-settings"), "yes"))
        apply(member->client, stage, 0);
    else
        fence_set(member->client, stage, 0);
}

void fence_close_cluster(const struct cluster *cluster)
{
    EACH_MEMBER(member, cluster) fence_pause(member->client);
    EACH_MEMBER(member, cluster) set_on_member(member, FENCE_HANDED_OVER);
}

void fence_open_cluster(const struct cluster *cluster)
{
    struct client *opened[MEMBERS_MAX];
    int count = 0;
    EACH_MEMBER(member, cluster) {
        const char *error = cluster_probe(member);
        if (error) {
            warn("check " MINIMUM " on node %d, which may still have the fence (%s)", member->id, error);
            continue;
        }
        set_on_member(member, FENCE_NONE);
        opened[count++] = member->client;
    }
    while (count--) TRY(opened[count], "CLIENT", "UNPAUSE");
}

void fence_pause(struct client *server)
{
    CALL(server, "CLIENT", "PAUSE", format("%ld", options.timeout_ms), "WRITE");
}

void fence_dismiss_clients(struct client *server)
{
    /* In this order, a waiting write gets an error, which tells its client that it has not run. */
    if (!TRY(server, "CLIENT", "UNPAUSE") || !TRY(server, "CLIENT", "KILL", "TYPE", "pubsub") ||
        !TRY(server, "CLIENT", "KILL", "TYPE", "normal"))
        warn("clients may still be connected, and read old data (%s)", client_error(server));
}
