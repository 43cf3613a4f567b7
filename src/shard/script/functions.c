/* The node's loaded libraries, and FCALL.
 *
 * All shards share one Lua state for functions, which gives a library one set of local variables, as in
 * Redis. Using it needs all partitions. A confined function has no state, so each shard runs a copy of it
 * (script/function_copy.h) in its own engine.
 *
 * The registry is a cache of the libraries' sources, which may change without any command. It is reconciled
 * before each use, and by cron for INFO's counts. It then accepts what FUNCTION LOAD would refuse: a library
 * that does not load has no functions, and of two functions with one name script/registry.h picks one.
 *
 * Tests: test/scripts/function*.script, test/unit/script/script_registry_test.c. */
#include "shard/script/run.h"
#include "shard/take.h"

#include <stdio.h>
#include <stdlib.h>

#define LOG_LINE_MAX 600

struct functions {
    struct script_registry registry;
    uint64_t generation; /* of the engine when the registry was last reconciled */
};

/* ---- memory and counts ---- */

static void count_bytes(struct shard *shard, _Atomic uint64_t *counted, uint64_t bytes)
{
    const uint64_t before = atomic_load_explicit(counted, memory_order_relaxed);
    if (LIKELY(bytes == before)) return;
    memory_change(shard, (int64_t)(bytes - before));
    atomic_store(counted, bytes);
}

void functions_count_engine(struct shard *shard)
{
    struct node_functions *all = &shard->node->functions;
    count_bytes(shard, &all->engine_bytes,
                all->loaded ? script_engine_bytes(all->loaded->registry.engine) : 0);
}

static void unload(struct node_functions *all)
{
    if (!all->loaded) return;
    script_registry_clear(&all->loaded->registry);
    script_engine_destroy(all->loaded->registry.engine);
    free(all->loaded);
    all->loaded = NULL;
}

void functions_count(struct shard *shard)
{
    struct node_functions *all = &shard->node->functions;
    if (!script_sources_count_code(&all->sources)) unload(all);
    const struct script_registry *registry = all->loaded ? &all->loaded->registry : NULL;
    functions_count_engine(shard);
    count_bytes(shard, &all->library_bytes,
                all->sources.bytes + (registry ? script_registry_bytes(registry) : 0));
    atomic_store(&all->library_count, script_sources_count_code(&all->sources));
    atomic_store(&all->function_count, registry ? registry->functions.count : 0);
}

void functions_mark_current(struct shard *shard)
{
    struct node_functions *all = &shard->node->functions;
    if (all->loaded) all->loaded->generation = script_engine_generation(all->loaded->registry.engine);
    atomic_store(&all->version, atomic_load(&all->sources.version));
}

void functions_free(struct node *node)
{
    unload(&node->functions);
    script_sources_free(&node->functions.sources);
    script_sources_free(&node->shared_scripts);
}

/* ---- reconciling ---- */

static bool is_current(const struct node_functions *all)
{
    return atomic_load_explicit(&all->version, memory_order_relaxed) ==
           atomic_load_explicit(&all->sources.version, memory_order_relaxed);
}

static void remove_outdated(struct script_registry *registry, const struct script_sources *sources)
{
    const uint64_t generation = script_engine_generation(registry->engine);
    struct script_library *next = script_registry_walk(registry, NULL);
    while (next) {
        struct script_library *library = next;
        const struct script_source *source = script_sources_find(sources, library->name);
        next = script_registry_walk(registry, library);
        if (!source || source->id != library->id ||
            (library->functions && library->functions->generation != generation))
            script_registry_remove(registry, library);
    }
}

static void log_problems(struct shard *shard, const struct script_registry *registry,
                         const struct script_library *library, const struct reply *error)
{
    char line[LOG_LINE_MAX];
    const struct script_function *other = script_registry_clash(registry, library);
    if (!library->functions) {
        const size_t framing = strlen("-\r\n");
        const size_t len = reply_len(error) > framing ? reply_len(error) - framing : 0;
        snprintf(line, sizeof line, "Library '%.*s' does not load, so its functions cannot be called: %.*s",
                 functions_shown(library->name), library->name.ptr,
                 len < sizeof line ? (int)len : (int)sizeof line, len ? error->begin + 1 : "");
    } else if (other) {
        snprintf(
            line, sizeof line,
            "Libraries '%.*s' and '%.*s' both register the function '%.*s'. FCALL uses the library whose "
            "name sorts first; delete or replace one of them",
            functions_shown(library->name), library->name.ptr, functions_shown(other->library->name),
            other->library->name.ptr, functions_shown(other->name), other->name.ptr);
    } else {
        return;
    }
    eval_log(shard, CONFIG_LOG_WARNING, line);
}

struct script_library *functions_load_anyway(struct shard *shard, struct script_registry *registry,
                                             const struct script_source *source)
{
    struct script_function *functions = NULL;
    struct script_library *library = NULL;
    struct reply error;
    reply_init(&error, 2);
    if (script_load_functions(registry->engine, source->code, false, &functions, &error) !=
        SCRIPT_LOAD_NO_MEMORY)
        library = script_registry_add(registry, source->name, functions);
    if (library) {
        library->id = source->id;
        log_problems(shard, registry, library, &error);
    }
    reply_free(&error);
    return library;
}

static bool create(struct shard *shard)
{
    struct functions *loaded = calloc(1, sizeof *loaded);
    if (loaded) loaded->registry.engine = eval_create_engine(shard, true);
    if (!loaded || !loaded->registry.engine) {
        free(loaded);
        return false;
    }
    shard->node->functions.loaded = loaded;
    return true;
}

struct script_registry *functions_registry(struct shard *shard)
{
    struct node_functions *all = &shard->node->functions;
    if (UNLIKELY(!all->loaded) && !create(shard)) return NULL;
    struct script_registry *registry = &all->loaded->registry;
    script_engine_set_context(registry->engine, shard);
    if (LIKELY(is_current(all) && all->loaded->generation == script_engine_generation(registry->engine)))
        return registry;
    remove_outdated(registry, &all->sources);
    for (size_t i = 0; i < script_sources_count_code(&all->sources); i++) {
        const struct script_source *source = all->sources.live.entries[i];
        if (!script_registry_library(registry, source->name) &&
            !functions_load_anyway(shard, registry, source))
            return NULL;
    }
    functions_mark_current(shard);
    return registry;
}

/* For a lookup: reconciles, and counts the result. *function is NULL if there is none. False: no memory. */
static bool find(struct shard *shard, struct slice name, struct script_function **function)
{
    const struct node_functions *all = &shard->node->functions;
    const bool was_current = is_current(all);
    const struct script_registry *registry =
        script_sources_count_code(&all->sources) ? functions_registry(shard) : NULL;
    *function = registry ? script_registry_function(registry, name) : NULL;
    if (LIKELY(was_current && *function)) return true;
    if (!script_sources_count_code(&all->sources)) functions_mark_current(shard);
    functions_count(shard);
    return registry || !script_sources_count_code(&all->sources);
}

struct flags_query {
    struct shard *shard;
    struct slice name;
    uint32_t flags;
};

static void answer_query(void *argument)
{
    struct flags_query *query = argument;
    struct script_function *function;
    if (find(query->shard, query->name, &function) && function) query->flags = function->flags;
    functions_count_engine(query->shard);
}

uint32_t functions_flags(struct shard *shard, struct slice name)
{
    struct flags_query query = {.shard = shard, .name = name};
    eval_on_stack(shard, answer_query, &query);
    return query.flags;
}

void functions_refresh(struct shard *shard)
{
    if (LIKELY(is_current(&shard->node->functions)) || shard->modes & SHARD_LOADING ||
        !take_everything(shard))
        return;
    functions_flags(shard, SLICE("")); /* any lookup reconciles */
    take_leave_everything(shard, &(struct bitmap256){0});
}

/* ---- copies ---- */

void functions_find_reach(struct shard *shard, struct script_function *function)
{
    struct node_functions *all = &shard->node->functions;
    const struct script_source *source = script_sources_find(&all->sources, function->library->name);
    script_registry_find_reach(&all->loaded->registry, function, source->code, ++all->last_copy_id);
    functions_count(shard);
}

bool functions_may_run_copies(const struct node *node)
{
    const struct node_functions *all = &node->functions;
    return all->loaded && is_current(all) && script_engine_has_default_json(all->loaded->registry.engine);
}

const struct script_function *functions_peek(const struct node *node, struct slice name)
{
    return functions_may_run_copies(node) ? script_registry_function(&node->functions.loaded->registry, name)
                                          : NULL;
}

/* ---- FCALL, FCALL_RO: on the script's stack ---- */

void cmd_fcall(struct command_context *ctx)
{
    struct eval *eval = ctx->shard->eval;
    struct script_function *shared = NULL;
    int64_t keys;
    if (!eval->confined.function && !find(ctx->shard, ctx->argv[1], &shared)) {
        command_out_of_memory(ctx);
        return;
    }
    const struct script_function *function = shared ? shared : eval->confined.function;
    if (!function) {
        reply_error(ctx->reply, "ERR Function not found");
        return;
    }
    eval->name = function->text;
    eval->function_engine = shared ? ctx->shard->node->functions.loaded->registry.engine : eval->engine;
    if (!command_arg_int_error(ctx, 2, &keys, "ERR Bad number of keys provided") ||
        !eval_check_key_count(ctx, keys))
        return;
    if (shared) eval_note_function(ctx, shared, (int)keys);
    if (eval_admit(ctx, function->flags, (int)keys))
        script_call_function(eval->function_engine, function, ctx->argv + EVAL_FIRST_KEY, (int)keys,
                             ctx->argc - EVAL_FIRST_KEY, ctx->reply);
}
