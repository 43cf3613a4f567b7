/* Reply holds: what has to happen before a session's output may be sent.
 *
 * A hold is a counter, named by its kind, and the value that the counter has to reach. The session's commands
 * go on meanwhile, and may raise that value. The service that owns the counter judges the hold
 * (service.judges) whenever there is output to send, and a hold that has passed is removed. */
#ifndef WEFT_SESSION_HOLDS_H
#define WEFT_SESSION_HOLDS_H

#include <stdint.h>

/* In the order in which they are judged. */
enum hold_kind {
    HOLD_FORWARDED,      /* other nodes owe replies, which belong behind `index` bytes. It has no judge */
    HOLD_COMMIT,         /* an entry of the home log is committed. Term 0: none */
    HOLD_REPLICA_COMMIT, /* ... and a follower knows it. The term is the generation of its copy */
    HOLD_DEFINITIONS,    /* a majority has stored the indexes and functions, by this round and in this term */
    HOLD_PEERS,          /* other nodes know the client's scripts and subscriptions. It has no value */
    HOLD_SNAPSHOT,       /* a snapshot has ended */
    HOLD_NEEDED_SNAPSHOT, /* ... and has succeeded */
    HOLD_SYNC,            /* an epoch of the WAL is synced */
    HOLD_FLUSH,           /* ... or written. 0: the newest one, when the hold is first judged */
    HOLD_KINDS
};

enum hold_verdict {
    HOLD_PASSES,
    HOLD_WAITS, /* the judge's service calls service_retry_replies() when that may have changed */
    HOLD_FAILS, /* the client is closed without its replies, as if its connection had broken */
};

/* A value of a counter. Most counters have no terms. */
struct watermark {
    uint64_t term, index;
};

struct holds {
    uint32_t kinds;                  /* a bit for each */
    struct watermark of[HOLD_KINDS]; /* zeros for the other kinds */
};

static inline bool holds_have(const struct holds *holds, enum hold_kind kind)
{
    return holds->kinds & 1U << kind;
}

/* Adds the hold if it is missing. Returns its value, for the caller to set or raise. */
static inline struct watermark *holds_add(struct holds *holds, enum hold_kind kind)
{
    holds->kinds |= 1U << kind;
    return &holds->of[kind];
}

static inline void holds_raise(struct holds *holds, enum hold_kind kind, uint64_t index)
{
    if (index > holds->of[kind].index) holds_add(holds, kind)->index = index;
}

static inline void holds_remove(struct holds *holds, enum hold_kind kind)
{
    holds->kinds &= ~(1U << kind);
    holds->of[kind] = (struct watermark){0};
}

#endif
