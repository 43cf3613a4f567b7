/* The service, and the exchange of entries with peers. See settings.h. */
#include "cluster/settings/internal.h"

#include "script/source_record.h"

#define RETRY_US 1000
#define POLL_US  100000 /* for a link that closes, and for the end of the start wait */

/* ---- peers ---- */

static void read_round(struct settings *settings, const struct transit_batch *batch, struct reader *body)
{
    struct settings_peer *peer = &settings->peers[batch->node];
    const uint64_t round_id = read_varint(body);
    const uint64_t confirmed_id = read_varint(body);
    struct setting forgotten;
    reader_require(body, setting_read(read_rest(body), &forgotten) && forgotten.life <= 1);
    reader_require(body, !body->failed && forgetting_cover(settings, &forgotten));
    if (body->failed) return;
    if (round_id && (round_id != peer->round_id || peer->round_link != batch->link))
        settings->owed_rounds |= node_id_bit(batch->node);
    peer->round_link = batch->link;
    peer->round_id = round_id;
    peer->confirmed_id = confirmed_id;
}

static void read_message(void *context, const struct transit_batch *batch, struct reader *body)
{
    struct settings *settings = context;
    struct settings_peer *peer = &settings->peers[batch->node];
    const unsigned lane = transit_batch_lane(batch);
    if (lane != LANE_ENTRIES && peer->failed_link != batch->link) {
        settings->has_unsent |= lane == LANE_ROUND || peer->listed_link != batch->link;
        peer->listed_link = batch->link;
        if (lane == LANE_ROUND) read_round(settings, batch, body);
    }
    struct slice rest = read_rest(body);
    if (lane == LANE_SUMMARY) {
        buffer_clear(&peer->summary);
        buffer_append(&peer->summary, rest.ptr, rest.len);
        settings->compares = settings->has_heard_running_peer = true;
    }
    if ((lane == LANE_SUMMARY || lane == LANE_STARTING) && peer->failed_link != batch->link) {
        settings->has_new_peer |= peer->heard_link != batch->link;
        peer->heard_link = batch->link;
    }
    if (lane != LANE_ENTRIES) return;
    peer->begun_link = batch->link;
    while (rest.len && !body->failed) {
        struct script_source entry;
        const size_t len = source_record_decode((const uint8_t *)rest.ptr, rest.len, &entry);
        reader_require(body, len && settings_join(settings, &entry));
        rest = (struct slice){rest.ptr + len, rest.len - len};
    }
    if (body->failed) peer->failed_link = batch->link; /* it closes, and the next brings everything again */
}

/* These follow the entries. False: no memory. */

static bool send_round(struct shard *shard, struct settings *settings, unsigned node)
{
    const struct settings_peer *peer = &settings->peers[node];
    if (!(settings->owed_rounds & node_id_bit(node))) return true;
    struct buffer message = {0};
    const size_t begun = link_message_begin(&message, LINK_SETTINGS);
    write_byte(&message, LANE_ROUND);
    write_varint(&message, settings->round_id);
    write_varint(&message, peer->round_link == peer->link ? peer->round_id : 0);
    buffer_append(&message, settings->forgotten.begin, buffer_len(&settings->forgotten));
    link_message_end(&message, begun);
    peers_state(shard)->lane->wakes = true;
    if (!transit_send(&shard_node(shard)->cluster->transit, node, peer->link, &message)) return false;
    settings->owed_rounds &= ~node_id_bit(node);
    return true;
}

static bool send_state(struct shard *shard, const struct settings *settings, unsigned node,
                       struct settings_peer *peer)
{
    const bool has_heard = settings->has_heard;
    /* The peer may have a forgotten user, and must not end its start before it has the deletion again. */
    if (buffer_len(&settings->forgotten) && peer->listed_link != peer->link) return true;
    if (has_heard ? peer->sent_summary == settings->summary_version : peer->knows_of_start) return true;
    struct buffer message = {0};
    const size_t begun = link_message_begin(&message, LINK_SETTINGS);
    write_byte(&message, has_heard ? LANE_SUMMARY : LANE_STARTING);
    if (has_heard) buffer_append(&message, settings->summary.begin, buffer_len(&settings->summary));
    link_message_end(&message, begun);
    peers_state(shard)->lane->wakes = true;
    if (!transit_send(&shard_node(shard)->cluster->transit, node, peer->link, &message)) return false;
    peer->knows_of_start = true;
    if (has_heard) peer->sent_summary = settings->summary_version;
    return true;
}

static void send_all(struct shard *shard, struct settings *settings)
{
    const struct transit *transit = &shard_node(shard)->cluster->transit;
    const uint32_t new_links = atomic_load(&transit->sources.new_links);
    if (UNLIKELY(settings->inspected_id != settings->entries.last_id)) versions_limit_links(shard, settings);
    if (LIKELY(!settings->has_unsent && new_links == settings->served_links)) return;
    settings->served_links = new_links;
    settings->has_unsent = false;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        struct settings_peer *peer = &settings->peers[node];
        const struct sources_route route = {node, atomic_load(&transit->links[node]), LINK_SETTINGS,
                                            LANE_ENTRIES};
        if (peer->link != route.link) {
            peer->sent_id = peer->sent_summary = 0;
            peer->knows_of_start = false;
            if (settings->round_id || buffer_len(&settings->forgotten))
                settings->owed_rounds |= node_id_bit(node);
        }
        peer->link = route.link;
        if (route.link && !(peers_send_sources(shard, &route, &settings->entries, &peer->sent_id) &&
                            send_round(shard, settings, node) && send_state(shard, settings, node, peer)))
            settings->has_unsent = true;
    }
}

/* ---- the service. Other shards than the first only delay commands during the start ---- */

struct settings_shard {
    bool is_gate_closed;
};

static struct settings_shard *own_state(const struct shard *shard)
{
    return service_state(shard, &settings_service);
}

bool settings_are_ready(const struct shard *shard)
{
    const struct settings *settings = settings_of(shard);
    return !settings || !settings->is_shared || atomic_load(&settings->is_ready);
}

static void start(struct shard *shard)
{
    const struct settings *settings = settings_of(shard);
    const bool delays = !settings_are_ready(shard);
    own_state(shard)->is_gate_closed = delays;
    service_set_active(shard, &settings_service, delays || (settings && shard_index(shard) == 0));
    service_set_gate(shard, &settings_service, delays);
}

static bool is_gate_closed(const struct shard *shard)
{
    return own_state(shard)->is_gate_closed;
}

static bool may_evict(const struct shard *shard, const struct partition *partition)
{
    return !is_gate_closed(shard);
}

static void open_gate_if_due(struct shard *shard, const struct settings *settings)
{
    if (LIKELY(!is_gate_closed(shard)) || !atomic_load(&settings->is_ready)) return;
    own_state(shard)->is_gate_closed = false;
    users_refresh(shard); /* first: it closes the clients whose logins have been revoked */
    service_set_gate(shard, &settings_service, false);
    if (shard_index(shard) != 0) service_set_active(shard, &settings_service, false);
}

static void configure(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    if (!settings || shard_index(shard) != 0) return;
    settings->is_summary_stale = true;
    settings_set_path(settings, shard_config(shard));
}

static void before_commands(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    if (shard_index(shard) == 0) {
        struct transit *transit = &shard_node(shard)->cluster->transit;
        transit_read_mail(transit, &transit->settings, read_message, settings);
        edits_step(shard, settings, false);
        if (settings_apply_users(shard, settings)) settings->has_new_peer = false;
        if (UNLIKELY(!settings->has_heard)) settings_advance_start(shard, settings);
    }
    open_gate_if_due(shard, settings);
}

static void before_replies(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    if (shard_index(shard) != 0) return;
    if (UNLIKELY(settings->changes || settings->has_new_directives))
        settings_apply_directives(shard, settings);
    if (UNLIKELY(!atomic_load_explicit(&settings->is_ready, memory_order_relaxed)))
        settings_end_start(shard, settings);
    send_all(shard, settings);
}

static void tick(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    if (is_gate_closed(shard)) service_retry_delayed(shard); /* settings_refuse() may apply by now */
    if (shard_index(shard) != 0) return;
    edits_step(shard, settings, true);
    forgetting_step(shard, settings);
    settings_store(shard, settings, SETTINGS_IN_BACKGROUND);
    drift_step(shard, settings);
    send_all(shard, settings);
}

static void end(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    const bool stops = atomic_load_explicit(&shard_node(shard)->stop, memory_order_relaxed);
    if (shard_index(shard) != 0) return;
    const bool begins_to_store = !settings->may_create_file && peers_state(shard)->has_served;
    settings->may_create_file |= begins_to_store;
    if (UNLIKELY(stops || begins_to_store || settings->last.is_open || settings_have_news(settings) ||
                 settings_are_awaited(settings)))
        settings_store(shard, settings,
                       stops && !settings->error ? SETTINGS_BEFORE_STOP : SETTINGS_IN_BACKGROUND);
}

static int64_t due_us(const struct shard *shard)
{
    const struct settings *settings = settings_of(shard);
    if (is_gate_closed(shard) && atomic_load(&settings->is_ready)) return SERVICE_AT_ONCE;
    if (shard_index(shard) != 0) return INT64_MAX;
    const bool has_users = settings->is_shared && settings->users_id != settings->entries.last_id;
    if (settings->has_unsent || settings->changes || has_users || settings_are_awaited(settings))
        return shard_monotonic_us(shard) + RETRY_US;
    const bool polls = !atomic_load(&settings->is_ready) || settings->has_new_directives;
    return polls ? shard_monotonic_us(shard) + POLL_US : INT64_MAX;
}

static bool delays_stop(const struct shard *shard)
{
    return shard_index(shard) == 0 && settings_of(shard) &&
           (settings_of(shard)->changes || settings_of(shard)->last.is_open);
}

const struct service settings_service = {
    .state_bytes = sizeof(struct settings_shard),
    .start = start,
    .configure = configure,
    .delays_stop = delays_stop,
    .due_us = due_us,
    .before_commands = before_commands,
    .before_replies = before_replies,
    .tick = tick,
    .end = end,
    .may_evict = may_evict,
    .refuse = settings_refuse,
    .delays = settings_delays,
};
