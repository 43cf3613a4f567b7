/* Proves that a script or function is *confined*: it uses no key but those in its KEYS, so it needs only
 * their locks. A proof is needed because writes cannot be undone: of two scripts that had both written, and
 * then each wanted a key of the other, neither could continue.
 *
 * The proof follows what each register may hold through the bytecode. It succeeds if
 *  - each redis.call() names its command by a constant, and each key is or begins with an element of KEYS;
 *  - KEYS, `redis`, redis.call and `math` are not stored in tables or passed to unknown functions;
 *  - the code reads only globals that cannot lead to these, and not math.random, whose state is shared.
 * It says nothing about how long the code runs.
 *
 * Both functions need a stack that is large enough for Lua. They return SCRIPT_MAY_STRAY also if the proof
 * takes too long, or without memory. Tests: test/unit/script/script_confined_test.c,
 * script_confined_random_test.c. */
#ifndef WEFT_SCRIPT_CONFINED_H
#define WEFT_SCRIPT_CONFINED_H

#include "script/function_copy.h"

enum script_reach script_find_reach(struct slice code);
/* A confined function also behaves the same in an engine for scripts, and does not configure cjson. */
enum script_reach script_find_function_reach(const struct function_copy *copy);

#endif
