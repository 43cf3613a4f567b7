/* Commands of well-known modules and types that weft lacks. They are unknown commands, and clients that probe
 * for a module look for Redis's error text, so the explanation is only appended to it.
 * Tests: test/blackbox/commands/newest_test.py. */
#ifndef WEFT_COMMAND_MISSING_H
#define WEFT_COMMAND_MISSING_H

#include "base/slice.h"

#define COMMAND_MISSING_FORMAT "(weft does not have %s)"

/* The feature that an unknown command belongs to, as a constant text; or NULL. */
const char *command_missing_feature(struct slice name);

#endif
