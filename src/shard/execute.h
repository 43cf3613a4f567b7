/* For services that run commands or change data outside a client's request: the replay of a primary's stream
 * or of an append-only file, and changes from other nodes. All on the shard's thread. Locks: take.h. */
#ifndef WEFT_SHARD_EXECUTE_H
#define WEFT_SHARD_EXECUTE_H

#include "session/session.h"
#include "session/waiter.h"
#include "shard/shard.h"

/* A parsed command of the current batch. */
struct request {
    struct session *session;
    const struct command *command, *container;
    struct key key;
    uint32_t args_at, argc;
    uint32_t start; /* in the session's input, which is below 4 GiB in one iteration */
    uint16_t partition;
    bool staged;   /* `key` and `partition` are computed */
    bool sampled;  /* it is traced */
    bool is_plain; /* it is staged, that is its only key, and nothing in the command itself can refuse it */
};

/* ---- commands ---- */

struct command_context *shard_context(struct shard *shard) __attribute__((pure));
/* Fills shard_context() for a command of this session. */
void dispatch_context(struct shard *shard, struct session *session, const struct command *command,
                      const struct slice *argv, int argc);
/* Adds the partitions that a command needs to `out`. */
void dispatch_partitions(const struct shard *shard, const struct session *session,
                         const struct command *command, const struct slice *argv, int argc,
                         struct bitmap256 *out);
/* Runs shard_context() with statistics and MONITOR, like a client's command. Its partitions are locked. */
void dispatch_replay(struct shard *shard, const struct session *session);
/* True: writes have to wait now (CLIENT PAUSE, backpressure.h), and the session is put to wait. */
bool dispatch_delay_write(struct shard *shard, struct session *session);
struct session *dispatch_current_session(const struct shard *shard); /* NULL between commands */
/* Are all keys of this command in ctx->served? `ctx` need not be ready to run. */
bool dispatch_is_served(const struct shard *shard, const struct command *command, const struct slice *argv,
                        int argc);
/* For service.forward: answers the command with an error. An EXEC ends its transaction and its watches. */
void dispatch_reject(struct shard *shard, struct session *session, const struct command *command,
                     const char *error);
/* For service.forward: the error with which this node would refuse its part of the command, or NULL. */
const char *dispatch_admission_error(struct shard *shard, const struct command *command);
/* Adds a read of one key to the statistics, when a service has answered it from a copy. */
void dispatch_count_read(struct shard *shard, const struct command *command, bool has_found_key);
/* Waiting sessions are linked, the newest first; each knows who points to it, so that leaving costs
 * nothing. */
void shard_wait_in(struct session **list, struct session *session, enum session_block why);
void shard_wake_list(struct shard *shard, struct session **list);   /* puts a whole list into ready */
void shard_set_ready(struct shard *shard, struct session *session); /* it has input */
/* Takes a session out of the list that it waits in, if any. */
void shard_wait_end(struct session *session);
void shard_wake(struct shard *shard, struct session *session); /* one that is in no list any more */
/* Runs a command that asks all shards, for a session without a client. Call it again with the same arguments
 * until it returns true: the reply is then in session->out. */
bool scatter_run_unattended(struct shard *shard, struct session *session, const struct slice *argv, int argc);
void shard_want_output(struct shard *shard, struct session *session); /* send it in this iteration */

void meter_refresh_time(struct shard *shard); /* before a command: rereads the clock if it is stale */
void meter_round_end(struct shard *shard);    /* after a batch of commands */

/* ---- blocked clients ---- */

/* Adds the partitions that serving the clients blocked under this lock may need. */
void wait_add_targets(const struct partition *locked, struct bitmap256 *wanted);
/* take_several() for a write. Adds the partitions that serving blocked clients may need to *wanted. */
bool wait_take(struct shard *shard, struct session *session, struct bitmap256 *wanted);
/* Ends an operation that has set env.has_effects, while `held` are still locked: serves the clients that wait
 * for its keys. True: its own last command blocks. */
bool wait_unit_ends(struct shard *shard, const struct bitmap256 *held);
/* Answers a client that waits for something other than keys. `text` is RESP. */
void wait_answer_now(struct shard *shard, struct waiter *waiter, const char *text);
/* A blocked command stops waiting and is dispatched anew, unless it is served first. */
void wait_restart(struct shard *shard, struct session *session);
/* After relay_calls.offer: the offer has lapsed, is accepted, or with OFFER_NONE is accepted no more. It
 * takes effect before the session is blocked again. */
void wait_set_offer(struct shard *shard, struct session *session, enum offer_state state);

/* ---- WAIT and WAITAOF (copies.c) ---- */

/* Replies at once if there are enough copies or the client cannot block, and otherwise makes it wait.
 * `is_uncommitted`: its transaction or script has changes, of which there can be no copy yet. */
void copies_wait(struct command_context *ctx, struct command_wait *wants, bool is_uncommitted);
bool copies_answer_if_enough(struct shard *shard, struct session *session); /* one that waits so */
/* The copies that there are now, however few. */
void copies_reply(struct shard *shard, const struct session *session, const struct command_wait *wants,
                  struct reply *reply);

/* ---- scripts that run on another node; the shard holds no partition ---- */

enum eval_lookup { EVAL_KNOWN, EVAL_UNKNOWN, EVAL_LOCKED /* the cache is in use: try again later */ };
enum eval_lookup eval_copy_text(struct shard *shard, struct slice name, struct buffer *out); /* appends */
/* Caches a script as EVAL does. EVAL_UNKNOWN: it does not compile, or there is no memory. */
enum eval_lookup eval_remember(struct shard *shard, struct slice text);

/* ---- pub/sub ---- */

/* Queues a message for this node's subscribers. The channel's partition is locked, or any partition for a
 * keyspace event. Returns their number, or -1 without memory. */
int64_t pubsub_publish(struct shard *shard, enum topic_kind kind, struct slice channel, struct slice message);
/* A message could not be published: closes the subscribers that may have missed it. */
void pubsub_lose(struct shard *shard);

/* ---- memory ---- */

void memory_add_buffers(struct shard *shard, int64_t bytes); /* counts them, or fewer, against maxmemory */
/* Data has changed without a command, so there may be something to evict. Before unlocking. */
void memory_note_arrival(struct shard *shard);
void memory_account(struct shard *shard,
                    struct partition *partition); /* after a change, with its lock held */

#endif
