/* `topology` names a way to run weft, and sets the defaults of the directives that it needs.
 *
 * A directive that is given anywhere wins, before or after `topology`. The topology's value is an ordinary
 * value from then on: it is the one that a node compares with its peers' and with that of its last start. So
 * replacing directives by the topology that implies them is no edit. Pure.
 * Tests: test/blackbox/config/topology_directive_test.py. */
#ifndef WEFT_CONFIG_CONFIG_TOPOLOGY_H
#define WEFT_CONFIG_CONFIG_TOPOLOGY_H

#include "config/config.h"

/* Would the directive have its present value if it were not given? `name` must exist. */
bool config_is_implied(const struct config *config, struct slice name);

#endif
