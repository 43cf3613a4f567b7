/* Reads the staged file as the load will, before anything changes. Values are built in a private partition,
 * one at a time, so this takes no lock. See loader.h. */
#include "load/loader.h"

#include <stdlib.h>

#include "command/home_keys.h"
#include "persist/shard/export.h"
#include "shard/execute.h"

#define SLICE_US  500 /* clients are still being served */
#define FREE_WORK 1024
#define DOT_BYTES sizeof(uint64_t)

struct loader_verifier {
    struct partition partition;
    struct store_env env;
};

static struct partition *find_partition(void *context, unsigned id)
{
    const struct loader *loader = context;
    return &loader->verifier->partition;
}

static void measure(void *context, struct slice name, unsigned id, size_t bytes, uint64_t dots)
{
    struct loader *loader = context;
    const bool is_home = home_keys_classify(shard_context(loader->shard)->home_keys, name) == KEY_AT_HOME;
    if (shard_node(loader->shard)->cluster && !is_home) bytes += dots * DOT_BYTES;
    loader->facts.keys++;
    loader->facts.memory_bytes[id + (is_home ? PARTITION_COUNT : 0)] += bytes;
}

static bool begin(struct loader *loader)
{
    struct shard *shard = loader->shard;
    const struct node *node = shard_node(shard);
    const struct partition *model = node->partitions[0];
    struct loader_verifier *verifier = aligned_alloc(alignof(struct loader_verifier), sizeof *verifier);
    if (!verifier ||
        !partition_init(&verifier->partition, 0, model->databases, node->memory, model->limit_bytes)) {
        free(verifier);
        return false;
    }
    verifier->env = (struct store_env){.config = shard_config(shard),
                                       .prng = shard_prng(shard),
                                       .hash_seed = node->hash_seed,
                                       .now_ms = shard_env(shard)->now_ms,
                                       .next_expiry_ms = INT64_MAX,
                                       .expiry_paused = loader->machine.goal == LOADER_TO_FOLLOW};
    partition_hold(&verifier->partition, &verifier->env);
    loader->verifier = verifier;
    loader->reader =
        load_snapshot_begin_at(shard, &(struct load_snapshot_place){loader, find_partition, measure}, 0);
    return loader->reader != NULL;
}

static enum loader_pace conclude(struct loader *loader)
{
    const struct load_snapshot_facts facts = load_snapshot_facts(loader->reader);
    if (facts.is_share) return loader_fail(loader, "the file " EXPORT_SHARE_ADVICE);
    if (loader->file.offset < loader->file.bytes)
        return loader_fail(loader, "the file goes on after the end of its RDB data. If it is an AOF, convert "
                                   "it with --import and --export");
    loader->facts.stream_db = facts.db;
    loader->facts.is_of_valkey = facts.is_of_valkey;
    const char *why = loader->target->check_room(loader);
    return why ? loader_fail(loader, "%s", why) : LOADER_DONE;
}

enum loader_pace loader_verify(struct loader *loader)
{
    struct io *io = shard_io(loader->shard);
    if (!loader->verifier && !begin(loader)) return loader_fail(loader, "out of memory");
    const int64_t until_us = io_monotonic_us(io) + SLICE_US;
    enum loader_pace pace = LOADER_WORKS;
    for (unsigned i = 0; i < LOADER_SLICE_WINDOWS && pace == LOADER_WORKS; i++) {
        if (!partition_free_some(&loader->verifier->partition, FREE_WORK)) pace = loader_file_feed(loader);
        if (io_monotonic_us(io) >= until_us) break;
    }
    return pace == LOADER_DONE ? conclude(loader) : pace;
}

void loader_verify_end(struct loader *loader)
{
    if (loader->verifier) partition_destroy(&loader->verifier->partition);
    free(loader->verifier);
    loader->verifier = NULL;
}
