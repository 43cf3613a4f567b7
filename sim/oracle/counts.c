/* See counts.h. */
#include "sim/oracle/counts.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc.h"
#include "base/number.h"
#include "shard/inspect.h"
#include "sim/oracle/peers.h"
#include "sim/oracle/writes.h"
#include "types/hash.h"
#include "types/zset.h"

#define TALLY COUNTS_TALLY

/* ---- sums ---- */

enum { COUNT_STRINGS, COUNT_FIELDS, COUNT_SCORES, COUNT_TYPES };

static int64_t number_of(struct slice text)
{
    int64_t number = 0;
    CHECK(number_parse_i64(text.ptr, text.len, &number));
    return number;
}

/* What was done, by a client's command: INCRBY count:N more, INCREX count:N BYINT more,
 * HINCRBY counts N more, ZINCRBY scores more N. */
static void add_up(const struct op *op, int64_t sums[COUNT_TYPES][COUNT_SUMS])
{
    if (!op->executed || !op->reply_len || op->reply[0] == '-') return;
    if (op->argv[0].ptr[0] == 'I')
        sums[COUNT_STRINGS][op->argv[1].ptr[op->argv[1].len - 1] - '0'] += number_of(op->argv[op->argc - 1]);
    else if (op->argv[0].ptr[0] == 'H')
        sums[COUNT_FIELDS][number_of(op->argv[2])] += number_of(op->argv[3]);
    else
        sums[COUNT_SCORES][number_of(op->argv[3])] += number_of(op->argv[2]);
}

static int64_t read_number(struct process *process, int type, const char *name, int number)
{
    char element[8], scratch[NUMBER_LONG_DOUBLE_MAX];
    struct store_env *env = shard_env(process->node->shards[0]);
    struct key key = {.name = {name, strlen(name)}};
    struct slice which = {element, (size_t)snprintf(element, sizeof element, "%d", number)};
    struct partition *partition =
        process->node->partitions[PARTITION_OF_SLOT(key_slot(key.name.ptr, key.name.len))];
    struct store_env *holder = partition->env;
    struct entry entry;
    struct hash_field field;
    int64_t sum = 0;
    double score;
    key.hash = key_hash(env, key.name);
    partition_hold(partition, env);
    if (entry_find(&entry, partition, &key)) {
        if (type == COUNT_STRINGS) sum = number_of(entry_string(&entry, scratch));
        if (type == COUNT_FIELDS && hash_find(&entry.value, which, &field)) sum = number_of(field.value);
        if (type == COUNT_SCORES && zset_score(&entry.value, which, &score)) sum = (int64_t)score;
    }
    partition_hold(partition, holder);
    return sum;
}

static int64_t read_sum(struct process *process, int type, int number)
{
    char name[16];
    snprintf(name, sizeof name, "count:%d", number);
    return read_number(process, type,
                       type == COUNT_STRINGS  ? name
                       : type == COUNT_FIELDS ? "counts"
                                              : "scores",
                       number);
}

static bool has_counted(const struct op *op)
{
    return op->executed && op->reply_len && op->reply[0] == ':';
}

unsigned counts_tally_partition(void)
{
    return PARTITION_OF_SLOT(key_slot(TALLY, strlen(TALLY)));
}

bool counts_notch(struct client *client)
{
    struct notches *tally = &client->run->tally;
    char line[64];
    bool has_digit = tally->notch_count < NOTCHES_MAX;
    snprintf(line, sizeof line, "INCRBY " TALLY " %" PRId64,
             has_digit ? INT64_C(1) << 2 * tally->notch_count : 0);
    if (!client_say(client, line)) return false;
    if (has_digit)
        tally->notches[tally->notch_count++] =
            (struct notch){client->link, client->link->ops[client->link->count - 1]};
    return true;
}

/* Only where nothing is flushed or evicted. */
void counts_look_at(struct process *process)
{
    struct notches *tally = &process->run->tally;
    if (!tally->notch_count || !(process->run->plan.workload.families & FAMILY_COUNT)) return;
    unsigned p = counts_tally_partition();
    uint64_t sequence = process->node->partitions[p]->sequence;
    if (sequence == tally->tallied[process->index] || !peers_can_be_read(process, p)) return;
    tally->tallied[process->index] = sequence;
    int64_t digits = read_number(process, COUNT_STRINGS, TALLY, 0);
    struct shown_notches *shown = &tally->shown[process->index];
    int64_t kept = shown->life == process->life ? shown->digits : 0;
    if (kept & ~digits && !peers_count_exactly(process)) {
        process->run->result.counts.exempt[EXEMPT_FOLD_FORGOTTEN]++;
        kept = 0;
    } else {
        process->run->result.counts.checked[ORACLE_PEERS]++;
    }
    *shown = (struct shown_notches){digits, process->life};
    for (int i = 0; i < tally->notch_count; i++) {
        const struct link *link = tally->notches[i].link;
        bool is_made = has_counted(tally->notches[i].op);
        bool is_own = is_made && link->process == process && link->life == process->life;
        int times = digits >> 2 * i & 3;
        if (times > is_made || times < is_own || times < (kept >> 2 * i & 3))
            run_fail(process->run, ORACLE_PEERS, NULL,
                     "node %d has notch %d of " TALLY ", which node %d has made, %d times", process->index, i,
                     link->process->index, times);
    }
}

/* Does all that was answered on this connection outlive its process? */
static bool is_durable(const struct run *run, const struct link *link)
{
    const uint32_t *rate = run->plan.world_rate;
    const bool had_power = link->life > link->process->unpowered_life;
    return (run->plan.log == PLAN_LOG_ALWAYS || (run->plan.log > PLAN_SAVES && had_power)) &&
           !rate[IO_SIM_DISK_WRITE_ERROR] &&
           !rate[IO_SIM_DISK_SYNC_ERROR] && !rate[IO_SIM_DISK_NO_SPACE] && !rate[IO_SIM_DISK_NAME_ERROR];
}

/* No increment counts twice, and none is lost but with a process that had not made it durable. */
void counts_check_sums(struct run *run)
{
    static const char *const types[COUNT_TYPES] = {"strings", "fields of hashes", "scores"};
    int64_t least[COUNT_TYPES][COUNT_SUMS] = {0}, most[COUNT_TYPES][COUNT_SUMS] = {0};
    bool any_ended = false;
    for (int i = 0; i < run->plan.nodes; i++) any_ended |= run->processes[i].life > 1;
    for (const struct link *link = run->links; link; link = link->next)
        for (size_t i = 0; i < link->count; i++) {
            const struct op *op = link->ops[i];
            if (op->family != FAMILY_COUNT) continue;
            add_up(op, most);
            bool is_kept = is_durable(run, link) && op->answered && link->life > link->process->wiped_life;
            if (!any_ended || is_kept) add_up(op, least);
        }
    for (int type = 0; type < COUNT_TYPES; type++)
        for (int i = 0; i < COUNT_SUMS; i++) {
            int64_t sum = read_sum(&run->processes[0], type, i);
            if (sum > most[type][i] ||
                (sum < most[type][i] && !run_exempts(run, EXEMPT_INCREMENTS_LOST, sum >= least[type][i])))
                run_fail(run, ORACLE_PEERS, NULL,
                         "counters that are %s: number %d stands at %" PRId64 ", clients have added %" PRId64
                         " to %" PRId64,
                         types[type], i, sum, least[type][i], most[type][i]);
        }
}

/* ---- causes ---- */

enum { CAUSE_A, CAUSE_B, CAUSE_C, CAUSE_X, CAUSE_Y, CAUSES };

bool counts_check_copy(struct process *process)
{
    const unsigned p = PARTITION_OF_SLOT(key_slot(COUNTS_TALLY_COPY, strlen(COUNTS_TALLY_COPY)));
    CHECK(p != counts_tally_partition());
    if (!peers_can_be_read(process, p) || !peers_can_be_read(process, counts_tally_partition())) return false;
    const int64_t copy = read_number(process, COUNT_STRINGS, COUNTS_TALLY_COPY, 0);
    if (copy & ~read_number(process, COUNT_STRINGS, TALLY, 0))
        run_fail(process->run, ORACLE_PEERS, NULL,
                 "an effect without its cause: node %d has a notch in the copy of " TALLY " only",
                 process->index);
    return copy != 0;
}

/* The answer of MGET; false: it is an error. */
static bool read_causes(const struct op *op, int64_t values[CAUSES])
{
    const char *at = op->reply, *end = at + op->reply_len;
    if (!op->reply_len || *at != '*') return false;
    for (int i = 0; i < CAUSES; i++) {
        at = memchr(at, '\n', (size_t)(end - at)) + 1;
        values[i] = 0;
        if (at[0] != '$' || at[1] == '-') continue;
        at = memchr(at, '\n', (size_t)(end - at)) + 1;
        values[i] = strtoll(at, NULL, 10);
    }
    return true;
}

/* Increments of b without one of a: their node began to serve between both. */
static int64_t count_uncaused(const struct run *run)
{
    int64_t count = 0;
    for (const struct link *link = run->links; link; link = link->next)
        for (size_t i = 1; i < link->count; i++) {
            const struct op *op = link->ops[i];
            count += op->family == FAMILY_CAUSE && op->argc == 2 &&
                     slice_equal(op->argv[1], SLICE("cause:b")) && has_counted(op) &&
                     !has_counted(link->ops[i - 1]);
        }
    return count;
}

void counts_executed(struct process *process, const struct slice *argv, int argc)
{
    struct unordered_span *span = &process->run->tally.unordered[process->index];
    const int64_t broken_us = peers_broken_repair_us(process->run);
    if (!broken_us || argc != 1 + CAUSES || !slice_equal(argv[1], SLICE("cause:a"))) return;
    for (int i = 1; i < argc; i++)
        if (writes_are_lacking(process, argv[i], broken_us)) span->last_us = run_now_us(process->run);
    if (!span->first_us) span->first_us = span->last_us;
}

void counts_check_causes(struct run *run)
{
    int64_t v[CAUSES];
    if (!run->plan.is_causal) return;
    int64_t uncaused = count_uncaused(run);
    for (const struct link *link = run->links; link; link = link->next)
        for (size_t i = 0; i < link->count; i++) {
            const struct op *op = link->ops[i];
            if (op->family != FAMILY_CAUSE || !op->executed || !slice_equal(op->argv[0], SLICE("MGET")) ||
                !read_causes(op, v))
                continue;
            const struct unordered_span *span = &run->tally.unordered[link->process->index];
            const bool is_exempt = op->executed_us >= span->first_us && op->executed_us <= span->last_us;
            ++*(is_exempt ? &run->result.counts.exempt[EXEMPT_BROKEN_REPAIR] : &run->result.counts.checked[ORACLE_PEERS]);
            if (is_exempt) continue;
            bool has_causes = v[CAUSE_A] + uncaused >= v[CAUSE_B] && v[CAUSE_B] >= v[CAUSE_C];
            if (has_causes && v[CAUSE_X] == v[CAUSE_Y]) continue;
            struct trace_place place = {
                .client = link->client, .node = link->process->index, .shard = -1, .op = op->number};
            run_fail(run, ORACLE_PEERS, &place,
                     "effects without their causes: a client has seen a %" PRId64 ", b %" PRId64
                     ", c %" PRId64 "; x %" PRId64 ", y %" PRId64,
                     v[CAUSE_A], v[CAUSE_B], v[CAUSE_C], v[CAUSE_X], v[CAUSE_Y]);
        }
}
