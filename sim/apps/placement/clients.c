/* One client for each node, which uses any key. See placement.h.
 *
 * Commands are sparse, but dense on a partition that is just moving. The oracles:
 *  - `answer`: without faults, no reply is an error.
 *  - `once`: an acknowledged write has been executed.
 *  - `own-writes`: a client reads its last write, or a newer one, if the same holder has run both. Without
 *    faults it always does.
 *  - `hot`: a holder has had the value that a read of the hot key shows, within the documented time. */
#include "sim/apps/placement/placement.h"

#include <inttypes.h>

#define BATCH_MAX 6
#define REST_US   INT64_C(4000000)
#define DELAY_US  200000 /* of a message, and of suspended shards, while the network has no faults */

/* A command that waits for its reply. */
struct client_command {
    enum { EXPECTS_ANY, EXPECTS_WRITE, EXPECTS_REGISTER, EXPECTS_HOT } expects;
    int tags[2];     /* the second is -1 unless it has two keys */
    uint32_t ids[2]; /* of its writes */
    bool sets_register;
};

struct ledger_client {
    struct app app;
    uint32_t number; /* of the connection, which names its registers; 0: it has none yet */
    struct client_command commands[4 * BATCH_MAX];
    int count;
    uint32_t written[TAGS_MAX]; /* the last acknowledged write to each of its registers; 0: none */
    int read_at[TAGS_MAX];      /* the start that last read that register */
};

struct ledger_clients {
    struct ledger_client clients[RUN_NODES_MAX];
    uint32_t connections;
    int64_t hot_look_us; /* when the holders' values of the hot key are next noted */
};

static struct ledger_clients *clients_of(const struct run *run)
{
    return run->states[CHECKER_LEDGER];
}

static struct ledger_client *client_of(const struct process *m)
{
    return &clients_of(m->run)->clients[m->index];
}

static app_handler hear;

static const char *const additions[] = {"INCRBY", "SADD", "HSET", "RPUSH"};

/* ---- commands ---- */

static struct client_command *expect(struct ledger_client *client, int expects, int tag)
{
    CHECK(client->count < (int)ARRAY_LEN(client->commands));
    client->commands[client->count] = (struct client_command){.expects = expects, .tags = {tag, -1}};
    return &client->commands[client->count++];
}

static void add(struct process *m, int tag, enum ledger_key key, int expects)
{
    const uint32_t id = expect(client_of(m), expects, tag)->ids[0] = ledger_new_id(m->run);
    app_call(&client_of(m)->app, "%s {%s}%d %u%s", additions[key], tag_at(m->run, tag)->name, key, id,
             key == KEY_HASH ? " value" : "");
}

static void delete_key(struct process *m, int tag, enum ledger_key key)
{
    expect(client_of(m), EXPECTS_ANY, tag);
    app_say(&client_of(m)->app, "DEL {%s}%d", tag_at(m->run, tag)->name, key);
}

static void take_away(struct process *m, int tag, enum ledger_key key)
{
    static const char *const removals[] = {"", "SREM", "HDEL", "LREM"};
    const char *name = tag_at(m->run, tag)->name;
    const uint32_t id = ledger_pick(m->run, tag, key);
    if (key == KEY_COUNTER || !id || draw_one_in(&m->run->workload, 8)) {
        delete_key(m, tag, key);
        return;
    }
    expect(client_of(m), EXPECTS_ANY, tag);
    app_call(&client_of(m)->app, "%s {%s}%d %s%u", removals[key], name, key, key == KEY_LIST ? "0 " : "", id);
}

static void read_key(struct process *m, int tag, enum ledger_key key)
{
    static const char *const reads[] = {"GET", "SMEMBERS", "HKEYS", "LRANGE"};
    expect(client_of(m), EXPECTS_ANY, tag);
    app_call(&client_of(m)->app, "%s {%s}%d%s", reads[key], tag_at(m->run, tag)->name, key,
             key == KEY_LIST ? " 0 -1" : "");
}

/* `other` is a second tag, or -1. */
static void use_registers(struct process *m, int tag, int other, bool writes)
{
    struct ledger_client *client = client_of(m);
    struct client_command *command = expect(client, writes ? EXPECTS_WRITE : EXPECTS_REGISTER, tag);
    const char *name = tag_at(m->run, tag)->name;
    const char *second = tag_at(m->run, other < 0 ? tag : other)->name;
    const uint32_t key = KEY_REGISTERS + client->number;
    command->tags[1] = other;
    command->sets_register = writes;
    for (int i = 0; i < 2 && writes && command->tags[i] >= 0; i++) command->ids[i] = ledger_new_id(m->run);
    if (writes && other < 0) app_say(&client->app, "SET {%s}%u %u", name, key, command->ids[0]);
    if (writes && other >= 0)
        app_say(&client->app, "MSET {%s}%u %u {%s}%u %u", name, key, command->ids[0], second, key,
                command->ids[1]);
    if (!writes && other < 0) app_say(&client->app, "GET {%s}%u", name, key);
    if (!writes && other >= 0) app_say(&client->app, "MGET {%s}%u {%s}%u", name, key, second, key);
}

static void use_hot_key(struct process *m, bool writes)
{
    const char *name = tag_at(m->run, 0)->name;
    struct client_command *command = expect(client_of(m), writes ? EXPECTS_WRITE : EXPECTS_HOT, 0);
    if (writes) command->ids[0] = ledger_new_id(m->run);
    if (writes) app_say(&client_of(m)->app, "SET {%s}%d %u", name, KEY_HOT, command->ids[0]);
    if (!writes) app_say(&client_of(m)->app, "GET {%s}%d", name, KEY_HOT);
}

static void say(struct process *m, const char *command)
{
    expect(client_of(m), EXPECTS_ANY, -1);
    app_say(&client_of(m)->app, "%s", command);
}

static void block(struct process *m, int tag, double seconds)
{
    expect(client_of(m), EXPECTS_ANY, tag);
    app_say(&client_of(m)->app, "BLPOP {%s}nothing %.1f", tag_at(m->run, tag)->name, seconds);
}

static void transact(struct process *m, int tag)
{
    say(m, "MULTI");
    add(m, tag, KEY_COUNTER, EXPECTS_ANY);
    add(m, tag, KEY_SET, EXPECTS_ANY);
    const uint32_t last = client_of(m)->commands[client_of(m)->count - 1].ids[0];
    struct client_command *exec = expect(client_of(m), EXPECTS_WRITE, tag);
    exec->ids[0] = last - 1;
    exec->ids[1] = last;
    app_say(&client_of(m)->app, "EXEC");
}

static int draw_other_tag(struct run *run, int tag)
{
    const int other = draw_between(&run->workload, 0, run->plan.settings.ledger - 1);
    return other != tag && draw_one_in(&run->workload, 3) ? other : -1;
}

/* In a full cluster, collections take turns: one is used, while the others are deleted and then only read.
 * So deletions get compacted while a node that is cut off or down still has the keys. */
static bool rests_key(struct process *m, int tag, enum ledger_key key)
{
    const int64_t now_us = run_now_us(m->run) + tag * REST_US / 4;
    if (!m->run->plan.settings.full || key == KEY_COUNTER || (now_us / REST_US + key) % 3 == 0) return false;
    if (now_us % REST_US < REST_US / 2 && m->index == (now_us / REST_US + tag) % m->run->plan.settings.nodes)
        delete_key(m, tag, key);
    else
        read_key(m, tag, key);
    return true;
}

static void draw_command(struct process *m, int tag)
{
    struct run *run = m->run;
    const char *name = tag_at(run, tag)->name;
    const enum ledger_key key = (enum ledger_key)draw_between(&run->workload, KEY_COUNTER, KEY_LIST);
    const int kind = draw_between(&run->workload, 1, 100);
    if (kind <= 55 && rests_key(m, tag, key)) return;
    if (kind <= 40) {
        add(m, tag, key, EXPECTS_WRITE);
    } else if (kind <= 55) {
        take_away(m, tag, key);
    } else if (kind <= 70) {
        read_key(m, tag, key);
    } else if (kind <= 88) {
        use_registers(m, tag, draw_other_tag(run, tag), true);
    } else if (kind <= 93) {
        transact(m, tag);
    } else if (kind <= 97) {
        const uint32_t id = expect(client_of(m), EXPECTS_WRITE, tag)->ids[0] = ledger_new_id(run);
        app_say(&client_of(m)->app, "SET {%s}%d %u PX 300", name, KEY_EXPIRING, id);
    } else if (kind == 98) {
        block(m, tag, 0.2);
    } else {
        say(m, kind == 99 ? "DBSIZE" : "SCAN 0 COUNT 1000");
    }
}

/* False: it waits for replies, or its node does not serve. */
static bool begin_batch(struct process *m)
{
    struct ledger_client *client = client_of(m);
    if (!process_serves(m) || !app_open(&client->app, m, hear)) return false;
    if (!client->number) client->number = ++clients_of(m->run)->connections;
    client->count = 0;
    return true;
}

static void await_batch(struct process *m)
{
    app_await(&client_of(m)->app);
    client_of(m)->app.redirect = NULL;
    if (!begin_batch(m)) run_abort(m->run, ORACLE_SERVES, "node %d does not serve", m->id);
}

void clients_write(struct process *m, int tag)
{
    await_batch(m);
    for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) add(m, tag, key, EXPECTS_WRITE);
    app_await(&client_of(m)->app);
}

void clients_delete(struct process *m, int tag)
{
    await_batch(m);
    for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) delete_key(m, tag, key);
    app_await(&client_of(m)->app);
}

void clients_read(struct process *m, int tag)
{
    await_batch(m);
    for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) read_key(m, tag, key);
    app_await(&client_of(m)->app);
}

void clients_block(struct process *m, int tag, int seconds)
{
    await_batch(m);
    block(m, tag, seconds);
    app_await(&client_of(m)->app);
}

void clients_use_register(struct process *m, int tag, bool writes)
{
    await_batch(m);
    use_registers(m, tag, -1, writes);
    app_await(&client_of(m)->app);
}

void clients_use_hot_key(struct process *m, bool writes)
{
    await_batch(m);
    use_hot_key(m, writes);
    app_await(&client_of(m)->app);
}

static void send_batch(struct run *run)
{
    struct prng *prng = &run->workload;
    const bool aims = placement_is_moving(run) && placement_of(run)->move.tag < run->plan.settings.ledger &&
                      !draw_one_in(prng, 4);
    struct process *m = aims && draw_one_in(prng, 3)
                            ? placement_of(run)->move.process
                            : process_at(run, draw_between(prng, 1, run->plan.nodes));
    const int tag = aims ? placement_of(run)->move.tag : draw_between(prng, 0, run->plan.settings.ledger - 1);
    if (!begin_batch(m)) return;
    for (int i = 0; i < 2 && run->plan.settings.hot; i++) use_hot_key(m, draw_one_in(prng, 40));
    for (int count = draw_between(prng, 1, BATCH_MAX - 1); count; count--) draw_command(m, tag);
    if (draw_one_in(prng, 2)) use_registers(m, tag, draw_other_tag(run, tag), false);
}

static void on_tick(struct run *run)
{
    if (run->plan.settings.hot && run_now_us(run) >= clients_of(run)->hot_look_us) {
        clients_of(run)->hot_look_us = run_now_us(run) + DELAY_US / 4;
        ledger_look_at_hot_key(run);
    }
    if (!run->has_load || (run->options.plan.plot && !run->healing)) return;
    if (placement_is_moving(run))
        send_batch(run);
    else if (draw_one_in(&run->workload, 12))
        for (int i = 0; i < 4; i++) send_batch(run);
}

/* ---- replies ---- */

/* Its node has handed the write over, and all who took it have lost it. */
static bool is_lost_elsewhere(const struct run *run, int tag, const struct ledger_write *write)
{
    const struct process *writer = placement_of(run)->starts[write->start].process;
    return placed(writer)->start <= write->start && write->time <= placed(writer)->copies[tag].dropped_time &&
           write->time > tag_at(run, tag)->owed.times[write->start];
}

static void check_own_write(const struct process *m, int tag, uint64_t shown)
{
    struct run *run = m->run;
    const uint32_t written = client_of(m)->written[tag];
    const struct ledger_write *write = ledger_write(run, written);
    if (!written ||
        run_exempts(run, EXEMPT_OWN_WRITE_LOST, is_lost_elsewhere(run, tag, write)) ||
        run_exempts(run, EXEMPT_OWN_WRITE_EVICTED,
                    write->evictors && apps_evicted_apart(run, write->evicted_us)))
        return;
    run->result.counts.checked[ORACLE_OWN_WRITES]++;
    if (shown == written || (!shown && write->evictors)) return; /* the ledger checks where the miss was */
    if (shown && ledger_is_newer(run, (uint32_t)shown, written)) return;
    if (placement_of(run)->is_strict ||
        !run_exempts(run, EXEMPT_OWN_WRITE_AWAY, client_of(m)->read_at[tag] != write->start))
        run_fail(run, ORACLE_OWN_WRITES, NULL,
                 "the client of node %d has written %u to {%s}, and then reads %" PRIu64, m->id, written,
                 tag_at(run, tag)->name, shown);
}

/* A slow link delays a holder's signs of life along with its news, and then only the lease limits the age. */
static void check_hot_read(const struct process *m, uint64_t shown)
{
    struct run *run = m->run;
    const int64_t age_us = client_of(m)->app.sent_us - ledger_write(run, (uint32_t)shown)->shown_us;
    const int64_t since_us = run_now_us(run) - HOT_LEASE_US;
    const bool is_delayed = nemesis_of(run)->noise_until_us > since_us || nemesis_was_slow(run, since_us) ||
                            nemesis_has_ailed(run, AILS_STALL, since_us);
    const int64_t bound_us = placement_of(run)->is_strict ? 0 : HOT_SILENCE_US;
    run->result.counts.checked[ORACLE_HOT]++;
    if (age_us > bound_us + DELAY_US &&
        !run_exempts(run, EXEMPT_HOT_DELAYED, is_delayed && age_us <= HOT_LEASE_US + DELAY_US))
        run_fail(run, ORACLE_HOT, NULL,
                 "node %d shows %" PRIu64 ", which no holder has had for %" PRId64 " ms", m->id, shown,
                 age_us / 1000);
}

static void check_reply(struct process *m, const struct client_command *command, const struct answer *answer)
{
    struct run *run = m->run;
    if (answer->is_error) {
        if (placement_of(run)->is_strict && !run->plan.settings.slots)
            run_fail(run, ORACLE_ANSWER, NULL, "node %d answers%s", m->id, ANSWER_TEXT(answer));
        return;
    }
    if (command->expects == EXPECTS_HOT) check_hot_read(m, answer->numbers[0]);
    for (int i = 0; i < 2; i++) {
        if (command->expects == EXPECTS_WRITE && command->ids[i] &&
            ledger_write(run, command->ids[i])->start < 0)
            run_fail(run, ORACLE_ONCE, NULL, "node %d acknowledges write %u, which has not run", m->id,
                     command->ids[i]);
        else if (command->expects == EXPECTS_WRITE && command->ids[i])
            copies_note_answer(run, ledger_write(run, command->ids[i]));
        if (command->tags[i] < 0) continue;
        if (command->sets_register) client_of(m)->written[command->tags[i]] = command->ids[i];
        if (command->expects == EXPECTS_REGISTER) check_own_write(m, command->tags[i], answer->numbers[i]);
    }
}

static void hear(struct app *app, const struct answer *answer)
{
    struct ledger_client *client = OWNER_OF(app, struct ledger_client, app);
    struct run *run = app->process->run;
    struct process *m = &run->processes[client - clients_of(run)->clients];
    if (answer) {
        check_reply(m, &client->commands[client->count - 1 - app->pending], answer);
        return;
    }
    if (placement_of(run)->is_strict && process_serves(m) && !run->plan.settings.slots)
        run_fail(run, ORACLE_ANSWER, NULL, "node %d has closed its client's connection", m->id);
    client->number = 0;
    memset(client->written, 0, sizeof client->written);
}

void clients_note_read(const struct process *holder, int tag, uint32_t key)
{
    FOR_PROCESSES(m, holder->run) {
        if (KEY_REGISTERS + client_of(m)->number == key)
            client_of(m)->read_at[tag] = copies_writer(holder, tag);
    }
}

void clients_note_reset(struct run *run, int tag, uint32_t key)
{
    FOR_PROCESSES(m, run) {
        if (KEY_REGISTERS + client_of(m)->number == key) client_of(m)->written[tag] = 0;
    }
}

/* ---- the checker ---- */

static void set_up(struct run *run)
{
    for (int tag = 0; tag < run->plan.settings.ledger; tag++) {
        FOR_RUNNING(m, run) {
            if (tag_at(run, tag)->holders & process_bit(m)) clients_write(m, tag);
        }
    }
}

/* The ledger checks these reads where they run. */
static void at_rest(struct run *run)
{
    placement_of(run)->is_strict = true;
    for (int tag = 0; tag < run->plan.settings.ledger; tag++)
        clients_read(run->plan.settings.slots ? process_at(run, __builtin_ctzll(tag_at(run, tag)->holders))
                                              : apps_draw_node(run),
                     tag);
    placement_of(run)->is_strict = false;
}

static bool applies(const struct plan *plan)
{
    return plan->settings.ledger;
}

const struct checker ledger_checker = {.applies = applies,
                                       .state_bytes = sizeof(struct ledger_clients),
                                       .on_command = ledger_executed,
                                       .on_eviction = ledger_evicted,
                                       .on_tick = on_tick,
                                       .set_up = set_up,
                                       .at_rest = at_rest};
