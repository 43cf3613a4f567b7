/* Reading a stored document. A node is one value in it, and is valid until the document's key changes.
 *
 * Small values are stored as their text, in which a step costs a scan of a few kilobytes at most. In larger
 * ones it costs O(log n). Threading: whoever holds the partition. Tests: test/unit/json/. */
#ifndef WEFT_JSON_DOCUMENT_NODE_H
#define WEFT_JSON_DOCUMENT_NODE_H

#include "base/buffer.h"
#include "json/text/text.h"
#include "types/list.h"

struct json_node {
    const struct value *document;
    uint64_t group;    /* of the rows inside it (rows.h); 0: `text` is all of it */
    struct slice text; /* otherwise it only tells the kind */
};

/* Where a value is: the index of a member or element on each level. The root has depth 0. */
struct json_location {
    const uint32_t *indexes;
    uint32_t depth;
};

struct json_child {
    struct json_node node;
    struct slice name; /* as in struct json_item */
    uint32_t index;
};

static inline struct json_node json_node_of_text(struct slice canonical)
{
    return (struct json_node){.text = canonical};
}

static inline enum json_kind json_node_kind(struct json_node node)
{
    return json_text_kind(node.text);
}

struct json_node json_node_root(const struct value *document);
bool json_node_at(struct json_node root, struct json_location location, struct json_node *found);

/* The bytes of a string, without quotes and escapes. Its appended pieces are not read. */
uint64_t json_node_string_len(struct json_node string);

/* ---- containers. False: there is no such child ---- */

uint32_t json_node_count(struct json_node container);
bool json_node_child(struct json_node container, uint32_t index, struct json_child *child);
bool json_node_member(struct json_node object, struct slice name, struct json_child *child);

struct json_iter {
    struct json_node container;
    struct slice items;
    uint32_t index;
    struct list_iter rows;
};
void json_iter_begin(struct json_iter *iter, struct json_node container, uint32_t first_index);
bool json_iter_next(struct json_iter *iter, struct json_child *child);

/* ---- canonical text ---- */

typedef void json_output(void *context, struct slice piece);
void json_node_stream(struct json_node node, json_output *output, void *context); /* allocates nothing */
void json_node_write(struct json_node node, struct buffer *out);
/* Where it is stored, or else in `scratch`, which is cleared first. If that fails, the result is some value
 * of the same kind. */
struct slice json_node_text(struct json_node node, struct buffer *scratch);

#endif
