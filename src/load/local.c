/* The target where one node writes all keys: a standalone server, or the home. Its WAL or the home log orders
 * the records and the keys, so whatever prefix survives a fault says whether it is whole. See loader.h. */
#include "load/loader.h"

#include "base/mutant.h"
#include "cluster/forward/internal.h"
#include "persist/shard/persist.h"
#include "shard/script/libraries.h"
#include "shard/take.h"
#include "shard/tracking/tracking.h"

/* ---- checks ---- */

static const char *check(struct loader *loader)
{
    const struct cluster *cluster = shard_node(loader->shard)->cluster;
    if (persist_service.write_error(loader->shard)) return "this node cannot write to its disk. See DOCTOR";
    if (!cluster) return NULL;
    const struct home_store *store = cluster->home.store;
    const uint64_t term = atomic_load(&store->is_open) ? atomic_load(&store->writer_term) : 0;
    if (!loader_machine_is_busy(&loader->machine))
        return term ? NULL : LOADER_TRY_AGAIN "this node knows no home, which needs a majority of the voters";
    if (loader->machine.step <= LOADER_CLOSING) loader->term = term;
    return term && term == loader->term ? NULL : "the node that had the file is no longer the home";
}

/* ---- the begin ---- */

/* The first substep. True: the record is durable. */
static bool store_record(struct loader *loader, enum load_phase phase)
{
    if (loader->substep == 0) {
        if (!loader_write_record(loader, phase)) return false;
        loader->ticket = loader_sync(loader);
        loader->substep++;
    }
    return loader_is_durable(loader, loader->ticket);
}

/* Functions are not in the home log, so their removal would survive a begin record that is rolled back. */
static enum loader_pace begin(struct loader *loader)
{
    if (!store_record(loader, LOAD_BEGUN)) return LOADER_POLLS;
    return load_state_is_acknowledged(loader->shard) ? LOADER_DONE : loader_wait(loader, "running commands");
}

static struct partition *find_partition(void *context, unsigned id)
{
    const struct loader *loader = context;
    struct partition *const *partitions = shard_node(loader->shard)->partitions;
    return partitions[id]->sibling ? partitions[id]->sibling : partitions[id];
}

enum loader_pace loader_flush(struct loader *loader, bool removes_keys)
{
    struct shard *shard = loader->shard;
    CHECK(load_state_is_closed(shard_node(shard))); /* M1 */
    if (MUTANT(load_skips_flush)) return LOADER_DONE;
    if (!loader_lock(loader)) return LOADER_POLLS;
    tracking_begin_flush(shard);
    for (unsigned id = 0; id < PARTITION_COUNT && removes_keys; id++) {
        struct partition *partition = find_partition(loader, id);
        for (unsigned db = 0; db < partition->databases; db++) mutate_flush(partition, (uint8_t)db);
    }
    tracking_end_flush(shard);
    const bool has_memory = home_has_everything(shard_context(shard)->home_keys)
                                ? peers_sources_reset(shard)
                                : libraries_delete_all(shard);
    loader_unlock(loader, NULL);
    return has_memory ? LOADER_DONE : loader_fail(loader, "out of memory");
}

static enum loader_pace flush(struct loader *loader)
{
    return loader_flush(loader, true);
}

/* ---- the keys ---- */

bool loader_has_old_data(const struct node *node)
{
    KEYSPACE_EACH(partition, node->partitions)
        if (partition_has_pending(partition)) return true;
    return false;
}

static enum loader_pace apply_slice(struct loader *loader)
{
    struct shard *shard = loader->shard;
    struct store_env *env = shard_env(shard);
    const uint32_t event_classes = env->event_classes;
    const int64_t until_us = io_monotonic_us(shard_io(shard)) + LOADER_SLICE_US;
    enum loader_pace pace = LOADER_WORKS;
    env->event_classes = 0;
    env->expiry_paused = loader->machine.goal == LOADER_TO_FOLLOW; /* the source may yet extend a TTL */
    for (unsigned i = 0; i < LOADER_SLICE_WINDOWS && pace == LOADER_WORKS; i++) {
        pace = loader_file_feed(loader);
        take_split_operation(shard);
        if (io_monotonic_us(shard_io(shard)) >= until_us) break;
    }
    env->expiry_paused = false;
    env->event_classes = event_classes;
    return pace;
}

static enum loader_pace apply(struct loader *loader)
{
    const struct load_snapshot_place place = {.context = loader, .find = find_partition};
    CHECK(load_state_is_closed(shard_node(loader->shard))); /* M1 */
    if (!loader->reader) {
        if (loader_has_old_data(shard_node(loader->shard)))
            return loader_wait(loader, "the memory of the old data");
        loader->reader = load_snapshot_begin_at(loader->shard, &place, loader->file.bytes);
        if (!loader->reader) return loader_fail(loader, "out of memory");
    }
    if (!loader_lock(loader)) return LOADER_POLLS;
    const enum loader_pace pace = apply_slice(loader);
    loader_unlock(loader, NULL);
    loader->applied_keys = load_snapshot_facts(loader->reader).keys;
    return pace;
}

/* ---- the end ---- */

/* The second substep: a round trip to the members, as after FUNCTION LOAD. */
static bool members_have_answered(struct loader *loader)
{
    if (!shard_node(loader->shard)->cluster) return true;
    struct forward_shard *forward = forward_state(loader->shard);
    loader->waits_for = "the other members";
    if (loader->substep == 1) {
        const struct forward_round round = syncs_begin(forward);
        loader->round = round.number;
        loader->round_us = round.began_us;
        loader->substep++;
    }
    return syncs_are_stored(forward, loader->round) &&
           syncs_is_over(forward, (struct forward_round){loader->round, loader->round_us}, 0);
}

static enum loader_pace sync_data(struct loader *loader)
{
    if (loader->substep == 0) {
        loader->ticket = loader_sync(loader);
        loader->substep++;
    }
    return loader_is_durable(loader, loader->ticket) && members_have_answered(loader) ? LOADER_DONE
                                                                                      : LOADER_POLLS;
}

/* The last substep. Without a WAL, a restart would otherwise find the old data. */
static enum loader_pace save(struct loader *loader)
{
    struct log *log = shard_node(loader->shard)->log;
    const struct config *config = shard_config(loader->shard);
    if (!log || config->appendonly || !persist_is_on(config)) return LOADER_DONE;
    if (loader->substep < 3) loader->snapshot = log_ask_image(log);
    loader->substep = 3;
    if ((int32_t)(atomic_load(&log->image_done) - loader->snapshot) < 0)
        return loader_wait(loader, "a snapshot");
    if (!atomic_load(&log->report.image_failed)) return LOADER_DONE;
    return loader_fail(loader, "the data is loaded, but its snapshot has failed. See DOCTOR");
}

static enum loader_pace end(struct loader *loader)
{
    const enum load_phase phase = loader->machine.goal == LOADER_TO_EMPTY ? LOAD_ABORTED : LOAD_ENDED;
    return store_record(loader, phase) && members_have_answered(loader) ? save(loader) : LOADER_POLLS;
}

const struct loader_target loader_local_target = {
    .can_follow = true,
    .check = check,
    .check_room = loader_check_room,
    .steps = {[LOADER_BEGINNING] = begin,
              [LOADER_FLUSHING] = flush,
              [LOADER_APPLYING] = apply,
              [LOADER_SYNCING] = sync_data,
              [LOADER_ENDING] = end},
};
