/* Keys that were written when the cluster was last at rest, and that a client on each node keeps reading.
 *
 * The oracle `whole`, by docs/operate/placement.md:
 *  - Such a key never reads as absent, unless it was evicted, faults have destroyed all its copies, or the
 *    members that have it were forgotten. A node that has a copy of the partition, but has lost the key in a
 *    crash, serves that after the start wait if the other holders are apart from it or have a hung shard.
 *  - Once the grace is over for the nodes that are down, the others serve every key that one of them has, and
 *    all keys if those nodes are forgotten. */
#include "sim/apps/placement/placement.h"

#include "cluster/wholeness/internal.h"

#define PERIOD_US   250000
#define CONTACT_US  300000  /* a node may miss a link that is shorter */
#define TAKEOVER_US 8000000 /* to notice a silent link, and to agree on the new holders */

struct settled_reader {
    struct app app;
    int next; /* the key of the next reply */
};

struct settled {
    struct settled_reader readers[RUN_NODES_MAX];
    struct seen written[SHARED_TAGS]; /* the vector of each key's partition, at rest */
    bool may_be_absent[SHARED_TAGS];
    struct settled_copy {
        bool is_served;
        int64_t wait_us; /* find_wait_us(), when it was last not served */
    } copies[RUN_NODES_MAX][SHARED_TAGS];
    struct contact {
        int64_t since_us, last_us;
    } contacts[RUN_NODES_MAX][RUN_NODES_MAX];
    int64_t apart_us; /* the longest in this round */
    int64_t next_us;
};

static struct settled *settled_of(const struct run *run)
{
    return run->states[CHECKER_SETTLED];
}

static int tag_of(const struct run *run, int key)
{
    return run->plan.settings.ledger + key;
}

static struct slice name_of(const struct run *run, int key, char name[32])
{
    return (struct slice){name, (size_t)snprintf(name, 32, "{%s}settled", apps_shared_tag(run, key))};
}

/* ---- what the manual allows ---- */

static void look_at_contact(struct run *run, const struct process *from, const struct process *to)
{
    struct settled *settled = settled_of(run);
    struct contact *contact = &settled->contacts[from->index][to->index];
    const int64_t now_us = run_now_us(run);
    const struct cluster *cluster = from->up ? from->node->cluster : NULL;
    const bool is_linked = cluster && atomic_load(&cluster->nodes[to->id].is_linked) &&
                           condition_of(from)->until_us[AILS_PAUSE] < now_us;
    if (!is_linked) contact->since_us = now_us;
    if (!cluster || !cluster_has_member(cluster, (unsigned)to->id) || now_us > contact->since_us + CONTACT_US)
        contact->last_us = now_us;
    if (now_us - contact->last_us > settled->apart_us) settled->apart_us = now_us - contact->last_us;
}

static bool has_key(const struct process *process, int key)
{
    const struct copy *copy = &placed(process)->copies[tag_of(process->run, key)];
    const struct seen *written = &settled_of(process->run)->written[key];
    return seen_covers(&copy->live, written) || seen_covers(&copy->durable, written);
}

/* How long this node has to wait for the others before it serves the key's partition without it. */
static int64_t find_wait_us(const struct process *process, int key)
{
    struct run *run = process->run;
    const struct cluster_view view = cluster_inspect(process->node->cluster);
    FOR_PROCESSES(other, run) {
        if (has_key(other, key) && !(view.status->nodes & process_bit(other))) return 0;
    }
    const bool is_outdated = bitmap_has(&view.wholeness->copies, tag_at(run, tag_of(run, key))->partition);
    return is_outdated ? INT64_C(1000) * run->plan.settings.start_wait_ms : INT64_MAX;
}

/* A node with an outdated copy has waited for a holder that cannot give a repair, as a shard of it hangs. */
static bool has_awaited_hung_holder(const struct process *process, int key)
{
    struct run *run = process->run;
    const int64_t now_us = run_now_us(run);
    const struct bitmap256 *copies = &cluster_inspect(process->node->cluster).wholeness->copies;
    if (!bitmap_has(copies, tag_at(run, tag_of(run, key))->partition) ||
        now_us < process->started_us + INT64_C(1000) * run->plan.settings.start_wait_ms)
        return false;
    FOR_RUNNING(other, run) {
        if (has_key(other, key) && condition_of(other)->until_us[AILS_STALL] > now_us) return true;
    }
    return false;
}

/* At the moment when a node begins to serve a partition without its key. */
static void on_step(struct process *process, int actor)
{
    struct run *run = process->run;
    struct settled *settled = settled_of(run);
    if (actor != RUN_CLUSTER) return;
    const struct spread *spread = cluster_inspect(process->node->cluster).spread;
    for (int key = 0; key < SHARED_TAGS; key++) {
        const struct placed_tag *tag = tag_at(run, tag_of(run, key));
        struct settled_copy *copy = &settled->copies[process->index][key];
        const bool was_served = copy->is_served;
        copy->is_served = spread->has_started && bitmap_has(&spread->serves, tag->partition);
        settled->may_be_absent[key] |= !seen_covers(&tag->owed, &settled->written[key]);
        if (was_served || has_key(process, key)) continue;
        const int64_t wait_us = find_wait_us(process, key);
        if (!copy->is_served) copy->wait_us = wait_us;
        if (copy->is_served && (!wait_us || settled->apart_us + CONTACT_US >= copy->wait_us ||
                                has_awaited_hung_holder(process, key)))
            settled->may_be_absent[key] = true;
    }
}

static bool has_copy(const struct process *process, int key)
{
    const unsigned partition = tag_at(process->run, tag_of(process->run, key))->partition;
    return has_key(process, key) &&
           bitmap_has(&cluster_inspect(process->node->cluster).wholeness->copies, partition);
}

static bool is_takeover_done(struct run *run, int key)
{
    const struct settings *settings = &run->plan.settings;
    const int64_t since_us =
        run_now_us(run) - INT64_C(1000) * (settings->grace_ms + settings->start_wait_ms) - TAKEOVER_US;
    bool has_holder = false;
    bool has_source = false;
    uint64_t members = 0;
    uint64_t running = 0;
    FOR_RUNNING(process, run) {
        if (!nemesis_is_sound(process, since_us) || !process_serves(process)) return false;
        has_holder |= !(process_map(process)->witnesses & process_bit(process));
        has_source |= has_copy(process, key);
        members |= process_map(process)->members & ~process_map(process)->witnesses;
        running |= process_bit(process);
    }
    return has_holder && (has_source || !(members & ~running)) && nemesis_of(run)->changed_us <= since_us &&
           !nemesis_was_cut(run, since_us) && !nemesis_was_slow(run, since_us);
}

/* ---- the clients ---- */

static void hear(struct app *app, const struct answer *answer)
{
    struct settled_reader *reader = OWNER_OF(app, struct settled_reader, app);
    struct run *run = app->process->run;
    const int key = reader->next++ % SHARED_TAGS;
    char buffer[32];
    const struct slice name = name_of(run, key, buffer);
    if (!answer || answer_is(answer, "-MOVED")) return;
    if (answer->is_error) {
        if (is_takeover_done(run, key))
            run_fail(run, ORACLE_WHOLE, NULL, "long after the grace, node %d answers a read of %s with%s",
                     app->process->id, name.ptr, ANSWER_TEXT(answer));
        return;
    }
    if (run_exempts(run, EXEMPT_WHOLE_GIVEN_UP, !answer->numbers[0] && settled_of(run)->may_be_absent[key]) ||
        run_exempts(run, EXEMPT_WHOLE_EVICTED, !answer->numbers[0] && apps_evictors(run, name)))
        return;
    run->result.counts.checked[ORACLE_WHOLE]++;
    if (answer->numbers[0] != 1)
        run_fail(run, ORACLE_WHOLE, NULL, "%s is absent through node %d, though a member has it", name.ptr,
                 app->process->id);
}

static void on_tick(struct run *run)
{
    struct settled *settled = settled_of(run);
    char name[32];
    FOR_PROCESSES(from, run) {
        FOR_PROCESSES(to, run) {
            if (from != to) look_at_contact(run, from, to);
        }
    }
    if (!run->has_load || run_now_us(run) < settled->next_us) return;
    settled->next_us = run_now_us(run) + PERIOD_US;
    FOR_RUNNING(process, run) {
        struct settled_reader *reader = &settled->readers[process->index];
        if (!app_open(&reader->app, process, hear)) continue;
        reader->next = 0;
        for (int key = 0; key < SHARED_TAGS; key++)
            app_say(&reader->app, "GET %s", name_of(run, key, name).ptr);
    }
}

static void write_keys(struct run *run)
{
    struct settled *settled = settled_of(run);
    char name[32];
    for (int key = 0; key < SHARED_TAGS; key++)
        app_demand(apps_draw_node(run), "SET %s 1", name_of(run, key, name).ptr);
    rest_await(run, true);
    for (int key = 0; key < SHARED_TAGS; key++) {
        const int tag = tag_of(run, key);
        settled->written[key] =
            placed(process_at(run, __builtin_ctzll(tag_at(run, tag)->holders)))->copies[tag].live;
        settled->may_be_absent[key] = false;
    }
    settled->apart_us = 0;
}

static void on_process(struct process *process, enum process_event event)
{
    struct settled *settled = settled_of(process->run);
    if (event == PROCESS_STARTED) memset(settled->copies[process->index], 0, sizeof settled->copies[0]);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.settled;
}

const struct checker settled_checker = {.applies = applies,
                                        .state_bytes = sizeof(struct settled),
                                        .on_process = on_process,
                                        .on_step = on_step,
                                        .on_tick = on_tick,
                                        .set_up = write_keys,
                                        .at_rest = write_keys};
