/* See node.h. */
#include "json/document/rows.h"

#include "json/document/sum.h"

struct json_node json_node_root(const struct value *document)
{
    const struct json_row row = json_row_at(document, 0);
    return (struct json_node){document, row.inner, row.text};
}

bool json_node_at(struct json_node root, struct json_location location, struct json_node *found)
{
    struct json_child child = {.node = root};
    for (uint32_t i = 0; i < location.depth; i++)
        if (!json_node_child(child.node, location.indexes[i], &child)) return false;
    *found = child.node;
    return true;
}

uint64_t json_node_string_len(struct json_node string)
{
    return json_text_string_len(string.text) +
           (string.group ? json_rows_header(string.document, string.group).bytes : 0);
}

/* ---- containers ---- */

/* It also goes through the sums of an opened number, and the pieces of an opened string. */
void json_iter_begin(struct json_iter *iter, struct json_node container, uint32_t first_index)
{
    struct json_item item;
    iter->container = container;
    iter->index = first_index;
    if (container.group) {
        const uint32_t count = list_count(container.document);
        const uint32_t first = json_rows_first(container.document, ROW_SHOWN, container.group);
        list_iter_seek(container.document, first_index < count - first ? first + first_index : count,
                       &iter->rows);
        return;
    }
    iter->items = json_text_items(container.text);
    while (first_index > 0 && json_text_next(&iter->items, &item)) first_index--;
}

bool json_iter_next(struct json_iter *iter, struct json_child *child)
{
    struct json_item item;
    struct slice bytes;
    uint64_t inner = 0;
    if (iter->container.group) {
        if (!list_iter_next(&iter->rows, &bytes)) return false;
        const struct json_row row = json_row_decode(bytes, 0);
        if (row.role != ROW_SHOWN || row.group != iter->container.group) return false;
        item = iter->container.text.ptr[0] == '{' ? json_text_split(row.text)
                                                  : (struct json_item){SLICE(""), row.text};
        inner = row.inner;
    } else if (!json_text_next(&iter->items, &item)) {
        return false;
    }
    *child = (struct json_child){{iter->container.document, inner, item.value}, item.name, iter->index++};
    return true;
}

uint32_t json_node_count(struct json_node container)
{
    struct json_item item;
    struct json_span span = {0};
    if (!json_kind_is_container(json_node_kind(container))) return 0;
    if (container.group) span = json_rows_span(container.document, ROW_SHOWN, container.group);
    for (struct slice items = json_text_inside(container.text); json_text_next(&items, &item);) span.end++;
    return span.end - span.first;
}

bool json_node_child(struct json_node container, uint32_t index, struct json_child *child)
{
    struct json_iter iter;
    if (!json_kind_is_container(json_node_kind(container))) return false;
    json_iter_begin(&iter, container, index);
    return json_iter_next(&iter, child);
}

bool json_node_member(struct json_node object, struct slice name, struct json_child *child)
{
    struct json_iter iter;
    struct json_row row = {.role = ROW_SHOWN, .group = object.group};
    if (json_node_kind(object) != JSON_OBJECT) return false;
    if (!object.group) {
        for (json_iter_begin(&iter, object, 0); json_iter_next(&iter, child);)
            if (slice_equal(child->name, name)) return true;
        return false;
    }
    if (!json_rows_find_member(object.document, name, &row)) return false;
    *child = (struct json_child){json_row_node(object.document, &row),
                                 {row.text.ptr, name.len},
                                 row.index - json_rows_first(object.document, ROW_SHOWN, object.group)};
    return true;
}

/* ---- text ---- */

void json_node_stream(struct json_node node, json_output *output, void *context)
{
    const enum json_kind kind = json_node_kind(node);
    char digits[JSON_NUMBER_MAX];
    struct json_iter iter;
    struct json_child child;
    if (!node.group || kind == JSON_NUMBER) {
        output(context, node.group ? json_sum_format(json_sum_total(node), digits) : node.text);
        return;
    }
    output(context, (struct slice){node.text.ptr, node.text.len - 1});
    for (json_iter_begin(&iter, node, 0); json_iter_next(&iter, &child);) {
        if (kind == JSON_STRING) {
            output(context, json_text_inside(child.node.text));
            continue;
        }
        /* The name and its colon are stored in front of the value. */
        const size_t front = child.name.len + (child.name.len > 0);
        if (child.index) output(context, SLICE(","));
        output(context, (struct slice){child.node.text.ptr - front,
                                       front + (child.node.group ? 0 : child.node.text.len)});
        if (child.node.group) json_node_stream(child.node, output, context);
    }
    output(context, (struct slice){node.text.ptr + node.text.len - 1, 1});
}

static void append(void *context, struct slice piece)
{
    buffer_append(context, piece.ptr, piece.len);
}

void json_node_write(struct json_node node, struct buffer *out)
{
    json_node_stream(node, append, out);
}

struct slice json_node_text(struct json_node node, struct buffer *scratch)
{
    if (!node.group) return node.text;
    buffer_clear(scratch);
    json_node_write(node, scratch);
    return scratch->failed ? node.text : buffer_contents(scratch);
}
