/* Versions of the link protocol, and what each one adds. A change to the protocol is one of two kinds:
 *
 *  - A new message, or a new form of one. Each link speaks the lower of its two ends' versions, so send it
 *    only if the link's `protocol` has it.
 *  - A new rule of merging or voting, or a new form of frames and reports, which any member may relay. These
 *    must not differ between members. Raise PROTOCOL_NEWEST_RULE, and apply the rule only once all
 *    members speak that version (`usable_rules`). That raises the member table's `rules`, which is never
 *    undone: they are gossiped and saved, and a node with an older protocol is no longer linked. Set
 *    `defers_rules` in cluster_tell() until the rule's first use, so that other clusters can go back.
 *
 * Links reach back one release: PROTOCOL_OLDEST is the protocol of the previous one. A node always applies
 * its rules. So it raises `rules` to it when it serves, and peers of that release then apply them too. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_PROTOCOL_H
#define WEFT_CLUSTER_MEMBERSHIP_PROTOCOL_H

#include <stdint.h>

enum {
    PROTOCOL_0_5 = 12,
    PROTOCOL_0_6 = 13, /* list what it adds in docs/internals/link-protocol.md */

    PROTOCOL_OLDEST = PROTOCOL_0_5,
    PROTOCOL_NEWEST = PROTOCOL_0_6,
    PROTOCOL_NEWEST_RULE = PROTOCOL_0_5,
};

/* A version of weft as one number. */
static inline uint32_t release_number(unsigned major, unsigned minor, unsigned patch)
{
    return major << 16 | minor << 8 | patch;
}

#endif
