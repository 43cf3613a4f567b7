/* MIGRATE: moves keys to another server, and holds no lock while it waits for the network.
 *
 *   1. With the keys locked, migrate_begin() serializes and watches them. The locks are released.
 *   2. link.c sends RESTORE commands and collects the replies, while the session is blocked.
 *   3. The command is dispatched again, as any write is. With the keys locked, its handler deletes those that
 *      the target has accepted and that have not changed since step 1.
 *
 * So a write is never lost: a key that changes on its way stays here, and the client gets an error. A session
 * stays on its shard while it has a migration. Tests: test/blackbox/migration/migrate_test.py. */
#ifndef WEFT_SHARD_MIGRATE_MIGRATE_H
#define WEFT_SHARD_MIGRATE_MIGRATE_H

#include "shard/service.h"

extern const struct service migrate_service;

/* Step 1. Sets session->migration, unless there is no memory. Replies nothing: the handler reports errors. */
void migrate_begin(struct command_context *ctx);
/* True during step 2. The session is woken from SESSION_WAITS_MIGRATE when that ends. */
bool migrate_is_sending(const struct session *session);
/* The command is answered, or will never be. Needs no lock. */
void migrate_end(struct session *session);
uint32_t migrate_count_links(const struct shard *shard);

#endif
