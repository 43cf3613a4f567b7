/* The features that this program adds to the shard's core. */
#ifndef WEFT_SERVER_FEATURES_H
#define WEFT_SERVER_FEATURES_H

#include "shard/service.h"

/* For node_create(). Ends with NULL. */
extern const struct service *const server_features[];

#endif
