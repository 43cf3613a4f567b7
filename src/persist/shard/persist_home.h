/* The home keys (store/home.h) in the WAL and in snapshots. The caller holds their lock. */
#ifndef WEFT_PERSIST_SHARD_PERSIST_HOME_H
#define WEFT_PERSIST_SHARD_PERSIST_HOME_H

#include "shard/service.h"

/* For each change record of the home keys, on the home and on replicas. */
void persist_home_record(struct shard *shard, const struct record *record);
/* Ends an entry, before the operation is committed: node->home has a new mark, and perhaps new settings. */
void persist_home_mark(struct shard *shard, bool has_settings);

#endif
