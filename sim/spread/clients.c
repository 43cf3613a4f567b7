/* One client for each node, which uses any key. See fleet.h.
 *
 * Commands are sparse, but dense on a partition that is just moving. The oracles:
 *  - `answer`: each command is answered in bounded time. Without faults, the answer is no error.
 *  - `once`: an acknowledged write has been executed.
 *  - `own writes`: a client reads its last write, or a newer one, if the same holder has run both. Without
 *    faults it always does.
 *  - `hot`: a holder has had the value that a read of the hot key shows, within the documented time. */
#include "sim/spread/fleet.h"

#include <inttypes.h>

#include "sim/spread/answer.h"

#define ANSWER_US 20000000
#define MOVE_US   30000
#define DELAY_US  200000 /* of a message, and of suspended shards, while the network has no faults */

static const char *const additions[] = {"INCRBY", "SADD", "HSET", "RPUSH"};

/* ---- commands ---- */

static struct client_command *expect(struct fleet_client *client, int expects, int tag)
{
    CHECK(client->count < (int)ARRAY_LEN(client->commands));
    client->commands[client->count] = (struct client_command){.expects = expects, .tags = {tag, -1}};
    return &client->commands[client->count++];
}

static void add(struct machine *m, int tag, enum ledger_key key, int expects)
{
    const uint32_t id = expect(&m->client, expects, tag)->ids[0] = ledger_new_id(m->fleet);
    caller_say(m->client.caller, "%s {%s}%d %u%s", additions[key], m->fleet->tags[tag].name, key, id,
               key == KEY_HASH ? " value" : "");
}

static void delete_key(struct machine *m, int tag, enum ledger_key key)
{
    expect(&m->client, EXPECTS_ANY, tag);
    caller_say(m->client.caller, "DEL {%s}%d", m->fleet->tags[tag].name, key);
}

static void take_away(struct machine *m, int tag, enum ledger_key key)
{
    static const char *const removals[] = {"", "SREM", "HDEL", "LREM"};
    const char *name = m->fleet->tags[tag].name;
    const uint32_t id = ledger_pick(m->fleet, tag, key);
    if (key == KEY_COUNTER || !id || draw_one_in(&m->fleet->workload, 8)) {
        delete_key(m, tag, key);
        return;
    }
    expect(&m->client, EXPECTS_ANY, tag);
    caller_say(m->client.caller, "%s {%s}%d %s%u", removals[key], name, key, key == KEY_LIST ? "0 " : "", id);
}

static void read_key(struct machine *m, int tag, enum ledger_key key)
{
    static const char *const reads[] = {"GET", "SMEMBERS", "HKEYS", "LRANGE"};
    expect(&m->client, EXPECTS_ANY, tag);
    caller_say(m->client.caller, "%s {%s}%d%s", reads[key], m->fleet->tags[tag].name, key,
               key == KEY_LIST ? " 0 -1" : "");
}

/* `other` is a second tag, or -1. */
static void use_registers(struct machine *m, int tag, int other, bool writes)
{
    struct fleet_client *client = &m->client;
    struct client_command *command = expect(client, writes ? EXPECTS_WRITE : EXPECTS_REGISTER, tag);
    const char *name = m->fleet->tags[tag].name;
    const char *second = m->fleet->tags[other < 0 ? tag : other].name;
    const uint32_t key = KEY_REGISTERS + client->number;
    command->tags[1] = other;
    command->sets_register = writes;
    for (int i = 0; i < 2 && writes && command->tags[i] >= 0; i++) command->ids[i] = ledger_new_id(m->fleet);
    if (writes && other < 0) caller_say(client->caller, "SET {%s}%u %u", name, key, command->ids[0]);
    if (writes && other >= 0)
        caller_say(client->caller, "MSET {%s}%u %u {%s}%u %u", name, key, command->ids[0], second, key,
                   command->ids[1]);
    if (!writes && other < 0) caller_say(client->caller, "GET {%s}%u", name, key);
    if (!writes && other >= 0) caller_say(client->caller, "MGET {%s}%u {%s}%u", name, key, second, key);
}

static void use_hot_key(struct machine *m, bool writes)
{
    const char *name = m->fleet->tags[0].name;
    struct client_command *command = expect(&m->client, writes ? EXPECTS_WRITE : EXPECTS_HOT, 0);
    if (writes) command->ids[0] = ledger_new_id(m->fleet);
    if (writes) caller_say(m->client.caller, "SET {%s}%d %u", name, KEY_HOT, command->ids[0]);
    if (!writes) caller_say(m->client.caller, "GET {%s}%d", name, KEY_HOT);
}

static void say(struct machine *m, const char *command)
{
    expect(&m->client, EXPECTS_ANY, -1);
    caller_say(m->client.caller, "%s", command);
}

static void block(struct machine *m, int tag, double seconds)
{
    expect(&m->client, EXPECTS_ANY, tag);
    caller_say(m->client.caller, "BLPOP {%s}nothing %.1f", m->fleet->tags[tag].name, seconds);
}

static void transact(struct machine *m, int tag)
{
    say(m, "MULTI");
    add(m, tag, KEY_COUNTER, EXPECTS_ANY);
    add(m, tag, KEY_SET, EXPECTS_ANY);
    const uint32_t last = m->client.commands[m->client.count - 1].ids[0];
    struct client_command *exec = expect(&m->client, EXPECTS_WRITE, tag);
    exec->ids[0] = last - 1;
    exec->ids[1] = last;
    caller_say(m->client.caller, "EXEC");
}

static int draw_other_tag(struct fleet *fleet, int tag)
{
    const int other = draw_between(&fleet->workload, 0, fleet->plan.tags - 1);
    return other != tag && draw_one_in(&fleet->workload, 3) ? other : -1;
}

static void draw_command(struct machine *m, int tag)
{
    struct fleet *fleet = m->fleet;
    const char *name = fleet->tags[tag].name;
    const enum ledger_key key = (enum ledger_key)draw_between(&fleet->workload, KEY_COUNTER, KEY_LIST);
    const int kind = draw_between(&fleet->workload, 1, 100);
    if (kind <= 40) {
        add(m, tag, key, EXPECTS_WRITE);
    } else if (kind <= 55) {
        take_away(m, tag, key);
    } else if (kind <= 70) {
        read_key(m, tag, key);
    } else if (kind <= 88) {
        use_registers(m, tag, draw_other_tag(fleet, tag), true);
    } else if (kind <= 93) {
        transact(m, tag);
    } else if (kind <= 97) {
        const uint32_t id = expect(&m->client, EXPECTS_WRITE, tag)->ids[0] = ledger_new_id(fleet);
        caller_say(m->client.caller, "SET {%s}%d %u PX 300", name, KEY_EXPIRING, id);
    } else if (kind == 98) {
        block(m, tag, 0.2);
    } else {
        say(m, kind == 99 ? "DBSIZE" : "SCAN 0 COUNT 1000");
    }
}

/* False: it waits for replies, or its node does not serve. */
static bool begin_batch(struct machine *m)
{
    struct fleet_client *client = &m->client;
    if (!machine_serves(m) || client->count) return false;
    if (client->caller) return true;
    *client =
        (struct fleet_client){.caller = caller_connect(m->io, m->id), .number = ++m->fleet->connections};
    client->caller->keeps = true;
    return true;
}

static void end_batch(struct machine *m)
{
    m->client.sent_us = fleet_now_us(m->fleet);
    caller_flush(m->client.caller);
    io_wake(m->io);
}

static void await_replies(struct machine *m)
{
    end_batch(m);
    while (m->client.count) fleet_wait(m->fleet, 1);
}

void clients_write(struct machine *m, int tag)
{
    CHECK(begin_batch(m));
    for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) add(m, tag, key, EXPECTS_WRITE);
    await_replies(m);
}

void clients_delete(struct machine *m, int tag)
{
    CHECK(begin_batch(m));
    for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) delete_key(m, tag, key);
    await_replies(m);
}

void clients_read(struct machine *m, int tag)
{
    CHECK(begin_batch(m));
    for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) read_key(m, tag, key);
    await_replies(m);
}

void clients_block(struct machine *m, int tag, int seconds)
{
    CHECK(begin_batch(m));
    block(m, tag, seconds);
    await_replies(m);
}

void clients_use_register(struct machine *m, int tag, bool writes)
{
    CHECK(begin_batch(m));
    use_registers(m, tag, -1, writes);
    await_replies(m);
}

void clients_use_hot_key(struct machine *m, bool writes)
{
    CHECK(begin_batch(m));
    use_hot_key(m, writes);
    await_replies(m);
}

static void send_batch(struct fleet *fleet)
{
    struct prng *prng = &fleet->workload;
    const bool aims = fleet_now_us(fleet) < fleet->move.at_us + MOVE_US && !draw_one_in(prng, 4);
    struct machine *m = aims && draw_one_in(prng, 3)
                            ? fleet->move.machine
                            : &fleet->machines[draw_between(prng, 1, fleet->plan.nodes)];
    const int tag = aims ? fleet->move.tag : draw_between(prng, 0, fleet->plan.tags - 1);
    if (!begin_batch(m)) return;
    for (int i = 0; i < 2 && fleet->plan.has_hot_key; i++) use_hot_key(m, draw_one_in(prng, 40));
    for (int count = draw_between(prng, 1, CLIENT_BATCH_MAX - 1); count; count--) draw_command(m, tag);
    if (draw_one_in(prng, 2)) use_registers(m, tag, draw_other_tag(fleet, tag), false);
    end_batch(m);
}

void clients_tick(struct fleet *fleet)
{
    const int64_t now_us = fleet_now_us(fleet);
    FOR_MACHINES(m, fleet) {
        if (m->client.count && now_us > m->client.sent_us + ANSWER_US &&
            now_us - ANSWER_US > fleet->hindered_until_us)
            fleet_fail(fleet, "answer", "the client of node %d has waited for %d s for reply %d of %d", m->id,
                       ANSWER_US / 1000000, m->client.answered + 1, m->client.count);
    }
    if (fleet->plan.has_hot_key && now_us >= fleet->hot_look_us) {
        fleet->hot_look_us = now_us + DELAY_US / 4;
        ledger_look_at_hot_key(fleet);
    }
    if (!fleet->has_clients) return;
    if (now_us < fleet->move.at_us + MOVE_US)
        send_batch(fleet);
    else if (draw_one_in(&fleet->workload, 12))
        for (int i = 0; i < 4; i++) send_batch(fleet);
}

/* ---- replies ---- */

/* Its node has handed the write over, and all who took it have lost it. */
static bool is_lost_elsewhere(const struct fleet *fleet, int tag, const struct ledger_write *write)
{
    const struct machine *writer = &fleet->machines[fleet->starts[write->start].node];
    return writer->start == write->start && write->time <= writer->copies[tag].dropped_time &&
           write->time > fleet->tags[tag].owed.times[write->start];
}

static void check_own_write(const struct machine *m, int tag, uint64_t shown)
{
    const struct fleet *fleet = m->fleet;
    const uint32_t written = m->client.written[tag];
    const struct ledger_write *write = ledger_write(fleet, written);
    if (!written || shown == written || write->is_void || is_lost_elsewhere(fleet, tag, write)) return;
    if (shown && ledger_is_newer(fleet, (uint32_t)shown, written)) return;
    if (fleet->is_strict || m->client.read_at[tag] == write->start)
        fleet_fail(fleet, "own writes",
                   "the client of node %d has written %u to {%s}, and then reads %" PRIu64, m->id, written,
                   fleet->tags[tag].name, shown);
}

/* A slow link delays a holder's signs of life along with its news, and then only the lease limits the age. */
static void check_hot_read(const struct machine *m, uint64_t shown)
{
    const struct fleet *fleet = m->fleet;
    const int64_t age_us = m->client.sent_us - ledger_write(fleet, (uint32_t)shown)->shown_us;
    const int64_t bound_us = fleet->plan.has_world_faults ? HOT_LEASE_US
                             : fleet->is_strict           ? 0
                                                          : HOT_SILENCE_US;
    if (age_us > bound_us + DELAY_US && !fleet->has_void_write)
        fleet_fail(fleet, "hot", "node %d shows %" PRIu64 ", which no holder has had for %" PRId64 " ms",
                   m->id, shown, age_us / 1000);
}

static uint64_t count_keys(const struct fleet *fleet)
{
    uint64_t keys = 0;
    for (const struct fleet_tag *tag = fleet->tags; tag < fleet->tags + fleet->plan.tags; tag++)
        keys += partition_keys(
            fleet->machines[__builtin_ctzll(tag->holders)].node->partitions[tag->partition], 0);
    return keys;
}

static void check_reply(struct machine *m, const struct client_command *command, const struct answer *answer,
                        const char *text)
{
    struct fleet *fleet = m->fleet;
    fleet->counts.commands++;
    if (answer->is_error) {
        fleet->counts.errors++;
        if (!fleet->is_strict) return;
        fleet_fail(fleet, "answer", "node %d answers %.*s", m->id, (int)answer->bytes, text);
    }
    if (command->expects == EXPECTS_KEY_COUNT && answer->numbers[0] != count_keys(fleet))
        fleet_fail(fleet, "contents", "node %d answers DBSIZE with %" PRIu64 " instead of %" PRIu64, m->id,
                   answer->numbers[0], count_keys(fleet));
    if (command->expects == EXPECTS_HOT) check_hot_read(m, answer->numbers[0]);
    for (int i = 0; i < 2; i++) {
        if (command->expects == EXPECTS_WRITE && command->ids[i] &&
            ledger_write(fleet, command->ids[i])->start < 0)
            fleet_fail(fleet, "once", "node %d acknowledges write %u, which has not run", m->id,
                       command->ids[i]);
        if (command->tags[i] < 0) continue;
        if (command->sets_register) m->client.written[command->tags[i]] = command->ids[i];
        if (command->expects == EXPECTS_REGISTER) check_own_write(m, command->tags[i], answer->numbers[i]);
    }
}

void clients_hear(struct machine *m)
{
    struct fleet_client *client = &m->client;
    if (!client->caller) return;
    struct reply *in = &client->caller->in;
    while (client->parsed_bytes < reply_len(in)) {
        const struct slice rest = {in->begin + client->parsed_bytes, reply_len(in) - client->parsed_bytes};
        const struct answer answer = answer_parse(rest);
        if (!answer.bytes) break;
        if (!answer.numbers || client->answered == client->count)
            fleet_fail(m->fleet, "answer", "node %d sends an invalid reply, or one too many", m->id);
        client->parsed_bytes += answer.bytes;
        check_reply(m, &client->commands[client->answered++], &answer, rest.ptr);
        free(answer.numbers);
    }
    if (!client->caller->conn) {
        if (m->fleet->is_strict && !atomic_load(&m->node->stop))
            fleet_fail(m->fleet, "answer", "node %d has closed its client's connection", m->id);
        *client = (struct fleet_client){0};
    } else if (client->answered == client->count) {
        reply_clear(in);
        client->parsed_bytes = 0;
        client->count = client->answered = 0;
    }
}

bool clients_are_idle(const struct fleet *fleet)
{
    for (int id = 1; id <= fleet->plan.nodes; id++)
        if (fleet->machines[id].client.count) return false;
    return true;
}

void clients_audit(struct fleet *fleet)
{
    fleet->is_strict = true;
    for (int tag = 0; tag < fleet->plan.tags; tag++) {
        struct machine *m;
        do m = &fleet->machines[draw_between(&fleet->workload, 1, fleet->plan.nodes)];
        while (!begin_batch(m));
        for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) read_key(m, tag, key);
        expect(&m->client, EXPECTS_KEY_COUNT, -1);
        caller_say(m->client.caller, "DBSIZE");
        await_replies(m);
    }
}
