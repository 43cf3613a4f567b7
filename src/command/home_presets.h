/* The presets of `cluster-home-keys` that a cluster stores as their patterns.
 *
 * A member takes an unknown `@name` from the home log for a literal pattern, and would silently treat those
 * keys as ordinary ones. So these names never reach the cluster: they are replaced by their patterns where
 * the directive is read, at the start and in CONFIG SET. Some take a parameter: `@name=text`.
 *
 * Pure. Tests: test/unit/cluster/home_keys_test.c, test/blackbox/home/presets_test.py. */
#ifndef WEFT_COMMAND_HOME_PRESETS_H
#define WEFT_COMMAND_HOME_PRESETS_H

#include "command/home_keys.h"

/* Returns `text` in `out`, with those presets replaced and every other byte unchanged. `ptr` is NULL if that
 * does not fit. */
struct slice home_presets_expand(struct slice text, char out[HOME_KEYS_TEXT_MAX]);

struct config;
/* The same in cluster-home-keys. A value that then is too long stays, for home_keys_check() to refuse. False:
 * no memory. */
bool home_presets_expand_config(struct config *config);

#endif
