/* Asynchronous files of the io_uring backend. Reads and writes that come back short are submitted again for
 * the rest. A directory is synced in three steps (open, sync, close), which a rename goes on with. */
#include "io/uring/uring.h"
#include "io/os/file_thread.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

struct uring_file {
    struct io_file base;
    int fd;
};

enum step {
    STEP_OPEN,
    STEP_READ,
    STEP_WRITE,
    STEP_SYNC,
    STEP_CLOSE,
    STEP_UNLINK,
    STEP_RENAME,
    STEP_DIR_OPEN,
    STEP_DIR_SYNC,
    STEP_DIR_CLOSE,
    STEP_DONE /* already, with this result */
};

struct uring_file_op {
    void *user;
    struct uring_file *file; /* NULL for operations on names */
    char *path, *path_to;
    struct iovec *slices; /* slices[first, count) are still to be read or written */
    int first, count;
    uint64_t offset;
    int64_t done;   /* bytes */
    int64_t result; /* of the sync of a directory that is being closed; STEP_DONE */
    int flags, fd;
    enum step step;
};

static struct uring_file_op *op_create(struct io *io, enum step step, const char *path, const char *path_to,
                                       void *user)
{
    struct uring_file_op *op = calloc(1, sizeof(*op));
    CHECK(op != NULL);
    op->step = step;
    op->user = user;
    if (path != NULL) CHECK((op->path = strdup(path)) != NULL);
    if (path_to != NULL) CHECK((op->path_to = strdup(path_to)) != NULL);
    uring_of(io)->files_in_flight++;
    return op;
}

static void op_free(struct uring_file_op *op)
{
    free(op->path);
    free(op->path_to);
    free(op->slices);
    free(op);
}

static void set_transfer(struct io_uring_sqe *sqe, const struct uring_file_op *op)
{
    sqe->addr = (uintptr_t)(op->slices + op->first);
    sqe->len = (uint32_t)(op->count - op->first);
    sqe->off = op->offset + (uint64_t)op->done;
}

static void submit(struct uring_io *u, struct uring_file_op *op)
{
    static const uint8_t codes[] = {
        [STEP_OPEN] = IORING_OP_OPENAT,     [STEP_READ] = IORING_OP_READV,
        [STEP_WRITE] = IORING_OP_WRITEV,    [STEP_SYNC] = IORING_OP_FSYNC,
        [STEP_CLOSE] = IORING_OP_CLOSE,     [STEP_UNLINK] = IORING_OP_UNLINKAT,
        [STEP_RENAME] = IORING_OP_RENAMEAT, [STEP_DIR_OPEN] = IORING_OP_OPENAT,
        [STEP_DIR_SYNC] = IORING_OP_FSYNC,  [STEP_DIR_CLOSE] = IORING_OP_CLOSE,
        [STEP_DONE] = IORING_OP_NOP,
    };
    struct io_uring_sqe *sqe = uring_entry(u, codes[op->step], op->fd, uring_data(op, TAG_FILE));
    switch (op->step) {
    case STEP_READ:
    case STEP_WRITE: set_transfer(sqe, op); break;
    case STEP_SYNC: sqe->fsync_flags = IORING_FSYNC_DATASYNC; break;
    case STEP_OPEN:
        sqe->fd = AT_FDCWD;
        sqe->addr = (uintptr_t)op->path;
        sqe->len = 0644;
        sqe->open_flags = (uint32_t)posix_file_open_flags(op->flags);
        break;
    case STEP_UNLINK:
        sqe->fd = AT_FDCWD;
        sqe->addr = (uintptr_t)op->path;
        break;
    case STEP_RENAME:
        sqe->fd = AT_FDCWD;
        sqe->addr = (uintptr_t)op->path;
        sqe->len = (uint32_t)AT_FDCWD;
        sqe->off = (uintptr_t)op->path_to;
        break;
    case STEP_DIR_OPEN:
        sqe->fd = AT_FDCWD;
        sqe->addr = (uintptr_t)op->path;
        sqe->open_flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC;
        break;
    default: break;
    }
}

/* Whether the operation goes on with another step; otherwise *result is its outcome. */
static bool goes_on(struct uring_file_op *op, int64_t *result)
{
    switch (op->step) {
    case STEP_READ:
    case STEP_WRITE:
        if (*result == 0 && op->step == STEP_WRITE && op->first < op->count) *result = -EIO;
        if (*result < 0) return false;
        slices_advance(op->slices, &op->first, op->count, (size_t)*result);
        op->done += *result;
        bool end = *result == 0 || op->first == op->count;
        *result = op->done;
        return !end;
    case STEP_RENAME:
        if (*result < 0) return false;
        free(op->path);
        CHECK((op->path = posix_parent(op->path_to)) != NULL);
        op->step = STEP_DIR_OPEN;
        return true;
    case STEP_DIR_OPEN:
        if (*result < 0) return false;
        op->fd = (int)*result;
        op->step = STEP_DIR_SYNC;
        return true;
    case STEP_DIR_SYNC:
        op->result = *result == -EINVAL ? 0 : *result; /* this file system cannot sync directories */
        op->step = STEP_DIR_CLOSE;
        return true;
    case STEP_DIR_CLOSE:
    case STEP_DONE: *result = op->result; return false;
    default: return false;
    }
}

int uring_on_file(struct uring_io *u, struct uring_file_op *op, int cqe_result, struct io_completion *out,
                  int n)
{
    int64_t result = cqe_result;
    bool interrupted =
        (result == -EINTR || result == -EAGAIN) && op->step != STEP_CLOSE && op->step != STEP_DIR_CLOSE;
    if (interrupted || goes_on(op, &result)) {
        submit(u, op);
        return n;
    }
    if (op->step == STEP_OPEN && result >= 0) {
        op->file->fd = (int)result;
        result = 0;
    } else if (op->step == STEP_OPEN || op->step == STEP_CLOSE) {
        free(op->file);
    }
    out[n] = (struct io_completion){.user = op->user, .op = IO_FILE, .result = result};
    op_free(op);
    u->files_in_flight--;
    return n + 1;
}

struct io_file *uring_file_open(struct io *io, const char *path, int flags, void *user)
{
    struct uring_file *f = calloc(1, sizeof(*f));
    CHECK(f != NULL);
    f->base.io = io;
    f->fd = -1;
    struct uring_file_op *op = op_create(io, STEP_OPEN, path, NULL, user);
    op->file = f;
    op->flags = flags;
    submit(uring_of(io), op);
    return &f->base;
}

static void operation(struct io_file *file, enum step step, const struct io_slice *slices, int count,
                      uint64_t offset, void *user)
{
    struct uring_file *f = (struct uring_file *)file;
    struct uring_file_op *op = op_create(file->io, step, NULL, NULL, user);
    CHECK(f->fd >= 0); /* open has completed well */
    op->file = f;
    op->fd = f->fd;
    if (count > 0) op->slices = slices_new(slices, count, &op->count);
    op->offset = offset;
    submit(uring_of(file->io), op);
}

void uring_file_read(struct io_file *file, void *buf, size_t len, uint64_t offset, void *user)
{
    operation(file, STEP_READ, &(struct io_slice){buf, len}, 1, offset, user);
}
void uring_file_write(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user)
{
    operation(file, STEP_WRITE, slices, count, offset, user);
}
void uring_file_store(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user)
{
    struct uring_file_op *op = op_create(file->io, STEP_DONE, NULL, NULL, user);
    op->result = posix_store(((struct uring_file *)file)->fd, slices, count, offset);
    submit(uring_of(file->io), op);
}
int64_t uring_file_write_now(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset)
{
    return posix_write(((struct uring_file *)file)->fd, slices, count, offset);
}
void uring_file_sync(struct io_file *file, void *user)
{
    operation(file, STEP_SYNC, NULL, 0, 0, user);
}
void uring_file_forget(struct io_file *file, uint64_t offset, uint64_t len)
{
    posix_forget(((struct uring_file *)file)->fd, offset, len);
}
void uring_file_close(struct io_file *file, void *user)
{
    operation(file, STEP_CLOSE, NULL, 0, 0, user);
}
void uring_file_rename(struct io *io, const char *from, const char *to, void *user)
{
    submit(uring_of(io), op_create(io, STEP_RENAME, from, to, user));
}
void uring_file_unlink(struct io *io, const char *path, void *user)
{
    submit(uring_of(io), op_create(io, STEP_UNLINK, path, NULL, user));
}
void uring_dir_sync(struct io *io, const char *path, void *user)
{
    submit(uring_of(io), op_create(io, STEP_DIR_OPEN, path, NULL, user));
}

/* ---- jobs, which the ring cannot run ---- */

void uring_file_job(struct io *io, struct io_file_job *job, void *user)
{
    struct uring_io *u = uring_of(io);
    int error = 0;
    if (u->helper == NULL) u->helper = file_thread_start(io, &error);
    if (u->helper == NULL) {
        struct uring_file_op *op = op_create(io, STEP_DONE, NULL, NULL, user);
        op->result = error;
        submit(u, op);
        return;
    }
    struct file_request *r = file_request_create(FILE_JOB, NULL, NULL, user);
    r->io = io;
    r->job = job;
    u->files_in_flight++;
    file_thread_submit(u->helper, r);
}

int uring_put_jobs(struct uring_io *u, struct io_completion *out, int n, int max)
{
    while (n < max) {
        if (u->jobs_done == NULL) u->jobs_done = file_thread_take(u->helper);
        struct file_request *r = u->jobs_done;
        if (r == NULL) break;
        u->jobs_done = r->next;
        out[n++] = (struct io_completion){.user = r->user, .op = IO_FILE, .result = r->result};
        file_request_free(r);
        u->files_in_flight--;
    }
    return n;
}
