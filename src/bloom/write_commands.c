/* The commands that create and change Bloom filters, with RedisBloom's replies. Each checks and reserves its
 * memory first, so one that lacks it changes nothing. Tests: test/blackbox/commands/bloom_test.py. */
#include "bloom/chains.h"
#include "bloom/formats.h"
#include "command/command.h"
#include "command/key/footprint.h"
#include "command/room.h"
#include "store/mutate/build.h"

#define ERROR_RATE_MAX   0.25
#define CAPACITY_MAX     (INT64_C(1) << 30)
#define EXPANSION_MAX    32768
#define FILTER_BYTES_MAX (UINT64_C(1) << 32)

/* ---- memory ---- */

/* What a command needs at most. */
struct growth {
    uint64_t allocated; /* now */
    uint64_t added;     /* once its new layers have all their blocks */
};

static void count_blocks(struct growth *growth, const struct bloom_shape *shape, uint64_t absent,
                         uint64_t items)
{
    const uint64_t blocks = items * shape->hashes < absent ? items * shape->hashes : absent;
    growth->allocated +=
        blocks * slab_rounded(shape->bytes < LIMIT(bloom_block) ? shape->bytes : LIMIT(bloom_block));
}

static bool may_scale(struct bloom_shape *shape, uint32_t layers, uint64_t bytes)
{
    return layers < BLOOM_SCALED_LAYERS_MAX && bloom_shape_grow(shape) &&
           bytes + shape->bytes <= FILTER_BYTES_MAX;
}

static uint64_t bytes_of(const struct entry *entry)
{
    return entry->item ? bloom_totals_of(&entry->value).bytes : 0;
}

static bool find_next_layer(const struct command_context *ctx, const struct entry *entry,
                            struct bloom_layer *next, uint32_t *index)
{
    return bloom_next_layer(entry, ctx->obeys, next, index) &&
           bytes_of(entry) + next->shape.bytes <= FILTER_BYTES_MAX;
}

/* For so many new items. `shape` is the first of an absent key. */
static struct growth growth_for(const struct command_context *ctx, const struct entry *entry,
                                struct bloom_shape shape, uint64_t items)
{
    struct growth growth = {0};
    uint32_t layers = entry->item ? bloom_layer_count(&entry->value) : 0;
    if (entry->item) {
        const struct bloom_layer *open = bloom_open_layer(entry, ctx->obeys);
        const uint64_t room = open ? bloom_room_in(entry, ctx->obeys, open) : 0;
        struct bloom_layer next;
        if (open) count_blocks(&growth, &open->shape, open->absent_blocks, items);
        if (items <= room || !find_next_layer(ctx, entry, &next, &(uint32_t){0})) return growth;
        shape = next.shape;
        items -= room;
    }
    do {
        const uint64_t blocks = shape.bytes / LIMIT(bloom_block) + 1;
        count_blocks(&growth, &shape, blocks, items);
        growth.allocated += (blocks + 4) * sizeof(slab_handle);
        growth.added += shape.bytes;
        items -= items < shape.capacity ? items : shape.capacity;
        layers++;
    } while (items && may_scale(&shape, layers, bytes_of(entry) + growth.added));
    growth.allocated += 5 * sizeof(struct bloom_layer) * layers; /* all sizes that their array goes through */
    return growth;
}

/* A layer's pages are touched only later, so it must not use the headroom above maxmemory. */
static bool may_grow(const struct command_context *ctx, uint64_t bytes, uint64_t value_bytes)
{
    const int64_t free_bytes =
        bytes > ROOM_UNCHECKED_BYTES && ctx->free_bytes ? ctx->free_bytes(ctx) : INT64_MAX;
    if (free_bytes == INT64_MAX || ctx->config->maxmemory_policy == CONFIG_POLICY_NOEVICTION)
        return (int64_t)bytes <= free_bytes;
    return value_bytes <= ctx->config->maxmemory_bytes;
}

static bool fits_maxmemory(struct command_context *ctx, const struct entry *entry, struct growth growth)
{
    const uint64_t needed = growth.added > growth.allocated ? growth.added : growth.allocated;
    if (may_grow(ctx, needed, bytes_of(entry) + growth.added)) return true;
    reply_errorf(ctx->reply, "OOM the Bloom filter needs %llu more bytes, which 'maxmemory' does not allow",
                 (unsigned long long)needed);
    return false;
}

/* False: it has replied. Otherwise mutate_release() must follow. */
static bool reserve(struct command_context *ctx, struct entry *entry, struct growth growth)
{
    if (!fits_maxmemory(ctx, entry, growth)) return false;
    if (mutate_reserve_elements(entry, 1, growth.allocated) == VALUE_OK) return true;
    command_out_of_memory(ctx);
    return false;
}

/* ---- adding ---- */

static bool refuse(struct command_context *ctx, const char *error)
{
    reply_error(ctx->reply, error);
    return false;
}

static struct bloom_shape default_shape(const struct config *config)
{
    return (struct bloom_shape){.capacity = (uint64_t)config->bf_initial_size,
                                .error = config->bf_error_rate,
                                .tightening = 0.5,
                                .expansion = (uint32_t)config->bf_expansion_factor,
                                .options = BLOOM_MURMUR | BLOOM_UNROUNDED};
}

/* From the options of a command. False: it is too large. */
static bool compute_first_shape(struct bloom_shape *shape)
{
    if (!shape->expansion) shape->options |= BLOOM_NONSCALING;
    if (shape->options & BLOOM_MURMUR) {
        if (shape->error > ERROR_RATE_MAX) shape->error = ERROR_RATE_MAX;
        if (!(shape->options & BLOOM_NONSCALING))
            shape->error /= 2; /* all later layers share the other half */
    }
    return bloom_shape_compute(shape);
}

/* Reserves memory for so many items, and creates the filter if it is absent. False: it has replied. */
static bool prepare(struct command_context *ctx, struct entry *entry, struct bloom_shape shape,
                    uint64_t items)
{
    if (entry->item) return reserve(ctx, entry, growth_for(ctx, entry, shape, items));
    if (!compute_first_shape(&shape))
        return refuse(ctx, "ERR could not create filter: a layer may have at most 2 GiB");
    if (!reserve(ctx, entry, growth_for(ctx, entry, shape, items))) return false;
    CHECK(bloom_mutate_insert(bloom_target_of(entry), (struct bloom_record){.kind = BLOOM_MERGED}, &shape));
    entry_notify(entry, CONFIG_EVENT_GENERIC, "bloom.reserve");
    return true;
}

/* Returns the new layer. NULL: it has replied. */
static struct bloom_layer *scale(struct command_context *ctx, struct entry *entry)
{
    struct bloom_record head = {0};
    struct bloom_layer next;
    if (!find_next_layer(ctx, entry, &next, &head.layer)) {
        refuse(ctx, bloom_last_layer(&entry->value)->shape.options & BLOOM_NONSCALING
                        ? "ERR non scaling filter is full"
                        : "ERR problem inserting into filter: it has reached its maximum size");
        return NULL;
    }
    if (!ctx->env->reserved && !prepare(ctx, entry, next.shape, 1)) return NULL;
    head.kind = head.layer == bloom_layer_count(&entry->value) ? BLOOM_PLAIN : BLOOM_MERGED;
    CHECK(bloom_mutate_insert_named(bloom_target_of(entry), head, &next));
    return bloom_layers(&entry->value) + head.layer;
}

/* The open layer hashes like the last one. False: it has replied. */
static bool add_to(struct command_context *ctx, struct entry *entry, const struct bloom_layer *layer,
                   struct slice item, struct bloom_hash hash)
{
    const bool is_last = layer == bloom_last_layer(&entry->value);
    const struct bloom_record head = {{layer->items + 1},
                                      (uint32_t)(layer - bloom_layers(&entry->value)),
                                      is_last ? BLOOM_PLAIN : BLOOM_MERGED};
    if (bloom_mutate_add(bloom_target_of(entry), head, item, hash)) return true;
    command_out_of_memory(ctx);
    return false;
}

/* Replies. False: with an error. */
static bool add_item(struct command_context *ctx, struct entry *entry, struct slice item, bool *has_added)
{
    struct bloom_hash hash;
    const bool is_new = !bloom_has(&entry->value, item, &hash);
    const struct bloom_layer *layer = is_new ? bloom_open_layer(entry, ctx->obeys) : NULL;
    const bool is_full = is_new && (!layer || bloom_layer_is_full(layer));
    /* RedisBloom also passes on the commands that it has refused for a full filter. */
    if (is_full && ctx->obeys && layer && layer->shape.options & BLOOM_NONSCALING) {
        reply_bool(ctx->reply, false);
        return true;
    }
    if (is_full) layer = scale(ctx, entry);
    if (is_new && (!layer || !add_to(ctx, entry, layer, item, hash))) return false;
    *has_added |= is_new;
    reply_bool(ctx->reply, is_new);
    return true;
}

/* The reply ends with the first error. */
static void add_items(struct command_context *ctx, struct entry *entry, struct bloom_shape shape, int first)
{
    bool has_added = false;
    int next = first;
    if (!prepare(ctx, entry, shape, (uint64_t)(ctx->argc - first))) return;
    const size_t mark = reply_defer(ctx->reply, (uint64_t)(ctx->argc - first));
    for (bool works = true; works && next < ctx->argc; next++)
        works = add_item(ctx, entry, ctx->argv[next], &has_added);
    reply_close_array(ctx->reply, mark, (uint64_t)(next - first));
    mutate_release(ctx->env);
    if (has_added) entry_notify(entry, CONFIG_EVENT_GENERIC, "bloom.add");
}

void cmd_bf_add(struct command_context *ctx)
{
    struct entry entry;
    bool has_added = false;
    if (!command_open_typed(ctx, 1, ITEM_BLOOM, &entry)) return;
    if (!entry.item && !prepare(ctx, &entry, default_shape(ctx->config), 1)) return;
    add_item(ctx, &entry, ctx->argv[2], &has_added);
    if (ctx->env->reserved) mutate_release(ctx->env);
    if (has_added) entry_notify(&entry, CONFIG_EVENT_GENERIC, "bloom.add");
}

void cmd_bf_madd(struct command_context *ctx)
{
    struct entry entry;
    if (command_open_typed(ctx, 1, ITEM_BLOOM, &entry)) add_items(ctx, &entry, default_shape(ctx->config), 2);
}

/* ---- BF.RESERVE and BF.INSERT ---- */

static bool parse_reserve(struct command_context *ctx, struct bloom_shape *shape)
{
    int64_t number;
    bool expands = false;
    if (!command_arg_double(ctx, 2, &shape->error, "ERR bad error rate")) return false;
    if (shape->error <= 0 || shape->error >= 1)
        return refuse(ctx, "ERR error rate must be in the range (0.000000, 1.000000)");
    if (!command_arg_int_error(ctx, 3, &number, "ERR bad capacity")) return false;
    if (number < 1 || number > CAPACITY_MAX)
        return refuse(ctx, "ERR capacity must be in the range [1, 1073741824]");
    shape->capacity = (uint64_t)number;
    for (int i = 4; i < ctx->argc; i++) {
        if (command_arg_is(ctx, i, "NONSCALING")) {
            shape->options |= BLOOM_NONSCALING;
        } else if (command_arg_is(ctx, i, "EXPANSION")) {
            if (++i == ctx->argc) return refuse(ctx, "ERR no expansion");
            if (!command_arg_int_error(ctx, i, &number, "ERR bad expansion")) return false;
            if (number < 0 || number > EXPANSION_MAX)
                return refuse(ctx, "ERR expansion must be in the range [0, 32768]");
            shape->expansion = (uint32_t)number;
            expands = number > 0;
        } else if (!ctx->obeys) { /* RedisBloom ignores unknown words, and passes them to its replicas */
            return refuse(ctx, "ERR syntax error");
        }
    }
    return !expands || !(shape->options & BLOOM_NONSCALING) ||
           refuse(ctx, "Nonscaling filters cannot expand");
}

void cmd_bf_reserve(struct command_context *ctx)
{
    struct bloom_shape shape = default_shape(ctx->config);
    struct entry entry;
    if (!parse_reserve(ctx, &shape) || !command_open_typed(ctx, 1, ITEM_BLOOM, &entry)) return;
    if (entry.item) {
        refuse(ctx, "ERR item exists");
    } else if (prepare(ctx, &entry, shape, 0)) {
        mutate_release(ctx->env);
        reply_ok(ctx->reply);
    }
}

static bool parse_fraction(struct command_context *ctx, int index, double *value, const char *error)
{
    return command_arg_double(ctx, index, value, error) && ((*value > 0 && *value < 1) || refuse(ctx, error));
}

/* A Valkey primary replicates each creation with TIGHTENING and SEED, and has wider ranges. */
static bool parse_insert_option(struct command_context *ctx, int at, struct bloom_shape *shape)
{
    int64_t number;
    if (command_arg_is(ctx, at, "ERROR")) return parse_fraction(ctx, at + 1, &shape->error, "Bad error rate");
    if (command_arg_is(ctx, at, "TIGHTENING"))
        return parse_fraction(ctx, at + 1, &shape->tightening, "ERR bad tightening ratio");
    if (command_arg_is(ctx, at, "CAPACITY")) {
        if (!command_arg_range(ctx, at + 1, 1, ctx->obeys ? INT64_MAX : CAPACITY_MAX, &number,
                               "Bad capacity"))
            return false;
        shape->capacity = (uint64_t)number;
    } else if (command_arg_is(ctx, at, "EXPANSION")) {
        if (!command_arg_range(ctx, at + 1, 0, ctx->obeys ? UINT32_MAX : EXPANSION_MAX, &number,
                               "Bad expansion"))
            return false;
        shape->expansion = (uint32_t)number;
    } else if (command_arg_is(ctx, at, "SEED")) {
        if (ctx->argv[at + 1].len != sizeof shape->seed)
            return refuse(ctx, "ERR the seed must have 32 bytes");
        memcpy(shape->seed, ctx->argv[at + 1].ptr, sizeof shape->seed);
        shape->options = (shape->options & BLOOM_NONSCALING) | BLOOM_SIPHASH;
    } else {
        return refuse(ctx, "Unknown argument received");
    }
    return true;
}

struct insertion {
    struct bloom_shape shape;
    bool may_create;
    int first; /* item */
};

/* False: it has replied. */
static bool parse_insert(struct command_context *ctx, struct insertion *insertion)
{
    struct bloom_shape *shape = &insertion->shape;
    int at = 2;
    *insertion = (struct insertion){default_shape(ctx->config), .may_create = true};
    for (; at < ctx->argc && !command_arg_is(ctx, at, "ITEMS"); at++) {
        if (command_arg_is(ctx, at, "NOCREATE"))
            insertion->may_create = false;
        else if (command_arg_is(ctx, at, "NONSCALING"))
            shape->options |= BLOOM_NONSCALING;
        else if (at + 1 == ctx->argc)
            break;
        else if (!parse_insert_option(ctx, at++, shape))
            return false;
    }
    const bool has_seed = shape->options & BLOOM_SIPHASH;
    if (at + 1 == ctx->argc || (at == ctx->argc && !has_seed)) {
        command_error_arity(ctx);
        return false;
    }
    insertion->first = at + (at < ctx->argc);
    return has_seed || shape->tightening == 0.5 || ctx->obeys || refuse(ctx, "ERR TIGHTENING needs SEED");
}

void cmd_bf_insert(struct command_context *ctx)
{
    struct insertion insertion;
    struct entry entry;
    if (!parse_insert(ctx, &insertion) || !command_open_typed(ctx, 1, ITEM_BLOOM, &entry)) return;
    if (entry.item || insertion.may_create)
        add_items(ctx, &entry, insertion.shape, insertion.first);
    else
        refuse(ctx, "ERR not found");
}

uint64_t bloom_footprint_bytes(const struct command_context *ctx)
{
    struct insertion insertion = {default_shape(ctx->config), .may_create = true, .first = 2};
    struct command_context mute = *ctx;
    struct reply errors;
    struct entry entry;
    reply_init(&errors, 2);
    mute.reply = &errors;
    const bool is_valid = ctx->command->handler != cmd_bf_insert || parse_insert(&mute, &insertion);
    reply_free(&errors);
    if (!footprint_peek(ctx, ctx->argv[1], ctx->db, &entry)) entry.item = NULL;
    if (!is_valid || (entry.item ? item_type(entry.item) != ITEM_BLOOM
                                 : !insertion.may_create || !compute_first_shape(&insertion.shape)))
        return 0;
    const struct growth growth =
        growth_for(ctx, &entry, insertion.shape, (uint64_t)(ctx->argc - insertion.first));
    return may_grow(ctx, growth.added, bytes_of(&entry) + growth.added) ? growth.allocated : 0;
}

/* ---- BF.LOADCHUNK ---- */

static bool load_header(struct command_context *ctx, struct entry *entry, struct slice header)
{
    struct build build;
    build_begin(&build, entry->partition, ITEM_BLOOM, sizeof(struct bloom_root), bloom_free);
    const int result = bloom_read_header(header, FILTER_BYTES_MAX, &build.value);
    if (result == RDB_UNSUPPORTED) {
        refuse(ctx, "ERR filters with a 32-bit hash are not supported");
    } else if (result == RDB_CORRUPT) {
        refuse(ctx, "ERR received bad data");
    } else if (fits_maxmemory(ctx, entry, (struct growth){.added = bloom_totals_of(&build.value).bytes})) {
        if (result == RDB_OK && build_store(&build, entry) == VALUE_OK) return true;
        command_out_of_memory(ctx);
    }
    build_drop(&build);
    return false;
}

static bool load_bits(struct command_context *ctx, struct entry *entry, int64_t cursor, struct slice bits)
{
    if (!entry->item) return refuse(ctx, "ERR not found");
    if (cursor <= (int64_t)bits.len) return refuse(ctx, "ERR received bad data");
    uint64_t offset = (uint64_t)cursor - 1 - bits.len;
    const struct bloom_layer *layer = bloom_layer_at(&entry->value, &offset);
    if (!layer) return refuse(ctx, "ERR invalid offset - no link found");
    if (bits.len > layer->shape.bytes - offset)
        return refuse(ctx, "ERR invalid chunk - Too big for current filter");
    const uint64_t blocks = bits.len / LIMIT(bloom_block) + 2;
    if (!reserve(ctx, entry, (struct growth){.allocated = blocks * slab_rounded(LIMIT(bloom_block))}))
        return false;
    CHECK(bloom_mutate_or(bloom_target_of(entry), (uint32_t)(layer - bloom_layers(&entry->value)), offset,
                          bits));
    mutate_release(ctx->env);
    return true;
}

void cmd_bf_loadchunk(struct command_context *ctx)
{
    struct entry entry;
    int64_t cursor;
    if (!command_arg_int_error(ctx, 2, &cursor, "ERR Second argument must be numeric") ||
        !command_open_typed(ctx, 1, ITEM_BLOOM, &entry))
        return;
    if (!entry.item && cursor == 1 ? load_header(ctx, &entry, ctx->argv[3])
                                   : load_bits(ctx, &entry, cursor, ctx->argv[3]))
        reply_ok(ctx->reply);
}
