/* FT.CURSOR: an aggregation whose rows are all computed, and are read a few at a time. Any connection to the
 * node may read it. */
#include "search/shard/internal.h"

#include "search/run/replies.h"

static void close_cursor(struct shard *shard, struct cursor *cursor)
{
    struct catalog *catalog = catalog_of(shard);
    queries_count_memory(shard, &cursor->counted_bytes, 0);
    run_destroy(cursor->run);
    *cursor = catalog->cursors[--catalog->cursor_count];
}

static void read_rows(struct command_context *ctx, struct cursor *cursor)
{
    const struct search_request *request = &cursor->run->request;
    const size_t left = pipeline_row_count(request->pipeline) - cursor->next_row;
    const size_t count = (size_t)request->cursor_rows < left ? (size_t)request->cursor_rows : left;
    reply_array(ctx->reply, 2);
    reply_aggregate(cursor->run, cursor->next_row, count, ctx->reply);
    reply_integer(ctx->reply, count < left ? (int64_t)cursor->id : 0);
    cursor->next_row += count;
    cursor->ends_us = shard_monotonic_us(ctx->shard) + 1000 * request->cursor_idle_ms;
    if (count == left) close_cursor(ctx->shard, cursor);
}

/* Those that clients have abandoned must not evict the cache. False: it has replied. */
static bool has_room(struct command_context *ctx, const struct run *run)
{
    const struct catalog *catalog = catalog_of(ctx->shard);
    const bool stays_open = pipeline_row_count(run->request.pipeline) > (size_t)run->request.cursor_rows;
    size_t bytes = run->arena.bytes;
    for (size_t i = 0; i < catalog->cursor_count; i++) bytes += (size_t)catalog->cursors[i].counted_bytes;
    if (catalog->cursor_count == CURSORS_MAX)
        reply_errorf(ctx->reply,
                     "ERR Too many cursors are open: the limit is %d. End them with FT.CURSOR DEL",
                     CURSORS_MAX);
    else if (stays_open && run->arena.limit && bytes > 2 * run->arena.limit)
        reply_errorf(ctx->reply,
                     "OOM The open cursors would need more than the %zu bytes that 'maxmemory' allows them. "
                     "End some with FT.CURSOR DEL",
                     2 * run->arena.limit);
    else
        return true;
    return false;
}

void cursors_open(struct command_context *ctx, struct run *run, int64_t counted_bytes)
{
    struct catalog *catalog = catalog_of(ctx->shard);
    /* Random, so that one of another node or start is not mistaken for it. JavaScript has 53 bits. */
    const uint64_t id = 1 + prng_below(shard_prng(ctx->shard), (UINT64_C(1) << 52));
    struct cursor cursor = {.id = id, .run = run, .counted_bytes = counted_bytes};
    if (!has_room(ctx, run)) {
        queries_count_memory(ctx->shard, &cursor.counted_bytes, 0);
        run_destroy(run);
        return;
    }
    queries_count_memory(ctx->shard, &cursor.counted_bytes, run->arena.bytes);
    catalog->cursors[catalog->cursor_count] = cursor;
    read_rows(ctx, &catalog->cursors[catalog->cursor_count++]);
}

void cursors_expire(struct shard *shard)
{
    struct catalog *catalog = catalog_of(shard);
    for (size_t i = catalog->cursor_count; i-- > 0;)
        if (catalog->cursors[i].ends_us < shard_monotonic_us(shard) ||
            catalog->cursors[i].run->index->is_dropped)
            close_cursor(shard, &catalog->cursors[i]);
}

static struct cursor *find_cursor(const struct shard *shard, uint64_t id)
{
    struct catalog *catalog = catalog_of(shard);
    for (size_t i = 0; catalog && i < catalog->cursor_count; i++)
        if (catalog->cursors[i].id == id) return &catalog->cursors[i];
    return NULL;
}

static bool use_cursor(struct command_context *ctx, struct search_args *args)
{
    static const char *const actions[] = {"READ", "DEL", NULL};
    const int action = args_take_any(args, actions);
    int64_t id;
    if (action < 0) return args_reject(args);
    args->at++; /* the index, which the cursor knows */
    if (!args_integer(args, "the cursor", 0, INT64_MAX, &id)) return false;
    struct cursor *cursor = find_cursor(ctx->shard, (uint64_t)id);
    if (!cursor)
        return action ? search_fail(args->error, "Cursor does not exist")
                      : search_fail(args->error, "Cursor not found, id: %lld", (long long)id);
    int64_t rows = cursor->run->request.cursor_rows;
    if (!queries_may_read(ctx, cursor->run->index, args->error) ||
        (args_take(args, "COUNT") && !args_integer(args, "COUNT", 1, INT32_MAX, &rows)) ||
        (args_remain(args) && !args_reject(args)))
        return false;
    cursor->run->request.cursor_rows = rows;
    if (action) {
        close_cursor(ctx->shard, cursor);
        reply_ok(ctx->reply);
    } else {
        read_rows(ctx, cursor);
    }
    return true;
}

/* FT.CURSOR READ | DEL index cursor [COUNT rows] */
void cmd_ft_cursor(struct command_context *ctx)
{
    struct search_error error = {{0}};
    if (!use_cursor(ctx, &(struct search_args){ctx->argv + 1, ctx->argv + ctx->argc, &error}))
        reply_error(ctx->reply, error.text);
}
