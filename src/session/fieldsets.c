/* See fieldsets.h. */
#include "session/fieldsets.h"

#include <stdlib.h>

#include "crdt/lattice/codec.h"
#include "store/partition.h"

struct fieldset {
    struct chain_node node; /* first */
    size_t name_len, layout_len;
    char bytes[]; /* the name, then the layout */
};

struct field {
    struct slice name;
    size_t index;
};

static int compare_fields(const void *a, const void *b)
{
    const struct field *x = a, *y = b;
    if (x->name.len != y->name.len) return x->name.len < y->name.len ? -1 : 1;
    return slice_compare(x->name, y->name);
}

static enum fieldsets_result write_layout(struct buffer *out, const struct slice *names, size_t count)
{
    bool has_duplicate = false;
    if (!count) return FIELDSETS_OK;
    struct field *fields = calloc(count, sizeof *fields);
    if (!fields) return FIELDSETS_NO_MEMORY;
    for (size_t i = 0; i < count; i++) fields[i] = (struct field){names[i], i};
    qsort(fields, count, sizeof *fields, compare_fields);
    for (size_t i = 0; i < count; i++) {
        has_duplicate |= i > 0 && slice_equal(fields[i - 1].name, fields[i].name);
        write_varint(out, fields[i].index);
        write_string(out, fields[i].name);
    }
    free(fields);
    if (has_duplicate) return FIELDSETS_DUPLICATE;
    return out->failed ? FIELDSETS_NO_MEMORY : FIELDSETS_OK;
}

static struct fieldset *find(const struct fieldsets *sets, uint64_t hash, struct slice name)
{
    for (struct chain_node *node = chain_find(&sets->by_name, hash); node; node = chain_find_next(node)) {
        struct fieldset *set = (struct fieldset *)node;
        if (slice_equal(name, (struct slice){set->bytes, set->name_len})) return set;
    }
    return NULL;
}

/* With its share of the buckets. */
static size_t memory_of(const struct fieldset *set)
{
    return sizeof *set + set->name_len + set->layout_len + 2 * sizeof(void *);
}

static void drop(struct fieldsets *sets, struct fieldset *set)
{
    sets->bytes -= memory_of(set);
    chain_remove(&sets->by_name, &set->node);
    free(set);
}

static enum fieldsets_result store(struct fieldsets *sets, uint64_t hash, struct slice name,
                                   struct slice layout)
{
    struct fieldset *old = find(sets, hash, name), *set = malloc(sizeof *set + name.len + layout.len);
    if (!set || !chain_reserve(&sets->by_name)) {
        free(set);
        return FIELDSETS_NO_MEMORY;
    }
    *set = (struct fieldset){.node.hash = hash, .name_len = name.len, .layout_len = layout.len};
    if (name.len) memcpy(set->bytes, name.ptr, name.len);
    if (layout.len) memcpy(set->bytes + name.len, layout.ptr, layout.len);
    chain_add(&sets->by_name, &set->node);
    sets->bytes += memory_of(set);
    if (old) drop(sets, old);
    return FIELDSETS_OK;
}

enum fieldsets_result fieldsets_put(struct fieldsets *sets, const struct store_env *env, struct slice name,
                                    const struct slice *fields, size_t count)
{
    struct buffer layout = {0};
    enum fieldsets_result result = write_layout(&layout, fields, count);
    if (result == FIELDSETS_OK) result = store(sets, key_hash(env, name), name, buffer_contents(&layout));
    buffer_free(&layout);
    return result;
}

bool fieldsets_find(const struct fieldsets *sets, const struct store_env *env, struct slice name,
                    struct slice *layout)
{
    const struct fieldset *set = find(sets, key_hash(env, name), name);
    *layout = set ? (struct slice){set->bytes + set->name_len, set->layout_len} : SLICE("");
    return set != NULL;
}

bool fieldsets_remove(struct fieldsets *sets, const struct store_env *env, struct slice name)
{
    struct fieldset *set = find(sets, key_hash(env, name), name);
    if (!set) return false;
    drop(sets, set);
    return true;
}

void fieldsets_clear(struct fieldsets *sets)
{
    for (struct chain_node *node = chain_walk(&sets->by_name, NULL), *next; node; node = next) {
        next = chain_walk(&sets->by_name, node);
        drop(sets, (struct fieldset *)node);
    }
    DCHECK(sets->bytes == 0);
}
