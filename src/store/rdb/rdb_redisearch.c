/* Turns the indexes that RediSearch saves in an RDB file into definitions (contract in rdb_index.h).
 *
 *     data:  when it was saved | count | index* | end mark
 *     index: name | flags | count | field* | rule | [stop words] | [synonyms] | timeout | count | alias*
 *
 * The first error sticks: later reads return zero or an empty string, and every loop ends. Options that have
 * their default value are left out. Tests: test/unit/persist/rdb_redisearch_test.c. */
#include "store/rdb/rdb_index.h"

#include <math.h>
#include <stdlib.h>

/* Of all definitions. Each alias repeats the name of its index, so the input's size is no bound. */
#define DEFINITIONS_BYTES_MAX (16U << 20)

/* Each encoding is named after what it added. 26 changed only indexes on disk, which are not read. */
enum {
    ENCODING_FIRST = 17,
    ENCODING_PATHS = 18,
    ENCODING_VECTORS = 19,
    ENCODING_VECTOR_BYTES = 20,
    ENCODING_MULTI_VECTORS = 21,
    ENCODING_TIERS = 22,
    ENCODING_COORDINATES = 23,
    ENCODING_INDEX_ALL = 24,
    ENCODING_SVS = 25,
    ENCODING_RERANK = 27,
    ENCODING_LAST = 27,
};

enum {
    HAS_TERM_OFFSETS = 0x1,
    HAS_FIELD_BITS = 0x2,
    HAS_STOP_WORDS = 0x8,
    HAS_FREQUENCIES = 0x10,
    HAS_BYTE_OFFSETS = 0x40,
    HAS_WIDE_SCHEMA = 0x80,
    HAS_SYNONYMS = 0x100,
    HAS_TIMEOUT = 0x200,
};

enum { KIND_TEXT = 1, KIND_NUMERIC = 2, KIND_GEO = 4, KIND_TAG = 8, KIND_VECTOR = 16, KIND_SHAPE = 32 };

enum {
    OPTION_SORTABLE = 0x1,
    OPTION_NO_STEM = 0x2,
    OPTION_NO_INDEX = 0x4,
    OPTION_PHONETIC = 0x8,
    OPTION_UNNORMALIZED = 0x20,
    OPTION_SUFFIX_TRIE = 0x40,
    OPTION_UNORDERED = 0x80, /* follows from the JSON path */
    OPTION_EMPTY = 0x100,
    OPTION_MISSING = 0x200,
    OPTIONS_KNOWN = OPTION_SORTABLE | OPTION_NO_STEM | OPTION_NO_INDEX | OPTION_PHONETIC |
                    OPTION_UNNORMALIZED | OPTION_SUFFIX_TRIE | OPTION_UNORDERED | OPTION_EMPTY |
                    OPTION_MISSING,
};

enum { TAG_CASE_SENSITIVE = 0x1 };
enum { ALGORITHM_FLAT, ALGORITHM_HNSW, ALGORITHM_TIERED, ALGORITHM_SVS };

/* These lists are in the order of the saved numbers. */
static const char *const element_types[] = {"FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"};
static const char *const metrics[] = {"L2", "IP", "COSINE"};
static const char *const languages[] = {
    "english",    "arabic",  "basque",    "catalan",    "chinese",   "danish",  "dutch",      "finnish",
    "french",     "german",  "greek",     "hindi",      "hungarian", "italian", "indonesian", "irish",
    "lithuanian", "nepali",  "norwegian", "portuguese", "romanian",  "russian", "spanish",    "swedish",
    "tamil",      "turkish", "armenian",  "serbian",    "yiddish",   "tagalog", "malay",
};

/* A list of strings, each behind its length. */
struct strings {
    struct buffer bytes;
    size_t count;
};

struct parser {
    struct rdb_reader *reader;
    unsigned encoding;
    int result;
    bool is_json;
    struct strings words;       /* of the current index */
    struct strings definitions; /* held back until all the data has been read */
};

static void strings_add(struct strings *list, struct slice string)
{
    buffer_append(&list->bytes, &string.len, sizeof string.len);
    buffer_append(&list->bytes, string.ptr, string.len);
    list->count++;
}

static struct slice strings_next(const struct strings *list, size_t *offset)
{
    size_t len;
    CHECK(!list->bytes.failed && *offset + sizeof len <= buffer_len(&list->bytes));
    memcpy(&len, list->bytes.begin + *offset, sizeof len);
    *offset += sizeof len + len;
    return (struct slice){list->bytes.begin + *offset - len, len};
}

/* ---- input ---- */

static bool is_ok(const struct parser *p)
{
    return p->result == RDB_OK;
}

static bool require(struct parser *p, bool condition)
{
    if (is_ok(p) && !condition) p->result = RDB_CORRUPT;
    return is_ok(p);
}

static uint64_t read_number(struct parser *p)
{
    uint64_t number = 0;
    if (is_ok(p)) p->result = rdb_module_read_unsigned(p->reader, &number);
    return is_ok(p) ? number : 0;
}

static uint64_t read_below(struct parser *p, uint64_t limit)
{
    const uint64_t number = read_number(p);
    return require(p, number < limit) ? number : 0;
}

static bool read_bool(struct parser *p)
{
    return read_below(p, 2);
}

static double read_double(struct parser *p)
{
    double number = 0;
    if (is_ok(p)) p->result = rdb_module_read_double(p->reader, &number);
    return require(p, !isnan(number)) ? number : 0;
}

/* Valid until the next string is read. */
static struct slice read_bytes(struct parser *p)
{
    struct slice bytes = SLICE("");
    if (is_ok(p)) p->result = rdb_module_read_string(p->reader, &bytes);
    return is_ok(p) ? bytes : SLICE("");
}

/* Most strings are saved with their terminating zero. */
static struct slice read_text(struct parser *p)
{
    struct slice text = read_bytes(p);
    if (require(p, text.len && !text.ptr[text.len - 1])) text.len--;
    return text;
}

/* ---- output ---- */

static void add(struct parser *p, struct slice word)
{
    strings_add(&p->words, word);
}

static void add_word(struct parser *p, const char *word)
{
    add(p, (struct slice){word, strlen(word)});
}

static void add_if(struct parser *p, bool condition, const char *word)
{
    if (condition) add_word(p, word);
}

static void add_number(struct parser *p, const char *name, uint64_t number)
{
    char text[NUMBER_I64_MAX];
    add_word(p, name);
    add(p, (struct slice){text, number_format_u64(text, number)});
}

static void add_double(struct parser *p, const char *name, double number)
{
    char text[NUMBER_DOUBLE_MAX];
    add_word(p, name);
    add(p, (struct slice){text, number_format_double(text, number)});
}

static void add_definition(struct parser *p, const struct slice *words, size_t count)
{
    struct buffer code = {0};
    if (!require(p, buffer_len(&p->definitions.bytes) <= DEFINITIONS_BYTES_MAX)) return;
    index_definition_write(&code, words, count);
    strings_add(&p->definitions, (struct slice){code.begin, buffer_len(&code)});
    if (code.failed || p->definitions.bytes.failed) p->result = RDB_NO_MEMORY;
    buffer_free(&code);
}

/* Runs `read` and drops the words that it adds. Returns how many they were. */
static size_t count_words(struct parser *p, void (*read)(struct parser *, uint64_t), uint64_t argument)
{
    const size_t len = buffer_len(&p->words.bytes), before = p->words.count;
    read(p, argument);
    const size_t count = p->words.count - before;
    buffer_truncate(&p->words.bytes, len);
    p->words.count = before;
    return count;
}

/* ---- vectors ---- */

/* In these two, zero stands for the default as well. */
static void read_tuning(struct parser *p, const char *name, uint64_t by_default)
{
    const uint64_t number = read_number(p);
    if (number && number != by_default) add_number(p, name, number);
}

static void read_epsilon(struct parser *p)
{
    const double epsilon = read_double(p);
    /* The default of SVS is a float. */
    if (epsilon != 0 && epsilon != 0.01 && epsilon != (double)0.01F) add_double(p, "EPSILON", epsilon);
}

static void read_hnsw(struct parser *p)
{
    read_tuning(p, "M", 16);
    read_tuning(p, "EF_CONSTRUCTION", 200);
    read_tuning(p, "EF_RUNTIME", 10);
    if (p->encoding >= ENCODING_SVS) read_epsilon(p);
    if (p->encoding >= ENCODING_RERANK) read_bool(p); /* matters only on disk */
}

static void read_svs(struct parser *p, uint64_t training_threshold)
{
    static const struct {
        uint64_t code;
        const char *name;
    } compressions[] = {{1, "GlobalSQ8"},       {4, "LVQ4"},       {8, "LVQ8"},
                        {0x404, "LVQ4x4"},      {0x804, "LVQ4x8"}, {0x10804, "LeanVec4x8"},
                        {0x10808, "LeanVec8x8"}};
    const uint64_t code = read_number(p);
    size_t i = 0;
    while (i < ARRAY_LEN(compressions) && compressions[i].code != code) i++;
    if (code && require(p, i < ARRAY_LEN(compressions))) {
        add_word(p, "COMPRESSION");
        add_word(p, compressions[i].name);
        if (training_threshold != 10240) add_number(p, "TRAINING_THRESHOLD", training_threshold);
    }
    read_tuning(p, "GRAPH_MAX_DEGREE", 32);
    read_tuning(p, "CONSTRUCTION_WINDOW_SIZE", 200);
    read_tuning(p, "REDUCE", 0);
    read_tuning(p, "SEARCH_WINDOW_SIZE", 10);
    read_epsilon(p);
}

static void read_vector_attributes(struct parser *p, uint64_t algorithm)
{
    const bool is_tiered = algorithm != ALGORITHM_FLAT && p->encoding >= ENCODING_TIERS;
    const uint64_t threshold = is_tiered ? read_number(p) : 0;
    add_word(p, "TYPE");
    add_word(p, element_types[read_below(p, ARRAY_LEN(element_types))]);
    add_number(p, "DIM", read_number(p));
    add_word(p, "DISTANCE_METRIC");
    add_word(p, metrics[read_below(p, ARRAY_LEN(metrics))]);
    if (p->encoding >= ENCODING_MULTI_VECTORS) read_bool(p); /* follows from the JSON path */
    if (p->encoding < ENCODING_SVS) {
        /* The initial capacity and the block size are only hints for allocation. */
        read_number(p);
        if (algorithm == ALGORITHM_FLAT) read_number(p);
    }
    if (algorithm == ALGORITHM_HNSW) read_hnsw(p);
    if (algorithm == ALGORITHM_SVS) read_svs(p, threshold);
}

static uint64_t read_algorithm(struct parser *p)
{
    const uint64_t outer = read_number(p);
    if (outer == ALGORITHM_FLAT) return outer;
    const bool has_tiers = p->encoding >= ENCODING_TIERS;
    require(p, outer == (has_tiers ? ALGORITHM_TIERED : ALGORITHM_HNSW));
    const uint64_t inner = has_tiers ? read_number(p) : outer;
    require(p, inner == ALGORITHM_HNSW || (inner == ALGORITHM_SVS && p->encoding >= ENCODING_SVS));
    return inner;
}

static void read_vector(struct parser *p)
{
    require(p, p->encoding >= ENCODING_VECTORS);
    if (p->encoding >= ENCODING_VECTOR_BYTES) read_number(p);
    const uint64_t algorithm = read_algorithm(p);
    const char *name = algorithm == ALGORITHM_FLAT   ? "FLAT"
                       : algorithm == ALGORITHM_HNSW ? "HNSW"
                                                     : "SVS-VAMANA";
    /* The command has the number of words in front of them, so they are read twice. */
    const uint8_t *attributes = p->reader->at;
    add_word(p, "VECTOR");
    add_number(p, name, count_words(p, read_vector_attributes, algorithm));
    p->reader->at = attributes;
    read_vector_attributes(p, algorithm);
}

/* ---- fields ---- */

static void read_field_name(struct parser *p)
{
    const uint8_t *name = p->reader->at;
    read_text(p);
    if (p->encoding >= ENCODING_PATHS && read_bool(p)) {
        add(p, read_text(p));
        add_word(p, "AS");
    }
    const uint8_t *end = p->reader->at;
    p->reader->at = name;
    add(p, read_text(p));
    p->reader->at = end;
}

static void read_text_field(struct parser *p)
{
    read_number(p); /* its number among the text fields */
    const double weight = read_double(p);
    add_word(p, "TEXT");
    if (weight != 1) add_double(p, "WEIGHT", weight);
}

/* Returns whether it is case-sensitive. */
static bool read_tag_field(struct parser *p)
{
    const bool is_case_sensitive = read_number(p) & TAG_CASE_SENSITIVE;
    const struct slice separator = read_bytes(p);
    add_word(p, "TAG");
    if (require(p, separator.len == 1) && separator.ptr[0] != (p->is_json ? '\0' : ',')) {
        add_word(p, "SEPARATOR");
        add(p, separator);
    }
    add_if(p, is_case_sensitive, "CASESENSITIVE");
    return is_case_sensitive;
}

static void read_shape_field(struct parser *p)
{
    const bool is_spherical = p->encoding >= ENCODING_COORDINATES && read_bool(p);
    add_word(p, "GEOSHAPE");
    add_if(p, !is_spherical, "FLAT");
}

static void add_field_options(struct parser *p, uint64_t options)
{
    add_if(p, options & OPTION_NO_STEM, "NOSTEM");
    /* The matcher is not saved; all that RediSearch accepts are the same algorithm. */
    add_if(p, options & OPTION_PHONETIC, "PHONETIC");
    add_if(p, options & OPTION_PHONETIC, "dm:en");
    add_if(p, options & OPTION_SUFFIX_TRIE, "WITHSUFFIXTRIE");
    add_if(p, options & OPTION_EMPTY, "INDEXEMPTY");
    add_if(p, options & OPTION_MISSING, "INDEXMISSING");
    add_if(p, options & OPTION_SORTABLE, "SORTABLE");
    add_if(p, options & OPTION_UNNORMALIZED, "UNF");
    add_if(p, options & OPTION_NO_INDEX, "NOINDEX");
}

static void read_field(struct parser *p)
{
    int64_t sort_position;
    read_field_name(p);
    const uint64_t kind = read_number(p), options = read_number(p);
    if (require(p, !(options & ~(uint64_t)OPTIONS_KNOWN)))
        p->result = rdb_module_read_signed(p->reader, &sort_position);
    bool implies_unf = p->is_json || kind == KIND_NUMERIC;
    switch (kind) {
    case KIND_TEXT: read_text_field(p); break;
    case KIND_NUMERIC: add_word(p, "NUMERIC"); break;
    case KIND_GEO: add_word(p, "GEO"); break;
    case KIND_TAG: implies_unf |= read_tag_field(p); break;
    case KIND_VECTOR: read_vector(p); break;
    case KIND_SHAPE: read_shape_field(p); break;
    default: require(p, false);
    }
    add_field_options(p, implies_unf ? options & ~(uint64_t)OPTION_UNNORMALIZED : options);
}

static void read_fields(struct parser *p, uint64_t count)
{
    for (; count && is_ok(p); count--) read_field(p);
}

/* ---- indexes ---- */

static void read_list(struct parser *p, const char *name, struct slice (*read)(struct parser *))
{
    uint64_t count = read_number(p);
    add_number(p, name, count);
    for (; count && is_ok(p); count--) add(p, read(p));
}

static void read_optional(struct parser *p, const char *name, struct slice by_default)
{
    const struct slice value = read_bool(p) ? read_text(p) : by_default;
    if (slice_equal(value, by_default)) return;
    add_word(p, name);
    add(p, value);
}

static void read_rule(struct parser *p)
{
    const struct slice type = read_text(p);
    p->is_json = slice_equal(type, SLICE("JSON"));
    require(p, p->is_json || slice_equal(type, SLICE("HASH")));
    add_word(p, "ON");
    add(p, type);
    read_list(p, "PREFIX", read_text);
    read_optional(p, "FILTER", SLICE(""));
    read_optional(p, "LANGUAGE_FIELD", SLICE("__language"));
    read_optional(p, "SCORE_FIELD", SLICE("__score"));
    read_optional(p, "PAYLOAD_FIELD", SLICE("__payload"));
    const double score = read_double(p);
    const uint64_t language = read_below(p, ARRAY_LEN(languages));
    add_if(p, language, "LANGUAGE");
    add_if(p, language, languages[language]);
    if (score != 1) add_double(p, "SCORE", score);
    const bool indexes_all = p->encoding >= ENCODING_INDEX_ALL && read_bool(p);
    add_if(p, indexes_all, "INDEXALL");
    add_if(p, indexes_all, "ENABLE");
}

static void skip_synonyms(struct parser *p)
{
    for (uint64_t terms = read_number(p); terms && is_ok(p); terms--) {
        read_bytes(p);
        for (uint64_t groups = read_number(p); groups && is_ok(p); groups--) read_bytes(p);
    }
}

/* SKIPINITIALSCAN is left out: it applied only to the keys that existed when the index was created. */
static void read_index_options(struct parser *p, uint64_t flags)
{
    read_rule(p);
    if (flags & HAS_STOP_WORDS) read_list(p, "STOPWORDS", read_bytes);
    if (flags & HAS_SYNONYMS) skip_synonyms(p);
    const uint64_t timeout_ms = read_number(p);
    if (flags & HAS_TIMEOUT) add_number(p, "TEMPORARY", timeout_ms / 1000 + (timeout_ms % 1000 != 0));
    add_if(p, flags & HAS_WIDE_SCHEMA, "MAXTEXTFIELDS");
    add_if(p, !(flags & HAS_TERM_OFFSETS), "NOOFFSETS");
    add_if(p, (flags & HAS_TERM_OFFSETS) && !(flags & HAS_BYTE_OFFSETS), "NOHL");
    add_if(p, !(flags & HAS_FIELD_BITS), "NOFIELDS");
    add_if(p, !(flags & HAS_FREQUENCIES), "NOFREQS");
}

/* Adds the definition of the index, then reads its aliases. */
static void finish_index(struct parser *p)
{
    if (!is_ok(p)) return;
    struct slice *words = p->words.bytes.failed ? NULL : calloc(p->words.count, sizeof *words);
    if (!words) {
        p->result = RDB_NO_MEMORY;
        return;
    }
    for (size_t i = 0, offset = 0; i < p->words.count; i++) words[i] = strings_next(&p->words, &offset);
    add_definition(p, words, p->words.count);
    for (uint64_t count = read_number(p); count && is_ok(p); count--) {
        const struct slice alias[] = {SLICE(INDEX_ALIAS), read_text(p), words[1]};
        add_definition(p, alias, ARRAY_LEN(alias));
    }
    free(words);
}

static void read_index(struct parser *p)
{
    buffer_clear(&p->words.bytes);
    p->words.count = 0;
    add_word(p, INDEX_CREATE);
    add(p, read_text(p));
    const uint64_t flags = read_number(p), field_count = read_number(p);
    /* The fields are saved before the type of the keys, on which their defaults depend. Come back for
     * them. */
    const uint8_t *fields = p->reader->at;
    count_words(p, read_fields, field_count);
    read_index_options(p, flags);
    const uint8_t *aliases = p->reader->at;
    p->reader->at = fields;
    add_word(p, "SCHEMA");
    read_fields(p, field_count);
    p->reader->at = aliases;
    finish_index(p);
}

bool rdb_redisearch_is_module(const struct rdb_module *module)
{
    return strcmp(module->name, "ft_index0") == 0;
}

int rdb_redisearch_read(struct rdb_reader *reader, const struct rdb_module *module,
                        int (*take)(void *context, struct slice definition), void *context)
{
    CHECK(rdb_redisearch_is_module(module));
    struct parser p = {.reader = reader, .encoding = module->version, .result = RDB_OK};
    require(&p, p.encoding >= ENCODING_FIRST && p.encoding <= ENCODING_LAST);
    read_number(&p); /* Redis notes whether the data comes before or after the keys */
    for (uint64_t count = read_number(&p); count && is_ok(&p); count--) read_index(&p);
    if (is_ok(&p)) p.result = rdb_module_read_end(reader);
    for (size_t i = 0, offset = 0; i < p.definitions.count && is_ok(&p); i++)
        p.result = take(context, strings_next(&p.definitions, &offset));
    buffer_free(&p.words.bytes);
    buffer_free(&p.definitions.bytes);
    return p.result;
}
