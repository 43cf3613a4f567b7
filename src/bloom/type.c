/* The value type of Bloom filters, with their snapshots and their commands for Redis replicas.
 * Tests: test/unit/crdt/crdt_bloom_test.c, test/blackbox/cluster/bloom_merge_test.py. */
#include "bloom/type.h"

#include <math.h>

#include "bloom/formats.h"
#include "store/replay/tell.h"

#define ESTIMATED_BITS_MIN 512
#define RESENT_BYTES_MAX   8192 /* a replica gets a smaller filter whole, where that keeps its count exact */

/* ---- snapshots ---- */

/* The first step writes all layers without their bits, so that any later record can be applied. From then on
 * `depth` is 1, indexes[0] is a layer, and `at` an offset in it. */
static bool tell_filter(struct telling *telling, struct tell_place *place)
{
    const struct value *filter = &telling->entry->value;
    for (uint32_t i = 0; place->depth == 0 && i < bloom_layer_count(filter); i++) {
        const struct bloom_layer *layer = bloom_layers(filter) + i;
        const struct bloom_record head = {{layer->items}, i, BLOOM_MERGED};
        tell_say(telling, RECORD_BLOOM_LAYER, (struct slice[]){TELL_BYTES(head), TELL_BYTES(layer->shape)},
                 2);
    }
    for (place->depth = 1; place->indexes[0] < bloom_layer_count(filter); telling->bytes++) {
        if (!tell_has_room(telling)) return true;
        const struct bloom_record head = {{place->at}, place->indexes[0], BLOOM_MERGED};
        const struct bloom_layer *layer = bloom_layers(filter) + head.layer;
        const struct slice block = bloom_layer_read(filter->slab, layer, place->at);
        if (!bloom_bytes_are_zero(block))
            tell_say(telling, RECORD_BLOOM_BITS, (struct slice[]){TELL_BYTES(head), block}, 2);
        place->at = (place->at + block.len) % layer->shape.bytes;
        place->indexes[0] += place->at == 0;
    }
    return false;
}

static bool concerns(struct tell_place *place, const struct store_env *env, struct record *record)
{
    const struct bloom_record head = bloom_record_of(record);
    if (place->depth == 0) return false;
    if (record->op != RECORD_BLOOM_LAYER || head.kind == BLOOM_COUNTED || head.layer > place->indexes[0])
        return true;
    if (head.kind != BLOOM_REMOVED)
        place->indexes[0]++;
    else if (head.layer < place->indexes[0])
        place->indexes[0]--;
    else
        place->at = 0;
    return true;
}

/* ---- Redis replicas ----
 * A replica must have the same layers and bits, since it never hears of an item that seemed present here. Its
 * counts may be lower after a merge, which no command can correct; so a member does not let it scale. */

struct replica {
    const struct entry *entry;
    record_command_output *output;
    void *context;
};

/* BF.LOADCHUNK names a chunk by its end, counted from 1 through all layers. */
static void send_chunk(const struct replica *to, uint32_t layer, uint64_t end, struct slice bytes)
{
    char digits[NUMBER_I64_MAX + 1];
    while (layer-- > 0) end += bloom_layers(&to->entry->value)[layer].shape.bytes;
    const struct slice cursor = {digits, number_format_u64(digits, end + 1)};
    const struct slice argv[] = {SLICE("BF.LOADCHUNK"), item_key(to->entry->item), cursor, bytes};
    to->output(to->context, argv, 4);
}

static bool send_header(const struct replica *to)
{
    struct buffer header = {0};
    const bool works = bloom_write_header(&to->entry->value, &header) && !header.failed;
    if (works) send_chunk(to, 0, 0, (struct slice){header.begin, buffer_len(&header)});
    buffer_free(&header);
    return works;
}

static void send_bits_of(const struct replica *to, uint32_t index, struct slice item)
{
    const struct value *filter = &to->entry->value;
    const struct bloom_layer *layer = bloom_layers(filter) + index;
    const struct bloom_hash hash = bloom_hash_item(&layer->shape, item);
    for (uint32_t i = 0; i < layer->shape.hashes; i++) {
        const uint64_t at = bloom_bit_of(layer, hash, i) / 8;
        send_chunk(to, index, at + 1, (struct slice){bloom_layer_read(filter->slab, layer, at).ptr, 1});
    }
}

static bool repeat(const struct entry *entry, const struct record *record, record_command_output *output,
                   void *context)
{
    const struct replica to = {entry, output, context};
    const struct bloom_record head = bloom_record_of(record);
    const struct slice body = record->args[1];
    if (record->op == RECORD_BLOOM_LAYER && head.kind != BLOOM_COUNTED) {
        if (head.kind != BLOOM_REMOVED && bloom_layer_count(&entry->value) == 1) return send_header(&to);
        return head.kind == BLOOM_PLAIN && !partition_peers(entry->partition); /* the next BF.ADD scales */
    }
    if (record->op == RECORD_BLOOM_BITS)
        send_chunk(&to, head.layer, head.offset + body.len, body);
    else if (head.kind == BLOOM_PLAIN)
        output(context, (struct slice[]){SLICE("BF.ADD"), item_key(entry->item), body}, 3);
    else if (bloom_totals_of(&entry->value).bytes <= RESENT_BYTES_MAX)
        return false;
    else if (record->op == RECORD_BLOOM_ADD)
        send_bits_of(&to, head.layer, body);
    return true;
}

/* ---- the table ---- */

/* `removes`, because no entry gets the dot of such a change (cells.h). */
static const struct record_row rows[RECORD_OP_COUNT] = {
    [RECORD_BLOOM_LAYER... RECORD_BLOOM_BITS] = {2,
                                                 {sizeof(struct bloom_record), RECORD_ANY},
                                                 .apply = bloom_apply_record,
                                                 .concerns = concerns,
                                                 .command = repeat,
                                                 .removes = true},
};

static void add_to_digest(uint8_t digest[SHA1_BYTES], const struct entry *entry)
{
    BLOOM_EACH_LAYER(layer, &entry->value) {
        const uint64_t numbers[] = {layer->shape.capacity, layer->shape.hashes, layer->items};
        value_digest_mix(digest, TELL_BYTES(numbers));
        for (uint64_t at = 0; at < layer->shape.bytes; at += LIMIT(bloom_block))
            value_digest_mix(digest, bloom_layer_read(entry->value.slab, layer, at));
    }
}

static uint64_t count_items(const struct value *filter)
{
    return bloom_totals_of(filter).items;
}

static uint64_t count_bytes(const struct value *filter)
{
    return bloom_totals_of(filter).bytes;
}

/* From the share of the bits that are set. A layer of a few items would say more about chance. */
static struct error_rate estimate_error_rate(const struct value *filter)
{
    double right = 1, intended = 0;
    BLOOM_EACH_LAYER(layer, filter) {
        intended += layer->shape.error;
        if (layer->modulus >= ESTIMATED_BITS_MIN)
            right *= 1 - pow((double)layer->ones / (double)layer->modulus, layer->shape.hashes);
    }
    return (struct error_rate){1 - right, intended};
}

static const char *encoding(const struct value *filter)
{
    return "raw";
}

const struct value_type bloom_value_type = {
    .name = BLOOM_REDIS_TYPE,
    .redis_number = VALUE_NUMBER_OF_MODULES,
    .empty_area = sizeof(struct bloom_root),
    .encoding = encoding,
    .count = bloom_weight,
    .elements = count_items,
    .error_rate = estimate_error_rate,
    .memory = bloom_memory,
    .free = bloom_free,
    .free_some = bloom_free_some,
    .copy_some = bloom_copy_some,
    .compact_some = bloom_compact_some,
    .verify = bloom_verify,
    .digest = add_to_digest,
    .rows = rows,
    .tell = tell_filter,
    .rdb_write = bloom_write_rdb,
    .rdb_bytes = count_bytes,
    .formats = {{BLOOM_REDIS_TYPE, 1U << 2 | 1U << 3 | 1U << 4, bloom_read_redis, .has_opaque_strings = true},
                {BLOOM_VALKEY_TYPE, 1U << 1, bloom_read_valkey, .has_opaque_strings = true},
                {BLOOM_MIXED_TYPE, 1U << 1, bloom_read_mixed, .has_opaque_strings = true}},
    .module_name = "bf",
    .module_version = 80400,
};
