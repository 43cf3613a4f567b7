/* Reads a hash or a JSON document in database 0, as of one time. It expires nothing, and counts as no access.
 * Threading: the partition's holder. */
#ifndef WEFT_SEARCH_INDEX_DOCUMENT_H
#define WEFT_SEARCH_INDEX_DOCUMENT_H

#include "json/path/path.h"
#include "store/partition.h"

struct document {
    struct entry entry;
    int64_t now_ms;
    /* From document_open(): before this time the key, or a field, would not have expired; or INT64_MIN. */
    int64_t expired_ms;
};

/* The time by which keys and fields count as expired. */
static inline int64_t document_now_ms(const struct store_env *env)
{
    return env->expiry_paused ? INT64_MIN : env->now_ms;
}

/* False: the key is absent, has expired, or has another type. */
bool document_open(struct document *document, struct partition *partition, struct slice key, bool is_json,
                   int64_t now_ms);
/* The last millisecond before it or one of its fields expires; or INT64_MAX. */
int64_t document_expiry_ms(const struct document *document);

bool document_field(const struct document *hash, struct slice name, struct slice *value);

enum document_result { DOCUMENT_OK, DOCUMENT_BAD, DOCUMENT_NO_MEMORY };
enum document_result document_visit(const struct document *json, struct slice path, json_path_visit *visit,
                                    void *context);

/* A field, or the first match of a path, as a client gets it: a string without its quotes, and any other JSON
 * as text. It may be in one of the buffers, of which either may fail. False: there is none, or it is null. */
bool document_load(const struct document *document, struct slice identifier, struct buffer scratch[2],
                   struct slice *value);

/* A JSON string's bytes, likewise. */
struct slice document_string(struct json_node string, struct buffer scratch[2]);

#endif
