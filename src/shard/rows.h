/* rows: how the shards' parts of a scatter become one sorted list. Each shard writes rows into its part, each
 * with an order key; the asker sorts them. Used by CLIENT LIST, SLOWLOG GET and TOP CLIENTS. Control
 * plane. */
#ifndef WEFT_SHARD_ROWS_H
#define WEFT_SHARD_ROWS_H

#include "shard/shard.h"

/* Opens a row in `out`; what is written until row_end is its body. Returns the mark for row_end. */
size_t row_begin(struct reply *out, uint64_t order);
void row_end(struct reply *out, size_t mark);

/* A pair of a map. */
static inline void row_integer(struct reply *out, const char *name, int64_t value)
{
    reply_bulk_text(out, name);
    reply_integer(out, value);
}
static inline void row_text(struct reply *out, const char *name, struct slice value)
{
    reply_bulk_text(out, name);
    reply_bulk_slice(out, value);
}

/* For a scatter handler: asks every shard with a copy of `question`, and returns NULL; or, when the handler
 * is called again, the answers. */
const struct scatter_part *rows_ask(struct command_context *ctx, scatter_run *run, const void *question,
                                    size_t size, uint16_t *count);

struct row {
    uint64_t order;
    struct slice body; /* points into the part */
};

/* All rows of all parts, by ascending order; malloc'ed. NULL: no memory, here or on some shard, and the
 * client is told. */
struct row *rows_collect(struct command_context *ctx, const struct scatter_part *parts, uint16_t count,
                         size_t *rows);
/* Replies an array of the `max` rows that come last, the last one first; each is one reply. */
void rows_reply_last(struct command_context *ctx, const struct scatter_part *parts, uint16_t count,
                     uint64_t max);
/* The same on any thread. False: no memory, and nothing is written. */
bool rows_write_last(struct reply *out, const struct scatter_part *parts, uint16_t count, uint64_t max);

#endif
