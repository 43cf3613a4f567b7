/* One call of a JSON command: its key, its path and matches, its planned edits, and its error.
 *
 *     json_call_begin ─▶ arguments ─▶ key ─▶ matches ─▶ reply, and plan edits ─▶ json_call_end
 *
 * Nothing changes before json_call_end(), so nodes stay valid until then. After the first failure every
 * function here returns false or does nothing, and json_call_end() replaces the reply with that error.
 * Tests: test/blackbox/commands/json_test.py. */
#ifndef WEFT_JSON_COMMAND_CALL_H
#define WEFT_JSON_COMMAND_CALL_H

#include "command/command.h"
#include "json/command/mset.h"
#include "json/mutate.h"
#include "json/path/path.h"
#include "json/text/number.h"
#include "json/text/parse.h"

/* A short request can match a large value many times. So the bytes that a call scans, lists and replies are
 * limited to the allowance plus a multiple of its request and documents, and those that it writes to the
 * allowance plus its request. */
#define JSON_ALLOWANCE_BYTES (UINT64_C(64) << 20)
#define JSON_WORK_FACTOR     16
#define JSON_ITEM_WORK_BYTES 8 /* what visiting a value is charged, beside its text */

#define JSON_NO_KEY           "ERR could not perform this operation on a key that doesn't exist"
#define JSON_NO_PATH          "ERR Path does not exist"
#define JSON_UNKNOWN_EFFECT   "ERR weft cannot tell what this command has done on its source"
#define JSON_TOO_DEEP         "ERR recursion limit exceeded"
#define JSON_EXPECTED(a_kind) "WRONGTYPE wrong type of path value - expected " a_kind

struct json_match {
    struct json_node node;
    struct json_location location;
};

struct json_planned {
    struct json_edit edit;
    uint32_t order; /* of insertions at one location; those of elements are duplicates if it is equal */
    uint32_t reach; /* the levels of containers that the document has there afterwards */
    int key_at;
};

struct json_call {
    struct command_context *ctx;
    size_t reply_start;
    const char *error;
    int key_at; /* of `entry` in argv */
    bool has_path;
    const struct json_match *matches;
    size_t match_count;
    size_t settled; /* this many edits are in their final order */
    uint64_t work_bytes, input_bytes, request_bytes;
    uint64_t block_bytes, largest_bytes; /* held by json_allocate(); the largest document so far */
    struct buffer found, edits;          /* of struct json_match and struct json_planned */
    struct buffer scratch, unquoted;
    struct json_block *blocks;

    /* json_call_begin() does not clear the rest. */
    struct json_match root; /* if `entry` has an item */
    struct entry entry;
    struct json_path path;
    char error_text[JSON_ERROR_MAX];
};

#define JSON_EACH_MATCH(match, call)                                                                         \
    for (const struct json_match *(match) = (call)->matches;                                                 \
         !(call)->error && (size_t)((match) - (call)->matches) < (call)->match_count; (match)++)

/* ---- call.c ---- */

/* `argc_max` is 0 if there is no limit. */
void json_call_begin(struct json_call *call, struct command_context *ctx, int argc_max);
void json_call_end(struct json_call *call);

/* These return false. */
bool json_fail(struct json_call *call, const char *error);
bool json_fail_arity(struct json_call *call);
bool json_fail_memory(struct json_call *call);
bool json_fail_absent(struct json_call *call, const char *error); /* a write needs the absent key */

/* Whether `more_bytes` fit. A call may hold a copy of one document beyond its limit (command/room.h). */
bool json_has_room(struct json_call *call, uint64_t more_bytes);
bool json_charge(struct json_call *call, uint64_t work_bytes);
/* Memory that lasts as long as the call, or NULL. */
void *json_allocate(struct json_call *call, size_t bytes);
struct slice json_keep(struct json_call *call, const void *bytes, size_t len);

/* Arguments by index. A missing path is the legacy root, and a missing integer leaves *number alone. */
bool json_arg_path(struct json_call *call, int at);
bool json_arg_value(struct json_call *call, int at, struct json_parsed *value);
bool json_arg_int(struct json_call *call, int at, int64_t *number);

bool json_open(struct json_call *call, int key_at); /* true also for an absent key */
/* Lists the matches of the path under `root`, or the objects that lack its last name. */
bool json_find(struct json_call *call);
bool json_find_missing(struct json_call *call);
bool json_find_targets(struct json_call *call, int path_at); /* path, key and matches; the key must exist */

/* Valid until the next use of either. */
struct slice json_text_of(struct json_call *call, struct json_node node);
struct slice json_bytes_of(struct json_call *call, struct json_node string);

/* Ends a bulk string whose header was left open with reply_defer(). */
void json_close_bulk(struct reply *reply, size_t header_at, size_t text_at);
void json_reply_number(struct reply *reply, struct json_number number);

/* A negative index counts from the end, and one out of range means the nearest element, or else 0. */
static inline uint32_t json_nearest_index(int64_t index, uint32_t count)
{
    if (index < 0) index += count;
    return index < 0 || !count ? 0 : index < count ? (uint32_t)index : count - 1;
}

/* What a command does with one match: it replies one value, and may plan edits. */
typedef void json_action(struct json_call *call, const struct json_match *match, const void *arguments);

/* ---- plan.c ---- */

struct json_location json_child_location(struct json_call *call, struct json_location parent, uint32_t index);
/* Its location refers to the document after the settled edits. Its texts must last as long as the call. */
void json_plan(struct json_call *call, struct json_planned planned);
void json_plan_removal(struct json_call *call, struct json_location parent, uint32_t first, uint32_t count);
/* Orders the new edits, which are of one key, so that none moves a later one's location. Drops duplicates and
 * edits inside replaced or removed values. Returns how many remain. */
size_t json_plan_settle(struct json_call *call);
void json_plan_discard(struct json_call *call, size_t kept);
void json_plan_apply(struct json_call *call);
void json_announce(const struct json_call *call); /* the command's keyspace event, for `entry` */

static inline struct json_planned *json_plan_at(const struct json_call *call, size_t index)
{
    return (struct json_planned *)(void *)call->edits.begin + index;
}

/* overlap.c: fails another server's command if two of its matches overlap in this way. */
enum json_overlap { JSON_REPEATED, JSON_NESTED };
bool json_refuse_overlap(struct json_call *call, enum json_overlap overlap);

static inline bool json_obeys_redis(const struct json_call *call)
{
    return call->ctx->obeys && !call->ctx->obeys_valkey;
}

static inline uint32_t json_plan_count(const struct json_call *call)
{
    return (uint32_t)(buffer_len(&call->edits) / sizeof(struct json_planned));
}

/* ---- format.c ---- */

#define JSON_FORMAT_NEEDS_RESP3 "ERR FORMAT argument is not supported on RESP2"

enum json_format { JSON_AS_TEXT, JSON_EXPAND_SCALARS, JSON_EXPAND };
/* `text_name` is the command's word for JSON_AS_TEXT. */
enum json_format json_arg_format(struct json_call *call, int at, const char *text_name);
/* False: in that format the value is text, which the caller replies. */
bool json_reply_expanded(struct json_call *call, struct json_node node, enum json_format format);

/* ---- set.c ---- */

enum json_set_mode { JSON_ALWAYS, JSON_IF_ABSENT, JSON_IF_PRESENT, JSON_AS_PATCH };
/* Plans to write the value at the path. False: the mode forbids it, or the path's parent is no object. */
bool json_plan_set(struct json_call *call, bool has_root, const struct json_parsed *value,
                   enum json_set_mode mode);
/* After a value was set at the path: in valkey-json a new root ends the TTL. Nodes are invalid afterwards. */
void json_note_new_root(struct json_call *call);

#endif
