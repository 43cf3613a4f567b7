/* See part.h. */
#include "search/index/part.h"

#define CHAINS_MIN 4U
#define TOOLS_KEPT (64U << 10)
#define PUT_WORK   40 /* in the units of queries, about 10 ns */

static size_t record_bytes(const struct doc_record *record)
{
    return (size_t)record->ends[record->field_count - 1] + record->key_len;
}

static size_t segment_bytes(uint32_t field_count)
{
    return sizeof(struct segment) + field_count * sizeof(uint64_t);
}

static size_t table_bytes(uint32_t segment_count)
{
    return segment_count * sizeof(struct segment *);
}

static struct doc_slot *slot_at(const struct index_part *part, uint32_t place)
{
    return &part->segments[place >> SEGMENT_BITS]->slots[place % SEGMENT_DOCS];
}

/* ---- chains ---- */

/* The link that leads to the key's slot. NULL: there is none. */
static uint32_t *find_link(const struct index_part *part, struct slice key)
{
    if (!part->chain_count) return NULL;
    const uint32_t hash = term_hash(part->memory.partition->env, key);
    for (uint32_t *link = &part->chains[hash & (part->chain_count - 1)]; *link;) {
        struct doc_slot *slot = slot_at(part, *link - 1);
        if (slot->hash == hash && slice_equal(record_key(slot->record), key)) return link;
        link = &slot->next;
    }
    return NULL;
}

static void link_slot(const struct index_part *part, uint32_t place)
{
    struct doc_slot *slot = slot_at(part, place);
    uint32_t *chain = &part->chains[slot->hash & (part->chain_count - 1)];
    slot->next = *chain;
    *chain = place + 1;
}

static uint32_t count_records(const struct index_part *part)
{
    return part->documents + part->failures + part->expired_keys;
}

static bool reserve_chains(struct index_part *part)
{
    if (count_records(part) < part->chain_count) return true;
    const uint32_t count = part->chain_count ? 2 * part->chain_count : CHAINS_MIN;
    uint32_t *chains = index_grow(&part->memory, NULL, 0, count * sizeof *chains);
    if (!chains) return false;
    index_free(&part->memory, part->chains, part->chain_count * sizeof *chains);
    part->chains = chains;
    part->chain_count = count;
    for (uint32_t number = 0; number < part->segment_count; number++)
        for (uint32_t doc = 0; part->segments[number] && doc < part->segments[number]->top; doc++)
            if (part->segments[number]->slots[doc].record) link_slot(part, number << SEGMENT_BITS | doc);
    return true;
}

/* ---- segments ---- */

static void free_segment(struct index_part *part, uint32_t number)
{
    struct segment *segment = part->segments[number];
    for (const struct doc_slot *slot = segment->slots; segment->count; slot++) {
        if (!slot->record) continue;
        index_free(&part->memory, slot->record, record_bytes(slot->record));
        segment->count--;
    }
    dictionary_free(&segment->dictionary, &part->memory);
    index_free(&part->memory, segment->slots, segment->capacity * sizeof *segment->slots);
    index_free(&part->memory, segment, segment_bytes(segment->field_count));
    part->segments[number] = NULL;
}

static void free_tables(struct index_part *part)
{
    index_free(&part->memory, (void *)part->segments, table_bytes(part->segment_count));
    index_free(&part->memory, part->chains, part->chain_count * sizeof *part->chains);
    part->segments = NULL;
    part->chains = NULL;
    part->segment_count = part->chain_count = part->first_open = part->most_records = 0;
    CHECK(part->memory.bytes == 0);
}

/* Makes `first_open` a segment with a free slot. NULL: no memory. */
static struct segment *open_segment(struct index_part *part)
{
    uint32_t number = part->first_open;
    while (number < part->segment_count && part->segments[number] &&
           part->segments[number]->count == SEGMENT_DOCS)
        number++;
    part->first_open = number;
    if (number == part->segment_count) {
        void *table =
            index_grow(&part->memory, (void *)part->segments, table_bytes(number), table_bytes(number + 1));
        if (!table) return NULL;
        part->segments = (struct segment **)table;
        part->segment_count++;
    }
    struct segment *segment = part->segments[number];
    if (!segment) {
        segment = index_grow(&part->memory, NULL, 0, segment_bytes(part->index->schema.field_count));
        if (!segment) return NULL;
        segment->field_count = part->index->schema.field_count;
        segment->earliest_ms = INT64_MAX;
        segment->expired_ms = INT64_MIN;
        part->segments[number] = segment;
    }
    if (segment->count < segment->capacity) return segment;
    const uint32_t wanted = segment->capacity + segment->capacity / 4 + 2;
    const uint32_t capacity = wanted < SEGMENT_DOCS ? wanted : SEGMENT_DOCS;
    struct doc_slot *slots = index_grow(&part->memory, segment->slots, segment->capacity * sizeof *slots,
                                        capacity * sizeof *slots);
    if (!slots) return NULL;
    segment->slots = slots;
    segment->capacity = capacity;
    return segment;
}

/* ---- documents ---- */

static bool is_indexed(const struct segment *segment, uint32_t doc)
{
    return segment->indexed[doc / 64] >> doc % 64 & 1;
}

/* `sign` is 1 or -1. */
static void count_document(struct index_part *part, struct segment *segment, uint32_t doc, int sign)
{
    const struct schema *schema = &part->index->schema;
    uint32_t *others = segment->slots[doc].record->has_expired ? &part->expired_keys : &part->failures;
    *(is_indexed(segment, doc) ? &part->documents : others) += (uint32_t)sign;
    segment->count += (uint32_t)sign;
    for (uint16_t field = 0; field < schema->field_count; field++)
        if (schema->fields[field].kind == FIELD_TEXT)
            segment->tokens[field] +=
                (uint64_t)sign * (record_field(segment->slots[doc].record, field).len / sizeof(uint32_t));
}

static void set_expiry(struct index_part *part, uint32_t place, const struct document *document)
{
    struct segment *segment = part->segments[place >> SEGMENT_BITS];
    struct doc_slot *slot = slot_at(part, place);
    const int64_t expiry_ms = slot->expiry_ms =
        slot->record->has_expired ? INT64_MAX : document_expiry_ms(document);
    if (expiry_ms < segment->earliest_ms) segment->earliest_ms = expiry_ms;
    if (expiry_ms < part->earliest_ms) part->earliest_ms = expiry_ms;
}

void part_remove(struct index_part *part, struct slice key, uint64_t version)
{
    uint32_t *link = find_link(part, key);
    if (!link) return;
    const uint32_t number = (*link - 1) >> SEGMENT_BITS;
    const uint32_t doc = (*link - 1) % SEGMENT_DOCS;
    struct segment *segment = part->segments[number];
    struct doc_slot *slot = &segment->slots[doc];
    *link = slot->next;
    count_document(part, segment, doc, -1);
    extract_unpost(&part->index->schema, slot->record, &segment->dictionary, &part->memory, (uint16_t)doc);
    index_free(&part->memory, slot->record, record_bytes(slot->record));
    *slot = (struct doc_slot){.next = segment->first_free};
    segment->first_free = doc + 1;
    segment->indexed[doc / 64] &= ~(UINT64_C(1) << doc % 64);
    part->version = segment->version = version;
    if (number < part->first_open) part->first_open = number;
    if (!segment->count) free_segment(part, number);
    if (!count_records(part)) free_tables(part);
}

int64_t part_put(struct index_part *part, struct slice key, uint64_t version, struct index_tools *tools)
{
    struct partition *partition = part->memory.partition;
    struct document document;
    part_remove(part, key, version);
    const bool exists = document_open(&document, partition, key, part->index->schema.is_json,
                                      document_now_ms(partition->env));
    if (!exists && document.expired_ms == INT64_MIN) return PUT_WORK / 4;
    struct segment *segment = reserve_chains(part) ? open_segment(part) : NULL;
    if (!segment) return -1;
    const uint32_t doc = segment->first_free ? segment->first_free - 1 : segment->top;
    const enum document_result result = extract_record(&(struct extraction){
        part->index, exists ? &document : NULL, tools, &part->memory, &segment->dictionary, (uint16_t)doc});
    const size_t len = buffer_len(&tools->record);
    struct doc_record *record =
        result == DOCUMENT_NO_MEMORY ? NULL : index_alloc(&part->memory, len + key.len);
    if (!record) return -1;
    memcpy(record, tools->record.begin, len);
    memcpy((char *)record + len, key.ptr, key.len);
    record->key_len = (uint32_t)key.len;
    record->has_expired = !exists;
    record->omits_expired = document.expired_ms != INT64_MIN;
    if (document.expired_ms > segment->expired_ms) segment->expired_ms = document.expired_ms;
    if (document.expired_ms > part->expired_ms) part->expired_ms = document.expired_ms;
    if (segment->first_free)
        segment->first_free = segment->slots[doc].next;
    else
        segment->top++;
    segment->slots[doc] = (struct doc_slot){record, version, .hash = term_hash(partition->env, key)};
    segment->indexed[doc / 64] |= (uint64_t)(result == DOCUMENT_OK) << doc % 64;
    part->version = segment->version = version;
    count_document(part, segment, doc, 1);
    if (count_records(part) > part->most_records) part->most_records = count_records(part);
    link_slot(part, part->first_open << SEGMENT_BITS | doc);
    set_expiry(part, part->first_open << SEGMENT_BITS | doc, &document);
    return PUT_WORK + (int64_t)len;
}

bool part_set_expiry(struct index_part *part, const struct document *document, struct slice key)
{
    const uint32_t *link = find_link(part, key);
    const struct doc_slot *slot = link ? slot_at(part, *link - 1) : NULL;
    /* If that time has passed, the record may have a field that has expired. */
    if (!slot || slot->expiry_ms < document->now_ms || slot->record->omits_expired) return false;
    set_expiry(part, *link - 1, document);
    return true;
}

/* ---- all of it ---- */

bool part_is_sparse(const struct index_part *part)
{
    return count_records(part) < part->most_records / 2;
}

void part_relocate_segment(struct index_part *part, uint32_t number)
{
    const struct index_memory *memory = &part->memory;
    if (number == 0) {
        part->segments = (struct segment **)index_relocate(memory, (void *)part->segments,
                                                           table_bytes(part->segment_count));
        part->chains = index_relocate(memory, part->chains, part->chain_count * sizeof *part->chains);
    }
    struct segment *segment = part->segments[number];
    if (!segment) return;
    segment = part->segments[number] = index_relocate(memory, segment, segment_bytes(segment->field_count));
    segment->slots = index_relocate(memory, segment->slots, segment->capacity * sizeof *segment->slots);
    for (struct doc_slot *slot = segment->slots; slot < segment->slots + segment->top; slot++)
        if (slot->record) slot->record = index_relocate(memory, slot->record, record_bytes(slot->record));
    dictionary_relocate(&segment->dictionary, memory);
}

int64_t part_free_some(struct index_part *part)
{
    for (uint32_t number = 0; number < part->segment_count; number++) {
        const struct segment *segment = part->segments[number];
        if (!segment) continue;
        const int64_t work = 4 * (1 + (int64_t)segment->count + segment->dictionary.count);
        free_segment(part, number);
        return work;
    }
    free_tables(part);
    return 0;
}

static void free_buffers(struct index_tools *tools, size_t kept)
{
    struct buffer *const all[] = {&tools->record, &tools->word, &tools->scratch[0], &tools->scratch[1]};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        if ((size_t)(all[i]->end - all[i]->begin) > kept) buffer_free(all[i]);
}

void index_tools_trim(struct index_tools *tools)
{
    free_buffers(tools, TOOLS_KEPT);
}

void index_tools_free(struct index_tools *tools)
{
    free_buffers(tools, 0);
    stemmers_free(&tools->stemmers);
}
