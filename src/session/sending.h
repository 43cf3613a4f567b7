/* The output that a session has handed to io: a buffer, and the stored values that belong between its bytes
 * (resp/reply.h). It is sent in pieces, and each value is unpinned as soon as it has gone.
 *
 * Tests: test/unit/resp/reply_refs_test.c. */
#ifndef WEFT_SESSION_SENDING_H
#define WEFT_SESSION_SENDING_H

#include "session/session.h"

/* Takes all of `out`. */
static inline void sending_begin(struct session *s)
{
    s->sending_left = reply_size(&s->out);
    if (UNLIKELY(s->out.refs.count)) {
        s->sending_refs = s->out.refs;
        s->out.refs = (struct reply_refs){0};
    }
    s->sending = reply_detach(&s->out, &s->sending_len, &s->sending_capacity);
}

/* Describes the next bytes, `most` of them at most. Returns the number of `*slices`, which are in `few`, or
 * in an array that the session can lend to io_send(). */
int sending_next(struct session *s, size_t most, struct io_slice few[IO_SEND_SLICES_MAX],
                 struct io_slice **slices);
/* The next `len` bytes have been sent. */
void sending_advance(struct session *s, size_t len);

void sending_drop_refs(struct session *s); /* the slow path of sending_end */
/* Forgets what is left. Returns the buffer, which the caller frees; or NULL. */
static inline char *sending_end(struct session *s)
{
    char *buffer = s->sending;
    if (UNLIKELY(s->sending_refs.count)) sending_drop_refs(s);
    s->sending = NULL;
    s->sending_left = s->sending_len = s->sending_at = s->sending_capacity = 0;
    return buffer;
}

#endif
