/* What the two real backends share: clocks, socket set-up, addresses, files at once. All functions return 0
 * (or a file descriptor) or -errno. Stateless; any thread. Only src/io includes this. */
#ifndef WEFT_IO_OS_POSIX_H
#define WEFT_IO_OS_POSIX_H

#include "io/io.h"

#include <sys/socket.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <netinet/in.h>

union posix_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
    struct sockaddr_un local;
};

/* posix_clock.c */
int64_t posix_monotonic_us(void);
int64_t posix_realtime_us(struct io *unused);
/* How long to sleep until the deadline; 0: not at all, -1: for ever. *now_us is a reading of this turn (0:
 * none), which is good enough for a far deadline; for a near one it is taken afresh. */
int64_t posix_sleep_us(int64_t *now_us, int64_t deadline_us);
void posix_entropy(struct io *unused, void *buf, size_t len);
int64_t posix_thread_cpu_us(struct io *unused, int thread_clock);
void posix_usage(struct io *unused, unsigned parts, struct io_usage *out);
void posix_stall(struct io *unused, int64_t us);

/* posix_socket.c */
/* Numeric IPv4 or IPv6; "*" and "" are 0.0.0.0, "::*" is "::". -EINVAL otherwise. */
int posix_parse_address(const char *text, uint16_t port, union posix_address *out, socklen_t *len);
int posix_listen_tcp(const char *address, uint16_t port, int backlog, uint16_t *bound_port); /* the fd */
/* The file of a unix socket that this process has bound. `path` is absolute, malloc'ed; NULL: none. */
struct posix_socket_file {
    char *path;
    dev_t device;
    ino_t inode;
};
/* The fd. -EADDRINUSE when somebody still listens there, or the file is no socket. */
int posix_listen_unix(const char *path, uint32_t mode, int backlog, struct posix_socket_file *file);
/* Removes the file if it is still the one that was bound, and forgets it. While the socket is open no other
 * file can have its inode's number, so this comes before close(). */
void posix_socket_file_remove(struct posix_socket_file *file);
int posix_socket(int family, bool nonblocking); /* TCP_NODELAY set unless AF_UNIX; the fd */
/* As posix_parse_address; with a '/' in it the path of a unix socket; "@name": an abstract one. */
int posix_connect_address(const char *address, uint16_t port, union posix_address *out, socklen_t *len);
size_t posix_recv_now(int fd, void *buf, size_t len, int *error); /* sets *error only on a failure */
void posix_discard(struct io *unused, io_socket socket);
int posix_set_keepalive(struct io_conn *conn, int seconds);
int posix_limit_unsent(struct io_conn *conn, int bytes);
int posix_drop_unsent_at_close(struct io_conn *conn);
void posix_peer_address(struct io_conn *conn, char *buf);
void posix_local_address(struct io_conn *conn, char *buf);
/* Errors of accept() that concern only the connection that was to be accepted. */
bool posix_accept_error_is_transient(int error);

/* posix_datagrams.c: see io.h for the functions of the same name */
struct io_datagrams *posix_datagrams_open(struct io *io, const char *address, uint16_t port, int *error);
int posix_datagrams_send(struct io_datagrams *datagrams, const void *data, size_t len);
void posix_datagrams_close(struct io_datagrams *datagrams);

/* posix_file.c: see io.h for the functions of the same name */
char *posix_file_load(struct io *io, const char *path, size_t limit, size_t *len, int *error);
int64_t posix_file_load_range(struct io *io, const char *path, void *buf, size_t len, uint64_t offset);
int posix_file_store_atomic(struct io *io, const char *path, const void *data, size_t len);
int posix_file_append(struct io *io, const char *path, const void *data, size_t len);
struct io_scratch *posix_scratch_open(struct io *io, const char *directory);
int posix_file_remove(struct io *io, const char *path);
int posix_file_rename_new(struct io *io, const char *from, const char *to);
int64_t posix_file_size(struct io *io, const char *path);
int posix_file_glob(struct io *io, const char *pattern, char ***names, size_t *count);
int posix_file_open_flags(int io_flags);
int64_t posix_read_all(int fd, void *buf, size_t len, uint64_t offset); /* short only at the end of file */
/* All, or -errno. Uses `slices` up; none of them is empty. */
int64_t posix_write_all(int fd, struct iovec *slices, int count, uint64_t offset);
/* ... and syncs. At most IO_FILE_SLICES_MAX. */
int64_t posix_write(int fd, const struct io_slice *slices, int count, uint64_t offset);
int64_t posix_store(int fd, const struct io_slice *slices, int count, uint64_t offset);
void posix_forget(int fd, uint64_t offset, uint64_t len);

/* posix_dir.c: see io.h for the functions of the same name */
int posix_dir_make(struct io *io, const char *path);
int posix_dir_list(struct io *io, const char *path, struct io_dir_entry **entries, size_t *count);
int64_t posix_disk_free(struct io *io, const char *path);
char *posix_parent(const char *path);       /* the directory that holds it, malloc'ed; NULL: no memory */
int posix_directory_sync(const char *path); /* of this directory */
int posix_name_sync(const char *path);      /* of the directory that holds it */

/* The members of struct io_ops that are the same in both backends. */
#define POSIX_OPS                                                                                            \
    .realtime_us = posix_realtime_us, .entropy = posix_entropy, .thread_cpu_us = posix_thread_cpu_us,        \
    .usage = posix_usage, .stall = posix_stall, .discard = posix_discard,                                    \
    .set_keepalive = posix_set_keepalive, .limit_unsent = posix_limit_unsent,                                \
    .drop_unsent_at_close = posix_drop_unsent_at_close, .peer_address = posix_peer_address,                  \
    .local_address = posix_local_address, .datagrams_open = posix_datagrams_open,                            \
    .datagrams_send = posix_datagrams_send, .datagrams_close = posix_datagrams_close,                        \
    .file_load = posix_file_load, .file_load_range = posix_file_load_range,                                  \
    .file_store_atomic = posix_file_store_atomic, .file_append = posix_file_append,                          \
    .scratch_open = posix_scratch_open, .file_remove = posix_file_remove,                                    \
    .file_rename_new = posix_file_rename_new, .file_size = posix_file_size, .file_glob = posix_file_glob,    \
    .dir_make = posix_dir_make, .dir_list = posix_dir_list, .disk_free = posix_disk_free

#endif
