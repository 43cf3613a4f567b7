/* Source code by name: a node's function libraries, or the scripts that the members of a cluster share. It is
 * plain data, which knows nothing of Lua.
 *
 * This is a last-writer-wins map. Each entry has a timestamp, and a deletion leaves a tombstone, so entries
 * can be merged in any order and any number of times: from a snapshot, from the WAL or from a peer. A
 * tombstone with an empty name deletes every older entry.
 *
 * Entries never change, and their ids rise in the order in which they came. So whatever is derived from them
 * can be brought up to date later. Any thread may read `version` and `newest_stamp`. Reading the rest needs
 * one partition, and a change needs all. Tests: test/unit/script/script_sources_test.c. */
#ifndef WEFT_SCRIPT_SOURCES_H
#define WEFT_SCRIPT_SOURCES_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/slice.h"

#define SOURCE_TOMBSTONES_MAX 10000 /* that script_sources_trim() leaves */

enum source_kind { SOURCE_LIBRARY, SOURCE_SCRIPT, SOURCE_KINDS };

struct script_source {
    uint64_t id;    /* 0 until it is put */
    uint64_t stamp; /* microseconds since 1970, or a little more */
    struct script_source *older, *newer;
    uint64_t may_repeat; /* nodes whose clients have not sent this change here; bit 0 is this node */
    bool is_tombstone;
    bool has_replaced;       /* there was code under this name just before */
    struct slice name, code; /* in `text` */
    char text[];
};

struct source_table {
    struct script_source **entries; /* sorted by name */
    size_t count, capacity;
};

struct script_sources {
    struct source_table live, tombstones;
    struct script_source *oldest, *newest; /* by id */
    size_t bytes;                          /* of the live entries */
    uint64_t last_id;
    uint64_t trimmed_stamp;
    _Atomic uint64_t newest_stamp;
    _Atomic uint64_t version; /* rises with every change */
};

/* The definitions of search indexes and aliases (store/rdb/rdb_index.h) are kept with the libraries, so that
 * they are stored and replicated alike. Their names have one of these prefixes, and thus come last. */
#define SOURCE_ALIAS_PREFIX                                                                                  \
    "\xff"                                                                                                   \
    "a"
#define SOURCE_INDEX_PREFIX                                                                                  \
    "\xff"                                                                                                   \
    "i"
#define SOURCE_PREFIX_LEN 2

static inline bool source_names_definition(struct slice name)
{
    return name.len >= SOURCE_PREFIX_LEN && name.ptr[0] == SOURCE_INDEX_PREFIX[0];
}

/* The live entries that come before the definitions. */
size_t script_sources_count_code(const struct script_sources *sources);

/* The caller frees it, unless it is put. NULL: no memory. */
struct script_source *script_source_create(struct slice name, struct slice code);
const struct script_source *script_sources_find(const struct script_sources *sources, struct slice name);
/* The first entry or tombstone with a higher id, or NULL. `newer` leads to the others. */
const struct script_source *script_sources_after(const struct script_sources *sources, uint64_t id);

/* Local changes, which win over all that is known here. False: no memory, and nothing has changed. */

/* Takes over the entries, which replace those of the same names, or with `flushes` all other code. */
bool script_sources_put(struct script_sources *sources, struct script_source *const *entries, size_t count,
                        bool flushes, int64_t now_us);
bool script_sources_delete(struct script_sources *sources, struct slice name, int64_t now_us);
/* Deletes all that is older, also what is not known here yet. */
bool script_sources_delete_older(struct script_sources *sources, int64_t now_us);

/* Copies the name, code, stamp, `is_tombstone` and `may_repeat` of `entry`, unless something newer is
 * there. False: no memory. */
bool script_sources_merge(struct script_sources *sources, const struct script_source *entry);
struct script_source *script_sources_find_tombstone(struct script_sources *sources, struct slice name);
/* Gives the live entries that a floor with this stamp would delete the next stamp. */
void script_sources_raise_above(struct script_sources *sources, uint64_t stamp);
/* The stamp of the last script_sources_delete_older(), here or elsewhere; or 0. */
uint64_t script_sources_floor(const struct script_sources *sources);

/* Drops the tombstones that came first, until at most `count` are left. */
void script_sources_trim(struct script_sources *sources, size_t count);
void script_sources_free(struct script_sources *sources);

#endif
