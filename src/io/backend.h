/* What a backend implements: io.c forwards every function of io.h to the ops of the io (or of the io that a
 * connection, listener or file belongs to). Only src/io includes this.
 *
 * A backend's own objects begin with the structs below. `ops` is the first member of `struct io`, so
 * forwarding costs one load and one indirect call. A pointer in `struct io_ops` is never NULL
 * where objects of that backend can come to it (io_lines.c has connections and files of another one).
 */
#ifndef WEFT_IO_BACKEND_H
#define WEFT_IO_BACKEND_H

#include "io/io.h"
#include "io/scratch.h"
#include "io/usage.h"
#include "io/world.h"

struct io_ops {
    void (*destroy)(struct io *io);
    int64_t (*monotonic_us)(struct io *io);
    int64_t (*realtime_us)(struct io *io);
    int64_t (*thread_cpu_us)(struct io *io, int thread_clock); /* 0: the caller */
    void (*entropy)(struct io *io, void *buf, size_t len);
    void (*usage)(struct io *io, unsigned parts, struct io_usage *out);
    void (*stall)(struct io *io, int64_t us);

    int (*wait)(struct io *io, int64_t deadline_us, struct io_completion *out, int max);
    void (*wake)(struct io *io);
    /* For guests (loop.h), so only real backends have it. Each edge on `fd` ends the sleep, and sets
     * `guest.has_edge`. -1: no more. If it fails, it clears `guest.watches`. */
    void (*watch)(struct io *io, int fd);

    int (*listen_tcp)(struct io *io, const char *address, uint16_t port, int backlog, void *user,
                      struct io_listener **out);
    int (*listen_unix)(struct io *io, const char *path, uint32_t mode, int backlog, void *user,
                       struct io_listener **out);
    void (*unlisten)(struct io_listener *listener);
    uint16_t (*listener_port)(const struct io_listener *listener);

    struct io_conn *(*attach)(struct io *io, io_socket socket, void *user);
    struct io_conn *(*connect)(struct io *io, const char *address, uint16_t port, void *user, int *error);
    void (*detach)(struct io_conn *conn);
    void (*close)(struct io_conn *conn);
    void (*discard)(struct io *io, io_socket socket);
    void (*recv_pause)(struct io_conn *conn);
    void (*recv_resume)(struct io_conn *conn);
    size_t (*recv_now)(struct io_conn *conn, void *buf, size_t len); /* may be NULL */
    void (*send)(struct io_conn *conn, const struct io_slice *slices, int count, bool lazy);
    int (*set_keepalive)(struct io_conn *conn, int seconds);
    int (*limit_unsent)(struct io_conn *conn, int bytes); /* may be NULL */
    int (*drop_unsent_at_close)(struct io_conn *conn);    /* may be NULL */
    void (*peer_address)(struct io_conn *conn, char *buf);
    void (*local_address)(struct io_conn *conn, char *buf);
    int64_t (*conn_fd)(struct io_conn *conn);

    struct io_datagrams *(*datagrams_open)(struct io *io, const char *address, uint16_t port, int *error);
    int (*datagrams_send)(struct io_datagrams *datagrams, const void *data, size_t len);
    void (*datagrams_close)(struct io_datagrams *datagrams);

    struct io_file *(*file_open)(struct io *io, const char *path, int flags, void *user);
    void (*file_read)(struct io_file *file, void *buf, size_t len, uint64_t offset, void *user);
    void (*file_write)(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                       void *user);
    void (*file_store)(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                       void *user);
    int64_t (*file_write_now)(struct io_file *file, const struct io_slice *slices, int count,
                              uint64_t offset);
    void (*file_sync)(struct io_file *file, void *user);
    void (*file_forget)(struct io_file *file, uint64_t offset, uint64_t len);
    void (*file_close)(struct io_file *file, void *user);
    void (*file_rename)(struct io *io, const char *from, const char *to, void *user);
    void (*file_unlink)(struct io *io, const char *path, void *user);
    void (*dir_sync)(struct io *io, const char *path, void *user);
    void (*file_job)(struct io *io, struct io_file_job *job, void *user); /* may be NULL */

    char *(*file_load)(struct io *io, const char *path, size_t limit, size_t *len, int *error);
    int64_t (*file_load_range)(struct io *io, const char *path, void *buf, size_t len, uint64_t offset);
    int (*file_store_atomic)(struct io *io, const char *path, const void *data, size_t len);
    int (*file_append)(struct io *io, const char *path, const void *data, size_t len);
    struct io_scratch *(*scratch_open)(struct io *io, const char *directory);
    int (*file_remove)(struct io *io, const char *path);
    int (*file_rename_new)(struct io *io, const char *from, const char *to);
    int64_t (*file_size)(struct io *io, const char *path);
    int (*file_glob)(struct io *io, const char *pattern, char ***names, size_t *count);
    int (*dir_make)(struct io *io, const char *path);
    int (*dir_list)(struct io *io, const char *path, struct io_dir_entry **entries, size_t *count);
    int64_t (*disk_free)(struct io *io, const char *path);
};

/* An io whose thread runs another one's loop (loop.h). */
struct io_guest {
    struct io_loop *of; /* NULL: it is no guest now */
    bool asks, awaits_answer, watches, has_edge;
    bool found_taken; /* at its last attempt, another thread was running the loop */
};

struct io {
    const struct io_ops *ops;
    struct io_world *world;
    /* Of its own thread: ops->wait, until it has connections that speak TLS. */
    int (*wait)(struct io *io, int64_t deadline_us, struct io_completion *out, int max);
    struct tls_layer *tls; /* NULL: it never had one */
    size_t receive_bytes;  /* as asked for: a backend follows when a turn begins */
    struct io_guest guest;
    struct io_loop *loop; /* NULL: it is not shared */
    struct wake *wake;    /* of a real backend */
};

struct io_conn {
    struct io *io;
};

struct io_listener {
    struct io *io;
};

struct io_datagrams {
    struct io *io;
};

struct io_file {
    struct io *io;
};

struct io_world_ops {
    const char *name;
    struct io *(*create)(struct io_world *world, int *error);
    void (*destroy)(struct io_world *world);
};

struct io_world {
    const struct io_world_ops *ops;
};

/* The real backends. NULL with *error = -errno, for io_uring when this kernel does not let us, or when it is
 * to be `at_its_best` and must receive one by one here (uring_probe.c). */
struct io_world *io_epoll_world_create(int *error);
struct io_world *io_uring_world_create(bool at_its_best, int *error);
/* For tests: makes ios that receive one by one although (or not although) multishot would be safe here. */
void io_uring_set_multishot(struct io_world *world, bool on);

struct io *io_begin(struct io *io); /* completes what a backend has created; passes NULL on */

/* os/loop.c */
int loop_wait_as_guest(struct io *own, int64_t deadline_us, struct io_completion *out, int max);
bool loop_take_events(struct io_loop *loop); /* false: there is no need to ask epoll */
void loop_destroy(struct io_loop *loop);

/* io_tls.c: sockets that speak TLS, and an io's layer for them. */
bool tls_is_socket(io_socket socket);
struct io_conn *tls_attach(struct io *io, io_socket socket, void *user);
void tls_discard(struct io *io, io_socket socket);
bool tls_has_work(const struct io *io);          /* its next io_wait() must not sleep */
void tls_layer_destroy(struct tls_layer *layer); /* after its io: closes nothing, frees all */

#endif
