/* DEBUG LOADAOF: replaces the keys in memory with those of the snapshot and WAL, as a restart would.
 *
 * The files are replayed into private partitions first, so a file that cannot be read changes nothing. The
 * keys then enter through the mutators, which keeps the WAL and replicas in step. It needs memory for a
 * second copy of the data and for the largest file, and nothing else is served meanwhile.
 *
 * Tests: test/blackbox/commands/debug_test.py. */
#ifndef WEFT_PERSIST_SHARD_RELOAD_H
#define WEFT_PERSIST_SHARD_RELOAD_H

#include "persist/wal/recover.h"
#include "shard/service.h"

/* The command holds all partitions of a node that is in no cluster. False: `reason` says why. */
bool reload_from_files(struct command_context *ctx, char reason[LOG_REASON_MAX]);

#endif
