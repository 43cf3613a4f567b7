/* The ACL rules and directives that the last release understands.
 *
 * last_release.def lists them, so anything that is added later is new without being marked. A new word is not
 * shared while a member runs that release (cluster/settings/versions.h), and INFO reports it while this
 * node's files have it (admin/downgrade.c).
 *
 * Of a directive's values, the words of an enum and the range of a number are known. Other values pass.
 *
 * Pure. Tests: test/unit/config/last_release_test.c, test/blackbox/upgrade/downgrade_test.py. */
#ifndef WEFT_CONFIG_LAST_RELEASE_H
#define WEFT_CONFIG_LAST_RELEASE_H

#include "config/config.h"

extern const char last_release_version[];

/* These return true if they find something that the last release lacks, and then name it in `word`. */

/* `rules`: as acl_file_store_rules() writes them. */
bool last_release_lacks_rule(struct slice rules, char word[NEW_WORD_MAX]);
/* `name`: any name of a directive of this release. `value`: as CONFIG GET shows it. */
bool last_release_lacks_directive(struct slice name, struct slice value, char word[NEW_WORD_MAX]);

/* These judge text as it was written. An overridden word counts, since it stops that release's start too. */

struct config_row;
/* The valid words after a directive's name. */
bool last_release_lacks_words(const struct config_row *row, const struct slice *words, size_t count,
                              char word[NEW_WORD_MAX]);
/* The words after `user`. The result begins with "user NAME". */
bool last_release_lacks_user(const struct slice *words, size_t count, char word[NEW_WORD_MAX]);
/* A configuration file in UTF-8, without what it includes. */
bool last_release_lacks_config(struct slice text, char word[NEW_WORD_MAX]);

#endif
