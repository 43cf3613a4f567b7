/* Search (FT.*), as a service of the shards. From the bottom up:
 *
 *     base/, text/, vector/    arenas and arguments; words and stems; distances
 *     schema/, query/, aggregate/    the three languages, which are pure
 *     index/    each partition's part of an index, and its upkeep
 *     run/      a query, from its arguments to its reply
 *     shard/    the node's catalog, the commands, and background work
 *
 * An index is derived data. Only its definition is stored and replicated, with the function libraries
 * (script/sources.h). Tests: test/blackbox/search/. */
#ifndef WEFT_SEARCH_SHARD_SERVICE_H
#define WEFT_SEARCH_SHARD_SERVICE_H

#include "shard/service.h"

extern const struct service search_service;

#endif
