/* Versions of the link protocol, and what each one adds. A change to the protocol is one of two kinds:
 *
 *  - A new message, or a new form of one. Each link speaks the lower of its two ends' versions, so a node
 *    sends only what that peer understands. link/message.c lists the version of each kind of message.
 *  - A new rule of merging or voting, or a new form of frames and reports, which any member may relay. These
 *    must not differ between members. Raise PROTOCOL_NEWEST_RULE, and apply the rule only once the member
 *    table's `rules` have reached that version. That happens when all members speak it. It is never undone:
 *    `rules` are gossiped and saved, and a node with an older protocol is no longer linked. The first
 *    reuse of an origin raises `rules` to PROTOCOL_0_3. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_PROTOCOL_H
#define WEFT_CLUSTER_MEMBERSHIP_PROTOCOL_H

#include <stdint.h>

enum {
    PROTOCOL_0_2 = 9, /* release 0.2.0 */
    PROTOCOL_0_3 =
        10, /* members' versions in the member table; messages from LINK_ASK_SYNC on; patches of the
                          home keys and of reports, and the extension of the lease's messages */

    PROTOCOL_OLDEST = PROTOCOL_0_2,
    PROTOCOL_NEWEST = PROTOCOL_0_3,
    PROTOCOL_NEWEST_RULE = PROTOCOL_0_2,
};

/* A version of weft as one number. */
static inline uint32_t release_number(unsigned major, unsigned minor, unsigned patch)
{
    return major << 16 | minor << 8 | patch;
}

#endif
