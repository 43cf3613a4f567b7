/* Users as lines of text: `aclfile`, ACL LIST, the lines `user` of a configuration.
 *
 *     user default on nopass sanitize-payload ~* &* +@all
 *
 * Pure. Tests: test/unit/command/acl_test.c, test/blackbox/clients/acl_test.py. */
#ifndef WEFT_ACL_FILE_H
#define WEFT_ACL_FILE_H

#include "acl/acl.h"

/* Would a name or a rule come apart in such a line? */
bool acl_file_has_blanks(struct slice text);
void acl_file_write_user(const struct acl_user *user, struct buffer *out); /* without line end */
/* The same for a file that will be read again: words inside selectors are quoted where they need it. */
void acl_file_store_user(const struct acl_user *user, struct buffer *out);
void acl_file_store_rules(const struct acl_user *user, struct buffer *out); /* without "user" and the name */
/* All users of a file's text, in any encoding of config_decode(); lines that begin with '#' are comments.
 * The user "default", if it has none, is `otherwise`, or as in a new server. NULL: `why`
 * says in Redis's words what is wrong in which line of `name` (it has failed, or is empty: no memory). */
struct acl *acl_file_read(struct slice text, const char *name, bool all_channels, struct acl_user *otherwise,
                          struct buffer *why);

#endif
