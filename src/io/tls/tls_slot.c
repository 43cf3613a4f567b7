/* See tls_slot.h. The lock covers only reading the pointer and counting the reference, so waiters spin. */
#include "io/tls/tls_slot.h"

#include <errno.h>

#include "io/tls/tls.h"

static void lock(struct tls_slot *slot)
{
    while (atomic_exchange_explicit(&slot->is_locked, true, memory_order_acquire)) continue;
}

static void unlock(struct tls_slot *slot)
{
    atomic_store_explicit(&slot->is_locked, false, memory_order_release);
}

void tls_slot_set(struct tls_slot *slot, struct tls_context *context)
{
    lock(slot);
    struct tls_context *old = slot->context;
    slot->context = context;
    unlock(slot);
    tls_context_release(old);
}

struct tls_context *tls_slot_get(struct tls_slot *slot)
{
    lock(slot);
    struct tls_context *context = slot->context ? tls_context_retain(slot->context) : NULL;
    unlock(slot);
    return context;
}

io_socket tls_slot_accept(struct tls_slot *slot, io_socket socket)
{
    if (!slot) return socket;
    struct tls_context *context = tls_slot_get(slot);
    const io_socket secured = context ? io_tls_accept(context, socket) : IO_SOCKET_NONE;
    tls_context_release(context);
    return secured;
}

struct io_conn *tls_slot_connect(struct tls_slot *slot, struct io *io, const char *host, uint16_t port,
                                 void *user, int *error)
{
    if (!slot) return io_connect(io, host, port, user, error);
    struct tls_context *context = tls_slot_get(slot);
    if (!context) {
        *error = -ENOKEY;
        return NULL;
    }
    struct io_conn *conn = io_tls_connect(io, context, host, port, user, error);
    tls_context_release(context);
    return conn;
}
