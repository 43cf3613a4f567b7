/* The weft nodes that a command works on. A standalone server is a cluster of one, with the ID 0. */
#ifndef WEFT_TOOLS_ADMIN_CLUSTER_H
#define WEFT_TOOLS_ADMIN_CLUSTER_H

#include "tools/admin/client.h"

#define MEMBERS_MAX 64

struct member {
    int id;
    struct client *client;
    struct endpoint announced;
    const char *state; /* as in CLUSTER PLACEMENT */
    bool is_home, is_witness;
};

/* As the node that the operator has named saw it at the start. */
struct cluster {
    struct client *entry; /* that node */
    const json_t *info;   /* its INFO */
    bool is_standalone;
    int count;
    struct member members[MEMBERS_MAX];
};

#define EACH_MEMBER(name, cluster)                                                                           \
    for (const struct member *(name) = (cluster)->members; (name) < (cluster)->members + (cluster)->count;   \
         (name)++)

void cluster_connect(struct cluster *cluster); /* contacts only the named node */
/* NULL if that member answers at its address; otherwise what is wrong. */
const char *cluster_probe(const struct member *member);
bool cluster_is_lost(const char *state); /* a member in that state is out of the cluster's reach */
void cluster_require_all(const struct cluster *cluster);
void cluster_require_none_lost(const struct cluster *cluster); /* contacts no other member */
/* What a load would destroy, such as "all data of the 3 nodes of 10.0.0.1:6379 (12 keys on that node)". */
const char *cluster_describe_data(const struct cluster *cluster);

#endif
