/* Changes of the configuration that other administrative commands make. */
#ifndef WEFT_ADMIN_CONFIG_H
#define WEFT_ADMIN_CONFIG_H

#include "shard/shard.h"

/* In a scatter handler: gives a directive a valid value on all shards, even one that CONFIG SET may not. */
void config_tell(struct command_context *ctx, const char *name, const char *value);
/* CONFIG REWRITE; 0 or -errno. The configuration has a file. `force`: write default values too. */
int shard_rewrite_config(struct shard *shard, bool force);
int shard_save_users(struct shard *shard); /* ACL SAVE, likewise */

#endif
