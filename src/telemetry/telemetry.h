/* telemetry: the actor that knows how the node is, and tells whoever monitors it.
 *
 *   shards ──samples, 1 a second─▶ snapshot ──▶ recorder ──▶ replies to DOCTOR, METRICS HISTORY
 *            shard/meter/sample.h        snapshot.h └▶ exporters, on the actor's own io
 *
 * Invariants
 *  O1 No shard ever waits for the actor, and it waits for no shard: what is late is left as it was.
 *  O2 It takes no partition, and changes nothing that a shard reads, but for the recorder, its counts, and
 *     the questions that shards hand in (shard/scatter.c).
 *  O3 What it keeps has a bound, whatever receivers do; what does not fit is dropped and counted.
 *
 * Tests: test/blackbox/telemetry/metrics_test.py; the simulator with --telemetry. */
#ifndef WEFT_TELEMETRY_TELEMETRY_H
#define WEFT_TELEMETRY_TELEMETRY_H

#include "shard/meter/sample.h"

struct telemetry {
    /* Fixed while shards run: any thread may read these. */
    struct node *node;
    struct io *io;
    struct recorder *recorder; /* NULL: `flight-recorder no` */
    struct push *push;         /* NULL: it sends nothing by itself */
    struct sample_door door;
    _Atomic bool stop;
    /* Written by the actor, read by any thread. */
    struct telemetry_counts {
        _Atomic uint64_t snapshots, snapshot_us;
        _Atomic uint64_t http_requests, http_refused, http_cut_off, http_connections;
    } counts;
    /* The actor's own. */
    struct config config;      /* follows CONFIG SET within a second */
    struct snapshot *snapshot; /* the newest, in `room`; NULL before the first one */
    struct snapshot *room;
    struct web *web; /* NULL: there is no http-port */
    struct sample_sum *samples;
    bool push_stops;
    int64_t now_us, next_snapshot_us, push_due_us; /* monotonic */
    bool is_late;                                  /* the snapshot has been put off once */
    bool runs;                                     /* the main thread's */
};

/* ---- start-up and end; main thread ---- */
/* Makes node->telemetry, if the configuration wants something of it, before there are shards. False:
 * `error`; telemetry_close() is due all the same. */
bool telemetry_open(struct node *node, const struct config *config, char *error, size_t error_len);
/* Listens, and starts the actor. False: `error`. */
bool telemetry_start(struct node *node, char *error, size_t error_len);
void telemetry_stop(struct node *node);  /* ends the actor, if it runs */
void telemetry_close(struct node *node); /* no actor runs any more */

/* The actor's turn, in two halves as a shard's (shard/shard.h). False: it has ended. */
int64_t telemetry_lie_down(struct telemetry *telemetry);
bool telemetry_get_up(struct telemetry *telemetry, int64_t until_us);
void telemetry_run(void *telemetry);

#endif
