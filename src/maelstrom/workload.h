/* workload: which of Maelstrom's tests runs, as far as that changes what a request means (request.h). Pure.
 * Tests: test/maelstrom/cluster.py. */
#ifndef WEFT_MAELSTROM_WORKLOAD_H
#define WEFT_MAELSTROM_WORKLOAD_H

#include <stdbool.h>

enum workload { WORKLOAD_USUAL, WORKLOAD_BROADCAST, WORKLOAD_SET, WORKLOAD_COUNTER, WORKLOAD_REGISTERS };

/* By Maelstrom's name for it. False: weft has none such. */
bool workload_find(const char *name, enum workload *workload);

#endif
