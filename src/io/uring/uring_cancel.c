/* Cancellations of the io_uring backend.
 *
 * One request to cancel is not enough. The kernel finds an operation only while it is parked, and answers
 * ENOENT while it is being retried; the operation may then park again and wait for ever. So every
 * cancellation is repeated until the operation's last completion has arrived, whatever the kernel answers. */
#include "io/uring/uring.h"

#define REPEAT_US  5000
#define REPEAT_MAX 64 /* at a time: when thousands of connections close, most only wait for their turn */

static void submit(struct uring_io *u, struct uring_cancellation *cancellation)
{
    struct io_uring_sqe *sqe = uring_entry(u, IORING_OP_ASYNC_CANCEL, -1, TAG_NONE);
    sqe->addr = cancellation->user_data;
    sqe->flags = IOSQE_CQE_SKIP_SUCCESS;
    list_append(&u->cancellations, &cancellation->link);
}

void uring_cancel(struct uring_io *u, struct uring_cancellation *cancellation, uint64_t user_data)
{
    if (list_linked(&cancellation->link)) return;
    if (list_empty(&u->cancellations)) u->cancel_again_us = posix_monotonic_us() + REPEAT_US;
    cancellation->user_data = user_data;
    submit(u, cancellation);
}

void uring_cancel_again(struct uring_io *u)
{
    if (LIKELY(list_empty(&u->cancellations))) return;
    int64_t now_us = posix_monotonic_us();
    if (now_us < u->cancel_again_us) return;
    u->cancel_again_us = now_us + REPEAT_US;
    const struct list *last = u->cancellations.prev;
    for (int i = 0; i < REPEAT_MAX; i++) {
        struct list *oldest = u->cancellations.next;
        list_remove(oldest);
        submit(u, LIST_OWNER(oldest, struct uring_cancellation, link));
        if (oldest == last) break;
    }
}
