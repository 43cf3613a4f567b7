/* Helpers of command handlers: keys, arguments, common errors. See command.h. */
#include "command/key_window.h"

#include <math.h>
#include <stdio.h>

#include "base/mark.h"
#include "base/mutant.h"
#include "store/mutate/mutate_hash.h"

/* ---- all keys ---- */

struct partition *command_next_partition(const struct command_context *ctx, unsigned index)
{
    for (; index < keyspace_count(ctx->partitions); index++) {
        struct partition *partition = keyspace_at(ctx->partitions, index);
        if (command_covers(ctx, partition)) return keyspace_open(ctx->partitions, partition);
    }
    return NULL;
}

uint64_t command_count_keys(const struct command_context *ctx, uint8_t db)
{
    uint64_t keys = 0;
    COMMAND_EACH_PARTITION(partition, ctx) keys += partition_keys(partition, db);
    return keys;
}

bool command_drops_documents(const struct command *command, const struct slice *argv, int argc)
{
    return command->categories & COMMAND_CATEGORY_SEARCH && argc == 3 && slice_is_word(argv[2], "DD") &&
           strstr(command->name, "dropindex");
}

bool command_changes(const struct command_context *ctx, const struct partition *partition)
{
    return partition->has_one_writer ? ctx->uses_home : command_sees(ctx, partition->id);
}

bool command_needs_no_merge(const struct command_context *ctx)
{
    const struct home_keys *keys = ctx->home_keys;
    return !ctx->env->peers || (keys && keys->has_all && !keys->has_moving);
}

/* ---- keys ---- */

struct key command_key(const struct command_context *ctx, struct slice name)
{
    return (struct key){.name = name, .hash = key_hash(ctx->env, name), .db = ctx->db};
}

struct partition *command_partition(const struct command_context *ctx, const struct key *key)
{
    return keyspace_open(ctx->partitions, command_find_partition(ctx, key->name));
}

struct partition *command_locate(const struct command_context *ctx, int index, struct key *key)
{
    const struct key_lookup *lookup = ctx->window ? key_window_find(ctx, index) : NULL;
    *key = lookup ? (struct key){.name = ctx->argv[index], .hash = lookup->hash, .db = ctx->db}
                  : command_key(ctx, ctx->argv[index]);
    struct partition *partition =
        lookup ? keyspace_open(ctx->partitions, lookup->partition) : command_partition(ctx, key);
    CHECK(partition->env == ctx->env); /* P1 */
    return partition;
}

static __attribute__((noinline)) bool open_unstaged(const struct command_context *ctx, int index,
                                                    struct entry *entry)
{
    struct key key;
    struct partition *partition = command_locate(ctx, index, &key);
    return entry_access(entry, partition, &key);
}

bool command_open(const struct command_context *ctx, int index, struct entry *entry)
{
    if (LIKELY(ctx->partition && ctx->key.name.ptr == ctx->argv[index].ptr))
        return entry_access(entry, ctx->partition, &ctx->key);
    return open_unstaged(ctx, index, entry);
}

bool command_open_in_db(const struct command_context *ctx, struct slice name, uint8_t db, struct entry *entry)
{
    struct key key = command_key(ctx, name);
    key.db = db;
    struct partition *partition = command_partition(ctx, &key);
    CHECK(partition->env == ctx->env); /* P1: somebody forgot to borrow it */
    return entry_access(entry, partition, &key);
}

static __attribute__((noinline)) void command_missed(const struct command_context *ctx,
                                                     const struct entry *entry)
{
    ctx->env->stats.keyspace_misses++;
    entry_notify(entry, CONFIG_EVENT_KEY_MISS, "keymiss");
}

static inline bool open_read(const struct command_context *ctx, int index, struct entry *entry)
{
    bool found = command_open(ctx, index, entry);
    if (found)
        ctx->env->stats.keyspace_hits++;
    else
        command_missed(ctx, entry);
    return found;
}

bool command_open_read(const struct command_context *ctx, int index, struct entry *entry)
{
    return open_read(ctx, index, entry);
}

void command_miss_keys(const struct command_context *ctx)
{
    struct command_keys keys;
    command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++) {
        for (uint32_t k = 0; k < range->count && range->flags & (COMMAND_KEY_UPDATE | COMMAND_KEY_DELETE);
             k++) {
            struct key key;
            struct entry entry;
            struct partition *partition = command_locate(ctx, (int)(range->first + k * range->step), &key);
            if (!entry_find(&entry, partition, &key)) mutate_key_miss(&entry);
        }
    }
}

bool command_reserve(struct command_context *ctx, struct entry *entry, int first, int count)
{
    uint64_t bytes = 0;
    for (int i = first; i < ctx->argc; i++) bytes += ctx->argv[i].len;
    if (mutate_reserve_elements(entry, (uint64_t)count, bytes) == VALUE_OK) return true;
    command_out_of_memory(ctx);
    return false;
}

static bool type_fits(struct command_context *ctx, const struct entry *entry, enum item_type type)
{
    if (!entry->item || item_type(entry->item) == type) return true;
    command_error_wrong_type(ctx);
    return false;
}

bool command_open_typed(struct command_context *ctx, int index, enum item_type type, struct entry *entry)
{
    command_open(ctx, index, entry);
    if (UNLIKELY(partition_peers(entry->partition) != NULL) && type == ITEM_HASH && entry->item &&
        item_type(entry->item) == ITEM_HASH)
        mutate_hash_bury(entry);
    return type_fits(ctx, entry, type);
}

bool command_open_read_typed(struct command_context *ctx, int index, enum item_type type, struct entry *entry)
{
    open_read(ctx, index, entry);
    return type_fits(ctx, entry, type);
}

/* ---- waiting ---- */

bool command_wait(struct command_context *ctx, const struct command_wait *wait)
{
    if (ctx->in_multi) return false;
    if (!ctx->resumes) ctx->wait = *wait;
    ctx->waits = ctx->env->has_effects = true;
    return true;
}

bool command_holds(const struct command_context *ctx, int index)
{
    if (!ctx->held) return true;
    if (!bitmap_has(ctx->held, command_find_partition(ctx, ctx->argv[index])->id)) return false;
    const struct follow_place *place = ctx->places ? &ctx->places[index - ctx->resumes->first] : NULL;
    return !place || !place->previous || !*follow_reservation(place->key);
}

/* ---- arguments ---- */

bool command_arg_int_error(struct command_context *ctx, int index, int64_t *out, const char *error)
{
    struct slice s = ctx->argv[index];
    if (number_parse_i64(s.ptr, s.len, out)) return true;
    reply_error(ctx->reply, error);
    return false;
}

bool command_arg_int(struct command_context *ctx, int index, int64_t *out)
{
    return command_arg_int_error(ctx, index, out, "ERR value is not an integer or out of range");
}

bool command_arg_range(struct command_context *ctx, int index, int64_t min, int64_t max, int64_t *out,
                       const char *error)
{
    if (!command_arg_int_error(ctx, index, out,
                               error ? error : "ERR value is not an integer or out of range"))
        return false;
    if (*out >= min && *out <= max) return true;
    if (error)
        reply_error(ctx->reply, error);
    else if (min == 0 && max == INT64_MAX)
        reply_error(ctx->reply, "ERR value is out of range, must be positive");
    else
        reply_errorf(ctx->reply, "ERR value is out of range, value must between %lld and %lld",
                     (long long)min, (long long)max);
    return false;
}

bool command_arg_double(struct command_context *ctx, int index, double *out, const char *error)
{
    struct slice s = ctx->argv[index];
    if (number_parse_double(s.ptr, s.len, out) && *out == *out) return true;
    reply_error(ctx->reply, error ? error : "ERR value is not a valid float");
    return false;
}

bool command_arg_timeout(struct command_context *ctx, int index, int64_t *timeout_ms)
{
    if (ctx->resumes) return *timeout_ms = ctx->resumes->timeout_ms, true;
    struct slice s = ctx->argv[index];
    long double seconds = 0;
    bool is_number = number_parse_long_double(s.ptr, s.len, &seconds);
    long double ms = ceill(seconds * 1000);
    if (!is_number)
        reply_error(ctx->reply, "ERR timeout is not a float or out of range");
    else if (ms > (long double)(INT64_MAX - ctx->now_ms))
        reply_error(ctx->reply, "ERR timeout is out of range");
    else if (ms < 0)
        reply_error(ctx->reply, "ERR timeout is negative");
    else
        return *timeout_ms = (int64_t)ms, true;
    return false;
}

bool command_arg_timeout_ms(struct command_context *ctx, int index, int64_t *timeout_ms)
{
    if (ctx->resumes) return *timeout_ms = ctx->resumes->timeout_ms, true;
    if (!command_arg_int_error(ctx, index, timeout_ms, "ERR timeout is not an integer or out of range"))
        return false;
    if (*timeout_ms < 0)
        reply_error(ctx->reply, "ERR timeout is negative");
    else if (*timeout_ms > INT64_MAX - ctx->now_ms)
        reply_error(ctx->reply, "ERR timeout is out of range");
    else
        return true;
    return false;
}

bool command_add_float(struct command_context *ctx, long double value, long double delta,
                       struct command_sum *sum)
{
    value += delta;
    if (isnan(value) || isinf(value)) {
        reply_error(ctx->reply, "ERR increment would produce NaN or Infinity");
        return false;
    }
    sum->len = number_format_long_double(sum->text, value);
    return true;
}

bool command_parse_cursor(struct slice text, uint64_t *cursor)
{
    text.len = strnlen(text.ptr, text.len);
    int64_t number;
    if (number_parse_i64(text.ptr, text.len, &number) && number < 0) return false;
    size_t i = 0;
    while (i < text.len && (text.ptr[i] == ' ' || (text.ptr[i] >= '\t' && text.ptr[i] <= '\r'))) i++;
    bool negative = i < text.len && text.ptr[i] == '-';
    if (i < text.len && (negative || text.ptr[i] == '+')) i++;
    if (i == text.len) return false;
    uint64_t sum = 0;
    for (; i < text.len; i++) {
        unsigned digit = (unsigned)(text.ptr[i] - '0');
        if (digit > 9 || __builtin_mul_overflow(sum, 10, &sum) || __builtin_add_overflow(sum, digit, &sum))
            return false;
    }
    *cursor = negative ? 0 - sum : sum;
    return true;
}

bool command_deadline(struct command_context *ctx, int64_t amount, enum expire_unit unit, bool allow_past,
                      int64_t *deadline_ms)
{
    bool seconds = unit == EXPIRE_SECONDS || unit == EXPIRE_AT_SECONDS;
    bool relative = unit == EXPIRE_SECONDS || unit == EXPIRE_MILLISECONDS;
    bool bad = amount <= 0 && !allow_past;
    if (seconds) bad |= __builtin_mul_overflow(amount, 1000, &amount);
    if (MUTANT(expire_overflow) && allow_past) bad = false;
    if (relative && !bad) bad |= __builtin_add_overflow(amount, ctx->now_ms, &amount);
    if (bad || amount == ITEM_NO_DEADLINE) {
        reply_errorf(ctx->reply, "ERR invalid expire time in '%s' command", ctx->command->full_name);
        return false;
    }
    *deadline_ms = amount;
    return true;
}

/* ---- errors ---- */

void command_error_syntax(struct command_context *ctx)
{
    reply_error(ctx->reply, "ERR syntax error");
}

const char command_unmerged[] =
    "ERR This operation is not supported with active-active replication (see docs/develop/consistency.md)";

void command_error_wrong_type(struct command_context *ctx)
{
    reply_error(ctx->reply, "WRONGTYPE Operation against a key holding the wrong kind of value");
}

void command_error_no_such_key(struct command_context *ctx)
{
    if (ctx->env->peers && ctx->config->maxmemory_bytes && !ctx->obeys) command_miss_keys(ctx);
    reply_error(ctx->reply, "ERR no such key");
}

void command_error_arity(struct command_context *ctx)
{
    reply_errorf(ctx->reply, "ERR wrong number of arguments for '%s' command", ctx->command->full_name);
}

bool command_is_http(const struct slice *argv, size_t argc)
{
    static const char version[] = "HTTP/";
    if (slice_is_word(argv[0], "POST") || slice_is_word(argv[0], "Host:")) return true;
    return argc == 3 && argv[2].len > strlen(version) && memcmp(argv[2].ptr, version, strlen(version)) == 0;
}

void command_upper_word(struct slice word, char upper[COMMAND_WORD_SHOWN + 1])
{
    size_t len = word.len < COMMAND_WORD_SHOWN ? word.len : COMMAND_WORD_SHOWN;
    for (size_t i = 0; i < len; i++) {
        char c = word.ptr[i];
        upper[i] = (char)(c >= 'a' && c <= 'z' ? c - 'a' + 'A' : c);
    }
    upper[len] = 0;
}

void command_error_subcommand(struct command_context *ctx)
{
    char upper[COMMAND_WORD_SHOWN + 1];
    int shown = ctx->argv[1].len < COMMAND_WORD_SHOWN ? (int)ctx->argv[1].len : COMMAND_WORD_SHOWN;
    command_upper_word(ctx->argv[0], upper);
    reply_errorf(ctx->reply, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
                 shown, ctx->argv[1].ptr, upper);
}

void command_out_of_memory(struct command_context *ctx)
{
    MARK("command.out_of_memory");
    reply_error(ctx->reply, "OOM command not allowed when used memory > 'maxmemory'.");
}

void command_reply_text(struct command_context *ctx, struct reply *text)
{
    if (text->failed)
        command_out_of_memory(ctx);
    else
        reply_verbatim(ctx->reply, "txt", text->begin, reply_len(text));
    reply_free(text);
}

void command_reply_help(struct command_context *ctx, const char *const *help)
{
    uint64_t lines = 0;
    while (help[lines]) lines++;
    char head[COMMAND_WORD_SHOWN + 1];
    command_upper_word(ctx->argv[0], head);
    reply_array(ctx->reply, lines + 3);
    char line[256];
    snprintf(line, sizeof line, "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", head);
    reply_status(ctx->reply, line);
    for (uint64_t i = 0; i < lines; i++) reply_status(ctx->reply, help[i]);
    reply_status(ctx->reply, "HELP");
    reply_status(ctx->reply, "    Print this help.");
}

const char command_not_served[] = "ERR The command needs a key that this node does not serve. A script must "
                                  "declare its keys and cannot use KEYS, SCAN, DBSIZE or FLUSHDB, and the "
                                  "patterns of SORT need the {tag} of the sorted key";

bool command_serves(const struct command_context *ctx, struct slice name)
{
    const enum key_class class = home_keys_classify(ctx->home_keys, name);
    if (class != KEY_ORDINARY) return class == KEY_AT_HOME && ctx->uses_home;
    return !ctx->served || bitmap_has(ctx->served, partition_of_key(name));
}
