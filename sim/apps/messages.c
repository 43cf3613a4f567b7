/* Pub/sub: each node has a publisher of numbered messages, and a subscriber.
 *
 * The oracle `listen`: a subscriber gets a message at most once, in the order of its publisher's connection. While
 * it stays connected it misses none that was sent after its subscription was confirmed, and was itself confirmed.
 * Only the last messages of a process that has ended may never come, unless they went through the home.
 *
 * If all keys are home keys, it gets a logged message within TOLD_US or is closed, even on a node that is cut
 * off. A subscriber that came during a fault is owed that once the cluster has recovered.
 *
 * With home keys, a message may be part of a transaction or script that adds its number to a set. If any
 * subscriber has got it, the set has that number in the end (oracle `survival`). If all keys are home keys, a
 * connection mixes such messages with plain ones. */
#include "sim/apps/home/home.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/buffer.h"
#include "session/session.h"
#include "sim/nemesis/nemesis.h"

#define NODE_BITS   6 /* a message is a serial number and its publisher's index */
#define DELIVER_MS  1000
#define CLOSES_MOST 3 /* at rest, for messages from before */
#define TOLD_US     12000000
#define CALM_US     5000000 /* without a fault, for the nodes to catch up */

enum form { FORM_PLAIN, FORM_TRANSACTION, FORM_SCRIPT };

struct sent_message {
    uint64_t connection; /* a number that no other one has */
    uint64_t heard_by;   /* the indexes of nodes */
    int64_t answered_us; /* 0: not yet */
    uint32_t life;       /* of the publisher's process */
    int generation;      /* of the home keys */
    uint8_t from;
    uint8_t form;
    uint8_t replies; /* that are still to come */
    bool has_failed, is_confirmed;
    bool is_logged; /* the home has run it */
};

struct subscriber {
    struct app app;
    uint64_t last[RUN_NODES_MAX]; /* the highest serial number from each publisher */
    uint64_t owed_after;          /* a serial number; UINT64_MAX: its subscription is not confirmed yet */
    uint64_t timely;              /* no message up to this one is overdue; UINT64_MAX: none can be yet */
};

struct publisher {
    struct app app;
    uint64_t connection;
    uint64_t unanswered; /* the serial number that the next reply is for */
    bool uses_keys;      /* on this connection, unless that mixes the forms */
};

struct messages {
    struct subscriber subscribers[RUN_NODES_MAX];
    struct publisher publishers[RUN_NODES_MAX];
    struct buffer sent; /* of struct sent_message; the first has the serial number 1 */
    uint64_t count, connections;
};

static struct messages *messages_of(const struct run *run)
{
    return run->states[CHECKER_MESSAGES];
}

static struct sent_message *sent_at(const struct run *run, uint64_t serial)
{
    CHECK(serial >= 1 && serial <= messages_of(run)->count);
    return (struct sent_message *)(void *)messages_of(run)->sent.begin + (serial - 1);
}

static uint64_t text_of(const struct run *run, uint64_t serial)
{
    return serial << NODE_BITS | sent_at(run, serial)->from;
}

/* Redis Cluster clients publish plain messages on their own node. */
static bool mixes_forms(const struct run *run)
{
    return run->plan.settings.home == HOME_ALL && !run->plan.settings.slots;
}

/* The home log keeps nothing once a majority of the voters is destroyed. */
static bool is_lost_with_log(struct run *run, const struct sent_message *sent)
{
    return run_exempts(run, EXEMPT_BALLAST_LOST, sent->generation != home_generation(run) || home_is_lost(run));
}

/* ---- subscribers ---- */

static bool has_heard(const struct subscriber *subscriber, const struct sent_message *sent)
{
    return sent->heard_by >> subscriber->app.process->index & 1;
}

/* A process's frames keep the order of all its connections. */
static bool keep_order(const struct run *run, const struct sent_message *a, const struct sent_message *b)
{
    if (a->connection == b->connection) return true;
    return !mixes_forms(run) && a->form == FORM_PLAIN && b->form == FORM_PLAIN && a->from == b->from &&
           a->life == b->life;
}

static void check_none_skipped(const struct subscriber *subscriber, uint64_t heard)
{
    struct run *run = subscriber->app.process->run;
    for (uint64_t serial = heard - 1; serial > subscriber->owed_after; serial--) {
        const struct sent_message *sent = sent_at(run, serial);
        if (!keep_order(run, sent, sent_at(run, heard))) continue;
        if (has_heard(subscriber, sent)) return;
        if (!sent->is_confirmed || (sent->is_logged && is_lost_with_log(run, sent))) continue;
        run_fail(run, ORACLE_LISTEN, NULL,
                 "a subscriber on node %d stays connected, and gets message %" PRIu64 " without %" PRIu64,
                 subscriber->app.process->id, text_of(run, heard), text_of(run, serial));
        return;
    }
}

static void check_none_later(const struct subscriber *subscriber, uint64_t heard)
{
    struct run *run = subscriber->app.process->run;
    for (uint64_t serial = heard; serial <= subscriber->last[sent_at(run, heard)->from]; serial++) {
        const struct sent_message *sent = sent_at(run, serial);
        if (sent->connection != sent_at(run, heard)->connection || !has_heard(subscriber, sent)) continue;
        run_fail(run, ORACLE_LISTEN, NULL, "a subscriber on node %d gets message %" PRIu64 " after %" PRIu64,
                 subscriber->app.process->id, text_of(run, heard), text_of(run, serial));
        return;
    }
}

static void hear(struct app *app, const struct answer *answer)
{
    struct run *run = app->process->run;
    struct subscriber *subscriber = OWNER_OF(app, struct subscriber, app);
    if (!answer) return;
    if (answer->is_error) app_close(app);
    if (!answer->is_push) {
        subscriber->owed_after = messages_of(run)->count;
        return;
    }
    const uint64_t serial = answer->numbers[2] >> NODE_BITS;
    struct sent_message *sent = sent_at(run, serial);
    run->result.counts.checked[ORACLE_LISTEN]++;
    check_none_later(subscriber, serial);
    check_none_skipped(subscriber, serial);
    sent->heard_by |= UINT64_C(1) << app->process->index;
    if (serial > subscriber->last[sent->from]) subscriber->last[sent->from] = serial;
}

static void check_told(struct process *process)
{
    struct run *run = process->run;
    struct subscriber *subscriber = &messages_of(run)->subscribers[process->index];
    const int64_t calm_us = run_now_us(run) - CALM_US;
    if (!subscriber->app.caller || subscriber->owed_after == UINT64_MAX ||
        !nemesis_is_sound(process, calm_us))
        return;
    if (subscriber->timely == UINT64_MAX && nemesis_is_in_contact(run, calm_us) &&
        !nemesis_was_cut(run, calm_us) && home_find(run) && !home_is_copied(run))
        subscriber->timely = messages_of(run)->count;
    for (; subscriber->timely < messages_of(run)->count; subscriber->timely++) {
        const struct sent_message *sent = sent_at(run, subscriber->timely + 1);
        const struct publisher *publisher = &messages_of(run)->publishers[sent->from];
        const bool is_pending =
            sent->replies && publisher->app.caller && publisher->connection == sent->connection;
        if (is_pending || sent->answered_us > run_now_us(run) - TOLD_US) return;
        if (!sent->is_confirmed || !sent->is_logged || has_heard(subscriber, sent) ||
            is_lost_with_log(run, sent))
            continue;
        run_fail(run, ORACLE_LISTEN, NULL,
                 "a subscriber on node %d lacks message %" PRIu64 " for %d s, and is not told", process->id,
                 text_of(run, subscriber->timely + 1), TOLD_US / 1000000);
        return;
    }
}

static void subscribe(struct process *process)
{
    struct subscriber *subscriber = &messages_of(process->run)->subscribers[process->index];
    if (subscriber->app.caller || !app_open(&subscriber->app, process, hear)) return;
    subscriber->owed_after = subscriber->timely = UINT64_MAX;
    app_say(&subscriber->app, "SUBSCRIBE news");
}

/* ---- publishers ---- */

/* Returns its serial number. */
static uint64_t add_message(const struct process *process, uint64_t connection, enum form form)
{
    struct run *run = process->run;
    struct messages *messages = messages_of(run);
    const struct sent_message sent = {.connection = connection,
                                      .life = process->life,
                                      .generation = run->plan.settings.home ? home_generation(run) : 0,
                                      .from = (uint8_t)process->index,
                                      .form = (uint8_t)form,
                                      .replies = form == FORM_TRANSACTION ? 4 : 1};
    buffer_append(&messages->sent, &sent, sizeof sent);
    CHECK(!messages->sent.failed);
    return ++messages->count;
}

static void confirm(struct app *app, const struct answer *answer)
{
    struct publisher *publisher = OWNER_OF(app, struct publisher, app);
    if (!answer) return;
    struct sent_message *sent = sent_at(app->process->run, publisher->unanswered);
    sent->has_failed |= answer->is_error;
    if (--sent->replies) return;
    sent->is_confirmed = !sent->has_failed;
    sent->answered_us = run_now_us(app->process->run);
    publisher->unanswered++;
}

static enum form draw_form(struct run *run, const struct publisher *publisher)
{
    if (mixes_forms(run) ? draw_one_in(&run->workload, 2) : !publisher->uses_keys) return FORM_PLAIN;
    return draw_one_in(&run->workload, 2) ? FORM_TRANSACTION : FORM_SCRIPT;
}

static void publish(struct run *run, struct publisher *publisher)
{
    struct app *app = &publisher->app;
    const enum form form = draw_form(run, publisher);
    const uint64_t text = text_of(run, add_message(app->process, publisher->connection, form));
    if (form == FORM_SCRIPT) {
        app_say(app,
                "EVAL redis.call('SADD',KEYS[1],ARGV[1])_return_redis.call('PUBLISH','news',ARGV[1]) 1 "
                "%sannounced %" PRIu64,
                home_prefix(run), text);
        return;
    }
    if (form == FORM_TRANSACTION) app_say(app, "MULTI");
    app_say(app, "PUBLISH news %" PRIu64, text);
    if (form == FORM_PLAIN) return;
    app_say(app, "SADD %sannounced %" PRIu64, home_prefix(run), text);
    app_say(app, "EXEC");
}

static void on_tick(struct run *run)
{
    if (!run->has_load || !draw_one_in(&run->workload, 10)) return;
    struct process *process = apps_draw_node(run);
    struct publisher *publisher = &messages_of(run)->publishers[process->index];
    if (run->plan.settings.home == HOME_ALL) check_told(process);
    subscribe(process);
    if (!publisher->app.caller) {
        publisher->connection = ++messages_of(run)->connections;
        publisher->uses_keys = run->plan.settings.home && draw_one_in(&run->workload, 2);
    }
    if (!app_open(&publisher->app, process, confirm)) return;
    publisher->unanswered = messages_of(run)->count + 1;
    for (int count = draw_between(&run->workload, 1, 3); count; count--) publish(run, publisher);
}

static void on_command(struct process *process, const struct executed *x)
{
    if (x->argc != 3 || !slice_is_word(x->argv[0], "PUBLISH") || !slice_equal(x->argv[1], SLICE("news"))) return;
    sent_at(process->run, answer_number(x->argv[2]) >> NODE_BITS)->is_logged = x->session->messages.need_log;
}

/* ---- at rest ---- */

/* False: the subscriber was closed instead. */
static bool await_message(const struct subscriber *subscriber, uint64_t serial)
{
    struct run *run = subscriber->app.process->run;
    for (int ms = 0; !has_heard(subscriber, sent_at(run, serial)); ms += 5) {
        if (!subscriber->app.caller) return false;
        if (ms > DELIVER_MS)
            run_abort(run, ORACLE_LISTEN, "message %" PRIu64 " from node %d does not reach node %d",
                      text_of(run, serial), run->processes[sent_at(run, serial)->from].id,
                      subscriber->app.process->id);
        run_wait(run, 5);
    }
    return true;
}

/* False: a subscriber was closed instead. */
static bool reaches_all(struct process *from)
{
    struct run *run = from->run;
    const uint64_t serial = add_message(from, ++messages_of(run)->connections, FORM_PLAIN);
    app_demand(from, "PUBLISH news %" PRIu64, text_of(run, serial));
    FOR_RUNNING(to, run) {
        if (!await_message(&messages_of(run)->subscribers[to->index], serial)) return false;
    }
    return true;
}

static void subscribe_all(struct run *run)
{
    FOR_RUNNING(process, run) subscribe(process);
    run_wait(run, 100);
}

static bool is_owed(struct run *run, const struct sent_message *sent)
{
    const struct process *from = &run->processes[sent->from];
    if (!sent->is_confirmed) return false;
    if (sent->is_logged) return !is_lost_with_log(run, sent);
    return !run_exempts(run, EXEMPT_PUBLISHER_ENDED, !from->up || from->life != sent->life);
}

static void check_none_missing(const struct subscriber *subscriber)
{
    struct run *run = subscriber->app.process->run;
    for (uint64_t serial = messages_of(run)->count; serial > subscriber->owed_after; serial--)
        if (!has_heard(subscriber, sent_at(run, serial)) && is_owed(run, sent_at(run, serial)) &&
            !await_message(subscriber, serial))
            return;
}

static void check_writes_survive(struct run *run)
{
    char key[64];
    const int len = snprintf(key, sizeof key, "%sannounced", home_prefix(run));
    for (uint64_t serial = 1; serial <= messages_of(run)->count; serial++) {
        const struct sent_message *sent = sent_at(run, serial);
        /* A transaction goes on after a command that has failed. */
        if (sent->form == FORM_PLAIN || !sent->heard_by || sent->has_failed || is_lost_with_log(run, sent))
            continue;
        const uint64_t text = text_of(run, serial);
        const bool has_survived = app_demand(home_latest(run), "SISMEMBER %s %" PRIu64, key, text)->numbers[0];
        if (run_exempts(run, EXEMPT_SURVIVAL_EVICTED, apps_evictors(run, (struct slice){key, (size_t)len})))
            return;
        run->result.counts.checked[ORACLE_SURVIVAL]++;
        if (!has_survived)
            run_abort(run, ORACLE_SURVIVAL, "message %" PRIu64 " was delivered, but its write is undone", text);
    }
}

static void check_subscribing_is_prompt(struct subscriber *subscriber)
{
    struct app *app = &subscriber->app;
    struct run *run = app->process->run;
    if (!app->caller || !app_open(app, app->process, hear)) return;
    app_say(app, "SUBSCRIBE quiet");
    for (int ms = 0; app->caller && app->pending; ms += 5) {
        if (ms > DELIVER_MS)
            run_abort(run, ORACLE_LISTEN, "without any fault, SUBSCRIBE waits on node %d", app->process->id);
        run_wait(run, 5);
    }
}

/* A last message from each node shows whether the subscribers have had all before it. */
static void at_rest(struct run *run)
{
    int closes = 0;
    subscribe_all(run);
    FOR_RUNNING(from, run) {
        while (!reaches_all(from)) {
            if (++closes > CLOSES_MOST)
                run_abort(run, ORACLE_LISTEN, "without any fault, subscribers keep being disconnected");
            subscribe_all(run);
        }
    }
    FOR_RUNNING(process, run) check_none_missing(&messages_of(run)->subscribers[process->index]);
    if (run->plan.settings.home) check_writes_survive(run);
    if (run->plan.settings.home != HOME_ALL) return;
    FOR_RUNNING(process, run) check_subscribing_is_prompt(&messages_of(run)->subscribers[process->index]);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.pubsub;
}

const struct checker messages_checker = {.applies = applies,
                                         .state_bytes = sizeof(struct messages),
                                         .on_command = on_command,
                                         .on_tick = on_tick,
                                         .at_rest = at_rest};
