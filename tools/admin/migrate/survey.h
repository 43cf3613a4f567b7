/* Compares a source with the cluster that is to replace it. */
#ifndef WEFT_TOOLS_ADMIN_MIGRATE_SURVEY_H
#define WEFT_TOOLS_ADMIN_MIGRATE_SURVEY_H

#include "tools/admin/cluster.h"

/* Prints what the source uses that weft lacks, and the users and settings that differ. The former ends the
 * run, unless --force is given. */
void survey(struct client *source, const struct cluster *cluster);
/* Once weft has the data: warns of each search index of the source that it lacks, or cannot query. */
void survey_loaded_indexes(struct client *source, struct client *weft);

#endif
