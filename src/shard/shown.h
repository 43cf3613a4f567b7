/* Which writes a command's reply shows, and so has to wait for (store/last_changes.h).
 *
 * A *plain read* is a read-only command on declared keys, outside scripts and transactions. It shows only the
 * last change of each of its keys. Any other command may show everything that it has locked.
 *
 * The command's partitions are locked. Tests: test/blackbox/home/read_waits_test.py. */
#ifndef WEFT_SHARD_SHOWN_H
#define WEFT_SHARD_SHOWN_H

#include "command/command.h"

/* At the home, before or after the handler: the index that has to be committed before the reply is sent.
 * UINT64_MAX: the log is broken. The command's own changes get their index only when its operation ends, and
 * a read makes one if it finds something expired. */
uint64_t shown_home_index(const struct command_context *ctx);

/* The same for a plain read of home keys on a follower, by the entries that it has applied one by one. */
uint64_t shown_replica_index(const struct command_context *ctx);

/* Looks a key up without expiring it. False: it is absent, or no home key. */
bool shown_peek_home_key(const struct command_context *ctx, struct slice name, struct entry *entry);

/* The session whose reply shows the running operation. NULL: it is background work, or an eviction. */
struct session *shown_to(const struct shard *shard);

/* In SHARD_HOLDS_REPLIES, after the handler of a client's request. For a plain read that has changed nothing,
 * raises HOLD_SYNC and sets shard.has_noted_read. */
void shown_note_read(const struct command_context *ctx);

#endif
