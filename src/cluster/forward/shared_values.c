/* See shared_values.h. */
#include "cluster/forward/shared_values.h"

#include <stdlib.h>

#include "base/number.h"
#include "shard/execute.h"
#include "shard/node.h"

#define RECENT     32                /* strings that later replies can share */
#define SLAB_BYTES ((size_t)4 << 30) /* of address space */

struct shared_value {
    slab_handle handle; /* 0: there is none */
    size_t len;
};

struct shared_values {
    struct slab slab;
    uint64_t counted_bytes;
    unsigned next;
    struct shared_value recent[RECENT];
};

/* NULL: no memory. */
static struct shared_values *values_of(struct shard *shard)
{
    struct node *node = shard_node(shard);
    struct shared_values **own = &node->shared_values[shard_index(shard)];
    if (*own) return *own;
    struct shared_values *values = calloc(1, sizeof *values);
    if (values && slab_init(&values->slab, node->memory, SLAB_BYTES) == 0) return *own = values;
    free(values);
    return NULL;
}

/* Replies that refer to it keep it. */
static void forget(struct shared_values *values, struct shared_value *value)
{
    if (value->handle) slab_free(&values->slab, value->handle, value->len);
    *value = (struct shared_value){0};
}

static void count(struct shard *shard, struct shared_values *values)
{
    memory_add_buffers(shard, (int64_t)(values->slab.used_bytes - values->counted_bytes));
    values->counted_bytes = values->slab.used_bytes;
}

static void drop_unused(struct shared_values *values)
{
    for (struct shared_value *value = values->recent; value < values->recent + RECENT; value++)
        if (value->handle && !slab_is_pinned(&values->slab, value->handle, value->len)) forget(values, value);
    slab_collect(&values->slab);
}

/* The shared copy of `text`. NULL: no memory. */
static const char *share(struct shard *shard, struct shared_values *values, struct slice text)
{
    for (const struct shared_value *value = values->recent; value < values->recent + RECENT; value++)
        if (value->len == text.len && !memcmp(slab_ptr(&values->slab, value->handle), text.ptr, text.len))
            return slab_ptr(&values->slab, value->handle);
    drop_unused(values);
    struct shared_value *value = &values->recent[values->next++ % RECENT];
    forget(values, value);
    const slab_handle handle = slab_alloc(&values->slab, text.len);
    count(shard, values);
    if (!handle) return NULL;
    *value = (struct shared_value){handle, text.len};
    return memcpy(slab_ptr(&values->slab, handle), text.ptr, text.len);
}

/* The text of the string whose first line is `line`, or an empty slice if that line begins something else. */
static struct slice text_after(struct slice line, const char *end)
{
    const char *text = line.ptr + line.len;
    uint64_t len;
    const bool is_string = line.len > 3 && (*line.ptr == '$' || *line.ptr == '=' || *line.ptr == '!') &&
                           number_parse_u64(line.ptr + 1, line.len - 3, &len);
    return is_string && end - text >= 2 && len <= (uint64_t)(end - text - 2) ? (struct slice){text, len}
                                                                             : SLICE("");
}

void shared_values_append(struct shard *shard, struct reply *out, struct slice values)
{
    const char *end = values.ptr + values.len;
    const char *appended = values.ptr;
    for (const char *at = values.ptr; (size_t)(end - at) > SLAB_RUN_ABOVE;) {
        const char *newline = memchr(at, '\n', (size_t)(end - at));
        if (!newline) break;
        const struct slice line = {at, (size_t)(newline + 1 - at)};
        const struct slice text = text_after(line, end);
        at = text.len ? text.ptr + text.len + 2 : newline + 1;
        struct shared_values *own = text.len > SLAB_RUN_ABOVE && *line.ptr == '$' ? values_of(shard) : NULL;
        const char *copy = own ? share(shard, own, text) : NULL;
        if (!copy) continue;
        reply_raw(out, appended, (size_t)(line.ptr - appended));
        reply_bulk_pinned(out, (struct slice){copy, text.len}, &own->slab, copy);
        appended = at;
    }
    reply_raw(out, appended, (size_t)(end - appended));
}

void shared_values_sweep(struct shard *shard, unsigned index)
{
    struct shared_values *values = shard_node(shard)->shared_values[index];
    if (!values) return;
    drop_unused(values);
    slab_decay(&values->slab);
    count(shard, values);
}

void shared_values_free(struct node *node)
{
    for (unsigned i = 0; i < SHARDS_MAX; i++) {
        if (node->shared_values[i]) slab_destroy(&node->shared_values[i]->slab);
        free(node->shared_values[i]);
    }
}
