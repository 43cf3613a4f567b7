/* The service, and the exchange of entries with peers. See settings.h. */
#include "cluster/settings/internal.h"

#include "script/source_record.h"

#define RETRY_US 1000
#define POLL_US  100000 /* for a link that closes, and for the end of the start wait */

/* ---- peers ---- */

static void read_message(void *context, const struct transit_batch *batch, struct reader *body)
{
    struct settings *settings = context;
    struct settings_peer *peer = &settings->peers[batch->node];
    const unsigned lane = transit_batch_lane(batch);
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

/* Follows the entries. False: no memory. */
static bool send_state(struct shard *shard, const struct settings *settings, unsigned node,
                       struct settings_peer *peer)
{
    const bool has_heard = settings->has_heard;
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
        }
        peer->link = route.link;
        if (route.link && !(peers_send_sources(shard, &route, &settings->entries, &peer->sent_id) &&
                            send_state(shard, settings, node, peer)))
            settings->has_unsent = true;
    }
}

/* ---- the service. Other shards than the first only delay commands during the start, and replies ---- */

struct settings_shard {
    bool is_gate_closed, holds_replies;
};

static struct settings_shard *own_state(const struct shard *shard)
{
    return service_state(shard, &settings_service);
}

void settings_hold_reply(struct shard *shard, struct session *session)
{
    const struct settings *settings = settings_of(shard);
    if (!settings || !settings_are_awaited(settings)) return;
    session->awaited_settings = atomic_load(&settings->commits);
    service_set_active(shard, &settings_service, true);
}

static enum service_reply check_reply(struct shard *shard, struct session *session)
{
    if (LIKELY(!session->awaited_settings)) return SERVICE_REPLY_GOES;
    if (atomic_load(&settings_of(shard)->ended_commits) < session->awaited_settings) {
        own_state(shard)->holds_replies = true;
        return SERVICE_REPLY_WAITS;
    }
    session->awaited_settings = 0;
    return SERVICE_REPLY_GOES;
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
    if (shard_index(shard) != 0 && !own_state(shard)->holds_replies)
        service_set_active(shard, &settings_service, false);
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
    if (UNLIKELY(own_state(shard)->holds_replies)) {
        own_state(shard)->holds_replies = false;
        service_retry_replies(shard, false);
    }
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
    if (shard_index(shard) != 0) return;
    edits_step(shard, settings, true);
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
                       stops && !settings->has_failed ? SETTINGS_BEFORE_STOP : SETTINGS_IN_BACKGROUND);
}

static int64_t due_us(const struct shard *shard)
{
    const struct settings *settings = settings_of(shard);
    if (is_gate_closed(shard) && atomic_load(&settings->is_ready)) return SERVICE_AT_ONCE;
    if (own_state(shard)->holds_replies) return shard_monotonic_us(shard) + RETRY_US;
    if (shard_index(shard) != 0) return INT64_MAX;
    const bool has_users = settings->is_shared && settings->users_id != settings->entries.last_id;
    if (settings->has_unsent || settings->changes || has_users || settings_are_awaited(settings))
        return shard_monotonic_us(shard) + RETRY_US;
    const bool polls = !settings->has_heard || settings->has_new_directives;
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
    .check_reply = check_reply,
    .refuse = settings_refuse,
    .delays = settings_delays,
};
