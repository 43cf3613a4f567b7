/* A slower disk: each fsync and fdatasync takes WEFT_SYNC_US microseconds more. A library that stands before the C
 * library (LD_PRELOAD) in a server that syncs by these calls (Redis, Valkey, weft with `--io epoll`). */
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

static int sync_late(const char *name, int fd)
{
    int (*next)(int);
    *(void **)&next = dlsym(RTLD_NEXT, name);
    const char *us = getenv("WEFT_SYNC_US");
    usleep(us ? (useconds_t)atoi(us) : 0);
    return next(fd);
}

int fsync(int fd)
{
    return sync_late("fsync", fd);
}

int fdatasync(int fd)
{
    return sync_late("fdatasync", fd);
}
