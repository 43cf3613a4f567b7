/* INFO's answer to whether the last release could open this node's files.
 *
 * It could unless they have a word that it lacks (cluster/settings/obstacles.h), or a format of the table
 * below. Tests: test/blackbox/upgrade/downgrade_test.py. */
#include "admin/info.h"
#include "cluster/cluster.h"
#include "cluster/membership/protocol.h"
#include "cluster/settings/obstacles.h"
#include "config/last_release.h"

static bool requires_new_protocol(const struct node *node)
{
    return node->cluster && atomic_load(&node->cluster->rules) > PROTOCOL_OLDEST;
}

/* What this release may store and the last one cannot read. The test fails until each format version, record
 * op, type or kind of entry that is new since that release is among the `constants` of a row. */
static const struct {
    const char *constants; /* each as "file:NAME", with spaces between them */
    /* True from before the first such write until no file has one, also after a restart. Any thread. */
    bool (*is_stored)(const struct node *node);
    const char *obstacle;
} formats[] = {
    {"protocol.h:PROTOCOL_NEWEST_RULE", requires_new_protocol, "the cluster requires a newer link protocol"},
    /* The last release ignores these. */
    {"internal.h:SETTINGS_BIRTHS internal.h:SETTINGS_KEPT_NAME internal.h:SETTINGS_FORGOTTEN "
     "internal.h:READING_IS_KEPT internal.h:READING_OVERRIDES_LINE",
     nullptr, nullptr},
};

void info_downgrade(const struct snapshot *s, struct buffer *out)
{
    char word_obstacle[NODE_OBSTACLE_MAX];
    const char *obstacle = nullptr;
    for (size_t i = 0; i < ARRAY_LEN(formats) && !obstacle; i++)
        if (formats[i].is_stored && formats[i].is_stored(s->node)) obstacle = formats[i].obstacle;
    if (!obstacle && obstacles_find(s->node, word_obstacle)) obstacle = word_obstacle;
    info_text(out, "downgrade_version", last_release_version);
    info_text(out, "downgrade_possible", obstacle ? "no" : "yes");
    info_text(out, "downgrade_obstacle", obstacle ? obstacle : "none");
}
