/* The commands that read Bloom filters, with RedisBloom's replies.
 * Tests: test/blackbox/commands/bloom_test.py. */
#include <inttypes.h>

#include "bloom/formats.h"
#include "command/command.h"

#define CHUNK_BYTES (1U << 20)
/* What RedisBloom counts for its own structures in a filter's size. */
#define FILTER_OVERHEAD 32
#define LAYER_OVERHEAD  UINT64_C(64)

static bool open_filter(struct command_context *ctx, struct entry *entry)
{
    if (!command_open_read_typed(ctx, 1, ITEM_BLOOM, entry)) return false;
    if (!entry->item) reply_error(ctx->reply, "ERR not found");
    return entry->item != NULL;
}

/* As in RedisBloom, a key of another type has no items. */
void cmd_bf_exists(struct command_context *ctx)
{
    struct entry entry;
    struct bloom_hash hash;
    const bool is_filter = command_open_read(ctx, 1, &entry) && item_type(entry.item) == ITEM_BLOOM;
    for (int i = 2; i < ctx->argc; i++)
        reply_bool(ctx->reply, is_filter && bloom_has(&entry.value, ctx->argv[i], &hash));
}

void cmd_bf_mexists(struct command_context *ctx)
{
    reply_array(ctx->reply, (uint64_t)ctx->argc - 2);
    cmd_bf_exists(ctx);
}

void cmd_bf_card(struct command_context *ctx)
{
    struct entry entry;
    if (command_open_read_typed(ctx, 1, ITEM_BLOOM, &entry))
        reply_integer(ctx->reply, entry.item ? (int64_t)bloom_totals_of(&entry.value).items : 0);
}

void cmd_bf_info(struct command_context *ctx)
{
    struct entry entry;
    if (ctx->argc > 3) command_error_arity(ctx);
    if (ctx->argc > 3 || !open_filter(ctx, &entry)) return;
    const struct bloom_totals totals = bloom_totals_of(&entry.value);
    const struct bloom_shape *last = &bloom_last_layer(&entry.value)->shape;
    const uint32_t layers = bloom_layer_count(&entry.value);
    const struct {
        const char *option, *label;
        uint64_t value;
        bool is_null;
    } fields[] = {{"CAPACITY", "Capacity", totals.capacity, false},
                  {"SIZE", "Size", FILTER_OVERHEAD + layers * LAYER_OVERHEAD + totals.bytes, false},
                  {"FILTERS", "Number of filters", layers, false},
                  {"ITEMS", "Number of items inserted", totals.items, false},
                  {"EXPANSION", "Expansion rate", last->expansion, last->options & BLOOM_NONSCALING}};
    const size_t count = ctx->argc == 2 ? ARRAY_LEN(fields) : 1;
    const bool has_labels = count > 1 || ctx->reply->resp == 3;
    size_t first = 0;
    while (count == 1 && !command_arg_is(ctx, 2, fields[first].option)) {
        if (++first < ARRAY_LEN(fields)) continue;
        reply_error(ctx->reply, "Invalid information value");
        return;
    }
    (has_labels ? reply_map : reply_array)(ctx->reply, count);
    for (size_t i = first; i < first + count; i++) {
        if (has_labels) reply_status(ctx->reply, fields[i].label);
        if (fields[i].is_null)
            reply_null(ctx->reply);
        else
            reply_integer(ctx->reply, (int64_t)fields[i].value);
    }
}

void cmd_bf_debug(struct command_context *ctx)
{
    struct entry entry;
    if (!open_filter(ctx, &entry)) return;
    reply_array(ctx->reply, 1 + bloom_layer_count(&entry.value));
    reply_bulkf(ctx->reply, "size:%" PRIu64, bloom_totals_of(&entry.value).items);
    BLOOM_EACH_LAYER(layer, &entry.value) {
        const struct bloom_shape *shape = &layer->shape;
        reply_bulkf(ctx->reply,
                    "bytes:%" PRIu64 " bits:%" PRIu64 " hashes:%u hashwidth:64 capacity:%" PRIu64
                    " size:%" PRIu64 " ratio:%g",
                    shape->bytes, shape->bytes * 8, shape->hashes, shape->capacity, layer->items,
                    shape->error);
    }
}

/* Returns the next cursor. A chunk never spans two layers. */
static int64_t read_chunk(const struct value *filter, int64_t cursor, struct buffer *chunk)
{
    uint64_t offset = (uint64_t)cursor - 1;
    const struct bloom_layer *layer = bloom_layer_at(filter, &offset);
    while (layer && offset < layer->shape.bytes && buffer_len(chunk) < CHUNK_BYTES) {
        const struct slice block = bloom_layer_read(filter->slab, layer, offset);
        buffer_append(chunk, block.ptr, block.len);
        offset += block.len;
    }
    return layer ? cursor + (int64_t)buffer_len(chunk) : 0;
}

void cmd_bf_scandump(struct command_context *ctx)
{
    struct entry entry;
    struct buffer chunk = {0};
    int64_t cursor;
    if (!open_filter(ctx, &entry) ||
        !command_arg_int_error(ctx, 2, &cursor, "Second argument must be numeric"))
        return;
    const int64_t next = cursor ? read_chunk(&entry.value, cursor, &chunk) : 1;
    if (!cursor && !bloom_write_header(&entry.value, &chunk)) {
        reply_error(ctx->reply,
                    "ERR this filter has Valkey's hash, which BF.SCANDUMP cannot describe; use DUMP");
    } else if (chunk.failed) {
        command_out_of_memory(ctx);
    } else {
        reply_array(ctx->reply, 2);
        reply_integer(ctx->reply, next);
        reply_bulk(ctx->reply, chunk.begin ? chunk.begin : "", buffer_len(&chunk));
    }
    buffer_free(&chunk);
}
