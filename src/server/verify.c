/* See verify.h. */
#include "server/verify.h"

#include <inttypes.h>
#include <stdio.h>

#include "persist/archive/archive.h"
#include "persist/shard/persist.h"
#include "persist/wal/recover.h"
#include "server/server.h"
#include "shard/shard.h"

struct player {
    struct log_replay replay;
    bool is_in_log;
};

static void say(void *context, enum config_log level, const char *sentence)
{
    server_log(level, "%s", sentence);
}

static bool play(void *context, bool is_image, const uint8_t *blocks, size_t len,
                 char why[ARCHIVE_SENTENCE_MAX])
{
    struct player *player = context;
    char reason[LOG_REASON_MAX] = "a block is incomplete";
    if (!is_image && !player->is_in_log)
        player->replay.number = 0; /* an image's blocks have numbers of their own */
    player->is_in_log = !is_image;
    for (int64_t n; len; blocks += n, len -= (size_t)n) {
        if ((n = log_replay(&player->replay, blocks, len, reason)) > 0) continue;
        snprintf(why, ARCHIVE_SENTENCE_MAX, "%.500s", reason);
        return false;
    }
    return true;
}

int verify_archive(struct node *node, const struct config *config)
{
    struct io *io = shard_io(node->shards[0]);
    struct player player = {.replay = {.partitions = node->partitions,
                                       .end = PARTITION_COUNT,
                                       .crdt = node->crdt,
                                       .memory = node->memory}};
    const struct archive_host host = {.context = &player,
                                      .environment = node->host.environment,
                                      .partitions = persist_merge_options(node),
                                      .say = say,
                                      .play = play};
    char error[ARCHIVE_SENTENCE_MAX] = "verify-archive requires archive-url";
    struct archive *archive =
        config->archive_url.len ? archive_create(&host, io, config, NULL, NULL, error) : NULL;
    if (!archive) {
        server_log(CONFIG_LOG_WARNING, "%s", error);
        return 1;
    }
    struct prng prng;
    prng_seed(&prng, node->random_seed);
    struct store_env env = {.config = config,
                            .prng = &prng,
                            .hash_seed = node->hash_seed,
                            .now_ms = io_realtime_us(io) / 1000,
                            .next_expiry_ms = INT64_MAX};
    for (int p = 0; p < PARTITION_COUNT; p++) partition_hold(node->partitions[p], &env);
    archive_run(archive);
    bool is_sound = archive_start(archive) == ARCHIVE_START_GOES_ON;
    struct archive_report report;
    archive_report(archive, &report);
    if (is_sound)
        server_log(CONFIG_LOG_NOTICE, "The archive can be restored: %s%" PRIu64 " keys",
                   report.share_keys ? "about " : "",
                   report.share_keys + log_replay_count_keys(&player.replay));
    for (int p = 0; p < PARTITION_COUNT; p++) partition_hold(node->partitions[p], NULL);
    log_replay_free(&player.replay);
    archive_destroy(archive);
    return !is_sound;
}
