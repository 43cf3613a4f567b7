/* See story.h. */
#include "sim/trace/story.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc.h"
#include "cluster/inspect.h"
#include "crdt/partition/internal.h"
#include "shard/inspect.h"
#include "shard/take.h"
#include "sim/oracle/fold.h"
#include "sim/run/run.h"

static void print_who(const struct process *process)
{
    const struct cluster *cluster = process->up ? process->node->cluster : NULL;
    printf("%10.6f node %d", (double)(run_now_us(process->run) - process->run->start_us) / 1e6, process->index);
    if (cluster) printf(" as %04x%s", (unsigned)(cluster_origin(cluster) >> 48), atomic_load(&cluster->serves) ? "" : " (joins)");
    printf(": ");
}

#define FOLLOWED_MAX 1024

/* Findings write bytes as \xNN. */
static struct slice followed(const struct process *process, char bytes[FOLLOWED_MAX])
{
    size_t len = 0;
    for (const char *at = process->run->options.follow; *at && len < FOLLOWED_MAX; at++) {
        bool is_escape = at[0] == '\\' && at[1] == 'x' && isxdigit((uint8_t)at[2]) && isxdigit((uint8_t)at[3]);
        bytes[len++] = is_escape ? (char)strtol((char[]){at[2], at[3], 0}, NULL, 16) : *at;
        at += is_escape ? 3 : 0;
    }
    return (struct slice){bytes, len};
}

void story_record(const struct process *process, const struct record *record)
{
    const struct slice key = followed(process, (char[FOLLOWED_MAX]){0});
    if (record->op == RECORD_FLUSH ? record->keyspace || record->partition != PARTITION_OF_SLOT(key_slot(key.ptr, key.len))
                                   : !slice_equal(record->key, key))
        return;
    print_who(process);
    printf("op %d, flags %d, keyspace %d:", record->op, record->flags, record->keyspace);
    for (int i = 0; i < record->args_count; i++) {
        int64_t words[8];
        struct slice arg = record->args[i];
        size_t count = arg.len % 8 == 0 && arg.len && arg.len <= sizeof words && memchr(arg.ptr, 0, arg.len) ? arg.len / 8 : 0;
        if (count) memcpy(words, arg.ptr, arg.len);
        for (size_t k = 0; k < count; k++) printf("%c%" PRId64, k ? ',' : ' ', words[k]);
        if (!count) putchar(' ');
        for (size_t k = 0; !count && k < arg.len && k < 24; k++) putchar(isprint((uint8_t)arg.ptr[k]) ? arg.ptr[k] : '?');
    }
    printf("\n");
}

void story_write(const struct process *process, unsigned partition, const struct fold_write *write)
{
    static const char *const acts[] = {"touches", "writes", "adds to", "edits", "removes", "inserts", "deletes", "flushes", "evicts"};
    const struct slice key = followed(process, (char[FOLLOWED_MAX]){0});
    if (write->act == FOLD_FLUSH ? partition != PARTITION_OF_SLOT(key_slot(key.ptr, key.len)) : !slice_equal(write->key, key))
        return;
    print_who(process);
    printf("%s%s in database %d at %u:%" PRIx64 ", having seen", write->clears ? "clears and " : "", acts[write->act], write->db,
           write->origin, write->time);
    for (unsigned origin = 0; origin < write->seen.count; origin++)
        if (write->seen.times[origin]) printf(" %u:%" PRIx64, origin, write->seen.times[origin]);
    printf("\n");
}

void story_sentence(const struct process *process, const char *sentence)
{
    print_who(process);
    puts(sentence);
}

static void print_key(void *context, uint8_t db, struct slice key)
{
    struct buffer text = {0};
    crdt_why(context, db, key, &text);
    printf("    database %d, key %.*s:\n%.*s\n", db, (int)key.len, key.ptr, (int)buffer_len(&text), text.begin);
    buffer_free(&text);
}

/* As DEBUG WHY shows them. */
static void print_partition(const struct process *process, struct slice key)
{
    const uint16_t p = PARTITION_OF_SLOT(key_slot(key.ptr, key.len));
    struct crdt *crdt = process->node->cluster->partitions[p].crdt;
    struct partition *partition = crdt->partition;
    struct store_env *holder = partition->env, env = *shard_env(process->node->shards[0]);
    if (take_word(process->node, partition)) return;
    partition_hold(partition, &env);
    for (struct crdt_cursor cursor = {0}; crdt_scan(crdt, &cursor, print_key, crdt);) continue;
    partition_hold(partition, holder);
}

void story_members(const struct process *process)
{
    const struct cluster *c = process->up ? process->node->cluster : NULL;
    if (!c) return;
    print_who(process);
    printf("members %" PRIx64 ", silent %" PRIx64 ", away %" PRIx64 "; %d partitions lack changes\n",
           atomic_load(&c->members), atomic_load(&c->silent), atomic_load(&c->away), atomic_load(&c->partitions_lacking));
    for (struct cluster_log_view log = {0}; cluster_inspect_next_log(c, &log);) {
        printf("    %04x of node %u: %zu frames, %zu applied; received %" PRIu64 ", complete %" PRIu64 ", on the others",
               (unsigned)(log.origin >> 48), log.node - 1, log.count, log.applied, log.received, log.complete);
        for (int node = 1; node <= process->run->plan.nodes; node++) printf(" %" PRIu64, log.acked[node]);
        printf("; report %" PRIu64 ", counted %" PRIu64 "\n", log.report_round, log.counted_round);
    }
    print_partition(process, followed(process, (char[FOLLOWED_MAX]){0}));
}
