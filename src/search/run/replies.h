/* The replies to a client, for a run that is done. */
#ifndef WEFT_SEARCH_RUN_REPLIES_H
#define WEFT_SEARCH_RUN_REPLIES_H

#include "search/run/run.h"

/* Unless the run is merged, its partitions have been held since it was settled. False: no memory. */
bool reply_search(struct run *run, struct partition *const *partitions, struct upkeep_step *step,
                  struct reply *reply);
void reply_aggregate(const struct run *run, size_t first_row, size_t count, struct reply *reply);
void reply_index_info(const struct run *run, size_t cursors, struct reply *reply); /* info.c */

#endif
