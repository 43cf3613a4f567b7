/* Loads the columns of a document of the matcher's segment. A lack of memory sets matcher->has_failed. */
#ifndef WEFT_SEARCH_RUN_COLUMNS_H
#define WEFT_SEARCH_RUN_COLUMNS_H

#include "search/run/hits.h"
#include "search/run/match.h"

/* The document is that of hit->place. Writes one value for each column. With `has_all`, the names and values
 * of the whole document follow. */
void columns_copy(struct matcher *matcher, const struct columns *columns, const struct hit *hit,
                  struct buffer *out);
/* The same as a map, without what is missing. */
void columns_reply(struct matcher *matcher, const struct columns *columns, const struct hit *hit,
                   struct reply *reply);

#endif
