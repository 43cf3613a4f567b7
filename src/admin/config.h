/* Changes of the configuration that other administrative commands make. */
#ifndef WEFT_ADMIN_CONFIG_H
#define WEFT_ADMIN_CONFIG_H

#include "acl/acl.h"
#include "shard/shard.h"

/* In a scatter handler: gives `replicaof`, which CONFIG SET may not set, a valid value on all shards. */
void config_tell_replicaof(struct command_context *ctx, const char *value, bool promotes);
/* CONFIG REWRITE that writes default values too, and blocks; 0 or -errno. The configuration has a file. */
int config_rewrite_all(struct shard *shard);
/* Any thread; it blocks. Writes `aclfile`, and returns 0 and the users_sum_text() of its text, or -errno. */
int users_save_file(struct io *io, const struct config *config, const struct acl *users, uint64_t *text_sum);

#endif
