/* FUNCTION LOAD, RESTORE, DELETE, FLUSH, LIST and DUMP. They hold all partitions.
 *
 * LOAD and RESTORE first stage their libraries in the registry, beside those that they replace. Only when all
 * have loaded do the sources change, so a failure leaves everything as it was.
 *
 * What a primary has accepted (ctx->obeys) is not judged again: such a library is stored even if it does not
 * load here, or if its names are taken. Tests: test/scripts/functions.script. */
#include "shard/script/run.h"

#include <stdlib.h>

#include "base/glob.h"
#include "session/relay.h"
#include "shard/script/libraries.h"
#include "store/rdb/rdb_file.h"

#define RDB_LIBRARY_PRE_GA 246 /* written by release candidates of Redis 7.0 */

/* ---- changes: LOAD and RESTORE ---- */

enum policy { POLICY_APPEND, POLICY_REPLACE, POLICY_FLUSH };

struct change {
    struct command_context *ctx;
    void (*run)(struct change *change);
    struct script_registry *registry;
    enum policy policy;
    struct script_source **sources; /* staged; the registry has a library with id 0 for each */
    size_t count, capacity;
};

static bool lack_memory(const struct change *change)
{
    command_out_of_memory(change->ctx);
    return false;
}

static bool succeeded(const struct change *change, enum script_load_result result)
{
    return result == SCRIPT_LOAD_NO_MEMORY ? lack_memory(change) : result == SCRIPT_LOAD_OK;
}

static bool make_room(struct change *change)
{
    if (change->count < change->capacity) return true;
    const size_t capacity = 2 * change->capacity + 1;
    struct script_source **sources =
        (struct script_source **)realloc((void *)change->sources, capacity * sizeof *sources);
    if (!sources) return false;
    change->sources = sources;
    change->capacity = capacity;
    return true;
}

/* Redis Cluster's clients send a change to each primary in turn, so it may be here already, by replication or
 * through another node. It is accepted once from each. `old` is the same change, or NULL. */
static bool is_repeated(const struct command_context *ctx, const struct script_source *old)
{
    return ctx->config->cluster_enabled && old && old->may_repeat & relay_entry_bit(ctx->session);
}

static const struct script_source *find_equal(const struct command_context *ctx,
                                              const struct script_source *source)
{
    const struct script_source *old = script_sources_find(&ctx->shard->node->functions.sources, source->name);
    return old && slice_equal(old->code, source->code) ? old : NULL;
}

/* Marks the library that this one replaces. */
static bool claim_name(const struct change *change, const struct script_source *source)
{
    const struct slice name = source->name;
    const struct command_context *ctx = change->ctx;
    struct script_library *old = script_registry_library(change->registry, name);
    if (!old) return true;
    if (old->id &&
        (change->policy != POLICY_APPEND || ctx->obeys || is_repeated(ctx, find_equal(ctx, source)))) {
        script_registry_mark_obsolete(change->registry, old);
        return true;
    }
    const char *quote = old->id && ctx->command->handler == cmd_function_restore ? "" : "'";
    reply_errorf(ctx->reply, "ERR Library %s%.*s%s already exists", quote, functions_shown(name), name.ptr,
                 quote);
    return false;
}

static bool load(const struct change *change, const struct script_source *source)
{
    struct command_context *ctx = change->ctx;
    struct script_function *functions;
    if (ctx->obeys) return functions_load_anyway(ctx->shard, change->registry, source) || lack_memory(change);
    return succeeded(change, script_load_functions(change->registry->engine, source->code, true, &functions,
                                                   ctx->reply)) &&
           (script_registry_add(change->registry, source->name, functions) || lack_memory(change));
}

/* False, here and above: an error was replied. */
static bool stage(struct change *change, struct slice code)
{
    struct buffer name = {0};
    struct script_source *source = NULL;
    const bool has_name = succeeded(change, script_read_library_name(code, &name, change->ctx->reply));
    if (has_name && make_room(change))
        source = script_source_create((struct slice){name.begin, buffer_len(&name)}, code);
    buffer_free(&name);
    if (!source) return has_name && lack_memory(change);
    if (!claim_name(change, source) || !load(change, source)) {
        free(source);
        return false;
    }
    const struct script_source *equal = find_equal(change->ctx, source);
    source->may_repeat = (equal ? equal->may_repeat : UINT64_MAX) & ~relay_entry_bit(change->ctx->session);
    change->sources[change->count++] = source;
    return true;
}

static struct script_library *staged(const struct change *change, size_t i)
{
    return script_registry_library(change->registry, change->sources[i]->name);
}

static bool commit(struct change *change)
{
    struct command_context *ctx = change->ctx;
    struct script_registry *registry = change->registry;
    for (size_t i = 0; i < change->count && !ctx->obeys; i++) {
        const struct script_library *library = staged(change, i);
        const struct script_function *other = script_registry_clash(registry, library);
        if (!other) continue;
        const struct script_function *own = library->functions;
        while (!slice_is_word(own->name, other->text)) own = own->next;
        reply_errorf(ctx->reply, "ERR Function %.*s already exists", functions_shown(own->name),
                     own->name.ptr);
        return false;
    }
    struct script_sources *sources = &ctx->shard->node->functions.sources;
    const uint64_t id = sources->last_id;
    if (!script_sources_put(sources, change->sources, change->count, change->policy == POLICY_FLUSH,
                            libraries_now_us(ctx->shard)))
        return lack_memory(change);
    libraries_changed(ctx->shard, SOURCE_LIBRARY, id);
    for (size_t i = 0; i < change->count; i++) staged(change, i)->id = change->sources[i]->id;
    change->count = 0;
    script_registry_remove_obsolete(registry);
    functions_mark_current(ctx->shard);
    return true;
}

static void run_change(void *argument)
{
    struct change *change = argument;
    change->registry = functions_registry(change->ctx->shard);
    if (!change->registry) {
        lack_memory(change);
        return;
    }
    change->run(change);
    for (size_t i = 0; i < change->count; i++) { /* it has failed */
        script_registry_remove(change->registry, staged(change, i));
        free(change->sources[i]);
    }
    free((void *)change->sources);
    script_registry_keep_obsolete(change->registry);
}

/* Calls `run` with a registry that is up to date, on a stack that is large enough to load libraries. */
static void with_registry(struct command_context *ctx, void (*run)(struct change *change), enum policy policy)
{
    struct change change = {.ctx = ctx, .run = run, .policy = policy};
    if (!eval_on_stack(ctx->shard, run_change, &change)) command_out_of_memory(ctx);
    functions_count(ctx->shard);
}

static void load_library(struct change *change)
{
    struct command_context *ctx = change->ctx;
    if (!stage(change, ctx->argv[ctx->argc - 1])) return;
    const struct script_source *source = change->sources[0];
    if (commit(change)) reply_bulk_slice(ctx->reply, source->name);
}

/* FUNCTION LOAD [REPLACE] code */
void cmd_function_load(struct command_context *ctx)
{
    for (int i = 2; i < ctx->argc - 1; i++) {
        if (command_arg_is(ctx, i, "REPLACE")) continue;
        reply_errorf(ctx->reply, "ERR Unknown option given: %.*s", functions_shown(ctx->argv[i]),
                     ctx->argv[i].ptr);
        return;
    }
    with_registry(ctx, load_library, ctx->argc > 3 ? POLICY_REPLACE : POLICY_APPEND);
}

static bool stage_item(struct change *change, struct rdb_reader *reader)
{
    const uint8_t type = *reader->at++;
    struct slice code;
    if (type != RDB_FILE_LIBRARY) {
        reply_error(change->ctx->reply, type == RDB_LIBRARY_PRE_GA
                                            ? "ERR Pre-GA function format not supported"
                                            : "ERR given type is not a function");
        return false;
    }
    const int result = rdb_read_string(reader, &reader->first, &code);
    if (result == RDB_OK) return stage(change, code);
    if (result == RDB_NO_MEMORY) return lack_memory(change);
    reply_error(change->ctx->reply, "ERR Failed loading library payload");
    return false;
}

static void restore_libraries(struct change *change)
{
    const uint8_t *payload = (const uint8_t *)change->ctx->argv[2].ptr;
    struct rdb_reader reader = {.at = payload, .end = payload + change->ctx->argv[2].len - RDB_FOOTER_SIZE};
    bool is_good = true;
    if (change->policy == POLICY_FLUSH)
        for (struct script_library *old = NULL; (old = script_registry_walk(change->registry, old));)
            script_registry_mark_obsolete(change->registry, old);
    while (is_good && rdb_bytes_left(&reader)) is_good = stage_item(change, &reader);
    rdb_reader_free(&reader);
    if (is_good && commit(change)) reply_ok(change->ctx->reply);
}

/* FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE] */
void cmd_function_restore(struct command_context *ctx)
{
    static const char *const names[] = {
        [POLICY_APPEND] = "APPEND", [POLICY_REPLACE] = "REPLACE", [POLICY_FLUSH] = "FLUSH"};
    size_t policy = POLICY_APPEND;
    while (ctx->argc > 3 && policy < ARRAY_LEN(names) && !command_arg_is(ctx, 3, names[policy])) policy++;
    if (ctx->argc > 4)
        command_error_subcommand(ctx);
    else if (policy == ARRAY_LEN(names))
        reply_error(ctx->reply,
                    "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
    else if (rdb_check_footer(ctx->argv[2].ptr, ctx->argv[2].len) != RDB_OK)
        reply_error(ctx->reply, "ERR DUMP payload version or checksum are wrong");
    else
        with_registry(ctx, restore_libraries, (enum policy)policy);
}

/* ---- DELETE and FLUSH ---- */

static void delete_library(struct change *change)
{
    struct command_context *ctx = change->ctx;
    struct script_sources *sources = &ctx->shard->node->functions.sources;
    const uint64_t id = sources->last_id;
    if (!source_names_definition(ctx->argv[2]) &&
        !script_sources_delete(sources, ctx->argv[2], libraries_now_us(ctx->shard))) {
        lack_memory(change);
        return;
    }
    struct script_source *tombstone = script_sources_find_tombstone(sources, ctx->argv[2]);
    if (sources->last_id != id) {
        tombstone->may_repeat = ~relay_entry_bit(ctx->session);
        libraries_changed(ctx->shard, SOURCE_LIBRARY, id);
        script_registry_remove(change->registry, script_registry_library(change->registry, ctx->argv[2]));
        functions_mark_current(ctx->shard);
    } else if (is_repeated(ctx, tombstone)) {
        tombstone->may_repeat &= ~relay_entry_bit(ctx->session);
    } else if (!ctx->obeys) {
        reply_error(ctx->reply, "ERR Library not found");
        return;
    }
    reply_ok(ctx->reply);
}

/* FUNCTION DELETE library */
void cmd_function_delete(struct command_context *ctx)
{
    with_registry(ctx, delete_library, POLICY_APPEND);
}

/* FUNCTION FLUSH [ASYNC | SYNC]: both free everything at once. */
void cmd_function_flush(struct command_context *ctx)
{
    if (ctx->argc > 3) {
        command_error_subcommand(ctx);
    } else if (ctx->argc == 3 && !command_arg_is(ctx, 2, "SYNC") && !command_arg_is(ctx, 2, "ASYNC")) {
        reply_error(ctx->reply, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
    } else if (!libraries_delete_code(ctx->shard)) {
        command_out_of_memory(ctx);
    } else {
        functions_count(ctx->shard);
        functions_mark_current(ctx->shard);
        reply_ok(ctx->reply);
    }
}

/* ---- LIST and DUMP ---- */

static void reply_function(struct reply *out, const struct script_function *function)
{
    reply_map(out, 3);
    reply_bulk_text(out, "name");
    reply_bulk_slice(out, function->name);
    reply_bulk_text(out, "description");
    if (function->description.ptr)
        reply_bulk_slice(out, function->description);
    else
        reply_null(out);
    reply_bulk_text(out, "flags");
    reply_set(out, (uint64_t)__builtin_popcount(function->flags & ((1U << SCRIPT_NAMED_FLAGS) - 1)));
    for (int bit = 0; bit < SCRIPT_NAMED_FLAGS; bit++)
        if (function->flags & 1U << bit) reply_status(out, script_flag_name(bit));
}

/* `code`: or NULL. */
static void reply_library(struct reply *out, const struct script_library *library, const struct slice *code)
{
    uint64_t count = 0;
    for (const struct script_function *at = library->functions; at; at = at->next) count++;
    reply_map(out, code ? 4 : 3);
    reply_bulk_text(out, "library_name");
    reply_bulk_slice(out, library->name);
    reply_bulk_text(out, "engine");
    reply_bulk_text(out, "LUA");
    reply_bulk_text(out, "functions");
    reply_array(out, count);
    for (const struct script_function *at = library->functions; at; at = at->next) reply_function(out, at);
    if (!code) return;
    reply_bulk_text(out, "library_code");
    reply_bulk_slice(out, *code);
}

static bool read_list_options(struct command_context *ctx, const struct slice **pattern, bool *with_code)
{
    for (int i = 2; i < ctx->argc; i++) {
        if (!*with_code && command_arg_is(ctx, i, "WITHCODE")) {
            *with_code = true;
        } else if (*pattern || !command_arg_is(ctx, i, "LIBRARYNAME")) {
            reply_errorf(ctx->reply, "ERR Unknown argument %.*s", functions_shown(ctx->argv[i]),
                         ctx->argv[i].ptr);
            return false;
        } else if (i + 1 == ctx->argc) {
            reply_error(ctx->reply, "ERR library name argument was not given");
            return false;
        } else {
            *pattern = &ctx->argv[++i];
        }
    }
    return true;
}

static void list_libraries(struct change *change)
{
    struct command_context *ctx = change->ctx;
    const struct script_sources *sources = &ctx->shard->node->functions.sources;
    const struct slice *pattern = NULL;
    bool with_code = false;
    uint64_t count = 0;
    if (!read_list_options(ctx, &pattern, &with_code)) return;
    const size_t mark = reply_defer(ctx->reply, script_sources_count_code(sources));
    for (size_t i = 0; i < script_sources_count_code(sources); i++) {
        const struct script_source *source = sources->live.entries[i];
        if (pattern && !glob_match(*pattern, source->name, true)) continue;
        reply_library(ctx->reply, script_registry_library(change->registry, source->name),
                      with_code ? &source->code : NULL);
        count++;
    }
    reply_close_array(ctx->reply, mark, count);
}

/* FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE] */
void cmd_function_list(struct command_context *ctx)
{
    with_registry(ctx, list_libraries, POLICY_APPEND);
}

/* FUNCTION DUMP */
void cmd_function_dump(struct command_context *ctx)
{
    struct rdb_writer payload;
    libraries_dump(&ctx->shard->node->functions.sources, &payload);
    if (payload.failed)
        command_out_of_memory(ctx);
    else
        reply_bulk(ctx->reply, payload.begin, rdb_writer_len(&payload));
    rdb_writer_free(&payload);
}
