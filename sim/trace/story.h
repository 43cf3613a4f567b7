/* story: what `--follow KEY` prints: each change of one key on each node, between the lines of their logs.
 *
 *   12.345678 node 1 as a05f: writes in database 0 at 4:31c1e40000, having seen 0:31c1e38000 2:31c1e00001
 *   12.345678 node 1 as a05f: op 6, flags 0, keyspace 0: 5 12
 *
 * Virtual seconds, the node and the first digits of its origin. Then a member's own write, with its dot and its vector as
 * origin:time, or a record (record/record.h) and its arguments: as numbers where they look so. */
#ifndef WEFT_SIM_TRACE_STORY_H
#define WEFT_SIM_TRACE_STORY_H

struct fold_write;
struct process;
struct record;

void story_record(const struct process *process, const struct record *record); /* of any key */
void story_write(const struct process *process, unsigned partition, const struct fold_write *write); /* the same */
void story_sentence(const struct process *process, const char *sentence);
/* Whom it waits for, what it has of each origin, and the keys of the followed key's partition. */
void story_members(const struct process *process);

#endif
