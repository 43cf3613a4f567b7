/* The conditions of EXEC: any number of `IFEQ key value`, `IFNE key value`, `NX key` and `XX key`.
 *
 * Key specs cannot describe them. Instead each is locked, routed and admitted like a GET at the head of the
 * transaction: its first two words serve as the arguments of that command.
 * Tests: test/blackbox/commands/newest_test.py. */
#ifndef WEFT_COMMAND_EXEC_CONDITIONS_H
#define WEFT_COMMAND_EXEC_CONDITIONS_H

#include "command/command.h"

enum exec_condition_kind { EXEC_NO_CONDITION, EXEC_IFEQ, EXEC_IFNE, EXEC_NX, EXEC_XX };

struct exec_condition {
    enum exec_condition_kind kind;
    const struct command *read; /* GET */
    const struct slice *argv;   /* points into EXEC's: the condition's name, its key, and perhaps a value */
    int next;                   /* the index in EXEC's arguments behind it */
};
#define EXEC_READ_ARGC 2

enum exec_condition_kind exec_condition_kind(struct slice word);
/* Reads the one at each->next. False: there is none, or it is malformed. */
bool exec_condition_next(const struct slice *argv, int argc, struct exec_condition *each);
#define EXEC_EACH_CONDITION(each, argv, argc)                                                                \
    for (struct exec_condition each = {.next = 1}; exec_condition_next(argv, argc, &(each));)

bool exec_conditions_are_valid(const struct slice *argv, int argc);

/* `ctx` is that of its read, with the partition locked. Sets *error if the key has the wrong type. */
bool exec_condition_holds(const struct command_context *ctx, const struct exec_condition *condition,
                          const char **error);

#endif
