/* See refusal.h. */
#include "cluster/link/refusal.h"

#include "base/version.h"
#include "cluster/link/message.h"
#include "cluster/membership/protocol.h"

#define LOGGED_MAX 200 /* bytes of a reason, by release 0.1.0 */

#define REASON "it runs weft " WEFT_VERSION ", which has another replication protocol"
#define TO_OLD_RELEASE                                                                                       \
    REASON ". Upgrade through 0.5.0, or stop all nodes and start them with " WEFT_VERSION                    \
           " (docs/operate/upgrades.md)"
#define TO_OTHERS REASON " (docs/operate/upgrades.md)"

static_assert(sizeof TO_OLD_RELEASE <= LOGGED_MAX, "the advice is logged whole");

static bool is_old_greeting(struct slice hello)
{
    uint16_t version;
    if (hello.len < sizeof version) return false;
    memcpy(&version, hello.ptr, sizeof version);
    return version < PROTOCOL_OLDEST;
}

void refusal_write(struct slice hello, struct buffer *out)
{
    const struct slice reason = is_old_greeting(hello) ? SLICE(TO_OLD_RELEASE) : SLICE(TO_OTHERS);
    const size_t begun = link_message_begin(out, LINK_REFUSAL);
    buffer_append(out, reason.ptr, reason.len);
    link_message_end(out, begun);
}

/* A refusal has no field for its sender's version. Releases up to 0.3.0 do not name it in the text either. */
bool refusal_is_of_old_release(struct slice reason)
{
    return slice_has_prefix(reason, SLICE("it runs a version ")) ||
           slice_has_prefix(reason, SLICE("it runs weft 0.4."));
}
