/* What the shard's core knows of a session whose commands run on several nodes (cluster/forward/forward.h).
 *
 * The service that forwards attaches this to a session, as the first member of its own state. It moves
 * between shards with the session, but not while the session has HOLD_FORWARDED or SESSION_PARKED. */
#ifndef WEFT_SESSION_RELAY_H
#define WEFT_SESSION_RELAY_H

#include <stdatomic.h>

#include "base/buffer.h"
#include "session/session.h"

struct relay_calls {
    /* For a command whose only key is in a partition that this node serves. True: it needs no routing, and
     * counts as run here. */
    bool (*runs_here)(struct session_relay *relay, const struct command *command, unsigned partition);
    /* SESSION_PROXY: `out` may be sent, and may be empty. */
    void (*deliver)(struct session *session);
    /* SESSION_PARKED: the command is parsed again. True: it has its reply. False: the session is blocked, or
     * its EXEC now `is_decided`. */
    bool (*resume)(struct session *session);
    void (*unblock)(struct session *session, bool with_error); /* CLIENT UNBLOCK, while `is_blocked` */
    void (*interrupt)(struct session *session); /* SESSION_PARKED, and it has just been dismissed */
    void (*depart)(struct session *session);    /* its client has closed its side of the connection */
    void (*drain)(struct session *session);     /* HOLD_FORWARDED: all that may be sent has gone */
    /* Its blocked pop could be served (shard/offers.h). It must only take note: locks may be held. */
    void (*offer)(struct session *session);
    void (*end)(struct session *session); /* the session is destroyed next */
};

/* The last change of an atomic operation in one partition. */
struct relay_dot {
    uint64_t dot;
    uint8_t partition;
};

/* What the other nodes have answered to the CLIENT or FT command at the head of a session's input, which then
 * runs here and adds this to its reply. All zero for any other command. */
struct relay_answers {
    bool were_asked;
    int64_t count;       /* of clients that they have killed, unblocked, or accepted as a REDIRECT target */
    uint64_t link;       /* to that target's node */
    struct buffer lines; /* of CLIENT LIST; or the holders' replies to a search */
};

struct session_relay {
    const struct relay_calls *calls;
    uint64_t request_bytes, reply_bytes; /* held for the session */
    struct buffer dots;                  /* SESSION_PROXY: of struct relay_dot, for its request */
    struct relay_answers answers;
    /* Monotonic, or 0: the command has blocked before it was restarted, and its timeout ends then. */
    int64_t timeout_us;
    /* SESSION_PROXY, or NULL: a blocked pop needs offers. The flag says that its node does not answer
     * them. */
    const _Atomic bool *is_silent;
    uint64_t replica_generation; /* its command reads this one of the node's copy; 0: it does not */
    uint8_t entry_node;          /* SESSION_PROXY: the node of its client; 0: this one */
    bool is_part;                /* SESSION_PROXY: its command is one holder's part of another node's */
    bool is_restarted;           /* by wait_restart() */
    bool is_blocked;             /* its parked command blocks on the other node */
    bool awaits_reader;          /* as of the last reply: a holder sends no more until the client reads */
    bool may_be_served; /* that command is a pop which may be running there, so invalidations wait for it */
    bool ends_watch;    /* an EXEC was refused, so keys that it watches on another node count no more */
};

static inline const struct relay_answers *relay_answers(const struct session *session)
{
    static const struct relay_answers none;
    return session->relay ? &session->relay->answers : &none;
}

static inline uint64_t relay_entry_bit(const struct session *session)
{
    return UINT64_C(1) << (session && session->relay ? session->relay->entry_node : 0);
}

static inline void relay_forget_answers(struct session_relay *relay)
{
    buffer_free(&relay->answers.lines);
    relay->answers = (struct relay_answers){0};
}

#endif
