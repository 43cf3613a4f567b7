/* The messages of a repair. repair.h says when they are sent, and lattice/codec.h what their parts are.
 *
 *     message    | length | kind: byte | body |
 *     name       | database: byte | key: string |
 *     databases  a bitmap in four varints
 *     node       | depth: byte | range: varint | */
#ifndef WEFT_CRDT_REPAIR_MESSAGE_H
#define WEFT_CRDT_REPAIR_MESSAGE_H

#include "crdt/repair/keys.h"

#define REPAIR_VERSION     1U
#define REPAIR_WITH_PARTS  2U /* the version in which large keys travel in parts */
#define REPAIR_WITH_QUEUE  2U /* added to either, by a receiver that takes the records of the queue */
#define REPAIR_FANOUT_BITS 4U /* levels of the tree that one EXPAND descends at most */

enum repair_message {
    /* from the receiver */
    MESSAGE_BEGIN =
        1,          /* version: byte | databases | with the queue, its vector: { origin ID, time: words }* */
    MESSAGE_EXPAND, /* node | levels: byte */
    MESSAGE_SCOPE,  /* depth: byte | a bit for each range */
    MESSAGE_HAVE,   /* name */
    MESSAGE_LISTED,
    MESSAGE_WANT, /* name */
    MESSAGE_SKIP,
    MESSAGE_FETCH, /* name */
    MESSAGE_FINISH,
    MESSAGE_DONE,
    /* from the source */
    MESSAGE_ACCEPT,   /* the depth that fits its keys: byte */
    MESSAGE_ROOT,     /* depth of its tree: byte | digest: word */
    MESSAGE_CHILDREN, /* node | a word for each child */
    MESSAGE_OFFER,    /* name | digest: word */
    MESSAGE_OFFERED,
    MESSAGE_KEY, /* CRDT_KEY */
    /* lost databases | it has joined a repair meanwhile: byte | CRDT_SUMMARY: string |
     * [ what all members have confirmed, a CRDT_VECTOR: string ] | seal: word */
    MESSAGE_SUMMARY,
    /* with REPAIR_WITH_PARTS */
    MESSAGE_OFFER_RANGES, /* name | depth: byte | a word for each range of its cells */
    MESSAGE_WANT_RANGES,  /* name | depth: byte | a bit for each range */
    MESSAGE_FETCH_CELL,   /* name | the cell's name, by crdt_write_cell_name() */
};

/* One end of the link. All zeros at first. */
struct channel {
    uint32_t sent_crc, received_crc;
    struct buffer *out; /* during a call */
    size_t mark;        /* of the message that is being written */
};

/* Between these two the caller writes the body to the returned buffer. Closing returns the length. */
struct buffer *message_open(struct channel *channel, enum repair_message kind);
size_t message_close(struct channel *channel);
void message_send_empty(struct channel *channel, enum repair_message kind);
size_t message_send_name(struct channel *channel, enum repair_message kind, struct repair_key key);
/* The last part of a body: checksums of all that was sent up to here, and of all that was received. */
void message_write_seal(struct channel *channel);
/* For a message that ends with a seal, before message_accept(). */
bool message_is_sealed(const struct channel *channel, struct slice message);

/* Counts a message as received. Returns its kind, which may be any byte, and a reader of its body. */
unsigned message_accept(struct channel *channel, struct slice message, struct reader *body);

static inline bool message_is_read(const struct reader *body)
{
    return !body->failed && body->at == body->end;
}

struct repair_key message_read_name(struct reader *body, unsigned databases);
void message_write_dbs(struct bitmap256 dbs, struct buffer *out);
struct bitmap256 message_read_dbs(struct reader *body);

/* Of messages that crdt_localize() has passed. */
struct repair_key message_key_name(struct slice crdt_key);
struct slice message_summary_seen(struct slice crdt_summary);
bool message_summary_has_evictions(struct slice crdt_summary);

#endif
