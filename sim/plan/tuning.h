/* Tuning (--tuned): the directives that the table calls tunable, anywhere within their bounds. They change
 * speed only, so every oracle must hold as it does with the defaults. All draws come from run->tuning. */
#ifndef WEFT_SIM_RUN_TUNING_H
#define WEFT_SIM_RUN_TUNING_H

#include "sim/run/run.h"

#define TUNING_LINE_MAX 96

void tuning_draw(struct run *run, struct config *config); /* of a node that starts */
/* When a change is due: the node, which is up, and a CONFIG SET for it in `line`. Else NULL. */
struct process *tuning_next(struct run *run, char line[TUNING_LINE_MAX]);

#endif
