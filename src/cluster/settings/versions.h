/* Users and directives in a cluster whose members run different releases.
 *
 * A member that cannot read a user's rules may deny that user everything. So a *new word*, which the last
 * release lacks (config/last_release.h), enters no shared entry while a member runs that release, whether it
 * is linked or not. A command that would share one is refused, and an edit of the files waits (edits.c).
 *
 * Such a member may still appear later: it was forgotten, or has been downgraded. So a node links to none
 * while one of its entries has a new word.
 *
 * Tests: test/blackbox/upgrade/downgrade_test.py. */
#ifndef WEFT_CLUSTER_SETTINGS_VERSIONS_H
#define WEFT_CLUSTER_SETTINGS_VERSIONS_H

#include "acl/acl.h"
#include "config/last_release.h"
#include "shard/service.h"

/* False: `reason` names the word, the member and the remedy. */
bool versions_allow_user(const struct shard *shard, const struct acl_user *user,
                         char reason[CONFIG_ERROR_MAX]);
/* For CONFIG SET, with any name of the directive. `next` has its new value. */
bool versions_allow_directive(const struct shard *shard, const struct config *next, struct slice name,
                              char reason[CONFIG_ERROR_MAX]);
/* Shard 0. False if the user's entry has rules of a later release, which the change would drop. */
bool versions_allow_new_rules(const struct shard *shard, const struct acl_user *before,
                              const struct acl_user *after, char reason[CONFIG_ERROR_MAX]);

/* For CONFIG REWRITE and ACL SAVE: the error while an edit waits, or NULL. */
const char *versions_refuse_overwrite(const struct shard *shard);

#endif
