/* How many of a shard's clients are blocked, watch keys or have subscriptions. The counts are exact at any
 * time, so INFO needs no pass over the clients.
 *
 * Code that changes one of these states calls session_recount() afterwards. The periodic pass over the
 * clients asserts that nothing has omitted that. Only the shard's thread uses the counts. */
#ifndef WEFT_SESSION_COUNTS_H
#define WEFT_SESSION_COUNTS_H

#include <stdint.h>

struct session;

enum session_state {
    SESSION_STATE_CONNECTED,
    SESSION_STATE_BLOCKED,
    SESSION_STATE_WATCHING,
    SESSION_STATE_SUBSCRIBED,
    SESSION_STATES,
};

struct session_counts {
    uint32_t in_state[SESSION_STATES];
};

/* Takes the session out of its present counts, if any, and adds it to `counts` unless that is NULL. */
void session_count_in(struct session *session, struct session_counts *counts);
/* Does nothing if no state has changed, or if the session is not counted. */
void session_recount(struct session *session);
bool session_is_counted_right(const struct session *session);

#endif
