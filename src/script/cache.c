/* The scripts that a node knows; see cache.h. */
#include "script/cache.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mutant.h"
#include "resp/parser.h"

#define CAPACITY_MIN 16

/* ---- the first line ---- */

const char *script_flag_name(int bit)
{
    static const char *const names[SCRIPT_NAMED_FLAGS] = {"no-writes", "allow-oom", "allow-stale",
                                                          "no-cluster", "allow-cross-slot-keys"};
    return names[bit];
}

static int shown(struct slice s)
{
    return s.len < SCRIPT_ERROR_MAX / 2 ? (int)s.len : SCRIPT_ERROR_MAX / 2;
}

/* Cuts what stands before `end` off the front, and the end itself. */
static struct slice cut(struct slice *from, char end)
{
    const char *found = memchr(from->ptr, end, from->len);
    struct slice first = {from->ptr, found ? (size_t)(found - from->ptr) : from->len};
    size_t taken = found ? first.len + 1 : first.len;
    *from = (struct slice){from->ptr + taken, from->len - taken};
    return first;
}

static bool read_flag(struct slice name, uint32_t *flags, char *error)
{
    for (int bit = 0; bit < SCRIPT_NAMED_FLAGS; bit++)
        if (slice_equal(name, (struct slice){script_flag_name(bit), strlen(script_flag_name(bit))})) {
            *flags |= 1U << bit;
            return true;
        }
    snprintf(error, SCRIPT_ERROR_MAX, "ERR Unexpected flag in script shebang: %.*s", shown(name), name.ptr);
    return false;
}

/* The words of the first line. */
static bool read_words(const struct slice *words, uint32_t count, uint32_t *flags, char *error)
{
    if (!slice_equal(words[0], SLICE("#!lua"))) {
        snprintf(error, SCRIPT_ERROR_MAX, "ERR Unexpected engine in script shebang: %.*s", shown(words[0]),
                 words[0].ptr);
        return false;
    }
    for (uint32_t i = 1; i < count; i++) {
        struct slice option = SLICE("flags="), names = words[i];
        if (names.len < option.len || memcmp(names.ptr, option.ptr, option.len) != 0) {
            snprintf(error, SCRIPT_ERROR_MAX, "ERR Unknown lua shebang option: %.*s", shown(names),
                     names.ptr);
            return false;
        }
        names = (struct slice){names.ptr + option.len, names.len - option.len};
        for (bool more = names.len > 0; more;) {
            const char *end = names.ptr + names.len;
            struct slice name = cut(&names, ',');
            more = name.ptr + name.len < end; /* a comma follows, and behind it a name, if an empty one */
            if (!read_flag(name, flags, error)) return false;
        }
    }
    return true;
}

bool script_read_flags(struct slice text, uint32_t *flags, size_t *code_at, char *error)
{
    *flags = 0;
    *code_at = 0;
    if (text.len < 2 || memcmp(text.ptr, "#!", 2) != 0) return true;
    const char *end = memchr(text.ptr, '\n', text.len);
    if (!end) {
        snprintf(error, SCRIPT_ERROR_MAX, "ERR Invalid script shebang");
        return false;
    }
    struct resp_args words = {0};
    size_t len = (size_t)(end - text.ptr);
    int status = resp_split_words(text.ptr, strnlen(text.ptr, len), &words);
    bool is_good = status == RESP_COMMAND && read_words(words.items, words.count, flags, error);
    if (status != RESP_COMMAND) snprintf(error, SCRIPT_ERROR_MAX, "ERR Invalid engine in script shebang");
    resp_args_free(&words);
    *flags |= SCRIPT_HAS_FLAGS;
    *code_at = len; /* with the line's end: what follows keeps its line numbers */
    return is_good;
}

/* ---- one script ---- */

void script_name(struct slice text, char name[SCRIPT_NAME_LEN])
{
    uint8_t digest[SHA1_BYTES];
    sha1(text.ptr, text.len, digest);
    for (int i = 0; i < SHA1_BYTES; i++) {
        name[2 * i] = "0123456789abcdef"[digest[i] >> 4];
        name[2 * i + 1] = "0123456789abcdef"[digest[i] & 15];
    }
}

struct script *script_create(struct script_cache *cache, struct slice text, const char name[SCRIPT_NAME_LEN],
                             uint32_t flags, size_t code_at)
{
    struct script *script = calloc(1, sizeof *script + text.len);
    if (!script) return NULL;
    memcpy(script->name, name, SCRIPT_NAME_LEN);
    memcpy(script->text, text.ptr, text.len);
    script->len = text.len;
    script->flags = flags;
    script->code_at = code_at;
    script->id = ++cache->next_id;
    script->slot = cache->free_count ? cache->free_slots[--cache->free_count] : cache->next_slot++;
    cache->bytes += sizeof *script + text.len;
    return script;
}

void script_discard(struct script_cache *cache, struct script *script)
{
    if (script->slot + 1 == cache->next_slot)
        cache->next_slot--;
    else
        cache->free_slots[cache->free_count++] = script->slot;
    cache->bytes -= sizeof *script + script->len;
    free(script);
}

/* ---- the table ---- */

static uint32_t place(const struct script_cache *cache, const char name[SCRIPT_NAME_LEN])
{
    uint64_t digits;
    memcpy(&digits, name, sizeof digits);
    uint32_t i = (uint32_t)(digits * UINT64_C(0x9e3779b97f4a7c15) >> 32) & (cache->capacity - 1);
    while (cache->table[i] && memcmp(cache->table[i]->name, name, SCRIPT_NAME_LEN) != 0)
        i = (i + 1) & (cache->capacity - 1);
    return i;
}

struct script *script_cache_find(const struct script_cache *cache, struct slice name)
{
    char small[SCRIPT_NAME_LEN];
    if (name.len != SCRIPT_NAME_LEN || cache->count == 0) return NULL;
    for (size_t i = 0; i < SCRIPT_NAME_LEN; i += 8) {
        uint64_t digits;
        memcpy(&digits, name.ptr + i, sizeof digits);
        digits = lower_8(digits);
        memcpy(small + i, &digits, sizeof digits);
    }
    return cache->table[place(cache, small)];
}

static size_t table_bytes(uint32_t capacity)
{
    return capacity * (sizeof(struct script *) + sizeof(uint32_t));
}

static bool make_room(struct script_cache *cache)
{
    if ((cache->count + 1) * 4 <= cache->capacity * 3) return true;
    struct script_cache bigger = *cache;
    bigger.capacity = cache->capacity ? cache->capacity * 2 : CAPACITY_MIN;
    bigger.table = calloc(bigger.capacity, sizeof *bigger.table);
    bigger.free_slots = malloc(bigger.capacity * sizeof *bigger.free_slots);
    if (!bigger.table || !bigger.free_slots) {
        free(bigger.table);
        free(bigger.free_slots);
        return false;
    }
    if (cache->free_count)
        memcpy(bigger.free_slots, cache->free_slots, cache->free_count * sizeof *bigger.free_slots);
    for (uint32_t i = 0; i < cache->capacity; i++)
        if (cache->table[i]) bigger.table[place(&bigger, cache->table[i]->name)] = cache->table[i];
    bigger.bytes += table_bytes(bigger.capacity) - table_bytes(cache->capacity);
    free(cache->table);
    free(cache->free_slots);
    *cache = bigger;
    return true;
}

/* ---- by last use ---- */

static void unlink_eval(struct script_cache *cache, struct script *script)
{
    *(script->older ? &script->older->newer : &cache->oldest) = script->newer;
    *(script->newer ? &script->newer->older : &cache->newest) = script->older;
    script->older = script->newer = NULL;
    cache->eval_count--;
}

static void link_eval(struct script_cache *cache, struct script *script)
{
    script->older = cache->newest;
    *(cache->newest ? &cache->newest->newer : &cache->oldest) = script;
    cache->newest = script;
    cache->eval_count++;
    script->linked_at = atomic_load_explicit(&cache->clock, memory_order_relaxed) + 1;
    atomic_store_explicit(&cache->clock, script->linked_at, memory_order_relaxed);
    atomic_store_explicit(&script->used_at, script->linked_at, memory_order_relaxed);
}

/* The search ends with the first script that has not been touched since it was linked. */
static struct script *least_recently_used(const struct script_cache *cache)
{
    struct script *least = cache->oldest;
    for (struct script *at = least->newer; at && at->linked_at < least->used_at; at = at->newer)
        if (at->used_at < least->used_at) least = at;
    return least;
}

void script_cache_touch(struct script_cache *cache, struct script *script)
{
    if (script->loaded || script->used_at == cache->clock) return;
    atomic_store_explicit(&script->used_at, atomic_fetch_add(&cache->clock, 1) + 1, memory_order_relaxed);
}

/* Those that stood behind it because its place was taken move up. */
static void remove_from_table(struct script_cache *cache, uint32_t hole)
{
    uint32_t mask = cache->capacity - 1;
    cache->table[hole] = NULL;
    cache->count--;
    for (uint32_t i = (hole + 1) & mask; cache->table[i]; i = (i + 1) & mask) {
        struct script *moved = cache->table[i];
        cache->table[i] = NULL;
        cache->table[place(cache, moved->name)] = moved;
    }
}

bool script_cache_add(struct script_cache *cache, struct script *script, bool loaded)
{
    if (!make_room(cache)) return false;
    while (!loaded && cache->eval_count >= SCRIPT_EVAL_MAX) {
        struct script *oldest = MUTANT(forgets_newest_script) ? cache->newest : least_recently_used(cache);
        unlink_eval(cache, oldest);
        remove_from_table(cache, place(cache, oldest->name));
        script_discard(cache, oldest);
        cache->evicted++;
    }
    uint32_t at = place(cache, script->name);
    DCHECK(!cache->table[at]);
    cache->table[at] = script;
    cache->count++;
    script->loaded = loaded;
    if (!loaded) link_eval(cache, script);
    return true;
}

void script_cache_use(struct script_cache *cache, struct script *script, bool loaded)
{
    if (script->loaded || (!loaded && script->used_at == cache->clock)) return;
    unlink_eval(cache, script);
    script->loaded = loaded;
    if (!loaded) link_eval(cache, script);
}

void script_cache_flush(struct script_cache *cache)
{
    struct script_cache empty = {
        .next_id = cache->next_id, .evicted = cache->evicted, .flushes = cache->flushes + 1};
    script_cache_free(cache);
    *cache = empty;
}

void script_cache_free(struct script_cache *cache)
{
    for (uint32_t i = 0; i < cache->capacity; i++) free(cache->table[i]);
    free(cache->table);
    free(cache->free_slots);
    *cache = (struct script_cache){0};
}
