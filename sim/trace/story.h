/* story: what `--follow KEY` prints: each change of one key on each node, between the lines of their logs.
 *
 *   12.345678 node 1 as 17: op 6, flags 5, keyspace 0, a05f3c1e40000.8: 5 12
 *
 * Virtual seconds, the node and its replica, the record (record/record.h) with its stamp as time.replica, and its
 * arguments: as numbers where they look so. */
#ifndef WEFT_SIM_TRACE_STORY_H
#define WEFT_SIM_TRACE_STORY_H

struct process;
struct record;

void story_record(const struct process *process, const struct record *record); /* of any key */
void story_sentence(const struct process *process, const char *sentence);
/* What it knows of the others; times count from now. */
void story_members(const struct process *process);

#endif
