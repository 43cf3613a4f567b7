/* Runs commands that are written as text on a store_node. Included once per program. */
#ifndef WEFT_TEST_STORE_SAY_H
#define WEFT_TEST_STORE_SAY_H

#include "test/unit/support/store_node.h"

/* Words are separated by single blanks. Returns an integer reply, else 0. The command must not fail. */
__attribute__((format(printf, 3, 4))) static int64_t node_say(struct store_node *node, uint8_t db,
                                                              const char *format, ...)
{
    static struct line line;
    char text[256], *rest = text;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    line_clear(&line);
    line.db = db;
    for (const char *word; (word = strsep(&rest, " ")) != NULL;) line_add(&line, word, strlen(word));
    const struct command *container = NULL;
    node->env.no_touch = command_resolve(line.argv, (size_t)line.argc, &container)->flags & COMMAND_LOOKS;
    node_run(node, &line);
    assert_false(reply_is(node, "-"));
    return reply_is(node, ":") ? strtoll(node->reply.begin + 1, NULL, 10) : 0;
}

#endif
