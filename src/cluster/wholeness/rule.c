/* See rule.h. */
#include "cluster/wholeness/rule.h"

#include "base/check.h"

uint64_t wholeness_creditors(uint64_t creditors, const struct wholeness_members *members,
                             const struct wholeness_facts *facts)
{
    CHECK(!(facts->with_data & ~facts->holding) && !(facts->whole & ~facts->holding));
    if (facts->verified & facts->whole) return 0;
    /* A member that has restarted still counts until its new process says what it has. One that is out of
     * reach may have taken the partition over since its last report. */
    const uint64_t unreported =
        facts->has_copy ? creditors & ~members->reported : ~(members->reported & members->heard);
    const uint64_t reported = facts->has_copy ? facts->with_data : facts->holding;
    return (unreported | reported) & ~facts->verified & members->members;
}

uint64_t wholeness_awaited(uint64_t creditors, const struct wholeness_members *members,
                           const struct wholeness_facts *facts)
{
    CHECK(!(members->linked & ~members->heard) && !(members->heard & members->absent));
    /* The repair from a linked member holds the start back by itself. If that keeps failing, nodes that all
     * have copies must not wait for each other for ever. */
    return facts->has_copy ? creditors & ~members->linked & ~members->long_unlinked : creditors;
}
