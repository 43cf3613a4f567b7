/* All writes that the nodes of a cluster make, for the fold (fold.h), and which of them each node has.
 *
 * What a write does is taken from the store's change record. The replication engine supplies only its dot and
 * what its node had seen, except for a value that is stored whole, which has no records of its own. */
#ifndef WEFT_SIM_ORACLE_WRITES_H
#define WEFT_SIM_ORACLE_WRITES_H

#include "base/bitmap.h"
#include "sim/oracle/fold.h"
#include "sim/run/run.h"

#define WRITES_PARTITIONS    256
#define WRITES_ABSENCE_KINDS 3

struct crdt;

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
    /* The absences that each node is in. An absence has the same index in all folds. */
    struct writes_absence {
        uint64_t node_ids; /* 0: none */
        size_t index;
    } absences[PLAN_NODES_MAX][WRITES_ABSENCE_KINDS];
};

struct writes *writes_create(void);
void writes_free(struct writes *writes);

void writes_process_starts(struct process *process);
void writes_process_ends(struct process *process);
void writes_take_record(struct process *process, const struct record *record, uint8_t db);
void writes_take_eviction(struct process *process, unsigned partition, int db, struct slice key);
void writes_process_loaded(struct process *process);
void writes_look_at(
    struct process *process); /* after each iteration of its cluster thread, once it has loaded */

struct fold *writes_fold(struct run *run, unsigned partition); /* with its absences up to now */
/* Does the process lack a write to this key that was made by then? */
bool writes_are_lacking(const struct process *process, struct slice key, int64_t until_us);

/* Raises `version` by what the partition has. The process is up. */
void writes_read_version(const struct process *process, unsigned partition, struct version *version);

#endif
