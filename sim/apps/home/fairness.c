/* The oracle `fair`: no command finds a job in the queue of clients.c while a client is blocked on it, and no
 * blocked client gets one before a client that blocked earlier. It goes by replies, not by reservations. */
#include "sim/apps/home/home.h"

#include "cluster/cluster.h"
#include "session/waiter.h"
#include "shard/shard.h"

struct fairness {
    /* When a process last counted a peer as silent, by its own monotonic clock. */
    int64_t silent_us[RUN_NODES_MAX][ORIGIN_NODES];
};

static int64_t *silent_us_of(const struct process *m)
{
    struct fairness *fairness = m->run->states[CHECKER_FAIRNESS];
    return fairness->silent_us[m->index];
}

static void on_process(struct process *m, enum process_event event)
{
    if (event == PROCESS_CREATED) memset(silent_us_of(m), 0, ORIGIN_NODES * sizeof(int64_t));
}

static void on_step(struct process *m, int actor)
{
    if (!m->node || !m->node->cluster) return;
    for (unsigned peer = 0; peer < ORIGIN_NODES; peer++) {
        if (!atomic_load(&m->node->cluster->transit.is_silent[peer])) continue;
        int64_t *silent_us = &silent_us_of(m)[peer];
        for (int i = 0; i < m->shards_end; i++) {
            const struct shard *shard = m->running[i] ? m->node->shards[i] : NULL;
            if (shard && shard_monotonic_us(shard) > *silent_us) *silent_us = shard_monotonic_us(shard);
        }
    }
}

static bool was_silent(const struct process *m, const struct waiter *waiter)
{
    const _Atomic bool *flag = waiter->offer.is_silent;
    if (!flag) return false;
    return atomic_load(flag) ||
           silent_us_of(m)[flag - m->node->cluster->transit.is_silent] >= waiter->session->created_us;
}

/* The index of the queue's name, if the reply shows that it had a job before the command. Else 0. */
static int find_filled_queue(const struct executed *x)
{
    const int at = slice_is_word(x->argv[0], "BRPOP") ? 2 : 1;
    if (at >= x->argc || !memmem(x->argv[at].ptr, x->argv[at].len, ":queue", 6) || x->reply.len < 4) return 0;
    if (slice_is_word(x->argv[0], "LPUSH")) return x->reply.ptr[0] == ':' && !slice_begins(x->reply, ":1\r");
    const bool pops = at == 2 || slice_is_word(x->argv[0], "RPOP") || slice_is_word(x->argv[0], "BLMOVE");
    return pops && x->reply.ptr[0] != '-' && x->reply.ptr[1] != '-' ? at : 0;
}

static void on_command(struct process *m, const struct executed *x)
{
    const int at = find_filled_queue(x);
    if (!at || !slice_begins(x->argv[at], home_prefix(m->run))) return;
    const struct slice name = x->argv[at];
    const struct followed *key = follow_find_awaited(command_find_partition(x->ctx, name)->follows,
                                                     key_hash(x->ctx->env, name), x->db);
    m->run->result.counts.checked[ORACLE_FAIR]++;
    for (const struct follow_place *place = key ? follow_places(key) : NULL; place; place = place->next) {
        const struct waiter *waiter = place->owner;
        if (&waiter->wants == x->ctx->resumes) return;
        if (atomic_load(&waiter->state) != WAITER_WAITS) continue;
        if (run_exempts(m->run, EXEMPT_FAIR_SILENT, was_silent(m, waiter))) continue;
        run_fail(m->run, ORACLE_FAIR, NULL, "node %d: %s has found a job in %.*s ahead of a blocked %s",
                 m->id, x->ctx->command->full_name, (int)name.len, name.ptr, waiter->command->full_name);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->settings.locks;
}

const struct checker fairness_checker = {.applies = applies,
                                         .state_bytes = sizeof(struct fairness),
                                         .on_process = on_process,
                                         .on_command = on_command,
                                         .on_step = on_step};
