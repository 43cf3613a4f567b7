/* The io_uring backend's own structures. Read the head of io_uring.c first.
 *
 * user_data of an operation = the object's address | one of `enum uring_tag` (objects are 16-byte aligned).
 * An object is freed only when none of its operations is in flight, so a completion never meets a dead
 * object.
 */
#ifndef WEFT_IO_URING_URING_H
#define WEFT_IO_URING_URING_H

#include "io/backend.h"
#include "io/conn_state.h"
#include "io/list.h"
#include "io/os/posix.h"
#include "io/wake.h"

#include <liburing.h>

#define URING_SQ_ENTRIES      512
#define URING_CQ_ENTRIES      4096
#define URING_BUFFER_BYTES    (32 * 1024)
#define URING_BUFFERS_MAX     ((int)(IO_RECEIVE_BYTES_MAX / URING_BUFFER_BYTES)) /* a power of two */
#define URING_BUFFER_GROUP    0
#define URING_ACCEPT_RETRY_US 100000

enum uring_tag {
    TAG_NONE, /* nobody waits for it: cancellations */
    TAG_WAKE,
    TAG_ACCEPT, /* the poll of listeners_fd; it has no object */
    TAG_RECV,
    TAG_SEND,
    TAG_CONNECT,
    TAG_FILE,
    TAG_WATCH, /* the poll of watched_fd; it has no object */
    TAG_MASK = 15
};

struct uring_world {
    struct io_world base;
    bool multishot; /* see uring_probe.c */
};

/* Linked from uring_cancel() until its owner unlinks it, at the operation's last completion. */
struct uring_cancellation {
    struct list link;
    uint64_t user_data;
};

struct uring_io {
    struct io base;
    struct io_uring ring;
    bool multishot;
    bool probing; /* an error of io_uring_enter() is an answer, not a reason to stop */
    struct wake wake;
    bool enabled; /* the ring belongs to the thread that enabled it */
    bool woken;   /* the eventfd made an edge */
    bool wake_armed;
    int64_t now_us;          /* monotonic clock as last read in this turn; 0: not read */
    int64_t accept_retry_us; /* when to accept again after EMFILE; INT64_MAX: never */
    int listeners_fd;        /* the epoll instance that has the listeners */
    bool accept_armed;       /* the ring polls it */
    int64_t cancel_again_us; /* when to repeat the cancellations, while there are any */
    struct list cancellations;
    int watched_fd; /* -1: none */
    bool watch_armed;
    struct uring_cancellation watch_cancellation;
    struct list conns, listeners;
    struct list done;      /* conns with completions to put out */
    struct list done_lazy; /* conns whose only completion is that of io_send_lazy() */
    struct list starved;   /* conns that found no buffer */
    struct list resting;   /* conns that begin their next receive in the next io_wait() */
    struct list asking;    /* conns whose host name is being looked up */
    int64_t files_in_flight;
    struct file_thread *helper;     /* runs the file jobs; NULL before the first one */
    struct file_request *jobs_done; /* that have not been put out yet */
    /* Receive buffers: `live` of them are in circulation, each either with the kernel or in `used`.
     * They are the first `wanted`, and any behind these that the kernel has not given back yet. */
    struct io_uring_buf_ring *buffer_ring;
    uint8_t *buffers;
    int unpublished; /* added to buffer_ring, but not yet visible to the kernel */
    int live, wanted, used_count;
    size_t asked_bytes; /* base.receive_bytes as it was followed last */
    bool circulates[URING_BUFFERS_MAX];
    size_t used_bytes;
    uint16_t used[URING_BUFFERS_MAX]; /* held by this turn's completions; go back at the next io_wait() */
};

struct uring_listener {
    struct io_listener base;
    struct list link;
    void *user;
    struct posix_socket_file file; /* removed with the listener */
    int fd;
    uint16_t port;
};

struct uring_conn {
    struct io_conn base;
    struct list link;     /* in conns */
    struct list starving; /* in starved or resting */
    struct list asking;
    int fd;                  /* -1: none, or none any more */
    bool recv_armed : 1;     /* a receive is in flight */
    bool send_flying : 1;    /* the kernel has the send */
    struct conn_state state; /* its `out` is in done or done_lazy */
    struct route *route;     /* of the connect under way; the kernel reads its address */
    struct uring_cancellation recv_cancellation;
    struct uring_cancellation close_cancellation; /* of the send or the connect; never both are in flight */
    struct msghdr message;
};

static inline struct uring_io *uring_of(struct io *io)
{
    return (struct uring_io *)io;
}
static inline uint64_t uring_data(const void *object, enum uring_tag tag)
{
    return (uintptr_t)object | tag;
}

/* uring_ring.c: the ring and its receive buffers */
int uring_open(struct uring_io *u);   /* 0 or -errno, then there is nothing to close */
int uring_enable(struct uring_io *u); /* makes the calling thread the ring's own; 0 or -errno */
void uring_close(struct uring_io *u);
/* A zeroed entry; submits what is there when the queue is full. */
struct io_uring_sqe *uring_entry(struct uring_io *u, int op, int fd, uint64_t user_data);
/* Submits, runs the kernel's deferred work and waits up to timeout_us (-1: for ever) for a completion.
 * 0, or -ETIME, or -EINTR. */
int uring_enter(struct uring_io *u, int64_t timeout_us);
struct io_uring_sqe *uring_prepare_recv(struct uring_io *u, int fd, uint64_t user_data, bool is_short);
static inline unsigned uring_ready(const struct uring_io *u)
{
    return io_uring_cq_ready(&u->ring);
}
/* Removes the first completion, of which there must be one. It is copied because its handler may enter the
 * kernel, which may need its slot. */
static inline void uring_take(struct uring_io *u, struct io_uring_cqe *copy)
{
    struct io_uring_cqe *first = NULL;
    CHECK(io_uring_peek_cqe(&u->ring, &first) == 0);
    *copy = *first;
    io_uring_cq_advance(&u->ring, 1);
}
void uring_buffers_recycle(struct uring_io *u);                 /* those of the last turn */
void uring_buffers_fit(struct uring_io *u, size_t bytes);       /* so many circulate from now on */
void uring_buffers_grow(struct uring_io *u);                    /* twice as many, if there are */
void uring_buffer_used(struct uring_io *u, int bid, int bytes); /* a completion holds it */

/* uring_cancel.c: cancels the operation with this user_data, unless that is under way already. */
void uring_cancel(struct uring_io *u, struct uring_cancellation *cancellation, uint64_t user_data);
void uring_cancel_again(struct uring_io *u); /* repeats cancellations when that is due */

/* uring_probe.c: 0, or why this kernel does not let us. *multishot: whether receives may be multishot. */
int uring_probe(bool *multishot);

/* uring_conn.c */
void uring_conn_arm(struct uring_io *u, struct uring_conn *c); /* begins receiving, if it may and is not */
void uring_connect_known(struct uring_io *u);                  /* those whose host name has been looked up */
/* Each returns the new count of `out`. */
int uring_on_recv(struct uring_io *u, struct uring_conn *c, const struct io_uring_cqe *cqe,
                  struct io_completion *out, int n);
void uring_on_send(struct uring_io *u, struct uring_conn *c, int result);
void uring_on_connect(struct uring_io *u, struct uring_conn *c, int result);
int uring_put_done(struct uring_io *u, struct list *list, struct io_completion *out, int n, int max);
void uring_conn_discard(struct uring_conn *c);

struct io_conn *uring_attach(struct io *io, io_socket socket, void *user);
struct io_conn *uring_connect(struct io *io, const char *address, uint16_t port, void *user, int *error);
void uring_detach(struct io_conn *conn);
void uring_close_conn(struct io_conn *conn);
size_t uring_recv_now(struct io_conn *conn, void *buf, size_t len);
void uring_recv_pause(struct io_conn *conn);
void uring_recv_resume(struct io_conn *conn);
void uring_send(struct io_conn *conn, const struct io_slice *slices, int count, bool lazy);
int64_t uring_conn_fd(struct io_conn *conn);

/* uring_listen.c */
int uring_listeners_open(struct uring_io *u); /* 0 or -errno */
void uring_listeners_arm(struct uring_io *u); /* unless accepting pauses after an error */
int uring_on_acceptable(struct uring_io *u, struct io_completion *out, int n, int max);
void uring_listeners_destroy(struct uring_io *u);
int uring_listen_tcp(struct io *io, const char *address, uint16_t port, int backlog, void *user,
                     struct io_listener **out);
int uring_listen_unix(struct io *io, const char *path, uint32_t mode, int backlog, void *user,
                      struct io_listener **out);
void uring_unlisten(struct io_listener *listener);
uint16_t uring_listener_port(const struct io_listener *listener);

/* uring_file.c */
struct uring_file_op;
int uring_on_file(struct uring_io *u, struct uring_file_op *op, int result, struct io_completion *out, int n);
void uring_file_job(struct io *io, struct io_file_job *job, void *user);
int uring_put_jobs(struct uring_io *u, struct io_completion *out, int n, int max); /* those that are done */
struct io_file *uring_file_open(struct io *io, const char *path, int flags, void *user);
void uring_file_read(struct io_file *file, void *buf, size_t len, uint64_t offset, void *user);
void uring_file_write(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user);
void uring_file_store(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user);
int64_t uring_file_write_now(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset);
void uring_file_sync(struct io_file *file, void *user);
void uring_file_forget(struct io_file *file, uint64_t offset, uint64_t len);
void uring_file_close(struct io_file *file, void *user);
void uring_file_rename(struct io *io, const char *from, const char *to, void *user);
void uring_file_unlink(struct io *io, const char *path, void *user);
void uring_dir_sync(struct io *io, const char *path, void *user);

#endif
