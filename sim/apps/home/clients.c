/* Locks, a job queue, a counter and a register in home keys, used through all nodes. history.h has the
 * oracles. */
#include "sim/apps/home/home.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "cluster/cluster.h"
#include "shard/node.h"
#include "types/list.h"

#define CLIENTS        2 /* of a node */
#define BATCH_MAX      6
#define BLOCKED_MS     100 /* a command whose client is gone may wait so long beyond its timeout */
#define READ_TRIES     5
#define CLOCK_SLACK_MS 2 /* a thread's clock runs ahead of the world's during an iteration */

/* Commands are separated by semicolons. @ stands for the generation's prefix, & for an ordinary key, ? for
 * the operation's ID, ! for its `given`, $ for its lock, ~ for a timeout, and ^ for a random number. The
 * first of a kind is plain. */
static const struct form {
    enum home_kind kind;
    int weight;
    const char *text;
} forms[] = {
    {OP_APPEND, 4, "RPUSH @journal ?"},
    {OP_APPEND, 1, "MULTI;RPUSH @journal ?;SET & ?;EXEC"},
    {OP_APPEND_SET, 2, "MULTI;RPUSH @journal ?;SET @register ?;EXEC"},
    {OP_APPEND_SET, 1,
     "EVAL redis.call('SET',KEYS[2],ARGV[1])_return_redis.call('RPUSH',KEYS[1],ARGV[1]) 2 @journal @register "
     "?"},
    {OP_LENGTH, 4, "LLEN @journal"},
    {OP_GET, 3, "GET @register"},
    {OP_GET, 1, "MGET @register &"},
    {OP_INCREMENT, 3, "INCR @counter"},
    {OP_COUNT, 2, "GET @counter"},
    {OP_PUSH, 4, "LPUSH @queue ?"},
    {OP_PUSH, 1, "EVAL return_redis.call('LPUSH',KEYS[1],ARGV[1]) 1 @queue ?"},
    {OP_POP, 2, "RPOP @queue"},
    {OP_POP, 1, "BRPOP @nothing @queue ~"},
    {OP_POP, 1, "EVAL return_redis.call('RPOP',KEYS[1]) 1 @queue"},
    {OP_MOVE, 2, "BLMOVE @queue @active RIGHT LEFT ~"},
    {OP_LOCK, 4, "SET @lock$ ? NX PX ^"},
    {OP_FILL, 1, "SET @large$ #^"},
    {OP_READ_JOURNAL, 0, "LRANGE @journal 0 -1"},
    {OP_READ_QUEUE, 0, "LRANGE @queue 0 -1"},
    {OP_READ_ACTIVE, 0, "LRANGE @active 0 -1"},
};

static const struct form watch = {OP_COUNT, 0, "UNWATCH;WATCH @counter;GET @counter"};
static const struct form set_watched = {OP_INCREMENT, 0, "MULTI;SET @counter !;EXEC"};
static const struct form unlocks[] = {
    {OP_UNLOCK, 0, "DELEX @lock$ IFEQ !"},
    {OP_UNLOCK, 0,
     "EVAL return_redis.call('GET',KEYS[1])==ARGV[1]_and_redis.call('DEL',KEYS[1])_or_0 1 @lock$ !"},
};

struct home_client {
    struct app app;
    struct {
        uint64_t id;
        int replies; /* that are still to come */
    } pending[BATCH_MAX];
    int count, answered;
    uint64_t grant;   /* the ID of a lock that it has to release, or 0 */
    uint64_t watched; /* the ID of its read of the counter after WATCH, or 0 */
};

struct locks {
    struct home_history history;
    struct home_client clients[RUN_NODES_MAX][CLIENTS];
    struct buffer unexpired; /* of uint64_t: the IDs of locks that were granted */
    int64_t evicted_us;      /* when the first of its keys was, */
    unsigned evicted;        /* ... and all of them; enum home_key */
    int generation;
    int idleness;   /* a client sends in one of so many ticks */
    int fill_bytes; /* of a large value, at most */
};

static struct locks *locks_of(const struct run *run)
{
    return run->states[CHECKER_LOCKS];
}

static app_handler hear;

static struct home_op *op_of(const struct run *run, uint64_t id)
{
    return home_history_op(&locks_of(run)->history, id);
}

/* ---- commands ---- */

static int expand(struct run *run, uint64_t id, char sign, char *out, size_t room)
{
    const struct home_op *op = op_of(run, id);
    struct prng *prng = &run->workload;
    switch (sign) {
    case '@': return snprintf(out, room, "%s", home_prefix(run));
    case '&': return snprintf(out, room, "mixed:{%s}", apps_shared_tag(run, draw_between(prng, 0, 1)));
    case '?': return snprintf(out, room, "%" PRIu64, id);
    case '!': return snprintf(out, room, "%" PRIu64, op->given);
    case '$': return snprintf(out, room, "%d", op->lock);
    case '~': return snprintf(out, room, "%g", run->plan.settings.block_ms / 1000.0);
    case '^':
        return snprintf(out, room, "%d",
                        draw_length(prng, op->kind == OP_LOCK ? 6000 : locks_of(run)->fill_bytes));
    default: return snprintf(out, room, "%c", sign);
    }
}

static uint64_t say(struct process *m, struct home_client *client, const struct form *form, struct home_op op)
{
    struct run *run = m->run;
    char line[300];
    int len = 0, replies = 0;
    op.kind = form->kind;
    op.node = m->id;
    op.is_mixed = strchr(form->text, '&') != NULL;
    const uint64_t id = home_history_add(&locks_of(run)->history, op);
    for (const char *at = form->text;; at++) {
        if (*at && *at != ';') {
            len += expand(run, id, *at, line + len, sizeof line - (size_t)len);
            continue;
        }
        if (run->options.follow) run_note(run, "operation %" PRIu64 " on node %d: %s", id, m->id, line);
        app_say(&client->app, "%s", line);
        len = 0;
        replies++;
        if (!*at) break;
    }
    CHECK(client->count < BATCH_MAX);
    client->pending[client->count].id = id;
    client->pending[client->count++].replies = replies;
    return id;
}

static const struct form *draw_form(struct prng *prng)
{
    int total = 0;
    const struct form *form = forms;
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) total += forms[i].weight;
    for (int at = draw_between(prng, 1, total); (at -= form->weight) > 0;) form++;
    return form;
}

static void send_batch(struct process *m, struct home_client *client)
{
    struct run *run = m->run;
    struct prng *prng = &run->workload;
    if (!app_open(&client->app, m, hear)) return;
    const struct home_op *read = op_of(run, client->watched);
    const uint64_t next = read && read->outcome == OP_DONE ? read->result - read->evicted + 1 : 0;
    const bool unwatches = read && !next;
    client->watched = 0;
    if (next) say(m, client, &set_watched, (struct home_op){.given = next});
    if (unwatches) say(m, client, &(struct form){OP_FILL, 0, "UNWATCH"}, (struct home_op){0});
    if (client->grant && draw_one_in(prng, 3)) {
        struct home_op *grant = op_of(run, client->grant);
        grant->released_at = ++locks_of(run)->history.clock;
        say(m, client, &unlocks[draw_between(prng, 0, run->plan.settings.scripts)],
            (struct home_op){.given = client->grant, .lock = grant->lock});
        client->grant = 0;
    }
    for (int count = draw_one_in(prng, 3) ? draw_between(prng, 2, BATCH_MAX - 3) : 1; count; count--) {
        const struct form *form = draw_form(prng);
        if (!run->plan.settings.scripts && !strncmp(form->text, "EVAL", 4)) form--;
        say(m, client, form, (struct home_op){.lock = draw_between(prng, 0, HOME_LOCKS - 1)});
    }
    if (draw_one_in(prng, 10)) client->watched = say(m, client, &watch, (struct home_op){0});
}

/* ---- replies ---- */

static void report(struct run *run)
{
    struct home_history *history = &locks_of(run)->history;
    if (history->finding[0]) run_fail(run, history->oracle, NULL, "%s", history->finding);
    history->finding[0] = 0;
}

static void hear(struct app *app, const struct answer *answer)
{
    struct home_client *client = OWNER_OF(app, struct home_client, app);
    struct run *run = app->process->run;
    struct home_history *history = &locks_of(run)->history;
    if (!answer) {
        for (int i = client->answered; i < client->count; i++)
            home_history_end(history, client->pending[i].id, OP_CUT_OFF);
        *client = (struct home_client){.app = *app};
        return;
    }
    const uint64_t id = client->pending[client->answered].id;
    home_history_hear(history, id, answer->text, client->pending[client->answered].replies == 1);
    report(run);
    if (--client->pending[client->answered].replies) return;
    const struct home_op *op = op_of(run, id);
    if (op->kind == OP_LOCK && op->outcome == OP_DONE && op->result) client->grant = id;
    if (!run_exempts(run, home_is_lost(run) ? EXEMPT_HISTORY_LOST : EXEMPT_HISTORY_EVICTED,
                     history->exempt & home_key_of(op->kind)))
        run->result.counts.checked[ORACLE_LINEAR]++;
    if (++client->answered < client->count) return;
    client->count = client->answered = 0;
    if (run->has_load && locks_of(run)->generation == home_generation(run) && draw_one_in(&run->workload, 2))
        send_batch(app->process, client);
}

/* ---- generations ---- */

static void follow_generation(struct run *run)
{
    struct locks *locks = locks_of(run);
    if (locks->generation == home_generation(run)) return;
    for (int i = 0; i < run->plan.nodes * CLIENTS; i++)
        app_close(&locks->clients[i / CLIENTS][i % CLIENTS].app);
    locks->generation = home_generation(run);
    locks->history = (struct home_history){.may_lack_memory = run->plan.settings.eviction};
    locks->idleness = draw_between(&run->workload, 2, 16) * (run->plan.settings.probes ? 4 : 1);
    locks->fill_bytes = draw_one_in(&run->workload, 4) ? 200000 : 2000;
    locks->evicted = 0;
    buffer_clear(&locks->unexpired);
}

/* What came before is still checked. */
static void exempt(struct run *run, unsigned keys)
{
    struct home_history *history = &locks_of(run)->history;
    follow_generation(run);
    if (!(keys & ~history->exempt)) return;
    home_history_check_so_far(history);
    report(run);
    history->exempt |= keys;
}

static void on_process(struct process *m, enum process_event event)
{
    if (home_is_lost(m->run)) exempt(m->run, KEYS_ALL);
}

/* A new home may undo an eviction. */
static void exempt_evicted_apart(struct run *run)
{
    const struct locks *locks = locks_of(run);
    if (locks->evicted && apps_evicted_apart(run, locks->evicted_us)) exempt(run, locks->evicted);
}

static void keep_evicted(struct process *m, struct slice name, enum home_kind read)
{
    struct home_history *history = &locks_of(m->run)->history;
    struct partition *partition = m->node->partitions[partition_of_key(name)]->sibling;
    struct entry entry;
    char digits[NUMBER_I64_MAX + 1];
    CHECK(entry_find(&entry, partition, &(struct key){.name = name, .hash = key_hash(partition->env, name)}));
    for (uint32_t i = 0; i < entry_count(&entry); i++)
        home_history_evict(
            history, read,
            answer_number(read < OP_READ_JOURNAL ? entry_string(&entry, digits) : list_get(&entry.value, i)));
}

static void end_grants(struct run *run, int lock)
{
    struct home_history *history = &locks_of(run)->history;
    for (uint64_t id = 1; id <= home_history_count(history); id++) {
        struct home_op *op = op_of(run, id);
        if (op->granted_at && !op->expired_at && op->lock == lock) op->expired_at = ++history->clock;
    }
}

static void on_removal(struct process *m, const struct removal *removal)
{
    static const struct {
        const char *name;
        enum home_kind read;
    } names[] = {{":journal", OP_READ_JOURNAL}, {":register", OP_GET},       {":counter", OP_COUNT},
                 {":queue", OP_READ_QUEUE},     {":active", OP_READ_ACTIVE}, {":lock", OP_LOCK}};
    struct locks *locks = locks_of(m->run);
    const struct slice key = removal->key;
    if (!removal->is_eviction || m->run->plan.settings.home != HOME_ALL ||
        !slice_begins(key, home_prefix(m->run)))
        return;
    follow_generation(m->run);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (!memmem(key.ptr, key.len, names[i].name, strlen(names[i].name))) continue;
        if (!locks->evicted) locks->evicted_us = run_now_us(m->run);
        locks->evicted |= home_key_of(names[i].read);
        exempt_evicted_apart(m->run);
        if (!home_place_of(m, &(struct home_place){0})) return;
        if (names[i].read == OP_LOCK)
            end_grants(m->run, key.ptr[key.len - 1] - '0');
        else
            keep_evicted(m, key, names[i].read);
    }
}

static void on_tick(struct run *run)
{
    follow_generation(run);
    exempt_evicted_apart(run);
    FOR_RUNNING(m, run) {
        for (int i = 0; i < CLIENTS && run->has_load; i++)
            if (draw_one_in(&run->workload, locks_of(run)->idleness))
                send_batch(m, &locks_of(run)->clients[m->index][i]);
    }
}

/* ---- the home's clock ---- */

static void note_clock(struct run *run, int64_t now_ms)
{
    struct locks *locks = locks_of(run);
    uint64_t *ids = (uint64_t *)(void *)locks->unexpired.begin;
    size_t kept = 0;
    for (size_t i = 0; i < buffer_len(&locks->unexpired) / sizeof *ids; i++) {
        struct home_op *grant = op_of(run, ids[i]);
        if (now_ms + CLOCK_SLACK_MS < grant->expires_ms)
            ids[kept++] = ids[i];
        else if (!grant->expired_at)
            grant->expired_at = ++locks->history.clock;
    }
    buffer_truncate(&locks->unexpired, kept * sizeof *ids);
}

/* After the wall clock has stepped back, keys expire by the cluster's `floor_ms`, which never does. */
static void on_step(struct process *m, int actor)
{
    if (!home_place_of(m, &(struct home_place){0})) return;
    note_clock(m->run, io_sim_realtime_us(m->world) / 1000);
    note_clock(m->run, atomic_load(&m->node->cluster->floor_ms));
}

static void on_command(struct process *m, const struct executed *x)
{
    struct locks *locks = locks_of(m->run);
    if (!home_place_of(m, &(struct home_place){0})) return;
    note_clock(m->run, x->now_ms);
    if (x->argc != 6 || !slice_equal(x->reply, SLICE("+OK\r\n")) ||
        !slice_begins(x->argv[1], home_prefix(m->run)) || !memmem(x->argv[1].ptr, x->argv[1].len, ":lock", 5))
        return;
    const uint64_t id = answer_number(x->argv[2]);
    struct home_op *grant = op_of(m->run, id);
    grant->granted_at = ++locks->history.clock;
    grant->expires_ms = x->now_ms + (int64_t)answer_number(x->argv[5]);
    grant->expired_at = 0;
    buffer_append(&locks->unexpired, &id, sizeof id);
}

/* ---- at rest ---- */

enum home_outcome locks_ask(struct process *m, enum home_kind kind)
{
    struct home_client *client = &locks_of(m->run)->clients[m->index][0];
    const struct form *form = forms;
    while (form->kind != kind) form++;
    follow_generation(m->run);
    if (!app_open(&client->app, m, hear)) run_abort(m->run, ORACLE_SERVES, "node %d does not serve", m->id);
    const uint64_t id = say(m, client, form, (struct home_op){0});
    app_await(&client->app);
    return op_of(m->run, id)->outcome;
}

static void ask_until_done(struct process *m, enum home_kind kind)
{
    for (int tries = 1; locks_ask(m, kind) != OP_DONE; tries++) {
        if (tries == READ_TRIES) run_abort(m->run, ORACLE_SERVES, "commands on node %d keep failing", m->id);
        run_wait(m->run, 500);
    }
}

static void at_rest(struct run *run)
{
    static const enum home_kind reads[] = {OP_GET,          OP_COUNT,      OP_LENGTH,
                                           OP_READ_JOURNAL, OP_READ_QUEUE, OP_READ_ACTIVE};
    run_wait(run, run->plan.settings.block_ms + BLOCKED_MS);
    FOR_RUNNING(m, run) ask_until_done(m, OP_APPEND);
    for (size_t i = 0; i < ARRAY_LEN(reads); i++) ask_until_done(apps_draw_node(run), reads[i]);
    const uint64_t missing = home_history_check(&locks_of(run)->history);
    report(run);
    if (missing)
        run_fail(run, ORACLE_JOB, NULL, "%" PRIu64 " more jobs are gone than pops have had no reply",
                 missing);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.locks;
}

const struct checker locks_checker = {.applies = applies,
                                      .state_bytes = sizeof(struct locks),
                                      .on_process = on_process,
                                      .on_command = on_command,
                                      .on_removal = on_removal,
                                      .on_step = on_step,
                                      .on_tick = on_tick,
                                      .at_rest = at_rest};
