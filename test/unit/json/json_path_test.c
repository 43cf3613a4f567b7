/* JSON paths: their matches and locations, their errors, and their budgets. */
#include "json/path/path.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "json/document/edit.h"
#include "json/document/rows.h"
#include "json/text/parse.h"
#include "test/unit/support/value_fixture.h"

/* Documents and results have ' in place of ". */
static const char shop[] = "{'items':[{'id':1,'name':'Tea','price':4.5,'tags':['hot','leaf']},"
                           "{'id':2,'name':'Café','price':3,'sale':false},"
                           "{'id':3,'name':'teapot','price':20,'tags':[],'sale':null}],"
                           "'id':0,'limit':4.5,'pattern':'^t','broken':'('}";

struct matches {
    struct json_node root;
    struct buffer text;
    size_t count, limit;
};

static struct slice slice_of(const char *text)
{
    return (struct slice){text, strlen(text)};
}

static char *swap_quotes(char *text)
{
    for (char *at = text; *at; at++)
        if (*at == '"' || *at == '\'') *at ^= '"' ^ '\'';
    return text;
}

/* Checks and keeps the first 20. */
static bool collect(void *context, struct json_node node, struct json_location location)
{
    struct matches *matches = context;
    if (matches->count < 20) {
        struct json_node there;
        assert_true(json_node_at(matches->root, location, &there));
        assert_true(there.group == node.group && (node.group || there.text.ptr == node.text.ptr));
        buffer_append(&matches->text, ",", matches->count > 0);
        json_node_write(node, &matches->text);
    }
    return ++matches->count != matches->limit;
}

/* `wanted` is the matches, or a part of the error after a `!`. Returns the number of matches. */
static size_t expect_at(struct json_node root, const char *text, const char *wanted)
{
    struct json_path path;
    struct matches matches = {.root = root};
    const bool is_done =
        json_path_compile(&path, slice_of(text)) && json_path_evaluate(&path, root, collect, &matches);
    buffer_append(&matches.text, "", 1);
    const char *got = is_done ? swap_quotes(matches.text.begin) : path.error;
    if (is_done ? strcmp(got, wanted) != 0 : wanted[0] != '!' || !strstr(got, wanted + 1))
        fail_msg("%.200s gives %.200s, not %s", text, got, wanted);
    json_path_free(&path);
    buffer_free(&matches.text);
    return matches.count;
}

static void store(struct slab *slab, struct fixture_value *document, const char *text)
{
    assert_int_equal(slab_init(slab, &map_memory, 1U << 30), 0);
    fixture_value_init(document, slab, LIST_EMPTY_AREA);
    assert_int_equal(json_document_build(&document->value, slice_of(text), 1), VALUE_OK);
}

static void discard(struct fixture_value *document)
{
    list_free(&document->value);
    slab_destroy(document->value.slab);
    fixture_value_done(document);
}

/* Gives each value its own rows, as edits do. */
static void open_all(struct value *document)
{
    struct json_writer writer = {.document = document};
    for (uint32_t i = 0; i < list_count(document); i++) {
        const struct json_row row = json_row_at(document, i);
        if (row.role == ROW_SHOWN && json_text_kind(json_text_split(row.text).value) >= JSON_NUMBER)
            assert_true(json_rows_open(&writer, i));
    }
}

/* Tries the document as it is first stored, and a small one also with all values opened. */
static size_t expect(const char *document, const char *path, const char *wanted)
{
    char *text = swap_quotes(strdup(document));
    assert_true(json_is_canonical(slice_of(text), JSON_DEPTH_MAX));
    struct slab slab;
    struct fixture_value stored;
    store(&slab, &stored, text);
    const size_t count = expect_at(json_node_root(&stored.value), path, wanted);
    if (strlen(text) < 1000) {
        open_all(&stored.value);
        expect_at(json_node_root(&stored.value), path, wanted);
    }
    discard(&stored);
    free(text);
    return count;
}

static void expect_ids(const char *filter, const char *wanted)
{
    char path[200];
    snprintf(path, sizeof path, "$.items[?%s].id", filter);
    expect(shop, path, wanted);
}

/* Expands a template in which each <part> stands `count` times. The result is in `out`. */
static const char *repeat(struct buffer *out, const char *template, size_t count)
{
    buffer_clear(out);
    for (bool repeats = false; *template; repeats = !repeats) {
        const size_t len = strcspn(template, "<>");
        for (size_t i = 0; i < (repeats ? count : 1); i++) buffer_append(out, template, len);
        template += len + (template[len] != 0);
    }
    buffer_append(out, "", 1);
    return out->begin;
}

static void names(void **state)
{
    expect("7", "$", "7");
    expect(shop, "$.items[1].name", "'Café'");
    expect(shop, "$[ 'limit', \"id\", 'none', 'id' ]", "4.5,0,0");
    expect(shop, "$.items.id", "");
    expect("{'a-b:1':{'é':{'':{'x.y':5}}}}", "$.a-b:1.é['']['x.y']", "5");
    expect("{'\\'\"\\n':1}", "$['\"\\'\n', \"\\\"'\\u000a\"]", "1,1");
}

static void legacy_paths(void **state)
{
    expect("7", ".", "7");
    expect(shop, "items[0].id", "1");
    expect(shop, ".items.[1][\"id\"]", "2");
    expect(shop, "['id']", "0");
    expect(shop, "..id", "0,1,2,3");
    expect("{'a':1,'$a':2}", "$a", "2");
}

static void indexes_and_slices(void **state)
{
    const char *array = "[0,1,2,3,4]";
    expect(array, "$[4,-2,5,4294967296,99999999999999999999]", "4,3");
    expect(array, "$[-9]", "0");
    expect("[]", "$[-1,0,:,::-1]", "");
    expect(array, "$[1:3]", "1,2");
    expect(array, "$[-2:,:-4,3:1]", "3,4,0");
    expect(array, "$[-9:9:2]", "0,2,4");
    expect(array, "$[::-2,3:1:-1]", "4,2,0,3,2");
    expect("{'0':1}", "$[0,:]", "");
}

static void children_come_before_descendants(void **state)
{
    expect("{'a':[1,[2]],'b':{'c':3}}", "$..*", "[1,[2]],{'c':3},1,[2],2,3");
    expect(shop, "$.*[*].tags..[0]", "'hot'");
}

static void comparisons(void **state)
{
    expect_ids("(@.price < $.limit)", "2");
    expect_ids("@.price>=4.5", "1,3");
    expect_ids("3.0 == @.price", "2");
    expect_ids("@.name > 'Tea'", "3");
    expect_ids("@.name <= 5", "");
    expect_ids("@.sale == null", "3");
    expect_ids("@.sale < true", "2");
    expect_ids("@.sale != false", "1,3");
    expect_ids("@.x == @.y", "");
    expect_ids("@.tags[*] == 'leaf'", "1");
    expect_ids("@.tags == ['hot', 'leaf']", "1");
    expect_ids("@.id in [3, 1.0]", "1,3");
    expect_ids("@.id in $..price", "3");
    expect_ids("'hot' nin @.tags", "2,3");
    expect("[{'a':1,'b':[2]},{'a':1},{'a':1,'b':[3]}]", "$[?@=={'b':[2],'a':1}].b", "[2]");
    expect("[9007199254740992,9007199254740993]", "$[?@>9007199254740992]", "9007199254740993");
    expect("['\\n','B']", "$[?@<'A']", "'\\n'");
}

static void logic_and_functions(void **state)
{
    expect_ids("@.sale", "2,3");
    expect_ids("!@.tags || false", "2");
    expect_ids("@.id==1 || @.id==2 && @.sale", "1,2");
    expect_ids("(@.id==1 || @.id==2) && @.sale", "2");
    expect_ids("!(@.tags && @.sale)", "1,2");
    expect_ids("@.tags[?@=='hot' && $.limit]", "1");
    expect_ids("length(@.name)==4 || length(@.tags)==0", "2,3");
    expect_ids("length(@.id)", "");
    expect_ids("count(@..*)==6", "1");
    expect_ids("value(@..sale)==false || value(@.*)", "2");
}

static void regular_expressions(void **state)
{
    expect_ids("@.name =~ '(?i)TEA'", "1,3");
    expect_ids("@.name =~ $.pattern", "3");
    expect_ids("@.name =~ $.broken || @.id =~ '1' || @.name =~ 1", "");
    expect_ids("'Tea, Café' =~ @.name", "1,2");
    expect_ids("match(@.name, 'tea|\\\\w{4}')", "2");
    expect_ids("search(@.name, 'ea')", "1,3");
    expect_ids("@.name =~ '('", "!invalid regular expression in JSON path: missing closing parenthesis");
    expect_ids("@.name =~ '(a)\\\\1'", "!backreferences");
}

static void a_string_in_pieces_is_read_whole(void **state)
{
    struct slab slab;
    struct fixture_value stored;
    store(&slab, &stored, "[\"tea\"]");
    open_all(&stored.value);
    const uint32_t end = list_count(&stored.value);
    const struct json_row piece = {.role = ROW_SHOWN,
                                   .index = end,
                                   .group = json_row_at(&stored.value, end - 1).group,
                                   .place = SLICE("")};
    json_rows_add(&(struct json_writer){.document = &stored.value}, piece, json_text_split(SLICE("\"pot\"")));
    expect_at(json_node_root(&stored.value),
              "$[?@=='teapot' && @>'tea' && length(@)==6 && @=~'pot' && match('teapot',@)]", "'teapot'");
    discard(&stored);
}

static void errors_name_cause_and_place(void **state)
{
    expect("1", "", "!it is empty");
    expect("1", "$..", "!position 4: expected a name");
    expect("1", "$.first name", "!position 9: expected `.` or `[`; write unusual names as ['name']");
    expect("1", "$[a]", "!position 3: expected a quoted name");
    expect("1", "$[0", "!position 4: expected `]`");
    expect("1", "$['a]", "!position 3: EOF while parsing a string");
    expect("1", "$.\xff", "!must be UTF-8");
    expect("1", "$[::0]", "!cannot be 0");
    expect("1", "$[?(@.a==)]", "!position 10: expected a value");
    expect("1", "$[?sum(@)>1]", "!the functions are");
    expect("1", "$[?@.a * 2 > 1]", "!arithmetic");
    expect("1", "$.a.length()", "!computed results");
}

static void what_a_write_needs(void **state)
{
    const struct {
        const char *text, *last_name;
        bool is_legacy, is_static;
        size_t parents;
    } cases[] = {
        {"$", "", false, true, 0},
        {"new", "\"new\"", true, true, 1},
        {"$.a[0].b", "\"b\"", false, true, 0},
        {"$.a[1]['b']", "\"b\"", false, true, 1},
        {".a[3].b", "\"b\"", true, true, 0},
        {"$.x.b", "\"b\"", false, true, 0},
        {"$.a[9]", "", false, true, 0},
        {"$.a[*].b", "\"b\"", false, false, 2},
        {"$..b", "", false, false, 0},
        {"$['x','y']", "", false, false, 0},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct json_path path;
        struct matches matches = {.root = json_node_of_text(SLICE("{\"a\":[{\"b\":1},{},{},[]]}"))};
        assert_true(json_path_compile(&path, slice_of(cases[i].text)));
        assert_null(path.blocks);
        assert_int_equal(path.is_root, i == 0);
        assert_int_equal(path.is_legacy, cases[i].is_legacy);
        assert_int_equal(path.is_static, cases[i].is_static);
        assert_int_equal(path.last_name.len, strlen(cases[i].last_name));
        assert_memory_equal(path.last_name.ptr, cases[i].last_name, path.last_name.len);
        assert_true(json_path_evaluate_missing(&path, matches.root, collect, &matches));
        assert_int_equal(matches.count, cases[i].parents);
        buffer_free(&matches.text);
        json_path_free(&path);
    }
}

static void a_path_can_be_stopped_and_used_again(void **state)
{
    struct json_path path;
    assert_true(json_path_compile(&path, SLICE("$..[?@==$[0]]")));
    const char *documents[] = {"[1,[1,1],1]", "[2,2,2]"};
    for (size_t i = 0; i < ARRAY_LEN(documents); i++) {
        struct matches matches = {.root = json_node_of_text(slice_of(documents[i])), .limit = 2};
        assert_true(json_path_evaluate(&path, matches.root, collect, &matches));
        assert_int_equal(matches.count, 2);
        buffer_free(&matches.text);
    }
    json_path_free(&path);
}

static void explosions_are_refused(void **state)
{
    struct buffer document = {0}, path = {0};
    const char *deep = repeat(&document, "<[>1<]>", JSON_DEPTH_MAX);
    expect(deep, "$..[?@==1]", "1");
    expect(deep, repeat(&path, "$<[0]>", JSON_DEPTH_MAX), "1");
    expect(deep, "$..*..*..*..*", "!too much"); /* matches as text, and work as rows */
    expect_at(json_node_of_text(slice_of(deep)), repeat(&path, "$<[0,0]>", 60), "!matches too much");
    expect(deep, repeat(&path, "$<..[?$>.x<]>", 8), "!nested too deeply");
    expect("[1,2,3]", repeat(&path, "$<[?$>.x<]>", 40), "!too much work");
    expect(repeat(&document, "['<a>!b']", 60000), "$[?@=~'(a+)+$']", "!too much work");
    expect(document.begin, "$[?@=~'[ac]*[bd]']", "!too much work");
    expect("[1]", repeat(&path, "$[?<!!><@.a||>@]", 5000), "1");
    expect("[1]", repeat(&path, "$[?<(>@<)>]", 5000), "!nesting is too deep");
    expect("[1]", repeat(&path, "$[<0,>0]", 100000), "!too long");
    expect("[1]", repeat(&path, "$[?<@=~'a'||>@]", 65), "!too many regular expressions");
    buffer_free(&document);
    buffer_free(&path);
}

static void the_budgets_grow_with_the_document(void **state)
{
    enum { COUNT = 1000000 }; /* beyond the fixed part of both */
    struct buffer document = {0}, wanted = {0};
    repeat(&document, "[<{'a':[0],'x':1},>0]", COUNT);
    assert_int_equal(expect(document.begin, "$..x", repeat(&wanted, "1<,1>", 19)), COUNT);
    buffer_free(&document);
    buffer_free(&wanted);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names),
        cmocka_unit_test(legacy_paths),
        cmocka_unit_test(indexes_and_slices),
        cmocka_unit_test(children_come_before_descendants),
        cmocka_unit_test(comparisons),
        cmocka_unit_test(logic_and_functions),
        cmocka_unit_test(regular_expressions),
        cmocka_unit_test(a_string_in_pieces_is_read_whole),
        cmocka_unit_test(errors_name_cause_and_place),
        cmocka_unit_test(what_a_write_needs),
        cmocka_unit_test(a_path_can_be_stopped_and_used_again),
        cmocka_unit_test(explosions_are_refused),
        cmocka_unit_test(the_budgets_grow_with_the_document),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
