/* Pub/sub: each node has a publisher of numbered messages, and a subscriber.
 *
 * The oracle `listen`: a subscriber gets a message at most once, in its publisher's order. Without faults it
 * gets each one. */
#include "sim/nemesis/nemesis.h"

#include <inttypes.h>

#define NODE_BITS  6 /* a message is a serial number and its publisher's index */
#define DELIVER_MS 1000

struct subscriber {
    struct app app;
    uint64_t last[RUN_NODES_MAX]; /* from each publisher */
};

struct publisher {
    struct app app;
    uint64_t first; /* message of its connection; those of an earlier one may arrive later */
};

struct messages {
    struct subscriber subscribers[RUN_NODES_MAX];
    struct publisher publishers[RUN_NODES_MAX];
    uint64_t count;
};

static struct messages *messages_of(const struct run *run)
{
    return run->states[CHECKER_MESSAGES];
}

static void hear(struct app *app, const struct answer *answer)
{
    struct run *run = app->process->run;
    if (answer && answer->is_error) app_close(app);
    if (!answer || !answer->is_push) return;
    const uint64_t message = answer->numbers[2], from = message % (1 << NODE_BITS);
    uint64_t *last = &OWNER_OF(app, struct subscriber, app)->last[from];
    run->result.counts.checked[ORACLE_LISTEN]++;
    if (message == *last || (message < *last && message >= messages_of(run)->publishers[from].first))
        run_fail(run, ORACLE_LISTEN, NULL, "a subscriber on node %d gets message %" PRIu64 " after %" PRIu64,
                 app->process->id, message, *last);
    if (message > *last) *last = message;
}

static void subscribe(struct process *process)
{
    struct app *app = &messages_of(process->run)->subscribers[process->index].app;
    if (!app->caller && app_open(app, process, hear)) app_say(app, "SUBSCRIBE news");
}

static uint64_t next_message(const struct process *process)
{
    return ++messages_of(process->run)->count << NODE_BITS | (uint64_t)process->index;
}

static void on_tick(struct run *run)
{
    if (!run->has_load || !draw_one_in(&run->workload, 10)) return;
    struct process *process = apps_draw_node(run);
    struct publisher *publisher = &messages_of(run)->publishers[process->index];
    subscribe(process);
    if (!publisher->app.caller) publisher->first = next_message(process);
    if (!app_open(&publisher->app, process, NULL)) return;
    for (int count = draw_between(&run->workload, 1, 3); count; count--)
        app_say(&publisher->app, "PUBLISH news %" PRIu64, next_message(process));
}

static void at_rest(struct run *run)
{
    FOR_RUNNING(process, run) subscribe(process);
    run_wait(run, 100);
    FOR_RUNNING(from, run) {
        const uint64_t message = next_message(from);
        app_demand(from, "PUBLISH news %" PRIu64, message);
        FOR_RUNNING(to, run) {
            const struct subscriber *subscriber = &messages_of(run)->subscribers[to->index];
            for (int ms = 0; subscriber->last[from->index] != message; ms += 5) {
                if (ms > DELIVER_MS)
                    run_abort(run, ORACLE_LISTEN, "a message from node %d does not reach node %d", from->id,
                              to->id);
                run_wait(run, 5);
            }
        }
    }
}

static bool applies(const struct plan *plan)
{
    return plan->settings.pubsub;
}

const struct checker messages_checker = {
    .applies = applies, .state_bytes = sizeof(struct messages), .on_tick = on_tick, .at_rest = at_rest};
