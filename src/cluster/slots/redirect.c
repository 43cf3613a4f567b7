/* MOVED, and the partitions that commands on the whole keyspace cover. See redirect.h. */
#include "cluster/slots/redirect.h"

#include <stdio.h>

#include "base/crc.h"
#include "cluster/slots/topology.h"
#include "command/exec_conditions.h"

#define RELOAD_US 1000000 /* after MOVED, commands by the old map may still arrive */

/* Sessions point to the two sets, so a command that has waited for locks sees those of the current map. */
struct redirect_shard {
    uint64_t map_version; /* 0: the service is not in use */
    struct bitmap256 served, primary, unrouted;
    int64_t lost_us[PARTITION_COUNT]; /* monotonic: when this node last ceased to be the primary */
    uint64_t last_reader;             /* last_broadcast_reader() when this shard last ran */
};

static struct redirect_shard *own_state(const struct shard *shard)
{
    return service_state(shard, &redirect_service);
}

/* ---- the keys of a command or transaction ---- */

struct key_survey {
    const struct bitmap256 *served;
    const struct home_keys *home_keys;
    int slot; /* of the last key; -1: there is none */
    bool has_several_slots, lacks_key, has_script;
    struct bitmap256 partitions; /* also of home keys */
};

static void survey_key(struct key_survey *survey, struct slice name)
{
    const int slot = key_slot(name.ptr, name.len);
    bitmap_add(&survey->partitions, PARTITION_OF_SLOT(slot));
    if (home_keys_classify(survey->home_keys, name)) return; /* it is forwarded */
    survey->has_several_slots |= survey->slot >= 0 && survey->slot != slot;
    survey->lacks_key |= !bitmap_has(survey->served, PARTITION_OF_SLOT(slot));
    survey->slot = slot;
}

static void survey_command(struct key_survey *survey, const struct command *command, const struct slice *argv,
                           int argc)
{
    struct command_keys keys;
    survey->has_script |= command->route == COMMAND_ROUTE_SCRIPT;
    if (command->route == COMMAND_ROUTE_KEY) {
        if (command->key_first < argc) survey_key(survey, argv[command->key_first]);
        return;
    }
    command_keys(command, argv, (size_t)argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t k = 0; k < range->count && !(range->flags & COMMAND_KEY_NOT_KEY); k++)
            survey_key(survey, argv[range->first + k * range->step]);
}

static void survey_transaction(struct key_survey *survey, const struct session *session,
                               const struct slice *argv, int argc)
{
    EXEC_EACH_CONDITION(each, argv, argc) survey_key(survey, each.argv[1]);
    for (uint32_t i = 0; i < session->multi.count; i++) {
        const struct session_queued *queued = &session->multi.items[i];
        survey_command(survey, queued->command, queued->argv, queued->argc);
    }
    for (uint32_t i = session->watch_void; i < session->watch_count; i++)
        survey_key(survey, session->watches[i].name);
}

/* ---- commands ---- */

static void redirect(struct shard *shard, struct session *session, const struct command *command,
                     const struct key_survey *survey)
{
    const unsigned primary = topology_primary(shard, PARTITION_OF_SLOT(survey->slot));
    char text[MEMBER_ADDRESS_HOST_MAX + 32];
    const char *error = text;
    struct endpoint endpoint;
    if (survey->has_several_slots) {
        error = "CROSSSLOT Keys in request don't hash to the same slot";
    } else if (!primary) {
        error = "CLUSTERDOWN Hash slot not served: start a holder, or CLUSTER FORGET those that are lost";
    } else {
        topology_endpoint(session, primary, &endpoint);
        snprintf(text, sizeof text, "MOVED %d %s:%u", survey->slot,
                 topology_preferred_host(shard_config(shard), &endpoint), endpoint.port);
    }
    dispatch_reject(shard, session, command, error);
}

static bool writes_everywhere(const struct command *command)
{
    return command->route == COMMAND_ROUTE_ALL && command->flags & COMMAND_WRITE;
}

static bool queue_writes_everywhere(const struct session_multi *multi)
{
    for (uint32_t i = 0; i < multi->count; i++)
        if (writes_everywhere(multi->items[i].command)) return true;
    return false;
}

/* Where every node holds everything, clients need not know of slots. They are sent away only with a write
 * that would fail here. */
static bool has_better_primary(const struct shard *shard, const struct command *command, unsigned partition)
{
    const struct placement_map *map = peers_state(shard)->map;
    const struct cluster *cluster = shard_node(shard)->cluster;
    const unsigned primary = topology_primary(shard, partition);
    if (primary == cluster->node || map->unfit >> primary & 1) return false;
    return !bitmap_has(&map->local, partition) && (map->is_partial || command->flags & COMMAND_WRITE);
}

/* Whether a client that has sent a key to this node, which is not its primary, is to get MOVED. A client that
 * follows the slots would never reload them otherwise, and its SCAN would miss a node that has come back. A
 * plain client gives itself away by a key of which this node has not been the primary. */
static bool has_outdated_map(const struct shard *shard, struct session *session, unsigned partition)
{
    const int64_t now_us = shard_monotonic_us(shard);
    const int64_t known_us = session->moved_us ? session->moved_us : session->created_us;
    if (session->ignores_slots || !topology_primary(shard, partition)) return false;
    if (own_state(shard)->lost_us[partition] > known_us &&
        atomic_load(&shard_node(shard)->cluster->has_shown_slots)) {
        session->moved_us = now_us;
        return true;
    }
    session->ignores_slots = !session->moved_us || now_us > session->moved_us + RELOAD_US;
    return false;
}

static bool is_sent_away(const struct shard *shard, struct session *session, const struct command *command,
                         const struct key_survey *survey)
{
    if (survey->lacks_key || survey->slot < 0) return survey->lacks_key;
    session->ignores_slots |= survey->has_several_slots;
    if (survey->has_several_slots) return false;
    const unsigned partition = PARTITION_OF_SLOT(survey->slot);
    return has_better_primary(shard, command, partition) ||
           (!bitmap_has(&own_state(shard)->primary, partition) &&
            has_outdated_map(shard, session, partition));
}

static uint64_t last_broadcast_reader(const struct shard *shard)
{
    return atomic_load(&shard_node(shard)->tracking_counts.last_broadcast_reader);
}

/* A read counts for every BCAST client so far, because it may read through another connection. */
static void note_stray_readers(const struct shard *shard, struct bitmap256 partitions, uint64_t last_reader)
{
    if (LIKELY(!last_reader)) return;
    for (int p = bitmap_next(&partitions, 0); p >= 0; p = bitmap_next(&partitions, (unsigned)p + 1)) {
        _Atomic uint64_t *noted = &shard_node(shard)->last_stray_reader[p];
        uint64_t known = atomic_load(noted);
        while (known < last_reader && !atomic_compare_exchange_weak(noted, &known, last_reader)) {
        }
    }
}

static enum service_forward forward(struct shard *shard, struct session *session,
                                    const struct command *command, const struct slice *argv, int argc)
{
    const struct redirect_shard *own = own_state(shard);
    if (!own->map_version || !peers_redirects(session)) return SERVICE_RUNS_HERE;
    const bool runs_queue = command->flags & COMMAND_RUNS_QUEUE && session->in_multi && !session->multi.dirty;
    const bool flushes = runs_queue ? queue_writes_everywhere(&session->multi) : writes_everywhere(command);
    session->visible = flushes ? &own->served : &own->primary;

    struct key_survey survey = {
        .served = &own->served, .home_keys = shard_context(shard)->home_keys, .slot = -1};
    if (runs_queue)
        survey_transaction(&survey, session, argv, argc);
    else
        survey_command(&survey, command, argv, argc);
    if (!is_sent_away(shard, session, command, &survey)) {
        if (survey.has_script && (session->ignores_slots || bitmap_is_empty(&survey.partitions)))
            survey.partitions = bitmap_all(); /* it may read keys that it has not declared */
        note_stray_readers(shard, bitmap_without(survey.partitions, own->primary),
                           last_broadcast_reader(shard));
        return SERVICE_RUNS_HERE;
    }
    redirect(shard, session, command, &survey);
    return SERVICE_FORWARD_DONE;
}

/* ---- the event loop ---- */

static void follow_map(struct shard *shard)
{
    struct redirect_shard *own = own_state(shard);
    const struct placement_map *map = peers_state(shard)->map;
    const struct bitmap256 before = own->primary;
    own->map_version = map->version;
    own->served = map->served;
    own->primary = (struct bitmap256){0};
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (topology_primary(shard, p) == shard_node(shard)->cluster->node) bitmap_add(&own->primary, p);
    own->primary = bitmap_and(own->primary, own->served);
    own->unrouted = bitmap_and(own->primary, map->local);
    if (!peers_state(shard)->has_served) return;
    const struct bitmap256 lost = bitmap_without(before, own->primary);
    for (int p = bitmap_next(&lost, 0); p >= 0; p = bitmap_next(&lost, (unsigned)p + 1))
        own->lost_us[p] = shard_monotonic_us(shard);
    /* An idle shard sees a new map late. Clients that came meanwhile have not read by the old one. */
    note_stray_readers(shard, lost, own->last_reader);
}

static void start(struct shard *shard)
{
    if (!shard_node(shard)->cluster || !shard_config(shard)->cluster_enabled) return;
    follow_map(shard);
    shard_context(shard)->primary = &own_state(shard)->primary;
    shard_context(shard)->unrouted = &own_state(shard)->unrouted;
    service_set_active(shard, &redirect_service, true);
    service_set_gate(shard, &redirect_service, true);
}

static void note_readers(struct shard *shard)
{
    own_state(shard)->last_reader = last_broadcast_reader(shard);
}

static void configure(struct shard *shard)
{
    note_readers(shard);
    if (own_state(shard)->map_version) follow_map(shard);
}

static void begin(struct shard *shard)
{
    if (own_state(shard)->map_version != peers_state(shard)->map->version) follow_map(shard);
}

const struct service redirect_service = {
    .state_bytes = sizeof(struct redirect_shard),
    .start = start,
    .configure = configure,
    .begin = begin,
    .end = note_readers,
    .admits_local_keys = true,
    .forward = forward,
};
