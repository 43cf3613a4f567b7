/* INCREX: an increment with bounds and a TTL.
 *
 * The change is recorded as an addition of the amount that was really applied, so that the increments of
 * several nodes add up as those of INCRBY do. The TTL follows in a record of its own.
 * Tests: test/scripts/increx.script, test/differential/newer_values.py. */
#include "command/command.h"

#include <float.h>
#include <math.h>
#include <stdckdint.h>

/* Each may be given once. */
enum option { AMOUNT, LOWER, UPPER, SATURATE, TTL, PERSIST, ONLY_WITHOUT_TTL, OPTION_COUNT };

/* Integers are kept as such, because a long double has only 53 bits on some platforms. */
struct number {
    int64_t integer;
    long double real;
};

struct increment {
    int at[OPTION_COUNT]; /* index in argv of each option's word; 0: not given */
    bool is_real;
    enum expire_unit unit;
    struct number amount, lower, upper;
    int64_t deadline_ms;
};

/* ---- arguments; each function replies its own error ---- */

static bool parse_number(struct command_context *ctx, int at, bool is_real, const char *name,
                         struct number *number)
{
    struct slice text = ctx->argv[at];
    if (is_real ? number_parse_long_double(text.ptr, text.len, &number->real)
                : number_parse_i64(text.ptr, text.len, &number->integer))
        return true;
    reply_errorf(ctx->reply, "ERR %s is not %s", name,
                 is_real ? "a valid float" : "an integer or out of range");
    return false;
}

static bool parse_amount(struct command_context *ctx, struct increment *increment)
{
    int at = increment->at[AMOUNT];
    increment->is_real = command_arg_is(ctx, at, "BYFLOAT");
    if (!parse_number(ctx, at + 1, increment->is_real, "Increment", &increment->amount)) return false;
    if (!isinf(increment->amount.real)) return true;
    reply_error(ctx->reply, "ERR BYFLOAT increment cannot be Infinity");
    return false;
}

static bool parse_words(struct command_context *ctx, struct increment *increment)
{
    static const struct {
        const char *word;
        enum option option;
        int operands;
        enum expire_unit unit;
    } words[] = {{"BYINT", AMOUNT, 1, 0},
                 {"BYFLOAT", AMOUNT, 1, 0},
                 {"LBOUND", LOWER, 1, 0},
                 {"UBOUND", UPPER, 1, 0},
                 {"SATURATE", SATURATE, 0, 0},
                 {"EX", TTL, 1, EXPIRE_SECONDS},
                 {"PX", TTL, 1, EXPIRE_MILLISECONDS},
                 {"EXAT", TTL, 1, EXPIRE_AT_SECONDS},
                 {"PXAT", TTL, 1, EXPIRE_AT_MILLISECONDS},
                 {"PERSIST", PERSIST, 0, 0},
                 {"ENX", ONLY_WITHOUT_TTL, 0, 0}};
    int *at = increment->at;
    for (int i = 2; i < ctx->argc; i++) {
        size_t w = 0;
        while (w < ARRAY_LEN(words) && !command_arg_is(ctx, i, words[w].word)) w++;
        bool fits = w < ARRAY_LEN(words) && !at[words[w].option] && i + words[w].operands < ctx->argc;
        if (fits) at[words[w].option] = i;
        if (!fits || (at[PERSIST] && (at[TTL] || at[ONLY_WITHOUT_TTL]))) {
            command_error_syntax(ctx);
            return false;
        }
        if (words[w].option == AMOUNT && !parse_amount(ctx, increment)) return false;
        if (words[w].option == TTL) increment->unit = words[w].unit;
        i += words[w].operands;
    }
    return true;
}

static bool parse_bounds(struct command_context *ctx, struct increment *increment)
{
    const int *at = increment->at;
    bool is_real = increment->is_real;
    if (at[LOWER] && !parse_number(ctx, at[LOWER] + 1, is_real, "LBOUND", &increment->lower)) return false;
    if (at[UPPER] && !parse_number(ctx, at[UPPER] + 1, is_real, "UBOUND", &increment->upper)) return false;
    if (increment->lower.integer <= increment->upper.integer &&
        increment->lower.real <= increment->upper.real)
        return true;
    reply_error(ctx->reply, "ERR LBOUND can't be greater than UBOUND");
    return false;
}

static bool parse_ttl(struct command_context *ctx, struct increment *increment)
{
    int64_t amount;
    if (increment->at[TTL])
        return command_arg_int(ctx, increment->at[TTL] + 1, &amount) &&
               command_deadline(ctx, amount, increment->unit, false, &increment->deadline_ms);
    if (!increment->at[ONLY_WITHOUT_TTL]) return true;
    reply_error(ctx->reply, "ERR ENX flag requires an expiration");
    return false;
}

/* ---- arithmetic ---- */

struct outcome {
    struct number old, result, applied;
    bool is_outside; /* the sum was beyond a bound, and `result` is that bound */
};

/* These two return the error to reply, or NULL. */
static const char *add_integers(const struct increment *increment, const struct entry *entry,
                                struct outcome *outcome)
{
    int64_t old = 0, lower = increment->lower.integer, upper = increment->upper.integer;
    if (entry->item && !entry_integer(entry, &old)) return "ERR value is not an integer or out of range";
    __int128 sum = (__int128)old + increment->amount.integer;
    outcome->old.integer = old;
    outcome->is_outside = sum < lower || sum > upper;
    outcome->result.integer = sum < lower ? lower : sum > upper ? upper : (int64_t)sum;
    if (ckd_sub(&outcome->applied.integer, outcome->result.integer, old) && increment->at[SATURATE])
        return "ERR applied increment would overflow";
    return NULL;
}

static const char *add_reals(const struct increment *increment, const struct entry *entry,
                             struct outcome *outcome)
{
    char scratch[NUMBER_I64_MAX + 1];
    long double old, lower = increment->lower.real, upper = increment->upper.real;
    struct slice text = entry->item ? entry_string(entry, scratch) : SLICE("0");
    if (!number_parse_long_double(text.ptr, text.len, &old)) return "ERR value is not a valid float";
    if (isinf(old)) return "ERR value cannot be Infinity";
    long double sum = old + increment->amount.real;
    outcome->old.real = old;
    outcome->is_outside = isinf(sum) || sum < lower || sum > upper;
    outcome->result.real = sum < lower ? lower : sum > upper ? upper : sum;
    outcome->applied.real = outcome->result.real - old;
    if (isinf(outcome->applied.real) && increment->at[SATURATE])
        return "ERR applied increment would be Infinity";
    return NULL;
}

/* ---- storing ---- */

static struct slice format_real(char text[NUMBER_LONG_DOUBLE_MAX], long double value)
{
    return (struct slice){text, number_format_long_double(text, value)};
}

/* Whether another node gets `result` by adding `amount` to `old`. */
static bool adds_up(long double old, struct slice amount, struct slice result)
{
    char text[NUMBER_LONG_DOUBLE_MAX];
    long double value;
    return number_parse_long_double(amount.ptr, amount.len, &value) && isfinite(old + value) &&
           slice_equal(format_real(text, old + value), result);
}

static int store_real(struct command_context *ctx, struct entry *entry, const struct increment *increment,
                      const struct outcome *outcome)
{
    char result_text[NUMBER_LONG_DOUBLE_MAX], amount_text[NUMBER_LONG_DOUBLE_MAX];
    struct slice result = format_real(result_text, outcome->result.real);
    if (!outcome->is_outside)
        return mutate_string_add_float(entry, ctx->argv[increment->at[AMOUNT] + 1], result);
    struct slice amount = format_real(amount_text, outcome->applied.real);
    if (adds_up(outcome->old.real, amount, result)) return mutate_string_add_float(entry, amount, result);
    /* The step to the bound was rounded, as from 1e20 down to 0.3: only the value itself is exact. */
    return mutate_string_set_as(entry, result, result.len <= ITEM_INLINE_MAX ? ITEM_INLINE : ITEM_LARGE,
                                entry->item ? item_deadline(entry->item) : ITEM_NO_DEADLINE);
}

/* The item is allocated for the new value, and again for a change of its TTL. */
static bool reserve(const struct entry *entry, bool is_real)
{
    size_t len = is_real ? NUMBER_LONG_DOUBLE_MAX : NUMBER_I64_MAX;
    for (int step = 0; step < 2; step++)
        if (mutate_reserve_string(entry->partition, &entry->key, len) != VALUE_OK) return false;
    return mutate_reserve_ttl(entry->partition) == VALUE_OK;
}

/* False: out of memory, and nothing has changed. */
static bool store(struct command_context *ctx, struct entry *entry, const struct increment *increment,
                  const struct outcome *outcome)
{
    bool has_ttl = entry->item && item_deadline(entry->item) != ITEM_NO_DEADLINE;
    bool sets_ttl = increment->at[TTL] && !(has_ttl && increment->at[ONLY_WITHOUT_TTL]);
    bool changes_ttl = sets_ttl || (has_ttl && increment->at[PERSIST]);
    if (sets_ttl && increment->deadline_ms <= command_past_ms(ctx)) {
        if (!entry->item) return true;
        CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK);
        entry_notify(entry, CONFIG_EVENT_GENERIC, "del");
        return true;
    }
    if (changes_ttl && !reserve(entry, increment->is_real)) return false;
    int stored = increment->is_real
                     ? store_real(ctx, entry, increment, outcome)
                     : mutate_string_add(entry, outcome->applied.integer, outcome->result.integer);
    if (changes_ttl) {
        CHECK(stored == VALUE_OK && mutate_key_expire(entry, increment->deadline_ms) == VALUE_OK);
        ctx->env->stats.dirty--; /* one change in two records */
        mutate_release(ctx->env);
    }
    if (stored != VALUE_OK) return false;
    entry_notify(entry, CONFIG_EVENT_STRING, increment->is_real ? "incrbyfloat" : "incrby");
    if (changes_ttl) entry_notify(entry, CONFIG_EVENT_GENERIC, sets_ttl ? "expire" : "persist");
    return true;
}

static void reply_numbers(struct reply *reply, bool is_real, struct number value, struct number applied)
{
    reply_array(reply, 2);
    if (is_real) {
        reply_long_double(reply, value.real);
        reply_long_double(reply, applied.real);
    } else {
        reply_integer(reply, value.integer);
        reply_integer(reply, applied.integer);
    }
}

void cmd_increx(struct command_context *ctx)
{
    struct increment increment = {.amount = {.integer = 1},
                                  .lower = {INT64_MIN, -LDBL_MAX},
                                  .upper = {INT64_MAX, LDBL_MAX},
                                  .deadline_ms = ITEM_NO_DEADLINE};
    struct outcome outcome = {0};
    struct entry entry;
    if (!parse_words(ctx, &increment) || !parse_bounds(ctx, &increment) || !parse_ttl(ctx, &increment))
        return;
    if (!command_open_typed(ctx, 1, ITEM_STRING, &entry)) return;
    const char *error = (increment.is_real ? add_reals : add_integers)(&increment, &entry, &outcome);
    if (error)
        reply_error(ctx->reply, error);
    else if (outcome.is_outside && !increment.at[SATURATE])
        reply_numbers(ctx->reply, increment.is_real, outcome.old, (struct number){0});
    else if (store(ctx, &entry, &increment, &outcome))
        reply_numbers(ctx->reply, increment.is_real, outcome.result, outcome.applied);
    else
        command_out_of_memory(ctx);
}
