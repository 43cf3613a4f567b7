/* How oracles and applications take part in a run. The host reports what happens to every checker that applies
 * to the plan, in the order of checkers.def. All hooks but `applies` may be NULL.
 *
 * The `on_` hooks only observe, or queue commands: they may run on a node's stack. The others may let time
 * pass with run_wait(). */
#ifndef WEFT_SIM_ORACLE_CHECKER_H
#define WEFT_SIM_ORACLE_CHECKER_H

#include <stddef.h>

#include "base/slice.h"

struct command_context;
struct node_host;
struct plan;
struct process;
struct record;
struct run;
struct session;
struct shard;

enum process_event {
    PROCESS_CREATED,    /* its node exists, and has loaded nothing */
    PROCESS_WAL_STARTS, /* with an archive, this comes after PROCESS_STARTED */
    PROCESS_STARTED,
    PROCESS_CRASHES, /* its node can still be read. Also after a start that has failed */
    PROCESS_STOPS,   /* the same, once all its threads have ended */
    PROCESS_ENDED,   /* after either */
    PROCESS_WIPED,   /* it is down, and its disk is empty now */
};

/* A handler has run, and still holds its partitions. */
struct executed {
    const struct shard *shard;
    const struct session *session;
    const struct command_context *ctx;
    size_t reply_start;
    /* From `ctx`, for files that use the model and so cannot include the server's headers. */
    const struct slice *argv;
    int argc, db, resp;
    bool is_nested; /* in a transaction or a script */
    int64_t now_ms;
    struct slice reply;
};

/* A key or a hash field has expired, or a key was evicted. */
struct removal {
    int db;
    struct slice key;
    const struct slice *field; /* or NULL */
    bool is_eviction;
    bool was_hidden; /* it had expired, and has only been freed early */
    int64_t now_ms;
};

struct checker {
    bool (*applies)(const struct plan *plan);
    size_t state_bytes; /* of its zeroed entry in `run->states` */

    void (*on_launch)(struct process *process, struct node_host *host); /* may add hooks that only it uses */
    void (*on_process)(struct process *process, enum process_event event);
    void (*on_log)(struct process *process, const char *line);
    void (*on_command)(struct process *process, const struct executed *executed);
    void (*on_record)(struct process *process, const struct record *record);
    void (*on_removal)(struct process *process, const struct removal *removal);
    /* A member has evicted a key, has dropped it as it arrived, or may lack evicted changes to it. */
    void (*on_eviction)(struct process *process, unsigned partition, int db, struct slice key);
    bool (*before_step)(struct process *process, int shard); /* false: it gets no CPU now */
    void (*on_step)(struct process *process,
                    int actor);       /* a thread has ended an iteration, or was preempted */
    void (*on_tick)(struct run *run); /* at least every 20 ms, in runs with a script */

    void (*set_up)(struct run *run);  /* the nodes serve, and no fault has happened */
    void (*recover)(struct run *run); /* a round's faults have ended: waits for the nodes */
    void (*at_rest)(struct run *run); /* all have recovered, and the clients are idle */
};

enum checker_id {
#define X(id, name) CHECKER_##id,
#include "sim/oracle/checkers.def"
#undef X
    CHECKERS
};

#define X(id, name) extern const struct checker name##_checker;
#include "sim/oracle/checkers.def"
#undef X

void checkers_begin(struct run *run);
void checkers_end(struct run *run);

#define CHECKERS_CALL(run, hook, ...)                                                                        \
    do {                                                                                                     \
        for (const struct checker *const *each = (run)->checkers; *each; each++)                             \
            if ((*each)->hook) (*each)->hook(__VA_ARGS__);                                                   \
    } while (0)

#endif
