/* verify: `weft-server --archive-url URL --verify-archive` proves that an archive can be restored, by doing
 * it in memory. It listens nowhere, writes nothing, and may run beside the archive's writer.
 * Tests: test/blackbox/archive/archive_test.py. */
#ifndef WEFT_SERVER_VERIFY_H
#define WEFT_SERVER_VERIFY_H

#include "shard/node.h"

/* The node has no log, and its shards never run. Returns the exit status, after it has said why. */
int verify_archive(struct node *node, const struct config *config);

#endif
