/* Conditions on a string's value, as SET and DELEX take them: IFEQ, IFNE, IFDEQ and IFDNE. */
#ifndef WEFT_COMMAND_STRING_CONDITION_H
#define WEFT_COMMAND_STRING_CONDITION_H

#include "command/command.h"

struct string_condition {
    bool wants_equal;
    bool by_digest; /* the operand is what DIGEST replies, not the value itself */
    struct slice operand;
};

/* Reads the option word at argv[at] and its operand, which must exist. False, without a reply, if the word
 * names no condition. */
bool string_condition_parse(const struct command_context *ctx, int at, struct string_condition *condition);

/* Tests a string entry. An absent key is unequal to everything. Returns NULL and sets *holds, or the error to
 * reply if the operand cannot be a digest. */
const char *string_condition_test(const struct string_condition *condition, const struct entry *entry,
                                  bool *holds);

#endif
