/* The protocols that the cluster thread runs. It calls each hook of all protocols in the order of the table
 * in protocols.c. One iteration is:
 *
 *     received messages ─▶ prepare ─▶ tick, if one is due ─▶ step ─▶ due_us ─▶ sleep
 *                                                             └─▶ fill, for each link that can send
 *
 * A *short* iteration has only the steps and fills of the protocols that carry requests. It is enough if no
 * other deadline is due, and nothing has happened but forwarded commands, entries of the home log and their
 * acknowledgements. Whatever else needs a step has to set `needs_steps`, call cluster_wake(), or be due.
 *
 * Every hook is optional, and none may block. All but `start` and `destroy` run on the cluster thread. */
#ifndef WEFT_CLUSTER_PROTOCOLS_H
#define WEFT_CLUSTER_PROTOCOLS_H

#include "cluster/link/message.h"

struct cluster_link;
struct cluster_thread;
struct config;

/* Each kind of message on an open link has one handler, with one of the two functions. */
struct message_handler {
    enum link_message kind;
    /* The link fails if this leaves the reader failed, or short of the body's end. */
    void (*read)(struct cluster_link *link, struct reader *reader);
    /* Becomes the owner of the malloc'ed message, which includes its head. */
    void (*take)(struct cluster_link *link, uint8_t *message, size_t len);
};

struct cluster_protocol {
    size_t state_offset, state_bytes; /* PROTOCOL_STATE() */
    struct message_handler messages[9];
    bool carries_requests;
    bool (*start)(struct cluster_thread *t, const struct config *config); /* false: no memory */
    void (*destroy)(struct cluster_thread *t); /* even without `start`, but never without its state */
    void (*prepare)(struct cluster_thread *t);
    void (*tick)(struct cluster_thread *t); /* every MEMBERSHIP_TICK_MS */
    void (*step)(struct cluster_thread *t);
    int64_t (*due_us)(const struct cluster_thread *t); /* monotonic; INT64_MAX: the next tick will do */
    void (*link_opened)(struct cluster_link *link);
    void (*link_closed)(struct cluster_link *link); /* also if it never opened */
    void (*fill)(struct cluster_link *link); /* appends what is due to the output; see link_has_room() */
};

/* The hooks of one kind of iteration, in order. */
struct protocol_hooks {
    size_t step_count, fill_count;
    void (*steps[32])(struct cluster_thread *t);
    void (*fills[32])(struct cluster_link *link);
};

/* Has zeroed state allocated for this pointer of struct cluster_thread. Only the protocol knows its type. */
#define PROTOCOL_STATE(member)                                                                               \
    .state_offset = offsetof(struct cluster_thread, member),                                                 \
    .state_bytes = sizeof *((struct cluster_thread *)0)->member

extern const struct cluster_protocol barrier_protocol, clock_protocol, membership_protocol, status_protocol,
    publish_protocol, catch_up_protocol, spread_protocol, members_protocol, replog_protocol, causal_protocol,
    repair_protocol, aliases_protocol, home_view_protocol, home_protocol, hot_protocol, transit_protocol,
    follow_protocol, subscribers_protocol, claims_protocol, wal_sync_protocol, tls_watch_protocol,
    link_protocol, lag_protocol, metadata_protocol, good_replicas_protocol, trouble_protocol,
    condition_protocol, tunnel_protocol, eviction_protocol, wholeness_protocol, missed_protocol,
    ranks_protocol, reuse_protocol, retire_protocol, secrets_protocol, sentinel_ports_protocol,
    event_feeds_protocol, event_listener_protocol, fences_protocol, staleness_protocol, departure_protocol,
    admission_protocol, newcomer_protocol, split_protocol, transit_out_protocol, echo_protocol,
    withheld_protocol, distance_protocol, gateway_protocol, partial_protocol, route_protocol,
    site_status_protocol, state_write_protocol, stored_table_protocol, credit_protocol, ties_protocol;
extern const struct cluster_protocol *const cluster_protocols[]; /* ends with NULL */

#define FOR_PROTOCOLS(p)                                                                                     \
    for (const struct cluster_protocol *const *at_ = cluster_protocols, *(p); ((p) = *at_); at_++)
#define PROTOCOLS_CALL(hook, argument)                                                                       \
    do {                                                                                                     \
        FOR_PROTOCOLS(each)                                                                                  \
            if (each->hook) each->hook(argument);                                                            \
    } while (0)

bool protocols_start(struct cluster_thread *t, const struct config *config); /* false: no memory */
void protocols_destroy(struct cluster_thread *t);

#endif
