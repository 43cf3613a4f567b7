/* See exec_conditions.h. */
#include "command/exec_conditions.h"

enum exec_condition_kind exec_condition_kind(struct slice word)
{
    if (slice_is_word(word, "IFEQ")) return EXEC_IFEQ;
    if (slice_is_word(word, "IFNE")) return EXEC_IFNE;
    if (slice_is_word(word, "NX")) return EXEC_NX;
    return slice_is_word(word, "XX") ? EXEC_XX : EXEC_NO_CONDITION;
}

static bool has_value(enum exec_condition_kind kind)
{
    return kind == EXEC_IFEQ || kind == EXEC_IFNE;
}

bool exec_condition_next(const struct slice *argv, int argc, struct exec_condition *each)
{
    const int at = each->next;
    if (LIKELY(at >= argc)) return false;
    const enum exec_condition_kind kind = exec_condition_kind(argv[at]);
    const int words = has_value(kind) ? 3 : 2;
    if (kind == EXEC_NO_CONDITION || words > argc - at) return false;
    *each = (struct exec_condition){kind, command_lookup("get", 3), argv + at, at + words};
    return true;
}

bool exec_conditions_are_valid(const struct slice *argv, int argc)
{
    int end = 1;
    EXEC_EACH_CONDITION(each, argv, argc) end = each.next;
    return end == argc;
}

bool exec_condition_holds(const struct command_context *ctx, const struct exec_condition *condition,
                          const char **error)
{
    struct entry entry;
    char digits[NUMBER_I64_MAX + 1];
    const bool exists = command_open_in_db(ctx, condition->argv[1], ctx->db, &entry);
    if (!has_value(condition->kind)) return exists == (condition->kind == EXEC_XX);
    if (exists && item_type(entry.item) != ITEM_STRING) {
        *error = "WRONGTYPE Operation against a key holding the wrong kind of value";
        return false;
    }
    const bool is_equal = exists && slice_equal(entry_string(&entry, digits), condition->argv[2]);
    return is_equal == (condition->kind == EXEC_IFEQ);
}
