/* Tells the fold of each key that a member evicts. A key that is dropped as it arrives has no change record, so
 * the linker wraps the functions that write evictions to the WAL. They run even on a node without one. */
#include "crdt/partition/internal.h"
#include "sim/oracle/writes.h"

#define OBSERVE(function)                                                                                    \
    void __real_##function(const struct open_key *k);                                                        \
    void __wrap_##function(const struct open_key *k);                                                        \
    void __wrap_##function(const struct open_key *k)                                                         \
    {                                                                                                        \
        writes_take_eviction(k->crdt, k->key.db, k->key.name);                                               \
        __real_##function(k);                                                                                \
    }

OBSERVE(durable_log_eviction)
OBSERVE(durable_log_failure)
