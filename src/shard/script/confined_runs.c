/* Runs a confined script or function (script/confined.h) under the locks of its keys alone, so that shards
 * run them in parallel.
 *
 * Reading the script cache or the libraries needs a lock already. So each shard keeps hints: hashes of the
 * names and texts that it has found to be confined while it held all partitions. A hint only decides which
 * locks are tried first.
 *
 * A run that may use both home keys and others is not confined: only its keys say where it has to run. A
 * shard keeps its patterns for as long as a paused script holds locks.
 *
 * Tests: test/blackbox/scripting/confined_scripts_test.py, and the simulator's bank. */
#include "base/hash.h"
#include "base/mark.h"
#include "script/confined.h"
#include "shard/home_access.h"
#include "shard/script/run.h"
#include "shard/take.h"

/* One shard needs no locks. Renamed commands are beyond what the proof knows. */
static bool may_confine(const struct shard *shard)
{
    return !shard->alone && !shard->config.rename_count;
}

static bool has_one_kind_of_keys(const struct shard *shard, const struct slice *argv, int64_t key_count)
{
    if (home_has_everything(shard->ctx.home_keys)) return key_count > 0;
    for (int64_t i = 0; shard->ctx.home_keys && i < key_count; i++)
        if (!command_goes_by_slot(&shard->ctx, argv[EVAL_FIRST_KEY + i])) return false;
    return key_count > 0;
}

/* No suffix changes the slot of such a key. */
static bool has_hash_tag(struct slice key)
{
    const char *open = memchr(key.ptr, '{', key.len);
    const char *close = open ? memchr(open, '}', key.len - (size_t)(open - key.ptr)) : NULL;
    return close && close > open + 1;
}

/* A script that appends to its keys must not thereby reach another slot, or a home key. */
static bool is_confined(const struct shard *shard, enum script_reach reach, const struct slice *argv,
                        int64_t key_count)
{
    if (reach != SCRIPT_IS_CONFINED_BY_TAGS) return reach == SCRIPT_IS_CONFINED;
    const struct home_keys *patterns =
        home_has_everything(shard->ctx.home_keys) ? NULL : shard->ctx.home_keys;
    for (const struct slice *key = argv + EVAL_FIRST_KEY; key < argv + EVAL_FIRST_KEY + key_count; key++)
        if (!has_hash_tag(*key) || !home_spares_prefix(patterns, *key)) return false;
    return true;
}

/* ---- hints ---- */

static uint64_t hint_of(struct slice script)
{
    return hash_bytes(script.ptr, script.len, 0) | UINT64_C(1) << 63;
}

/* NULL if the shard does not have it. */
static uint64_t *find_hint(struct eval *eval, uint64_t hint)
{
    uint64_t *set = eval->hints[hint % EVAL_HINT_SETS];
    for (int way = 0; way < EVAL_HINT_WAYS; way++)
        if (set[way] == hint) return &set[way];
    return NULL;
}

static void add_hint(struct eval *eval, struct slice script)
{
    const uint64_t hint = hint_of(script);
    uint64_t *set = eval->hints[hint % EVAL_HINT_SETS];
    if (find_hint(eval, hint)) return;
    memmove(set + 1, set, (EVAL_HINT_WAYS - 1) * sizeof *set);
    set[0] = hint;
}

/* The proof also spares a script the wait for reservations of other keys (shard/offer_waits.c). */
static bool needs_proof(const struct shard *shard, const struct slice *argv, int key_count)
{
    return atomic_load(&shard->node->reservations) ||
           (may_confine(shard) && has_one_kind_of_keys(shard, argv, key_count));
}

void eval_note_script(const struct command_context *ctx, struct script *script, int key_count)
{
    if (!needs_proof(ctx->shard, ctx->argv, key_count)) return;
    const struct slice code = {script->text + script->code_at, script->len - script->code_at};
    if (script->reach == SCRIPT_HAS_RUN) script->reach = (uint8_t)script_find_reach(code);
    if (script->reach == SCRIPT_IS_NEW) script->reach = SCRIPT_HAS_RUN;
    if (is_confined(ctx->shard, script->reach, ctx->argv, key_count))
        add_hint(ctx->shard->eval, ctx->argv[1]);
}

void eval_note_function(const struct command_context *ctx, struct script_function *function, int key_count)
{
    if (!needs_proof(ctx->shard, ctx->argv, key_count)) return;
    if (!functions_may_run_copies(ctx->shard->node)) return;
    if (function->reach == SCRIPT_IS_NEW) functions_find_reach(ctx->shard, function);
    if (is_confined(ctx->shard, function->reach, ctx->argv, key_count))
        add_hint(ctx->shard->eval, ctx->argv[1]);
}

/* ---- locking ---- */

static struct script *find_script(struct shard *shard, bool has_text, const struct slice *argv)
{
    char name[SCRIPT_NAME_LEN];
    if (has_text) script_name(argv[1], name);
    return script_cache_find(&shard->node->scripts, has_text ? (struct slice){name, sizeof name} : argv[1]);
}

bool eval_uses_only_its_keys(struct shard *shard, const struct command *command, const struct slice *argv)
{
    if (shard->config.rename_count) return false;
    if (command->handler == cmd_fcall) {
        const struct script_function *function = functions_peek(shard->node, argv[1]);
        return function && function->reach == SCRIPT_IS_CONFINED;
    }
    const struct script *script = find_script(shard, command->handler == cmd_eval, argv);
    return script && script->reach == SCRIPT_IS_CONFINED;
}

static bool confine_script(struct shard *shard, bool has_text, const struct slice *argv, int64_t key_count)
{
    struct script *script = find_script(shard, has_text, argv);
    if (!script || !is_confined(shard, script->reach, argv, key_count)) return false;
    MARK("eval.confined");
    shard->eval->confined.script = script;
    return true;
}

static bool confine_function(struct shard *shard, const struct slice *argv, int64_t key_count)
{
    const struct script_function *function = functions_peek(shard->node, argv[1]);
    if (!function || !is_confined(shard, function->reach, argv, key_count)) return false;
    MARK("eval.confined_function");
    shard->eval->confined.function = function;
    return true;
}

/* A shard runs one script at a time, so the session waits for a partition of the one that has paused. */
static void wait_for_paused_script(struct shard *shard, struct session *session)
{
    MARK("eval.waits_for_engine");
    session->also = (struct bitmap256){0};
    take_give_up(shard, session);
    const bool waits = take_wait(shard, session, (uint16_t)bitmap_next(&shard->eval->session->held, 0));
    CHECK(waits);
}

enum eval_locks eval_lock_keys(struct shard *shard, struct session *session, const struct request *request,
                               const struct slice *argv)
{
    struct eval *eval = shard->eval;
    int64_t key_count;
    if (!eval) return EVAL_NEEDS_ALL;
    if (eval->session == session) return eval_is_confined(eval) ? EVAL_HAS_KEYS : EVAL_NEEDS_ALL;
    const bool is_at_home = home_has_everything(shard->ctx.home_keys); /* such keys are not staged */
    if (session->gathers_all || !(request->staged || is_at_home) || !may_confine(shard))
        return EVAL_NEEDS_ALL;
    uint64_t *hint = find_hint(eval, hint_of(argv[1]));
    if (!hint || !number_parse_i64(argv[2].ptr, argv[2].len, &key_count) ||
        key_count > request->argc - EVAL_FIRST_KEY || !has_one_kind_of_keys(shard, argv, key_count))
        return EVAL_NEEDS_ALL;
    if (eval->session) {
        wait_for_paused_script(shard, session);
        return EVAL_WAITS;
    }
    struct bitmap256 partitions = {0};
    if (request->staged) bitmap_add(&partitions, request->partition);
    for (int64_t i = request->staged; i < key_count; i++)
        bitmap_add(&partitions, partition_of_key(argv[EVAL_FIRST_KEY + i]));
    if (!wait_take(shard, session, &partitions)) return EVAL_WAITS;
    if (is_at_home && !atomic_load(&home_store_in(shard->node->partitions)->is_open))
        return EVAL_NEEDS_ALL; /* it is then routed again */
    if (offer_waits_delay(shard, request)) return EVAL_WAITS;
    if (request->command->handler == cmd_fcall
            ? confine_function(shard, argv, key_count)
            : confine_script(shard, request->command->handler == cmd_eval, argv, key_count))
        return EVAL_HAS_KEYS;
    *hint = 0;
    return EVAL_NEEDS_ALL;
}
