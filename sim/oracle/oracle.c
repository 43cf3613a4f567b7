/* See oracle.h. */
#include "sim/oracle/oracle.h"

#include <inttypes.h>
#include <stdio.h>

const char *const oracle_names[ORACLES] = {
    "model",       "linear",    "transactions", "order",    "memory",  "wire",    "ttl",        "liveness",
    "audit",       "limits",    "config",       "litmus",   "listen",  "eval",    "bank",       "durability",
    "peers",       "archive",   "answer",       "contents", "once",    "served",  "own-writes", "hot",
    "drop",        "loss",      "whole",        "restart",  "settles", "equal",   "lease",      "serves",
    "departure",   "founding",  "survival",     "job",      "fair",    "lock",    "cache",      "majority",
    "health",      "monotonic", "invalidation", "cost",     "line",    "login",   "intent",     "backup",
    "backup-home", "document",  "filter",       "scan",     "search",  "scenario"};

static const struct {
    enum oracle oracle;
    const char *reason, *page;
} exemptions[EXEMPTIONS] = {
#define X(id, oracle, reason, page) {ORACLE_##oracle, reason, page},
#include "sim/oracle/exemptions.def"
#undef X
};

void oracle_counts_add(struct oracle_counts *sum, const struct oracle_counts *more)
{
    for (int i = 0; i < ORACLES; i++) sum->checked[i] += more->checked[i];
    for (int i = 0; i < EXEMPTIONS; i++) sum->exempt[i] += more->exempt[i];
}

void oracle_counts_print(const struct oracle_counts *counts)
{
    printf("oracles:\n");
    for (enum oracle oracle = 0; oracle < ORACLES; oracle++) {
        uint64_t exempt = 0;
        for (int i = 0; i < EXEMPTIONS; i++) exempt += exemptions[i].oracle == oracle ? counts->exempt[i] : 0;
        const uint64_t all = counts->checked[oracle] + exempt;
        if (!all) continue;
        printf("  %-13s %" PRIu64 " checked, %" PRIu64 " exempt (%.1f %%)\n", oracle_names[oracle],
               counts->checked[oracle], exempt, 100 * (double)exempt / (double)all);
        for (int i = 0; i < EXEMPTIONS; i++)
            if (exemptions[i].oracle == oracle && counts->exempt[i])
                printf("    %" PRIu64 ": %s (docs/%s)\n", counts->exempt[i], exemptions[i].reason,
                       exemptions[i].page);
    }
}
