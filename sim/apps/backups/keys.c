/* The keys by which backups are judged. See backups.h. */
#include "sim/apps/backups/backups.h"

#include <inttypes.h>

#include "sim/apps/home/home.h"
#include "sim/apps/placement/placement.h"

#define SETTLED_KEYS 16
#define QUICK_WRITES                                                                                         \
    60 /* of a pair, each at once after the last: a backup without faults takes about as long */
#define START_WAIT_MS 1000 /* in which a node with sound links finds its peers */

/* ---- single keys ---- */

static struct backup_key *add_key(struct run *run, bool is_home)
{
    struct backups *all = backups_of(run);
    CHECK(all->key_count < BACKUP_KEYS_MAX);
    struct backup_key *key = &all->keys[all->key_count++];
    *key = (struct backup_key){.is_home = is_home,
                               .is_retired = is_home && home_is_lost(run),
                               .set_us = NEVER_US,
                               .deleted_us = NEVER_US,
                               .delete_sent_us = NEVER_US};
    snprintf(key->name, sizeof key->name, "%s{%s}kept%d", is_home ? "h:" : "",
             apps_shared_tag(run, all->key_count), all->key_count);
    return key;
}

static void await_rest(struct run *run)
{
    if (run->plan.is_cluster) rest_await(run, true);
    if (run->plan.settings.home) home_await(run);
}

void backup_keys_settle(struct run *run)
{
    struct backups *all = backups_of(run);
    const int home = run->plan.settings.home;
    const int first = all->key_count;
    for (int i = 0; i < first; i++) all->keys[i].is_retired = true;
    for (int i = 0; i < SETTLED_KEYS && all->key_count < BACKUP_KEYS_MAX; i++) {
        struct backup_key *key = add_key(run, home == HOME_ALL || (home && i % 3 == 0));
        app_demand(apps_draw_node(run), "SET %s %d", key->name, all->key_count);
        key->set_us = run_now_us(run);
        key->is_settled = true;
    }
    await_rest(run);
    for (struct backup_key *key = all->keys + first; key < all->keys + all->key_count; key++) {
        if (!draw_one_in(&all->prng, 3)) continue;
        key->delete_sent_us = run_now_us(run);
        app_demand(apps_draw_node(run), "DEL %s", key->name);
        key->deleted_us = run_now_us(run);
    }
    await_rest(run);
    all->losers = 0;
    all->had_one_copy = false;
}

static void hear_writer(struct app *app, const struct answer *answer)
{
    struct backup_key *key = OWNER_OF(app, struct backup_writer, app)->key;
    if (!answer || answer->is_error) return;
    *(key->delete_sent_us == NEVER_US ? &key->set_us : &key->deleted_us) = run_now_us(app->process->run);
}

static void write_home_key(struct run *run)
{
    struct backups *all = backups_of(run);
    struct process *process = &run->processes[draw_between(&all->prng, 0, run->plan.nodes - 1)];
    struct backup_writer *writer = &all->writers[process->index];
    /* Later rounds need room for their settled keys. */
    if (all->key_count >= BACKUP_KEYS_MAX * 3 / 4 || !app_open(&writer->app, process, hear_writer)) return;
    struct backup_key *old = &all->keys[draw_between(&all->prng, 0, all->key_count)];
    if (old->is_home && !old->is_settled && !old->is_retired && old->set_us != NEVER_US &&
        old->delete_sent_us == NEVER_US) {
        writer->key = old;
        old->delete_sent_us = run_now_us(run);
        app_say(&writer->app, "DEL %s", old->name);
    } else {
        writer->key = add_key(run, true);
        app_say(&writer->app, "SET %s %d", writer->key->name, all->key_count);
    }
}

void backup_keys_tick(struct run *run)
{
    struct backups *all = backups_of(run);
    if (run->has_load && run->plan.settings.home && draw_one_in(&all->prng, 8)) write_home_key(run);
    FOR_RUNNING(process, run) {
        if (!run->plan.is_cluster || !process_has_served(process)) continue;
        const struct placement_map *map = process_map(process);
        all->had_one_copy |=
            map->factor == 1 || __builtin_popcountll(map->members & ~map->witnesses & ~map->draining) < 2;
    }
}

/* ---- what the faults have left of the promise ---- */

void backup_keys_follow_process(struct process *process, enum process_event event)
{
    struct run *run = process->run;
    struct backups *all = backups_of(run);
    const bool is_durable = run->plan.logs[process->index] == PLAN_LOG_ALWAYS &&
                            !nemesis_has_ailed(run, AILS_DISK, LONG_AGO_US) &&
                            nemesis_of(run)->noise_until_us == LONG_AGO_US;
    if (event == PROCESS_WIPED || (event == PROCESS_ENDED && !is_durable) ||
        (event == PROCESS_STARTED && process->life == 1))
        all->losers |= process_bit(process);
    for (int i = 0; run->plan.settings.home && home_is_lost(run) && i < all->key_count; i++)
        all->keys[i].is_retired |= all->keys[i].is_home;
}

/* A node that has lost its data gets it back before it serves, if the others have it and can be reached. */
static bool has_recovered(const struct run *run, uint64_t loser)
{
    if (!run->plan.is_cluster || backups_of(run)->had_one_copy || run->plan.start_wait_ms < START_WAIT_MS ||
        nemesis_was_cut(run, LONG_AGO_US) || nemesis_was_slow(run, LONG_AGO_US) ||
        nemesis_has_ailed(run, AILS_PAUSE, LONG_AGO_US) || nemesis_has_ailed(run, AILS_STALL, LONG_AGO_US))
        return false;
    FOR_PROCESSES(other, run) {
        if (process_bit(other) != loser && other->life && !nemesis_is_sound(other, LONG_AGO_US)) return false;
    }
    return true;
}

bool backup_keys_are_owed(const struct process *process, bool is_local)
{
    const struct run *run = process->run;
    const uint64_t losers = backups_of(run)->losers;
    if (placement_of(run) && placement_of(run)->forgotten_living) return false;
    if (!losers) return true;
    if (is_local && losers & process_bit(process)) return false;
    return __builtin_popcountll(losers) == 1 && has_recovered(run, losers);
}

/* ---- pairs ---- */

static void hear_pair(struct app *app, const struct answer *answer);

static struct backup *owner_of(const struct run *run, const struct backup_pair *pair)
{
    struct backup *all = backups_of(run)->of;
    return &all[((const char *)pair - (const char *)all) / (ptrdiff_t)sizeof *all];
}

static void write_pair(struct backup *backup, struct backup_pair *pair)
{
    const struct run *run = backup->process->run;
    if (!backup->state || !pair->names[0][0] || !(run->has_load || backups_of(run)->is_demanded) ||
        !app_open(&pair->app, backup->process, hear_pair))
        return;
    pair->sent++;
    app_say(&pair->app, "MSET %s %" PRIu64 " %s %" PRIu64, pair->names[0], pair->sent, pair->names[1],
            pair->sent);
}

static void hear_pair(struct app *app, const struct answer *answer)
{
    struct backup_pair *pair = OWNER_OF(app, struct backup_pair, app);
    if (answer && !answer->is_error && pair->sent < QUICK_WRITES && !app->redirect)
        write_pair(owner_of(app->process->run, pair), pair);
}

void backup_pairs_begin(struct backup *backup)
{
    struct run *run = backup->process->run;
    const struct settings *s = &run->plan.settings;
    const int tag = draw_between(&backups_of(run)->prng, 0, SHARED_TAGS - 1);
    for (enum pair_kind kind = 0; kind < PAIR_KINDS; kind++) {
        struct backup_pair *pair = &backup->pairs[kind];
        const bool exists =
            kind == PAIR_AT_HOME ? s->home : s->home != HOME_ALL && (kind == PAIR_IN_TAG || !s->slots);
        pair->sent = pair->nodes = 0;
        pair->app.redirect = NULL;
        for (int i = 0; i < 2; i++) {
            const int own = (tag + (i && kind == PAIR_ACROSS_TAGS)) % SHARED_TAGS;
            pair->partitions[i] = apps_partition(run, s->ledger + own);
            snprintf(pair->names[i], BACKUP_NAME_MAX, "%s{%s}pair%d.%d.%d", kind == PAIR_AT_HOME ? "h:" : "",
                     apps_shared_tag(run, own), backups_of(run)->count, kind, i);
            if (!exists) pair->names[i][0] = 0;
        }
        write_pair(backup, pair);
    }
    backup_pairs_note_sources(backup);
}

void backup_pairs_tick(struct backup *backup)
{
    if (!draw_one_in(&backups_of(backup->process->run)->prng, 8)) return;
    for (int kind = 0; kind < PAIR_KINDS; kind++) write_pair(backup, &backup->pairs[kind]);
}

static uint64_t sources_of(const struct backup *backup, const struct backup_pair *pair)
{
    const struct process *process = backup->process;
    if (!process->run->plan.is_cluster) return process_bit(process);
    const struct placement_map *map = process_map(process);
    const struct placement_partition *place = &map->partitions[pair->partitions[0]];
    if (bitmap_covers(map->served, bitmap_all())) return process_bit(process);
    if (backup->state == BACKUP_SAVES)
        return bitmap_has(&map->served, pair->partitions[0]) && bitmap_has(&map->served, pair->partitions[1])
                   ? process_bit(process)
                   : UINT64_MAX;
    if (pair->partitions[0] != pair->partitions[1])
        return UINT64_MAX; /* they are taken at different moments */
    return place->nearest == process->id ? process_bit(process) : place->serving;
}

void backup_pairs_note_sources(struct backup *backup)
{
    for (int kind = 0; kind < PAIR_AT_HOME; kind++)
        backup->pairs[kind].nodes |= sources_of(backup, &backup->pairs[kind]);
}

void backup_pairs_note_command(struct process *process, const struct executed *x)
{
    if (x->argc < 3) return;
    FOR_PROCESSES(other, process->run) {
        struct backup_pair *pairs = backups_of(process->run)->of[other->index].pairs;
        for (struct backup_pair *pair = pairs; pair < pairs + PAIR_AT_HOME; pair++)
            for (int i = 0; i < 2; i++)
                if (slice_equal(x->argv[1], (struct slice){pair->names[i], strlen(pair->names[i])}))
                    pair->nodes |= x->argc == 5 ? process_bit(process) : UINT64_MAX; /* or it was split */
    }
}
