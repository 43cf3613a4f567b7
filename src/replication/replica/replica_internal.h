/* What the files of a replica share (replica.h). Shard 0 only. */
#ifndef WEFT_REPLICATION_REPLICA_REPLICA_INTERNAL_H
#define WEFT_REPLICATION_REPLICA_REPLICA_INTERNAL_H

#include "shard/control.h"
#include "shard/execute.h"
#include "persist/shard/player.h"
#include "replication/replica/primary_link.h"
#include "replication/replica/replica.h"

#define REPLICA_SLICE_US 1000 /* of a turn */

enum replica_state {
    REPLICA_RESTS,    /* until dial_us; for good, if there is no master */
    REPLICA_CONNECTS, /* from here on there is a link, or what it has left in its input */
    REPLICA_GREETS,
    REPLICA_AWAITS_COPY,
    REPLICA_COPIES, /* the snapshot arrives */
    REPLICA_PLAYS,  /* commands do; they wait as long as there is a `copy` */
    REPLICA_HALTED,
};

/* What a step has come to. */
enum replica_pace {
    REPLICA_GOES_ON, /* in the next turn, at once */
    REPLICA_HUNGERS, /* for more from the master */
    REPLICA_POLLS,   /* for other actors */
    REPLICA_WAITS,   /* for something that wakes the shard */
};

struct replica {
    struct shard *shard;
    struct session *session; /* runs the master's commands, and waits for partitions; in no list of clients */
    enum replica_state state;
    struct replica_place place; /* of the data (R1) */
    struct replica_copy *copy;  /* NULL: none is */
    struct primary_link link;
    /* the stream */
    struct player player;
    struct {                   /* for the primary's WAITAOF; all zeros while the link is down */
        int64_t synced_below;  /* the WAL has the stream up to an offset: that plus 1 */
        int64_t awaited_below; /* ... and will have this much at `epoch` */
        uint64_t epoch;
    } wal;
    /* monotonic */
    int64_t due_us, dial_us, down_us;
    char why[REPLICA_WHY_MAX];
    uint64_t copies, resumes, left_out;
};

static inline struct slice replica_input(const struct replica *r)
{
    return primary_link_input(&r->link);
}

/* ---- replica.c ---- */
void replica_set_role(struct shard *shard, unsigned bits, bool on);
bool replica_is_heard(const struct shard *shard); /* all shards act by the role as it is now */
void replica_say(const struct replica *r, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- replica_link.c ---- */
void replica_begin(struct shard *shard); /* there is another master, or none */
void replica_set_state(struct replica *r, enum replica_state state);
void replica_is_up(struct replica *r); /* the data is at r->place, and commands follow */
/* Ends the link, and all that has come by it and has not been played, until the next REPLICAOF (R2). */
void replica_halt(struct replica *r, const char *format, ...) __attribute__((format(printf, 2, 3)));
void replica_leave_out(struct replica *r, uint64_t count); /* SCRIPT commands */

/* ---- replica_copy.c ---- */
/* A snapshot comes: `length` bytes, or, if there is a `mark` of NODE_ID_LEN bytes, up to that. */
void replica_copy_begin(struct replica *r, uint64_t length, const char *mark);
enum replica_pace replica_copy_step(struct replica *r); /* r->copy is NULL when it is over */
void replica_copy_cut(struct replica *r);               /* no more of it comes */
void replica_copy_report(const struct replica_copy *copy, struct replica_report *out);

/* ---- replica_stream.c ---- */
enum replica_pace replica_stream_step(struct replica *r);
void replica_stream_cut(struct replica *r); /* forgets what has not run */

/* ---- the service ---- */
struct replica_shard {
    struct replica *link;                /* shard 0, while it has to do with a master */
    uint8_t role;                        /* enum replica_role */
    char redirect[CONFIG_HOST_MAX + 24]; /* the last -REDIRECT error */
    /* All shards use those of shard 0 (promotion.h): */
    _Atomic bool is_detached, has_refused_sentinel;
};

static inline struct replica_shard *replica_state(const struct shard *shard)
{
    return service_state(shard, &replica_service);
}

/* Its hooks in replica_link.c. They do nothing on a shard without a link. */
bool replica_take_completion(struct shard *shard, const struct io_completion *completion);
void replica_step(struct shard *shard); /* frees the link when it has ended */
int64_t replica_due_us(const struct shard *shard);
void replica_report(const struct shard *shard, void *report);
void replica_free(struct shard *shard);

#endif
