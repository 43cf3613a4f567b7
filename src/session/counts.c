/* Counts of clients by state; see counts.h. */
#include "session/counts.h"

#include "session/session.h"

/* One bit for each enum session_state. */
static unsigned states_of(const struct session *session)
{
    if (!session->counts) return 0;
    return 1u << SESSION_STATE_CONNECTED |
           (unsigned)session_wait_has(session, WAIT_IS_BLOCKED) << SESSION_STATE_BLOCKED |
           (unsigned)(session->watch_count > session->watch_void) << SESSION_STATE_WATCHING |
           (unsigned)(session->subscribed.all.count > 0) << SESSION_STATE_SUBSCRIBED;
}

static void count_as(struct session *session, unsigned states)
{
    for (unsigned changed = states ^ session->counted_states; changed; changed &= changed - 1) {
        const int state = __builtin_ctz(changed);
        uint32_t *count = &session->counts->in_state[state];
        const bool enters = states >> state & 1;
        DCHECK(enters || *count > 0);
        *count = enters ? *count + 1 : *count - 1;
    }
    session->counted_states = (uint8_t)states;
}

void session_count_in(struct session *session, struct session_counts *counts)
{
    count_as(session, 0);
    session->counts = counts;
    session_recount(session);
}

void session_recount(struct session *session)
{
    count_as(session, states_of(session));
}

bool session_is_counted_right(const struct session *session)
{
    return session->counted_states == states_of(session);
}
