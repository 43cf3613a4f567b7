/* See reload.h. */
#include "persist/shard/reload.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/buffer.h"
#include "persist/shard/load.h"
#include "persist/shard/persist.h"
#include "shard/load_state.h"
#include "store/mutate/mutate.h"
#include "store/rdb/rdb_entry.h"

#define SYNC_POLL_US 1000
#define SYNC_WAIT_US 60000000

struct reload {
    struct partition memory[PARTITION_COUNT];
    struct partition *loaded[PARTITION_COUNT]; /* those of `memory` that have been initialized */
    struct store_env env;
    struct log_replay replay;
    struct command_context *ctx;
    char *reason;
};

static bool fail(char *reason, const char *text)
{
    snprintf(reason, LOG_REASON_MAX, "%s", text);
    return false;
}

/* ---- reading the files ---- */

/* The WAL thread needs nothing from a shard for this, so the shard may block. */
static bool sync_wal(struct shard *shard, struct log *log, char *reason)
{
    const struct bitmap256 uncommitted = persist_uncommitted(shard);
    if (!bitmap_is_empty(&uncommitted))
        return fail(reason, "the writes of this transaction or script are not in the WAL yet");
    if (!atomic_load(&log->has_base)) return fail(reason, "the WAL has no snapshot yet");
    uint64_t epoch = log_await(log);
    log_wake(log);
    for (int64_t waited_us = 0; atomic_load(&log->durable) < epoch; waited_us += SYNC_POLL_US) {
        if (atomic_load(&log->error) || waited_us > SYNC_WAIT_US) return fail(reason, "cannot sync the WAL");
        io_stall(shard_io(shard), SYNC_POLL_US);
    }
    return true;
}

static bool replay_file(struct reload *r, const struct log_found_file *file)
{
    size_t len;
    int error;
    char *bytes = io_file_load(shard_io(r->ctx->shard), file->path, SIZE_MAX / 2, &len, &error);
    if (!bytes) {
        snprintf(r->reason, LOG_REASON_MAX, "%.900s: %s", file->path, strerror(-error));
        return false;
    }
    size_t at = 0, end = file->bytes ? file->bytes : len;
    int64_t taken = 1;
    while (at < end && taken > 0) {
        taken = log_replay(&r->replay, (const uint8_t *)bytes + at, len - at, r->reason);
        if (taken > 0) at += (size_t)taken;
    }
    free(bytes);
    if (taken == 0) snprintf(r->reason, LOG_REASON_MAX, "%.900s: unexpected end of file", file->path);
    return taken > 0;
}

static bool replay_files(struct reload *r, struct log *log)
{
    struct log_view view;
    log_view(log, &view);
    if (!view.number) return fail(r->reason, "this process has written no snapshot or WAL");
    const struct log_place place = {.image = view.image, .segment = view.segment, .bytes = view.bytes};
    const struct config_text dir = r->ctx->config->dir;
    char folder[LOG_PATH_MAX / 2];
    snprintf(folder, sizeof folder, "%.*s%s" LOG_FOLDER, (int)dir.len, dir.ptr, dir.len ? "/" : "");
    struct log_found found;
    bool good = log_find_place(shard_io(r->ctx->shard), folder, &place, &found, r->reason);
    for (size_t i = 0; good && i < found.count; i++) {
        good = replay_file(r, &found.files[i]);
        if (i > 0 || !good) continue;
        good = r->replay.has_image || fail(r->reason, "the snapshot is incomplete");
        r->replay.number = 0; /* the WAL numbers its blocks anew */
    }
    log_found_free(&found);
    return good;
}

static bool create_partitions(struct reload *r, const struct node *node)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        const struct partition *own = node->partitions[p];
        if (!partition_init(&r->memory[p], (uint16_t)p, own->databases, node->memory, own->limit_bytes))
            return fail(r->reason, "out of memory");
        r->loaded[p] = &r->memory[p];
        partition_hold(r->loaded[p], &r->env);
    }
    return true;
}

/* ---- replacing the keys ---- */

static void note_name(void *context, struct entry *entry)
{
    buffer_append(context, &entry->key.name.len, sizeof entry->key.name.len);
    buffer_append(context, entry->key.name.ptr, entry->key.name.len);
}

static bool copy_key(struct partition *from, struct partition *to, const struct key *key)
{
    struct entry source, target;
    size_t len;
    if (!entry_find(&source, from, key)) return true;
    char *payload = rdb_object_dump(&source, &len);
    if (!payload) return false;
    entry_find(&target, to, key);
    int result = rdb_object_restore_exact(&target, (struct slice){payload, len}, item_deadline(source.item));
    free(payload);
    return result == RDB_OK;
}

static bool delete_if_missing(struct partition *from, struct partition *to, const struct key *key)
{
    struct entry entry;
    return entry_find(&entry, from, key) || !entry_find(&entry, to, key) ||
           mutate_key_delete(&entry, RECORD_DELETED) == VALUE_OK;
}

typedef bool key_step(struct partition *from, struct partition *to, const struct key *key);

/* Runs `step` for the keys that `listed` has now. False: out of memory. */
static bool for_each_key(struct partition *listed, uint8_t db, key_step *step, struct partition *from,
                         struct partition *to)
{
    struct buffer names = {0};
    uint64_t cursor = 0;
    do cursor = partition_scan(listed, db, cursor, note_name, &names);
    while (cursor);
    bool good = !names.failed;
    for (const char *at = names.begin; good && at != names.at;) {
        struct key key = {.db = db};
        memcpy(&key.name.len, at, sizeof key.name.len);
        key.name.ptr = at + sizeof key.name.len;
        key.hash = key_hash(listed->env, key.name);
        at = key.name.ptr + key.name.len;
        good = step(from, to, &key);
    }
    buffer_free(&names);
    return good;
}

static bool replace_keys(struct reload *r)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct partition *from = r->loaded[p], *to = r->ctx->partitions[p];
        for (unsigned db = 0; db < to->databases; db++)
            if (!for_each_key(to, (uint8_t)db, delete_if_missing, from, to) ||
                !for_each_key(from, (uint8_t)db, copy_key, from, to))
                return fail(r->reason, "out of memory; only some keys have been reloaded");
    }
    return true;
}

bool reload_from_files(struct command_context *ctx, char reason[LOG_REASON_MAX])
{
    const struct node *node = shard_node(ctx->shard);
    if (!node->log) return fail(reason, "this node has no data directory");
    if (load_is_under_way(node)) return fail(reason, "the node is still loading its data");
    if (load_state_access(node) != LOAD_ACCESS_ALL) return fail(reason, LOAD_INCOMPLETE);
    if (persist_logs(ctx->config) && !sync_wal(ctx->shard, node->log, reason)) return false;
    struct reload *r = aligned_alloc(alignof(struct reload), sizeof *r);
    if (!r) return fail(reason, "out of memory");
    memset(r, 0, sizeof *r);
    r->ctx = ctx;
    r->reason = reason;
    r->env = (struct store_env){.config = ctx->config,
                                .prng = shard_prng(ctx->shard),
                                .hash_seed = node->hash_seed,
                                .now_ms = ctx->now_ms,
                                .next_expiry_ms = INT64_MAX};
    r->replay.partitions = r->loaded;
    r->replay.memory = node->memory;
    r->replay.end = PARTITION_COUNT;
    r->replay.home.is_skipped = node->cluster != NULL; /* a member's own change only by the home log */
    bool good = create_partitions(r, node) && replay_files(r, node->log) &&
                log_replay_finish(&r->replay, reason) && replace_keys(r);
    log_replay_free(&r->replay);
    for (unsigned p = 0; p < PARTITION_COUNT && r->loaded[p]; p++) partition_destroy(r->loaded[p]);
    free(r);
    return good;
}
