/* libFuzzer target for JSON paths. The input is a path, after an optional line with a document. Each match
 * must be at its location, and each refusal must have a message of one line. */
#include "json/path/path.h"
#include "json/text/parse.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct matches {
    struct json_node root;
    unsigned count;
};

static bool check_match(void *context, struct json_node node, struct json_location location)
{
    struct matches *matches = context;
    struct json_node there;
    CHECK(json_node_at(matches->root, location, &there));
    CHECK(there.text.ptr == node.text.ptr && there.text.len == node.text.len);
    return ++matches->count < 1000;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice text = {(const char *)data, size};
    struct slice document = SLICE("{\"a\":[1,2.5,\"a\\né\",{\"a\":null,\"b\":[true,[]]}],\"b\":\"a+\"}");
    struct buffer scratch = {0};
    struct json_parsed parsed;
    const char *newline = size ? memchr(text.ptr, '\n', size) : NULL;
    if (newline && json_parse((struct slice){text.ptr, (size_t)(newline - text.ptr)}, &scratch, &parsed)) {
        document = parsed.text;
        text = (struct slice){newline + 1, (size_t)(text.ptr + size - newline - 1)};
    }
    struct matches matches = {.root = json_node_of_text(document)};
    struct json_path path;
    if (json_path_compile(&path, text) && json_path_evaluate(&path, matches.root, check_match, &matches) &&
        json_path_evaluate_missing(&path, matches.root, check_match, &matches)) {
        CHECK(!path.is_static || matches.count <= 1);
        CHECK(path.last_name.len == 0 || json_is_canonical(path.last_name, 0));
    } else {
        CHECK(path.error[0] && !strpbrk(path.error, "\r\n"));
    }
    json_path_free(&path);
    buffer_free(&scratch);
    return 0;
}
