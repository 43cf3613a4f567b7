/* Keyspace events of the whole cluster: each node has a subscriber, and a writer of numbered keys.
 *
 * The oracle `listen`: a subscriber hears of a key at most once. If it is still connected at rest, it has
 * heard of each key that was written after its subscription was confirmed, and has survived. */
#include "sim/workload/app.h"

#include <string.h>

#define KEYS_MAX   1000
#define KEY_INFIX  "}event:"
#define DELIVER_MS 3000

struct subscriber {
    struct app app;
    int first_owed; /* KEYS_MAX: its subscription is not confirmed yet */
    bool has_heard[KEYS_MAX];
};

struct events {
    struct subscriber subscribers[RUN_NODES_MAX];
    struct app writers[RUN_NODES_MAX];
    int count;
};

static struct events *events_of(const struct run *run)
{
    return run->states[CHECKER_EVENTS];
}

static void hear(struct app *app, const struct answer *answer)
{
    struct run *run = app->process->run;
    struct subscriber *subscriber = OWNER_OF(app, struct subscriber, app);
    if (!answer) return;
    if (answer->is_error) app_close(app);
    if (!answer->is_push) {
        subscriber->first_owed = events_of(run)->count;
        return;
    }
    const char *infix = memmem(answer->text.ptr, answer->text.len, KEY_INFIX, strlen(KEY_INFIX));
    if (!infix) return;
    const char *digits = infix + strlen(KEY_INFIX);
    const char *end = answer->text.ptr + answer->text.len - strlen("\r\n");
    const int key = (int)answer_number((struct slice){digits, (size_t)(end - digits)});
    CHECK(key < events_of(run)->count);
    if (key < subscriber->first_owed) return;
    run->result.counts.checked[ORACLE_LISTEN]++;
    if (subscriber->has_heard[key])
        run_fail(run, ORACLE_LISTEN, NULL, "a subscriber on node %d gets the event of key %d twice",
                 app->process->id, key);
    subscriber->has_heard[key] = true;
}

static void on_tick(struct run *run)
{
    struct events *events = events_of(run);
    if (!run->has_load || !draw_one_in(&run->workload, 10)) return;
    struct process *process = apps_draw_node(run);
    struct subscriber *subscriber = &events->subscribers[process->index];
    struct app *writer = &events->writers[process->index];
    if (!subscriber->app.caller && app_open(&subscriber->app, process, hear)) {
        subscriber->first_owed = KEYS_MAX;
        app_send(&subscriber->app, (struct slice[]){SLICE("SUBSCRIBE"), SLICE("__keyevent@0__:set")}, 2);
    }
    if (events->count == KEYS_MAX || !app_open(writer, process, NULL)) return;
    app_say(writer, "SET {%s" KEY_INFIX "%d v", apps_shared_tag(run, events->count), events->count);
    events->count++;
}

static void check_heard(const struct subscriber *subscriber, int key)
{
    struct process *process = subscriber->app.process;
    struct run *run = process->run;
    if (!app_demand(process, "EXISTS {%s" KEY_INFIX "%d", apps_shared_tag(run, key), key)->numbers[0]) return;
    for (int ms = 0; subscriber->app.caller && !subscriber->has_heard[key]; ms += 5) {
        if (ms > DELIVER_MS)
            run_abort(run, ORACLE_LISTEN,
                      "a subscriber on node %d stays connected without the event of key %d", process->id,
                      key);
        run_wait(run, 5);
    }
}

/* Later checks import and move keys, which has events of its own. */
static void at_rest(struct run *run)
{
    FOR_RUNNING(process, run) {
        struct subscriber *subscriber = &events_of(run)->subscribers[process->index];
        for (int key = subscriber->first_owed; subscriber->app.caller && key < events_of(run)->count; key++)
            if (!subscriber->has_heard[key]) check_heard(subscriber, key);
        if (subscriber->app.caller) app_close(&subscriber->app);
    }
}

/* An evicted key may return from another holder, with a second event. */
static bool applies(const struct plan *plan)
{
    return plan->settings.events && !plan->settings.slots && !plan->settings.eviction;
}

const struct checker events_checker = {
    .applies = applies, .state_bytes = sizeof(struct events), .on_tick = on_tick, .at_rest = at_rest};
