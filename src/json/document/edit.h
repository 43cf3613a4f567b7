/* Changing a stored document by location, as a single server does.
 * Threading: whoever holds the partition. Tests: test/unit/json/. */
#ifndef WEFT_JSON_DOCUMENT_EDIT_H
#define WEFT_JSON_DOCUMENT_EDIT_H

#include "json/document/node.h"

enum json_verb {
    JSON_SET,    /* replaces a value */
    JSON_ADD,    /* the same for a number, where `text` is the result of an increment */
    JSON_INSERT, /* an element, or a member with a new name, which a command puts at the end */
    JSON_REMOVE, /* `count` elements, one member, or all members; never the root */
    JSON_APPEND, /* a string to a string */
};

/* Its texts are canonical, keep the document within JSON_DEPTH_MAX, and do not point into it. */
struct json_edit {
    enum json_verb verb;
    struct json_location location;
    struct slice text, name;
    uint32_t count;
    bool creates; /* a root or a member, by NX or a merge patch */
};

/* Fills an area of LIST_EMPTY_AREA zeros. After VALUE_NO_MEMORY, list_free() frees what was built. */
int json_document_build(struct value *document, struct slice text, uint64_t hash_seed);
/* The same for malloc'ed text, which it destroys on the way to save memory. */
int json_document_consume(struct value *document, struct slice text, uint64_t hash_seed);

/* For an edit from a file or a peer: does it keep the rules above, and is its location there? `document` is
 * NULL for an absent key. */
bool json_edit_is_valid(const struct value *document, const struct json_edit *edit);
#define JSON_EDIT_COST_MIN 512U
#define JSON_ROWS_GROWTH   12U /* rows take at most so many times the bytes of their text */
/* The most that its own text allocates. json_mutate_reserve() adds what it may do to the other rows. */
uint64_t json_edit_cost(const struct json_edit *edit);
/* Memory must have been reserved in the slab. */
void json_edit_apply(struct value *document, const struct json_edit *edit, uint64_t hash_seed);

#endif
