/* See fences.h. */
#include "cluster/internal.h"

#define HOLD_US 3000000 /* for a link or a relay to bring the frames before a fence */

struct fences_state {
    uint64_t version; /* of the fence that has changed last */
};

bool fences_bar_frame(const struct cluster_thread *t, const struct replog *log, uint64_t position)
{
    if (LIKELY(!log->fence.serial) || log == t->own) return false;
    if (position <= log->fence.given_up) return true;
    if (MUTANT(streamed_message_overtakes)) return false;
    return home_delivered_index(&t->shared->home) < log->fence.index;
}

static bool awaits_frames(const struct replog *log)
{
    return log->fence.position > log->fence.given_up && log->fence.position > log->received &&
           log->messages.newest > log->received;
}

static bool awaits_shards(const struct replog *log)
{
    return log->applied < log->count && replog_at(log, log->applied)->position <= log->fence.position;
}

bool fences_hold_log(const struct cluster_thread *t)
{
    for (const struct replog *log = t->fences->version ? t->all_logs : NULL; log; log = log->next)
        if (awaits_frames(log) || awaits_shards(log)) return true;
    return false;
}

static void set_fence(struct cluster_thread *t, struct replog *log, struct fence fence)
{
    DCHECK(fence.serial > log->fence.serial);
    fence.given_up = log->fence.given_up;
    log->fence = fence;
    log->fence.version = ++t->fences->version;
    log->fence.learnt_us = t->now_us;
}

/* A shard asks for a fence before it passes on the message behind it. */
static void update_own_fence(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    if (LIKELY(!atomic_load(&cluster->fence_index) && !atomic_load(&cluster->fence_position))) return;
    const uint64_t index = atomic_exchange(&cluster->fence_index, 0);
    const uint64_t position = atomic_exchange(&cluster->fence_position, 0);
    struct fence fence = t->own->fence;
    if (index <= fence.index && position <= fence.position) return;
    if (index > fence.index) fence.index = index;
    if (position > fence.position) fence.position = position;
    fence.serial++;
    set_fence(t, t->own, fence);
}

static void fill(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    update_own_fence(t);
    if (LIKELY(link->told_fences == t->fences->version)) return;
    for (const struct replog *log = t->all_logs; log; log = log->next) {
        const bool may_be_forgotten = log->is_unlisted || (log->has_ended && !log->received);
        if (log->fence.version <= link->told_fences || may_be_forgotten) continue;
        missed_send_newest(link, log); /* its age spares the subscribers of a process that is younger */
        const size_t begun = peer_message_begin(link, LINK_FENCE);
        write_alias(&link->out, log->alias);
        write_varint(&link->out, log->fence.serial);
        write_varint(&link->out, log->fence.index);
        write_varint(&link->out, log->fence.position);
        link_message_end(&link->out, begun);
    }
    link->told_fences = t->fences->version;
}

static void take_fence(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct replog *log = peer_read_log(link, reader);
    struct fence fence = {.serial = read_varint(reader)};
    fence.index = read_varint(reader);
    fence.position = read_varint(reader);
    if (!log || reader->failed || log == t->own || fence.serial <= log->fence.serial) return;
    if (MUTANT(logged_message_overtakes)) fence.position = 0;
    set_fence(t, log, fence);
}

static void tick(struct cluster_thread *t)
{
    const uint64_t newest = atomic_load(&t->shared->home.index);
    for (struct replog *log = t->fences->version ? t->all_logs : NULL; log; log = log->next) {
        struct fence *fence = &log->fence;
        /* If this node has caught up with a home and still lacks the entry, a majority has lost it. */
        if (fence->index > newest && t->wholeness.complete_us > fence->learnt_us) fence->index = newest;
        const bool is_owed = log->messages.newest_us >= t->started_us;
        if (!awaits_frames(log) || (is_owed && t->now_us < fence->learnt_us + HOLD_US)) continue;
        fence->given_up = fence->position;
        missed_history(t, log, fence->position);
    }
}

const struct cluster_protocol fences_protocol = {PROTOCOL_STATE(fences),
                                                 .messages = {{LINK_FENCE, .read = take_fence}},
                                                 .carries_requests = true, .tick = tick, .fill = fill};
