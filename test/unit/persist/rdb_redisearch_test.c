/* RediSearch's indexes in RDB files, in each encoding, and the definitions that they become. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>

#include "store/rdb/rdb_index.h"

/* Inputs are text with a word for each saved value: 12 or 0x0c is a number, ~1.5 a double, 'abc a string with
 * its terminating zero, and =abc a string without. */
#define RULE_17    " 'HASH 1 'p: 0 0 0 0 ~1 0 "
#define RULE_24    RULE_17 "0 "
#define ONE_FIELD  "1 'i 0x53 1 "
#define CREATE     "FT.CREATE i ON HASH PREFIX 1 p: "
#define VECTOR     "'v 0 16 0 -1 "
#define FLAT_WORDS "v VECTOR FLAT 6 TYPE FLOAT64 DIM 3 DISTANCE_METRIC COSINE"
#define HNSW_WORDS "v VECTOR HNSW 8 TYPE FLOAT32 DIM 4 DISTANCE_METRIC IP M 8"

static const char full_input[] =
    "2 'first 0x3d8 3 't 1 '$.t 1 0x21 0 0 ~2 'g 1 '$.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa 8 0 -1 6 ' "
    "'v 1 '$.v 16 0x280 -1 16 2 1 0 0 4 1 1 16 100 20 ~0.5 1 "
    "'JSON 2 'a: 'b: 1 '@n>1 1 'l 1 's 1 'p ~0.5 9 1 2 =the =12 1 'car 2 'x 'y 60000 2 'one 'two "
    "'second 0x13 1 'n 0 2 0 -1 'HASH 1 ' 0 1 '__language 1 '__score 1 '__payload ~1 0 0 -1000 0";
static const char full_output[] =
    "FT.CREATE first ON JSON PREFIX 2 a: b: FILTER @n>1 LANGUAGE_FIELD l SCORE_FIELD s PAYLOAD_FIELD p "
    "LANGUAGE german SCORE 0.5 INDEXALL ENABLE STOPWORDS 2 the 12 TEMPORARY 60 MAXTEXTFIELDS NOOFFSETS "
    "NOFIELDS SCHEMA $.t AS t TEXT WEIGHT 2 SORTABLE $.aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa AS g TAG "
    "$.v AS v VECTOR HNSW 12 TYPE FLOAT32 DIM 4 DISTANCE_METRIC IP EF_CONSTRUCTION 100 EF_RUNTIME 20 "
    "EPSILON 0.5 INDEXMISSING\n"
    "FT.ALIASUPDATE one first\nFT.ALIASUPDATE two first\n"
    "FT.CREATE second ON HASH PREFIX 1  NOHL SCHEMA n NUMERIC\n";

static void write_input(struct rdb_writer *w, unsigned encoding, const char *input)
{
    char *copy = strdup(input), *rest = copy;
    rdb_writer_init(w, true);
    rdb_module_write_begin(w, NULL, "ft_index0", encoding);
    rdb_module_write_unsigned(w, 1); /* before the keys */
    for (char *word; (word = strsep(&rest, " "));) {
        if (*word == '\'' || *word == '=')
            rdb_module_write_string(w, (struct slice){word + 1, strlen(word) - (*word == '=')});
        else if (*word == '~')
            rdb_module_write_double(w, strtod(word + 1, NULL));
        else if (*word)
            rdb_module_write_unsigned(w, strtoull(word, NULL, 0));
    }
    rdb_module_write_end(w);
    free(copy);
}

static int append_line(void *context, struct slice definition)
{
    size_t count;
    struct slice *words = index_definition_read(definition, &count);
    assert_non_null(words);
    for (size_t i = 0; i < count; i++) {
        buffer_append(context, words[i].ptr, words[i].len);
        buffer_append(context, i + 1 < count ? " " : "\n", 1);
    }
    free(words);
    return RDB_OK;
}

/* Reads a copy of exactly `len` bytes, so that a sanitizer sees any read beyond them. */
static int read_input(const struct rdb_writer *w, size_t len, int (*take)(void *, struct slice),
                      void *context)
{
    uint8_t *copy = malloc(len);
    memcpy(copy, w->begin, len);
    struct rdb_reader reader = {.at = copy + 1, .end = copy + len};
    struct rdb_module module;
    int result = rdb_module_read_id(&reader, &module);
    if (result == RDB_OK) result = rdb_redisearch_read(&reader, &module, take, context);
    if (result == RDB_OK) assert_int_equal(rdb_bytes_left(&reader), 0);
    rdb_reader_free(&reader);
    free(copy);
    return result;
}

/* `expected` is NULL if the input must be refused. */
static void check(unsigned encoding, const char *input, const char *expected)
{
    struct rdb_writer w;
    struct buffer lines = {0};
    write_input(&w, encoding, input);
    for (size_t len = 1; len < rdb_writer_len(&w); len++)
        assert_int_equal(read_input(&w, len, append_line, &lines), RDB_CORRUPT);
    const int result = read_input(&w, rdb_writer_len(&w), append_line, &lines);
    buffer_append(&lines, "", 1);
    assert_string_equal(lines.begin, expected ? expected : "");
    assert_int_equal(result, expected ? RDB_OK : RDB_CORRUPT);
    buffer_free(&lines);
    rdb_writer_free(&w);
}

static void check_field(unsigned first, unsigned last, const char *field, const char *expected)
{
    char input[256], output[256];
    for (unsigned encoding = first; encoding <= last; encoding++) {
        snprintf(input, sizeof input, ONE_FIELD "%s%s0 0", field, encoding < 24 ? RULE_17 : RULE_24);
        snprintf(output, sizeof output, CREATE "SCHEMA %s\n", expected ? expected : "");
        check(encoding, input, expected ? output : NULL);
    }
}

static void fields(void **state)
{
    check_field(17, 17, "'t 1 0 -1 0 ~1", "t TEXT");
    check_field(18, 27, "'t 0 1 0 -1 0 ~1", "t TEXT");
    check_field(18, 27, "'t 1 'u 1 0x36f 0 0 ~0.5",
                "u AS t TEXT WEIGHT 0.5 NOSTEM PHONETIC dm:en WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING "
                "SORTABLE UNF NOINDEX");
    check_field(18, 27, "'n 0 2 0x21 0", "n NUMERIC SORTABLE");
    check_field(18, 27, "'g 0 4 0 -1", "g GEO");
    check_field(18, 27, "'t 0 8 0 -1 6 =,", "t TAG");
    check_field(18, 27, "'t 0 8 0x21 0 7 =1", "t TAG SEPARATOR 1 CASESENSITIVE SORTABLE");
    check_field(22, 22, "'s 0 32 0 -1", "s GEOSHAPE FLAT");
    check_field(23, 27, "'s 0 32 0 -1 0", "s GEOSHAPE FLAT");
    check_field(23, 27, "'s 0 32 0 -1 1", "s GEOSHAPE");
}

static void vectors(void **state)
{
    check_field(19, 19, VECTOR "0 1 3 2 1000 1024", FLAT_WORDS);
    check_field(20, 20, VECTOR "24 0 1 3 2 1000 1024", FLAT_WORDS);
    check_field(21, 24, VECTOR "24 0 1 3 2 0 1000 1024", FLAT_WORDS);
    check_field(25, 27, VECTOR "24 0 1 3 2 0", FLAT_WORDS);
    check_field(19, 19, VECTOR "1 0 4 1 1000 8 200 10", HNSW_WORDS);
    check_field(20, 20, VECTOR "16 1 0 4 1 1000 8 200 10", HNSW_WORDS);
    check_field(21, 21, VECTOR "16 1 0 4 1 0 1000 8 200 10", HNSW_WORDS);
    check_field(22, 24, VECTOR "16 2 1 0 0 4 1 0 1000 8 200 10", HNSW_WORDS);
    check_field(25, 26, VECTOR "16 2 1 0 0 4 1 0 8 200 10 ~0.01", HNSW_WORDS);
    check_field(27, 27, VECTOR "16 2 1 0 0 4 1 0 8 200 10 ~0 1", HNSW_WORDS);
    check_field(25, 27, VECTOR "16 2 3 1024 0 4 0 0 0 32 200 0 10 ~0",
                "v VECTOR SVS-VAMANA 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2");
    check_field(25, 27, VECTOR "8 2 3 2048 3 4 0 0 0x10804 40 200 2 10 ~0",
                "v VECTOR SVS-VAMANA 14 TYPE FLOAT16 DIM 4 DISTANCE_METRIC L2 COMPRESSION LeanVec4x8 "
                "TRAINING_THRESHOLD 2048 GRAPH_MAX_DEGREE 40 REDUCE 2");
}

static void indexes(void **state)
{
    check(27, "0", "");
    check(27, full_input, full_output);
    check(27, "1 'i 0x4b 1 'g 0 4 0 -1" RULE_24 "0 0 0", CREATE "STOPWORDS 0 NOFREQS SCHEMA g GEO\n");
    check(27, ONE_FIELD "'t 0 8 0 -1 6 =, 'JSON 1 'p: 0 0 0 0 ~1 0 0 0 0",
          "FT.CREATE i ON JSON PREFIX 1 p: SCHEMA t TAG SEPARATOR ,\n");
}

static void unknown_data_is_refused(void **state)
{
    check(16, "0", NULL);
    check(28, "0", NULL);
    check(27, "0 0", NULL);
    check(27, ONE_FIELD "'g 0 4 0 -1 'LIST 1 'p: 0 0 0 0 ~1 0 0 0 0", NULL);
    check(27, ONE_FIELD "'g 0 4 0 -1 'HASH 1 'p: 0 0 0 0 ~1 31 0 0 0", NULL);
    check_field(27, 27, "=g 0 4 0 -1", NULL);
    check_field(27, 27, "'g 0 64 0 -1", NULL);
    check_field(27, 27, "'g 0 4 0x400 -1", NULL);
    check_field(27, 27, "'t 0 8 0 -1 6 =", NULL);
    check_field(27, 27, "'t 0 1 0 -1 0 ~nan", NULL);
    check_field(18, 18, VECTOR "0 1 3 2 1000 1024", NULL);
    check_field(27, 27, VECTOR "24 0 6 3 2 0", NULL);
    check_field(27, 27, VECTOR "24 0 1 3 3 0", NULL);
    check_field(22, 22, VECTOR "16 1 0 4 1 0 1000 8 200 10", NULL);
    check_field(27, 27, VECTOR "16 2 3 1024 0 4 0 0 5 32 200 0 10 ~0", NULL);
}

static void huge_counts_are_refused(void **state)
{
    check(27, "-1", NULL);
    check(27, "1 'i 0x53 -1", NULL);
    check(27, "1 'i 0x53 0 'HASH -1", NULL);
    check(27, "1 'i 0x5b 0" RULE_24 "-1", NULL);
    check(27, "1 'i 0x153 0" RULE_24 "-1 'a -1", NULL);
    check(27, "1 'i 0x53 0" RULE_24 "0 -1 'a", NULL);
}

static int refuse(void *calls, struct slice definition)
{
    ++*(int *)calls;
    return RDB_NO_MEMORY;
}

static void a_failed_callback_ends_the_read(void **state)
{
    struct rdb_writer w;
    int calls = 0;
    write_input(&w, 27, full_input);
    assert_int_equal(read_input(&w, rdb_writer_len(&w), refuse, &calls), RDB_NO_MEMORY);
    assert_int_equal(calls, 1);
    rdb_writer_free(&w);
}

static void the_module_is_known_by_name(void **state)
{
    assert_true(rdb_redisearch_is_module(&(struct rdb_module){.name = "ft_index0", .version = 99}));
    assert_false(rdb_redisearch_is_module(&(struct rdb_module){.name = "scdtype00"}));
}

static void definitions_read_back(void **state)
{
    const struct slice words[] = {SLICE(INDEX_CREATE), SLICE("a\r\n\0b"), SLICE(""), SLICE("SCHEMA")};
    struct buffer out = {0};
    size_t count;
    index_definition_write(&out, words, ARRAY_LEN(words));
    const struct slice code = {out.begin, buffer_len(&out)};
    assert_true(index_is_definition(code));
    struct slice *back = index_definition_read(code, &count);
    assert_int_equal(count, ARRAY_LEN(words));
    for (size_t i = 0; i < ARRAY_LEN(words); i++) assert_true(slice_equal(back[i], words[i]));
    free(back);
    for (size_t len = 0; len < code.len; len++) {
        assert_null(index_definition_read((struct slice){code.ptr, len}, &count));
        assert_int_equal(count, 0);
    }
    buffer_free(&out);
}

static void malformed_definitions_are_refused(void **state)
{
    const struct slice codes[] = {
        SLICE("#!lua name=library"),
        SLICE("*2\r\n$9\r\nFT.CREATE\r\n$1\r\na\r\n"),
        SLICE("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r\n"),
        SLICE("*3\r\n$9\r\nFT.CREATE\r\n$1\r\na\r\n$1\r\nb\r\nx"),
        SLICE("*4\r\n$14\r\nFT.ALIASUPDATE\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n"),
        SLICE("*99999999999999\r\n$9\r\nFT.CREATE\r\n"),
    };
    for (size_t i = 0; i < ARRAY_LEN(codes); i++) {
        size_t count;
        assert_null(index_definition_read(codes[i], &count));
        assert_int_equal(count, 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(fields),
        cmocka_unit_test(vectors),
        cmocka_unit_test(indexes),
        cmocka_unit_test(unknown_data_is_refused),
        cmocka_unit_test(huge_counts_are_refused),
        cmocka_unit_test(a_failed_callback_ends_the_read),
        cmocka_unit_test(the_module_is_known_by_name),
        cmocka_unit_test(definitions_read_back),
        cmocka_unit_test(malformed_definitions_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
