/* A holder's *part* of a query, on its way to the client's node (cluster/forward/searches.c). It is one bulk
 * string of values in the form of hit_write_value():
 *
 *     digest of the definition | struct run_totals | for each hit: score | distance | key | its values
 *
 * The values of a hit of FT.SEARCH end with its content, as RESP for the client. */
#ifndef WEFT_SEARCH_RUN_EXCHANGE_H
#define WEFT_SEARCH_RUN_EXCHANGE_H

#include "search/run/run.h"

/* For a run that is done. One of FT.SEARCH needs its partitions, unless it is merged. False: no memory. */
bool exchange_reply(struct run *run, struct partition *const *partitions, struct upkeep_step *step,
                    struct reply *reply);

/* `replies` are the holders', one after the other, and must outlast RUN_MERGE. */
void exchange_begin_merge(struct run *run, struct slice replies);
void exchange_merge_some(struct run *run, int64_t *work);
struct slice exchange_content(const struct run *run, const struct hit *hit); /* of a merged FT.SEARCH */

/* Takes one reply. An error's text is without its dash. False: it is an error. */
bool exchange_take_reply(struct slice *replies, struct slice *text);

#endif
