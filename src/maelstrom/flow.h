/* flow: one end of a connection of bytes, over messages that are lost, late, repeated and out of order.
 *
 *     {"at": 4096, "data": "<hex>", "has": 512}     my bytes from 4096 on; of yours I have passed on 512
 *
 * Invariants
 *  1. Bytes are kept until the other end has them, and told again whenever that has got no further for
 *     FLOW_AGAIN_US.
 *  2. No more than FLOW_WINDOW of them are under way, so there is room for all that arrives. Who does not
 *     read holds up who writes.
 *
 * Zeroed is new. Pure. Tests: test/unit/maelstrom/maelstrom_flow_test.c. */
#ifndef WEFT_MAELSTROM_FLOW_H
#define WEFT_MAELSTROM_FLOW_H

#include <stdbool.h>
#include <stdint.h>

#include "maelstrom/wire.h"

#define FLOW_WINDOW     (32 * 1024)
#define FLOW_GATHER_US  4000  /* between two messages at least: Maelstrom keeps a record of each */
#define FLOW_CONFIRM_US 20000 /* the same before one without bytes */
#define FLOW_AGAIN_US   100000

struct flow {
    struct bytes out;        /* from `confirmed` on. The owner adds to it, and frees it */
    int64_t confirmed;       /* bytes that the other end has */
    size_t told;             /* of `out` */
    int64_t told_us;         /* the last message */
    int64_t waits_us;        /* since when for a confirmation */
    int64_t read;            /* bytes of the other end that were passed on */
    bool owes_word;          /* the other end may not know that */
    uint8_t in[FLOW_WINDOW]; /* a ring, from `read` on */
    bool is_in[FLOW_WINDOW];
};

/* When there is a message to be sent; INT64_MAX: not before something else happens. */
int64_t flow_due_us(const struct flow *f);
/* The body of that message, a new reference; NULL: none is due. */
json_t *flow_tell(struct flow *f, int64_t now_us);
/* False: the other end cannot have said that; nothing has changed. */
bool flow_hear(struct flow *f, const json_t *body, int64_t now_us);
/* Appends what has arrived, up to the first gap. */
void flow_read(struct flow *f, struct bytes *to);

#endif
