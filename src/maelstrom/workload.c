/* Workloads by name. See workload.h. */
#include "maelstrom/workload.h"

#include <string.h>

#include "base/check.h"

bool workload_find(const char *name, enum workload *workload)
{
    static const struct {
        const char *name;
        enum workload workload;
    } known[] = {
        {"echo", WORKLOAD_USUAL},
        {"lin-kv", WORKLOAD_USUAL},
        {"txn-list-append", WORKLOAD_USUAL},
        {"broadcast", WORKLOAD_BROADCAST},
        {"g-set", WORKLOAD_SET},
        {"g-counter", WORKLOAD_COUNTER},
        {"pn-counter", WORKLOAD_COUNTER},
        {"txn-rw-register", WORKLOAD_REGISTERS},
    };
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        if (strcmp(known[i].name, name) != 0) continue;
        *workload = known[i].workload;
        return true;
    }
    return false;
}
