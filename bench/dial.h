/* Opens one connection and brings it to where requests can flow: AUTH, HELLO, SELECT; blocking, at start
 * only. */
#ifndef WEFT_BENCH_DIAL_H
#define WEFT_BENCH_DIAL_H

#include "line.h"
#include "options.h"

/* A connection that no longer blocks. With --locality, *shard is set to the server's shard that serves it.
 * Prints why and exits with EXIT_FAILED if anything fails. */
struct line dial(const struct options *o, unsigned *shard);

#endif
