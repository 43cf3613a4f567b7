/* Whose data a partition lacks, and whether this node still waits for them. See wholeness.h.
 *
 * Until a partition is whole, it has a set of *creditors*: the members that are known or presumed to have
 * data which this node has not. Only evidence takes a member off that set, or CLUSTER FORGET.
 *
 * A node with a *copy* has been a holder before, and lacks at most recent writes. A node without one lacks
 * everything, so it presumes more, and no timer ends its wait:
 *
 *                   creditors                                    it waits for each
 *     with a copy   those that report data                       until its link is down for the start wait
 *     without one   all but those in reach that report no copy   for good
 *
 * Sets of nodes are words with a bit for each node ID, and never include this node. Pure. */
#ifndef WEFT_CLUSTER_WHOLENESS_RULE_H
#define WEFT_CLUSTER_WHOLENESS_RULE_H

#include <stdint.h>

/* The same for all partitions. */
struct wholeness_members {
    bool is_partial;   /* placement/spread.h */
    uint64_t members;  /* without those that are known to have no data, such as witnesses */
    uint64_t reported; /* this node has a report of their present process */
    uint64_t linked;
    uint64_t heard; /* linked, or heard through a relay */
    /* Since the last contact, or since this node's start: */
    uint64_t long_unlinked, long_unheard; /* for the start wait */
    uint64_t absent;                      /* unheard for the grace */
};

struct wholeness_facts {
    bool has_copy;
    /* By the newest reports: */
    uint64_t holding;   /* they hold it, copy it or hand it over */
    uint64_t with_data; /* ... and their vectors are not empty */
    uint64_t whole;     /* they serve it, and it is whole there */
    uint64_t verified;  /* this node has had all that one of their reports named */
    uint64_t outdated;  /* they serve a copy that has silent creditors */
};

/* The next value of `creditors`. */
uint64_t wholeness_creditors(uint64_t creditors, const struct wholeness_members *members,
                             const struct wholeness_facts *facts);
/* Those of `creditors` for which the partition is not served yet. */
uint64_t wholeness_awaited(uint64_t creditors, const struct wholeness_members *members,
                           const struct wholeness_facts *facts);

#endif
