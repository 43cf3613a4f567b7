/* See role.h. */
#include "cluster/membership/role.h"

#include "base/mutant.h"

#define REFUSAL(directive, remover)                                                                          \
    "This node is refused: its node ID last ran with " directive ", which its configuration now lacks. "     \
    "Restore that line, or set it to " remover " to remove it"

struct role_omissions role_find_omissions(const struct config *config)
{
    return (struct role_omissions){!config_is_given(config, "topology"),
                                   !config_is_given(config, "cluster-site"),
                                   !config_is_given(config, "cluster-witness")};
}

const char *role_check(const struct member_entry *last, struct role_omissions omissions)
{
    if (MUTANT(omitted_role_is_dropped)) return nullptr;
    if (omissions.topology && last->topology != CONFIG_TOPOLOGY_CUSTOM)
        return REFUSAL("a topology", "custom");
    if (omissions.site && last->site[0]) return REFUSAL("a cluster-site", "none");
    if (omissions.witness && last->flags & MEMBER_IS_WITNESS) return REFUSAL("cluster-witness yes", "no");
    return nullptr;
}
