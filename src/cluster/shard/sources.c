/* Function libraries and loaded scripts on the links (script/sources.h).
 *
 *     LINK_SOURCES   enum source_kind u8 | source record ...
 *
 * Every member keeps all of them, whatever the replication factor. A new session gets everything, and then
 * each entry that is new on this node, so entries also reach members without a direct link to their writer.
 *
 * They travel with forwarded commands (transit.h), and a change is sent by the command that makes it. The
 * receiver holds later commands back until shard 0 has merged it, so a forwarded FCALL finds its library.
 *
 * Tests: test/blackbox/scripting/libraries_test.py. */
#include "cluster/shard/peers.h"

#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "script/source_record.h"
#include "shard/script/libraries.h"
#include "shard/take.h"

#define MESSAGE_BYTES (1U << 20) /* or more, for one large entry */
#define RETRY_US      1000
#define GROUP_TAGS    (1U << HOME_GROUP_RANDOM_BITS)

/* ---- sending ---- */

/* Sends the next entries after *sent_id. False: no memory. */
static bool send_message(struct shard *shard, const struct sources_route *route,
                         const struct script_sources *sources, uint64_t *sent_id)
{
    const struct script_source *entry = script_sources_after(sources, *sent_id);
    struct buffer message = {0};
    const size_t begun = link_message_begin(&message, route->message);
    write_byte(&message, route->lane);
    while (entry && buffer_len(&message) < MESSAGE_BYTES &&
           buffer_room(&message, source_record_size_max(entry))) {
        message.at += source_record_encode(entry, (uint8_t *)message.at);
        entry = entry->newer;
    }
    link_message_end(&message, begun);
    if (!transit_send(&shard_node(shard)->cluster->transit, route->node, route->link, &message)) return false;
    *sent_id = entry ? entry->id - 1 : sources->last_id;
    peers_state(shard)->lane->wakes = true;
    return true;
}

bool peers_send_sources(struct shard *shard, const struct sources_route *route,
                        const struct script_sources *sources, uint64_t *sent_id)
{
    const struct transit *transit = &shard_node(shard)->cluster->transit;
    while (route->link && *sent_id < sources->last_id)
        if (atomic_load(&transit->unsent_bytes[route->node]) > TRANSIT_CONGESTED_BYTES ||
            !send_message(shard, route, sources, sent_id))
            return false;
    return true;
}

/* All partitions are held. False: something is left for later. */
static bool send_to(struct shard *shard, unsigned node)
{
    struct transit *transit = &shard_node(shard)->cluster->transit;
    struct transit_source_peer *peer = &transit->sources.peers[node];
    const uint64_t link = atomic_load(&transit->sessions[node]);
    if (peer->link != link) *peer = (struct transit_source_peer){.link = link};
    for (unsigned kind = 0; kind < SOURCE_KINDS; kind++)
        if (!peers_send_sources(shard, &(struct sources_route){node, link, LINK_SOURCES, (uint8_t)kind},
                                libraries_sources(shard_node(shard), kind), &peer->sent_ids[kind]))
            return false;
    return true;
}

static void send_all(struct shard *shard)
{
    struct transit_sources *state = &shard_node(shard)->cluster->transit.sources;
    bool is_behind = false;
    for (unsigned node = 0; node < ORIGIN_NODES; node++) is_behind |= !send_to(shard, node);
    atomic_store(&state->is_behind, is_behind);
    if (is_behind && shard_index(shard) != 0) node_knock_at(shard_node(shard), 0);
}

void peers_sources_changed(struct shard *shard, enum source_kind kind, uint64_t id)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    if (!cluster || load_is_under_way(shard_node(shard))) return;
    const uint32_t new_links = atomic_load(&cluster->transit.sources.new_links);
    send_all(shard);
    atomic_store(&cluster->transit.sources.served_links, new_links);
}

/* ---- floors: a load deletes all older libraries. The stamp's low bits name the group of its voters ---- */

bool peers_sources_reset(struct shard *shard)
{
    struct script_sources *sources = libraries_sources(shard_node(shard), SOURCE_LIBRARY);
    const uint64_t id = sources->last_id;
    const uint64_t now_us = (uint64_t)libraries_now_us(shard);
    const uint64_t newest = now_us > sources->newest_stamp ? now_us : sources->newest_stamp;
    const uint64_t tag = shard_node(shard)->cluster->home.store->mark.group % GROUP_TAGS;
    if (!script_sources_delete_older(sources, (int64_t)((newest / GROUP_TAGS + 1) * GROUP_TAGS + tag)))
        return false;
    libraries_changed(shard, SOURCE_LIBRARY, id);
    return true;
}

/* When two clusters merge, the load of one must not delete the other's libraries. */
static bool is_foreign_floor(struct shard *shard, const struct script_source *entry)
{
    const uint64_t group = shard_node(shard)->cluster->home.store->mark.group;
    if (entry->name.len) return false;
    return group ? entry->stamp % GROUP_TAGS != group % GROUP_TAGS : !shard_context(shard)->home_keys;
}

/* ---- receiving: shard 0 ---- */

/* False: it is malformed, or memory is short. */
static bool merge_message(struct shard *shard, const struct transit_batch *batch)
{
    const enum source_kind kind = transit_batch_lane(batch);
    if (kind >= SOURCE_KINDS) return false;
    struct script_sources *sources = libraries_sources(shard_node(shard), kind);
    const uint64_t id = sources->last_id;
    const uint64_t floor = script_sources_floor(sources);
    size_t at = sizeof(struct message_head) + 1;
    while (at < batch->len) {
        struct script_source entry;
        const size_t len = source_record_decode(batch->message + at, batch->len - at, &entry);
        if (!len) break;
        entry.may_repeat = UINT64_MAX;
        if (kind == SOURCE_LIBRARY && is_foreign_floor(shard, &entry))
            script_sources_raise_above(sources, entry.stamp);
        if (!script_sources_merge(sources, &entry)) break;
        at += len;
    }
    if (kind == SOURCE_SCRIPT) scripts_take_shared(shard, id, floor);
    libraries_changed(shard, kind, id);
    return at == batch->len;
}

/* Returns their bytes. */
static int64_t merge_all(struct shard *shard)
{
    int64_t bytes = 0;
    struct transit *transit = &shard_node(shard)->cluster->transit;
    for (struct letter *letter = inbox_take(&transit->sources.inbox), *next; letter; letter = next) {
        struct transit_batch *batch = OWNER_OF(letter, struct transit_batch, letter);
        next = letter->next;
        /* The next session brings everything again. */
        if (!merge_message(shard, batch)) atomic_fetch_or(&transit->broken, UINT64_C(1) << batch->node);
        bytes += (int64_t)batch->len;
        transit_batch_free(batch);
        peers_state(shard)->lane->wakes = true;
    }
    return bytes;
}

static bool awaits_syncs(const struct cluster *cluster)
{
    return atomic_load(&cluster->home.syncing) == HOME_SYNCS_ALWAYS;
}

bool peers_sources_are_sent(const struct shard *shard)
{
    struct node *node = shard_node(shard);
    const struct transit_sources *state = &node->cluster->transit.sources;
    const bool has_new_link = atomic_load(&state->new_links) != atomic_load(&state->served_links);
    if (atomic_load(&state->is_behind)) return false; /* second: it is set before `served_links` */
    return !has_new_link || (!atomic_load(&libraries_sources(node, SOURCE_LIBRARY)->version) &&
                             !atomic_load(&libraries_sources(node, SOURCE_SCRIPT)->version));
}

bool peers_sources_are_stored(const struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    return atomic_load(&cluster->home.may_vote) && peers_sources_are_sent(shard) &&
           (!awaits_syncs(cluster) ||
            persist_is_durable(shard, atomic_load(&cluster->transit.sources.epoch)));
}

void peers_sources_run(struct shard *shard)
{
    struct peers_shard *own = peers_state(shard);
    struct transit *transit = &own->cluster->transit;
    const uint32_t new_links = atomic_load(&transit->sources.new_links);
    if (LIKELY(inbox_is_empty(&transit->sources.inbox) && peers_sources_are_sent(shard))) return;
    const struct bitmap256 first = {{1}}; /* the sinks commit when a partition is unlocked */
    const bool has_all = !load_is_under_way(shard_node(shard)) && take_everything(shard);
    if (has_all) {
        take_use(shard, &first);
        const struct script_sources *libraries = libraries_sources(shard_node(shard), SOURCE_LIBRARY);
        const uint64_t id = libraries->last_id;
        const int64_t bytes = merge_all(shard);
        const bool has_news = libraries->last_id != id;
        send_all(shard);
        atomic_store(&transit->sources.served_links, new_links);
        take_leave_everything(shard, &first);
        if (has_news && awaits_syncs(own->cluster))
            atomic_store(&transit->sources.epoch, persist_await(shard));
        atomic_fetch_sub(&transit->sources.unmerged_bytes, bytes); /* last: it lets requests pass */
    }
    const int64_t retry_us = shard_monotonic_us(shard) + RETRY_US;
    if ((!has_all || atomic_load(&transit->sources.is_behind)) && retry_us < own->due_us)
        own->due_us = retry_us;
}
