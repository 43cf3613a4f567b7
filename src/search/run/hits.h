/* The best results of a query so far, as a heap with the worst on top. They are copies, and need no lock.
 * Their order is total: ties go by the key. So a reply depends on the data alone. Pure. */
#ifndef WEFT_SEARCH_RUN_HITS_H
#define WEFT_SEARCH_RUN_HITS_H

#include "base/buffer.h"
#include "search/base/arena.h"
#include "search/base/value.h"

struct hit {
    double score, distance;
    struct slice key;
    struct slice values; /* by hit_write_value(). If results are sorted, the first is the sort key */
    /* Where it was found, unless another node has sent it. */
    uint64_t version;
    uint32_t place;
    uint16_t partition;
    bool is_stale; /* the document has changed since */
};

void hit_write_value(struct buffer *out, struct search_value value); /* not a list */
bool hit_read_value(struct slice *rest,
                    struct search_value *value); /* false: there is none, or it is damaged */

enum hit_order { BY_SCORE, BY_DISTANCE, BY_VALUE, BY_VALUE_DESCENDING };

struct hits {
    struct search_arena *arena; /* which is charged for them */
    uint8_t order;
    size_t most;
    struct hit **items;
    size_t count, capacity;
    size_t unsorted; /* the heap is so long; the sorted ones follow it */
};

/* Would hits_offer() keep it? This needs its values only if they decide the order. */
bool hits_want(const struct hits *hits, const struct hit *hit);
bool hits_offer(struct hits *hits, const struct hit *hit); /* false: no memory */
/* The best comes first. True: that is done. No hit may be offered once it has begun. */
bool hits_sort_some(struct hits *hits, int64_t *work);
void hits_keep(struct hits *hits, size_t count);            /* of sorted ones: the first that are not stale */
void hits_reorder(struct hits *hits, enum hit_order order); /* makes them a heap again */
void hits_free(struct hits *hits);                          /* it can be used again */

#endif
