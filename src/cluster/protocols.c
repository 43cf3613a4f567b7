/* See protocols.h. */
#include "cluster/internal.h"

const struct cluster_protocol *const cluster_protocols[] = {
    &clock_protocol,
    &partial_protocol, /* the first to write to a new link */
    &newcomer_protocol,
    &split_protocol,
    &distance_protocol,
    &gateway_protocol,
    &membership_protocol,
    &admission_protocol,
    &status_protocol,
    &metadata_protocol, /* acts on the sizes that status has just published */
    &publish_protocol,
    &catch_up_protocol,
    &condition_protocol,
    &wholeness_protocol,
    &departure_protocol,
    &spread_protocol, /* acts on the reports that have just been made and checked */
    &barrier_protocol,
    &reuse_protocol,
    &members_protocol,
    &stored_table_protocol,
    &state_write_protocol,
    &retire_protocol,
    &replog_protocol,
    &causal_protocol,
    &route_protocol,
    &repair_protocol,
    &echo_protocol,
    &credit_protocol,
    &ties_protocol,
    &aliases_protocol, /* the first to fill a link: other messages use the aliases */
    &fences_protocol,  /* before all that may carry a pub/sub message */
    &home_view_protocol,
    &home_protocol, /* before transit: a reply then seldom has to wait for its entry */
    &staleness_protocol,
    &hot_protocol,
    &transit_protocol,
    &transit_out_protocol,
    &eviction_protocol,
    &ranks_protocol,
    &follow_protocol,
    &withheld_protocol,
    &missed_protocol,
    &subscribers_protocol,
    &event_feeds_protocol, /* after spread: it sees each partition that is no longer served */
    &event_listener_protocol,
    &claims_protocol,
    &wal_sync_protocol,
    &tls_watch_protocol,
    &secrets_protocol,
    &sentinel_ports_protocol,
    &tunnel_protocol,
    &link_protocol, /* sends what the steps above have queued */
    &lag_protocol,
    &site_status_protocol,
    &good_replicas_protocol,
    &trouble_protocol, /* counts the complaints of all ticks */
    NULL,
};

static void add_hooks(struct protocol_hooks *hooks, const struct cluster_protocol *protocol)
{
    CHECK(hooks->step_count < ARRAY_LEN(hooks->steps) && hooks->fill_count < ARRAY_LEN(hooks->fills));
    if (protocol->step) hooks->steps[hooks->step_count++] = protocol->step;
    if (protocol->fill) hooks->fills[hooks->fill_count++] = protocol->fill;
}

bool protocols_start(struct cluster_thread *t, const struct config *config)
{
    FOR_PROTOCOLS(protocol) {
        add_hooks(&t->all_hooks, protocol);
        if (protocol->carries_requests) add_hooks(&t->short_hooks, protocol);
        for (size_t i = 0; i < ARRAY_LEN(protocol->messages) && protocol->messages[i].kind; i++) {
            const struct message_handler *handler = &protocol->messages[i];
            CHECK(!t->handlers[handler->kind] && !handler->read != !handler->take);
            t->handlers[handler->kind] = handler;
        }
        if (protocol->state_bytes) {
            void *state = calloc(1, protocol->state_bytes);
            if (!state) return false;
            memcpy((char *)t + protocol->state_offset, (void *)&state, sizeof state);
        }
        if (protocol->start && !protocol->start(t, config)) return false;
    }
    return true;
}

void protocols_destroy(struct cluster_thread *t)
{
    FOR_PROTOCOLS(protocol) {
        void *state = NULL;
        if (protocol->state_bytes) memcpy((void *)&state, (char *)t + protocol->state_offset, sizeof state);
        if (protocol->destroy && (state || !protocol->state_bytes)) protocol->destroy(t);
        free(state);
    }
}
