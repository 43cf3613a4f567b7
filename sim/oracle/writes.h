/* All writes that the nodes of a cluster make, for the fold (fold.h), and which of them each node has.
 *
 * What a write does is taken from the store's change record. The replication engine supplies only its dot and
 * what its node had seen, except for a value that is stored whole, which has no records of its own. */
#ifndef WEFT_SIM_ORACLE_WRITES_H
#define WEFT_SIM_ORACLE_WRITES_H

#include "base/bitmap.h"
#include "sim/oracle/fold.h"
#include "sim/run/run.h"

#define WRITES_PARTITIONS 256

struct writes {
    struct fold folds[WRITES_PARTITIONS];
    struct writes_origin {
        uint64_t id;
        int node;
    } * origins;
    unsigned origin_count;
    /* By the earlier starts of each node. */
    struct version had[PLAN_NODES_MAX][WRITES_PARTITIONS];
    /* Changes that wait for their records. A push of several elements makes all its changes first. */
    struct fold_write *waiting;
    size_t waiting_first, waiting_count;
    uint64_t count;
    bool had_regressed; /* any of them */
};

struct writes *writes_create(void);
void writes_free(struct writes *writes);

void writes_process_starts(struct process *process);
void writes_process_ends(struct process *process);
void writes_take_record(struct process *process, const struct record *record, uint8_t db);

/* Raises `version` by what the partition has. The process is up. */
void writes_read_version(const struct process *process, unsigned partition, struct version *version);

#endif
