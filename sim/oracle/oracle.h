/* The oracles, and the counts of what they have checked and exempted. */
#ifndef WEFT_SIM_ORACLE_ORACLE_H
#define WEFT_SIM_ORACLE_ORACLE_H

#include <stdint.h>

enum oracle {
    ORACLE_MODEL,        /* 1: a reply is what the naive model says */
    ORACLE_LINEAR,       /* 2: registers are linearizable, as clients saw them */
    ORACLE_TRANSACTIONS, /* 2: list-append transactions are strictly serializable; EXEC is atomic, WATCH right
                          */
    ORACLE_ORDER,        /* a session's commands run in the order in which they were sent */
    ORACLE_MEMORY,       /* 7 */
    ORACLE_WIRE,         /* 8: replies = requests, in order, on their connection, valid RESP */
    ORACLE_TTL,          /* 9: nothing expires early, nothing due is seen or kept */
    ORACLE_LIVENESS,     /* 12 */
    ORACLE_AUDIT,        /* at the end contents equal the model's */
    ORACLE_LIMITS,       /* clients are refused and closed by limits as they are set, and not otherwise */
    ORACLE_CONFIG,       /* shards agree on the configuration */
    ORACLE_LITMUS,       /* litmus tests have allowed outcomes only */
    ORACLE_LISTEN,       /* who listens hears every message once and in order: listen.h */
    ORACLE_EVAL,         /* scripts call what they say, and answer what became of it: evals.h */
    ORACLE_BANK,         /* money and jobs are neither made nor lost: bank.h */
    ORACLE_DURABILITY,   /* a restart finds what was promised: kept.h */
    ORACLE_PEERS,        /* nodes of a cluster come to the same, and nothing is lost: peers.h */
    ORACLE_ARCHIVE,      /* the bucket is whole, and restores what was shipped: archived.h, sim/run/depot.h */
    /* Those of sim/apps/, where each file describes its own. */
    ORACLE_ANSWER,
    ORACLE_CONTENTS,
    ORACLE_ONCE,
    ORACLE_SERVED,
    ORACLE_OWN_WRITES,
    ORACLE_HOT,
    ORACLE_DROP,
    ORACLE_LOSS,
    ORACLE_WHOLE,
    ORACLE_RESTART,
    ORACLE_SETTLES,
    ORACLE_EQUAL,
    ORACLE_LEASE,
    ORACLE_SERVES,
    ORACLE_DEPARTURE,
    ORACLE_FOUNDING,
    ORACLE_SURVIVAL,
    ORACLE_JOB,
    ORACLE_FAIR,
    ORACLE_LOCK,
    ORACLE_CACHE,
    ORACLE_MAJORITY,
    ORACLE_HEALTH,
    ORACLE_MONOTONIC,
    ORACLE_INVALIDATION,
    ORACLE_COST,
    ORACLE_LINE,
    ORACLE_LOGIN,
    ORACLE_INTENT,
    ORACLE_BACKUP,
    ORACLE_BACKUP_HOME,
    ORACLE_DOCUMENT,
    ORACLE_FILTER,
    ORACLE_SCAN,
    ORACLE_SEARCH,
    ORACLE_SCENARIO,
    ORACLES
};
extern const char *const oracle_names[ORACLES];

enum exemption {
#define X(id, oracle, reason, page) EXEMPT_##id,
#include "sim/oracle/exemptions.def"
#undef X
    EXEMPTIONS
};

/* A look at a key counts as checked, or under the exemption that weakened or prevented the check. A check that
 * fails and is then excused may count as both. */
struct oracle_counts {
    uint64_t checked[ORACLES], exempt[EXEMPTIONS];
};

void oracle_counts_add(struct oracle_counts *sum, const struct oracle_counts *more);
void oracle_counts_print(const struct oracle_counts *counts);

#endif
