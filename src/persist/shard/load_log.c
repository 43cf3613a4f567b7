/* weft's own image and log as a format of load.h (persist/wal/recover.h). */
#include "persist/shard/load.h"

#include <stdio.h>
#include <stdlib.h>

#include "persist/shard/persist.h"
#include "persist/wal/save.h"
#include "shard/load_state.h"

#define RESTORE_BYTES (64 << 20) /* for the objects that a restore fetches */

struct reader {
    struct shard *shard;
    struct log_replay replay;
    char scratch_directory[LOG_PATH_MAX];
    bool has_older_libraries; /* from the `functions` file of 0.1.0 */
    size_t file;              /* that the last block was of */
    /* A block that is larger than a piece is gathered here. */
    uint8_t *large;
    size_t large_len, large_bytes; /* so far; in all */
};

static void *begin(struct shard *shard, const struct load_pass *pass)
{
    struct reader *r = calloc(1, sizeof *r);
    if (!r) return NULL;
    r->shard = shard;
    r->replay.partitions = shard_node(shard)->partitions;
    r->replay.crdt = shard_node(shard)->crdt;
    r->replay.memory = shard_node(shard)->memory;
    r->replay.may_queue = true;
    r->replay.scratch_directory = r->scratch_directory;
    if (persist_scratch_directory(shard, r->scratch_directory)) r->replay.io = shard_io(shard);
    if (shard_index(shard) == 0 && pass->number == 0) {
        r->replay.libraries = &shard_node(shard)->functions.sources;
        r->has_older_libraries = r->replay.libraries->live.count > 0;
    }
    r->replay.first = pass->first;
    r->replay.end = pass->end;
    r->replay.skipped = r->replay.home.skipped = bitmap_without(bitmap_all(), pass->wanted);
    r->replay.home.wants_only_keys = pass->number > 0;
    return r;
}

/* Returns how much of it was taken: the block, or nothing, as more is needed. -1: `why`. */
static int64_t play(struct reader *r, const uint8_t *bytes, size_t len, char why[LOAD_WHY_MAX])
{
    char reason[LOG_REASON_MAX];
    int64_t n = log_replay(&r->replay, bytes, len, reason);
    if (n < 0) snprintf(why, LOAD_WHY_MAX, "%.500s", reason);
    if (r->replay.journal) atomic_store(&shard_node(r->shard)->loading.has_dots, true);
    return n;
}

static int64_t gather(struct reader *r, const uint8_t *bytes, size_t len, char why[LOAD_WHY_MAX])
{
    size_t left = r->large_bytes - r->large_len, n = len < left ? len : left;
    memcpy(r->large + r->large_len, bytes, n);
    r->large_len += n;
    if (r->large_len < r->large_bytes) return (int64_t)n;
    bool good = play(r, r->large, r->large_len, why) > 0;
    free(r->large);
    r->large = NULL;
    return good ? (int64_t)n : -1;
}

/* Does a block begin here that no piece has room for? False, with `why`: there is no memory for it. */
static bool look_ahead(struct reader *r, const uint8_t *bytes, size_t len, char why[LOAD_WHY_MAX])
{
    struct log_block block;
    if (len < sizeof block) return true;
    memcpy(&block, bytes, sizeof block);
    if (block.bytes <= LOAD_PIECE - sizeof block) return true;
    r->large = malloc(sizeof block + block.bytes);
    r->large_len = 0;
    r->large_bytes = sizeof block + block.bytes;
    if (!r->large)
        snprintf(why, LOAD_WHY_MAX, "out of memory for a block of %llu bytes",
                 (unsigned long long)block.bytes);
    return r->large != NULL;
}

/* A standalone server keeps the record of a member's files as its own. A member drops that of a standalone
 * server, whose loads are not its cluster's. */
static bool adopt_load_records(const struct reader *r, char reason[LOG_REASON_MAX])
{
    struct node *node = shard_node(r->shard);
    if (!r->replay.libraries) return true;
    if (node->crdt && !r->replay.journal) {
        snprintf(reason, LOG_REASON_MAX,
                 LOAD_INCOMPLETE ". End it on the standalone server, before that becomes a member");
        return !load_record_is_open(&r->replay.load);
    }
    /* A replica could not end the load, and a full sync would falsify the offset in its record. */
    if (shard_config(r->shard)->master_host[0] && load_record_is_open(log_replay_load(&r->replay))) {
        snprintf(reason, LOG_REASON_MAX, LOAD_INCOMPLETE ". Start without `replicaof`, and end it first");
        return false;
    }
    node->load.own = node->crdt ? r->replay.load : *log_replay_load(&r->replay);
    if (node->crdt) node->load.home = r->replay.home.load;
    load_state_publish(r->shard);
    return true;
}

/* A server that is alone must not pass a member's share off as all the data. An export marks its file. */
static bool check_share(const struct reader *r, char reason[LOG_REASON_MAX])
{
    const struct config *config = shard_config(r->shard);
    struct log_found *found = shard_node(r->shard)->found;
    if (!r->replay.libraries) return true;
    found->is_share &= atomic_load(&shard_node(r->shard)->loading.has_dots);
    snprintf(reason, LOG_REASON_MAX,
             "it is only one member's share of a cluster's keys. Start the node as that member, or to serve "
             "just these keys, once with `--repair yes`");
    return !found->is_share || config->repair || config->export_file.len;
}

static bool take(void *reader, const struct load_input *input, size_t *taken, char why[LOAD_WHY_MAX])
{
    struct reader *r = reader;
    /* During a restore, shard 0 may be filling in `found`. */
    if (!atomic_load(&shard_node(r->shard)->loading.is_held))
        r->replay.home.end = shard_node(r->shard)->found->home_end;
    if (input->file != r->file && input->file < 2)
        r->replay.number = 0; /* an image's blocks have numbers of their own */
    r->file = input->file;
    for (size_t left; (left = input->len - *taken) > 0;) {
        const uint8_t *bytes = input->bytes + *taken;
        int64_t n = r->large ? gather(r, bytes, left, why) : play(r, bytes, left, why);
        if (n < 0 || (n == 0 && !look_ahead(r, bytes, left, why))) return false;
        if (n == 0 && !r->large) return true; /* more is needed */
        *taken += (size_t)n;
    }
    if (!input->is_last) return true;
    char reason[LOG_REASON_MAX] = "unexpected end of file";
    const bool is_whole = !r->large && (input->file > 0 || r->replay.has_image);
    /* At the end of each file, so that an error names the right one. */
    if (is_whole && log_replay_flush(&r->replay, reason) &&
        (!input->is_last_file ||
         (log_replay_finish(&r->replay, reason) && adopt_load_records(r, reason) && check_share(r, reason))))
        return true;
    snprintf(why, LOAD_WHY_MAX, "%.500s", reason);
    return false;
}

static bool skip(void *reader, unsigned partition, char why[LOAD_WHY_MAX])
{
    struct reader *r = reader;
    char reason[LOG_REASON_MAX];
    if (log_replay_skip(&r->replay, partition, reason)) return true;
    snprintf(why, LOAD_WHY_MAX, "%.500s", reason);
    return false;
}

static void end(void *reader)
{
    struct reader *r = reader;
    struct node *node = shard_node(r->shard);
    /* If the node stops during a restore, shard 0 may be filling in `found`. */
    const uint64_t epoch = atomic_load(&node->loading.is_held) ? 0 : node->found->place.epoch;
    log_replay_end(&r->replay);
    /* What a node deleted while it was alone must not be deleted in the cluster that it joins. */
    const bool joins = node->crdt && !r->replay.journal && !r->has_older_libraries;
    if (r->replay.libraries) script_sources_trim(r->replay.libraries, joins ? 0 : SOURCE_TOMBSTONES_MAX);
    if (r->replay.libraries && joins) r->replay.libraries->trimmed_stamp = 0;
    for (unsigned p = r->replay.first; p < r->replay.end; p++) {
        if (bitmap_has(&r->replay.skipped, p)) continue;
        node->partitions[p]->epoch = epoch;
        if (node->saves) node->saves->journals[p].wal.sequence = r->replay.units.applied[p];
    }
    atomic_fetch_add(&node->loading.keys, log_replay_count_keys(&r->replay));
    if (shard_index(r->shard) == 0) node->found->looks_like_wal = log_replay_looks_like_wal(&r->replay);
    log_replay_free(&r->replay);
    free(r->large);
    free(r);
}

static const char *advise(size_t file)
{
    return file == 0 ? ". A damaged snapshot cannot be repaired: restore " LOG_RESTORE_ADVICE
                     : ". If the WAL is damaged, restore a backup, or start with `--repair yes` to discard "
                       "it from there on";
}

/* The rest of a restore stays on the disk until the download has ended, if the keys would leave no memory for
 * that. So does a copy of the home keys: only the end of the WAL tells whether it is whole. */
static bool needs_all_files(const void *reader)
{
    const struct reader *r = reader;
    const uint64_t maxmemory = shard_config(r->shard)->maxmemory_bytes;
    const int64_t needed = atomic_load(&shard_node(r->shard)->budget.used_bytes) + RESTORE_BYTES;
    return (maxmemory && (uint64_t)needed > maxmemory + maxmemory / 8) ||
           home_replay_keeps_records(&r->replay.home);
}

const struct load_format load_log = {"snapshot and WAL", begin, take, end, advise, needs_all_files, skip};
