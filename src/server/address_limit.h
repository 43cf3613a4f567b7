/* Checks at the start that the process has enough address space for its slabs.
 * Tests: test/unit/server/address_limit_test.c, test/blackbox/memory/address_space_test.py. */
#ifndef WEFT_SERVER_ADDRESS_LIMIT_H
#define WEFT_SERVER_ADDRESS_LIMIT_H

#include <stddef.h>

#define ADDRESS_LIMIT_ADVICE_MAX 512

/* False if a node whose partitions can each hold `partition_bytes` cannot start. `advice` gets the reason, or
 * a warning, or "". Call it before any slab is created. */
bool address_limit_check(size_t partition_bytes, bool is_member, char advice[ADDRESS_LIMIT_ADVICE_MAX]);

#endif
