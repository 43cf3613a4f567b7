/* See story.h. */
#include "sim/trace/story.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/crc.h"
#include "cluster/cluster.h"
#include "shard/node.h"
#include "sim/run/run.h"

static void print_who(const struct process *process)
{
    const struct cluster *cluster = process->up ? process->node->cluster : NULL;
    printf("%10.6f node %d", (double)(run_now_us(process->run) - process->run->start_us) / 1e6, process->index);
    if (cluster) printf(" as %d%s", atomic_load(&cluster->replica), atomic_load(&cluster->serves) ? "" : " (joins)");
    printf(": ");
}

void story_record(const struct process *process, const struct record *record)
{
    const char *key = process->run->options.follow;
    if (record->op == RECORD_FLUSH ? record->keyspace || record->partition != PARTITION_OF_SLOT(key_slot(key, strlen(key)))
                                   : !slice_equal(record->key, (struct slice){key, strlen(key)}))
        return;
    print_who(process);
    printf("op %d, flags %d, keyspace %d, %" PRIx64 ".%d:", record->op, record->flags, record->keyspace,
           stamp_time(record->stamp), stamp_replica(record->stamp));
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

void story_sentence(const struct process *process, const char *sentence)
{
    print_who(process);
    puts(sentence);
}

static double seconds_of(const struct process *process, uint64_t time)
{
    return time ? (double)(stamp_ms(time << STAMP_REPLICA_BITS) - io_sim_realtime_us(process->world) / 1000) / 1e3 : 0;
}

void story_members(const struct process *process)
{
    static const char *const states[] = {"", "joins", "serves", "is lost", "is gone"};
    const struct cluster *c = process->up ? process->node->cluster : NULL;
    if (!c) return;
    print_who(process);
    printf("frames %" PRIu64 " to %" PRIu64 ", horizon %.3f s, source %d\n", c->ring_first, c->number,
           seconds_of(process, atomic_load(&c->horizon)), c->source);
    for (uint16_t r = 1; r < c->members.end; r++) {
        const struct cluster_peer *peer = &c->peers[r];
        if (!peer->is_counted && c->members.of[r].state % MEMBER_GONE == 0) continue;
        printf("    %d %s%s%s%s%s%s%s: received %" PRIu64 ", applied %" PRIu64 ", confirmed %" PRIu64 ", time %.3f, low %.3f\n", r,
               states[c->members.of[r].state], peer->is_counted ? ", counted" : "", peer->has_begun ? ", begun" : "",
               peer->is_reported ? ", reported" : "", peer->held ? ", held" : "", peer->in ? ", in" : "", peer->out ? ", out" : "",
               peer->received, peer->applied, peer->confirmed, seconds_of(process, peer->time), seconds_of(process, peer->low));
    }
}
