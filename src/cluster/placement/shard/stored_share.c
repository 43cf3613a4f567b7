/* See stored_share.h. */
#include "cluster/placement/shard/stored_share.h"

#include <stdio.h>
#include <stdlib.h>

#include "cluster/placement/rules/ranking.h"
#include "persist/wal/mode.h"

/* Without an ID it may be any member that holds partitions. */
static struct bitmap256 find_assigned(const struct member_table *table, struct ranking *ranking,
                                      unsigned node)
{
    struct bitmap256 assigned = bitmap_all();
    uint64_t holders = member_table_nodes(table);
    for (unsigned id = 1; id < ORIGIN_NODES; id++)
        if (table->entries[id].flags & (MEMBER_IS_WITNESS | MEMBER_IS_DRAINING))
            holders &= ~(UINT64_C(1) << id);
    const uint64_t candidates = node && table->entries[node].version ? UINT64_C(1) << node : holders;
    ranking_follow(ranking, table);
    for (unsigned p = 0; p < PARTITION_COUNT && holders; p++)
        if (candidates & ~ranking_holders(ranking, p, holders, table->factor)) bitmap_drop(&assigned, p);
    return assigned;
}

void stored_share_find(struct io *io, const char *dir, unsigned node, struct log_found *found)
{
    char path[LOG_PATH_MAX];
    size_t len = 0;
    int error = 0;
    snprintf(path, sizeof path, "%s/" LOG_FOLDER, dir);
    found->is_share = log_extent_is_share(io, path);
    snprintf(path, sizeof path, "%s/" LOG_FOLDER "/members", dir);
    char *bytes = io_file_load(io, path, MEMBER_TABLE_BYTES_MAX, &len, &error);
    struct member_table *table = calloc(1, sizeof *table);
    struct ranking *ranking = calloc(1, sizeof *ranking);
    const bool is_read = bytes && table && ranking &&
                         member_table_join(table, (struct slice){bytes, len}) != MEMBER_TABLE_INVALID;
    const struct bitmap256 assigned = is_read ? find_assigned(table, ranking, node) : bitmap_all();
    /* A share that is assigned all partitions has yet to copy some, and nothing tells which. */
    if (!bitmap_covers(assigned, bitmap_all())) {
        found->is_share = true;
        for (size_t i = 0; i < ARRAY_LEN(assigned.words); i++)
            atomic_store(&found->share[i], assigned.words[i]);
    }
    free(ranking);
    free(table);
    free(bytes);
}
