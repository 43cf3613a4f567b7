/* Strings: GET, SET and their kin (LCS: lcs.c, bits: bitmap.c). Values are read with entry_string() and
 * changed by the string mutators only. Order of checks and texts are Redis's. Compared with a real Redis by
 * test/differential and test/blackbox/commands/string_test.py. */
#include "command/command.h"
#include "command/room.h"

#include "base/mutant.h"
#include "command/string/condition.h"
#include "command/string/msetex.h"

#define SCRATCH (NUMBER_I64_MAX + 1)

/* ---- reading ---- */

static inline void reply_string(struct command_context *ctx, const struct entry *entry)
{
    char scratch[SCRATCH];
    const struct slice value = entry_string(entry, scratch);
    reply_bulk_stored(ctx->reply, value, entry->value.slab, value.ptr);
}

/* Replies the value at argv[1], or null. False: wrong type, replied. */
static inline bool reply_value(struct command_context *ctx, struct entry *entry)
{
    if (!command_open_read_typed(ctx, 1, ITEM_STRING, entry)) return false;
    if (!entry->item)
        reply_null(ctx->reply);
    else
        reply_string(ctx, entry);
    return true;
}

void cmd_get(struct command_context *ctx)
{
    struct entry entry;
    if (!command_open_read_typed(ctx, 1, ITEM_STRING, &entry)) return;
    if (entry.item)
        reply_string(ctx, &entry);
    else
        reply_null(ctx->reply);
}

void cmd_mget(struct command_context *ctx)
{
    struct entry entry;
    const size_t start = reply_len(ctx->reply);
    reply_array(ctx->reply, (uint64_t)ctx->argc - 1);
    for (int i = 1; i < ctx->argc && command_reply_has_room(ctx, start); i++) {
        if (command_open_read(ctx, i, &entry) && item_type(entry.item) == ITEM_STRING)
            reply_string(ctx, &entry);
        else
            reply_null(ctx->reply);
    }
}

void cmd_strlen(struct command_context *ctx)
{
    struct entry entry;
    if (!command_open_read_typed(ctx, 1, ITEM_STRING, &entry)) return;
    reply_integer(ctx->reply, entry.item ? (int64_t)entry_string_len(&entry) : 0);
}

/* GETRANGE and SUBSTR. Indices from the end are negative; what is outside is cut off. */
void cmd_getrange(struct command_context *ctx)
{
    struct entry entry;
    char scratch[SCRATCH];
    int64_t start, end;
    if (!command_arg_int(ctx, 2, &start) || !command_arg_int(ctx, 3, &end)) return;
    if (!command_open_read_typed(ctx, 1, ITEM_STRING, &entry)) return;
    struct slice value = entry.item ? entry_string(&entry, scratch) : SLICE("");
    int64_t len = (int64_t)value.len;
    /* From the end: both at once in the wrong order mean nothing; either alone is cut off at the start. */
    bool wrong_order = start < 0 && end < 0 && start > end;
    if (start < 0) start = start + len > 0 ? start + len : 0;
    if (end < 0) end = end + len > 0 ? end + len : 0;
    if (end >= len) end = len - 1;
    if (wrong_order || start > end) {
        reply_bulk(ctx->reply, "", 0);
        return;
    }
    const struct slice range = {value.ptr + start, (size_t)(end - start + 1)};
    reply_bulk_stored(ctx->reply, range, entry.value.slab, value.ptr);
}

/* ---- SET, MSETEX and GETEX: the options they share ---- */

enum {
    OPTION_NX = 1 << 0,
    OPTION_XX = 1 << 1,
    OPTION_GET = 1 << 2,
    OPTION_KEEPTTL = 1 << 3,
    OPTION_PERSIST = 1 << 4,
    OPTION_EX = 1 << 5,
    OPTION_PX = 1 << 6,
    OPTION_EXAT = 1 << 7,
    OPTION_PXAT = 1 << 8,
    OPTION_IFEQ = 1 << 9,
    OPTION_IFNE = 1 << 10,
    OPTION_IFDEQ = 1 << 11,
    OPTION_IFDNE = 1 << 12,
    OPTION_DEADLINES = OPTION_EX | OPTION_PX | OPTION_EXAT | OPTION_PXAT,
    OPTION_COMPARISONS = OPTION_IFEQ | OPTION_IFNE | OPTION_IFDEQ | OPTION_IFDNE,
    OPTION_CONDITIONS = OPTION_NX | OPTION_XX | OPTION_COMPARISONS,
    OPTIONS_OF_SET = OPTION_CONDITIONS | OPTION_GET | OPTION_KEEPTTL | OPTION_DEADLINES,
    OPTIONS_OF_MSETEX = OPTION_NX | OPTION_XX | OPTION_KEEPTTL | OPTION_DEADLINES,
    OPTIONS_OF_GETEX = OPTION_PERSIST | OPTION_DEADLINES,
};

struct options {
    unsigned flags;
    int deadline_at;   /* index of the deadline's number; 0: none */
    int comparison_at; /* index of the word IFEQ, IFNE, IFDEQ or IFDNE; 0: none */
};

static const struct {
    const char *word;
    unsigned flag, excluded;
} option_words[] = {
    {"NX", OPTION_NX, OPTION_XX},
    {"XX", OPTION_XX, OPTION_NX},
    {"GET", OPTION_GET, 0},
    {"KEEPTTL", OPTION_KEEPTTL, OPTION_DEADLINES},
    {"PERSIST", OPTION_PERSIST, OPTION_DEADLINES},
    {"EX", OPTION_EX, OPTION_KEEPTTL | OPTION_PERSIST | (OPTION_DEADLINES & ~OPTION_EX)},
    {"PX", OPTION_PX, OPTION_KEEPTTL | OPTION_PERSIST | (OPTION_DEADLINES & ~OPTION_PX)},
    {"EXAT", OPTION_EXAT, OPTION_KEEPTTL | OPTION_PERSIST | (OPTION_DEADLINES & ~OPTION_EXAT)},
    {"PXAT", OPTION_PXAT, OPTION_KEEPTTL | OPTION_PERSIST | (OPTION_DEADLINES & ~OPTION_PXAT)},
    {"IFEQ", OPTION_IFEQ, OPTION_CONDITIONS & ~OPTION_IFEQ},
    {"IFNE", OPTION_IFNE, OPTION_CONDITIONS & ~OPTION_IFNE},
    {"IFDEQ", OPTION_IFDEQ, OPTION_CONDITIONS & ~OPTION_IFDEQ},
    {"IFDNE", OPTION_IFDNE, OPTION_CONDITIONS & ~OPTION_IFDNE},
};

/* The first letter rules out most words without a call. */
static bool is_option(struct slice argument, const char *word)
{
    return argument.len > 0 && (argument.ptr[0] | ' ') == (word[0] | ' ') && slice_is_word(argument, word);
}

/* A repeated option is no error; of a repeated deadline or comparison the last one counts. */
static bool parse_options(struct command_context *ctx, int first, unsigned allowed, struct options *options)
{
    for (int i = first; i < ctx->argc; i++) {
        size_t w = 0;
        while (w < ARRAY_LEN(option_words) && !is_option(ctx->argv[i], option_words[w].word)) w++;
        unsigned flag = w < ARRAY_LEN(option_words) ? option_words[w].flag : 0;
        if (!(flag & allowed) || (options->flags & option_words[w].excluded) ||
            ((flag & (OPTION_DEADLINES | OPTION_COMPARISONS)) && i + 1 == ctx->argc)) {
            command_error_syntax(ctx);
            return false;
        }
        options->flags |= flag;
        if (flag & OPTION_DEADLINES) options->deadline_at = ++i;
        if (flag & OPTION_COMPARISONS) options->comparison_at = i++;
    }
    return true;
}

/* The deadline that the options ask for; ITEM_NO_DEADLINE without one. */
static bool parse_deadline(struct command_context *ctx, const struct options *options, int64_t *deadline_ms)
{
    int64_t amount;
    *deadline_ms = ITEM_NO_DEADLINE;
    if (!options->deadline_at) return true;
    enum expire_unit unit = options->flags & OPTION_EX     ? EXPIRE_SECONDS
                            : options->flags & OPTION_PX   ? EXPIRE_MILLISECONDS
                            : options->flags & OPTION_EXAT ? EXPIRE_AT_SECONDS
                                                           : EXPIRE_AT_MILLISECONDS;
    return command_arg_int(ctx, options->deadline_at, &amount) &&
           command_deadline(ctx, amount, unit, false, deadline_ms);
}

/* ---- writing whole values ---- */

/* Stores the value; a deadline that has passed already means that nothing stays. */
static int store_value(struct command_context *ctx, struct entry *entry, struct slice value,
                       int64_t deadline_ms)
{
    const int old_type = entry_type_before(entry);
    if (UNLIKELY(deadline_ms != ITEM_NO_DEADLINE && deadline_ms < command_past_ms(ctx))) {
        mutate_key_touch(entry);
        if (entry->item) CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK);
    } else if (mutate_string_set(entry, value, deadline_ms) != VALUE_OK) {
        return VALUE_NO_MEMORY;
    }
    entry_notify_replaced(entry, old_type);
    return VALUE_OK;
}

static int set_value(struct command_context *ctx, struct entry *entry, struct slice value,
                     int64_t deadline_ms)
{
    if (store_value(ctx, entry, value, deadline_ms) != VALUE_OK) return VALUE_NO_MEMORY;
    entry_notify(entry, CONFIG_EVENT_STRING, "set");
    return VALUE_OK;
}

static void notify_deadline(const struct entry *entry)
{
    entry_notify(entry, CONFIG_EVENT_GENERIC, "expire");
    if (!entry->item) entry_notify(entry, CONFIG_EVENT_EXPIRED, "expired");
}

/* Tests SET's IFEQ, IFNE, IFDEQ or IFDNE. False: the command is answered, by an error in place of what it has
 * replied since `reply_start`, or as one whose condition has failed. */
static bool passes_comparison(struct command_context *ctx, const struct options *options,
                              const struct entry *entry, size_t reply_start)
{
    struct string_condition condition;
    bool holds = false;
    if (entry->item && item_type(entry->item) != ITEM_STRING) {
        command_error_wrong_type(ctx);
        return false;
    }
    CHECK(string_condition_parse(ctx, options->comparison_at, &condition));
    const char *error = string_condition_test(&condition, entry, &holds);
    if (error) {
        reply_truncate(ctx->reply, reply_start);
        reply_error(ctx->reply, error);
    } else if (!holds && !(options->flags & OPTION_GET)) {
        reply_null(ctx->reply);
    }
    return holds;
}

/* Until the caller resets env->like. Not on a cluster member, whose TTLs also change by merges. */
static void replicate_as_keepttl(struct command_context *ctx, struct store_likeness *like, struct slice value)
{
    *like = (struct store_likeness){
        {SLICE("SET"), ctx->argv[1], value, SLICE("KEEPTTL")}, .argc = 4, .db = ctx->db};
    if (!ctx->env->peers) ctx->env->like = like;
}

static void set_with_options(struct command_context *ctx)
{
    struct options options = {0};
    struct entry entry;
    int64_t deadline_ms;
    if (!parse_options(ctx, 3, OPTIONS_OF_SET, &options) || !parse_deadline(ctx, &options, &deadline_ms))
        return;
    size_t reply_start = reply_len(ctx->reply);
    bool get = options.flags & OPTION_GET;
    if (!get)
        command_open(ctx, 1, &entry);
    else if (!reply_value(ctx, &entry))
        return;
    if (options.flags & (entry.item ? OPTION_NX : OPTION_XX)) {
        if (!get) reply_null(ctx->reply);
        return;
    }
    if (options.comparison_at && !passes_comparison(ctx, &options, &entry, reply_start)) return;
    struct store_likeness like;
    if (options.flags & OPTION_KEEPTTL && entry.item) {
        deadline_ms = item_deadline(entry.item);
        replicate_as_keepttl(ctx, &like, ctx->argv[2]);
    }
    const int result = set_value(ctx, &entry, ctx->argv[2], deadline_ms);
    ctx->env->like = NULL;
    if (result != VALUE_OK) {
        reply_truncate(ctx->reply, reply_start);
        command_out_of_memory(ctx);
    } else {
        if (options.deadline_at) notify_deadline(&entry);
        if (!get) reply_ok(ctx->reply);
    }
}

void cmd_set(struct command_context *ctx)
{
    struct entry entry;
    if (UNLIKELY(ctx->argc > 3 || ctx->env->event_classes)) {
        set_with_options(ctx);
        return;
    }
    command_open(ctx, 1, &entry);
    if (mutate_string_set(&entry, ctx->argv[2], ITEM_NO_DEADLINE) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    reply_ok(ctx->reply);
}

void cmd_setnx(struct command_context *ctx)
{
    struct entry entry;
    bool absent = !command_open(ctx, 1, &entry);
    if (absent && set_value(ctx, &entry, ctx->argv[2], ITEM_NO_DEADLINE) != VALUE_OK)
        command_out_of_memory(ctx);
    else
        reply_integer(ctx->reply, absent);
}

static void set_with_deadline(struct command_context *ctx, enum expire_unit unit)
{
    struct entry entry;
    int64_t amount, deadline_ms;
    if (!command_arg_int(ctx, 2, &amount) || !command_deadline(ctx, amount, unit, false, &deadline_ms))
        return;
    command_open(ctx, 1, &entry);
    if (set_value(ctx, &entry, ctx->argv[3], deadline_ms) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    notify_deadline(&entry);
    reply_ok(ctx->reply);
}

void cmd_setex(struct command_context *ctx)
{
    set_with_deadline(ctx, EXPIRE_SECONDS);
}

void cmd_psetex(struct command_context *ctx)
{
    set_with_deadline(ctx, EXPIRE_MILLISECONDS);
}

void cmd_getset(struct command_context *ctx)
{
    struct entry entry;
    size_t reply_start = reply_len(ctx->reply);
    if (!reply_value(ctx, &entry)) return;
    if (set_value(ctx, &entry, ctx->argv[2], ITEM_NO_DEADLINE) == VALUE_OK) return;
    reply_truncate(ctx->reply, reply_start);
    command_out_of_memory(ctx);
}

void cmd_getdel(struct command_context *ctx)
{
    struct entry entry;
    if (!reply_value(ctx, &entry) || !entry.item) return;
    CHECK(mutate_key_delete(&entry, RECORD_DELETED) == VALUE_OK);
    entry_notify(&entry, CONFIG_EVENT_GENERIC, "del");
}

void cmd_getex(struct command_context *ctx)
{
    struct options options = {0};
    struct entry entry;
    int64_t deadline_ms;
    const char *event = NULL;
    int result = VALUE_OK;
    if (!parse_options(ctx, 2, OPTIONS_OF_GETEX, &options)) return;
    if (!command_open_read_typed(ctx, 1, ITEM_STRING, &entry)) return;
    if (!entry.item) {
        reply_null(ctx->reply);
        return;
    }
    if (!parse_deadline(ctx, &options, &deadline_ms)) return;
    size_t reply_start = reply_len(ctx->reply);
    reply_string(ctx, &entry);
    if (deadline_ms != ITEM_NO_DEADLINE && deadline_ms <= command_past_ms(ctx))
        event = "del";
    else if (options.deadline_at)
        event = "expire";
    else if (options.flags & OPTION_PERSIST && item_deadline(entry.item) != ITEM_NO_DEADLINE)
        event = "persist";
    if (!event) return;
    result =
        *event == 'd' ? mutate_key_delete(&entry, RECORD_DELETED) : mutate_key_expire(&entry, deadline_ms);
    if (result == VALUE_OK) {
        entry_notify(&entry, CONFIG_EVENT_GENERIC, event);
        return;
    }
    reply_truncate(ctx->reply, reply_start);
    command_out_of_memory(ctx);
}

/* MSET and MSETNX: sets all pairs, or none. False: replied that memory ran out. */
static bool set_pairs(struct command_context *ctx)
{
    int count = ctx->argc / 2;
    for (int i = 0; i < count && count > 1; i++) {
        struct key key;
        struct partition *partition = command_locate(ctx, 1 + 2 * i, &key);
        if (mutate_reserve_string(partition, &key, ctx->argv[2 + 2 * i].len) != VALUE_OK) {
            command_out_of_memory(ctx);
            return false;
        }
    }
    struct store_likeness like = {{SLICE("MSET")}, ctx->argv + 1, 1, ctx->argc - 1, .db = ctx->db};
    if (count > 1 && !ctx->env->peers) ctx->env->like = &like;
    for (int i = 0; i < count; i++) {
        struct entry entry;
        command_open(ctx, 1 + 2 * i, &entry);
        int done = set_value(ctx, &entry, ctx->argv[2 + 2 * i], ITEM_NO_DEADLINE);
        if (count == 1 && done != VALUE_OK) {
            command_out_of_memory(ctx);
            return false;
        }
        CHECK(done == VALUE_OK); /* reserved */
    }
    ctx->env->like = NULL;
    mutate_release(ctx->env);
    return true;
}

void cmd_mset(struct command_context *ctx)
{
    if (ctx->argc % 2 == 0)
        command_error_arity(ctx);
    else if (set_pairs(ctx))
        reply_ok(ctx->reply);
}

void cmd_msetnx(struct command_context *ctx)
{
    if (ctx->argc % 2 == 0) {
        command_error_arity(ctx);
        return;
    }
    for (int i = 1; i < ctx->argc; i += 2) {
        struct entry entry;
        if (!command_open(ctx, i, &entry)) continue;
        reply_integer(ctx->reply, 0);
        return;
    }
    if (set_pairs(ctx)) reply_integer(ctx->reply, 1);
}

/* Reserves memory for the pairs from argv[2] to before argv[end], each with a TTL. */
static bool reserve_timed_pairs(struct command_context *ctx, int end)
{
    for (int i = 2; i < end; i += 2) {
        struct key key = command_key(ctx, ctx->argv[i]);
        struct partition *partition = command_partition(ctx, &key);
        if (mutate_reserve_string(partition, &key, ctx->argv[i + 1].len) != VALUE_OK ||
            mutate_reserve_ttl(partition) != VALUE_OK)
            return false;
    }
    return true;
}

void cmd_msetex(struct command_context *ctx)
{
    struct options options = {0};
    struct entry entry;
    int64_t deadline_ms;
    const int end = msetex_options_at(ctx->argv, ctx->argc);
    if (!end) {
        reply_error(ctx->reply, msetex_layout_error(ctx->argv));
        return;
    }
    if (!parse_options(ctx, end, OPTIONS_OF_MSETEX, &options) || !parse_deadline(ctx, &options, &deadline_ms))
        return;
    for (int i = 2; i < end && options.flags & OPTION_CONDITIONS; i += 2) {
        if (!(options.flags & (command_open(ctx, i, &entry) ? OPTION_NX : OPTION_XX))) continue;
        reply_integer(ctx->reply, 0);
        return;
    }
    if (!reserve_timed_pairs(ctx, end)) {
        command_out_of_memory(ctx);
        return;
    }
    for (int i = 2; i < end; i += 2) {
        bool keeps_ttl = command_open(ctx, i, &entry) && options.flags & OPTION_KEEPTTL;
        CHECK(store_value(ctx, &entry, ctx->argv[i + 1],
                          keeps_ttl ? item_deadline(entry.item) : deadline_ms) == VALUE_OK);
        if (options.deadline_at) entry_notify(&entry, CONFIG_EVENT_GENERIC, "expire");
        entry_notify(&entry, CONFIG_EVENT_STRING, "set");
        if (!entry.item) entry_notify(&entry, CONFIG_EVENT_EXPIRED, "expired");
    }
    mutate_release(ctx->env);
    reply_integer(ctx->reply, 1);
}

/* ---- changing parts ---- */

/* Would a string of `len` and `more` bytes be too long? Replies the error. */
static bool check_length(struct command_context *ctx, uint64_t len, uint64_t more)
{
    uint64_t sum;
    if (!__builtin_add_overflow(len, more, &sum) && sum <= (uint64_t)ctx->config->proto_max_bulk_len)
        return true;
    reply_error(ctx->reply, "ERR string exceeds maximum allowed size (proto-max-bulk-len)");
    return false;
}

void cmd_append(struct command_context *ctx)
{
    struct entry entry;
    int result;
    if (!command_open_typed(ctx, 1, ITEM_STRING, &entry)) return;
    if (entry.item || ctx->env->peers) { /* peers may append to an absent one, too: all of it stays */
        size_t len = entry.item ? entry_string_len(&entry) : 0;
        if (!check_length(ctx, len, ctx->argv[2].len)) return;
        result = mutate_string_append(&entry, ctx->argv[2]);
    } else {
        result = mutate_string_set(&entry, ctx->argv[2], ITEM_NO_DEADLINE);
    }
    if (result != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    entry_notify(&entry, CONFIG_EVENT_STRING, "append");
    reply_integer(ctx->reply, (int64_t)entry_string_len(&entry));
}

void cmd_setrange(struct command_context *ctx)
{
    struct entry entry;
    int64_t offset;
    struct slice bytes = ctx->argv[3];
    if (!command_arg_int(ctx, 2, &offset)) return;
    if (offset < 0) {
        reply_error(ctx->reply, "ERR offset is out of range");
        return;
    }
    if (!command_open_typed(ctx, 1, ITEM_STRING, &entry)) return;
    if (bytes.len == 0 && !MUTANT(setrange_empty_creates)) {
        reply_integer(ctx->reply, entry.item ? (int64_t)entry_string_len(&entry) : 0);
        return;
    }
    if (!check_length(ctx, (uint64_t)offset, bytes.len)) return;
    if (mutate_string_write(&entry, (uint64_t)offset, bytes) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    entry_notify(&entry, CONFIG_EVENT_STRING, "setrange");
    reply_integer(ctx->reply, (int64_t)entry_string_len(&entry));
}

/* ---- numbers ---- */

static void add_integer(struct command_context *ctx, int64_t delta)
{
    struct entry entry;
    int64_t value = 0, sum;
    if (!command_open_typed(ctx, 1, ITEM_STRING, &entry)) return;
    if (entry.item && !entry_integer(&entry, &value)) {
        reply_error(ctx->reply, "ERR value is not an integer or out of range");
    } else if (__builtin_add_overflow(value, delta, &sum)) {
        reply_error(ctx->reply, "ERR increment or decrement would overflow");
    } else if (mutate_string_add(&entry, delta, sum) != VALUE_OK) {
        command_out_of_memory(ctx);
    } else {
        entry_notify(&entry, CONFIG_EVENT_STRING, "incrby");
        reply_integer(ctx->reply, sum);
    }
}

void cmd_incr(struct command_context *ctx)
{
    add_integer(ctx, 1);
}

void cmd_decr(struct command_context *ctx)
{
    add_integer(ctx, -1);
}

void cmd_incrby(struct command_context *ctx)
{
    int64_t delta;
    if (command_arg_int(ctx, 2, &delta)) add_integer(ctx, delta);
}

void cmd_decrby(struct command_context *ctx)
{
    int64_t delta;
    if (!command_arg_int(ctx, 2, &delta)) return;
    if (delta == INT64_MIN)
        reply_error(ctx->reply, "ERR decrement would overflow");
    else
        add_integer(ctx, -delta);
}

void cmd_incrbyfloat(struct command_context *ctx)
{
    struct entry entry;
    char scratch[SCRATCH];
    long double value = 0, delta;
    struct command_sum sum;
    if (!command_open_typed(ctx, 1, ITEM_STRING, &entry)) return;
    struct slice old = entry.item ? entry_string(&entry, scratch) : SLICE("0"), more = ctx->argv[2];
    if (!number_parse_long_double(old.ptr, old.len, &value) ||
        !number_parse_long_double(more.ptr, more.len, &delta)) {
        reply_error(ctx->reply, "ERR value is not a valid float");
        return;
    }
    if (!command_add_float(ctx, value, delta, &sum)) return;
    struct slice result = {sum.text, sum.len};
    struct store_likeness like;
    replicate_as_keepttl(ctx, &like, result);
    const int done = mutate_string_add_float(&entry, more, result);
    ctx->env->like = NULL;
    if (done != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    entry_notify(&entry, CONFIG_EVENT_STRING, "incrbyfloat");
    reply_bulk_slice(ctx->reply, result);
}
