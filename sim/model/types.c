/* The types of values: for each, how to free, copy, print it and name its encoding. See internal.h. */
#include "sim/model/collections.h"

#include <stdlib.h>

struct model_object *model_blob_create(enum model_type type, struct slice bytes)
{
    struct model_blob *blob = malloc(sizeof *blob);
    CHECK(blob);
    *blob = (struct model_blob){{.type = type}, bytes_copy(bytes)};
    return &blob->head;
}

static void blob_destroy(struct model_object *object)
{
    bytes_free(((struct model_blob *)object)->bytes);
    free(object);
}

static struct model_object *blob_copy(const struct model_object *object)
{
    return model_blob_create(object->type, ((const struct model_blob *)object)->bytes);
}

static void blob_encodings(const struct model *model, const struct model_object *object, const char *names[4])
{
    names[0] = "raw";
    names[1] = NULL;
}

static void blob_print(const struct model_object *object, FILE *out)
{
    const struct slice bytes = ((const struct model_blob *)object)->bytes;
    fputs(value_print_bytes(bytes, 900, (char[4000]){0}, 4000), out);
}

static const struct model_type_ops types[MODEL_TYPES] = {
    [MODEL_STRING] = {"string", model_string_destroy, model_string_copy, model_string_encodings,
                      model_string_print},
    [MODEL_LIST] = {"list", model_list_destroy, model_list_copy, model_list_encodings, model_list_print},
    [MODEL_SET] = {"set", model_set_destroy, model_set_copy, model_set_encodings, model_set_print},
    [MODEL_ZSET] = {"zset", model_zset_destroy, model_zset_copy, model_zset_encodings, model_zset_print},
    [MODEL_STREAM] = {"stream", model_stream_destroy, model_stream_copy, model_stream_encodings,
                      model_stream_print},
    [MODEL_HASH] = {"hash", model_hash_destroy, model_hash_copy, model_hash_encodings, model_hash_print},
    [MODEL_JSON] = {"ReJSON-RL", blob_destroy, blob_copy, blob_encodings, blob_print},
    [MODEL_BLOOM] = {"MBbloom--", blob_destroy, blob_copy, blob_encodings, blob_print},
};

const struct model_type_ops *model_type_ops(enum model_type type)
{
    return types[type].name != NULL ? &types[type] : NULL;
}
