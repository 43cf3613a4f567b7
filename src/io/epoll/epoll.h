/* The epoll backend's own structures. Read the head of io_epoll.c first. */
#ifndef WEFT_IO_EPOLL_EPOLL_H
#define WEFT_IO_EPOLL_EPOLL_H

#include "io/backend.h"
#include "io/conn_state.h"
#include "io/list.h"
#include "io/os/posix.h"
#include "io/wake.h"

#include <sys/epoll.h>

#define EPOLL_EVENTS_MAX      256    /* of one epoll_wait; the rest comes with the next */
#define EPOLL_ACCEPT_RETRY_US 100000 /* after running out of descriptors */
#define EPOLL_HELPERS         4

/* What `epoll_event.data.ptr` points to. */
enum target_kind { TARGET_WAKE, TARGET_WATCHED, TARGET_LISTENER, TARGET_CONN };
struct target {
    enum target_kind kind;
};

struct epoll_io {
    struct io base;
    int epoll_fd;
    struct wake wake;
    bool no_pwait2;          /* the kernel (or its filter) has no epoll_pwait2 */
    int64_t now_us;          /* monotonic clock as last read in this turn; 0: not read */
    int64_t accept_retry_us; /* when to accept again after EMFILE; INT64_MAX: never */
    uint8_t *arena;
    size_t arena_bytes, arena_used;
    struct list conns, listeners;
    struct list readable;  /* conns that may have bytes */
    struct list sending;   /* conns whose io_send() has not been tried yet */
    struct list done;      /* conns with completions to put out */
    struct list done_lazy; /* conns whose only completion is that of io_send_lazy() */
    struct list acceptable;
    struct list asking; /* conns whose host name is being looked up */
    /* Of operations on names, and of those on files: each open file belongs to one, so that a sync holds up
     * only what shares its helper. */
    struct epoll_helper {
        struct file_thread *thread; /* NULL: not needed yet */
        unsigned files;             /* that are open */
    } helpers[EPOLL_HELPERS];
    struct file_request *files_done; /* taken from a helper, not yet put out */
    struct target wake_target, watched_target;
    int watched_fd;       /* -1: none */
    bool has_more_events; /* than the last epoll_wait had room for */
    struct epoll_event events[EPOLL_EVENTS_MAX];
};

struct epoll_listener {
    struct io_listener base;
    struct target target;
    struct list link, acceptable;
    void *user;
    struct posix_socket_file file; /* removed with the listener */
    int fd;
    uint16_t port;
};

struct epoll_conn {
    struct io_conn base;
    struct target target;
    struct list link;     /* in conns */
    struct list readable; /* in epoll_io.readable */
    struct list asking;
    struct route *route;     /* of the connect under way */
    int fd;                  /* -1: none, or none any more */
    bool has_bytes : 1;      /* a receive may find something */
    bool hung_up : 1;        /* the end is known to be there: receive until it shows */
    bool bulk : 1;           /* the last receive was a large one */
    bool blocked : 1;        /* EPOLLOUT is asked for */
    struct conn_state state; /* its `out` is in sending, done or done_lazy */
};

static inline struct epoll_io *epoll_of(struct io *io)
{
    return (struct epoll_io *)io;
}

/* io_epoll.c */
struct io *epoll_create_io(struct io_world *world, int *error);
/* The first half of an io_wait(), for a thread that then sleeps elsewhere until `epoll_fd` is readable.
 * False: it must not sleep. */
bool epoll_rest(struct epoll_io *e);

/* epoll_conn.c. Those with `out` return the new count. */
void epoll_note_conn(struct epoll_io *e, struct target *target, uint32_t events);
void epoll_send_all(struct epoll_io *e);
void epoll_connect_known(struct epoll_io *e); /* those whose host name has been looked up */
int epoll_put_done(struct epoll_io *e, struct list *list, struct io_completion *out, int n, int max);
int epoll_receive_all(struct epoll_io *e, struct io_completion *out, int n, int max);
void epoll_conn_discard(struct epoll_conn *c);
struct io_conn *epoll_attach(struct io *io, io_socket socket, void *user);
struct io_conn *epoll_connect(struct io *io, const char *address, uint16_t port, void *user, int *error);
void epoll_detach(struct io_conn *conn);
void epoll_close(struct io_conn *conn);
size_t epoll_recv_now(struct io_conn *conn, void *buf, size_t len);
void epoll_recv_pause(struct io_conn *conn);
void epoll_recv_resume(struct io_conn *conn);
void epoll_send(struct io_conn *conn, const struct io_slice *slices, int count, bool lazy);
int64_t epoll_conn_fd(struct io_conn *conn);

/* epoll_listen.c */
void epoll_note_listener(struct epoll_io *e, struct target *target);
int epoll_accept_all(struct epoll_io *e, struct io_completion *out, int n, int max);
int epoll_listen_tcp(struct io *io, const char *address, uint16_t port, int backlog, void *user,
                     struct io_listener **out);
int epoll_listen_unix(struct io *io, const char *path, uint32_t mode, int backlog, void *user,
                      struct io_listener **out);
void epoll_unlisten(struct io_listener *listener);
uint16_t epoll_listener_port(const struct io_listener *listener);

/* epoll_file.c */
int epoll_put_files(struct epoll_io *e, struct io_completion *out, int n, int max);
void epoll_stop_files(struct epoll_io *e);
struct io_file *epoll_file_open(struct io *io, const char *path, int flags, void *user);
void epoll_file_read(struct io_file *file, void *buf, size_t len, uint64_t offset, void *user);
void epoll_file_write(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user);
void epoll_file_store(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user);
int64_t epoll_file_write_now(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset);
void epoll_file_sync(struct io_file *file, void *user);
void epoll_file_forget(struct io_file *file, uint64_t offset, uint64_t len);
void epoll_file_close(struct io_file *file, void *user);
void epoll_file_rename(struct io *io, const char *from, const char *to, void *user);
void epoll_file_unlink(struct io *io, const char *path, void *user);
void epoll_dir_sync(struct io *io, const char *path, void *user);
void epoll_file_job(struct io *io, struct io_file_job *job, void *user);

#endif
