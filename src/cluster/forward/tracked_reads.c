/* Client-side caching (shard/tracking/tracking.h) for reads that run on other nodes.
 *
 * A request names its tracking client, and the holder notes the reads under that name. An invalidation comes
 * back as REQUEST_INVALIDATE, and is written behind the hole of the reply that it concerns. Nothing relies on
 * a message that may be lost:
 *
 *  - The entry node flushes a client's cache when a link that it has read over has closed.
 *  - A holder invalidates all tracked keys of a partition that it ceases to serve.
 *  - A proxy that has to pass a read on flushes its client's cache, since only one hop is tracked.
 *  - So does a node that catches up, for a BCAST client: it may never have the value that was read. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"
#include "shard/tracking/tracking.h"

/* ---- the entry node ---- */

static void flush_cache(const struct forward_shard *own, struct forward_client *client)
{
    tracking_invalidate(own->shard, client->session->tracking.reader, NULL);
    free(client->tracked_links);
    client->tracked_links = NULL;
}

void tracked_reads_check(const struct forward_shard *own, struct forward_client *client)
{
    if (MUTANT(tracking_ignores_link_loss)) return;
    for (unsigned node = 0; client->tracked_links && node < ORIGIN_NODES; node++) {
        const uint64_t link = client->tracked_links[node];
        const bool has_ended = link != forward_session(own, node);
        if (!link || !(has_ended || own->reset_nodes & forward_bit(node))) continue;
        if (has_ended || !client->window)
            flush_cache(own, client);
        else /* replies are still to come in that session */
            tracking_invalidate(own->shard, client->session->tracking.reader, NULL);
    }
}

void tracked_reads_note(const struct forward_shard *own, struct forward_client *client,
                        const struct command *command, const struct forward_plan *plan)
{
    const bool is_proxy = client->session->flags & SESSION_PROXY;
    const uint64_t nodes = plan->nodes;
    const uint64_t home = plan->home_use & HOME_NEEDED ? forward_bit(own->home) : 0;
    client->window->tracks = tracking_notes_reads(client->session);
    if (command->flags & COMMAND_WRITE) return;
    if (client->session->tracking_mode & TRACKING_BCAST && nodes & ~forward_bit(own->self) & ~home &&
        !MUTANT(broadcast_trusts_forwarded_read))
        flush_cache(own, client);
    if (!client->window->tracks) return;
    if (!is_proxy && !client->tracked_links) client->tracked_links = calloc(ORIGIN_NODES, sizeof(uint64_t));
    bool is_covered = client->tracked_links != NULL;
    for (uint64_t left = nodes; left && is_covered; left &= left - 1) {
        uint64_t *link = &client->tracked_links[forward_first(left)];
        const uint64_t next = client->window->streams[forward_first(left)]->link;
        is_covered = !*link || *link == next || MUTANT(tracking_ignores_link_loss);
        *link = next;
    }
    if (!is_covered) flush_cache(own, client); /* it is written behind this command's reply */
}

unsigned tracked_reads_flags(const struct forward_client *client)
{
    const struct session *session = client->session;
    if (session->flags & SESSION_PROXY) return 0;
    return (client->window->tracks ? REQUEST_TRACKS : 0) |
           (session->tracking_mode & TRACKING_NOLOOP ? REQUEST_NOLOOP : 0);
}

void tracked_reads_take(const struct forward_shard *own, uint64_t client_id, enum request_kind kind,
                        struct reader *reader)
{
    const bool has_key = kind == REQUEST_INVALIDATE;
    const struct slice key = has_key ? read_string(reader) : SLICE("");
    reader_require(reader, client_id <= TRACKING_ID_MAX);
    if (!reader->failed) tracking_invalidate(own->shard, client_id, has_key ? &key : NULL);
}

/* ---- the holder ---- */

void tracked_reads_adopt(const struct forward_shard *own, struct session *proxy, unsigned node,
                         uint64_t client_id, unsigned flags)
{
    /* OPTIN without CLIENT CACHING notes no reads, and leaves only NOLOOP. */
    const unsigned mode = TRACKING_ON | (flags & REQUEST_TRACKS ? 0 : TRACKING_OPTIN) |
                          (flags & REQUEST_NOLOOP ? TRACKING_NOLOOP : 0);
    proxy->tracking_mode = (uint8_t)(client_id ? mode : 0);
    proxy->tracking.reader = tracking_reader(node == own->self ? 0 : node, client_id);
}

void tracked_reads_invalidate(struct shard *shard, unsigned node, uint64_t client_id, const struct slice *key)
{
    struct forward_shard *own = forward_state(shard);
    const struct forward_source to = {node, own->lane, forward_session(own, node), client_id, false};
    if (!to.link) return;
    struct buffer *out =
        batch_add(own, LINK_REQUESTS, &to, key ? REQUEST_INVALIDATE : REQUEST_INVALIDATE_ALL);
    if (out && key) write_string(out, *key);
}

/* Every shard does this, so the last one to take the map finds what the others have noted meanwhile. */
void tracked_reads_follow_map(struct forward_shard *own)
{
    const struct bitmap256 served = own->is_partial ? own->map->served : bitmap_all();
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        if (bitmap_has(&served, p)) {
            bitmap_drop(&own->unserved, p);
        } else if (!bitmap_has(&own->unserved, p)) {
            bitmap_add(&own->unserved, p);
            tracking_invalidate_partition(own->shard, p);
        }
    }
}

void tracked_reads_end_broadcast(struct forward_shard *own, struct session *session)
{
    if (!(session->tracking_mode & TRACKING_BCAST) || forward_serves_all(own) || peers_redirects(session))
        return;
    tracking_invalidate(own->shard, session->id, NULL); /* for a REDIRECT target, which stays */
    listeners_dismiss(own, session, LISTENERS_PARTIAL);
}
