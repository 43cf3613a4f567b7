/* The connections and commands of clients that use home keys. See home.h. */
#include "sim/spread/home.h"

#include <inttypes.h>
#include <stdio.h>

#include "command/command.h"
#include "sim/spread/answer.h"

#define ANSWER_MS      60000
#define CLOCK_SLACK_MS 2 /* a thread's clock runs ahead of the world's during an iteration */

/* Commands are separated by semicolons. @ stands for the round's prefix, & for an ordinary key, ? for the
 * operation's ID, ! for its `given`, $ for its lock, and ^ for a random number. The first of a kind is plain. */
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
    {OP_POP, 1, "BRPOP @nothing @queue 0.2"},
    {OP_POP, 1, "EVAL return_redis.call('RPOP',KEYS[1]) 1 @queue"},
    {OP_MOVE, 2, "BLMOVE @queue @active RIGHT LEFT 0.2"},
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

static struct home_op *op_of(const struct fleet *fleet, uint64_t id)
{
    return home_history_op(&fleet->home->history, id);
}

/* ---- commands ---- */

static int expand(struct fleet *fleet, uint64_t id, char sign, char *out, size_t room)
{
    const struct home_op *op = op_of(fleet, id);
    struct prng *prng = &fleet->workload;
    switch (sign) {
    case '@': return snprintf(out, room, "h:%d:", fleet->home->round);
    case '&':
        return snprintf(out, room, "{%s}", fleet->tags[draw_between(prng, 0, fleet->plan.tags - 1)].name);
    case '?': return snprintf(out, room, "%" PRIu64, id);
    case '!': return snprintf(out, room, "%" PRIu64, op->given);
    case '$': return snprintf(out, room, "%d", op->lock);
    case '^':
        return snprintf(out, room, "%d",
                        draw_length(prng, op->kind == OP_LOCK ? 6000 : fleet->home->fill_bytes));
    default: return snprintf(out, room, "%c", sign);
    }
}

static uint64_t say(struct machine *m, struct home_client *client, const struct form *form, struct home_op op)
{
    struct fleet *fleet = m->fleet;
    char line[300];
    int len = 0, replies = 0;
    if (!client->caller) {
        client->caller = caller_connect(m->io, m->id);
        client->caller->keeps = true;
    }
    op.kind = form->kind;
    op.node = m->id;
    op.is_mixed = strchr(form->text, '&') != NULL;
    const uint64_t id = home_history_add(&fleet->home->history, op);
    for (const char *at = form->text;; at++) {
        if (*at && *at != ';') {
            len += expand(fleet, id, *at, line + len, sizeof line - (size_t)len);
            continue;
        }
        if (fleet->followed) fleet_note(fleet, "operation %" PRIu64 " on node %d: %s", id, m->id, line);
        caller_say(client->caller, "%s", line);
        len = 0;
        replies++;
        if (!*at) break;
    }
    CHECK(client->count < CLIENT_BATCH_MAX);
    client->pending[client->count].id = id;
    client->pending[client->count++].replies = replies;
    fleet->counts.commands++;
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

static void send_batch(struct machine *m, struct home_client *client)
{
    struct fleet *fleet = m->fleet;
    struct prng *prng = &fleet->workload;
    const struct home_op *read = op_of(fleet, client->watched);
    const uint64_t next = read && read->outcome == OP_DONE ? read->result + 1 : 0;
    const bool unwatches = read && !next;
    client->watched = 0;
    if (next) say(m, client, &set_watched, (struct home_op){.given = next});
    if (unwatches) say(m, client, &(struct form){OP_FILL, 0, "UNWATCH"}, (struct home_op){0});
    if (client->grant && draw_one_in(prng, 3)) {
        struct home_op *grant = op_of(fleet, client->grant);
        grant->released_at = ++fleet->home->history.clock;
        say(m, client, &unlocks[draw_between(prng, 0, 1)],
            (struct home_op){.given = client->grant, .lock = grant->lock});
        client->grant = 0;
    }
    for (int count = draw_one_in(prng, 3) ? draw_between(prng, 2, CLIENT_BATCH_MAX - 3) : 1; count; count--) {
        const struct form *form = draw_form(prng);
        say(m, client, form, (struct home_op){.lock = draw_between(prng, 0, HOME_LOCKS - 1)});
    }
    if (draw_one_in(prng, 10)) client->watched = say(m, client, &watch, (struct home_op){0});
    caller_flush(client->caller);
    io_wake(m->io);
}

void home_clients_tick(struct fleet *fleet)
{
    FOR_MACHINES(m, fleet) {
        for (int i = 0; i < HOME_CLIENTS && fleet->home->has_load && machine_serves(m); i++) {
            struct home_client *client = &fleet->home->clients[m->id][i];
            if (!client->count && draw_one_in(&fleet->workload, fleet->home->idleness)) send_batch(m, client);
        }
    }
}

/* ---- replies ---- */

static void drop(struct fleet *fleet, struct home_client *client)
{
    for (int i = client->answered; i < client->count; i++) {
        if (fleet->followed) fleet_note(fleet, "operation %" PRIu64 " is cut off", client->pending[i].id);
        home_history_end(&fleet->home->history, client->pending[i].id, OP_CUT_OFF);
        fleet->counts.errors++;
    }
    *client = (struct home_client){0};
}

void home_clients_drop(struct machine *m)
{
    for (int i = 0; i < HOME_CLIENTS; i++) drop(m->fleet, &m->fleet->home->clients[m->id][i]);
}

/* False: there is no whole reply. */
static bool hear_reply(struct fleet *fleet, struct home_client *client, struct slice *rest)
{
    struct home_history *history = &fleet->home->history;
    const uint64_t id = client->pending[client->answered].id;
    const size_t len = home_history_hear(history, id, *rest, client->pending[client->answered].replies == 1);
    if (history->oracle) fleet_fail(fleet, history->oracle, "%s", history->finding);
    if (!len) return false;
    if (fleet->followed)
        fleet_note(fleet, "operation %" PRIu64 " gets %.*s", id, len > 120 ? 120 : (int)len - 2, rest->ptr);
    *rest = (struct slice){rest->ptr + len, rest->len - len};
    if (--client->pending[client->answered].replies) return true;
    const struct home_op *op = op_of(fleet, id);
    if (op->kind == OP_LOCK && op->outcome == OP_DONE && op->result) client->grant = id;
    fleet->counts.errors += op->outcome != OP_DONE;
    client->answered++;
    return true;
}

static void hear(struct machine *m, struct home_client *client)
{
    struct fleet *fleet = m->fleet;
    struct reply *in = &client->caller->in;
    struct slice rest = {in->begin, reply_len(in)};
    while (rest.len && client->answered < client->count && hear_reply(fleet, client, &rest)) continue;
    if (rest.len && client->answered == client->count)
        fleet_fail(fleet, "answer", "node %d sends a reply too many", m->id);
    buffer_clear(&fleet->scratch);
    if (rest.len) buffer_append(&fleet->scratch, rest.ptr, rest.len);
    reply_clear(in);
    if (rest.len) reply_raw(in, fleet->scratch.begin, rest.len);
    if (!client->caller->conn) drop(fleet, client);
    if (!client->count || client->answered < client->count) return;
    client->count = client->answered = 0;
    if (fleet->home->has_load && draw_one_in(&fleet->workload, 2)) send_batch(m, client);
}

void home_clients_hear(struct machine *m)
{
    for (int i = 0; i < HOME_CLIENTS; i++) {
        struct home_client *client = &m->fleet->home->clients[m->id][i];
        if (client->caller) hear(m, client);
    }
}

void home_clients_await(struct fleet *fleet)
{
    const int64_t until_us = fleet_now_us(fleet) + (int64_t)ANSWER_MS * 1000;
    FOR_MACHINES(m, fleet) {
        for (int i = 0; i < HOME_CLIENTS; i++) {
            const struct home_client *client = &fleet->home->clients[m->id][i];
            while (client->count && fleet_now_us(fleet) < until_us) fleet_wait(fleet, 1);
            if (client->count)
                fleet_fail(fleet, "answer", "operation %" PRIu64 " on node %d gets no reply",
                           client->pending[client->answered].id, m->id);
        }
    }
}

enum home_outcome home_clients_ask(struct machine *m, enum home_kind kind)
{
    struct home_client *client = &m->fleet->home->clients[m->id][0];
    const struct form *form = forms;
    while (form->kind != kind) form++;
    const uint64_t id = say(m, client, form, (struct home_op){0});
    caller_flush(client->caller);
    io_wake(m->io);
    home_clients_await(m->fleet);
    return op_of(m->fleet, id)->outcome;
}

/* ---- the home's clock ---- */

void home_clients_note_clock(struct fleet *fleet, int64_t now_ms)
{
    struct home_run *run = fleet->home;
    uint64_t *ids = (uint64_t *)(void *)run->unexpired.begin;
    size_t kept = 0;
    for (size_t i = 0; i < buffer_len(&run->unexpired) / sizeof *ids; i++) {
        struct home_op *grant = op_of(fleet, ids[i]);
        if (now_ms + CLOCK_SLACK_MS < grant->expires_ms)
            ids[kept++] = ids[i];
        else
            grant->expired_at = ++run->history.clock;
    }
    buffer_truncate(&run->unexpired, kept * sizeof *ids);
}

void home_clients_executed(struct machine *m, const struct command_context *ctx, struct slice reply)
{
    struct home_run *run = m->fleet->home;
    char prefix[24];
    if (!m->node->cluster->home.store->writer_term) return;
    home_clients_note_clock(m->fleet, ctx->now_ms);
    if (ctx->argc != 6 || !slice_equal(ctx->argv[3], SLICE("NX")) || !slice_equal(reply, SLICE("+OK\r\n")))
        return;
    const size_t len = (size_t)snprintf(prefix, sizeof prefix, "h:%d:", run->round);
    if (ctx->argv[1].len < len || memcmp(ctx->argv[1].ptr, prefix, len) != 0) return;
    const uint64_t id = answer_number(ctx->argv[2]);
    struct home_op *grant = op_of(m->fleet, id);
    grant->granted_at = ++run->history.clock;
    grant->expires_ms = ctx->now_ms + (int64_t)answer_number(ctx->argv[5]);
    grant->expired_at = 0;
    buffer_append(&run->unexpired, &id, sizeof id);
}
