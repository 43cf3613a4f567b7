/* Comparing strings by value or digest: the conditions of condition.h, and DIGEST, DELEX and DELIFEQ.
 * A digest is the value's unseeded 64-bit XXH3 in hexadecimal, so clients can compute it themselves.
 * Tests: test/scripts/conditions.script, test/differential/newer_values.py. */
#include "command/string/condition.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"

#define DIGEST_LEN 16

static void format_digest(const struct entry *entry, char digest[DIGEST_LEN + 1])
{
    char scratch[NUMBER_I64_MAX + 1];
    struct slice value = entry_string(entry, scratch);
    snprintf(digest, DIGEST_LEN + 1, "%016" PRIx64, hash_bytes(value.ptr, value.len, 0));
}

bool string_condition_parse(const struct command_context *ctx, int at, struct string_condition *condition)
{
    static const struct {
        const char *word;
        bool wants_equal, by_digest;
    } words[] = {
        {"IFEQ", true, false}, {"IFNE", false, false}, {"IFDEQ", true, true}, {"IFDNE", false, true}};
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (!command_arg_is(ctx, at, words[i].word)) continue;
        *condition = (struct string_condition){words[i].wants_equal, words[i].by_digest, ctx->argv[at + 1]};
        return true;
    }
    return false;
}

const char *string_condition_test(const struct string_condition *condition, const struct entry *entry,
                                  bool *holds)
{
    bool is_equal = false;
    if (entry->item && condition->by_digest) {
        char digest[DIGEST_LEN + 1];
        if (condition->operand.len != DIGEST_LEN) return "ERR must be exactly 16 hexadecimal characters";
        format_digest(entry, digest);
        is_equal = slice_is_word(condition->operand, digest);
    } else if (entry->item) {
        char scratch[NUMBER_I64_MAX + 1];
        is_equal = slice_equal(entry_string(entry, scratch), condition->operand);
    }
    *holds = is_equal == condition->wants_equal;
    return NULL;
}

void cmd_digest(struct command_context *ctx)
{
    struct entry entry;
    char digest[DIGEST_LEN + 1];
    if (!command_open_read_typed(ctx, 1, ITEM_STRING, &entry)) return;
    if (!entry.item) {
        reply_null(ctx->reply);
        return;
    }
    format_digest(&entry, digest);
    reply_bulk(ctx->reply, digest, DIGEST_LEN);
}

/* Unlike DEL, this sends peers nothing for an absent key: their value may fail the condition. */
static void delete_if(struct command_context *ctx, struct entry *entry,
                      const struct string_condition *condition)
{
    bool holds = false;
    const char *error = entry->item ? string_condition_test(condition, entry, &holds) : NULL;
    if (error) {
        reply_error(ctx->reply, error);
        return;
    }
    if (holds) {
        CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK);
        entry_notify(entry, CONFIG_EVENT_GENERIC, "del");
    }
    reply_integer(ctx->reply, holds);
}

void cmd_delex(struct command_context *ctx)
{
    struct entry entry;
    struct string_condition condition;
    if (ctx->argc == 2)
        cmd_del(ctx);
    else if (ctx->argc != 4)
        command_error_arity(ctx);
    else if (!command_open_read(ctx, 1, &entry))
        reply_integer(ctx->reply, 0);
    else if (item_type(entry.item) != ITEM_STRING)
        reply_error(ctx->reply, "ERR Key should be of string type if conditions are specified");
    else if (!string_condition_parse(ctx, 2, &condition))
        reply_error(ctx->reply, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    else
        delete_if(ctx, &entry, &condition);
}

void cmd_delifeq(struct command_context *ctx)
{
    struct entry entry;
    const struct string_condition condition = {.wants_equal = true, .operand = ctx->argv[2]};
    if (command_open_typed(ctx, 1, ITEM_STRING, &entry)) delete_if(ctx, &entry, &condition);
}
