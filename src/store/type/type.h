/* What differs by type of value, as one table for each type, with one row for each of its record ops.
 *
 * The core types are in this directory. Any other has a directory of its own above command/. All are listed
 * in server/types.c. Strings are not collections: they have only a name, a digest, rows and an RDB form here.
 * The callbacks run under the partition's lock. Tests: test/unit/store/store_apply_test.c. */
#ifndef WEFT_STORE_TYPE_TYPE_H
#define WEFT_STORE_TYPE_TYPE_H

#include "base/sha1.h"
#include "store/replay/apply.h"

struct cell_type; /* how a type merges: crdt/ */
struct rdb_reader;
struct rdb_writer;
struct slicer_type;
struct tell_place;
struct telling;

/* ---- record ops ---- */

#define RECORD_ANY SIZE_MAX
#define RECORD_INT sizeof(int64_t)

/* Takes one command for Redis replicas; argv[0] is its name. */
typedef void record_command_output(void *context, const struct slice *argv, int argc);

struct record_row {
    uint8_t args_count;
    size_t lens[RECORD_ARGS_MAX]; /* of the arguments, or RECORD_ANY */
    /* The record has that form. A collection's entry is of the row's type, or absent. NULL: the op is not
     * about a key. */
    enum apply_result (*apply)(struct entry *entry, const struct record *record);
    /* tell_concerns(). NULL: never, because what it changes is written after the last element. */
    bool (*concerns)(struct tell_place *place, const struct store_env *env, struct record *record);
    /* Repeats the change on a Redis replica; the entry has changed already. NULL or false: the whole value is
     * sent with RESTORE. Only for modules' types: replication/primary/unit.c batches the core's commands. */
    bool (*command)(const struct entry *entry, const struct record *record, record_command_output *output,
                    void *context);
    bool removes;          /* it may leave nothing that has its dot */
    bool is_whole;         /* what the key held before does not matter */
    bool has_optional_arg; /* old files have one more argument */
};

/* ---- types ---- */

/* A module's type in RDB files (store/rdb/rdb_module.h). */
struct module_format {
    const char *name;  /* nine characters; NULL: unused */
    uint32_t versions; /* a bit for each that `read` takes */
    /* Reads the fields, but not their end mark, into an empty area. After an error the caller frees it. */
    int (*read)(struct rdb_reader *reader, unsigned version, struct value *value,
                const struct store_env *env);
    bool has_opaque_strings; /* past the first 4 KiB of a string, any bytes are valid */
};

#define VALUE_NUMBER_OF_MODULES 5

struct error_rate {
    double actual, intended;
};

struct value_type {
    const char *name;     /* as TYPE replies */
    uint8_t redis_number; /* of the type, for digests */
    bool may_be_empty;    /* otherwise the key goes when its count is 0 */
    uint32_t empty_area;  /* so many zeros are an empty value */

    /* See types/value.h. An area whose first byte is 0 owns nothing; any other has 80 bytes at most. */
    const char *(*encoding)(const struct value *value);
    uint64_t (*count)(const struct value *value);
    uint64_t (*elements)(const struct value *value); /* as users count them, for TOP; NULL: `count` */
    struct error_rate (*error_rate)(const struct value *value); /* NULL: its answers are exact */
    uint64_t (*memory)(const struct value *value);              /* beside the area */
    void (*free)(struct value *value);
    bool (*free_some)(struct value *value, uint32_t *cursor, uint32_t *work);
    int (*copy_some)(const struct value *from, struct value *copy, uint32_t *cursor, uint32_t *work);
    bool (*compact_some)(struct value *value, uint64_t *cursor, uint32_t *work);
    void (*verify)(const struct value *value);
    void (*digest)(uint8_t digest[SHA1_BYTES], const struct entry *entry);

    const struct record_row *rows; /* RECORD_OP_COUNT of them, by op; those of other types are zero */
    /* Calls tell_say() from the place on, at least while tell_has_room(). False: that was all. */
    bool (*tell)(struct telling *telling, struct tell_place *place);

    /* Writes the type byte, the name unless it is NULL, and the value. Returns the first RDB version that has
     * this form. It is also the form of RECORD_KEY_STORE, so it must lose nothing. */
    uint16_t (*rdb_write)(struct rdb_writer *w, const struct slice *name, const struct entry *entry);
    uint64_t (*rdb_bytes)(const struct value *value); /* about the length of that; NULL: `memory` */
    struct module_format formats[3];
    const char *module_name; /* for MODULE LIST; NULL: a core type */
    uint32_t module_version;
};

/* For a type whose values are lists (types/list.h). */
uint64_t value_count_list(const struct value *list);
#define VALUE_TYPE_STORED_AS_LIST                                                                            \
    .empty_area = LIST_EMPTY_AREA, .count = value_count_list, .memory = list_memory, .free = list_free,      \
    .free_some = list_free_some, .copy_some = list_copy_some, .compact_some = list_compact_some

extern const struct value_type string_value_type, list_value_type, set_value_type, zset_value_type,
    hash_value_type, stream_value_type;

/* ---- the registry ---- */

struct type_registration {
    const struct value_type *value;
    const struct cell_type *cell;
    const struct slicer_type *slicer; /* persist/shard/slicer.h; NULL for the core types */
};
extern const struct type_registration type_registry[ITEM_TYPE_COUNT]; /* server/types.c */

static inline const struct value_type *value_type_of(enum item_type type)
{
    return type_registry[type].value;
}

static inline const struct value_type *entry_type(const struct entry *entry)
{
    return value_type_of(item_type(entry->item));
}

/* Whose rows have the op. ITEM_STRING: it is not about the inside of a collection. */
enum item_type record_op_type(enum record_op op);
/* All zeros for an unknown op. */
const struct record_row *record_row_of(enum record_op op);

/* ---- for the callbacks ---- */

/* Two ways to add to a digest: mixing depends on the order of the pieces, and blending does not. */
void value_digest_mix(uint8_t digest[SHA1_BYTES], struct slice piece);
void value_digest_blend(uint8_t digest[SHA1_BYTES], const void *data, size_t len);

static inline enum apply_result apply_result_of(int value_result)
{
    return value_result == VALUE_OK ? APPLY_DONE : APPLY_NO_MEMORY;
}

#endif
