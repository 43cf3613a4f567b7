/* The loaded libraries of a node, and their functions by name. It holds no source code, and can always be
 * rebuilt from the sources (sources.h).
 *
 * It tolerates duplicates, which its users check for or accept. A library may be added beside the one that it
 * is to replace, and several libraries may register one function name: then the library with the smallest
 * name wins, whatever the order in which they came. Function names ignore letter case; library names do not.
 *
 * One thread at a time, or several that only look up. Tests: test/unit/script/script_registry_test.c. */
#ifndef WEFT_SCRIPT_REGISTRY_H
#define WEFT_SCRIPT_REGISTRY_H

#include "script/function.h"

struct script_library {
    struct chain_node link;
    uint64_t id;                       /* of its source; 0: that is not stored yet */
    struct script_function *functions; /* NULL: its code does not load */
    bool is_obsolete;                  /* it is about to be replaced */
    struct script_library *next_obsolete;
    struct slice name; /* in `text` */
    char text[];
};

struct script_registry {
    struct script_engine *engine; /* has the closures; not owned */
    struct chain libraries, functions;
    struct script_library *obsolete;
    size_t bytes; /* of libraries and functions, without the tables */
};

/* Takes over `functions`, which may be NULL. Returns NULL, and frees them, if there is no memory. */
struct script_library *script_registry_add(struct script_registry *registry, struct slice name,
                                           struct script_function *functions);
void script_registry_remove(struct script_registry *registry, struct script_library *library);
void script_registry_clear(struct script_registry *registry);
size_t script_registry_bytes(const struct script_registry *registry);

/* Each mark is ended by one of the two calls after it: all marked libraries are removed, or all are kept. */
void script_registry_mark_obsolete(struct script_registry *registry, struct script_library *library);
void script_registry_remove_obsolete(struct script_registry *registry);
void script_registry_keep_obsolete(struct script_registry *registry);

/* A library of this name that is not obsolete, or NULL. */
struct script_library *script_registry_library(const struct script_registry *registry, struct slice name);
/* All libraries, in no order: `after` is NULL at first. One may be removed once the next is known. */
struct script_library *script_registry_walk(const struct script_registry *registry,
                                            const struct script_library *after);

/* The function that FCALL runs, or NULL. */
struct script_function *script_registry_function(const struct script_registry *registry, struct slice name);
/* Sets the function's reach and, if it is confined, its copy. The arguments are those of
 * function_copy_create(). */
void script_registry_find_reach(struct script_registry *registry, struct script_function *function,
                                struct slice library, uint64_t id);
/* A function of the same name as one of `library`, in another library that is not obsolete; or NULL. */
const struct script_function *script_registry_clash(const struct script_registry *registry,
                                                    const struct script_library *library);

#endif
