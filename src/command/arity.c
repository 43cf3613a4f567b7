/* command_extends_arity() of table.h. Tests: test/blackbox/commands/newest_test.py. */
#include "command/exec_conditions.h"

bool command_extends_arity(const struct command *command, const struct slice *argv, size_t argc)
{
    if (command->handler == cmd_move) return argc == 4 && slice_is_word(argv[3], "REPLACE");
    return slice_is_word(argv[0], "EXEC") && argc > 2 && exec_condition_kind(argv[1]) != EXEC_NO_CONDITION;
}
