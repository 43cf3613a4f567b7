/* Asynchronous files of the epoll backend, done by helper threads (file_thread.h). */
#include "io/epoll/epoll.h"
#include "io/os/file_thread.h"
#include "base/check.h"

#include <stdlib.h>

struct epoll_file {
    struct io_file base;
    struct epoll_helper *helper;
    int fd;
};

/* It completes with the next io_wait(), as any other. */
static void put_done(struct epoll_io *e, struct file_request *r)
{
    r->next = e->files_done;
    e->files_done = r;
}

static void submit(struct epoll_io *e, struct epoll_helper *helper, struct file_request *r)
{
    int error = 0;
    if (helper->thread == NULL) helper->thread = file_thread_start(&e->base, &error);
    if (helper->thread != NULL) {
        file_thread_submit(helper->thread, r);
        return;
    }
    r->result = error; /* no helper: the operation fails */
    put_done(e, r);
}

static void submit_name(struct io *io, struct file_request *r)
{
    submit(epoll_of(io), &epoll_of(io)->helpers[0], r);
}

static void submit_file(struct io_file *file, struct file_request *r)
{
    submit(epoll_of(file->io), ((struct epoll_file *)file)->helper, r);
}

/* The one with the fewest open files. */
static struct epoll_helper *choose_helper(struct epoll_io *e)
{
    struct epoll_helper *best = &e->helpers[1];
    for (int i = 2; i < EPOLL_HELPERS; i++)
        if (e->helpers[i].files < best->files) best = &e->helpers[i];
    best->files++;
    return best;
}

struct io_file *epoll_file_open(struct io *io, const char *path, int flags, void *user)
{
    struct epoll_file *f = calloc(1, sizeof(*f));
    CHECK(f != NULL);
    f->base.io = io;
    f->fd = -1;
    f->helper = choose_helper(epoll_of(io));
    struct file_request *r = file_request_create(FILE_OPEN, path, NULL, user);
    r->flags = flags;
    r->owner = f;
    submit_file(&f->base, r);
    return &f->base;
}

static struct file_request *file_operation(struct io_file *file, enum file_kind kind, void *user)
{
    struct epoll_file *f = (struct epoll_file *)file;
    struct file_request *r = file_request_create(kind, NULL, NULL, user);
    CHECK(f->fd >= 0); /* open has completed well */
    r->owner = f;
    r->fd = f->fd;
    return r;
}

void epoll_file_read(struct io_file *file, void *buf, size_t len, uint64_t offset, void *user)
{
    struct file_request *r = file_operation(file, FILE_READ, user);
    r->buf = buf;
    r->len = len;
    r->offset = offset;
    submit_file(file, r);
}
void epoll_file_write(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user)
{
    struct file_request *r = file_operation(file, FILE_WRITE, user);
    r->slices = slices_new(slices, count, &r->slice_count);
    r->offset = offset;
    submit_file(file, r);
}
void epoll_file_store(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset,
                      void *user)
{
    struct file_request *r = file_operation(file, FILE_WRITE, user);
    r->result = posix_store(r->fd, slices, count, offset);
    put_done(epoll_of(file->io), r);
}
int64_t epoll_file_write_now(struct io_file *file, const struct io_slice *slices, int count, uint64_t offset)
{
    return posix_write(((struct epoll_file *)file)->fd, slices, count, offset);
}
void epoll_file_sync(struct io_file *file, void *user)
{
    submit_file(file, file_operation(file, FILE_SYNC, user));
}
void epoll_file_forget(struct io_file *file, uint64_t offset, uint64_t len)
{
    posix_forget(((struct epoll_file *)file)->fd, offset, len);
}
void epoll_file_close(struct io_file *file, void *user)
{
    submit_file(file, file_operation(file, FILE_CLOSE, user));
}
void epoll_file_rename(struct io *io, const char *from, const char *to, void *user)
{
    submit_name(io, file_request_create(FILE_RENAME, from, to, user));
}
void epoll_file_unlink(struct io *io, const char *path, void *user)
{
    submit_name(io, file_request_create(FILE_UNLINK, path, NULL, user));
}
void epoll_dir_sync(struct io *io, const char *path, void *user)
{
    submit_name(io, file_request_create(FILE_DIR_SYNC, path, NULL, user));
}
void epoll_file_job(struct io *io, struct io_file_job *job, void *user)
{
    struct file_request *r = file_request_create(FILE_JOB, NULL, NULL, user);
    r->io = io;
    r->job = job;
    submit_name(io, r);
}

int epoll_put_files(struct epoll_io *e, struct io_completion *out, int n, int max)
{
    while (n < max) {
        for (int i = 0; i < EPOLL_HELPERS && e->files_done == NULL; i++)
            if (e->helpers[i].thread != NULL) e->files_done = file_thread_take(e->helpers[i].thread);
        struct file_request *r = e->files_done;
        if (r == NULL) break;
        e->files_done = r->next;
        struct epoll_file *f = r->owner;
        int64_t result = r->result;
        if (r->kind == FILE_OPEN && result >= 0) {
            f->fd = (int)result;
            result = 0;
        } else if (r->kind == FILE_OPEN || r->kind == FILE_CLOSE) {
            f->helper->files--;
            free(f);
        }
        out[n++] = (struct io_completion){.user = r->user, .op = IO_FILE, .result = result};
        file_request_free(r);
    }
    return n;
}

void epoll_stop_files(struct epoll_io *e)
{
    for (int i = 0; i < EPOLL_HELPERS; i++)
        if (e->helpers[i].thread != NULL) file_thread_stop(e->helpers[i].thread);
}
