/* Which of this node's configuration, user and settings files has a word that the last release lacks
 * (config/last_release.h). INFO reports it as an obstacle to a downgrade.
 *
 * Tests: test/blackbox/upgrade/downgrade_test.py. */
#ifndef WEFT_CLUSTER_SETTINGS_OBSTACLES_H
#define WEFT_CLUSTER_SETTINGS_OBSTACLES_H

#include "acl/acl.h"
#include "shard/service.h"

void obstacles_note_start(struct shard *shard); /* once the users have been read */
/* Any shard calls these after it has read or written a file. `word` is the first in the new text, or "". */
void obstacles_note_rewrite(struct shard *shard, const char *word);
void obstacles_note_read_users(struct shard *shard, const struct acl *users);
void obstacles_note_saved_users(struct shard *shard, const struct acl *users);

/* Any thread. False: no file has one. */
bool obstacles_find(const struct node *node, char obstacle[NODE_OBSTACLE_MAX]);

#endif
