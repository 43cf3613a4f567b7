/* persist: what shards do for the log and its images (persist/wal/log.h).
 *
 * A *unit* is all that is changed while partitions are held, whoever asked for it: a command, what clients
 * that waited get from it, an EXEC, a script with all its pauses. Its records go to the shard's lane as
 * they are made, and end with an epoch just before the first of its partitions is given back
 * (persist_unit_ends, called by take.h). An EXEC that lets others run while it asks them keeps its part for
 * itself meanwhile.
 *
 * Replies: while log->gates is on, what shows a partition's data waits until that partition's last epoch is
 * durable: reads as well, or a client could tell of something that a crash takes back.
 *
 * Images: each shard writes out the partitions that it keeps house for, some at a time between its clients'
 * turns; what changes there meanwhile, whoever holds it, is told to the image. */
#ifndef WEFT_PERSIST_SHARD_PERSIST_H
#define WEFT_PERSIST_SHARD_PERSIST_H

#include "persist/wal/recover.h"
#include "shard/internal.h"

/* Start-up, before there are shards: looks what the folder has, and makes node->log. False: `reason`. */
bool persist_open(struct node *node, const struct config *config, struct io *io, char reason[LOG_REASON_MAX]);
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
 * that brings the data there (persist_await_snapshot), or 0. */
uint32_t persist_configure(struct node *node, const struct config *config, bool moves);
/* Before a CONFIG SET takes effect: can the data be kept in next->dir? False: `reason`. */
bool persist_prepare_move(struct shard *shard, const struct config *next, char reason[CONFIG_ERROR_MAX]);
/* Each shard, when it has loaded its share and before the node serves: persist_set_aside.c. */
void persist_loaded(struct shard *shard);

void persist_begin(struct shard *shard); /* before its first turn */
void persist_end(struct shard *shard);
void persist_choose_sink(struct shard *shard); /* somebody begins or ends to hear of its changes */
void persist_look(struct shard *shard);        /* at the beginning of each turn */
void persist_step(struct shard *shard);        /* keeps house: images */
void persist_wake(struct shard *shard);        /* at the end of each turn: the log, if it sleeps */
/* log_rest(), for a full sync. When that ends, call this before clients may write again. */
void persist_rest(struct shard *shard, bool rests);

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
int64_t persist_saved_s(const struct node *node); /* wall clock: the last image, or the start */
uint64_t persist_await(struct shard *shard); /* all that is done now becomes durable soon: up to this epoch */

/* The unit that runs stands still, and others have their turns: EXEC, a script. It goes on. */
void persist_suspend(struct shard *shard, struct session_unit *unit);
void persist_resume(struct shard *shard, struct session_unit *unit);
/* It never ends, as the node stops in the middle of it: nothing of it is to be found again. */
void persist_drop_unit(struct shard *shard);

#define PERSIST_NO_STOP "ERR Errors trying to SHUTDOWN. Check logs."
#define PERSIST_NO_LOG  "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled."

/* What a session is answered now shows data that others have changed: whatever they have, it is not newer. */
void persist_show_all(struct shard *shard, struct session *session);
/* While shard->gates: the session's output shows what is not durable yet, and has to wait for that. The
 * shard is told when it is. */
bool persist_holds_back(struct shard *shard, const struct session *session);
/* The session's output is held back until this snapshot has ended; its commands go on, so this works inside
 * EXEC and scripts too. `is_needed`: if the snapshot fails, the client is closed without its replies. */
void persist_await_snapshot(struct session *session, uint32_t snapshot, bool is_needed);
enum persist_output { PERSIST_OUTPUT_GOES, PERSIST_OUTPUT_WAITS, PERSIST_OUTPUT_IS_LOST };
/* While session->awaited_snapshot; if it waits, the shard is told when that changes. */
enum persist_output persist_check_snapshot(struct shard *shard, struct session *session);

#endif
