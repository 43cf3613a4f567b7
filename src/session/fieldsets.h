/* Fieldsets: the named lists of fields that HIMPORT PREPARE makes, for one connection or one run of a script.
 *
 * A fieldset is kept as its *layout*. For each field that has the index of its value in HIMPORT SET (a
 * varint) and its name (a varint length, then bytes). Shorter names come first, and then lower ones, as Redis
 * lists them. An empty layout stands for no fieldset.
 *
 * A proxy keeps nothing between requests, so a forwarded HIMPORT SET has the layout in place of the name.
 * That makes layouts a part of the link protocol.
 *
 * Used by the session's thread only. Tests: test/blackbox/commands/newest_test.py. */
#ifndef WEFT_SESSION_FIELDSETS_H
#define WEFT_SESSION_FIELDSETS_H

#include "base/chain.h"
#include "base/slice.h"

struct store_env; /* has the seed for the hashes of names */

/* All zeros is an empty table. */
struct fieldsets {
    struct chain by_name;
    uint64_t bytes;
};

enum fieldsets_result { FIELDSETS_OK, FIELDSETS_DUPLICATE, FIELDSETS_NO_MEMORY };

/* Adds or replaces one; `count` may be 0. After a failure the table is unchanged. */
enum fieldsets_result fieldsets_put(struct fieldsets *sets, const struct store_env *env, struct slice name,
                                    const struct slice *fields, size_t count);
/* *layout is valid until the table changes. False: there is none, and *layout is empty. */
bool fieldsets_find(const struct fieldsets *sets, const struct store_env *env, struct slice name,
                    struct slice *layout);
bool fieldsets_remove(struct fieldsets *sets, const struct store_env *env, struct slice name);
void fieldsets_clear(struct fieldsets *sets);

#endif
