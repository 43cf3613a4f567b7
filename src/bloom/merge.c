/* A filter as the cells of cells.h, and the changes that members exchange.
 *
 * The change that begins a generation has its first layer as an ordinary cell. All others are CHANGE_NESTED,
 * and do nothing if their generation has been removed:
 *
 *     OP_ADD | the items that its node has now added to the named layer | item
 *     OP_PUT | the payload of the named layer or block
 *
 * An add has the item and not its hash, so that the receiver's Redis replicas can get a BF.ADD.
 * Tests: test/unit/crdt/crdt_bloom_test.c, test/blackbox/cluster/bloom_merge_test.py. */
#include "bloom/cells.h"
#include "bloom/mutate.h"
#include "bloom/type.h"
#include "crdt/partition/types/nested.h"

#define BLOCK ((uint64_t)LIMIT(bloom_block))

enum { OP_ADD, OP_PUT };

static struct bloom_name name_of(const struct bloom_layer *layer)
{
    return (struct bloom_name){.generation = layer->generation, .id = layer->id};
}

static struct bloom_layer *find_layer(const struct value *filter, uint64_t generation, uint32_t id)
{
    for (struct bloom_layer *layer = bloom_last_layer(filter); layer >= bloom_layers(filter); layer--)
        if (layer->generation == generation && layer->id == id) return layer;
    return NULL;
}

static uint32_t index_of(const struct nested *n, const struct bloom_layer *layer)
{
    return (uint32_t)(layer - bloom_layers(n->value));
}

static struct bloom_target target_of(const struct nested *n)
{
    return (struct bloom_target){n->value, n->emits ? n->k->entry : NULL};
}

/* ---- reading cells ---- */

static void get_cell(const struct nested *n, struct slice bytes, struct cell *cell)
{
    const struct bloom_name name = bloom_name_read(bytes);
    const struct bloom_layer *layer = find_layer(n->value, name.generation, name.id);
    struct cell_entry entry = {.kind = CELL_VALUE, .dot = name.generation, .value = SLICE("")};
    struct bloom_summary summary;
    if (!layer) return;
    if (bytes.len <= BLOOM_NAME_COUNTS) {
        bloom_summary_of(n->value->slab, layer, &summary);
        entry.value = cell_keep(cell, bloom_summary_bytes(&summary));
    } else if (bytes.len == BLOOM_NAME_BLOCK) {
        if (name.block * BLOCK >= layer->shape.bytes) return;
        entry.value = bloom_layer_read(n->value->slab, layer, name.block * BLOCK);
        if (bloom_bytes_are_zero(entry.value)) return;
    } else if (!bloom_layer_has(n->value->slab, layer, name.hash)) {
        return;
    }
    if (!cell->failed) cell_add(cell, &entry);
}

/* A walk goes by generation and ID, and within a layer from its own cell through its blocks. */
static __uint128_t place_of(const struct bloom_layer *layer)
{
    return (__uint128_t)layer->generation << 64 | (uint64_t)layer->id << 32;
}

static const struct bloom_layer *layer_from(const struct value *filter, __uint128_t place)
{
    const struct bloom_layer *next = NULL;
    BLOOM_EACH_LAYER(layer, filter) {
        const bool has_more = place <= place_of(layer) + (layer->shape.bytes + BLOCK - 1) / BLOCK;
        if (layer->generation && has_more && (!next || place_of(layer) < place_of(next))) next = layer;
    }
    return next;
}

static bool visit_some(const struct nested *n, struct key_cursor *cursor, uint64_t most, cells_visit *visit,
                       void *context)
{
    struct cell cell;
    cell_init(&cell, n->k->crdt->origins);
    for (uint64_t work = 0;; cursor->seq++) {
        __uint128_t place = (__uint128_t)cursor->at << 64 | cursor->seq;
        const struct bloom_layer *layer = layer_from(n->value, place);
        if (!layer || work >= most) return layer != NULL;
        if (place < place_of(layer)) place = place_of(layer);
        cursor->at = layer->generation;
        cursor->seq = (uint64_t)place;
        struct bloom_name name = name_of(layer);
        name.block = (uint32_t)place - 1;
        const struct slice bytes =
            bloom_name_bytes(&name, (uint32_t)place ? BLOOM_NAME_BLOCK : BLOOM_NAME_LAYER);
        get_cell(n, bytes, &cell);
        work += 1 + nested_extra_work(&cell);
        visit(context, ITEM_BLOOM, bytes, &cell);
    }
}

/* ---- writing cells ---- */

/* Returns by how many items it has risen. */
static uint64_t raise_count(const struct nested *n, struct bloom_layer *layer, uint64_t count)
{
    uint64_t *held = bloom_count_of(n->value->slab, layer, count % ORIGIN_NODES);
    n->k->failed |= !held;
    if (!held || *held >= count) return 0;
    const uint64_t risen = (count - *held) / ORIGIN_NODES;
    *held = count;
    return risen;
}

static void put_layer(const struct nested *n, struct bloom_name name, struct slice payload)
{
    struct bloom_layer *layer = find_layer(n->value, name.generation, name.id);
    struct bloom_summary summary;
    const bool is_new = !layer;
    uint64_t risen = 0;
    CHECK(bloom_summary_read(payload, &summary));
    if (is_new) {
        const struct bloom_layer fresh = {
            .shape = summary.shape, .generation = name.generation, .id = name.id};
        struct bloom_record head = {
            {summary.base}, bloom_index_for(n->value, n->k->crdt->origins, &fresh), BLOOM_MERGED};
        for (uint32_t i = 0; i < summary.writers; i++) head.items += summary.counts[i] / ORIGIN_NODES;
        layer = bloom_mutate_insert_named(target_of(n), head, &fresh);
        n->k->failed |= !layer;
        if (!layer) return;
    }
    for (uint32_t i = 0; i < summary.writers; i++) risen += raise_count(n, layer, summary.counts[i]);
    if (risen && !is_new) bloom_mutate_count(target_of(n), index_of(n, layer), layer->items + risen);
}

/* It joins, and so never clears a bit. False: the parent is missing. */
static bool put_payload(const struct nested *n, struct slice bytes, struct slice payload)
{
    const struct bloom_name name = bloom_name_read(bytes);
    const bool is_layer = bytes.len <= BLOOM_NAME_LAYER;
    const struct bloom_layer *parent = find_layer(n->value, name.generation, is_layer ? 0 : name.id);
    if (!parent && bytes.len != BLOOM_NAME_FIRST) return false;
    if (bytes.len <= BLOOM_NAME_COUNTS) put_layer(n, name, payload);
    if (bytes.len == BLOOM_NAME_BLOCK && name.block * BLOCK + payload.len <= parent->shape.bytes)
        n->k->failed |= !bloom_mutate_or(target_of(n), index_of(n, parent), name.block * BLOCK, payload);
    for (uint32_t i = 0; bytes.len == BLOOM_NAME_ITEM && i < parent->shape.hashes; i++) {
        const uint64_t bit = bloom_bit_of(parent, name.hash, i);
        const char byte = (char)(1U << bit % 8);
        n->k->failed |=
            !bloom_mutate_or(target_of(n), index_of(n, parent), bit / 8, (struct slice){&byte, 1});
    }
    return true;
}

static bool put_cell(const struct nested *n, struct slice name, const struct cell *cell)
{
    if (cell->count) return put_payload(n, name, cell->entries[0].value);
    for (uint32_t i = bloom_layer_count(n->value); name.len == BLOOM_NAME_FIRST && i-- > 0;)
        if (bloom_layers(n->value)[i].generation == bloom_name_read(name).generation)
            bloom_mutate_remove(target_of(n), i);
    return true;
}

/* ---- other nodes' changes ---- */

static void check_change(struct reader *reader, const struct change *change)
{
    struct reader op = reader_of(change->last);
    struct cell_entry entry = {.kind = CELL_VALUE, .dot = bloom_name_read(change->name).generation};
    const unsigned kind = read_byte(&op);
    if (kind == OP_ADD) {
        reader_require(&op, read_varint(&op) <= BLOOM_ITEMS_MAX && change->name.len <= BLOOM_NAME_LAYER);
    } else {
        entry.value = read_rest(&op);
        reader_require(&op, kind == OP_PUT && change->name.len != BLOOM_NAME_FIRST &&
                                bloom_entry_is_valid(change->name, &entry));
    }
    reader->failed |= op.failed;
}

static void name_item(const struct nested *n, const struct bloom_layer *layer, struct slice item)
{
    if (LIKELY(!n->k->names_cells)) return;
    struct bloom_name name = name_of(layer);
    nested_name_cell(n, ITEM_BLOOM, bloom_name_bytes(&name, BLOOM_NAME_COUNTS));
    name.hash = bloom_hash_item(&layer->shape, item);
    nested_name_cell(n, ITEM_BLOOM, bloom_name_bytes(&name, BLOOM_NAME_ITEM));
}

static void apply_change(const struct nested *n, const struct change *change, const struct vector *their_seen)
{
    struct reader op = reader_of(change->last);
    const struct bloom_name name = bloom_name_read(change->name);
    struct bloom_layer *layer = find_layer(n->value, name.generation, name.id);
    if (read_byte(&op) == OP_PUT) {
        nested_name_cell(n, ITEM_BLOOM, change->name);
        put_payload(n, change->name, read_rest(&op));
    } else if (layer) {
        const unsigned node = dot_node(n->k->crdt->origins, change->dot);
        const uint64_t risen = raise_count(n, layer, read_varint(&op) * ORIGIN_NODES + node);
        const struct slice item = read_rest(&op);
        struct bloom_record head = {{layer->items + risen}, index_of(n, layer), BLOOM_MERGED};
        struct bloom_hash hash;
        if (risen == 1 && layer == bloom_last_layer(n->value) && !bloom_has(n->value, item, &hash))
            head.kind = BLOOM_PLAIN;
        else
            hash = bloom_hash_item(&layer->shape, item);
        n->k->failed |= !bloom_mutate_add(target_of(n), head, item, hash);
        name_item(n, layer, item);
    }
}

static bool needs_cell(const struct change *change, struct slice name)
{
    return name.len <= BLOOM_NAME_COUNTS;
}

static const char *event_of(const struct change *change, const struct cell_entry *own)
{
    if (change->scope == CHANGE_KEY) return "bloom.reserve";
    return change->scope == CHANGE_NESTED && change->last.ptr[0] == OP_ADD ? "bloom.add" : NULL;
}

/* ---- this node's changes, of which the filter has the result ---- */

static void send_change(struct open_key *k, struct change *change)
{
    if (k->failed) return;
    k->skips_cell = true;
    capture_change(k, change, NULL);
    k->skips_cell = false;
}

/* A cells_visit. The first layer has its dot already. */
static bool send_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct open_key *k = context;
    struct buffer *op = &k->crdt->text;
    struct change change = {.scope = CHANGE_NESTED, .type = type, .name = name};
    k->failed |= cell->failed;
    if (cell->count && name.len == BLOOM_NAME_FIRST) {
        change.dot = cell->entries[0].dot;
        change.scope = CHANGE_ADDS;
        change.cell = cell;
        capture_begin(k, &change);
    } else if (cell->count) {
        buffer_clear(op);
        write_byte(op, OP_PUT);
        buffer_append(op, cell->entries[0].value.ptr, cell->entries[0].value.len);
        k->failed |= op->failed;
        change.dot = crdt_next_dot(k->crdt);
        change.last = buffer_contents(op);
    }
    if (cell->count) nested_name_cell((struct nested[]){nested_of(k)}, type, name);
    if (cell->count) send_change(k, &change);
    cell_free(cell);
    return false;
}

/* Makes all layers one new generation. */
static void rewrite(struct open_key *k)
{
    const struct nested n = nested_of(k);
    const uint64_t generation = crdt_next_dot(k->crdt);
    BLOOM_EACH_LAYER(layer, n.value) {
        layer->generation = generation;
        layer->id = bloom_layer_id(index_of(&n, layer), &layer->shape);
        bloom_resize_counts(n.value->slab, layer, 0);
    }
    visit_some(&n, &(struct key_cursor){0}, UINT64_MAX, send_cell, k);
}

static bool make_add(struct crdt *crdt, const struct value *filter, const struct record *record,
                     struct change *change)
{
    if (record->op != RECORD_BLOOM_ADD) return false;
    struct bloom_layer *layer = bloom_layers(filter) + bloom_record_of(record).layer;
    const struct bloom_name name = name_of(layer);
    const struct slice item = record->args[1];
    buffer_clear(&crdt->text);
    if (!buffer_room(&crdt->text, sizeof name + 1 + VARINT_MAX + item.len)) return false;
    const uint64_t dot = crdt_next_dot(crdt);
    uint64_t *count = bloom_count_of(filter->slab, layer, dot_node(crdt->origins, dot));
    if (!count) return false;
    *count += ORIGIN_NODES;
    buffer_append(&crdt->text, &name, sizeof name);
    write_byte(&crdt->text, OP_ADD);
    write_varint(&crdt->text, *count / ORIGIN_NODES);
    buffer_append(&crdt->text, item.ptr, item.len);
    *change =
        (struct change){.dot = dot,
                        .scope = CHANGE_NESTED,
                        .type = ITEM_BLOOM,
                        .name = {crdt->text.begin, bloom_name_bytes(&name, BLOOM_NAME_LAYER).len},
                        .last = {crdt->text.begin + sizeof name, buffer_len(&crdt->text) - sizeof name}};
    return true;
}

static void send_named(const struct nested *n, const struct bloom_layer *layer, uint64_t block,
                       size_t name_len)
{
    struct bloom_name name = name_of(layer);
    struct cell cell;
    name.block = (uint32_t)block;
    cell_init(&cell, n->k->crdt->origins);
    get_cell(n, bloom_name_bytes(&name, name_len), &cell);
    send_cell(n->k, ITEM_BLOOM, bloom_name_bytes(&name, name_len), &cell);
}

static void capture(struct open_key *k, const struct record *record)
{
    const struct nested n = nested_of(k);
    const struct bloom_record head = bloom_record_of(record);
    struct bloom_layer *layer = bloom_layers(n.value) + head.layer;
    struct change change;
    if (k->is_new) {
        rewrite(k);
    } else if (record->op == RECORD_BLOOM_ADD) {
        k->failed |= !make_add(k->crdt, n.value, record, &change);
        name_item(&n, layer, record->args[1]);
        send_change(k, &change);
    } else if (record->op == RECORD_BLOOM_BITS) {
        send_named(&n, layer, head.offset / BLOCK, BLOOM_NAME_BLOCK);
    } else if (head.kind <= BLOOM_MERGED && layer->generation) {
        send_named(&n, layer, 0, BLOOM_NAME_LAYER);
    } else {
        capture_defer(k); /* no command does this, but a replayed record may */
    }
}

/* ---- the tables ---- */

static bool verify(const struct nested *n)
{
    BLOOM_EACH_LAYER(layer, n->value) {
        if (!layer->generation || !find_layer(n->value, layer->generation, 0)) return false;
        if (bloom_index_for(n->value, n->k->crdt->origins, layer) != index_of(n, layer)) return false;
    }
    return true;
}

static struct slice root_of(struct slice name)
{
    return (struct slice){name.ptr, BLOOM_NAME_FIRST};
}

static void each_name_dot(struct slice name, name_dot_visit *visit, void *context)
{
    visit(context, offsetof(struct bloom_name, generation));
}

static void describe(struct slice name, struct buffer *out)
{
    char digits[NUMBER_I64_MAX + 1];
    if (name.len > BLOOM_NAME_LAYER) BUFFER_APPEND_LITERAL(out, "bits of ");
    BUFFER_APPEND_LITERAL(out, "layer ");
    buffer_append(out, digits, number_format_u64(digits, bloom_name_read(name).id >> BLOOM_ID_SHIFT));
}

static const struct nested_type nested = {
    .get = get_cell,
    .put = put_cell,
    .some = visit_some,
    .root_of = root_of,
    .check_change = check_change,
    .apply = apply_change,
    .needs = needs_cell,
    .shortcut = make_add,
    .verify = verify,
};

const struct cell_type bloom_cells = {
    .removes_silently = true,
    .check_name = bloom_check_name,
    .each_name_dot = each_name_dot,
    .describe = describe,
    .is_valid = bloom_entry_is_valid,
    .join = bloom_join,
    .capture = capture,
    .rewrite = rewrite,
    .event_class = CONFIG_EVENT_GENERIC,
    .event = event_of,
    .nested = &nested,
};
