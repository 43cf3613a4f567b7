/* See promises.h. */
#include "sim/oracle/promises.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc.h"
#include "cluster/causal/token.h"
#include "persist/wal/log.h"
#include "shard/inspect.h"
#include "shard/take.h"
#include "sim/oracle/writes.h"

#define PROBE          "probe:"
#define PROBES_PER_RUN 60
#define HANDED_WAIT_MS 10000
#define SPARE          PLAN_NODES_MAX

/* The vectors of all partitions. */
struct state {
    struct version of[PARTITION_COUNT];
};

/* An operator's question. Only one of each kind is open at a time. */
struct probe {
    const struct op *op; /* whose answer is awaited */
    const struct link *link;
    const struct process *source;
    struct state wanted;
};

struct logged {
    uint64_t epoch;
    unsigned partition;
    struct version version;
};

struct promises {
    struct probe wait, token;
    const struct process *target; /* of the token that a plot has asked for; NULL: any node */
    bool has_target_answered;
    int64_t next_us;
    struct state disks[PLAN_NODES_MAX + 1];
    struct undurable {
        struct logged *items;
        size_t count;
    } undurable[PLAN_NODES_MAX];
};

static void state_free(struct state *state)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) version_free(&state->of[p]);
}

static void state_copy(struct state *state, const struct state *from)
{
    state_free(state);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) version_merge(&state->of[p], &from->of[p]);
}

/* A partition in which the node lacks something, or -1. `or_had`: its earlier starts count, too. */
static int find_lack(const struct process *process, const struct state *wanted, bool or_had)
{
    struct version has = {0};
    int lacking = -1;
    for (unsigned p = 0; p < PARTITION_COUNT && lacking < 0; p++) {
        if (!wanted->of[p].count) continue;
        version_clear(&has);
        if (process->up) writes_read_version(process, p, &has);
        if (or_had) version_merge(&has, &process->run->writes->had[process->index][p]);
        if (version_lacks(&has, &wanted->of[p]) >= 0) lacking = (int)p;
    }
    version_free(&has);
    return lacking;
}

struct promises *promises_create(void)
{
    struct promises *promises = calloc(1, sizeof *promises);
    CHECK(promises);
    return promises;
}

static void drop_undurable(struct undurable *list)
{
    while (list->count) version_free(&list->items[--list->count].version);
    free(list->items);
    list->items = NULL;
}

void promises_free(struct promises *promises)
{
    if (!promises) return;
    state_free(&promises->wait.wanted);
    state_free(&promises->token.wanted);
    for (int i = 0; i <= SPARE; i++) state_free(&promises->disks[i]);
    for (int i = 0; i < PLAN_NODES_MAX; i++) drop_undurable(&promises->undurable[i]);
    free(promises);
}

/* ---- WAIT and SESSION WAIT ---- */

static struct process *any_process(struct run *run)
{
    return &run->processes[prng_below(&run->faults, (uint64_t)run->plan.nodes)];
}

static bool is_idle(const struct process *process)
{
    const struct client *client = process_operator(process);
    return client->state == CLIENT_OPEN && client->link && !link_outstanding(client->link);
}

static bool is_open(const struct probe *probe)
{
    return probe->op && !probe->link->closed && probe->link->process->up &&
           probe->link->life == probe->link->process->life;
}

static void ask(struct probe *probe, const struct process *process, const char *line)
{
    struct client *client = process_operator(process);
    probe->op = client_say(client, line) ? client->link->ops[client->link->count - 1] : NULL;
    probe->link = client->link;
}

static int draw_timeout_ms(struct run *run)
{
    return 1 << prng_below(&run->faults, 10);
}

void promises_ask(struct run *run)
{
    struct promises *promises = run->promises;
    char line[64];
    if (run_now_us(run) < promises->next_us) return;
    promises->next_us = run_now_us(run) + run->plan.duration_us / PROBES_PER_RUN;
    const struct process *process = any_process(run);
    struct probe *probe = prng_below(&run->faults, 2) ? &promises->wait : &promises->token;
    if (is_open(probe) || !is_idle(process) || run->plot.script) return;
    probe->source = process;
    promises->target = NULL;
    state_free(&probe->wanted);
    if (probe == &promises->token) {
        ask(probe, process, "SESSION TOKEN");
        return;
    }
    (void)snprintf(line, sizeof line, "INCR " PROBE "%d", (int)prng_below(&run->faults, 4));
    client_say(process_operator(process), line);
    (void)snprintf(line, sizeof line, "WAIT %d %d",
                   1 + (int)prng_below(&run->faults, (uint64_t)run->plan.nodes - 1), draw_timeout_ms(run));
    ask(probe, process, line);
}

bool promises_hand_token(const struct process *source, const struct process *target)
{
    struct promises *promises = source->run->promises;
    if (is_open(&promises->token)) return false;
    if (promises->target == target && promises->has_target_answered) {
        promises->target = NULL;
        return true;
    }
    if (!is_idle(source)) return false;
    promises->target = target;
    promises->has_target_answered = false;
    promises->token.source = source;
    ask(&promises->token, source, "SESSION TOKEN");
    return false;
}

void promises_executed(struct process *process, const struct slice *argv, int argc)
{
    struct promises *promises = process->run->promises;
    counts_executed(process, argv, argc);
    if (argc != 2) return;
    if (process == promises->wait.source && argv[1].len > strlen(PROBE) &&
        !memcmp(argv[1].ptr, PROBE, strlen(PROBE))) {
        const unsigned p = PARTITION_OF_SLOT(key_slot(argv[1].ptr, argv[1].len));
        if (is_open(&promises->wait) && !promises->wait.op->executed)
            writes_read_version(process, p, &promises->wait.wanted.of[p]);
    }
    if (process != promises->token.source || !slice_is_word(argv[1], "TOKEN")) return;
    state_free(&promises->token.wanted);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) /* what is locked, no client has seen yet */
        if (!take_word(process->node, process->node->partitions[p]))
            writes_read_version(process, p, &promises->token.wanted.of[p]);
}

static void check_wait(struct run *run, const struct probe *probe, long told)
{
    const struct op *write = probe->link->ops[probe->op->index - 1];
    int copies = 0;
    if (!write->executed || !write->reply_len || write->reply[0] != ':') return;
    for (int i = 0; i < PLAN_NODES_MAX; i++)
        copies += run->processes[i].run && &run->processes[i] != probe->source &&
                  find_lack(&run->processes[i], &probe->wanted, true) < 0;
    if (told > copies)
        run_fail(run, ORACLE_PEERS, NULL,
                 "node %d answers WAIT with %ld, but only %d others have had the write", probe->source->index,
                 told, copies);
}

static void hand_token_on(struct run *run, struct probe *probe, struct slice reply)
{
    char line[TOKEN_TEXT_MAX + 64];
    const struct process *target = run->promises->target;
    const struct process *other = target ? target : any_process(run);
    const char *token = (const char *)memchr(reply.ptr, '\n', reply.len) + 1;
    probe->op = NULL;
    if (reply.ptr[0] != '$' || run->healing || !is_idle(other)) return;
    (void)snprintf(line, sizeof line, "SESSION WAIT %.*s %d", (int)(reply.ptr + reply.len - 2 - token), token,
                   target ? HANDED_WAIT_MS : draw_timeout_ms(run));
    ask(probe, other, line);
}

void promises_answered(struct link *link, const struct op *op, struct slice reply)
{
    struct run *run = link->process->run;
    struct probe *probe = op == run->promises->wait.op ? &run->promises->wait : &run->promises->token;
    if (op != probe->op) return;
    if (op->argc == 2) {
        hand_token_on(run, probe, reply);
        return;
    }
    const long told = reply.ptr[0] == ':' ? strtol(reply.ptr + 1, NULL, 10) : 0;
    if (probe == &run->promises->wait) {
        check_wait(run, probe, told);
    } else if (told && is_open(probe)) {
        const int lacking = find_lack(link->process, &probe->wanted, false);
        run->promises->has_target_answered = true;
        if (lacking >= 0)
            run_fail(run, ORACLE_PEERS, NULL,
                     "node %d answers SESSION WAIT with 1, but in partition %d it lacks what node %d had",
                     link->process->index, lacking, probe->source->index);
    }
    probe->op = NULL;
}

/* ---- disks ---- */

static void note_durable(const struct process *process, uint64_t epoch)
{
    struct promises *promises = process->run->promises;
    struct undurable *list = &promises->undurable[process->index];
    size_t left = 0;
    for (size_t i = 0; i < list->count; i++) {
        struct logged *logged = &list->items[i];
        if (logged->epoch > epoch) {
            list->items[left++] = *logged;
            continue;
        }
        version_merge(&promises->disks[process->index].of[logged->partition], &logged->version);
        version_free(&logged->version);
    }
    list->count = left;
}

void promises_logged(struct process *process, unsigned partition, uint64_t epoch)
{
    struct undurable *list = &process->run->promises->undurable[process->index];
    if (list->count % 256 == 0) {
        note_durable(process, atomic_load(&process->node->log->durable));
        struct logged *items = realloc(list->items, (list->count + 512) * sizeof *items);
        CHECK(items);
        list->items = items;
    }
    struct logged *logged = &list->items[list->count++];
    *logged = (struct logged){.epoch = epoch, .partition = partition};
    writes_read_version(process, partition, &logged->version);
}

void promises_process_ends(struct process *process, uint64_t durable_epoch)
{
    note_durable(process, durable_epoch);
    drop_undurable(&process->run->promises->undurable[process->index]);
}

void promises_loaded(struct process *process)
{
    const int lacking = find_lack(process, &process->run->promises->disks[process->index], false);
    if (lacking >= 0)
        run_fail(process->run, ORACLE_DURABILITY, NULL,
                 "node %d has started without writes of partition %d that were durable on its disk",
                 process->index, lacking);
}

void promises_back_up(const struct process *process)
{
    struct promises *promises = process->run->promises;
    state_copy(&promises->disks[SPARE], &promises->disks[process->index]);
}

void promises_restore(const struct process *process)
{
    struct promises *promises = process->run->promises;
    state_copy(&promises->disks[process->index], &promises->disks[SPARE]);
}

void promises_wipe(const struct process *process)
{
    state_free(&process->run->promises->disks[process->index]);
}
