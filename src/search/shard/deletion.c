/* Deletes the documents of an index, for FT.DROPINDEX with DD.
 *
 * The first slice has all partitions, and is enough for a small index. Each further one holds only one of
 * the partitions that still have documents. A partition is finished once it has been found without any, so a
 * document that is written there later stays. In a transaction or script the handler deletes all at once.
 *
 * Invariants
 *  D1 A key is deleted only under the lock with which it was found in an up-to-date part.
 *  D2 Each slice is an atomic operation of its own, which consists of ordinary deletions.
 *  D3 The index is dropped last, so a command that has ended early can be repeated.
 *  D4 A job deletes from one definition. It fails if its name comes to mean another.
 *  D5 Writers cannot outpace it: a slice is longer by the keys that its partition has gained since the last.
 *
 * Tests: test/blackbox/search/. */
#include "search/shard/internal.h"

#include <stdlib.h>

#include "store/home.h"
#include "types/limits.h"

#define SLICE_WORK  (32 * (int64_t)LIMIT(carry_work))
#define DELETE_WORK 128

struct deletion {
    struct session_job base;
    struct definition *index;
    struct bitmap256 remaining;     /* the partitions that are not finished */
    unsigned partition;             /* of the last slice */
    bool has_failed;                /* for lack of memory */
    uint64_t home_term;             /* in which it has deleted home keys; or 0 */
    uint64_t keys[PARTITION_COUNT]; /* after the last slice there */
};

struct slice_of_work {
    struct upkeep_step step;
    int64_t extra_documents; /* that it may delete beyond its work */
    struct buffer keys;
};

/* ---- one partition ---- */

/* False: the work is used up before the end. */
static bool list_keys(const struct index_part *part, struct slice_of_work *slice)
{
    buffer_clear(&slice->keys);
    for (uint32_t number = 0; number < part->segment_count; number++) {
        const struct segment *segment = part->segments[number];
        for (uint32_t word = 0; segment && word < SEGMENT_WORDS; word++)
            for (uint64_t left = segment->indexed[word]; left; left &= left - 1) {
                if (slice->step.work <= 0 && slice->extra_documents-- <= 0) return false;
                const struct doc_record *record =
                    segment->slots[64 * word + (unsigned)__builtin_ctzll(left)].record;
                const struct slice key = record_key(record);
                hit_write_value(&slice->keys, (struct search_value){SEARCH_STRING, .string = key});
                slice->step.work -= DELETE_WORK + (key.ptr + key.len - (const char *)record) / 4;
            }
    }
    return true;
}

static void delete_document(struct command_context *ctx, struct partition *partition, struct slice name)
{
    struct entry entry;
    const struct key key = {.name = name, .hash = key_hash(ctx->env, name)};
    if (!entry_find(&entry, partition, &key)) return;
    entry_notify(&entry, CONFIG_EVENT_GENERIC, "del");
    mutate_key_delete(&entry, RECORD_DELETED);
}

/* Each deletion changes the part, so the keys are listed first. */
static enum upkeep_result delete_some(struct command_context *ctx, const struct definition *index,
                                      struct partition *partition, struct slice_of_work *slice)
{
    struct index_part *part;
    struct search_value key;
    if (!command_changes(ctx, partition)) return UPKEEP_DONE;
    enum upkeep_result result =
        upkeep_update(keyspace_open(ctx->partitions, partition), index, &slice->step, &part);
    if (result == UPKEEP_DONE) {
        if (!list_keys(part, slice)) result = UPKEEP_MORE;
        if (slice->keys.failed) result = UPKEEP_NO_MEMORY;
        for (struct slice rest = {slice->keys.begin, buffer_len(&slice->keys)};
             !slice->keys.failed && hit_read_value(&rest, &key);)
            delete_document(ctx, partition, key.string);
    }
    memory_account(ctx->shard, partition);
    return result;
}

/* It builds the index even beyond maxmemory, since the deletions will make room. */
static struct slice_of_work begin_slice(const struct command_context *ctx, int64_t work)
{
    return (struct slice_of_work){.step = {&search_state(ctx->shard)->tools, work, true}};
}

/* ---- checks ---- */

static struct deletion *deletion_of(const struct session *session)
{
    return session->job ? OWNER_OF(session->job, struct deletion, base) : NULL;
}

static bool may_write_documents(const struct command_context *ctx, const struct definition *index,
                                struct search_error *error)
{
    const struct session *session = ctx->session;
    for (size_t i = 0; session->flags & SESSION_RESTRICTED && i < index->schema.prefix_count; i++)
        if (!acl_may_write_prefix(session->user, 0, index->schema.prefixes[i]))
            return search_fail(
                error,
                "NOPERM The user may not delete all keys that begin with '%.*s', which the index covers",
                SEARCH_SHOWN(index->schema.prefixes[i]));
    return true;
}

static bool may_delete(const struct command_context *ctx, const struct definition *index,
                       struct search_error *error)
{
    const struct deletion *deletion = deletion_of(ctx->session);
    if (deletion && deletion->index != index) /* D4 */
        return search_fail(error,
                           "ERR The index was changed or replaced while its documents were being deleted. "
                           "It was not dropped");
    if (index->problem.text[0])
        return search_fail(error, "%s, so the index's documents are unknown. Drop it without DD",
                           index->problem.text);
    return queries_may_read(ctx, index, error) && may_write_documents(ctx, index, error) &&
           queries_check_coverage(ctx, index, error);
}

/* ---- the job ---- */

static bool step_job(struct shard *shard, struct session_job *base)
{
    return true; /* all its work needs a lock */
}

static void end_job(struct shard *shard, struct session_job *base)
{
    struct deletion *deletion = OWNER_OF(base, struct deletion, base);
    index_tools_trim(&search_state(shard)->tools);
    definition_release(deletion->index);
    free(deletion);
}

static uint64_t count_keys(const struct command_context *ctx, unsigned id)
{
    uint64_t keys = 0;
    KEYSPACE_EACH_IN(partition, ctx->partitions, id, id + 1)
        keys += partition_keys(keyspace_open(ctx->partitions, partition), 0);
    return keys;
}

static uint64_t home_term_of(const struct command_context *ctx)
{
    return ctx->uses_home ? atomic_load(&home_store_in(ctx->partitions)->writer_term) : 0;
}

/* NULL: no memory. */
static struct deletion *begin_job(struct command_context *ctx, struct definition *index)
{
    struct deletion *deletion = malloc(sizeof *deletion);
    if (!deletion) return NULL;
    *deletion = (struct deletion){.base = {step_job, end_job},
                                  .index = definition_retain(index),
                                  .remaining = bitmap_all(),
                                  .home_term = home_term_of(ctx)};
    for (unsigned id = 0; id < PARTITION_COUNT; id++) deletion->keys[id] = count_keys(ctx, id);
    ctx->session->job = &deletion->base;
    return deletion;
}

static void visit(struct command_context *ctx, struct deletion *deletion, unsigned id,
                  struct slice_of_work *slice)
{
    const uint64_t keys = count_keys(ctx, id);
    bool is_finished = true;
    slice->extra_documents = keys > deletion->keys[id] ? (int64_t)(keys - deletion->keys[id]) : 0; /* D5 */
    slice->step.work += slice->extra_documents * DELETE_WORK; /* the part may have to be built first */
    KEYSPACE_EACH_IN(partition, ctx->partitions, id, id + 1) {
        const enum upkeep_result result = delete_some(ctx, deletion->index, partition, slice);
        deletion->has_failed |= result == UPKEEP_NO_MEMORY;
        is_finished &= result == UPKEEP_DONE;
    }
    deletion->keys[id] = count_keys(ctx, id);
    if (is_finished) bitmap_drop(&deletion->remaining, id);
}

static void run_slice(struct command_context *ctx, struct deletion *deletion)
{
    struct slice_of_work slice = begin_slice(ctx, SLICE_WORK);
    /* The deletions of an earlier term may never have been committed. */
    if (deletion->home_term != home_term_of(ctx)) deletion->remaining = bitmap_all();
    deletion->home_term = home_term_of(ctx);
    const struct bitmap256 due = bitmap_and(deletion->remaining, *ctx->held);
    for (int id = bitmap_next(&due, 0); id >= 0 && !deletion->has_failed;
         id = bitmap_next(&due, (unsigned)id + 1))
        visit(ctx, deletion, (unsigned)id, &slice);
    buffer_free(&slice.keys);
}

/* In turn, so that the clients of other shards find each partition free most of the time. */
static void choose_partition(struct deletion *deletion, struct session *session)
{
    const int next = bitmap_next(&deletion->remaining, (deletion->partition + 1) % PARTITION_COUNT);
    deletion->partition = (unsigned)(next < 0 ? bitmap_next(&deletion->remaining, 0) : next);
    DCHECK(deletion->partition < PARTITION_COUNT && bitmap_is_empty(&session->also));
    bitmap_add(&session->also, deletion->partition);
}

bool deletion_advance(struct command_context *ctx, struct definition *index)
{
    const bool holds_all = bitmap_covers(*ctx->held, bitmap_all());
    struct deletion *deletion = deletion_of(ctx->session);
    struct search_error ignored = {{0}}; /* the handler finds it again */
    if (!may_delete(ctx, index, &ignored)) return true;
    if (!deletion && holds_all) deletion = begin_job(ctx, index);
    if (!deletion) return true;
    run_slice(ctx, deletion);
    if (deletion->has_failed || bitmap_is_empty(&deletion->remaining)) return true;
    choose_partition(deletion, ctx->session);
    return false;
}

static bool delete_all(struct command_context *ctx, const struct definition *index)
{
    struct slice_of_work slice = begin_slice(ctx, INT64_MAX);
    bool works = true;
    KEYSPACE_EACH(partition, ctx->partitions)
        works = works && delete_some(ctx, index, partition, &slice) == UPKEEP_DONE;
    buffer_free(&slice.keys);
    return works;
}

bool deletion_finish(struct command_context *ctx, const struct definition *index, struct search_error *error)
{
    const struct deletion *deletion = deletion_of(ctx->session);
    if (!may_delete(ctx, index, error)) return false;
    const bool works =
        deletion ? !deletion->has_failed && bitmap_is_empty(&deletion->remaining) : delete_all(ctx, index);
    return works || search_fail(error, "OOM Only some of the documents were deleted. Repeat the command");
}
