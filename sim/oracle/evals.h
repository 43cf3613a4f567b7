/* evals: a script calls what its program says and answers what became of it; nobody else changes its course.
 *
 * The host tells of each command that a script has called, and of the script when it has ended. The model judges the
 * commands one by one, as those of EXEC. Here the whole is judged: by the program (workload/program.h) each call must have run, in
 * its order and the selected database, or have been refused for a reason that it gives; and the answer is what Lua
 * makes of the replies. Scripts that are no such program are judged by their calls only.
 *
 * Also: which texts a node knows by their SHA1 (EVALSHA, SCRIPT EXISTS), which functions it has, and whom SCRIPT KILL
 * and FUNCTION KILL may end.
 *
 * Files that see shards do not see the model, so what is known of a node is in a struct of its own. */
#ifndef WEFT_SIM_ORACLE_EVALS_H
#define WEFT_SIM_ORACLE_EVALS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/slice.h"

struct execution;
struct link;
struct op;
struct process;
struct run;
struct value;

/* What scripts have been to a node since its start. */
struct evals *evals_begin(void);
void evals_free(struct evals *evals);

/* EVAL, SCRIPT LOAD and the like? The model does not know them. */
bool evals_is_about(const struct op *op);
/* May it run a script or function whose flags make it a write, even as EVAL_RO or FCALL_RO? */
bool evals_counts_as_write(const struct op *op);
/* May it run one whose flags have it refused while memory is full? */
bool evals_takes_memory(const struct op *op);
/* Is a script of this client under way, as far as is known: has it called something? */
bool evals_is_open(const struct link *link);
/* These give a complaint or NULL. A script has called a command. */
const char *evals_called(struct link *link, const struct execution *x);
/* One of these commands has ended, with that reply. `out` has room for what is wrong. */
const char *evals_executed(struct run *run, struct link *link, const struct op *op, int resp,
                           const struct value *reply, char *out, size_t size);
/* Its client has gone, and of its command only the name is left: could it be this one? */
bool evals_fits(struct run *run, const struct link *link, const struct op *op);
void evals_forget(struct link *link);

#endif
