/* carry: a large collection on its way to another key, for COPY, and for RENAME to another partition:
 * partitions share no memory, so the value has to be copied there, at up to 1 us an element. That is done in
 * steps, before the command runs, by whoever holds both partitions all the time:
 *
 *     struct carry *carry = carry_begin(&from, to);          NULL: small, the command copies it itself
 *     while (!carry_some(carry, work)) ...                   others run
 *     env->carry = carry, then mutate_key_rename or _copy takes the copy if it is the one that it needs
 *     carry_end(&carry);
 *
 * Where it was in vain (the source has expired meanwhile, a client has gone), the copy joins what is freed
 * later. Out of memory is the mutator's to say. Threading: the holder of both. Tests:
 * test/unit/store/store_carry_test.c. */
#ifndef WEFT_STORE_MUTATE_CARRY_H
#define WEFT_STORE_MUTATE_CARRY_H

#include "store/partition.h"

struct carry;

struct carry *carry_begin(const struct entry *from, struct partition *to);
/* About `work` allocations more (> 0). True: there is no more to do. */
bool carry_some(struct carry *carry, uint32_t work);
void carry_end(struct carry **carry); /* sets it to NULL, which it may be */

#endif
