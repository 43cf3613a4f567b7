/* Interning of long Lua strings, with a hash over all their bytes.
 *
 * Lua 5.1 keeps each distinct string once, in a hash table. Of a string of 32 bytes or more it hashes at most
 * 31, so strings that differ only in the other bytes (JSON documents of one shape, keys with a long common
 * part) share one chain, and n of them cost n^2 comparisons. Redis patches its own copy of Lua. weft links
 * the system's static library with --wrap=luaS_newlstr, which sends every call from the library to intern.c.
 *
 * That needs the beginning of three structs that Lua's headers do not publish. They have not changed since
 * Lua 5.1 was released, and script_intern_fits() compares them with the library that was linked.
 *
 * Threading: the thread of the Lua state. Tests: test/unit/script_intern_test.c. */
#ifndef WEFT_SCRIPT_INTERN_H
#define WEFT_SCRIPT_INTERN_H

#include <lua5.1/lua.h>
#include <stdbool.h>
#include <stddef.h>

/* Whether the library lays out its state and its strings as intern.c expects, and its calls come here. Call
 * it in protected mode, before any long string is made: it raises Lua's error when memory runs out. */
bool script_intern_fits(lua_State *L);

/* The most strings that share one chain of the table: what a look-up compares at worst. For tests. */
size_t script_intern_longest_chain(lua_State *L);

#endif
