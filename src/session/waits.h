/* How far a waiting command has come, why it waits, and what follows from that. waits.def has the reasons.
 *
 *     NEW ──▶ ADMITTED ──▶ BEGUN ──▶ answered          A command may skip phases. Dispatch sets them
 *      ▲ ◀── revoked ┘       │          ▲              when the command has to wait
 *      └──── restarted ── PENDING ──────┘              (shard/dispatch/dispatch.c). */
#ifndef WEFT_SESSION_WAITS_H
#define WEFT_SESSION_WAITS_H

#include <stdint.h>

struct session;

/* Of the command at the head of a session's input. */
enum session_phase {
    SESSION_NEW,      /* it has had no effect, and passes all stages again when it is woken */
    SESSION_ADMITTED, /* it is collecting its locks. See take_revoke() */
    SESSION_BEGUN,    /* it is running here, over several iterations */
    SESSION_PENDING,  /* its result comes from elsewhere: another client, shard, node or server */
};

enum session_block {
    SESSION_RUNNING,
#define WAIT(id, ...) SESSION_WAITS_##id,
#include "session/waits.def"
#undef WAIT
    SESSION_WAIT_KINDS
};

enum wait_property {
    WAIT_ENDS_WITH_CLIENT = 1 << 0, /* if the client closes its side, the command never runs */
    WAIT_IS_BLOCKED = 1 << 1,       /* it counts in blocked_clients */
    WAIT_MAY_MOVE = 1 << 2,         /* the session may move to another shard, and waits again there */
    WAIT_IS_FOR_CLIENT = 1 << 3,    /* it needs the connection, so the command goes on if that is lost */
    WAIT_OUTLASTS_CLOSE = 1 << 4,   /* even a closed session has to wait for its end */
    WAIT_ENDS_BLOCKING =
        1 << 5, /* as the first, for blocking commands only: on one server they would be blocked */
    WAIT_READS_LITTLE = 1 << 6, /* memory is short, so its client is read less far ahead than usual */
};

struct wait_kind {
    const char *name;
    unsigned properties;
    int64_t limit_us;  /* 0: none, or only the command's own timeout */
    const char *error; /* the code of the error at the limit, which promises that the command has not run */
};

extern const struct wait_kind wait_kinds[SESSION_WAIT_KINDS];

/* What its client waits for. That is more exact than session.block, which says only what wakes the session:
 * a forwarded command may be blocked on its holder, and a reply may wait while the session runs. */
enum session_block session_wait(const struct session *session);

static inline bool session_wait_has(const struct session *session, enum wait_property property)
{
    return wait_kinds[session_wait(session)].properties & property;
}

/* What becomes of a waiting command whose client has closed its side of the connection. */
enum wait_fate {
    WAIT_FATE_GOES_ON,
    WAIT_FATE_ABANDONS, /* it never runs. The client still gets the replies to its earlier commands */
    WAIT_FATE_CLOSES,   /* it is blocked, and its client is closed at once, as in Redis */
};

enum wait_fate session_wait_fate(const struct session *session);

#endif
