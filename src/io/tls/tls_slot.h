/* A slot holds the TLS context that is in force. One thread replaces it while others make connections from
 * it, so nobody keeps a copy that could go stale. A connection holds on to the context that it began with.
 *
 * All zeros is an empty slot. Any thread may call any function. */
#ifndef WEFT_IO_TLS_TLS_SLOT_H
#define WEFT_IO_TLS_TLS_SLOT_H

#include <stdatomic.h>

#include "io/io.h"

struct tls_context;

struct tls_slot {
    _Atomic bool is_locked;
    struct tls_context *context;
};

/* Takes the caller's reference. NULL empties the slot. */
void tls_slot_set(struct tls_slot *slot, struct tls_context *context);
/* A reference that the caller releases; NULL if the slot is empty. */
struct tls_context *tls_slot_get(struct tls_slot *slot);

/* io_tls_accept() and io_tls_connect() with the slot's context. Without a slot (NULL) the connection is
 * plain. An empty slot never means that: it gives IO_SOCKET_NONE, or NULL with -ENOKEY. */
io_socket tls_slot_accept(struct tls_slot *slot, io_socket socket);
struct io_conn *tls_slot_connect(struct tls_slot *slot, struct io *io, const char *host, uint16_t port,
                                 void *user, int *error);

#endif
