/* Cache entries that a sticky client reads through one node, until a job changes them through any node.
 *
 *     NEW ─▶ IN_USE ─▶ CHANGING ─▶ CHANGED ─▶ NEW, under another name
 *
 * The oracle `invalidation`, while all nodes stay in contact (nemesis.h): within BOUND_US nobody reads what
 * the job has removed, and adding a field does not take the others away. */
#include "sim/nemesis/nemesis.h"

#define ENTRIES    8
#define PERIOD_US  250000
#define BOUND_US   10000000
#define SPREAD_US  500000 /* without a fault, all holders have a write by then */
#define USE_MAX_MS 12000

static const struct entry_kind {
    const char *write, *written, *read, *change, *changed; /* commands, and their arguments after the key */
    const char *field;
    bool removes;
} kinds[] = {
    {"SET", "1", "GET", "DEL", "", "", true},
    {"SET", "1", "GET", "GETDEL", "", "", true},
    {"SET", "1", "GET", "EXPIRE", "0", "", true},
    {"HSET", "user 1 cart 1", "HGET", "HDEL", "user", "user", true},
    {"SADD", "user cart", "SISMEMBER", "SREM", "user", "user", true},
    {"ZADD", "1 user 1 cart", "ZSCORE", "ZREM", "user", "user", true},
    {"HSET", "user 1 cart 1", "HGET", "HSET", "notice 1", "user", false},
    {"HSET", "user 1", "HGET", "HINCRBY", "visits 1", "user", false},
};

struct cache_entry {
    enum { ENTRY_NEW, ENTRY_IN_USE, ENTRY_CHANGING, ENTRY_CHANGED } state;
    struct app reader, job;
    struct process *node; /* the reader's */
    const struct entry_kind *kind;
    char key[32];
    int64_t created_us, changes_us;
    bool is_written;                  /* the commands that create it have been answered */
    uint64_t evictors, sent_evictors; /* at the last read that found it before the job; at the last read */
};

struct sessions {
    struct cache_entry entries[ENTRIES];
    int64_t next_us;
    int count;
};

static struct sessions *sessions_of(const struct run *run)
{
    return run->states[CHECKER_SESSIONS];
}

static uint64_t evictors(const struct run *run, const struct cache_entry *entry)
{
    return apps_evictors(run, (struct slice){entry->key, strlen(entry->key)});
}

/* ---- replies ---- */

static void check_changed(struct run *run, struct cache_entry *entry, bool is_there)
{
    const int64_t age_us = entry->reader.sent_us - entry->changes_us;
    if (is_there && age_us < (entry->kind->removes ? BOUND_US : PERIOD_US / 2)) return;
    entry->state = ENTRY_NEW;
    run->result.counts.checked[ORACLE_INVALIDATION]++;
    if (is_there && entry->kind->removes)
        run_fail(run, ORACLE_INVALIDATION, NULL, "%d s after %s %s through node %d, node %d still shows it",
                 BOUND_US / 1000000, entry->kind->change, entry->key, entry->job.process->id,
                 entry->reader.process->id);
    /* A node that evicts the key meanwhile may cause a miss. */
    if (!is_there && !entry->kind->removes &&
        !run_exempts(run, EXEMPT_ENTRY_EVICTED, entry->evictors != evictors(run, entry)))
        run_fail(run, ORACLE_INVALIDATION, NULL,
                 "%s %s through node %d has removed another field, which was in use on node %d",
                 entry->kind->change, entry->key, entry->job.process->id, entry->reader.process->id);
}

static void hear_reader(struct app *app, const struct answer *answer)
{
    struct cache_entry *entry = OWNER_OF(app, struct cache_entry, reader);
    struct run *run = app->process->run;
    if (!entry->is_written && (!answer || answer->is_error)) entry->state = ENTRY_NEW; /* such as MOVED */
    entry->is_written |= !app->pending;
    if (!answer || answer->is_error || app->pending || !nemesis_is_in_contact(run, entry->created_us)) return;
    if (entry->state == ENTRY_CHANGED && app->sent_us > entry->changes_us)
        check_changed(run, entry, answer->numbers[0]);
    else if (entry->state == ENTRY_IN_USE && !answer->numbers[0])
        entry->state = ENTRY_NEW;
    else if (entry->state == ENTRY_IN_USE)
        entry->evictors = entry->sent_evictors;
}

static void hear_job(struct app *app, const struct answer *answer)
{
    struct cache_entry *entry = OWNER_OF(app, struct cache_entry, job);
    if (entry->state != ENTRY_CHANGING) return;
    entry->changes_us = run_now_us(app->process->run);
    entry->state = answer && !answer->is_error ? ENTRY_CHANGED
                   : answer && app->redirect   ? ENTRY_IN_USE
                                               : ENTRY_NEW;
}

/* ---- commands ---- */

static void create(struct run *run, struct cache_entry *entry)
{
    struct sessions *sessions = sessions_of(run);
    entry->node = apps_draw_node(run);
    if (entry->job.pending || !app_open(&entry->reader, entry->node, hear_reader)) return;
    entry->kind = &kinds[draw_between(&run->workload, 0, ARRAY_LEN(kinds) - 1)];
    entry->state = ENTRY_IN_USE;
    entry->is_written = false;
    entry->evictors = entry->sent_evictors = 0;
    entry->created_us = run_now_us(run);
    entry->changes_us =
        entry->created_us + SPREAD_US + INT64_C(1000) * draw_between(&run->workload, 0, USE_MAX_MS);
    snprintf(entry->key, sizeof entry->key, "{%s}session%d",
             apps_shared_tag(run, (int)(entry - sessions->entries)), sessions->count++);
    app_say(&entry->reader, "%s %s %s", entry->kind->write, entry->key, entry->kind->written);
    app_say(&entry->reader, "EXPIRE %s 3600", entry->key);
}

static void go_on(struct run *run, struct cache_entry *entry)
{
    const int64_t now_us = run_now_us(run);
    const bool may_be_unseen =
        now_us <= entry->created_us + SPREAD_US && nemesis_was_cut(run, entry->created_us);
    if (may_be_unseen || !nemesis_is_in_contact(run, entry->created_us)) entry->state = ENTRY_NEW;
    if (entry->state == ENTRY_NEW) {
        if (run->has_load && nemesis_is_in_contact(run, now_us - BOUND_US) &&
            !nemesis_was_cut(run, now_us - BOUND_US))
            create(run, entry);
    } else if (run->has_load && entry->state == ENTRY_IN_USE && now_us >= entry->changes_us) {
        if (!app_open(&entry->job, apps_draw_node(run), hear_job)) return;
        entry->state = ENTRY_CHANGING;
        app_call(&entry->job, "%s %s %s", entry->kind->change, entry->key, entry->kind->changed);
    } else if ((run->has_load || entry->state == ENTRY_CHANGED) &&
               app_open(&entry->reader, entry->node, hear_reader)) {
        entry->sent_evictors = evictors(run, entry);
        app_say(&entry->reader, "%s %s %s", entry->kind->read, entry->key, entry->kind->field);
    }
}

static void on_tick(struct run *run)
{
    struct sessions *sessions = sessions_of(run);
    if (run_now_us(run) < sessions->next_us) return;
    sessions->next_us = run_now_us(run) + PERIOD_US;
    for (int i = 0; i < ENTRIES; i++) go_on(run, &sessions->entries[i]);
}

static void set_up(struct run *run)
{
    for (int i = 0; i < ENTRIES; i++) create(run, &sessions_of(run)->entries[i]);
    run_wait(run, SPREAD_US / 1000);
}

static void at_rest(struct run *run)
{
    for (struct cache_entry *entry = sessions_of(run)->entries; entry < sessions_of(run)->entries + ENTRIES;
         entry++) {
        while (entry->state == ENTRY_CHANGED && run_now_us(run) < entry->changes_us + 2 * BOUND_US)
            run_wait(run, 100);
        if (evictors(run, entry)) entry->state = ENTRY_NEW; /* its key is about to be reset */
    }
}

static bool applies(const struct plan *plan)
{
    return plan->settings.sessions;
}

const struct checker sessions_checker = {.applies = applies,
                                         .state_bytes = sizeof(struct sessions),
                                         .on_tick = on_tick,
                                         .set_up = set_up,
                                         .at_rest = at_rest};
