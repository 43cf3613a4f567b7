/* FT.SEARCH, FT.AGGREGATE and FT.INFO: drives a run (run/run.h) under the shard's locks.
 *
 * A query begins with all partitions locked, and a short one ends there. A longer one unlocks them, visits
 * one partition at a time in its later steps, and then locks all again to catch up with what has changed. If
 * that is too much again it goes another round, with twice the allowance. In a transaction or script it runs
 * to its end at once. */
#include "search/shard/internal.h"

#include <stdlib.h>

#include "base/shares.h"
#include "search/run/exchange.h"
#include "search/run/replies.h"
#include "session/relay.h"
#include "shard/headroom.h"
#include "shard/take.h"
#include "types/limits.h"

#define FIRST_WORK  (8 * (int64_t)LIMIT(carry_work)) /* with all partitions locked */
#define INFO_WORK   (32 * FIRST_WORK)                /* enough to build a small index */
#define ROUNDS_MAX  40
#define SMALL_BYTES (64U << 10) /* a query that holds no more never waits for others */

struct job {
    struct session_job base;
    struct run *run;
    int64_t counted_bytes;
    unsigned round;
    unsigned next_partition; /* in the steps without locks */
    bool needs_locks;
    bool may_wait;     /* it is not in a transaction or script */
    bool lacks_room;   /* and eviction cannot make any */
    bool awaits_trial; /* of other text fields */
    bool covered[KEYSPACE_PARTITIONS_MAX];
};

void queries_count_memory(struct shard *shard, int64_t *counted, size_t bytes)
{
    const int64_t change = (int64_t)bytes - *counted;
    if (!change) return;
    memory_add_buffers(shard, change);
    atomic_fetch_add(&shard_node(shard)->search.query_bytes, change);
    *counted = (int64_t)bytes;
}

/* Once all queries together hold half of what one may, the large ones take turns: the leader runs to its end.
 * Otherwise a few dozen clients would evict the whole cache. */
static bool may_grow(struct shard *shard, struct job *job)
{
    const struct search_arena *arena = &job->run->arena;
    struct job *leader = NULL;
    if (LIKELY(arena->bytes <= SMALL_BYTES) || !arena->limit || !job->may_wait) return true;
    queries_count_memory(shard, &job->counted_bytes, arena->bytes);
    return (size_t)atomic_load(&shard_node(shard)->search.query_bytes) <= arena->limit / 2 ||
           atomic_compare_exchange_strong(&catalog_of(shard)->leader, &leader, job) || leader == job;
}

bool queries_is_part(const struct command_context *ctx)
{
    return ctx->session->relay && ctx->session->relay->is_part && ctx->session->flags & SESSION_PROXY;
}

/* ---- checks ---- */

bool queries_may_read(const struct command_context *ctx, const struct definition *index,
                      struct search_error *error)
{
    const struct session *session = ctx->session;
    for (size_t i = 0; session->flags & SESSION_RESTRICTED && i < index->schema.prefix_count; i++)
        if (!acl_may_read_prefix(session->user, 0, index->schema.prefixes[i]))
            return search_fail(
                error, "NOPERM The user may not read all keys that begin with '%.*s', which the index covers",
                SEARCH_SHOWN(index->schema.prefixes[i]));
    return true;
}

bool queries_check_coverage(const struct command_context *ctx, const struct definition *index,
                            struct search_error *error)
{
    const struct home_keys *keys = ctx->home_keys;
    if (ctx->visible && !queries_is_part(ctx) && !bitmap_covers(*ctx->visible, bitmap_all()))
        return search_fail(
            error,
            "CROSSSLOT The index has keys on several nodes. Send the command outside MULTI and scripts");
    if (!keys || (!keys->has_moving && !ctx->hides_home)) return true;
    if (catalog_home_extent(index, keys) == HOME_HAS_NONE) return true;
    return search_fail(
        error, keys->has_moving
                   ? "TRYAGAIN The index's keys are being moved, because cluster-home-keys has changed"
                   : "CLUSTERDOWN The index has home keys, and this node knows no home");
}

/* ---- visiting ---- */

static bool is_visiting(const struct run *run)
{
    return run->stage <= RUN_COLLECT;
}

static enum upkeep_result visit(struct shard *shard, struct job *job, struct partition *partition,
                                struct upkeep_step *step)
{
    const uint64_t bytes = partition->derived->bytes;
    const enum upkeep_result result = run_visit(job->run, partition, step);
    if (UNLIKELY(partition->derived->bytes != bytes)) {
        memory_account(shard, partition);
        step->may_build = !headroom_is_exceeded(shard);
    }
    const bool is_stalled = result == UPKEEP_NEEDS_ROOM && job->lacks_room;
    job->run->is_stalled |= is_stalled;
    /* FT.INFO reports the progress of a build that it cannot finish. */
    if (job->run->request.verb == VERB_INFO && (is_stalled || (result == UPKEEP_MORE && step->work <= 0)))
        return UPKEEP_DONE;
    if (!is_stalled) return result;
    search_fail(&job->run->error, "OOM The index cannot be built, as used memory > 'maxmemory'");
    run_give_up(job->run);
    return UPKEEP_NO_MEMORY;
}

/* With all partitions held. False: the run cannot go on now. */
static bool visit_all(struct shard *shard, struct job *job, struct upkeep_step *step)
{
    struct partition *const *partitions = shard_node(shard)->partitions;
    for (unsigned i = 0; i < job->run->visit_count; i++) {
        if (!job->covered[i]) continue;
        if (!may_grow(shard, job)) return false;
        enum upkeep_result result;
        do result = visit(shard, job, keyspace_open(partitions, keyspace_at(partitions, i)), step);
        while (result == UPKEEP_MORE && step->work > 0);
        if (result != UPKEEP_DONE) return false;
    }
    text_fields_keep_built(shard);
    if (job->run->stage == RUN_STATISTICS)
        run_end_statistics(job->run);
    else
        run_settle(job->run, partitions, job->covered);
    return true;
}

static bool may_get_room(struct shard *shard)
{
    const struct catalog *catalog = catalog_of(shard);
    return atomic_load(&catalog->has_trial) || atomic_load(&catalog->flags.discarded_parts) ||
           headroom_can_evict(shard);
}

/* Without locks. It passes over a partition that is busy, which visit_all() then sees. True: it has come to
 * the end. */
static bool visit_some(struct shard *shard, struct job *job, struct upkeep_step *step)
{
    struct run *run = job->run;
    for (; job->next_partition < run->visit_count && is_visiting(run); job->next_partition++) {
        struct partition *partition = keyspace_at(shard_node(shard)->partitions, job->next_partition);
        if (step->work <= 0 || !may_grow(shard, job)) return false;
        if (!job->covered[job->next_partition]) continue;
        if (!take_try(shard, partition) && !take_insist(shard, partition)) continue;
        const bool is_gone = run->index->is_dropped || run->matcher.text_fields & ~run->index->text.indexed;
        const enum upkeep_result result = is_gone ? UPKEEP_DONE : visit(shard, job, partition, step);
        take_leave(shard, partition);
        if (result == UPKEEP_NEEDS_ROOM) job->lacks_room = !may_get_room(shard);
        if (result == UPKEEP_NEEDS_ROOM || result == UPKEEP_MORE) return false;
    }
    return true;
}

static struct upkeep_step begin_step(struct shard *shard, int64_t work)
{
    return (struct upkeep_step){&search_state(shard)->tools, work, !headroom_is_exceeded(shard)};
}

static bool step_job(struct shard *shard, struct session_job *base)
{
    struct job *job = OWNER_OF(base, struct job, base);
    struct run *run = job->run;
    struct upkeep_step step = begin_step(shard, 4 * FIRST_WORK);
    if (job->needs_locks) return true;
    if (job->awaits_trial) return job->needs_locks = !atomic_load(&catalog_of(shard)->has_trial);
    if (is_visiting(run)) {
        job->needs_locks = visit_some(shard, job, &step);
    } else if (may_grow(shard, job)) {
        run_finish_some(run, &step.work);
        job->needs_locks = run->stage >= RUN_DONE;
    }
    queries_count_memory(shard, &job->counted_bytes, run->arena.bytes);
    return job->needs_locks;
}

static void end_job(struct shard *shard, struct session_job *base)
{
    struct job *job = OWNER_OF(base, struct job, base);
    _Atomic(struct job *) *leader = &catalog_of(shard)->leader;
    if (atomic_load(leader) == job) atomic_store(leader, NULL);
    queries_count_memory(shard, &job->counted_bytes, 0);
    index_tools_trim(&search_state(shard)->tools);
    run_destroy(job->run);
    free(job);
}

/* ---- with all partitions held ---- */

static enum request_verb verb_of(const struct command *command)
{
    if (command->handler == cmd_ft_search) return VERB_SEARCH;
    return command->handler == cmd_ft_aggregate ? VERB_AGGREGATE : VERB_INFO;
}

static void begin_run(struct command_context *ctx, struct run *run)
{
    const struct relay_answers *answers = relay_answers(ctx->session);
    run->is_part = queries_is_part(ctx);
    if (answers->lines.failed) {
        run_give_up(run);
    } else if (answers->were_asked) {
        exchange_begin_merge(run, (struct slice){answers->lines.begin, buffer_len(&answers->lines)});
    } else if (run->request.cursor_rows && ctx->session->flags & SESSION_PROXY && !run->is_part) {
        search_fail(&run->error,
                    "ERR WITHCURSOR cannot be used in a transaction or script that runs on another node");
        run_give_up(run);
    } else {
        run_begin(run, ctx->partitions, &search_state(ctx->shard)->tools);
    }
}

/* NULL: there is no such index, it may not be used, or there is no memory. */
static struct job *create_job(struct command_context *ctx, struct search_error *error)
{
    const uint64_t maxmemory = ctx->config->maxmemory_bytes;
    const enum request_verb verb = verb_of(ctx->command);
    if (!catalog_update(ctx->shard) && !search_lack_memory(error)) return NULL;
    struct definition *index = catalog_resolve(ctx->shard, ctx->argv[1]);
    if (!index && verb == VERB_INFO) search_fail(error, "Unknown index name");
    if (!index) search_fail(error, "%.*s: no such index", SEARCH_SHOWN(ctx->argv[1]));
    if (index && index->problem.text[0])
        search_fail(error, "%s, which the index has. Drop it and create it anew", index->problem.text);
    if (!index || error->text[0] || !queries_may_read(ctx, index, error)) return NULL;
    struct job *job = calloc(1, sizeof *job);
    struct run *run = job ? run_create(index, verb, ctx->argv + 2, (size_t)ctx->argc - 2,
                                       maxmemory ? share_bytes(SHARE_COPIES, maxmemory) : 0)
                          : NULL;
    if (!run) {
        free(job);
        search_lack_memory(error);
        return NULL;
    }
    job->base = (struct session_job){step_job, end_job};
    job->run = run;
    if (run->stage != RUN_FAILED) begin_run(ctx, run);
    return job;
}

static void demand_text(struct shard *shard, struct job *job)
{
    struct run *run = job->run;
    const enum text_demand result =
        text_fields_demand(shard, run->index, run->matcher.text_fields, job->may_wait);
    job->awaits_trial = result == TEXT_WAITS;
    if (result != TEXT_LACKS_ROOM) return;
    search_fail(&run->error,
                "OOM There is no room below 'maxmemory' to index the text that the query searches");
    run_give_up(run);
}

/* True: the run is done, or has failed. */
static bool advance(const struct command_context *ctx, struct job *job, int64_t work)
{
    struct run *run = job->run;
    struct upkeep_step step = begin_step(ctx->shard, work);
    if (is_visiting(run) && !queries_check_coverage(ctx, run->index, &run->error)) run_give_up(run);
    if (is_visiting(run)) demand_text(ctx->shard, job);
    for (unsigned i = 0; is_visiting(run) && i < run->visit_count; i++)
        job->covered[i] = command_covers(ctx, keyspace_at(ctx->partitions, i));
    while (is_visiting(run) && !job->awaits_trial && visit_all(ctx->shard, job, &step)) {
    }
    /* Its documents are read for the reply, so they have to stay locked. */
    if (run->request.verb == VERB_SEARCH && !run->is_merged) step.work = INT64_MAX;
    run_finish_some(run, &step.work);
    job->next_partition = 0;
    job->needs_locks = false;
    return run->stage >= RUN_DONE;
}

bool queries_prepare(struct command_context *ctx)
{
    struct session *session = ctx->session;
    struct search_error ignored = {{0}}; /* the handler finds it again */
    struct job *job = session->job ? OWNER_OF(session->job, struct job, base) : NULL;
    if (job && is_visiting(job->run) && job->run->index->is_dropped) session_end_job(session);
    if (!session->job) job = create_job(ctx, &ignored);
    if (!job) return true;
    session->job = &job->base;
    job->may_wait = true;
    const int64_t work = job->run->request.verb == VERB_INFO ? INFO_WORK : FIRST_WORK << job->round;
    job->round += job->round < ROUNDS_MAX;
    const bool was_visiting = is_visiting(job->run);
    const bool is_done = advance(ctx, job, work);
    const struct node_host *host = &shard_node(ctx->shard)->host;
    if (UNLIKELY(host->point != NULL) && was_visiting && !is_visiting(job->run))
        host->point(host->context, ctx->shard, NODE_SEARCHED);
    return is_done;
}

static void reply_result(struct command_context *ctx, struct job *job)
{
    struct run *run = job->run;
    struct upkeep_step step = begin_step(ctx->shard, INT64_MAX);
    const size_t before = reply_len(ctx->reply);
    bool works = run->stage == RUN_DONE;
    if (works && run->is_part) {
        works = exchange_reply(run, ctx->partitions, &step, ctx->reply);
    } else if (works && run->request.verb == VERB_SEARCH) {
        works = reply_search(run, ctx->partitions, &step, ctx->reply);
    } else if (works && run->request.verb == VERB_INFO) {
        reply_index_info(run, catalog_of(ctx->shard)->cursor_count, ctx->reply);
    } else if (works && run->request.cursor_rows) {
        cursors_open(ctx, run, job->counted_bytes);
        job->run = NULL;
        job->counted_bytes = 0;
    } else if (works) {
        reply_aggregate(run, 0, pipeline_row_count(run->request.pipeline), ctx->reply);
    }
    if (works) return;
    run_give_up(run);
    reply_truncate(ctx->reply, before);
    reply_error(ctx->reply, run->error.text);
}

static void answer(struct command_context *ctx)
{
    struct search_error error = {{0}};
    if (ctx->session->job) {
        reply_result(ctx, OWNER_OF(ctx->session->job, struct job, base));
        return;
    }
    struct job *job = create_job(ctx, &error);
    if (!job) {
        reply_error(ctx->reply, error.text);
        return;
    }
    job->lacks_room = true; /* it cannot wait for eviction */
    CHECK(advance(ctx, job, INT64_MAX));
    reply_result(ctx, job);
    end_job(ctx->shard, &job->base);
}

void cmd_ft_search(struct command_context *ctx)
{
    answer(ctx);
}

void cmd_ft_aggregate(struct command_context *ctx)
{
    answer(ctx);
}

void cmd_ft_info(struct command_context *ctx)
{
    answer(ctx);
}
