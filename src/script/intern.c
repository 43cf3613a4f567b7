/* Interning of long Lua strings. See intern.h. */
#include "script/intern.h"

#include <limits.h>
#include <string.h>

#include "base/hash.h"

#define LIBRARY_HASHES_ALL 31  /* up to this length Lua's own function is good, and is used */
#define REDIS_HASH_MAX     128 /* up to this length the hash is that of Redis */
#define WHITE_BITS         3U  /* the collector's two whites, which swap roles in each cycle */

/* ---- what the library keeps private ---- */

struct interned { /* TString; the text and a NUL follow */
    struct interned *next;
    unsigned char type, colour, keyword;
    unsigned hash;
    size_t len;
};

struct lua_globals { /* the beginning of global_State */
    struct interned **chains;
    uint32_t count;
    int chain_count; /* a power of two */
    lua_Alloc allocate;
    void *allocate_context;
    unsigned char current_white;
};

struct lua_thread { /* the beginning of lua_State */
    void *next;
    unsigned char type, colour, status;
    void *top, *base;
    struct lua_globals *globals;
};

/* All raise Lua's error when memory runs out. */
void *lua_reallocate(lua_State *L, void *old, size_t old_bytes, size_t bytes) __asm__("luaM_realloc_");
void lua_rehash_strings(lua_State *L, int chain_count) __asm__("luaS_resize");
struct interned *lua_intern(lua_State *L, const char *text, size_t len) __asm__("__real_luaS_newlstr");
struct interned *script_intern(lua_State *L, const char *text, size_t len) __asm__("__wrap_luaS_newlstr");

static bool is_active; /* written only before main() */

static struct lua_globals *globals_of(lua_State *L)
{
    return ((struct lua_thread *)L)->globals;
}

static struct interned **chain_of(const struct lua_globals *globals, unsigned hash)
{
    return &globals->chains[hash & (unsigned)(globals->chain_count - 1)];
}

/* ---- interning ---- */

/* The hash decides the order in which pairs() and cjson.encode visit a table, so strings that are likely to
 * be keys get the one they have in Redis. It takes a nanosecond a byte, too much for documents. */
static unsigned hash_of(const char *text, size_t len)
{
    if (len > REDIS_HASH_MAX) return (unsigned)hash_bytes(text, len, 0);
    unsigned hash = (unsigned)len;
    while (len > 0) hash ^= (hash << 5) + (hash >> 2) + (unsigned char)text[--len];
    return hash;
}

static struct interned *find(const struct lua_globals *globals, const char *text, size_t len, unsigned hash)
{
    for (struct interned *string = *chain_of(globals, hash); string; string = string->next)
        if (string->hash == hash && string->len == len && memcmp(string + 1, text, len) == 0) return string;
    return NULL;
}

static struct interned *add(lua_State *L, const char *text, size_t len, unsigned hash)
{
    struct lua_globals *globals = globals_of(L);
    struct interned *string = lua_reallocate(L, NULL, 0, sizeof *string + len + 1);
    struct interned **chain = chain_of(globals, hash);
    *string = (struct interned){.next = *chain,
                                .type = LUA_TSTRING,
                                .colour = globals->current_white & WHITE_BITS,
                                .hash = hash,
                                .len = len};
    char *copy = (char *)(string + 1);
    memcpy(copy, text, len);
    copy[len] = 0;
    *chain = string;
    if (++globals->count > (uint32_t)globals->chain_count && globals->chain_count <= INT_MAX / 4)
        lua_rehash_strings(L, globals->chain_count * 2);
    return string;
}

static __attribute__((noinline)) struct interned *intern_long(lua_State *L, const char *text, size_t len)
{
    const struct lua_globals *globals = globals_of(L);
    unsigned hash = hash_of(text, len);
    struct interned *string = find(globals, text, len, hash);
    if (!string) return add(L, text, len, hash);
    /* The other white marks garbage that has not been swept yet. This string is in use again. */
    if (string->colour & ~(unsigned)globals->current_white & WHITE_BITS) string->colour ^= WHITE_BITS;
    return string;
}

struct interned *script_intern(lua_State *L, const char *text, size_t len)
{
    return len <= LIBRARY_HASHES_ALL || !is_active ? lua_intern(L, text, len) : intern_long(L, text, len);
}

/* ---- checks ---- */

struct arena {
    alignas(16) char bytes[16384]; /* a new state takes 3 KB */
    size_t used;
};

static void *arena_allocate(void *context, void *old, size_t old_bytes, size_t bytes)
{
    struct arena *arena = context;
    if (bytes <= old_bytes) return bytes ? old : NULL;
    if (bytes > sizeof arena->bytes - arena->used) return NULL;
    void *block = arena->bytes + arena->used;
    arena->used += (bytes + 15) & ~(size_t)15;
    return old ? memcpy(block, old, old_bytes) : block;
}

static bool lies_in(const void *memory, size_t memory_len, const void *object, size_t len)
{
    const uintptr_t offset = (uintptr_t)object - (uintptr_t)memory;
    return offset <= memory_len && len <= memory_len - offset && (uintptr_t)object % sizeof(void *) == 0;
}

/* Makes a new string through Lua's API, and looks for it where and as this file would have put it. */
static bool makes_expected_string(lua_State *L, const char *text)
{
    const struct lua_globals *globals = globals_of(L);
    const size_t len = strlen(text);
    const uint32_t count = globals->count;
    lua_pushlstring(L, text, len);
    const struct interned *string = (const struct interned *)lua_tostring(L, -1) - 1;
    bool is_expected = string == *chain_of(globals, hash_of(text, len)) &&
                       string->hash == hash_of(text, len) && string->len == len &&
                       string->type == LUA_TSTRING && string->keyword == 0 &&
                       string->colour == (globals->current_white & WHITE_BITS) && globals->count == count + 1;
    lua_pop(L, 1);
    return is_expected;
}

bool script_intern_fits(lua_State *L, const void *memory, size_t len)
{
    void *context = NULL;
    const lua_Alloc allocate = lua_getallocf(L, &context);
    const struct lua_thread *thread = (const struct lua_thread *)L;
    if (!lies_in(memory, len, thread, sizeof *thread) || thread->type != LUA_TTHREAD) return false;
    const struct lua_globals *globals = thread->globals;
    if (!lies_in(memory, len, globals, sizeof *globals)) return false;
    return globals->allocate == allocate && globals->allocate_context == context &&
           globals->chain_count > 0 &&
           lies_in(memory, len, globals->chains, (size_t)globals->chain_count * sizeof(void *));
}

/* Runs before any thread or Lua state exists, because a state must use one hash for all of its life. */
static __attribute__((constructor)) void activate_if_lua_fits(void)
{
    struct arena arena = {0};
    lua_State *L = lua_newstate(arena_allocate, &arena);
    if (!L) return;
    lua_gc(L, LUA_GCSTOP, 0); /* it would change the count */
    is_active = script_intern_fits(L, &arena, sizeof arena) &&
                makes_expected_string(L, "31 bytes, interned by Lua alone");
    if (is_active) is_active = makes_expected_string(L, "a longer string, which Lua must hand to this file");
    lua_close(L);
}

bool script_intern_is_active(void)
{
    return is_active;
}

size_t script_intern_longest_chain(lua_State *L)
{
    const struct lua_globals *globals = globals_of(L);
    size_t longest = 0;
    for (int i = 0; i < globals->chain_count; i++) {
        size_t length = 0;
        for (const struct interned *string = globals->chains[i]; string; string = string->next) length++;
        if (length > longest) longest = length;
    }
    return longest;
}
