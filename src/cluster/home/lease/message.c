/* A message of the lease on the wire: the fields of `struct lease_message` in their order, each a varint. */
#include "cluster/home/lease/internal.h"

#define FIELDS     (sizeof(struct lease_message) / sizeof(uint64_t))
#define NUMBER_END (UINT64_C(1) << 62) /* of terms and stamps, so that no sum overflows */

static_assert(VARINT_MAX * FIELDS <= LEASE_MESSAGE_MAX, "a message fits");

size_t lease_message_encode(const struct lease_message *message, uint8_t out[LEASE_MESSAGE_MAX])
{
    uint64_t fields[FIELDS];
    memcpy(fields, message, sizeof fields);
    uint8_t *at = out;
    for (size_t i = 0; i < FIELDS; i++) at = varint_put(at, fields[i]);
    return (size_t)(at - out);
}

static bool is_valid(const struct lease_message *message, uint64_t origin)
{
    const struct node_state *state = &message->state;
    const struct home_mark *log = &message->log;
    const struct lease_extension *more = &message->more;
    if (state->role > LEASE_RESIGNING || state->flags >= NODE_FLAGS_END) return false;
    if (state->successor >= ORIGIN_NODES || message->asks > 1) return false;
    if ((state->term | state->promised | state->vote | log->term | message->stamp | message->echo) >=
        NUMBER_END)
        return false;
    if (more->held > log->index || more->stored > log->index || more->health > LEASE_STALLED ||
        (more->relies_on_disk | more->doubts | more->remembers) > 1)
        return false;
    if (state->role != LEASE_FOLLOWER && (state->term ^ origin) & TERM_ORIGIN_MASK) return false;
    if (role_leads(state->role) && !state->group) return false;
    return (log->term || !log->group) && log->voters_index <= log->index;
}

bool lease_message_decode(struct lease_message *message, uint64_t origin, struct slice bytes)
{
    uint64_t fields[FIELDS];
    struct reader reader = reader_of(bytes);
    for (size_t i = 0; i < FIELDS; i++) fields[i] = read_varint(&reader);
    memcpy(message, fields, sizeof fields);
    return !reader.failed && !reader_has_more(&reader) && is_valid(message, origin);
}
