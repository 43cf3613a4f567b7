/* Ends the exemptions of ordinary keys, once a round has healed and the applications have made their checks.
 *
 * One holder replaces and then deletes each key that was evicted, and each key of the ledger that is still in
 * doubt. That holder has seen all writes, so nothing of the old key may be left anywhere. The checks at rest
 * are then repeated with no exemption, and the ledger writes and reads its keys again. */
#include "sim/apps/reset.h"

#include "base/crc.h"
#include "sim/apps/backups/backups.h"
#include "sim/apps/placement/placement.h"

#define TRIES    12
#define PAUSE_MS 250

struct reset {
    struct app app;
    bool is_under_way;
    bool has_failed; /* a command of this batch */
    bool awaits_save;
};

static struct reset *reset_of(const struct run *run)
{
    return run->states[CHECKER_RESET];
}

bool reset_is_under_way(const struct run *run)
{
    return reset_of(run)->is_under_way;
}

static void hear(struct app *app, const struct answer *answer)
{
    struct reset *reset = OWNER_OF(app, struct reset, app);
    reset->has_failed |= !answer || answer->is_error;
    reset->awaits_save |= answer && apps_await_save(app->process->run, answer);
}

static struct process *holder_of(struct run *run, struct slice key)
{
    const unsigned partition = PARTITION_OF_SLOT(key_slot(key.ptr, key.len));
    FOR_RUNNING(process, run)
        return process_at(run, __builtin_ctzll(process_map(process)->partitions[partition].assigned));
    run_abort(run, ORACLE_SERVES, "no node runs");
}

/* DEL alone would do nothing on a holder that has evicted the key. */
static void reset_key(struct run *run, int db, struct slice key)
{
    struct reset *reset = reset_of(run);
    for (int tries = 0; tries < TRIES || reset->awaits_save; tries++) {
        reset->awaits_save = false;
        reset->app.redirect = NULL;
        if (app_open(&reset->app, holder_of(run, key), hear)) {
            reset->has_failed = false;
            app_say(&reset->app, "SELECT %d", db);
            app_send(&reset->app, (struct slice[]){SLICE("SET"), key, SLICE("0")}, 3);
            app_send(&reset->app, (struct slice[]){SLICE("DEL"), key}, 2);
            app_await(&reset->app);
            if (!reset->has_failed) return;
        }
        run_wait(run, PAUSE_MS);
    }
    run_abort(run, ORACLE_SERVES, "without any fault, %.*s cannot be deleted", (int)key.len, key.ptr);
}

/* Takes the ordinary keys with this prefix off the list, and resets them. Returns how many there were. */
static int reset_evicted(struct run *run, const char *prefix)
{
    struct buffer taken = *apps_evicted_keys(run);
    struct evicted_key *keys = (void *)taken.begin;
    int count = 0;
    *apps_evicted_keys(run) = (struct buffer){0};
    for (size_t i = 0; i < buffer_len(&taken) / sizeof *keys; i++) {
        const struct slice name = {keys[i].name, keys[i].len};
        const bool is_home = run->plan.settings.home == HOME_ALL || slice_begins(name, "h:");
        if (is_home || !slice_begins(name, prefix))
            buffer_append(apps_evicted_keys(run), &keys[i], sizeof *keys);
        else
            keys[count++] = keys[i];
    }
    /* Other checkers run meanwhile, and need the rest of the list. */
    for (int i = 0; i < count; i++) reset_key(run, keys[i].db, (struct slice){keys[i].name, keys[i].len});
    buffer_free(&taken);
    return count;
}

/* They belong to the fault `fill`, not to an application. */
void reset_fill_keys(struct run *run)
{
    reset_evicted(run, "fill:");
}

static int reset_doubtful(struct run *run)
{
    int count = 0;
    for (int tag = 0; tag < run->plan.settings.ledger; tag++) {
        for (enum ledger_key key = KEY_COUNTER; key <= KEY_LIST; key++) {
            char text[16];
            const struct slice name = {
                text, (size_t)snprintf(text, sizeof text, "{%s}%d", apps_tag(run, tag), key)};
            if (!ledger_is_exempt(holder_of(run, name), tag, key)) continue;
            reset_key(run, 0, name);
            count++;
        }
    }
    return count;
}

static void check_again(struct run *run)
{
    for (int tag = 0; tag < run->plan.settings.ledger; tag++)
        clients_write(process_at(run, __builtin_ctzll(tag_at(run, tag)->holders)), tag);
    rest_check(run);
    for (int tag = 0; tag < run->plan.settings.ledger; tag++) {
        FOR_RUNNING(process, run) {
            if (tag_at(run, tag)->holders & process_bit(process)) clients_read(process, tag);
        }
    }
}

/* A reset that meets the expiry of another key may be dropped, like any concurrent write. So it may take several. */
static void at_rest(struct run *run)
{
    backups_await(run); /* they are judged by what this round has evicted */
    reset_of(run)->is_under_way = true;
    for (int tries = 0; run->plan.is_cluster; tries++) {
        const int evicted = reset_evicted(run, "");
        const int count = evicted + reset_doubtful(run);
        if (!count) break;
        if (tries == 3) run_abort(run, ORACLE_SETTLES, "%d keys are still exempt after three resets", count);
        run_note(run, "%d keys are reset", count);
        check_again(run);
    }
    buffer_clear(apps_evicted_keys(run));
    reset_of(run)->is_under_way = false;
}

static bool applies(const struct plan *plan)
{
    return plan->has_apps;
}

const struct checker reset_checker = {
    .applies = applies, .state_bytes = sizeof(struct reset), .at_rest = at_rest};
