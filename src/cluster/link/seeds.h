/* The value of `cluster-seeds`: "host:port,[::1]:port ...". Pure. */
#ifndef WEFT_CLUSTER_LINK_SEEDS_H
#define WEFT_CLUSTER_LINK_SEEDS_H

#include "cluster/membership/membership.h"

/* `text` may be NULL; `seeds` is all zeros. False: it is no such list, or too long. */
bool seeds_parse(const char *text, struct member_address seeds[MEMBERSHIP_SEEDS_MAX], unsigned *count);

/* Whether the configuration itself shows that none of the seeds is another node. Names are not resolved. */
bool seeds_are_own(const struct config *config, const struct member_address *seeds, unsigned count);

#endif
