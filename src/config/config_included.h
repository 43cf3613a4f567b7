/* Secrets in included files. CONFIG REWRITE must not copy them: the main file may have other readers, and the
 * copy would override later edits.
 *
 * It leaves out a secret that is marked in config->from_include. The start marks those that it has read from
 * such a file, and CONFIG SET removes the mark. But a rotation puts the new secret into the file too, so the
 * files are read again before a rewrite. Pure. Tests: test/blackbox/config/config_files_test.py. */
#ifndef WEFT_CONFIG_CONFIG_INCLUDED_H
#define WEFT_CONFIG_CONFIG_INCLUDED_H

#include "config/config.h"

/* Makes the paths in config->included_files absolute, before the process leaves this directory. */
void config_included_resolve(struct config *config, const char *directory);
/* Sets and marks the secrets of an included file in `found`, whose marks the caller has cleared at first. It
 * skips whatever it cannot read. False: no memory. */
bool config_included_read(struct config *found, struct slice text);
/* Marks the secrets that have the value which was found. */
void config_included_mark(struct config *config, const struct config *found);

#endif
