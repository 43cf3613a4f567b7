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

/* A merge may leave a key that lacks changes which another node has evicted. That counts as an eviction too. */
#define OBSERVE_MERGE(function)                                                                              \
    __typeof__(function) __real_##function, __wrap_##function;                                               \
    void __wrap_##function(struct open_key *k, const struct vector *known, const struct vector *seen,        \
                           bool is_suspect)                                                                  \
    {                                                                                                        \
        __real_##function(k, known, seen, is_suspect);                                                       \
        if (k->note.is_behind) writes_take_eviction(k->crdt, k->key.db, k->key.name);                        \
    }

OBSERVE_MERGE(evicted_settle)
