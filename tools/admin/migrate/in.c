/* The way into weft. migration.h has the steps and invariants. */
#include "base/check.h"
#include "tools/admin/load.h"
#include "tools/admin/migrate/migration.h"
#include "tools/admin/migrate/survey.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

enum phase {
    PHASE_COPYING,   /* the source is untouched */
    PHASE_SWITCHING, /* it may be paused, fenced or without Sentinels; weft cannot open */
    PHASE_OPENING,   /* weft has been asked to open, or to start a load that ends by opening */
};

struct move {
    const struct migration *m;
    enum phase phase;
    bool follows;
    int64_t id;        /* of the load */
    int64_t paused_ms; /* when this run paused the source, or 0 */
};

/* The source's INFO, if it is still the same process, and a primary. */
static json_t *read_source(const struct migration *m)
{
    json_t *info = client_info(m->source, "default");
    if (!has(info, "run_id", text_at(m->source_info, "run_id"))) fail("%s has restarted", m->source->name);
    if (!has(info, "role", "master")) fail("%s is no longer the primary", m->source->name);
    return info;
}

static void give_back(void *context)
{
    const struct move *move = context;
    const struct migration *m = move->m;
    if (move->phase == PHASE_OPENING) {
        say("%s stays fenced unless weft confirms that it has not opened.", m->source->name);
        read_source(m); /* or the abort could destroy the only copy */
        const json_t *load = load_status(m->weft);
        /* An abort would wait for the missing member, and then open weft, empty, beside a fenced source. */
        if (!move->follows && has(load, "state", "interrupted")) cluster_require_all(&m->cluster);
        if (number_at(load, "id") != move->id || has(load, "state", "ending") ||
            (!has(load, "state", "failed") && !load_abort(m->weft, move->id)))
            fail("weft may have opened; run the command again to complete the migration");
    }
    if (move->phase != PHASE_COPYING) migration_open_source(m);
    load_discard(m->weft, move->id);
}

/* Sends `words`, the source's address and login, and `last` if there is one. */
static json_t *call_with_source(const struct migration *m, const char *const *words, const char *last)
{
    const struct endpoint *source = &m->source->endpoint;
    const char *all[12] = {0}, **at = all;
    while (*words) *at++ = *words++;
    *at++ = source->host;
    *at++ = source->port;
    if (source->user || source->password) {
        *at++ = "AUTH";
        *at++ = source->user ? source->user : "default";
        *at++ = source->password ? source->password : "";
    }
    if (source->uses_tls) *at++ = "TLS";
    *at++ = last;
    CHECK(at < all + ARRAY_LEN(all));
    return load_call(m->weft, all);
}

static void stage(struct move *move)
{
    const struct migration *m = move->m;
    say("Fetching a snapshot of %s.", m->source->name);
    move->id = json_integer_value(
        call_with_source(m, WORDS("LOAD", "STAGE", "PRIMARY"), move->follows ? "FOLLOW" : NULL));
    const json_t *load = load_await(m->weft, move->id, "staged");
    if (!has(read_source(m), "master_replid", text_at(load, "replid")))
        fail("weft reaches another server at %s; give an address that is valid on its machines too",
             m->source->name);
    say("Loading %ld keys.", number_at(load, "total_keys"));
}

/* Waits until weft has applied all that the source had at the time of its `info`. Returns the last status,
 * also if the load is interrupted. */
static json_t *await_offset(const struct move *move, const json_t *info)
{
    int64_t least_behind = INT64_MAX, advanced_ms = now_ms();
    POLL(polling) {
        json_t *load = load_status(move->m->weft);
        const int64_t behind = number_at(info, "master_repl_offset") - number_at(load, "offset");
        if (!has(load, "state", "following")) return load;
        if (behind <= 0 && has(load, "replid", text_at(info, "master_replid"))) return load;
        if (behind < least_behind) {
            least_behind = behind;
            advanced_ms = now_ms();
        }
        if (is_overdue(move->paused_ms ? move->paused_ms : advanced_ms))
            fail("weft does not catch up with the source (%s)", load_describe(load));
        progress("%s behind the source", format_bytes(behind));
    }
}

static void catch_up(void *context)
{
    const struct move *move = context;
    load_check(await_offset(move, read_source(move->m)), move->id);
}

/* Takes up the load of an earlier run. False if a new snapshot is needed. */
static bool resume(struct move *move)
{
    const struct migration *m = move->m;
    if (!migration_owns_load(m)) return false;
    if (load_is_running(m->load))
        load_await(m->weft, move->id, "following");
    else if (!has(m->load, "state", "interrupted") || !has(m->load, "access", "reads"))
        return false;
    if (!load_is_running(m->load) || !has(m->load, "replid", text_at(m->source_info, "master_replid")))
        call_with_source(m, WORDS("LOAD", "RESUME"), NULL);
    const json_t *load = await_offset(move, read_source(m));
    if (!has(load, "state", "interrupted")) return true;
    say("weft cannot continue where it stopped: %s", text_at(load, "error"));
    return false;
}

/* The fence that an earlier --back has left. */
static void unfence_weft(const struct migration *m)
{
    if (fence_read(m->weft) != FENCE_NONE) fence_open_cluster(&m->cluster);
}

static void follow(struct move *move)
{
    if (!resume(move)) {
        stage(move);
        load_call(move->m->weft, WORDS("LOAD", "START", format("%ld", move->id)));
        load_await(move->m->weft, move->id, "following");
    }
    unfence_weft(move->m);
    migration_converge(catch_up, move);
    say("weft follows %s, and serves reads.", move->m->source->name);
}

static void pause_source(struct move *move)
{
    const struct migration *m = move->m;
    CHECK(move->phase != PHASE_OPENING);
    read_source(m);
    /* The Sentinels are about to forget each other and their settings. */
    say("Switching. A later run, also with --abort or --back, needs: migrate %s", migration_arguments(m));
    fail_if_interrupted();
    move->phase = PHASE_SWITCHING;
    sentinels_remove(&m->sentinels, m->source);
    fail_if_interrupted();
    move->paused_ms = now_ms();
    fence_pause(m->source);
}

static void request_opening(struct move *move, const char *const *words)
{
    const struct migration *m = move->m;
    CHECK(move->phase == PHASE_SWITCHING);
    if (!fence_names_load(m->source, move->id)) fail("somebody has lifted the fence of %s", m->source->name);
    fail_if_interrupted();
    const bool is_accepted = client_try(m->weft, words, NULL);
    const char *error = client_error(m->weft);
    /* After any other error, such as a lost connection or home, the request may have run. */
    if (is_accepted || !(client_got(m->weft, "NOPERM") || client_got(m->weft, "ERR")))
        move->phase = PHASE_OPENING;
    if (is_accepted) return;
    const json_t *load = load_status(m->weft);
    if (!has(load, "state", "ending") && !has(load, "state", "done")) fail("%s", error);
    move->phase = PHASE_OPENING;
}

static void switch_following(struct move *move)
{
    pause_source(move);
    catch_up(move);
    fence_set(move->m->source, FENCE_HANDED_OVER, move->id);
    /* The pause may have ended early. Only an offset that is read behind the fence covers all writes. */
    const json_t *info = read_source(move->m);
    load_check(await_offset(move, info), move->id);
    request_opening(
        move, WORDS("LOAD", "FINISH", text_at(info, "master_replid"), text_at(info, "master_repl_offset")));
}

static void switch_by_snapshot(struct move *move)
{
    struct client *source = move->m->source;
    pause_source(move);
    fence_set(source, FENCE_COPYING, 0);
    stage(move);
    if (fence_read(source) != FENCE_COPYING) fail("somebody has lifted the fence of %s", source->name);
    fence_set(source, FENCE_HANDED_OVER, move->id);
    request_opening(move, WORDS("LOAD", "START", format("%ld", move->id)));
}

static void complete(const struct move *move)
{
    const struct migration *m = move->m;
    CHECK(move->phase == PHASE_OPENING);
    const json_t *load = load_await(m->weft, move->id, "done");
    run_on_failure(NULL, NULL);
    unfence_weft(m);
    const int64_t paused_ms = now_ms() - move->paused_ms;
    put_number(run_result(), "keys", number_at(load, "total_keys"));
    json_object_set(run_result(), "switched", json_true());
    if (move->paused_ms) {
        put_number(run_result(), "paused_ms", paused_ms);
        say("Writes were paused for %ld ms.", paused_ms);
    }
    fence_dismiss_clients(m->source);
    survey_loaded_indexes(m->source, m->weft);
    if (TRY(m->source, "PING") && fence_read(m->source) == FENCE_NONE)
        fail("weft has opened, but %s has lost its fence, and may have newer writes", m->source->name);
    say("weft accepts writes, and %s refuses them. Point the clients at weft.", m->source->name);
}

/* Whether an earlier run has asked weft to open, and that has succeeded or still can. */
static bool was_opening(const struct move *move)
{
    const struct migration *m = move->m;
    if (!m->is_fenced_for_load) return false;
    return migration_may_have_opened(m) || (!move->follows && load_is_running(m->load));
}

/* Finds a missing permission before the copy, and not in the pause. A user who may not ask goes unchecked. */
static void check_permissions(struct client *source)
{
    static const char *const needed[][4] = {
        {"CLIENT", "PAUSE", "1"}, {"CLIENT", "UNPAUSE"}, {"CONFIG", "SET", "min-replicas-to-write", "0"}};
    const char *user = source->endpoint.user ? source->endpoint.user : "default";
    for (size_t i = 0; i < ARRAY_LEN(needed); i++) {
        const char *const *words = needed[i];
        const json_t *verdict = TRY(source, "ACL", "DRYRUN", user, words[0], words[1], words[2], words[3]);
        if (verdict && !same(text_of(verdict), "OK")) fail("%s: %s", source->name, text_of(verdict));
    }
}

static void check(const struct move *move)
{
    const struct migration *m = move->m;
    const bool continues = migration_owns_load(m) && load_is_unfinished(m->load);
    if (options.no_switch && !move->follows)
        fail("--no-switch needs the topology single or consistent, where weft can follow");
    if (migration_may_have_opened(m))
        fail("%s has been migrated, so weft may have newer writes. To start over, run migrate --abort "
             "--force %s",
             m->source->name, migration_arguments(m));
    if (has(m->load, "access", "reads") && !continues)
        fail("weft's data may be of another source, or from before a restart of this one. Keep it with "
             "--source-lost, or drop it with --abort");
    if (load_is_running(m->load) && !(continues && move->follows))
        fail("another load is under way (%s); wait for it, or use --abort", load_describe(m->load));
    if (has(m->load, "state", "done") && fence_read(m->weft) == FENCE_NONE)
        warn("weft has been migrated or restored before, and may have newer writes than the source");
    if (has(m->source_info, "config_file", ""))
        warn("%s has no configuration file to save the fence in; stop it after the switch", m->source->name);
    /* A snapshot's load would wait for that member, with the source closed. */
    if (!move->follows) cluster_require_none_lost(&m->cluster);
    if (m->sentinels.count && !same(client_config(m->weft, "sentinel-master-name"), options.master_name))
        warn("Sentinel clients find weft only if its sentinel-master-name is '%s'", options.master_name);
    sentinels_check(&m->sentinels, m->source);
    check_permissions(m->source);
    survey(m->source, &m->cluster);
}

static void announce(const struct move *move)
{
    const struct migration *m = move->m;
    const char *replacement = format("REPLACE %s with the %ld keys of %s", cluster_describe_data(&m->cluster),
                                     client_count_keys(m->source), m->source->name);
    if (move->follows && migration_owns_load(m) && !has(m->load, "access", "all"))
        plan("Go on following %s, with a new snapshot if need be.", m->source->name);
    else if (move->follows)
        plan("%s, and follow its writes.", replacement);
    if (options.no_switch) return;
    if (m->sentinels.count)
        plan("Remove '%s' from its %d Sentinels.", options.master_name, m->sentinels.count);
    plan("Pause the source's writes, and then make it REFUSE them for good.");
    if (!move->follows)
        plan("%s. This topology cannot follow, so NO WRITES run during the copy.", replacement);
    plan("Open weft once it has stored every write, and disconnect the source's clients.");
}

void migrate_in(const struct migration *m)
{
    struct move move = {.m = m, .follows = number_at(m->load, "can_follow"), .id = number_at(m->load, "id")};
    json_object_set(run_result(), "switched", json_false());
    put_text(run_result(), "arguments", migration_arguments(m));
    if (was_opening(&move)) {
        plan("Complete the switch of an earlier run.");
        confirm(false);
        move.phase = PHASE_OPENING;
        complete(&move);
        return;
    }
    check(&move);
    announce(&move);
    confirm(true);
    run_on_failure(give_back, &move);
    if (move.follows) follow(&move);
    if (options.no_switch) {
        run_on_failure(NULL, NULL);
        survey_loaded_indexes(m->source, m->weft);
        say("To switch, run this command again without --no-switch.");
        return;
    }
    if (move.follows)
        switch_following(&move);
    else
        switch_by_snapshot(&move);
    complete(&move);
}
