/* The partitions that a command needs. */
#include "shard/internal.h"
#include "shard/pubsub/topic.h"

/* SCAN takes as many partitions, from its cursor's on, as seem to have the keys that it wants to see. */
static void scan_partitions(const struct shard *shard, uint8_t db, const struct slice *argv, int argc,
                            struct bitmap256 *out)
{
    uint64_t cursor = 0;
    int64_t count = COMMAND_SCAN_COUNT;
    command_parse_cursor(argv[1], &cursor); /* the handler refuses what is wrong here */
    for (int i = 2; i + 1 < argc; i += 2)
        if (slice_is_word(argv[i], "COUNT")) number_parse_i64(argv[i + 1].ptr, argv[i + 1].len, &count);
    struct partition *const *partitions = shard->node->partitions;
    for (unsigned p = cursor & (PARTITION_COUNT - 1); p < PARTITION_COUNT; p++) {
        bitmap_add(out, p);
        count -= (int64_t)partition_seems_to_have(partitions[p], db);
        if (partitions[p]->sibling) count -= (int64_t)partition_seems_to_have(partitions[p]->sibling, db);
        if (count <= 0) return;
    }
}

uint16_t dispatch_scannable(const struct bitmap256 *held, const struct slice *argv)
{
    uint64_t cursor = 0;
    command_parse_cursor(argv[1], &cursor);
    unsigned first = cursor & (PARTITION_COUNT - 1), end = first;
    while (end < PARTITION_COUNT && bitmap_has(held, end)) end++;
    return (uint16_t)(end - first);
}

/* Of the channels that a command names: a subcommand's name comes first. Without any: of all that its session
 * listens to. */
static void channel_partitions(const struct session *session, const struct command *command,
                               const struct slice *argv, int argc, struct bitmap256 *out)
{
    if (argc == 1) topic_add_session(session, out);
    for (int i = strchr(command->full_name, '|') ? 2 : 1; i < argc; i++)
        topic_add_partitions(TOPIC_CHANNEL, argv[i], out);
}

void dispatch_partitions(const struct shard *shard, const struct session *session,
                         const struct command *command, const struct slice *argv, int argc,
                         struct bitmap256 *out)
{
    struct command_keys keys;
    switch ((enum command_route)command->route) {
    case COMMAND_ROUTE_KEY:
        if (command->key_first < argc)
            bitmap_add(out, command_find_partition(&shard->ctx, argv[command->key_first])->id);
        break;
    case COMMAND_ROUTE_KEYS:
        command_keys(command, argv, (size_t)argc, &keys);
        if (keys.unnamed) *out = bitmap_all();
        for (uint32_t r = 0; r < keys.range_count; r++)
            for (uint32_t k = 0; k < keys.range[r].count; k++)
                bitmap_add(out, command_find_partition(&shard->ctx,
                                                       argv[keys.range[r].first + k * keys.range[r].step])
                                    ->id);
        break;
    case COMMAND_ROUTE_CHANNEL: bitmap_add(out, partition_of_key(argv[1])); break;
    case COMMAND_ROUTE_CHANNELS: channel_partitions(session, command, argv, argc, out); break;
    case COMMAND_ROUTE_SCRIPT: *out = bitmap_all(); break;
    case COMMAND_ROUTE_ALL: *out = shard->ctx.held ? *shard->ctx.held : bitmap_all(); break; /* a slice */
    case COMMAND_ROUTE_SCAN: scan_partitions(shard, session->db, argv, argc, out); break;
    default: break;
    }
}

bool dispatch_is_served(const struct shard *shard, const struct command *command, const struct slice *argv,
                        int argc)
{
    const struct command_context *ctx = &shard->ctx;
    struct command_keys keys;
    if (!ctx->served || ctx->obeys) return true;
    if (command->route != COMMAND_ROUTE_KEY && command->route != COMMAND_ROUTE_KEYS) return true;
    command_keys(command, argv, (size_t)argc, &keys);
    for (uint32_t r = 0; r < keys.range_count; r++)
        for (uint32_t k = 0; k < keys.range[r].count; k++) {
            const struct slice name = argv[keys.range[r].first + k * keys.range[r].step];
            if (command_goes_by_slot(ctx, name) && !command_serves(ctx, name)) return false;
        }
    return true;
}
