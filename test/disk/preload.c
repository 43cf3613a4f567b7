/* Stands before the C library (LD_PRELOAD) in a program that writes below WEFT_DISK/now: what it has not synced
 * there does not outlive a cut of the power. For weft-server with `--io epoll`: io_uring goes past any library.
 * These are all the calls by which io/os/posix_file.c and io/os/file_thread.c write. See disk.h. */
#include "disk.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwritev(int fd, const struct iovec *slices, int count, off_t offset)
{
    static ssize_t (*next)(int, const struct iovec *, int, off_t);
    if (!next) *(void **)&next = dlsym(RTLD_NEXT, "pwritev");
    ssize_t n = next(fd, slices, count, offset);
    return n > 0 && disk_wrote(fd, offset, offset + n) < 0 ? -1 : n;
}

/* The server log's lines. */
ssize_t write(int fd, const void *data, size_t len)
{
    static ssize_t (*next)(int, const void *, size_t);
    if (!next) *(void **)&next = dlsym(RTLD_NEXT, "write");
    const ssize_t n = next(fd, data, len);
    const off_t end = n > 0 && fcntl(fd, F_GETFL) & O_APPEND ? lseek(fd, 0, SEEK_CUR) : -1;
    return end > 0 && disk_wrote(fd, end - n, end) < 0 ? -1 : n;
}

/* Disk.suffering() makes these. */
static bool suffers(const char *fault)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("WEFT_DISK"), fault);
    return access(path, F_OK) == 0;
}

int statvfs(const char *path, void *out);
int statvfs(const char *path, void *out)
{
    int (*next)(const char *, void *);
    *(void **)&next = dlsym(RTLD_NEXT, "statvfs");
    while (suffers("hanging-statvfs")) usleep(1000);
    return next(path, out);
}

int fsync(int fd)
{
    return disk_sync(fd);
}

int fdatasync(int fd)
{
    if (!suffers("failing-syncs")) return disk_sync(fd);
    errno = EIO;
    return -1;
}

__attribute__((constructor)) static void begin(void)
{
    disk_open(getenv("WEFT_DISK"));
}
