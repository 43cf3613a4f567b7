/* The reply to FT.INFO. Clients read it by position, so it has Redis's fields in Redis's order. Those about
 * structures that weft does not have are 0. See replies.h. */
#include "search/run/replies.h"

#define MB (1024.0 * 1024.0)

struct map {
    struct reply *reply;
    size_t mark;
    uint64_t pairs;
};

static struct map begin_map(struct reply *reply)
{
    return (struct map){reply, reply_defer(reply, 0), 0};
}

static void end_map(const struct map *map)
{
    reply_close_map(map->reply, map->mark, map->pairs);
}

/* Returns the reply, to which the value has to be written. */
static struct reply *name(struct map *map, const char *text)
{
    map->pairs++;
    reply_status(map->reply, text);
    return map->reply;
}

static void reply_bit_names(struct reply *reply, unsigned bits, const char *const *names)
{
    for (; bits; bits &= bits - 1) reply_status(reply, names[__builtin_ctz(bits)]);
}

static void reply_slices(struct reply *reply, const struct slice *slices, size_t count)
{
    reply_array(reply, count);
    for (size_t i = 0; i < count; i++) reply_bulk_slice(reply, slices[i]);
}

static void add_vector(struct map *map, const struct schema_field *field)
{
    reply_status(name(map, "algorithm"), field->is_hnsw ? "HNSW" : "FLAT");
    reply_status(name(map, "data_type"), schema_type_names[field->shape.type]);
    reply_integer(name(map, "dim"), field->shape.dimensions);
    reply_status(name(map, "distance_metric"), schema_metric_names[field->shape.metric]);
    if (!field->is_hnsw) return;
    reply_integer(name(map, "M"), field->hnsw_m);
    reply_integer(name(map, "ef_construction"), field->hnsw_ef_construction);
}

static void reply_attribute(struct reply *reply, const struct schema_field *field)
{
    const unsigned flag_count = (unsigned)__builtin_popcount(field->flags);
    struct map map = begin_map(reply);
    reply_bulk_slice(name(&map, "identifier"), field->identifier);
    reply_bulk_slice(name(&map, "attribute"), field->name);
    reply_status(name(&map, "type"), schema_kind_names[field->kind]);
    if (field->kind == FIELD_TEXT) reply_double(name(&map, "WEIGHT"), field->weight);
    if (field->kind == FIELD_TAG)
        reply_bulk(name(&map, "SEPARATOR"), &field->separator, field->separator != 0);
    if (field->kind == FIELD_VECTOR) add_vector(&map, field);
    if (reply->resp == 3) reply_array(name(&map, "flags"), flag_count);
    reply_bit_names(reply, field->flags, schema_flag_names);
    if (reply->resp == 3)
        end_map(&map);
    else
        reply_close_array(reply, map.mark, 2 * map.pairs + flag_count);
}

static void reply_definition(struct reply *reply, const struct schema *schema)
{
    struct map map = begin_map(reply);
    reply_status(name(&map, "key_type"), schema->is_json ? "JSON" : "HASH");
    reply_slices(name(&map, "prefixes"), schema->prefixes, schema->prefix_count);
    if (schema->language != STEM_ENGLISH)
        reply_status(name(&map, "default_language"), stem_language_name(schema->language));
    reply_double(name(&map, "default_score"), schema->default_score);
    end_map(&map);
}

static void add_figures(struct map *map, const struct run_totals *totals)
{
    static const char *const before[] = {
        "inverted_sz_mb",       "vector_index_sz_mb", "total_inverted_index_blocks",
        "offset_vectors_sz_mb", "doc_table_size_mb",  "sortable_values_size_mb",
        "key_table_size_mb",    "tag_overhead_sz_mb", "text_overhead_sz_mb"};
    static const char *const after[] = {"geoshapes_sz_mb", "records_per_doc_avg", "bytes_per_record_avg",
                                        "offsets_per_term_avg", "offset_bits_per_record_avg"};
    reply_integer(name(map, "num_docs"), (int64_t)totals->documents);
    reply_integer(name(map, "max_doc_id"), (int64_t)totals->documents);
    reply_integer(name(map, "num_terms"), (int64_t)totals->terms);
    reply_integer(name(map, "num_records"), 0);
    for (size_t i = 0; i < ARRAY_LEN(before); i++) reply_double(name(map, before[i]), 0);
    reply_double(name(map, "total_index_memory_sz_mb"), (double)totals->bytes / MB);
    for (size_t i = 0; i < ARRAY_LEN(after); i++) reply_double(name(map, after[i]), 0);
    reply_integer(name(map, "hash_indexing_failures"), (int64_t)totals->failures);
    reply_double(name(map, "total_indexing_time"), 0);
    reply_integer(name(map, "indexing"), totals->unbuilt_parts != 0);
    reply_double(name(map, "percent_indexed"), totals->unbuilt_parts < PARTITION_COUNT
                                                   ? 1 - (double)totals->unbuilt_parts / PARTITION_COUNT
                                                   : 0);
    reply_integer(name(map, "number_of_uses"), 0);
    reply_integer(name(map, "cleaning"), 0);
    reply_map(name(map, "gc_stats"), 0);
}

void reply_index_info(const struct run *run, size_t cursors, struct reply *reply)
{
    const struct schema *schema = &run->index->schema;
    struct map map = begin_map(reply);
    reply_bulk_slice(name(&map, "index_name"), schema->name);
    reply_array(name(&map, "index_options"), (unsigned)__builtin_popcount(schema->options));
    reply_bit_names(reply, schema->options, schema_option_names);
    reply_definition(name(&map, "index_definition"), schema);
    reply_array(name(&map, "attributes"), schema->field_count);
    for (uint16_t i = 0; i < schema->field_count; i++) reply_attribute(reply, &schema->fields[i]);
    add_figures(&map, &run->totals);
    struct map inner = begin_map(name(&map, "cursor_stats"));
    reply_integer(name(&inner, "global_total"), (int64_t)cursors);
    end_map(&inner);
    if (schema->has_own_stop_words)
        reply_slices(name(&map, "stopwords_list"), schema->stop_words.words, schema->stop_words.count);
    inner = begin_map(name(&map, "Index Errors"));
    reply_integer(name(&inner, "indexing failures"), (int64_t)run->totals.failures);
    reply_status(name(&inner, "background indexing status"),
                 run->totals.stalled_nodes ? "OOM failure" : "OK");
    end_map(&inner);
    end_map(&map);
}
