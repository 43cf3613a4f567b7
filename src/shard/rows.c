/* Rows of scatters; see rows.h. */
#include "shard/rows.h"

#include <stdlib.h>

struct head {
    uint64_t order;
    size_t len;
};

size_t row_begin(struct reply *out, uint64_t order)
{
    size_t mark = reply_len(out);
    struct head head = {.order = order};
    reply_raw(out, &head, sizeof head);
    return mark;
}

void row_end(struct reply *out, size_t mark)
{
    if (out->failed) return;
    struct head head;
    memcpy(&head, out->begin + mark, sizeof head);
    head.len = reply_len(out) - mark - sizeof head;
    memcpy(out->begin + mark, &head, sizeof head);
}

const struct scatter_part *rows_ask(struct command_context *ctx, scatter_run *run, const void *question,
                                    size_t size, uint16_t *count)
{
    const struct scatter_part *parts = scatter_parts(ctx, count);
    if (!parts) scatter_ask_copy(ctx, run, question, size);
    return parts;
}

static int by_order(const void *a, const void *b)
{
    const struct row *x = a, *y = b;
    return x->order < y->order ? -1 : x->order > y->order;
}

/* Walks all rows; counts them when `out` is NULL. */
static size_t walk(const struct scatter_part *parts, uint16_t count, struct row *out)
{
    size_t rows = 0;
    for (uint16_t i = 0; i < count; i++) {
        for (const char *at = parts[i].bytes.begin; at < parts[i].bytes.at; rows++) {
            struct head head;
            memcpy(&head, at, sizeof head);
            at += sizeof head;
            if (out) out[rows] = (struct row){head.order, {at, head.len}};
            at += head.len;
        }
    }
    return rows;
}

/* NULL: no memory. */
static struct row *sort(const struct scatter_part *parts, uint16_t count, size_t *rows)
{
    bool failed = false;
    for (uint16_t i = 0; i < count; i++) failed |= parts[i].bytes.failed;
    *rows = failed ? 0 : walk(parts, count, NULL);
    struct row *views = failed ? NULL : malloc((*rows + 1) * sizeof *views);
    if (!views) return NULL;
    walk(parts, count, views);
    qsort(views, *rows, sizeof *views, by_order);
    return views;
}

struct row *rows_collect(struct command_context *ctx, const struct scatter_part *parts, uint16_t count,
                         size_t *rows)
{
    struct row *sorted = sort(parts, count, rows);
    if (!sorted) command_out_of_memory(ctx);
    return sorted;
}

bool rows_write_last(struct reply *out, const struct scatter_part *parts, uint16_t count, uint64_t max)
{
    size_t rows;
    struct row *sorted = sort(parts, count, &rows);
    if (!sorted) return false;
    uint64_t shown = max < rows ? max : rows;
    reply_array(out, shown);
    for (uint64_t i = 1; i <= shown; i++)
        reply_raw(out, sorted[rows - i].body.ptr, sorted[rows - i].body.len);
    free(sorted);
    return true;
}

void rows_reply_last(struct command_context *ctx, const struct scatter_part *parts, uint16_t count,
                     uint64_t max)
{
    if (!rows_write_last(ctx->reply, parts, count, max)) command_out_of_memory(ctx);
}
