/* Proves that a script is *confined*: it ends by itself, and uses no key but those in its KEYS. Such a script
 * needs only the locks of these keys. A proof is needed because writes cannot be taken back: of two scripts
 * that had both written, and then each wanted a key of the other, neither could go on.
 *
 * The proof follows what each register may hold through the bytecode. It succeeds if
 *  - the script has no loop and defines no function;
 *  - each redis.call() names its command by a constant, and each key is an element of KEYS;
 *  - KEYS, `redis`, redis.call and `math` are neither stored in a table nor passed to a function;
 *  - it reads only globals that cannot lead to these, and not math.random, whose state all shards share.
 *
 * Tests: test/unit/script_confined_test.c. */
#ifndef WEFT_SCRIPT_CONFINED_H
#define WEFT_SCRIPT_CONFINED_H

#include "base/slice.h"

/* False also for a long script, and without memory. Needs a stack that is large enough for Lua. */
bool script_is_confined(struct slice code);

#endif
