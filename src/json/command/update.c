/* The JSON commands that change each match of one kind: numbers, booleans, strings and arrays. With a legacy
 * path they change all matches too, and reply for the last. Tests: test/blackbox/commands/json_test.py. */
#include "json/command/call.h"

#include <math.h>
#include <stdckdint.h>

#include "base/mutant.h"

static void update(struct json_call *call, enum json_kind kind, json_action *action, const void *arguments)
{
    static const char *const errors[] = {[JSON_BOOLEAN] = JSON_NO_PATH " or not a bool",
                                         [JSON_NUMBER] = JSON_NO_PATH " or does not contains a number",
                                         [JSON_STRING] = JSON_NO_PATH " or not a string",
                                         [JSON_ARRAY] = JSON_NO_PATH " or not an array"};
    struct reply *reply = call->ctx->reply;
    const bool replies_all = !call->path.is_legacy || (kind == JSON_NUMBER && reply->resp == 3);
    bool has_replied = replies_all;
    if (replies_all) reply_array(reply, call->match_count);
    JSON_EACH_MATCH(match, call) {
        if (json_node_kind(match->node) == kind && json_charge(call, match->node.text.len)) {
            if (!replies_all) reply_truncate(reply, call->reply_start);
            action(call, match, arguments);
            has_replied = true;
        } else if (replies_all) {
            reply_null(reply);
        }
    }
    if (!has_replied) json_fail(call, errors[kind]);
}

static void plan_scalar(struct json_call *call, enum json_verb verb, const struct json_match *match,
                        struct slice text)
{
    if (MUTANT(json_stops_at_first_match) && json_plan_count(call)) return;
    json_plan(call, (struct json_planned){.edit = {verb, match->location, .text = text}});
}

/* ---- numbers ---- */

struct arithmetic {
    char sign; /* +, * or ^ */
    struct json_number operand;
};

static bool power_overflows(__int128 base, __int128 exponent, __int128 *result)
{
    for (*result = 1; exponent; exponent >>= 1) {
        if (exponent & 1 && ckd_mul(result, *result, base)) return true;
        if (exponent > 1 && ckd_mul(&base, base, base)) return true;
    }
    return false;
}

static bool fits_int64(__int128 integer)
{
    return integer >= INT64_MIN && integer <= INT64_MAX;
}

/* valkey-json multiplies as doubles, and adds so beyond 64 bits. A whole result is written like an
 * integer. */
static struct json_number calculate_as_valkey(struct json_call *call, struct json_number a, char sign,
                                              struct json_number b)
{
    const __int128 sum = a.integer + b.integer;
    if (sign == '+' && a.is_integer && b.is_integer && fits_int64(a.integer) && fits_int64(b.integer) &&
        fits_int64(sum))
        return (struct json_number){sum, (double)(int64_t)sum, true};
    const double real = sign == '+' ? a.real + b.real : a.real * b.real;
    if (!isfinite(real) || sign == '^') json_fail(call, JSON_UNKNOWN_EFFECT);
    const bool is_whole = !call->error && real == trunc(real) && fabs(real) < (sign == '+' ? 0x1p53 : 0x1p63);
    return call->error ? a : (struct json_number){is_whole ? (int64_t)real : 0, real, is_whole};
}

static struct json_number calculate(struct json_call *call, struct json_number a, char sign,
                                    struct json_number b)
{
    if (call->ctx->obeys_valkey) return calculate_as_valkey(call, a, sign, b);
    if (!a.is_integer || !b.is_integer || (sign == '^' && b.integer < 0)) {
        const double real = sign == '+'   ? a.real + b.real
                            : sign == '*' ? a.real * b.real
                                          : pow(a.real, b.real);
        if (isfinite(real)) return (struct json_number){.real = real};
        json_fail(call, "ERR result is not a number");
        return a;
    }
    /* Signed operands give a signed result, which every client can read. */
    const __int128 most = a.integer > INT64_MAX || b.integer > INT64_MAX ? UINT64_MAX : INT64_MAX;
    __int128 result;
    const bool overflows = sign == '+'   ? ckd_add(&result, a.integer, b.integer)
                           : sign == '*' ? ckd_mul(&result, a.integer, b.integer)
                                         : power_overflows(a.integer, b.integer, &result);
    if (!overflows && result >= INT64_MIN && result <= most)
        return (struct json_number){result, result < 0 ? (double)(int64_t)result : (double)(uint64_t)result,
                                    true};
    json_fail(call, "ERR numeric overflow");
    return a;
}

/* Returns the result's text. */
static struct slice plan_number(struct json_call *call, const struct json_match *match,
                                const struct arithmetic *how)
{
    char digits[JSON_NUMBER_MAX];
    const struct json_number old = json_number_read(json_text_of(call, match->node));
    const size_t len = json_number_write(calculate(call, old, how->sign, how->operand), digits);
    const struct slice text = json_keep(call, digits, len);
    plan_scalar(call, how->sign == '+' || MUTANT(json_multiply_adds) ? JSON_ADD : JSON_SET, match, text);
    return text;
}

static void change_number(struct json_call *call, const struct json_match *match, const void *arguments)
{
    const struct slice text = plan_number(call, match, arguments);
    if (call->ctx->reply->resp == 2)
        reply_bulk_slice(call->ctx->reply, text);
    else if (!call->error)
        json_reply_number(call->ctx->reply, json_number_read(text));
}

/* In RESP2, the results of a JSONPath are the text of one array. */
static void change_numbers_as_text(struct json_call *call, const struct arithmetic *how)
{
    struct reply *reply = call->ctx->reply;
    const size_t header_at = reply_defer(reply, 0), text_at = reply_len(reply);
    REPLY_RAW_LITERAL(reply, "[");
    JSON_EACH_MATCH(match, call) {
        const bool is_number = json_node_kind(match->node) == JSON_NUMBER;
        const struct slice text = is_number ? plan_number(call, match, how) : SLICE("null");
        if (match != call->matches) REPLY_RAW_LITERAL(reply, ",");
        reply_raw(reply, text.ptr, text.len);
    }
    REPLY_RAW_LITERAL(reply, "]");
    json_close_bulk(reply, header_at, text_at);
}

static void change_numbers(struct command_context *ctx, char sign)
{
    struct json_call call;
    struct json_parsed value;
    json_call_begin(&call, ctx, 0);
    if (json_arg_value(&call, 3, &value) && json_text_kind(value.text) != JSON_NUMBER)
        json_fail(&call, "ERR bad input number");
    if (json_find_targets(&call, 2)) {
        const struct arithmetic how = {sign, json_number_read(value.text)};
        if (ctx->reply->resp == 2 && !call.path.is_legacy)
            change_numbers_as_text(&call, &how);
        else
            update(&call, JSON_NUMBER, change_number, &how);
    }
    json_call_end(&call);
}

void cmd_json_numincrby(struct command_context *ctx)
{
    change_numbers(ctx, '+');
}

void cmd_json_nummultby(struct command_context *ctx)
{
    change_numbers(ctx, '*');
}

void cmd_json_numpowby(struct command_context *ctx)
{
    change_numbers(ctx, '^');
}

/* ---- booleans and strings ---- */

static void toggle(struct json_call *call, const struct json_match *match, const void *arguments)
{
    const bool result = *json_text_of(call, match->node).ptr == 'f';
    const struct slice text = result ? SLICE("true") : SLICE("false");
    plan_scalar(call, JSON_SET, match, text);
    if (call->path.is_legacy)
        reply_bulk_slice(call->ctx->reply, text);
    else
        reply_integer(call->ctx->reply, result);
}

void cmd_json_toggle(struct command_context *ctx)
{
    struct json_call call;
    json_call_begin(&call, ctx, 0);
    if (json_find_targets(&call, 2)) update(&call, JSON_BOOLEAN, toggle, NULL);
    json_call_end(&call);
}

static void append_string(struct json_call *call, const struct json_match *match, const void *arguments)
{
    const struct slice *suffix = arguments;
    const uint64_t added = json_text_string_len(*suffix);
    const uint64_t len = json_node_string_len(match->node) + added;
    json_charge(call, match->node.text.len);
    if (len > (uint64_t)call->ctx->config->proto_max_bulk_len && !call->ctx->obeys)
        json_fail(call, "ERR string exceeds maximum allowed size (proto-max-bulk-len)");
    if (added) plan_scalar(call, JSON_APPEND, match, *suffix);
    reply_integer(call->ctx->reply, (int64_t)len);
}

void cmd_json_strappend(struct command_context *ctx)
{
    struct json_call call;
    struct json_parsed value;
    json_call_begin(&call, ctx, 4);
    if (json_arg_value(&call, ctx->argc > 3 ? 3 : 2, &value) && json_text_kind(value.text) != JSON_STRING)
        json_fail(&call, JSON_EXPECTED("string"));
    if (json_find_targets(&call, ctx->argc > 3 ? 2 : ctx->argc))
        update(&call, JSON_STRING, append_string, &value.text);
    json_call_end(&call);
}

/* ---- arrays ---- */

/* For a command that moves elements. */
static bool find_arrays(struct json_call *call, int path_at)
{
    return json_find_targets(call, path_at) &&
           (!json_obeys_redis(call) || json_refuse_overlap(call, JSON_NESTED));
}

struct insertion {
    struct slice *texts;
    uint32_t count, depth; /* of the deepest */
    int64_t index;
    bool appends;
};

static void insert(struct json_call *call, const struct json_match *match, const void *arguments)
{
    const struct insertion *values = arguments;
    const int64_t count = json_node_count(match->node);
    int64_t index = values->appends ? count : values->index < 0 ? count + values->index : values->index;
    if (call->ctx->obeys_valkey && !count && index < 0) index = 0;
    if (index < 0 || index > count) json_fail(call, "ERR index out of bounds");
    const struct json_location location = json_child_location(call, match->location, (uint32_t)index);
    for (uint32_t i = 0; i < values->count; i++)
        json_plan(call, (struct json_planned){{JSON_INSERT, location, .text = values->texts[i]},
                                              .order = i,
                                              .reach = location.depth + values->depth});
    reply_integer(call->ctx->reply, count + values->count);
}

static void insert_values(struct command_context *ctx, bool appends)
{
    const int first = appends ? 3 : 4;
    struct json_call call;
    struct json_parsed value;
    struct insertion insertion = {.appends = appends};
    json_call_begin(&call, ctx, 0);
    if (!appends) json_arg_int(&call, 3, &insertion.index);
    insertion.texts = json_allocate(&call, (size_t)(ctx->argc - first) * sizeof *insertion.texts);
    for (int at = first; at < ctx->argc && json_arg_value(&call, at, &value); at++) {
        insertion.texts[insertion.count++] = value.text;
        if (value.depth > insertion.depth) insertion.depth = value.depth;
    }
    if (appends ? json_find_targets(&call, 2) : find_arrays(&call, 2))
        update(&call, JSON_ARRAY, insert, &insertion);
    json_call_end(&call);
}

void cmd_json_arrappend(struct command_context *ctx)
{
    insert_values(ctx, true);
}

void cmd_json_arrinsert(struct command_context *ctx)
{
    insert_values(ctx, false);
}

struct removal {
    int64_t index;
    enum json_format format;
};

static void pop(struct json_call *call, const struct json_match *match, const void *arguments)
{
    const struct removal *removal = arguments;
    const uint32_t index = json_nearest_index(removal->index, json_node_count(match->node));
    struct json_child child;
    if (json_node_child(match->node, index, &child)) {
        if (!json_reply_expanded(call, child.node, removal->format))
            reply_bulk_slice(call->ctx->reply, json_text_of(call, child.node));
        json_plan_removal(call, match->location, index, 1);
    } else {
        reply_null(call->ctx->reply);
    }
}

/* With only a number behind it, FORMAT is a path. */
static bool has_format(const struct command_context *ctx)
{
    return ctx->argc > 3 && command_arg_is(ctx, 2, "FORMAT") && !ctx->obeys_valkey &&
           !number_parse_i64(ctx->argv[3].ptr, ctx->argv[3].len, &(int64_t){0});
}

void cmd_json_arrpop(struct command_context *ctx)
{
    struct json_call call;
    struct removal removal = {.index = -1};
    const int path_at = has_format(ctx) ? 4 : 2, index_at = path_at + 1;
    json_call_begin(&call, ctx, index_at + 1);
    if (path_at > 2) removal.format = json_arg_format(&call, 3, "STRINGS");
    if (path_at > 2 && ctx->reply->resp != 3 && !ctx->obeys) json_fail(&call, JSON_FORMAT_NEEDS_RESP3);
    /* RedisJSON takes a malformed index for the default. */
    const bool skips_index =
        ctx->obeys && ctx->argc > index_at &&
        !number_parse_i64(ctx->argv[index_at].ptr, ctx->argv[index_at].len, &(int64_t){0});
    if ((skips_index || json_arg_int(&call, index_at, &removal.index)) && find_arrays(&call, path_at)) {
        if (call.path.is_legacy && removal.format != JSON_AS_TEXT)
            json_fail(&call, "ERR Legacy paths are supported only with FORMAT STRINGS");
        update(&call, JSON_ARRAY, pop, &removal);
    }
    json_call_end(&call);
}

static void trim(struct json_call *call, const struct json_match *match, const void *arguments)
{
    const int64_t *range = arguments;
    const uint32_t count = json_node_count(match->node);
    uint32_t start = json_nearest_index(range[0], count), end = json_nearest_index(range[1], count) + 1;
    if (call->ctx->obeys_valkey && range[0] < 0) start = 0; /* there no index counts from the end */
    if (call->ctx->obeys_valkey && range[1] < 0) end = 0;
    if (!count || range[0] >= count || start >= end) start = end = 0;
    json_plan_removal(call, match->location, 0, start);
    json_plan_removal(call, match->location, end, count - end);
    reply_integer(call->ctx->reply, end - start);
}

void cmd_json_arrtrim(struct command_context *ctx)
{
    struct json_call call;
    int64_t range[2];
    json_call_begin(&call, ctx, 0);
    if (json_arg_int(&call, 3, &range[0]) && json_arg_int(&call, 4, &range[1]) && find_arrays(&call, 2))
        update(&call, JSON_ARRAY, trim, range);
    json_call_end(&call);
}
