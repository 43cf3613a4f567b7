/* The file "versions": which protocol each member's process speaks. The member table is saved in a format
 * that release 0.2.0 can read, which has no room for that. Without this file, a node that starts while a
 * member is away would take it for one of 0.2.0, and handle large keys whole.
 *
 * It is a member table of format 3. A process never changes its version, so an outdated file does no harm. */
#include "cluster/internal.h"

#include <stdio.h>

#include "base/hash.h"
#include "persist/wal/folder.h"

/* Beside the member table. */
static void find_path(const struct cluster_thread *t, char path[LOG_PATH_MAX])
{
    snprintf(path, LOG_PATH_MAX, "%.*s/versions", (int)(strrchr(t->table_path, '/') - t->table_path),
             t->table_path);
}

static uint64_t digest_of(const struct member_table *table)
{
    uint64_t digest = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (table->entries[node].protocol)
            digest = hash_bytes(&table->entries[node].origin, sizeof table->entries[node].origin, digest);
    return digest;
}

/* After a failure, the next start knows less. */
void cluster_save_versions(struct cluster_thread *t)
{
    const struct member_table *table = &t->status->table;
    const uint64_t digest = digest_of(table) + t->table_moves;
    uint8_t encoded[MEMBER_TABLE_BYTES_MAX];
    char path[LOG_PATH_MAX];
    if (digest == t->saved_versions || member_table_rules(table) >= PROTOCOL_0_3) return;
    find_path(t, path);
    if (io_file_store_atomic(t->io, path, encoded, member_table_encode(table, PROTOCOL_0_3, encoded)) == 0)
        t->saved_versions = digest;
}

static bool load(struct cluster_thread *t, struct member_table *versions)
{
    char path[LOG_PATH_MAX];
    size_t len = 0;
    find_path(t, path);
    char *file = io_file_load(t->io, path, MEMBER_TABLE_BYTES_MAX, &len, &(int){0});
    const bool is_valid =
        file && member_table_join(versions, (struct slice){file, len}) != MEMBER_TABLE_INVALID;
    free(file);
    return is_valid;
}

struct slice cluster_add_versions(struct cluster_thread *t, struct slice saved,
                                  uint8_t room[MEMBER_TABLE_BYTES_MAX])
{
    struct member_table *tables = saved.len ? calloc(2, sizeof *tables) : NULL;
    if (tables && member_table_join(&tables[0], saved) != MEMBER_TABLE_INVALID && load(t, &tables[1])) {
        for (unsigned node = 1; node < ORIGIN_NODES; node++) {
            struct member_entry *entry = &tables[0].entries[node];
            const struct member_entry *known = &tables[1].entries[node];
            if (entry->protocol || entry->origin != known->origin) continue;
            entry->protocol = known->protocol;
            entry->release = known->release;
        }
        saved = (struct slice){(const char *)room, member_table_encode(&tables[0], PROTOCOL_NEWEST, room)};
    }
    free(tables);
    return saved;
}
