/* Shared users and settings: an administrator on each node creates, edits and deletes a few users, revokes their
 * passwords, and sets a directive. Each password is used once.
 *
 * The oracle `login`, at rest:
 *  - all nodes have the same users, and the same value of the directive;
 *  - no node admits a password that was revoked, by itself or with its user;
 *  - a new password is admitted by all. */
#include "sim/nemesis/nemesis.h"

#include <stdio.h>

#include "crdt/lattice/codec.h"
#include "shard/control.h"

#define USERS     3
#define PASSWORDS 512 /* the first is configured */
#define SPREAD_MS 2000

static const char *const names[USERS] = {"configured", "ada", "bob"};

struct password {
    int user;
    struct process *revoker; /* the last that has acknowledged a revocation; or NULL */
    uint32_t revoker_life;
    bool is_lost; /* the revoker could not store that */
};

struct admin {
    struct app app;
    bool revokes[PASSWORDS]; /* its command does, if it succeeds */
    bool cannot_store;
};

struct users {
    struct admin admins[RUN_NODES_MAX];
    struct password passwords[PASSWORDS];
    int count;
};

static struct users *users_of(const struct run *run)
{
    return run->states[CHECKER_USERS];
}

static bool admits(const struct acl *acl, const struct users *users, int password)
{
    char text[16];
    const char *name = names[users->passwords[password].user];
    const int len = snprintf(text, sizeof text, "p%d", password);
    return acl_authenticate(acl, (struct slice){name, strlen(name)}, (struct slice){text, (size_t)len});
}

/* ---- commands ---- */

static void hear(struct app *app, const struct answer *answer)
{
    const struct admin *admin = OWNER_OF(app, struct admin, app);
    struct users *users = users_of(app->process->run);
    for (int i = 0; answer && !answer->is_error && i <= users->count; i++) {
        if (!admin->revokes[i]) continue;
        users->passwords[i] = (struct password){users->passwords[i].user, app->process, app->process->life,
                                                admin->cannot_store};
    }
}

static void add_password(struct users *users, struct app *app, int user)
{
    users->passwords[++users->count].user = user;
    app_say(app, "ACL SETUSER %s on >p%d", names[user], users->count);
}

static void revoke(struct run *run, struct admin *admin, int user, bool deletes)
{
    const struct users *users = users_of(run);
    int last = -1;
    for (int i = 0; i <= users->count; i++) {
        if (users->passwords[i].user != user || !admits(admin->app.process->node->acl, users, i)) continue;
        admin->revokes[i] = deletes;
        last = i;
    }
    if (deletes || last < 0) {
        app_say(&admin->app, "ACL DELUSER %s", names[user]);
        return;
    }
    admin->revokes[last] = true;
    app_say(&admin->app, "ACL SETUSER %s <p%d", names[user], last);
}

static void on_tick(struct run *run)
{
    struct users *users = users_of(run);
    if (!run->has_load || !draw_one_in(&run->workload, 8)) return;
    struct process *process = apps_draw_node(run);
    struct admin *admin = &users->admins[process->index];
    const int user = draw_between(&run->workload, 0, USERS - 1);
    const int action = draw_between(&run->workload, 0, 11);
    if (!app_open(&admin->app, process, hear)) return;
    memset(admin->revokes, 0, sizeof admin->revokes);
    if (action < 4 && users->count < PASSWORDS / 2)
        add_password(users, &admin->app, user);
    else if (action < 7)
        app_say(&admin->app, "ACL SETUSER %s resetkeys ~k%d", names[user], process->id);
    else if (action < 11)
        revoke(run, admin, user, action == 10);
    else
        app_say(&admin->app, "CONFIG SET acllog-max-len %d", draw_between(&run->workload, 1, 99));
}

static void on_log(struct process *process, const char *line)
{
    if (strstr(line, "Cannot store the shared"))
        users_of(process->run)->admins[process->index].cannot_store = true;
}

static void on_launch(struct process *process, struct node_host *host)
{
    users_of(process->run)->admins[process->index].cannot_store = false;
}

/* ---- the oracle ---- */

/* Nodes may list a user's passwords in different orders. */
static bool have_same_user(const struct users *users, const struct acl *a, const struct acl *b, int user)
{
    const struct slice name = {names[user], strlen(names[user])};
    const struct acl_user *both[] = {acl_find(a, name), acl_find(b, name)};
    struct buffer keys[2] = {0};
    if (!both[0] || !both[1]) return both[0] == both[1];
    for (int i = 0; i < 2; i++) acl_selector_describe_keys(both[i], 0, &keys[i]);
    bool is_same = slice_equal(buffer_contents(&keys[0]), buffer_contents(&keys[1]));
    for (int i = 0; i < 2; i++) buffer_free(&keys[i]);
    for (int i = 0; i <= users->count; i++)
        is_same &= users->passwords[i].user != user || admits(a, users, i) == admits(b, users, i);
    return is_same;
}

/* A node that differs from the first, in any of its shards; or NULL. */
static const struct process *find_odd(struct run *run)
{
    const struct shard *first = NULL;
    FOR_RUNNING(process, run) {
        for (unsigned i = 0; i < atomic_load(&process->node->shard_count); i++) {
            const struct shard *shard = process->node->shards[i];
            if (!first) first = shard;
            if (shard_config(shard)->acllog_max_len != shard_config(first)->acllog_max_len) return process;
            for (int user = 0; user < USERS; user++)
                if (!have_same_user(users_of(run), shard_acl(first), shard_acl(shard), user)) return process;
        }
    }
    return NULL;
}

static void await_agreement(struct run *run)
{
    const struct process *odd;
    for (int ms = 0; (odd = find_odd(run)); ms += 20) {
        if (ms > SPREAD_MS)
            run_abort(run, ORACLE_LOGIN, "node %d has other users or settings than the first", odd->id);
        run_wait(run, 20);
    }
    run->result.counts.checked[ORACLE_LOGIN]++;
}

static void check_revoked(struct run *run, const struct process *process, int number)
{
    struct password *password = &users_of(run)->passwords[number];
    const struct process *revoker = password->revoker;
    run->result.counts.checked[ORACLE_LOGIN]++;
    if (!admits(process->node->acl, users_of(run), number)) return;
    const bool is_lost = process_is_gone(revoker) || revoker->wiped_life >= password->revoker_life ||
                         (password->is_lost && revoker->life != password->revoker_life);
    if (!run_exempts(run, EXEMPT_REVOCATION_LOST, is_lost))
        run_fail(run, ORACLE_LOGIN, NULL, "node %d admits %s with p%d, which node %d has revoked",
                 process->id, names[password->user], number, revoker->id);
    password->revoker = NULL;
}

static void at_rest(struct run *run)
{
    struct users *users = users_of(run);
    await_agreement(run);
    FOR_RUNNING(process, run) {
        for (int i = 0; i <= users->count; i++)
            if (users->passwords[i].revoker) check_revoked(run, process, i);
    }
    users->passwords[++users->count].user = 1;
    app_demand(apps_draw_node(run), "ACL SETUSER %s on >p%d", names[1], users->count);
    await_agreement(run);
    FOR_RUNNING(process, run) {
        if (!admits(process->node->acl, users, users->count))
            run_fail(run, ORACLE_LOGIN, NULL, "node %d does not admit a new password", process->id);
    }
}

static bool applies(const struct plan *plan)
{
    return plan->settings.users;
}

const struct checker users_checker = {.applies = applies,
                                      .state_bytes = sizeof(struct users),
                                      .on_launch = on_launch,
                                      .on_log = on_log,
                                      .on_tick = on_tick,
                                      .at_rest = at_rest};
