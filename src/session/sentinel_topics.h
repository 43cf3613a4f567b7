/* The subscriptions of a session of the sentinel-port (cluster/sentinel/port.c):
 *
 *     session->sentinel_topics   { enum topic_kind u8 | name with its length }* */
#ifndef WEFT_SESSION_SENTINEL_TOPICS_H
#define WEFT_SESSION_SENTINEL_TOPICS_H

#include "crdt/lattice/codec.h"
#include "session/session.h"

static inline struct reader session_read_sentinel_topics(const struct session *session)
{
    return reader_of(buffer_len(&session->sentinel_topics) ? buffer_contents(&session->sentinel_topics)
                                                           : SLICE(""));
}

#endif
