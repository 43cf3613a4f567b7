/* The commands that change and list indexes and aliases. Each changes the stored definitions, from which the
 * catalog follows. The variants with IFNX or IFX in their names, and all that a primary sends, do not mind
 * what exists. */
#include "search/shard/internal.h"

#include <stdlib.h>

#include "search/run/exchange.h"
#include "session/relay.h"
#include "shard/script/libraries.h"
#include "store/rdb/rdb_index.h"

#define INDEXES_MAX          1024 /* each write looks at all */
#define DEFINITION_BYTES_MAX (1U << 20)

typedef bool definition_change(struct command_context *ctx, struct search_error *error);

static void run_change(struct command_context *ctx, definition_change *change)
{
    struct search_error error = {{0}};
    const uint64_t id = libraries_sources(shard_node(ctx->shard), SOURCE_LIBRARY)->last_id;
    if (!catalog_update(ctx->shard)) search_lack_memory(&error);
    const bool works = !error.text[0] && change(ctx, &error);
    libraries_changed(ctx->shard, SOURCE_LIBRARY, id);
    if (works)
        reply_ok(ctx->reply);
    else
        reply_error(ctx->reply, error.text);
}

static bool is_lenient(const struct command_context *ctx)
{
    return ctx->obeys || strstr(ctx->command->name, "._");
}

/* ---- the stored definitions ---- */

/* An index that weft cannot query is stored only if it comes from a primary. */
static bool check_definition(const struct command_context *ctx, struct slice code, struct search_error *error)
{
    if (ctx->obeys) return true;
    if (code.len > DEFINITION_BYTES_MAX)
        return search_fail(error, "ERR A definition is limited to %u bytes", DEFINITION_BYTES_MAX);
    struct definition *definition = definition_create(code);
    if (!definition) return search_lack_memory(error);
    *error = definition->problem;
    const bool is_valid =
        !error->text[0] && (definition->is_alias || queries_may_read(ctx, definition, error));
    definition_release(definition);
    return is_valid;
}

/* The definition is `head`, and then the command's arguments from `first` on. */
static bool store(struct command_context *ctx, const struct slice *head, size_t head_count, int first,
                  struct search_error *error)
{
    const size_t count = head_count + (size_t)(ctx->argc - first);
    struct slice *words = malloc(count * sizeof *words);
    struct buffer code = {0};
    if (!words) return search_lack_memory(error);
    memcpy(words, head, head_count * sizeof *words);
    memcpy(words + head_count, ctx->argv + first, (count - head_count) * sizeof *words);
    index_definition_write(&code, words, count);
    const struct slice text = {code.begin, buffer_len(&code)};
    const bool works =
        !code.failed && check_definition(ctx, text, error) && libraries_import(ctx->shard, text) == RDB_OK;
    buffer_free(&code);
    free(words);
    return works || search_lack_memory(error);
}

static bool erase(struct command_context *ctx, const struct definition *definition,
                  struct search_error *error)
{
    struct buffer name = {0};
    buffer_append(&name, definition->is_alias ? SOURCE_ALIAS_PREFIX : SOURCE_INDEX_PREFIX, SOURCE_PREFIX_LEN);
    buffer_append(&name, definition->name.ptr, definition->name.len);
    const bool works =
        !name.failed &&
        script_sources_delete(libraries_sources(shard_node(ctx->shard), SOURCE_LIBRARY),
                              (struct slice){name.begin, buffer_len(&name)}, libraries_now_us(ctx->shard));
    buffer_free(&name);
    return works || search_lack_memory(error);
}

/* NULL: see the error. */
static const struct definition *find_index(const struct command_context *ctx, struct slice name,
                                           struct search_error *error)
{
    const struct definition *index = catalog_resolve(ctx->shard, name);
    if (!index) search_fail(error, "Unknown index name");
    return index && queries_may_read(ctx, index, error) ? index : NULL;
}

/* ---- FT.CREATE and FT.ALTER ---- */

static bool create(struct command_context *ctx, struct search_error *error)
{
    if (ctx->db != 0) return search_fail(error, "Cannot create index on db != 0");
    if (ctx->argc < 3) return search_fail(error, "No schema found");
    if (!ctx->obeys && catalog_find(ctx->shard, ctx->argv[1], false))
        return is_lenient(ctx) || search_fail(error, "Index already exists");
    if (!ctx->obeys && atomic_load(&shard_node(ctx->shard)->search.indexes) >= INDEXES_MAX)
        return search_fail(error, "ERR A server is limited to %d indexes", INDEXES_MAX);
    return store(ctx, &SLICE(INDEX_CREATE), 1, 1, error);
}

/* FT.ALTER index [SKIPINITIALSCAN] SCHEMA ADD field ... */
static bool alter(struct command_context *ctx, struct search_error *error)
{
    struct search_args args = {ctx->argv + 2, ctx->argv + ctx->argc, error};
    const struct definition *index = find_index(ctx, ctx->argv[1], error);
    if (!index) return ctx->obeys;
    args_take(&args, "SKIPINITIALSCAN");
    if (!args_take(&args, "SCHEMA") || !args_take(&args, "ADD") || !args_remain(&args))
        return search_fail(error, "ALTER must be followed by SCHEMA ADD and a field");
    const bool is_renamed = args.end - args.at > 2 && search_is_word(args.at[1], "AS");
    if (is_lenient(ctx) && schema_find(&index->schema, args.at[is_renamed ? 2 : 0]) >= 0) return true;
    return store(ctx, index->words, index->word_count, (int)(args.at - ctx->argv), error);
}

/* ---- FT.DROPINDEX ---- */

/* The holders have deleted the documents. */
static bool check_holders(const struct relay_answers *answers, struct search_error *error)
{
    struct slice text;
    for (struct slice rest = {answers->lines.begin, buffer_len(&answers->lines)}; rest.len;)
        if (!exchange_take_reply(&rest, &text)) return search_fail(error, "%.*s", (int)text.len, text.ptr);
    return !answers->lines.failed || search_lack_memory(error);
}

/* FT.DROPINDEX index [DD] */
static bool drop(struct command_context *ctx, struct search_error *error)
{
    const struct relay_answers *answers = relay_answers(ctx->session);
    const struct catalog *catalog = catalog_of(ctx->shard);
    const bool deletes = command_drops_documents(ctx->command, ctx->argv, ctx->argc);
    if (ctx->argc > 3 || (ctx->argc == 3 && !deletes && !command_arg_is(ctx, 2, "_FORCEKEEPDOCS")))
        return search_fail(error, "Unknown argument `%.*s`", SEARCH_SHOWN(ctx->argv[ctx->argc - 1]));
    if (is_lenient(ctx) && !catalog_resolve(ctx->shard, ctx->argv[1])) return true;
    const struct definition *index = find_index(ctx, ctx->argv[1], error);
    if (!index || (deletes && !(answers->were_asked ? check_holders(answers, error)
                                                    : deletion_finish(ctx, index, error))))
        return false;
    if (queries_is_part(ctx)) return true;
    for (size_t i = 0; i < catalog->count && catalog->entries[i]->is_alias; i++)
        if (slice_equal(catalog->entries[i]->target, index->name) && !erase(ctx, catalog->entries[i], error))
            return false;
    return erase(ctx, index, error);
}

/* ---- aliases ---- */

/* To move or delete an alias, a user must be allowed to read the index that it names. `alias` may be NULL. */
static bool may_change_alias(const struct command_context *ctx, const struct definition *alias,
                             struct search_error *error)
{
    const struct definition *index = alias ? catalog_find(ctx->shard, alias->target, false) : NULL;
    return !index || queries_may_read(ctx, index, error);
}

static bool update_alias(struct command_context *ctx, struct search_error *error)
{
    const struct definition *index = catalog_find(ctx->shard, ctx->argv[2], false);
    if (!index && !ctx->obeys) return search_fail(error, "Unknown index name (or name is an alias itself)");
    if (!ctx->obeys && catalog_find(ctx->shard, ctx->argv[1], false))
        return search_fail(error, "Alias conflicts with an existing index name");
    if (!may_change_alias(ctx, catalog_find(ctx->shard, ctx->argv[1], true), error)) return false;
    return (!index || queries_may_read(ctx, index, error)) && store(ctx, &SLICE(INDEX_ALIAS), 1, 1, error);
}

static bool add_alias(struct command_context *ctx, struct search_error *error)
{
    if (!ctx->obeys && catalog_find(ctx->shard, ctx->argv[1], true) &&
        catalog_resolve(ctx->shard, ctx->argv[1]))
        return is_lenient(ctx) || search_fail(error, "Alias already exists");
    return update_alias(ctx, error);
}

static bool delete_alias(struct command_context *ctx, struct search_error *error)
{
    const struct definition *alias = catalog_find(ctx->shard, ctx->argv[1], true);
    if (!alias) return is_lenient(ctx) || search_fail(error, "Alias does not exist");
    return may_change_alias(ctx, alias, error) && erase(ctx, alias, error);
}

/* ---- locks ---- */

static bool only_reads(const struct command_context *ctx)
{
    return !(ctx->command->flags & COMMAND_WRITE) || (ctx->command->handler == cmd_ft_create && !ctx->obeys &&
                                                      catalog_find(ctx->shard, ctx->argv[1], false));
}

/* NULL: it has no documents to delete here, or will be refused. */
static struct definition *find_index_to_empty(const struct command_context *ctx)
{
    if (!command_drops_documents(ctx->command, ctx->argv, ctx->argc) ||
        relay_answers(ctx->session)->were_asked)
        return NULL;
    return catalog_resolve(ctx->shard, ctx->argv[1]);
}

bool definitions_prepare(struct command_context *ctx)
{
    const bool holds_all = bitmap_covers(*ctx->held, bitmap_all());
    if (holds_all ? catalog_update(ctx->shard) : catalog_is_current(ctx->shard)) {
        if (only_reads(ctx)) return true;
        struct definition *index = find_index_to_empty(ctx);
        if (index && !deletion_advance(ctx, index)) return false;
    }
    if (!holds_all) ctx->session->also = bitmap_all();
    return holds_all;
}

/* ---- the handlers ---- */

void cmd_ft_create(struct command_context *ctx)
{
    run_change(ctx, create);
}

void cmd_ft_alter(struct command_context *ctx)
{
    run_change(ctx, alter);
}

void cmd_ft_dropindex(struct command_context *ctx)
{
    run_change(ctx, drop);
}

void cmd_ft_aliasadd(struct command_context *ctx)
{
    run_change(ctx, add_alias);
}

void cmd_ft_aliasupdate(struct command_context *ctx)
{
    run_change(ctx, update_alias);
}

void cmd_ft_aliasdel(struct command_context *ctx)
{
    run_change(ctx, delete_alias);
}

void cmd_ft_list(struct command_context *ctx)
{
    if (!catalog_update(ctx->shard)) {
        command_out_of_memory(ctx);
        return;
    }
    const struct catalog *catalog = catalog_of(ctx->shard);
    reply_set(ctx->reply, (uint64_t)atomic_load(&shard_node(ctx->shard)->search.indexes));
    for (size_t i = 0; catalog && i < catalog->count; i++)
        if (!catalog->entries[i]->is_alias) reply_bulk_slice(ctx->reply, catalog->entries[i]->name);
}
