/* See inspect.h. */
#include "shard/inspect.h"

#include "shard/hooks.h"

struct shard_view shard_inspect(const struct shard *shard)
{
    return (struct shard_view){.stats = &shard->stats,
                               .partition_waiters = shard->partition_waiters,
                               .pause_waiters = shard->pause_waiters,
                               .uncounted_bytes = shard->uncounted_bytes,
                               .client_bytes = shard->client_bytes,
                               .pool_bytes = shard->pool_bytes,
                               .argument_bytes = shard->args.capacity * sizeof *shard->args.items,
                               .most_commands = shard->turn_most_commands,
                               .last_client_id = shard->last_client_id,
                               .batch_commands = shard->request_count,
                               .unread_max = shard->unread_max,
                               .crons = shard->crons,
                               .is_new = shard->is_new,
                               .has_stopped = shard->stopped};
}

bool shard_inspect_has_answers(const struct shard *shard)
{
    for (const struct scatter *scatter = shard->scatters; scatter; scatter = scatter->next)
        if (scatter->asked == scatter->count && scatter_is_answered(scatter)) return true;
    return false;
}

uint64_t shard_inspect_pooled_bytes(const struct shard *shard)
{
    return clients_pool_bytes(shard);
}

size_t shard_inspect_size(const struct node *node)
{
    return sizeof(struct shard) + hooks_state_bytes(node);
}

const char *shard_inspect_message_name(uint8_t kind)
{
    switch ((enum message_kind)kind) {
    case MESSAGE_SCATTER: return "scatter";
    case MESSAGE_SESSION: return "session";
    case MESSAGE_SOCKET: return "socket";
    case MESSAGE_RESHARD: return "reshard";
    case MESSAGE_FEED: return "feed";
    case MESSAGE_MONITOR: return "monitor";
    }
    return "of another kind";
}
