/* See document.h. */
#include "search/index/document.h"

#include "json/text/parse.h"
#include "types/hash.h"

struct survey {
    uint64_t count;      /* of the fields that have not expired */
    int64_t earliest_ms; /* of their expiry times */
    int64_t expired_ms;  /* since when all the others have */
};

/* Fields that have expired can stay for a while, on a replica for long. */
static struct survey survey_fields(const struct document *hash)
{
    struct hash_iter iter;
    struct hash_field field;
    struct survey survey = {hash_count(&hash->entry.value), hash_earliest_ms(&hash->entry.value), INT64_MIN};
    if (LIKELY(survey.earliest_ms >= hash->now_ms)) return survey;
    survey.earliest_ms = INT64_MAX;
    for (hash_iter_begin(&iter, &hash->entry.value); hash_iter_next(&iter, &field);) {
        if (hash_field_is_due(&field, hash->now_ms)) {
            survey.count--;
            if (field.deadline_ms >= survey.expired_ms) survey.expired_ms = field.deadline_ms + 1;
        } else if (field.deadline_ms != HASH_NO_DEADLINE && field.deadline_ms < survey.earliest_ms) {
            survey.earliest_ms = field.deadline_ms;
        }
    }
    return survey;
}

bool document_open(struct document *document, struct partition *partition, struct slice key, bool is_json,
                   int64_t now_ms)
{
    struct store_env *env = partition->env;
    const bool was_paused = env->expiry_paused;
    env->expiry_paused = true;
    const bool exists =
        entry_find(&document->entry, partition, &(struct key){.name = key, .hash = key_hash(env, key)});
    env->expiry_paused = was_paused;
    document->now_ms = now_ms;
    document->expired_ms = INT64_MIN;
    if (!exists || item_type(document->entry.item) != (is_json ? ITEM_JSON : ITEM_HASH)) return false;
    const int64_t expiry_ms = item_deadline(document->entry.item);
    if (expiry_ms != ITEM_NO_DEADLINE && item_is_hidden(document->entry.item)) return false;
    if (expiry_ms != ITEM_NO_DEADLINE && expiry_ms < now_ms) {
        document->expired_ms = expiry_ms + 1;
        return false;
    }
    if (is_json) return true;
    const struct survey survey = survey_fields(document);
    document->expired_ms = survey.expired_ms;
    return survey.count;
}

int64_t document_expiry_ms(const struct document *document)
{
    const int64_t key_ms = item_deadline(document->entry.item);
    const int64_t field_ms =
        item_type(document->entry.item) == ITEM_HASH ? survey_fields(document).earliest_ms : INT64_MAX;
    return key_ms != ITEM_NO_DEADLINE && key_ms < field_ms ? key_ms : field_ms;
}

bool document_field(const struct document *hash, struct slice name, struct slice *value)
{
    struct hash_field field;
    if (!hash_find(&hash->entry.value, name, &field) || hash_field_is_due(&field, hash->now_ms)) return false;
    *value = field.value;
    return true;
}

enum document_result document_visit(const struct document *json, struct slice path, json_path_visit *visit,
                                    void *context)
{
    struct json_path compiled;
    const bool works = json_path_compile(&compiled, path) &&
                       json_path_evaluate(&compiled, json_node_root(&json->entry.value), visit, context);
    json_path_free(&compiled);
    return works ? DOCUMENT_OK : compiled.is_out_of_memory ? DOCUMENT_NO_MEMORY : DOCUMENT_BAD;
}

struct slice document_string(struct json_node string, struct buffer scratch[2])
{
    return json_unquote(json_node_text(string, &scratch[0]), &scratch[1]);
}

static bool take_first(void *context, struct json_node node, struct json_location location)
{
    *(struct json_node *)context = node;
    return false;
}

bool document_load(const struct document *document, struct slice identifier, struct buffer scratch[2],
                   struct slice *value)
{
    struct json_node node = {0};
    buffer_clear(&scratch[0]);
    buffer_clear(&scratch[1]);
    if (item_type(document->entry.item) == ITEM_HASH) return document_field(document, identifier, value);
    const enum document_result result = document_visit(document, identifier, take_first, &node);
    scratch[0].failed = result == DOCUMENT_NO_MEMORY;
    if (result != DOCUMENT_OK || !node.text.ptr) return false;
    switch (json_node_kind(node)) {
    case JSON_NULL: return false;
    case JSON_BOOLEAN: *value = node.text.ptr[0] == 't' ? SLICE("1") : SLICE("0"); return true;
    case JSON_STRING: *value = document_string(node, scratch); return true;
    default: *value = json_node_text(node, &scratch[0]); return true;
    }
}
