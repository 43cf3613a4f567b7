/* JSON.SET and JSON.MERGE. Tests: test/blackbox/commands/json_test.py. */
#include "json/command/call.h"

#include <math.h>

#include "base/mutant.h"

static void plan_write(struct json_call *call, struct json_edit edit, uint32_t reach)
{
    json_plan(call, (struct json_planned){edit, .order = json_plan_count(call), .reach = reach});
}

/* ---- merge patches (RFC 7396) ---- */

static void write_without_nulls(struct json_call *call, struct slice patch)
{
    struct buffer *out = &call->scratch;
    struct json_item item;
    bool is_first = true;
    if (json_text_kind(patch) != JSON_OBJECT || !json_charge(call, patch.len)) {
        buffer_append(out, patch.ptr, patch.len);
        return;
    }
    BUFFER_APPEND_LITERAL(out, "{");
    for (struct slice items = json_text_inside(patch); json_text_next(&items, &item);) {
        if (json_text_kind(item.value) == JSON_NULL) continue;
        if (!is_first) BUFFER_APPEND_LITERAL(out, ",");
        is_first = false;
        buffer_append(out, item.name.ptr, item.name.len);
        BUFFER_APPEND_LITERAL(out, ":");
        write_without_nulls(call, item.value);
    }
    BUFFER_APPEND_LITERAL(out, "}");
}

/* What a patch makes of anything but an object. */
static struct slice without_nulls(struct json_call *call, struct slice patch)
{
    if (json_text_kind(patch) != JSON_OBJECT) return patch;
    buffer_clear(&call->scratch);
    write_without_nulls(call, patch);
    if (call->scratch.failed) json_fail_memory(call);
    return json_keep(call, call->scratch.begin, buffer_len(&call->scratch));
}

static void plan_patch(struct json_call *call, struct json_match target, struct slice patch, uint32_t reach)
{
    if (json_text_kind(patch) != JSON_OBJECT || json_node_kind(target.node) != JSON_OBJECT) {
        plan_write(call, (struct json_edit){JSON_SET, target.location, .text = without_nulls(call, patch)},
                   reach);
        return;
    }
    const uint32_t count = json_node_count(target.node);
    struct json_item item;
    struct json_child child;
    json_charge(call, patch.len + target.node.text.len);
    for (struct slice items = json_text_inside(patch); !call->error && json_text_next(&items, &item);) {
        const bool exists = json_node_member(target.node, item.name, &child);
        const struct json_location at =
            json_child_location(call, target.location, exists ? child.index : count);
        if (json_text_kind(item.value) == JSON_NULL) {
            if (exists) plan_write(call, (struct json_edit){JSON_REMOVE, at, .count = 1}, 0);
        } else if (exists) {
            plan_patch(call, (struct json_match){child.node, at}, item.value, reach);
        } else {
            const struct slice text = without_nulls(call, item.value);
            plan_write(call, (struct json_edit){JSON_INSERT, at, text, .name = item.name, .creates = true},
                       reach);
        }
    }
}

/* ---- writing at a path ---- */

static bool plan_new_members(struct json_call *call, const struct json_parsed *value, bool creates)
{
    if (!json_find_missing(call)) return false;
    const struct slice name = json_keep(call, call->path.last_name.ptr, call->path.last_name.len);
    JSON_EACH_MATCH(object, call) {
        const struct json_location at =
            json_child_location(call, object->location, json_node_count(object->node));
        plan_write(call, (struct json_edit){JSON_INSERT, at, value->text, .name = name, .creates = creates},
                   at.depth + value->depth);
    }
    return call->match_count;
}

static bool plan_new_member(struct json_call *call, const struct json_parsed *value, bool creates)
{
    if (!call->path.is_static) return json_fail(call, "ERR wrong static path");
    if (!call->path.last_name.len) return json_fail(call, "ERR array index out of range");
    return plan_new_members(call, value, creates);
}

/* valkey-json replaces all matches and adds the member wherever it is missing. It passes on only the commands
 * whose NX or XX held. */
static bool plan_as_valkey(struct json_call *call, const struct json_parsed *value)
{
    JSON_EACH_MATCH(match, call) {
        plan_write(call, (struct json_edit){JSON_SET, match->location, .text = value->text},
                   match->location.depth + value->depth);
    }
    const struct slice name = call->path.last_name;
    /* It reads the name of a new member as a JSON pointer. And beside exactly one match, some versions give
     * new members the old value of that. */
    const bool has_one_match = call->match_count == 1;
    if (plan_new_members(call, value, false) &&
        (has_one_match || memchr(name.ptr, '/', name.len) || memchr(name.ptr, '~', name.len)))
        json_fail(call, JSON_UNKNOWN_EFFECT);
    return !call->error;
}

bool json_plan_set(struct json_call *call, bool has_root, const struct json_parsed *value,
                   enum json_set_mode mode)
{
    const bool creates = mode == JSON_IF_ABSENT || mode == JSON_AS_PATCH;
    if (!has_root) {
        if (mode == JSON_IF_PRESENT) return false;
        if (!call->path.is_root) return json_fail_absent(call, "ERR new objects must be created at the root");
        plan_write(call, (struct json_edit){JSON_SET, .text = value->text, .creates = creates}, value->depth);
        return true;
    }
    if (!json_find(call) || (value->depth && !json_refuse_overlap(call, JSON_NESTED))) return false;
    if (call->ctx->obeys_valkey && mode != JSON_AS_PATCH) return plan_as_valkey(call, value);
    if (!call->match_count) return mode != JSON_IF_PRESENT && plan_new_member(call, value, creates);
    if (mode == JSON_IF_ABSENT) return false;
    JSON_EACH_MATCH(match, call) {
        const uint32_t reach = match->location.depth + value->depth;
        if (mode == JSON_AS_PATCH)
            plan_patch(call, *match, value->text, reach);
        else
            plan_write(call, (struct json_edit){JSON_SET, match->location, .text = value->text}, reach);
    }
    return true;
}

void json_note_new_root(struct json_call *call)
{
    if (!call->ctx->obeys_valkey || call->error || !call->path.is_root || !call->entry.item) return;
    if (item_deadline(call->entry.item) != ITEM_NO_DEADLINE &&
        mutate_key_expire(&call->entry, ITEM_NO_DEADLINE) != VALUE_OK)
        json_fail_memory(call);
}

static void write_value(struct json_call *call, const struct json_parsed *value, enum json_set_mode mode)
{
    if (!json_arg_path(call, 2) || !json_open(call, 1)) return;
    if (MUTANT(json_merge_sets_whole) && mode == JSON_AS_PATCH && call->entry.item) {
        const struct slice old = json_text_of(call, json_node_root(&call->entry.value));
        (void)json_mutate(&call->entry,
                          &(struct json_edit){JSON_SET, .text = json_keep(call, old.ptr, old.len)});
    }
    if (call->path.is_root && mode == JSON_ALWAYS) { /* needs no plan, and so no allocation */
        if (json_mutate(&call->entry, &(struct json_edit){JSON_SET, .text = value->text}) == VALUE_OK)
            json_announce(call);
        else
            json_fail_memory(call);
    } else if (!json_plan_set(call, call->entry.item != NULL, value, mode)) {
        reply_null(call->ctx->reply);
        return;
    }
    if (mode != JSON_AS_PATCH) json_note_new_root(call);
    reply_ok(call->ctx->reply);
}

/* ---- FPHA: the type of arrays of numbers. Numbers are stored as text, so it only limits them ---- */

static bool arrays_are_below(struct json_call *call, struct slice text, double limit)
{
    bool has_only_numbers = json_text_kind(text) == JSON_ARRAY, exceeds = false;
    struct json_item item;
    if (!json_kind_is_container(json_text_kind(text)) || !json_charge(call, text.len)) return true;
    for (struct slice items = json_text_inside(text); json_text_next(&items, &item);) {
        has_only_numbers &= json_text_kind(item.value) == JSON_NUMBER;
        exceeds |= has_only_numbers && fabs(json_number_read(item.value).real) >= limit;
        if (!arrays_are_below(call, item.value, limit)) return false;
    }
    return !(has_only_numbers && exceeds);
}

static void check_float_type(struct json_call *call, struct slice name, struct slice text)
{
    static const struct {
        const char *name, *error;
        double limit; /* the least number that rounds to infinity */
    } types[] = {{"FP16", "ERR value out of range for F16", 0x1.ffep15},
                 {"BF16", "ERR value out of range for BF16", 0x1.ffp127},
                 {"FP32", "ERR value out of range for F32", 0x1.ffffffp127}};
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        if (!slice_is_word(name, types[i].name)) continue;
        if (!arrays_are_below(call, text, types[i].limit)) json_fail(call, types[i].error);
        return;
    }
    if (!slice_is_word(name, "FP64")) json_fail(call, "ERR invalid FPHA type");
}

/* ---- commands ---- */

void cmd_json_set(struct command_context *ctx)
{
    struct json_call call;
    struct json_parsed value;
    enum json_set_mode mode = JSON_ALWAYS;
    json_call_begin(&call, ctx, 7);
    json_arg_value(&call, 3, &value);
    for (int at = 4; at < ctx->argc && !call.error; at++) {
        if (mode == JSON_ALWAYS && command_arg_is(ctx, at, "NX"))
            mode = JSON_IF_ABSENT;
        else if (mode == JSON_ALWAYS && command_arg_is(ctx, at, "XX"))
            mode = JSON_IF_PRESENT;
        else if (!command_arg_is(ctx, at, "FPHA"))
            json_fail(&call, "ERR syntax error");
        else if (++at == ctx->argc)
            json_fail_arity(&call);
        else
            check_float_type(&call, ctx->argv[at], value.text);
    }
    write_value(&call, &value, mode);
    json_call_end(&call);
}

void cmd_json_merge(struct command_context *ctx)
{
    struct json_call call;
    struct json_parsed patch;
    json_call_begin(&call, ctx, 0);
    if (json_arg_value(&call, 3, &patch)) write_value(&call, &patch, JSON_AS_PATCH);
    json_call_end(&call);
}
