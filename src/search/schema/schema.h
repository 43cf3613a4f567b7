/* The definition of an index, as FT.CREATE gives it. It never changes, so any thread may read it. Pure. */
#ifndef WEFT_SEARCH_SCHEMA_SCHEMA_H
#define WEFT_SEARCH_SCHEMA_SCHEMA_H

#include "search/base/args.h"
#include "search/text/text.h"
#include "search/vector/vector.h"

#define SCHEMA_FIELDS_MAX 1024

enum field_kind { FIELD_TEXT, FIELD_TAG, FIELD_NUMERIC, FIELD_GEO, FIELD_VECTOR };

/* In the order of FT.INFO. */
enum field_flag {
    FIELD_CASESENSITIVE = 1 << 0,
    FIELD_SORTABLE = 1 << 1,
    FIELD_UNF = 1 << 2, /* it sorts with its letter case */
    FIELD_NOSTEM = 1 << 3,
    FIELD_NOINDEX = 1 << 4, /* no condition matches it */
    FIELD_WITHSUFFIXTRIE = 1 << 5,
    FIELD_INDEXEMPTY = 1 << 6,
    FIELD_INDEXMISSING = 1 << 7,
};

struct schema_field {
    struct slice identifier; /* a hash's field, or a JSON path */
    struct slice name;       /* in queries */
    uint8_t kind, flags;
    char separator; /* FIELD_TAG; 0: none */
    double weight;  /* FIELD_TEXT */
    struct vector_shape shape;
    bool is_hnsw;
    int64_t hnsw_m, hnsw_ef_construction; /* only for FT.INFO */
};

struct schema {
    struct slice name;
    bool is_json;
    bool has_own_stop_words;
    uint8_t language;
    unsigned options; /* a bit for each of schema_option_names */
    double default_score;
    const struct slice *prefixes; /* at least one, which may be empty */
    size_t prefix_count;
    struct text_stop_words stop_words;
    struct schema_field *fields;
    uint16_t field_count;
};

/* By enum or by bit. Each ends with NULL. */
extern const char *const schema_kind_names[], *const schema_flag_names[], *const schema_option_names[];
extern const char *const schema_type_names[], *const schema_metric_names[];

/* Reads all arguments after the command's name. The schema points into them, and into the arena. */
bool schema_parse(struct schema *schema, struct search_args *args, struct search_arena *arena);
bool schema_covers(const struct schema *schema, struct slice key);

/* Returns its place, or -1. */
static inline int schema_find(const struct schema *schema, struct slice name)
{
    for (int i = 0; i < schema->field_count; i++)
        if (slice_equal(schema->fields[i].name, name)) return i;
    return -1;
}

#endif
