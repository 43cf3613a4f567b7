/* io/scratch.h for the real backends. */
#include "io/os/posix.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "io/scratch.h"
#include "io/world.h"

struct posix_scratch {
    struct io_scratch base;
    int fd; /* -1 until the first append */
    uint64_t len;
    char directory[];
};

/* ---- the file ---- */

static int fd_of(const struct io_scratch *file)
{
    return ((const struct posix_scratch *)file)->fd;
}

/* Not every file system has O_TMPFILE. */
static bool create_unnamed(struct posix_scratch *file)
{
    char *path;
    mkdir(file->directory, 0755); /* a failure shows below */
    if (asprintf(&path, "%s/scratch-XXXXXX", file->directory) < 0) {
        file->base.error = -ENOMEM;
        return false;
    }
    file->fd = mkostemp(path, O_CLOEXEC);
    if (file->fd >= 0)
        unlink(path);
    else
        file->base.error = -errno;
    free(path);
    return file->fd >= 0;
}

static bool scratch_append(struct io_scratch *base, const void *bytes, size_t len)
{
    struct posix_scratch *file = (struct posix_scratch *)base;
    if (file->fd < 0 && !create_unnamed(file)) return false;
    struct statvfs disk;
    const bool lacks_room = base->leaves_bytes && fstatvfs(file->fd, &disk) == 0 &&
                            disk.f_bavail * disk.f_frsize < base->leaves_bytes + len;
    const int64_t result =
        lacks_room ? -ENOSPC : posix_write_all(file->fd, &(struct iovec){(void *)bytes, len}, 1, file->len);
    if (result < 0) base->error = (int)result;
    file->len += len;
    return result >= 0;
}

static bool scratch_read(struct io_scratch *file, uint64_t offset, void *bytes, size_t len)
{
    return posix_read_all(fd_of(file), bytes, len, offset) == (int64_t)len;
}

static bool scratch_read_cached(struct io_scratch *file, uint64_t offset, void *bytes, size_t len)
{
    return preadv2(fd_of(file), &(struct iovec){bytes, len}, 1, (off_t)offset, RWF_NOWAIT) == (ssize_t)len;
}

static void scratch_close(struct io_scratch *file)
{
    if (fd_of(file) >= 0) close(fd_of(file));
    free(file);
}

/* ---- the helper thread, which starts with the first job and stays ---- */

static struct {
    pthread_mutex_t mutex;
    pthread_cond_t has_job;
    struct io_scratch_job *first, *last;
    struct io_thread *thread;
} helper = {.mutex = PTHREAD_MUTEX_INITIALIZER, .has_job = PTHREAD_COND_INITIALIZER};

static void run_jobs(void *unused)
{
    for (;;) {
        pthread_mutex_lock(&helper.mutex);
        while (!helper.first) pthread_cond_wait(&helper.has_job, &helper.mutex);
        struct io_scratch_job *job = helper.first;
        helper.first = job->next;
        pthread_mutex_unlock(&helper.mutex);
        job->run(job);
    }
}

/* Without a thread, the caller has to wait after all. */
static void scratch_begin(struct io_scratch_job *job)
{
    int error;
    pthread_mutex_lock(&helper.mutex);
    if (!helper.thread) helper.thread = io_thread_start("weft-scratch", run_jobs, NULL, &error);
    const bool has_thread = helper.thread != NULL;
    if (has_thread) {
        job->next = NULL;
        *(helper.first ? &helper.last->next : &helper.first) = job;
        helper.last = job;
        pthread_cond_signal(&helper.has_job);
    }
    pthread_mutex_unlock(&helper.mutex);
    if (!has_thread) job->run(job);
}

struct io_scratch *posix_scratch_open(struct io *io, const char *directory)
{
    const size_t size = strlen(directory) + 1;
    struct posix_scratch *file = malloc(sizeof *file + size);
    if (!file) return NULL;
    file->base = (struct io_scratch){
        scratch_append, scratch_read, scratch_close, scratch_read_cached, scratch_begin, 0, 0};
    file->fd = -1;
    file->len = 0;
    memcpy(file->directory, directory, size);
    return &file->base;
}
