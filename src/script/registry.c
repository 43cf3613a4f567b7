/* Libraries and functions by name; see registry.h. */
#include "script/registry.h"

#include <stdlib.h>
#include <strings.h>

#include "base/hash.h"
#include "script/confined.h"

#define HASH_PIECE_BYTES 64

/* Valid names have only letters, digits and underscores, so setting one bit is enough to ignore case. */
static uint64_t hash_name(struct slice name)
{
    uint64_t hash = 0;
    for (size_t at = 0; at < name.len; at += HASH_PIECE_BYTES) {
        char piece[HASH_PIECE_BYTES];
        const size_t len = name.len - at < sizeof piece ? name.len - at : sizeof piece;
        for (size_t i = 0; i < len; i++) piece[i] = (char)(name.ptr[at + i] | ('a' ^ 'A'));
        hash = hash_bytes(piece, len, hash);
    }
    return hash;
}

/* ---- libraries ---- */

static void unlink_functions(struct script_registry *registry, struct script_function *first)
{
    for (struct script_function *function = first; function && function->library; function = function->next) {
        chain_remove(&registry->functions, &function->link);
        registry->bytes -= script_function_bytes(function) + (function->copy ? function->copy->bytes : 0);
    }
}

static bool link_functions(struct script_registry *registry, struct script_library *library)
{
    for (struct script_function *function = library->functions; function; function = function->next) {
        if (!chain_reserve(&registry->functions)) return false;
        function->library = library;
        function->link.hash = hash_name(function->name);
        chain_add(&registry->functions, &function->link);
        registry->bytes += script_function_bytes(function);
    }
    return true;
}

struct script_library *script_registry_add(struct script_registry *registry, struct slice name,
                                           struct script_function *functions)
{
    struct script_library *library = malloc(sizeof *library + name.len);
    if (!library || !chain_reserve(&registry->libraries)) {
        free(library);
        script_free_functions(registry->engine, functions);
        return NULL;
    }
    *library = (struct script_library){
        .link.hash = hash_name(name), .functions = functions, .name = {library->text, name.len}};
    memcpy(library->text, name.ptr, name.len);
    chain_add(&registry->libraries, &library->link);
    registry->bytes += sizeof *library + name.len;
    if (link_functions(registry, library)) return library;
    script_registry_remove(registry, library);
    return NULL;
}

void script_registry_remove(struct script_registry *registry, struct script_library *library)
{
    unlink_functions(registry, library->functions);
    script_free_functions(registry->engine, library->functions);
    chain_remove(&registry->libraries, &library->link);
    registry->bytes -= sizeof *library + library->name.len;
    free(library);
}

struct script_library *script_registry_walk(const struct script_registry *registry,
                                            const struct script_library *after)
{
    return (struct script_library *)chain_walk(&registry->libraries, after ? &after->link : NULL);
}

void script_registry_clear(struct script_registry *registry)
{
    struct script_library *next = script_registry_walk(registry, NULL);
    while (next) {
        struct script_library *library = next;
        next = script_registry_walk(registry, library);
        script_registry_remove(registry, library);
    }
}

void script_registry_mark_obsolete(struct script_registry *registry, struct script_library *library)
{
    library->is_obsolete = true;
    library->next_obsolete = registry->obsolete;
    registry->obsolete = library;
}

void script_registry_remove_obsolete(struct script_registry *registry)
{
    while (registry->obsolete) {
        struct script_library *library = registry->obsolete;
        registry->obsolete = library->next_obsolete;
        script_registry_remove(registry, library);
    }
}

void script_registry_keep_obsolete(struct script_registry *registry)
{
    for (; registry->obsolete; registry->obsolete = registry->obsolete->next_obsolete)
        registry->obsolete->is_obsolete = false;
}

size_t script_registry_bytes(const struct script_registry *registry)
{
    const size_t buckets = (size_t)registry->libraries.capacity + registry->functions.capacity;
    return registry->bytes + buckets * sizeof(struct chain_node *);
}

struct script_library *script_registry_library(const struct script_registry *registry, struct slice name)
{
    for (struct chain_node *at = chain_find(&registry->libraries, hash_name(name)); at;
         at = chain_find_next(at)) {
        struct script_library *library = (struct script_library *)at;
        if (!library->is_obsolete && slice_equal(library->name, name)) return library;
    }
    return NULL;
}

/* ---- functions ---- */

static bool has_name(const struct script_function *function, struct slice name)
{
    return function->name.len == name.len && strncasecmp(function->name.ptr, name.ptr, name.len) == 0;
}

/* Like Redis, we let one library register names that differ only in case. */
static bool wins_over(const struct script_function *a, const struct script_function *b)
{
    if (a->library == b->library) return slice_compare(a->name, b->name) < 0;
    return slice_compare(a->library->name, b->library->name) < 0;
}

struct script_function *script_registry_function(const struct script_registry *registry, struct slice name)
{
    struct script_function *best = NULL;
    for (struct chain_node *at = chain_find(&registry->functions, hash_name(name)); at;
         at = chain_find_next(at)) {
        struct script_function *function = (struct script_function *)at;
        if (has_name(function, name) && (!best || wins_over(function, best))) best = function;
    }
    return best;
}

void script_registry_find_reach(struct script_registry *registry, struct script_function *function,
                                struct slice library, uint64_t id)
{
    struct function_copy *copy = function_copy_create(registry->engine, function, library, id);
    function->reach = copy ? script_find_function_reach(copy) : SCRIPT_MAY_STRAY;
    if (function->reach == SCRIPT_MAY_STRAY) {
        free(copy);
        return;
    }
    function->copy = copy;
    registry->bytes += copy->bytes;
}

const struct script_function *script_registry_clash(const struct script_registry *registry,
                                                    const struct script_library *library)
{
    for (const struct script_function *own = library->functions; own; own = own->next)
        for (const struct chain_node *at = chain_find(&registry->functions, own->link.hash); at;
             at = chain_find_next(at)) {
            const struct script_function *other = (const struct script_function *)at;
            if (other->library != library && !other->library->is_obsolete && has_name(other, own->name))
                return other;
        }
    return NULL;
}
