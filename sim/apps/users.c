/* Shared users and settings: an administrator on each node creates, edits and deletes a few users, revokes their
 * passwords, and sets a directive. Each password is used once. They also make and delete *leases*: users whose
 * names are used once.
 *
 * The oracle `login`, at rest:
 *  - all nodes have the same users, and the same value of the directive;
 *  - no node admits a password that was revoked, by itself or with its user;
 *  - a new password is admitted by all;
 *  - no node has a deleted lease, nor any trace of a deleted user that no file names while all members run.
 * At any time, a running node loses a lease only if someone has tried to delete it. */
#include "sim/nemesis/nemesis.h"

#include <stdio.h>

#include "cluster/cluster.h"
#include "cluster/settings/settings.h"
#include "crdt/lattice/codec.h"
#include "shard/control.h"

#define USERS     3
#define PASSWORDS 512 /* the first is configured */
#define LEASES    512
#define SPREAD_MS 2000

static const char *const names[USERS] = {"configured", "ada", "bob"};

struct password {
    int user;
    struct process *revoker; /* the last that has acknowledged a revocation; or NULL */
    uint32_t revoker_life;
    bool is_lost; /* the revoker has no persistence, and could not store that */
};

struct lease {
    struct password password; /* without a user */
    bool may_be_deleted;
    uint64_t holders; /* by index: the processes that have had it since their launch */
};

struct admin {
    struct app app;
    bool revokes[PASSWORDS]; /* its command does, if it succeeds */
    struct lease *deletes;   /* likewise; or NULL */
    bool cannot_store;
};

struct users {
    struct admin admins[RUN_NODES_MAX];
    struct password passwords[PASSWORDS];
    struct lease leases[LEASES];
    int count, lease_count;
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

static struct slice name_lease(int number, char name[16])
{
    return (struct slice){name, (size_t)snprintf(name, 16, "lease%d", number)};
}

static bool has_lease(const struct process *process, int number)
{
    char name[16];
    return acl_find(process->node->acl, name_lease(number, name));
}

/* ---- commands ---- */

static void note_revocation(struct password *password, const struct admin *admin)
{
    struct process *revoker = admin->app.process;
    *password = (struct password){password->user, revoker, revoker->life,
                                  admin->cannot_store && !process_stores(revoker)};
}

static void hear(struct app *app, const struct answer *answer)
{
    const struct admin *admin = OWNER_OF(app, struct admin, app);
    struct users *users = users_of(app->process->run);
    if (!answer || answer->is_error) return;
    for (int i = 0; i <= users->count; i++)
        if (admin->revokes[i]) note_revocation(&users->passwords[i], admin);
    if (admin->deletes) note_revocation(&admin->deletes->password, admin);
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

/* Deletes a lease that the node has, or else makes one. */
static void change_lease(struct run *run, struct admin *admin)
{
    struct users *users = users_of(run);
    const int number = users->lease_count - draw_between(&run->workload, 1, 8);
    if (number >= 0 && has_lease(admin->app.process, number)) {
        admin->deletes = &users->leases[number];
        admin->deletes->may_be_deleted = true;
        app_say(&admin->app, "ACL DELUSER lease%d", number);
    } else if (users->lease_count < LEASES) {
        app_say(&admin->app, "ACL SETUSER lease%d on >p", users->lease_count++);
    }
}

static void check_leases_stay(struct run *run)
{
    struct users *users = users_of(run);
    FOR_RUNNING(process, run) {
        const uint64_t bit = UINT64_C(1) << process->index;
        for (int i = 0; i < users->lease_count; i++) {
            struct lease *lease = &users->leases[i];
            if (lease->may_be_deleted) continue;
            const bool is_there = has_lease(process, i);
            if (lease->holders & bit && !is_there)
                run_fail(run, ORACLE_LOGIN, NULL, "node %d has lost lease%d, which nobody has deleted", process->id, i);
            lease->holders = is_there ? lease->holders | bit : lease->holders & ~bit;
        }
    }
}

static void on_tick(struct run *run)
{
    struct users *users = users_of(run);
    check_leases_stay(run);
    if (!run->has_load || !draw_one_in(&run->workload, 6)) return;
    struct process *process = apps_draw_node(run);
    struct admin *admin = &users->admins[process->index];
    const int user = draw_between(&run->workload, 0, USERS - 1);
    const int action = draw_between(&run->workload, 0, 15);
    if (!app_open(&admin->app, process, hear)) return;
    memset(admin->revokes, 0, sizeof admin->revokes);
    admin->deletes = NULL;
    if (action > 11)
        change_lease(run, admin);
    else if (action < 4 && users->count < PASSWORDS / 2)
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
    struct users *users = users_of(process->run);
    users->admins[process->index].cannot_store = false;
    for (int i = 0; i < users->lease_count; i++) users->leases[i].holders &= ~(UINT64_C(1) << process->index);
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
            for (int lease = 0; lease < users_of(run)->lease_count; lease++) {
                char name[16];
                if (!acl_find(shard_acl(first), name_lease(lease, name)) != !has_lease(process, lease)) return process;
            }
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

/* For a login that works although it was revoked. */
static void fail_unless_lost(struct run *run, const struct process *process, struct password *password,
                             const char *login, int number)
{
    const struct process *revoker = password->revoker;
    const bool is_lost = process_is_gone(revoker) || revoker->wiped_life >= password->revoker_life ||
                         (password->is_lost && revoker->life != password->revoker_life);
    if (!run_exempts(run, EXEMPT_REVOCATION_LOST, is_lost))
        run_fail(run, ORACLE_LOGIN, NULL, "node %d admits %s%d, which node %d has revoked", process->id, login,
                 number, revoker->id);
    password->revoker = NULL;
}

static void check_revoked(struct run *run, const struct process *process)
{
    struct users *users = users_of(run);
    for (int i = 0; i <= users->count; i++) {
        run->result.counts.checked[ORACLE_LOGIN] += users->passwords[i].revoker != NULL;
        if (users->passwords[i].revoker && admits(process->node->acl, users, i))
            fail_unless_lost(run, process, &users->passwords[i], "the password p", i);
    }
    for (int i = 0; i < users->lease_count; i++)
        if (users->leases[i].password.revoker && has_lease(process, i))
            fail_unless_lost(run, process, &users->leases[i].password, "the user lease", i);
}

/* -1: the node has no entry of a lease that does not exist. */
static bool is_only_remembered(const struct process *process, struct slice name)
{
    return !acl_find(process->node->acl, name) && settings_remember_user(process->node->shards[0], name);
}

static bool misses_member(const struct process *process)
{
    uint64_t running = 0;
    FOR_RUNNING(other, process->run) running |= process_bit(other);
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (cluster_has_member(process->node->cluster, node) && !(running & node_id_bit(node))) return true;
    return false;
}

static void await_forgetting(struct run *run, const struct process *process, struct slice name)
{
    for (int ms = 0; !misses_member(process) && is_only_remembered(process, name); ms += 20) {
        if (ms > SPREAD_MS)
            run_abort(run, ORACLE_LOGIN, "node %d does not forget the deleted user %s", process->id, name.ptr);
        run_wait(run, 20);
    }
}

static void check_bounded(struct run *run, const struct process *process)
{
    char name[16];
    await_forgetting(run, process, SLICE("scripted")); /* which only scenarios use */
    for (int i = 1; i < USERS; i++) await_forgetting(run, process, (struct slice){names[i], strlen(names[i])});
    for (int i = 0; i < users_of(run)->lease_count; i++) await_forgetting(run, process, name_lease(i, name));
}

static void at_rest(struct run *run)
{
    struct users *users = users_of(run);
    await_agreement(run);
    FOR_RUNNING(process, run) check_revoked(run, process);
    FOR_RUNNING(process, run) check_bounded(run, process);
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
