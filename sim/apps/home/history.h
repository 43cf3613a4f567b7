/* What clients have done to the home keys in one generation, and whether one Redis could have answered so.
 *
 * Every write has a unique ID, and most replies say where in their key's history they belong: an append gets
 * its position, and an increment its number. So the order is known, and no search is needed.
 *
 * An eviction starts its key's numbers again. The history keeps what was evicted, and counts on.
 *
 * This file parses RESP, so it cannot include the server's headers. */
#ifndef WEFT_SIM_APPS_HOME_HISTORY_H
#define WEFT_SIM_APPS_HOME_HISTORY_H

#include "base/buffer.h"
#include "base/slice.h"
#include "sim/oracle/oracle.h"

#define HOME_LOCKS 2

enum home_kind {
    OP_APPEND,     /* to the journal, a list */
    OP_APPEND_SET, /* ... and sets the register to its ID */
    OP_LENGTH,     /* of the journal */
    OP_GET,        /* the register */
    OP_INCREMENT,  /* the counter */
    OP_COUNT,      /* reads the counter */
    OP_PUSH,       /* a job */
    OP_POP,
    OP_MOVE, /* a job to the list of active ones */
    OP_LOCK,
    OP_UNLOCK,
    OP_FILL, /* a large value */
    OP_READ_JOURNAL,
    OP_READ_QUEUE,
    OP_READ_ACTIVE,
    OP_KINDS,
};

enum home_key { KEYS_JOURNAL = 1, KEYS_COUNTER = 2, KEYS_JOBS = 4, KEYS_LOCKS = 8, KEYS_ALL = 15 };

enum home_outcome {
    OP_PENDING,
    OP_DONE,
    OP_REFUSED,  /* it has not run, and never will */
    OP_CUT_OFF,  /* there was no reply: it may run at any time */
    OP_OVERLAPS, /* it has run while its key was evicted, so the reply does not say where it belongs */
};

/* Times are readings of `home_history.clock`, which counts events. 0: never. */
struct home_op {
    enum home_kind kind;
    enum home_outcome outcome;
    int node;
    bool is_mixed;   /* with an ordinary key */
    uint64_t result; /* 0 also for nil */
    uint64_t given;  /* OP_INCREMENT with WATCH: the value that it sets. OP_UNLOCK: the ID of its OP_LOCK */
    uint64_t sent_at, ended_at;
    uint64_t evicted; /* of its key when it was sent; `result` includes that */
    /* OP_LOCK: */
    int lock;
    int64_t expires_ms;
    uint64_t granted_at, expired_at, released_at; /* the last: when the release was sent */
    /* For the checks: */
    uint64_t position; /* in the journal */
    int takers;        /* of a job */
};

struct home_history {
    struct buffer ops;             /* of struct home_op; IDs begin at 1 */
    struct buffer lists[OP_KINDS]; /* of uint64_t: the last replies to OP_READ_* */
    /* By the kind that reads the key. Of uint64_t: the evicted elements of a list, or the values of a
     * string. */
    struct buffer evicted[OP_KINDS];
    uint64_t clock;
    unsigned exempt; /* enum home_key */
    bool may_lack_memory;
    enum oracle oracle; /* after a failure */
    char finding[300];  /* empty before one */
};

static inline uint64_t home_history_count(const struct home_history *history)
{
    return buffer_len(&history->ops) / sizeof(struct home_op);
}

uint64_t home_history_add(struct home_history *history, struct home_op op); /* returns its ID */
/* NULL: there is none. Valid until the next is added. */
struct home_op *home_history_op(const struct home_history *history, uint64_t id);
void home_history_end(struct home_history *history, uint64_t id, enum home_outcome outcome);
void home_history_evict(struct home_history *history, enum home_kind read, uint64_t element);
/* Takes one reply to a pending operation, which ends if it `is_last`. These three may set `finding`. */
void home_history_hear(struct home_history *history, uint64_t id, struct slice bytes, bool is_last);
void home_history_check_so_far(struct home_history *history); /* what needs no final state */
/* After the three OP_READ_*, and an OP_COUNT, that followed all others. Returns how many more jobs are gone
 * than pops have had no reply. */
uint64_t home_history_check(struct home_history *history);
enum home_key home_key_of(enum home_kind kind);

#endif
