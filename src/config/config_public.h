/* What of a configuration may be shown to strangers. Pure. Tests: test/blackbox/telemetry/doctor_test.py. */
#ifndef WEFT_CONFIG_CONFIG_PUBLIC_H
#define WEFT_CONFIG_CONFIG_PUBLIC_H

#include "config/config.h"

/* Calls `tell` for each directive that differs from its default. `value` is NULL unless it can only be
 * numbers or words of weft: paths, hosts, names and passwords are all left out. */
void config_tell_public(const struct config *config,
                        void (*tell)(void *context, const char *name, const char *value), void *context);

#endif
