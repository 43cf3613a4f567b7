/* Tells the checkers of each key that a member evicts. A key that is dropped as it arrives has no change record,
 * so the linker wraps the functions that write evictions to the WAL. They run even on a node without one. */
#include "crdt/partition/internal.h"
#include "sim/apps/placement/placement.h"

static void announce(const struct open_key *k)
{
    struct process *process = k->crdt->node->context;
    if (!process) return;
    struct heap *heap = heap_use(NULL);
    CHECKERS_CALL(process->run, on_eviction, process, k->crdt->partition->id, k->key.db, k->key.name);
    heap_use(heap);
}

#define OBSERVE(function)                                                                                    \
    void __real_##function(const struct open_key *k);                                                        \
    void __wrap_##function(const struct open_key *k);                                                        \
    void __wrap_##function(const struct open_key *k)                                                         \
    {                                                                                                        \
        announce(k);                                                                                         \
        __real_##function(k);                                                                                \
    }

OBSERVE(durable_log_eviction)
OBSERVE(durable_log_failure)

/* A merge may leave a key that lacks changes which another node has evicted. That counts as an eviction too. */
typeof(evicted_settle) __real_evicted_settle, __wrap_evicted_settle;
void __wrap_evicted_settle(struct open_key *k, const struct vector *known, bool keeps_gap)
{
    __real_evicted_settle(k, known, keeps_gap);
    struct process *process = k->crdt->node->context;
    /* Without eviction, only a placeholder can leave a gap, which excuses nothing. */
    if (k->note.is_behind && (crdt_has_missing(k->crdt) || crdt_repair_source_has_missing(k->crdt))) announce(k);
    if (!k->note.is_behind || !process || evicted_is_allowed(k)) return;
    process->has_kept_gap = true;
    ledger_note_gap(process, k->key.name);
}

/* A repair also takes over what its source has evicted of changes that are new here. No key is opened for that. */
typeof(crdt_repair_end) __real_crdt_repair_end, __wrap_crdt_repair_end;
void __wrap_crdt_repair_end(struct crdt *crdt)
{
    struct process *process = crdt->node->context;
    struct heap *heap = heap_use(NULL);
    if (process && process->up && process->run->plan.settings.eviction &&
        !bitmap_is_empty(&crdt->their_missing.dbs))
        ledger_note_repair(process, crdt->partition->id);
    heap_use(heap);
    __real_crdt_repair_end(crdt);
}
