/* The commands that use the node's script cache (script/cache.h): EVAL, EVALSHA and SCRIPT. Each shard
 * compiles the scripts that it runs. Tests: test/scripts/eval*.script. */
#include "shard/script/libraries.h"
#include "shard/script/run.h"
#include "shard/take.h"

#include <stdlib.h>

/* The cache had `bytes` before. */
static void count_cache(struct shard *shard, size_t bytes)
{
    struct node *node = shard->node;
    struct script_cache *cache = &node->scripts;
    memory_change(shard, (int64_t)(cache->bytes - bytes));
    atomic_store(&node->script_bytes, cache->bytes);
    atomic_store(&node->script_count, cache->count);
    atomic_fetch_add(&node->evicted_scripts, cache->evicted);
    cache->evicted = 0;
}

/* ---- EVAL, EVALSHA, EVAL_RO, EVALSHA_RO: on the script's stack ---- */

static const char no_script[] = "NOSCRIPT No matching script. Please use EVAL.";

/* Compiles a script that is new, and keeps it. NULL: replied why not. */
static struct script *add_script(struct command_context *ctx, struct slice text,
                                 const char name[SCRIPT_NAME_LEN], bool is_loaded)
{
    struct script_cache *cache = &ctx->shard->node->scripts;
    char error[SCRIPT_ERROR_MAX];
    uint32_t flags;
    size_t code_at;
    if (!script_read_flags(text, &flags, &code_at, error)) {
        reply_error(ctx->reply, error);
        return NULL;
    }
    size_t bytes = cache->bytes;
    struct script *script = script_create(cache, text, name, flags, code_at);
    if (!script) {
        command_out_of_memory(ctx);
        return NULL;
    }
    if (script_compile(ctx->shard->eval->engine, script, ctx->reply)) {
        if (script_cache_add(cache, script, is_loaded)) {
            count_cache(ctx->shard, bytes);
            if (flags) atomic_store(&ctx->shard->node->has_flagged_scripts, true);
            return script;
        }
        command_out_of_memory(ctx);
    }
    script_discard(cache, script);
    return NULL;
}

static struct script *find_script(struct command_context *ctx, bool by_name)
{
    struct script_cache *cache = &ctx->shard->node->scripts;
    struct slice text = ctx->argv[1];
    char name[SCRIPT_NAME_LEN];
    if (!by_name) script_name(text, name);
    struct script *script = script_cache_find(cache, by_name ? text : (struct slice){name, SCRIPT_NAME_LEN});
    if (LIKELY(script != NULL)) {
        script_cache_use(cache, script, false);
        return script;
    }
    if (!by_name) return add_script(ctx, text, name, false);
    reply_error(ctx->reply, no_script);
    return NULL;
}

static void run_script(struct command_context *ctx, bool by_name)
{
    struct eval *eval = ctx->shard->eval;
    int64_t keys;
    if (by_name && ctx->argv[1].len != SCRIPT_NAME_LEN) { /* before what else may be wrong */
        reply_error(ctx->reply, no_script);
        return;
    }
    if (!command_arg_int(ctx, 2, &keys) || !eval_check_key_count(ctx, keys)) return;
    struct script *script = eval->confined.script ? eval->confined.script : find_script(ctx, by_name);
    if (script && !eval->confined.script) eval_note_script(ctx, script, (int)keys);
    if (!script || !eval_admit(ctx, script->flags, (int)keys)) return;
    eval->name = script->name;
    script_run(eval->engine, script, ctx->argv + EVAL_FIRST_KEY, (int)keys, ctx->argc - EVAL_FIRST_KEY,
               ctx->reply);
}

void cmd_eval(struct command_context *ctx)
{
    run_script(ctx, false);
}
void cmd_evalsha(struct command_context *ctx)
{
    run_script(ctx, true);
}

/* ---- scripts that run on another node ---- */

enum eval_lookup eval_copy_text(struct shard *shard, struct slice name, struct buffer *out)
{
    if (!take_everything(shard)) return EVAL_LOCKED;
    struct script *script = script_cache_find(&shard->node->scripts, name);
    if (script) {
        script_cache_use(&shard->node->scripts, script, false);
        buffer_append(out, script->text, script->len);
    }
    take_leave_everything(shard, &(struct bitmap256){0});
    return script ? EVAL_KNOWN : EVAL_UNKNOWN;
}

enum eval_lookup eval_remember(struct shard *shard, struct slice text)
{
    const struct slice argv[] = {SLICE("EVAL"), text};
    struct reply ignored;
    struct command_context ctx = {.argv = argv, .argc = 2, .reply = &ignored, .shard = shard};
    if (!take_everything(shard)) return EVAL_LOCKED;
    reply_init(&ignored, 2);
    const bool is_ready = eval_make_ready(shard);
    const bool is_known = is_ready && find_script(&ctx, false);
    if (is_ready) eval_count_engine(shard);
    reply_free(&ignored);
    take_leave_everything(shard, &(struct bitmap256){0});
    return is_known ? EVAL_KNOWN : EVAL_UNKNOWN;
}

/* ---- scripts that the members of a cluster share ---- */

static void flush_cache(struct shard *shard)
{
    struct script_cache *cache = &shard->node->scripts;
    const size_t bytes = cache->bytes;
    script_cache_flush(cache);
    count_cache(shard, bytes);
    atomic_store(&shard->node->has_flagged_scripts, false);
    atomic_fetch_add(&shard->node->script_flushes, 1);
    eval_forget(shard);
}

/* Its writer has compiled it. If there is no memory, clients get NOSCRIPT and load it again. */
static void cache_shared(struct shard *shard, struct slice text)
{
    struct script_cache *cache = &shard->node->scripts;
    char name[SCRIPT_NAME_LEN];
    char error[SCRIPT_ERROR_MAX];
    uint32_t flags;
    size_t code_at;
    script_name(text, name);
    struct script *script = script_cache_find(cache, (struct slice){name, SCRIPT_NAME_LEN});
    if (script) script_cache_use(cache, script, true);
    if (script || !script_read_flags(text, &flags, &code_at, error)) return;
    const size_t bytes = cache->bytes;
    script = script_create(cache, text, name, flags, code_at);
    if (script && !script_cache_add(cache, script, true)) script_discard(cache, script);
    count_cache(shard, bytes);
    if (flags) atomic_store(&shard->node->has_flagged_scripts, true);
}

void scripts_take_shared(struct shard *shard, uint64_t id, uint64_t floor)
{
    const struct script_sources *shared = &shard->node->shared_scripts;
    const bool is_flushed = script_sources_floor(shared) != floor;
    if (is_flushed) flush_cache(shard);
    for (const struct script_source *at = script_sources_after(shared, is_flushed ? 0 : id); at;
         at = at->newer)
        if (!at->is_tombstone) cache_shared(shard, at->code);
}

/* False, here and below: no memory. */
static bool share(struct shard *shard, const struct script *script)
{
    struct script_sources *shared = &shard->node->shared_scripts;
    const struct slice name = {script->name, SCRIPT_NAME_LEN};
    const uint64_t id = shared->last_id;
    if (!shard->node->crdt || script_sources_find(shared, name)) return true;
    struct script_source *source = script_source_create(name, (struct slice){script->text, script->len});
    if (!source || !script_sources_put(shared, &source, 1, false, shard_now_us(shard))) {
        free(source);
        return false;
    }
    libraries_changed(shard, SOURCE_SCRIPT, id);
    return true;
}

static bool share_flush(struct shard *shard)
{
    struct script_sources *shared = &shard->node->shared_scripts;
    const uint64_t id = shared->last_id;
    if (shard->node->crdt && !script_sources_delete_older(shared, shard_now_us(shard))) return false;
    libraries_changed(shard, SOURCE_SCRIPT, id);
    return true;
}

/* ---- SCRIPT: every partition is held, and with them the cache ---- */

/* SCRIPT LOAD script */
void cmd_script_load(struct command_context *ctx)
{
    struct script_cache *cache = &ctx->shard->node->scripts;
    struct slice text = ctx->argv[2];
    char name[SCRIPT_NAME_LEN];
    script_name(text, name);
    struct script *known = script_cache_find(cache, (struct slice){name, SCRIPT_NAME_LEN});
    if (known) script_cache_use(cache, known, true);
    const struct script *script = known;
    if (!script && !eval_make_ready(ctx->shard)) {
        command_out_of_memory(ctx);
        return;
    }
    if (!script) {
        script = add_script(ctx, text, name, true);
        eval_count_engine(ctx->shard);
    }
    if (script && share(ctx->shard, script))
        reply_bulk(ctx->reply, script->name, SCRIPT_NAME_LEN);
    else if (script)
        command_out_of_memory(ctx);
}

/* SCRIPT EXISTS sha1 [sha1 …] */
void cmd_script_exists(struct command_context *ctx)
{
    reply_array(ctx->reply, (uint64_t)ctx->argc - 2);
    for (int i = 2; i < ctx->argc; i++)
        reply_integer(ctx->reply, script_cache_find(&ctx->shard->node->scripts, ctx->argv[i]) != NULL);
}

/* SCRIPT SHOW sha1 */
void cmd_script_show(struct command_context *ctx)
{
    const struct script *script = script_cache_find(&ctx->shard->node->scripts, ctx->argv[2]);
    if (script)
        reply_bulk(ctx->reply, script->text, script->len);
    else
        reply_error(ctx->reply, "NOSCRIPT No matching script.");
}

/* SCRIPT FLUSH [ASYNC | SYNC]: the others' Lua states follow with their next script, or cron. */
void cmd_script_flush(struct command_context *ctx)
{
    if (ctx->argc > 3 ||
        (ctx->argc == 3 && !command_arg_is(ctx, 2, "SYNC") && !command_arg_is(ctx, 2, "ASYNC"))) {
        reply_error(ctx->reply, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    if (!share_flush(ctx->shard)) {
        command_out_of_memory(ctx);
        return;
    }
    flush_cache(ctx->shard);
    reply_ok(ctx->reply);
}
