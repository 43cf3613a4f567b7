/* The client of all applications (sim/apps/): a connection on a node's machine. It pipelines commands, hands
 * whole replies to its owner, and follows MOVED between batches.
 *
 * The oracle `answer`: each command gets one valid reply, within 20 s once no fault slows things down. */
#ifndef WEFT_SIM_WORKLOAD_APP_H
#define WEFT_SIM_WORKLOAD_APP_H

#include "sim/host/caller.h"
#include "sim/plan/draw.h"
#include "sim/run/run.h"
#include "sim/workload/answer.h"

/* Keys have one of a few hash tags, so that only a few partitions have data. The ledger has the first ones to
 * itself, and the other applications share the rest. */
#define SHARED_TAGS 4
#define TAGS_MAX    (12 + SHARED_TAGS)

struct app;
/* `answer` NULL: the connection has closed, and what was pending gets no reply. */
typedef void app_handler(struct app *app, const struct answer *answer);

/* All zeros at first. Once it was opened, it must stay in place and not be overwritten. */
struct app {
    struct app *next;
    struct process *process;  /* that it is, or last was, connected to */
    struct process *redirect; /* named by the last MOVED, or NULL */
    struct caller *caller;    /* NULL: it is not connected */
    app_handler *hear;
    int pending;      /* commands without a reply */
    uint64_t last_op; /* for traces */
    int64_t sent_us;  /* the first of the batch */
    int64_t progress_us;
    bool may_wait; /* without a bound */
};

/* Begins a batch. False: it waits for replies, or the node does not serve. `hear` may be NULL. */
bool app_open(struct app *app, struct process *process, app_handler *hear);
void app_close(struct app *app);
void app_send(struct app *app, const struct slice *argv, int argc);
void app_say(struct app *app, const char *format, ...) __attribute__((format(printf, 2, 3))); /* caller.h */
/* For a command whose first argument is its only key. With the setting `scripts`, it may run in one. */
void app_call(struct app *app, const char *format, ...) __attribute__((format(printf, 2, 3)));
void app_await(struct app *app);

/* Runs one command through a node, and follows redirects. The reply is valid until the next call.
 * It retries after an error, and ends the run if that does not help. */
const struct answer *app_demand(struct process *process, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
const struct answer *app_try(struct process *process, const char *line); /* the same, but only once */
/* Is it MISCONF, from a node that may not have repeated a failed save yet? */
bool apps_await_save(const struct run *run, const struct answer *reply);

int apps_tag_count(const struct run *run);
const char *apps_tag(const struct run *run, int tag); /* three digits */
const char *apps_shared_tag(const struct run *run, int number);
unsigned apps_partition(const struct run *run, int tag);
struct process *apps_draw_node(struct run *run); /* one that serves, if there is any */
bool apps_are_idle(const struct run *run);

/* A key that has been evicted in this round. sim/apps/reset.c deletes it in the end, and takes it off the
 * list. */
struct evicted_key {
    char name[56];
    uint32_t len;
    int db;
    uint64_t nodes; /* the IDs of those that have evicted it */
    int64_t first_us;
};
struct buffer *apps_evicted_keys(const struct run *run);
struct evicted_key *apps_find_evicted(const struct run *run, int db, struct slice key); /* or NULL */
uint64_t apps_evictors(const struct run *run, struct slice key);                        /* of database 0 */
/* Have the nodes been out of contact since then, or shortly before? Only then may an eviction exempt a
 * key. */
bool apps_evicted_apart(const struct run *run, int64_t evicted_us);
bool apps_is_evicted_apart(const struct run *run, int db, struct slice key);

/* For the host. */
bool apps_turn(struct run *run); /* false: nothing has arrived */

#endif
