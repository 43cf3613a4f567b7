/* See promotion.h. */
#include "replication/replica/promotion.h"

#include "config/config_text.h"
#include "persist/wal/folder.h"
#include "replication/replica/replica_internal.h"

#define MARKER LOG_FOLDER "/" LOG_DETACHED

/* The fields of a Sentinel's hello message, which has commas between them. */
enum { HELLO_MASTER_HOST = 5, HELLO_MASTER_PORT = 6, HELLO_FIELDS = 8 };

/* While shard 0 starts, the node does not list it yet. */
static struct replica_shard *shared_state(const struct shard *shard)
{
    return replica_state(shard_index(shard) == 0 ? shard : shard_node(shard)->shards[0]);
}

static void warn(const struct shard *shard, const char *line)
{
    const struct node_host *host = &shard_node(shard)->host;
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
}

/* Sentinels name their connections sentinel-ID-cmd. */
static bool is_sentinel(const struct session *session)
{
    const struct slice head = SLICE("sentinel-");
    const struct slice tail = SLICE("-cmd");
    return session && session->name.len > head.len + tail.len &&
           memcmp(session->name.ptr, head.ptr, head.len) == 0 &&
           memcmp(session->name.ptr + session->name.len - tail.len, tail.ptr, tail.len) == 0;
}

/* True: the marker has to follow. */
static bool set_detached(struct shard *shard, bool is_detached)
{
    if (atomic_exchange(&shared_state(shard)->is_detached, is_detached) == is_detached) return false;
    atomic_store(&shared_state(shard)->has_refused_sentinel, false);
    return shard_node(shard)->host.log_start != NULL; /* or it has no files */
}

static void attach_at_once(struct shard *shard)
{
    if (set_detached(shard, false)) io_file_remove(shard_io(shard), MARKER);
}

/* ---- the marker after REPLICAOF ---- */

static void prepare_marker(struct shard *shard, struct disk_job *job)
{
    struct promotion_marker *marker = OWNER_OF(job, struct promotion_marker, job);
    marker->is_detached = &shared_state(shard)->is_detached;
    marker->persists = shard_config(shard)->appendonly || shard_config(shard)->save_count;
}

static int write_marker(struct io *io, struct io_file_job *job)
{
    const struct promotion_marker *marker = OWNER_OF(job, struct promotion_marker, job.file);
    int error = 0;
    if (atomic_load(marker->is_detached)) {
        if (marker->persists) io_dir_make(io, LOG_FOLDER); /* a node that stores nothing gets no directory */
        error = io_file_store_atomic(io, MARKER, "", 0);
    }
    /* Checked again, since attach_at_once() may have run during the write. */
    if (!atomic_load(marker->is_detached)) io_file_remove(io, MARKER);
    return error;
}

static void finish_marker(struct shard *shard, struct disk_job *job, struct scatter_part *part)
{
    if (job->result && OWNER_OF(job, struct promotion_marker, job)->persists)
        warn(shard,
             "Cannot write " MARKER
             ". After a restart, Sentinels of the former primary could make this node a replica again");
}

void promotion_store_marker(struct shard *shard, struct scatter_part *part, struct promotion_marker *marker)
{
    marker->job =
        (struct disk_job){.prepare = prepare_marker, .file.run = write_marker, .finish = finish_marker};
    disk_wait_let_others_answer(shard, part);
    disk_wait_for_job(shard, part, &marker->job);
}

/* ---- events ---- */

void promotion_start(struct shard *shard)
{
    if (shard_index(shard) != 0 || shard_node(shard)->cluster || shard_config(shard)->export_file.len ||
        !shard_node(shard)->host.log_start || io_file_size(shard_io(shard), MARKER) < 0)
        return;
    atomic_store(&shared_state(shard)->is_detached, true);
    if (shard_config(shard)->master_host[0]) attach_at_once(shard);
    service_activate_everywhere(shard_node(shard), &replica_service); /* for the messages */
}

bool promotion_refuses(struct command_context *ctx)
{
    if (!is_sentinel(ctx->session) || !atomic_load(&shared_state(ctx->shard)->is_detached)) return false;
    if (!atomic_exchange(&shared_state(ctx->shard)->has_refused_sentinel, true))
        warn(ctx->shard, "Refused a Sentinel that tries to reconfigure this node after REPLICAOF NO ONE. Run "
                         "SENTINEL REMOVE or SENTINEL RESET on the former primary's Sentinels. To make this "
                         "node a replica, send it REPLICAOF yourself");
    reply_error(
        ctx->reply,
        "ERR An operator has promoted this node, so the Sentinels of another primary may not reconfigure it");
    return true;
}

bool promotion_note_replicaof(struct command_context *ctx, bool promotes)
{
    return set_detached(ctx->shard, promotes && !is_sentinel(ctx->session));
}

/* As the Sentinel reaches this node, or as the node has announced itself. */
static bool is_own_address(const struct command_context *ctx, struct slice host, struct slice port)
{
    const char *local = ctx->session->local_address;
    const char *colon = strrchr(local, ':');
    int64_t number;
    if (!colon || !host.len || !number_parse_i64(port.ptr, port.len, &number) || !number) return false;
    const size_t bracket = local[0] == '[';
    const struct slice local_host = {local + bracket, (size_t)(colon - local) - 2 * bracket};
    return (slice_equal(host, local_host) ||
            slice_equal(host, config_text_slice(&ctx->config->replica_announce_ip))) &&
           (slice_is_word(port, colon + 1) || number == ctx->config->replica_announce_port);
}

void promotion_note_message(struct command_context *ctx, enum topic_kind kind)
{
    if (!is_sentinel(ctx->session) || !slice_equal(ctx->argv[1], SLICE("__sentinel__:hello"))) return;
    struct slice fields[HELLO_FIELDS - 1];
    struct slice rest = ctx->argv[2];
    for (int i = 0; i < HELLO_FIELDS - 1; i++) {
        const char *comma = memchr(rest.ptr, ',', rest.len);
        if (!comma) return;
        fields[i] = (struct slice){rest.ptr, (size_t)(comma - rest.ptr)};
        rest = (struct slice){comma + 1, rest.len - fields[i].len - 1};
    }
    if (is_own_address(ctx, fields[HELLO_MASTER_HOST], fields[HELLO_MASTER_PORT])) attach_at_once(ctx->shard);
}
