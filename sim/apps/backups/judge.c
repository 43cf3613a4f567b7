/* Reads a backup, and compares it with what the clients were told. See backups.h. */
#include "sim/apps/backups/backups.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/hash.h"
#include "persist/shard/export.h"
#include "sim/apps/documents.h"
#include "store/rdb/rdb_file.h"

struct found_key {
    uint64_t hash;  /* of its database and name */
    uint64_t value; /* 0: it is no number */
};

struct contents {
    struct process *process;
    struct buffer keys; /* of struct found_key */
    bool is_share;
};

/* ---- reading ---- */

static uint64_t hash_name(uint64_t db, struct slice name)
{
    return hash_bytes(name.ptr, name.len, db);
}

static bool wants(void *context, struct slice name)
{
    return true;
}

static int begin_value(void *context, enum rdb_kind kind, uint64_t count_hint)
{
    return RDB_OK;
}

static int take_string(void *context, struct slice value)
{
    ((struct found_key *)context)->value = answer_number(value);
    return RDB_OK;
}

static int take_key(void *context, const struct rdb_file_key *key)
{
    struct found_key found = {.hash = hash_name(key->db, key->name)};
    const struct rdb_visitor visitor = {.context = &found, .begin = begin_value, .string = take_string};
    size_t used;
    const int result = key->type == RDB_STRING
                           ? rdb_read_value(key->type, key->value.ptr, key->value.len, &visitor, &used)
                           : RDB_OK;
    struct contents *contents = context;
    buffer_append(&contents->keys, &found, sizeof found);
    if (!key->db) documents_check_saved(contents->process, key->name, key->value);
    return result;
}

static void take_note(void *context, struct slice name, struct slice value)
{
    ((struct contents *)context)->is_share |= slice_equal(name, SLICE(EXPORT_SHARE_FIELD));
}

static int take_library(void *context, struct slice code)
{
    return RDB_OK;
}

static void take_sizes(void *context, uint64_t db, uint64_t keys) {}

static int compare_keys(const void *a, const void *b)
{
    const uint64_t left = ((const struct found_key *)a)->hash;
    const uint64_t right = ((const struct found_key *)b)->hash;
    return (left > right) - (left < right);
}

static size_t count_of(const struct contents *contents)
{
    return buffer_len(&contents->keys) / sizeof(struct found_key);
}

static void read_file(const struct process *process, struct slice bytes, struct contents *contents)
{
    const struct rdb_file_visitor visitor = {contents, wants, take_key, take_note, take_library, take_sizes};
    struct rdb_file file;
    rdb_file_init(&file, &visitor, true);
    const size_t taken = rdb_file_take(&file, bytes.ptr, bytes.len);
    if (file.result != RDB_OK || !file.ended || taken != bytes.len)
        run_fail(process->run, ORACLE_BACKUP, NULL, "the backup of node %d is damaged at byte %zu of %zu: %s",
                 process->id, taken, bytes.len, file.why);
    rdb_file_free(&file);
    struct found_key *keys = (struct found_key *)(void *)contents->keys.begin;
    if (keys) qsort(keys, count_of(contents), sizeof *keys, compare_keys);
    for (size_t i = 1; keys && i < count_of(contents); i++)
        if (keys[i].hash == keys[i - 1].hash)
            run_fail(process->run, ORACLE_BACKUP, NULL, "the backup of node %d has a key twice", process->id);
}

/* 0: the key is absent. */
static uint64_t value_of(const struct contents *contents, const char *name)
{
    const struct found_key wanted = {.hash = hash_name(0, (struct slice){name, strlen(name)})};
    const struct found_key *found =
        count_of(contents)
            ? bsearch(&wanted, contents->keys.begin, count_of(contents), sizeof wanted, compare_keys)
            : NULL;
    return found ? found->value : 0;
}

/* ---- judging ---- */

static bool is_exempt_as_evicted(struct run *run, const char *name)
{
    return run_exempts(run, EXEMPT_BACKUP_EVICTED, apps_evictors(run, (struct slice){name, strlen(name)}));
}

static void check_key(const struct backup *backup, const struct contents *contents, int index, bool are_owed)
{
    struct run *run = backup->process->run;
    const struct backup_key *key = &backups_of(run)->keys[index];
    const bool is_linear = key->is_home && backup->state == BACKUP_SYNCS;
    const enum oracle oracle = is_linear ? ORACLE_BACKUP_HOME : ORACLE_BACKUP;
    if (key->is_retired || !(is_linear || key->is_settled)) return;
    if (run_exempts(run, EXEMPT_BACKUP_LOST, !is_linear && !are_owed)) return;
    const bool is_included = key->is_home || !contents->is_share;
    const bool must_exist = is_included && key->set_us < backup->began_us &&
                            key->delete_sent_us == NEVER_US && !is_exempt_as_evicted(run, key->name);
    if (!must_exist && key->deleted_us >= backup->began_us) return;
    run->result.counts.checked[oracle]++;
    if (value_of(contents, key->name) != (must_exist ? (uint64_t)index + 1 : 0))
        run_fail(run, oracle, NULL, "the backup of node %d %s %s, which was %s %.3f s before it began",
                 backup->process->id, must_exist ? "lacks" : "has", key->name, must_exist ? "set" : "deleted",
                 (double)(backup->began_us - (must_exist ? key->set_us : key->deleted_us)) / 1e6);
}

/* Another node's transactions appear key by key, except on home keys (docs/develop/causal.md). */
static void check_pair(const struct backup *backup, const struct contents *contents, enum pair_kind kind)
{
    struct run *run = backup->process->run;
    const struct backup_pair *pair = &backup->pairs[kind];
    if (!pair->sent || run_exempts(run, EXEMPT_BACKUP_SOURCES, __builtin_popcountll(pair->nodes) > 1) ||
        is_exempt_as_evicted(run, pair->names[0]) || is_exempt_as_evicted(run, pair->names[1]))
        return;
    const uint64_t values[] = {value_of(contents, pair->names[0]), value_of(contents, pair->names[1])};
    run->result.counts.checked[ORACLE_BACKUP]++;
    if (values[0] != values[1])
        run_fail(run, ORACLE_BACKUP, NULL,
                 "the backup of node %d has half a transaction: %s is %" PRIu64 ", and %s is %" PRIu64,
                 backup->process->id, pair->names[0], values[0], pair->names[1], values[1]);
}

void backup_judge(struct backup *backup, struct slice file)
{
    struct run *run = backup->process->run;
    struct contents contents = {.process = backup->process};
    read_file(backup->process, file, &contents);
    run->result.counts.checked[ORACLE_BACKUP]++;
    if (contents.is_share && backup->state == BACKUP_SYNCS)
        run_fail(run, ORACLE_BACKUP, NULL, "the backup of node %d is only a share", backup->process->id);
    const bool are_owed = backup_keys_are_owed(backup->process, backup->state == BACKUP_SAVES);
    for (int i = 0; i < backups_of(run)->key_count; i++) check_key(backup, &contents, i, are_owed);
    for (enum pair_kind kind = 0; kind < PAIR_KINDS; kind++) check_pair(backup, &contents, kind);
    documents_check_unsaved(backup->process);
    buffer_free(&contents.keys);
}
