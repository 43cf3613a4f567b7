/* JSON.MSET acts like a JSON.SET for each triple in turn, but an error in any of them changes nothing. So if
 * a triple may depend on an earlier one for its key, that key's edits are planned on a draft of its text.
 *
 * RedisJSON instead looks up all paths before its first change, so its commands are replayed that way.
 * Tests: test/blackbox/commands/json_test.py, test/blackbox/migration/module_streams_test.py. */
#include "json/command/mset.h"

#include <stdio.h>
#include <stdlib.h>

#include "json/command/call.h"

struct triple {
    struct slice key;
    int at, first_at; /* in argv: its key, and that key's first mention */
    enum json_set_mode mode;
    bool is_skipped;
};

static int by_key(const void *left, const void *right)
{
    const struct triple *a = left, *b = right;
    return slice_compare(a->key, b->key) ?: a->at - b->at;
}

static int by_first_mention(const void *left, const void *right)
{
    const struct triple *a = left, *b = right;
    return (a->first_at - b->first_at) ?: a->at - b->at;
}

static void group_by_key(const struct slice *argv, struct triple *triples, size_t count)
{
    for (int i = 0, at = 1; i < (int)count; i++, at += 3)
        triples[i] = (struct triple){.key = argv[at], .at = at, .first_at = at};
    qsort(triples, count, sizeof *triples, by_key);
    for (size_t i = 1; i < count; i++)
        if (slice_equal(triples[i].key, triples[i - 1].key)) triples[i].first_at = triples[i - 1].first_at;
    qsort(triples, count, sizeof *triples, by_first_mention);
}

static bool plan_triple(struct json_call *call, const struct triple *triple, bool has_root)
{
    struct json_parsed value;
    return !triple->is_skipped && json_arg_path(call, triple->at + 1) &&
           json_arg_value(call, triple->at + 2, &value) &&
           json_plan_set(call, has_root, &value, triple->mode);
}

/* False, with nothing planned, unless each triple names one place and none of these contains another. */
static bool plan_independent(struct json_call *call, const struct triple *triples, size_t count)
{
    const size_t before = call->settled;
    size_t done = 0;
    while (done < count && plan_triple(call, &triples[done], true) && call->path.is_static) done++;
    if (json_plan_count(call) - before != done) done = 0;
    if (done == count && json_plan_settle(call) == count) return true;
    json_plan_discard(call, before);
    if (!call->edits.failed) call->error = NULL; /* a real one comes again with the draft */
    return false;
}

/* Applies settled edits, from the last back to `first`, which is the order of the text. */
static void revise(struct json_call *call, struct buffer *draft, size_t first)
{
    const struct json_node root = json_node_of_text((struct slice){draft->begin, buffer_len(draft)});
    struct buffer next = {0};
    const char *copied = draft->begin;
    for (size_t i = call->settled; i-- > first && !call->error && json_has_room(call, buffer_len(&next));) {
        const struct json_edit *edit = &json_plan_at(call, i)->edit;
        const bool inserts = edit->verb == JSON_INSERT;
        const struct json_location place = {edit->location.indexes, edit->location.depth - inserts};
        struct json_node old = root;
        if (json_plan_at(call, i)->reach > JSON_DEPTH_MAX) json_fail(call, JSON_TOO_DEEP);
        json_charge(call, root.text.len / JSON_WORK_FACTOR + edit->text.len);
        if (place.depth) CHECK(json_node_at(root, place, &old));
        const char *end = old.text.ptr + old.text.len - inserts; /* a member goes before the closing brace */
        buffer_append(&next, copied, (size_t)((inserts ? end : old.text.ptr) - copied));
        if (inserts) {
            if (json_text_inside(old.text).len) BUFFER_APPEND_LITERAL(&next, ",");
            buffer_append(&next, edit->name.ptr, edit->name.len);
            BUFFER_APPEND_LITERAL(&next, ":");
        }
        buffer_append(&next, edit->text.ptr, edit->text.len);
        copied = end;
    }
    buffer_append(&next, copied, (size_t)(draft->at - copied));
    buffer_free(draft);
    *draft = next;
}

static bool plan_on_draft(struct json_call *call, const struct triple *triples, size_t count)
{
    struct buffer draft = {0};
    bool is_complete = true;
    json_node_write(call->entry.item ? call->root.node : json_node_of_text(SLICE("null")), &draft);
    for (size_t i = 0; i < count && !draft.failed && json_charge(call, buffer_len(&draft)); i++) {
        const size_t first = call->settled;
        call->root = (struct json_match){.node.text = {draft.begin, buffer_len(&draft)}};
        is_complete &= plan_triple(call, &triples[i], i > 0 || call->entry.item);
        if (json_plan_settle(call) && i + 1 < count) revise(call, &draft, first);
    }
    if (draft.failed) json_fail_memory(call);
    buffer_free(&draft);
    return is_complete;
}

/* True: all is planned, since no place contains another. Otherwise each triple gets the mode by which it
 * finds the same place on the draft as in the present document. */
static bool plan_as_redis(struct json_call *call, struct triple *triples, size_t count)
{
    const size_t before = call->settled;
    bool are_static = true;
    for (struct triple *triple = triples; triple < triples + count && !call->error; triple++) {
        const uint32_t planned = json_plan_count(call);
        triple->is_skipped = !plan_triple(call, triple, true);
        are_static &= call->path.is_static;
        if (json_plan_count(call) > planned && !call->path.is_root)
            triple->mode =
                json_plan_at(call, planned)->edit.verb == JSON_INSERT ? JSON_IF_ABSENT : JSON_IF_PRESENT;
    }
    const size_t edits = json_plan_count(call) - before;
    if (json_plan_settle(call) == edits) return true;
    json_plan_discard(call, before);
    if (!are_static) json_fail(call, JSON_UNKNOWN_EFFECT);
    return false;
}

static void note_new_roots(struct json_call *call, const struct triple *triples, size_t count)
{
    for (size_t i = 0; call->ctx->obeys_valkey && i < count && json_arg_path(call, triples[i].at + 1); i++)
        json_note_new_root(call);
}

/* False: a path leads nowhere. */
static bool plan_key(struct json_call *call, struct triple *triples, size_t count)
{
    if (!json_open(call, triples->at)) return false;
    if (count > 1 && call->entry.item && json_obeys_redis(call))
        return plan_as_redis(call, triples, count) || plan_on_draft(call, triples, count);
    if (count > 1)
        return (call->entry.item && plan_independent(call, triples, count)) ||
               plan_on_draft(call, triples, count);
    return plan_triple(call, triples, call->entry.item != NULL) && json_plan_settle(call);
}

void cmd_json_mset(struct command_context *ctx)
{
    const size_t count = (size_t)ctx->argc / 3;
    struct json_call call;
    bool is_complete = true;
    json_call_begin(&call, ctx, 0);
    if (ctx->argc % 3 != 1) json_fail_arity(&call);
    struct triple *triples = json_allocate(&call, count * sizeof *triples);
    if (triples) group_by_key(ctx->argv, triples, count);
    for (size_t first = 0, end = 0; triples && first < count; first = end) {
        while (end < count && triples[end].first_at == triples[first].at) end++;
        is_complete &= plan_key(&call, triples + first, end - first);
        note_new_roots(&call, triples + first, end - first);
    }
    if (is_complete)
        reply_ok(ctx->reply);
    else
        reply_null(ctx->reply);
    json_call_end(&call);
}

bool json_mset_is_valid(const struct slice *argv, int argc, char error[JSON_ERROR_MAX])
{
    const char *cause = argc % 3 == 1 ? NULL : "wrong number of arguments for 'json.mset' command";
    struct buffer scratch = {0};
    struct json_parsed value;
    struct json_path path;
    for (int at = 1; at < argc && !cause; at += 3) {
        buffer_clear(&scratch);
        if (!json_path_compile(&path, argv[at + 1]))
            cause = path.error;
        else if (!json_parse(argv[at + 2], &scratch, &value))
            cause = scratch.failed ? "out of memory" : value.error;
        json_path_free(&path);
    }
    buffer_free(&scratch);
    if (cause) snprintf(error, JSON_ERROR_MAX, "ERR %s", cause);
    return !cause;
}
