/* shard: the actor that serves sessions and keeps house for its share of the partitions. One thread, one
 * io, one event loop.
 *
 * A turn: take completions -> parse (up to batch-commands ahead) -> look-ups in stages -> execute ->
 * messages of other actors -> replies -> bounded slices of expiry and eviction -> publish mailboxes once ->
 * sleep. Who has been served hears of it when the turn ends, so after a long one the next takes in less.
 * A spin (spin-us) is nothing but turns without a sleep between them.
 *
 * What leaves the actor: messages (base/ring.h) and nothing else. `node` is read-only after start, except
 * the mailbox rings in it, which are single-producer/single-consumer.
 *
 * shard_turn() never blocks by itself but in io_wait(); a thread loops over it (shard_run), the simulator
 * calls it.
 */
#ifndef WEFT_SHARD_SHARD_H
#define WEFT_SHARD_SHARD_H

#include "command/command.h"
#include "io/io.h"
#include "shard/node.h"

#define BATCH_MAX            256            /* batch-commands at most */
#define REPLY_FREE_BYTES     (16 * 1024)    /* of a client's output: they count for no limit, as in Redis */
#define REPLY_POOL_BYTES_MAX (2u << 20)     /* of free reply buffers that a shard keeps */
#define MEMORY_UNCOUNTED_MAX INT64_C(65536) /* bytes that a shard may not have added to the budget yet */

/* Malloc'ed; the config is copied. NULL: no memory. */
struct shard *shard_create(struct node *node, uint16_t index, struct io *io, const struct config *config);
void shard_destroy(struct shard *shard);
/* One turn: waits for something to do, not longer than `max_wait_us`. False when the actor has stopped for
 * good. */
bool shard_turn(struct shard *shard, int64_t max_wait_us);
/* Its two halves, for a simulator, in which other actors have their turns between them. The first announces
 * that the shard sleeps, unless it has mail, and returns until when (in the past: not at all). */
int64_t shard_lie_down(struct shard *shard, int64_t max_wait_us);
bool shard_get_up(struct shard *shard, int64_t until_us);
void shard_run(void *shard); /* a thread's main: turns until stopped */

/* ---- for start-up, on shard 0's thread before the first turn ---- */
int shard_listen(struct shard *shard, char *error,
                 size_t error_len); /* by its config; 0, or -1 with a sentence */

/* The users that the configuration names, before shard_listen(); 0, or -1 with a sentence. */
int shard_read_users(struct shard *shard, char *error, size_t error_len);

/* ---- struct shard is private: these are its parts that others may use, on its thread ---- */
#define SHARD_GETTER __attribute__((pure))
struct node *shard_node(const struct shard *shard) SHARD_GETTER;
struct io *shard_io(const struct shard *shard) SHARD_GETTER;
uint16_t shard_index(const struct shard *shard) SHARD_GETTER;
const struct config *shard_config(const struct shard *shard) SHARD_GETTER;
struct store_env *shard_env(const struct shard *shard) SHARD_GETTER;
struct shard *shard_of_env(struct store_env *env) SHARD_GETTER;
struct prng *shard_prng(const struct shard *shard) SHARD_GETTER;
struct session *shard_sessions(const struct shard *shard) SHARD_GETTER;   /* linked by all_next */
int64_t shard_now_us(const struct shard *shard) SHARD_GETTER;             /* the wall clock of commands */
int64_t shard_monotonic_us(const struct shard *shard) SHARD_GETTER;       /* read together with it */
int64_t shard_iteration_start_us(const struct shard *shard) SHARD_GETTER; /* monotonic */
/* Was it held up for more than a second? What peers have sent meanwhile may still be unread. */
bool shard_has_stalled(const struct shard *shard) SHARD_GETTER;
uint16_t shard_count_serving(const struct shard *shard) SHARD_GETTER; /* shards that take clients */
uint16_t shard_count_running(const struct shard *shard) SHARD_GETTER; /* ... plus those that are ending */
/* The partitions whose background work it does: from *first up to *end, exclusive. */
void shard_share(const struct shard *shard, unsigned *first, unsigned *end);

/* ---- for handlers of routes "session" and "scatter" ---- */
struct latency_series *shard_latency(struct shard *shard); /* LATENCY_EVENTS of them */

/* Asks every shard (this one included) to run `run`; the parts come back in shard order. The handler of a
 * scatter command is called twice: first with no parts (it returns a scatter_request), then with them. */
struct scatter_part {
    struct reply bytes; /* whatever `run` wrote */
    int64_t numbers[8];
    /* A long answer is made in steps of a few microseconds, over several turns: `run` is called again if it
     * has set `goes_on`. The rest is for it to keep its place. */
    bool goes_on;
    uint32_t step;               /* calls so far */
    const struct session *at;    /* in shard->sessions: at first the first; passes over one that leaves */
    const struct session **kept; /* `run`'s own array, in which one that leaves becomes NULL */
    size_t kept_count;
    struct scatter *next; /* of shard->answering */
};
typedef void scatter_run(struct shard *shard, void *argument, struct scatter_part *part);
/* Makes a whole reply of the parts, on any thread; sets `out->failed` if there is no memory. */
typedef void scatter_conclude(const struct node *node, int64_t now_monotonic_us, const void *argument,
                              const struct scatter_part *parts, uint16_t count, struct reply *out);

/* In a scatter handler: the parts, `*count` of them, when all shards have answered; NULL the first time, and
 * then the handler must have called scatter_ask() and return without a reply. `argument` is NULL or comes
 * from scatter_argument(), and is freed afterwards; shards read it only. */
const struct scatter_part *scatter_parts(struct command_context *ctx, uint16_t *count);
void *scatter_argument(struct command_context *ctx,
                       size_t size);                             /* NULL: no memory, and the client is told */
const void *scatter_question(const struct command_context *ctx); /* with the parts: that argument */
/* False: no memory, and the client is told. */
bool scatter_ask(struct command_context *ctx, scatter_run *run, void *argument);
/* The same with a copy of `question`, which points to nothing of the command. */
bool scatter_ask_copy(struct command_context *ctx, scatter_run *run, const void *question, size_t size);
/* The others are asked when shard 0 has answered: what it publishes counts everywhere before the reply. */
bool scatter_ask_leader_first(struct command_context *ctx, scatter_run *run, void *argument);
/* After one of these has succeeded: frees what the argument refers to, just before the argument is freed. */
void scatter_set_release(struct command_context *ctx, void (*release)(void *argument));
/* The same: the question changes users, and its client is answered before the change applies to it. */
void scatter_set_changes_users(struct command_context *ctx);
/* For a reply that is much work: the telemetry actor, which has to be there, makes it. With `run` NULL no
 * shard is asked. When the handler is called again, scatter_reply() is all that it does. A long reply is
 * sent in small pieces. */
void scatter_ask_and_conclude(struct command_context *ctx, scatter_run *run, scatter_conclude *conclude,
                              void *argument);
bool scatter_reply(struct command_context *ctx); /* false: no conclusion has been asked for */
void scatter_conclude_all(struct node *node);    /* the telemetry actor, in each turn */

#endif
