/* What COMMAND's subcommands share: which rows of the command table clients are shown. Pure, any thread. */
#ifndef WEFT_COMMAND_INTROSPECTION_H
#define WEFT_COMMAND_INTROSPECTION_H

#include "command/table.h"

struct config;

/* The supported command or subcommand ("get", "client|id", any letter case); NULL if there is none. As in
 * Redis, a renamed command is found by its new name only, and is then shown under its original one. */
const struct command *introspection_find(const struct config *config, struct slice name);

/* Whether it is supported, and rename-command has not removed it or its container. */
bool introspection_shows(const struct config *config, const struct command *row);

/* How many commands are shown, without subcommands. */
uint64_t introspection_count(const struct config *config);

/* How many subcommands of a container are supported. */
uint64_t introspection_count_subcommands(const struct command *container);

#endif
