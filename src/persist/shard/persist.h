/* persist: what shards do for the log and its images (persist/wal/log.h).
 *
 * A *unit* is all that is changed while partitions are held, whoever asked for it: a command, what clients
 * that waited get from it, an EXEC, a script with all its pauses. Its records go to the shard's lane as
 * they are made, and end with an epoch just before the first of its partitions is given back
 * (shard/sink.h). An EXEC that lets others run while it asks them keeps its part for
 * itself meanwhile.
 *
 * A cluster member writes its replicated state instead of these records (crdt/journal/journal.h).
 *
 * Replies: while log->gates is on, what shows a partition's data waits until that partition's last epoch is
 * durable: reads as well, or a client could tell of something that a crash takes back. Otherwise the replies
 * to writes wait until the WAL has been written (log_flush()).
 *
 * Images: each shard writes out the partitions that it keeps house for, some at a time between its clients'
 * turns; what changes there meanwhile, whoever holds it, is told to the image. */
#ifndef WEFT_PERSIST_SHARD_PERSIST_H
#define WEFT_PERSIST_SHARD_PERSIST_H

#include "persist/wal/recover.h"
#include "shard/service.h"

extern const struct service persist_service;

struct archive_standing;
/* Tells the archive the state of the node's cluster. */
typedef struct archive_standing persist_standing(void *node);

/* Start-up, before there are shards: looks what the folder has, and makes node->log. False: `reason`. */
bool persist_open(struct node *node, const struct config *config, struct io *io, persist_standing *standing,
                  char reason[LOG_REASON_MAX]);
struct merge_options persist_merge_options(const struct node *node); /* persist/archive/merge.h */
/* The archive has restored the folder: looks again. The log does not run yet. False: `reason`. */
bool persist_find_restored(struct node *node, const struct config *config, char reason[LOG_REASON_MAX]);
void persist_stop(struct node *node);  /* the shards have ended: what they have changed becomes durable */
void persist_close(struct node *node); /* no actor runs any more */
/* Is every change logged? An archive is made of the log, so it has one written, which promises nothing. */
static inline bool persist_logs(const struct config *config)
{
    return config->appendonly || config->archive_url.len;
}
static inline bool persist_is_on(const struct config *config)
{
    return config->save_count > 0 || persist_logs(config);
}
/* After a CONFIG SET, by every shard; `moves`, by one of them: `dir` is another one. Returns the snapshot
 * that brings the data there, or with which a WAL begins (HOLD_NEEDED_SNAPSHOT); or 0. */
uint32_t persist_configure(struct node *node, const struct config *config, bool moves);
/* Before a CONFIG SET takes effect: can the data be kept in next->dir? False: `reason`. */
bool persist_prepare_move(struct shard *shard, const struct config *next, char reason[CONFIG_ERROR_MAX]);
/* Each shard, when it has read all files. A node alone cannot continue a cluster member's WAL, so it ends
 * that run first, as does a node that has evicted keys meanwhile; writes then wait for the first snapshot of
 * the next. A member cannot continue a run without dots: persist_release(). False: ask again soon. */
bool persist_may_end_load(struct shard *shard);
/* Once for each shard, when its share is loaded and before the node serves: persist_set_aside.c. */
void persist_loaded(struct shard *shard);
/* Before the WAL or the archive starts: keeps segments without a snapshot from being deleted, and warns. */
void persist_set_aside_orphans(struct node *node);

void persist_look(struct shard *shard); /* at the start of each iteration, and when settings have changed */
bool persist_follows(const struct shard *shard); /* do its changes go to the WAL? */
/* log_rest(), for a full sync. When that ends, call this before clients may write again. */
void persist_rest(struct shard *shard, bool rests);
/* On shard 0 of a member whose data has no dots, the WAL rests from the end of loading until this call.
 * Otherwise it does nothing. */
void persist_release(struct shard *shard);

/* ---- persist_commands.c ---- */
/* Any shard: the node shall stop, after a snapshot if `flags` (enum config_shutdown) or the settings call for
 * one. If that fails the node stays, unless the stop is forced. */
void persist_ask_stop(struct shard *shard, int flags);
bool persist_take_back_stop(struct node *node); /* false: too late, or nobody has asked */
void persist_look_at_stop(struct shard *shard); /* shard 0, while node->last_image */
/* FLUSHALL: with `save` rules and no WAL it is answered after a snapshot, as in Redis. */
void persist_save_before_reply(struct command_context *ctx);
/* After FLUSHALL: could a restart find anything? */
bool persist_has_files(const struct node *node);
/* SHUTDOWN, after persist_ask_stop(): its client gets an error if the node stays, and else no reply. */
void persist_await_stop(struct command_context *ctx);
void persist_cron(struct shard *shard);          /* `save` rules */
void persist_count_changes(struct shard *shard); /* tells what it has changed up to now */
/* For INFO. */
struct persist_report {
    uint64_t saved_changes, images, image_bytes, log_bytes, buffered_bytes, late;
    int64_t took_s, runs_s; /* the last image, the one under way; -1: none */
    bool has_log, runs, waits, failed, error, backup_failed;
};
void persist_report(const struct node *node, struct persist_report *out);
int64_t persist_buffered_bytes(const struct node *node); /* that wait for the WAL */
int64_t persist_saved_s(const struct node *node);        /* wall clock: the last image, or the start */
uint64_t persist_await(struct shard *shard); /* all that is done now becomes durable soon: up to this epoch */
uint64_t persist_last_epoch(const struct shard *shard); /* of the last change that this shard has logged */
bool persist_is_durable(const struct shard *shard, uint64_t epoch); /* never without `appendonly yes` */
void persist_wake_after_sync(struct shard *shard); /* the next one. Call it before persist_is_durable() */
bool persist_is_behind(const struct shard *shard); /* writes wait for the WAL to catch up */
/* The running operation has filled half of the WAL's share of maxmemory. False without maxmemory. */
bool persist_is_operation_large(const struct shard *shard);
/* Where scratch files go (io/scratch.h). False: the node has no directory. */
bool persist_scratch_directory(const struct shard *shard, char path[LOG_PATH_MAX]);

/* For the simulator: the partitions that the running operation has changed and not committed yet. */
struct bitmap256 persist_uncommitted(const struct shard *shard);

/* For a service that encodes changes itself. It holds the partition, and has not committed the operation. */
void persist_write_dotted(struct shard *shard, uint16_t partition, enum dotted_op op, struct slice payload);
/* Shard 0, with partition 0 locked: gives it the next revision, and makes it node->load.own. */
void persist_write_load(struct shard *shard, struct load_record *record);
void persist_follow_images(struct shard *shard); /* a snapshot under way may have got more of the home keys */

#define PERSIST_NO_STOP "ERR Errors trying to SHUTDOWN. Check logs."
#define PERSIST_NO_LOG  "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."

#endif
