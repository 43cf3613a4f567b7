/* The oracles that need only the clients' view. See history.h.
 *
 *  - `answer`: a reply is a result, or one of the documented errors.
 *  - `survival`: acknowledged appends and jobs are there in the end, and refused ones are not.
 *  - `linear`: an operation sees all that had ended before it was sent.
 *  - `job`: no job is handed out twice.
 *  - `lock`: a lock is granted only after the previous grant has been released or has expired. */
#include "sim/apps/home/history.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "sim/model/value.h"
#include "sim/workload/answer.h"

#define FOR_OPS(id, history) for (uint64_t id = 1; (id) <= home_history_count(history); (id)++)

static void __attribute__((format(printf, 3, 4)))
fail(struct home_history *history, enum oracle oracle, const char *format, ...)
{
    if (history->finding[0]) return;
    va_list args;
    va_start(args, format);
    vsnprintf(history->finding, sizeof history->finding, format, args);
    va_end(args);
    history->oracle = oracle;
}

void home_history_evict(struct home_history *history, enum home_kind read, uint64_t element)
{
    buffer_append(&history->evicted[read], &element, sizeof element);
}

/* How much of the operation's key has been evicted: appends, increments, or the ID of the register's
 * value. */
static uint64_t evicted_before(const struct home_history *history, enum home_kind kind)
{
    if (kind > OP_COUNT) return 0;
    const struct buffer *evicted = &history->evicted[kind < OP_GET    ? OP_READ_JOURNAL
                                                     : kind == OP_GET ? OP_GET
                                                                      : OP_COUNT];
    const uint64_t *values = (const uint64_t *)(const void *)evicted->begin;
    const size_t count = buffer_len(evicted) / sizeof *values;
    uint64_t sum = 0;
    if (kind < OP_GET || !count) return count;
    if (kind == OP_GET) return values[count - 1];
    for (size_t i = 0; i < count; i++) sum += values[i];
    return sum;
}

uint64_t home_history_add(struct home_history *history, struct home_op op)
{
    op.evicted = evicted_before(history, op.kind);
    op.sent_at = ++history->clock;
    buffer_append(&history->ops, &op, sizeof op);
    return home_history_count(history);
}

struct home_op *home_history_op(const struct home_history *history, uint64_t id)
{
    return id && id <= home_history_count(history) ? (struct home_op *)(void *)history->ops.begin + id - 1
                                                   : NULL;
}

void home_history_end(struct home_history *history, uint64_t id, enum home_outcome outcome)
{
    struct home_op *op = home_history_op(history, id);
    op->outcome = outcome;
    op->ended_at = ++history->clock;
}

/* ---- replies ---- */

static bool has_code(const struct value *error, const char *code)
{
    return error->text.len > strlen(code) && !memcmp(error->text.ptr, code, strlen(code));
}

static enum home_outcome outcome_of_error(struct home_history *history, uint64_t id,
                                          const struct value *error)
{
    static const char *const refusals[] = {"CLUSTERDOWN", "TRYAGAIN", "EXECABORT",
                                           "LOADING",     "MISCONF",  "MOVED"};
    bool is_known = home_history_op(history, id)->is_mixed && has_code(error, "CROSSSLOT");
    for (size_t i = 0; i < ARRAY_LEN(refusals); i++) is_known |= has_code(error, refusals[i]);
    if (!is_known && !(history->may_lack_memory && has_code(error, "OOM")))
        fail(history, ORACLE_ANSWER, "operation %" PRIu64 " got -%.*s", id, (int)error->text.len,
             error->text.ptr);
    return OP_REFUSED;
}

static uint64_t number_of(const struct value *value)
{
    if (value->kind == VALUE_SIMPLE) return 1;
    if (value->kind == VALUE_INTEGER) return (uint64_t)value->integer;
    return value->kind == VALUE_BULK ? answer_number(value->text) : 0;
}

static enum home_outcome take_result(struct home_history *history, uint64_t id, const struct value *reply)
{
    struct home_op *op = home_history_op(history, id);
    if (reply->kind == VALUE_ARRAY && op->kind >= OP_READ_JOURNAL) {
        buffer_clear(&history->lists[op->kind]);
        buffer_append(&history->lists[op->kind], history->evicted[op->kind].begin,
                      buffer_len(&history->evicted[op->kind]));
        for (size_t i = 0; i < reply->count; i++)
            buffer_append(&history->lists[op->kind], &(uint64_t){number_of(&reply->items[i])},
                          sizeof(uint64_t));
        return OP_DONE;
    }
    if (reply->kind == VALUE_ARRAY && reply->count)
        reply = &reply->items[op->kind == OP_POP ? reply->count - 1 : 0];
    if (value_is_error(reply)) return outcome_of_error(history, id, reply);
    if (op->kind == OP_INCREMENT && op->given && reply->kind == VALUE_NULL_ARRAY) return OP_REFUSED;
    op->result = op->kind == OP_INCREMENT && op->given ? op->given : number_of(reply);
    if (op->kind == OP_GET && op->result) return OP_DONE;
    op->result += op->evicted;
    return op->evicted == evicted_before(history, op->kind) ? OP_DONE : OP_OVERLAPS;
}

void home_history_hear(struct home_history *history, uint64_t id, struct slice bytes, bool is_last)
{
    struct value_arena arena = {0};
    const struct value_parsed parsed = value_parse(&arena, bytes.ptr, bytes.len);
    struct home_op *op = home_history_op(history, id);
    if (is_last) {
        const enum home_outcome outcome = take_result(history, id, parsed.value);
        /* A value that was read after a failed WATCH must not be used. */
        home_history_end(history, id, op->kind == OP_COUNT && op->outcome ? op->outcome : outcome);
    } else if (value_is_error(parsed.value)) {
        op->outcome = outcome_of_error(history, id, parsed.value);
    }
    value_arena_free(&arena);
}

static const uint64_t *list_of(const struct home_history *history, enum home_kind kind, size_t *count)
{
    *count = buffer_len(&history->lists[kind]) / sizeof(uint64_t);
    return (const uint64_t *)(const void *)history->lists[kind].begin;
}

/* ---- the journal, the register and the counter ---- */

static bool is_append(const struct home_op *op)
{
    return op->kind == OP_APPEND || op->kind == OP_APPEND_SET;
}

static void check_journal(struct home_history *history)
{
    size_t count;
    const uint64_t *ids = list_of(history, OP_READ_JOURNAL, &count);
    for (size_t i = 0; i < count; i++) {
        struct home_op *op = home_history_op(history, ids[i]);
        if (!op || !is_append(op) || op->position || op->outcome == OP_REFUSED)
            fail(history, ORACLE_SURVIVAL,
                 "the journal has %" PRIu64 ", which was refused, not sent, or has run twice", ids[i]);
        else
            op->position = i + 1;
    }
    FOR_OPS(id, history) {
        const struct home_op *op = home_history_op(history, id);
        const bool is_lost = op->outcome == OP_OVERLAPS && !op->position;
        if (is_append(op) && (is_lost || (op->outcome == OP_DONE && op->position != op->result)))
            fail(history, ORACLE_SURVIVAL,
                 "append %" PRIu64 " was acknowledged at position %" PRIu64 ", but is at %" PRIu64, id,
                 op->result, op->position);
    }
}

/* The place of an acknowledged operation in the history of one key: 2n for the nth write, and 2n + 1 for a
 * read of it. 0: it is about another key. */
typedef uint64_t rank_function(const struct home_history *history, const struct home_op *op);

static uint64_t rank_in_journal(const struct home_history *history, const struct home_op *op)
{
    return is_append(op) ? 2 * op->result : op->kind == OP_LENGTH ? 2 * op->result + 1 : 0;
}

static uint64_t rank_in_register(const struct home_history *history, const struct home_op *op)
{
    if (op->kind != OP_GET) return op->kind == OP_APPEND_SET ? 2 * op->result : 0;
    const struct home_op *write = home_history_op(history, op->result);
    return write ? 2 * write->position + 1 : 1;
}

static uint64_t rank_in_counter(const struct home_history *history, const struct home_op *op)
{
    return op->kind == OP_INCREMENT ? 2 * op->result : op->kind == OP_COUNT ? 2 * op->result + 1 : 0;
}

/* For each time, the ID of the operation that was then sent or ended. The caller frees it. */
static uint64_t *timeline_of(const struct home_history *history)
{
    uint64_t *ids = calloc(history->clock + 1, sizeof *ids);
    CHECK(ids);
    FOR_OPS(id, history)
        ids[home_history_op(history, id)->sent_at] = ids[home_history_op(history, id)->ended_at] = id;
    return ids;
}

static void check_order(struct home_history *history, rank_function *rank_of, const char *key)
{
    uint64_t *timeline = timeline_of(history);
    uint64_t highest = 0, witness = 0;
    for (uint64_t at = 1; at <= history->clock; at++) {
        const struct home_op *op = home_history_op(history, timeline[at]);
        const uint64_t rank = op && op->outcome == OP_DONE ? rank_of(history, op) : 0;
        if (rank && at == op->sent_at && rank < highest)
            fail(history, ORACLE_LINEAR,
                 "operation %" PRIu64 " on node %d is at write %" PRIu64 " of the %s, though %" PRIu64
                 " had seen write %" PRIu64,
                 timeline[at], op->node, rank / 2, key, witness, highest / 2);
        if (rank > highest && at == op->ended_at) {
            highest = rank;
            witness = timeline[at];
        }
    }
    free(timeline);
}

/* Also finds reads of writes that were lost later. */
static void check_values(struct home_history *history, unsigned keys)
{
    uint64_t increments = 0;
    FOR_OPS(id, history)
        increments += home_history_op(history, id)->kind == OP_INCREMENT &&
                      home_history_op(history, id)->outcome != OP_REFUSED;
    bool *is_taken = calloc(increments + 1, sizeof *is_taken);
    CHECK(is_taken);
    FOR_OPS(id, history) {
        const struct home_op *op = home_history_op(history, id);
        const struct home_op *write = home_history_op(history, op->result);
        if (op->outcome != OP_DONE || !(keys & home_key_of(op->kind))) continue;
        if (op->kind == OP_GET && op->result && !(write && write->position))
            fail(history, ORACLE_LINEAR, "operation %" PRIu64 " has read write %" PRIu64 ", which is lost",
                 id, op->result);
        if (!rank_in_counter(history, op)) continue;
        if (op->result > increments || (op->kind == OP_INCREMENT && is_taken[op->result]))
            fail(history, ORACLE_LINEAR,
                 "operation %" PRIu64 " got the number %" PRIu64 ", which is taken or too high", id,
                 op->result);
        else
            is_taken[op->result] |= op->kind == OP_INCREMENT;
    }
    free(is_taken);
}

/* ---- jobs ---- */

static void take_job(struct home_history *history, uint64_t job)
{
    struct home_op *push = home_history_op(history, job);
    if (!push || push->kind != OP_PUSH || push->outcome == OP_REFUSED)
        fail(history, ORACLE_JOB, "job %" PRIu64 " exists, but was refused or not sent", job);
    else if (push->takers++)
        fail(history, ORACLE_JOB, "job %" PRIu64 " was handed out twice, or is still in the queue", job);
}

static uint64_t check_jobs(struct home_history *history)
{
    size_t queued_count, active_count;
    const uint64_t *queued = list_of(history, OP_READ_QUEUE, &queued_count);
    const uint64_t *active = list_of(history, OP_READ_ACTIVE, &active_count);
    uint64_t unanswered_pops = 0, missing = 0;
    FOR_OPS(id, history) {
        const struct home_op *op = home_history_op(history, id);
        if ((op->kind == OP_POP || op->kind == OP_MOVE) && op->outcome == OP_DONE && op->result)
            take_job(history, op->result);
        unanswered_pops += op->kind == OP_POP && op->outcome > OP_REFUSED;
    }
    FOR_OPS(id, history) {
        const struct home_op *op = home_history_op(history, id);
        struct home_op *push = home_history_op(history, op->result);
        if (op->kind == OP_MOVE && op->outcome == OP_DONE && push) push->takers--; /* it has to be active */
    }
    for (size_t i = 0; i < active_count; i++) take_job(history, active[i]);
    FOR_OPS(id, history) {
        const struct home_op *op = home_history_op(history, id);
        const struct home_op *push = home_history_op(history, op->result);
        if (op->kind == OP_MOVE && op->outcome == OP_DONE && push && !push->takers)
            fail(history, ORACLE_SURVIVAL, "job %" PRIu64 " was moved, but is not active", op->result);
    }
    for (size_t i = 0; i < queued_count; i++) take_job(history, queued[i]);
    FOR_OPS(id, history) {
        const struct home_op *op = home_history_op(history, id);
        missing += op->kind == OP_PUSH && op->outcome == OP_DONE && !op->takers;
    }
    return missing > unanswered_pops ? missing - unanswered_pops : 0;
}

/* ---- locks ---- */

static bool is_grant(const struct home_op *op)
{
    return op->kind == OP_LOCK && op->outcome == OP_DONE && op->result;
}

static bool is_held(const struct home_op *grant, uint64_t at)
{
    return grant->granted_at < at && (!grant->expired_at || at < grant->expired_at) &&
           (!grant->released_at || at < grant->released_at);
}

static void check_locks(struct home_history *history)
{
    FOR_OPS(id, history) {
        const struct home_op *op = home_history_op(history, id);
        if (op->kind == OP_UNLOCK && op->outcome == OP_DONE && !op->result &&
            !home_history_op(history, op->given)->expired_at)
            fail(history, ORACLE_LOCK, "lock %" PRIu64 " was gone before its release or expiry", op->given);
        if (!is_grant(op)) continue;
        if (!op->granted_at) fail(history, ORACLE_LOCK, "lock %" PRIu64 " was granted, but has not run", id);
        FOR_OPS(other_id, history) {
            const struct home_op *other = home_history_op(history, other_id);
            if (is_grant(other) && other->lock == op->lock && is_held(op, other->granted_at))
                fail(history, ORACLE_LOCK, "lock %" PRIu64 " was granted while %" PRIu64 " was held",
                     other_id, id);
        }
    }
}

/* ---- all keys ---- */

enum home_key home_key_of(enum home_kind kind)
{
    if (kind <= OP_GET || kind == OP_READ_JOURNAL) return KEYS_JOURNAL;
    if (kind <= OP_COUNT) return KEYS_COUNTER;
    return kind == OP_LOCK || kind == OP_UNLOCK ? KEYS_LOCKS : KEYS_JOBS;
}

void home_history_check_so_far(struct home_history *history)
{
    const unsigned keys = ~history->exempt;
    if (keys & KEYS_LOCKS) check_locks(history);
    if (keys & KEYS_JOURNAL) check_order(history, rank_in_journal, "journal");
    if (keys & KEYS_COUNTER) check_order(history, rank_in_counter, "counter");
    check_values(history, keys & KEYS_COUNTER);
}

uint64_t home_history_check(struct home_history *history)
{
    if (!(history->exempt & KEYS_JOURNAL)) {
        check_journal(history);
        check_values(history, KEYS_JOURNAL);
        check_order(history, rank_in_register, "register");
    }
    home_history_check_so_far(history);
    return history->exempt & KEYS_JOBS ? 0 : check_jobs(history);
}
