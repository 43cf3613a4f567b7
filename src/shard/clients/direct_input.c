/* See direct_input.h. */
#include "shard/clients/direct_input.h"

#include "base/mark.h"
#include "shard/internal.h"

size_t direct_input_read(struct shard *shard, struct session *session, size_t max)
{
    DCHECK(session->flags & SESSION_READY);
    if (!session->conn || session->block || session->flags & SESSION_IGNORES_INPUT) return 0;
    if (!session_keep_input(session)) {
        clients_close(shard, session);
        return 0;
    }
    /* The tail does not grow here: its capacity is as much of the announced length as is trusted. */
    const size_t room = session->tail_capacity - session->tail_at - session->tail_len;
    if (!room) return 0;
    const size_t len = io_recv_now(session->conn, session->tail + session->tail_len, room < max ? room : max);
    if (!len) return 0;
    MARK("clients.direct_input");
    session->tail_len += len;
    clients_count_received(shard, session, len);
    clients_limit_input(shard, session);
    return len;
}
