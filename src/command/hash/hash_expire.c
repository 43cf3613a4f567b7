/* Deadlines of hash fields: HEXPIRE and its kin, HTTL and its kin, HPERSIST, HGETDEL, HGETEX, HSETEX. Order
 * of checks and texts are Redis's. Compared with a real Redis by test/blackbox/commands/hash_set_test.py. */
#include "command/hash/hash.h"

#define FIELD_DEADLINE_MAX ((1ll << 46) - 1) /* Redis's; the type has room for more */

/* What stands for a field in the replies. */
enum { NO_FIELD = -2, NO_DEADLINE = -1, NOT_MET = 0, DONE = 1, DELETED = 2 };

/* ---- arguments ---- */

/* argv[at]: a number of seconds or milliseconds, from `base_ms` on. */
static bool parse_deadline(struct command_context *ctx, int at, bool seconds, int64_t base_ms,
                           int64_t *deadline_ms)
{
    int64_t amount;
    if (!command_arg_int(ctx, at, &amount)) return false;
    if (amount < 0) {
        reply_error(ctx->reply, "ERR invalid expire time, must be >= 0");
        return false;
    }
    bool bad = seconds && amount > FIELD_DEADLINE_MAX / 1000;
    if (seconds && !bad) amount *= 1000;
    if (bad || amount > FIELD_DEADLINE_MAX - base_ms) {
        reply_errorf(ctx->reply, "ERR invalid expire time in '%s' command", ctx->command->full_name);
        return false;
    }
    *deadline_ms = amount + base_ms;
    return true;
}

static bool is_deadline_option(const struct command_context *ctx, int at)
{
    return command_arg_is(ctx, at, "EX") || command_arg_is(ctx, at, "PX") ||
           command_arg_is(ctx, at, "EXAT") || command_arg_is(ctx, at, "PXAT");
}

/* EX, PX, EXAT or PXAT at argv[at] with its number behind it. *found: it was one of them. */
static bool parse_deadline_option(struct command_context *ctx, int at, bool *found, int64_t *deadline_ms)
{
    bool ex = command_arg_is(ctx, at, "EX"), px = command_arg_is(ctx, at, "PX");
    bool exat = command_arg_is(ctx, at, "EXAT"), pxat = command_arg_is(ctx, at, "PXAT");
    *found = ex || px || exat || pxat;
    return !*found || parse_deadline(ctx, at + 1, ex || exat, ex || px ? ctx->now_ms : 0, deadline_ms);
}

/* Where "FIELDS n ..." at argv[at] ends, with `width` words for each field; options may follow. The end of
 * argv if n is wrong, which the caller's parser then reports. */
static int find_fields_end(const struct command_context *ctx, int at, int width)
{
    int64_t n;
    if (at + 1 >= ctx->argc || !number_parse_i64(ctx->argv[at + 1].ptr, ctx->argv[at + 1].len, &n))
        return ctx->argc;
    return n >= 1 && n <= (ctx->argc - at - 2) / width ? at + 2 + (int)n * width : ctx->argc;
}

/* "FIELDS n field ..." from argv[at] to before argv[end]. The first field is argv[at + 2]. */
static bool parse_fields(struct command_context *ctx, int at, int end, const char *number_error, int *count)
{
    int64_t n;
    if (at + 1 >= end || !command_arg_is(ctx, at, "FIELDS")) {
        reply_error(ctx->reply, "ERR Mandatory argument FIELDS is missing or not at the right position");
        return false;
    }
    if (!command_arg_range(ctx, at + 1, 1, INT64_MAX, &n, number_error)) return false;
    if (n != end - at - 2) {
        reply_error(ctx->reply, "ERR The `numfields` parameter must match the number of arguments");
        return false;
    }
    *count = (int)n;
    return true;
}

static const char positive_error[] = "ERR Number of fields must be a positive integer";

/* ---- HEXPIRE, HPEXPIRE, HEXPIREAT, HPEXPIREAT ---- */

enum condition { ALWAYS, IF_NONE, IF_SOME, IF_GREATER, IF_LESS };

static enum condition parse_condition(const struct command_context *ctx, int at)
{
    static const char *const words[] = {
        [IF_NONE] = "NX", [IF_SOME] = "XX", [IF_GREATER] = "GT", [IF_LESS] = "LT"};
    for (int c = IF_NONE; c <= IF_LESS; c++)
        if (command_arg_is(ctx, at, words[c])) return (enum condition)c;
    return ALWAYS;
}

/* Reads a condition at argv[at], unless one was given before, and returns the index of the next word. A Redis
 * 8.8 primary may repeat its condition. */
static int skip_condition(const struct command_context *ctx, int at, enum condition *condition)
{
    for (; at < ctx->argc; at++) {
        enum condition found = parse_condition(ctx, at);
        if (found == ALWAYS || (*condition != ALWAYS && !(ctx->obeys && found == *condition))) break;
        *condition = found;
    }
    return at;
}

/* No deadline counts as the latest. */
static bool condition_met(enum condition condition, int64_t old_ms, int64_t new_ms)
{
    bool has = old_ms != HASH_NO_DEADLINE;
    switch (condition) {
    case IF_NONE: return !has;
    case IF_SOME: return has;
    case IF_GREATER: return has && new_ms > old_ms;
    case IF_LESS: return !has || new_ms < old_ms;
    default: return true;
    }
}

/* Before the fields argv[first ..] get a deadline; mutate_release(ctx->env) ends it. False: replied that
 * memory ran out. One in the past, or none, takes no memory. */
static bool reserve_deadlines(struct command_context *ctx, struct entry *entry, int first, int count,
                              int64_t deadline_ms)
{
    uint64_t bytes = 0;
    if (!entry->item || deadline_ms == HASH_NO_DEADLINE || deadline_ms <= command_past_ms(ctx)) return true;
    for (int i = first; i < first + count; i++) {
        struct hash_field field;
        if (hash_peek(ctx, entry, ctx->argv[i], &field)) bytes += field.field.len + field.value.len;
    }
    if (mutate_reserve_elements(entry, (uint64_t)count, bytes) == VALUE_OK) return true;
    command_out_of_memory(ctx);
    return false;
}

/* Gives a field a deadline, for which there is memory; one in the past deletes it. */
static int expire_field(struct command_context *ctx, struct entry *entry, struct slice name,
                        int64_t deadline_ms, enum condition condition)
{
    struct hash_field field;
    if (!hash_get(ctx, entry, name, &field)) return NO_FIELD;
    if (!condition_met(condition, field.deadline_ms, deadline_ms)) return NOT_MET;
    if (deadline_ms <= command_past_ms(ctx)) {
        mutate_hash_remove(entry, name, RECORD_DELETED);
        return DELETED;
    }
    CHECK(mutate_hash_expire(entry, name, deadline_ms) == VALUE_OK);
    return DONE;
}

static void expire_fields(struct command_context *ctx, bool seconds, int64_t base_ms)
{
    struct entry entry;
    int64_t deadline_ms;
    int count;
    enum condition condition = ALWAYS;
    if (!command_open_typed(ctx, 1, ITEM_HASH, &entry)) return;
    if (!parse_deadline(ctx, 2, seconds, base_ms, &deadline_ms)) return;
    int at = skip_condition(ctx, 3, &condition), end = find_fields_end(ctx, at, 1);
    if (skip_condition(ctx, end, &condition) < ctx->argc) end = ctx->argc; /* not options, but extra fields */
    if (!parse_fields(ctx, at, end, "ERR Parameter `numFields` should be greater than 0", &count)) return;
    if (!reserve_deadlines(ctx, &entry, at + 2, count, deadline_ms)) return;
    reply_array(ctx->reply, (uint64_t)count);
    hash_drop_due_together(ctx, &entry, at + 2, count);
    if (entry.item) mutate_hash_prepare_deadlines(&entry);
    bool done = false;
    for (int i = 0; i < count; i++) {
        int result = expire_field(ctx, &entry, ctx->argv[at + 2 + i], deadline_ms, condition);
        done |= result == DONE || result == DELETED;
        reply_integer(ctx->reply, result);
    }
    if (done)
        entry_notify_taken(&entry, CONFIG_EVENT_HASH,
                           deadline_ms <= command_past_ms(ctx) ? "hdel" : "hexpire");
    mutate_release(ctx->env);
}

void cmd_hexpire(struct command_context *ctx)
{
    expire_fields(ctx, true, ctx->now_ms);
}
void cmd_hpexpire(struct command_context *ctx)
{
    expire_fields(ctx, false, ctx->now_ms);
}
void cmd_hexpireat(struct command_context *ctx)
{
    expire_fields(ctx, true, 0);
}
void cmd_hpexpireat(struct command_context *ctx)
{
    expire_fields(ctx, false, 0);
}

/* ---- HTTL, HPTTL, HEXPIRETIME, HPEXPIRETIME ---- */

static void reply_deadlines(struct command_context *ctx, bool seconds, int64_t base_ms)
{
    struct entry entry;
    int count;
    if (!command_open_read_typed(ctx, 1, ITEM_HASH, &entry)) return;
    if (!parse_fields(ctx, 2, ctx->argc, positive_error, &count)) return;
    reply_array(ctx->reply, (uint64_t)count);
    for (int i = 0; i < count; i++) {
        struct hash_field field;
        int64_t shown = NO_FIELD;
        if (hash_peek(ctx, &entry, ctx->argv[4 + i], &field)) {
            shown = field.deadline_ms == HASH_NO_DEADLINE ? NO_DEADLINE : field.deadline_ms - base_ms;
            if (field.deadline_ms != HASH_NO_DEADLINE && seconds) shown = (shown + 999) / 1000;
        }
        reply_integer(ctx->reply, shown);
    }
}

void cmd_httl(struct command_context *ctx)
{
    reply_deadlines(ctx, true, ctx->now_ms);
}
void cmd_hpttl(struct command_context *ctx)
{
    reply_deadlines(ctx, false, ctx->now_ms);
}
void cmd_hexpiretime(struct command_context *ctx)
{
    reply_deadlines(ctx, true, 0);
}
void cmd_hpexpiretime(struct command_context *ctx)
{
    reply_deadlines(ctx, false, 0);
}

void cmd_hpersist(struct command_context *ctx)
{
    struct entry entry;
    int count;
    if (!command_open_typed(ctx, 1, ITEM_HASH, &entry)) return;
    if (!parse_fields(ctx, 2, ctx->argc, positive_error, &count)) return;
    reply_array(ctx->reply, (uint64_t)count);
    bool changed = false;
    for (int i = 0; i < count; i++) {
        struct slice name = ctx->argv[4 + i];
        struct hash_field field;
        int done = NO_FIELD;
        if (hash_peek(ctx, &entry, name, &field)) {
            done = field.deadline_ms == HASH_NO_DEADLINE ? NO_DEADLINE : DONE;
            if (done == DONE) CHECK(mutate_hash_expire(&entry, name, HASH_NO_DEADLINE) == VALUE_OK);
            changed |= done == DONE;
        }
        reply_integer(ctx->reply, done);
    }
    if (changed) entry_notify(&entry, CONFIG_EVENT_HASH, "hpersist");
}

/* ---- HGETDEL, HGETEX ---- */

void cmd_hgetdel(struct command_context *ctx)
{
    struct entry entry;
    int count;
    if (!command_open_typed(ctx, 1, ITEM_HASH, &entry)) return;
    if (!parse_fields(ctx, 2, ctx->argc, positive_error, &count)) return;
    reply_array(ctx->reply, (uint64_t)count);
    hash_drop_due_together(ctx, &entry, 4, count);
    struct store_likeness like = {{SLICE("HDEL"), ctx->argv[1]}, ctx->argv + 4, 2, count, .db = ctx->db};
    if (!ctx->env->peers) ctx->env->like = &like;
    bool removed = false;
    for (int i = 0; i < count; i++) {
        if (!hash_reply_field(ctx, &entry, ctx->argv[4 + i])) continue;
        mutate_hash_remove(&entry, ctx->argv[4 + i], RECORD_DELETED);
        removed = true;
    }
    ctx->env->like = NULL;
    if (removed) entry_notify_taken(&entry, CONFIG_EVENT_HASH, "hdel");
}

/* Replies the fields' values and gives each the deadline (HASH_NO_DEADLINE: takes it away). */
static void get_and_expire(struct command_context *ctx, struct entry *entry, int first, int count,
                           int64_t deadline_ms)
{
    const bool removes = deadline_ms != HASH_NO_DEADLINE && deadline_ms <= command_past_ms(ctx);
    if (!reserve_deadlines(ctx, entry, first, count, deadline_ms)) return;
    if (removes) { /* a repeated field then gets a null, so the reply is no larger than the hash */
        reply_array(ctx->reply, (uint64_t)count);
        hash_drop_due_together(ctx, entry, first, count);
    } else if (!hash_reply_fields(ctx, entry, first, count)) {
        mutate_release(ctx->env);
        return;
    }
    if (entry->item) mutate_hash_prepare_deadlines(entry);
    bool changed = false;
    for (int i = first; i < first + count; i++) {
        struct hash_field field;
        if (removes) hash_reply_field(ctx, entry, ctx->argv[i]);
        if (!hash_get(ctx, entry, ctx->argv[i], &field)) continue;
        changed |= deadline_ms != field.deadline_ms;
        if (deadline_ms != HASH_NO_DEADLINE)
            expire_field(ctx, entry, ctx->argv[i], deadline_ms, ALWAYS);
        else if (field.deadline_ms != HASH_NO_DEADLINE)
            CHECK(mutate_hash_expire(entry, ctx->argv[i], HASH_NO_DEADLINE) == VALUE_OK);
    }
    const char *event = deadline_ms == HASH_NO_DEADLINE ? "hpersist" : removes ? "hdel" : "hexpire";
    if (changed) entry_notify_taken(entry, CONFIG_EVENT_HASH, event);
    mutate_release(ctx->env);
}

/* The index of HGETEX's option if it follows the fields, else the end of argv. */
static int find_trailing_option(const struct command_context *ctx)
{
    int end = command_arg_is(ctx, 2, "FIELDS") ? find_fields_end(ctx, 2, 1) : ctx->argc;
    if (end + 1 == ctx->argc && command_arg_is(ctx, end, "PERSIST")) return end;
    return end + 2 == ctx->argc && is_deadline_option(ctx, end) ? end : ctx->argc;
}

void cmd_hgetex(struct command_context *ctx)
{
    struct entry entry;
    int count, at = 2, end = find_trailing_option(ctx), option_at = end < ctx->argc ? end : 2;
    bool timed;
    int64_t deadline_ms = HASH_NO_DEADLINE;
    if (!command_open_typed(ctx, 1, ITEM_HASH, &entry)) return;
    if (!parse_deadline_option(ctx, option_at, &timed, &deadline_ms)) return;
    bool persist = command_arg_is(ctx, option_at, "PERSIST");
    if (option_at == 2) at += timed ? 2 : persist ? 1 : 0;
    if (at + 1 >= ctx->argc) {
        command_error_arity(ctx);
        return;
    }
    if (!parse_fields(ctx, at, end, positive_error, &count)) return;
    if (timed || persist)
        get_and_expire(ctx, &entry, at + 2, count, deadline_ms);
    else
        hash_reply_fields(ctx, &entry, at + 2, count);
}

/* ---- HSETEX ---- */

struct set_options {
    bool only_new, only_present, timed, keep;
    bool only_new_key, only_present_key;
    int64_t deadline_ms;
    int first, count, end; /* pairs: from argv[first] to before argv[end] */
};

static bool parse_set_pairs(struct command_context *ctx, int at, struct set_options *options)
{
    int64_t n;
    int end = find_fields_end(ctx, at, 2), left = end - at - 2;
    if (left < 2) {
        command_error_arity(ctx);
        return false;
    }
    if (!command_arg_range(ctx, at + 1, 1, INT32_MAX, &n, "ERR invalid number of fields")) return false;
    if (left % 2 != 0 || n != left / 2) {
        command_error_arity(ctx);
        return false;
    }
    options->first = at + 2;
    options->count = (int)n;
    options->end = end;
    return true;
}

/* KEEPTTL, or an expiry option and its number. Returns the number of words, or 0 after an error. */
static int parse_set_ttl(struct command_context *ctx, int at, struct set_options *options)
{
    bool keep = command_arg_is(ctx, at, "KEEPTTL");
    if (keep && options->keep && ctx->obeys) return 1; /* Valkey lets it be said twice */
    if (options->keep || options->timed) {
        reply_error(ctx->reply, "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified");
        return 0;
    }
    options->keep = keep;
    if (keep) return 1;
    if (at + 1 == ctx->argc) {
        reply_error(ctx->reply, "ERR missing expire time");
        return 0;
    }
    return parse_deadline_option(ctx, at, &options->timed, &options->deadline_ms) ? 2 : 0;
}

/* One option at argv[at]. Returns the number of its words, or 0 after an error. */
static int parse_set_option(struct command_context *ctx, int at, struct set_options *options)
{
    bool only_new = command_arg_is(ctx, at, "FNX"), only_new_key = command_arg_is(ctx, at, "NX");
    if (command_arg_is(ctx, at, "KEEPTTL") || is_deadline_option(ctx, at))
        return parse_set_ttl(ctx, at, options);
    if (only_new || command_arg_is(ctx, at, "FXX")) {
        bool is_first = !options->only_new && !options->only_present;
        options->only_new = only_new;
        options->only_present = !only_new;
        if (is_first) return 1;
        reply_error(ctx->reply, "ERR Only one of FXX or FNX arguments can be specified");
    } else if (!options->first && (only_new_key || command_arg_is(ctx, at, "XX"))) {
        options->only_new_key |= only_new_key;
        options->only_present_key |= !only_new_key;
        if (options->only_new_key != options->only_present_key) return 1;
        command_error_syntax(ctx);
    } else {
        reply_errorf(ctx->reply, "ERR unknown argument: %.*s", (int)ctx->argv[at].len, ctx->argv[at].ptr);
    }
    return 0;
}

static bool parse_set_options(struct command_context *ctx, struct set_options *options)
{
    const size_t reply_start = reply_len(ctx->reply);
    int at = 2, words = 1;
    while (at < ctx->argc && words) {
        if (options->first || !command_arg_is(ctx, at, "FIELDS")) {
            words = parse_set_option(ctx, at, options);
            at += words;
        } else if (parse_set_pairs(ctx, at, options)) {
            at = options->end;
        } else {
            return false;
        }
    }
    if (words && options->first) return true;
    if (!words && !options->first) return false;
    /* There are no pairs, or what follows them is no valid option: either way their number is wrong. */
    reply_truncate(ctx->reply, reply_start);
    command_error_arity(ctx);
    return false;
}

/* FNX wants none of the fields to be there, FXX all. If that fails, the expired ones that were looked at are
 * removed. Otherwise they are overwritten: removing the last would take the key and its TTL along. */
static bool set_condition_met(struct command_context *ctx, struct entry *entry,
                              const struct set_options *options)
{
    struct hash_field field;
    if (entry->item ? options->only_new_key : options->only_present_key) return false;
    if (!options->only_new && !options->only_present) return true;
    for (int i = options->first; i < options->end; i += 2) {
        if (hash_peek(ctx, entry, ctx->argv[i], &field) == options->only_present) continue;
        hash_drop_due_among(ctx, entry, options->first, i + 1, 2);
        return false;
    }
    return true;
}

/* Reports the expired fields that FNX has found, and that are about to be overwritten. */
static void note_expired(struct command_context *ctx, const struct entry *entry,
                         const struct set_options *options)
{
    uint64_t expired = 0;
    for (int i = options->first; i < options->end && options->only_new; i += 2)
        expired += hash_is_expiring(ctx, entry, ctx->argv[i]);
    ctx->env->stats.expired_fields += expired;
    if (expired) entry_notify(entry, CONFIG_EVENT_HASH, "hexpired");
}

/* Memory is reserved. */
static void set_fields(struct command_context *ctx, struct entry *entry, const struct set_options *options)
{
    for (int i = options->first; i < options->end; i += 2) {
        bool created, keep = options->keep && !hash_is_expiring(ctx, entry, ctx->argv[i]);
        int64_t deadline_ms = keep ? HASH_KEEP_DEADLINE : options->deadline_ms;
        CHECK(mutate_hash_set(entry, ctx->argv[i], ctx->argv[i + 1], deadline_ms, &created) == VALUE_OK);
    }
}

void cmd_hsetex(struct command_context *ctx)
{
    struct entry entry;
    struct set_options options = {.deadline_ms = HASH_NO_DEADLINE};
    if (!parse_set_options(ctx, &options)) return;
    if (!command_open_typed(ctx, 1, ITEM_HASH, &entry)) return;
    if (!set_condition_met(ctx, &entry, &options)) {
        reply_integer(ctx->reply, 0);
        return;
    }
    bool past = options.timed && options.deadline_ms <= command_past_ms(ctx);
    if (!past && !command_reserve(ctx, &entry, options.first, options.count)) return;
    note_expired(ctx, &entry, &options);
    if (past) { /* set and gone at once */
        mutate_key_touch(&entry);
        entry_notify(&entry, CONFIG_EVENT_HASH, "hset");
    }
    if (past && !entry.item) {
        entry_notify_taken(&entry, CONFIG_EVENT_HASH, "hdel");
        reply_integer(ctx->reply, 1);
        return;
    }
    const struct slice *texts = ctx->argv + options.first;
    CHECK(mutate_hash_prepare(&entry, texts, 2 * (uint64_t)options.count) == VALUE_OK);
    if (past) {
        mutate_hash_prepare_deadlines(&entry);
        for (int i = options.first; i < options.end && entry.item; i += 2)
            mutate_hash_remove(&entry, ctx->argv[i], RECORD_DELETED);
        entry_notify_taken(&entry, CONFIG_EVENT_HASH, "hdel");
    } else {
        set_fields(ctx, &entry, &options);
        entry_notify(&entry, CONFIG_EVENT_HASH, "hset");
        if (options.timed) entry_notify(&entry, CONFIG_EVENT_HASH, "hexpire");
    }
    mutate_release(ctx->env);
    reply_integer(ctx->reply, 1);
}
