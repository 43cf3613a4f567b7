/* See schema.h. */
#include "search/schema/schema.h"

#include <stdlib.h>

#include "json/path/path.h"
#include "search/text/stem.h"

#define HNSW_M               16
#define HNSW_EF_CONSTRUCTION 200

const char *const schema_kind_names[] = {"TEXT", "TAG", "NUMERIC", "GEO", "VECTOR", NULL};
const char *const schema_flag_names[] = {"CASESENSITIVE",  "SORTABLE",   "UNF",          "NOSTEM", "NOINDEX",
                                         "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING", NULL};
const char *const schema_option_names[] = {"NOFREQS", "NOFIELDS", "NOOFFSETS", "NOHL", "MAXTEXTFIELDS", NULL};
const char *const schema_type_names[] = {"FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16", "INT8", "UINT8", NULL};
const char *const schema_metric_names[] = {"L2", "IP", "COSINE", NULL};

static bool take_choice(struct search_args *args, const char *option, const char *const *names,
                        uint8_t *choice)
{
    struct slice text;
    const int found = args_take_any(args, names);
    *choice = (uint8_t)found;
    return found >= 0 || (args_text(args, option, &text) &&
                          search_fail(args->error, "Bad arguments for %s: Unknown value `%.*s`", option,
                                      SEARCH_SHOWN(text)));
}

/* ---- fields ---- */

enum vector_option { HAS_TYPE = 1, HAS_DIM = 2, HAS_METRIC = 4, HAS_ALL = 7 };

static bool parse_vector_option(struct schema_field *field, struct search_args *list, unsigned *seen)
{
    static const char *const tunings[] = {"INITIAL_CAP", "BLOCK_SIZE", "EF_RUNTIME", "EPSILON", NULL};
    int64_t dimensions;
    double ignored;
    if (args_take(list, "TYPE")) {
        *seen |= HAS_TYPE;
        return take_choice(list, "vector similarity TYPE", schema_type_names, &field->shape.type);
    }
    if (args_take(list, "DISTANCE_METRIC")) {
        *seen |= HAS_METRIC;
        return take_choice(list, "vector similarity DISTANCE_METRIC", schema_metric_names,
                           &field->shape.metric);
    }
    if (args_take(list, "DIM")) {
        *seen |= HAS_DIM;
        if (!args_integer(list, "vector similarity DIM", 1, VECTOR_DIMENSIONS_MAX, &dimensions)) return false;
        field->shape.dimensions = (uint32_t)dimensions;
        return true;
    }
    if (args_take(list, "M")) return args_integer(list, "vector similarity M", 1, INT32_MAX, &field->hnsw_m);
    if (args_take(list, "EF_CONSTRUCTION"))
        return args_integer(list, "vector similarity EF_CONSTRUCTION", 1, INT32_MAX,
                            &field->hnsw_ef_construction);
    const int tuning = args_take_any(list, tunings);
    return tuning >= 0 ? args_double(list, tunings[tuning], &ignored) : args_reject(list);
}

static bool parse_vector(struct schema_field *field, struct search_args *args)
{
    static const char *const algorithms[] = {"FLAT", "HNSW", NULL};
    struct search_args list;
    uint8_t algorithm;
    unsigned seen = 0;
    if (args_take(args, "SVS-VAMANA")) return search_refuse(args->error, "SVS-VAMANA. Use FLAT or HNSW");
    if (!take_choice(args, "vector similarity algorithm", algorithms, &algorithm) ||
        !args_list(args, "vector similarity number of parameters", &list))
        return false;
    field->is_hnsw = algorithm;
    field->hnsw_m = HNSW_M;
    field->hnsw_ef_construction = HNSW_EF_CONSTRUCTION;
    while (args_remain(&list))
        if (!parse_vector_option(field, &list, &seen)) return false;
    return seen == HAS_ALL ||
           search_fail(args->error,
                       "Missing mandatory parameter: cannot create %s index without specifying %s argument",
                       algorithms[algorithm],
                       !(seen & HAS_TYPE)  ? "TYPE"
                       : !(seen & HAS_DIM) ? "DIM"
                                           : "DISTANCE_METRIC");
}

static bool parse_separator(struct schema_field *field, struct search_args *args)
{
    struct slice text;
    if (!args_text(args, "SEPARATOR", &text)) return false;
    if (text.len > 1)
        return search_fail(args->error, "Tag separator must be a single character. Got `%.*s`",
                           SEARCH_SHOWN(text));
    field->separator = (char)(text.len ? text.ptr[0] : 0);
    return true;
}

static bool parse_weight(struct schema_field *field, struct search_args *args)
{
    return args_double(args, "WEIGHT", &field->weight) &&
           ((field->weight >= 0 && field->weight <= INT32_MAX) ||
            search_fail(args->error, "Bad arguments for WEIGHT: Value is outside acceptable bounds"));
}

/* They end at the first word that is none, which names the next field. */
static bool parse_field_options(struct schema_field *field, struct search_args *args)
{
    for (;;) {
        const int flag = args_take_any(args, schema_flag_names);
        if (flag >= 0) {
            field->flags |= (uint8_t)(1U << flag);
        } else if (field->kind == FIELD_TAG && args_take(args, "SEPARATOR")) {
            if (!parse_separator(field, args)) return false;
        } else if (field->kind == FIELD_TEXT && args_take(args, "WEIGHT")) {
            if (!parse_weight(field, args)) return false;
        } else {
            return field->kind != FIELD_TEXT || !args_take(args, "PHONETIC") ||
                   search_refuse(args->error, "PHONETIC");
        }
    }
}

static bool check_path(struct slice text, struct search_error *error)
{
    struct json_path path;
    const bool is_valid = json_path_compile(&path, text);
    json_path_free(&path);
    if (is_valid) return true;
    return path.is_out_of_memory
               ? search_lack_memory(error)
               : search_fail(error, "Invalid JSONPath '%.*s': %s", SEARCH_SHOWN(text), path.error);
}

static bool parse_field(const struct schema *schema, struct schema_field *field, struct search_args *args)
{
    *field = (struct schema_field){.identifier = *args->at, .name = *args->at, .weight = 1};
    args->at++;
    if (args_take(args, "AS") && !args_text(args, "AS", &field->name)) return false;
    if (schema_find(schema, field->name) >= 0)
        return search_fail(args->error, "Duplicate field in schema - %.*s", SEARCH_SHOWN(field->name));
    if (args_take(args, "GEOSHAPE")) return search_refuse(args->error, "GEOSHAPE");
    const int kind = args_take_any(args, schema_kind_names);
    if (kind < 0)
        return search_fail(args->error, "Invalid field type for field `%.*s`", SEARCH_SHOWN(field->name));
    field->kind = (uint8_t)kind;
    if (kind == FIELD_TAG && !schema->is_json) field->separator = ',';
    if ((kind == FIELD_VECTOR && !parse_vector(field, args)) || !parse_field_options(field, args))
        return false;
    if (field->flags & FIELD_SORTABLE &&
        (kind == FIELD_NUMERIC || schema->is_json || field->flags & FIELD_CASESENSITIVE))
        field->flags |= FIELD_UNF;
    return !schema->is_json || check_path(field->identifier, args->error);
}

static bool parse_fields(struct schema *schema, struct search_args *args, struct search_arena *arena)
{
    if (!args_remain(args)) return search_fail(args->error, "Fields arguments are missing");
    for (; args_remain(args); schema->field_count++) {
        if (schema->field_count == SCHEMA_FIELDS_MAX)
            return search_fail(args->error, "Schema is limited to %d fields", SCHEMA_FIELDS_MAX);
        if (!search_grow(arena, (void *)&schema->fields, schema->field_count, sizeof *schema->fields))
            return search_lack_memory(args->error);
        if (!parse_field(schema, &schema->fields[schema->field_count], args)) return false;
    }
    return true;
}

/* ---- the index's options ---- */

static bool parse_stop_words(struct schema *schema, struct search_args *args, struct search_arena *arena)
{
    struct search_args list;
    struct buffer scratch = {0};
    if (!args_list(args, "STOPWORDS", &list)) return false;
    const size_t count = (size_t)(list.end - list.at);
    struct slice *words = search_alloc(arena, count, sizeof *words);
    bool works = words != NULL;
    for (size_t i = 0; works && i < count; i++) {
        words[i] = text_fold(list.at[i], &scratch);
        works = !scratch.failed && search_copy(arena, &words[i]);
    }
    buffer_free(&scratch);
    if (!works) return search_lack_memory(args->error);
    qsort(words, count, sizeof *words, slice_compare_at);
    schema->stop_words = (struct text_stop_words){words, count};
    schema->has_own_stop_words = true;
    return true;
}

static bool parse_prefixes(struct schema *schema, struct search_args *args)
{
    struct search_args list;
    if (!args_list(args, "PREFIX", &list)) return false;
    if (!args_remain(&list)) return true;
    schema->prefixes = list.at;
    schema->prefix_count = (size_t)(list.end - list.at);
    return true;
}

static bool parse_option(struct schema *schema, struct search_args *args, struct search_arena *arena)
{
    static const char *const refused[] = {"FILTER",      "TEMPORARY",     "LANGUAGE_FIELD",
                                          "SCORE_FIELD", "PAYLOAD_FIELD", NULL};
    static const char *const without_effect[] = {"SKIPINITIALSCAN", "ASYNC", NULL};
    static const char *const key_types[] = {"HASH", "JSON", NULL};
    static const char *const switches[] = {"ENABLE", "DISABLE", NULL};
    struct slice text;
    uint8_t choice;
    if (args_take(args, "ON")) {
        if (!take_choice(args, "ON", key_types, &choice)) return false;
        schema->is_json = choice;
        return true;
    }
    if (args_take(args, "PREFIX")) return parse_prefixes(schema, args);
    if (args_take(args, "STOPWORDS")) return parse_stop_words(schema, args, arena);
    if (args_take(args, "INDEXALL")) return take_choice(args, "INDEXALL", switches, &choice);
    if (args_take(args, "SCORE"))
        return args_double(args, "SCORE", &schema->default_score) &&
               ((schema->default_score >= 0 && schema->default_score <= 1) ||
                search_fail(args->error, "Invalid score: it must be from 0 to 1"));
    if (args_take(args, "LANGUAGE"))
        return args_text(args, "LANGUAGE", &text) &&
               (stem_find_language(text, &schema->language) ||
                search_fail(args->error, "Invalid language `%.*s`", SEARCH_SHOWN(text)));
    int found = args_take_any(args, refused);
    if (found >= 0) return search_refuse(args->error, refused[found]);
    found = args_take_any(args, schema_option_names);
    if (found >= 0) schema->options |= 1U << found;
    return found >= 0 || args_take_any(args, without_effect) >= 0 || args_reject(args);
}

bool schema_parse(struct schema *schema, struct search_args *args, struct search_arena *arena)
{
    static const struct slice any_key = {"", 0};
    *schema = (struct schema){
        .default_score = 1, .prefixes = &any_key, .prefix_count = 1, .stop_words = text_default_stop_words()};
    if (!args_text(args, "the index", &schema->name)) return false;
    while (!args_take(args, "SCHEMA")) {
        if (!args_remain(args)) return search_fail(args->error, "No schema found");
        if (!parse_option(schema, args, arena)) return false;
    }
    return parse_fields(schema, args, arena);
}

bool schema_covers(const struct schema *schema, struct slice key)
{
    for (size_t i = 0; i < schema->prefix_count; i++) {
        const struct slice prefix = schema->prefixes[i];
        if (slice_has_prefix(key, prefix)) return true;
    }
    return false;
}
