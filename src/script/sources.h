/* The source code of a node's libraries, by name: plain data, which knows nothing of Lua.
 *
 * Entries never change, and no two ever have the same id. `version` rises with every change, so whatever is
 * derived from them can be brought up to date later. Any thread may read `version`; the rest belongs to
 * whoever holds all partitions. Tests: test/scripts/functions.script. */
#ifndef WEFT_SCRIPT_SOURCES_H
#define WEFT_SCRIPT_SOURCES_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/slice.h"

struct script_source {
    uint64_t id;             /* 0 until it is put */
    struct slice name, code; /* in `text` */
    char text[];
};

struct script_sources {
    struct script_source **entries; /* sorted by name */
    size_t count, capacity;
    size_t bytes; /* of the entries and the array */
    uint64_t last_id;
    _Atomic uint64_t version;
};

/* The caller frees it, unless it is put. NULL: no memory. */
struct script_source *script_source_create(struct slice name, struct slice code);
const struct script_source *script_sources_find(const struct script_sources *sources, struct slice name);

/* Takes over the entries, which replace those of the same names, or with `flushes` all others. False: no
 * memory, and nothing has changed. */
bool script_sources_put(struct script_sources *sources, struct script_source *const *entries, size_t count,
                        bool flushes);
bool script_sources_delete(struct script_sources *sources, struct slice name); /* false: there is none */
void script_sources_flush(struct script_sources *sources);                     /* frees all its memory */

#endif
