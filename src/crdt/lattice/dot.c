/* The table of origins. See dot.h. */
#include "crdt/lattice/dot.h"

#include "base/relax.h"

static uint16_t find(const struct origins *origins, uint64_t id)
{
    uint32_t alias = origins_last_alias(origins);
    while (alias > 0 && origins->ids[alias] != id) alias--;
    return (uint16_t)alias;
}

uint16_t origins_intern(struct origins *origins, uint64_t id)
{
    uint16_t alias = find(origins, id);
    if (alias) return alias;
    while (atomic_flag_test_and_set_explicit(&origins->is_locked, memory_order_acquire)) cpu_relax();
    alias = find(origins, id);
    if (!alias && origins_last_alias(origins) + 1 < ORIGINS_MAX) {
        alias = (uint16_t)(origins_last_alias(origins) + 1);
        origins->ids[alias] = id;
        atomic_store_explicit(&origins->last_alias, alias, memory_order_release);
    }
    atomic_flag_clear_explicit(&origins->is_locked, memory_order_release);
    return alias;
}
