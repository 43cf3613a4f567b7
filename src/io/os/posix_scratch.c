/* io/scratch.h for the real backends. */
#include "io/os/posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "io/scratch.h"

struct posix_scratch {
    struct io_scratch base;
    int fd;
};

static int fd_of(const struct io_scratch *file)
{
    return ((const struct posix_scratch *)file)->fd;
}

static bool scratch_append(struct io_scratch *file, const void *bytes, size_t len)
{
    for (size_t done = 0; done < len;) {
        const ssize_t written = write(fd_of(file), (const char *)bytes + done, len - done);
        if (written < 0 && errno != EINTR) return false;
        if (written > 0) done += (size_t)written;
    }
    return true;
}

static bool scratch_read(struct io_scratch *file, uint64_t offset, void *bytes, size_t len)
{
    for (size_t done = 0; done < len;) {
        const ssize_t got = pread(fd_of(file), (char *)bytes + done, len - done, (off_t)(offset + done));
        if (got == 0 || (got < 0 && errno != EINTR)) return false;
        if (got > 0) done += (size_t)got;
    }
    return true;
}

static void scratch_close(struct io_scratch *file)
{
    close(fd_of(file));
    free(file);
}

/* Not every file system has O_TMPFILE. */
static int create_unnamed(const char *directory)
{
    char *path;
    if (asprintf(&path, "%s/scratch-XXXXXX", directory) < 0) return -1;
    const int fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0) unlink(path);
    free(path);
    return fd;
}

struct io_scratch *posix_scratch_open(struct io *io, const char *directory)
{
    struct posix_scratch *file = malloc(sizeof *file);
    if (!file) return NULL;
    *file = (struct posix_scratch){{scratch_append, scratch_read, scratch_close}, create_unnamed(directory)};
    if (file->fd >= 0) return &file->base;
    free(file);
    return NULL;
}
