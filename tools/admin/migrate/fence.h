/* The fence, which makes a Redis or a weft node refuse writes with NOREPLICAS.
 *
 * It is a min-replicas-to-write that nobody can meet. Unlike a pause it does not run out, and unlike
 * REPLICAOF it keeps the server's role, replication ID and replicas. Its value tells a later run the stage,
 * the load that may have opened weft, and the operator's own minimum:
 *
 *     stage * 1,000,000 + (load ID % 2,000,000) * 1,000 + minimum
 */
#ifndef WEFT_TOOLS_ADMIN_MIGRATE_FENCE_H
#define WEFT_TOOLS_ADMIN_MIGRATE_FENCE_H

#include "tools/admin/cluster.h"

enum fence {
    FENCE_NONE,
    FENCE_COPYING,     /* the other side has certainly not been opened */
    FENCE_HANDED_OVER, /* the other side may have newer writes */
};

enum fence fence_of_minimum(int64_t min_replicas_to_write);
enum fence fence_read(struct client *server);
bool fence_names_load(struct client *server, int64_t load_id);
/* Also saves it in the server's configuration file, or warns. Only FENCE_HANDED_OVER takes an ID but 0. */
void fence_set(struct client *server, enum fence stage, int64_t load_id);
void fence_close_cluster(const struct cluster *cluster); /* pauses and fences all members */
void fence_open_cluster(const struct cluster *cluster);  /* undoes that on those that answer */

void fence_pause(struct client *server); /* holds writes back, for --timeout at most */
/* Ends the pause of a fenced server, and closes its clients so that they look for the primary again. */
void fence_dismiss_clients(struct client *server);

#endif
