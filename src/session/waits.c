/* See waits.h. */
#include "session/waits.h"

#include "session/relay.h"
#include "session/waiter.h"

const struct wait_kind wait_kinds[SESSION_WAIT_KINDS] = {
    {.name = "none", .properties = WAIT_MAY_MOVE},
#define WAIT(id, name, properties, limit_s, error) {name, properties, INT64_C(1000000) * (limit_s), error},
#include "session/waits.def"
#undef WAIT
};

enum session_block session_wait(const struct session *session)
{
    DCHECK(session->block < SESSION_WAIT_KINDS);
    if (session->relay && session->relay->is_blocked) return SESSION_WAITS_KEYS;
    if (session->block == SESSION_WAITS_KEYS && session->waiter->wants.image) return SESSION_WAITS_SNAPSHOT;
    if (session->block) return session->block;
    if (session->phase == SESSION_BEGUN) { /* it has been woken for its next step */
        if (session->scatter) return SESSION_WAITS_SCATTER;
        return session_is_preparing(session) ? SESSION_WAITS_TURN : SESSION_WAITS_SCRIPT;
    }
    if (holds_have(&session->holds, HOLD_FORWARDED)) return SESSION_WAITS_FORWARD;
    return session->flags & SESSION_OUTPUT && session->way.held_us ? SESSION_WAITS_COMMIT : SESSION_RUNNING;
}

/* A command that has blocked stays blocked while it is on its way to another node. */
static bool has_blocked(const struct session *session)
{
    if (session_wait(session) == SESSION_WAITS_KEYS) return true;
    return session->block && session->phase == SESSION_NEW && session->relay && session->relay->is_restarted;
}

enum wait_fate session_wait_fate(const struct session *session)
{
    /* The entry node cancels a blocked proxy. Only it can tell its client's WAIT from its own. */
    if (!(session->flags & SESSION_PROXY) && has_blocked(session)) return WAIT_FATE_CLOSES;
    if (session->phase != SESSION_NEW) return WAIT_FATE_GOES_ON;
    const bool ends = session_wait_has(session, WAIT_ENDS_BLOCKING)
                          ? session->last_command->flags & COMMAND_BLOCKING
                          : session_wait_has(session, WAIT_ENDS_WITH_CLIENT);
    return ends ? WAIT_FATE_ABANDONS : WAIT_FATE_GOES_ON;
}
