/* units: what shards owe each other and their clients when any of them may run any key (src/shard/take.h). Looked at
 * from outside, between the parts of turns.
 *
 *   isolation   while an EXEC is under way, nobody else runs a command on its partitions; while a script is, on none
 *   unread      who has not read much of what it was answered is served no further
 *   advance     who keeps what it has gathered waits for one higher partition after the other
 *   sleep       no shard sleeps while what one of its sessions waits for is there, and nobody is about to knock;
 *               who holds partitions waits only for a higher one; keepers look in time for deadlines
 *   paused      CLIENT PAUSE WRITE holds up nobody who only reads
 *   taken       a shard that is new takes nothing before it has its configuration
 *   ended       no mail comes to a shard that has left
 *   pending     what waits to be freed is known to somebody
 *   rest        seconds after the last command nobody holds a partition, nothing waits to be freed, and no session of
 *               a client that has gone is left
 */
#ifndef WEFT_SIM_ORACLE_UNITS_H
#define WEFT_SIM_ORACLE_UNITS_H

#include "sim/run/run.h"

struct command_context;
struct session;
struct shard;

/* A command has run; `reply_start`: what stood in the session's output buffer before. */
void units_executed(struct process *process, const struct shard *shard, const struct session *session,
                    const struct command_context *ctx, size_t reply_start);
void units_check_taken(struct process *process,
                       const struct shard *shard); /* it has just taken a partition */
/* After its turn, in which CLIENT PAUSE was `pause` (node.h) all the time. */
void units_check_paused(struct process *process, const struct shard *shard, int64_t pause);
void units_check_advance(struct process *process, const struct shard *shard); /* after its turn */
void units_check_ended(struct process *process, const struct shard *shard);   /* its last turn is over */
/* Before and after each part of a turn: is there a script that stands still, and has it the right to? */
void units_check_script(struct process *process);
/* After a turn. */
void units_check_sleep(struct process *process);
void units_check_pending(struct process *process, const struct shard *shard); /* after its cron */
void units_check_rest(struct process *process);

/* The id of the session whose script SCRIPT KILL would end; 0 unless there is exactly one. */
uint64_t units_announced_script(const struct process *process);

#endif
