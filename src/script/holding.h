/* The abstract values of confined.c: what a Lua variable may hold, and what the sandbox's globals and the
 * commands mean in these terms. Every value includes nil, which can be neither called, indexed nor sent to a
 * command. */
#ifndef WEFT_SCRIPT_HOLDING_H
#define WEFT_SCRIPT_HOLDING_H

#include "script/cache.h"

#define HOLDING_CLOSURES_MAX 256
#define HOLDING_LIST_MAX     256

enum {
    HOLDS_NIL,
    HOLDS_OTHER,        /* anything that is not tracked */
    HOLDS_KEY,          /* an element of KEYS */
    HOLDS_SUFFIXED_KEY, /* a string that begins with one */
    HOLDS_PAIRS,        /* pairs or ipairs */
    HOLDS_NEXT,         /* the iterator of either */
    HOLDS_UNPACK,
    HOLDS_PCALL,
    /* The values from here up to HOLDS_COMMAND are *tracked*: the proof has to see each use of them. */
    HOLDS_KEYS,
    HOLDS_REDIS,
    HOLDS_CALL, /* redis.call or redis.pcall */
    HOLDS_MATH,
    HOLDS_CJSON,                                          /* only in a function */
    HOLDS_UNSURE,                                         /* anything at all */
    HOLDS_CLOSURE,                                        /* plus its index in the proof */
    HOLDS_COMMAND = HOLDS_CLOSURE + HOLDING_CLOSURES_MAX, /* a command's name; plus its id */
};
typedef uint16_t holding;

/* Arguments or results. The real list may be shorter. */
struct holding_list {
    unsigned count;
    holding rest; /* of any number of further items */
    holding items[HOLDING_LIST_MAX];
};

static inline bool holding_is_tracked(holding value)
{
    return value >= HOLDS_KEYS && value < HOLDS_COMMAND;
}

static inline holding holding_at(const struct holding_list *list, unsigned index)
{
    return index < list->count ? list->items[index] : list->rest;
}

holding holding_join(holding a, holding b);
void holding_join_lists(struct holding_list *into, const struct holding_list *other);

holding holding_of_constant(struct slice text); /* `text` is empty if it is no string */
/* These two return HOLDS_UNSURE for what confined code must not read. `name` is empty if it is not known. */
holding holding_of_global(struct slice name, bool is_function);
holding holding_of_field(holding table, struct slice name, bool is_function);

enum script_reach holding_command_reach(const struct holding_list *argv);

#endif
