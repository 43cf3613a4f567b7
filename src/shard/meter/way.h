/* way: where the time of one command has gone, from its arrival to its reply's departure.
 *
 *   received ──── stopped ───────── woken ── began ──── ran ── held ──── released ──── sent
 *       input           partition       input      run     output    sync        output
 *
 * No clock is read for it, and no command pays: a session notes when its input came, and when it stood at a
 * busy partition; the rest is filled in for the few commands that somebody follows (the command logs,
 * traces). So times are as fine as the shard reads its clock: at the begin of a turn, and behind each span
 * (stats.h). What bytes have spent in the system before the turn that read them, nobody sees.
 *
 * Owned by the session's shard. Tests: test/blackbox/telemetry/top_test.py. */
#ifndef WEFT_SHARD_METER_WAY_H
#define WEFT_SHARD_METER_WAY_H

#include <stdint.h>

struct session;
struct shard;

/* All times are monotonic. */
struct way {
    struct way *next, **link; /* of its session's open ones; link NULL: it has ended */
    /* Called once: the reply has gone, there is none, or the client has gone. May be NULL. */
    void (*ends)(struct shard *shard, struct way *way);
    int64_t received_us;
    int64_t stopped_us, woken_us; /* as far apart as all its waits for partitions were long; both 0: none */
    int64_t began_us, ran_us;
    int64_t held_us, released_us; /* the same: its reply has not waited for the log; both 0: not known yet */
    int64_t sent_us;              /* 0: not yet */
};

/* -1: not known yet. */
struct way_times {
    int64_t input_us; /* behind other commands, CLIENT PAUSE, a full log, its own unread replies */
    int64_t partition_us, run_us, sync_us, output_us;
};

/* A command of the session has just run. The caller has set `ends`, which may be called at once, and keeps
 * the struct in its place until then, or drops it. */
void way_follow(struct shard *shard, struct session *session, struct way *way, int64_t began_us,
                int64_t ran_us);
void way_drop(struct way *way); /* `ends` is not called; fine for one that has ended */
struct way_times way_times(const struct way *way);

/* ---- what happens to a session ---- */
void way_stopped(struct shard *shard, struct session *session); /* at a partition */
void way_woken(struct shard *shard, struct session *session);
/* These are needed only while session->way has one that is `open`, or is `held_us`. */
void way_released(struct shard *shard, struct session *session); /* its output may go, if there is any */
void way_sent(struct shard *shard, struct session *session);
void way_left(struct shard *shard, struct session *session); /* it ends, or goes to another shard */

#endif
