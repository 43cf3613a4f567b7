/* Paths into documents: JSONPath as RedisJSON has it, and its legacy form (docs/reference/json-paths.md).
 *
 * A simple path is compiled and evaluated without an allocation. An evaluation has a budget of work, which
 * grows with the document and does not depend on time. Pure. Tests: test/unit/json/json_path_test.c. */
#ifndef WEFT_JSON_PATH_PATH_H
#define WEFT_JSON_PATH_PATH_H

#include "json/document/node.h"

/* It points into itself, so it must not be moved or copied. It does not point into its text. */
struct json_path {
    bool is_legacy; /* not `$`, `$.…` or `$[…`: commands reply with one value, not with an array */
    bool is_root;   /* `$` or `.` */
    bool is_static; /* only single names and indexes, so there is at most one match */
    /* If the last step is one name, without `..`: that name as a canonical string. Otherwise empty. */
    struct slice last_name;
    /* After a function has returned false: the cause, as one line without "ERR ". */
    char error[128];
    bool is_out_of_memory;

    /* private */
    struct path_step *steps, *last;
    struct path_block *blocks;
    bool is_of_valkey;
    bool may_overlap; /* matches can repeat or contain each other */
    struct path_regexes *regexes;
    char *spare;
    size_t spare_bytes;
    alignas(16) char room[768];
};

/* json_path_free() is needed after success, and harmless after failure. `is_legacy` is set in either case. */
bool json_path_compile(struct json_path *path, struct slice text);
void json_path_free(struct json_path *path);
/* Gives a compiled path the meaning that its text has in valkey-json. False: that is not known. */
bool json_path_adapt_to_valkey(struct json_path *path, struct slice text);

/* The location is valid during the call, which must not change the document. False: stop; it is no error. */
typedef bool json_path_visit(void *context, struct json_node node, struct json_location location);

/* Visits the matches in RedisJSON's order. That need not be the document's: a value can match twice, as with
 * `$[0,0]`, or lie inside another match. A path can be evaluated any number of times, on any documents.
 * False: see `error`. Some matches may have been visited by then, so collect them before you use any. */
bool json_path_evaluate(struct json_path *path, struct json_node root, json_path_visit *visit, void *context);

/* For JSON.SET and JSON.MERGE: visits the objects that all steps but the last match, and that lack the member
 * `last_name`; none if that is empty. RedisJSON adds a member only if the path `is_static`. */
bool json_path_evaluate_missing(struct json_path *path, struct json_node root, json_path_visit *visit,
                                void *context);

#endif
