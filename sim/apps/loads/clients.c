/* One client on each node reads a key of the sources and appends a number to a list, in turn. The reads
 * before and after a write show in which states it may have run. See loads.h. */
#include "sim/apps/loads/loads.h"

#include "sim/apps/placement/placement.h"
#include "store/keyspace.h"

#define PAUSE_MS   400 /* between two commands, at most */
#define SPREADS_MS 20000
#define LOOK_MS    250

/* ---- under way ---- */

/* Returns the last state that it may show. */
static int judge_read(struct process *process, int key, int reached, const struct answer *answer)
{
    struct loads *own = loads_of(process->run);
    const int edition = edition_of_reply(key, answer);
    char line[2 * LOADS_NAME_MAX];
    int first = -1, last = -1;
    for (int state = reached; state < own->state_count; state++) {
        if (own->states[state].edition != edition || own->states[state].has_failed) continue;
        if (first < 0) first = state;
        last = state;
    }
    process->run->result.counts.checked[ORACLE_WHOLE]++;
    if (first < 0)
        run_fail(process->run, ORACLE_WHOLE, NULL,
                 "node %d answers %s with%s, which is not of edition %d or of a later load", process->id,
                 edition_read_command(process->run, key, line), ANSWER_TEXT(answer),
                 own->states[reached].edition);
    else
        own->states[first].is_seen |= first == last;
    if (first > own->reached) own->reached = first;
    return last;
}

static void hear(struct app *app, const struct answer *answer)
{
    struct loads_client *client = OWNER_OF(app, struct loads_client, app);
    struct loads_write *write = &loads_of(app->process->run)->writes[client->write];
    const bool was_writing = client->is_writing;
    client->is_writing = false;
    if (!answer || answer->is_error) return;
    if (was_writing) {
        write->is_acknowledged = true;
        write->last_state = loads_of(app->process->run)->state_count - 1;
        return;
    }
    const int last = judge_read(app->process, client->key, client->reached, answer);
    if (write->is_acknowledged && last < write->last_state) write->last_state = last;
    client->write = 0;
}

static void send_next(struct run *run, struct loads_client *client)
{
    struct loads *own = loads_of(run);
    char text[2 * LOADS_NAME_MAX];
    client->next_us = run_now_us(run) + 1000 * (int64_t)draw_length(&own->prng, PAUSE_MS);
    client->is_writing =
        (!client->write || draw_one_in(&own->prng, 4)) && own->write_count + 1 < LOADS_WRITES_MAX;
    if (client->is_writing) {
        client->write = ++own->write_count;
        own->writes[client->write] =
            (struct loads_write){.first_state = own->reached, .last_state = INT32_MAX};
        app_say(&client->app, "RPUSH %s %d", edition_name(run, "list", client->write % LOADS_LISTS, text),
                client->write);
        return;
    }
    client->key = draw_between(&own->prng, 0, LOADS_KEYS - 1);
    client->reached = own->reached;
    app_say(&client->app, "%s", edition_read_command(run, client->key, text));
}

void loads_clients_tick(struct run *run)
{
    if (!loads_of(run)->has_clients) return;
    FOR_RUNNING(process, run) {
        struct loads_client *client = &loads_of(run)->clients[process->index];
        const bool hurries = run_now_us(run) < loads_of(run)->hurry_until_us;
        if ((hurries || run_now_us(run) >= client->next_us) && app_open(&client->app, process, hear))
            send_next(run, client);
    }
}

void loads_note_crash(struct run *run, bool is_of_majority)
{
    const struct settings *s = &run->plan.settings;
    struct loads *own = loads_of(run);
    for (int number = 1; number <= own->write_count && s->log != PLAN_LOG_ALWAYS; number++) {
        const bool is_at_home = s->home == HOME_ALL || (s->home && number % 2);
        own->writes[number].may_be_lost |= is_of_majority || !is_at_home;
    }
    /* Under `save` rules alone, one writer serves a whole load before its snapshot, as it does any write. */
    if (s->log != PLAN_SAVES || !is_of_majority || (s->cluster && s->home != HOME_ALL)) return;
    while (own->reached > own->rested &&
           run_exempts(run, EXEMPT_LOAD_UNSAVED, !own->states[own->reached].is_done))
        own->reached--;
}

/* ---- at rest ---- */

struct verdict {
    int last_state; /* that the data may be in */
    int keys;       /* that a node should have */
    enum oracle oracle;
    char text[200];
};

#define OBJECT(verdict, which, ...)                                                                          \
    ((verdict)->oracle = (which), snprintf((verdict)->text, sizeof(verdict)->text, __VA_ARGS__), false)

static bool has_right_list(struct process *process, int list, struct verdict *verdict)
{
    struct run *run = process->run;
    const struct loads *own = loads_of(run);
    char name[LOADS_NAME_MAX];
    bool has[LOADS_WRITES_MAX] = {0};
    const struct answer *answer =
        app_demand(process, "LRANGE %s 0 -1", edition_name(run, "list", list, name));
    verdict->keys += answer->count > 0;
    for (size_t i = 0; i < answer->count; i++) {
        const int number = (int)answer->numbers[i];
        if (number < 1 || number > own->write_count || has[number])
            return OBJECT(verdict, ORACLE_CONTENTS, "%s has %d too often", name, number);
        if (own->writes[number].last_state < own->reached)
            return OBJECT(verdict, ORACLE_CONTENTS, "%s has %d, which is older than the load", name, number);
        has[number] = true;
    }
    for (int number = list; number <= own->write_count; number += LOADS_LISTS) {
        const struct loads_write *write = &own->writes[number];
        if (!write->is_acknowledged || write->may_be_lost || write->first_state < verdict->last_state)
            continue;
        run->result.counts.checked[ORACLE_LOSS]++;
        if (!has[number]) return OBJECT(verdict, ORACLE_LOSS, "%s lacks the acknowledged %d", name, number);
    }
    return true;
}

/* No command reads a follower's copy of the home keys. */
static bool has_whole_copy(const struct process *process, struct verdict *verdict)
{
    int keys = 0;
    if (process->node->cluster && process_map(process)->is_partial) return true;
    KEYSPACE_EACH(partition, process->node->partitions) keys += (int)partition_count_hint(partition, false);
    return keys == verdict->keys ||
           OBJECT(verdict, ORACLE_CONTENTS, "it stores %d keys, not %d", keys, verdict->keys);
}

static bool has_right_data(struct process *process, struct verdict *verdict)
{
    struct run *run = process->run;
    const struct loads *own = loads_of(run);
    char line[2 * LOADS_NAME_MAX];
    for (int key = 0; key < LOADS_KEYS; key++)
        verdict->last_state = judge_read(process, key, own->reached,
                                         app_demand(process, "%s", edition_read_command(run, key, line)));
    verdict->keys = edition_count_keys(run, own->states[own->reached].edition);
    for (int list = 0; list < LOADS_LISTS; list++)
        if (!has_right_list(process, list, verdict)) return false;
    const int keys = (int)app_demand(process, "DBSIZE")->numbers[0];
    if (keys != verdict->keys)
        return OBJECT(verdict, ORACLE_CONTENTS, "DBSIZE is %d, not %d", keys, verdict->keys);
    return has_whole_copy(process, verdict);
}

void loads_check_at_rest(struct run *run)
{
    struct loads *own = loads_of(run);
    struct verdict verdict = {0};
    int waited_ms = 0;
    FOR_RUNNING(process, run) {
        run->result.counts.checked[ORACLE_CONTENTS]++;
        for (; !has_right_data(process, &verdict); waited_ms += LOOK_MS) {
            if (waited_ms > SPREADS_MS)
                run_abort(run, verdict.oracle, "node %d has edition %d, and %s", process->id,
                          own->states[own->reached].edition, verdict.text);
            run_wait(run, LOOK_MS);
        }
    }
    own->rested = own->reached;
    /* Nothing is under way, so the states that have not come never will. */
    own->state_count = verdict.last_state + 1;
    for (int state = own->reached; state < own->state_count; state++)
        own->states[state].has_failed |= own->states[state].edition != own->states[own->reached].edition;
}
