/* The cluster thread: its start, its event loop and its stop. See cluster.h. */
#include "cluster/internal.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/version.h"
#include "config/config_text.h"
#include "cluster/link/seeds.h"
#include "shard/pubsub/counts.h"

#define SPARES_US    50000   /* so long after the last frame, the lanes keep their spare memory */
#define LEAVE_US     2000000 /* a node that stops waits so long for peers that make no progress */
#define SECRET_LEAST 16
#define BACKLOG_MIN  (1 << 20)

void cluster_say(struct cluster_thread *t, enum config_log level, const char *format, ...)
{
    char line[512];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    t->host.say(t->host.context, level, line);
}

void cluster_visit(struct cluster_thread *t, struct bitmap256 partitions)
{
    if (bitmap_is_empty(&partitions) || t->stop_us) return;
    shared_merge(&t->shared->work, partitions);
    t->host.wake_keepers(t->host.context, &partitions);
}

/* ---- one iteration ---- */

static void prepare_steps(struct cluster_thread *t)
{
    atomic_store(&t->shared->epochs.asleep, false);
    PROTOCOLS_CALL(prepare, t);
    if (t->now_us < t->tick_us) return;
    t->tick_us = t->now_us + (int64_t)MEMBERSHIP_TICK_MS * 1000;
    PROTOCOLS_CALL(tick, t);
}

static void step(struct cluster_thread *t)
{
    _Atomic bool *is_woken = &t->shared->is_woken;
    t->needs_steps |= atomic_load(is_woken) && atomic_exchange(is_woken, false);
    t->is_short = !t->needs_steps && t->now_us < t->steps_due_us && !t->stop_us && !t->shared->is_causal;
    if (!t->is_short) prepare_steps(t);
    t->needs_steps = false;
    const struct protocol_hooks *hooks = t->is_short ? &t->short_hooks : &t->all_hooks;
    for (size_t i = 0; i < hooks->step_count; i++) hooks->steps[i](t);
    t->needs_steps &= t->is_short;
}

/* ---- the stop ---- */

static void begin_stop(struct cluster_thread *t)
{
    const unsigned only_here = departure_read_facts(t->shared).sole;
    t->stop_us = t->stop_progress_us = t->now_us;
    if (only_here && t->spread.is_partial && !atomic_load(&t->shared->is_stored))
        cluster_say(t, CONFIG_LOG_WARNING,
                    "This node stops without persistence, and no other node in reach serves %u of its "
                    "partitions, so their keys may be lost. To keep them, run CLUSTER DRAIN before a stop",
                    only_here);
}

/* Acknowledgements count, and so does a frame that is leaving in pieces. */
static void note_stop_progress(struct cluster_thread *t)
{
    uint64_t progress = 0;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && t->own->acked[link->log->node] < t->own->received)
            progress += t->own->acked[link->log->node] - link->queues.channels[CHANNEL_STREAM].bytes;
    const int64_t allowed_us = atomic_load(&t->shared->stop_timeout_s) * 1000000 - LEAVE_US;
    if (progress && progress != t->stop_progress && t->now_us - t->stop_us < allowed_us)
        t->stop_progress_us = t->now_us;
    t->stop_progress = progress;
}

/* Its peers have all its changes, or are too slow. A node that keeps no data, or is drained, ceases to be a
 * member. A witness stays one unless it is drained, since its vote is needed again. */
static bool has_left(struct cluster_thread *t)
{
    bool is_acked = !t->cutting;
    bool is_sent = true;
    note_stop_progress(t);
    const bool is_late = t->now_us > t->stop_progress_us + LEAVE_US;
    for (const struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN || t->origins[link->log->node] != link->log->origin) continue;
        if (t->own->acked[link->log->node] >= t->own->received) continue;
        is_acked = false;
        if (is_late)
            cluster_say(
                t, CONFIG_LOG_WARNING,
                "Stopping before node %u has confirmed all writes of this node. Those that no peer has "
                "%s",
                link->log->node,
                atomic_load(&t->shared->is_stored) ? "are replicated after the next start" : "are lost");
    }
    if (is_late) return true;
    if ((!is_acked || departure_is_undecided(t)) && t->now_us < t->stop_progress_us + LEAVE_US / 2)
        return false;
    const bool stays = atomic_load(&t->shared->is_stored) || atomic_load(&t->shared->home.is_witness);
    /* Without a handover, its last writes are safe only if the peers have confirmed them. */
    const bool has_handed_over = t->status->drains || is_acked;
    const bool leaves = !stays || (departure_has_drained(t) && has_handed_over);
    if (leaves && t->origins[t->shared->node] == t->own->origin) {
        cluster_tell(t, (struct membership_event){.kind = ON_LEAVE});
        for (struct cluster_link *link = t->links; link; link = link->next)
            if (link->state == LINK_OPEN) peer_gossip(link);
        link_step_all(t);
    }
    for (const struct cluster_link *link = t->links; link; link = link->next)
        is_sent &= link->state != LINK_OPEN || (!link->is_sending && !buffer_len(&link->out));
    return is_acked && is_sent;
}

static void close_all(struct cluster_thread *t)
{
    if (!t->is_over) cluster_save_table(t);
    t->is_over = true;
    for (struct cluster_link *link = t->links; link; link = link->next) link_close(link);
    link_step_all(t);
    if (t->listener) io_unlisten(t->listener);
    t->listener = NULL;
}

/* ---- the loop ---- */

/* When the next frame is due, so that other events do not delay it by a whole interval. */
static int64_t next_poll_us(const struct cluster_thread *t)
{
    const int64_t frame_us = t->cut_us + t->interval_us;
    const int64_t earliest_us = t->now_us + FRAME_INTERVAL_MIN_US;
    if (frame_us <= t->now_us) return t->now_us + t->interval_us;
    return frame_us > earliest_us ? frame_us : earliest_us;
}

static int64_t next_look_us(const struct cluster_thread *t)
{
    const bool is_in_interval = t->now_us > t->cut_us && t->now_us < t->cut_us + t->interval_us;
    int64_t until_us =
        t->cutting || is_in_interval || t->now_us < t->polls_until_us ? next_poll_us(t) : t->tick_us;
    if (t->stop_us && t->now_us + SLOW_POLL_US < until_us) until_us = t->now_us + SLOW_POLL_US;
    FOR_PROTOCOLS(protocol) {
        const int64_t due_us =
            protocol->due_us && !protocol->carries_requests ? protocol->due_us(t) : INT64_MAX;
        if (due_us < until_us) until_us = due_us;
    }
    return until_us;
}

static bool has_applied_frame(const struct cluster_thread *t)
{
    for (const struct replog *log = t->all_logs; log; log = log->next)
        if (log->applied < log->count && !atomic_load(&replog_at(log, log->applied)->pending)) return true;
    return false;
}

/* After an iteration that was not short. */
static int64_t plan_steps(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    const int64_t until_us = next_look_us(t);
    const uint64_t position = t->own->received;
    if (until_us <= t->now_us + t->interval_us) return until_us;
    atomic_store(&cluster->epochs.asleep, true); /* what shards have done before this is seen below */
    publish_changes(t, true);
    if (t->cutting || t->own->received != position || has_applied_frame(t)) return t->now_us;
    if (t->now_us > t->cut_us + SPARES_US) log_epochs_free(&cluster->epochs);
    return until_us;
}

int64_t cluster_lie_down(struct cluster *cluster)
{
    struct cluster_thread *t = cluster->thread;
    if (t->is_over) return t->now_us + SLOW_POLL_US;
    if (t->needs_steps) return t->now_us;
    if (!t->is_short) t->steps_due_us = plan_steps(t);
    const int64_t home_us = home_protocol.due_us(t);
    return home_us < t->steps_due_us ? home_us : t->steps_due_us;
}

static void accept_link(struct cluster_thread *t, io_socket socket)
{
    if (socket == IO_SOCKET_NONE) return;
    const bool is_early = t->status->state == MEMBERSHIP_LOADING && !t->stop_us;
    t->accepted = socket;
    if (is_early && identity_admits_probe(t)) link_admit_probe(t);
    if (!is_early && !t->stop_us) cluster_tell(t, (struct membership_event){.kind = ON_ACCEPTED});
    if (t->accepted != IO_SOCKET_NONE) io_discard(t->io, t->accepted);
}

bool cluster_get_up(struct cluster *cluster, int64_t until_us)
{
    struct cluster_thread *t = cluster->thread;
    struct io_completion completions[64];
    int count = io_wait(t->io, until_us, completions, ARRAY_LEN(completions));
    t->now_us = io_monotonic_us(t->io);
    if (!t->stop_us && atomic_load(&cluster->stop) && io_loop_may_block(t->io)) begin_stop(t);
    if (t->stop_us || t->status->state == MEMBERSHIP_LOADING) io_loop_reserve(t->io); /* these use files */
    for (int i = 0; i < count; i++) {
        t->needs_steps |= completions[i].op == IO_ACCEPT;
        if (completions[i].op == IO_ACCEPT)
            accept_link(t, completions[i].socket);
        else if (completions[i].op == IO_FILE)
            state_write_end(t, completions[i].user, (int)completions[i].result);
        else
            link_complete(&completions[i]);
    }
    if (!t->is_over) step(t);
    if (!t->is_over && (!t->stop_us || t->state_writes || !has_left(t))) return true;
    close_all(t);
    return t->links != NULL;
}

static int64_t iterate(void *cluster, int64_t until_us)
{
    return cluster_get_up(cluster, until_us) ? cluster_lie_down(cluster) : IO_LOOP_ENDED;
}

void cluster_run(void *cluster)
{
    io_loop_run(((struct cluster *)cluster)->io, iterate, cluster);
}

static void want_steps(struct cluster *cluster)
{
    atomic_store(&cluster->is_woken, true);
    atomic_store(&cluster->epochs.asleep, false);
}

void cluster_ask(struct cluster *cluster, struct io *shard_io)
{
    want_steps(cluster);
    io_loop_notify(shard_io, cluster->io);
}

void cluster_wake(struct cluster *cluster)
{
    want_steps(cluster);
    io_wake(cluster->io);
}

/* ---- life ---- */

static const char *check_config(struct cluster_thread *t, const struct config *config)
{
    if (!config->cluster_port) return "cluster-node-id needs a cluster-port";
    if (!config->cluster_secret.len) return "cluster-node-id needs a cluster-secret, which all nodes share";
    if (config->cluster_announce_ip.len >= MEMBER_ADDRESS_HOST_MAX) return "cluster-announce-ip is too long";
    if (config->cluster_backlog_size && config->cluster_backlog_size < BACKLOG_MIN)
        return "cluster-backlog-size must be at least 1mb, or 0 to choose it by maxmemory";
    if (!identity_is_valid_name(config_text_slice(&config->cluster_name)))
        return "cluster-name may have at most 63 letters, digits, dots, hyphens and underscores";
    if (!member_zone_is_valid(config_text_slice(&config->cluster_zone)))
        return "cluster-zone must have at most 63 ASCII characters, and no space, comma or equals sign";
    if (!member_zone_is_valid(config_text_slice(&config->cluster_site)))
        return "cluster-site must have at most 63 ASCII characters, and no space, comma or equals sign";
    if (config->cluster_replication_factor && t->shared->is_causal)
        return "consistency causal needs cluster-replication-factor all";
    if (config->cluster_witness && t->shared->is_causal)
        return "cluster-witness needs consistency eventual: with causal, every node holds all partitions";
    if (config->cluster_secret.len < SECRET_LEAST)
        cluster_say(t, CONFIG_LOG_WARNING,
                    "cluster-secret is short: whoever reaches the cluster-port can try guesses without a "
                    "limit. Take %d random characters or more",
                    SECRET_LEAST);
    return NULL;
}

uint16_t cluster_client_port(const struct config *config)
{
    if (config->cluster_announce_port) return (uint16_t)config->cluster_announce_port;
    return (uint16_t)(config->port ? config->port : config->tls_port);
}

uint16_t cluster_tls_port(const struct config *config)
{
    if (config->cluster_announce_tls_port) return (uint16_t)config->cluster_announce_tls_port;
    return config->port ? (uint16_t)config->tls_port : cluster_client_port(config);
}

static struct member_endpoint own_endpoint(const struct config *config)
{
    const struct config_text *hostname = &config->cluster_announce_hostname;
    struct member_endpoint endpoint = {.console_port =
                                           config->http_console ? (uint16_t)config->http_port : 0};
    endpoint.console_has_tls = endpoint.console_port && config->http_tls;
    endpoint.tls_port = cluster_tls_port(config);
    if (hostname->len) snprintf(endpoint.hostname, sizeof endpoint.hostname, "%s", hostname->ptr);
    return endpoint;
}

static uint32_t own_release(void)
{
    char *end;
    const unsigned major = (unsigned)strtoul(WEFT_VERSION, &end, 10);
    const unsigned minor = (unsigned)strtoul(end + 1, &end, 10);
    return release_number(major, minor, (unsigned)strtoul(end + 1, NULL, 10));
}

/* NULL, or what is wrong. The cluster's ID grows with the clock, so that a new node takes the older one. */
static const char *begin_membership(struct cluster_thread *t, const struct config *config)
{
    struct member_address *seeds = t->shared->identity.seeds;
    uint16_t chance;
    io_entropy(t->io, &chance, sizeof chance);
    struct membership_options options = {.origin = cluster_origin(t->shared),
                                         .cluster_id =
                                             (uint64_t)io_realtime_us(t->io) / 1000 << 20 | chance << 1 | 1,
                                         .databases = t->databases,
                                         .start_wait_ms = config->cluster_start_wait_ms,
                                         .seeds = seeds,
                                         .factor = (uint8_t)config->cluster_replication_factor};
    if (config->cluster_zone.len) memcpy(options.zone, config->cluster_zone.ptr, config->cluster_zone.len);
    if (config->cluster_site.len) memcpy(options.site, config->cluster_site.ptr, config->cluster_site.len);
    options.factor_author = config_author_of(config, "cluster-replication-factor");
    options.endpoint = own_endpoint(config);
    options.protocol = PROTOCOL_NEWEST;
    options.newest_rule = PROTOCOL_NEWEST_RULE;
    options.release = own_release();
    options.is_witness = config->cluster_witness;
    options.topology = config->topology;
    options.omissions = role_find_omissions(config);
    /* A witness that has served alone has no data, so its empty table must not beat another's factor. */
    if (options.is_witness) options.cluster_id |= UINT64_C(1) << 62;
    atomic_store(&t->shared->home.is_witness, config->cluster_witness);
    if (!seeds_parse(config->cluster_seeds.ptr, seeds, &options.seed_count))
        return "cluster-seeds are addresses like host:port, with commas between";
    t->shared->identity.seed_count = options.seed_count;
    if (t->needs_other_seed && seeds_are_own(config, seeds, options.seed_count))
        return "topology consistent needs another node in cluster-seeds, or this one could become a second "
               "home after losing its disk. List all nodes, or use topology single";
    t->membership = membership_create(&options);
    if (!t->membership) return "no memory for the cluster";
    t->status = membership_status(t->membership);
    return NULL;
}

static bool begin_listening(struct cluster_thread *t, const struct config *config, char *error,
                            size_t error_len)
{
    struct member_address own = {0};
    const char *address = config->bind_count ? config->bind[0].ptr : "*";
    if (config->cluster_announce_ip.len)
        memcpy(own.host, config->cluster_announce_ip.ptr, config->cluster_announce_ip.len);
    if (*address == '-') address++;
    if (!strcmp(address, "*") && strchr(own.host, ':')) address = "::*"; /* peers come by IPv6 */
    int result = io_listen_tcp(t->io, strcmp(address, "localhost") != 0 ? address : "127.0.0.1",
                               (uint16_t)config->cluster_port, 64, t, &t->listener);
    if (result != 0) {
        snprintf(error, error_len, "Could not listen on cluster-port %lld: %s",
                 (long long)config->cluster_port, strerror(-result));
        return false;
    }
    own.client_port = cluster_client_port(config);
    own.port = config->cluster_announce_bus_port ? (uint16_t)config->cluster_announce_bus_port
                                                 : io_listener_port(t->listener);
    cluster_tell(t, (struct membership_event){.kind = ON_ANNOUNCE, .address = &own});
    return true;
}

static void begin_shared(struct cluster *cluster, struct io *io, const struct config *config)
{
    uint64_t chance;
    cluster->io = io;
    cluster->node = (unsigned)config->cluster_node_id;
    cluster->is_causal = config->consistency == CONFIG_CONSISTENCY_CAUSAL;
    cluster->skew_max_us = config->cluster_max_skew_ms * 1000;
    cluster->origins_kept = CLUSTER_ORIGINS_KEPT;
    cluster->origins_listed = CLUSTER_ORIGINS_LISTED;
    io_entropy(io, &chance, sizeof chance);
    crdt_node_init(&cluster->crdt, origin_id(chance, cluster->node));
    cluster->crdt.sends_parts = true;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) atomic_init(&cluster->shards[i].since_ms, INT64_MAX);
    atomic_init(&cluster->epochs.now, 1);
    atomic_init(&cluster->causal.joins, CAUSAL_MAY_JOIN);
    atomic_init(&cluster->members, UINT64_MAX);
    atomic_init(&cluster->protocol, PROTOCOL_OLDEST);
    atomic_init(&cluster->rules, PROTOCOL_OLDEST);
    atomic_init(&cluster->backlog_limit, BACKLOG_MIN);
    shared_merge(&cluster->changed, bitmap_all());
}

struct cluster *cluster_create(const struct cluster_host *host, struct io *io, const struct config *config,
                               char *error, size_t error_len)
{
    struct cluster *cluster = aligned_alloc(_Alignof(struct cluster), sizeof *cluster);
    struct cluster_thread *t = calloc(1, sizeof *t);
    snprintf(error, error_len, "no memory for the cluster");
    if (!cluster || !t) {
        free(cluster);
        free(t);
        return NULL;
    }
    memset(cluster, 0, sizeof *cluster);
    begin_shared(cluster, io, config);
    cluster->thread = t;
    t->shared = cluster;
    t->io = io;
    t->host = *host;
    t->started_us = t->now_us = io_monotonic_us(io);
    t->interval_us = FRAME_INTERVAL_MIN_US;
    t->databases = (uint16_t)config->databases;
    t->compression = config->cluster_compression;
    t->needs_other_seed = config->topology == CONFIG_TOPOLOGY_CONSISTENT;
    cluster->subscribers = counts_create(cluster_origin(cluster));
    t->draft = malloc(sizeof *t->draft);
    t->own = replog_of(t, cluster->crdt.self);
    const char *why = check_config(t, config);
    if (!why) why = begin_membership(t, config);
    if (!why && !protocols_start(t, config)) why = "no memory for the cluster";
    if (!why) t->secrets = secrets_create(config);
    if (why) snprintf(error, error_len, "%s", why);
    if (!why && t->secrets && t->draft && t->own && cluster->subscribers &&
        begin_listening(t, config, error, error_len))
        return cluster;
    cluster_destroy(cluster);
    return NULL;
}

static void free_mail(struct cluster *cluster)
{
    for (struct letter *letter = inbox_take(&cluster->meetings), *next; letter; letter = next) {
        next = letter->next;
        free(OWNER_OF(letter, struct cluster_meeting, letter));
    }
    for (struct letter *letter = inbox_take(&cluster->parcels), *next; letter; letter = next) {
        next = letter->next;
        parcel_free(OWNER_OF(letter, struct parcel, letter));
    }
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        for (struct letter *letter = inbox_take(&cluster->partitions[p].inbox), *next; letter;
             letter = next) {
            next = letter->next;
            if (letter->kind == CLUSTER_PARCEL)
                parcel_free(OWNER_OF(letter, struct parcel, letter));
            else if (letter->kind == CLUSTER_RANKS)
                free(OWNER_OF(letter, struct ranks_letter, letter));
        }
        buffer_free(&cluster->partitions[p].collected);
    }
}

void cluster_destroy(struct cluster *cluster)
{
    if (!cluster) return;
    struct cluster_thread *t = cluster->thread;
    free_mail(cluster); /* first: its batches lie in frames */
    protocols_destroy(t);
    counts_destroy(cluster->subscribers);
    membership_destroy(t->membership);
    free(atomic_load(&cluster->table_path));
    free(t->table_path);
    claims_free(&cluster->claims);
    free(t->draft);
    free(atomic_load(&cluster->secrets));
    free(t->secrets);
    free(t);
    free(cluster);
}

uint64_t cluster_allowance(const struct cluster_thread *t, enum allowance use)
{
    return allowance_bytes(use, (uint64_t)atomic_load(&t->shared->backlog_limit),
                           t->host.room_bytes(t->host.context));
}
