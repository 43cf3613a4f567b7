/* A helper thread that runs file operations for the epoll backend, and jobs for io_uring: each blocks, so
 * none may run on an actor's thread. Operations run one after the other, in order; epoll_file.c chooses the
 * helper.
 *
 * Hand-over in both directions is an atomic stack that the other side takes as a whole (and reverses): no
 * locks. The helper sleeps in read() on an eventfd; it calls io_wake() on the owner after each operation. */
#ifndef WEFT_IO_OS_FILE_THREAD_H
#define WEFT_IO_OS_FILE_THREAD_H

#include "io/io.h"

#include <sys/uio.h>

enum file_kind {
    FILE_OPEN,
    FILE_READ,
    FILE_WRITE,
    FILE_SYNC,
    FILE_CLOSE,
    FILE_RENAME,
    FILE_UNLINK,
    FILE_DIR_SYNC,
    FILE_JOB,
    FILE_STOP
};

struct file_request {
    struct file_request *next;
    void *user;
    void *owner; /* the backend's file object; NULL for operations on names */
    void *buf;   /* FILE_READ */
    size_t len;
    struct iovec *slices; /* FILE_WRITE; owned by the request */
    int slice_count;
    uint64_t offset;
    char *path, *path_to; /* owned by the request */
    int64_t result;       /* FILE_OPEN: the descriptor or -errno */
    struct io *io;        /* FILE_JOB */
    struct io_file_job *job;
    int fd, flags;
    enum file_kind kind;
};

struct file_thread;

/* A zeroed request with copies of the paths (either may be NULL); stops the process when out of memory. */
struct file_request *file_request_create(enum file_kind kind, const char *path, const char *path_to,
                                         void *user);
void file_request_free(struct file_request *request);

/* NULL with *error = -errno. `owner` is woken after each operation. */
struct file_thread *file_thread_start(struct io *owner, int *error);
void file_thread_submit(struct file_thread *thread, struct file_request *request);
/* What was done since the last call, oldest first; the caller frees each. NULL when there is nothing. */
struct file_request *file_thread_take(struct file_thread *thread);
void file_thread_stop(
    struct file_thread *thread); /* after all that was submitted is done; frees what was not taken */

#endif
