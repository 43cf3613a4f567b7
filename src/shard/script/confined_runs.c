/* Runs a confined script (script/confined.h) under the locks of its keys alone, so that shards run such
 * scripts side by side.
 *
 * Reading the script cache needs a lock already. So each shard keeps hints: hashes of the names and texts
 * that it has found to be confined while it held all partitions. A hint only decides which locks are tried
 * first.
 *
 * Tests: test/blackbox/confined_scripts_test.py, and the simulator's bank. */
#include "base/hash.h"
#include "base/mark.h"
#include "script/confined.h"
#include "shard/script/run.h"

/* One shard needs no locks. Renamed commands and home keys are beyond what the proof knows. */
static bool may_confine(const struct shard *shard)
{
    return !shard->alone && !shard->config.rename_count && !shard->ctx.home_keys;
}

static uint64_t hint_of(struct slice script)
{
    return hash_bytes(script.ptr, script.len, 0) | UINT64_C(1) << 63;
}

void eval_note_reach(struct shard *shard, struct script *script, struct slice as_sent)
{
    if (!may_confine(shard) || script->reach == SCRIPT_MAY_STRAY) return;
    if (script->reach == SCRIPT_IS_NEW) {
        script->reach = SCRIPT_HAS_RUN;
        return;
    }
    const struct slice code = {script->text + script->code_at, script->len - script->code_at};
    if (script->reach == SCRIPT_HAS_RUN)
        script->reach = script_is_confined(code) ? SCRIPT_IS_CONFINED : SCRIPT_MAY_STRAY;
    const uint64_t hint = hint_of(as_sent);
    if (script->reach == SCRIPT_IS_CONFINED) shard->eval->hints[hint % EVAL_HINTS] = hint;
}

bool eval_seems_confined(const struct shard *shard, const struct request *request, const struct slice *argv,
                         struct bitmap256 *partitions)
{
    const struct eval *eval = shard->eval;
    int64_t key_count;
    if (!eval || eval->session || !request->staged || !may_confine(shard)) return false;
    if (request->command->handler != cmd_evalsha && request->command->handler != cmd_eval) return false;
    const uint64_t hint = hint_of(argv[1]);
    if (eval->hints[hint % EVAL_HINTS] != hint || !number_parse_i64(argv[2].ptr, argv[2].len, &key_count) ||
        key_count < 1 || key_count > request->argc - EVAL_FIRST_KEY)
        return false;
    bitmap_add(partitions, request->partition);
    for (int64_t i = 1; i < key_count; i++)
        bitmap_add(partitions, partition_of_key(argv[EVAL_FIRST_KEY + i]));
    return true;
}

bool eval_confine(struct shard *shard, const struct command *command, const struct slice *argv)
{
    const struct script_cache *cache = &shard->node->scripts;
    char name[SCRIPT_NAME_LEN];
    const bool has_text = command->handler == cmd_eval;
    if (has_text) script_name(argv[1], name);
    const struct script *script =
        script_cache_find(cache, has_text ? (struct slice){name, sizeof name} : argv[1]);
    if (!script || script->reach != SCRIPT_IS_CONFINED || script_cache_use_changes(cache, script)) {
        shard->eval->hints[hint_of(argv[1]) % EVAL_HINTS] = 0;
        return false;
    }
    MARK("eval.confined");
    shard->eval->confined = script;
    return true;
}
