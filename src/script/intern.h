/* Interning of long Lua strings, with a hash over all their bytes.
 *
 * Lua 5.1 keeps each distinct string once, in a hash table. Of a string of 32 bytes or more it hashes at most
 * 31, so strings that differ only in the other bytes (JSON documents of one shape, keys with a long common
 * part) share one chain, and n of them cost n^2 comparisons. Redis patches its own copy of Lua. weft links
 * the system's static library with --wrap=luaS_newlstr, which sends every call from the library to intern.c.
 *
 * Lua has no API for that. It needs the beginning of three private structs, which have not changed since Lua
 * 5.1 was released. Before main(), intern.c compares them with the linked library, following no pointer that
 * it has not checked. If they differ, Lua's own function interns every string: scripts still work, but such
 * strings are slow. The same holds with a shared library, for which intern.c is not linked at all.
 *
 * Threading: the thread of the Lua state. Tests: test/unit/script/script_intern_test.c. */
#ifndef WEFT_SCRIPT_INTERN_H
#define WEFT_SCRIPT_INTERN_H

#include <lua.h>
#include <stddef.h>

/* Whether that comparison succeeded. For tests. */
bool script_intern_is_active(void);

/* Whether L's private structs are as intern.c expects. It reads only the `len` bytes at `memory`, where all
 * of the state was allocated. For tests. */
bool script_intern_fits(lua_State *L, const void *memory, size_t len);

/* The most strings that share one chain of the table: what a look-up compares at worst. For tests. */
size_t script_intern_longest_chain(lua_State *L);

#endif
