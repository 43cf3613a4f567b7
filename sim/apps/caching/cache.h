/* A client's local cache, kept as a client library keeps it: replies fill it, and invalidations empty it.
 *
 * A key's name ends in "}cachedN", and a set of keys is a word with the bit N. A value is kept as a digest of the
 * reply. This file parses RESP, so it cannot include the server's headers. */
#ifndef WEFT_SIM_APPS_CACHING_CACHE_H
#define WEFT_SIM_APPS_CACHING_CACHE_H

#include <stdint.h>

#include "base/slice.h"

#define CACHE_KEYS_MAX     64
#define CACHE_REQUESTS_MAX 96

/* What a command's reply does to the cache. */
struct cache_request {
    uint64_t fills; /* with the reply itself, or with its elements in the order of the keys */
    uint64_t drops; /* afterwards, even after an error: the client's own writes under NOLOOP */
    int first_item; /* of the array that has the values; CACHE_WHOLE_REPLY: the reply is the value */
    bool is_setup;  /* after an error, the connection is useless */
};
#define CACHE_WHOLE_REPLY (-1)

struct cache {
    uint64_t keys;
    uint64_t digests[CACHE_KEYS_MAX];
    struct cache_request requests[CACHE_REQUESTS_MAX];
    int count, answered;
    /* With REDIRECT, an invalidation may overtake a reply, which then must not be cached. */
    uint64_t overtaken;
    int64_t target_id;  /* the reply to CLIENT ID on the REDIRECT connection */
    bool is_subscribed; /* that connection */
    bool has_failed_setup;
};

void cache_expect(struct cache *cache, struct cache_request request);
/* `is_target`: it has come on the REDIRECT connection. False: it is unexpected. */
bool cache_hear(struct cache *cache, struct slice message, bool is_target);
/* The keys that `truth` lacks or has with another value. */
uint64_t cache_stale_keys(const struct cache *cache, const struct cache *truth);

#endif
