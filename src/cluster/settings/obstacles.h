/* Which of this node's configuration, user and settings files has a word that the last release lacks
 * (config/last_release.h). INFO reports it as an obstacle to a downgrade.
 *
 * Tests: test/blackbox/upgrade/downgrade_test.py. */
#ifndef WEFT_CLUSTER_SETTINGS_OBSTACLES_H
#define WEFT_CLUSTER_SETTINGS_OBSTACLES_H

#include "acl/acl.h"
#include "shard/service.h"

/* Any shard calls these with what it has read from a file, or written to it. */
void obstacles_note_config(struct shard *shard, const struct config *config);
void obstacles_note_users(struct shard *shard, const struct config *config, const struct acl *users);

/* Any thread. False: no file has one. */
bool obstacles_find(const struct node *node, char obstacle[NODE_OBSTACLE_MAX]);

#endif
