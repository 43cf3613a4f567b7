/* Tells Redis replicas of changes to search indexes and aliases. Tests: test/blackbox/search/. */
#ifndef WEFT_REPLICATION_PRIMARY_DEFINITIONS_H
#define WEFT_REPLICATION_PRIMARY_DEFINITIONS_H

#include "replication/primary/unit.h"
#include "script/sources.h"

/* Adds the commands for the definitions with an id above `id`. */
void feed_definitions(struct feed_unit *unit, const struct script_sources *sources, uint64_t id);

#endif
