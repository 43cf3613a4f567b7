/* judge: is DOCTOR right? The simulator knows, as it has done the harm (ward.h,
 * docs/operate/troubleshooting.md).
 *
 * An operator asks DOCTOR FINDINGS of node 0 every two seconds. A *healthy* seed fails if any answer in 30 s has
 * any finding. A seed with an *incident* fails if there is a finding before it, or unless, within 30 s of it, two
 * answers in a row begin with the right cause, its key, command, client or node, and about the right time. */
#ifndef WEFT_SIM_DOCTOR_JUDGE_H
#define WEFT_SIM_DOCTOR_JUDGE_H

#include <stdbool.h>
#include <stdint.h>

/* `what`: "healthy", "incident" (the seed says which) or a cause. Prints to stdout, and returns the exit status:
 * of one seed (`count` 0) whether it has failed; of several whether fewer than 90 % of the incidents were found,
 * or half of those of one cause, or 1 % of the healthy ones have had an alarm. 2: there is no such `what`. */
int judge_doctor(const char *what, uint64_t seed, uint64_t count, bool is_quiet);

#endif
