/* Oracles of units: see units.h. */
#include "sim/oracle/units.h"

#include <inttypes.h>

#include "session/waiter.h"
#include "session/session.h"
#include "shard/execute.h"
#include "shard/inspect.h"
#include "shard/take.h"
#include "types/limits.h"

#define CRONS_MAX                                                                                            \
    2 /* looks of a keeper until it finds what waits to be freed: it may have come just behind the first */

/* ---- isolation, unread ---- */

static bool has_keys(const struct command *command)
{
    return command->route == COMMAND_ROUTE_KEY || command->route == COMMAND_ROUTE_KEYS ||
           command->route == COMMAND_ROUTE_SCRIPT;
}

/* A confined script has marked those of its keys. Any other has all, marked or not. */
static struct bitmap256 of_script(const struct session *session)
{
    return bitmap_is_empty(&session->held) ? bitmap_all() : session->held;
}

static bool meets(const struct shard *shard, const struct session *exec, const struct bitmap256 *touched)
{
    struct bitmap256 its = eval_is_under_way(shard, exec) ? of_script(exec) : (struct bitmap256){0};
    for (uint32_t i = 0; i < exec->multi.count; i++) {
        const struct session_queued *q = &exec->multi.items[i];
        if (has_keys(q->command)) dispatch_partitions(shard, exec, q->command, q->argv, q->argc, &its);
    }
    for (int p = bitmap_next(touched, 0); p >= 0; p = bitmap_next(touched, (unsigned)p + 1))
        if (bitmap_has(&its, (unsigned)p)) return true;
    return false;
}

static void judge_isolation(struct process *process, const struct session *session,
                            const struct command_context *ctx)
{
    struct bitmap256 touched = {0};
    if (!has_keys(ctx->command) || session->waiter) return; /* who has waited touches the key that changed, or none */
    for (int i = 0; i < process->shards_end; i++) {
        const struct shard *shard = process->running[i] ? process->node->shards[i] : NULL;
        for (const struct session *s = shard ? shard_sessions(shard) : NULL; s; s = s->all_next) {
            bool runs_script = eval_is_under_way(shard, s);
            if (s == session || (!s->multi.running && !runs_script)) continue;
            if (ctx->command->route == COMMAND_ROUTE_SCRIPT)
                touched = of_script(session);
            else if (bitmap_is_empty(&touched))
                dispatch_partitions(shard, session, ctx->command, ctx->argv, ctx->argc, &touched);
            if (bitmap_is_empty(&touched) || !meets(shard, s, &touched)) continue;
            struct trace_place place = {.client = -1, .node = process->index, .shard = i};
            run_fail(process->run, ORACLE_TRANSACTIONS, &place,
                     "%s of session %" PRIu64 " ran on a partition of the %s that session %" PRIu64
                     " is in the middle of",
                     ctx->command->full_name, session->id, runs_script ? "script" : "EXEC", s->id);
        }
    }
}

void units_executed(struct process *process, const struct shard *shard, const struct session *session,
                    const struct command_context *ctx, size_t reply_start)
{
    judge_isolation(process, session, ctx);
    size_t unread = reply_size(ctx->reply) - reply_size_since(ctx->reply, reply_start) + session->sending_left;
    if (ctx->in_multi || ctx->command->handler == cmd_exec || session->flags & SESSION_MUTE ||
        ctx->command->route == COMMAND_ROUTE_SCRIPT || /* it may have got messages since it began */
        unread <= shard_inspect(shard).unread_max)
        return;
    run_fail(process->run, ORACLE_LIMITS, NULL,
             "node %d: %s ran, although its client has left %zu bytes unread", process->index,
             ctx->command->full_name, unread);
}

/* ---- sleep ---- */

/* Of what its sessions wait for. */
static const char *what_has_come(const struct shard *shard)
{
    if (shard_inspect_has_answers(shard)) return "all answers to a question";
    for (const struct session *s = shard_inspect(shard).partition_waiters; s; s = s->wait_next)
        if (take_word(shard_node(shard), shard_node(shard)->partitions[s->waits_for]) == 0) return "a partition";
    return NULL;
}

/* Who keeps house for a partition looks at it in time. A keeper that found it held looks again a millisecond later. */
static void check_keeper(struct process *process)
{
    struct node *node = process->node;
    int64_t now_ms = 0;
    for (int i = 0; i < process->shards_end; i++)
        if (process->running[i] && shard_env(node->shards[i])->now_ms > now_ms) now_ms = shard_env(node->shards[i])->now_ms;
    int shards = atomic_load(&node->shard_count);
    if (atomic_load(&node->resharding) || atomic_load(&node->stop) || process->run->plan.workload.far_deadlines) return;
    for (int i = 0; i < process->shards_end; i++) /* perhaps it has not told yet */
        if (turn_is_open(process, i) && shard_env(node->shards[i])->next_expiry_ms != INT64_MAX) return;
    for (uint16_t p = 0; p < PARTITION_COUNT; p++) {
        uint16_t keeper = node_keeper(p, (uint16_t)shards);
        int64_t looks_ms = atomic_load(&node->doors[keeper].next_expiry_ms);
        if (looks_ms <= node->expiry_ms[p] || looks_ms <= now_ms + 1 || turn_is_open(process, keeper))
            continue;
        run_fail(process->run, ORACLE_TTL, NULL,
                 "node %d: partition %d has a deadline %" PRId64 " ms before its keeper, shard %d, looks",
                 process->index, p, looks_ms - node->expiry_ms[p], keeper);
    }
}

/* Who holds partitions waits only for a higher one: nobody waits in a circle. */
static void check_order(struct process *process, const struct shard *shard)
{
    for (const struct session *s = shard_inspect(shard).partition_waiters; s; s = s->wait_next)
        if (bitmap_next(&s->held, s->waits_for) >= 0)
            run_fail(process->run, ORACLE_LIVENESS, NULL,
                     "node %d: session %" PRIu64 " waits for partition %d and holds partition %d",
                     process->index, s->id, s->waits_for, bitmap_next(&s->held, s->waits_for));
}

/* The session's entry, or else the oldest one. */
static struct gathering *find_gathering(struct process *process, const struct session *session)
{
    struct gathering *oldest = process->gathering;
    for (struct gathering *g = process->gathering; g < process->gathering + ARRAY_LEN(process->gathering); g++) {
        if (g->session == session) return g;
        if (g->since_us < oldest->since_us) oldest = g;
    }
    return oldest;
}

void units_check_advance(struct process *process, const struct shard *shard)
{
    for (const struct session *s = shard_inspect(shard).partition_waiters; s; s = s->wait_next) {
        if (!s->gathers_since_us || !bitmap_is_empty(&s->also)) continue; /* needs more than before */
        struct gathering *was = find_gathering(process, s);
        bool same = was->session == s && was->since_us == s->gathers_since_us;
        bool has_it = bitmap_has(&s->held, was->waits_for);
        if (same && s->waits_for > was->waits_for && !has_it &&
            shard_iteration_start_us(shard) - s->gathers_since_us >= LIMIT(keep_us))
            run_fail(process->run, ORACLE_LIVENESS, NULL,
                     "node %d: session %" PRIu64 " has gathered partitions for %" PRId64
                     " us, and does not keep them: it waited for %d, and waits for %d",
                     process->index, s->id, shard_monotonic_us(shard) - s->gathers_since_us, was->waits_for,
                     s->waits_for);
        *was = (struct gathering){.session = s, .since_us = s->gathers_since_us, .waits_for = s->waits_for};
    }
}

/* A transaction that asks other shards holds its partitions meanwhile, and so does a script that stands still: it
 * will serve when it ends. */
static bool is_in_exec(const struct process *process)
{
    for (int i = 0; i < process->shards_end; i++)
        for (const struct session *s = process->running[i] ? shard_sessions(process->node->shards[i]) : NULL; s;
             s = s->all_next)
            if (s->multi.running || eval_is_under_way(process->node->shards[i], s)) return true;
    return false;
}

uint64_t units_announced_script(const struct process *process)
{
    uint64_t id = 0;
    for (int i = 0; i < process->shards_end; i++) {
        const struct session *session = process->running[i] ? eval_announced(process->node->shards[i]) : NULL;
        if (session && id) return 0;
        if (session) id = session->id;
    }
    return id;
}

void units_check_script(struct process *process)
{
    struct run *run = process->run;
    uint32_t state = atomic_load(&process->node->script);
    if (!state) return;
    int64_t now = run_now_us(run);
    if (now > run->hindered_until_us) run->hindered_until_us = now;
    if (state & NODE_SCRIPT_BUSY) process->busy_tick = ++run->tick;
    for (int i = 0; i < process->shards_end; i++)
        if (turn_is_open(process, i)) return;
    if (!is_in_exec(process))
        run_fail(run, ORACLE_LIVENESS, NULL, "node %d is busy with a script that has ended", process->index);
}

/* Nobody waits for a key that has something for him. Who has just changed it serves him before he leaves. */
static void check_waiters(struct process *process, const struct shard *shard)
{
    static const char *const types[] = {[ITEM_LIST] = "list", [ITEM_ZSET] = "zset", [ITEM_STREAM] = "stream"};
    for (const struct session *s = shard_sessions(shard); s; s = s->all_next) {
        const struct waiter *w = s->waiter;
        if (s->block != SESSION_WAITS_KEYS || atomic_load(&w->state) != WAITER_WAITS) continue;
        for (int i = 0; i < w->wants.count; i++) {
            struct slice key = w->argv[w->wants.first + i];
            const char *type = link_type_at(process, w->db, key, shard_env(shard)->now_ms);
            if (!type || strcmp(type, types[w->wants.type]) != 0 || w->wants.type == ITEM_STREAM) continue;
            run_fail(process->run, ORACLE_LIVENESS, NULL,
                     "node %d: session %" PRIu64 " waits in %s, although there is a %s at %.*s",
                     process->index, s->id, w->command->full_name, type, (int)key.len, key.ptr);
        }
    }
}

void units_check_sleep(struct process *process)
{
    check_keeper(process);
    for (int i = 0; i < process->shards_end; i++)
        if (process->running[i] && process->node->shards[i]) check_order(process, process->node->shards[i]);
    for (int i = 0; i < process->shards_end; i++)
        if (turn_is_open(process, i)) return; /* it may still knock */
    for (int i = 0; i < process->shards_end && !is_in_exec(process); i++)
        if (process->running[i] && process->node->shards[i]) check_waiters(process, process->node->shards[i]);
    for (int i = 0; i < process->shards_end; i++) {
        const struct shard *shard = process->node->shards[i];
        if (!process->running[i] || !shard || !process->lying[i]) continue;
        if (io_sim_ready(shard_io(shard))) continue;
        const char *what = what_has_come(shard);
        if (what)
            run_fail(process->run, ORACLE_LIVENESS, NULL,
                     "node %d: shard %d sleeps and nobody wakes it, although a session has %s",
                     process->index, i, what);
    }
}

void units_check_taken(struct process *process, const struct shard *shard)
{
    if (shard_inspect(shard).is_new)
        run_fail(process->run, ORACLE_CONFIG, NULL,
                 "node %d: shard %d has taken a partition before it heard of the configuration",
                 process->index, shard_index(shard));
}

void units_check_paused(struct process *process, const struct shard *shard, int64_t pause)
{
    if (!(pause & 1)) return;
    for (const struct session *s = shard_inspect(shard).pause_waiters; s; s = s->wait_next)
        if (link_only_reads(process, s->id))
            run_fail(process->run, ORACLE_LIVENESS, NULL,
                     "node %d: shard %d holds up a session that only reads, while writes are paused",
                     process->index, shard_index(shard));
}

/* Published or not. */
static bool is_on_its_way(const struct ring *ring)
{
    return ring && ring->reserved != atomic_load(&ring->head);
}

void units_check_ended(struct process *process, const struct shard *shard)
{
    const struct node *node = process->node;
    for (int from = 0; from < process->shards_end && !atomic_load(&node->stop); from++)
        if (is_on_its_way(node->rings[from][shard_index(shard)]))
            run_fail(process->run, ORACLE_LIVENESS, NULL,
                     "node %d: shard %d has ended, and mail from shard %d is on its way to it",
                     process->index, shard_index(shard), from);
}

/* ---- rest ---- */

/* Does any shard know that there are large values to free? */
static bool somebody_frees(const struct process *process)
{
    for (int i = 0; i < process->shards_end; i++)
        if (process->running[i] && shard_env(process->node->shards[i])->pending) return true;
    return false;
}

void units_check_pending(struct process *process, const struct shard *shard)
{
    unsigned first, end;
    bool waits = false;
    uint8_t *crons = &process->unfreed_crons[shard_index(shard)];
    shard_share(shard, &first, &end);
    for (unsigned p = first; p < end; p++) waits |= partition_has_pending(process->node->partitions[p]);
    *crons = waits && !somebody_frees(process) ? *crons + 1 : 0;
    if (*crons > CRONS_MAX)
        run_fail(process->run, ORACLE_MEMORY, NULL, "node %d has large values that nobody frees",
                 process->index);
}

void units_check_rest(struct process *process)
{
    const struct node *node = process->node;
    for (int p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = node->partitions[p];
        uint32_t holder = take_word(node, partition) & TAKE_HOLDER;
        if (holder && !turn_is_open(process, (int)holder - 1)) /* housekeeping goes on */
            run_fail(process->run, ORACLE_LIVENESS, NULL,
                     "node %d: partition %d is held, and nobody does anything", process->index, p);
        if (partition_has_pending(partition))
            run_fail(process->run, ORACLE_MEMORY, NULL,
                     "node %d: partition %d has large values that nobody frees", process->index, p);
    }
    for (int i = 0; i < process->shards_end; i++)
        if (atomic_load(&node->doors[i].published_bytes))
            run_fail(process->run, ORACLE_MEMORY, NULL,
                     "node %d: %" PRIu64 " bytes of messages are counted on their way to shard %d, and there are none",
                     process->index, (uint64_t)atomic_load(&node->doors[i].published_bytes), i);
    for (int i = 0; i < process->shards_end; i++)
        for (const struct session *s = process->running[i] ? shard_sessions(node->shards[i]) : NULL; s;
             s = s->all_next)
            if (s->flags & (SESSION_MUTE | SESSION_CLOSING))
                run_fail(process->run, ORACLE_LIMITS, NULL,
                         "node %d: session %" PRIu64 " is still there, its client is not", process->index,
                         s->id);
}
