/* Memory figures; see memory.h. */
#include "telemetry/memory.h"

#include "cluster/cluster.h"
#include "persist/shard/persist.h"
#include "replication/primary/followers.h"

double memory_ratio(uint64_t a, uint64_t b)
{
    return b ? (double)a / (double)b : 0;
}

static uint64_t above(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

void memory_figures_take(struct memory_figures *m, const struct node *node, const struct report *report,
                         const struct io_usage *usage)
{
    const struct report_numbers *total = &report->total;
    m->used = (uint64_t)node_memory(node);
    m->startup = (uint64_t)atomic_load(&node->startup_bytes);
    m->log = (uint64_t)persist_buffered_bytes(node);
    m->backlog = followers_memory(node);
    m->cluster = node->cluster ? cluster_memory_bytes(node->cluster) : 0;
    m->uncounted = m->log + m->backlog + above(m->cluster, (uint64_t)atomic_load(&node->pool.metadata_bytes));
    m->cluster_links = node->cluster ? atomic_load(&node->cluster->link_bytes) : 0;
    m->clients = total->client_bytes + total->retired_bytes;
    m->scripts = atomic_load(&node->script_bytes);
    m->functions = atomic_load(&node->functions.library_bytes);
    m->function_engine = atomic_load(&node->functions.engine_bytes);
    m->tables = 0;
    for (int db = 0; db < report->database_count; db++) m->tables += report->databases[db].table_bytes;
    m->dataset = above(total->data_bytes, m->tables);
    m->overhead = above(m->used, m->dataset);
    m->active = m->used + above(total->held_bytes, total->data_bytes);
    m->resident = (uint64_t)usage->resident_bytes;
    m->peak = (uint64_t)atomic_load(&node->budget.peak_bytes);
    if (m->peak < m->used) m->peak = m->used;
    m->dataset_percent = memory_ratio(m->dataset, above(m->used, m->startup)) * 100;
    m->peak_percent = memory_ratio(m->used, m->peak) * 100;
}
