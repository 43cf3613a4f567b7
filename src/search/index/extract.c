/* Turns a document's values into its record. See part.h. */
#include "search/index/part.h"

#include "base/number.h"
#include "json/text/number.h"
#include "types/geohash.h"

#define RECORD_MAX (1U << 30)

struct reader {
    const struct extraction *to;
    const struct schema_field *field;
    uint16_t number; /* of the field */
    struct buffer *out;
    enum document_result result;
};

static bool fail(struct reader *reader, enum document_result result)
{
    reader->result = result;
    return false;
}

static bool has_room(struct reader *reader, size_t len)
{
    if (len > RECORD_MAX || buffer_len(reader->out) > RECORD_MAX - len) return fail(reader, DOCUMENT_BAD);
    return buffer_room(reader->out, len) || fail(reader, DOCUMENT_NO_MEMORY);
}

static bool append(struct reader *reader, const void *bytes, size_t len)
{
    if (!has_room(reader, len)) return false;
    buffer_append(reader->out, bytes, len);
    return true;
}

/* ---- terms ---- */

static uint32_t add_new_term(const struct reader *reader, struct slice text, uint32_t hash)
{
    const struct extraction *to = reader->to;
    struct term like = {.hash = hash, .field = reader->number};
    struct slice stem;
    if (reader->field->kind == FIELD_TEXT && !(reader->field->flags & FIELD_NOSTEM)) {
        if (!stem_word(&to->tools->stemmers, to->index->schema.language, text, &stem)) return 0;
        like.stem_hash = term_stem_hash(to->memory->partition->env, stem);
    }
    return dictionary_add(to->dictionary, to->memory, &like, text, to->doc);
}

static bool add_term(struct reader *reader, struct slice text)
{
    const struct extraction *to = reader->to;
    if (to->tools->word.failed) return fail(reader, DOCUMENT_NO_MEMORY);
    if (!text.len && !(reader->field->flags & FIELD_INDEXEMPTY)) return true;
    const uint32_t hash = term_hash(to->memory->partition->env, text);
    uint32_t id = dictionary_find(to->dictionary, reader->number, text, hash);
    if (!has_room(reader, sizeof id)) return false; /* first, so that the record names all that is posted */
    if (id && !dictionary_post(to->dictionary, to->memory, id, to->doc))
        return fail(reader, DOCUMENT_NO_MEMORY);
    if (!id) id = add_new_term(reader, text, hash);
    return id ? append(reader, &id, sizeof id) : fail(reader, DOCUMENT_NO_MEMORY);
}

static bool add_words(struct reader *reader, struct slice text)
{
    const struct extraction *to = reader->to;
    struct slice word;
    if (!(to->index->text.indexed & text_field_bit(reader->number))) return true;
    if (!text.len) return add_term(reader, text);
    while (text_next_word(&text, &to->tools->word, &word))
        if (!text_is_stop_word(to->index->schema.stop_words, word) && !add_term(reader, word)) return false;
    return !to->tools->word.failed || fail(reader, DOCUMENT_NO_MEMORY);
}

static bool add_tags(struct reader *reader, struct slice text)
{
    const bool keeps_case = reader->field->flags & FIELD_CASESENSITIVE;
    struct slice tag;
    while (text_next_tag(&text, reader->field->separator, &tag))
        if (!add_term(reader, keeps_case ? tag : text_fold(tag, &reader->to->tools->word))) return false;
    return true;
}

static bool add_terms(struct reader *reader, struct slice text)
{
    const uint32_t end = 0;
    buffer_clear(&reader->to->tools->word);
    if (!text.ptr) text = SLICE("");
    return (reader->field->flags & FIELD_NOINDEX ||
            (reader->field->kind == FIELD_TEXT ? add_words(reader, text) : add_tags(reader, text))) &&
           append(reader, &end, sizeof end);
}

/* ---- other values ---- */

static bool add_number(struct reader *reader, struct slice text)
{
    double number;
    return number_parse_double(text.ptr, text.len, &number) ? append(reader, &number, sizeof number)
                                                            : fail(reader, DOCUMENT_BAD);
}

/* "longitude,latitude", or with a space. */
static bool add_point(struct reader *reader, struct slice text)
{
    struct geo_point point;
    size_t end = 0;
    while (end < text.len && text.ptr[end] != ',' && text.ptr[end] != ' ') end++;
    size_t start = end;
    while (start < text.len && (text.ptr[start] == ',' || text.ptr[start] == ' ')) start++;
    const bool is_valid = number_parse_double(text.ptr, end, &point.longitude) &&
                          number_parse_double(text.ptr + start, text.len - start, &point.latitude) &&
                          geohash_covers(point);
    return is_valid ? append(reader, &point, sizeof point) : fail(reader, DOCUMENT_BAD);
}

static bool add_blob(struct reader *reader, struct slice blob)
{
    const struct vector_shape shape = reader->field->shape;
    if (!has_room(reader, vector_code_bytes(shape))) return false;
    if (blob.len != vector_blob_bytes(shape) || !vector_encode(shape, blob.ptr, reader->out->at))
        return fail(reader, DOCUMENT_BAD);
    reader->out->at += vector_code_bytes(shape);
    return true;
}

static bool add_text(struct reader *reader, struct slice text)
{
    switch (reader->field->kind) {
    case FIELD_NUMERIC: return add_number(reader, text);
    case FIELD_GEO: return add_point(reader, text);
    case FIELD_VECTOR: return add_blob(reader, text);
    default: return add_terms(reader, text);
    }
}

/* ---- JSON ---- */

/* On a cluster member, a number's own text lacks its increments. */
static bool read_json_number(struct reader *reader, struct json_node number, struct slice *text)
{
    struct buffer *scratch = &reader->to->tools->scratch[0];
    *text = json_node_text(number, scratch);
    return !scratch->failed || fail(reader, DOCUMENT_NO_MEMORY);
}

static bool add_json_vector(struct reader *reader, struct json_node array)
{
    const struct vector_shape shape = reader->field->shape;
    const size_t bytes = record_vector_bytes(&reader->to->index->schema, shape);
    struct json_iter iter;
    struct json_child child;
    uint32_t count = 0;
    if (!has_room(reader, bytes)) return false;
    char *blob = memset(reader->out->at + vector_code_bytes(shape), 0, bytes - vector_code_bytes(shape));
    for (json_iter_begin(&iter, array, 0); json_iter_next(&iter, &child); count++) {
        struct slice text;
        if (count == shape.dimensions || json_node_kind(child.node) != JSON_NUMBER)
            return fail(reader, DOCUMENT_BAD);
        if (!read_json_number(reader, child.node, &text)) return false;
        if (!vector_set_element(shape, blob, count, json_number_read(text).real))
            return fail(reader, DOCUMENT_BAD);
    }
    if (count < shape.dimensions || !vector_encode(shape, blob, reader->out->at))
        return fail(reader, DOCUMENT_BAD);
    reader->out->at += bytes;
    return true;
}

/* A match, or an element of one that is an array. */
static bool add_json_value(struct reader *reader, struct json_node node)
{
    struct buffer *scratch = reader->to->tools->scratch;
    const enum json_kind kind = json_node_kind(node);
    const enum field_kind wanted = reader->field->kind;
    struct slice text;
    if (kind == JSON_NULL) return true;
    if (wanted == FIELD_VECTOR)
        return kind == JSON_ARRAY ? add_json_vector(reader, node) : fail(reader, DOCUMENT_BAD);
    if (kind == JSON_NUMBER && wanted == FIELD_NUMERIC)
        return read_json_number(reader, node, &text) && add_number(reader, text);
    if (kind == JSON_BOOLEAN && wanted == FIELD_TAG) return add_terms(reader, node.text);
    if (kind != JSON_STRING || wanted == FIELD_NUMERIC) return fail(reader, DOCUMENT_BAD);
    text = document_string(node, scratch);
    return scratch[0].failed || scratch[1].failed ? fail(reader, DOCUMENT_NO_MEMORY) : add_text(reader, text);
}

static bool add_match(void *context, struct json_node node, struct json_location location)
{
    struct reader *reader = context;
    struct json_iter iter;
    struct json_child child;
    if (json_node_kind(node) != JSON_ARRAY ||
        (reader->field->kind == FIELD_VECTOR &&
         !(json_node_child(node, 0, &child) && json_node_kind(child.node) == JSON_ARRAY)))
        return add_json_value(reader, node);
    for (json_iter_begin(&iter, node, 0); json_iter_next(&iter, &child);)
        if (!add_json_value(reader, child.node)) return false;
    return true;
}

/* ---- the record ---- */

static void add_field(struct reader *reader)
{
    const struct extraction *to = reader->to;
    struct slice value;
    if (to->index->schema.is_json) {
        const enum document_result result =
            document_visit(to->document, reader->field->identifier, add_match, reader);
        if (result != DOCUMENT_OK) reader->result = result;
    } else if (document_field(to->document, reader->field->identifier, &value)) {
        add_text(reader, value);
    }
}

static struct doc_record *record_in(const struct buffer *out)
{
    return (struct doc_record *)(void *)out->begin;
}

enum document_result extract_record(const struct extraction *extraction)
{
    const struct schema *schema = &extraction->index->schema;
    struct buffer *out = &extraction->tools->record;
    struct reader reader = {
        .to = extraction, .out = out, .result = extraction->document ? DOCUMENT_OK : DOCUMENT_BAD};
    const uint32_t head_len = (uint32_t)sizeof(struct doc_record) + 4U * schema->field_count;
    buffer_clear(out);
    buffer_clear(&extraction->tools->scratch[0]);
    buffer_clear(&extraction->tools->scratch[1]);
    if (!has_room(&reader, head_len)) return reader.result;
    out->at += head_len;
    record_in(out)->field_count = schema->field_count;
    for (; reader.number < schema->field_count; reader.number++) {
        reader.field = &schema->fields[reader.number];
        if (reader.result == DOCUMENT_OK) add_field(&reader);
        record_in(out)->ends[reader.number] = (uint32_t)buffer_len(out);
    }
    if (reader.result == DOCUMENT_OK) return DOCUMENT_OK;
    extract_unpost(schema, record_in(out), extraction->dictionary, extraction->memory, extraction->doc);
    buffer_truncate(out, head_len);
    for (uint16_t i = 0; i < schema->field_count; i++) record_in(out)->ends[i] = head_len;
    return reader.result;
}

void extract_unpost(const struct schema *schema, const struct doc_record *record,
                    struct dictionary *dictionary, struct index_memory *memory, uint16_t doc)
{
    for (uint16_t field = 0; field < schema->field_count; field++) {
        size_t count;
        if (schema->fields[field].kind != FIELD_TEXT && schema->fields[field].kind != FIELD_TAG) continue;
        const uint32_t *ids = record_terms(record, field, &count);
        for (size_t i = 0; i < count; i++)
            if (ids[i]) dictionary_unpost(dictionary, memory, ids[i], doc);
    }
}
