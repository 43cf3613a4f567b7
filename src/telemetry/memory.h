/* memory: the figures behind INFO memory, MEMORY STATS and MEMORY DOCTOR. */
#ifndef WEFT_TELEMETRY_MEMORY_H
#define WEFT_TELEMETRY_MEMORY_H

#include "shard/meter/report.h"

struct memory_figures {
    uint64_t used;                       /* data, clients, startup, log */
    uint64_t log;                        /* waits to be written: `maxmemory` is compared with the rest */
    uint64_t backlog;                    /* kept for followers: the same */
    uint64_t cluster, cluster_links;     /* all of active-active replication: the same; its links' part */
    uint64_t startup;                    /* the node's own */
    uint64_t clients;                    /* buffers of sessions */
    uint64_t functions, function_engine; /* the libraries; their Lua state */
    uint64_t scripts;                    /* the cache of them */
    uint64_t tables;                     /* of `used`: the tables that find keys */
    uint64_t overhead;                   /* startup, clients, tables */
    uint64_t dataset;                    /* used - overhead */
    uint64_t active;                     /* used, with what the slabs hold beyond it */
    uint64_t uncounted;                  /* the part of `used` that does not count towards maxmemory */
    uint64_t resident;                   /* of the process, as the system counts it */
    uint64_t peak;                       /* most that was used */
    double dataset_percent, peak_percent;
};

/* `report` has just been gathered. */
void memory_figures_take(struct memory_figures *figures, const struct node *node, const struct report *report,
                         const struct io_usage *usage);
double memory_ratio(uint64_t a, uint64_t b); /* 0 when b is 0 */

#endif
