/* The steps of FT.AGGREGATE: results, errors, limits, slicing and lack of memory. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "search/aggregate/pipeline.h"
#include "search/base/arena.h"

#include <stdio.h>
#include <stdlib.h>

static struct schema_field fields[] = {
    {.name = {"n", 1}, .kind = FIELD_NUMERIC},
    {.name = {"t", 1}, .kind = FIELD_TAG, .flags = FIELD_SORTABLE},
};
static const struct schema schema = {.fields = fields, .field_count = 2};
static char long_value[(1 << 20) + 1];
static const struct slice parameters[] = {{"p", 1}, {"6", 1},    {"p", 1},
                                          {"7", 1}, {"long", 4}, {long_value, sizeof long_value}};
static const char *const tags[] = {"b", "a", "b", NULL, "C"};

struct trial {
    size_t rows, limit, bytes;
    int64_t work;
    const char *const *tags; /* five; NULL: the usual ones */
    struct search_error error;
    char text[1024];
};

/* Row i has n = 3 * i modulo the number of rows, and one of `tags`. */
static bool add_row(struct pipeline *pipeline, size_t i, const struct trial *trial)
{
    const struct pipeline_inputs inputs = pipeline_inputs(pipeline);
    const struct slice pairs[] = {SLICE("n"), SLICE("raw"), SLICE("x"), SLICE("y")};
    const char *tag = (trial->tags ? trial->tags : tags)[i % 5];
    struct search_value values[8] = {0};
    for (size_t k = 0; k < inputs.count; k++) {
        if (slice_equal(inputs.names[k], SLICE("n")))
            values[k] = (struct search_value){.kind = SEARCH_NUMBER, .number = (double)(3 * i % trial->rows)};
        if (slice_equal(inputs.names[k], SLICE("t")) && tag)
            values[k] = (struct search_value){.kind = SEARCH_STRING, .string = {tag, strlen(tag)}};
    }
    return pipeline_add_row(pipeline, values, pairs, 2);
}

/* The total, then each row after a bar, without the headers of RESP. */
static void show(const struct pipeline *pipeline, char *text)
{
    text += sprintf(text, "%d", (int)pipeline_total(pipeline));
    for (size_t i = 0; i < pipeline_row_count(pipeline); i++) {
        struct reply reply;
        reply_init(&reply, 3);
        pipeline_reply_row(pipeline, i, &reply);
        reply_raw(&reply, "", 1);
        for (char *line = strtok(reply.begin, "\r\n"); line; line = strtok(NULL, "\r\n"))
            if (*line != '$') text += sprintf(text, " %s", *line == '%' ? "|" : line);
        reply_free(&reply);
    }
}

static bool run_steps(struct trial *trial, struct search_args args, struct search_arena *arena)
{
    const struct pipeline_setup setup = {
        .schema = &schema, .parameters = parameters, .parameter_count = ARRAY_LEN(parameters) / 2};
    struct pipeline *pipeline = pipeline_create(arena, &setup);
    if (!pipeline) return search_lack_memory(args.error);
    while (args_remain(&args)) {
        struct search_args skipped = args;
        assert_true(pipeline_skip_step(&skipped));
        assert_string_equal(args.error->text, "");
        if (!pipeline_parse_step(pipeline, &args)) return false;
        assert_ptr_equal(skipped.at, args.at);
    }
    for (size_t i = 0; i < trial->rows; i++)
        if (!add_row(pipeline, i, trial)) return search_lack_memory(args.error);
    enum pipeline_result result = PIPELINE_MORE;
    while (result == PIPELINE_MORE) {
        int64_t work = trial->work;
        result = pipeline_run_some(pipeline, &work, args.error);
        assert_true(work > -2000 || result == PIPELINE_FAILED);
    }
    if (result == PIPELINE_DONE) show(pipeline, trial->text);
    return result == PIPELINE_DONE;
}

/* Spaces separate the arguments. Returns the rows or the error. */
static const char *run(struct trial *trial, const char *command)
{
    struct slice words[512];
    size_t count = 0;
    for (const char *at = command; *at; at += *at == ' ') {
        words[count] = (struct slice){at, strcspn(at, " ")};
        at += words[count++].len;
    }
    struct search_arena arena = {.limit = trial->limit};
    const bool ok = run_steps(trial, (struct search_args){words, words + count, &trial->error}, &arena);
    trial->bytes = arena.bytes;
    search_arena_free(&arena);
    return ok ? trial->text : trial->error.text;
}

static void expect(const char *command, const char *want)
{
    assert_string_equal(run(&(struct trial){.rows = 5, .work = 1}, command), want);
    assert_string_equal(run(&(struct trial){.rows = 5, .work = INT32_MAX}, command), want);
}

static void steps(void **state)
{
    expect("LIMIT 3 9", "5 | |");
    expect("LOAD 4 @n AS m t LIMIT 2 2", "5 | m 1 t b | m 4");
    expect("LOAD * APPLY @n+1 AS n LIMIT 0 1", "5 | n 1 x y");
    expect("FILTER @n>2", "2 | n 3 | n 4");
    expect("SORTBY 2 @t DESC LOAD 1 n", "5 | t C n 2 | t b n 0 | t b n 1 | t a n 3 | n 4");
    expect("SORTBY 3 @t @n DESC MAX 2", "5 | t a n 3 | t b n 1");
    expect("SORTBY 1 @n LIMIT 1 2 FILTER 1", "2 | n 1 | n 2");
    expect("SORTBY 1 @n LIMIT 0 0", "5");
}

static void expect_of_20(const char *command, const char *want)
{
    assert_string_equal(run(&(struct trial){.rows = 20, .work = 1}, command), want);
}

static void a_sort_keeps_ten_rows_or_its_max_or_its_limit(void **state)
{
    expect_of_20("SORTBY 1 @n FILTER @n>7", "2 | n 8 | n 9");
    expect_of_20("SORTBY 1 @n MAX 0 FILTER @n>7", "2 | n 8 | n 9");
    expect_of_20("SORTBY 1 @n MAX 12 FILTER @n>9", "2 | n 10 | n 11");
    expect_of_20("SORTBY 1 @n LIMIT 18 5", "20 | n 18 | n 19");
    expect_of_20("SORTBY 1 @n MAX 1 LIMIT 11 2", "20 | n 11 | n 12");
    expect_of_20("SORTBY 1 @n FILTER @n>14 LIMIT 1 2", "5 | n 16 | n 17");
    expect_of_20("LIMIT 11 2 SORTBY 2 @n DESC", "20 | n 8 | n 7");
    expect_of_20("SORTBY 1 @n LIMIT 0 12 SORTBY 2 @n DESC FILTER @n<2", "2 | n 1 | n 0");
    expect_of_20("SORTBY 1 @n GROUPBY 0 REDUCE COUNT 0 AS c LIMIT 0 20", "1 | c 10");
}

static void a_sort_ignores_the_case_of_all_letters(void **state)
{
    static const char *const words[] = {"Éz", "\xff", "éa", "É", "Z"};
    assert_string_equal(run(&(struct trial){.rows = 5, .work = 1, .tags = words}, "SORTBY 1 @t"),
                        "5 | t Z | t É | t éa | t Éz | t \xff");
}

static void groups(void **state)
{
    expect("GROUPBY 1 @t REDUCE COUNT 0 AS c", "4 | t b c 2 | t a c 1 | t _ c 1 | t C c 1");
    expect("GROUPBY 1 @t REDUCE COUNT 0 AS c GROUPBY 1 @c REDUCE TOLIST 1 @t AS l",
           "2 | c 2 l *1 b | c 1 l *2 a C");
    expect("GROUPBY 0 REDUCE SUM 1 @n AS s REDUCE MIN 1 @n AS l REDUCE MAX 1 n AS h REDUCE AVG 1 @n AS a",
           "1 | s 10 l 0 h 4 a 2");
    expect("GROUPBY 0 REDUCE STDDEV 1 @n AS s REDUCE COUNT_DISTINCT 1 @t AS d", "1 | s 1.58113883008 d 3");
    expect("GROUPBY 0 REDUCE QUANTILE 2 @n 0.5", "1 | __generated_aliasquantilen,0.5 2");
    expect("GROUPBY 0 REDUCE FIRST_VALUE 4 @n BY @t DESC AS f REDUCE FIRST_VALUE 1 @t AS g", "1 | f 2 g b");
    expect("APPLY split('x,y') AS s GROUPBY 1 @s REDUCE COUNT 0 AS c", "2 | s x c 5 | s y c 5");
    expect("FILTER 0 GROUPBY 0 REDUCE COUNT 0", "0");
}

static void expressions(void **state)
{
    static const char *const cases[][2] = {
        {"1+2*3-4/8", "6.5"},
        {"2^3^2%10", "2"},
        {"-$p*'2'", "-14"},
        {"'a'*2", "_"},
        {"0/0", "nan"},
        {"1<2&&!(2<=1)||0", "1"},
        {"'10'>9", "1"},
        {"'10'>'9'", "0"},
        {"NULL==NULL", "1"},
        {"NULL<1", "0"},
        {"exists(NULL)", "0"},
        {"floor(sqrt(1e+1))", "3"},
        {"upper('a\\'b')", "A'B"},
        {"substr('hello',-2,-1)", "l"},
        {"contains('aaab','aa')", "2"},
        {"startswith('ab','a')", "1"},
        {"format('a%s%%%s',1.5,'b')", "a1.5%b"},
        {"split('a-;;b',';','-')", "*2 a b"},
        {"strlen(to_str(100))", "3"},
        {"case(0,format('%'),2)", "2"},
        {"geodistance('0,0',0,1)", "111226.3"},
        {"timefmt(1709210096)", "2024-02-29T12:34:56Z"},
        {"month(1709210096)", "1706745600"},
        {"dayofweek(1709210096)", "4"},
        {"dayofyear(1709210096)", "59"},
        {"year(-1)", "_"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char command[128], want[128];
        snprintf(command, sizeof command, "APPLY %s AS v LIMIT 4 1", cases[i][0]);
        snprintf(want, sizeof want, "5 | v %s", cases[i][1]);
        expect(command, want);
    }
}

static void errors(void **state)
{
    expect("FILTER @x", "Property `x` not loaded nor in pipeline");
    expect("GROUPBY 1 @t SORTBY 1 @n", "Property `n` not loaded nor in schema");
    expect("GROUPBY 1 @x", "No such property `x`");
    expect("GROUPBY 0 REDUCE HLL 1 @n", "ERR weft's search does not support the reducer `HLL`");
    expect("FILTER parsetime(1)", "ERR weft's search does not support the function `parsetime`");
    expect("FILTER (1", "Syntax error at offset 2 near ''");
    expect("FILTER format('%s')", "Not enough arguments for format");
    expect("LIMIT 1", "Bad arguments for LIMIT: Expected an argument, but none provided");
}

static void expect_repeated(const char *start, const char *piece, int times, const char *want)
{
    char command[4096], *at = command + sprintf(command, "%s", start);
    while (times--) at += sprintf(at, "%s", piece);
    expect(command, want);
}

static void limits(void **state)
{
    expect_repeated("FILTER ", "(", 65, "The expression is too large: the limit is 64 levels");
    expect_repeated("FILTER 1", "+1", 1024, "The expression is too large: the limit is 1024 terms");
    expect_repeated("", "FILTER 1 ", 129, "Too many steps: the limit is 128");
    expect_repeated("APPLY split('a,b') AS s GROUPBY 17", " @s", 17,
                    "The lists of a row form too many groups: the limit is 65536");
    expect_repeated("FILTER 1", "+$long", 17, "The query repeats more than 16777216 bytes of parameters");
    expect("FILTER upper($long)", "The result of upper() is too large: the limit is 1048576 bytes");
}

static void many_rows(void **state)
{
    struct trial trial = {.rows = 50000, .work = 100};
    assert_string_equal(run(&trial, "GROUPBY 1 @n REDUCE COUNT 0 AS c SORTBY 2 @n DESC FILTER 1 LIMIT 7 1"),
                        "50000 | n 49992 c 1");
    assert_true(trial.bytes < 95 * trial.rows);
    assert_string_equal(
        run(&trial, "GROUPBY 0 REDUCE QUANTILE 2 @n 0.9 AS q REDUCE COUNT_DISTINCT 1 @n AS d"),
        "1 | q 44999 d 50000");
    assert_string_equal(run(&trial, "FILTER upper(@t)=='x'"), "0");
    assert_true(trial.bytes < 28 * trial.rows);
}

static void lack_of_memory(void **state)
{
    for (size_t limit = 1;; limit += 2048) {
        struct trial trial = {.rows = 1000, .work = 100, .limit = limit};
        const char *text =
            run(&trial, "APPLY upper(@t) AS u GROUPBY 2 @n @u REDUCE TOLIST 1 @t SORTBY 1 @n FILTER 0");
        if (strcmp(text, "0") == 0) break;
        assert_memory_equal(text, "OOM", 3);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(steps),
        cmocka_unit_test(groups),
        cmocka_unit_test(expressions),
        cmocka_unit_test(errors),
        cmocka_unit_test(limits),
        cmocka_unit_test(many_rows),
        cmocka_unit_test(lack_of_memory),
        cmocka_unit_test(a_sort_keeps_ten_rows_or_its_max_or_its_limit),
        cmocka_unit_test(a_sort_ignores_the_case_of_all_letters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
