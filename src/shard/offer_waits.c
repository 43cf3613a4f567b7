/* Commands that wait because a key is reserved for a blocked client (reservations.h).
 *
 * A command is checked when it has its locks and has not begun. It waits without them, and is then routed and
 * admitted again. The pop that it waits for is never checked, so there is no deadlock. A command that may use
 * keys which it does not name waits for all reservations.
 *
 * New reservations could follow each other for ever. So a command that waits for the third time is *urgent*,
 * and until it has run, newer writes that could cause a reservation wait too.
 *
 * Tests: test/blackbox/home/home_fairness_test.py, and the simulator's sim/apps/home/fairness.c. */
#include "command/exec_conditions.h"
#include "shard/backpressure.h"
#include "shard/internal.h"
#include "shard/reservations.h"
#include "shard/take.h"

#define URGENT_WAITS 3
#define NO_SLOT      RESERVATION_SLOTS

/* What the keys of a request have shown. */
struct survey {
    struct shard *shard;
    struct reservation_table *table;
    unsigned slot; /* that it has to wait for */
    uint32_t version;
    bool writes, may_cause_offer;
    struct followed *pushed; /* a key with a reservation of its own, to which it may add */
    size_t bytes;            /* about as many as it takes in the input */
};

static void check_slot(struct survey *survey, unsigned slot)
{
    /* The version first, so that a release between the two loads is not missed. */
    const uint32_t version = atomic_load(&survey->table->slots[slot].version);
    if (!atomic_load(&survey->table->slots[slot].count)) return;
    survey->slot = slot;
    survey->version = version;
}

static void check_key(struct survey *survey, struct slice name, bool may_push)
{
    const uint64_t hash = key_hash(&survey->shard->env, name);
    check_slot(survey, hash % RESERVATION_KEY_SLOTS);
    if (!may_push) return;
    const struct partition *partition = command_find_partition(&survey->shard->ctx, name);
    struct followed *key = follow_find_awaited(partition->follows, hash, FOLLOW_ANY_DB);
    survey->may_cause_offer |= key != NULL;
    if (key && *follow_reservation(key)) survey->pushed = key;
}

static void check_call(struct survey *survey, const struct command *command, const struct slice *argv,
                       int argc)
{
    const enum command_route route = command->route;
    const bool is_script = route == COMMAND_ROUTE_SCRIPT;
    const bool writes = is_script ? !(command->flags & COMMAND_READONLY) : command->flags & COMMAND_WRITE;
    struct followed *const pushed = survey->pushed;
    struct command_keys keys = {0};
    survey->writes |= writes;
    survey->bytes += meter_request_bytes(&(struct command_context){.argv = argv, .argc = argc});
    if (route == COMMAND_ROUTE_KEY || route == COMMAND_ROUTE_KEYS || is_script)
        command_keys(command, argv, (size_t)argc, &keys);
    if (keys.unnamed || command_spans_keyspace(command, argv, argc) ||
        (is_script && !eval_uses_only_its_keys(survey->shard, command, argv))) {
        check_slot(survey, RESERVATION_SLOT_ANY);
        survey->may_cause_offer |= writes;
    }
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t k = 0; k < range->count; k++)
            check_key(survey, argv[range->first + k * range->step], writes);
    if (!is_script && (command->flags & (COMMAND_DENYOOM | COMMAND_BLOCKING)) != COMMAND_DENYOOM)
        survey->pushed = pushed; /* pops and deletions need no further offers */
}

static void check_transaction(struct survey *survey, const struct session *session, const struct slice *argv,
                              int argc)
{
    if (session->multi.dirty || session->multi.is_decided) return; /* it uses no keys here */
    for (uint32_t i = 0; i < session->multi.count; i++) {
        const struct session_queued *queued = &session->multi.items[i];
        check_call(survey, queued->command, queued->argv, queued->argc);
    }
    for (uint32_t i = session->watch_void; i < session->watch_count; i++)
        check_key(survey, session->watches[i].name, false);
    EXEC_EACH_CONDITION(each, argv, argc) check_key(survey, each.argv[1], false);
}

/* In these two cases the pop waits too, for a time that has no bound, and reads have to go on. */
static bool is_paused(const struct shard *shard)
{
    return shard->pause_until_us > shard->now_monotonic_us;
}

static bool delays_writes(const struct shard *shard)
{
    return is_paused(shard) || backpressure_stops_writes(shard);
}

static void survey_request(struct survey *survey, const struct request *request)
{
    const struct session *session = request->session;
    const struct slice *argv = survey->shard->args.items + request->args_at;
    if (request->command->flags & COMMAND_RUNS_QUEUE && session->in_multi)
        check_transaction(survey, session, argv, (int)request->argc);
    else
        check_call(survey, request->command, argv, (int)request->argc);
    /* Not if this wait would make it urgent: it would wait for itself. */
    if (survey->may_cause_offer && session->offer_wait.count + 1 < URGENT_WAITS)
        check_slot(survey, RESERVATION_SLOT_URGENT);
    /* A script that has just been admitted during a pause has the flag no-writes. */
    if (is_paused(survey->shard) && session->phase == SESSION_NEW) survey->writes = false;
    if (!survey->writes && delays_writes(survey->shard)) survey->slot = NO_SLOT;
}

bool offer_waits_check(struct shard *shard, const struct request *request)
{
    struct session *session = request->session;
    struct session_offer_wait *wait = &session->offer_wait;
    struct survey survey = {
        .shard = shard, .table = atomic_load(&shard->node->reservations), .slot = NO_SLOT};
    if (session->phase == SESSION_BEGUN) return false;
    if (MUTANT(offer_is_overtaken)) return false;
    if (atomic_load(&survey.table->slots[RESERVATION_SLOT_ANY].count) ||
        atomic_load(&survey.table->slots[RESERVATION_SLOT_URGENT].count))
        survey_request(&survey, request);
    if (survey.slot == NO_SLOT) {
        wait->count = 0;
        return false;
    }
    /* It guesses that the rest of a pipeline is like this request. */
    if (survey.pushed)
        wait_offer_ahead(shard, survey.pushed, 1 + (session->input_len - request->start - 1) / survey.bytes);
    wait->slot = (uint16_t)survey.slot;
    wait->version = survey.version;
    wait->only_reads = !survey.writes;
    wait->count += wait->count < URGENT_WAITS;
    DCHECK(!session->waiter);
    if (shard->excludes) take_end_exclusive(shard, &(struct bitmap256){0});
    take_give_up(shard, session);
    shard->stats.offer_waits++;
    shard_wait_in(&shard->offer_waiters, session, SESSION_WAITS_OFFER);
    return true;
}

static bool has_urgent(const struct session *list)
{
    while (list && list->offer_wait.count < URGENT_WAITS) list = list->wait_next;
    return list != NULL;
}

void offer_waits_step(struct shard *shard)
{
    struct reservation_table *table = atomic_load(&shard->node->reservations);
    const bool is_urgent = has_urgent(shard->offer_waiters) || has_urgent(shard->partition_waiters);
    if (is_urgent && !shard->has_urgent_command)
        atomic_fetch_add(&table->slots[RESERVATION_SLOT_URGENT].count, 1);
    if (!is_urgent && shard->has_urgent_command) reservations_release_slot(shard, RESERVATION_SLOT_URGENT);
    shard->has_urgent_command = is_urgent;
    if (shard->posted) mail_wake_readers(shard);
    /* Before the versions are read: either this shard sees a release, or the releasing one sees the bit. */
    if (shard->offer_waiters) atomic_fetch_or(&table->waiting_shards, UINT64_C(1) << shard->index);
    for (struct session *session = shard_take_list(&shard->offer_waiters), *next; session; session = next) {
        const struct session_offer_wait *wait = &session->offer_wait;
        next = session->wait_next;
        DCHECK(bitmap_is_empty(&session->held));
        if (wait->version != atomic_load(&table->slots[wait->slot].version) || is_paused(shard) ||
            (wait->only_reads && delays_writes(shard)))
            shard_wake(shard, session);
        else
            shard_wait_in(&shard->offer_waiters, session, SESSION_WAITS_OFFER);
    }
}
