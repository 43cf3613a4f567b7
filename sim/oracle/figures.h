/* figures: does the telemetry actor tell the truth, whatever happens to shards (weft-sim --telemetry)?
 *
 * In every snapshot: no counter falls, and no more calls of a command are counted than have run. When the node
 * is at rest: the calls are those that have run, the recorded seconds add up to the total, and shards and
 * configuration are those of now. After CONFIG RESETSTAT counters are not judged.
 * Findings are ORACLE_AUDIT's. Without telemetry nothing is done. */
#ifndef WEFT_SIM_ORACLE_FIGURES_H
#define WEFT_SIM_ORACLE_FIGURES_H

#include "sim/run/run.h"

void figures_begin(struct process *process);   /* at each start */
void figures_look_at(struct process *process); /* after each turn of the actor */
void figures_check(struct process *process);   /* nothing has been asked of it for seconds */
/* The same: each shard's census (shard/meter/census.h) has counted the keys that stay; and none that has gone, if
 * all were deleted. */
void figures_check_census(struct process *process, bool is_empty);

#endif
