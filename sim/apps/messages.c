/* Pub/sub: each node has a publisher of numbered messages, and a subscriber.
 *
 * The oracle `listen`: a subscriber gets a message at most once, in its publisher's order. While it stays
 * connected it skips none that was sent after its subscription was confirmed, and was itself confirmed. Only
 * the last messages of a process that has ended may never come. */
#include "sim/nemesis/nemesis.h"

#include <inttypes.h>

#include "base/buffer.h"

#define NODE_BITS   6 /* a message is a serial number and its publisher's index */
#define DELIVER_MS  1000
#define CLOSES_MOST 3 /* at rest, for messages from before */

struct sent_message {
    uint32_t life; /* of the publisher's process */
    uint8_t from;
    bool is_confirmed;
};

struct subscriber {
    struct app app;
    uint64_t last[RUN_NODES_MAX]; /* from each publisher */
    uint64_t owed_after;          /* a serial number; UINT64_MAX: its subscription is not confirmed yet */
};

struct publisher {
    struct app app;
    uint64_t first;      /* message of its connection; those of an earlier one may arrive later */
    uint64_t unanswered; /* the serial number of the next reply */
};

struct messages {
    struct subscriber subscribers[RUN_NODES_MAX];
    struct publisher publishers[RUN_NODES_MAX];
    struct buffer sent; /* of struct sent_message; the first has the serial number 1 */
    uint64_t count;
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

/* ---- subscribers ---- */

static void check_none_skipped(const struct subscriber *subscriber, uint64_t message)
{
    struct run *run = subscriber->app.process->run;
    const struct sent_message *heard = sent_at(run, message >> NODE_BITS);
    const uint64_t last = subscriber->last[heard->from] >> NODE_BITS;
    for (uint64_t serial = (message >> NODE_BITS) - 1; serial > last && serial > subscriber->owed_after;
         serial--) {
        const struct sent_message *sent = sent_at(run, serial);
        if (sent->from != heard->from || sent->life != heard->life || !sent->is_confirmed) continue;
        run_fail(run, ORACLE_LISTEN, NULL,
                 "a subscriber on node %d stays connected, and gets message %" PRIu64 " without %" PRIu64,
                 subscriber->app.process->id, message, serial << NODE_BITS | heard->from);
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
    const uint64_t message = answer->numbers[2], from = message % (1 << NODE_BITS);
    uint64_t *last = &subscriber->last[from];
    run->result.counts.checked[ORACLE_LISTEN]++;
    if (message == *last || (message < *last && message >= messages_of(run)->publishers[from].first))
        run_fail(run, ORACLE_LISTEN, NULL, "a subscriber on node %d gets message %" PRIu64 " after %" PRIu64,
                 app->process->id, message, *last);
    check_none_skipped(subscriber, message);
    if (message > *last) *last = message;
}

static void subscribe(struct process *process)
{
    struct subscriber *subscriber = &messages_of(process->run)->subscribers[process->index];
    if (subscriber->app.caller || !app_open(&subscriber->app, process, hear)) return;
    subscriber->owed_after = UINT64_MAX;
    app_say(&subscriber->app, "SUBSCRIBE news");
}

/* ---- publishers ---- */

static uint64_t next_message(const struct process *process)
{
    struct messages *messages = messages_of(process->run);
    const struct sent_message sent = {.life = process->life, .from = (uint8_t)process->index};
    buffer_append(&messages->sent, &sent, sizeof sent);
    CHECK(!messages->sent.failed);
    return ++messages->count << NODE_BITS | (uint64_t)process->index;
}

static void confirm(struct app *app, const struct answer *answer)
{
    if (!answer) return;
    sent_at(app->process->run, OWNER_OF(app, struct publisher, app)->unanswered++)->is_confirmed =
        !answer->is_error;
}

static void on_tick(struct run *run)
{
    if (!run->has_load || !draw_one_in(&run->workload, 10)) return;
    struct process *process = apps_draw_node(run);
    struct publisher *publisher = &messages_of(run)->publishers[process->index];
    subscribe(process);
    if (!publisher->app.caller) publisher->first = next_message(process);
    if (!app_open(&publisher->app, process, confirm)) return;
    publisher->unanswered = messages_of(run)->count + 1;
    for (int count = draw_between(&run->workload, 1, 3); count; count--)
        app_say(&publisher->app, "PUBLISH news %" PRIu64, next_message(process));
}

/* ---- at rest ---- */

/* False: a subscriber was closed instead. */
static bool reaches_all(struct process *from)
{
    struct run *run = from->run;
    const uint64_t message = next_message(from);
    app_demand(from, "PUBLISH news %" PRIu64, message);
    FOR_RUNNING(to, run) {
        const struct subscriber *subscriber = &messages_of(run)->subscribers[to->index];
        for (int ms = 0; subscriber->last[from->index] != message; ms += 5) {
            if (!subscriber->app.caller) return false;
            if (ms > DELIVER_MS)
                run_abort(run, ORACLE_LISTEN, "a message from node %d does not reach node %d", from->id,
                          to->id);
            run_wait(run, 5);
        }
    }
    return true;
}

static void subscribe_all(struct run *run)
{
    FOR_RUNNING(process, run) subscribe(process);
    run_wait(run, 100);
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
}

static bool applies(const struct plan *plan)
{
    return plan->settings.pubsub;
}

const struct checker messages_checker = {
    .applies = applies, .state_bytes = sizeof(struct messages), .on_tick = on_tick, .at_rest = at_rest};
